//! A leader's side of a mirror: it appends the source's batches as they are, and completes the
//! barrier that makes the partition writable (`docs/adr/0036`).

use ottla_model::batch::each_batch;
use ottla_model::mirror::PROMOTED_EPOCH;
use ottla_model::{Instant, LeaderEpoch, Offset};

use super::effect::{Effect, ProduceFault, Stamp};
use super::input::{Mirrored, Writes};
use super::{Partition, State};

impl Partition {
    pub(super) fn is_read_only(&self) -> bool {
        (self.assignment.as_ref()).is_some_and(|it| it.writes != Writes::Producers)
    }

    /// Whether batches of the source that begin at `from` can be appended in this epoch.
    pub fn check_mirrored(&self, epoch: LeaderEpoch, from: Offset) -> Result<(), ProduceFault> {
        let (State::Leading(leading), Some(assignment)) = (&self.state, &self.assignment) else {
            return Err(ProduceFault::NotLeader);
        };
        let is_current = epoch == assignment.leader_epoch
            && !assignment.is_from_earlier_run
            && leading.successor.is_none();
        if !is_current || !self.is_read_only() || from != self.log.end() {
            return Err(ProduceFault::NotLeader);
        }
        let (have, need) = (
            leading.isr.committed().len(),
            assignment.min_insync_replicas,
        );
        match have < need {
            true => Err(ProduceFault::NotEnoughReplicas { have, need }),
            false => Ok(()),
        }
    }

    /// Where the mirrored records of a writable partition end, while the log has some of them or
    /// begins there.
    pub fn barrier_offset(&self) -> Option<Offset> {
        let is_led = matches!(self.state, State::Leading(_));
        let last_mirrored = LeaderEpoch(PROMOTED_EPOCH.0 - 1);
        let end = self.log.end_offset_for(last_mirrored).map(|(_, end)| end);
        end.filter(|_| is_led && self.leader_epoch() >= PROMOTED_EPOCH)
    }

    /// The first record that the barrier has aborted, or else the barrier's offset. `None` once the
    /// log has no mirrored record, because the barrier may then lie below the log's start.
    pub fn complete_to(&self) -> Option<Offset> {
        let (barrier, producers) = (self.barrier_offset()?, self.log.producers()?);
        if barrier > Offset::ZERO && barrier <= self.log.start() {
            return None;
        }
        let aborted = producers
            .aborted_in(barrier, barrier)
            .into_iter()
            .map(|it| it.first);
        Some(aborted.fold(producers.stable_end(barrier), Ord::min))
    }

    pub(super) fn on_mirrored(&mut self, now: Instant, it: Mirrored, effects: &mut Vec<Effect>) {
        let first = it.headers.first();
        let checked = first.map(|it| self.check_mirrored(it.leader_epoch, it.base_offset));
        if checked == Some(Ok(())) {
            self.append_stamped(now, it, effects);
        }
    }

    /// The first leader after the barrier aborts the source's open transactions and forgets its
    /// producers. A later one finds that done, or does the rest.
    pub(super) fn maybe_pass_barrier(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let epoch = self.leader_epoch();
        let may_write = matches!(self.state, State::Leading(_))
            && (self.assignment.as_ref()).is_some_and(|it| !it.is_from_earlier_run);
        let producers = self.log.producers().filter(|it| !it.is_past_barrier());
        let Some(producers) = producers.filter(|_| may_write && epoch >= PROMOTED_EPOCH) else {
            return;
        };
        let batches = producers.abort_markers(self.log.end(), epoch);
        let headers = Vec::from_iter(each_batch(&batches).map(|(header, _)| header));
        if !headers.is_empty() {
            self.append_stamped(now, Mirrored { headers, batches }, effects);
        }
        self.log.pass_barrier();
    }

    fn append_stamped(&mut self, now: Instant, it: Mirrored, effects: &mut Vec<Effect>) {
        let (base_offset, leader_epoch) = (self.log.end(), self.leader_epoch());
        if let State::Leading(leading) = &mut self.state {
            for progress in leading.followers.values_mut() {
                progress.before_append(now, base_offset);
            }
        }
        effects.push(Effect::Append {
            ticket: self.log.append(&it.headers),
            batches: it.batches,
            stamp: Some(Stamp {
                base_offset,
                leader_epoch,
                append_time: None,
            }),
        });
        self.advance(now, effects);
    }
}
