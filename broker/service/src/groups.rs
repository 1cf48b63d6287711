//! Consumer groups: finds the coordinator of a group, and asks it.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_coordinators::{Coordinators, ImageTopics, Machine as _, Moment, Shard};
use ottla_broker_core::groups::{
    Beat, Beaten, ClientName, Commit, Context, Effects, GroupDescription, GroupSummary, Groups,
    Join, JoinRefused, Joined, Leaving, ListedOffset, MemberRef, Name, NamedPartitions, NewOffset,
    Reply, ReplyId, Sync, Synced, TransactionPart,
};
use ottla_broker_core::partition::Confirmed;
use ottla_broker_core::transactions::Producer;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup};
use ottla_model::{ErrorCode, TopicIdPartition};
use tokio::sync::watch;
use tokio::time::timeout;

use super::audit::audit;
use super::coordinator::{Located, coordinator_of, partition_in, state_of};
use super::joining::{ASKED_MAX, InTransaction, confirm};
use super::{BrokerContext, TransactionCoordinator, transactions};

/// How long a request that waits for nobody may take.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a member may wait for the others.
const REBALANCE_PATIENCE: Duration = Duration::from_secs(1_800);

/// The groups that this broker coordinates.
pub struct GroupCoordinator {
    pub context: Arc<BrokerContext>,
    /// One for each replica of `__consumer_offsets`.
    pub shards: Arc<Coordinators<Groups>>,
    /// Confirms the offsets that are committed in a transaction.
    pub transactions: Arc<TransactionCoordinator>,
    pub(crate) creators: crate::group_limit::GroupCreators,
}

impl Deref for GroupCoordinator {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

/// The broker that coordinates a group.
pub async fn coordinator(
    broker: &BrokerContext,
    caller: &Caller,
    group: &str,
) -> Result<Located, ApiError> {
    broker.permit(caller, Operation::Describe, Resource::group(group))?;
    coordinator_of(broker, caller, Groups::TOPIC, group).await
}

/// A client as the other members see it, with its address as Kafka writes it.
pub fn client_name(caller: &Caller) -> ClientName {
    let host = caller
        .address
        .map_or_else(String::new, |it| format!("/{it}"));
    ClientName {
        id: Name::from(&*caller.client_id),
        host: Name::from(host),
    }
}

/// Refuses a caller that may not do something with a group.
fn permit(
    broker: &BrokerContext,
    caller: &Caller,
    operation: Operation,
    group: &str,
) -> Result<(), ErrorCode> {
    let permitted = broker.permit(caller, operation, Resource::group(group));
    permitted.map_err(|denied| denied.code)
}

async fn permit_deletion(
    broker: &BrokerContext,
    caller: &Caller,
    group: &str,
) -> Result<(), ErrorCode> {
    let permitted = broker
        .permit_confirmed(caller, Operation::Delete, Resource::group(group))
        .await;
    permitted.map_err(|error| match error.code.is_retriable() {
        true => ErrorCode::CoordinatorNotAvailable,
        false => error.code,
    })
}

/// Whether a caller may do something with a topic.
fn permits_topic(
    broker: &BrokerContext,
    caller: &Caller,
    operation: Operation,
    topic: &str,
) -> bool {
    broker.permits(caller, operation, Resource::topic(topic))
}

/// The coordinator of a group, if it is this broker.
pub fn shard(coordinator: &GroupCoordinator, group: &str) -> Result<Arc<Shard<Groups>>, ErrorCode> {
    let partition = partition_in(&coordinator.image.current(), Groups::TOPIC, group);
    let shard = partition.and_then(|partition| coordinator.shards.get(partition.partition));
    shard.ok_or(ErrorCode::NotCoordinator)
}

async fn ask(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &str,
    patience: Duration,
    request: impl FnOnce(&mut Groups, &Context<'_>, ReplyId, &mut Effects),
) -> Result<Reply, ErrorCode> {
    let step = |groups: &mut Groups, moment: &Moment<'_>, id| {
        let topics = ImageTopics {
            image: moment.image,
            is_visible: &|topic| permits_topic(coordinator, caller, Operation::Describe, topic),
        };
        let context = topics.context(moment);
        let mut effects = Effects::at(moment.wall);
        request(groups, &context, id, &mut effects);
        effects
    };
    let reply = shard(coordinator, group)?.ask(step)?;
    match timeout(patience, reply).await {
        Ok(Ok(reply)) => Ok(reply),
        // The coordinator stopped serving.
        Ok(Err(_)) => Err(ErrorCode::NotCoordinator),
        Err(_) => Err(ErrorCode::CoordinatorNotAvailable),
    }
}

/// Joins a group of the classic protocol, and waits for the other members.
pub async fn join(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    join: Join,
) -> Result<Joined, JoinRefused> {
    let (group, member) = (Name::clone(&join.group), Name::clone(&join.member));
    if let Err(ApiError { code, .. }) = coordinator.permit_use(caller, &group) {
        return Err(JoinRefused { code, member });
    }
    let request = |groups: &mut Groups, context: &Context<'_>, id, effects: &mut Effects| {
        groups.join(context, id, join, effects);
    };
    match ask(coordinator, caller, &group, REBALANCE_PATIENCE, request).await {
        Ok(Reply::Joined(joined)) => joined,
        Ok(_) => Err(JoinRefused {
            code: ErrorCode::UnknownServerError,
            member,
        }),
        Err(code) => Err(JoinRefused { code, member }),
    }
}

/// Gets the assignment of a member, and waits until the leader has made it.
pub async fn sync(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    sync: Sync,
) -> Result<Synced, ErrorCode> {
    let group = Name::clone(&sync.at.group);
    permit(coordinator, caller, Operation::Read, &group)?;
    let request = |groups: &mut Groups, context: &Context<'_>, id, effects: &mut Effects| {
        groups.sync(context, id, sync, effects);
    };
    match ask(coordinator, caller, &group, REBALANCE_PATIENCE, request).await? {
        Reply::Synced(synced) => synced,
        _ => Err(ErrorCode::UnknownServerError),
    }
}

/// A result whose errors the coordinator must see: see [`Reply::is_fatal`].
pub trait Errors {
    fn errors(&self) -> Vec<ErrorCode>;
}

impl<T> Errors for Result<T, ErrorCode> {
    fn errors(&self) -> Vec<ErrorCode> {
        self.as_ref().err().into_iter().copied().collect()
    }
}

impl<T> Errors for Result<T, (ErrorCode, String)> {
    fn errors(&self) -> Vec<ErrorCode> {
        self.as_ref().err().into_iter().map(|it| it.0).collect()
    }
}

impl Errors for Vec<Result<(), ErrorCode>> {
    fn errors(&self) -> Vec<ErrorCode> {
        self.iter().filter_map(|it| it.err()).collect()
    }
}

impl Errors for GroupOutcome {
    fn errors(&self) -> Vec<ErrorCode> {
        Vec::new()
    }
}

/// Takes offsets that a group has at a mirror's source. `offsets` gets the metadata of the moment
/// at which the coordinator decides.
pub async fn take_mirrored(
    coordinator: &GroupCoordinator,
    MirroredGroup {
        group, is_share, ..
    }: &MirroredGroup,
    only_compares: bool,
    offsets: impl FnOnce(&MetadataImage) -> Result<Vec<NewOffset>, ErrorCode>,
) -> GroupOutcome {
    let (caller, name) = (Caller::this_broker("mirror"), Name::from(group.as_str()));
    let taken = decided(coordinator, &caller, group, |groups, context, effects| {
        let offsets = match offsets(&coordinator.image.current()) {
            Ok(offsets) => offsets,
            Err(code) => return GroupOutcome::Failed(code),
        };
        match is_share {
            true => groups.restore_share_offsets(context, &name, offsets, effects),
            false => groups.take_mirrored(context, (&name, offsets), only_compares, effects),
        }
    });
    taken.await.unwrap_or_else(GroupOutcome::Failed)
}

/// Asks for something that is decided at once.
pub async fn decided<T: Errors + Send + 'static>(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &str,
    decide: impl FnOnce(&mut Groups, &Context<'_>, &mut Effects) -> T,
) -> Result<T, ErrorCode> {
    let mut result = None;
    ask(
        coordinator,
        caller,
        group,
        PATIENCE,
        |groups, context, id, effects| {
            let errors = result.insert(decide(groups, context, effects)).errors();
            effects.replies.push((id, Reply::Returned(errors)));
        },
    )
    .await?;
    result.ok_or(ErrorCode::UnknownServerError)
}

pub async fn heartbeat(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    at: MemberRef,
) -> Result<(), ErrorCode> {
    permit(coordinator, caller, Operation::Read, &at.group)?;
    let beat = |groups: &mut Groups, context: &Context<'_>, _: &mut Effects| {
        groups.heartbeat(context, &at)
    };
    decided(coordinator, caller, &at.group, beat).await?
}

/// Takes members out of a group. One result for each.
pub async fn leave(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &Name,
    leaving: &[Leaving],
) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
    permit(coordinator, caller, Operation::Read, group)?;
    decided(coordinator, caller, group, |groups, context, effects| {
        groups.leave(context, group, leaving, effects)
    })
    .await
}

/// The heartbeat of a member whose partitions the coordinator assigns.
pub async fn beat(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    beat: &Beat,
) -> Result<Beaten, (ErrorCode, String)> {
    (coordinator.permit_use(caller, &beat.group)).map_err(|it| (it.code, it.message))?;
    let topics = beat.topics.iter().flatten();
    for topic in topics {
        let permitted = coordinator.permit(caller, Operation::Describe, Resource::topic(topic));
        permitted.map_err(|denied| (denied.code, denied.message))?;
    }
    let beaten = decided(
        coordinator,
        caller,
        &beat.group,
        |groups, context, effects| groups.beat(context, beat, effects),
    );
    beaten.await.map_err(|code| (code, String::new()))?
}

/// Commits offsets. One result for each.
pub async fn commit(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    mut commit: Commit,
) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
    (coordinator.permit_use(caller, &commit.at.group)).map_err(|it| it.code)?;
    let permitted = commit.offsets.iter();
    let permitted =
        permitted.map(|it| permits_topic(coordinator, caller, Operation::Read, &it.topic));
    let permitted: Vec<bool> = permitted.collect();
    let mut each = permitted.iter();
    commit.offsets.retain(|_| each.next() == Some(&true));
    let mut change = None;
    let committed = decided(
        coordinator,
        caller,
        &commit.at.group,
        |groups, context, effects| {
            let results = groups.commit(context, &commit, effects);
            change = groups.set_from_outside(&commit, &results);
            results
        },
    );
    let results = committed.await?;
    if let Some(change) = change {
        let change = format!("group {}: {change}", commit.at.group);
        audit!(caller, change, "changed");
    }
    Ok(merged(&permitted, results))
}

/// The results of a request, some parts of which were not permitted.
pub fn merged(
    permitted: &[bool],
    results: Vec<Result<(), ErrorCode>>,
) -> Vec<Result<(), ErrorCode>> {
    let mut results = results.into_iter();
    let each = permitted.iter().map(|is_permitted| match is_permitted {
        true => results.next().unwrap_or(Err(ErrorCode::UnknownServerError)),
        false => Err(ErrorCode::TopicAuthorizationFailed),
    });
    each.collect()
}

/// The partition with the offsets of a group.
pub async fn offsets_partition(
    broker: &BrokerContext,
    caller: &Caller,
    group: &str,
) -> Result<TopicIdPartition, ApiError> {
    broker.permit(caller, Operation::Read, Resource::group(group))?;
    state_of(broker, caller, Groups::TOPIC, group).await
}

/// Commits offsets with a producer's transaction. One result for each.
pub async fn commit_in_transaction(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    transaction: InTransaction<'_>,
    producer: Producer,
    mut commit: Commit,
) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
    let group = Name::clone(&commit.at.group);
    transactions::permit_write(coordinator, caller, transaction.id)
        .map_err(|denied| denied.code)?;
    coordinator
        .permit_use(caller, &group)
        .map_err(|it| it.code)?;
    let permitted = commit.offsets.iter();
    let permitted =
        permitted.map(|it| permits_topic(coordinator, caller, Operation::Read, &it.topic));
    let permitted: Vec<bool> = permitted.collect();
    let mut each = permitted.iter();
    commit.offsets.retain(|_| each.next() == Some(&true));
    let shard = shard(coordinator, &group)?;
    let (id, epoch) = (producer.id, producer.epoch);
    let mut confirmed: Option<Confirmed> = None;
    for _ in 0..ASKED_MAX {
        let ticket = shard.begin_confirmation(id, epoch);
        let Some(ticket) = ticket.filter(|it| confirmed.is_none_or(|given| given.ticket != *it))
        else {
            break;
        };
        let partitions = [shard.partition()].into();
        let added = confirm(
            &coordinator.transactions,
            caller,
            transaction,
            producer,
            partitions,
        )
        .await;
        let added = added.map_err(|error| error.code)?;
        if !added.missing.is_empty() {
            return Err(ErrorCode::TransactionAbortable);
        }
        confirmed = Some(Confirmed {
            ticket,
            transaction: added.number.0,
            // Offsets have no sequence.
            begins_at_zero: false,
        });
    }
    let committed = decided(coordinator, caller, &group, |groups, context, effects| {
        // Nobody else writes to the partition during the step.
        if !shard.with_partition(|core| core.may_commit_offsets(id, epoch, confirmed)) {
            // A new leader epoch or a marker voided the confirmation. A retry asks again.
            return vec![Err(ErrorCode::ConcurrentTransactions); commit.offsets.len()];
        }
        let part = TransactionPart {
            producer: id,
            epoch,
            confirmed,
        };
        groups.commit_in_transaction(context, part, &commit, effects)
    });
    Ok(merged(&permitted, committed.await?))
}

/// The committed offsets of these partitions, or of all that have one. With
/// [`Isolation::Committed`], offsets that an open transaction may change are errors.
pub async fn offsets(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &str,
    member: Option<(Name, i32)>,
    wanted: Option<NamedPartitions>,
    isolation: Isolation,
) -> Result<Vec<ListedOffset>, ErrorCode> {
    permit(coordinator, caller, Operation::Describe, group)?;
    let is_for_all = wanted.is_none();
    let listed = decided(coordinator, caller, group, |groups, _, _| {
        let member = member.as_ref().map(|(member, epoch)| (member, *epoch));
        match isolation {
            Isolation::Committed => groups.stable_offsets(group, member, wanted.as_ref()),
            Isolation::Uncommitted => groups.offsets(group, member, wanted.as_ref()),
        }
    });
    let mut listed = listed.await??;
    let is_hidden = |topic: &Name| !permits_topic(coordinator, caller, Operation::Describe, topic);
    listed.retain(|(topic, ..)| !is_for_all || !is_hidden(topic));
    for (topic, _, offset) in &mut listed {
        if is_hidden(topic) {
            *offset = Err(ErrorCode::TopicAuthorizationFailed);
        }
    }
    Ok(listed)
}

/// Deletes committed offsets. One result for each.
pub async fn delete_offsets(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &Name,
    wanted: &NamedPartitions,
) -> Result<Vec<Result<(), ErrorCode>>, ErrorCode> {
    permit_deletion(coordinator, caller, group).await?;
    let (mut permitted, mut kept) = (Vec::new(), NamedPartitions::new());
    for (topic, partitions) in wanted {
        let is_permitted = coordinator
            .permit(caller, Operation::Read, Resource::topic(topic))
            .is_ok();
        permitted.extend(partitions.iter().map(|_| is_permitted));
        kept.extend(is_permitted.then(|| (Name::clone(topic), partitions.clone())));
    }
    let deleted = decided(coordinator, caller, group, |groups, context, effects| {
        groups.delete_offsets(context, group, &kept, effects)
    });
    Ok(merged(&permitted, deleted.await??))
}

/// Deletes a group that has no members.
pub async fn delete(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &Name,
) -> Result<(), ErrorCode> {
    permit_deletion(coordinator, caller, group).await?;
    decided(coordinator, caller, group, |groups, _, effects| {
        groups.delete(group, effects)
    })
    .await?
}

/// Changes whenever the members of a group may have something new to learn. `None` if another
/// broker coordinates the group.
pub fn changes(coordinator: &GroupCoordinator, group: &str) -> Option<watch::Receiver<u64>> {
    shard(coordinator, group).ok().map(|shard| shard.changes())
}

/// Whether a member's next heartbeat changes its partitions, or fails.
pub fn has_news(coordinator: &GroupCoordinator, group: &str, member: &str) -> bool {
    let look = |shard: Arc<Shard<Groups>>| shard.look(|groups| groups.has_news(group, member));
    shard(coordinator, group).and_then(look).unwrap_or(true)
}

/// Whether a group is part of the lists that a caller gets.
pub fn may_list(broker: &BrokerContext, caller: &Caller, group: &str) -> bool {
    broker.permits(caller, Operation::Describe, Resource::cluster())
        || broker.permits(caller, Operation::Describe, Resource::group(group))
}

/// Whether [`list`] lacks groups that this broker is still loading.
pub fn is_loading(coordinator: &GroupCoordinator) -> bool {
    coordinator.shards.is_loading()
}

/// The groups that this broker coordinates.
pub fn list(coordinator: &GroupCoordinator, caller: &Caller) -> Vec<GroupSummary> {
    let is_seen = |group: &GroupSummary| may_list(coordinator, caller, &group.group);
    let serving = coordinator.shards.serving();
    let lists = serving
        .iter()
        .filter_map(|shard| shard.look(Groups::list).ok());
    lists.flatten().filter(is_seen).collect()
}

/// A group with its members; `None` if there is none.
pub fn describe(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &Name,
) -> Result<Option<GroupDescription>, ErrorCode> {
    permit(coordinator, caller, Operation::Describe, group)?;
    let image = coordinator.image.current();
    let topics = ImageTopics::all(&image);
    let mut described =
        shard(coordinator, group)?.look(|groups| groups.describe(group, &topics))?;
    for entry in described.iter_mut().flat_map(|it| &mut it.history) {
        entry.hide_topics(|topic| !may_describe_topic(coordinator, caller, topic));
    }
    if let Some(reason) = described
        .as_mut()
        .and_then(|it| it.not_ready_reason.as_mut())
    {
        let streams = shard(coordinator, group)?.look(|it| it.describe_streams(group, &topics))?;
        let mut named = streams.iter().flat_map(|it| it.topology.topics());
        if !named.all(|it| may_describe_topic(coordinator, caller, it)) {
            *reason =
                "The reason is hidden: it needs Describe on all topics of the group.".to_owned();
        }
    }
    Ok(described)
}

/// Whether a caller may see that members have partitions of a topic.
pub fn may_describe_topic(broker: &BrokerContext, caller: &Caller, topic: &str) -> bool {
    permits_topic(broker, caller, Operation::Describe, topic)
}
