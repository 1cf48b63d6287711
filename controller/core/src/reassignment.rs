//! Moves partitions to other brokers (KIP-455).
//!
//! A reassignment adds the wanted replicas to those that a partition has. Once all of them are in
//! sync, one change drops the others. Until then the partition serves with the replicas that it
//! had, and the reassignment can be cancelled.

use std::collections::BTreeSet;

use ottla_metadata::{Cause, LeaderChange, MetadataImage, PartitionChanged, PartitionImage};
use ottla_model::admin::{AdminReply, Chosen, Reassign};
use ottla_model::error::ApiError;
use ottla_model::limits::REASSIGNMENTS_PER_REQUEST_MAX;
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};

use crate::draft::Draft;
use crate::election::decide_state;
use crate::handover::push_planned;
use crate::partition_change::Wish;
use crate::topic::{assignment_fault, cordon_fault};

/// Answers `AdminRequest::Reassign`: each partition succeeds or fails on its own.
pub(crate) fn reassign(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    requests: &[Reassign],
) -> Result<AdminReply, ApiError> {
    let most = REASSIGNMENTS_PER_REQUEST_MAX;
    if requests.len() > most {
        let message = format!(
            "{} partitions are to be reassigned; at most {most} can be at once",
            requests.len()
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message));
    }
    let mut results = Vec::with_capacity(requests.len());
    for request in requests {
        results.push(match &request.replicas {
            Some(replicas) => pin_after(draft.image(), request, replicas)
                .and_then(|pins| begin(draft, gone, request.id, replicas, pins)),
            None => cancel(draft, gone, request.id),
        });
    }
    Ok(AdminReply::Reassigned(results))
}

fn partition_of(image: &MetadataImage, id: TopicIdPartition) -> Result<&PartitionImage, ApiError> {
    image.partition(id).ok_or_else(|| {
        let message = format!(
            "partition {} of topic {} does not exist",
            id.partition, id.topic
        );
        ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
    })
}

/// Whether a request pins or unpins its partition. The balancer may have planned a move before the
/// partition was pinned; then it may only add replicas, and empty drained brokers.
fn pin_after(
    image: &MetadataImage,
    request: &Reassign,
    wanted: &[NodeId],
) -> Result<Option<bool>, ApiError> {
    if request.chosen != Chosen::ByBalancer {
        return Ok(Some(request.chosen == Chosen::ByHand));
    }
    let partition = partition_of(image, request.id)?;
    let is_drained = |node: &NodeId| image.broker(*node).is_some_and(|it| it.draining);
    if partition.is_pinned
        && !wanted.starts_with(&partition.replicas)
        && !partition.replicas.iter().any(is_drained)
    {
        return Err(ApiError::new(
            ErrorCode::PolicyViolation,
            "the partition was assigned by hand",
        ));
    }
    Ok(None)
}

pub(crate) fn begin(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
    wanted: &[NodeId],
    pins: Option<bool>,
) -> Result<(), ApiError> {
    let partition = partition_of(draft.image(), id)?;
    let cordoned = || cordon_fault(draft.image(), &without(wanted, &partition.replicas));
    if let Some(fault) = assignment_fault(draft.image(), wanted, wanted.len()).or_else(cordoned) {
        let message = format!("the partition cannot have these replicas: {fault}");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    let had = without(&partition.replicas, &partition.adding);
    let removing = without(&partition.replicas, wanted);
    let adding = without(wanted, &had);
    let replicas = [wanted, &removing[..]].concat();
    let is_new = replicas != partition.replicas
        || adding != partition.adding
        || removing != partition.removing;
    let is_pinned = pins.filter(|it| *it != partition.is_pinned);
    if is_new || is_pinned.is_some() {
        draft.push(PartitionChanged {
            is_pinned,
            replicas: Some(replicas),
            adding: Some(adding),
            removing: Some(removing),
            ..PartitionChanged::new(id, Cause::Reassignment)
        })?;
    }
    complete(draft, gone, id)
}

fn cancel(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
) -> Result<(), ApiError> {
    let partition = partition_of(draft.image(), id)?;
    if !partition.is_reassigning() {
        let message = "the partition is not being reassigned";
        return Err(ApiError::new(ErrorCode::NoReassignmentInProgress, message));
    }
    let had = without(&partition.replicas, &partition.adding);
    let is_led_by_new = partition.leader.is_some_and(|it| !had.contains(&it));
    if is_led_by_new && had.iter().all(|node| partition.isr.contains(node)) {
        // As a reassignment back to the former replicas, the leader move gets its handover.
        draft.push(PartitionChanged {
            adding: Some(Vec::new()),
            removing: Some(partition.adding.clone()),
            ..PartitionChanged::new(id, Cause::Reassignment)
        })?;
        return complete(draft, gone, id);
    }
    if let Some(change) = settle(draft.image(), gone, id, had) {
        return draft.push(change);
    }
    let message = "none of the replicas that the partition had before can lead it";
    Err(ApiError::new(
        ErrorCode::EligibleLeadersNotAvailable,
        message,
    ))
}

/// Ends the reassignment of a partition if all wanted replicas are in sync.
pub(crate) fn complete(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
) -> Result<(), ApiError> {
    match completion(draft.image(), gone, id) {
        Some(change) => push_planned(draft, change),
        None => Ok(()),
    }
}

/// The record that ends a reassignment, if all wanted replicas are in sync.
pub(crate) fn completion(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
) -> Option<PartitionChanged> {
    let partition = image.partition(id).filter(|it| it.is_reassigning())?;
    let wanted = without(&partition.replicas, &partition.removing);
    let is_whole = wanted.iter().all(|node| partition.isr.contains(node));
    is_whole.then(|| settle(image, gone, id, wanted))?
}

/// The record that leaves a partition with these of its replicas; `None` if none of them can lead.
fn settle(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
    replicas: Vec<NodeId>,
) -> Option<PartitionChanged> {
    let partition = image.partition(id)?;
    let within = |nodes: &[NodeId]| -> Vec<NodeId> {
        let nodes = nodes.iter().copied();
        nodes.filter(|node| replicas.contains(node)).collect()
    };
    let left = PartitionImage {
        isr: within(&partition.isr),
        elr: within(&partition.elr),
        adding: Vec::new(),
        removing: Vec::new(),
        leader: partition.leader.filter(|it| replicas.contains(it)),
        replicas,
        ..partition.clone()
    };
    let cause = Cause::Reassignment;
    let decided = decide_state(image, gone, id, &left, &Wish::default(), cause);
    let decided = decided.unwrap_or_else(|| PartitionChanged::new(id, cause));
    let leader = match decided.leader {
        Some(change) => change.leader(),
        None => left.leader,
    };
    // A replica that is dropped must not be counted by the leader any more. A new leader epoch
    // makes the leader begin again with those that are left.
    Some(PartitionChanged {
        isr: Some(decided.isr.unwrap_or(left.isr)),
        elr: Some(decided.elr.unwrap_or(left.elr)),
        leader: Some(LeaderChange::To(leader?)),
        replicas: Some(left.replicas),
        adding: Some(Vec::new()),
        removing: Some(Vec::new()),
        ..decided
    })
}

/// The nodes that are not among the others, in order.
fn without(nodes: &[NodeId], others: &[NodeId]) -> Vec<NodeId> {
    let nodes = nodes.iter().copied();
    nodes.filter(|node| !others.contains(node)).collect()
}

#[cfg(test)]
mod tests {
    use ottla_model::TopicId;
    use ottla_model::admin::AdminRequest;

    use super::*;
    use crate::Reply;
    use crate::fixture::{Fixture, first, nodes};

    fn ask(fixture: &mut Fixture, topic: TopicId, to: Option<&[i32]>) -> Result<(), ErrorCode> {
        let request = Reassign {
            chosen: ottla_model::admin::Chosen::ByHand,
            id: first(topic),
            replicas: to.map(nodes),
        };
        match fixture.decide(AdminRequest::Reassign(vec![request])) {
            Ok((Reply::Admin(AdminReply::Reassigned(results)), _)) => {
                results[0].clone().map_err(|error| error.code)
            }
            other => panic!("{other:?}"),
        }
    }

    /// The replicas, those being added and those being removed.
    fn places(fixture: &Fixture, topic: TopicId) -> String {
        let partition = fixture.partition(topic);
        let PartitionImage {
            replicas,
            adding,
            removing,
            ..
        } = partition;
        format!("{replicas:?} +{adding:?} -{removing:?}")
    }

    #[test]
    fn a_partition_moves_once_all_its_new_replicas_are_in_sync() {
        let mut fixture = Fixture::with_brokers(4);
        let topic = fixture.topic("t", &[1, 2], &[]);
        ask(&mut fixture, topic, Some(&[3, 4])).unwrap();
        assert_eq!(places(&fixture, topic), "[3, 4, 1, 2] +[3, 4] -[1, 2]");
        assert_eq!(fixture.state(topic), "isr [1, 2] elr [] leader 1");
        fixture.alter(topic, &[1, 2, 3]).unwrap();
        assert_eq!(places(&fixture, topic), "[3, 4, 1, 2] +[3, 4] -[1, 2]");
        fixture.alter(topic, &[1, 2, 3, 4]).unwrap();
        let mut report = fixture.proposal(topic, &[1, 2, 3, 4]);
        report.completes_handover = true;
        let moved = fixture.propose(1, report);
        assert_eq!(moved, Err(ErrorCode::NewLeaderElected));
        assert_eq!(places(&fixture, topic), "[3, 4] +[] -[]");
        assert_eq!(fixture.state(topic), "isr [3, 4] elr [] leader 3");
    }

    #[test]
    fn what_needs_no_copy_is_done_at_once() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[1, 2, 3], &[]);
        ask(&mut fixture, topic, Some(&[2, 1, 3])).unwrap();
        assert_eq!(places(&fixture, topic), "[2, 1, 3] +[] -[]");
        let epoch = fixture.partition(topic).leader_epoch;
        ask(&mut fixture, topic, Some(&[2, 1])).unwrap();
        assert_eq!(places(&fixture, topic), "[2, 1] +[] -[]");
        // The leader stays, in a new epoch.
        assert_eq!(fixture.state(topic), "isr [1, 2] elr [] leader 1");
        assert!(fixture.partition(topic).leader_epoch > epoch);
    }

    #[test]
    fn a_cancelled_reassignment_leaves_what_there_was() {
        let mut fixture = Fixture::with_brokers(3);
        let topic = fixture.topic("t", &[1, 2], &[]);
        let none = Err(ErrorCode::NoReassignmentInProgress);
        assert_eq!(ask(&mut fixture, topic, None), none);
        ask(&mut fixture, topic, Some(&[3])).unwrap();
        ask(&mut fixture, topic, None).unwrap();
        assert_eq!(places(&fixture, topic), "[1, 2] +[] -[]");
        assert_eq!(fixture.state(topic), "isr [1, 2] elr [] leader 1");
    }

    #[test]
    fn another_target_replaces_the_first_one() {
        let mut fixture = Fixture::with_brokers(4);
        let topic = fixture.topic("t", &[1], &[]);
        ask(&mut fixture, topic, Some(&[2, 3])).unwrap();
        ask(&mut fixture, topic, Some(&[3, 4])).unwrap();
        assert_eq!(places(&fixture, topic), "[3, 4, 2, 1] +[3, 4] -[2, 1]");
    }

    #[test]
    fn writes_need_no_more_replicas_in_sync_while_a_partition_moves() {
        let mut fixture = Fixture::with_brokers(5);
        let topic = fixture.topic("t", &[1, 2], &[]);
        let needed = |fixture: &Fixture| {
            let image = fixture.image();
            let topic = image.topic(topic).unwrap();
            image.min_insync_replicas(topic, &topic.partitions[0])
        };
        let before = needed(&fixture);
        ask(&mut fixture, topic, Some(&[3, 4, 5])).unwrap();
        assert_eq!(needed(&fixture), before);
    }

    #[test]
    fn a_partition_cannot_move_to_brokers_that_do_not_exist() {
        let mut fixture = Fixture::with_brokers(2);
        let topic = fixture.topic("t", &[1], &[]);
        for wanted in [&[9][..], &[], &[2, 2]] {
            let refused = ask(&mut fixture, topic, Some(wanted));
            assert_eq!(refused, Err(ErrorCode::InvalidReplicaAssignment));
        }
        assert_eq!(places(&fixture, topic), "[1] +[] -[]");
    }

    #[test]
    fn the_balancer_moves_a_pinned_partition_only_off_a_drained_broker() {
        let mut fixture = Fixture::with_brokers(2);
        let ids = ["a", "b", "c", "d"].map(|it| first(fixture.topic(it, &[1], &[])));
        let planned = |fixture: &Fixture| {
            crate::balance::next_moves(fixture.image(), true, &|_| 0).map_or(0, |it| it.len())
        };
        let to = |broker, chosen| {
            AdminRequest::Reassign(vec![Reassign {
                id: ids[0],
                replicas: Some(vec![NodeId(broker)]),
                chosen,
            }])
        };
        assert_eq!(planned(&fixture), 0);
        fixture.must(to(1, Chosen::ByHandUnpinned));
        assert_eq!(planned(&fixture), 1);
        // The balancer's plan arrives after the partition was pinned again.
        fixture.must(to(1, Chosen::ByHand));
        assert_eq!(fixture.must(to(2, Chosen::ByBalancer)), []);
        fixture.must(AdminRequest::DrainBroker(ottla_model::admin::DrainBroker {
            broker: NodeId(1),
            drains: true,
        }));
        assert_eq!(planned(&fixture), 4);
        assert_ne!(fixture.must(to(2, Chosen::ByBalancer)), []);
    }
}
