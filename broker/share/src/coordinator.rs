//! What a share group's coordinator serves: heartbeats, the leaders' state, and administration.

use std::collections::BTreeMap;

use futures::future::{BoxFuture, join_all};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::peers::share::{InFlight, Inspected};
use ottla_broker_cluster::router::{Place, by_leader, leader_of};
use ottla_broker_coordinators::Machine as _;
use ottla_broker_core::groups::{
    Beaten, Context, Effects, GroupDescription, GroupKind, Groups, Name, ShareHeartbeat,
    ShareState, StateCall, StateReply,
};
use ottla_broker_service::audit::audit;
use ottla_broker_service::coordinator::partition_in;
use ottla_broker_service::groups;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};

use crate::ShareGroups;

/// One result for each part of a request.
type Results = Vec<Result<(), ErrorCode>>;

fn unavailable(group: &str, code: ErrorCode) -> ApiError {
    let message = match code {
        ErrorCode::NotCoordinator => format!("this broker does not coordinate group {group}"),
        _ => format!("the coordinator of group {group} is not available"),
    };
    ApiError::new(code, message)
}

async fn decided<T: Send + 'static>(
    shares: &ShareGroups,
    caller: &Caller,
    group: &str,
    decide: impl FnOnce(&mut Groups, &Context<'_>, &mut Effects) -> Result<T, (ErrorCode, String)>,
) -> Result<T, ApiError> {
    let decided = groups::decided(&shares.groups, caller, group, decide).await;
    decided
        .map_err(|code| unavailable(group, code))?
        .map_err(|(code, message)| ApiError::new(code, message))
}

pub(super) fn find_coordinator(
    shares: &ShareGroups,
    caller: &Caller,
    group: &str,
) -> Result<Place, ApiError> {
    let image = shares.image.current();
    let leader = partition_in(&image, Groups::TOPIC, group).and_then(|id| leader_of(&image, id));
    shares.router.to_broker(leader, caller)
}

/// Reads or writes state at the group's coordinator, wherever that is.
pub(super) async fn sync_state(
    shares: &ShareGroups,
    group: &Name,
    calls: Vec<StateCall>,
) -> Result<Vec<StateReply>, ApiError> {
    if shares
        .image
        .current()
        .topic_by_name(Groups::TOPIC)
        .is_none()
    {
        return Ok(vec![Err(ErrorCode::FencedStateEpoch); calls.len()]);
    }
    match find_coordinator(shares, &Caller::this_broker("share group"), group)? {
        Place::At(peer) => peer.sync_share_state(group, calls).await,
        Place::Here => sync_state_here(shares, group, calls).await,
    }
}

pub async fn sync_state_here(
    shares: &ShareGroups,
    group: &Name,
    calls: Vec<StateCall>,
) -> Result<Vec<StateReply>, ApiError> {
    let caller = Caller::this_broker("share group");
    decided(shares, &caller, group, |groups, _, effects| {
        Ok(groups.share_state(group, calls, effects))
    })
    .await
}

pub fn heartbeat<'a>(
    shares: &'a ShareGroups,
    caller: &'a Caller,
    heartbeat: &'a ShareHeartbeat,
) -> BoxFuture<'a, Result<Beaten, ApiError>> {
    Box::pin(decide_heartbeat(shares, caller, heartbeat))
}

/// Unboxed, because every call of `Receive` has a heartbeat.
pub(super) async fn decide_heartbeat(
    shares: &ShareGroups,
    caller: &Caller,
    heartbeat: &ShareHeartbeat,
) -> Result<Beaten, ApiError> {
    shares.groups.permit_use(caller, &heartbeat.group)?;
    for topic in heartbeat.topics.iter().flatten() {
        shares.permit(caller, Operation::Describe, Resource::topic(topic))?;
    }
    decided(
        shares,
        caller,
        &heartbeat.group,
        |groups, context, effects| groups.share_heartbeat(context, heartbeat, effects),
    )
    .await
}

/// A share group with its members.
pub fn describe(
    shares: &ShareGroups,
    caller: &Caller,
    group: &Name,
) -> Result<GroupDescription, ApiError> {
    shares.permit(caller, Operation::Describe, Resource::group(group))?;
    let found =
        groups::describe(&shares.groups, caller, group).map_err(|code| unavailable(group, code))?;
    found
        .filter(|it| it.summary.kind == GroupKind::Share)
        .ok_or_else(|| {
            ApiError::new(
                ErrorCode::GroupIdNotFound,
                format!("there is no share group {group}"),
            )
        })
}

/// How far a group is in a partition.
pub struct Described {
    pub state: ShareState,
    /// `None` without a start offset, or if the leader did not answer.
    pub lag: Option<i64>,
    pub in_flight: Vec<InFlight>,
    pub dead_letter_error: Option<String>,
}

/// The partitions of a group, in the topics that the caller may describe. `None` if there is no
/// such share group.
pub fn offsets<'a>(
    shares: &'a ShareGroups,
    caller: &'a Caller,
    group: &'a Name,
) -> BoxFuture<'a, Result<Option<BTreeMap<TopicIdPartition, Described>>, ApiError>> {
    Box::pin(async move {
        shares.permit(caller, Operation::Describe, Resource::group(group))?;
        let states = decided(shares, caller, group, |groups, _, _| {
            Ok(groups.share_group(group).map(|it| it.states().clone()))
        });
        let Some(mut states) = states.await? else {
            return Ok(None);
        };
        states.retain(|_, it| groups::may_describe_topic(shares, caller, &it.topic));
        let asked = by_leader(&shares.image.current(), states.keys().copied(), |it| *it)
            .into_iter()
            .map(|(leader, ids)| async move {
                let place = shares
                    .router
                    .to_broker(leader, &Caller::this_broker("share group"));
                let inspected = match place {
                    Ok(Place::At(peer)) => {
                        peer.inspect_share(group, &ids).await.unwrap_or_default()
                    }
                    _ => inspect(shares, group, &ids),
                };
                ids.into_iter().zip(inspected)
            });
        let mut inspected = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
        let described = states.into_iter().map(|(id, state)| {
            let Inspected {
                end,
                in_flight,
                dead_letter_error,
            } = inspected.remove(&id).unwrap_or_default();
            let stored = state
                .progress
                .iter()
                .flat_map(|it| &it.unfinished)
                .map(|it| InFlight {
                    offsets: it.offsets.clone(),
                    delivery_count: it.delivery_count,
                    is_archiving: it.archiving.is_some(),
                    holder: None,
                    remaining: std::time::Duration::ZERO,
                });
            let in_flight = in_flight.unwrap_or_else(|| stored.collect());
            let lag = state
                .progress
                .as_ref()
                .zip(end)
                .map(|(it, end)| it.lag(end));
            (
                id,
                Described {
                    state,
                    lag,
                    in_flight,
                    dead_letter_error,
                },
            )
        });
        Ok(Some(described.collect()))
    })
}

/// What this broker knows of partitions as their leader.
pub fn inspect(shares: &ShareGroups, group: &str, ids: &[TopicIdPartition]) -> Vec<Inspected> {
    let inspected = ids.iter().map(|id| {
        let leader = shares.known(group, *id);
        Inspected {
            end: shares
                .manager
                .get(*id)
                .and_then(|it| it.with_core(|core| core.latest_offset()).ok()),
            in_flight: leader.as_ref().and_then(|it| it.in_flight()),
            dead_letter_error: leader.and_then(|leader| {
                leader.inspect(|core| core.dead_letter_error().map(str::to_owned))
            }),
        }
    });
    inspected.collect()
}

/// Runs `change` with the items whose topic the caller may read. One result for each item.
async fn change_permitted<T: Clone>(
    (shares, caller): (&ShareGroups, &Caller),
    (group, what): (&Name, &str),
    (items, topic): (&[T], fn(&T) -> &Name),
    change: impl FnOnce(
        &mut Groups,
        &Context<'_>,
        &[T],
        &mut Effects,
    ) -> Result<Results, (ErrorCode, String)>,
) -> Result<Results, ApiError> {
    let may_read = |it| {
        shares
            .permit(caller, Operation::Read, Resource::topic(topic(it)))
            .is_ok()
    };
    let permitted = Vec::from_iter(items.iter().map(may_read));
    let kept = Vec::from_iter(
        items
            .iter()
            .zip(&permitted)
            .filter(|it| *it.1)
            .map(|it| it.0.clone()),
    );
    let results = decided(shares, caller, group, |groups, context, effects| {
        change(groups, context, &kept, effects)
    })
    .await?;
    if results.iter().any(Result::is_ok) {
        let change = format!("share group {group}: start offsets {what}");
        audit!(caller, change, "changed");
    }
    Ok(groups::merged(&permitted, results))
}

/// Sets start offsets, each with its topic and partition.
pub fn alter_offsets<'a>(
    shares: &'a ShareGroups,
    caller: &'a Caller,
    group: &'a Name,
    offsets: &'a [(Name, i32, i64)],
) -> BoxFuture<'a, Result<Results, ApiError>> {
    Box::pin(async move {
        shares.groups.permit_use(caller, group)?;
        change_permitted(
            (shares, caller),
            (group, "set"),
            (offsets, |it| &it.0),
            |groups, context, kept, effects| {
                groups.alter_share_offsets(context, group, kept, effects)
            },
        )
        .await
    })
}

pub fn delete_offsets<'a>(
    shares: &'a ShareGroups,
    caller: &'a Caller,
    group: &'a Name,
    topics: &'a [Name],
) -> BoxFuture<'a, Result<Results, ApiError>> {
    Box::pin(async move {
        shares
            .permit_confirmed(caller, Operation::Delete, Resource::group(group))
            .await?;
        change_permitted(
            (shares, caller),
            (group, "deleted"),
            (topics, |it| it),
            |groups, context, kept, effects| {
                groups.delete_share_offsets(context, group, kept, effects)
            },
        )
        .await
    })
}

/// What a result of [`alter_offsets`] or [`delete_offsets`] means.
pub fn explain_offset_error(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::TopicAuthorizationFailed => "no ACL allows reading the topic",
        ErrorCode::InvalidRequest => "a start offset must not be below -1",
        _ => "there is no such topic or partition, or the group has no offsets for it",
    }
}
