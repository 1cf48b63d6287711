//! The log directories of a broker, each with a store and a journal of its own, and which of them
//! has a replica. Changes are made under the lock of the `ReplicaManager`, one at a time.

mod dir;
mod ledger;
mod loss;
mod moves;
mod open;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use futures::future::select_all;
use ottla_log::disk::is_want_of_room;
use ottla_log::{Disk, LogSettings, PartitionLog, PendingDeletion};
use ottla_model::latency::Degradation;
use ottla_model::{DirectoryId, TopicIdPartition};
use parking_lot::Mutex;

pub use dir::LogDir;
use ledger::{Ledger, Log};
pub use loss::Losses;
use loss::Unreported;
pub use open::Opening;

/// All log directories of a broker.
pub struct LogDirs {
    disk: Arc<dyn Disk>,
    ledger_path: PathBuf,
    /// Those that were opened, beginning with the data directory.
    opened: Vec<Arc<LogDir>>,
    /// Those that could not be opened, each with the reason.
    unopened: Vec<(PathBuf, String)>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    ledger: Ledger,
    /// Directories that have failed in this run, and whose replicas are out of use.
    retired: BTreeSet<DirectoryId>,
    /// The directories in `cordoned.log.dirs`.
    cordoned: BTreeSet<DirectoryId>,
    unreported: Unreported,
    deletions: BTreeMap<TopicIdPartition, (Arc<LogDir>, PendingDeletion)>,
}

impl LogDirs {
    /// The directories that were opened, also those that have failed since.
    pub fn opened(&self) -> &[Arc<LogDir>] {
        &self.opened
    }

    pub fn online(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        self.opened.iter().filter(|it| it.is_online())
    }

    /// The directories that producers and leaders may write to.
    pub fn in_use(&self) -> impl Iterator<Item = &Arc<LogDir>> {
        let is_used = |it: &&Arc<LogDir>| it.takes_replicas || it.store.count() > 0;
        self.online().filter(is_used)
    }

    pub fn cordon(&self, cordoned: ottla_model::config::Cordoned<'_>) {
        let dirs = self.opened.iter().filter(|it| cordoned.contains(&it.path));
        self.state.lock().cordoned = dirs.map(|it| it.id).collect();
    }

    pub fn is_cordoned(&self, dir: &LogDir) -> bool {
        self.state.lock().cordoned.contains(&dir.id)
    }

    /// The directories that are offline, each with the reason.
    pub fn offline(&self) -> Vec<(PathBuf, String)> {
        let failed = self.opened.iter();
        let failed = failed.filter_map(|it| Some((it.path.clone(), it.why_offline()?.to_owned())));
        failed.chain(self.unopened.clone()).collect()
    }

    /// The directory with the log of a replica. One that has just failed still counts.
    pub fn home(&self, id: TopicIdPartition) -> Option<&Arc<LogDir>> {
        let state = self.state.lock();
        let has_it = |dir: &&Arc<LogDir>| state.counts(id, dir) && dir.store.get(id).is_some();
        self.opened.iter().find(has_it)
    }

    pub fn get(&self, id: TopicIdPartition) -> Option<Arc<PartitionLog>> {
        self.home(id)?.store.get(id)
    }

    /// The partitions that have a log here, ascending.
    pub fn ids(&self) -> BTreeSet<TopicIdPartition> {
        let state = self.state.lock();
        let mut ids = BTreeSet::new();
        for dir in &self.opened {
            let here = dir.store.ids().into_iter();
            ids.extend(here.filter(|id| state.counts(*id, dir)));
        }
        ids
    }

    /// The log of a replica. A new one goes to the directory with the fewest, if possible to one
    /// that is not cordoned, full or degraded. `None` if its directory has failed.
    pub fn get_or_create(
        &self,
        id: TopicIdPartition,
        settings: LogSettings,
    ) -> Option<(Arc<LogDir>, Arc<PartitionLog>)> {
        let dir = match self.home(id) {
            Some(home) => home,
            None => {
                let open = self.online().filter(|it| it.takes_replicas);
                let dir = open.min_by_key(|it| {
                    (
                        self.is_cordoned(it),
                        it.space.is_short(),
                        it.journal_room.is_degraded(),
                        it.store.count(),
                    )
                })?;
                self.delete_spare_copy(id, dir).then_some(dir)?
            }
        };
        let log = dir
            .is_online()
            .then(|| dir.store.get_or_create(id, settings))?;
        let log = dir.checked(&format!("cannot open the log of partition {id}"), log)?;
        Some((Arc::clone(dir), log))
    }

    /// Deletes the log of a replica, if there is one. Does not wait for the disk, which may hang.
    /// A log that a crash brings back is set aside as a stray.
    pub fn delete(&self, id: TopicIdPartition) {
        if let Some(dir) = self.home(id) {
            let what = format!("cannot delete the log of partition {id}");
            if let Some(deletion) = dir.checked(&what, dir.store.begin_delete(id)) {
                let deletions = &mut self.state.lock().deletions;
                deletions.insert(id, (Arc::clone(dir), deletion));
            }
        }
    }

    /// Blocks until no crash can bring back a deleted log of this partition.
    pub fn await_deletion(&self, id: TopicIdPartition) {
        let pending = self.state.lock().deletions.remove(&id);
        if let Some((dir, deletion)) = pending {
            let what = format!("cannot delete the log of partition {id}");
            dir.checked(&what, deletion.wait());
        }
    }

    /// A store reports a failed deletion itself.
    pub fn forget_ended_deletions(&self) {
        let deletions = &mut self.state.lock().deletions;
        deletions.retain(|_, (_, deletion)| !deletion.has_ended());
    }

    pub fn mark_degraded(&self, degradations: &[Degradation]) {
        for dir in &self.opened {
            let is_degraded = degradations.iter().any(|it| it.resource == dir.resource());
            dir.journal_room.set_degraded(is_degraded);
        }
    }

    /// Waits until records may be accepted: not while too many bytes wait for a journal.
    pub async fn wait_for_journals(&self) {
        for dir in &self.opened {
            dir.journal_room.wait().await;
        }
    }

    /// Waits until a follower may accept records from its leader.
    pub async fn wait_for_space(&self) {
        for dir in self.in_use() {
            dir.space.wait_for_room().await;
        }
    }

    /// Whether a directory refuses producers.
    pub fn is_short(&self) -> bool {
        self.in_use().any(|it| it.space.is_short())
    }

    pub async fn wait_for_shortage(&self) {
        let waits = self.in_use().map(|it| it.space.wait_for_shortage());
        match waits.map(Box::pin).collect::<Vec<_>>() {
            none if none.is_empty() => std::future::pending().await,
            waits => drop(select_all(waits).await),
        }
    }

    /// The size of the file system of a directory. Zero if it is unknown.
    pub fn total_bytes(&self, dir: &LogDir) -> u64 {
        self.disk.total_space(&dir.store_path).unwrap_or(0)
    }

    /// Changes the ledger, durably. A failure stops the broker. Blocks.
    fn record(&self, change: impl FnOnce(&mut Ledger)) -> bool {
        let recorded = self.try_record(change);
        (recorded.inspect_err(|error| self.stop_for_ledger(error))).is_ok()
    }

    /// Like [`LogDirs::record`], but a full disk only refuses the change. After any other failure,
    /// the file may have either content.
    fn try_record(&self, change: impl FnOnce(&mut Ledger)) -> io::Result<()> {
        let mut ledger = self.state.lock().ledger.clone();
        change(&mut ledger);
        if ledger == self.state.lock().ledger {
            return Ok(());
        }
        let save = || {
            self.disk
                .replace(&self.ledger_path, &ledger::encode(&ledger)?)
        };
        // Replicas must be able to move away from a full disk.
        let is_beside = |dir: &&Arc<LogDir>| dir.store_path.parent() == self.ledger_path.parent();
        let beside = self.online().find(is_beside);
        match beside.map_or_else(save, |dir| dir.store.with_reserve(save)) {
            Ok(()) => self.state.lock().ledger = ledger,
            Err(error) => {
                if !is_want_of_room(&error) {
                    self.stop_for_ledger(&error);
                }
                return Err(error);
            }
        }
        Ok(())
    }

    fn stop_for_ledger(&self, error: &io::Error) {
        let path = self.ledger_path.display();
        (self.opened[0].failure).set(format!("cannot write {path}: {error}"));
    }
}

impl State {
    /// Whether a log of the partition in this directory would be the replica.
    fn counts(&self, id: TopicIdPartition, dir: &LogDir) -> bool {
        !self.retired.contains(&dir.id) && !self.ledger.spare_copies.contains(&(Log(id), dir.id))
    }
}

#[cfg(test)]
mod tests;
