//! Decides when to take a snapshot and what to purge from the log. A snapshot is taken after a
//! number of entries or bytes. Entries covered by the *previous* snapshot are purged, so that the
//! state can be rebuilt from either snapshot and the log.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;

use super::log_store::LogStore;
use super::snapshot_file::SnapshotDir;
use super::state_machine::SinceSnapshot;
use super::types::{LogId, Raft};

/// Keeps the log short.
pub struct SnapshotKeeper {
    pub raft: Raft,
    pub store: LogStore,
    pub snapshots: SnapshotDir,
    pub since: Arc<SinceSnapshot>,
}

impl SnapshotKeeper {
    /// Runs until it is aborted. If Raft fails, `StatusFollower` stops the node with the cause,
    /// which the end of this task would hide.
    pub async fn run(self) {
        self.run_while_raft_runs().await;
        std::future::pending().await
    }

    async fn run_while_raft_runs(&self) {
        let mut metrics = self.raft.data_metrics();
        let mut purged_for = None;
        loop {
            tokio::select! {
                () = self.since.due.notified() => {
                    if self.raft.trigger().snapshot().await.is_err() {
                        return;
                    }
                }
                changed = metrics.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let newest = metrics.borrow_watched().snapshot;
                    if newest != purged_for && self.purge(newest).await {
                        purged_for = newest;
                    }
                }
            }
        }
    }

    /// Purges the entries that the previous snapshot covers. Returns whether nothing is left to do.
    async fn purge(&self, newest: Option<LogId>) -> bool {
        let kept = match self.snapshots.oldest_kept_index() {
            Ok(kept) => kept,
            Err(error) => {
                tracing::warn!(%error, "cannot list the snapshots");
                return false;
            }
        };
        let Some(index) = kept.filter(|index| newest.is_some_and(|newest| *index < newest.index))
        else {
            return true;
        };
        let is_new = self.store.purged().is_none_or(|log| log.index < index);
        !is_new || self.raft.trigger().purge_log(index).await.is_ok()
    }
}
