//! Notes of damaged logs that were set aside. A note stays on disk until the controller knows of
//! the damage. Without it, a crash after the log was set aside would leave an empty log that still
//! counts as an in-sync replica.
//!
//! The directory `damaged` has one file for each log, named after it, or the file `all` for the
//! whole store. The file contains the reason, but its name alone counts. The file `ends` has a
//! line for each log that may have lost its last records with a part of the journal: the log's name
//! and its end.

use std::collections::BTreeMap;
use std::io::IoSlice;
use std::path::Path;

use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;

use crate::disk::{Disk, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::shared::Shared;

const ALL: &str = "all";
const ENDS: &str = "ends";
/// The maximum length of a stored reason, in bytes.
const REASON_BYTES_MAX: usize = 4096;

/// The losses of a store: logs that are empty now although they had records.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Damage {
    /// Why every log of the store counts as lost, if they do.
    pub all: Option<String>,
    /// The lost logs, each with the reason.
    pub logs: BTreeMap<TopicIdPartition, String>,
    /// The logs that are in use, but may have had records from these offsets on.
    pub uncertain_ends: BTreeMap<TopicIdPartition, Offset>,
}

impl Damage {
    pub fn is_empty(&self) -> bool {
        self.all.is_none() && self.logs.is_empty() && self.uncertain_ends.is_empty()
    }

    /// Whether this log's records are lost.
    pub fn concerns(&self, id: TopicIdPartition) -> bool {
        self.all.is_some() || self.logs.contains_key(&id)
    }
}

/// The notes of one store. Each change is durable when the call returns.
#[derive(Debug, Default)]
pub(crate) struct DamageNotes {
    noted: Mutex<Damage>,
}

impl DamageNotes {
    /// Reads the notes of earlier runs. Other files are ignored.
    pub fn load(&self, shared: &Shared) -> Result<(), LogError> {
        let dir = &shared.dirs.damaged;
        let mut noted = self.noted.lock();
        for entry in shared.disk.list(dir).or_log("list", dir)? {
            let name = entry.name.to_string_lossy();
            let why = reason(&*shared.disk, &dir.join(&entry.name));
            if name == ALL {
                noted.all = Some(why);
            } else if name == ENDS {
                let text = shared.disk.read(&dir.join(ENDS)).unwrap_or_default();
                let end = |line: &str| {
                    let (id, end) = line.split_once(' ')?;
                    Some((id.parse().ok()?, Offset(end.parse().ok()?)))
                };
                let text = String::from_utf8_lossy(&text);
                noted.uncertain_ends = text.lines().filter_map(end).collect();
            } else if let Ok(id) = name.parse() {
                noted.logs.insert(id, why);
            }
        }
        Ok(())
    }

    pub fn current(&self) -> Damage {
        self.noted.lock().clone()
    }

    pub fn concerns(&self, id: TopicIdPartition) -> bool {
        self.noted.lock().concerns(id)
    }

    pub fn note(&self, shared: &Shared, id: TopicIdPartition, why: &str) -> Result<(), LogError> {
        let mut noted = self.noted.lock();
        write(shared, &id.to_string(), why)?;
        noted.logs.insert(id, why.to_owned());
        Ok(())
    }

    pub fn note_all(&self, shared: &Shared, why: &str) -> Result<(), LogError> {
        let mut noted = self.noted.lock();
        write(shared, ALL, why)?;
        noted.all = Some(why.to_owned());
        Ok(())
    }

    pub fn note_uncertain_ends(
        &self,
        shared: &Shared,
        ends: BTreeMap<TopicIdPartition, Offset>,
    ) -> Result<(), LogError> {
        let mut noted = self.noted.lock();
        noted.uncertain_ends.extend(ends);
        let lines = noted.uncertain_ends.iter();
        let text: String = lines.map(|(id, end)| format!("{id} {end}\n")).collect();
        let path = shared.dirs.damaged.join(ENDS);
        (shared.disk.replace(&path, text.as_bytes())).or_log("write", &path)
    }

    /// Removes the notes in `told`. Notes written since then stay.
    pub fn forget(&self, shared: &Shared, told: &Damage) -> Result<(), LogError> {
        let mut noted = self.noted.lock();
        if told.all.is_some() && noted.all.is_some() {
            remove(shared, ALL)?;
        }
        for id in told.logs.keys().filter(|id| noted.logs.contains_key(id)) {
            remove(shared, &id.to_string())?;
        }
        if !told.uncertain_ends.is_empty() {
            remove(shared, ENDS)?;
            noted.uncertain_ends.clear();
        }
        // Synced, because a note that a crash restored would take the refilled replica out of the
        // ISR again, perhaps the last one in it.
        let dir = &shared.dirs.damaged;
        shared.disk.sync_dir(dir).or_log("sync", dir)?;
        if told.all.is_some() {
            noted.all = None;
        }
        noted.logs.retain(|id, _| !told.logs.contains_key(id));
        Ok(())
    }
}

fn write(shared: &Shared, name: &str, why: &str) -> Result<(), LogError> {
    let dir = &shared.dirs.damaged;
    let path = dir.join(name);
    let mut why = why.as_bytes();
    why = &why[..why.len().min(REASON_BYTES_MAX)];
    let file = shared
        .disk
        .open(&path, OpenMode::CreateEmpty)
        .or_log("create", &path)?;
    file.write_at(&[IoSlice::new(why)], 0)
        .or_log("write", &path)?;
    file.sync_data().or_log("sync", &path)?;
    shared.disk.sync_dir(dir).or_log("sync", dir)
}

fn remove(shared: &Shared, name: &str) -> Result<(), LogError> {
    let path = shared.dirs.damaged.join(name);
    match shared.disk.unlink(&path).or_log("remove", &path) {
        Err(error) if !error.is_not_found() => Err(error),
        _ => Ok(()),
    }
}

/// The reason in a note, for people. A note that cannot be read still counts.
fn reason(disk: &dyn Disk, path: &Path) -> String {
    let mut bytes = vec![0; REASON_BYTES_MAX];
    let read = disk
        .open(path, OpenMode::Existing)
        .and_then(|file| file.read_at(&mut bytes, 0))
        .unwrap_or(0);
    String::from_utf8_lossy(&bytes[..read]).into_owned()
}
