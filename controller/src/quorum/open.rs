//! Starts Raft with its log, snapshots, network and tasks.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::SnapshotPolicy;
use ottla_log::Disk;
use ottla_log::wal::WalConfig;
use ottla_metadata::Endpoint;
use ottla_model::NodeId;
use ottla_shell::Dialer;
use ottla_shell::tasks::Task;
use tokio::task::JoinSet;

use super::Quorum;
use super::admission::Admission;
use super::elections::Elections;
use super::founding::Founding;
use super::guard::Guard;
use super::log_store::LogStore;
use super::member::Member;
use super::network::Peers;
use super::service::RaftHandler;
use super::snapshot_file::{SnapshotDir, StoredSnapshot};
use super::snapshots::SnapshotKeeper;
use super::state_machine::{SinceSnapshot, StateMachine};
use super::status::StatusFollower;
use super::types::{Raft, raft_id};
use crate::config::QuorumConfig;
use crate::dir_lock::DirLock;
use crate::error::StartError;
use crate::feed::Feed;
use crate::history::History;

/// What the consensus is made of.
pub struct QuorumParts {
    pub disk: Arc<dyn Disk>,
    pub lock: DirLock,
    /// The controller's directory.
    pub dir: PathBuf,
    pub guard: Arc<Guard>,
    pub config: QuorumConfig,
    pub dialer: Dialer,
    pub feed: Arc<Feed>,
    pub history: History,
    /// The identity of a log that is created.
    pub log_id_if_new: u64,
}

impl Quorum {
    /// Opens the log and the snapshots and begins to take part. To be called on the thread that
    /// is to run the consensus.
    ///
    /// # Errors
    /// [`StartError`] if something on disk cannot be used.
    pub async fn open(parts: QuorumParts) -> Result<Quorum, StartError> {
        let QuorumParts {
            disk,
            lock,
            dir,
            guard,
            config,
            dialer,
            feed,
            history,
            log_id_if_new,
        } = parts;
        let wal = WalConfig {
            file_bytes: config.log_file_bytes,
            notes_synced: true,
            ..WalConfig::new(log_id_if_new)
        };
        let store = LogStore::open(Arc::clone(&disk), Some(lock.clone()), &dir.join("log"), wal);
        let elections = Elections::new(guard.identity().node_id, config.timeouts);
        let store = store.map_err(StartError::Log)?.timed_by(&elections);
        check_not_lost(&guard, &store, &dir)?;
        let (snapshots, newest) = open_snapshots(disk, dir.join("snapshots"), &store)?;
        let snapshots = snapshots.holding(lock);
        let damaged = |error: std::io::Error| StartError::Damaged {
            path: dir.join("snapshots"),
            what: error.to_string(),
        };
        let since = SinceSnapshot::new(config.snapshot_entries, config.snapshot_bytes);
        let since = Arc::new(since);
        let (applied, counted) = (Arc::clone(&feed), Arc::clone(&since));
        let machine = StateMachine::open(snapshots.clone(), newest, applied, history, counted);
        let machine = machine.map_err(damaged)?;
        let peers = Peers::new(Arc::clone(&guard), endpoints(&config), dialer, &elections);
        let me = raft_id(guard.identity().node_id);
        let raft_config = Arc::new(raft_config()?);
        let raft = Raft::build(me, raft_config, peers.clone(), store.clone(), machine).await;
        let raft = raft.map_err(|error| StartError::Consensus(error.to_string()))?;
        let keeper = SnapshotKeeper {
            raft: raft.clone(),
            store: store.clone(),
            snapshots,
            since,
        };
        let (follower, status) =
            StatusFollower::new(&raft, Arc::clone(&guard), peers.clone(), feed, &elections);
        raft.run();
        let member = Member {
            bootstrap: Arc::new(config.bootstrap.clone()),
            raft,
            store,
            peers,
            guard,
            elections,
            status,
        };
        let handler = RaftHandler::new(member.clone(), follower.last_leader.clone());
        let mut tasks = JoinSet::new();
        Task::lasting("raft-status", follower.run()).start_in(&mut tasks);
        Task::lasting("raft-snapshots", keeper.run()).start_in(&mut tasks);
        Task::lasting("raft-elections", member.clone().run_elections()).start_in(&mut tasks);
        Task::lasting("raft-leader-watch", member.clone().watch_leaders()).start_in(&mut tasks);
        member.peers.keep_connected(&mut tasks);
        start_membership(&member, &config, &mut tasks);
        Ok(Quorum {
            handler,
            member,
            tasks: tasks.into(),
        })
    }
}

fn start_membership(member: &Member, config: &QuorumConfig, tasks: &mut JoinSet<()>) {
    let founding = member.clone();
    Task::finite("quorum-bootstrap", Founding { member: founding }.run()).start_in(tasks);
    let admission = Admission::new(member, config.lost_after);
    Task::lasting("quorum-membership", admission.run()).start_in(tasks);
}

/// A controller of a cluster has a log. Without it, it could vote again where it has voted, or
/// found the cluster anew.
fn check_not_lost(guard: &Guard, store: &LogStore, dir: &Path) -> Result<(), StartError> {
    match guard.identity().cluster_id() {
        Some(cluster) if store.is_empty() => Err(StartError::Damaged {
            path: dir.join("log"),
            what: format!("it is empty, although this controller belongs to cluster {cluster}"),
        }),
        _ => Ok(()),
    }
}

/// The newest whole snapshot, unless the log does not reach back to it.
pub(super) fn open_snapshots(
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    store: &LogStore,
) -> Result<(SnapshotDir, Option<StoredSnapshot>), StartError> {
    let io = |source| StartError::Io {
        action: "read the snapshots in",
        path: dir.clone(),
        source,
    };
    let snapshots = SnapshotDir::open(disk, dir.clone()).map_err(io)?;
    let (newest, damaged) = snapshots.load().map_err(io)?;
    let reached = newest.as_ref().and_then(|newest| newest.meta.last_log_id);
    if store.purged() > reached {
        return Err(StartError::Damaged {
            path: dir,
            what: format!(
                "{damaged} snapshots are corrupt, and the log does not reach back to an intact one"
            ),
        });
    }
    Ok((snapshots, newest))
}

fn endpoints(config: &QuorumConfig) -> BTreeMap<NodeId, Endpoint> {
    let voters = config.voters.iter();
    voters
        .map(|voter| (voter.node_id, voter.internal_endpoint.clone()))
        .collect()
}

fn raft_config() -> Result<openraft::Config, StartError> {
    let raft = openraft::Config {
        cluster_name: "ottla".to_owned(),
        // The election timer sends heartbeats and starts elections. So these three only bound
        // openraft's calls and its lease, and must be longer than any timeout of ours.
        enable_tick: false,
        enable_elect: false,
        heartbeat_interval: 60_000,
        election_timeout_min: 120_000,
        election_timeout_max: 180_000,
        // A node that lost the end of its log, which can look like a crash, receives the entries
        // again. Without this option, its leader would request the lost entries forever.
        allow_log_reversion: Some(true),
        // A leader that comes back asks for votes again: others may lead by now.
        enable_leader_restore: Some(false),
        // Snapshots and purging are decided in `snapshots`, by bytes too, and keep what the
        // snapshot before the newest needs.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        purge_batch_size: 1,
        replication_lag_threshold: u64::MAX,
        max_payload_entries: 64,
        ..openraft::Config::default()
    };
    raft.validate()
        .map_err(|error| StartError::Config(error.to_string()))
}
