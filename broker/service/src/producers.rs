//! The idempotent producers that a partition remembers.

use std::time::Duration;

use ottla_access::{Operation, Resource, ResourceKind};
use ottla_broker_base::Caller;
use ottla_broker_core::producers::ActiveProducer;
use ottla_model::ProducerId;
use ottla_model::error::ApiError;

use super::lookup::{PartitionError, PartitionRef};
use crate::DataPlane;

/// An id for a new producer. Whoever may write to any topic, or make idempotent writes in the
/// cluster, gets one.
pub async fn new_id(
    broker: &DataPlane,
    caller: &Caller,
    patience: Duration,
) -> Result<ProducerId, ApiError> {
    if !broker.permits(caller, Operation::IdempotentWrite, Resource::cluster()) {
        broker.permit_any(caller, Operation::Write, ResourceKind::Topic)?;
    }
    broker.transactions.producer_ids.next(patience).await
}

/// The producers of a partition that this broker leads.
pub fn active_producers(
    broker: &DataPlane,
    caller: &Caller,
    at: PartitionRef<'_>,
) -> Result<Vec<ActiveProducer>, PartitionError> {
    broker.permit_topic(caller, Operation::Read, at.topic)?;
    let replica = broker.replica(&broker.image.current(), at)?;
    Ok(replica.with_core(|core| {
        let producers = core.producers();
        producers
            .map(|all| all.active().collect())
            .unwrap_or_default()
    }))
}
