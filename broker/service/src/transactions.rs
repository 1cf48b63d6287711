//! Transactions: finds the coordinator of a transactional id, and asks it.

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource, ResourceKind};
use ottla_broker_base::Caller;
use ottla_broker_cluster::producer_ids::ProducerIds;
use ottla_broker_cluster::router::Place;
use ottla_broker_coordinators::{Coordinator, Coordinators, Machine as _, Moment, Shard};
use ottla_broker_core::groups::ReplyId;
use ottla_broker_core::transactions::{
    Abort, Add, Added, Context, Description, Effects, End, Filter, Init, Producer, Refusal, Reply,
    Summary, Transactions,
};
use ottla_model::error::ApiError;
use ottla_model::mirror::MirroredCommit;
use ottla_model::{Backoff, ErrorCode, TopicIdPartition};
use tokio::time::{sleep, timeout};

use super::BrokerContext;
use super::coordinator::{Located, coordinator_of, partition_in, state_of};

/// How long a decision may take.
const PATIENCE: Duration = Duration::from_secs(30);
/// How long a request waits until the previous transaction of its producer is complete. Later, the
/// client tries again after a pause of its own, which is much longer than a transaction needs.
const COMPLETION_PATIENCE: Duration = Duration::from_secs(1);
const COMPLETION_PAUSE_MAX: Duration = Duration::from_millis(10);
/// How long a new producer id may take.
const PRODUCER_PATIENCE: Duration = Duration::from_secs(10);

/// The transactional ids that this broker coordinates, and the producer ids that it hands out.
pub struct TransactionCoordinator {
    pub context: Arc<BrokerContext>,
    /// One for each replica of `__transaction_state`.
    pub shards: Arc<Coordinators<Coordinator>>,
    pub producer_ids: ProducerIds,
}

impl Deref for TransactionCoordinator {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

/// The broker that coordinates a transactional id.
pub async fn coordinator(
    broker: &BrokerContext,
    caller: &Caller,
    id: &str,
) -> Result<Located, ApiError> {
    broker.permit(caller, Operation::Describe, resource(id))?;
    coordinator_of(broker, caller, Coordinator::TOPIC, id).await
}

fn resource(id: &str) -> Resource<'_> {
    Resource {
        kind: ResourceKind::TransactionalId,
        name: id,
    }
}

/// Refuses a caller that may not write with a transactional id.
pub fn permit_write(broker: &BrokerContext, caller: &Caller, id: &str) -> Result<(), ApiError> {
    broker.permit(caller, Operation::Write, resource(id))
}

/// The place of the coordinator of a transactional id, for somebody who may do this with it.
pub async fn place(
    broker: &BrokerContext,
    caller: &Caller,
    operation: Operation,
    id: &str,
) -> Result<Place, ApiError> {
    broker.permit(caller, operation, resource(id))?;
    let state = state_of(broker, caller, Coordinator::TOPIC, id).await?;
    broker.router.to_leader(state, caller)
}

fn refused(code: ErrorCode) -> ApiError {
    let message = match code {
        ErrorCode::NotCoordinator => "this broker does not coordinate the transactional id",
        ErrorCode::CoordinatorLoadInProgress => "the coordinator is reading its log",
        _ => "the coordinator cannot write its state now",
    };
    ApiError::new(code, message)
}

/// The coordinator of a transactional id, if it is this broker.
fn shard(
    coordinator: &TransactionCoordinator,
    id: &str,
) -> Result<Arc<Shard<Coordinator>>, ApiError> {
    let state = partition_in(&coordinator.image.current(), Coordinator::TOPIC, id);
    let shard = state.and_then(|state| coordinator.shards.get(state.partition));
    shard.ok_or_else(|| refused(ErrorCode::NotCoordinator))
}

/// The wait for the previous transaction of a producer to be complete.
struct Completion {
    waited: Duration,
    backoff: Backoff,
}

impl Completion {
    fn new() -> Completion {
        Completion {
            waited: Duration::ZERO,
            backoff: Backoff::new(Duration::from_millis(1), COMPLETION_PAUSE_MAX),
        }
    }

    /// Pauses before the next look; false if it has taken too long.
    async fn pause(&mut self) -> bool {
        if self.waited >= COMPLETION_PATIENCE {
            return false;
        }
        let pause = self.backoff.on_failure();
        sleep(pause).await;
        self.waited += pause;
        true
    }
}

/// Asks the coordinator on this broker.
pub async fn ask(
    coordinator: &TransactionCoordinator,
    id: &str,
    request: impl Fn(&mut Transactions, &Context, ReplyId, &mut Effects),
) -> Result<Reply, ApiError> {
    let shard = shard(coordinator, id)?;
    loop {
        if shard.look(Coordinator::lacks_producer).map_err(refused)? {
            let fresh = coordinator.producer_ids.next(PRODUCER_PATIENCE).await?;
            let add = |coordinator: &mut Coordinator, _: &Moment<'_>| {
                coordinator.add_producer(fresh);
                Effects::default()
            };
            shard.tell(add).map_err(refused)?;
        }
        // Another request may have used the producer id.
        let mut is_taken = false;
        let asked = shard.ask(|coordinator, moment, reply| {
            let step = coordinator.step(moment, |core, context, effects| {
                request(core, context, reply, effects);
            });
            is_taken = step.is_some();
            // Every request gets a reply, or the coordinator would keep its channel.
            step.unwrap_or_else(|| Effects {
                replies: vec![(reply, Reply::Aborted(Err(Refusal::Unfinished)))],
                ..Effects::default()
            })
        });
        let reply = asked.map_err(refused)?;
        if !is_taken {
            continue;
        }
        return match timeout(PATIENCE, reply).await {
            Ok(Ok(reply)) => Ok(reply),
            // The coordinator stopped serving.
            Ok(Err(_)) => Err(refused(ErrorCode::NotCoordinator)),
            Err(_) => Err(refused(ErrorCode::CoordinatorNotAvailable)),
        };
    }
}

pub fn unexpected() -> ApiError {
    ApiError::new(
        ErrorCode::UnknownServerError,
        "the coordinator gave another answer",
    )
}

/// Gives a transactional id to a producer, and fences the one before.
pub fn init<'a>(
    coordinator: &'a TransactionCoordinator,
    caller: &'a Caller,
    init: &'a Init,
) -> BoxFuture<'a, Result<Producer, ApiError>> {
    Box::pin(async move {
        permit_write(coordinator, caller, &init.id)?;
        let request = |core: &mut Transactions, context: &Context, reply, effects: &mut Effects| {
            core.init(context, reply, init, effects);
        };
        let mut completion = Completion::new();
        loop {
            match ask(coordinator, &init.id, request).await? {
                Reply::Initialized(Err(Refusal::Unfinished)) if completion.pause().await => {}
                Reply::Initialized(result) => return result.map_err(ApiError::from),
                _ => return Err(unexpected()),
            }
        }
    })
}

/// Adds partitions to the transaction of a producer, or says which ones do not belong to it.
pub fn add<'a>(
    coordinator: &'a TransactionCoordinator,
    caller: &'a Caller,
    add: &'a Add,
) -> BoxFuture<'a, Result<Added, ApiError>> {
    Box::pin(async move {
        permit_write(coordinator, caller, &add.id)?;
        // The coordinator counts an unknown partition as deleted, and would write no marker.
        let is_known = |id: &TopicIdPartition| coordinator.image.current().partition(*id).is_some();
        if !add.partitions.iter().all(is_known) {
            let message =
                "the transaction coordinator does not know the partition yet, or it was deleted";
            return Err(ApiError::new(ErrorCode::UnknownTopicOrPartition, message));
        }
        let request = |core: &mut Transactions, context: &Context, reply, effects: &mut Effects| {
            core.add(context, reply, add, effects);
        };
        let mut completion = Completion::new();
        loop {
            match ask(coordinator, &add.id, request).await? {
                Reply::Added(Err(Refusal::Unfinished)) if completion.pause().await => {}
                Reply::Added(result) => return result.map_err(ApiError::from),
                _ => return Err(unexpected()),
            }
        }
    })
}

/// Commits or aborts the transaction of a producer. Returns the producer of the next one.
pub fn end<'a>(
    coordinator: &'a TransactionCoordinator,
    caller: &'a Caller,
    end: &'a End,
) -> BoxFuture<'a, Result<Producer, ApiError>> {
    Box::pin(async move {
        permit_write(coordinator, caller, &end.id)?;
        let request = |core: &mut Transactions, context: &Context, reply, effects: &mut Effects| {
            core.end(context, reply, end, effects);
        };
        let mut completion = Completion::new();
        loop {
            match ask(coordinator, &end.id, request).await? {
                Reply::Ended(Err(Refusal::Unfinished)) if completion.pause().await => {}
                Reply::Ended(result) => return result.map_err(ApiError::from),
                _ => return Err(unexpected()),
            }
        }
    })
}

/// Aborts the open transaction of an id, for an administrator.
pub fn abort<'a>(
    coordinator: &'a TransactionCoordinator,
    caller: &'a Caller,
    abort: &'a Abort,
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        permit_write(coordinator, caller, &abort.id)?;
        let request = |core: &mut Transactions, context: &Context, reply, effects: &mut Effects| {
            core.abort(context, reply, abort, effects);
        };
        match ask(coordinator, &abort.id, request).await? {
            Reply::Aborted(result) => result.map_err(ApiError::from),
            _ => Err(unexpected()),
        }
    })
}

/// Notes a commit of a mirror's source.
pub async fn take_mirrored(
    coordinator: &TransactionCoordinator,
    commit: &MirroredCommit,
) -> Result<(), ApiError> {
    let request = |core: &mut Transactions, context: &Context, reply, effects: &mut Effects| {
        core.take_mirrored(context, reply, commit, effects);
    };
    match ask(coordinator, &commit.transactional_id, request).await? {
        Reply::Mirrored(result) => result.map_err(ApiError::from),
        _ => Err(unexpected()),
    }
}

/// Whether [`list`] lacks transactional ids that this broker is still loading.
pub fn is_loading(coordinator: &TransactionCoordinator) -> bool {
    coordinator.shards.is_loading()
}

/// The transactional ids that this broker coordinates.
pub fn list(
    coordinator: &TransactionCoordinator,
    caller: &Caller,
    filter: &Filter,
) -> Vec<Summary> {
    let is_seen = |id: &str| coordinator.permits(caller, Operation::Describe, resource(id));
    let wall = coordinator.clock.wall();
    let serving = coordinator.shards.serving();
    let lists = serving
        .iter()
        .filter_map(|shard| shard.look(|it| it.transactions.list(filter, wall)).ok());
    lists.flatten().filter(|it| is_seen(&it.id)).collect()
}

/// A transactional id with its last transaction, and those of its partitions that the caller may
/// know of.
pub fn describe(
    coordinator: &TransactionCoordinator,
    caller: &Caller,
    id: &str,
) -> Result<Description, ApiError> {
    coordinator.permit(caller, Operation::Describe, resource(id))?;
    let described = shard(coordinator, id)?.look(|it| it.transactions.describe(id));
    let described = described.map_err(refused)?;
    let mut described = described.ok_or(Refusal::UnknownId)?;
    let image = coordinator.image.current();
    let is_seen = |id: &TopicIdPartition| {
        let topic = image.topic(id.topic);
        topic.is_some_and(|topic| {
            coordinator.permits(
                caller,
                Operation::Describe,
                Resource::topic(topic.name.as_str()),
            )
        })
    };
    described.partitions.retain(is_seen);
    described.unmarked.retain(is_seen);
    Ok(described)
}
