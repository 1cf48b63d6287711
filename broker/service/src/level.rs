//! Refuses features that wait for a feature level.

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use crate::BrokerContext;

/// Clients give up on the refusal, so a broker whose metadata may be from before the upgrade lets
/// them retry instead: one that has just restarted, or has lost the controllers.
pub fn require_level(broker: &BrokerContext, level: u16, feature: &str) -> Result<(), ApiError> {
    let (image, config) = (broker.image.current(), &broker.config);
    if image.level() >= level {
        return Ok(());
    }
    if image.is_registered(config.node_id, config.incarnation)
        && broker.image.active_controller().is_some()
    {
        return image.check_level(level, feature);
    }
    let message = format!(
        "{feature} needs feature level {level}, and this broker's metadata may be stale; retry \
         when it has reached the active controller"
    );
    Err(ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
}
