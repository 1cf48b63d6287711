//! The records of share groups as they are stored.

use ottla_broker_core::groups::{
    ClientName, Name, Record, ShareEpoch, ShareMember, ShareRecord, ShareState,
};
use ottla_broker_core::share::{Cause, Progress, Unfinished, WriteStamp};
use ottla_kafka::Id;
use ottla_kafka::group_records::{GroupKey, GroupRecord, MemberKey};
use ottla_kafka::share_records::{
    ShareGroupValue, ShareMemberValue, ShareStateKey, ShareStateValue, SubscribedTopic,
    UnfinishedOffsets,
};
use ottla_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::group_records::{name, names, partitions, recorded, text, texts};

pub fn to_wire(group: &Name, record: &ShareRecord) -> GroupRecord {
    let group = text(group);
    match record {
        ShareRecord::Group(value) => {
            let value = value.as_ref().map(|it| {
                let topics = it.topics.iter().map(|(id, count)| SubscribedTopic {
                    topic_id: Id(*id.as_bytes()),
                    partition_count: *count,
                });
                ShareGroupValue {
                    epoch: it.epoch,
                    topics: topics.collect(),
                }
            });
            GroupRecord::ShareGroup(GroupKey { group }, value)
        }
        ShareRecord::Member(member, value) => {
            let value = value.as_ref().map(|it| ShareMemberValue {
                rack_id: texts(it.rack.as_ref()),
                client_id: text(&it.client.id),
                client_host: text(&it.client.host),
                subscribed_topic_names: it.topics.iter().map(text).collect(),
                takes_all: it.takes_all,
                member_epoch: it.epoch,
                previous_member_epoch: it.previous_epoch,
                assigned_partitions: recorded(&it.assigned),
            });
            GroupRecord::ShareMember(
                MemberKey {
                    group,
                    member: text(member),
                },
                value,
            )
        }
        ShareRecord::State(id, value) => {
            let key = ShareStateKey {
                group,
                topic_id: Id(*id.topic.as_bytes()),
                partition: id.partition.0,
            };
            GroupRecord::ShareState(key, value.as_ref().map(state_value))
        }
    }
}

fn state_value(state: &ShareState) -> ShareStateValue {
    let none = Progress::at(Offset(-1));
    let progress = state.progress.as_ref().unwrap_or(&none);
    let unfinished = progress.unfinished.iter().map(|it| UnfinishedOffsets {
        first_offset: it.offsets.start.0,
        count: i32::try_from(it.offsets.end - it.offsets.start).unwrap_or(i32::MAX),
        delivery_count: it.delivery_count,
        state: Cause::number(it.archiving),
    });
    ShareStateValue {
        topic: text(&state.topic),
        state_epoch: state.state_epoch,
        leader_epoch: state.stamp.leader_epoch.0,
        serial: state.stamp.serial,
        next_offset: progress.next.0,
        log_epoch: progress.log_epoch.0,
        unfinished: unfinished.collect(),
    }
}

pub fn group(key: &GroupKey, value: Option<ShareGroupValue>) -> Record {
    let value = value.map(|it| ShareEpoch {
        epoch: it.epoch,
        topics: it
            .topics
            .iter()
            .map(|it| (TopicId::from_bytes(it.topic_id.0), it.partition_count))
            .collect(),
    });
    Record::Share {
        group: name(&key.group),
        record: ShareRecord::Group(value),
    }
}

pub fn member(key: &MemberKey, value: Option<ShareMemberValue>) -> Record {
    let value = value.map(|it| ShareMember {
        rack: names(it.rack_id.as_ref()),
        client: ClientName {
            id: name(&it.client_id),
            host: name(&it.client_host),
        },
        topics: it.subscribed_topic_names.iter().map(name).collect(),
        takes_all: it.takes_all,
        epoch: it.member_epoch,
        previous_epoch: it.previous_member_epoch,
        assigned: partitions(&it.assigned_partitions),
    });
    Record::Share {
        group: name(&key.group),
        record: ShareRecord::Member(name(&key.member), value),
    }
}

pub fn state(key: &ShareStateKey, value: Option<ShareStateValue>) -> Record {
    let value = value.map(|it| {
        let unfinished = it.unfinished.iter().map(|it| Unfinished {
            offsets: Offset(it.first_offset)..Offset(it.first_offset + i64::from(it.count)),
            delivery_count: it.delivery_count,
            archiving: Cause::from_number(it.state),
        });
        ShareState {
            topic: name(&it.topic),
            state_epoch: it.state_epoch,
            stamp: WriteStamp {
                leader_epoch: LeaderEpoch(it.leader_epoch),
                serial: it.serial,
            },
            progress: (it.next_offset >= 0).then(|| Progress {
                next: Offset(it.next_offset),
                log_epoch: LeaderEpoch(it.log_epoch),
                unfinished: unfinished.collect(),
            }),
        }
    });
    let id = TopicIdPartition::new(
        TopicId::from_bytes(key.topic_id.0),
        PartitionIndex(key.partition),
    );
    Record::Share {
        group: name(&key.group),
        record: ShareRecord::State(id, value),
    }
}

#[cfg(test)]
mod tests {
    use super::super::group_records::from_wire;
    use super::*;

    type Parts<'a> = &'a [&'a [u8]];

    #[test]
    fn records_keep_their_bytes() {
        let (topic, id) = (TopicId::from_bytes([7; 16]), &[7_u8; 16][..]);
        let member = ShareMember {
            rack: None,
            client: ClientName {
                id: "c".into(),
                host: "h".into(),
            },
            topics: vec!["t".into()],
            takes_all: true,
            epoch: 3,
            previous_epoch: 2,
            assigned: [(topic, [1].into())].into(),
        };
        let unfinished = Unfinished {
            offsets: Offset(4)..Offset(6),
            delivery_count: 5,
            archiving: Some(Cause::DeliveryLimit),
        };
        let state = ShareState {
            topic: "t".into(),
            state_epoch: 1,
            stamp: WriteStamp {
                leader_epoch: LeaderEpoch(2),
                serial: 3,
            },
            progress: Some(Progress {
                next: Offset(9),
                log_epoch: LeaderEpoch(2),
                unfinished: vec![unfinished],
            }),
        };
        let group = ShareEpoch {
            epoch: 3,
            topics: [(topic, 2)].into(),
        };
        let all: [(ShareRecord, Parts<'_>, Parts<'_>); 3] = [
            (
                ShareRecord::Group(Some(group)),
                &[b"OU\0\x01g"],
                &[b"\0\0\0\0\0\x03\x02", id, b"\0\0\0\x02\0\0"],
            ),
            (
                ShareRecord::Member("m".into(), Some(member)),
                &[b"OV\0\x01g\0\x01m"],
                &[
                    b"\0\0\0\x02c\x02h\x02\x02t\x01\0\0\0\x03\0\0\0\x02\x02",
                    id,
                    b"\x02\0\0\0\x01\0\0",
                ],
            ),
            (
                ShareRecord::State(TopicIdPartition::new(topic, PartitionIndex(1)), Some(state)),
                &[b"OW\0\x01g", id, b"\0\0\0\x01"],
                &[
                    b"\0\0\x02t\0\0\0\0\0\0\0\x01\0\0\0\x02\0\0\0\0\0\0\0\x03",
                    b"\0\0\0\0\0\0\0\x09\0\0\0\x02\x02\0\0\0\0\0\0\0\x04\0\0\0\x02\0\x05\x02\0\0",
                ],
            ),
        ];
        for (record, key, value) in all {
            let (group, stored) = (
                Name::from("g"),
                (key.concat().into(), Some(value.concat().into())),
            );
            assert_eq!(to_wire(&group, &record).encode(), stored);
            let read = GroupRecord::decode(&stored.0, stored.1.as_ref())
                .unwrap()
                .unwrap();
            assert_eq!(from_wire(read), Record::Share { group, record });
        }
    }
}
