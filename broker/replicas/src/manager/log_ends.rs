//! What elections need to know of this broker's logs, and what it keeps of that across restarts.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::partition::Partition;
use ottla_log::PartitionLog;
use ottla_metadata::MetadataImage;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};
use ottla_shell::tasks;

use super::ReplicaManager;
use crate::high_watermarks::Saved;
use crate::replica::Replica;

/// The most leader epochs that a log reports.
const EPOCHS_MAX: usize = 16;
/// The pause between two saves of the high watermarks, for each [`REPLICAS_PER_PAUSE`]. Each save
/// is a sync beside the journal's.
const SAVE_PAUSE: Duration = Duration::from_millis(250);
const REPLICAS_PER_PAUSE: usize = 500;

/// Where a log ends.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogEnd {
    /// Its last leader epochs, ascending, each with the offset at which it ends.
    pub epoch_ends: Vec<(LeaderEpoch, Offset)>,
    pub end: Offset,
    pub has_been_in_sync: bool,
}

impl ReplicaManager {
    /// The log of a partition, unless it is being replaced or its directory is offline. The replica
    /// may not run, because the log is corrupt.
    pub fn usable_log(&self, id: TopicIdPartition) -> Option<Arc<PartitionLog>> {
        self.dirs.get(id).filter(|_| !self.dirs.is_lost(id))
    }

    pub fn log_end(&self, id: TopicIdPartition) -> Option<LogEnd> {
        let log = self.usable_log(id)?;
        let (epochs, end) = (log.epochs(), log.log_end());
        let ends = epochs.iter().skip(1).map(|next| next.1).chain([end]);
        let epoch_ends = epochs.iter().map(|entry| entry.0).zip(ends);
        Some(LogEnd {
            epoch_ends: (epoch_ends.skip(epochs.len().saturating_sub(EPOCHS_MAX))).collect(),
            end,
            has_been_in_sync: self.has_been_in_sync(id),
        })
    }

    fn has_been_in_sync(&self, id: TopicIdPartition) -> bool {
        (self.get(id)).is_some_and(|replica| replica.with_core(Partition::has_been_in_sync))
    }

    /// Whether a replica may be elected that has not been in sync since an unclean stop. The next
    /// start must then count as unclean, too.
    pub fn has_unverified_candidate(&self, image: &MetadataImage) -> bool {
        let is_unverified = |id: TopicIdPartition| {
            let partition = image.partition(id);
            partition.is_some_and(|it| it.replicas.len() > 1 && it.is_candidate(self.node_id))
                && !self.has_been_in_sync(id)
        };
        image
            .broker(self.node_id)
            .is_some_and(|it| it.began_unclean)
            && (image.partitions_with_replica(self.node_id)).any(is_unverified)
    }

    /// Saves the high watermarks soon after they advance. After a crash, nothing else tells a
    /// committed record from one that was in flight.
    pub async fn keep_high_watermarks_saved(self: Arc<Self>) {
        loop {
            self.context.unsaved.wait().await;
            let manager = Arc::clone(&self);
            tasks::blocking(move || manager.save_high_watermarks()).await;
            let pauses = self.replicas.read().len().div_ceil(REPLICAS_PER_PAUSE);
            tokio::time::sleep(SAVE_PAUSE * pauses as u32).await;
        }
    }

    /// Saves the high watermarks of the replicated partitions. Blocks.
    pub fn save_high_watermarks(&self) {
        let of_core = |core: &Partition| Saved {
            committed: core.committed_end().filter(|_| core.replicas().len() > 1),
            tombstones_removed_to: core.tombstones_removed_to(),
        };
        let entry = |id: TopicIdPartition| {
            let current = self.get(id).map(|replica| replica.with_core(of_core));
            let saved = current.unwrap_or_else(|| self.high_watermarks.saved(id));
            (saved != Saved::default()).then_some((id, saved))
        };
        let entries = || self.dirs.ids().into_iter().filter_map(entry).collect();
        self.high_watermarks.save(entries);
    }

    /// The offset below which a compaction may remove tombstones, as far as the other replicas are
    /// concerned. It is saved first, so that no restart forgets it. Blocks.
    pub fn allow_tombstone_removal(&self, replica: &Replica) -> Option<Offset> {
        replica.with_core(Partition::others_compacted_to)?;
        let wanted = replica.all_compacted_to();
        if self.high_watermarks.saved(replica.id).tombstones_removed_to < wanted {
            replica.note_tombstones_removed_to(wanted);
            self.save_high_watermarks();
        }
        Some(wanted.min(self.high_watermarks.saved(replica.id).tombstones_removed_to))
    }
}
