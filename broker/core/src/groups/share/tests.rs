use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::{LeaderEpoch, Offset, PartitionIndex};

use super::*;
use crate::groups::partitions::{count, iter};
use crate::groups::tests::{Coordinator, name, topic_id};
use crate::groups::{Beaten, LEAVES};
use crate::share::{Progress, WriteStamp};

fn id(partition: i32) -> TopicIdPartition {
    TopicIdPartition::new(topic_id("t"), PartitionIndex(partition))
}

impl Coordinator {
    fn share(&mut self, member: &str, epoch: i32, topics: &[&str]) -> Result<Beaten, ErrorCode> {
        let topics = (!topics.is_empty()).then(|| topics.iter().copied().map(name).collect());
        let heartbeat = ShareHeartbeat {
            group: name("g"),
            member: name(member),
            epoch,
            topics,
            ..ShareHeartbeat::default()
        };
        self.step(|groups, context, _, effects| {
            groups.share_heartbeat(context, &heartbeat, effects)
        })
        .1
        .map_err(|it| it.0)
    }

    fn state(
        &mut self,
        partition: i32,
        (epoch, serial): (i32, i64),
        write: Option<(i64, i64)>,
    ) -> Result<(i64, Option<i64>), ErrorCode> {
        let write = write.map(|(epoch, next)| (epoch, Progress::at(Offset(next))));
        let call = StateCall {
            id: id(partition),
            stamp: WriteStamp {
                leader_epoch: LeaderEpoch(epoch),
                serial,
            },
            write,
        };
        let mut replies = self
            .step(|groups, _, _, effects| groups.share_state(&name("g"), vec![call], effects))
            .1;
        replies
            .remove(0)
            .map(|(epoch, read)| (epoch, read.map(|it| it.next.0)))
    }

    fn alter(&mut self, offset: i64) -> Result<(), ErrorCode> {
        let altered = self.step(|groups, context, _, effects| {
            groups.alter_share_offsets(context, &name("g"), &[(name("t"), 0, offset)], effects)
        });
        altered.1.map_err(|it| it.0)?.remove(0)
    }

    /// Each member's partitions, after a heartbeat of each.
    fn shared(&mut self, members: usize) -> Vec<Partitions> {
        (0..members)
            .map(|it| {
                self.share(&it.to_string(), 0, &["t"])
                    .unwrap()
                    .assignment
                    .unwrap()
            })
            .collect()
    }
}

#[test]
fn every_member_and_every_partition_has_an_even_share() {
    for partitions in [1, 3, 7, 20] {
        let mut coordinator = Coordinator::new(&[("t", partitions)]);
        for members in 1..=25_usize {
            coordinator.shared(members);
            let (assigned, mut readers) = (coordinator.shared(members), BTreeMap::new());
            assigned
                .iter()
                .flat_map(iter)
                .for_each(|it| *readers.entry(it).or_insert(0) += 1);
            assert_eq!(
                Vec::from_iter(readers.into_values()),
                vec![members.div_ceil(partitions as usize); partitions as usize]
            );
            let (least, most) = (
                assigned.iter().map(count).min().unwrap(),
                assigned.iter().map(count).max().unwrap(),
            );
            assert!(
                least >= 1 && most <= least + 1,
                "{members} on {partitions}: {least} to {most}"
            );
        }
    }
}

#[test]
fn members_with_other_topics_share_each_topic() {
    let mut coordinator = Coordinator::new(&[("t", 2), ("u", 1)]);
    coordinator.share("a", 0, &["t"]).unwrap();
    assert_eq!(
        count(
            &coordinator
                .share("b", 0, &["t", "u"])
                .unwrap()
                .assignment
                .unwrap()
        ),
        2
    );
    assert_eq!(
        count(&coordinator.share("a", 1, &[]).unwrap().assignment.unwrap()),
        1
    );
}

#[test]
fn members_outlast_their_coordinator_but_not_their_session() {
    let mut coordinator = Coordinator::new(&[("t", 2)]);
    let epoch = coordinator.share("a", 0, &["t"]).unwrap().epoch;
    coordinator.fail_over();
    assert_eq!(
        coordinator.share("a", epoch + 1, &[]),
        Err(ErrorCode::FencedMemberEpoch)
    );
    let written = coordinator.log.len();
    assert_eq!(
        coordinator
            .share("a", epoch, &[])
            .map(|it| (it.epoch, it.assignment)),
        Ok((epoch, None))
    );
    assert_eq!(coordinator.log.len(), written);
    coordinator.tick_after(Duration::from_secs(45));
    assert_eq!(
        coordinator.share("a", epoch, &[]),
        Err(ErrorCode::UnknownMemberId)
    );
}

#[test]
fn earlier_leaders_late_writes_and_altered_offsets_are_fenced() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    assert_eq!(
        coordinator.state(0, (0, 0), None),
        Err(ErrorCode::FencedStateEpoch)
    );
    coordinator.share("a", 0, &["t"]).unwrap();
    let (epoch, none) = coordinator.state(0, (1, 7), None).unwrap();
    assert_eq!(
        (none, coordinator.state(0, (1, 9), Some((epoch, 5)))),
        (None, Ok((epoch, None)))
    );
    assert_eq!(
        coordinator.state(0, (1, 8), Some((epoch, 4))),
        Err(ErrorCode::FencedLeaderEpoch)
    );
    coordinator.fail_over();
    assert_eq!(coordinator.state(0, (2, 0), None), Ok((epoch, Some(5))));
    assert_eq!(
        coordinator.state(0, (1, 10), Some((epoch, 6))),
        Err(ErrorCode::FencedLeaderEpoch)
    );
    assert_eq!(coordinator.alter(1), Err(ErrorCode::NonEmptyGroup));
    coordinator.share("a", LEAVES, &[]).unwrap();
    assert_eq!(coordinator.alter(1), Ok(()));
    assert_eq!(
        coordinator.state(0, (2, 1), Some((epoch, 6))),
        Err(ErrorCode::FencedStateEpoch)
    );
    assert_eq!(coordinator.state(0, (2, 2), None).unwrap().1, Some(1));
}

#[test]
fn an_added_partition_is_read_from_its_start() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    coordinator.share("a", 0, &["t"]).unwrap();
    coordinator.topics.0.insert("t".to_owned(), 2);
    assert_eq!(
        count(&coordinator.share("a", 1, &[]).unwrap().assignment.unwrap()),
        2
    );
    assert_eq!(
        [0, 1].map(|it| coordinator.state(it, (0, 0), None).unwrap().1),
        [None, Some(0)]
    );
}

#[test]
fn progress_ends_with_its_topic_or_its_group_and_never_expires() {
    for deletes_topic in [false, true] {
        let mut coordinator = Coordinator::new(&[("t", 1)]);
        coordinator.alter(3).unwrap();
        let year = Duration::from_secs(365 * 86_400);
        coordinator.tick_after(year);
        assert_eq!(coordinator.state(0, (0, 0), None).unwrap().1, Some(3));
        if deletes_topic {
            coordinator.topics.0.clear();
            coordinator.tick_after(year);
        } else {
            coordinator
                .step(|groups, _, _, effects| groups.delete(&name("g"), effects))
                .1
                .unwrap();
        }
        coordinator.fail_over();
        assert_eq!(coordinator.groups.list(), []);
    }
}

#[test]
fn records_come_in_any_order_after_compaction() {
    let mut coordinator = Coordinator::new(&[("t", 2)]);
    coordinator.share("a", 0, &["t"]).unwrap();
    coordinator
        .log
        .retain(|it| matches!(it, Record::Share { .. }));
    coordinator.log.remove(0);
    coordinator.fail_over();
    let before = format!("{:?}", coordinator.groups);
    coordinator.log.reverse();
    coordinator.fail_over();
    assert_eq!(format!("{:?}", coordinator.groups), before);
}
