//! What consumers of the classic protocol tell each other through their group: subscriptions and
//! assignments. Both begin with a version. Later versions only add fields.

use bytes::Bytes;

use crate::Text;
use crate::codec::{Version, Wire};
use crate::message::parts;
use crate::reader::{DecodeError, Reader};
use crate::writer::Writer;

/// The type of the protocol in `JoinGroup`.
pub const PROTOCOL_TYPE: &str = "consumer";
/// The newest version that is known.
const NEWEST: i16 = 3;

parts! {
    /// What a member wants to read, and what it has.
    Subscription {
        0+ topics: Vec<Text>,
        0+ user_data: Bytes,
        1+ owned_partitions: Vec<TopicPartitions>,
        2+ generation_id: i32 = -1,
        3+ rack_id: Option<Text>,
    }

    /// What a member is to read.
    Assignment {
        0+ assigned_partitions: Vec<TopicPartitions>,
        0+ user_data: Bytes,
    }

    TopicPartitions {
        0+ topic: Text,
        0+ partitions: Vec<i32>,
    }
}

fn version(number: i16) -> Version {
    Version {
        number,
        is_flexible: false,
    }
}

fn decode<T: Wire>(bytes: &Bytes) -> Result<T, DecodeError> {
    let mut reader = Reader::new(bytes.clone());
    let number = i16::read(&mut reader, version(0))?;
    T::read(&mut reader, version(number.clamp(0, NEWEST)))
}

impl Subscription {
    /// # Errors
    /// If the bytes are no subscription, for instance because the group is not of consumers.
    pub fn decode(bytes: &Bytes) -> Result<Subscription, DecodeError> {
        decode(bytes)
    }
}

impl Assignment {
    /// # Errors
    /// If the bytes are no assignment.
    pub fn decode(bytes: &Bytes) -> Result<Assignment, DecodeError> {
        decode(bytes)
    }

    /// The assignment in its first version, which all consumers read.
    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.put(&0_i16.to_be_bytes());
        self.write(&mut writer, version(0));
        writer.into_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(topic: &'static str, partitions: &[i32]) -> TopicPartitions {
        TopicPartitions {
            topic: Text::from_static(topic),
            partitions: partitions.to_vec(),
        }
    }

    #[test]
    fn assignments_are_read_as_kafkas_consumers_write_them() {
        let bytes = b"\0\x01\0\0\0\x01\0\x02ab\0\0\0\x02\0\0\0\x03\0\0\0\x04\xff\xff\xff\xff";
        let read = Assignment::decode(&Bytes::from_static(bytes)).unwrap();
        assert_eq!(read.assigned_partitions, [of("ab", &[3, 4])]);
        assert_eq!(Assignment::decode(&read.encode()), Ok(read));
        for other in [&b""[..], &bytes[..15], b"\0\x01\x7f\xff\xff\xff"] {
            assert!(Assignment::decode(&Bytes::from_static(other)).is_err());
        }
    }

    #[test]
    fn subscriptions_of_later_versions_say_more() {
        let bytes = b"\0\x00\0\0\0\x01\0\x01t\xff\xff\xff\xff";
        let read = Subscription::decode(&Bytes::from_static(bytes)).unwrap();
        assert_eq!(read.topics, [Text::from_static("t")]);
        assert!(read.owned_partitions.is_empty());
        let bytes = b"\0\x09\0\0\0\x01\0\x01t\xff\xff\xff\xff\0\0\0\x01\0\x01t\0\0\0\x01\0\0\0\
                      \x05\0\0\0\x07\0\x01r and what is added one day";
        let read = Subscription::decode(&Bytes::from_static(bytes)).unwrap();
        assert_eq!(read.owned_partitions, [of("t", &[5])]);
        assert_eq!(
            (read.generation_id, read.rack_id),
            (7, Some(Text::from_static("r")))
        );
    }
}
