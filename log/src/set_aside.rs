//! The folders in `quarantine` and `stray`. A folder is named after its log, with a number. One
//! with the file `lost` records offsets whose records no replica has any more. That text file has a
//! line `FROM TO` for each range, or `FROM` if its end is unknown, then an empty line and the
//! reason.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use ottla_model::{Offset, TopicIdPartition};

use crate::disk::{Disk, create_dir_durably};
use crate::error::{IoContext as _, LogError};
use crate::shared::Shared;

const LOSS_FILE: &str = "lost";

/// A folder that was set aside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SetAside {
    pub path: PathBuf,
    /// `None` for a whole store, journal files, or a folder that is not Ottla's.
    pub id: Option<TopicIdPartition>,
    pub loss: Option<Loss>,
}

/// Records that a partition has lost.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Loss {
    /// The first offset of each range, and the offset after it if that is known.
    pub offsets: Vec<(Offset, Option<Offset>)>,
    pub why: String,
}

impl Loss {
    /// The loss that a folder records.
    pub fn read(disk: &dyn Disk, folder: &Path) -> Option<Loss> {
        let text = disk.read(&folder.join(LOSS_FILE)).ok()?;
        let text = String::from_utf8_lossy(&text);
        let (ranges, why) = text.split_once("\n\n").unwrap_or((&text, ""));
        let range = |line: &str| {
            let mut offsets = line.split(' ').map_while(|it| it.parse().ok().map(Offset));
            Some((offsets.next()?, offsets.next()))
        };
        Some(Loss {
            offsets: ranges.lines().filter_map(range).collect(),
            why: why.trim_end().to_owned(),
        })
    }

    pub(crate) fn write(&self, disk: &dyn Disk, folder: &Path) -> Result<(), LogError> {
        let mut text = String::new();
        for (from, to) in &self.offsets {
            let to = to.map(|to| format!(" {to}")).unwrap_or_default();
            let _ = writeln!(text, "{from}{to}");
        }
        let _ = writeln!(text, "\n{}", self.why);
        let path = folder.join(LOSS_FILE);
        disk.replace(&path, text.as_bytes()).or_log("write", &path)
    }
}

/// An unused path in `dir` that begins with `name`.
pub(crate) fn free_name(shared: &Shared, dir: &Path, name: &str) -> Result<PathBuf, LogError> {
    let mut number = 0u64;
    loop {
        let path = dir.join(format!("{name}.{number}"));
        if !shared.disk.exists(&path).or_log("check for", &path)? {
            return Ok(path);
        }
        number += 1;
    }
}

/// A new folder in the quarantine.
pub(crate) fn create(shared: &Shared, name: &str) -> Result<PathBuf, LogError> {
    let folder = free_name(shared, &shared.dirs.quarantine, name)?;
    create_dir_durably(&*shared.disk, &folder)?;
    Ok(folder)
}

/// Records a loss durably, and returns its folder. A repair that is repeated finds its folder
/// again.
pub(crate) fn note_loss(
    shared: &Shared,
    id: TopicIdPartition,
    loss: &Loss,
) -> Result<PathBuf, LogError> {
    let is_same = |folder: &SetAside| {
        let offsets = folder.loss.as_ref().map(|known| &known.offsets);
        folder.id == Some(id) && offsets == Some(&loss.offsets)
    };
    if let Some(known) = list(shared)?.into_iter().find(is_same) {
        return Ok(known.path);
    }
    let folder = create(shared, &id.to_string())?;
    loss.write(&*shared.disk, &folder)?;
    Ok(folder)
}

pub(crate) fn list(shared: &Shared) -> Result<Vec<SetAside>, LogError> {
    let mut folders = Vec::new();
    for dir in [&shared.dirs.quarantine, &shared.dirs.stray] {
        let entries = match shared.disk.list(dir).or_log("list", dir) {
            Err(error) if error.is_not_found() => continue,
            listed => listed?,
        };
        for entry in entries {
            let path = dir.join(&entry.name);
            let name = entry.name.to_string_lossy();
            folders.push(SetAside {
                id: name.rsplit_once('.').and_then(|(id, _)| id.parse().ok()),
                loss: Loss::read(&*shared.disk, &path),
                path,
            });
        }
    }
    Ok(folders)
}

pub(crate) fn remove(shared: &Shared, folder: &Path) -> Result<(), LogError> {
    shared.discard(folder)?;
    shared.remove_discarded();
    shared.removals.note();
    shared.retained.released.set();
    Ok(())
}
