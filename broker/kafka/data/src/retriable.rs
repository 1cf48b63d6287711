//! The error code for a transient condition, by API.
//!
//! Whether a client retries depends on the API as well as on the code: each has a short list of
//! expected codes, and fails the record, the transaction or the application on any other. The lists
//! here hold what Java (3.9 to 4.4), librdkafka and franz-go all get over.

use ottla_model::ErrorCode;
use ottla_model::ErrorCode as E;

use super::errors::number;

/// APIs whose clients expect the same codes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expects {
    Produce,
    /// A partition of `Fetch`.
    Fetch,
    /// `ListOffsets` and `OffsetForLeaderEpoch`.
    Offsets,
    /// `Heartbeat` and `SyncGroup`.
    ClassicMember,
    /// `InitProducerId`, `AddPartitionsToTxn`, `AddOffsetsToTxn` and `EndTxn`.
    Transaction,
    TxnOffsetCommit,
}

impl Expects {
    /// The code that clients of the API get for an error. Only transient conditions change theirs.
    pub fn code(self, code: ErrorCode) -> ErrorCode {
        use Expects::{ClassicMember, Fetch, Offsets, Produce, Transaction, TxnOffsetCommit};
        match (self, code) {
            // The transaction can be aborted and repeated.
            (TxnOffsetCommit, E::StaleMemberEpoch) => E::IllegalGeneration,
            _ if !code.is_retriable() => code,

            (Produce | Fetch | Offsets, E::StorageError | E::DiskFull) => E::StorageError,
            (Produce | Fetch | Offsets, E::UnknownTopicOrPartition | E::UnknownTopicId)
            | (Produce | Fetch | Offsets, E::NotLeaderOrFollower | E::CorruptMessage)
            | (Produce, E::RequestTimedOut | E::NotEnoughReplicasAfterAppend)
            | (
                Fetch | Offsets,
                E::FencedLeaderEpoch | E::UnknownLeaderEpoch | E::OffsetNotAvailable,
            )
            | (
                ClassicMember | Transaction | TxnOffsetCommit,
                E::NotCoordinator | E::CoordinatorNotAvailable,
            )
            | (Transaction, E::ConcurrentTransactions)
            | (TxnOffsetCommit, E::UnknownTopicOrPartition) => code,

            (Produce, E::NodeShuttingDown | E::NodeStarting | E::LeaderNotAvailable)
            | (Fetch, _) => E::NotLeaderOrFollower,
            // Overload, or the transaction coordinator did not answer: nothing was appended.
            (Produce, _) => E::NotEnoughReplicas,
            (Offsets, _) => E::LeaderNotAvailable,
            (ClassicMember, _) => E::CoordinatorNotAvailable,
            (Transaction | TxnOffsetCommit, _) => E::CoordinatorLoadInProgress,
        }
    }

    /// Kafka's number for [`Expects::code`].
    pub fn number(self, code: ErrorCode) -> i16 {
        number(self.code(code))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Kafka's numbers after which librdkafka, and Java from 3.9 to 4.4, ask again, by their
    /// response handlers. franz-go retries all of them.
    const RETRIED: [(Expects, &[i16]); 6] = [
        (Expects::Produce, &[3, 5, 6, 7, 19, 20, 56]),
        (Expects::Fetch, &[3, 6, 56, 74, 75, 78]),
        (Expects::Offsets, &[3, 5, 6, 56, 74, 75, 78]),
        (Expects::ClassicMember, &[15, 16]),
        (Expects::Transaction, &[14, 15, 16, 51]),
        (Expects::TxnOffsetCommit, &[3, 7, 14, 15, 16]),
    ];

    #[test]
    fn every_transient_condition_gets_a_code_that_clients_retry() {
        // Corruption is reported, and only clients that send topic ids hear of unknown ones.
        let is_transient =
            |it: &&E| it.is_retriable() && !matches!(it, E::CorruptMessage | E::UnknownTopicId);
        for (api, retried) in RETRIED {
            for code in E::ALL.iter().filter(is_transient) {
                assert!(retried.contains(&api.number(*code)), "{api:?}: {code}");
            }
            assert_eq!(
                api.code(E::TopicAuthorizationFailed),
                E::TopicAuthorizationFailed
            );
        }
    }

    #[test]
    fn a_rebalance_is_not_fatal_for_a_transaction() {
        assert_eq!(
            Expects::TxnOffsetCommit.code(E::StaleMemberEpoch),
            E::IllegalGeneration
        );
    }
}
