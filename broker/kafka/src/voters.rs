//! `AddRaftVoter` and `RemoveRaftVoter` (KIP-853): what `ottla quorum add` and `remove` do.

use ottla_broker_admin::quorum;
use ottla_broker_cluster::quorum::{Quorum, QuorumReplica, VoterChange};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, number};
use ottla_kafka::Text;
use ottla_kafka::messages::cluster::{
    AddRaftVoterRequest, AddRaftVoterResponse, RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_metadata::Endpoint;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};
use tokio::time::Instant;

use super::topics::deadline;

/// The timeout of a removal, whose request has none.
const REMOVAL_TIMEOUT_MS: i32 = 30_000;
/// Kafka's numbers for refusals.
const INCONSISTENT_CLUSTER_ID: i16 = 104;
const DUPLICATE_VOTER: i16 = 126;
const VOTER_NOT_FOUND: i16 = 127;

/// Kafka's number for an error, and its message.
struct Refusal(i16, String);

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Refusal {
        Refusal(number(error.code), error.message)
    }
}

fn outcome(result: Result<(), Refusal>) -> (i16, Option<Text>) {
    result.map_or_else(
        |it| (it.0, Some(Text::from(it.1))),
        |()| (errors::NONE, None),
    )
}

/// The voter with this id, for a request that means this cluster.
fn voter<'q>(
    quorum: &'q Quorum,
    cluster: Option<&Text>,
    id: i32,
) -> Result<Option<&'q QuorumReplica>, Refusal> {
    if let Some(other) = cluster.filter(|it| **it != quorum.cluster_id) {
        let message = format!("this is cluster {}, not {other}", quorum.cluster_id);
        return Err(Refusal(INCONSISTENT_CLUSTER_ID, message));
    }
    Ok(quorum.voters.iter().find(|it| it.node == id))
}

/// Answers by the `quorum` of a caller who may change it. The new controller tells its directory id
/// itself.
pub async fn add_voter<F: Future<Output = Result<(), ApiError>>>(
    request: &AddRaftVoterRequest,
    quorum: Result<Quorum, ApiError>,
    change: impl FnOnce(VoterChange) -> F,
) -> AddRaftVoterResponse {
    let id = request.voter_id;
    let added = async {
        if voter(&quorum?, request.cluster_id.as_ref(), id)?.is_some() {
            return Err(Refusal(
                DUPLICATE_VOTER,
                format!("controller {id} is a voter already"),
            ));
        }
        let listener = request.listeners.first().ok_or_else(|| {
            ApiError::new(
                ErrorCode::InvalidRequest,
                "the controller's listener is missing",
            )
        })?;
        let endpoint = Endpoint {
            host: listener.host.to_string(),
            port: listener.port,
        };
        Ok(change(VoterChange::Add(NodeId(id), endpoint)).await?)
    };
    let (error_code, error_message) = outcome(added.await);
    AddRaftVoterResponse {
        error_code,
        error_message,
        ..AddRaftVoterResponse::default()
    }
}

/// Answers by the `quorum` of a caller who may change it.
pub async fn remove_voter<F: Future<Output = Result<(), ApiError>>>(
    request: &RemoveRaftVoterRequest,
    quorum: Result<Quorum, ApiError>,
    change: impl FnOnce(VoterChange) -> F,
) -> RemoveRaftVoterResponse {
    let id = request.voter_id;
    let removed = async {
        let quorum = quorum?;
        let voter = voter(&quorum, request.cluster_id.as_ref(), id)?;
        if voter.is_none_or(|it| *it.directory.as_bytes() != request.voter_directory_id.0) {
            let message = format!("there is no voter {id} with this directory id");
            return Err(Refusal(VOTER_NOT_FOUND, message));
        }
        Ok(change(VoterChange::Remove(NodeId(id))).await?)
    };
    let (error_code, error_message) = outcome(removed.await);
    RemoveRaftVoterResponse {
        error_code,
        error_message,
        ..RemoveRaftVoterResponse::default()
    }
}

async fn changeable(call: &Call, until: Instant) -> Result<Quorum, ApiError> {
    quorum::controllers(&call.broker, &call.caller)
        .await?
        .quorum(until)
        .await
}

pub async fn add(call: Call, request: AddRaftVoterRequest) -> Answer {
    let until = deadline(request.timeout_ms);
    let change = |it| quorum::change(&call.broker, &call.caller, until, it);
    let response = add_voter(&request, changeable(&call, until).await, change).await;
    call.answer(&response)
}

pub async fn remove(call: Call, request: RemoveRaftVoterRequest) -> Answer {
    let until = deadline(REMOVAL_TIMEOUT_MS);
    let change = |it| quorum::change(&call.broker, &call.caller, until, it);
    let response = remove_voter(&request, changeable(&call, until).await, change).await;
    call.answer(&response)
}
