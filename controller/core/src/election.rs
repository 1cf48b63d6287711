//! Leader elections, for one partition or many, on the scratch image.

use std::collections::BTreeSet;

use ottla_metadata::{Cause, LEVEL_BEST_COPY, MetadataImage, PartitionChanged, PartitionImage};
use ottla_model::admin::{AdminReply, ElectLeaders, Elected, Election};
use ottla_model::error::ApiError;
use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX;
use ottla_model::{ErrorCode, NodeId, TopicIdPartition};

use crate::best_log::Surveys;
use crate::draft::Draft;
use crate::handover::push_planned;
use crate::partition_change::{Surroundings, Wish, decide};

/// The record that makes a requested change to a partition. `gone` are brokers that are about to be
/// fenced, and are therefore not elected.
pub(crate) fn decide_partition(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
    wish: &Wish,
    cause: Cause,
) -> Option<PartitionChanged> {
    let partition = image.partition(id)?;
    decide_state(image, gone, id, partition, wish, cause)
}

/// Like [`decide_partition`], for a partition in this state.
pub(crate) fn decide_state(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
    partition: &PartitionImage,
    wish: &Wish,
    cause: Cause,
) -> Option<PartitionChanged> {
    let topic = image.topic(id.topic)?;
    let compares_logs = image.level() >= LEVEL_BEST_COPY && partition.replicas.len() > 1;
    let began_unclean = |node| {
        image
            .broker(node)
            .is_some_and(|broker| broker.began_unclean)
    };
    let around = Surroundings {
        compares_logs: compares_logs && !wish.unclean,
        began_unclean: &began_unclean,
        min_insync_replicas: image.min_insync_replicas(topic, partition),
        unclean_allowed: wish.unclean || topic.config.unclean_leader_election,
        eligible: &|node| !gone.contains(&node) && image.is_eligible(node),
        is_degraded: &|node| image.is_degraded_replica(node, id),
        may_stay: &|node| image.broker(node).is_some_and(|broker| !broker.fenced),
    };
    decide(id, partition, &around, wish, cause)
}

/// Elects leaders for at most `count` partitions without one, where a replica is eligible. Returns
/// how many were elected.
pub(crate) fn elect_leaderless(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    candidates: &[TopicIdPartition],
    count: usize,
    cause: Cause,
) -> Result<usize, ApiError> {
    let mut elected = 0;
    for id in candidates {
        if elected == count {
            break;
        }
        let change = decide_partition(draft.image(), gone, *id, &Wish::default(), cause);
        if let Some(change) = change {
            draft.push(change)?;
            elected += 1;
        }
    }
    Ok(elected)
}

/// Moves leadership of at most `count` candidates back to the preferred replica, if it is in the
/// ISR and eligible. Returns how many moved.
pub(crate) fn elect_preferred(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    candidates: &[TopicIdPartition],
    count: usize,
    cause: Cause,
) -> Result<usize, ApiError> {
    let mut moved = 0;
    for id in candidates {
        if moved == count {
            break;
        }
        let partition = draft.image().partition(*id);
        if partition.is_some_and(|it| it.handover.is_none())
            && let Some(change) = preferred_change(draft.image(), gone, *id, cause)
        {
            push_planned(draft, change)?;
            moved += 1;
        }
    }
    Ok(moved)
}

/// The record that elects the preferred replica, if it can lead and does not yet.
pub(crate) fn preferred_change(
    image: &MetadataImage,
    gone: &BTreeSet<NodeId>,
    id: TopicIdPartition,
    cause: Cause,
) -> Option<PartitionChanged> {
    let wish = Wish {
        preferred: true,
        ..Wish::default()
    };
    decide_partition(image, gone, id, &wish, cause).filter(|change| change.leader.is_some())
}

/// Answers `AdminRequest::ElectLeaders`.
pub(crate) fn elect_requested(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    surveys: &Surveys,
    request: ElectLeaders,
) -> Result<AdminReply, ApiError> {
    let ElectLeaders {
        partitions,
        unclean,
    } = request;
    let image = draft.image();
    let is_named = partitions.is_some();
    let candidates = match partitions {
        None if unclean => image.leaderless_partitions().collect(),
        None => image.imbalanced_partitions().collect(),
        Some(partitions) => {
            let known = |id: &TopicIdPartition| image.partition(*id).is_some();
            if let Some(at) = partitions.iter().position(|id| !known(id)) {
                let id = partitions[at];
                let message = format!(
                    "partition {} of topic {} does not exist",
                    id.partition, id.topic
                );
                return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
                    .in_field(format!("partitions[{at}]")));
            }
            partitions
        }
    };
    let mut count = 0;
    let mut elections = Vec::new();
    for id in candidates {
        let result = match count < METADATA_RECORDS_PER_REQUEST_MAX {
            true => elect_one(draft, gone, surveys, id, unclean)?,
            false => {
                let message = format!("{count} leaders were elected, the most at once; ask again");
                Err(ApiError::new(ErrorCode::PolicyViolation, message))
            }
        };
        count += usize::from(result.is_ok());
        if is_named || result.is_ok() || elections.len() < METADATA_RECORDS_PER_REQUEST_MAX {
            elections.push(Election { id, result });
        }
    }
    Ok(AdminReply::Elected(Elected {
        count: i32::try_from(count).unwrap_or(i32::MAX),
        partitions: elections,
    }))
}

/// Elects the leader of one partition. The inner error says why there is no other leader.
fn elect_one(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    surveys: &Surveys,
    id: TopicIdPartition,
    unclean: bool,
) -> Result<Result<(), ApiError>, ApiError> {
    let partition = draft.image().partition(id);
    let leader = partition.and_then(|it| it.leader);
    let preferred = partition.map(PartitionImage::preferred_leader);
    let refuse = |code, message| Ok(Err(ApiError::new(code, message)));
    if unclean && leader.is_some() {
        return refuse(ErrorCode::ElectionNotNeeded, "the partition has a leader");
    }
    if !unclean && leader == preferred {
        let message = "the preferred replica leads already";
        return refuse(ErrorCode::ElectionNotNeeded, message);
    }
    let wish = Wish {
        preferred: !unclean,
        unclean,
        best: surveys.best(draft.image(), id),
        ..Wish::default()
    };
    let change = decide_partition(draft.image(), gone, id, &wish, Cause::Requested);
    let elects = |change: &PartitionChanged| change.leader.is_some_and(|it| it.leader().is_some());
    match change.filter(elects) {
        Some(change) => push_planned(draft, change).map(Ok),
        None if unclean => refuse(
            ErrorCode::EligibleLeadersNotAvailable,
            "no broker with a replica is up",
        ),
        None => refuse(
            ErrorCode::PreferredLeaderNotAvailable,
            "the preferred replica is not in sync, or its broker is not up or is degraded",
        ),
    }
}
