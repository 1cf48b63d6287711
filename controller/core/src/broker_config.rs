//! Changes the settings of a single broker.

use ottla_metadata::{ConfigChanged, ConfigResource};
use ottla_model::ErrorCode;
use ottla_model::admin::{AdminReply, AlterBroker};
use ottla_model::config::{CORDONED_LOG_DIRS, FULLY_CORDONED, Scope};
use ottla_model::error::ApiError;

use crate::draft::Draft;
use crate::settings::Changes;

/// The settings stay over restarts, until the broker is unregistered.
pub(crate) fn alter(draft: &mut Draft, mut request: AlterBroker) -> Result<AdminReply, ApiError> {
    let (image, broker) = (draft.image(), request.broker);
    if image.broker(broker).is_none() {
        let message = format!("broker {broker} is not registered");
        return Err(ApiError::new(ErrorCode::BrokerIdNotRegistered, message));
    }
    let is_cordoned = request.set.iter().any(|it| it.0 == FULLY_CORDONED);
    request.set.retain(|it| it.0 != FULLY_CORDONED);
    let changes = Changes::check(image, Scope::Broker, &request.set, &request.unset)?;
    let resource = ConfigResource::Broker(broker);
    let mut records = changes.records(&resource, &image.broker_overrides(broker));
    let mut names = request.set.iter().map(|it| &it.0).chain(&request.unset);
    if names.any(|it| it == CORDONED_LOG_DIRS) && is_cordoned != image.is_cordoned(broker) {
        records.push(ConfigChanged {
            resource,
            name: FULLY_CORDONED.to_owned(),
            value: is_cordoned.then(|| true.to_string()),
        });
    }
    if !request.validate_only {
        records.into_iter().try_for_each(|it| draft.push(it))?;
    }
    Ok(AdminReply::Done)
}

#[cfg(test)]
mod tests {
    use ottla_model::NodeId;
    use ottla_model::admin::{AdminRequest, CreateTopic};
    use ottla_model::config::{FOLLOWER_RATE, REFILL_RATE};

    use super::*;
    use crate::fixture::{Fixture, create};

    fn alter(broker: i32, set: &[(&str, &str)], unset: &[&str]) -> AdminRequest {
        AdminRequest::AlterBroker(AlterBroker {
            broker: NodeId(broker),
            set: set.iter().map(|it| (it.0.into(), it.1.into())).collect(),
            unset: unset.iter().map(ToString::to_string).collect(),
            validate_only: false,
        })
    }

    #[test]
    fn a_brokers_throttles_leave_the_clusters_alone() {
        let mut fixture = Fixture::with_brokers(2);
        fixture.set_config(REFILL_RATE, "9");
        let rates = |fixture: &Fixture| {
            [1, 2].map(|it| fixture.image().broker_config(NodeId(it)).refill_rate)
        };
        fixture.must(alter(1, &[(REFILL_RATE, "1"), (FOLLOWER_RATE, "5")], &[]));
        assert_eq!(rates(&fixture), [Some(1), Some(9)]);
        fixture.must(alter(1, &[], &[REFILL_RATE]));
        assert_eq!(rates(&fixture), [Some(9), Some(9)]);
        assert_eq!(
            fixture.refused(alter(7, &[], &[])).code,
            ErrorCode::BrokerIdNotRegistered
        );
        assert_eq!(
            fixture
                .refused(alter(1, &[("num.partitions", "2")], &[]))
                .code,
            ErrorCode::InvalidConfig
        );
    }

    #[test]
    fn the_leaders_of_a_lagging_follower_share_its_throttle() {
        let mut fixture = Fixture::with_brokers(3);
        fixture.must(alter(3, &[(FOLLOWER_RATE, "100")], &[]));
        for (name, leader, share) in [("a", 1, 100), ("b", 2, 50), ("c", 2, 50)] {
            let topic = fixture.topic(name, &[leader, 3], &[]);
            fixture.alter(topic, &[leader]).unwrap();
            assert_eq!(fixture.image().refill_rate_to(NodeId(3)), Some(share));
        }
    }

    #[test]
    fn a_cordoned_broker_gets_no_new_replicas() {
        let mut fixture = Fixture::with_brokers(2);
        let topic = |name, factor| {
            AdminRequest::CreateTopic(CreateTopic {
                partitions: Some(4),
                replication_factor: Some(factor),
                ..create(name)
            })
        };
        fixture.must(alter(
            1,
            &[(CORDONED_LOG_DIRS, "*"), (FULLY_CORDONED, "true")],
            &[],
        ));
        fixture.must(alter(1, &[(REFILL_RATE, "1")], &[]));
        fixture.must(topic("a", 1));
        assert_eq!(fixture.image().replica_count(NodeId(1)), 0);
        assert_eq!(
            fixture.refused(topic("b", 2)).code,
            ErrorCode::InvalidReplicationFactor
        );
        fixture.must(alter(1, &[], &[CORDONED_LOG_DIRS]));
        fixture.must(topic("b", 2));
    }
}
