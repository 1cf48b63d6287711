//! A record as it is shown.

use base64::Engine as _;
use ottla_model::batch::Header;

/// A record.
#[derive(Debug, Clone, Copy)]
pub struct RecordView<'a> {
    pub topic: &'a str,
    pub partition: i32,
    pub offset: i64,
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
    pub headers: &'a [Header],
    /// Only for a record of a share group.
    pub delivery_count: Option<i32>,
}

impl RecordView<'_> {
    /// The record as a JSON object. Keys and values that are valid UTF-8 are strings; others are
    /// base64 under `key_base64` and `value_base64`.
    pub fn to_json(self) -> serde_json::Value {
        let mut object = serde_json::Map::new();
        object.insert("topic".to_owned(), self.topic.into());
        object.insert("partition".to_owned(), self.partition.into());
        object.insert("offset".to_owned(), self.offset.into());
        object.insert("timestamp_ms".to_owned(), self.timestamp_ms.into());
        insert_bytes(&mut object, "key", self.key);
        insert_bytes(&mut object, "value", self.value);
        let header = |header: &Header| {
            let mut object = serde_json::Map::new();
            object.insert("key".to_owned(), header.key.clone().into());
            insert_bytes(&mut object, "value", header.value.as_deref());
            object.into()
        };
        let headers: Vec<serde_json::Value> = self.headers.iter().map(header).collect();
        object.insert("headers".to_owned(), headers.into());
        if let Some(count) = self.delivery_count {
            object.insert("delivery_count".to_owned(), count.into());
        }
        object.into()
    }
}

fn insert_bytes(
    object: &mut serde_json::Map<String, serde_json::Value>,
    name: &str,
    bytes: Option<&[u8]>,
) {
    match bytes.map(|bytes| (bytes, std::str::from_utf8(bytes))) {
        None => object.insert(name.to_owned(), serde_json::Value::Null),
        Some((_, Ok(text))) => object.insert(name.to_owned(), text.into()),
        Some((bytes, Err(_))) => {
            let text = base64::engine::general_purpose::STANDARD.encode(bytes);
            object.insert(format!("{name}_base64"), text.into())
        }
    };
}
