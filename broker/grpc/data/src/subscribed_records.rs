//! Writes the records of batches as `SubscribedRecord` messages, without an allocation for each.

use bytes::Bytes;
use ottla_broker_gateway::subscribe::{Records, memory_of};
use ottla_model::PartitionIndex;
use ottla_model::batch::EncodedRecord;
use ottla_proto::messages::PREFIX_BYTES;
use ottla_proto::v1;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint, encoded_len_varint, key_len};

/// The number of the field `records`, in `SubscribeResponse` and in `ReadResponse`.
const RECORDS: u32 = 1;
// The fields of `SubscribedRecord`. The field for bytes follows each field for text.
const PARTITION: u32 = 1;
const OFFSET: u32 = 2;
const TIMESTAMP: u32 = 3;
const KEY: u32 = 4;
const VALUE: u32 = 6;
const HEADERS: u32 = 8;
// The fields of `PlainHeader`.
const HEADER_KEY: u32 = 1;
const HEADER_VALUE: u32 = 2;
const HEADER_NULL_VALUE: u32 = 4;

/// `response` with these records, behind room for gRPC's prefix.
pub fn encode(read: Option<Records>, response: &v1::SubscribeResponse, as_bytes: bool) -> Vec<u8> {
    let bytes: usize = read.iter().flat_map(|it| &it.records).map(memory_of).sum();
    let mut out = Vec::with_capacity(PREFIX_BYTES + bytes + response.encoded_len());
    out.resize(PREFIX_BYTES, 0);
    if let Some(read) = read {
        for record in &read.records {
            put_record(&mut out, read.partition, record, as_bytes);
        }
    }
    response.encode_raw(&mut out);
    out
}

/// A response with only these records.
pub fn read_response(
    records: &[(PartitionIndex, EncodedRecord)],
    as_bytes: bool,
) -> v1::ReadResponse {
    let mut out = Vec::new();
    for (partition, record) in records {
        put_record(&mut out, *partition, record, as_bytes);
    }
    v1::ReadResponse::decode(Bytes::from(out)).expect("these are the fields of a response")
}

fn put_record(
    out: &mut Vec<u8>,
    partition: PartitionIndex,
    record: &EncodedRecord,
    as_bytes: bool,
) {
    let content = record.content();
    let numbers = [
        Field::Number(PARTITION, partition.0.into()),
        Field::Number(OFFSET, record.offset.0),
        Field::Number(TIMESTAMP, record.timestamp.0),
    ];
    let key = (content.key).map(|it| Field::text_or_bytes(KEY, it, as_bytes));
    let value = (content.value).map(|it| Field::text_or_bytes(VALUE, it, as_bytes));
    let fields = || numbers.into_iter().chain(key).chain(value);
    let headers = || {
        content.headers().map(|(key, value)| {
            let value = value.map_or(Field::Number(HEADER_NULL_VALUE, 1), |it| {
                Field::text_or_bytes(HEADER_VALUE, it, as_bytes)
            });
            let fields = [Field::Bytes(HEADER_KEY, key.as_bytes()), value];
            (fields, fields.map(Field::bytes).iter().sum::<usize>())
        })
    };
    let header_bytes = headers().map(|(_, bytes)| delimited_bytes(HEADERS, bytes));
    let bytes = fields().map(Field::bytes).chain(header_bytes).sum();
    begin_delimited(out, RECORDS, bytes);
    fields().for_each(|field| field.put(out));
    for (fields, bytes) in headers() {
        begin_delimited(out, HEADERS, bytes);
        fields.into_iter().for_each(|field| field.put(out));
    }
}

/// The number of a field, and its value.
#[derive(Clone, Copy)]
enum Field<'a> {
    Number(u32, i64),
    Bytes(u32, &'a [u8]),
}

impl<'a> Field<'a> {
    fn text_or_bytes(text_field: u32, bytes: &'a [u8], as_bytes: bool) -> Field<'a> {
        let is_text = !as_bytes && str::from_utf8(bytes).is_ok();
        Field::Bytes(text_field + u32::from(!is_text), bytes)
    }

    fn bytes(self) -> usize {
        match self {
            Field::Number(field, number) => key_len(field) + encoded_len_varint(number as u64),
            Field::Bytes(field, bytes) => delimited_bytes(field, bytes.len()),
        }
    }

    fn put(self, out: &mut Vec<u8>) {
        match self {
            Field::Number(field, number) => prost::encoding::int64::encode(field, &number, out),
            Field::Bytes(field, bytes) => {
                begin_delimited(out, field, bytes.len());
                out.extend_from_slice(bytes);
            }
        }
    }
}

fn delimited_bytes(field: u32, bytes: usize) -> usize {
    key_len(field) + encoded_len_varint(bytes as u64) + bytes
}

fn begin_delimited(out: &mut Vec<u8>, field: u32, bytes: usize) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(bytes as u64, out);
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, NewRecord, read_stored_batch_as};
    use ottla_model::compression::Compression;
    use ottla_model::{Offset, TimestampMs};

    use super::*;

    /// A key or a value, and the fields for text and for bytes that it fills.
    fn fields(part: Option<&[u8]>, as_bytes: bool) -> (Option<String>, Option<Bytes>) {
        match part.map(str::from_utf8) {
            Some(Ok(text)) if !as_bytes => (Some(text.to_owned()), None),
            _ => (None, part.map(Bytes::copy_from_slice)),
        }
    }

    #[test]
    fn generated_code_reads_each_field_as_it_was_written() {
        let parts = [None, Some(&[b'x'; 200][..]), Some(b"\xff"), Some(b"")];
        for as_bytes in [false, true] {
            let (mut builder, mut expected) = (BatchBuilder::new(Compression::None), Vec::new());
            for number in 0..64 {
                let headers =
                    (0..number % 3).map(|it| (["", "name"][it], parts[(number + it) % 4]));
                let record = NewRecord {
                    timestamp: TimestampMs(number as i64 - 1),
                    key: parts[number % 4],
                    value: parts[number / 4 % 4],
                    headers: &Vec::from_iter(headers),
                };
                builder.push(&record).unwrap();
                let header = |&(key, value): &(&str, Option<&[u8]>)| v1::PlainHeader {
                    key: key.to_owned(),
                    value: fields(value, as_bytes).0.unwrap_or_default(),
                    value_bytes: fields(value, as_bytes).1,
                    null_value: value.is_none(),
                };
                expected.push(v1::SubscribedRecord {
                    partition: 3,
                    offset: number as i64,
                    timestamp_ms: record.timestamp.0,
                    key: fields(record.key, as_bytes).0,
                    key_bytes: fields(record.key, as_bytes).1,
                    value: fields(record.value, as_bytes).0,
                    value_bytes: fields(record.value, as_bytes).1,
                    headers: record.headers.iter().map(header).collect(),
                });
            }
            let (_, records) = read_stored_batch_as(&builder.build().unwrap(), 0).unwrap();
            let partition = PartitionIndex(3);
            let placed = Vec::from_iter(records.iter().cloned().map(|it| (partition, it)));
            assert_eq!(read_response(&placed, as_bytes).records, expected);
            let read = Records {
                partition,
                records,
                next: Offset(64),
                ack_token: None,
                unread: None,
            };
            let mut response = v1::SubscribeResponse {
                ack_token: "token".to_owned(),
                ..Default::default()
            };
            let encoded = encode(Some(read), &response, as_bytes);
            response.records = expected;
            assert_eq!(
                v1::SubscribeResponse::decode(&encoded[PREFIX_BYTES..]),
                Ok(response)
            );
        }
    }
}
