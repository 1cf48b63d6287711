//! The records of a topic: from any position, filtered, live, and one by one.

use std::collections::BTreeMap;
use std::time::Duration;

use maud::{Markup, html};
use ottla_client::{Client, ConsumedRecord, PartitionIndex, ProducerConfig, ProducerRecord};
use ottla_schema::worker::Workers;
use ottla_views::browse::{self, From, Wanted};
use ottla_views::position::Position;
use ottla_views::record::RecordView;
use ottla_views::schemas::{Decoded, Decoder, Part};
use ottla_views::text::counted;
use ottla_views::timestamp;
use serde::{Serialize, Serializer};
use tokio::time::Instant;

use super::layout::segment;
use super::topic::tabs;
use crate::answer::{Failure, Page};
use crate::request::Fields;

const LIMIT: usize = 50;
const LIMIT_MAX: usize = 500;
/// How long reading may take.
const PATIENCE: Duration = Duration::from_secs(5);
/// How long fetching the schemas and decoding a page may take together.
const DECODE_TIMEOUT: Duration = Duration::from_secs(3);
const SCHEMAS_TIMEOUT: Duration = Duration::from_secs(2);
/// How much of a key or a value a page shows. The rest can be downloaded.
const SHOWN_BYTES_MAX: usize = 16 * 1024;
const HEX_BYTES_MAX: usize = 512;

/// Records of a topic.
#[derive(Debug, Serialize)]
pub struct Messages {
    topic: String,
    records: Vec<Message>,
    /// The next offset of each partition, as the field `after` of the next request takes it.
    next: String,
    /// Where older records are, as the field `before` takes it; absent if there are none.
    previous: Option<String>,
    examined: u64,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    timed_out: bool,
    complete: bool,
    /// Why some records were searched only as bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    search_error: Option<String>,
    #[serde(skip)]
    query: Fields,
}

/// Without the registry, records are shown as bytes.
async fn decoded(
    mut decoder: Decoder,
    workers: &dyn Workers,
    records: Vec<ConsumedRecord>,
) -> Vec<Message> {
    let deadline = Instant::now() + DECODE_TIMEOUT;
    let _ = tokio::time::timeout(SCHEMAS_TIMEOUT, decoder.learn(&mut records.iter())).await;
    let decoded = decoder.decode_page(workers, &records, deadline).await;
    let each = records.into_iter().zip(decoded);
    each.map(|(record, decoded)| Message { record, decoded })
        .collect()
}

fn view(record: &ConsumedRecord) -> RecordView<'_> {
    RecordView {
        topic: &record.topic,
        partition: record.partition.0,
        offset: record.offset.0,
        timestamp_ms: record.timestamp.0,
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &record.headers,
        delivery_count: None,
    }
}

pub async fn load(
    client: &Client,
    workers: &dyn Workers,
    topic: &str,
    query: Fields,
) -> Result<Messages, Failure> {
    let get = |name| query.get(name);
    let from = match (get("after"), get("before"), get("from")) {
        (Some(after), ..) => From::Offsets(offsets(after)?),
        (None, Some(before), _) => From::Before(offsets(before)?),
        (None, None, Some(position)) => From::Position(start(position)?),
        (None, None, None) => From::Newest,
    };
    let wanted = Wanted {
        topic: topic.to_owned(),
        partition: query.parsed("partition")?,
        from,
        limit: query.parsed("limit")?.unwrap_or(LIMIT).clamp(1, LIMIT_MAX),
        filter: query.get("filter").map(|text| text.as_bytes().to_vec()),
        field: query
            .get("where")
            .map(str::parse)
            .transpose()
            .map_err(Failure::invalid)?,
        waits: query.get("wait").is_some(),
        patience: PATIENCE,
    };
    let mut decoder = Decoder::new(client);
    let found = browse::browse(client, &wanted, &mut decoder, workers).await?;
    Ok(Messages {
        topic: topic.to_owned(),
        records: decoded(decoder, workers, found.records).await,
        next: listed(&found.next),
        previous: found.previous.as_ref().map(listed),
        examined: found.examined,
        timed_out: found.has_timed_out,
        complete: found.is_complete,
        search_error: found.undecoded,
        query,
    })
}

/// A position as people write it; a date or a time needs no `@` here.
fn start(text: &str) -> Result<Position, Failure> {
    let parsed = text.parse::<Position>();
    parsed
        .or_else(|error| format!("@{text}").parse().map_err(|_| error))
        .map_err(Failure::invalid)
}

fn listed(offsets: &BTreeMap<i32, i64>) -> String {
    let offsets = offsets.iter();
    let each = offsets.map(|(partition, offset)| format!("{partition}:{offset}"));
    each.collect::<Vec<_>>().join(",")
}

fn offsets(text: &str) -> Result<BTreeMap<i32, i64>, Failure> {
    let each = text.split(',').map(|entry| {
        let (partition, offset) = entry.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok()?))
    });
    let all: Option<BTreeMap<i32, i64>> = each.collect();
    all.ok_or_else(|| Failure::invalid(format!("'{text}' is no list of partition:offset")))
}

/// One record, or an error if there is none at this offset.
pub async fn one(
    client: &Client,
    workers: &dyn Workers,
    topic: &str,
    partition: i32,
    offset: i64,
) -> Result<Message, Failure> {
    let wanted = Wanted {
        topic: topic.to_owned(),
        partition: Some(partition),
        from: From::Offsets(BTreeMap::from([(partition, offset)])),
        limit: 1,
        filter: None,
        field: None,
        waits: false,
        patience: PATIENCE,
    };
    let mut decoder = Decoder::new(client);
    let found = browse::browse(client, &wanted, &mut decoder, workers).await?;
    let record = decoded(decoder, workers, found.records)
        .await
        .into_iter()
        .next();
    let record = record.filter(|it| it.record.offset.0 == offset);
    record.ok_or_else(|| Failure::not_found(&format!("record at offset {offset}")))
}

/// Where a record was written.
#[derive(Debug, Serialize)]
pub struct Produced {
    pub partition: i32,
    pub offset: i64,
}

/// Writes one record. An empty key is no key.
pub async fn produce(client: &Client, topic: &str, form: &Fields) -> Result<Produced, Failure> {
    let value = form.get("value").unwrap_or_default().to_owned();
    let mut record = ProducerRecord::new(topic, value);
    record.key = form.get("key").map(|key| key.to_owned().into());
    record.partition = form.parsed("partition")?.map(PartitionIndex);
    let producer = client.producer(ProducerConfig::default());
    let delivered = producer.send(record).await?.await?;
    Ok(Produced {
        partition: delivered.partition.0,
        offset: delivered.offset.0,
    })
}

/// A key or a value for people: text as it is, JSON in lines, and other bytes as numbers.
fn content(bytes: Option<&[u8]>) -> Markup {
    let Some(bytes) = bytes else {
        return html! { span.quiet { "null" } };
    };
    let is_text = |text: &str| !text.contains(|it: char| it.is_control() && !it.is_whitespace());
    match std::str::from_utf8(bytes) {
        Ok(text) if is_text(text) => {
            let lines = indented(text);
            let text = lines.as_deref().unwrap_or(text);
            let shown = text.floor_char_boundary(SHOWN_BYTES_MAX);
            html! { pre { (text[..shown]) @if shown < text.len() { "…" } } }
        }
        _ => {
            let shown = &bytes[..bytes.len().min(HEX_BYTES_MAX)];
            let lines = shown.chunks(16).map(|line| {
                let pairs = line.iter().map(|byte| format!("{byte:02x}"));
                pairs.collect::<Vec<_>>().join(" ")
            });
            let lines = lines.collect::<Vec<_>>().join("\n");
            html! {
                span.quiet { (counted(bytes.len(), "byte")) }
                pre { (lines) @if shown.len() < bytes.len() { " …" } }
            }
        }
    }
}

/// A key or a value as its schema decodes it.
fn part(bytes: Option<&[u8]>, decoded: Option<&Part>) -> Markup {
    html! {
        @match decoded {
            None => (content(bytes)),
            Some(Part { id, json: Ok(json) }) => {
                span.quiet { "schema " (id) } (content(Some(json.to_string().as_bytes())))
            }
            Some(Part { json: Err(reason), .. }) => {
                div.quiet { "not decoded: " (reason) } (content(bytes))
            }
        }
    }
}

/// A JSON object or array in lines, otherwise as it was written. `None` for other text.
fn indented(text: &str) -> Option<String> {
    let is_json = text.trim_start().starts_with(['{', '[']) && text.len() <= SHOWN_BYTES_MAX;
    if !is_json || serde_json::from_str::<serde::de::IgnoredAny>(text).is_err() {
        return None;
    }
    let mut lines = String::new();
    let (mut depth, mut is_string, mut is_escaped) = (0, false, false);
    // Whether a line begins before the next character, unless that closes an empty list.
    let mut is_opened = false;
    for it in text.chars() {
        if is_string {
            lines.push(it);
            is_string = is_escaped || it != '"';
            is_escaped = !is_escaped && it == '\\';
            continue;
        }
        if it.is_whitespace() {
            continue;
        }
        let closes = matches!(it, '}' | ']');
        depth -= usize::from(closes);
        if std::mem::take(&mut is_opened) != closes {
            new_line(&mut lines, depth);
        }
        lines.push(it);
        match it {
            '{' | '[' => (depth, is_opened) = (depth + 1, true),
            ',' => new_line(&mut lines, depth),
            ':' => lines.push(' '),
            _ => is_string = it == '"',
        }
    }
    Some(lines)
}

fn new_line(lines: &mut String, depth: usize) {
    lines.push('\n');
    lines.extend(std::iter::repeat_n("  ", depth));
}

impl Messages {
    /// The address of the same search elsewhere.
    fn from(&self, field: &str, value: &str) -> String {
        let is_kept = |name: &str| !matches!(name, "wait" | "after" | "before" | "from");
        let kept = self.query.iter().filter(|(name, _)| is_kept(name));
        Fields::of(kept).with(field, Some(value))
    }

    /// The ways to the records before and after these. There is none to records that do not exist.
    fn neighbours(&self, is_tail: bool) -> Markup {
        html! {
            p.pages {
                @if let Some(previous) = &self.previous {
                    a href=(self.from("before", previous)) rel="prev" { "Older records" }
                }
                @if !self.complete || is_tail {
                    a href=(self.from("after", &self.next)) rel="next" { "Newer records" }
                } @else {
                    span.quiet { "There are no newer records yet." }
                }
            }
        }
    }

    fn form(&self) -> Markup {
        let value = |name| self.query.get(name);
        html! {
            form.line role="search" {
                label { "From (offset, start, end, -10, or a time)"
                    input name="from" value=[value("from")] placeholder="the newest"
                        list="positions";
                }
                datalist #positions {
                    @for position in ["start", "-100", "@-1h", "@-1d"] { option { (position) } }
                }
                label { "Partition"
                    input name="partition" type="number" min="0" value=[value("partition")]
                        placeholder="all";
                }
                label { "Contains"
                    input type="search" name="filter" value=[value("filter")];
                }
                label { "Field=value"
                    input name="where" value=[value("where")] placeholder="customer.id=7";
                }
                label { "Records"
                    input name="limit" type="number" min="1" max=(LIMIT_MAX)
                        value=(value("limit").unwrap_or("50"));
                }
                button.main { "Show" }
            }
        }
    }

    fn row(&self, Message { record, decoded }: &Message) -> Markup {
        let at = format!(
            "/topics/{}/messages/{}/{}",
            segment(&self.topic),
            record.partition,
            record.offset
        );
        html! {
            tr {
                td { (timestamp::show(record.timestamp.0)) }
                td.n { (record.partition) }
                td.n { a href=(at) { (record.offset) } }
                td { (part(record.key.as_deref(), decoded.key.as_ref())) }
                td { (part(record.value.as_deref(), decoded.value.as_ref())) }
                td { @for header in &record.headers {
                    div { b { (header.key) } ": " (content(header.value.as_deref())) }
                } }
            }
        }
    }
}

impl Page for Messages {
    fn title(&self) -> String {
        format!("Topics: messages of {}", self.topic)
    }

    fn html(&self) -> Markup {
        let is_tail = self.query.get("tail").is_some();
        let path = format!("/topics/{}/messages", segment(&self.topic));
        html! {
            (tabs(&self.topic, "Messages"))
            (self.form())
            details {
                summary { "Produce a record" }
                form method="post" action=(path) {
                    div.line { label { "Key " input name="key"; }
                        label { " Partition "
                            input name="partition" type="number" min="0" placeholder="by key";
                        }
                    }
                    label { "Value" textarea name="value" {} }
                    button.main { "Produce" }
                }
            }
            p.quiet role="status" {
                (counted(self.records.len(), "record")) ", "
                (counted(self.examined, "record")) " looked at. "
                @if let Some(reason) = &self.search_error {
                    strong { "Some records were searched only as bytes: " (reason) ". " }
                }
                @if self.timed_out { strong { "Timed out before the other records were read. " } }
                @if is_tail {
                    "New records appear at the top. " a href=(path) { "Stop" }
                } @else {
                    a href={ (path) (self.from("tail", "1")) } { "Watch new records" }
                }
            }
            div.scroll { table #records data-tail=[is_tail.then(|| self.from("after", &self.next))] {
                thead { tr {
                    th { "Time" } th.n { "Partition" } th.n { "Offset" } th { "Key" }
                    th { "Value" } th { "Headers" }
                } }
                tbody {
                    @if self.query.get("from").or(self.query.get("after")).is_some() && !is_tail {
                        @for record in &self.records { (self.row(record)) }
                    } @else {
                        @for record in self.records.iter().rev() { (self.row(record)) }
                    }
                }
            } }
            (self.neighbours(is_tail))
        }
    }
}

/// One record with all its parts.
#[derive(Debug)]
pub struct Message {
    pub record: ConsumedRecord,
    decoded: Decoded,
}

impl Serialize for Message {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        #[derive(Serialize)]
        struct Merged<'a> {
            #[serde(flatten)]
            record: serde_json::Value,
            #[serde(flatten)]
            decoded: &'a Decoded,
        }
        let (record, decoded) = (view(&self.record).to_json(), &self.decoded);
        Merged { record, decoded }.serialize(to)
    }
}

impl Page for Message {
    fn title(&self) -> String {
        format!(
            "Topics: {}-{} offset {}",
            self.record.topic, self.record.partition, self.record.offset
        )
    }

    fn html(&self) -> Markup {
        let Message { record, decoded } = self;
        let size = |part: &Option<bytes::Bytes>| part.as_ref().map_or(0, bytes::Bytes::len);
        html! {
            (tabs(&record.topic, "Messages"))
            p {
                "Partition " (record.partition) ", offset " (record.offset) ", "
                (timestamp::show(record.timestamp.0))
            }
            h2 { "Key (" (counted(size(&record.key), "byte")) ")" }
            (part(record.key.as_deref(), decoded.key.as_ref()))
            h2 { "Value (" (counted(size(&record.value), "byte")) ")" }
            (part(record.value.as_deref(), decoded.value.as_ref()))
            p { a href={ (record.offset) "/value" } download { "Download the value" } }
            h2 { "Headers" }
            @for header in &record.headers {
                div { b { (header.key) } ": " (content(header.value.as_deref())) }
            }
            @if record.headers.is_empty() { p.quiet { "none" } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_producers_wrote_stays_text() {
        let shown = content(Some(b"<script>alert(1)</script>")).into_string();
        assert_eq!(shown, "<pre>&lt;script&gt;alert(1)&lt;/script&gt;</pre>");
        assert!(content(Some(br#"{"a":1}"#)).into_string().contains('\n'));
        assert!(content(Some(b"\0\xff")).into_string().contains("00 ff"));
        assert!(content(None).into_string().contains("null"));
    }

    #[test]
    fn json_is_indented_and_otherwise_as_it_was_written() {
        let text = r#"{"b": 1.10, "a":[ ],"c":{"d, {\"":[1,2]}}"#;
        let lines = "{\n  \"b\": 1.10,\n  \"a\": [],\n  \"c\": {\n    \"d, {\\\"\": [\n      1,\n      \
                     2\n    ]\n  }\n}";
        assert_eq!(indented(text).as_deref(), Some(lines));
        assert_eq!(indented("17"), None);
        assert_eq!(indented("{no json"), None);
    }

    #[test]
    fn positions_and_times_are_starts() {
        assert!(start("start").is_ok() && start("47").is_ok() && start("-10").is_ok());
        assert!(start("2026-01-31").is_ok() && start("@-1h").is_ok());
        assert!(start("yesterday").is_err());
        assert_eq!(
            offsets("0:47,1:12").unwrap(),
            BTreeMap::from([(0, 47), (1, 12)])
        );
        assert!(offsets("0:x").is_err() && offsets("0").is_err());
    }
}
