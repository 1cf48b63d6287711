//! The records of publishers in `__transaction_state`. A key is a record type that Kafka does not
//! have, a slot, and the publisher's name. A value is JSON.

use bytes::Bytes;
use ottla_broker_core::gateway::LedgerRecord;
use ottla_broker_core::transactions::Name;

const RECORD_TYPE: [u8; 2] = 1_000_i16.to_be_bytes();
/// The slot of the publisher itself. Those of its calls are lower.
const PUBLISHER: u8 = u8::MAX;

pub fn encode(record: &LedgerRecord) -> (Bytes, Option<Bytes>) {
    let (name, slot, value) = match record {
        LedgerRecord::Publisher { name, value } => {
            (name, PUBLISHER, value.as_ref().map(serde_json::to_vec))
        }
        LedgerRecord::Call { name, slot, value } => {
            (name, *slot, value.as_ref().map(serde_json::to_vec))
        }
    };
    let key = [&RECORD_TYPE[..], &[slot], name.as_bytes()].concat();
    (
        key.into(),
        value.map(|it| it.expect("keys are texts or numbers").into()),
    )
}

/// `None` for a record of another type.
pub fn decode(key: &[u8], value: Option<&[u8]>) -> serde_json::Result<Option<LedgerRecord>> {
    let Some([slot, name @ ..]) = key.strip_prefix(&RECORD_TYPE) else {
        return Ok(None);
    };
    let name = Name::from(String::from_utf8_lossy(name));
    Ok(Some(match *slot {
        PUBLISHER => LedgerRecord::Publisher {
            name,
            value: value.map(serde_json::from_slice).transpose()?,
        },
        slot => LedgerRecord::Call {
            name,
            slot,
            value: value.map(serde_json::from_slice).transpose()?,
        },
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_of_feature_level_4_are_read_and_written_unchanged() {
        let publisher = concat!(
            r#"{"nonce":"ab","user":"u","producer":{"id":7,"epoch":1},"last_sequence":3,"#,
            r#""next_sequences":{"AAAAAAAAAAAAAAAAAAAAAQ":{"2":9}},"updated":5}"#
        );
        let call = concat!(
            r#"{"sequence":3,"digest":4,"layouts":[{"topic":"AAAAAAAAAAAAAAAAAAAAAQ","#,
            r#""known_at":6,"partitions":3,"keyless":1,"batch_bytes":99}],"#,
            r#""batches":[{"w":0,"p":2,"n":1,"s":8,"o":40}],"#,
            r#""state":{"Failed":{"code":"INVALID_RECORD","message":"m","field":null}}}"#
        );
        for (key, value) in [(b"\x03\xe8\xffab", publisher), (b"\x03\xe8\x03ab", call)] {
            for value in [Some(Bytes::from(value)), None] {
                let record = decode(key, value.as_deref()).unwrap().unwrap();
                assert_eq!(encode(&record), (Bytes::from_static(key), value));
            }
        }
    }
}
