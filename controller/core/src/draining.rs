//! Brokers that are to be empty: they get no new replicas, and those that they have move away.

use ottla_metadata::{BrokerChanged, Cause};
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, DrainBroker};
use ottla_model::error::ApiError;

use crate::draft::Draft;

/// Answers `AdminRequest::DrainBroker`. May be repeated.
pub(crate) fn drain(draft: &mut Draft, request: &DrainBroker) -> Result<AdminReply, ApiError> {
    let DrainBroker { broker, drains } = *request;
    let Some(registration) = draft.image().broker(broker) else {
        let message = format!("broker {broker} is not registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message).in_field("broker_id"));
    };
    if registration.draining == drains {
        return Ok(AdminReply::Done);
    }
    let others = draft.image().brokers.values();
    let mut others = others.filter(|it| it.broker != broker && !it.draining);
    if drains && others.next().is_none() {
        let message = format!("no broker can take the replicas of broker {broker}");
        return Err(ApiError::new(ErrorCode::PolicyViolation, message).in_field("broker_id"));
    }
    draft.push(BrokerChanged {
        broker,
        broker_epoch: registration.epoch,
        fenced: None,
        in_controlled_shutdown: None,
        draining: Some(drains),
        cause: Cause::Requested,
    })?;
    Ok(AdminReply::Done)
}

#[cfg(test)]
mod tests {
    use ottla_model::NodeId;
    use ottla_model::admin::AdminRequest;

    use super::*;
    use crate::fixture::Fixture;

    fn request(broker: i32, drains: bool) -> AdminRequest {
        AdminRequest::DrainBroker(DrainBroker {
            broker: NodeId(broker),
            drains,
        })
    }

    #[test]
    fn a_drained_broker_stays_so_after_a_restart() {
        let mut fixture = Fixture::with_brokers(2);
        let drained = |fixture: &Fixture| fixture.image().broker(NodeId(1)).unwrap().draining;
        fixture.must(request(1, true));
        assert!(drained(&fixture));
        assert!(fixture.must(request(1, true)).is_empty());
        fixture.disconnect(1);
        fixture.fence(1);
        fixture.start(1, 9);
        assert!(drained(&fixture));
        fixture.must(request(1, false));
        assert!(!drained(&fixture));
    }

    #[test]
    fn the_last_broker_cannot_be_drained() {
        let mut fixture = Fixture::with_brokers(2);
        fixture.must(request(1, true));
        assert_eq!(
            fixture.refused(request(2, true)).code,
            ErrorCode::PolicyViolation
        );
        let unknown = fixture.refused(request(7, true));
        assert_eq!(unknown.code, ErrorCode::BrokerIdNotRegistered);
    }
}
