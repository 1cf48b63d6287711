//! The rules of a share partition's leader, one at a time. `stories` has them together.

use ottla_model::config::GroupConfig;
use ottla_model::{PartitionIndex, TimestampMs, TopicId};

use super::*;
use crate::share::{AckType, Acknowledgement, Cause, Unfinished};

mod stories;
mod world;

const EPOCH: LeaderEpoch = LeaderEpoch(3);
const LOG_END: Offset = Offset(100);
const DEAD_LETTERS: (&str, &str) = ("errors.deadletterqueue.topic.name", "dlq.orders");

fn config(settings: &[(&str, &str)]) -> GroupConfig {
    GroupConfig::resolve(&settings.iter().copied().collect(), &Default::default())
}

fn now(time: Instant, config: &GroupConfig) -> Now<'_> {
    let wall = TimestampMs(100_000);
    Now { time, wall, config }
}

fn demand(member: &str, records: i64) -> Demand {
    Demand {
        member: member.into(),
        records,
        is_strict: true,
        taken: 0,
        is_closed: false,
    }
}

fn readable(end: Offset) -> Option<ReadableOffsets> {
    Some(ReadableOffsets {
        log_start: Offset::ZERO,
        high_watermark: end,
        last_stable_offset: Some(end),
    })
}

struct Fixture {
    leader: SharePartitionLeader,
    config: GroupConfig,
    time: Instant,
    serial: i64,
}

impl Fixture {
    /// A leader that has asked for its state.
    fn loading(settings: &[(&str, &str)]) -> Fixture {
        let id = TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(0));
        let mut fixture = Fixture {
            leader: SharePartitionLeader::new(Instant(1), id, EPOCH),
            config: config(settings),
            time: Instant(1),
            serial: 0,
        };
        fixture.step(LeaderInput::Load { serial: 0 });
        fixture
    }

    fn serving(settings: &[(&str, &str)]) -> Fixture {
        let mut fixture = Fixture::loading(settings);
        fixture.answer(LoadAnswer::State(Ok((7, Some(Progress::at(Offset(0)))))));
        fixture.answer(LoadAnswer::ValidEnd(LOG_END));
        fixture
    }

    fn step(&mut self, input: LeaderInput) -> LeaderEffects {
        let mut effects = LeaderEffects::default();
        let now = now(self.time, &self.config);
        self.leader.step(now, input, &mut effects);
        effects
    }

    fn answer(&mut self, answer: LoadAnswer) -> LeaderEffects {
        self.step(LeaderInput::LoadAnswered(answer))
    }

    fn poll(&mut self, member: &str) -> Polled {
        let (now, effects) = (now(self.time, &self.config), &mut LeaderEffects::default());
        self.leader
            .poll(now, &demand(member, 1), readable(LOG_END), effects)
    }

    /// Acquires a record, and acknowledges it if there is a type. Returns the version.
    fn take(&mut self, offset: i64, kind: Option<AckType>) -> u64 {
        let (now, effects) = (now(self.time, &self.config), &mut LeaderEffects::default());
        let offsets = Offset(offset)..Offset(offset + 1);
        let served = self.leader.serve(now, effects, |partition| {
            partition.acquire(now, offsets.clone(), &mut demand("a", 1), &mut Vec::new());
            let all = Vec::from_iter(kind.map(|kind| Acknowledgement { offsets, kind }));
            partition.acknowledge(now, &"a".into(), &all).unwrap();
        });
        served.unwrap().version
    }

    fn begin_write(&mut self) -> WriteStamp {
        self.serial += 1;
        let serial = self.serial;
        self.step(LeaderInput::Write { serial })
            .write
            .unwrap()
            .stamp
    }

    fn reply(&mut self, stamp: WriteStamp, reply: Option<Result<(), ErrorCode>>) -> LeaderEffects {
        self.step(LeaderInput::WriteAnswered(WriteOutcome { stamp, reply }))
    }

    fn store(&mut self) -> LeaderEffects {
        let stamp = self.begin_write();
        self.reply(stamp, Some(Ok(())))
    }

    /// Returns whether the leader has ended.
    fn tick_after(&mut self, time: Duration) -> bool {
        self.time = self.time + time;
        let log_start = Offset::ZERO;
        self.step(LeaderInput::Tick { log_start });
        self.leader.stored().end_reason().is_some()
    }
}

#[test]
fn a_reply_confirms_only_the_version_of_its_own_write() {
    let mut fixture = Fixture::serving(&[]);
    let first = fixture.take(0, Some(AckType::Accept));
    let failed = fixture.begin_write();
    assert!(fixture.reply(failed, None).needs_write);
    let stamp = fixture.begin_write();
    let second = fixture.take(1, Some(AckType::Accept));
    assert_eq!(fixture.reply(failed, Some(Ok(()))).stored, None);
    let stored = fixture.reply(stamp, Some(Ok(()))).stored.unwrap();
    assert_eq!(stored.confirms(first), Some(Ok(())));
    assert_eq!(stored.confirms(second), None);
}

#[test]
fn a_refused_write_ends_the_leader_and_the_first_reason_stays() {
    use ErrorCode::{FencedLeaderEpoch, FencedStateEpoch, NotLeaderOrFollower};
    for (refusal, reason) in [
        (FencedLeaderEpoch, NotLeaderOrFollower),
        (FencedStateEpoch, FencedStateEpoch),
    ] {
        let mut fixture = Fixture::serving(&[]);
        let version = fixture.take(0, None);
        let stamp = fixture.begin_write();
        assert!(fixture.reply(stamp, Some(Err(refusal))).wakes_members);
        assert_eq!(fixture.step(LeaderInput::Resign), LeaderEffects::default());
        assert_eq!(fixture.leader.stored().confirms(version), Some(Err(reason)));
        assert!(fixture.leader.partition().is_none());
    }
}

#[test]
fn a_refused_read_ends_the_leader_and_a_failed_one_is_repeated() {
    use ErrorCode::*;
    for (refusal, reason) in [
        (FencedLeaderEpoch, NotLeaderOrFollower),
        (FencedStateEpoch, UnknownTopicOrPartition),
    ] {
        let effects = Fixture::loading(&[]).answer(LoadAnswer::State(Err(refusal)));
        assert_eq!(effects.stored, Some(StoredVersion::Ended(reason)));
    }
    let mut fixture = Fixture::loading(&[]);
    let retry = LoadRequest::RetryAt(fixture.time + RETRY_BACKOFF);
    assert_eq!(fixture.answer(LoadAnswer::Failed).load, Some(retry));
    let again = fixture.step(LeaderInput::Load { serial: 1 }).load;
    assert!(matches!(again, Some(LoadRequest::ReadState(_))));
}

#[test]
fn a_reset_by_duration_finds_the_end_first_and_starts_there_if_no_record_is_recent() {
    for (found, start) in [(Some(Offset(4)), 4), (None, 9)] {
        let mut fixture = Fixture::loading(&[("share.auto.offset.reset", "by_duration:PT1M")]);
        let find = |position| Some(LoadRequest::FindOffset(position));
        let first = fixture.answer(LoadAnswer::State(Ok((7, None)))).load;
        assert_eq!(first, find(StartPosition::Latest));
        let second = fixture.answer(LoadAnswer::Offset(Some(Offset(9)))).load;
        assert_eq!(second, find(StartPosition::Time(TimestampMs(40_000))));
        fixture.answer(LoadAnswer::Offset(found));
        fixture.answer(LoadAnswer::ValidEnd(LOG_END));
        assert_eq!(fixture.poll("a").first, Some(Offset(start)));
    }
}

#[test]
fn a_load_drops_what_the_log_has_lost_and_what_is_no_range() {
    let ranges = [(-3, 1), (4, 4), (6, 5), (8, 12), (30, 40)].map(|(start, end)| Unfinished {
        offsets: Offset(start)..Offset(end),
        delivery_count: -1,
        archiving: None,
    });
    let mut progress = Progress::at(Offset(20));
    progress.unfinished = ranges.to_vec();
    let mut fixture = Fixture::loading(&[]);
    fixture.answer(LoadAnswer::State(Ok((7, Some(progress)))));
    let (from, to) = (Offset(20), Offset(10));
    let warning = fixture.answer(LoadAnswer::ValidEnd(to)).warning;
    assert_eq!(warning, Some(LeaderWarning::Rewound { from, to }));
    let spans = fixture.leader.partition().unwrap().spans();
    let spans = Vec::from_iter(spans.map(|span| (span.offsets.start.0, span.offsets.end.0)));
    assert_eq!(spans, [(0, 1), (8, 10)]);
    fixture.take(0, None);
}

#[test]
fn a_new_member_waits_for_a_write_that_shows_that_the_state_is_valid() {
    let mut fixture = Fixture::serving(&[]);
    assert!(fixture.poll("a").is_loading);
    assert!(fixture.store().wakes_members);
    assert!(!fixture.poll("a").is_loading);
    fixture.take(0, None);
    assert!(!fixture.store().wakes_members);
    assert!(fixture.poll("b").is_loading);
}

#[test]
fn an_idle_partition_is_unloaded_only_when_nothing_would_be_lost() {
    let long = IDLE_TIMEOUT + TICK_INTERVAL_MAX;
    assert!(Fixture::loading(&[]).tick_after(long));
    let mut fixture = Fixture::serving(&[("share.record.lock.duration.ms", "100000")]);
    fixture.take(0, None);
    fixture.store();
    assert!(!fixture.tick_after(long), "a member holds a record");
    assert!(fixture.leader.next_deadline().is_some());
    assert!(!fixture.tick_after(long), "the lock has just expired");
    assert!(!fixture.tick_after(long), "that is not stored");
    fixture.poll("a");
    fixture.store();
    assert!(!fixture.tick_after(IDLE_TIMEOUT), "a member has asked");
    assert!(fixture.tick_after(TICK_INTERVAL_MAX));
}

#[test]
fn failing_dead_letters_warn_once_and_check_each_time_that_the_group_still_exists() {
    let mut fixture = Fixture::serving(&[DEAD_LETTERS]);
    let version = fixture.take(0, Some(AckType::Reject));
    let due = fixture.leader.due_dead_letters().unwrap();
    assert_eq!(due.version, version);
    assert_eq!(due.result[0].state, State::Archiving(Cause::Rejected));
    for is_first in [true, false] {
        fixture.store();
        let error = Some("full".to_owned());
        let effects = fixture.step(LeaderInput::DeadLetterRoundEnded { error });
        assert_eq!(effects.warning.is_some(), is_first);
        assert!(effects.needs_write);
    }
    let committed = fixture.step(LeaderInput::DeadLettersCommitted(vec![Offset(0)]));
    assert_eq!(committed.counts.dead_lettered, 1);
    fixture.step(LeaderInput::DeadLetterRoundEnded { error: None });
    assert_eq!(fixture.leader.dead_letter_error(), None);
    assert_eq!(fixture.leader.due_dead_letters(), None);
}
