//! What a broker does in place of a client library: it partitions and batches plain records, finds
//! leaders and coordinators, retries, and is a member of a consumer group. The decisions are in
//! `ottla_broker_core::gateway`.

pub mod ack;
pub mod coordinator;
pub mod publish;
mod retry;
pub mod subscribe;

use ottla_broker_service::BrokerContext;
use ottla_broker_service::level::require_level;
use ottla_metadata::LEVEL_0_4;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

fn require_feature(broker: &BrokerContext, feature: &str) -> Result<(), ApiError> {
    require_level(broker, LEVEL_0_4, || {
        let message = format!("{feature} needs feature level 4: run `ottla cluster upgrade`");
        ApiError::new(ErrorCode::UnsupportedVersion, message)
    })
}

/// The error for a field of a request.
pub fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}
