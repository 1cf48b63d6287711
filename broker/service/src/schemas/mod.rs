//! The schema registry. Any broker takes a request, and has the coordinator serve it: the leader
//! of the registry's one partition (`docs/adr/0040-schema-registry.md`).

mod cache;
mod pool;
mod records;
pub mod rest;
mod violations;
mod workers;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_access::Resource;
use ottla_model::backup::RESTORING;
use ottla_model::error::ApiError;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_model::{ErrorCode, PartitionIndex};
use ottla_schema::registry::{Dump, Imported, Intent, Reply, Request, Submit};
use ottla_schema::wire::SchemaId;
use ottla_schema::worker::{Job, JobRecords, Output, Workers as _, protocol_error};
use ottla_schema::{Bundle, Code, Error, Rendering, Result};
use tokio::time::{Instant, sleep, timeout_at};

pub use self::records::BatchValidation;
pub use self::violations::{Violations, list_violations};
use ottla_broker_base::{Caller, Listener};
use ottla_broker_cluster::router::Place;
use ottla_broker_coordinators::{Coordinators, SchemaCoordinator, Shard};

use self::workers::{CallerWorkers, SchemaWorkers};
use super::BrokerContext;
use super::audit::audit;
use super::coordinator::state_of;

/// How long a request waits for a coordinator, as during an election.
pub const TIMEOUT: Duration = Duration::from_secs(8);
/// How long the jobs of one request may wait and run. Shorter, so that the reply names the cause.
const WORKERS_TIMEOUT: Duration = Duration::from_secs(7);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// What a broker has of the registry.
pub struct SchemaRegistry {
    context: Arc<BrokerContext>,
    /// The coordinator, if this broker has a replica of the registry's partition.
    pub shards: Arc<Coordinators<SchemaCoordinator>>,
    cache: cache::Cache,
    pub violations: Violations,
    workers: SchemaWorkers,
}

impl SchemaRegistry {
    pub(crate) fn new(
        context: Arc<BrokerContext>,
        shards: Arc<Coordinators<SchemaCoordinator>>,
    ) -> SchemaRegistry {
        SchemaRegistry {
            workers: SchemaWorkers::new(&context.config),
            context,
            shards,
            cache: cache::Cache::default(),
            violations: Violations::default(),
        }
    }

    fn workers_for<'a>(&'a self, caller: &'a Caller) -> CallerWorkers<'a> {
        CallerWorkers {
            registry: self,
            caller,
            deadline: Instant::now() + WORKERS_TIMEOUT,
        }
    }
}

impl Deref for SchemaRegistry {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

/// The registry's reply, or why there is none.
type Attempt = Result<Result<Reply>, ApiError>;

fn permit(registry: &SchemaRegistry, caller: &Caller, request: &Request) -> Result<()> {
    let mut needs = request.needs().into_iter();
    let permitted =
        needs.try_for_each(|(operation, resource)| registry.permit(caller, operation, resource));
    permitted.map_err(|it| Code::FORBIDDEN.with(it.message))
}

/// Serves a request, and waits through a change of the coordinator.
pub fn call<'a>(
    registry: &'a SchemaRegistry,
    caller: &'a Caller,
    request: &'a Request,
    timeout: Duration,
) -> BoxFuture<'a, Result<Reply>> {
    Box::pin(async move {
        permit(registry, caller, request)?;
        let image = registry.image.current();
        // New ids would collide with those that the restore brings.
        if image.backup.is_restoring() && caller.principal.is_some() {
            return Err(Code::NO_LEADER.with(RESTORING));
        }
        drop(image);
        let (deadline, mut last) = (Instant::now() + timeout, "the request timed out".to_owned());
        let attempts = async {
            if request.is_administrative() {
                let confirmed = registry
                    .confirm_access(caller, deadline, &request.needs())
                    .await;
                confirmed.map_err(|it| match it.code.is_retriable() {
                    true => Code::NO_LEADER.with(it.message),
                    false => Code::FORBIDDEN.with(it.message),
                })?;
            }
            let mut is_vetted = false;
            loop {
                let error = match attempt(registry, caller, request).await {
                    Ok(result) => return result,
                    Err(error) => error,
                };
                let may_be_done = matches!(
                    error.code,
                    ErrorCode::NetworkException | ErrorCode::RequestTimedOut
                );
                if may_be_done && !request.is_repeatable() {
                    return Err(
                        Code::TIMEOUT.with(format!("{error}; the change may have been made"))
                    );
                }
                if let Request::Submit(submit) = request
                    && may_be_done
                    && !std::mem::replace(&mut is_vetted, true)
                {
                    vet(registry, caller, submit).await?;
                }
                if !error.code.is_retriable() {
                    return Err(Code::STORE.with(error.message));
                }
                last = error.message;
                sleep(RETRY_BACKOFF).await;
            }
        };
        let result = timeout_at(deadline, attempts).await;
        result.unwrap_or_else(|_| {
            Err(Code::TIMEOUT.with(format!("the schema registry is not available: {last}")))
        })
    })
}

/// The coordinator was lost while it had this schema. The next coordinator gets the schema only if
/// a worker here survives.
async fn vet(registry: &SchemaRegistry, caller: &Caller, submit: &Submit) -> Result<()> {
    let source = (&Bundle::from(submit.definition.clone())).into();
    let job = Job::Parse {
        source,
        normalize: false,
    };
    match registry
        .workers_for(caller)
        .run(job, JobRecords::default())
        .await
    {
        // This broker lacks the references, so the refusal may be wrong.
        Err(error) if error.error_code == Code::INVALID_SCHEMA => Ok(()),
        other => other.map(drop),
    }
}

async fn attempt(registry: &SchemaRegistry, caller: &Caller, request: &Request) -> Attempt {
    let id = state_of(registry, caller, SCHEMAS_TOPIC, "").await?;
    let leader = || registry.image.current().partition(id).map(|it| it.leader);
    let (before, mut applied) = (leader(), registry.image.applied());
    // The broker's own calls travel, too.
    let entering = Caller {
        listener: Listener::Client,
        ..caller.clone()
    };
    match registry.router.to_leader(id, &entering)? {
        Place::Here => coordinate(registry, caller, request).await,
        Place::At(peer) => tokio::select! {
            biased;
            result = peer.schema_request(request) => result,
            _ = applied.wait_for(|_| leader() != before) => Err(moved()),
        },
    }
}

fn moved() -> ApiError {
    ApiError::new(
        ErrorCode::RequestTimedOut,
        "the registry's coordinator has changed",
    )
}

fn not_serving(code: ErrorCode) -> ApiError {
    let message = match code {
        ErrorCode::CoordinatorNotAvailable => {
            "its topic has too few in-sync replicas, or too many writes"
        }
        _ => "its coordinator is taking over",
    };
    ApiError::new(code, message)
}

/// Serves a request that another broker forwards.
pub fn forwarded<'a>(
    registry: &'a SchemaRegistry,
    caller: &'a Caller,
    request: &'a Request,
) -> BoxFuture<'a, Attempt> {
    Box::pin(async move {
        match permit(registry, caller, request) {
            Ok(()) => coordinate(registry, caller, request).await,
            Err(denied) => Ok(Err(denied)),
        }
    })
}

async fn coordinate(registry: &SchemaRegistry, caller: &Caller, request: &Request) -> Attempt {
    let shard = registry.shards.get(PartitionIndex(0));
    let shard = shard.ok_or_else(|| not_serving(ErrorCode::NotCoordinator))?;
    if let Request::Submit(submit) = request {
        return evaluate(registry, caller, &shard, Arc::new(submit.clone())).await;
    }
    let acl = |operation, name: &str| registry.permits(caller, operation, Resource::subject(name));
    let read = shard
        .look_committed(|it| it.registry.read(request, &acl))
        .map_err(not_serving)?;
    if let Some(result) = read.filter(|it| !SchemaCoordinator::needs_confirmation(it)) {
        return Ok(result);
    }
    let reply = shard.ask(|it, moment, id| {
        it.step(moment, id, |registry, context, log| {
            Some(registry.serve(request, &acl, context, log))
        })
    });
    reply
        .map_err(not_serving)?
        .await
        .ok()
        .flatten()
        .ok_or_else(moved)
}

async fn evaluate(
    registry: &SchemaRegistry,
    caller: &Caller,
    shard: &Shard<SchemaCoordinator>,
    submit: Arc<Submit>,
) -> Attempt {
    let workers = registry.workers_for(caller);
    if caller.is_forwarded()
        && let Err(throttled) = workers.throttle().await
    {
        return Ok(Err(throttled));
    }
    let prepared = shard
        .look(|it| it.registry.prepare(&submit))
        .map_err(not_serving)?;
    let evaluated = match prepared {
        Ok(prepared) => Some(prepared.evaluate(&workers).await),
        Err(_) => None,
    };
    let mut is_changed = false;
    let memory_bytes_max = memory_bytes_max(registry);
    let reply = shard.ask(|it, moment, id| {
        it.step(moment, id, |registry, mut context, log| {
            context.bytes_max = context.bytes_max.min(memory_bytes_max);
            let reply = match evaluated {
                Some(evaluated) => registry.commit(evaluated, context, log),
                // The refusal, too, waits until what it rests on is committed.
                None => registry.prepare(&submit).err().map(Err),
            };
            is_changed = !log.is_empty();
            reply
        })
    });
    let reply = reply.map_err(not_serving)?.await.map_err(|_| moved())?;
    if let (true, Intent::Register { .. }, Some(Ok(Reply::Version(it)))) =
        (is_changed, submit.intent, &reply)
    {
        let change = format!(
            "subject {:?} has version {}, with id {}",
            it.subject, it.version, it.id
        );
        audit!(caller, change, "changed");
    }
    reply.ok_or_else(|| {
        ApiError::new(
            ErrorCode::CoordinatorLoadInProgress,
            "the subject keeps changing",
        )
    })
}

/// The default size of the registry would not fit into a small node.
fn memory_bytes_max(registry: &SchemaRegistry) -> usize {
    let image = registry.image.current();
    match image
        .cluster_overrides()
        .contains_key("schema.registry.max.bytes")
    {
        true => usize::MAX,
        false => usize::try_from(registry.config.machine.memory_bytes / 8).unwrap_or(usize::MAX),
    }
}

fn other_reply() -> Error {
    Code::FORWARDING.with("the coordinator's reply is of another kind")
}

/// A registered schema in another form than it is stored.
pub async fn render(
    registry: &SchemaRegistry,
    caller: &Caller,
    id: SchemaId,
    rendering: Rendering,
) -> Result<String> {
    let request = Request::Resolve { id, subject: None };
    let Reply::Bundle(bundle) = call(registry, caller, &request, TIMEOUT).await? else {
        return Err(other_reply());
    };
    let job = Job::Render((&bundle).into(), rendering);
    match registry
        .workers_for(caller)
        .run(job, JobRecords::default())
        .await?
    {
        Output::Rendered(text) => Ok(text),
        _ => Err(protocol_error()),
    }
}

/// For mirrors and restores.
pub async fn import(registry: &SchemaRegistry, dump: Dump, dry_run: bool) -> Result<Imported> {
    let (caller, request) = (
        Caller::this_broker("schemas"),
        Request::Import {
            dump,
            dry_run,
            keep_configs: false,
        },
    );
    match call(registry, &caller, &request, TIMEOUT).await? {
        Reply::Imported(imported) => Ok(imported),
        _ => Err(other_reply()),
    }
}

/// A page of the registry, its revision, and where the next page begins.
pub async fn export(
    registry: &SchemaRegistry,
    after: Option<(String, i32)>,
) -> Result<(Dump, u64, Option<(String, i32)>)> {
    let (caller, request) = (Caller::this_broker("schemas"), Request::Export { after });
    match call(registry, &caller, &request, TIMEOUT).await? {
        Reply::Dump {
            dump,
            revision,
            next,
        } => Ok((dump, revision, next)),
        _ => Err(other_reply()),
    }
}
