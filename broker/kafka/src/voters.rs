//! `AddRaftVoter` and `RemoveRaftVoter` (KIP-853): what `ottla quorum add` and `remove` do.

use ottla_broker_admin::quorum;
use ottla_broker_cluster::quorum::{QuorumReplica, VoterChange};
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

use super::metadata::cluster_id;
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

/// The voter with this id, for a caller who may change the quorum and means this cluster.
async fn voter(
    call: &Call,
    cluster: Option<&Text>,
    id: i32,
    until: Instant,
) -> Result<Option<QuorumReplica>, Refusal> {
    let controllers = quorum::controllers(&call.broker, &call.caller).await?;
    let own = cluster_id(&call.broker.image.current());
    if let Some(other) = cluster.filter(|it| **it != own) {
        let message = format!("this is cluster {own}, not {other}");
        return Err(Refusal(INCONSISTENT_CLUSTER_ID, message));
    }
    let voters = controllers.quorum(until).await?.voters;
    Ok(voters.into_iter().find(|it| it.node == id))
}

/// The new controller tells its directory id itself.
pub async fn add(call: Call, request: AddRaftVoterRequest) -> Answer {
    let (id, until) = (request.voter_id, deadline(request.timeout_ms));
    let added = async {
        if voter(&call, request.cluster_id.as_ref(), id, until)
            .await?
            .is_some()
        {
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
        let change = VoterChange::Add(NodeId(id), endpoint);
        Ok(quorum::change(&call.broker, &call.caller, until, change).await?)
    };
    let (error_code, error_message) = outcome(added.await);
    call.answer(&AddRaftVoterResponse {
        error_code,
        error_message,
        ..AddRaftVoterResponse::default()
    })
}

pub async fn remove(call: Call, request: RemoveRaftVoterRequest) -> Answer {
    let (id, until) = (request.voter_id, deadline(REMOVAL_TIMEOUT_MS));
    let removed = async {
        let voter = voter(&call, request.cluster_id.as_ref(), id, until).await?;
        if voter.is_none_or(|it| *it.directory.as_bytes() != request.voter_directory_id.0) {
            let message = format!("there is no voter {id} with this directory id");
            return Err(Refusal(VOTER_NOT_FOUND, message));
        }
        let change = VoterChange::Remove(NodeId(id));
        Ok(quorum::change(&call.broker, &call.caller, until, change).await?)
    };
    let (error_code, error_message) = outcome(removed.await);
    call.answer(&RemoveRaftVoterResponse {
        error_code,
        error_message,
        ..RemoveRaftVoterResponse::default()
    })
}
