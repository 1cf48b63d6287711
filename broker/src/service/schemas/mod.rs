//! The schema registry. Any broker takes a request, and has the coordinator serve it: the leader
//! of the registry's one partition (`docs/adr/0040-schema-registry.md`).

mod cache;
mod records;
mod violations;

use std::sync::Arc;
use std::time::Duration;

use ottla_access::Resource;
use ottla_metadata::LEVEL_0_3;
use ottla_model::backup::RESTORING;
use ottla_model::error::ApiError;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_model::{ErrorCode, PartitionIndex};
use ottla_schema::registry::{Dump, Imported, Intent, Reply, Request, Submit};
use ottla_schema::wire::SchemaId;
use ottla_schema::{Code, Error, Result, Schema};
use tokio::time::{Instant, sleep, timeout_at};

pub use self::records::check_batch;
pub use self::violations::{Violations, list_violations};
use super::Broker;
use super::audit::audit;
use super::coordinator::state_of;
use super::router::Place;
use super::validation::Validators;
use crate::base::{Caller, Listener};
use crate::coordinators::{SchemaCoordinator, Shard};
use crate::service::level::require_level;

/// How long a request waits for a coordinator, as during an election.
pub const TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_BACKOFF: Duration = Duration::from_millis(20);

/// What a broker has of the registry, besides its coordinator.
#[derive(Default)]
pub struct Schemas {
    cache: cache::Cache,
    pub violations: Violations,
    /// Parse and compare. Validation has its own, so that no registration delays producers.
    parsers: Validators,
    inspectors: Validators,
}

/// The registry's reply, or why there is none.
type Attempt = Result<Result<Reply>, ApiError>;

fn permit(broker: &Broker, caller: &Caller, request: &Request) -> Result<()> {
    let mut needs = request.needs().into_iter();
    let permitted =
        needs.try_for_each(|(operation, resource)| broker.permit(caller, operation, resource));
    permitted.map_err(|it| Code::FORBIDDEN.with(it.message))
}

/// Serves a request, and waits through a change of the coordinator.
pub async fn call(
    broker: &Broker,
    caller: &Caller,
    request: &Request,
    timeout: Duration,
) -> Result<Reply> {
    permit(broker, caller, request)?;
    let message = "the schema registry needs feature level 3: run `ottla cluster upgrade`";
    let refusal = || ApiError::new(ErrorCode::UnsupportedVersion, message);
    require_level(broker, LEVEL_0_3, refusal).map_err(|it| match it.code.is_retriable() {
        true => Code::NO_LEADER.with(it.message),
        false => Code::NOT_PERMITTED.with(it.message),
    })?;
    let image = broker.image.current();
    // New ids would collide with those that the restore brings.
    if image.backup.is_restoring() && caller.principal.is_some() {
        return Err(Code::NO_LEADER.with(RESTORING));
    }
    drop(image);
    let (deadline, mut last) = (Instant::now() + timeout, "the request timed out".to_owned());
    let attempts = async {
        loop {
            let error = match attempt(broker, caller, request).await {
                Ok(result) => return result,
                Err(error) => error,
            };
            let may_be_done = matches!(
                error.code,
                ErrorCode::NetworkException | ErrorCode::RequestTimedOut
            );
            if may_be_done && !request.is_repeatable() {
                return Err(Code::TIMEOUT.with(format!("{error}; the change may have been made")));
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
}

async fn attempt(broker: &Broker, caller: &Caller, request: &Request) -> Attempt {
    let id = state_of(broker, caller, SCHEMAS_TOPIC, "").await?;
    let leader = || broker.image.current().partition(id).map(|it| it.leader);
    let (before, mut applied) = (leader(), broker.image.applied());
    // The broker's own calls travel, too.
    let entering = Caller {
        listener: Listener::Client,
        ..caller.clone()
    };
    match broker.route(id, &entering)? {
        Place::Here => coordinate(broker, caller, request).await,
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
pub async fn forwarded(broker: &Broker, caller: &Caller, request: &Request) -> Attempt {
    match permit(broker, caller, request) {
        Ok(()) => coordinate(broker, caller, request).await,
        Err(denied) => Ok(Err(denied)),
    }
}

async fn coordinate(broker: &Broker, caller: &Caller, request: &Request) -> Attempt {
    let shard = broker.schema_coordinators.get(PartitionIndex(0));
    let shard = shard.ok_or_else(|| not_serving(ErrorCode::NotCoordinator))?;
    if let Request::Submit(submit) = request {
        return evaluate(broker, caller, &shard, Arc::new(submit.clone())).await;
    }
    let acl = |operation, name: &str| broker.permits(caller, operation, Resource::subject(name));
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
    broker: &Broker,
    caller: &Caller,
    shard: &Shard<SchemaCoordinator>,
    submit: Arc<Submit>,
) -> Attempt {
    let prepared = shard
        .look(|it| it.registry.prepare(&submit))
        .map_err(not_serving)?;
    let evaluated = match prepared {
        Ok(prepared) => match broker
            .schemas
            .parsers
            .run(move |_worker| prepared.evaluate())
            .await
        {
            Ok(evaluated) => Some(evaluated),
            Err(error) if error.code.is_retriable() => return Err(error),
            Err(_) => return Ok(Err(Code::INVALID_SCHEMA.with("the schema cannot be parsed"))),
        },
        Err(_) => None,
    };
    let mut is_changed = false;
    let reply = shard.ask(|it, moment, id| {
        it.step(moment, id, |registry, context, log| {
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

fn other_reply() -> Error {
    Code::FORWARDING.with("the coordinator's reply is of another kind")
}

/// See [`Schema::serialized`].
pub async fn serialized(broker: &Broker, caller: &Caller, id: SchemaId) -> Result<String> {
    let request = Request::Resolve { id, subject: None };
    let Reply::Bundle(bundle) = call(broker, caller, &request, TIMEOUT).await? else {
        return Err(other_reply());
    };
    let serialize = move |_worker| Schema::parse(&bundle).map(|it| it.serialized());
    broker
        .schemas
        .parsers
        .run(serialize)
        .await
        .map_err(|it| Code::STORE.with(it.message))?
}

/// For mirrors and restores.
pub async fn import(broker: &Broker, dump: Dump, dry_run: bool) -> Result<Imported> {
    let (caller, request) = (
        Caller::this_broker("schemas"),
        Request::Import {
            dump,
            dry_run,
            keep_configs: false,
        },
    );
    match call(broker, &caller, &request, TIMEOUT).await? {
        Reply::Imported(imported) => Ok(imported),
        _ => Err(other_reply()),
    }
}

/// A page of the registry, its revision, and where the next page begins.
pub async fn export(
    broker: &Broker,
    after: Option<(String, i32)>,
) -> Result<(Dump, u64, Option<(String, i32)>)> {
    let (caller, request) = (Caller::this_broker("schemas"), Request::Export { after });
    match call(broker, &caller, &request, TIMEOUT).await? {
        Reply::Dump {
            dump,
            revision,
            next,
        } => Ok((dump, revision, next)),
        _ => Err(other_reply()),
    }
}
