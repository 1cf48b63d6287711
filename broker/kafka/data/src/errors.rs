//! Errors as Kafka clients know them.

use ottla_broker_base::Caller;
use ottla_broker_service::lookup::{Leader, PartitionError};
use ottla_kafka::Text;
use ottla_kafka::messages::{LeaderIdAndEpoch, NodeEndpoint};
use ottla_metadata::Endpoint;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

/// The number of success.
pub const NONE: i16 = 0;

/// Kafka's number for an error. Ottla's own codes become those to which clients react in the same
/// way.
pub fn number(code: ErrorCode) -> i16 {
    let known = match code {
        // Clients try again, in case another controller or broker answers.
        ErrorCode::NoControllerQuorum => ErrorCode::RequestTimedOut,
        ErrorCode::NodeStarting => ErrorCode::LeaderNotAvailable,
        ErrorCode::NodeShuttingDown => ErrorCode::NetworkException,
        ErrorCode::DiskFull => ErrorCode::StorageError,
        known => known,
    };
    known.number()
}

/// The number for the outcome of a request.
pub fn of(error: Option<&ApiError>) -> i16 {
    error.map_or(NONE, |error| number(error.code))
}

/// Whether an error tells a member of a group what to do next. Every member gets some, so nothing
/// is wrong.
pub fn is_instruction(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::MemberIdRequired | ErrorCode::RebalanceInProgress
    )
}

/// The message of an error.
pub fn message(error: &ApiError) -> Option<Text> {
    Some(Text::from(error.message.as_str()))
}

/// The leaders that errors of a response name, with their addresses (KIP-951).
#[derive(Debug, Default)]
pub struct Leaders<'a> {
    listener: Option<&'a str>,
    endpoints: Vec<NodeEndpoint>,
}

impl Leaders<'_> {
    pub fn for_client(caller: &Caller) -> Leaders<'_> {
        Leaders {
            listener: caller.listener_name(),
            endpoints: Vec::new(),
        }
    }

    /// The leader for the client that got this error; unknown if the error is about something else.
    pub fn of(&mut self, refused: &PartitionError) -> LeaderIdAndEpoch {
        // A client that knows a newer epoch has no use for this broker's.
        let leader = refused
            .leader
            .as_ref()
            .filter(|_| refused.error.code != ErrorCode::UnknownLeaderEpoch);
        let Some((leader, endpoint)) =
            leader.and_then(|it| Some((it, it.endpoint(self.listener)?)))
        else {
            return LeaderIdAndEpoch::default();
        };
        self.add(leader, endpoint);
        LeaderIdAndEpoch {
            leader_id: leader.id.0,
            leader_epoch: leader.epoch.0,
        }
    }

    fn add(&mut self, leader: &Leader, endpoint: &Endpoint) {
        if self
            .endpoints
            .iter()
            .any(|known| known.node_id == leader.id.0)
        {
            return;
        }
        self.endpoints.push(NodeEndpoint {
            node_id: leader.id.0,
            host: Text::from(endpoint.host.as_str()),
            port: i32::from(endpoint.port),
            rack: None,
        });
    }

    pub fn endpoints(self) -> Vec<NodeEndpoint> {
        self.endpoints
    }
}

/// The number of an error for a version of an API. `fenced` is the first version whose clients know
/// that their producer can be fenced, and `abortable` the first that know of transactions that can
/// only be aborted.
pub fn number_in(version: i16, code: ErrorCode, fenced: i16, abortable: i16) -> i16 {
    number(match code {
        ErrorCode::ProducerFenced if version < fenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < abortable => ErrorCode::InvalidTxnState,
        code => code,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Clients take unknown numbers for errors that no retry helps.
    #[test]
    fn clients_know_every_error_and_retry_the_same_ones() {
        for code in ErrorCode::ALL {
            let number = number(*code);
            assert!(number < 200, "{code}");
            let known = ErrorCode::from_number(number).expect("a code of Kafka's");
            assert_eq!(known.is_retriable(), code.is_retriable(), "{code}");
        }
    }
}
