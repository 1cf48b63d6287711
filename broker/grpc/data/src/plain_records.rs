//! Translates the records of batches into Protobuf messages.

use bytes::Bytes;
use ottla_broker_gateway::subscribe::{Records, memory_of};
use ottla_model::PartitionIndex;
use ottla_model::batch::Record;
use ottla_proto::messages::PREFIX_BYTES;
use ottla_proto::v1;
use prost::Message as _;

/// The number of the field `SubscribeResponse.records`.
const RECORDS: u32 = 1;

pub fn plain(partition: PartitionIndex, record: Record, as_bytes: bool) -> v1::SubscribedRecord {
    let mut message = v1::SubscribedRecord::default();
    fill(&mut message, partition, record, as_bytes);
    message
}

/// `response` with these records, behind room for gRPC's prefix. One message holds each record in
/// turn, so the memory of its texts is reused.
pub fn encode(read: Option<Records>, response: &v1::SubscribeResponse, as_bytes: bool) -> Vec<u8> {
    let bytes: usize = read.iter().flat_map(|it| &it.records).map(memory_of).sum();
    let mut out = Vec::with_capacity(PREFIX_BYTES + bytes + response.encoded_len());
    out.resize(PREFIX_BYTES, 0);
    if let Some(read) = read {
        let mut message = v1::SubscribedRecord::default();
        for record in read.records {
            fill(&mut message, read.partition, record, as_bytes);
            prost::encoding::message::encode(RECORDS, &message, &mut out);
        }
    }
    response.encode_raw(&mut out);
    out
}

/// Replaces every field of the message.
fn fill(
    message: &mut v1::SubscribedRecord,
    partition: PartitionIndex,
    record: Record,
    as_bytes: bool,
) {
    message.partition = partition.0;
    message.offset = record.offset.0;
    message.timestamp_ms = record.timestamp.0;
    (message.key, message.key_bytes) = text_or_bytes(record.key, message.key.take(), as_bytes);
    (message.value, message.value_bytes) =
        text_or_bytes(record.value, message.value.take(), as_bytes);
    message
        .headers
        .resize_with(record.headers.len(), Default::default);
    for (wire, header) in message.headers.iter_mut().zip(record.headers) {
        let (null_value, reused) = (header.value.is_none(), std::mem::take(&mut wire.value));
        let (value, value_bytes) = text_or_bytes(header.value, Some(reused), as_bytes);
        *wire = v1::PlainHeader {
            key: header.key,
            value: value.unwrap_or_default(),
            value_bytes,
            null_value,
        };
    }
}

fn text_or_bytes(
    bytes: Option<Bytes>,
    reused: Option<String>,
    as_bytes: bool,
) -> (Option<String>, Option<Bytes>) {
    let wanted = bytes.as_ref().filter(|_| !as_bytes);
    let Some(text) = wanted.and_then(|bytes| str::from_utf8(bytes).ok()) else {
        return (None, bytes);
    };
    let mut string = reused.unwrap_or_default();
    text.clone_into(&mut string);
    (Some(string), None)
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::Header;
    use ottla_model::{Offset, TimestampMs};

    use super::*;

    #[test]
    fn no_record_has_a_field_of_the_record_before_it() {
        let parts =
            [None, Some(&b"text"[..]), Some(b"\xff"), Some(b"")].map(|it| it.map(Bytes::from));
        let records = Vec::from_iter((0..64).map(|number: usize| Record {
            offset: Offset(number as i64),
            timestamp: TimestampMs(7),
            key: parts[number % 4].clone(),
            value: parts[number / 4 % 4].clone(),
            headers: Vec::from_iter((0..number % 3).map(|index| Header {
                key: format!("header {number}"),
                value: parts[(number + index) % 4].clone(),
            })),
        }));
        let partition = PartitionIndex(3);
        for as_bytes in [false, true] {
            let mut response = v1::SubscribeResponse {
                ack_token: "token".to_owned(),
                ..Default::default()
            };
            let read = Records {
                partition,
                records: records.clone(),
                next: Offset(64),
                ack_token: None,
                unread: None,
            };
            let encoded = encode(Some(read), &response, as_bytes);
            response.records.extend(
                records
                    .iter()
                    .map(|it| plain(partition, it.clone(), as_bytes)),
            );
            assert_eq!(encoded[PREFIX_BYTES..], response.encode_to_vec());
        }
    }
}
