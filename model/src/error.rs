//! The table of error codes. Numbers and names are Kafka's. `ottla-proto` maps them to gRPC
//! statuses, and documents them for clients in `ottla/v1/common.proto`.

use std::fmt;

use serde::{Deserialize, Serialize};

/// What an error says about the effect of the failed request. Retries rely on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    /// The request had no effect.
    Definite,
    /// The request may have had its effect or not.
    Indefinite,
}

macro_rules! error_codes {
    ($(
        $(#[$doc:meta])*
        $variant:ident = $number:literal, $name:literal, $outcome:ident, $retriable:literal;
    )*) => {
        /// Why a request, or its part for one partition, failed.
        #[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[repr(i16)]
        pub enum ErrorCode {
            $($(#[$doc])* #[serde(rename = $name)] $variant = $number,)*
        }

        impl ErrorCode {
            /// Every code, in ascending order of number.
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$variant,)*];

            /// Kafka's number for this error.
            pub const fn number(self) -> i16 {
                self as i16
            }

            /// The name on the wire, in Kafka's spelling.
            pub const fn name(self) -> &'static str {
                match self { $(ErrorCode::$variant => $name,)* }
            }

            /// Whether the failed request may have had its effect.
            pub const fn outcome(self) -> Outcome {
                match self { $(ErrorCode::$variant => Outcome::$outcome,)* }
            }

            /// Whether the same request may succeed later without help.
            pub const fn is_retriable(self) -> bool {
                match self { $(ErrorCode::$variant => $retriable,)* }
            }

            /// The code with this number.
            pub fn from_number(number: i16) -> Option<ErrorCode> {
                match number { $($number => Some(ErrorCode::$variant),)* _ => None }
            }

            /// The code with this name.
            pub fn from_name(name: &str) -> Option<ErrorCode> {
                match name { $($name => Some(ErrorCode::$variant),)* _ => None }
            }
        }
    };
}

error_codes! {
    /// An error that no other code describes. It is always logged where it occurs.
    UnknownServerError = -1, "UNKNOWN_SERVER_ERROR", Indefinite, false;
    OffsetOutOfRange = 1, "OFFSET_OUT_OF_RANGE", Definite, false;
    /// A batch with a wrong checksum or an invalid structure.
    CorruptMessage = 2, "CORRUPT_MESSAGE", Definite, true;
    UnknownTopicOrPartition = 3, "UNKNOWN_TOPIC_OR_PARTITION", Definite, true;
    LeaderNotAvailable = 5, "LEADER_NOT_AVAILABLE", Definite, true;
    /// The broker is not the leader of the partition. Also returned for a write that was appended
    /// but not committed when the leader changed: its outcome is unknown.
    NotLeaderOrFollower = 6, "NOT_LEADER_OR_FOLLOWER", Indefinite, true;
    /// The write was appended, but not enough replicas acknowledged it in time.
    RequestTimedOut = 7, "REQUEST_TIMED_OUT", Indefinite, true;
    MessageTooLarge = 10, "MESSAGE_TOO_LARGE", Definite, false;
    OffsetMetadataTooLarge = 12, "OFFSET_METADATA_TOO_LARGE", Definite, false;
    NetworkException = 13, "NETWORK_EXCEPTION", Indefinite, true;
    /// The coordinator is reading its log.
    CoordinatorLoadInProgress = 14, "COORDINATOR_LOAD_IN_PROGRESS", Definite, true;
    CoordinatorNotAvailable = 15, "COORDINATOR_NOT_AVAILABLE", Indefinite, true;
    /// Another broker coordinates the group.
    NotCoordinator = 16, "NOT_COORDINATOR", Indefinite, true;
    InvalidTopic = 17, "INVALID_TOPIC_EXCEPTION", Definite, false;
    RecordListTooLarge = 18, "RECORD_LIST_TOO_LARGE", Definite, false;
    /// Fewer in-sync replicas than `min.insync.replicas`; nothing was appended.
    NotEnoughReplicas = 19, "NOT_ENOUGH_REPLICAS", Definite, true;
    /// The write was appended, but there were too few in-sync replicas before it was committed.
    NotEnoughReplicasAfterAppend = 20, "NOT_ENOUGH_REPLICAS_AFTER_APPEND", Indefinite, true;
    InvalidRequiredAcks = 21, "INVALID_REQUIRED_ACKS", Definite, false;
    IllegalGeneration = 22, "ILLEGAL_GENERATION", Definite, false;
    InconsistentGroupProtocol = 23, "INCONSISTENT_GROUP_PROTOCOL", Definite, false;
    InvalidGroupId = 24, "INVALID_GROUP_ID", Definite, false;
    UnknownMemberId = 25, "UNKNOWN_MEMBER_ID", Definite, false;
    InvalidSessionTimeout = 26, "INVALID_SESSION_TIMEOUT", Definite, false;
    RebalanceInProgress = 27, "REBALANCE_IN_PROGRESS", Definite, false;
    TopicAuthorizationFailed = 29, "TOPIC_AUTHORIZATION_FAILED", Definite, false;
    GroupAuthorizationFailed = 30, "GROUP_AUTHORIZATION_FAILED", Definite, false;
    ClusterAuthorizationFailed = 31, "CLUSTER_AUTHORIZATION_FAILED", Definite, false;
    InvalidTimestamp = 32, "INVALID_TIMESTAMP", Definite, false;
    UnsupportedSaslMechanism = 33, "UNSUPPORTED_SASL_MECHANISM", Definite, false;
    IllegalSaslState = 34, "ILLEGAL_SASL_STATE", Definite, false;
    UnsupportedVersion = 35, "UNSUPPORTED_VERSION", Definite, false;
    TopicAlreadyExists = 36, "TOPIC_ALREADY_EXISTS", Definite, false;
    InvalidPartitions = 37, "INVALID_PARTITIONS", Definite, false;
    InvalidReplicationFactor = 38, "INVALID_REPLICATION_FACTOR", Definite, false;
    InvalidReplicaAssignment = 39, "INVALID_REPLICA_ASSIGNMENT", Definite, false;
    InvalidConfig = 40, "INVALID_CONFIG", Definite, false;
    /// This controller is not the active one.
    NotController = 41, "NOT_CONTROLLER", Definite, true;
    InvalidRequest = 42, "INVALID_REQUEST", Definite, false;
    UnsupportedForMessageFormat = 43, "UNSUPPORTED_FOR_MESSAGE_FORMAT", Definite, false;
    PolicyViolation = 44, "POLICY_VIOLATION", Definite, false;
    OutOfOrderSequenceNumber = 45, "OUT_OF_ORDER_SEQUENCE_NUMBER", Definite, false;
    DuplicateSequenceNumber = 46, "DUPLICATE_SEQUENCE_NUMBER", Definite, false;
    InvalidProducerEpoch = 47, "INVALID_PRODUCER_EPOCH", Definite, false;
    /// The producer has no transaction in which this is possible.
    InvalidTxnState = 48, "INVALID_TXN_STATE", Definite, false;
    /// The producer id does not belong to the transactional id.
    InvalidProducerIdMapping = 49, "INVALID_PRODUCER_ID_MAPPING", Definite, false;
    InvalidTransactionTimeout = 50, "INVALID_TRANSACTION_TIMEOUT", Definite, false;
    /// The producer's last transaction is still being ended.
    ConcurrentTransactions = 51, "CONCURRENT_TRANSACTIONS", Definite, true;
    TransactionalIdAuthorizationFailed = 53, "TRANSACTIONAL_ID_AUTHORIZATION_FAILED", Definite, false;
    /// The log cannot be read or written.
    StorageError = 56, "KAFKA_STORAGE_ERROR", Indefinite, true;
    SaslAuthenticationFailed = 58, "SASL_AUTHENTICATION_FAILED", Definite, false;
    UnknownProducerId = 59, "UNKNOWN_PRODUCER_ID", Definite, false;
    NonEmptyGroup = 68, "NON_EMPTY_GROUP", Definite, false;
    GroupIdNotFound = 69, "GROUP_ID_NOT_FOUND", Definite, false;
    TopicDeletionDisabled = 73, "TOPIC_DELETION_DISABLED", Definite, false;
    FencedLeaderEpoch = 74, "FENCED_LEADER_EPOCH", Definite, true;
    UnknownLeaderEpoch = 75, "UNKNOWN_LEADER_EPOCH", Definite, true;
    UnsupportedCompressionType = 76, "UNSUPPORTED_COMPRESSION_TYPE", Definite, false;
    StaleBrokerEpoch = 77, "STALE_BROKER_EPOCH", Definite, false;
    OffsetNotAvailable = 78, "OFFSET_NOT_AVAILABLE", Definite, true;
    /// A new member of a group got its id, and joins again with it.
    MemberIdRequired = 79, "MEMBER_ID_REQUIRED", Definite, false;
    PreferredLeaderNotAvailable = 80, "PREFERRED_LEADER_NOT_AVAILABLE", Definite, true;
    GroupMaxSizeReached = 81, "GROUP_MAX_SIZE_REACHED", Definite, false;
    /// Another member with the same static id has taken its place.
    FencedInstanceId = 82, "FENCED_INSTANCE_ID", Definite, false;
    EligibleLeadersNotAvailable = 83, "ELIGIBLE_LEADERS_NOT_AVAILABLE", Definite, true;
    ElectionNotNeeded = 84, "ELECTION_NOT_NEEDED", Definite, false;
    NoReassignmentInProgress = 85, "NO_REASSIGNMENT_IN_PROGRESS", Definite, false;
    GroupSubscribedToTopic = 86, "GROUP_SUBSCRIBED_TO_TOPIC", Definite, false;
    /// A record that the topic does not accept, such as one without a key in a compacted topic.
    InvalidRecord = 87, "INVALID_RECORD", Definite, false;
    /// The offset is part of a transaction that has not ended.
    UnstableOffsetCommit = 88, "UNSTABLE_OFFSET_COMMIT", Definite, true;
    /// There are too many requests at once. Retry after a pause.
    ThrottlingQuotaExceeded = 89, "THROTTLING_QUOTA_EXCEEDED", Definite, true;
    /// Another producer with the same transactional id has taken over.
    ProducerFenced = 90, "PRODUCER_FENCED", Definite, false;
    ResourceNotFound = 91, "RESOURCE_NOT_FOUND", Definite, false;
    DuplicateResource = 92, "DUPLICATE_RESOURCE", Definite, false;
    UnacceptableCredential = 93, "UNACCEPTABLE_CREDENTIAL", Definite, false;
    InvalidUpdateVersion = 95, "INVALID_UPDATE_VERSION", Definite, false;
    UnknownTopicId = 100, "UNKNOWN_TOPIC_ID", Definite, true;
    DuplicateBrokerRegistration = 101, "DUPLICATE_BROKER_REGISTRATION", Definite, false;
    BrokerIdNotRegistered = 102, "BROKER_ID_NOT_REGISTERED", Definite, false;
    InconsistentTopicId = 103, "INCONSISTENT_TOPIC_ID", Definite, true;
    InconsistentClusterId = 104, "INCONSISTENT_CLUSTER_ID", Definite, false;
    TransactionalIdNotFound = 105, "TRANSACTIONAL_ID_NOT_FOUND", Definite, false;
    IneligibleReplica = 107, "INELIGIBLE_REPLICA", Definite, false;
    NewLeaderElected = 108, "NEW_LEADER_ELECTED", Definite, false;
    FencedMemberEpoch = 110, "FENCED_MEMBER_EPOCH", Definite, false;
    UnreleasedInstanceId = 111, "UNRELEASED_INSTANCE_ID", Definite, false;
    UnsupportedAssignor = 112, "UNSUPPORTED_ASSIGNOR", Definite, false;
    StaleMemberEpoch = 113, "STALE_MEMBER_EPOCH", Definite, false;
    /// The transaction can only be aborted.
    TransactionAbortable = 120, "TRANSACTION_ABORTABLE", Definite, false;
    /// The member of a share group does not hold the record.
    InvalidRecordState = 121, "INVALID_RECORD_STATE", Definite, false;
    ShareSessionNotFound = 122, "SHARE_SESSION_NOT_FOUND", Definite, true;
    InvalidShareSessionEpoch = 123, "INVALID_SHARE_SESSION_EPOCH", Definite, true;
    /// The share group's offsets were altered or deleted since the leader read them.
    FencedStateEpoch = 124, "FENCED_STATE_EPOCH", Definite, false;
    InvalidRegularExpression = 128, "INVALID_REGULAR_EXPRESSION", Definite, false;
    StreamsInvalidTopology = 130, "STREAMS_INVALID_TOPOLOGY", Definite, false;
    StreamsInvalidTopologyEpoch = 131, "STREAMS_INVALID_TOPOLOGY_EPOCH", Definite, false;
    StreamsTopologyFenced = 132, "STREAMS_TOPOLOGY_FENCED", Definite, false;
    ShareSessionLimitReached = 133, "SHARE_SESSION_LIMIT_REACHED", Definite, true;
    /// No majority of the controllers answers, so the metadata cannot change. Ottla's own code,
    /// outside Kafka's range.
    NoControllerQuorum = 1001, "NO_CONTROLLER_QUORUM", Indefinite, true;
    /// The node is starting and does not serve requests yet. Ottla's own code.
    NodeStarting = 1002, "NODE_STARTING", Definite, true;
    /// The node is shutting down. Ottla's own code.
    NodeShuttingDown = 1003, "NODE_SHUTTING_DOWN", Definite, true;
    /// The broker's disk has less free space than its reserve; nothing was appended. Ottla's own
    /// code.
    DiskFull = 1004, "DISK_FULL", Definite, true;
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Debug for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// An error of a request: the code for programs, and a message for people that says what was wrong,
/// where, and what to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: String,
    /// The path of the request field at fault (`topics[0].name`), if there is one.
    pub field: Option<String>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> ApiError {
        ApiError {
            code,
            message: message.into(),
            field: None,
        }
    }

    /// Sets the path of the request field at fault.
    #[must_use]
    pub fn in_field(mut self, field: impl Into<String>) -> ApiError {
        self.field = Some(field.into());
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_are_unique_and_round_trip() {
        for pair in ErrorCode::ALL.windows(2) {
            assert!(
                pair[0].number() < pair[1].number(),
                "{} before {}",
                pair[0],
                pair[1]
            );
        }
        for code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), Some(*code));
            assert_eq!(ErrorCode::from_name(code.name()), Some(*code));
        }
    }
}
