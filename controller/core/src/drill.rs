//! Drills: one at a time, on a healthy cluster, and only with faults that cost neither the quorum
//! nor `min.insync.replicas`.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_metadata::{DrillChanged, DrillEvent, MetadataImage, TopicDeleted};
use ottla_model::admin::AdminReply;
use ottla_model::drill::{DrillRequest, DrillStep, LEASE, named, topic_name};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant, NodeId};

use crate::draft::Draft;
use crate::stopping::Voter;

#[cfg(test)]
mod tests;

fn refuse(message: String) -> Result<(), ApiError> {
    Err(ApiError::new(ErrorCode::PolicyViolation, message))
}

fn degraded(what: std::fmt::Arguments<'_>) -> Result<(), ApiError> {
    refuse(format!(
        "the cluster is degraded: {what}; a drill needs a healthy cluster"
    ))
}

/// Answers `AdminRequest::Drill`. Each step may be repeated. The shell has called
/// [`check_quorum`].
pub(crate) fn decide(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: DrillRequest,
) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    if let Some(nodes) = nodes_to_check(image, &request)? {
        check_brokers(image, gone)?;
        check_partitions(image, nodes)?;
    }
    let DrillRequest { drill, step } = request;
    let own = image.drill.as_ref().filter(|it| it.drill == drill);
    let event = match (step, own) {
        (DrillStep::Begin, None) => Some(DrillEvent::Began),
        (DrillStep::Renew | DrillStep::Inject(_), None) => {
            let message = format!("drill {drill:x} has not begun, or its lease has expired");
            return Err(ApiError::new(ErrorCode::ResourceNotFound, message).in_field("drill_id"));
        }
        (DrillStep::Inject(fault), Some(last)) if last.fault() != Some(&fault) => {
            image.check_fault(fault.kind)?;
            Some(DrillEvent::Injected(fault))
        }
        (DrillStep::End, Some(_)) => Some(DrillEvent::Ended),
        _ => None,
    };
    if let Some(event) = event {
        draft.push(DrillChanged { drill, event })?;
    }
    Ok(AdminReply::Done)
}

/// The nodes that a step would cost, if it needs a healthy cluster. Refuses it while another drill
/// runs, which is the better reason than what that drill has done.
fn nodes_to_check<'a>(
    image: &MetadataImage,
    request: &'a DrillRequest,
) -> Result<Option<&'a [NodeId]>, ApiError> {
    let own = image.drill.as_ref().filter(|it| it.drill == request.drill);
    let nodes: &[NodeId] = match &request.step {
        DrillStep::Check(nodes) => nodes,
        DrillStep::Begin if own.is_none() => &[],
        DrillStep::Inject(fault) if own.is_none_or(|it| it.fault() != Some(fault)) => &fault.nodes,
        _ => return Ok(None),
    };
    if let Some(other) = image.drill.as_ref().filter(|_| own.is_none()) {
        refuse(format!(
            "another drill is running ({:x}); if its command has died, its lease expires {} s \
             after its last call, or after the last controller failover",
            other.drill,
            lease(other).as_secs()
        ))?;
    }
    Ok(Some(nodes))
}

/// Refuses a step while a controller is missing, and a fault that leaves no majority.
///
/// # Errors
/// `POLICY_VIOLATION` with the reason.
pub fn check_quorum(
    image: &MetadataImage,
    voters: &[Voter],
    request: &DrillRequest,
) -> Result<(), ApiError> {
    let Some(nodes) = nodes_to_check(image, request)? else {
        return Ok(());
    };
    let is_current = |id: &NodeId| voters.iter().any(|it| it.node == *id && it.is_current);
    let all = voters.iter().map(|it| it.node);
    let mut all = all.chain(image.controllers.keys().copied());
    if let Some(missing) = all.find(|id| !is_current(id)) {
        return degraded(format_args!("controller {missing} is not in sync"));
    }
    let left = voters.iter().filter(|it| !nodes.contains(&it.node)).count();
    match left > voters.len() / 2 {
        true => Ok(()),
        false => refuse(format!(
            "the fault would cost the quorum: without {}, {left} of {} controllers are left",
            named(nodes),
            voters.len()
        )),
    }
}

fn check_brokers(image: &MetadataImage, gone: &BTreeSet<NodeId>) -> Result<(), ApiError> {
    if let Some(node) = image.degraded.keys().next() {
        return degraded(format_args!("node {node} has a slow disk or link"));
    }
    let mut brokers = image.brokers.values();
    match brokers.find(|it| !it.is_eligible() || gone.contains(&it.broker)) {
        Some(down) => degraded(format_args!(
            "broker {} is fenced or shutting down",
            down.broker
        )),
        None => Ok(()),
    }
}

fn check_partitions(image: &MetadataImage, nodes: &[NodeId]) -> Result<(), ApiError> {
    let (mut example, mut count) = (None, 0);
    for topic in image.topics.iter() {
        for (id, partition) in topic.iter() {
            let name = format_args!("{}-{}", topic.name, id.partition);
            if !partition.adding.is_empty() {
                return refuse(format!(
                    "partition {name} is being reassigned; wait until that has ended"
                ));
            }
            if partition.leader.is_none() || partition.isr.len() < partition.replicas.len() {
                return degraded(format_args!("partition {name} is under-replicated"));
            }
            let left = partition.isr.iter().filter(|it| !nodes.contains(it));
            let (left, needed) = (left.count(), image.min_insync_replicas(topic, partition));
            if left < needed {
                count += 1;
                example.get_or_insert_with(|| {
                    format!("partition {name} would have {left} of the {needed} that it needs")
                });
            }
        }
    }
    let Some(example) = example else {
        return Ok(());
    };
    refuse(format!(
        "the fault would cost min.insync.replicas: without {}, {example} (affected partitions: \
         {count})",
        named(nodes)
    ))
}

fn lease(last: &DrillChanged) -> Duration {
    LEASE + last.fault().map_or(Duration::ZERO, |it| it.duration)
}

/// When the lease of the running drill expires, if its last step came at `renewed`.
pub(crate) fn expiry(image: &MetadataImage, renewed: Instant) -> Option<Instant> {
    image.drill.as_ref().map(|last| renewed + lease(last))
}

/// Ends the running drill, and deletes its topic, which nobody is left to audit.
pub(crate) fn expire(draft: &mut Draft) -> Result<(), ApiError> {
    let image = draft.image();
    let Some(drill) = image.drill.as_ref().map(|it| it.drill) else {
        return Ok(());
    };
    let topic = image.topic_by_name(&topic_name(drill)).map(|it| it.id);
    let topic = topic.filter(|_| image.cluster_config().deletes_topics);
    let event = DrillEvent::Expired;
    draft.push(DrillChanged { drill, event })?;
    topic.map_or(Ok(()), |topic| draft.push(TopicDeleted { topic }))
}
