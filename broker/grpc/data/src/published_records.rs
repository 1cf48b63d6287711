//! Reads `PlainRecord` messages. Generated code copies each text into a string of its own, so the
//! requests of a stream are read with messages whose texts stay in the request's memory.

use bytes::Bytes;
use ottla_broker_gateway::invalid;
use ottla_broker_gateway::publish::PublishRecords;
use ottla_model::TimestampMs;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use prost::Message;

/// `PublishStreamRequest`, whose records are still encoded.
#[derive(Message)]
pub struct StreamRequest {
    #[prost(string, tag = 1)]
    pub topic: String,
    #[prost(int32, optional, tag = 2)]
    pub partition: Option<i32>,
    #[prost(bytes = "bytes", repeated, tag = 3)]
    pub records: Vec<Bytes>,
    #[prost(string, tag = 6)]
    pub producer: String,
    #[prost(uint64, tag = 7)]
    pub sequence: u64,
}

/// `PlainRecord`.
#[derive(Message)]
struct SharedRecord {
    #[prost(bytes = "bytes", tag = 1)]
    key: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    value: Bytes,
    #[prost(bytes = "bytes", optional, tag = 3)]
    key_bytes: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = 4)]
    value_bytes: Option<Bytes>,
    #[prost(message, repeated, tag = 5)]
    headers: Vec<SharedHeader>,
    #[prost(int64, optional, tag = 6)]
    timestamp_ms: Option<i64>,
    #[prost(bool, tag = 7)]
    null_value: bool,
}

/// `PlainHeader`.
#[derive(Message)]
struct SharedHeader {
    #[prost(bytes = "bytes", tag = 1)]
    key: Bytes,
    #[prost(bytes = "bytes", tag = 2)]
    value: Bytes,
    #[prost(bytes = "bytes", optional, tag = 3)]
    value_bytes: Option<Bytes>,
    #[prost(bool, tag = 4)]
    null_value: bool,
}

pub fn from_messages(messages: Vec<v1::PlainRecord>) -> PublishRecords {
    let mut records = PublishRecords::with_capacity(messages.len());
    for it in messages {
        records.push(
            key(it.key_bytes, it.key.into()),
            value(it.null_value, it.value_bytes, it.value.into()),
            it.timestamp_ms.map(TimestampMs),
        );
        for it in it.headers {
            records.push_header(
                &it.key,
                value(it.null_value, it.value_bytes, it.value.into()),
            );
        }
    }
    records
}

pub fn from_encoded(messages: Vec<Bytes>) -> Result<PublishRecords, ApiError> {
    let mut records = PublishRecords::with_capacity(messages.len());
    let mut headers = Vec::new();
    for (place, message) in messages.into_iter().enumerate() {
        let malformed = |error: &dyn std::fmt::Display| {
            invalid("records", format!("record {place} is malformed: {error}"))
        };
        let mut it = SharedRecord {
            headers,
            ..SharedRecord::default()
        };
        it.merge(message).map_err(|error| malformed(&error))?;
        records.push(
            key(it.key_bytes, it.key),
            value(it.null_value, it.value_bytes, it.value),
            it.timestamp_ms.map(TimestampMs),
        );
        headers = it.headers;
        for it in headers.drain(..) {
            let name = str::from_utf8(&it.key).map_err(|error| malformed(&error))?;
            records.push_header(name, value(it.null_value, it.value_bytes, it.value));
        }
    }
    Ok(records)
}

fn key(bytes: Option<Bytes>, text: Bytes) -> Option<Bytes> {
    bytes.or(Some(text).filter(|it| !it.is_empty()))
}

fn value(is_null: bool, bytes: Option<Bytes>, text: Bytes) -> Option<Bytes> {
    (!is_null).then(|| bytes.unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_reads_each_field_as_generated_code_does() {
        let text = |is_set: bool, text: &str| if is_set { text } else { "" }.to_owned();
        let records = (0..512).map(|number| {
            let has = |bit: u32| number >> bit & 1 == 1;
            let header = v1::PlainHeader {
                key: format!("header {number}"),
                value: text(has(0), "text"),
                value_bytes: has(1).then(|| Bytes::from_static(b"\xfd")),
                null_value: has(2),
            };
            v1::PlainRecord {
                key: text(has(1), "key"),
                value: text(has(2), "value"),
                key_bytes: has(3).then(Bytes::new),
                value_bytes: has(4).then(|| Bytes::from_static(b"\xff")),
                timestamp_ms: has(5).then_some(-1),
                null_value: has(6),
                headers: vec![header; number >> 7],
            }
        });
        let sent = v1::PublishStreamRequest {
            topic: "t".to_owned(),
            partition: Some(0),
            records: records.collect(),
            producer: "p".to_owned(),
            sequence: 9,
        };
        let read = StreamRequest::decode(&*sent.encode_to_vec()).unwrap();
        assert_eq!(read.encode_to_vec(), sent.encode_to_vec());
        assert_eq!(from_encoded(read.records), Ok(from_messages(sent.records)));
    }

    #[test]
    fn a_header_whose_name_is_no_text_is_refused_by_its_record() {
        let records = vec![Bytes::new(), Bytes::from_static(b"\x2a\x03\x0a\x01\xff")];
        let refused = from_encoded(records).unwrap_err();
        assert!(refused.message.starts_with("record 1 is"), "{refused}");
    }
}
