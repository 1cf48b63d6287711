//! A request of every API, with the right that it needs.

use ottla_kafka::messages::acls::{CreatableAcl, DeletedAclsFilter};
use ottla_kafka::messages::cluster::{AlteredLogDir, LogDirsTopic};
use ottla_kafka::messages::configs::{AlteredResource, DescribedResource, IncrementalResource};
use ottla_kafka::messages::fetch::{FetchPartition, FetchTopic};
use ottla_kafka::messages::group_offsets::{
    CommitPartition, CommitTopic, OffsetDeletePartition, OffsetDeleteTopic, OffsetFetchGroup,
};
use ottla_kafka::messages::metadata::MetadataRequestTopic;
use ottla_kafka::messages::offsets::{
    DeleteRecordsPartition, DeleteRecordsTopic, LeaderEpochPartition, LeaderEpochTopic,
    ListOffsetsPartition, ListOffsetsTopic,
};
use ottla_kafka::messages::produce::{ProducePartition, ProduceTopic};
use ottla_kafka::messages::quotas::AlteredQuota;
use ottla_kafka::messages::scram::ScramDeletion;
use ottla_kafka::messages::topics::{CreatableTopic, DeletableTopic, GrownTopic};
use ottla_kafka::messages::transactions::{AddedTopic, TxnMarker, TxnOffset, TxnOffsetsOfTopic};
use ottla_kafka::{Text, Writer};

use super::*;

pub fn text(text: &'static str) -> Text {
    Text::from_static(text)
}

pub fn encoded<M: Message>(message: &M) -> (i16, Bytes) {
    let version = *crate::apis::TABLE
        .get(M::KEY)
        .expect("an API")
        .advertised
        .end();
    let mut writer = Writer::default();
    message.encode(&mut writer, version);
    (M::KEY, writer.into_bytes())
}

#[allow(clippy::too_many_lines, reason = "one table")]
pub fn rows() -> std::collections::BTreeMap<i16, Row> {
    use Operation::*;
    use ResourceKind::{Cluster, Group, Topic, TransactionalId};
    use Stranger::*;
    let topic = |operation| vec![(operation, Topic, "t")];
    let group = |operation| vec![(operation, Group, "g")];
    let transaction = |operation| vec![(operation, TransactionalId, "t")];
    let cluster = |operation| vec![(operation, Cluster, ottla_access::CLUSTER)];
    let both = |first: Vec<Right>, second: Vec<Right>| [first, second].concat();
    let id = ottla_kafka::Id(*ottla_broker_replicas::fixture::TOPIC.as_bytes());
    let (g, t) = (|| text("g"), || text("t"));
    let rows = [
        (
            IsRefused,
            topic(Write),
            encoded(&ProduceRequest {
                acks: 1,
                topics: vec![ProduceTopic {
                    topic_id: id,
                    partitions: vec![ProducePartition::default()],
                    ..ProduceTopic::default()
                }],
                ..ProduceRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Read),
            encoded(&FetchRequest {
                topics: vec![FetchTopic {
                    topic_id: id,
                    partitions: vec![FetchPartition::default()],
                    ..FetchTopic::default()
                }],
                ..FetchRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Describe),
            encoded(&ListOffsetsRequest {
                topics: vec![ListOffsetsTopic {
                    name: t(),
                    partitions: vec![ListOffsetsPartition::default()],
                }],
                ..ListOffsetsRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Describe),
            encoded(&MetadataRequest {
                topics: Some(vec![MetadataRequestTopic {
                    name: Some(t()),
                    ..MetadataRequestTopic::default()
                }]),
                ..MetadataRequest::default()
            }),
        ),
        (
            IsRefused,
            both(group(Read), topic(Read)),
            encoded(&OffsetCommitRequest {
                group_id: g(),
                topics: vec![CommitTopic {
                    name: t(),
                    topic_id: id,
                    partitions: vec![CommitPartition::default()],
                }],
                ..OffsetCommitRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&OffsetFetchRequest {
                groups: vec![OffsetFetchGroup {
                    group_id: g(),
                    ..OffsetFetchGroup::default()
                }],
                ..OffsetFetchRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&FindCoordinatorRequest {
                coordinator_keys: vec![g()],
                ..FindCoordinatorRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&JoinGroupRequest {
                group_id: g(),
                ..JoinGroupRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&HeartbeatRequest {
                group_id: g(),
                ..HeartbeatRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&LeaveGroupRequest {
                group_id: g(),
                ..LeaveGroupRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&SyncGroupRequest {
                group_id: g(),
                ..SyncGroupRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&DescribeGroupsRequest {
                groups: vec![g()],
                ..DescribeGroupsRequest::default()
            }),
        ),
        (
            SeesNothing,
            cluster(Describe),
            encoded(&ListGroupsRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&CreateDelegationTokenRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&RenewDelegationTokenRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&ExpireDelegationTokenRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&DescribeDelegationTokenRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&SaslHandshakeRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&SaslAuthenticateRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&ApiVersionsRequest::default()),
        ),
        (
            IsRefused,
            topic(Create),
            encoded(&CreateTopicsRequest {
                topics: vec![CreatableTopic {
                    name: t(),
                    ..CreatableTopic::default()
                }],
                ..CreateTopicsRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Delete),
            encoded(&DeleteTopicsRequest {
                topics: vec![DeletableTopic {
                    name: Some(t()),
                    ..DeletableTopic::default()
                }],
                ..DeleteTopicsRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Delete),
            encoded(&DeleteRecordsRequest {
                topics: vec![DeleteRecordsTopic {
                    name: t(),
                    partitions: vec![DeleteRecordsPartition::default()],
                }],
                ..DeleteRecordsRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(Write),
            encoded(&InitProducerIdRequest::default()),
        ),
        (
            IsRefused,
            both(transaction(Write), topic(Write)),
            encoded(&AddPartitionsToTxnRequest {
                transactional_id: t(),
                topics: vec![AddedTopic {
                    name: t(),
                    partitions: vec![0],
                }],
                ..AddPartitionsToTxnRequest::default()
            }),
        ),
        (
            IsRefused,
            both(transaction(Write), group(Read)),
            encoded(&AddOffsetsToTxnRequest {
                transactional_id: t(),
                group_id: g(),
                ..AddOffsetsToTxnRequest::default()
            }),
        ),
        (
            IsRefused,
            both(both(transaction(Write), group(Read)), topic(Read)),
            encoded(&TxnOffsetCommitRequest {
                transactional_id: t(),
                group_id: g(),
                topics: vec![TxnOffsetsOfTopic {
                    name: t(),
                    topic_id: id,
                    partitions: vec![TxnOffset::default()],
                }],
                ..TxnOffsetCommitRequest::default()
            }),
        ),
        (
            IsRefused,
            transaction(Write),
            encoded(&EndTxnRequest {
                transactional_id: t(),
                ..EndTxnRequest::default()
            }),
        ),
        (
            IsRefused,
            transaction(Describe),
            encoded(&DescribeTransactionsRequest {
                transactional_ids: vec![t()],
            }),
        ),
        (
            SeesNothing,
            transaction(Describe),
            encoded(&ListTransactionsRequest::default()),
        ),
        (
            IsRefused,
            topic(Describe),
            encoded(&OffsetForLeaderEpochRequest {
                topics: vec![LeaderEpochTopic {
                    topic: t(),
                    partitions: vec![LeaderEpochPartition::default()],
                }],
                ..OffsetForLeaderEpochRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(DescribeConfigs),
            encoded(&DescribeConfigsRequest {
                resources: vec![DescribedResource {
                    resource_type: 2,
                    resource_name: t(),
                    ..DescribedResource::default()
                }],
                ..DescribeConfigsRequest::default()
            }),
        ),
        (
            IsRefused,
            topic(AlterConfigs),
            encoded(&AlterConfigsRequest {
                resources: vec![AlteredResource {
                    resource_type: 2,
                    resource_name: t(),
                    ..AlteredResource::default()
                }],
                ..AlterConfigsRequest::default()
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&AlterReplicaLogDirsRequest {
                dirs: vec![AlteredLogDir {
                    path: Text::from_static("/"),
                    topics: vec![LogDirsTopic {
                        topic: t(),
                        partitions: vec![0],
                    }],
                }],
            }),
        ),
        (
            IsRefused,
            cluster(Describe),
            encoded(&DescribeLogDirsRequest::default()),
        ),
        (
            IsRefused,
            topic(Alter),
            encoded(&CreatePartitionsRequest {
                topics: vec![GrownTopic {
                    name: t(),
                    count: 2,
                    ..GrownTopic::default()
                }],
                ..CreatePartitionsRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Delete),
            encoded(&DeleteGroupsRequest {
                group_names: vec![g()],
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&ElectLeadersRequest::default()),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&AlterPartitionReassignmentsRequest::default()),
        ),
        (
            IsRefused,
            cluster(Describe),
            encoded(&ListPartitionReassignmentsRequest::default()),
        ),
        (
            IsRefused,
            topic(AlterConfigs),
            encoded(&IncrementalAlterConfigsRequest {
                resources: vec![IncrementalResource {
                    resource_type: 2,
                    resource_name: t(),
                    ..IncrementalResource::default()
                }],
                ..IncrementalAlterConfigsRequest::default()
            }),
        ),
        (
            IsRefused,
            both(group(Delete), topic(Read)),
            encoded(&OffsetDeleteRequest {
                group_id: g(),
                topics: vec![OffsetDeleteTopic {
                    name: t(),
                    partitions: vec![OffsetDeletePartition::default()],
                }],
            }),
        ),
        (
            IsRefused,
            cluster(Describe),
            encoded(&DescribeAclsRequest {
                resource_type_filter: 1,
                pattern_type_filter: 1,
                operation: 1,
                permission_type: 1,
                ..DescribeAclsRequest::default()
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&CreateAclsRequest {
                creations: vec![CreatableAcl::default()],
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&DeleteAclsRequest {
                filters: vec![DeletedAclsFilter::default()],
            }),
        ),
        (
            IsRefused,
            cluster(DescribeConfigs),
            encoded(&DescribeClientQuotasRequest::default()),
        ),
        (
            IsRefused,
            cluster(AlterConfigs),
            encoded(&AlterClientQuotasRequest {
                entries: vec![AlteredQuota::default()],
                ..AlterClientQuotasRequest::default()
            }),
        ),
        (
            IsRefused,
            cluster(Describe),
            encoded(&DescribeUserScramCredentialsRequest::default()),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&AlterUserScramCredentialsRequest {
                deletions: vec![ScramDeletion::default()],
                ..AlterUserScramCredentialsRequest::default()
            }),
        ),
        (
            IsRefused,
            cluster(Describe),
            encoded(&DescribeQuorumRequest::default()),
        ),
        (
            IsServed,
            Vec::new(),
            encoded(&DescribeClusterRequest::default()),
        ),
        (
            IsRefused,
            topic(Read),
            encoded(&DescribeProducersRequest {
                topics: vec![ottla_kafka::messages::cluster::ProducersTopic {
                    name: t(),
                    partition_indexes: vec![0],
                }],
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&UnregisterBrokerRequest { broker_id: 9 }),
        ),
        (
            IsRefused,
            group(Read),
            encoded(&ConsumerGroupHeartbeatRequest {
                group_id: g(),
                ..ConsumerGroupHeartbeatRequest::default()
            }),
        ),
        (
            IsRefused,
            group(Describe),
            encoded(&ConsumerGroupDescribeRequest {
                group_ids: vec![g()],
                ..ConsumerGroupDescribeRequest::default()
            }),
        ),
        (
            SeesNothing,
            topic(Describe),
            encoded(&DescribeTopicPartitionsRequest::default()),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&WriteTxnMarkersRequest {
                markers: vec![TxnMarker {
                    topics: vec![AddedTopic {
                        name: t(),
                        partitions: vec![0],
                    }],
                    ..TxnMarker::default()
                }],
            }),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&UpdateFeaturesRequest::default()),
        ),
        (
            IsRefused,
            cluster(DescribeConfigs),
            encoded(&ListConfigResourcesRequest::default()),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&AddRaftVoterRequest::default()),
        ),
        (
            IsRefused,
            cluster(Alter),
            encoded(&RemoveRaftVoterRequest::default()),
        ),
    ];
    let row = |(stranger, rights, (key, request))| {
        let row = Row {
            stranger,
            rights,
            request,
        };
        (key, row)
    };
    rows.into_iter()
        .chain(super::group_rows::rows())
        .map(row)
        .collect()
}
