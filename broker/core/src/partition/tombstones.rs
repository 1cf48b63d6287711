//! Keeps deleted keys from returning with a disk that has gone back in time. A tombstone is removed
//! only when all replicas have compacted their logs beyond it. An older copy of such a log still
//! has the deleted record, and would never get its tombstone.

use ottla_model::Offset;

use super::Partition;
use super::input::LeaderData;

impl Partition {
    /// This log, or one that it was copied from, may lack tombstones below this offset.
    pub fn tombstones_removed_to(&self) -> Offset {
        self.tombstones_removed_to
    }

    /// Takes the bound of a compaction, or what an earlier run has saved. A bound beyond the end
    /// may belong to a later state of the log.
    pub fn note_tombstones_removed_to(&mut self, to: Offset) {
        if to <= self.log.end() {
            self.tombstones_removed_to = self.tombstones_removed_to.max(to);
        }
    }

    /// Takes the leader's bound. Returns whether this log has records whose tombstones may be gone.
    pub(super) fn has_missed_tombstones(&mut self, data: &LeaderData) -> bool {
        let (known, removed_to) = (self.tombstones_removed_to, data.tombstones_removed_to);
        self.tombstones_removed_to = known.max(removed_to);
        removed_to > known.max(self.log.end())
            && self.log.end() > data.log_start.max(self.log.start())
    }
}
