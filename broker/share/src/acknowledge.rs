//! Applies acknowledgements at a partition's leader.

use std::sync::Arc;

use ottla_broker_base::Caller;
use ottla_broker_core::share::{Acknowledgement, SessionKey};
use ottla_broker_service::lookup::{PartitionError, shown};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};

use super::led::Led;
use crate::ShareGroups;

/// Acknowledgements of one partition that are applied, or refused.
#[must_use]
pub struct Applied(pub(super) Result<Option<(Arc<Led>, u64)>, PartitionError>);

impl Applied {
    /// Waits until they are stored.
    pub async fn outcome(self, broker: &ShareGroups) -> Result<(), PartitionError> {
        let Some((led, version)) = self.0? else {
            return Ok(());
        };
        led.await_stored(version)
            .await
            .map_err(|code| broker.share_error(led.id(), code))
    }
}

pub fn apply(
    broker: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    id: TopicIdPartition,
    all: &[Acknowledgement],
) -> Applied {
    Applied(broker.led_replica(caller, id).and_then(|(replica, epoch)| {
        if all.is_empty() {
            return Ok(None);
        }
        let led = broker
            .shares
            .known(&key.group, id)
            .filter(|it| it.is_current(&replica, epoch));
        let stepped = led
            .as_ref()
            .and_then(|it| it.step(|core, now| core.acknowledge(now, &key.member, all)));
        let refused = match led.zip(stepped) {
            Some((led, (Ok(()), version))) => return Ok(Some((led, version))),
            Some((_, (Err(refused), _))) => refused,
            None => ApiError::new(
                ErrorCode::InvalidRecordState,
                "the member holds no record under this leader",
            ),
        };
        let partition = shown(&broker.image.current(), id);
        Err(ApiError::new(refused.code, format!("{partition}: {}", refused.message)).into())
    }))
}

/// Releases all that a member holds on this broker.
pub fn release_all(broker: &ShareGroups, key: &SessionKey) {
    for led in broker.shares.partitions_of(&key.group) {
        led.step(|core, now| core.release_all(now, &key.member));
    }
}
