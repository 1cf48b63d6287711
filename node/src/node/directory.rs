//! The lock of a data directory, which one process at a time can use.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use ottla_shell::remedy;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;

use super::refusal::Refusal;
use crate::config::NodeConfig;

const LOCK_FILE: &str = "lock";

/// The exclusive use of a data directory. The kernel releases it when the process ends.
#[derive(Debug)]
pub struct DirectoryLock {
    _file: File,
}

/// Creates a data directory if it does not exist. What passwords are checked with is for nobody
/// else to read.
pub fn make_private(dir: &Path) -> io::Result<()> {
    let mut create = std::fs::DirBuilder::new();
    create.recursive(true).mode(0o700).create(dir)
}

/// The broker's `log.dirs`. If one is the data directory under another name, it gets that one's.
pub(super) fn log_dirs(config: &NodeConfig) -> Vec<PathBuf> {
    let real = |path: &Path| std::fs::canonicalize(path).ok();
    let name = |dir: &PathBuf| match real(dir).is_some() && real(dir) == real(&config.data_dir) {
        true => config.data_dir.clone(),
        false => dir.clone(),
    };
    let dirs = config.log.dirs.iter().filter(|_| config.roles.broker);
    dirs.map(name).collect()
}

impl DirectoryLock {
    /// Locks the data directory and the log directories. One of those that cannot be used is left
    /// to the broker, which takes it offline.
    pub(super) fn take_all(config: &NodeConfig) -> Result<Vec<DirectoryLock>, Refusal> {
        let mut locks = vec![DirectoryLock::take(&config.data_dir)?];
        for dir in log_dirs(config).iter().filter(|it| **it != config.data_dir) {
            if is_held(dir) {
                return Err(Refusal::passing(format!(
                    "{} (log.dirs) is in use by another node, or is listed under two names",
                    dir.display()
                )));
            }
            locks.extend(DirectoryLock::take(dir));
        }
        Ok(locks)
    }

    /// Creates the directory if it does not exist, and locks it.
    pub fn take(dir: &Path) -> Result<DirectoryLock, Refusal> {
        let shown = dir.display();
        let unusable = |error: std::io::Error| {
            let remedy =
                remedy(error.kind()).unwrap_or("give the node a directory that it can use");
            let (user, group) = (
                rustix::process::geteuid().as_raw(),
                rustix::process::getegid().as_raw(),
            );
            Refusal::lasting(format!(
                "cannot use the data directory {shown} (node.data_dir): {error}; {remedy} (the \
                 node runs as {user}:{group})"
            ))
        };
        make_private(dir).map_err(unusable)?;
        let mut file = File::options()
            .create(true)
            .truncate(false)
            .read(true)
            .write(true)
            .open(dir.join(LOCK_FILE))
            .map_err(unusable)?;
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_err() {
            let mut holder = String::new();
            let pid = match file.read_to_string(&mut holder) {
                Ok(_) if !holder.trim().is_empty() => format!(" (process {})", holder.trim()),
                _ => String::new(),
            };
            return Err(Refusal::passing(format!(
                "the data directory {shown} (node.data_dir) is in use by another node{pid}; stop \
                 that node, or give this one a directory of its own"
            )));
        }
        note_holder(&file).map_err(unusable)?;
        Ok(DirectoryLock { _file: file })
    }
}

/// Writes this process's id into a lock file that it holds. On a full disk the file may stay empty:
/// the node must start there, so that data can be deleted.
pub fn note_holder(file: &File) -> io::Result<()> {
    // Without this, the id of an earlier holder would stay if the write fails.
    file.set_len(0)?;
    match file.write_all_at(format!("{}\n", std::process::id()).as_bytes(), 0) {
        Err(error) if is_disk_full(&error) => Ok(()),
        written => written,
    }
}

pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

/// Whether a process uses a data directory.
pub fn is_held(dir: &Path) -> bool {
    File::open(dir.join(LOCK_FILE)).is_ok_and(|file| is_locked(&file))
}

/// The process that uses a data directory, whoever started it; `None` if no process does.
pub fn holder(dir: &Path) -> Option<u32> {
    let mut file = File::open(dir.join(LOCK_FILE)).ok()?;
    if !is_locked(&file) {
        return None;
    }
    let mut holder = String::new();
    file.read_to_string(&mut holder).ok()?;
    holder.trim().parse().ok()
}

fn is_locked(file: &File) -> bool {
    matches!(
        flock(file, FlockOperation::NonBlockingLockShared),
        Err(Errno::WOULDBLOCK)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_process_that_uses_a_directory_is_found_by_its_lock_alone() {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(holder(dir.path()), None);
        let lock = DirectoryLock::take(dir.path()).unwrap();
        assert_eq!(holder(dir.path()), Some(std::process::id()));
        drop(lock);
        assert_eq!(
            holder(dir.path()),
            None,
            "the number stays, the lock does not"
        );
    }

    #[test]
    fn a_directory_is_taken_once() {
        let dir = tempfile::tempdir().unwrap();
        let first = DirectoryLock::take(dir.path()).unwrap();
        let refused = DirectoryLock::take(dir.path()).unwrap_err().reason;
        assert!(
            refused.contains("in use") && refused.contains("data_dir"),
            "{refused}"
        );
        drop(first);
        assert!(DirectoryLock::take(dir.path()).is_ok());
    }
}
