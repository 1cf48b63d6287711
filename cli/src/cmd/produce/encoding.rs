//! Encodes JSON input with the schemas of subjects.

use anyhow::anyhow;
use clap::Args;
use ottla_client::{Client, ProducerRecord};
use ottla_schema::Schema;
use ottla_views::schemas::registry;

use crate::exit::CommandResult;

#[derive(Debug, Args)]
pub struct EncodingArgs {
    /// Take each value as JSON, and encode it with the latest schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    subject: Option<String>,
    /// The version of --subject to use instead
    #[arg(long, value_name = "N", requires = "subject")]
    schema_version: Option<i32>,
    /// The Protobuf message of the values; by default the first one of the schema
    #[arg(long, value_name = "NAME", requires = "subject")]
    message: Option<String>,
    /// Take each key as JSON, and encode it with the latest schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    key_subject: Option<String>,
}

/// The schemas of keys and of values, with their ids.
pub struct Encoding {
    key: Option<(i32, Schema)>,
    value: Option<(i32, Schema)>,
    message: Option<String>,
}

impl EncodingArgs {
    pub async fn load(&self, client: &Client) -> CommandResult<Encoding> {
        let registry = registry(client);
        let load = async |subject: &Option<String>, version| {
            let Some(subject) = subject else {
                return Ok::<_, ottla_schema::Error>(None);
            };
            let found = registry.version(subject, version).await?;
            Ok(Some((
                found.id,
                Schema::parse(&registry.bundle(found.definition).await?)?,
            )))
        };
        Ok(Encoding {
            key: load(&self.key_subject, None).await?,
            value: load(&self.subject, self.schema_version).await?,
            message: self.message.clone(),
        })
    }
}

impl Encoding {
    /// Whether a record comes from a blank line among JSON lines, which no schema can encode.
    pub fn is_blank_line(&self, record: &ProducerRecord) -> bool {
        let is_blank = record
            .value
            .as_ref()
            .is_some_and(|it| it.trim_ascii().is_empty());
        self.value.is_some() && is_blank
    }

    /// Null stays null.
    pub fn encode(&self, record: &mut ProducerRecord) -> anyhow::Result<()> {
        let key = ("key", &mut record.key, &self.key, None);
        let value = (
            "value",
            &mut record.value,
            &self.value,
            self.message.as_deref(),
        );
        for (name, content, schema, message) in [key, value] {
            if let (Some(content), Some((id, schema))) = (content, schema) {
                let encoded = schema.encode_input(*id, content, message);
                *content = encoded.map_err(|why| anyhow!("the {name} {why}"))?.into();
            }
        }
        Ok(())
    }
}
