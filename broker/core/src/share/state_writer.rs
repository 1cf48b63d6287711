//! Batches the writes of one share group's partitions on one broker. One call to the coordinator is
//! under way at a time. What changes meanwhile goes with the next call, and so does a write that
//! has failed.

use std::collections::{BTreeSet, VecDeque};

use ottla_model::{Instant, TopicIdPartition};

use super::leader::RETRY_BACKOFF;
use super::{WriteOutcome, WriteStamp};
use crate::groups::{StateCall, StateReply};

/// A call takes no further partition once it has so many partitions and ranges.
const CALL_ITEMS_MAX: usize = 20_000;

#[derive(Debug, Default)]
pub struct StateWriter {
    /// Partitions with changes that are in no call yet.
    changed: BTreeSet<TopicIdPartition>,
    /// The first partition for which the last call had no room. The next call begins there.
    resume_at: Option<TopicIdPartition>,
    phase: Phase,
}

#[derive(Debug, Default, PartialEq, Eq)]
enum Phase {
    #[default]
    Idle,
    Collecting,
    Calling(Vec<WriteStamp>),
    BackingOff(Instant),
}

#[derive(Debug, PartialEq, Eq)]
pub enum WriterInput {
    /// A leader needs a write.
    Changed(TopicIdPartition),
    /// The writer's task has nothing else to do.
    Tick,
    Collected(WriteBatch),
    /// One reply for each write; none if the call has failed.
    Answered(Vec<StateReply>),
}

#[derive(Debug, PartialEq, Eq)]
pub enum WriterEffect {
    /// A [`WriterInput::Tick`] is due.
    Wake,
    /// Asks the leaders for their writes. The writer is not held meanwhile.
    Collect(WriteBatch),
    Call(Vec<StateCall>),
    /// Tells the leaders, in the order of their writes.
    Report(Vec<WriteOutcome>),
}

/// The writes for one call.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct WriteBatch {
    unasked: VecDeque<TopicIdPartition>,
    writes: Vec<StateCall>,
    items: usize,
}

impl WriteBatch {
    /// The partition to ask next, while the call has room.
    pub fn next_partition(&mut self) -> Option<TopicIdPartition> {
        (self.items < CALL_ITEMS_MAX).then(|| self.unasked.pop_front())?
    }

    pub fn push(&mut self, call: StateCall) {
        let progress = call.write.as_ref().map(|(_, progress)| progress);
        self.items += 1 + progress.map_or(0, |progress| progress.unfinished.len());
        self.writes.push(call);
    }
}

impl StateWriter {
    /// A step has at most one effect. It is returned, so that an acknowledgement allocates none.
    #[must_use]
    pub fn step(&mut self, now: Instant, input: WriterInput) -> Option<WriterEffect> {
        let effect = match input {
            WriterInput::Changed(id) => {
                self.changed.insert(id);
                (self.phase == Phase::Idle).then_some(WriterEffect::Wake)
            }
            WriterInput::Tick => self.on_tick(now),
            WriterInput::Collected(batch) => self.on_collected(now, batch),
            WriterInput::Answered(replies) => Some(self.on_answered(now, replies)),
        };
        self.check_invariants(effect.as_ref());
        effect
    }

    /// The end of the pause after a failed call. No [`WriterEffect::Wake`] comes before.
    pub fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::BackingOff(until) => Some(until),
            Phase::Idle | Phase::Collecting | Phase::Calling(_) => None,
        }
    }

    fn on_tick(&mut self, now: Instant) -> Option<WriterEffect> {
        if self.next_deadline().is_some_and(|until| until <= now) {
            self.phase = Phase::Idle;
        }
        if self.phase != Phase::Idle || self.changed.is_empty() {
            return None;
        }
        self.phase = Phase::Collecting;
        let mut unasked = VecDeque::from_iter(std::mem::take(&mut self.changed));
        unasked.rotate_left(unasked.partition_point(|id| Some(*id) < self.resume_at));
        Some(WriterEffect::Collect(WriteBatch {
            unasked,
            ..WriteBatch::default()
        }))
    }

    fn on_collected(&mut self, now: Instant, batch: WriteBatch) -> Option<WriterEffect> {
        assert_eq!(self.phase, Phase::Collecting, "no batch was asked for");
        self.resume_at = batch.unasked.front().copied();
        self.changed.extend(batch.unasked);
        if batch.writes.is_empty() {
            self.phase = Phase::Idle;
            return self.on_tick(now);
        }
        self.phase = Phase::Calling(batch.writes.iter().map(|call| call.stamp).collect());
        Some(WriterEffect::Call(batch.writes))
    }

    fn on_answered(&mut self, now: Instant, mut replies: Vec<StateReply>) -> WriterEffect {
        let Phase::Calling(stamps) = std::mem::take(&mut self.phase) else {
            panic!("no call is under way");
        };
        // Replies are matched by their position, so an incomplete list confirms nothing.
        if replies.len() != stamps.len() {
            replies.clear();
            self.phase = Phase::BackingOff(now + RETRY_BACKOFF);
        }
        let mut replies = replies.into_iter();
        let outcomes = stamps.into_iter().map(|stamp| WriteOutcome {
            stamp,
            reply: replies.next().map(|reply| reply.map(drop)),
        });
        WriterEffect::Report(outcomes.collect())
    }

    fn check_invariants(&self, effect: Option<&WriterEffect>) {
        // After any effect, the writer's task takes another step.
        let sleeps = self.phase == Phase::Idle && effect.is_none();
        assert!(!sleeps || self.changed.is_empty(), "changes are forgotten");
        if let Phase::Calling(stamps) = &self.phase {
            assert!(!stamps.is_empty(), "a call has no write");
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{LeaderEpoch, Offset, PartitionIndex, TopicId};

    use super::*;
    use crate::share::{Progress, Unfinished};

    const NOW: Instant = Instant(1);

    fn id(index: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(index))
    }

    fn change(writer: &mut StateWriter, index: i32) -> Option<WriterEffect> {
        writer.step(NOW, WriterInput::Changed(id(index)))
    }

    /// Begins a call in which each partition has so many ranges. Returns its partitions.
    fn call(writer: &mut StateWriter, now: Instant, ranges: usize) -> Vec<i32> {
        let Some(WriterEffect::Collect(mut batch)) = writer.step(now, WriterInput::Tick) else {
            return Vec::new();
        };
        let range = Unfinished {
            offsets: Offset(0)..Offset(1),
            delivery_count: 1,
            archiving: None,
        };
        while let Some(id) = batch.next_partition() {
            let mut progress = Progress::at(Offset(1));
            progress.unfinished = vec![range.clone(); ranges];
            let stamp = WriteStamp {
                leader_epoch: LeaderEpoch(0),
                serial: 0,
            };
            let write = Some((0, progress));
            batch.push(StateCall { id, stamp, write });
        }
        match writer.step(now, WriterInput::Collected(batch)) {
            Some(WriterEffect::Call(calls)) => calls.iter().map(|it| it.id.partition.0).collect(),
            other => panic!("{other:?}"),
        }
    }

    /// Returns how many writes are confirmed.
    fn answer(writer: &mut StateWriter, replies: usize) -> usize {
        match writer.step(NOW, WriterInput::Answered(vec![Ok((0, None)); replies])) {
            Some(WriterEffect::Report(all)) => all.iter().filter_map(|it| it.reply).count(),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn what_changes_during_a_call_goes_together_with_the_next_one() {
        let mut writer = StateWriter::default();
        assert_eq!(change(&mut writer, 1), Some(WriterEffect::Wake));
        assert_eq!(call(&mut writer, NOW, 0), [1]);
        for index in [2, 1, 0, 2] {
            assert_eq!(change(&mut writer, index), None);
        }
        assert_eq!(call(&mut writer, NOW, 0), [0; 0]);
        assert_eq!(answer(&mut writer, 1), 1);
        assert_eq!(call(&mut writer, NOW, 0), [0, 1, 2]);
    }

    #[test]
    fn a_full_call_leaves_partitions_to_the_next_one() {
        let mut writer = StateWriter::default();
        (0..3).for_each(|index| drop(change(&mut writer, index)));
        assert_eq!(call(&mut writer, NOW, CALL_ITEMS_MAX / 2), [0, 1]);
        answer(&mut writer, 2);
        assert_eq!(call(&mut writer, NOW, CALL_ITEMS_MAX / 2), [2]);
    }

    #[test]
    fn partitions_that_fill_every_call_do_not_starve_the_others() {
        let mut writer = StateWriter::default();
        for expected in [[0, 1], [2, 3], [4, 0], [1, 2]] {
            (0..5).for_each(|index| drop(change(&mut writer, index)));
            assert_eq!(call(&mut writer, NOW, CALL_ITEMS_MAX / 2), expected);
            answer(&mut writer, 2);
        }
    }

    #[test]
    fn a_call_without_a_reply_for_each_write_confirms_none_and_is_followed_by_a_pause() {
        for replies in [0, 1, 3] {
            let mut writer = StateWriter::default();
            (0..2).for_each(|index| drop(change(&mut writer, index)));
            call(&mut writer, NOW, 0);
            assert_eq!(answer(&mut writer, replies), 0);
            assert_eq!(change(&mut writer, 0), None);
            assert_eq!(call(&mut writer, NOW, 0), [0; 0]);
            assert_eq!(writer.next_deadline(), Some(NOW + RETRY_BACKOFF));
            assert_eq!(call(&mut writer, NOW + RETRY_BACKOFF, 0), [0]);
        }
    }
}
