//! Committed offsets where they meet transactions, subscriptions and deleted topics.

use ottla_model::ProducerEpoch;
use ottla_model::batch::{Ending, Marker};
use ottla_model::mirror::GroupOutcome;

use super::super::consumer::tests::{Client, settle};
use super::*;

const WEEK: Duration = Duration::from_secs(7 * 24 * 3_600 + 1);

impl Coordinator {
    /// Commits an offset of `t-0` in a transaction.
    pub fn commit_in(
        &mut self,
        producer: i64,
        at: MemberRef,
        offset: i64,
    ) -> Result<(), ErrorCode> {
        let part = TransactionPart {
            producer: ProducerId(producer),
            epoch: ProducerEpoch(0),
            confirmed: None,
        };
        let commit = commit_of(at, offset);
        self.step(|groups, context, _, effects| {
            groups.commit_in_transaction(context, part, &commit, effects)
        })
        .1[0]
    }

    pub fn end(&mut self, producer: i64, ending: Ending) {
        let marker = Marker {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(0),
            ending,
            coordinator_epoch: 0,
        };
        self.step(|groups, _, _, effects| groups.end_transaction(marker, 0, effects));
    }

    pub fn delete_offset(&mut self) -> Result<(), ErrorCode> {
        let wanted = vec![(name("t"), vec![0])];
        self.step(|groups, context, _, effects| {
            groups.delete_offsets(context, &name("g"), &wanted, effects)
        })
        .1?[0]
    }
}

fn nobody() -> MemberRef {
    Coordinator::at("", -1)
}

#[test]
fn the_later_of_two_commits_holds_whichever_ends_last() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    coordinator.commit_in(1, nobody(), 10).unwrap();
    coordinator.commit(nobody(), 20).unwrap();
    coordinator.end(1, Ending::Committed);
    assert_eq!(coordinator.committed(), Some(20));
    for (later, holds) in [(Ending::Committed, 40), (Ending::Aborted, 30)] {
        coordinator.commit_in(1, nobody(), 30).unwrap();
        coordinator.commit_in(2, nobody(), 40).unwrap();
        coordinator.end(2, later);
        coordinator.end(1, Ending::Committed);
        assert_eq!(coordinator.committed(), Some(holds));
    }
}

#[test]
fn a_late_commit_of_a_subscriber_does_not_undo_its_transaction() {
    let id = "ottla-subscriber.1.1.0000000000000001";
    let (mut coordinator, mut subscriber) = (Coordinator::new(&[("t", 1)]), Client::new(id));
    settle(&mut coordinator, &mut [&mut subscriber]);
    let at = || Coordinator::at(id, subscriber.epoch);
    coordinator.commit_in(1, at(), 20).unwrap();
    let late = coordinator.commit(at(), 10);
    assert_eq!(late, Err(ErrorCode::UnstableOffsetCommit));
    coordinator.end(1, Ending::Committed);
    coordinator.commit(at(), 10).unwrap();
    assert_eq!(coordinator.committed(), Some(20));
}

#[test]
fn a_marker_does_not_bring_back_what_was_deleted() {
    let deletions: [fn(&mut Coordinator); 3] = [
        |it| it.delete_offset().unwrap(),
        |it| {
            it.step(|groups, _, _, effects| groups.delete(&name("g"), effects))
                .1
                .unwrap()
        },
        |it| it.topics.0.clear(),
    ];
    for delete in deletions {
        let mut coordinator = Coordinator::new(&[("t", 1)]);
        coordinator.commit(nobody(), 5).unwrap();
        coordinator.commit_in(1, nobody(), 10).unwrap();
        delete(&mut coordinator);
        coordinator.end(1, Ending::Committed);
        assert_eq!(coordinator.committed(), None);
        coordinator.fail_over();
        assert_eq!(coordinator.committed(), None);
    }
}

#[test]
fn a_new_coordinator_tells_a_topic_from_its_predecessor() {
    for (stored, holds) in [
        (Some(topic_id("old")), None),
        (Some(topic_id("t")), Some(5)),
        (None, Some(5)),
    ] {
        let mut coordinator = Coordinator::new(&[("t", 1)]);
        coordinator.commit(nobody(), 5).unwrap();
        let Record::Offset {
            value: Some(value), ..
        } = &mut coordinator.log[0]
        else {
            panic!("an offset")
        };
        value.topic_id = stored;
        coordinator.fail_over();
        coordinator.tick_after(Duration::ZERO);
        assert_eq!(coordinator.committed(), holds);
    }
}

#[test]
fn only_offsets_that_no_member_subscribes_to_are_deleted_or_expire() {
    for (subscription, is_kept) in [("t|", true), ("other|", false), ("unreadable", true)] {
        let mut coordinator = Coordinator::new(&[("t", 1)]);
        coordinator.commit(nobody(), 5).unwrap();
        let id = coordinator.join("", |it| it.protocols[0].1 = subscription.into());
        coordinator.tick_after(Duration::from_secs(1));
        let member = coordinator.joined(id).member;
        coordinator.sync(Coordinator::at(&member, 1), &[]);
        let refused = coordinator.clone().delete_offset().err();
        assert_eq!(
            refused,
            is_kept.then_some(ErrorCode::GroupSubscribedToTopic)
        );
        coordinator.now = coordinator.now + WEEK;
        coordinator.beats(&member, 1).unwrap();
        coordinator.tick_after(Duration::ZERO);
        assert_eq!(coordinator.committed(), is_kept.then_some(5));
    }
}

#[test]
fn a_pattern_protects_the_offsets_of_its_topics() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    let by_pattern = |it: &mut Beat| (it.topics, it.regex) = (None, Some(name("t.*")));
    Client::new("one")
        .send(&mut coordinator, by_pattern)
        .unwrap();
    assert_eq!(
        coordinator.delete_offset(),
        Err(ErrorCode::GroupSubscribedToTopic)
    );
}

#[test]
fn a_group_with_an_open_transaction_does_not_expire() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    coordinator.commit(nobody(), 5).unwrap();
    coordinator.commit_in(1, nobody(), 10).unwrap();
    coordinator.tick_after(WEEK);
    coordinator.end(1, Ending::Aborted);
    assert_eq!(coordinator.committed(), Some(5));
}

#[test]
fn an_earlier_member_epoch_commits_only_partitions_that_the_member_kept() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    assert_eq!((one.epoch, one.count()), (2, 1));
    assert_eq!(
        coordinator.commit_in(1, Coordinator::at("one", 1), 5),
        Ok(())
    );
    let stale = Err(ErrorCode::StaleMemberEpoch);
    assert_eq!(
        coordinator.commit_in(1, Coordinator::at("one", 3), 5),
        stale
    );
    assert_eq!(
        coordinator.commit_in(1, Coordinator::at("two", 1), 5),
        stale
    );
    // The partition goes to the other member, and comes back.
    one.send(&mut coordinator, |it| it.topics = Some(Vec::new()))
        .unwrap();
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    two.send(&mut coordinator, |it| it.epoch = LEAVES).unwrap();
    one.send(&mut coordinator, |it| it.topics = Some(vec![name("t")]))
        .unwrap();
    assert_eq!(one.count(), 1);
    assert_eq!(
        coordinator.commit_in(1, Coordinator::at("one", 2), 5),
        stale
    );
}

#[test]
fn a_transaction_commits_offsets_while_a_classic_group_syncs() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    let id = coordinator.join("", |_| {});
    coordinator.tick_after(Duration::from_secs(1));
    let at = Coordinator::at(&coordinator.joined(id).member, 1);
    assert_eq!(
        coordinator.commit(at.clone(), 5),
        Err(ErrorCode::RebalanceInProgress)
    );
    assert_eq!(coordinator.commit_in(1, at, 5), Ok(()));
}

#[test]
fn a_group_id_that_a_record_cannot_hold_is_refused() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    let at = MemberRef {
        group: name(&"g".repeat(40_000)),
        ..nobody()
    };
    assert_eq!(coordinator.commit(at, 5), Err(ErrorCode::InvalidGroupId));
}

#[test]
fn offsets_are_kept_for_as_long_as_the_cluster_says() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    coordinator.settings.0.offsets_retention_ms *= 5;
    coordinator.commit(nobody(), 5).unwrap();
    coordinator.tick_after(4 * WEEK);
    assert_eq!(coordinator.committed(), Some(5));
    coordinator.tick_after(2 * WEEK);
    assert_eq!(coordinator.committed(), None);
}

fn take_mirrored(coordinator: &mut Coordinator, offset: i64) -> GroupOutcome {
    let Commit { at, offsets } = commit_of(Coordinator::at("", -1), offset);
    let step = coordinator.step(|groups, context, _, effects| {
        groups.take_mirrored(context, (&at.group, offsets), false, effects)
    });
    step.1
}

#[test]
fn mirrored_offsets_follow_a_reset_at_the_source() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    for offset in [9, 3] {
        assert_eq!(
            take_mirrored(&mut coordinator, offset),
            GroupOutcome::Synced
        );
        assert_eq!(coordinator.committed(), Some(offset));
    }
    let written = coordinator.log.len();
    take_mirrored(&mut coordinator, 3);
    assert_eq!(coordinator.log.len(), written);
}

#[test]
fn a_mirrored_offset_that_never_changes_does_not_expire_right_after_a_failover() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    for _ in 0..7 {
        take_mirrored(&mut coordinator, 3);
        coordinator.tick_after(WEEK / 7);
    }
    coordinator.tick_after(WEEK / 7);
    assert_eq!(coordinator.committed(), Some(3));
}

#[test]
fn mirrored_offsets_leave_a_group_with_members_alone_and_never_move_it_back() {
    let (mut coordinator, one, _) = pair();
    coordinator.commit(Coordinator::at(&one, 1), 42).unwrap();
    assert_eq!(
        take_mirrored(&mut coordinator, 50),
        GroupOutcome::HasMembers
    );
    coordinator.tick_after(Duration::from_secs(120));
    assert_eq!(take_mirrored(&mut coordinator, 7), GroupOutcome::Ahead);
    assert_eq!(coordinator.committed(), Some(42));
}
