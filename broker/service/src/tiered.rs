//! What the use cases need of tiered storage.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_replicas::replica::Replica;
use ottla_broker_tier as tier;
use ottla_broker_tier::Tiering;
use ottla_model::admin::AdminRequest;
use ottla_model::config::{DEFAULT_REMOTE_STORAGE, REMOTE_BACKUP, REMOTE_STORAGE, Scope};
use ottla_model::error::ApiError;
use ottla_model::tier::{TierChange, TierRequest};
use ottla_model::{ErrorCode, LeaderEpoch, Offset};

use crate::{BrokerContext, DataPlane};

/// The error of a broker that is asked for tiered storage, and has none.
pub fn no_object_store(broker: &BrokerContext) -> ApiError {
    let id = broker.config.node_id;
    let message = format!("broker {id} has no object store: set tiered_storage.url");
    ApiError::new(ErrorCode::StorageError, message)
}

impl DataPlane {
    pub fn tiering(&self) -> Result<&Arc<Tiering>, ApiError> {
        self.tiering.as_ref().ok_or_else(|| no_object_store(self))
    }
}

/// Refuses to tier or back up a topic without an object store.
pub fn check_request(broker: &BrokerContext, request: &AdminRequest) -> Result<(), ApiError> {
    let (scope, key, settings) = match request {
        AdminRequest::CreateTopic(it) => (Scope::Topic, REMOTE_STORAGE, &it.configs),
        AdminRequest::AlterTopic(it) => (Scope::Topic, REMOTE_STORAGE, &it.set),
        AdminRequest::AlterCluster(it) => (Scope::Cluster, DEFAULT_REMOTE_STORAGE, &it.set),
        _ => return Ok(()),
    };
    let enabled = settings.iter().find(|(name, value)| {
        [key, REMOTE_BACKUP].contains(&&**name) && matches!(scope.check(name, value), Ok("true"))
    });
    let Some((key, _)) = enabled.filter(|_| broker.config.object_store.is_none()) else {
        return Ok(());
    };
    let message = format!(
        "{key}=true is refused, because {}",
        no_object_store(broker).message
    );
    Err(ApiError::new(ErrorCode::InvalidConfig, message).in_field(format!("configs[{key}]")))
}

/// Deletes records of both tiers, and returns the log start offset. It needs the controllers, but
/// not the store.
pub async fn trim(
    broker: &DataPlane,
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
