//! Applies acknowledgements at a partition's leader.

use std::sync::Arc;

use ottla_broker_base::Caller;
use ottla_broker_core::share::{Acknowledgement, SessionKey};
use ottla_broker_service::lookup::{PartitionError, shown};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};

use crate::ShareGroups;
use crate::partition_handle::SharePartitionHandle;

/// Acknowledgements of one partition that are applied, or refused.
#[must_use]
pub struct Applied(pub(super) Result<Option<(Arc<SharePartitionHandle>, u64)>, PartitionError>);

impl Applied {
    /// Waits until they are stored.
    pub async fn outcome(self, shares: &ShareGroups) -> Result<(), PartitionError> {
        let Some((leader, version)) = self.0? else {
            return Ok(());
        };
        leader
            .await_stored(version)
            .await
            .map_err(|code| shares.share_error(leader.id(), code))
    }
}

pub fn apply(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    id: TopicIdPartition,
    all: &[Acknowledgement],
) -> Applied {
    let (replica, epoch) = match shares.leader_replica(caller, id) {
        Ok(_) if all.is_empty() => return Applied(Ok(None)),
        Ok(leading) => leading,
        Err(error) => return Applied(Err(error)),
    };
    let leader = shares.known(&key.group, id);
    let leader = leader.filter(|leader| leader.is_current(&replica, epoch));
    let applied = leader
        .as_ref()
        .and_then(|leader| leader.serve(|core, now| core.acknowledge(now, &key.member, all)));
    let refused = match leader.zip(applied) {
        Some((leader, applied)) => match applied.result {
            Ok(()) => return Applied(Ok(Some((leader, applied.version)))),
            Err(refused) => refused,
        },
        None => ApiError::new(
            ErrorCode::InvalidRecordState,
            "the member holds no record under this leader",
        ),
    };
    let partition = shown(&shares.image.current(), id);
    let message = format!("{partition}: {}", refused.message);
    Applied(Err(ApiError::new(refused.code, message).into()))
}

/// Releases all that a member holds on this broker.
pub fn release_all(shares: &ShareGroups, key: &SessionKey) {
    for leader in shares.partitions_of(&key.group) {
        leader.serve(|core, now| core.release_all(now, &key.member));
    }
}
