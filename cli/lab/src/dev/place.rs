//! The directory of a cluster on this machine: its lock, and the removal of directories that killed
//! clusters left behind.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use ottla_node::directory;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use rustix::process::geteuid;

use super::certificates::CERTIFICATES;
use super::manifest::{Manifest, ManifestNode};
use crate::error::usage;

/// The prefix of the names of temporary directories.
const TEMPORARY_PREFIX: &str = "ottla-dev-";

/// Where a cluster keeps its files.
#[derive(Debug, Clone)]
pub enum Place {
    /// In a temporary directory, which is removed when the cluster ends.
    Temporary,
    Directory(PathBuf),
}

/// Opens the directory of a cluster and creates it if it does not exist. A temporary one is removed
/// when the second value is dropped.
pub fn open_place(place: &Place) -> anyhow::Result<(PathBuf, Option<tempfile::TempDir>)> {
    match place {
        Place::Temporary => {
            let temporary = tempfile::Builder::new()
                .prefix(TEMPORARY_PREFIX)
                .tempdir()
                .context(
                    "cannot create a temporary directory; choose a directory with --data-dir",
                )?;
            Ok((temporary.path().to_owned(), Some(temporary)))
        }
        Place::Directory(directory) => {
            refuse_other(directory)?;
            let made = fs::create_dir_all(directory).and_then(|()| fs::canonicalize(directory));
            let directory = made.with_context(|| {
                let directory = directory.display();
                format!("cannot create {directory}; choose another --data-dir")
            })?;
            Ok((directory, None))
        }
    }
}

/// Refuses a directory that has other files than a cluster's, such as the data directory of a
/// server.
fn refuse_other(directory: &Path) -> anyhow::Result<()> {
    // Creating the directory reports what is wrong with the path.
    let Ok(entries) = fs::read_dir(directory) else {
        return Ok(());
    };
    if Manifest::path(directory).exists() {
        return Ok(());
    }
    let names = entries.flatten().map(|entry| entry.file_name());
    let names = names.map(|name| name.to_string_lossy().into_owned());
    let mut others: Vec<String> = names.filter(|name| !is_left_by_a_start(name)).collect();
    others.sort_unstable();
    let found = match others.as_slice() {
        [] => return Ok(()),
        [only] => only.clone(),
        [one, two] => format!("{one} and {two}"),
        [one, two, more @ ..] => format!("{one}, {two} and {} more", more.len()),
    };
    let is_a_servers = others
        .iter()
        .any(|name| name == "broker" || name == "controller");
    let way_out = match is_a_servers {
        true => "choose another --data-dir, or run the node that it belongs to with `ottla server`",
        false => "choose a --data-dir that is empty or does not exist yet",
    };
    Err(usage(format_args!(
        "{} holds {found} and no cluster of `ottla dev`; {way_out}",
        directory.display()
    )))
}

/// Whether a start that failed may have left a file of this name. `lost+found` is in the root of a
/// file system.
fn is_left_by_a_start(name: &str) -> bool {
    let is_a_nodes = |id: &str| id.parse::<u16>().is_ok();
    matches!(
        name,
        "lock" | "cluster.json.new" | "lost+found" | CERTIFICATES
    ) || name.strip_prefix("node-").is_some_and(is_a_nodes)
}

/// Keeps others from starting the same cluster, until the file is closed.
pub fn lock(directory: &Path) -> anyhow::Result<File> {
    try_lock(directory)?.with_context(|| {
        format!(
            "the cluster in {} is already running; stop that one, or choose another --data-dir",
            directory.display()
        )
    })
}

/// Locks a directory for this process, until the file is closed; `None` if another one has it.
pub fn try_lock(directory: &Path) -> anyhow::Result<Option<File>> {
    let path = directory.join("lock");
    let mut open = File::options();
    // It has the process id of its holder, so it is truncated only once it is locked.
    let open = open.create(true).truncate(false).write(true).open(&path);
    let file = open.with_context(|| {
        let path = path.display();
        format!("cannot open {path}; choose a --data-dir that this user can write")
    })?;
    match flock(&file, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::WOULDBLOCK) => return Ok(None),
        taken => taken.with_context(|| format!("cannot lock {}", path.display()))?,
    }
    directory::note_holder(&file).with_context(|| format!("cannot write {}", path.display()))?;
    Ok(Some(file))
}

/// Removes the directories below `within` of this user's temporary clusters that were killed. One
/// that a process holds, or that was started again with `--data-dir`, stays.
pub fn remove_abandoned(within: &Path) {
    let entries = fs::read_dir(within).into_iter().flatten().flatten();
    let named = entries.filter(|entry| {
        let name = entry.file_name();
        name.to_string_lossy().starts_with(TEMPORARY_PREFIX)
    });
    for directory in named.map(|entry| entry.path()) {
        let Some((manifest, _lock)) = abandoned(&directory) else {
            continue;
        };
        // The description is removed last, so that an interrupted removal continues at the next
        // start.
        let homes = manifest
            .nodes
            .iter()
            .filter_map(|node| node.config.parent());
        let removed = homes
            .filter(|home| home.starts_with(&directory))
            .try_for_each(fs::remove_dir_all)
            .and_then(|()| fs::remove_dir_all(&directory));
        let directory = directory.display();
        match removed {
            Ok(()) => tracing::info!(%directory, "removed the data of a cluster that was killed"),
            Err(error) => tracing::warn!(
                %directory, %error, "cannot remove the data of a cluster that was killed"
            ),
        }
    }
}

/// A temporary cluster of this user that no process runs, and its lock.
fn abandoned(directory: &Path) -> Option<(Manifest, File)> {
    let found = fs::symlink_metadata(directory).ok()?;
    if !found.is_dir() || found.uid() != geteuid().as_raw() {
        return None;
    }
    // The description is written under the lock. If it exists and the lock is free, the cluster
    // ended.
    let manifest = Manifest::load(directory).ok()??;
    if !manifest.ephemeral {
        return None;
    }
    let lock = lock(directory).ok()?;
    let is_held = |node: &ManifestNode| directory::is_held(&node.data_dir);
    (!manifest.nodes.iter().any(is_held)).then_some((manifest, lock))
}

#[cfg(test)]
mod tests {
    use ottla_views::text::error_line;

    use super::*;
    use crate::dev::shape::{Shape, describe};
    use crate::error::is_usage;

    #[test]
    fn what_belongs_to_something_else_is_refused_before_anything_is_made_there() {
        let directory = tempfile::tempdir().unwrap();
        let place = Place::Directory(directory.path().to_owned());
        // What a start leaves that came to nothing.
        fs::write(directory.path().join("lock"), "").unwrap();
        fs::create_dir(directory.path().join("node-1")).unwrap();
        assert!(open_place(&place).is_ok());
        fs::create_dir(directory.path().join("broker")).unwrap();
        fs::create_dir(directory.path().join("controller")).unwrap();
        let refused = open_place(&place).unwrap_err();
        assert!(is_usage(&refused), "{refused:#}");
        let refused = refused.to_string();
        assert!(refused.contains("broker and controller"), "{refused}");
        assert!(refused.contains("ottla server"), "{refused}");
        assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 4);
        // Beside a cluster there may be anything.
        fs::write(directory.path().join("cluster.json"), "").unwrap();
        assert!(open_place(&place).is_ok());
    }

    #[test]
    fn a_cluster_that_runs_is_told_without_the_words_of_the_system() {
        let directory = tempfile::tempdir().unwrap();
        let _first = lock(directory.path()).unwrap();
        let refused = error_line(lock(directory.path()).unwrap_err().as_ref());
        assert!(refused.contains("is already running"), "{refused}");
        assert!(!refused.contains("os error"), "{refused}");
    }

    #[test]
    fn a_cluster_is_started_once() {
        let directory = tempfile::tempdir().unwrap();
        let held = lock(directory.path()).unwrap();
        assert!(
            lock(directory.path())
                .unwrap_err()
                .to_string()
                .contains("already running")
        );
        drop(held);
        assert!(lock(directory.path()).is_ok());
    }

    #[test]
    fn only_a_killed_temporary_cluster_is_removed() {
        let temporary = tempfile::tempdir().unwrap();
        let cluster = |name: &str, ephemeral| {
            let directory = temporary.path().join(name);
            let mut manifest = describe(Shape::Combined { nodes: 1 }, &[(1, 2)], &directory);
            manifest.ephemeral = ephemeral;
            fs::create_dir_all(&manifest.nodes[0].data_dir).unwrap();
            manifest.store(&directory).unwrap();
            directory
        };
        let killed = cluster("ottla-dev-1", true);
        let kept = cluster("ottla-dev-2", false);
        let running = cluster("ottla-dev-3", true);
        let node_runs = cluster("ottla-dev-4", true);
        let other = cluster("mine", true);
        let _lock = lock(&running).unwrap();
        let _node = directory::DirectoryLock::take(&node_runs.join("node-1/data")).unwrap();
        remove_abandoned(temporary.path());
        assert!(!killed.exists());
        for directory in [kept, running, node_runs, other] {
            assert!(
                directory.join("node-1/data").is_dir(),
                "{}",
                directory.display()
            );
        }
    }
}
