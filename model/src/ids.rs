//! Ids and epochs. Each has its own type, so that swapped arguments do not compile.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

/// The text is not 22 characters of unpadded URL-safe base64.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("'{text}' is not an id: expected 22 characters of URL-safe base64")]
pub struct ParseIdError {
    text: String,
}

macro_rules! uuid_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name([u8; 16]);

        impl $name {
            /// The id that stands for no object.
            pub const ZERO: $name = $name([0; 16]);

            /// The id with these bytes.
            pub const fn from_bytes(bytes: [u8; 16]) -> $name {
                $name(bytes)
            }

            /// The id with these bytes, if there are exactly sixteen.
            pub fn from_slice(bytes: &[u8]) -> Option<$name> {
                Some($name(bytes.try_into().ok()?))
            }

            /// A random (version 4) UUID from random bits that the caller provides.
            pub fn from_random(random: u128) -> $name {
                let mut bytes = random.to_be_bytes();
                bytes[6] = (bytes[6] & 0x0f) | 0x40;
                bytes[8] = (bytes[8] & 0x3f) | 0x80;
                $name(bytes)
            }

            pub const fn as_bytes(&self) -> &[u8; 16] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{self}")
            }
        }

        impl FromStr for $name {
            type Err = ParseIdError;

            fn from_str(text: &str) -> Result<$name, ParseIdError> {
                URL_SAFE_NO_PAD
                    .decode(text)
                    .ok()
                    .and_then(|bytes| $name::from_slice(&bytes))
                    .ok_or_else(|| ParseIdError { text: text.to_owned() })
            }
        }

        impl TryFrom<String> for $name {
            type Error = ParseIdError;

            fn try_from(text: String) -> Result<$name, ParseIdError> {
                text.parse()
            }
        }

        impl From<$name> for String {
            fn from(id: $name) -> String {
                id.to_string()
            }
        }
    };
}

uuid_id!(
    /// Identifies a topic. A topic that is deleted and created again under the same name has
    /// another id (KIP-516).
    TopicId
);
uuid_id!(
    /// Identifies a cluster. It is created once, through the metadata log, with the cluster.
    ClusterId
);
uuid_id!(
    /// Identifies the data directory of a node. A replaced disk has a new one, and so is a new
    /// voter in the quorum (KIP-853).
    DirectoryId
);
uuid_id!(
    /// Identifies one run of a broker process.
    IncarnationId
);

macro_rules! number {
    ($(#[$doc:meta])* $name:ident, $inner:ty) => {
        $(#[$doc])*
        #[derive(
            Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, Default,
        )]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }

        impl FromStr for $name {
            type Err = std::num::ParseIntError;

            fn from_str(text: &str) -> Result<$name, Self::Err> {
                text.parse().map($name)
            }
        }

        impl $name {
            /// The number after this one.
            #[must_use]
            pub fn next(self) -> $name {
                $name(self.0 + 1)
            }
        }
    };
}

number!(
    /// Identifies a node (a broker, a controller or both) in its cluster. It must not be given to
    /// another machine while the old one may return.
    NodeId,
    i32
);
number!(
    /// Identifies one registration of a broker: the metadata offset of its registration record.
    /// Requests with an older epoch are refused (KIP-380).
    BrokerEpoch,
    i64
);
number!(
    /// Rises with every change of a partition's leader (KIP-101).
    LeaderEpoch,
    i32
);
number!(
    /// Rises with every change of a partition's metadata (KIP-497).
    PartitionEpoch,
    i32
);
number!(
    /// The index of a partition within its topic.
    PartitionIndex,
    i32
);
number!(
    /// Identifies an idempotent producer (KIP-98).
    ProducerId,
    i64
);
number!(
    /// Fences earlier instances of the same producer (KIP-98).
    ProducerEpoch,
    i16
);

impl ProducerId {
    /// The producer id of a batch that is not idempotent.
    pub const NONE: ProducerId = ProducerId(-1);
}

impl ProducerEpoch {
    /// The producer epoch of a batch that is not idempotent.
    pub const NONE: ProducerEpoch = ProducerEpoch(-1);
}

impl LeaderEpoch {
    /// The epoch of an empty log.
    pub const NONE: LeaderEpoch = LeaderEpoch(-1);
}

/// One partition of one topic, by id.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TopicIdPartition {
    pub topic: TopicId,
    pub partition: PartitionIndex,
}

impl TopicIdPartition {
    pub const fn new(topic: TopicId, partition: PartitionIndex) -> TopicIdPartition {
        TopicIdPartition { topic, partition }
    }

    /// Which of so many threads or streams has this partition. Multiples of the golden ratio
    /// spread any arithmetic sequence evenly, such as the partitions that one broker leads.
    pub fn shard(self, shards: usize) -> usize {
        const GOLDEN_RATIO: u64 = 0x9e37_79b9_7f4a_7c15;
        let topic = u128::from_be_bytes(*self.topic.as_bytes()) as u64;
        let number = topic.wrapping_add(self.partition.0 as u64);
        ((u128::from(number.wrapping_mul(GOLDEN_RATIO)) * shards as u128) >> 64) as usize
    }
}

impl fmt::Display for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

impl FromStr for TopicIdPartition {
    type Err = ParseIdError;

    fn from_str(text: &str) -> Result<TopicIdPartition, ParseIdError> {
        let unknown = || ParseIdError {
            text: text.to_owned(),
        };
        // An id may itself contain the sign between the two.
        let (topic, partition) = text.rsplit_once('-').ok_or_else(unknown)?;
        let partition = partition.parse().map_err(|_| unknown())?;
        Ok(TopicIdPartition::new(topic.parse()?, partition))
    }
}

impl fmt::Debug for TopicIdPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl TopicId {
    /// The id of a topic that a request creates. The first half stands for the request. The second
    /// is random, so that no two topics share an id even if a request is repeated after a deletion.
    pub fn for_request(request_id: u64, random: u64) -> TopicId {
        TopicId::from_random((u128::from(request_id) << 64) | u128::from(random))
    }

    pub fn is_for_request(self, request_id: u64) -> bool {
        self.0[..8] == TopicId::for_request(request_id, 0).0[..8]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_of_a_topic_id_reads_back_from_its_text() {
        for byte in [0, 0xfb, 0xff] {
            let id = TopicIdPartition::new(TopicId::from_bytes([byte; 16]), PartitionIndex(12));
            assert_eq!(id.to_string().parse(), Ok(id));
        }
        for text in [
            "",
            "-1",
            "all",
            "AAAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAAA-x",
        ] {
            assert!(text.parse::<TopicIdPartition>().is_err(), "{text}");
        }
    }

    #[test]
    fn an_id_survives_text() {
        let id = TopicId::from_random(0x1234_5678_9abc_def0_1122_3344_5566_7788);
        assert_eq!(id.to_string().len(), 22);
        assert_eq!(id.to_string().parse(), Ok(id));
    }

    #[test]
    fn a_text_of_another_length_is_no_id() {
        for text in [
            "",
            "abc",
            "AAAAAAAAAAAAAAAAAAAAAAAA",
            "AAAAAAAAAAAAAAAAAAAAA!",
        ] {
            assert!(text.parse::<TopicId>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_random_id_is_a_version_4_uuid() {
        let bytes = *ClusterId::from_random(u128::MAX).as_bytes();
        assert_eq!(bytes[6] >> 4, 4);
        assert_eq!(bytes[8] >> 6, 2);
    }
}
