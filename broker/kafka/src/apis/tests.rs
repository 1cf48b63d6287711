use std::sync::Arc;

use bytes::Bytes;
use ottla_broker_admin::Broker;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_replicas::fixture::{LoneBroker, caller};
use ottla_kafka::Reader;

use super::*;

/// The APIs of a Kafka 4 broker that exist here: key, name, first and last version. Kafka
/// advertises versions 0 to 2 of `Produce` too, because clients infer their codecs from them.
const OF_KAFKA: &[(i16, &str, i16, i16)] = &[
    (0, "Produce", 0, 13),
    (1, "Fetch", 4, 18),
    (2, "ListOffsets", 1, 11),
    (3, "Metadata", 0, 13),
    (8, "OffsetCommit", 2, 10),
    (9, "OffsetFetch", 1, 10),
    (10, "FindCoordinator", 0, 6),
    (11, "JoinGroup", 0, 9),
    (12, "Heartbeat", 0, 4),
    (13, "LeaveGroup", 0, 5),
    (14, "SyncGroup", 0, 5),
    (15, "DescribeGroups", 0, 6),
    (16, "ListGroups", 0, 5),
    (17, "SaslHandshake", 0, 1),
    (18, "ApiVersions", 0, 5),
    (19, "CreateTopics", 2, 7),
    (20, "DeleteTopics", 1, 6),
    (21, "DeleteRecords", 0, 2),
    (22, "InitProducerId", 0, 6),
    (23, "OffsetForLeaderEpoch", 2, 4),
    (24, "AddPartitionsToTxn", 0, 5),
    (25, "AddOffsetsToTxn", 0, 4),
    (26, "EndTxn", 0, 5),
    (27, "WriteTxnMarkers", 1, 2),
    (28, "TxnOffsetCommit", 0, 6),
    (29, "DescribeAcls", 1, 3),
    (30, "CreateAcls", 1, 3),
    (31, "DeleteAcls", 1, 3),
    (32, "DescribeConfigs", 1, 4),
    (33, "AlterConfigs", 0, 2),
    (34, "AlterReplicaLogDirs", 1, 2),
    (35, "DescribeLogDirs", 1, 5),
    (36, "SaslAuthenticate", 0, 2),
    (37, "CreatePartitions", 0, 3),
    (38, "CreateDelegationToken", 1, 3),
    (39, "RenewDelegationToken", 1, 2),
    (40, "ExpireDelegationToken", 1, 2),
    (41, "DescribeDelegationToken", 1, 3),
    (42, "DeleteGroups", 0, 3),
    (43, "ElectLeaders", 0, 2),
    (44, "IncrementalAlterConfigs", 0, 1),
    (45, "AlterPartitionReassignments", 0, 1),
    (46, "ListPartitionReassignments", 0, 0),
    (47, "OffsetDelete", 0, 0),
    (48, "DescribeClientQuotas", 0, 1),
    (49, "AlterClientQuotas", 0, 1),
    (50, "DescribeUserScramCredentials", 0, 0),
    (51, "AlterUserScramCredentials", 0, 0),
    (55, "DescribeQuorum", 0, 2),
    (57, "UpdateFeatures", 0, 2),
    (60, "DescribeCluster", 0, 2),
    (61, "DescribeProducers", 0, 0),
    (64, "UnregisterBroker", 0, 0),
    (65, "DescribeTransactions", 0, 0),
    (66, "ListTransactions", 0, 2),
    (68, "ConsumerGroupHeartbeat", 0, 1),
    (69, "ConsumerGroupDescribe", 0, 1),
    (74, "ListConfigResources", 0, 1),
    (75, "DescribeTopicPartitions", 0, 0),
    (76, "ShareGroupHeartbeat", 1, 1),
    (77, "ShareGroupDescribe", 1, 1),
    (78, "ShareFetch", 1, 2),
    (79, "ShareAcknowledge", 1, 2),
    (80, "AddRaftVoter", 0, 1),
    (81, "RemoveRaftVoter", 0, 0),
    (88, "StreamsGroupHeartbeat", 0, 1),
    (89, "StreamsGroupDescribe", 0, 1),
    (90, "DescribeShareGroupOffsets", 0, 1),
    (91, "AlterShareGroupOffsets", 0, 0),
    (92, "DeleteShareGroupOffsets", 0, 0),
    (93, "StreamsGroupTopologyDescriptionUpdate", 0, 0),
];

#[test]
fn every_api_has_kafkas_key_and_name_and_none_of_its_first_versions_is_missing() {
    for api in APIS {
        let known = OF_KAFKA.iter().find(|(key, ..)| *key == api.key);
        let (_, name, first, last) = known.expect(api.name);
        assert_eq!(api.name, *name);
        assert_eq!(api.advertised.start(), first, "{name}");
        assert!(api.advertised.end() <= last, "{name}");
    }
}

#[test]
fn the_table_is_sorted_and_has_each_api_once() {
    assert!(APIS.is_sorted_by(|a, b| a.key < b.key));
}

/// Older releases of librdkafka turn a feature off unless these exact versions are advertised.
#[test]
fn the_versions_by_which_librdkafka_infers_features_are_advertised() {
    for (feature, key, version) in [
        ("message format 2", 0, 3),
        ("message format 2", 1, 4),
        ("zstd", 0, 7),
        ("zstd", 1, 10),
        ("compression", 0, 0),
        ("offsets by time", 2, 1),
        ("idempotence", 22, 0),
    ] {
        let api = super::TABLE.get(key).expect(feature);
        assert!(api.advertised.contains(&version), "{feature}: {}", api.name);
    }
}

/// Versions that name topics by id come as a set.
#[test]
fn topic_ids_are_known_wherever_they_are_asked_for() {
    let last = |key| *super::TABLE.get(key).unwrap().advertised.end();
    assert!(last(3) >= 10 || (last(0) < 13 && last(1) < 13));
}

/// Every response has the throttle time, so that clients of any API pause (KIP-219).
#[tokio::test]
async fn a_response_tells_how_long_its_client_must_pause() {
    use std::time::Duration;

    use ottla_kafka::messages::api_versions::ApiVersionsResponse;

    let lone = LoneBroker::start(Broker::start);
    let call = call(&lone, "ApiVersions", 3);
    let told = || {
        let answer = call.answer(&versions(errors::NONE, 3));
        let message = ApiVersionsResponse::decode(body(answer, 8), 3);
        message.unwrap().throttle_time_ms
    };
    assert_eq!(told(), 0);
    call.toll.pause(Duration::from_micros(1_200));
    call.toll.pause(Duration::from_micros(100));
    assert_eq!(told(), 2);
}

/// librdkafka forgets a broker that a response omits, and then waits for it as the controller.
#[tokio::test]
async fn a_fenced_broker_does_not_name_itself_as_the_controller() {
    use ottla_kafka::messages::cluster::{DescribeClusterRequest, DescribeClusterResponse};
    use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};

    let lone = LoneBroker::start(Broker::start);
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        ..MetadataRequest::default()
    };
    let answer = crate::metadata::answer(call(&lone, "Metadata", 8), request).await;
    let response = MetadataResponse::decode(body(answer, 8), 8).unwrap();
    assert_eq!((response.brokers.len(), response.controller_id), (0, -1));

    let request = DescribeClusterRequest {
        endpoint_type: 1,
        include_fenced_brokers: true,
        ..DescribeClusterRequest::default()
    };
    let answer = crate::cluster::describe(call(&lone, "DescribeCluster", 2), request).await;
    let response = DescribeClusterResponse::decode(body(answer, 9), 2).unwrap();
    assert_eq!((response.brokers.len(), response.controller_id), (1, -1));
}

fn call(lone: &LoneBroker<Arc<Broker>>, api: &'static str, version: i16) -> Call {
    Call {
        broker: Arc::clone(&lone.broker),
        caller: caller(),
        api,
        version,
        correlation_id: 7,
        budget: CallBudget::of_stream(&lone.broker.unread, None),
        session: Arc::default(),
        login: Arc::default(),
        is_cancellable: Default::default(),
        toll: Arc::default(),
    }
}

/// The message of a response whose size and header have so many bytes.
fn body(answer: Answer, header_bytes: usize) -> Reader {
    match answer {
        Answer::Send { pieces, .. } => {
            Reader::new(Bytes::from(pieces.concat()).slice(header_bytes..))
        }
        _ => panic!("no response"),
    }
}
