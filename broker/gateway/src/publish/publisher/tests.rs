use ottla_broker_core::gateway::is_transient;
use ottla_broker_core::transactions::Producer;
use ottla_broker_replicas::fixture::{LoneBroker, caller};
use ottla_metadata::{BrokerRegistered, Endpoint};
use ottla_model::{DirectoryId, ErrorCode, IncarnationId, ProducerEpoch, ProducerId};

use super::*;
use crate::publish::{PublishRecords, TopicWrite};

/// Appends a call to which the coordinator has given this base sequence. Returns the result of the
/// attempt, and the error with which the call has failed for good.
async fn append(
    broker: &Arc<DataPlane>,
    base_sequence: i32,
) -> (Result<(), ApiError>, Option<ErrorCode>) {
    let mut records = PublishRecords::default();
    records.push(None, None, None);
    let call = NumberedCall {
        producer: PublisherId::new(1, None).to_string(),
        sequence: 1,
        writes: vec![TopicWrite {
            topic: "t".into(),
            partition: None,
            records,
        }],
        ..NumberedCall::default()
    };
    let admitted = call.admit(broker, &caller()).await.unwrap();
    let mut opened = admitted.propose();
    opened.batches[0].base_sequence = base_sequence;
    let mut publisher = Publisher::new(Arc::clone(broker), caller(), None, Duration::from_secs(20));
    publisher.push(admitted);
    publisher.pipeline.on_reply(PublishReply {
        producer: Producer {
            id: ProducerId(7),
            epoch: ProducerEpoch(0),
        },
        calls: vec![opened],
    });
    let attempt = publisher.append().await;
    (
        attempt,
        publisher.pipeline.call(0).error().map(|it| it.code),
    )
}

#[tokio::test]
async fn a_sequence_gap_fails_a_call_only_if_no_other_broker_can_be_the_leader() {
    let lone = LoneBroker::start(DataPlane::start);
    let broker = &lone.broker;
    assert_eq!(append(broker, 0).await, (Ok(()), None));
    let gap = Some(ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(append(broker, 5).await, (Ok(()), gap));

    let endpoint = Endpoint::new("127.0.0.1", 2);
    let second_broker = BrokerRegistered {
        began_unclean: false,
        broker: NodeId(2),
        incarnation: IncarnationId::from_bytes([2; 16]),
        directory: DirectoryId::from_random(2),
        client_endpoint: endpoint.clone(),
        listeners: Default::default(),
        static_configs: Default::default(),
        internal_endpoint: endpoint,
        rack: None,
        version: "0".to_owned(),
    };
    lone.apply([second_broker.into()]);
    // The controller never answers, so the leader stays unconfirmed.
    let (attempt, failure) = append(broker, 5).await;
    assert_eq!(failure, None);
    assert!(is_transient(&attempt.unwrap_err()));
    assert_eq!(append(broker, 1).await, (Ok(()), None));
}
