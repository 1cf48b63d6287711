//! What the records of tiered storage change.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_model::tier::Tier;
use ottla_model::{Offset, PartitionIndex, TopicId, TopicIdPartition};

use super::{MetadataDelta, ReplayError};
use crate::record::{BackupChanged, PartitionRestored, TierChanged, TierPurged};

impl MetadataDelta {
    /// Partitions whose remote part began, changed or ended. They may no longer exist.
    pub fn changed_tiers(&self) -> &BTreeSet<TopicIdPartition> {
        &self.changed_tiers
    }

    pub(super) fn tier_changed(&mut self, record: &TierChanged) -> Result<(), ReplayError> {
        let id = record.id;
        let partition = self.image.partition(id);
        partition.ok_or(ReplayError::NoSuchPartition { id })?;
        self.image.tiers.insert(id, Arc::new(record.tier));
        self.changed_tiers.insert(id);
        Ok(())
    }

    pub(super) fn tier_purged(&mut self, record: &TierPurged) {
        if self.image.dropped_tiers.get(&record.topic) == Some(&record.before) {
            self.image.dropped_tiers.remove(&record.topic);
        }
    }

    pub(super) fn backup_changed(&mut self, BackupChanged(backup): &BackupChanged) {
        self.image.backup = **backup;
        if let Some(restore) = backup.restore {
            let next = &mut self.image.next_producer_id;
            *next = restore.first_producer_id.max(*next);
        }
    }

    pub(super) fn partition_restored(&mut self, it: &PartitionRestored) -> Result<(), ReplayError> {
        self.partition_created(&it.created, it.leader_epoch)?;
        it.tier.as_ref().map_or(Ok(()), |it| self.tier_changed(it))
    }

    /// An unclean election may replace records that were uploaded for the backup, so the uploads
    /// begin anew. The log of a tiered topic continues its uploads instead.
    pub(super) fn restart_backup(&mut self, id: TopicIdPartition) {
        let is_tiered = self
            .image
            .topic(id.topic)
            .is_some_and(|it| it.config.is_tiered);
        if !is_tiered && self.image.tiers.contains_key(&id) {
            self.image
                .tiers
                .insert(id, Arc::new(Tier::empty(self.image.offset, Offset::ZERO)));
            self.changed_tiers.insert(id);
        }
    }

    /// Ends the remote parts of a topic.
    pub(super) fn drop_tiers(&mut self, topic: TopicId) {
        let id = |index| TopicIdPartition::new(topic, PartitionIndex(index));
        for (id, _) in self.image.tiers.clone().range(id(0)..=id(i32::MAX)) {
            self.image.tiers.remove(id);
            self.image.dropped_tiers.insert(topic, self.image.offset);
            self.changed_tiers.insert(*id);
        }
    }
}
