//! Keeps a degraded disk from holding up the broker's metadata, and with it the other disks.

use ottla_metadata::MetadataImage;
use ottla_model::TopicIdPartition;

use super::ReplicaManager;

impl ReplicaManager {
    /// Marks the degraded directories, and makes the deletions that waited for the others.
    pub(super) fn apply_degradations(&self, image: &MetadataImage) {
        let degradations = image.degradations(self.node_id);
        for dir in self.dirs.opened() {
            let is_degraded = degradations.iter().any(|it| it.resource == dir.resource());
            dir.journal_room.set_degraded(is_degraded);
        }
        let deferred = std::mem::take(&mut *self.deferred_deletions.lock());
        // A replica that was added again discards its old log itself.
        for id in deferred
            .into_iter()
            .filter(|id| !self.is_placed_here(image, *id))
        {
            self.remove_unassigned(id);
        }
    }

    /// Removes a replica that has left this broker. A deletion waits for a sync, so a log on a
    /// degraded disk stays for now. After a restart such a log is set aside as a stray.
    pub(super) fn remove_unassigned(&self, id: TopicIdPartition) {
        if self
            .dirs
            .home(id)
            .is_some_and(|it| it.journal_room.is_degraded())
        {
            self.retire(id);
            self.deferred_deletions.lock().insert(id);
        } else {
            self.remove(id);
        }
    }
}
