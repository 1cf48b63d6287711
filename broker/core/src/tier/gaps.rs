//! The offsets without records that readers have passed. librdkafka takes a response with only
//! empty batches for one whose batch was too large, and fails after ten. So a reader waits for the
//! records after a gap, and the chunks within it need not stay in the cache meanwhile.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::{each_batch, empty_batches};
use ottla_model::{Instant, LeaderEpoch, Offset};

use super::cache::{ChunkKey, IDLE_TIMEOUT};

/// The most gaps that are kept. Further readers get their empty batches at once.
pub(super) const GAPS_MAX: usize = 16_384;

/// Offsets without records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Gap {
    pub offsets: Range<Offset>,
    /// That of its last batch: an earlier one would look like a truncation to consumers.
    epoch: LeaderEpoch,
}

impl Gap {
    /// Adds the batches that follow it up to `next`. False if they have records.
    pub fn extend(&mut self, batches: &[u8], next: Offset) -> bool {
        let mut epoch = self.epoch;
        for (header, _) in each_batch(batches) {
            if header.record_count > 0 {
                return false;
            }
            epoch = epoch.max(header.leader_epoch);
        }
        (self.offsets.end, self.epoch) = (next, epoch);
        true
    }

    /// The batches that stand for it; `None` if it has no offsets.
    pub fn filler(&self) -> Option<Bytes> {
        let filler = empty_batches(self.offsets.start, self.offsets.end, self.epoch);
        (!filler.is_empty()).then(|| filler.into())
    }
}

/// By the offset that a reader asks for, with the time at which it last did.
#[derive(Debug, Default)]
pub struct Gaps(BTreeMap<ChunkKey, (Instant, Gap)>);

impl Gaps {
    /// What is known of the gap that begins at the key's offset, up to `limit`.
    pub fn at(&self, key @ (.., from): ChunkKey, limit: Offset) -> Gap {
        let known = self.0.get(&key).map(|it| it.1.clone());
        known.filter(|it| it.offsets.end <= limit).unwrap_or(Gap {
            offsets: from..from,
            epoch: LeaderEpoch(0),
        })
    }

    /// False if there is no room.
    pub fn keep(&mut self, now: Instant, key: ChunkKey, gap: Gap) -> bool {
        let has_room = self.0.len() < GAPS_MAX || self.0.contains_key(&key);
        if has_room {
            self.0.insert(key, (now, gap));
        }
        self.check_invariants();
        has_room
    }

    pub fn remove_idle(&mut self, now: Instant) {
        self.0.retain(|_, (at, _)| now.since(*at) <= IDLE_TIMEOUT);
        self.check_invariants();
    }

    pub fn check_invariants(&self) {
        assert!(self.0.len() <= GAPS_MAX, "{} gaps are kept", self.0.len());
    }
}
