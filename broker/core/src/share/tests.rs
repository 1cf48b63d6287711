use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::{BatchBuilder, Ending, Marker, NewRecord, empty_batches, stamp};
use ottla_model::compression::Compression;
use ottla_model::config::GroupConfig;
use ottla_model::{
    ErrorCode, Instant, LeaderEpoch, Offset, PartitionIndex, ProducerEpoch, ProducerId,
    TimestampMs, TopicId, TopicIdPartition,
};

use super::AckType::{Accept, Reject, Release, Renew};
use super::*;
use crate::producers::Aborted;

mod model;

const LOCK: Duration = Duration::from_secs(30);

/// A leader whose log has batches of ten records.
struct Leader {
    core: SharePartition,
    config: GroupConfig,
    time: Instant,
    end: i64,
}

fn offsets(it: Range<i64>) -> Range<Offset> {
    Offset(it.start)..Offset(it.end)
}

fn now(time: Instant, config: &GroupConfig) -> Now<'_> {
    Now {
        time,
        wall: TimestampMs(0),
        config,
    }
}

fn demand(member: &str, records: i64, is_strict: bool) -> Demand {
    Demand {
        member: member.into(),
        records,
        is_strict,
        taken: 0,
        is_closed: false,
    }
}

/// Offsets, and their delivery count.
fn plain(acquired: &[Acquired]) -> Vec<(Range<i64>, i16)> {
    acquired
        .iter()
        .map(|it| (it.offsets.start.0..it.offsets.end.0, it.delivery_count))
        .collect()
}

impl Leader {
    fn new(end: i64, settings: &[(&str, &str)]) -> Leader {
        let (config, time) = (
            GroupConfig::resolve(&settings.iter().copied().collect(), &Default::default()),
            Instant(1),
        );
        let core =
            SharePartition::load(now(time, &config), &Progress::at(Offset::ZERO), Offset(end));
        Leader {
            core,
            config,
            time,
            end,
        }
    }

    fn acquire(&mut self, demand: &mut Demand) -> Vec<Acquired> {
        let (now, mut acquired, mut from) =
            (now(self.time, &self.config), Vec::new(), Offset::ZERO);
        while let Some(first) = self
            .core
            .wanted(now, from, demand)
            .filter(|it| it.0 < self.end)
        {
            from = Offset(self.end.min(first.0 / 10 * 10 + 10));
            self.core.acquire(now, first..from, demand, &mut acquired);
        }
        acquired
    }

    fn fetch(&mut self, member: &str, records: i64) -> Vec<(Range<i64>, i16)> {
        plain(&self.acquire(&mut demand(member, records, true)))
    }

    fn ack(&mut self, member: &str, all: &[(Range<i64>, AckType)]) -> Result<(), ErrorCode> {
        let all = Vec::from_iter(all.iter().map(|(it, kind)| Acknowledgement {
            offsets: offsets(it.clone()),
            kind: *kind,
        }));
        self.core
            .acknowledge(now(self.time, &self.config), &member.into(), &all)
            .map_err(|it| it.code)
    }

    fn pass(&mut self, time: Duration) {
        self.time = self.time + time;
        self.core.tick(now(self.time, &self.config));
        self.core.check_invariants();
    }

    fn crash(&mut self, member: &str) {
        self.core
            .release_all(now(self.time, &self.config), &member.into());
    }

    fn progress(&self) -> Progress {
        self.core.progress(LeaderEpoch(0))
    }

    fn fail_over(&mut self) {
        self.core = SharePartition::load(
            now(self.time, &self.config),
            &self.progress(),
            Offset(self.end),
        );
    }

    fn start_and_lag(&self) -> (i64, i64) {
        (
            self.progress().start().0,
            self.progress().lag(Offset(self.end)),
        )
    }
}

#[test]
fn only_the_batch_mode_finishes_a_batch() {
    let mut leader = Leader::new(30, &[]);
    assert_eq!(leader.fetch("a", 3), [(0..3, 1)]);
    assert_eq!(
        plain(&leader.acquire(&mut demand("b", 8, false))),
        [(3..20, 1)]
    );
}

#[test]
fn holes_in_the_stored_state_are_offered_again() {
    let mut leader = Leader::new(30, &[]);
    leader.fetch("a", 20);
    leader
        .ack("a", &[(2..5, Accept), (12..13, Reject)])
        .unwrap();
    leader.fail_over();
    assert_eq!(leader.start_and_lag(), (0, 26));
    assert_eq!(
        leader.fetch("b", 99),
        [(0..2, 2), (5..12, 2), (13..20, 2), (20..30, 1)]
    );
}

#[test]
fn a_start_offset_within_a_batch_gives_no_overlap_after_a_reload() {
    let mut leader = Leader::new(20, &[]);
    leader.fetch("a", 4);
    leader.ack("a", &[(0..4, Accept)]).unwrap();
    leader.fail_over();
    assert_eq!(
        plain(&leader.acquire(&mut demand("b", 1, false))),
        [(4..10, 1)]
    );
    assert_eq!(leader.fetch("c", 99), [(10..20, 1)]);
}

#[test]
fn retention_may_overtake_acquired_records() {
    let mut leader = Leader::new(40, &[]);
    leader.fetch("a", 10);
    leader.core.trim(&leader.config, Offset(25));
    assert_eq!(leader.fetch("b", 5), [(25..30, 1)]);
    leader
        .ack("a", &[(0..5, Accept), (5..10, Release)])
        .unwrap();
    assert_eq!(leader.start_and_lag(), (25, 15));
    assert_eq!(leader.core.counts.deleted, 20);
}

#[test]
fn a_record_that_crashes_its_consumers_reaches_the_limit() {
    let mut leader = Leader::new(1, &[]);
    for count in 1..=5 {
        assert_eq!(leader.fetch("a", 9), [(0..1, count)]);
        leader.crash("a");
    }
    assert_eq!(
        (leader.start_and_lag(), leader.core.counts.discarded),
        ((1, 0), 1)
    );
}

#[test]
fn one_bad_record_does_not_take_its_batch_along() {
    let mut leader = Leader::new(100, &[]);
    while let fetched = leader.fetch("a", 500)
        && !fetched.is_empty()
    {
        match fetched.iter().any(|it| it.0.contains(&3)) {
            true => leader.crash("a"),
            false => leader
                .ack(
                    "a",
                    &Vec::from_iter(fetched.into_iter().map(|it| (it.0, Accept))),
                )
                .unwrap(),
        }
    }
    assert_eq!(
        (leader.core.counts.accepted, leader.core.counts.discarded),
        (99, 1)
    );
}

#[test]
fn acknowledgements_wake_fetches_that_wait() {
    let mut leader = Leader::new(200, &[("share.partition.max.record.locks", "100")]);
    leader.fetch("a", 500);
    assert!(leader.fetch("b", 1).is_empty() && !leader.core.take_news());
    for (acknowledged, is_news) in [
        ((0..1, Accept), true),
        ((1..2, Accept), false),
        ((2..3, Release), true),
    ] {
        leader.ack("a", &[acknowledged]).unwrap();
        assert_eq!(leader.core.take_news(), is_news);
    }
}

#[test]
fn the_delivery_limit_holds_while_no_state_is_stored() {
    let mut leader = Leader::new(1, &[("share.delivery.count.limit", "2")]);
    for count in 1..=2 {
        let acquired = leader.acquire(&mut demand("a", 1, true));
        assert_eq!(plain(&acquired), [(0..1, count)]);
        leader.pass(LOCK);
        assert_eq!(
            leader
                .core
                .deliver(now(leader.time, &leader.config), &"a".into(), &acquired),
            []
        );
    }
    assert_eq!(leader.fetch("a", 1), []);
}

#[test]
fn a_failover_or_a_fetch_without_a_response_costs_no_record_its_last_attempt() {
    let mut leader = Leader::new(1, &[("share.delivery.count.limit", "2")]);
    let acquired = leader.acquire(&mut demand("a", 1, true));
    leader.core.put_back(&leader.config, "a", &acquired);
    for count in [1, 2, 2] {
        assert_eq!(leader.fetch("a", 1), [(0..1, count)]);
        leader.fail_over();
    }
}

#[test]
fn markers_aborted_records_and_fillers_are_skipped_without_locks() {
    let batch = |base, producer| {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional();
        builder.push(&NewRecord::default()).unwrap();
        (builder.build().unwrap(), base)
    };
    let marker = Marker {
        producer_id: ProducerId(1),
        producer_epoch: ProducerEpoch(0),
        ending: Ending::Aborted,
        coordinator_epoch: 0,
    };
    let stamped = [
        batch(0, 1),
        batch(1, 2),
        (marker.batch(TimestampMs(0)).unwrap(), 2),
        batch(900_000, 2),
    ]
    .map(|(batch, base)| {
        let mut bytes = batch.to_vec();
        stamp(&mut bytes, Offset(base), LeaderEpoch(0), None);
        Bytes::from(bytes)
    });
    let filler = Bytes::from(empty_batches(Offset(3), Offset(800_000), LeaderEpoch(0)));
    let read = [stamped[..3].concat().into(), filler, stamped[3].clone()];
    let (mut leader, mut acquired) = (Leader::new(900_001, &[]), Vec::new());
    let aborted = [Aborted::new(ProducerId(1), Offset(0), Offset(2))];
    let (sent, _) = offer(
        &mut leader.core,
        now(leader.time, &leader.config),
        (Offset::ZERO, &read, &aborted),
        &mut demand("a", 2, true),
        &mut acquired,
    );
    assert_eq!(plain(&acquired), [(1..2, 1), (900_000..900_001, 1)]);
    assert_eq!(sent, [stamped[1].clone(), stamped[3].clone()]);
    assert_eq!(leader.start_and_lag(), (1, 2));
}

#[test]
fn a_few_consumers_do_not_take_all_locks() {
    let mut leader = Leader::new(10_000, &[]);
    let members = Vec::from_iter((0..50).map(|it| it.to_string()));
    members
        .iter()
        .for_each(|it| assert!(leader.core.attend(leader.time, &it.as_str().into())));
    let share = leader.core.fair_share(&leader.config);
    assert!(
        members
            .iter()
            .take(40)
            .all(|it| !leader.fetch(it, share.min(500)).is_empty())
    );
    // Those that hold nothing and do not ask stop counting.
    leader.pass(Duration::from_secs(10));
    assert_eq!((share, leader.core.fair_share(&leader.config)), (40, 50));
}

#[test]
fn one_slow_record_does_not_stall_its_partition() {
    let mut leader = Leader::new(1_000, &[("share.partition.max.record.locks", "100")]);
    leader.fetch("slow", 1);
    while let Some((fetched, _)) = leader.fetch("quick", 500).pop() {
        assert!(fetched.end - fetched.start < 100);
        leader.ack("quick", &[(fetched, Accept)]).unwrap();
    }
    assert_eq!(leader.start_and_lag(), (0, 1));
    assert_eq!(leader.progress().unfinished.len(), 1);
}

#[test]
fn the_back_off_doubles_up_to_its_maximum_and_outlasts_a_failover() {
    let mut leader = Leader::new(
        1,
        &[
            ("share.redelivery.backoff.ms", "1000"),
            ("share.redelivery.backoff.max.ms", "3000"),
        ],
    );
    leader.fetch("a", 1);
    for (count, ms) in [(2, 1_000), (3, 2_000), (4, 3_000)] {
        leader.ack("a", &[(0..1, Release)]).unwrap();
        leader.fail_over();
        leader.pass(Duration::from_millis(ms - 1));
        assert_eq!(leader.fetch("a", 1), []);
        leader.pass(Duration::from_millis(1));
        assert!(leader.core.take_news());
        assert_eq!(leader.fetch("a", 1), [(0..1, count)]);
    }
}

#[test]
fn a_record_is_unfinished_until_its_dead_letter_is_committed() {
    let mut leader = Leader::new(2, &[("errors.deadletterqueue.topic.name", "dlq.t")]);
    leader.fetch("a", 2);
    leader.ack("a", &[(0..2, Reject)]).unwrap();
    leader.core.trim(&leader.config, Offset(2));
    leader.pass(100 * LOCK);
    leader.fail_over();
    assert_eq!(
        (leader.fetch("a", 2), leader.start_and_lag()),
        (vec![], (0, 2))
    );
    leader.core.archived(&leader.config, offsets(0..1));
    assert_eq!(leader.start_and_lag(), (1, 1));
    leader.config.dead_letter_topic = None;
    leader.pass(Duration::ZERO);
    assert_eq!(leader.start_and_lag(), (2, 0));
}

#[test]
fn refused_acknowledgements_change_nothing() {
    let mut leader = Leader::new(30, &[("share.renew.acknowledge.enable", "false")]);
    leader.fetch("a", 5);
    leader.fetch("b", 5);
    let before = format!("{:?}", leader.core);
    for (second, code) in [
        ((4..6, Accept), ErrorCode::InvalidRecordState),
        ((2..3, Renew), ErrorCode::InvalidRecordState),
        ((9..11, Accept), ErrorCode::InvalidRequest),
    ] {
        assert_eq!(leader.ack("a", &[(0..1, Accept), second]), Err(code));
    }
    assert_eq!(format!("{:?}", leader.core), before);
}

#[test]
fn malformed_ranges_are_refused() {
    let checked = |all: &[(i64, i64, &[i8])]| checked_ranges(all.iter().copied(), false);
    let runs = checked(&[(0, 2, &[1, 1, 2]), (3, 9, &[2])]).unwrap();
    assert_eq!(
        Vec::from_iter(runs.into_iter().map(|it| (it.offsets, it.kind))),
        [(offsets(0..2), Accept), (offsets(2..10), Release)]
    );
    let malformed: [&[(i64, i64, &[i8])]; 7] = [
        &[(2, 1, &[1])],
        &[(-1, 1, &[1])],
        &[(0, i64::MAX, &[1])],
        &[(0, 1, &[1]), (1, 2, &[1])],
        &[(0, 2, &[1, 1])],
        &[(0, 0, &[5])],
        &[(0, 0, &[4])],
    ];
    for all in malformed {
        assert_eq!(
            checked(all).unwrap_err().code,
            ErrorCode::InvalidRequest,
            "{all:?}"
        );
    }
}

#[test]
fn a_truncated_log_takes_the_group_back() {
    let mut leader = Leader::new(30, &[]);
    leader.fetch("a", 30);
    leader.ack("a", &[(0..12, Accept)]).unwrap();
    leader.end = 15;
    leader.fail_over();
    leader.end = 20;
    assert_eq!(leader.fetch("a", 30), [(12..15, 2), (15..20, 1)]);
}

#[test]
fn a_replaced_connection_that_closes_late_ends_no_session() {
    let (mut sessions, key) = (
        Sessions::default(),
        SessionKey {
            group: "g".into(),
            member: "m".into(),
        },
    );
    let added = [TopicIdPartition::new(
        TopicId::from_random(1),
        PartitionIndex(0),
    )];
    let mut update = |key: &SessionKey, connection, epoch| {
        let update = SessionUpdate {
            connection,
            epoch,
            added: &added,
            forgotten: &[],
        };
        sessions.update(key, &update, 1).map(|it| it.len())
    };
    assert_eq!(update(&key, 1, 1), Err(ErrorCode::ShareSessionNotFound));
    assert_eq!(
        [update(&key, 1, 0), update(&key, 2, 0), update(&key, 2, 1)],
        [Ok(1); 3]
    );
    assert_eq!(update(&key, 2, 1), Err(ErrorCode::InvalidShareSessionEpoch));
    let other = SessionKey {
        member: "other".into(),
        ..key.clone()
    };
    assert_eq!(
        update(&other, 3, 0),
        Err(ErrorCode::ShareSessionLimitReached)
    );
    assert_eq!(
        [sessions.disconnect(1), sessions.disconnect(2)],
        [vec![], vec![key]]
    );
}

#[test]
fn one_connection_cannot_open_all_sessions() {
    let mut sessions = Sessions::default();
    let mut open = |member: usize, connection| {
        let key = SessionKey {
            group: "g".into(),
            member: member.to_string().into(),
        };
        let update = SessionUpdate {
            connection,
            ..SessionUpdate::default()
        };
        sessions.update(&key, &update, 2_000).is_ok()
    };
    assert_eq!((0..2_000).filter(|it| open(*it, 1)).count(), 100);
    assert!(open(2_000, 2));
}
