//! The replicas that a broker has lost: to corruption, or with a directory. None of them gets a new
//! log before the controllers know, because an empty log must not count as in sync. One whose
//! directory is only offline, and that is the last of its partition, waits for the directory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_log::{Damage, Loss};
use ottla_metadata::MetadataImage;
use ottla_model::{DirectoryId, NodeId, TopicIdPartition};

use super::{Log, LogDir, LogDirs};

/// Directories whose loss the controllers do not know of.
#[derive(Debug, Clone, Default)]
pub(super) struct Unreported {
    /// With their replicas. `None` if those are unknown, so that each without a log may be one.
    pub offline: BTreeMap<DirectoryId, Option<BTreeSet<TopicIdPartition>>>,
    /// They will not come back, and their replicas are unknown.
    pub removed: BTreeSet<DirectoryId>,
}

/// What the controllers have to be told.
#[derive(Default)]
pub struct Losses {
    /// Every replica of the broker is gone.
    pub is_total: bool,
    pub gone: BTreeSet<TopicIdPartition>,
    pub offline: BTreeSet<TopicIdPartition>,
    notes: Vec<(Arc<LogDir>, Damage)>,
    dirs: Unreported,
}

impl LogDirs {
    fn notes(&self) -> Vec<(Arc<LogDir>, Damage)> {
        let state = self.state.lock();
        let dirs = self.opened.iter();
        let dirs = dirs.filter(|it| !state.retired.contains(&it.id));
        let notes = dirs.map(|it| (Arc::clone(it), it.store.damage()));
        notes.filter(|(_, it)| !it.is_empty()).collect()
    }

    /// Whether the controllers may count on records that are gone.
    pub fn has_unreported_loss(&self) -> bool {
        let has_notes = !self.notes().is_empty();
        let Unreported { offline, removed } = &self.state.lock().unreported;
        has_notes || !offline.is_empty() || !removed.is_empty()
    }

    /// Whether a partition waits for a directory that is offline.
    pub fn awaits(&self, id: TopicIdPartition) -> bool {
        self.state.lock().ledger.awaits(id)
    }

    pub fn awaited_count(&self) -> usize {
        self.state.lock().ledger.awaited(|_| true).len()
    }

    /// Whether a replica must not be opened or created now.
    pub fn is_lost(&self, id: TopicIdPartition) -> bool {
        let home = self.home(id).map(|it| it.id);
        let state = self.state.lock();
        let mut dirs = self.opened.iter();
        let is_noted = dirs.any(|dir| {
            let may_have_had_it = home.is_none_or(|home| home == dir.id);
            may_have_had_it && !state.retired.contains(&dir.id) && dir.store.is_damaged(id)
        });
        let Unreported { offline, removed } = &state.unreported;
        let had_it = |ids: &Option<BTreeSet<_>>| match ids {
            Some(ids) => ids.contains(&id),
            None => home.is_none(),
        };
        let is_missing = offline.values().any(had_it) || (home.is_none() && !removed.is_empty());
        is_noted || is_missing || state.ledger.awaits(id)
    }

    /// Stops counting the logs of directories that have failed. Returns their replicas.
    pub fn retire_failed(&self) -> BTreeSet<TopicIdPartition> {
        let (mut state, mut all) = (self.state.lock(), BTreeSet::new());
        for dir in self.opened.iter().filter(|it| !it.is_online()) {
            if state.retired.contains(&dir.id) {
                continue;
            }
            let damage = dir.store.damage();
            let ids = dir.store.ids().into_iter().chain(damage.logs.into_keys());
            let ids: BTreeSet<_> = ids.filter(|id| state.counts(*id, dir)).collect();
            all.extend(&ids);
            state.retired.insert(dir.id);
            let known = damage.all.is_none().then_some(ids);
            state.unreported.offline.insert(dir.id, known);
            // Nothing may wait for its journal any more.
            dir.journal_room.written();
        }
        all
    }

    /// What is to be reported. The image must be at least as new as this run's registration.
    pub fn losses(&self, image: &MetadataImage, local: NodeId) -> Losses {
        let notes = self.notes();
        let (dirs, awaited) = {
            let state = self.state.lock();
            let stays = |dir| !state.unreported.removed.contains(&dir);
            (state.unreported.clone(), state.ledger.awaited(stays))
        };
        let without_log = || {
            let assigned = image.partitions_with_replica(local);
            assigned.filter(|id| self.home(*id).is_none() && !awaited.contains(id))
        };
        let mut losses = Losses::default();
        for ids in dirs.offline.values() {
            match ids {
                Some(ids) => losses.offline.extend(ids),
                None => losses.offline.extend(without_log()),
            }
        }
        let is_needed = |id: &TopicIdPartition| is_last(image, local, *id);
        let replaceable = awaited.iter().filter(|id| !is_needed(id));
        losses.offline.extend(replaceable);
        let lost_store = notes.iter().find(|(_, damage)| damage.all.is_some());
        if lost_store.is_some() || !dirs.removed.is_empty() {
            let unexplained = without_log().filter(|id| !losses.offline.contains(id));
            losses.gone.extend(unexplained);
        }
        for (dir, damage) in &notes {
            losses.gone.extend(damage.logs.keys());
            if damage.all.is_some() {
                losses.gone.extend(dir.store.ids());
            }
        }
        losses.is_total = lost_store.is_some() && self.opened.len() + self.unopened.len() == 1;
        (losses.notes, losses.dirs) = (notes, dirs);
        losses
    }

    /// The controllers have recorded these losses, and the image shows it. From now on the replicas
    /// may start again, but for those that wait for their directory. Blocks.
    pub fn reported(&self, losses: &Losses, image: &MetadataImage, local: NodeId) {
        // The controllers kept it, so an empty log would count as complete.
        let is_counted = |id: TopicIdPartition| {
            let partition = image.partition(id);
            partition.is_some_and(|it| it.isr.contains(&local) || it.elr.contains(&local))
        };
        let must_wait = |id: TopicIdPartition| is_last(image, local, id) || is_counted(id);
        let is_recorded = self.record(|ledger| {
            ledger.forget(|id| losses.dirs.removed.contains(&id));
            ledger.stop_awaiting(|id| losses.offline.contains(&id) && !must_wait(id));
            let new = losses.offline.iter().copied();
            let new: Vec<_> = new
                .filter(|id| must_wait(*id) && !ledger.awaits(*id))
                .collect();
            for known in &mut ledger.dirs {
                if let Some(ids) = losses.dirs.offline.get(&known.id) {
                    let own = |id: &&_| ids.as_ref().is_none_or(|ids| ids.contains(*id));
                    known.awaited = Some(new.iter().filter(own).copied().map(Log).collect());
                    ledger.moves.retain(|_, to| *to != known.id);
                }
            }
        });
        if !is_recorded {
            return;
        }
        for (dir, damage) in &losses.notes {
            for (id, end) in &damage.uncertain_ends {
                if is_last(image, local, *id) {
                    let loss = Loss {
                        offsets: vec![(*end, None)],
                        why: "a part of the journal was lost after a crash".to_owned(),
                    };
                    dir.checked("cannot record a loss", dir.store.note_loss(*id, &loss));
                }
            }
            dir.erasure.list_folders(&dir.store);
            let forgotten = dir.store.forget_damage(damage);
            dir.checked("cannot clear the note of reported corruption", forgotten);
        }
        let Unreported { offline, removed } = &mut self.state.lock().unreported;
        offline.retain(|id, _| !losses.dirs.offline.contains_key(id));
        removed.clear();
    }
}

impl Losses {
    pub fn is_empty(&self) -> bool {
        let Unreported { offline, removed } = &self.dirs;
        self.notes.is_empty() && self.offline.is_empty() && offline.is_empty() && removed.is_empty()
    }
}

/// Whether this broker's replica is the only one that may have all committed records.
fn is_last(image: &MetadataImage, local: NodeId, id: TopicIdPartition) -> bool {
    let partition = image.partition(id);
    partition.is_some_and(|it| it.replicas.contains(&local) && !it.is_complete_without(local))
}
