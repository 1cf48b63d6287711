//! The mark of a clean shutdown. Its first line is the broker epoch of that run. Each further line
//! has the id of a log directory and the position at which its journal ended, so that a directory
//! that returns from a snapshot does not pass as clean.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::Path;

use ottla_log::{Disk, WalPosition};
use ottla_model::{BrokerEpoch, DirectoryId};

use crate::dirs::LogDirs;

const FILE: &str = "clean-shutdown";

#[derive(Debug, Default)]
pub struct CleanShutdown {
    epoch: Option<BrokerEpoch>,
    journal_ends: BTreeMap<String, WalPosition>,
}

impl CleanShutdown {
    /// The mark in the broker's folder of the data directory; an empty one after a crash.
    pub fn read(disk: &dyn Disk, dir: &Path) -> CleanShutdown {
        let text = disk.read(&dir.join(FILE)).unwrap_or_default();
        let text = String::from_utf8_lossy(&text);
        let mut lines = text.lines();
        let journal_end = |line: &str| {
            let (id, position) = line.split_once(' ')?;
            Some((id.to_owned(), WalPosition(position.parse().ok()?)))
        };
        CleanShutdown {
            epoch: lines.next().and_then(|line| line.parse().ok()),
            journal_ends: lines.filter_map(journal_end).collect(),
        }
    }

    /// Marks the shutdown of the run with this epoch. The stores must be closed.
    pub fn write(
        disk: &dyn Disk,
        dir: &Path,
        epoch: BrokerEpoch,
        dirs: &LogDirs,
    ) -> io::Result<()> {
        let mut text = format!("{epoch}\n");
        for dir in dirs.online() {
            let _ = writeln!(text, "{} {}", dir.id, dir.store.journal_end().0);
        }
        disk.replace(&dir.join(FILE), text.as_bytes())
    }

    pub fn journal_end(&self, dir: DirectoryId) -> Option<WalPosition> {
        self.journal_ends.get(&dir.to_string()).copied()
    }

    /// The epoch of the last run, if all logs are as it has left them. Removes the mark, because
    /// this run may not end cleanly.
    pub fn take(self, disk: &dyn Disk, dir: &Path, dirs: &LogDirs) -> Option<BrokerEpoch> {
        disk.unlink(&dir.join(FILE)).ok()?;
        disk.sync_dir(dir).ok()?;
        let mut stores = dirs.opened().iter().map(|dir| &dir.store);
        (self.epoch).filter(|_| stores.all(|store| store.is_as_closed()))
    }
}
