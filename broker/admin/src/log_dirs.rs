//! Describes the log directories of this broker, moves replicas between them, and erases removed
//! records from them.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::decisions::catch_up;
use ottla_broker_replicas::erasure::Scope;
use ottla_broker_service::audit::audit;
use ottla_broker_service::lookup::{PartitionRef, find, shown};
use ottla_model::error::ApiError;
use ottla_model::{DirectoryId, ErrorCode, TopicIdPartition};
use ottla_shell::env;

use super::Broker;

/// A log directory.
#[derive(Debug, Clone, Default)]
pub struct DirStatus {
    pub path: PathBuf,
    /// Why it is offline, if it is.
    pub error: Option<String>,
    pub free_bytes: u64,
    pub total_bytes: u64,
    /// Whether it gets no new replicas.
    pub is_cordoned: bool,
}

/// The directories that hold replicas or may get some.
pub fn describe(broker: &Broker) -> Vec<DirStatus> {
    let dirs = broker.manager.dirs();
    let online = dirs.in_use().map(|dir| DirStatus {
        path: dir.path.clone(),
        error: None,
        free_bytes: dir.space.free_bytes(),
        total_bytes: dirs.total_bytes(dir),
        is_cordoned: !dir.takes_replicas || dirs.is_cordoned(dir),
    });
    let offline = dirs.offline().into_iter().map(|(path, reason)| DirStatus {
        path,
        error: Some(reason),
        ..DirStatus::default()
    });
    online.chain(offline).collect()
}

/// Erases removed records now. Returns the folders that were set aside and stay.
pub async fn erase(
    broker: &Broker,
    caller: &Caller,
    includes_set_aside: bool,
    deadline: tokio::time::Instant,
) -> Result<Vec<PathBuf>, ApiError> {
    broker
        .permit_confirmed(caller, Operation::Alter, Resource::cluster())
        .await?;
    // The caller may just have deleted a topic through another broker.
    catch_up(&broker.controllers, &broker.image, deadline).await?;
    let (scope, change) = if includes_set_aside {
        let change = "removed records and folders that were set aside are erased";
        (Scope::AllAndSetAside, change)
    } else {
        (Scope::All, "removed records are erased")
    };
    audit!(caller, change, "changed");
    let dirs = broker.manager.dirs();
    dirs.erase(scope).await?;
    let folders = dirs.online().flat_map(|dir| dir.erasure.folders());
    Ok(folders.map(|folder| folder.path).collect())
}

/// Why a replica does not move.
#[derive(Debug, Clone)]
pub enum MoveError {
    /// The broker has no such directory.
    UnknownDir,
    /// The broker has no such replica, or not yet.
    NoReplica,
    Other(ApiError),
}

/// Begins to move replicas to the named directories. The moves continue after a restart.
pub async fn alter(
    broker: &Broker,
    caller: &Caller,
    wanted: &[(PartitionRef<'_>, &Path)],
) -> Result<Vec<Result<(), MoveError>>, ApiError> {
    broker.permit(caller, Operation::Alter, Resource::cluster())?;
    let checked = wanted.iter().map(|(at, path)| check(broker, *at, path));
    let checked: Vec<_> = checked.collect();
    let moves: Vec<_> = checked.iter().flatten().copied().collect();
    let manager = Arc::clone(&broker.manager);
    let request = move || manager.change_dirs(|dirs| dirs.request_moves(&moves));
    if env::spawn_blocking(request).await != Ok(true) {
        let message = "the broker could not store the request";
        return Err(ApiError::new(ErrorCode::StorageError, message));
    }
    for ((_, path), (id, _)) in wanted
        .iter()
        .zip(&checked)
        .flat_map(|(it, checked)| checked.as_ref().map(|checked| (it, checked)))
    {
        let partition = shown(&broker.image.current(), *id);
        let change = format!("replica of {partition} assigned to {}", path.display());
        audit!(caller, change, "changed");
    }
    Ok(checked.into_iter().map(|it| it.map(drop)).collect())
}

fn check(
    broker: &Broker,
    at: PartitionRef<'_>,
    path: &Path,
) -> Result<(TopicIdPartition, DirectoryId), MoveError> {
    let dirs = broker.manager.dirs();
    if dirs.offline().iter().any(|(offline, _)| offline == path) {
        let message = format!("the log directory {} is offline", path.display());
        let error = ApiError::new(ErrorCode::StorageError, message);
        return Err(MoveError::Other(error));
    }
    let dir = dirs.named(path).ok_or(MoveError::UnknownDir)?;
    let id = find(&broker.image.current(), at).map_err(MoveError::Other)?;
    let replica = broker.manager.get(id).ok_or(MoveError::NoReplica)?;
    if replica.dir().id == dir.id {
        return Ok((id, dir.id));
    }
    if !dir.takes_replicas {
        return Err(MoveError::UnknownDir);
    }
    if dirs.is_cordoned(dir) {
        let message = format!("the log directory {} is cordoned", path.display());
        return Err(MoveError::Other(ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            message,
        )));
    }
    let bytes = replica.log().size_bytes();
    if !dir.space.fits(bytes) && !dirs.is_moving(id, dir) {
        let path = path.display();
        let message = format!("{path} has no room for {bytes} bytes beside log.disk_reserve_bytes");
        let error = ApiError::new(ErrorCode::DiskFull, message);
        return Err(MoveError::Other(error));
    }
    Ok((id, dir.id))
}
