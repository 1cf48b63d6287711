//! A disk that counts as full, for a drill. Nothing is written to it: a file beside the drill's
//! journal names the drill's process, and the node looks for that file. Once the process has ended,
//! the disk has space again, however the drill ended.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_node::directory::holder;
use tokio::time::sleep;

use crate::dev::drills_home;

/// How often a node looks whether its disk counts as full.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

fn mark(cluster: &Path, node: i32) -> PathBuf {
    drills_home(cluster).join(format!("full-disk-{node}"))
}

/// Has a node's disk count as full while this process runs a drill.
pub fn fill(cluster: &Path, node: i32) -> io::Result<()> {
    fs::write(mark(cluster, node), std::process::id().to_string())
}

/// Gives a node its space back.
pub fn empty(cluster: &Path, node: i32) -> io::Result<()> {
    match fs::remove_file(mark(cluster, node)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

/// Whether a drill that runs now has the node's disk count as full.
fn is_full(cluster: &Path, node: i32) -> bool {
    let by = fs::read_to_string(mark(cluster, node)).ok();
    let by: Option<u32> = by.and_then(|text| text.parse().ok());
    by.is_some() && holder(&drills_home(cluster)) == by
}

/// Keeps telling a node whether its disk counts as full, for as long as it runs.
pub async fn follow_full_disk(cluster: PathBuf, node: i32, tell: impl Fn(bool)) {
    loop {
        tell(is_full(&cluster, node));
        sleep(LOOK_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dev::try_lock;

    #[test]
    fn a_disk_is_full_only_while_its_drill_runs() {
        let cluster = tempfile::tempdir().unwrap();
        let home = drills_home(cluster.path());
        fs::create_dir(&home).unwrap();
        let lock = try_lock(&home).unwrap();
        fill(cluster.path(), 1).unwrap();
        assert!(is_full(cluster.path(), 1) && !is_full(cluster.path(), 2));
        empty(cluster.path(), 1).unwrap();
        assert!(!is_full(cluster.path(), 1));
        empty(cluster.path(), 1).unwrap();
        fill(cluster.path(), 1).unwrap();
        drop(lock);
        assert!(!is_full(cluster.path(), 1), "the drill has ended");
    }
}
