//! One record: as a line that opens, as a page, and as JSON.

use bytes::Bytes;
use maud::{Markup, html};
use ottla_client::ConsumedRecord;
use ottla_views::record::RecordView;
use ottla_views::schemas::Decoded;
use ottla_views::text::counted;
use ottla_views::timestamp;
use serde::{Serialize, Serializer};

use super::content::{content, part, preview};
use crate::answer::Page;
use crate::pages::topic;

const HEADERS_SHOWN_MAX: usize = 100;

#[derive(Debug)]
pub struct DecodedRecord {
    pub record: ConsumedRecord,
    pub decoded: Decoded,
}

pub fn path(topic: &str, partition: i32, offset: i64) -> String {
    format!("{}/messages/{partition}/{offset}", topic::path(topic))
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

impl Serialize for DecodedRecord {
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

impl DecodedRecord {
    pub fn line(&self) -> Markup {
        let DecodedRecord { record, decoded } = self;
        html! { details.record data-time=(record.timestamp.0) data-partition=(record.partition) {
            summary {
                time { (timestamp::show(record.timestamp.0)) }
                span.partition { (record.partition) }
                span.offset { (record.offset) }
                code.record-key { (preview(record.key.as_deref(), decoded.key.as_ref())) }
                code.record-value { (preview(record.value.as_deref(), decoded.value.as_ref())) }
            }
            (self.parts())
        } }
    }

    fn parts(&self) -> Markup {
        let DecodedRecord { record, decoded } = self;
        let size = |it: &Option<Bytes>| counted(it.as_ref().map_or(0, Bytes::len), "byte");
        let path = path(&record.topic, record.partition.0, record.offset.0);
        html! { div.parts {
            h2 { "Key (" (size(&record.key)) ")" }
            div { (part(record.key.as_deref(), decoded.key.as_ref())) }
            h2 { "Value (" (size(&record.value)) ")" }
            div { (part(record.value.as_deref(), decoded.value.as_ref())) }
            h2 { "Headers (" (record.headers.len()) ")" }
            div {
                @for header in record.headers.iter().take(HEADERS_SHOWN_MAX) {
                    div.header { code { b { (header.key) } ":" } (content(header.value.as_deref())) }
                }
                @if record.headers.len() > HEADERS_SHOWN_MAX { "…" }
            }
            div.actions {
                a href=(path) { "Link" }
                a href={ "/api/v1" (path) } { "JSON" }
                a href={ (path) "/value" } download { "Download the value" }
            }
        } }
    }
}

impl Page for DecodedRecord {
    fn title(&self) -> String {
        let record = &self.record;
        format!(
            "Topics: {}-{} offset {}",
            record.topic, record.partition, record.offset
        )
    }

    fn html(&self) -> Markup {
        let record = &self.record;
        html! {
            (topic::header(&record.topic, "Records"))
            p {
                "Partition " (record.partition) ", offset " (record.offset) ", "
                (timestamp::show(record.timestamp.0))
            }
            div.records { (self.parts()) }
        }
    }
}
