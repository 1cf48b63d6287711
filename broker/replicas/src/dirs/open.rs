//! Opens the log directories at a start, and finds out which are offline, new or outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_broker_base::Fatal;
use ottla_broker_base::config::BrokerConfig;
use ottla_log::disk::is_want_of_room;
use ottla_log::{Disk, Flushed, LogError, LogStore, StoreConfig};
use ottla_model::DirectoryId;
use ottla_shell::{env, told};
use parking_lot::Mutex;

use super::dir::{Failure, OnFailure};
use super::ledger::{self, Found, Known, Ledger, Log, Marker, Verdict};
use super::{LogDir, LogDirs, State};
use crate::DamageFound;
use crate::clean_shutdown::CleanShutdown;
use crate::disk_space::DiskSpace;
use crate::erasure::DirErasure;
use crate::journal_room::JournalRoom;

/// In the broker's folder of the data directory.
const LEDGER_FILE: &str = "log-dirs";
/// In each other directory.
const MARKER_FILE: &str = "broker/log-dir";
const STORE: &str = "broker/log";

/// Learns what has become durable in a directory.
pub type FlushObserver = Arc<dyn Fn(DirectoryId, &[Flushed]) + Send + Sync>;

/// What opening the directories needs.
pub struct Opening<'a> {
    pub config: &'a BrokerConfig,
    /// For each of the stores.
    pub store: StoreConfig,
    pub shutdown: &'a CleanShutdown,
    pub flushed: FlushObserver,
    pub found: Arc<DamageFound>,
    pub fatal: Fatal,
}

impl Opening<'_> {
    /// Recovers all directories that can be read. Blocks.
    pub fn open(&self) -> Result<LogDirs, String> {
        let (config, disk) = (self.config, &*self.config.disk);
        let ledger_path = config.data_dir.join(LEDGER_FILE);
        let before = read_ledger(disk, &ledger_path)?;
        let others = config.log_dirs.iter().filter(|it| !config.is_data_dir(it));
        let found = others.map(|path| Ok((path.clone(), self.look_at(path)?)));
        let found = found.collect::<Result<Vec<_>, String>>()?;
        let verdicts = before.verdicts(&found);
        self.check_complete(&before, &found, &verdicts)?;
        let mut dirs = LogDirs {
            disk: Arc::clone(&config.disk),
            ledger_path,
            opened: vec![self.open_data_dir()?],
            unopened: Vec::new(),
            state: Mutex::default(),
        };
        let mut state = State {
            ledger: before.clone(),
            ..State::default()
        };
        state.unreported.removed = before.dirs.iter().map(|it| it.id).collect();
        for ((path, _), verdict) in found.into_iter().zip(verdicts) {
            let id = match &verdict {
                Verdict::Open(id) => Some(*id),
                Verdict::Offline(id, _) => *id,
                Verdict::Create | Verdict::Replace => None,
            };
            state.unreported.removed.retain(|it| Some(*it) != id);
            match self.open_other(&path, verdict, &mut state.ledger) {
                Ok(dir) => dirs.opened.push(dir),
                Err(reason) => {
                    tracing::error!(dir = %path.display(), reason, "a log directory is offline");
                    let known = id.and_then(|id| before.known(id));
                    let unreported = known.filter(|it| it.awaited.is_none());
                    (state.unreported.offline).extend(unreported.map(|it| (it.id, None)));
                    dirs.unopened.push((path, reason));
                }
            }
        }
        if !dirs.opened.iter().any(|it| it.takes_replicas) {
            let (path, reason) = &dirs.unopened[0];
            let path = path.display();
            return Err(format!("all log.dirs are offline; {path}: {reason}"));
        }
        self.settle(dirs, state, &before)
    }

    /// Makes the ledger and the stores agree.
    fn settle(&self, dirs: LogDirs, mut state: State, before: &Ledger) -> Result<LogDirs, String> {
        // A directory that is gone needs no report if nothing has waited for it since its last one.
        let is_reported = |id| {
            before
                .known(id)
                .is_some_and(|it| it.awaited == Some([].into()))
        };
        let removed = &mut state.unreported.removed;
        (state.ledger).forget(|id| removed.contains(&id) && is_reported(id));
        removed.retain(|id| !is_reported(*id));
        for known in removed.iter().filter_map(|id| before.known(*id)) {
            tracing::warn!(dir = %known.path.display(),
                "a log directory is given up for good; replicas that it still had count as lost");
        }
        let failed = |error: LogError| format!("cannot open the logs: {}", told(&error));
        for dir in &dirs.opened {
            take_back(dir, &mut state.ledger).map_err(failed)?;
        }
        if state.ledger != *before {
            let disk = &self.config.disk;
            let saved = ledger::encode(&state.ledger);
            match saved.and_then(|it| disk.replace(&dirs.ledger_path, &it)) {
                // A broker must be able to start on a full disk.
                Err(error) if is_want_of_room(&error) && is_routine(before, &state.ledger) => {}
                Err(error) => {
                    let path = dirs.ledger_path.display();
                    return Err(format!("cannot write {path}: {error}"));
                }
                Ok(()) => {}
            }
        }
        *dirs.state.lock() = state;
        quarantine_duplicates(&dirs).map_err(failed)?;
        Ok(dirs)
    }

    fn look_at(&self, path: &Path) -> Result<Found, String> {
        let (disk, shown) = (&*self.config.disk, path.display());
        let has = |name: &str| disk.exists(&path.join(name));
        if has("broker/identity.json").unwrap_or(false) {
            return Err(format!(
                "{shown} (log.dirs) is the data directory of a node"
            ));
        }
        let marker = match disk.read(&path.join(MARKER_FILE)) {
            Ok(bytes) => ledger::decode::<Marker>(&bytes),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Ok(Found::Unreadable(error.to_string())),
        };
        Ok(match (marker, has(STORE)) {
            (Some(marker), _) if marker.node_id != self.config.node_id => {
                let owner = marker.node_id;
                return Err(format!("{shown} (log.dirs) belongs to node {owner}"));
            }
            (Some(marker), _) => Found::Marked(marker),
            (None, Ok(true)) => Found::Unmarked,
            (None, Ok(false)) => Found::Empty,
            (None, Err(error)) => Found::Unreadable(error.to_string()),
        })
    }

    /// Refuses a list that has a directory twice, or lacks one that is intact and has replicas.
    fn check_complete(
        &self,
        ledger: &Ledger,
        found: &[(PathBuf, Found)],
        verdicts: &[Verdict],
    ) -> Result<(), String> {
        for known in &ledger.dirs {
            let (path, open) = (known.path.display(), Verdict::Open(known.id));
            let is_listed = found.iter().any(|(path, _)| *path == known.path);
            let logs = || {
                let logs = known.path.join(STORE).join("partitions");
                self.config.disk.list(&logs).map_or(0, |it| it.len())
            };
            match verdicts.iter().filter(|it| **it == open).count() {
                2.. => return Err(format!("log.dirs has {path} twice, or a copy of it")),
                0 if !is_listed && known.awaited.is_none() && logs() > 0 => {
                    return Err(format!(
                        "{path} holds replicas of this broker, but is not in log.dirs; list it and \
                         move them away, or delete its content to have them rebuilt"
                    ));
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn open_data_dir(&self) -> Result<Arc<LogDir>, String> {
        let config = self.config;
        let store_path = config.data_dir.join("log");
        let listed = config.log_dirs.iter().find(|it| config.is_data_dir(it));
        let path = listed.unwrap_or(&store_path).clone();
        // A broker that has joined a cluster has had a store.
        let must_exist = config.identity.cluster_id.is_some();
        let (id, then) = (config.identity.directory_id, Arc::clone(&self.fatal));
        let mut dir = self.open_store(id, path, store_path, must_exist, OnFailure::Stop(then))?;
        dir.takes_replicas = listed.is_some() || config.log_dirs.is_empty();
        Ok(Arc::new(dir))
    }

    /// Opens a directory, and enters it in the ledger. An error says why it is offline.
    fn open_other(
        &self,
        path: &Path,
        verdict: Verdict,
        ledger: &mut Ledger,
    ) -> Result<Arc<LogDir>, String> {
        let disk = &*self.config.disk;
        let new = || DirectoryId::from_random(env::random());
        let (id, must_exist) = match verdict {
            Verdict::Offline(_, reason) => return Err(reason),
            Verdict::Open(id) => (id, true),
            Verdict::Create => (new(), false),
            Verdict::Replace => {
                set_store_aside(disk, path).map_err(|error| error.to_string())?;
                // The missing store counts as damage, so each replica without a log is reported.
                (new(), true)
            }
        };
        let then = OnFailure::Report(Arc::clone(&self.found));
        let dir = self.open_store(id, path.to_owned(), path.join(STORE), must_exist, then)?;
        let known = ledger.known(id).cloned();
        let mut generation = known.as_ref().map_or(1, |it| it.generation + 1);
        let marker = Marker {
            node_id: self.config.node_id,
            id,
            generation,
        };
        match ledger::encode(&marker).and_then(|it| disk.replace(&path.join(MARKER_FILE), &it)) {
            Err(error) if is_want_of_room(&error) && known.is_some() => generation -= 1,
            written => written.map_err(|error| format!("cannot write {MARKER_FILE}: {error}"))?,
        }
        ledger.dirs.retain(|it| it.id != id);
        ledger.dirs.push(Known {
            id,
            path: path.to_owned(),
            generation,
            awaited: known.and_then(|it| it.awaited),
        });
        Ok(Arc::new(dir))
    }

    fn open_store(
        &self,
        id: DirectoryId,
        path: PathBuf,
        store_path: PathBuf,
        must_exist: bool,
        then: OnFailure,
    ) -> Result<LogDir, String> {
        let consequence = match then {
            OnFailure::Stop(_) => "storage failed, so this node stops",
            OnFailure::Report(_) => "storage failed",
        };
        let failure = Arc::new(Failure::new(path.clone(), then));
        let (observer, failed) = (Arc::clone(&self.flushed), Arc::clone(&failure));
        let config = StoreConfig {
            journal_id_if_new: env::random(),
            must_exist,
            closed_at: self.shutdown.journal_end(id),
            ..self.store.clone()
        };
        let store = LogStore::open(
            Arc::clone(&self.config.disk),
            &store_path,
            config,
            Arc::new(move |flushed: &[Flushed]| observer(id, flushed)),
            Arc::new(move |error| failed.set(format!("{consequence}: {}", told(&error)))),
        );
        let store = Arc::new(store.map_err(|error| {
            let path = store_path.display();
            format!("cannot open the logs in {path}: {}", told(&error))
        })?);
        let space = Arc::new(DiskSpace::new(self.config.disk_reserve_bytes));
        space.measure(&store);
        Ok(LogDir {
            id,
            path,
            store_path,
            journal_room: JournalRoom::of(Arc::clone(&store)),
            erasure: DirErasure::of(&store),
            store,
            space,
            takes_replicas: true,
            failure,
        })
    }
}

fn read_ledger(disk: &dyn Disk, path: &Path) -> Result<Ledger, String> {
    let shown = path.display();
    match disk.read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Ledger::default()),
        Err(error) => Err(format!("cannot read {shown}: {error}")),
        Ok(bytes) => ledger::decode(&bytes).ok_or_else(|| {
            format!(
                "{shown} is corrupt; empty the data directory to copy all replicas from the other \
                 brokers"
            )
        }),
    }
}

/// Whether only the generations differ.
fn is_routine(before: &Ledger, after: &Ledger) -> bool {
    let essence = |ledger: &Ledger| -> BTreeMap<_, _> {
        let dirs = ledger.dirs.iter();
        dirs.map(|it| (it.id, it.awaited.clone())).collect()
    };
    essence(before) == essence(after)
}

fn set_store_aside(disk: &dyn Disk, path: &Path) -> io::Result<()> {
    let store = path.join(STORE);
    if !disk.exists(&store)? {
        return Ok(());
    }
    let mut number = 0;
    let kept = loop {
        let kept = path.join(format!("{STORE}-outdated-{number}"));
        if !disk.exists(&kept)? {
            break kept;
        }
        number += 1;
    };
    tracing::warn!(dir = %path.display(), kept = %kept.display(),
        "a log directory is not the one that this broker last used; its logs are set aside");
    disk.rename(&store, &kept)?;
    disk.sync_dir(store.parent().unwrap_or(path))
}

/// If a directory was offline, only the logs that were waited for are still replicas.
fn take_back(dir: &LogDir, ledger: &mut Ledger) -> Result<(), LogError> {
    let known = ledger.dirs.iter_mut().find(|it| it.id == dir.id);
    let Some(awaited) = known.and_then(|it| it.awaited.take()) else {
        return Ok(());
    };
    let mut back = BTreeSet::new();
    for id in dir.store.ids() {
        if ledger.spare_copies.contains(&(Log(id), dir.id)) {
            continue;
        }
        match awaited.contains(&Log(id)) {
            true => _ = back.insert(id),
            false => drop(dir.store.set_aside(id)?),
        }
    }
    // The other notes are about replicas that were rebuilt since.
    let mut outdated = dir.store.damage();
    outdated.all = None;
    outdated.uncertain_ends.clear();
    outdated.logs.retain(|id, _| !awaited.contains(&Log(*id)));
    dir.store.forget_damage(&outdated)?;
    ledger.stop_awaiting(|id| back.contains(&id));
    for Log(id) in awaited {
        if !back.contains(&id) && !ledger.awaits(id) {
            match dir
                .store
                .quarantine(id, "missing after the directory was offline")
            {
                Ok(_) | Err(LogError::Gone { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }
    tracing::info!(dir = %dir.path.display(), replicas = back.len(),
        "a log directory is online again; its outdated logs are in its folder stray");
    Ok(())
}

/// Of two logs of a partition, nobody knows which is current. That takes a restored data directory.
fn quarantine_duplicates(dirs: &LogDirs) -> Result<(), LogError> {
    for id in dirs.ids() {
        let state = dirs.state.lock();
        let has_it = |dir: &&Arc<LogDir>| state.counts(id, dir) && dir.store.get(id).is_some();
        let homes: Vec<_> = dirs.opened.iter().filter(has_it).collect();
        drop(state);
        for dir in homes.iter().filter(|_| homes.len() > 1) {
            dir.store
                .quarantine(id, "another log directory has it too")?;
        }
    }
    Ok(())
}
