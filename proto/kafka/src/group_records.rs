//! The records of the topic `__consumer_offsets`, in Kafka's layout, and some of our own. Key
//! and value each begin with a number: that of the key says what the record is, that of the value
//! is its version. Tags from 1000 on are our own, and Kafka's tools pass them over.

use bytes::Bytes;

use crate::codec::{Version, Wire};
use crate::message::parts;
use crate::reader::{DecodeError, Reader};
use crate::share_records::{ShareGroupValue, ShareMemberValue, ShareStateKey, ShareStateValue};
use crate::streams_records::StreamsGroupRecord;
use crate::writer::Writer;
use crate::{Id, Nullable, Text};

parts! {
    OffsetKey {
        0+ group: Text,
        0+ topic: Text,
        0+ partition: i32,
    }

    OffsetValue {
        0+ offset: i64,
        3+ leader_epoch: i32 = -1,
        0+ metadata: Text,
        0+ commit_timestamp: i64,
        tag 0, 4+ topic_id: Id,
    }

    GroupKey {
        0+ group: Text,
    }

    MemberKey {
        0+ group: Text,
        0+ member: Text,
    }

    /// `phase` is 1 while members join, 2 while they wait for their assignments, and else 0.
    ClassicGroupValue {
        0+ protocol_type: Text,
        0+ generation: i32,
        0+ protocol: Option<Text>,
        0+ leader: Option<Text>,
        2+ current_state_timestamp: i64 = -1,
        0+ members: Vec<ClassicGroupMember>,
        tag 1000, 4+ phase: i8,
    }

    /// `protocols` is empty if the member has only the group's. That one's metadata is left out
    /// there: it is `subscription`.
    ClassicGroupMember {
        0+ member_id: Text,
        3+ group_instance_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        1+ rebalance_timeout: i32 = -1,
        0+ session_timeout: i32,
        0+ subscription: Bytes,
        0+ assignment: Bytes,
        tag 1000, 4+ protocols: Vec<ClassicProtocol>,
    }

    EpochValue {
        0+ epoch: i32,
    }

    ConsumerValue {
        0+ instance_id: Option<Text>,
        0+ rack_id: Option<Text>,
        0+ client_id: Text,
        0+ client_host: Text,
        0+ subscribed_topic_names: Vec<Text>,
        0+ subscribed_topic_regex: Option<Text>,
        0+ rebalance_timeout_ms: i32 = -1,
        0+ server_assignor: Option<Text>,
        tag 0, 0+ classic_member_metadata: Nullable<ClassicMemberMetadata>,
        tag 1000, 0+ matched_topic_names: Option<Vec<Text>>,
    }

    /// What a member of the classic protocol says of itself.
    ClassicMemberMetadata {
        0+ session_timeout_ms: i32,
        0+ supported_protocols: Vec<ClassicProtocol>,
    }

    ClassicProtocol {
        0+ name: Text,
        0+ metadata: Bytes,
    }

    TargetValue {
        0+ topic_partitions: Vec<RecordedPartitions>,
    }

    RecordedPartitions {
        0+ topic_id: Id,
        0+ partitions: Vec<i32>,
        tag 0, 0+ assignment_epochs: Vec<i32>,
    }

    CurrentAssignmentValue {
        0+ member_epoch: i32,
        0+ previous_member_epoch: i32,
        0+ state: i8,
        0+ assigned_partitions: Vec<RecordedPartitions>,
        0+ partitions_pending_revocation: Vec<RecordedPartitions>,
    }

    /// Follows a classic group of version 3, with what version 4 has in tags. Burrow reads no
    /// version 4, and Kafka's tools stop before these bytes.
    ClassicGroupTrailer {
        0+ phase: i8,
        0+ members: Vec<ClassicMemberTrailer>,
    }

    ClassicMemberTrailer {
        0+ protocols: Vec<ClassicProtocol>,
    }

    EventKey {
        0+ group: Text,
        0+ place: i32,
    }

    EventValue {
        0+ timestamp: i64,
        0+ epoch: i32,
        0+ what: Text,
    }
}

/// A record of a coordinator's log. A missing value deletes.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRecord {
    Offset(OffsetKey, Option<OffsetValue>),
    Classic(GroupKey, Option<ClassicGroupValue>),
    Epoch(GroupKey, Option<EpochValue>),
    Consumer(MemberKey, Option<ConsumerValue>),
    TargetEpoch(GroupKey, Option<EpochValue>),
    Target(MemberKey, Option<TargetValue>),
    CurrentAssignment(MemberKey, Option<CurrentAssignmentValue>),
    /// Something that happened to a group. Kafka and older versions pass it over.
    Event(EventKey, Option<EventValue>),
    ShareGroup(GroupKey, Option<ShareGroupValue>),
    ShareMember(MemberKey, Option<ShareMemberValue>),
    ShareState(ShareStateKey, Option<ShareStateValue>),
    Streams(StreamsGroupRecord),
}

/// The kinds of our own records, far from the numbers that Kafka gives to new ones.
const EVENT: i16 = 0x4f54;
const SHARE_GROUP: i16 = 0x4f55;
const SHARE_MEMBER: i16 = 0x4f56;
const SHARE_STATE: i16 = 0x4f57;

/// A version of a key or a value.
const fn version(number: i16, is_flexible: bool) -> Version {
    Version {
        number,
        is_flexible,
    }
}

pub(crate) const KEY: Version = version(0, false);
pub(crate) const CONSUMER: Version = version(0, true);

/// The version of an offset or a classic group: the lowest that holds it.
fn classic(has_tags: bool) -> Version {
    version(if has_tags { 4 } else { 3 }, has_tags)
}

pub(crate) fn written(number: i16, at: Version, part: &impl Wire) -> Bytes {
    let mut writer = Writer::default();
    writer.put(&number.to_be_bytes());
    part.write(&mut writer, at);
    writer.into_bytes()
}

pub(crate) fn value<T: Wire>(at: Version, value: Option<&T>) -> Option<Bytes> {
    value.map(|value| written(at.number, at, value))
}

/// Reads a value whose versions from `flexible_from` on are flexible.
pub(crate) fn read_value<T: Wire>(
    value: Option<&Bytes>,
    flexible_from: i16,
) -> Result<Option<T>, DecodeError> {
    let Some(value) = value else {
        return Ok(None);
    };
    let mut reader = Reader::new(value.clone());
    let number = i16::read(&mut reader, KEY)?;
    T::read(&mut reader, version(number, number >= flexible_from)).map(Some)
}

impl ClassicGroupValue {
    fn has_extensions(&self) -> bool {
        self.phase != 0 || self.members.iter().any(|it| !it.protocols.is_empty())
    }

    fn with_trailer(&self) -> Bytes {
        let member = |it: &ClassicGroupMember| ClassicMemberTrailer {
            protocols: it.protocols.clone(),
        };
        let trailer = ClassicGroupTrailer {
            phase: self.phase,
            members: self.members.iter().map(member).collect(),
        };
        let at = classic(false);
        [
            written(at.number, at, self),
            written(CONSUMER.number, CONSUMER, &trailer),
        ]
        .concat()
        .into()
    }

    fn read_with_trailer(value: &Bytes) -> Result<ClassicGroupValue, DecodeError> {
        let mut reader = Reader::new(value.clone());
        let number = i16::read(&mut reader, KEY)?;
        let mut group = ClassicGroupValue::read(&mut reader, version(number, number >= 4))?;
        if let Ok(number) = i16::read(&mut reader, KEY) {
            let trailer = ClassicGroupTrailer::read(&mut reader, version(number, true))?;
            group.phase = trailer.phase;
            for (member, more) in group.members.iter_mut().zip(trailer.members) {
                member.protocols = more.protocols;
            }
        }
        Ok(group)
    }
}

impl GroupRecord {
    /// The key and the value.
    pub fn encode(&self) -> (Bytes, Option<Bytes>) {
        match self {
            GroupRecord::Offset(key, it) => {
                let has_tags = it.as_ref().is_some_and(|it| it.topic_id != Id::default());
                (written(1, KEY, key), value(classic(has_tags), it.as_ref()))
            }
            GroupRecord::Classic(key, Some(it)) if it.has_extensions() => {
                (written(2, KEY, key), Some(it.with_trailer()))
            }
            GroupRecord::Classic(key, it) => {
                (written(2, KEY, key), value(classic(false), it.as_ref()))
            }
            GroupRecord::Epoch(key, it) => (written(3, KEY, key), value(CONSUMER, it.as_ref())),
            GroupRecord::Consumer(key, it) => (written(5, KEY, key), value(CONSUMER, it.as_ref())),
            GroupRecord::TargetEpoch(key, it) => {
                (written(6, KEY, key), value(CONSUMER, it.as_ref()))
            }
            GroupRecord::Target(key, it) => (written(7, KEY, key), value(CONSUMER, it.as_ref())),
            GroupRecord::CurrentAssignment(key, it) => {
                (written(8, KEY, key), value(CONSUMER, it.as_ref()))
            }
            GroupRecord::Event(key, it) => (written(EVENT, KEY, key), value(CONSUMER, it.as_ref())),
            GroupRecord::Streams(record) => record.encode(),
            GroupRecord::ShareGroup(key, it) => {
                (written(SHARE_GROUP, KEY, key), value(CONSUMER, it.as_ref()))
            }
            GroupRecord::ShareMember(key, it) => (
                written(SHARE_MEMBER, KEY, key),
                value(CONSUMER, it.as_ref()),
            ),
            GroupRecord::ShareState(key, it) => {
                (written(SHARE_STATE, KEY, key), value(CONSUMER, it.as_ref()))
            }
        }
    }

    /// Reads a record. `None` for one of a kind that is not known.
    ///
    /// # Errors
    /// If the bytes are not valid.
    pub fn decode(key: &Bytes, value: Option<&Bytes>) -> Result<Option<GroupRecord>, DecodeError> {
        let mut reader = Reader::new(key.clone());
        let kind = i16::read(&mut reader, KEY)?;
        let key = &mut reader;
        Ok(Some(match kind {
            0 | 1 => GroupRecord::Offset(Wire::read(key, KEY)?, read_value(value, 4)?),
            2 => GroupRecord::Classic(
                Wire::read(key, KEY)?,
                value
                    .map(ClassicGroupValue::read_with_trailer)
                    .transpose()?,
            ),
            3 => GroupRecord::Epoch(Wire::read(key, KEY)?, read_value(value, 0)?),
            5 => GroupRecord::Consumer(Wire::read(key, KEY)?, read_value(value, 0)?),
            6 => GroupRecord::TargetEpoch(Wire::read(key, KEY)?, read_value(value, 0)?),
            7 => GroupRecord::Target(Wire::read(key, KEY)?, read_value(value, 0)?),
            8 => GroupRecord::CurrentAssignment(Wire::read(key, KEY)?, read_value(value, 0)?),
            EVENT => GroupRecord::Event(Wire::read(key, KEY)?, read_value(value, 0)?),
            SHARE_GROUP => GroupRecord::ShareGroup(Wire::read(key, KEY)?, read_value(value, 0)?),
            SHARE_MEMBER => GroupRecord::ShareMember(Wire::read(key, KEY)?, read_value(value, 0)?),
            SHARE_STATE => GroupRecord::ShareState(Wire::read(key, KEY)?, read_value(value, 0)?),
            _ => return Ok(StreamsGroupRecord::decode(kind, key, value)?.map(GroupRecord::Streams)),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_has_kafkas_layout() {
        let key = OffsetKey {
            group: Text::from_static("g"),
            topic: Text::from_static("t"),
            partition: 2,
        };
        let value = OffsetValue {
            offset: 5,
            leader_epoch: 1,
            metadata: Text::from_static("m"),
            commit_timestamp: 9,
            topic_id: Id::default(),
        };
        let record = GroupRecord::Offset(key, Some(value));
        let (key, value) = record.encode();
        assert_eq!(&key[..], b"\0\x01\0\x01g\0\x01t\0\0\0\x02");
        let expected = b"\0\x03\0\0\0\0\0\0\0\x05\0\0\0\x01\0\x01m\0\0\0\0\0\0\0\x09";
        assert_eq!(value.as_deref(), Some(&expected[..]));
        assert_eq!(GroupRecord::decode(&key, value.as_ref()), Ok(Some(record)));
    }

    #[test]
    fn an_offset_with_a_topic_id_has_kafkas_layout() {
        let value = OffsetValue {
            offset: 5,
            leader_epoch: 1,
            topic_id: Id([7; 16]),
            ..OffsetValue::default()
        };
        let (_, value) = GroupRecord::Offset(OffsetKey::default(), Some(value)).encode();
        let head = b"\0\x04\0\0\0\0\0\0\0\x05\0\0\0\x01\x01\0\0\0\0\0\0\0\0\x01\0\x10";
        assert_eq!(value.unwrap(), [&head[..], &[7; 16]].concat());
    }

    #[test]
    fn an_event_keeps_its_layout() {
        let key = EventKey {
            group: Text::from_static("g"),
            place: 2,
        };
        let value = EventValue {
            timestamp: 9,
            epoch: 4,
            what: Text::from_static("w"),
        };
        let record = GroupRecord::Event(key, Some(value));
        let (key, value) = record.encode();
        assert_eq!(&key[..], b"\x4f\x54\0\x01g\0\0\0\x02");
        let expected = b"\0\0\0\0\0\0\0\0\0\x09\0\0\0\x04\x02w\0";
        assert_eq!(value.as_deref(), Some(&expected[..]));
        assert_eq!(GroupRecord::decode(&key, value.as_ref()), Ok(Some(record)));
    }

    #[test]
    fn a_record_of_another_kind_is_passed_over() {
        let key = Bytes::from_static(b"\0\x09\0\x01g");
        assert_eq!(GroupRecord::decode(&key, None), Ok(None));
        assert!(GroupRecord::decode(&Bytes::from_static(b"\0\x01\0\x09g"), None).is_err());
    }

    #[test]
    fn a_trailer_follows_kafkas_version_3_and_reads_back() {
        let group = |phase, protocols| {
            let members = vec![ClassicGroupMember {
                protocols,
                ..Default::default()
            }];
            GroupRecord::Classic(
                GroupKey::default(),
                Some(ClassicGroupValue {
                    phase,
                    members,
                    ..Default::default()
                }),
            )
        };
        let extended = group(2, vec![ClassicProtocol::default()]);
        let ((key, value), plain) = (extended.encode(), group(0, Vec::new()).encode().1.unwrap());
        assert_eq!(
            value.clone().unwrap(),
            [&plain, &b"\0\0\x02\x02\x02\x01\x01\0\0\0"[..]].concat()
        );
        // Version 0.3 stored the extensions as tagged fields.
        let GroupRecord::Classic(_, stored) = &extended else {
            unreachable!()
        };
        for value in [value, super::value(classic(true), stored.as_ref())] {
            assert_eq!(
                GroupRecord::decode(&key, value.as_ref()).unwrap().as_ref(),
                Some(&extended)
            );
        }
    }
}
