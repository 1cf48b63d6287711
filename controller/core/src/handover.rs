//! Planned leader moves: elections of the preferred replica, reassignments and controlled
//! shutdowns.
//!
//! A leader may have acknowledged records with `acks=1` that its successor lacks. So a planned move
//! takes two records. The first begins a handover. The second elects the successor, once the leader
//! has reported that the in-sync replicas have caught up. A failover waits for no handover.

use std::collections::BTreeSet;

use ottla_metadata::{Cause, MetadataImage, PartitionChanged, PartitionImage};
use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};

use crate::draft::Draft;
use crate::election::preferred_change;
use crate::{fencing, reassignment};

#[cfg(test)]
mod tests;

/// Makes a planned change. If the change would replace a leader, begins a handover instead.
pub(crate) fn push_planned(draft: &mut Draft, change: PartitionChanged) -> Result<(), ApiError> {
    let (image, id) = (draft.image(), change.id());
    let replaces_leader = |it: &&PartitionImage| {
        it.leader.is_some() && change.leader.is_some_and(|new| new.leader() != it.leader)
    };
    match image.partition(id).filter(replaces_leader) {
        Some(partition) if partition.handover.is_some() => Ok(()),
        Some(_) => draft.push(PartitionChanged {
            handover: Some(true),
            ..PartitionChanged::new(id, change.cause)
        }),
        None => draft.push(change),
    }
}

/// Makes the move that is wanted now, after the leader's report. Cancels the handover if no move is
/// wanted or possible any more.
pub(crate) fn complete(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
) -> Result<(), ApiError> {
    let image = draft.image();
    let partition = image.partition(id);
    let Some((leader, cause)) = partition.and_then(|it| it.leader.zip(it.handover)) else {
        return Ok(());
    };
    let is_election = matches!(cause, Cause::PreferredLeader | Cause::Requested);
    let change = reassignment::completion(image, gone, id)
        .or_else(|| fencing::shutdown_change(image, gone, leader, id))
        .or_else(|| preferred_change(image, gone, id, cause).filter(|_| is_election));
    draft.push(change.unwrap_or_else(|| PartitionChanged {
        handover: Some(false),
        ..PartitionChanged::new(id, cause)
    }))
}

/// Whether a handover of an admin request is still under way. The response waits for it, so that
/// the caller sees the new leaders, as with Kafka.
pub fn is_awaited(image: &MetadataImage, request: &AdminRequest, reply: &AdminReply) -> bool {
    let is_pending = |id| image.partition(id).is_some_and(|it| it.handover.is_some());
    match (request, reply) {
        (AdminRequest::Reassign(moves), _) => moves.iter().any(|it| is_pending(it.id)),
        (_, AdminReply::Elected(elected)) => {
            let mut elections = elected.partitions.iter();
            elections.any(|it| it.result.is_ok() && is_pending(it.id))
        }
        _ => false,
    }
}

/// Corrects the results of the elections of preferred replicas whose handovers did not complete.
pub fn correct_reply(image: &MetadataImage, request: &AdminRequest, reply: &mut AdminReply) {
    let (AdminRequest::ElectLeaders(request), AdminReply::Elected(elected)) = (request, reply)
    else {
        return;
    };
    let elections = elected.partitions.iter_mut();
    for election in elections.filter(|it| it.result.is_ok() && !request.unclean) {
        let partition = image.partition(election.id);
        let Some(partition) = partition.filter(|it| it.leader != Some(it.preferred_leader()))
        else {
            continue;
        };
        elected.count -= 1;
        election.result = Err(match partition.handover {
            Some(_) => ApiError::new(
                ErrorCode::RequestTimedOut,
                "the leader still waits for the in-sync replicas to catch up; it moves after that",
            ),
            None => ApiError::new(
                ErrorCode::PreferredLeaderNotAvailable,
                "the partition changed before the preferred replica could take over",
            ),
        });
    }
}
