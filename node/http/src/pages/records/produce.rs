//! Produces one record: with headers, as a tombstone, or encoded with a schema.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::StatusCode;
use maud::{Markup, html};
use ottla_client::{PartitionIndex, ProducerConfig, ProducerRecord};
use ottla_model::batch::Header;
use ottla_schema::registry::Version;
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::{Job, JobRecords, Output, protocol_error};
use ottla_views::schemas::registry;
use serde::{Deserialize, Serialize};

use crate::answer::{Answer, Failure};
use crate::pages::{forms, topic};
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

/// Shorter than the timeout of a page, so that the user learns why a record was not written.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(20);

pub const FIELDS: [&str; 13] = [
    "key",
    "key_format",
    "key_subject",
    "key_version",
    "key_message",
    "value",
    "value_format",
    "value_subject",
    "value_version",
    "value_message",
    "headers",
    "partition",
    "is_browser",
];

/// A header as the JSON of a record shows it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListedHeader {
    key: String,
    value: Option<String>,
    value_base64: Option<String>,
}

/// Where a record was written.
#[derive(Debug, Serialize)]
struct Produced {
    partition: i32,
    offset: i64,
}

/// The fields of the form for the key or for the value.
struct PartFields<'a> {
    visit: &'a Visit<'a>,
    /// `key` or `value`.
    part: &'static str,
}

impl PartFields<'_> {
    fn name(&self, field: &str) -> String {
        format!("{}_{field}", self.part)
    }

    fn get(&self, field: &str) -> Option<&str> {
        self.visit.fields().get(&self.name(field))
    }

    /// By Confluent's `TopicNameStrategy`.
    fn default_subject(&self) -> String {
        format!("{}-{}", self.visit.name(), self.part)
    }

    async fn schema(&self) -> Result<Version, Failure> {
        let subject = self
            .get("subject")
            .map_or(self.default_subject(), str::to_owned);
        let version = self.visit.fields().parsed(&self.name("version"))?;
        Ok(registry(self.visit.client)
            .version(&subject, version)
            .await?)
    }

    /// Without a choice, a person's input is encoded if the topic has a schema. A program gets what
    /// it has sent, unless it names a subject.
    async fn format(&self) -> &str {
        match self.get("format") {
            Some(format) => format,
            None if self.get("subject").is_some() => "schema",
            None if !self.visit.request.wants_json && self.schema().await.is_ok() => "schema",
            None => "text",
        }
    }

    /// An empty key is no key, and JSON's `null` is a null key or value.
    async fn content(&self) -> Result<Option<Bytes>, Failure> {
        let (part, form) = (self.part, self.visit.form());
        let mut typed = form.get(part).unwrap_or_default().to_owned();
        if form.is_null(part) || typed.is_empty() && part == "key" {
            return Ok(None);
        }
        // Browsers send each line break of a text area as CRLF.
        if form.is_on("is_browser")? {
            typed = typed.replace("\r\n", "\n");
        }
        let refusal = |why: &str| Failure::invalid(format!("the {part} {why}"));
        Ok(Some(match self.format().await {
            "text" => typed.into(),
            "schema" => self
                .encode(typed)
                .await?
                .map_err(|why| refusal(&why))?
                .into(),
            "base64" => {
                let decoded = BASE64_STANDARD.decode(typed.replace(char::is_whitespace, ""));
                decoded
                    .map_err(|why| refusal(&format!("is not Base64: {why}")))?
                    .into()
            }
            "null" if typed.is_empty() => return Ok(None),
            "null" => return Err(refusal("must be empty for the format null")),
            _ => return Err(refusal("format must be text, schema, base64 or null")),
        }))
    }

    /// The inner error says why the JSON does not fit.
    async fn encode(&self, json: String) -> Result<Result<Vec<u8>, String>, Failure> {
        let Version { id, definition, .. } = self.schema().await?;
        let bundle = registry(self.visit.client).bundle(definition).await?;
        let message = self.get("message").map(str::to_owned);
        let input = JobRecords {
            bytes: json.into(),
            schemas: [(SchemaId::Number(id), Arc::new(bundle))].into(),
        };
        match self
            .visit
            .workers()
            .await?
            .run(Job::Encode { id, message }, input)
            .await?
        {
            Output::Encoded(encoded) => Ok(encoded),
            _ => Err(protocol_error().into()),
        }
    }

    async fn inputs(&self, label: &str) -> Markup {
        let (typed, schema) = (self.visit.fields(), self.schema().await);
        let formats = [
            ("text", "Text"),
            ("schema", "JSON with a schema"),
            ("base64", "Bytes, as Base64"),
            (
                "null",
                if self.part == "key" {
                    "Null"
                } else {
                    "Null (tombstone)"
                },
            ),
        ];
        let format = self.get("format").or(schema.is_ok().then_some("schema"));
        let field = |name, placeholder: &str| {
            forms::text(
                typed,
                &self.name(name),
                &format!("{label} {name}"),
                placeholder,
            )
        };
        html! { fieldset.part {
            (forms::area(typed, self.part, label, if self.part == "key" { "no key" } else { "" }))
            (forms::select(format, &self.name("format"), &format!("{label} format"), &formats))
            div.for-schema {
                (field("subject", &self.default_subject()))
                (field("version", "latest"))
                (field("message", "Protobuf only; the first"))
            }
            @match &schema {
                Ok(it) => {
                    details {
                        summary { "Schema " (it.subject) ", version " (it.version) }
                        pre.schema { (it.definition.pretty()) }
                    }
                    p.warn.for-text { "Consumers that use this schema cannot read plain text." }
                }
                Err(failure) => @if failure.status != StatusCode::NOT_FOUND {
                    p.warn { "The " (self.part) " may need a schema, but: " (failure.error) }
                }
            }
        } }
    }
}

/// Lines `name=value`, a JSON object, or a JSON list, which can have a name twice.
fn headers(form: &Fields) -> Result<Vec<Header>, Failure> {
    let typed = form.get("headers").unwrap_or_default();
    if !typed.trim_start().starts_with('[') {
        let header = |(name, value): (&str, Option<&str>)| Header {
            key: name.to_owned(),
            value: value.map(|it| it.to_owned().into()),
        };
        return Ok(form.pairs("headers")?.with_nulls().map(header).collect());
    }
    let refusal = |why: String| Failure::invalid(format!("headers: {why}"));
    let listed: Vec<ListedHeader> =
        serde_json::from_str(typed).map_err(|why| refusal(why.to_string()))?;
    let header = |it: ListedHeader| {
        let value = match (it.value, it.value_base64) {
            (text, None) => text.map(Bytes::from),
            (None, Some(encoded)) => match BASE64_STANDARD.decode(encoded) {
                Ok(bytes) => Some(bytes.into()),
                Err(why) => return Err(refusal(format!("{} is not Base64: {why}", it.key))),
            },
            _ => return Err(refusal(format!("{} has two values", it.key))),
        };
        Ok(Header { key: it.key, value })
    };
    listed.into_iter().map(header).collect()
}

pub async fn produce(visit: &Visit<'_>) -> Outcome {
    let (topic, form) = (visit.name(), visit.form());
    let [key, value] = ["key", "value"].map(|part| PartFields { visit, part });
    let headers = headers(form)?;
    let record = ProducerRecord {
        partition: form.parsed("partition")?.map(PartitionIndex),
        key: key.content().await?,
        value: value.content().await?,
        headers,
        ..ProducerRecord::new(topic, "")
    };
    let kind = if record.value.is_some() {
        "record"
    } else {
        "tombstone"
    };
    let producer = visit.client.producer(ProducerConfig {
        delivery_timeout: DELIVERY_TIMEOUT,
        ..ProducerConfig::default()
    });
    let delivered = producer.send(record).await?.await?;
    let (partition, offset) = (delivered.partition.0, delivered.offset.0);
    visit.audit(&format!(
        "{kind} produced to {topic}-{partition} at offset {offset}"
    ));
    visit.console.forget_usage().await;
    Ok(if visit.request.wants_json {
        Answer::json(StatusCode::OK, &Produced { partition, offset })
    } else if form.is_on("is_browser")? {
        // A user who may write need not be allowed to read.
        Answer::see(&format!(
            "{}/produce?produced={partition}:{offset}",
            topic::path(topic)
        ))
    } else {
        Answer::see(&super::record::path(topic, partition, offset))
    })
}

pub async fn form(visit: &Visit<'_>) -> Outcome {
    let (name, typed) = (visit.name(), visit.fields());
    visit.client.admin().describe_topic(name).await?;
    let [key, value] = ["key", "value"].map(|part| PartFields { visit, part });
    let (key, value) = tokio::join!(key.inputs("Key"), value.inputs("Value"));
    let produced = typed
        .get("produced")
        .map(super::cursor::parse_listed)
        .transpose()?;
    let records = format!("{}/messages", topic::path(name));
    let content = html! {
        (topic::header(name, ""))
        @if let Some((partition, offset)) = produced.and_then(|mut it| it.pop_first()) {
            p.verdict role="status" {
                "The record is at offset " (offset) " of partition " (partition) ". "
                a href=(super::record::path(name, partition, offset)) { "Show the record" }
            }
        }
        form.card method="post" action=(records) {
            h2 { "Produce a record" }
            input type="hidden" name="is_browser" value="true";
            (key) (value)
            (forms::area(typed, "headers", "Headers, one in each line", "source=console"))
            (forms::text(typed, "partition", "Partition", "by key"))
            (forms::submit("Produce", &records))
        }
    };
    Ok(Answer::form(&format!("Topics: produce to {name}"), content))
}
