//! Fencing, unfencing and controlled shutdown of brokers.
//!
//! When a broker is fenced, its partitions change first and the broker last, so that every prefix
//! of the records is a valid state. Unfencing uses the opposite order.

use std::collections::BTreeSet;

use ottla_metadata::{BrokerChanged, Cause, MetadataImage, PartitionChanged};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, NodeId, TopicIdPartition};

use crate::broker::current_registration;
use crate::draft::Draft;
use crate::election::{decide_partition, elect_leaderless};
use crate::handover::push_planned;
use crate::partition_change::Wish;

/// Fences a broker: removes it from every ISR that has another member, and from all leaderships.
/// Does nothing if it is fenced already.
pub(crate) fn fence(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    epoch: BrokerEpoch,
    cause: Cause,
) -> Result<(), ApiError> {
    if current_registration(draft.image(), broker, epoch)?.fenced {
        return Ok(());
    }
    let wish = leaving(broker);
    let partitions: Vec<_> = draft.image().partitions_in_isr_of(broker).collect();
    for id in partitions {
        if let Some(change) = decide_partition(draft.image(), gone, id, &wish, cause) {
            draft.push(change)?;
        }
    }
    draft.push(BrokerChanged {
        broker,
        broker_epoch: epoch,
        fenced: Some(true),
        in_controlled_shutdown: None,
        draining: None,
        cause,
    })?;
    let leads = draft.image().leader_count(broker);
    assert_eq!(leads, 0, "broker {broker} was fenced and leads {leads}");
    Ok(())
}

/// Unfences a broker, and elects it for partitions without a leader where it is eligible.
pub(crate) fn unfence(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    epoch: BrokerEpoch,
) -> Result<(), ApiError> {
    if !current_registration(draft.image(), broker, epoch)?.fenced {
        return Ok(());
    }
    draft.push(BrokerChanged {
        broker,
        broker_epoch: epoch,
        fenced: Some(false),
        in_controlled_shutdown: Some(false),
        draining: None,
        cause: Cause::Unfenced,
    })?;
    let image = draft.image();
    let has_replica = |id: &TopicIdPartition| {
        let partition = image.partition(*id);
        partition.is_some_and(|partition| partition.replicas.contains(&broker))
    };
    let leaderless: Vec<_> = image.leaderless_partitions().filter(has_replica).collect();
    let all = usize::MAX;
    elect_leaderless(draft, gone, &leaderless, all, Cause::LeaderElection)?;
    Ok(())
}

/// Marks the broker as shutting down, and removes it from every ISR and leadership that another
/// replica can take over. May be repeated.
pub(crate) fn begin_controlled_shutdown(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    epoch: BrokerEpoch,
) -> Result<(), ApiError> {
    let registration = current_registration(draft.image(), broker, epoch)?;
    let cause = Cause::ControlledShutdown;
    if registration.fenced {
        return Ok(());
    }
    if !registration.in_controlled_shutdown {
        draft.push(BrokerChanged {
            broker,
            broker_epoch: epoch,
            fenced: None,
            in_controlled_shutdown: Some(true),
            draining: None,
            cause,
        })?;
    }
    let partitions: Vec<_> = draft.image().partitions_in_isr_of(broker).collect();
    for id in partitions {
        if let Some(change) = shutdown_change(draft.image(), gone, broker, id) {
            push_planned(draft, change)?;
        }
    }
    Ok(())
}

/// The record that takes a broker out of a partition, if it shuts down and can be replaced.
pub(crate) fn shutdown_change(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    id: TopicIdPartition,
) -> Option<PartitionChanged> {
    if !image.broker(broker)?.in_controlled_shutdown || !can_leave(image, gone, broker, id) {
        return None;
    }
    decide_partition(image, gone, id, &leaving(broker), Cause::ControlledShutdown)
}

/// Whether this broker leads a partition that another replica could take over.
pub(crate) fn leads_something_movable(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
) -> bool {
    image
        .partitions_led_by(broker)
        .any(|id| can_leave(image, gone, broker, id))
}

/// Whether the partition keeps a leader with all committed records if the broker leaves.
fn can_leave(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    broker: NodeId,
    id: TopicIdPartition,
) -> bool {
    let Some(partition) = image.partition(id) else {
        return false;
    };
    let eligible =
        |node: &NodeId| *node != broker && !gone.contains(node) && image.is_eligible(*node);
    let led_by_other = partition.leader.is_some_and(|leader| leader != broker);
    let mut others = partition.isr.iter().chain(&partition.elr);
    led_by_other || others.any(eligible)
}

fn leaving(broker: NodeId) -> Wish {
    Wish {
        leaving: Some(broker),
        ..Wish::default()
    }
}
