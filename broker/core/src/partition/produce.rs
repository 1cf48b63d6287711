//! Writes on a leader: which batches are accepted, at which offset, and when they are acknowledged.

use ottla_model::Instant;
use ottla_model::batch::BatchHeader;
use ottla_model::config::TimestampType;

use super::effect::{Effect, ProduceAck, ProduceFault, Stamp};
use super::input::{Acks, Assignment, Produce, ReplyId, Writer, Writes};
use super::leader::Leading;
use super::parked::{PARKED_PRODUCES_MAX, WaitFor};
use super::transactions::Earlier;
use super::{Partition, State};
use crate::producers::SequenceError;

/// The end offset of an accepted write, and the acknowledgement that its producer will get.
struct Accepted {
    end: ottla_model::Offset,
    ack: ProduceAck,
}

impl Partition {
    pub(super) fn on_produce(
        &mut self,
        now: Instant,
        mut produce: Produce,
        effects: &mut Vec<Effect>,
    ) {
        produce.acks = self.effective_acks(produce.acks);
        let (reply, acks, deadline) = (produce.reply, produce.acks, produce.deadline);
        match self.accept(now, produce, effects) {
            Err(fault) => {
                let result = Err(self.produce_error(fault));
                effects.push(Effect::Reply { reply, result });
            }
            Ok(accepted) => self.answer_or_park(reply, acks, deadline, &accepted, effects),
        }
        self.advance(now, effects);
    }

    fn accept(
        &mut self,
        now: Instant,
        produce: Produce,
        effects: &mut Vec<Effect>,
    ) -> Result<Accepted, ProduceFault> {
        let (log_start, unread) = (self.earliest_offset(), self.unread_manifest());
        let Some(assignment) = &self.assignment else {
            return Err(ProduceFault::NotAssigned);
        };
        let leading = match &mut self.state {
            State::Leading(leading) if leading.successor.is_none() => leading,
            _ => return Err(ProduceFault::NotLeader),
        };
        check_batch(assignment, &produce)?;
        if assignment.writes != Writes::Producers {
            return unwritten(assignment.writes, produce.writer, log_start);
        }
        check_replicas(assignment, leading, &produce)?;
        let expiration_ms = self.setup.producer_expiration_ms;
        self.log
            .forget_outdated_producer(&produce.header, expiration_ms);
        let producers = self.log.producers().ok_or(ProduceFault::ProducersLoading)?;
        leading.held.check(unread, producers, &produce.header)?;
        let append_time = match assignment.timestamp_type {
            TimestampType::LogAppendTime => Some(produce.wall_ms),
            TimestampType::CreateTime => None,
        };
        let earlier = leading.endings.earlier(&produce, producers);
        if let Some(earlier) = earlier.map_err(|fault| unless_replaced(leading, fault))? {
            let batch = match earlier {
                Earlier::Batch(batch) => Some(batch),
                Earlier::Marker => None,
            };
            // An earlier marker may not be committed yet.
            let end = batch.map_or(self.log.end(), |batch| batch.last_offset.next());
            return Ok(Accepted {
                end,
                ack: ProduceAck {
                    base_offset: batch.map_or(end, |batch| batch.base_offset),
                    log_append_time: append_time.and(batch.map(|batch| batch.timestamp)),
                    log_start,
                    duplicate: true,
                },
            });
        }
        let base_offset = self.log.end();
        let header = BatchHeader {
            base_offset,
            leader_epoch: assignment.leader_epoch,
            max_timestamp: append_time.unwrap_or(produce.header.max_timestamp),
            ..produce.header
        };
        leading.endings.appended(header.producer_id, produce.writer);
        for progress in leading.followers.values_mut() {
            progress.before_append(now, base_offset);
        }
        let ticket = self.log.append(&[header]);
        effects.push(Effect::Append {
            ticket,
            batches: produce.batch,
            stamp: Some(Stamp {
                base_offset,
                leader_epoch: assignment.leader_epoch,
                append_time,
            }),
        });
        Ok(Accepted {
            end: header.next_offset(),
            ack: ProduceAck {
                base_offset,
                log_append_time: append_time,
                log_start,
                duplicate: false,
            },
        })
    }

    fn answer_or_park(
        &mut self,
        reply: ReplyId,
        acks: Acks,
        deadline: Instant,
        accepted: &Accepted,
        effects: &mut Vec<Effect>,
    ) {
        if acks == Acks::Leader {
            self.leader_acked_end = self.leader_acked_end.max(accepted.end);
        }
        let (condition, reached) = match acks {
            Acks::None => (None, accepted.end),
            Acks::Leader => (Some(WaitFor::LocalDisk), self.log.durable_end()),
            Acks::All => (Some(WaitFor::HighWatermark), self.high_watermark),
        };
        match (condition, &mut self.state) {
            (Some(condition), State::Leading(leading)) if reached < accepted.end => {
                leading
                    .parked
                    .park(condition, accepted.end, reply, deadline, accepted.ack);
            }
            _ => effects.push(Effect::Reply {
                reply,
                result: Ok(accepted.ack),
            }),
        }
    }

    /// Acknowledges the writes that wait only for the local disk, as far as that is synced.
    pub(super) fn complete_local(&mut self, effects: &mut Vec<Effect>) {
        self.complete(WaitFor::LocalDisk, self.log.durable_end(), effects);
    }

    /// Acknowledges the writes below the high watermark.
    pub(super) fn complete_committed(&mut self, effects: &mut Vec<Effect>) {
        self.complete(WaitFor::HighWatermark, self.high_watermark, effects);
    }

    fn complete(
        &mut self,
        condition: WaitFor,
        reached: ottla_model::Offset,
        effects: &mut Vec<Effect>,
    ) {
        let log_start = self.earliest_offset();
        let State::Leading(leading) = &mut self.state else {
            return;
        };
        while let Some((reply, ack)) = leading.parked.pop_complete(condition, reached) {
            let result = Ok(ProduceAck { log_start, ..ack });
            effects.push(Effect::Reply { reply, result });
        }
    }

    /// Fails the writes that wait to be committed if too few replicas are in sync. They cannot be
    /// committed for now, and their producers get the error at once instead of at their deadline.
    pub(super) fn fail_if_under_min_isr(&mut self, effects: &mut Vec<Effect>) {
        loop {
            let (State::Leading(leading), Some(assignment)) = (&mut self.state, &self.assignment)
            else {
                return;
            };
            let (have, need) = (
                leading.isr.committed().len(),
                assignment.min_insync_replicas,
            );
            if have >= need {
                return;
            }
            let Some(reply) = leading.parked.pop_any(WaitFor::HighWatermark) else {
                return;
            };
            let fault = ProduceFault::NotEnoughReplicasAfterAppend { have, need };
            let result = Err(self.produce_error(fault));
            effects.push(Effect::Reply { reply, result });
        }
    }
}

/// A mirror refuses producers. The marker of a transaction that it refused counts as written, or
/// its coordinator would try forever. In the log, it could end a transaction of the source.
fn unwritten(
    writes: Writes,
    writer: Writer,
    log_start: ottla_model::Offset,
) -> Result<Accepted, ProduceFault> {
    let ack = ProduceAck {
        base_offset: log_start,
        log_append_time: None,
        log_start,
        duplicate: true,
    };
    match (writer, writes) {
        (Writer::Coordinator { .. }, _) => Ok(Accepted {
            end: log_start,
            ack,
        }),
        (_, Writes::Switching) => Err(ProduceFault::MirrorSwitching),
        _ => Err(ProduceFault::ReadOnlyMirror),
    }
}

/// A leader that was replaced, and does not know it yet, lacks the batches that its successor has
/// acknowledged. So a sequence gap is final only while all in-sync replicas follow.
fn unless_replaced(leading: &Leading, fault: ProduceFault) -> ProduceFault {
    let mut followers = leading.followers.iter();
    let absent = followers.find(|(id, it)| leading.isr.is_committed(**id) && !it.is_connected());
    match (fault, absent) {
        (
            ProduceFault::Sequence(SequenceError::OutOfOrder { .. } | SequenceError::NotStored),
            Some((&follower, _)),
        ) => ProduceFault::LeadershipInDoubt { follower },
        _ => fault,
    }
}

/// Refuses batches that this leader will not accept later either.
fn check_batch(assignment: &Assignment, produce: &Produce) -> Result<(), ProduceFault> {
    let current = assignment.leader_epoch;
    match produce.expected_leader_epoch {
        Some(given) if given < current => {
            return Err(ProduceFault::FencedLeaderEpoch { given, current });
        }
        Some(given) if given > current => {
            return Err(ProduceFault::UnknownLeaderEpoch { given, current });
        }
        _ => {}
    }
    let attributes = produce.header.attributes;
    let is_marker = matches!(produce.writer, Writer::Coordinator { .. });
    if attributes.is_control() != is_marker {
        return Err(ProduceFault::ControlBatch);
    }
    if attributes.is_log_append_time() {
        return Err(ProduceFault::AppendTimeClaimed);
    }
    if produce.header.delete_horizon().is_some() {
        return Err(ProduceFault::DeleteHorizonClaimed);
    }
    let (bytes, limit) = (produce.header.size, assignment.max_message_bytes);
    if bytes > limit {
        return Err(ProduceFault::TooLarge { bytes, limit });
    }
    Ok(())
}

/// Refuses writes that the partition cannot accept at the moment.
fn check_replicas(
    assignment: &Assignment,
    leading: &Leading,
    produce: &Produce,
) -> Result<(), ProduceFault> {
    let (have, need) = (
        leading.isr.committed().len(),
        assignment.min_insync_replicas,
    );
    if produce.acks == Acks::All && have < need {
        return Err(ProduceFault::NotEnoughReplicas { have, need });
    }
    let waiting = leading.parked.len();
    if waiting >= PARKED_PRODUCES_MAX {
        return Err(ProduceFault::TooManyWaiting { waiting });
    }
    Ok(())
}
