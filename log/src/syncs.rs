//! Syncs of files and directories that both the lane and the checkpoint sync.
//!
//! Linux reports a failed write-back once for each descriptor, and not at all to a descriptor that
//! is opened after the report. So one thread's sync can succeed because another thread got the
//! error. A sync counts only when all that overlap it on the same path have succeeded, too.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};

use parking_lot::{Condvar, Mutex};

use crate::error::{IoContext as _, LogError};

#[derive(Debug, Default)]
pub(crate) struct Syncs {
    state: Mutex<State>,
    ended: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// The number of syncs in progress, by path.
    running: BTreeMap<PathBuf, usize>,
    failure: Option<LogError>,
}

impl Syncs {
    /// Runs `sync` for a path. After a sync has failed, all fail.
    pub fn run(&self, path: &Path, sync: impl FnOnce() -> io::Result<()>) -> Result<(), LogError> {
        *self
            .state
            .lock()
            .running
            .entry(path.to_owned())
            .or_default() += 1;
        let result = sync().or_log("sync", path);
        let mut state = self.state.lock();
        match state.running.get_mut(path) {
            Some(count) if *count > 1 => *count -= 1,
            _ => drop(state.running.remove(path)),
        }
        if let Err(error) = &result
            && !error.is_not_found()
        {
            state.failure.get_or_insert_with(|| error.clone());
        }
        self.ended.notify_all();
        while state.failure.is_none() && state.running.contains_key(path) {
            self.ended.wait(&mut state);
        }
        state.failure.clone().map_or(result, Err)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Barrier;

    use super::*;

    #[test]
    fn a_sync_fails_if_an_overlapping_or_earlier_one_got_the_error() {
        let (syncs, path, both) = (Syncs::default(), Path::new("/a"), Barrier::new(2));
        let succeeds = || {
            both.wait();
            Ok(())
        };
        let fails_later = || {
            both.wait();
            while syncs.state.lock().running[path] > 1 {
                std::thread::yield_now();
            }
            Err(io::Error::other("write-back failed"))
        };
        std::thread::scope(|scope| {
            scope.spawn(|| syncs.run(path, fails_later).unwrap_err());
            assert!(syncs.run(path, succeeds).is_err());
        });
        assert!(syncs.run(path, || Ok(())).is_err());
    }
}
