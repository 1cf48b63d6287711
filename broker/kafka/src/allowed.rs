//! What a client may do, as the bit fields in which Kafka describes it (KIP-430).

use ottla_access::Resource;
use ottla_broker_kafka_data::call::Call;
use ottla_kafka::messages::metadata::NO_OPERATIONS;

/// The operations on a resource that the client may use, if it asks for them.
pub fn operations(call: &Call, resource: Resource<'_>, is_asked: bool) -> i32 {
    if !is_asked {
        return NO_OPERATIONS;
    }
    let allowed = call.broker.allowed(&call.caller, resource);
    allowed.fold(0, |field, operation| field | (1 << operation.number()))
}

#[cfg(test)]
mod tests {
    use ottla_broker_admin::Broker;
    use ottla_broker_replicas::fixture::LoneBroker;

    use super::*;

    /// The values that a Kafka 4 broker without an authorizer sends.
    #[tokio::test]
    async fn clients_of_an_open_cluster_learn_that_they_may_do_everything() {
        let lone = LoneBroker::start(Broker::start);
        let call = Call {
            broker: std::sync::Arc::clone(&lone.broker),
            caller: ottla_broker_replicas::fixture::caller(),
            api: "Metadata",
            version: 0,
            correlation_id: 0,
            budget: ottla_broker_base::memory::CallBudget::of_stream(&lone.broker.unread, None),
            session: std::sync::Arc::default(),
            login: std::sync::Arc::default(),
            is_cancellable: Default::default(),
            toll: std::sync::Arc::default(),
        };
        let all = |resource| operations(&call, resource, true);
        assert_eq!(all(Resource::topic("t")), 0b1101_1111_1000);
        assert_eq!(all(Resource::cluster()), 0b1_1111_1010_0000);
        assert_eq!(operations(&call, Resource::topic("t"), false), i32::MIN);
    }
}
