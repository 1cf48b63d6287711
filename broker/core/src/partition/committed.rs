//! Keeps committed records from a leader that lacks them. That takes a disk that has gone back in
//! time, and an election that could not compare it with this replica.
//!
//! A follower states the highest high watermark that it has known. A leader that lacks that record
//! yields to the follower, unless it has committed other records at those offsets since. Then both
//! histories were acknowledged: the follower sets its log aside in place of truncating it.
//!
//! A crash makes a follower forget its latest high watermark. So a leader that was elected right
//! after its start also yields to a follower that has its whole log and more.

use ottla_model::{Instant, LeaderEpoch, Offset};

use super::effect::Effect;
use super::high_watermark::is_eligible;
use super::input::{Assignment, CommittedEnd, FollowerState, Writes};
use super::{Partition, State};

impl Partition {
    /// The highest high watermark that this replica has known, unless its log has no record below
    /// it, or an unclean election has given that record up.
    pub fn committed_end(&self) -> Option<CommittedEnd> {
        let offset = self.high_watermark.max(self.earlier_high_watermark);
        let entries = self.log.epochs.entries();
        let (epoch, _) = *entries.iter().rfind(|(_, start)| *start < offset)?;
        let is_given_up = (self.assignment.iter()).any(|it| epoch < it.accepts_loss_before);
        (offset > self.log.start() && !is_given_up).then_some(CommittedEnd { epoch, offset })
    }

    /// Takes what an earlier run has saved of [`Partition::committed_end`], if the log has it.
    pub fn restore_committed_end(&mut self, saved: CommittedEnd) {
        if self.end_of_shared_prefix(saved.epoch) >= (true, saved.offset) {
            self.earlier_high_watermark = saved.offset.min(self.log.end());
        }
    }

    /// Whether this replica has been in the ISR under a leader in this run. It then has all records
    /// that are committed while it stays a candidate.
    pub fn has_been_in_sync(&self) -> bool {
        self.has_been_in_sync
    }

    /// Whether this log has the epoch, and where it ends at the latest.
    fn end_of_shared_prefix(&self, epoch: LeaderEpoch) -> (bool, Offset) {
        let found = self.log.end_offset_for(epoch);
        found.map_or((false, self.log.end()), |(known, end)| {
            (known == epoch, end)
        })
    }

    /// Whether this leader lacks committed records of a follower, and loses none by yielding.
    pub(super) fn must_yield_to(&self, follower: &FollowerState) -> bool {
        self.is_continued_by(follower)
            || follower.committed.is_some_and(|committed| {
                let shared = self.end_of_shared_prefix(committed.epoch);
                let own = self.high_watermark.max(self.earlier_high_watermark);
                let is_lacking =
                    committed.offset > self.log.start() && shared < (true, committed.offset);
                is_lacking && own <= shared.1
            })
    }

    fn is_continued_by(&self, follower: &FollowerState) -> bool {
        let takes_more = |assignment: &Assignment| {
            assignment.writes == Writes::Producers
                && follower.last_epoch >= assignment.accepts_loss_before
        };
        self.began_as_leader_in == Some(self.leader_epoch())
            && self.assignment.as_ref().is_some_and(takes_more)
            && follower.durable_end > self.log.end()
            && self.end_of_shared_prefix(follower.last_epoch) == (true, self.log.end())
    }

    /// Asks the controller to elect the follower to which this leader yields. Returns false if
    /// there is none.
    pub(super) fn maybe_yield(&mut self, now: Instant, effects: &mut Vec<Effect>) -> bool {
        let (State::Leading(leading), Some(assignment)) = (&mut self.state, &self.assignment)
        else {
            return false;
        };
        let Some(successor) = leading.successor else {
            return false;
        };
        if !leading.isr.is_settled(now) {
            return true;
        }
        let progress = leading.followers.get(&successor);
        let Some(progress) = progress.filter(|progress| progress.is_connected()) else {
            leading.successor = None;
            return false;
        };
        if let Some(broker_epoch) = progress.broker_epoch()
            && is_eligible(assignment, successor, progress)
        {
            let (leader_epoch, partition_epoch) =
                (assignment.leader_epoch, assignment.partition_epoch);
            let isr = vec![(successor, broker_epoch)];
            (leading.isr).propose(leader_epoch, partition_epoch, isr, false, effects);
        }
        true
    }

    /// Whether a truncation to `to` would remove committed records. The log is then set aside.
    pub(super) fn refuses_truncation(&mut self, to: Offset, effects: &mut Vec<Effect>) -> bool {
        let from = to.max(self.log.start());
        if self
            .committed_end()
            .is_none_or(|committed| committed.offset <= from)
        {
            return false;
        }
        self.state = State::Idle;
        let to = self.log.end();
        effects.push(Effect::SetAside { from, to });
        true
    }
}
