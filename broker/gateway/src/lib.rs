//! What a broker does in place of a client library: it partitions and batches plain records, finds
//! leaders and coordinators, retries, and is a member of a consumer group. The decisions are in
//! `ottla_broker_core::gateway`.

pub mod ack;
pub mod coordinator;
pub mod publish;
mod retry;
pub mod subscribe;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

/// The error for a field of a request.
pub fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}
