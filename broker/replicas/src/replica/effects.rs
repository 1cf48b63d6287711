//! Carries out the effects of a partition's core. Appends and truncations enter the disk's queue
//! before the core is released, so that they keep the core's order. The other effects follow after
//! that.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::{Bytes, BytesMut};
use ottla_broker_core::partition::{Effect, Input, ProduceAck, ProduceError, Stamp};
use ottla_log::{LogError, Loss, PartitionLog};
use ottla_model::batch::stamp;
use ottla_model::{ErrorCode, LeaderEpoch, Offset};
use ottla_shell::error_chain;

use super::{Inner, Replica, load_producers};
use crate::isr::IsrChange;
use crate::pending::PendingAppends;
use crate::replication::{Durable, FollowerLink};

/// A reply to a produce request, with its receiver.
pub(super) struct DueReply {
    pending: Arc<PendingAppends>,
    index: usize,
    result: Result<ProduceAck, ProduceError>,
}

impl Replica {
    /// Runs the effects whose order matters, while the core is held.
    pub(super) fn run_ordered(
        &self,
        inner: &mut Inner,
        effects: &mut [Effect],
        produced: &mut Option<BytesMut>,
    ) {
        let mut reload = false;
        for effect in effects.iter_mut() {
            let done = match effect {
                Effect::Append {
                    ticket,
                    batches,
                    stamp,
                } => {
                    let bytes = std::mem::take(batches);
                    inner.durability.issued = *ticket;
                    self.append(inner, *ticket, bytes, stamp.as_ref(), produced)
                }
                Effect::Truncate { to } => {
                    tracing::info!(partition = %self.id, offset = to.0,
                        "truncating the log where it diverges from the leader's");
                    self.change(inner, |log| log.truncate(*to))
                }
                Effect::RestartAt { offset } => {
                    tracing::info!(partition = %self.id, offset = offset.0,
                        "truncating the whole log; it continues at an offset that the leader has");
                    self.change(inner, |log| log.restart_at(*offset))
                }
                Effect::AdvanceLogStart { ticket, to } => {
                    inner.durability.issued = *ticket;
                    self.change(inner, |log| log.advance_log_start_told(*ticket, *to))
                }
                Effect::StoreDeletedBatches { encoded } => {
                    self.change(inner, |log| log.set_deleted_batches(encoded))
                }
                Effect::SetAside { from, to } => return self.set_aside(inner, *from, *to),
                Effect::SkipTo { offset } => self.change(inner, |log| log.skip_to(*offset)),
                Effect::ReloadProducers => {
                    reload = true;
                    Ok(())
                }
                Effect::SendState { .. } | Effect::SendAck { .. } => {
                    self.tell_leader(effect);
                    Ok(())
                }
                Effect::AlterPartition {
                    leader_epoch,
                    partition_epoch,
                    isr,
                    completes_handover,
                } => {
                    // The last request counts, so requests are queued in the core's order.
                    let change = IsrChange {
                        leader_epoch: *leader_epoch,
                        partition_epoch: *partition_epoch,
                        isr: std::mem::take(isr),
                        completes_handover: *completes_handover,
                    };
                    self.context.isr.request(self.id, change);
                    Ok(())
                }
                _ => Ok(()),
            };
            if let Err(error) = done {
                return self.storage_failed(inner, &error);
            }
        }
        if reload {
            self.reload_producers(inner);
        }
    }

    fn append(
        &self,
        inner: &mut Inner,
        ticket: u64,
        bytes: Bytes,
        stamp: Option<&Stamp>,
        produced: &mut Option<BytesMut>,
    ) -> Result<(), LogError> {
        let Some(stamp) = stamp else {
            self.context
                .measures
                .replicated_in
                .inc_by(bytes.len() as u64);
            return self.change(inner, |log| log.append_replicated(ticket, bytes.clone()));
        };
        let own = produced.take_if(|_| bytes.is_empty());
        let bytes = stamped(own.unwrap_or_else(|| bytes.into()), stamp);
        self.traffic.appended(&bytes);
        self.change(inner, |log| log.append(ticket, bytes.clone()))
    }

    /// Changes the log, and its mirror during a move.
    fn change(
        &self,
        inner: &mut Inner,
        change: impl Fn(&PartitionLog) -> Result<(), LogError>,
    ) -> Result<(), LogError> {
        change(&self.stored.read().log)?;
        inner.durability.mirror(change);
        Ok(())
    }

    fn set_aside(&self, inner: &mut Inner, from: Offset, to: Offset) {
        inner.broken = true;
        let loss = Loss {
            offsets: vec![(from, Some(to))],
            why: "a leader without these records has committed others at their offsets".to_owned(),
        };
        self.context.damage.add(self.id, loss);
    }

    /// Reads the producer state from the log again. This is rare: it is necessary only if a
    /// truncation removed all known batches of a producer.
    fn reload_producers(&self, inner: &mut Inner) {
        match load_producers(&self.log()) {
            Ok(producers) => {
                let mut none = Vec::new();
                let now = self.context.clock.now();
                inner
                    .core
                    .step(now, Input::ProducersReloaded(producers), &mut none);
                debug_assert!(none.is_empty(), "a reload has no effects: {none:?}");
            }
            Err(source) => {
                let (id, source) = (self.id, Box::new(source));
                self.storage_failed(inner, &LogError::Read { id, source });
            }
        }
    }

    /// Damage affects only this replica. Any other failure is that of its directory.
    fn storage_failed(&self, inner: &mut Inner, error: &LogError) {
        inner.broken = true;
        match error {
            LogError::Read { source, .. } if source.is_damage() => {
                inner.awaits_repair = true;
                self.log().note_corruption(source);
            }
            _ => {
                let reason = format!("partition {}: {}", self.id, error_chain(error));
                self.dir().failure.set(reason);
            }
        }
    }

    /// Answers the callers that wait for a trim.
    pub(super) fn answer_trims(inner: &mut Inner, effects: &[Effect]) {
        for effect in effects {
            if let Effect::TrimReply { reply, result } = effect
                && let Some(caller) = inner.trims.remove(reply)
            {
                // The caller may be gone.
                let _ = caller.send(*result);
            }
        }
    }

    /// Takes the receivers of the replies from the map, while the core is held.
    pub(super) fn take_replies(inner: &mut Inner, effects: &[Effect]) -> Vec<DueReply> {
        let mut due = Vec::new();
        for effect in effects {
            if let Effect::Reply { reply, result } = effect
                && let Some((pending, index)) = inner.replies.remove(reply)
            {
                due.push(DueReply {
                    pending,
                    index,
                    result: *result,
                });
            }
        }
        due
    }

    /// Runs the other effects, after the core was released. `leader_epoch` is the epoch in which
    /// they were decided; the partition may already be in a later one.
    pub(super) fn run_unordered(
        &self,
        effects: impl Iterator<Item = Effect>,
        replies: Vec<DueReply>,
        links: &[Arc<FollowerLink>],
        leader_epoch: LeaderEpoch,
    ) {
        for reply in replies {
            reply.pending.complete(reply.index, reply.result);
        }
        let link_of = |follower| links.iter().find(|link| link.follower() == follower);
        for effect in effects {
            match effect {
                Effect::Append {
                    stamp: Some(stamp), ..
                } => {
                    let offset = stamp.base_offset;
                    links
                        .iter()
                        .for_each(|link| link.data_added(self.id, offset));
                }
                Effect::HighWatermarkAdvanced { .. } => {
                    links
                        .iter()
                        .for_each(|link| link.high_watermark_advanced(self.id));
                    self.context.unsaved.note();
                    self.waiters.wake();
                }
                Effect::LogStartAdvanced { .. } => {
                    links
                        .iter()
                        .for_each(|link| link.positions_changed(self.id));
                    self.waiters.wake();
                }
                Effect::StartFollower { follower, from } => {
                    if let Some(link) = link_of(follower) {
                        link.start(self.id, leader_epoch, from);
                    }
                }
                Effect::Diverged {
                    follower,
                    epoch,
                    end_offset,
                } => {
                    let Some(link) = link_of(follower) else {
                        continue;
                    };
                    if self.writable.load(Ordering::Acquire) {
                        let deleted = self.log().deleted_batches();
                        link.diverged(self.id, leader_epoch, epoch, end_offset, deleted);
                    } else {
                        // This log may have lost records that the follower still has. The follower
                        // must not truncate them before the controllers have confirmed this run as
                        // the leader.
                        let error = ErrorCode::NotLeaderOrFollower;
                        link.refused(self.id, leader_epoch, error);
                    }
                }
                Effect::RefuseFollower { follower, error } => {
                    if let Some(link) = link_of(follower) {
                        link.refused(self.id, leader_epoch, error);
                    }
                }
                Effect::Append { stamp: None, .. }
                | Effect::SendState { .. }
                | Effect::SendAck { .. }
                | Effect::AlterPartition { .. }
                | Effect::Truncate { .. }
                | Effect::RestartAt { .. }
                | Effect::AdvanceLogStart { .. }
                | Effect::StoreDeletedBatches { .. }
                | Effect::SkipTo { .. }
                | Effect::SetAside { .. }
                | Effect::TrimReply { .. }
                | Effect::ReloadProducers
                | Effect::Reply { .. } => {}
            }
        }
    }

    /// Sends the effects that concern this replica's leader. A position replaces the
    /// acknowledgements that were queued before it, and only those.
    fn tell_leader(&self, effect: &Effect) {
        let links = &self.context.leader_links;
        match *effect {
            Effect::SendState { leader, state } => links.send_state(leader, self.id, state),
            Effect::SendAck {
                leader,
                leader_epoch,
                durable_end,
                log_start,
            } => {
                let durable = Durable {
                    leader_epoch,
                    end: durable_end,
                    log_start,
                    compacted_to: self.log().compacted_to(),
                };
                links.send_ack(leader, self.id, durable);
            }
            _ => {}
        }
    }
}

/// The batch with the leader's stamp.
fn stamped(mut bytes: BytesMut, place: &Stamp) -> Bytes {
    stamp(
        &mut bytes,
        place.base_offset,
        place.leader_epoch,
        place.append_time,
    );
    bytes.freeze()
}
