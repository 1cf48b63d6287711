//! Frees the tail cache: of the batches that are in segments, the oldest leave memory first.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_model::Offset;
use parking_lot::Mutex;

use crate::partition::PartitionLog;
use crate::shared::Shared;

/// A deleted log takes about as much memory as this many entries of the queue.
const ENTRIES_PER_LOG: usize = 128;

#[derive(Default)]
pub(super) struct Eviction(Mutex<Oldest>);

#[derive(Default)]
struct Oldest {
    /// The logs in the order in which their batches reached segments, each with the offset they
    /// reached.
    entries: VecDeque<(Arc<PartitionLog>, Offset)>,
    /// The length of `entries` from which on the stale ones are removed.
    prune_at: usize,
}

impl Eviction {
    /// The segments of a log have its batches below this offset.
    pub fn written(&self, log: &Arc<PartitionLog>, to: Offset) {
        self.0.lock().entries.push_back((Arc::clone(log), to));
    }

    pub fn log_ended(&self) {
        let mut oldest = self.0.lock();
        oldest.prune_at = oldest.prune_at.saturating_sub(ENTRIES_PER_LOG);
    }

    /// Brings the cache down to its size, as far as the segments have followed.
    pub fn evict(&self, shared: &Shared) {
        let (mut oldest, limit) = (self.0.lock(), shared.config.cache_bytes);
        loop {
            let cached = shared.cached_bytes.load(Ordering::Relaxed);
            let Some((log, to)) = oldest.entries.front().filter(|_| cached > limit) else {
                return oldest.prune();
            };
            if !log.evict(*to, cached - limit) {
                oldest.entries.pop_front();
            }
        }
    }
}

impl Oldest {
    /// Removes the entries whose batches left the cache by deletion, retention or compaction. While
    /// the cache is not full, eviction never reaches them. Takes amortized constant time.
    fn prune(&mut self) {
        if self.entries.len() >= self.prune_at {
            self.entries
                .retain(|(log, to)| log.lock().tail.start().is_some_and(|start| start < *to));
            self.prune_at = 2 * self.entries.len();
        }
    }
}
