//! Why a coordinator refuses a request.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::record::State;
use super::{ID_BYTES_MAX, IDS_MAX, PARTITIONS_MAX};

/// Why a request was refused. It had no effect, except that [`Refusal::Unfinished`] may follow the
/// abort of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error("a transactional id must have between 1 and {ID_BYTES_MAX} bytes")]
    InvalidId,
    #[error(
        "the transaction timeout is {timeout_ms} ms; it must be between 1 and {timeout_max_ms} ms \
         (transaction.max.timeout.ms)"
    )]
    InvalidTimeout {
        timeout_ms: i32,
        timeout_max_ms: i32,
    },
    #[error("the request has no partitions")]
    NoPartitions,
    #[error(
        "the coordinator has {IDS_MAX} transactional ids, which is the limit; \
         an id that is unused for 7 days is removed"
    )]
    TooManyIds,
    #[error("a transaction can have at most {PARTITIONS_MAX} partitions")]
    TooManyPartitions,
    /// An administrator asks for an id that does not exist.
    #[error("there is no such transactional id; `ottla txn list` shows all")]
    UnknownId,
    /// An administrator asks for another transaction than the last one.
    #[error("the last transaction of the transactional id has the number {number}")]
    OtherNumber { number: i64 },
    /// The transactional id does not exist, or another producer id has it.
    #[error("the producer id does not belong to the transactional id; initialize the producer")]
    UnknownProducer,
    #[error(
        "the epoch of the producer is old: its transaction has ended, or another producer has the \
         transactional id"
    )]
    Fenced,
    #[error("the previous transaction is not complete yet; retry")]
    Unfinished,
    /// A leader asks about a partition of a producer that has no open transaction.
    #[error("the producer has no open transaction; abort it, and begin another one")]
    NotOpen,
    /// It timed out, or an administrator aborted it.
    #[error("the transaction was aborted; abort it in the producer, and begin another one")]
    Aborted,
    #[error("the request does not fit the state of the transaction: {}", state.name())]
    WrongState { state: State },
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> ApiError {
        ApiError::new(refusal.code(), refusal.to_string())
    }
}

impl Refusal {
    /// The code on the wire.
    pub fn code(self) -> ErrorCode {
        match self {
            Refusal::InvalidId | Refusal::NoPartitions => ErrorCode::InvalidRequest,
            Refusal::InvalidTimeout { .. } => ErrorCode::InvalidTransactionTimeout,
            Refusal::TooManyIds | Refusal::TooManyPartitions => ErrorCode::PolicyViolation,
            Refusal::UnknownId => ErrorCode::TransactionalIdNotFound,
            Refusal::UnknownProducer => ErrorCode::InvalidProducerIdMapping,
            Refusal::Fenced => ErrorCode::ProducerFenced,
            Refusal::Unfinished => ErrorCode::ConcurrentTransactions,
            Refusal::NotOpen | Refusal::Aborted => ErrorCode::TransactionAbortable,
            Refusal::WrongState { .. } | Refusal::OtherNumber { .. } => ErrorCode::InvalidTxnState,
        }
    }
}
