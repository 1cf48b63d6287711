//! The follower's side: reports its position, truncates what the leader does not have, appends what
//! the leader pushes, and acknowledges what is durable (KIP-101, KIP-279, KIP-320).

use std::time::Duration;

use bytes::Bytes;
use ottla_model::Backoff;
use ottla_model::batch::BatchHeader;
use ottla_model::{Instant, LeaderEpoch, NodeId, Offset};

use super::effect::{Effect, FollowerPosition};
use super::input::LeaderData;
use super::{Partition, State};

/// How long a follower waits before it reports its position again to a leader that refused it;
/// doubled with each refusal. It starts short, because a new leader may learn of its election a
/// moment later than its followers.
const STATE_RETRY_BACKOFF_MIN: Duration = Duration::from_millis(10);
const STATE_RETRY_BACKOFF_MAX: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// There is no stream to the leader.
    Disconnected,
    /// The position was reported, and pushes are accepted.
    Stated,
    /// A push did not continue the log, and the position was reported again. Pushes that were
    /// already under way are ignored until one continues the log. If none does in time, the
    /// position is reported once more.
    Realigning {
        again_at: Instant,
    },
    RetryAt(Instant),
}

/// The state of a follower within one leader epoch.
#[derive(Debug)]
pub(super) struct Following {
    pub(super) leader: NodeId,
    phase: Phase,
    backoff: Backoff,
    /// The highest log start that the leader reported in this epoch.
    pub(super) leader_log_start: Offset,
    /// What the leader remembers of the batches below its log start.
    leader_deleted_batches: Bytes,
    /// How far all replicas have compacted their logs, as the leader last reported.
    pub(super) compacted_to: Offset,
}

impl Following {
    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.phase {
            Phase::RetryAt(at) | Phase::Realigning { again_at: at } => Some(at),
            _ => None,
        }
    }

    fn is_listening(&self) -> bool {
        matches!(self.phase, Phase::Stated | Phase::Realigning { .. })
    }

    fn retry_later(&mut self, now: Instant) {
        self.phase = Phase::RetryAt(now + self.backoff.on_failure());
    }
}

/// How a push relates to the log.
enum Fit {
    /// The batches from this index on are new. The bytes before them are already in the log.
    Continues { from: usize, skipped_bytes: usize },
    /// The log already has everything in the push.
    Nothing,
    /// The push has no batches, but the log continues after a gap.
    Skips,
    /// The log must restart at this offset, and then takes the whole push.
    RestartAt(Offset),
    /// The push does not continue this log.
    Unfit,
}

impl Partition {
    pub(super) fn start_following(&mut self, leader: NodeId, effects: &mut Vec<Effect>) {
        self.state = State::Following(Following {
            leader,
            phase: Phase::Disconnected,
            backoff: Backoff::new(STATE_RETRY_BACKOFF_MIN, STATE_RETRY_BACKOFF_MAX),
            leader_log_start: Offset::ZERO,
            leader_deleted_batches: Bytes::new(),
            compacted_to: Offset::ZERO,
        });
        if self.streams.contains(&leader) {
            self.state_position(Phase::Stated, effects);
        }
    }

    pub(super) fn on_leader_connected(&mut self, leader: NodeId, effects: &mut Vec<Effect>) {
        self.streams.insert(leader);
        if let State::Following(following) = &mut self.state
            && following.leader == leader
        {
            following.backoff.on_success();
            self.state_position(Phase::Stated, effects);
        }
    }

    pub(super) fn on_leader_disconnected(&mut self, leader: NodeId) {
        self.streams.remove(&leader);
        if let State::Following(following) = &mut self.state
            && following.leader == leader
        {
            following.phase = Phase::Disconnected;
        }
    }

    fn state_position(&mut self, phase: Phase, effects: &mut Vec<Effect>) {
        let (leader_epoch, committed) = (self.leader_epoch(), self.committed_end());
        if let State::Following(following) = &mut self.state {
            following.phase = phase;
            effects.push(Effect::SendState {
                leader: following.leader,
                state: FollowerPosition {
                    leader_epoch,
                    log_end: self.log.end(),
                    durable_end: self.log.durable_end(),
                    last_epoch: self.log.last_epoch(),
                    log_start: self.log.durable_start(),
                    committed,
                },
            });
        }
    }

    /// Acknowledges what became durable, if the leader knows this log's position.
    pub(super) fn acknowledge(&mut self, effects: &mut Vec<Effect>) {
        if let State::Following(following) = &self.state
            && following.is_listening()
        {
            effects.push(Effect::SendAck {
                leader: following.leader,
                leader_epoch: self.leader_epoch(),
                durable_end: self.log.durable_end(),
                log_start: self.log.durable_start(),
            });
        }
    }

    /// Deletes the records that the leader has deleted at its log's start, as far as this log is
    /// durable.
    pub(super) fn follow_log_start(&mut self, effects: &mut Vec<Effect>) {
        let State::Following(following) = &self.state else {
            return;
        };
        let to = following.leader_log_start;
        if let Some(ticket) = self.log.advance_start(to, effects) {
            let to = self.log.start();
            effects.push(Effect::AdvanceLogStart { ticket, to });
            self.raise_high_watermark(to, effects);
        }
    }

    /// The follower's state, if this replica accepts input from the leader of this epoch.
    fn listening_in(&mut self, leader_epoch: LeaderEpoch) -> Option<&mut Following> {
        let current = self.leader_epoch();
        match &mut self.state {
            State::Following(following) if leader_epoch == current && following.is_listening() => {
                Some(following)
            }
            _ => None,
        }
    }

    /// The deleted batches count even while pushes are ignored: the leader may not send them again.
    pub(super) fn on_leader_deleted_batches(
        &mut self,
        leader_epoch: LeaderEpoch,
        encoded: Bytes,
        effects: &mut Vec<Effect>,
    ) {
        if leader_epoch == self.leader_epoch()
            && let State::Following(following) = &mut self.state
        {
            self.log.restore_deleted_batches(&encoded, effects);
            following.leader_deleted_batches = encoded;
        }
    }

    pub(super) fn on_leader_data(
        &mut self,
        now: Instant,
        data: &LeaderData,
        effects: &mut Vec<Effect>,
    ) {
        let Some(following) = self.listening_in(data.leader_epoch) else {
            return;
        };
        let realigning = matches!(following.phase, Phase::Realigning { .. });
        following.leader_log_start = following.leader_log_start.max(data.log_start);
        following.compacted_to = data.compacted_to;
        if self.has_missed_tombstones(data) {
            self.restart_log_at(data.log_start, effects);
            return self.realign(now, effects);
        }
        let mut fit = self.fit(data);
        if let Fit::RestartAt(offset) = fit {
            self.restart_log_at(offset, effects);
            fit = match data.headers.is_empty() {
                true if data.from <= offset => Fit::Skips,
                true => Fit::Nothing,
                false => Fit::Continues {
                    from: 0,
                    skipped_bytes: 0,
                },
            };
        }
        match fit {
            Fit::Unfit | Fit::RestartAt(_) => {
                if !realigning {
                    self.realign(now, effects);
                }
                return;
            }
            Fit::Nothing if data.from == self.log.end() => self.fits(),
            // No sync follows, and a leader sends no more of a refill until it is acknowledged.
            Fit::Nothing if !data.headers.is_empty() && data.to <= self.log.durable_end() => {
                self.acknowledge(effects);
            }
            Fit::Nothing => {}
            Fit::Skips => {
                self.log.skip_to(data.to, effects);
                self.fits();
            }
            Fit::Continues {
                from,
                skipped_bytes,
            } => {
                let ticket = self.log.append(&data.headers[from..]);
                effects.push(Effect::Append {
                    ticket,
                    batches: data.batches.slice(skipped_bytes..),
                    stamp: None,
                });
                self.fits();
            }
        }
        self.follow_log_start(effects);
        self.raise_high_watermark(data.high_watermark, effects);
    }

    /// Empties the log, and continues at the leader's log start or the batch that contains it.
    pub(super) fn restart_log_at(&mut self, offset: Offset, effects: &mut Vec<Effect>) {
        let deleted = match &self.state {
            State::Following(following) => &following.leader_deleted_batches[..],
            _ => &[],
        };
        self.log.restart_at(offset, deleted, effects);
        (self.high_watermark, self.earlier_high_watermark) = (offset, offset);
        let ticket = self.log.confirm_start();
        effects.push(Effect::AdvanceLogStart { ticket, to: offset });
    }

    /// A push continued the log.
    fn fits(&mut self) {
        if let State::Following(following) = &mut self.state {
            following.phase = Phase::Stated;
            following.backoff.on_success();
        }
    }

    /// Reports the position again, because the leader's pushes do not continue the log.
    fn realign(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if let State::Following(following) = &mut self.state {
            let again_at = now + following.backoff.on_failure();
            self.state_position(Phase::Realigning { again_at }, effects);
        }
    }

    /// Compares a push with the log. The shell has validated the batches, but not whether they
    /// continue this log.
    fn fit(&self, data: &LeaderData) -> Fit {
        let (start, end) = (self.log.start(), self.log.end());
        let Some(first) = data.headers.first() else {
            let covers = data.from <= end && data.to > end;
            return match data.log_start > end {
                true => Fit::RestartAt(data.log_start),
                false if covers => Fit::Skips,
                false => Fit::Nothing,
            };
        };
        let total: usize = data.headers.iter().map(|header| header.size).sum();
        if total != data.batches.len() || !is_in_order(&data.headers) {
            return Fit::Unfit;
        }
        let last_epoch = data.headers[data.headers.len() - 1].leader_epoch;
        if last_epoch > data.leader_epoch {
            return Fit::Unfit;
        }
        // The leader has deleted everything that is here, and the push begins at its log's start.
        let starts_over = data.log_start > end && data.from <= data.log_start;
        // The leader's log may start within a batch. An empty log takes that batch whole.
        let takes_straddling = start == end && first.base_offset < end && first.next_offset() > end;
        if starts_over || takes_straddling {
            // There may be a gap after the log's start.
            return Fit::RestartAt(match starts_over {
                true => first.base_offset.min(data.log_start),
                false => first.base_offset,
            });
        }
        let Some(from) = data.headers.iter().position(|h| h.next_offset() > end) else {
            return Fit::Nothing;
        };
        let next = &data.headers[from];
        // There may be a gap between our end and the next batch if the push covers it. Batches
        // never overlap.
        let follows = next.base_offset == end || (data.from <= end && next.base_offset > end);
        match follows && next.leader_epoch >= self.log.last_epoch() {
            false => Fit::Unfit,
            true => Fit::Continues {
                from,
                skipped_bytes: data.headers[..from].iter().map(|header| header.size).sum(),
            },
        }
    }

    pub(super) fn on_leader_diverged(
        &mut self,
        now: Instant,
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        end_offset: Offset,
        effects: &mut Vec<Effect>,
    ) {
        if self.listening_in(leader_epoch).is_none() {
            return;
        }
        if epoch == LeaderEpoch::NONE && end_offset > self.log.start() {
            if self.refuses_truncation(end_offset, effects) {
                return;
            }
            // The offsets below the leader's log start were committed. This replica may be elected,
            // so its log must not end below them.
            self.restart_log_at(end_offset, effects);
            return self.state_position(Phase::Stated, effects);
        }
        let before = (self.log.last_epoch(), self.log.end());
        let to = match self.log.end_offset_for(epoch) {
            Some((known, own_end)) if known == epoch => own_end.min(end_offset),
            // This log does not have the leader's epoch. Truncate to the end of the largest epoch
            // below it, and ask about that one next.
            Some((_, own_end)) => own_end,
            None => end_offset,
        };
        if self.refuses_truncation(to, effects) {
            return;
        }
        self.log.truncate(to, effects);
        self.earlier_high_watermark = self.earlier_high_watermark.min(self.log.end());
        self.high_watermark = self.high_watermark.clamp(self.log.start(), self.log.end());
        if (self.log.last_epoch(), self.log.end()) == before {
            // Nothing was truncated, so the same question at once would get the same answer.
            if let Some(following) = self.listening_in(leader_epoch) {
                following.retry_later(now);
            }
            return;
        }
        self.state_position(Phase::Stated, effects);
    }

    /// Only the epoch shows who is behind: the error may answer a position of an earlier epoch.
    pub(super) fn on_leader_refused(&mut self, now: Instant, leader_epoch: LeaderEpoch) {
        let is_behind = leader_epoch > self.leader_epoch();
        if let State::Following(following) = &mut self.state
            && following.is_listening()
        {
            if is_behind {
                // This replica needs newer metadata; the retry is only a safety net.
                following.backoff.saturate();
            }
            following.retry_later(now);
        }
    }

    pub(super) fn follower_tick(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        let State::Following(following) = &self.state else {
            return;
        };
        match following.phase {
            Phase::RetryAt(at) if now >= at => self.state_position(Phase::Stated, effects),
            Phase::Realigning { again_at } if now >= again_at => self.realign(now, effects),
            _ => {}
        }
    }
}

/// Whether each batch starts at or after the end of the one before it, in the same or a higher
/// epoch.
fn is_in_order(headers: &[BatchHeader]) -> bool {
    headers.windows(2).all(|pair| {
        pair[1].base_offset >= pair[0].next_offset() && pair[1].leader_epoch >= pair[0].leader_epoch
    })
}
