//! What the use cases need of tiered storage.

use std::sync::Arc;
use std::time::Duration;

use ottla_model::admin::AdminRequest;
use ottla_model::config::{DEFAULT_REMOTE_STORAGE, REMOTE_STORAGE, Scope};
use ottla_model::error::ApiError;
use ottla_model::tier::{TierChange, TierRequest};
use ottla_model::{ErrorCode, LeaderEpoch, Offset};

use super::Broker;
use crate::partitions::replica::Replica;
use crate::tier::{self, Tiering};

impl Broker {
    pub fn tiering(&self) -> Result<&Arc<Tiering>, ApiError> {
        self.tiering.as_ref().ok_or_else(|| {
            let id = self.config.node_id;
            let message = format!("broker {id} has no object store: set tiered_storage.url");
            ApiError::new(ErrorCode::StorageError, message)
        })
    }
}

/// What is wrong with this broker's tiered storage, for people.
pub fn problems(broker: &Broker) -> Vec<String> {
    let is_needed = || {
        broker
            .image
            .current()
            .topics
            .iter()
            .any(|it| it.config.is_tiered)
    };
    match broker.tiering() {
        Ok(tiering) => tiering
            .problems()
            .into_iter()
            .chain(super::backup::problem(broker, tiering))
            .collect(),
        Err(error) => Vec::from_iter(is_needed().then_some(error.message)),
    }
}

/// Refuses to tier a topic without an object store.
pub fn check_request(broker: &Broker, request: &AdminRequest) -> Result<(), ApiError> {
    let (scope, key, settings) = match request {
        AdminRequest::CreateTopic(it) => (Scope::Topic, REMOTE_STORAGE, &it.configs),
        AdminRequest::AlterTopic(it) => (Scope::Topic, REMOTE_STORAGE, &it.set),
        AdminRequest::AlterCluster(it) => (Scope::Cluster, DEFAULT_REMOTE_STORAGE, &it.set),
        _ => return Ok(()),
    };
    let enables = |(name, value): &(String, String)| {
        name == key && matches!(scope.check(name, value), Ok("true"))
    };
    match broker.tiering() {
        Err(error) if settings.iter().any(enables) => {
            let message = format!("{key}=true is refused, because {}", error.message);
            let error = ApiError::new(ErrorCode::InvalidConfig, message);
            Err(error.in_field(format!("configs[{key}]")))
        }
        _ => Ok(()),
    }
}

/// Deletes records of both tiers, and returns the log start offset. It needs the controllers, but
/// not the store.
pub async fn trim(
    broker: &Broker,
    replica: &Replica,
    to: Option<Offset>,
    epoch: Option<LeaderEpoch>,
    timeout: Duration,
) -> Result<Offset, ErrorCode> {
    if !replica.is_writable() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let change = replica.with_core(|core| {
        Ok::<_, ErrorCode>(TierChange {
            id: replica.id,
            leader_epoch: core.leader_epoch(),
            start: core.check_trim(to, epoch)?.max(core.earliest_offset()),
            upload: None,
        })
    })?;
    let (request, began) = (TierRequest::Change(change), tokio::time::Instant::now());
    let committed = tier::commit(&broker.controllers, &broker.image, timeout, request).await;
    committed.map_err(|error| match error.code {
        ErrorCode::FencedLeaderEpoch => ErrorCode::NotLeaderOrFollower,
        _ => ErrorCode::RequestTimedOut,
    })?;
    let local = replica.trim(
        Some(change.start),
        epoch,
        timeout.saturating_sub(began.elapsed()),
    );
    local.await.unwrap_or(Err(ErrorCode::NotLeaderOrFollower))?;
    Ok(change.start)
}
