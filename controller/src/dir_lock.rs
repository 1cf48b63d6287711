//! Keeps two processes out of one directory.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{FlockOperation, flock};
use tokio::time::{Instant, sleep};

use crate::error::StartError;

/// How long a node waits for the lock of a process that ends: the kernel releases it with the last
/// thread, which may be after the node has stopped.
const PATIENCE: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_millis(20);

/// A locked directory. The lock is released once all users that may still write have dropped it.
#[derive(Debug, Clone)]
pub struct DirLock {
    _file: Option<Arc<File>>,
}

impl DirLock {
    /// For a disk that no other process can reach.
    pub fn needless() -> DirLock {
        DirLock { _file: None }
    }

    /// Takes a directory, and waits for a process that is about to let go of it.
    ///
    /// # Errors
    /// [`StartError::InUse`] if another process keeps it.
    pub async fn wait(dir: &Path) -> Result<DirLock, StartError> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            match DirLock::take(dir) {
                Err(StartError::InUse { .. }) if Instant::now() < deadline => sleep(PAUSE).await,
                taken => return taken,
            }
        }
    }

    /// Takes a directory.
    ///
    /// # Errors
    /// [`StartError::InUse`] if it is taken already.
    pub fn take(dir: &Path) -> Result<DirLock, StartError> {
        let path = dir.join("lock");
        let file = File::create(&path).map_err(|source| StartError::Io {
            action: "open",
            path: path.clone(),
            source,
        })?;
        match flock(&file, FlockOperation::NonBlockingLockExclusive) {
            Ok(()) => Ok(DirLock {
                _file: Some(Arc::new(file)),
            }),
            Err(rustix::io::Errno::WOULDBLOCK) => Err(StartError::InUse {
                path: dir.to_owned(),
            }),
            Err(error) => Err(StartError::Io {
                action: "lock",
                path,
                source: error.into(),
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_node_waits_for_the_process_before_it_to_let_go() {
        let dir = tempfile::tempdir().unwrap();
        let ending = DirLock::take(dir.path()).unwrap();
        let mut next = Box::pin(DirLock::wait(dir.path()));
        assert!((&mut next).now_or_never().is_none());
        drop(ending);
        assert!(next.await.is_ok());
    }

    #[tokio::test]
    async fn a_directory_that_stays_in_use_is_refused() {
        let dir = tempfile::tempdir().unwrap();
        let _lock = DirLock::take(dir.path()).unwrap();
        let refused = DirLock::wait(dir.path()).await;
        assert!(matches!(refused, Err(StartError::InUse { .. })));
    }
}
