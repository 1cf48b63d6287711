//! Errors on the wire: the table from error codes to gRPC codes, and the details of a status
//! (`google.rpc.ErrorInfo`, `BadRequest`, `RetryInfo`). `ottla/v1/common.proto` documents both for
//! clients.

use std::collections::HashMap;
use std::time::Duration;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};

use crate::v1;

/// The domain of our error reasons in `google.rpc.ErrorInfo`.
pub const ERROR_DOMAIN: &str = "ottla";

/// How long a client should wait before it retries.
const RETRY_DELAY: Duration = Duration::from_millis(50);

/// The gRPC code that stands for an error code.
#[allow(clippy::too_many_lines, reason = "one table")]
pub fn grpc_code(code: ErrorCode) -> Code {
    use ErrorCode as E;
    match code {
        E::UnknownServerError | E::StorageError => Code::Internal,
        E::OffsetOutOfRange => Code::OutOfRange,
        E::CorruptMessage
        | E::InvalidTopic
        | E::InvalidRequiredAcks
        | E::InvalidTimestamp
        | E::InvalidPartitions
        | E::InvalidReplicationFactor
        | E::InvalidReplicaAssignment
        | E::InvalidConfig
        | E::InvalidRequest
        | E::UnsupportedForMessageFormat
        | E::UnsupportedCompressionType
        | E::MessageTooLarge
        | E::RecordListTooLarge
        | E::InvalidRecord
        | E::OffsetMetadataTooLarge
        | E::InvalidGroupId
        | E::InvalidSessionTimeout
        | E::UnsupportedAssignor
        | E::UnsupportedSaslMechanism
        | E::DuplicateResource
        | E::UnacceptableCredential
        | E::InvalidTransactionTimeout
        | E::StreamsInvalidTopology
        | E::InvalidRegularExpression => Code::InvalidArgument,
        E::UnknownTopicOrPartition
        | E::UnknownTopicId
        | E::BrokerIdNotRegistered
        | E::GroupIdNotFound
        | E::ResourceNotFound
        | E::TransactionalIdNotFound
        | E::UnknownMemberId => Code::NotFound,
        E::TopicAlreadyExists | E::DuplicateBrokerRegistration => Code::AlreadyExists,
        E::PolicyViolation
        | E::TopicDeletionDisabled
        | E::TopicAuthorizationFailed
        | E::GroupAuthorizationFailed
        | E::ClusterAuthorizationFailed
        | E::TransactionalIdAuthorizationFailed => Code::PermissionDenied,
        E::SaslAuthenticationFailed => Code::Unauthenticated,
        E::UnsupportedVersion => Code::Unimplemented,
        E::RequestTimedOut => Code::DeadlineExceeded,
        E::ThrottlingQuotaExceeded
        | E::DiskFull
        | E::GroupMaxSizeReached
        | E::ShareSessionLimitReached => Code::ResourceExhausted,
        E::InvalidUpdateVersion | E::TransactionAbortable => Code::Aborted,
        E::LeaderNotAvailable
        | E::NetworkException
        | E::NotEnoughReplicas
        | E::NotEnoughReplicasAfterAppend
        | E::OffsetNotAvailable
        | E::PreferredLeaderNotAvailable
        | E::EligibleLeadersNotAvailable
        | E::NotController
        | E::NoControllerQuorum
        | E::NodeStarting
        | E::NodeShuttingDown
        | E::CoordinatorLoadInProgress
        | E::CoordinatorNotAvailable
        | E::NotCoordinator
        | E::ConcurrentTransactions
        | E::UnstableOffsetCommit => Code::Unavailable,
        E::NotLeaderOrFollower
        | E::OutOfOrderSequenceNumber
        | E::DuplicateSequenceNumber
        | E::InvalidProducerEpoch
        | E::UnknownProducerId
        | E::FencedLeaderEpoch
        | E::UnknownLeaderEpoch
        | E::StaleBrokerEpoch
        | E::ElectionNotNeeded
        | E::NoReassignmentInProgress
        | E::InconsistentTopicId
        | E::InconsistentClusterId
        | E::IneligibleReplica
        | E::NewLeaderElected
        | E::IllegalGeneration
        | E::InconsistentGroupProtocol
        | E::RebalanceInProgress
        | E::NonEmptyGroup
        | E::MemberIdRequired
        | E::FencedInstanceId
        | E::GroupSubscribedToTopic
        | E::FencedMemberEpoch
        | E::UnreleasedInstanceId
        | E::IllegalSaslState
        | E::InvalidTxnState
        | E::InvalidProducerIdMapping
        | E::ProducerFenced
        | E::InvalidRecordState
        | E::ShareSessionNotFound
        | E::InvalidShareSessionEpoch
        | E::FencedStateEpoch
        | E::StreamsInvalidTopologyEpoch
        | E::StreamsTopologyFenced
        | E::StaleMemberEpoch => Code::FailedPrecondition,
    }
}

/// The name of a gRPC code as its specification spells it.
pub fn canonical_name(code: Code) -> String {
    let mut name = String::new();
    for letter in format!("{code:?}").chars() {
        if letter.is_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

/// The longest message of a status, in bytes. It is sent in headers, whose size is limited: a
/// message that repeats a whole request would break the caller's connection.
const MESSAGE_BYTES_MAX: usize = 1_024;

fn capped(message: &str) -> String {
    if message.len() <= MESSAGE_BYTES_MAX {
        return message.to_owned();
    }
    let end = message.floor_char_boundary(MESSAGE_BYTES_MAX);
    format!("{}…", &message[..end])
}

/// Whether the same request usually fails again, because what it names does not exist or is
/// damaged. These codes are retriable nevertheless: the metadata may still be on its way, or the
/// bytes were damaged in transit.
fn usually_persists(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::CorruptMessage
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InconsistentTopicId
    )
}

/// When to send the same request again; `None` if that does not help.
fn retry_delay(error: &ApiError) -> Option<Duration> {
    let may_pass = error.code.is_retriable() && !usually_persists(error.code);
    // A request with a field at fault must be changed first.
    (may_pass && error.field.is_none()).then_some(RETRY_DELAY)
}

/// The status for an error, with its details.
pub fn to_status(error: &ApiError) -> Status {
    let mut details = ErrorDetails::with_error_info(
        error.code.name(),
        ERROR_DOMAIN,
        HashMap::from([("code".to_owned(), error.code.number().to_string())]),
    );
    if let Some(field) = &error.field {
        details.add_bad_request_violation(capped(field), capped(&error.message));
    }
    if let Some(delay) = retry_delay(error) {
        details.set_retry_info(Some(delay));
    }
    Status::with_error_details(grpc_code(error.code), capped(&error.message), details)
}

/// The error in a status, if it came from Ottla.
pub fn from_status(status: &Status) -> Option<ApiError> {
    let details = status.get_error_details();
    let info = details
        .error_info()
        .filter(|info| info.domain == ERROR_DOMAIN)?;
    let code = ErrorCode::from_name(&info.reason)?;
    let field = details
        .bad_request()
        .and_then(|bad| bad.field_violations.first())
        .map(|violation| violation.field.clone());
    Some(ApiError {
        code,
        message: status.message().to_owned(),
        field,
    })
}

impl From<&ApiError> for v1::Error {
    fn from(error: &ApiError) -> v1::Error {
        v1::Error {
            code: i32::from(error.code.number()),
            reason: error.code.name().to_owned(),
            message: error.message.clone(),
            leader: None,
            field: error.field.clone().unwrap_or_default(),
        }
    }
}

impl From<&v1::Error> for ApiError {
    fn from(error: &v1::Error) -> ApiError {
        let code = i16::try_from(error.code)
            .ok()
            .and_then(ErrorCode::from_number)
            .unwrap_or(ErrorCode::UnknownServerError);
        let field = Some(error.field.clone()).filter(|field| !field.is_empty());
        ApiError {
            code,
            message: error.message.clone(),
            field,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::error::Outcome;

    use super::*;

    #[test]
    fn every_refusal_survives_the_wire() {
        for code in ErrorCode::ALL {
            let error = ApiError::new(*code, "what, where, and what to do").in_field("topic");
            let status = to_status(&error);
            assert_eq!(from_status(&status), Some(error.clone()));
            assert_eq!(ApiError::from(&v1::Error::from(&error)), error);
        }
    }

    #[test]
    fn only_what_may_pass_by_waiting_says_when_to_try_again() {
        let says = |error: ApiError| to_status(&error).get_details_retry_info().is_some();
        for (code, expected) in [
            (ErrorCode::LeaderNotAvailable, true),
            (ErrorCode::ThrottlingQuotaExceeded, true),
            (ErrorCode::UnknownTopicOrPartition, false),
            (ErrorCode::CorruptMessage, false),
            (ErrorCode::InvalidRequest, false),
        ] {
            assert_eq!(says(ApiError::new(code, "why")), expected, "{code}");
            assert!(
                !says(ApiError::new(code, "why").in_field("topic")),
                "{code}"
            );
        }
    }

    /// The rows of the table in `common.proto`.
    fn documented() -> String {
        let row = |code: &ErrorCode| {
            let retry = match (code.is_retriable(), usually_persists(*code)) {
                (false, _) => "no",
                (true, true) => "maybe",
                (true, false) => "yes",
            };
            let effect = match code.outcome() {
                Outcome::Definite => "none",
                Outcome::Indefinite => "unknown",
            };
            let (name, number) = (code.name(), code.number());
            let status = canonical_name(grpc_code(*code));
            format!("//   {name:<37} {number:>4}  {status:<19}  {retry:<5}  {effect}\n")
        };
        ErrorCode::ALL.iter().map(row).collect()
    }

    #[test]
    fn the_table_of_errors_in_the_proto_file_is_the_one_that_holds() {
        let file = include_str!("../ottla/v1/common.proto");
        let rows = documented();
        assert!(file.contains(&rows), "common.proto must say:\n{rows}");
        let is_row = |line: &&str| {
            let text = line.strip_prefix("//   ").unwrap_or_default();
            text.starts_with(|first: char| first.is_ascii_uppercase())
        };
        assert_eq!(file.lines().filter(is_row).count(), ErrorCode::ALL.len());
    }

    #[test]
    fn a_message_that_echoes_too_much_is_cut() {
        let error = ApiError::new(ErrorCode::InvalidTopic, "ä".repeat(100_000)).in_field("name");
        let status = to_status(&error);
        assert!(status.message().len() < 1_100);
        assert!(status.details().len() < 3_000);
    }

    #[test]
    fn a_foreign_status_is_no_refusal_of_ours() {
        assert_eq!(from_status(&Status::unavailable("proxy")), None);
    }
}
