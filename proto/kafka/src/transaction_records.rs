//! The records of the topic `__transaction_state`, in Kafka's layout, with tagged fields of our own
//! that Kafka's tools pass over.

use bytes::Bytes;

use crate::codec::{Version, Wire};
use crate::message::parts;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;
use crate::{Id, Text};

parts! {
    /// The state of a transactional id.
    TransactionValue {
        0+ producer_id: i64,
        0+ producer_epoch: i16,
        0+ transaction_timeout_ms: i32,
        0+ transaction_status: i8,
        0+ transaction_partitions: Vec<TransactionPartitions>,
        0+ last_update_timestamp_ms: i64,
        0+ start_timestamp_ms: i64 = -1,
        tag 0, 1+ previous_producer_id: i64,
        tag 1, 1+ next_producer_id: i64,
        tag 2, 1+ client_transaction_version: i16,
        tag 1000, 1+ number: i64,
        tag 1001, 1+ previous_producer_epoch: i16,
    }

    TransactionPartitions {
        0+ topic: Text,
        0+ partition_ids: Vec<i32>,
        tag 1000, 1+ topic_id: Id,
    }
}

const KEY: Version = Version {
    number: 0,
    is_flexible: false,
};
const VALUE: Version = Version {
    number: 1,
    is_flexible: true,
};

fn written(at: Version, part: &impl Wire) -> Bytes {
    let mut writer = Writer::default();
    writer.put(&at.number.to_be_bytes());
    part.write(&mut writer, at);
    writer.into_bytes()
}

/// The key and the value of a record. A missing value deletes.
pub fn encode(id: &Text, value: Option<&TransactionValue>) -> (Bytes, Option<Bytes>) {
    (written(KEY, id), value.map(|value| written(VALUE, value)))
}

/// Reads a record. `None` for one of a kind that is not known.
///
/// # Errors
/// If the bytes are not valid.
pub fn decode(
    key: &Bytes,
    value: Option<&Bytes>,
) -> Result<Option<(Text, Option<TransactionValue>)>, DecodeError> {
    let mut reader = Reader::new(key.clone());
    if i16::read(&mut reader, KEY)? != KEY.number {
        return Ok(None);
    }
    let id = Text::read(&mut reader, KEY)?;
    let Some(value) = value else {
        return Ok(Some((id, None)));
    };
    let mut reader = Reader::new(value.clone());
    let number = i16::read(&mut reader, KEY)?;
    let version = Version {
        number,
        is_flexible: number > 0,
    };
    let value = TransactionValue::read(&mut reader, version)?;
    Ok(Some((id, Some(value))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_keeps_its_layout() {
        let value = TransactionValue {
            producer_id: 7,
            producer_epoch: 3,
            transaction_timeout_ms: 60_000,
            transaction_status: 1,
            transaction_partitions: vec![TransactionPartitions {
                topic: Text::from_static("t"),
                partition_ids: vec![2],
                ..TransactionPartitions::default()
            }],
            last_update_timestamp_ms: 9,
            start_timestamp_ms: 8,
            client_transaction_version: 2,
            ..TransactionValue::default()
        };
        let id = Text::from_static("x");
        let (key, bytes) = encode(&id, Some(&value));
        assert_eq!(&key[..], b"\0\0\0\x01x");
        let expected = [
            &b"\0\x01"[..],
            b"\0\0\0\0\0\0\0\x07\0\x03\0\0\xea\x60\x01",
            b"\x02\x02t\x02\0\0\0\x02\0",
            b"\0\0\0\0\0\0\0\x09\0\0\0\0\0\0\0\x08",
            b"\x01\x02\x02\0\x02",
        ];
        assert_eq!(bytes.as_deref(), Some(&expected.concat()[..]));
        let read = decode(&key, bytes.as_ref());
        assert_eq!(read, Ok(Some((id.clone(), Some(value)))));
        assert_eq!(decode(&key, None), Ok(Some((id, None))));
        assert_eq!(
            decode(&Bytes::from_static(b"\0\x01\0\x01x"), None),
            Ok(None)
        );
    }
}
