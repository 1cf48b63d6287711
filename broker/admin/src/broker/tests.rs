//! What a broker answers below the level of a feature.

use ottla_broker_replicas::fixture::LoneBroker;
use ottla_broker_service::level::require_level;
use ottla_metadata::LEVEL_NEWEST;
use ottla_model::{ErrorCode, NodeId};

use super::*;

#[tokio::test]
async fn only_a_broker_with_current_metadata_refuses_a_feature_for_good() {
    let lone = LoneBroker::start(Broker::start);
    let refusal = || require_level(&lone.broker, LEVEL_NEWEST + 1, "news").unwrap_err();
    assert_eq!(refusal().code, ErrorCode::CoordinatorNotAvailable);
    lone.broker.image.set_active_controller(Some(NodeId(9)));
    assert_eq!(refusal().code, ErrorCode::UnsupportedVersion);
}
