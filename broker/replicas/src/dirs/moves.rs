//! Which replicas move to another directory, and which of two logs is the replica meanwhile.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use ottla_log::{LogSettings, PartitionLog};
use ottla_model::{DirectoryId, TopicIdPartition};

use super::{Log, LogDir, LogDirs};

impl LogDirs {
    /// The directory that a client names.
    pub fn named(&self, path: &Path) -> Option<&Arc<LogDir>> {
        let is_it = |it: &&Arc<LogDir>| it.path == path || it.store_path == path;
        self.opened.iter().find(is_it)
    }

    fn by_id(&self, id: DirectoryId) -> Option<&Arc<LogDir>> {
        self.online().find(|it| it.id == id)
    }

    /// Notes where replicas are to be. Naming the directory that has one cancels its move. Blocks.
    pub fn request_moves(&self, wanted: &[(TopicIdPartition, DirectoryId)]) -> bool {
        let recorded = self.try_record(|ledger| {
            for (id, to) in wanted {
                match self.home(*id).is_some_and(|home| home.id != *to) {
                    true => ledger.moves.insert(Log(*id), *to),
                    false => ledger.moves.remove(&Log(*id)),
                };
            }
        });
        recorded.is_ok()
    }

    /// The replicas that are to move, each with its target.
    pub fn moves(&self) -> BTreeMap<TopicIdPartition, Arc<LogDir>> {
        let moves = self.state.lock().ledger.moves.clone().into_iter();
        let possible = moves.filter_map(|(id, to)| Some((id.0, Arc::clone(self.by_id(to)?))));
        possible.collect()
    }

    pub fn is_moving(&self, id: TopicIdPartition, to: &LogDir) -> bool {
        to.is_online() && self.state.lock().ledger.moves.get(&Log(id)) == Some(&to.id)
    }

    /// Creates the empty log that a replica is copied to. Blocks.
    pub fn begin_move(
        &self,
        id: TopicIdPartition,
        to: &LogDir,
        settings: LogSettings,
    ) -> Option<Arc<PartitionLog>> {
        let is_free = self.home(id)?.id != to.id && self.delete_spare_copy(id, to);
        let is_noted = is_free
            && self
                .try_record(|it| _ = it.spare_copies.insert((Log(id), to.id)))
                .is_ok();
        let created = is_noted.then(|| to.store.get_or_create(id, settings))?;
        to.checked("cannot create a log", created)
    }

    /// Makes the log in `to` the replica, and that in `from` the spare copy. Blocks.
    ///
    /// # Errors
    /// On a full disk nothing has changed. After any other error the broker stops, and either log
    /// may count.
    pub fn commit_move(
        &self,
        id: TopicIdPartition,
        from: &LogDir,
        to: &LogDir,
    ) -> std::io::Result<()> {
        self.try_record(|ledger| switch(ledger, id, from, to))
    }

    /// Undoes [`LogDirs::commit_move`]. A failure stops the broker. Blocks.
    pub fn revert_move(&self, id: TopicIdPartition, from: &LogDir, to: &LogDir) -> bool {
        self.record(|ledger| switch(ledger, id, to, from))
    }

    /// Whether moves have left something to clean up, while none is running.
    pub fn has_leftovers(&self) -> bool {
        let state = self.state.lock();
        let mut copies = state.ledger.spare_copies.iter();
        copies.any(|(_, at)| self.by_id(*at).is_some())
    }

    /// Deletes all spare copies. No move may be running. Blocks.
    pub fn delete_spare_copies(&self) {
        let copies = self.state.lock().ledger.spare_copies.clone();
        for (id, at) in copies {
            if let Some(dir) = self.by_id(at) {
                self.delete_spare_copy(id.0, dir);
                // Its space is free after that.
                dir.store.request_checkpoint();
            }
        }
    }

    /// Returns whether the directory has no spare copy of the partition now.
    pub(super) fn delete_spare_copy(&self, id: TopicIdPartition, dir: &LogDir) -> bool {
        let copy = (Log(id), dir.id);
        if !self.state.lock().ledger.spare_copies.contains(&copy) {
            return true;
        }
        let deleted = dir.checked("cannot delete a log", dir.store.delete(id));
        deleted.is_some()
            && self
                .try_record(|it| _ = it.spare_copies.remove(&copy))
                .is_ok()
    }
}

fn switch(ledger: &mut super::Ledger, id: TopicIdPartition, from: &LogDir, to: &LogDir) {
    ledger.moves.remove(&Log(id));
    ledger.spare_copies.remove(&(Log(id), to.id));
    ledger.spare_copies.insert((Log(id), from.id));
}
