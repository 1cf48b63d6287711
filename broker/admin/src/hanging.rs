//! Aborts the transaction that a producer has open in a partition, for an administrator (KIP-664).
//!
//! If a coordinator still has it, the coordinator aborts it in all its partitions, so that it
//! cannot commit in part. Only one that no coordinator has gets a marker in this partition alone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::peers::Ended;
use ottla_broker_cluster::router::no_coordinator;
use ottla_broker_coordinators::{Coordinator, Machine as _};
use ottla_broker_core::transactions::Producer;
use ottla_broker_replicas::replica::{Replica, Waiter};
use ottla_broker_service::audit::audit;
use ottla_broker_service::lookup::{PartitionRef, shown};
use ottla_broker_service::markers;
use ottla_model::batch::{Ending, Marker};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};
use tokio::time::timeout;

use super::Broker;

/// How long an abort waits for the coordinator's marker.
const MARKER_TIMEOUT: Duration = Duration::from_secs(10);

/// Refuses a caller who may not abort the transactions of others.
pub fn permit(broker: &Broker, caller: &Caller) -> Result<(), ApiError> {
    match broker.permits(caller, Operation::ClusterAction, Resource::cluster()) {
        true => Ok(()),
        false => broker.permit(caller, Operation::Alter, Resource::cluster()),
    }
}

/// Returns once the abort is durable. Without an open transaction there is nothing to do.
pub async fn abort(
    broker: &Broker,
    caller: &Caller,
    at: PartitionRef<'_>,
    producer: Producer,
) -> Result<(), ApiError> {
    permit(broker, caller)?;
    let image = broker.image.current();
    let replica = broker.replica(&image, at).map_err(|it| it.error)?;
    let name = shown(&image, replica.id);
    // Read before the coordinators are asked: a marker with this number ends no later transaction.
    let (open, leader_epoch) = replica.with_core(|core| {
        let open = core.transaction_to_abort(producer.id, producer.epoch);
        (open, core.leader_epoch())
    });
    let open = open.map_err(|code| ApiError::new(code, format!("cannot abort in {name}")))?;
    let Some((producer_epoch, transaction)) = open else {
        return Ok(());
    };
    if abort_at_coordinator(broker, producer.id).await? {
        let ended = timeout(MARKER_TIMEOUT, until_ended(&replica, producer.id, open)).await;
        ended.map_err(|_| {
            let message = format!("the coordinator's marker has not reached {name}; try again");
            ApiError::new(ErrorCode::RequestTimedOut, message)
        })?;
    } else {
        let ended = Ended {
            marker: Marker {
                producer_id: producer.id,
                producer_epoch,
                ending: Ending::Aborted,
                coordinator_epoch: -1,
            },
            transaction,
            partitions: BTreeMap::from([(replica.id, leader_epoch)]),
        };
        if markers::write(broker, &[ended])
            .await
            .iter()
            .any(BTreeSet::is_empty)
        {
            let message = format!("the marker could not be written to {name}");
            return Err(ApiError::new(ErrorCode::NotLeaderOrFollower, message));
        }
    }
    let change = format!("transaction of producer {} in {name} aborted", producer.id);
    audit!(caller, change, "changed");
    Ok(())
}

/// Waits until the transaction that was `open` has a marker that is committed.
async fn until_ended(replica: &Replica, producer: ProducerId, open: Option<(ProducerEpoch, i64)>) {
    let changed = Arc::new(Waiter::default());
    let mut marked_below = None;
    loop {
        replica.wait_for_change(&changed, 0);
        let is_done = replica.with_core(|core| {
            let now = core.transaction_to_abort(producer, ProducerEpoch(i16::MAX));
            if now.is_ok_and(|now| now != open) {
                marked_below.get_or_insert(core.log_end());
            }
            marked_below.is_some_and(|end| end <= core.high_watermark())
        });
        if is_done {
            return;
        }
        changed.notified().await;
    }
}

/// Whether a coordinator has an unfinished transaction of the producer, and aborts it. Fails unless
/// all coordinators answer.
async fn abort_at_coordinator(broker: &Broker, producer: ProducerId) -> Result<bool, ApiError> {
    let image = broker.image.current();
    let states = image.topic_by_name(Coordinator::TOPIC);
    let states = states.into_iter().flat_map(|topic| topic.iter());
    let leaders: BTreeSet<_> = states.map(|(_, partition)| partition.leader).collect();
    for leader in leaders {
        let peer = broker.router.connect(leader, &Caller::this_broker("abort"));
        let mut peer = peer.map_err(no_coordinator)?;
        if peer.abort_producer(producer).await? {
            return Ok(true);
        }
    }
    Ok(false)
}
