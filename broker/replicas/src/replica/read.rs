//! Reads a replica's log for its followers.

use bytes::Bytes;
use ottla_broker_core::partition::Role;
use ottla_log::{ReadError, ReadOutcome};
use ottla_model::batch::{BatchHeader, next_batch};
use ottla_model::{LeaderEpoch, NodeId, Offset};

use super::Replica;
use crate::copy_reads::read_across_segments;

/// The result of a read for a follower.
pub enum FollowerRead {
    /// This broker no longer leads in that epoch: nothing may be sent.
    Stale,
    /// The batches, if any, the range of offsets that they cover, and the positions to send with
    /// them.
    Data {
        batches: Vec<Bytes>,
        /// The batches are all that the log holds from here up to `next`.
        from: Offset,
        next: Offset,
        high_watermark: Offset,
        log_start: Offset,
        log_end: Offset,
    },
    /// The batches are on disk and must be read where blocking is allowed.
    OnDisk,
}

impl Replica {
    /// The high watermark, if a follower that has been sent the log up to `next` is being refilled:
    /// it is outside the ISR and does not have all committed records. While the ISR is too small,
    /// `None`: producers then wait for the follower itself.
    pub fn refills_up_to(&self, follower: NodeId, next: Offset) -> Option<Offset> {
        let inner = self.inner.lock();
        let core = &inner.core;
        let is_outside = !core.isr().contains(&follower) && core.has_enough_replicas();
        Some(core.high_watermark()).filter(|end| is_outside && next < *end)
    }

    /// The offset below which all replicas are known to have compacted their logs.
    pub fn all_compacted_to(&self) -> Offset {
        let own = self.log().compacted_to();
        let others = self.inner.lock().core.others_compacted_to();
        others.map_or(own, |others| others.min(own))
    }

    pub fn note_tombstones_removed_to(&self, to: Offset) {
        self.inner.lock().core.note_tombstones_removed_to(to);
    }

    /// Reads for a follower at `from`, only while this broker leads in `epoch`: records of a later
    /// leader must not be sent under an earlier epoch.
    pub fn read_for_follower(
        &self,
        epoch: LeaderEpoch,
        from: Offset,
        max_bytes: usize,
        blocking: bool,
    ) -> Result<FollowerRead, ReadError> {
        let inner = self.inner.lock();
        let core = &inner.core;
        // After a failed append the core is ahead of the log, which would look like a gap.
        if inner.broken || core.role() != Role::Leader || core.leader_epoch() != epoch {
            return Ok(FollowerRead::Stale);
        }
        let (limit, high_watermark, log_start) =
            (core.log_end(), core.high_watermark(), core.log_start());
        let from = from.max(log_start);
        if max_bytes == 0 || from >= limit {
            return Ok(FollowerRead::Data {
                batches: Vec::new(),
                from,
                next: from,
                high_watermark,
                log_start,
                log_end: limit,
            });
        }
        if !blocking {
            // From memory, under the lock: the leadership cannot change meanwhile.
            return match self.checked(self.log().read(from, limit, max_bytes))? {
                ReadOutcome::Cached(batches) => {
                    let next = end_of(&batches).unwrap_or(limit);
                    Ok(FollowerRead::Data {
                        batches: without_filler_below(batches, from),
                        from,
                        next,
                        high_watermark,
                        log_start,
                        log_end: limit,
                    })
                }
                ReadOutcome::OnDisk => Ok(FollowerRead::OnDisk),
            };
        }
        drop(inner);
        let batches = self.checked(read_across_segments(&self.log(), from, limit, max_bytes))?;
        let inner = self.inner.lock();
        if inner.core.role() != Role::Leader || inner.core.leader_epoch() != epoch {
            return Ok(FollowerRead::Stale);
        }
        let next = end_of(&batches).unwrap_or(limit);
        Ok(FollowerRead::Data {
            batches: without_filler_below(batches, from),
            from,
            next,
            high_watermark,
            log_start,
            log_end: limit,
        })
    }
}

/// Removes the first batch if it is a filler without records that starts below `from`. Compaction
/// may leave different batch boundaries on each replica, so a filler here can overlap the
/// follower's end. The follower learns the range that the filler covers from the push.
fn without_filler_below(mut batches: Vec<Bytes>, from: Offset) -> Vec<Bytes> {
    let first = batches.first().and_then(|first| BatchHeader::decode(first));
    if let Some(header) = first.filter(|it| it.is_filler() && it.base_offset < from) {
        let rest = batches[0].split_off(header.size);
        match rest.is_empty() {
            true => drop(batches.remove(0)),
            false => batches[0] = rest,
        }
    }
    batches
}

/// The offset after the last batch.
pub fn end_of(batches: &[Bytes]) -> Option<Offset> {
    let mut rest: &[u8] = batches.last()?;
    let mut end = None;
    while let Ok((header, _, behind)) = next_batch(rest) {
        end = Some(header.next_offset());
        rest = behind;
    }
    end
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::empty_batches;

    use super::*;
    use crate::fixture::LoneBroker;

    #[tokio::test]
    async fn a_replica_that_is_out_of_use_sends_nothing() {
        let lone = LoneBroker::with_replicas_only();
        lone.write(1).await;
        let replica = lone.replica();
        let epoch = replica.with_core(|core| core.leader_epoch());
        let read = || replica.read_for_follower(epoch, Offset::ZERO, 1, true);
        assert!(matches!(read(), Ok(FollowerRead::Data { .. })));
        replica.retire();
        assert!(matches!(read(), Ok(FollowerRead::Stale)));
    }

    #[tokio::test]
    async fn a_follower_gets_several_small_segments_in_one_read() {
        let lone = LoneBroker::with_replicas_only();
        lone.write_segments(10, 900).await;
        let replica = lone.replica();
        let epoch = replica.with_core(|core| core.leader_epoch());
        let read = replica.read_for_follower(epoch, Offset::ZERO, 100_000, true);
        let Ok(FollowerRead::Data { next, .. }) = read else {
            panic!("the leader sends nothing");
        };
        assert_eq!(next, Offset(10));
    }

    #[test]
    fn a_follower_is_not_sent_the_filler_that_it_stands_in() {
        let filler = |from, to| empty_batches(Offset(from), Offset(to), LeaderEpoch(1));
        let both = Bytes::from([filler(10, 100), filler(100, 120)].concat());
        let second = Bytes::from(filler(100, 120));
        let alone = Bytes::from(filler(10, 100));
        let piece = |bytes: &Bytes| vec![bytes.clone()];
        assert_eq!(
            without_filler_below(piece(&both), Offset(50)),
            piece(&second)
        );
        let pieces = vec![alone.clone(), second.clone()];
        assert_eq!(without_filler_below(pieces, Offset(50)), piece(&second));
        assert_eq!(
            without_filler_below(piece(&alone), Offset(50)),
            [] as [Bytes; 0]
        );
        assert_eq!(without_filler_below(piece(&both), Offset(10)), piece(&both));
    }
}
