//! The rows of the matrix: every call with the rights that it needs.

#![allow(clippy::too_many_lines, reason = "its functions are tables")]

mod copies;
pub mod gateway;
mod schemas;
mod share;

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_access::{CLUSTER, Operation, ResourceKind};
use ottla_proto::v1;
use prost::Message;

/// What somebody without a right finds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stranger {
    IsRefused,
    /// The call succeeds, and does not show the topic `t`.
    SeesNothing,
}

pub type Right = (Operation, ResourceKind, &'static str);

pub struct Row {
    pub stranger: Stranger,
    pub rights: Vec<Right>,
    pub request: Vec<u8>,
}

fn row(stranger: Stranger, rights: &[Right], request: &impl Message) -> Row {
    Row {
        stranger,
        rights: rights.to_vec(),
        request: request.encode_to_vec(),
    }
}

fn t(partition: i32) -> Option<v1::TopicPartition> {
    Some(v1::TopicPartition {
        topic: "t".to_owned(),
        topic_id: Bytes::new(),
        partition,
    })
}

fn drill_rows() -> [(&'static str, Row); 4] {
    let calls = [
        "DrillService/BeginDrill",
        "DrillService/RenewDrill",
        "DrillService/InjectFault",
        "DrillService/EndDrill",
    ];
    // All requests begin with the id.
    let request = v1::DrillLeaseRequest { drill_id: 1 };
    let alter = [cluster(Operation::Alter)];
    calls.map(|call| (call, row(Stranger::IsRefused, &alter, &request)))
}

pub fn rows() -> BTreeMap<&'static str, Row> {
    let mut all = BTreeMap::new();
    all.extend(drill_rows());
    all.extend(copies::mirror_rows());
    all.extend(copies::restore_rows());
    all.extend(log_rows());
    all.extend(gateway::rows());
    all.extend(admin_rows());
    all.extend(cluster_rows());
    all.extend(group_rows());
    all.extend(schemas::rows());
    all.extend(share::rows());
    all.extend(transaction_rows());
    all.extend(access_rows());
    all.extend(operations_rows());
    all
}

fn operations_rows() -> Vec<(&'static str, Row)> {
    use Operation::{Alter, Describe};
    use Stranger::IsRefused;
    let named = v1::AlterReassignmentsRequest {
        unpin: false,
        partitions: vec![v1::Reassignment {
            partition: t(0),
            replicas: vec![1],
        }],
    };
    let of_topic = v1::DescribeTimeSeriesRequest {
        range_seconds: 300,
        scope: Some(v1::describe_time_series_request::Scope::Topic("t".into())),
    };
    let describe = [cluster(Describe)];
    let alter = [cluster(Alter)];
    vec![
        (
            "OperationsService/CheckStop",
            row(IsRefused, &describe, &v1::CheckStopRequest::default()),
        ),
        (
            "OperationsService/PlanReassignment",
            row(
                IsRefused,
                &describe,
                &v1::PlanReassignmentRequest::default(),
            ),
        ),
        (
            "OperationsService/AlterReassignments",
            row(IsRefused, &alter, &named),
        ),
        (
            "OperationsService/ListReassignments",
            row(IsRefused, &describe, &v1::ListReassignmentsRequest {}),
        ),
        (
            "OperationsService/DescribeBackup",
            row(IsRefused, &describe, &()),
        ),
        (
            "OperationsService/CreateRestorePoint",
            row(IsRefused, &alter, &()),
        ),
        (
            "OperationsService/RestoreCluster",
            row(
                IsRefused,
                &[alter[0], cluster(Operation::AlterConfigs)],
                &(),
            ),
        ),
        (
            "OperationsService/UpgradeCluster",
            row(IsRefused, &alter, &v1::UpgradeClusterRequest::default()),
        ),
        (
            "OperationsService/DescribeTimeSeries",
            row(IsRefused, &[topic(Describe)], &of_topic),
        ),
    ]
}

const fn topic(operation: Operation) -> Right {
    (operation, ResourceKind::Topic, "t")
}

const fn group(operation: Operation) -> Right {
    (operation, ResourceKind::Group, "g")
}

const fn cluster(operation: Operation) -> Right {
    (operation, ResourceKind::Cluster, CLUSTER)
}

fn log_rows() -> [(&'static str, Row); 8] {
    use Operation::{Delete, Describe, IdempotentWrite, Read, Write};
    use Stranger::IsRefused;
    let name = || "t".to_owned();
    let fetch = v1::FetchRequest {
        partitions: vec![v1::FetchPartition {
            partition: t(0),
            ..v1::FetchPartition::default()
        }],
        ..v1::FetchRequest::default()
    };
    let produce = v1::ProduceRequest {
        acks: v1::Acks::All.into(),
        partitions: vec![v1::ProducePartition {
            partition: t(0),
            ..v1::ProducePartition::default()
        }],
        ..v1::ProduceRequest::default()
    };
    let offsets = v1::ListOffsetsRequest {
        partitions: vec![v1::ListOffsetsPartition {
            partition: t(0),
            position: Some(v1::list_offsets_partition::Position::Latest(true)),
            ..Default::default()
        }],
        ..v1::ListOffsetsRequest::default()
    };
    let delete = v1::DeleteRecordsRequest {
        partitions: vec![v1::DeleteRecordsPartition {
            partition: t(0),
            ..v1::DeleteRecordsPartition::default()
        }],
        timeout_ms: 100,
    };
    let publish = v1::PublishRequest {
        topic: name(),
        records: vec![v1::PlainRecord::default()],
        ..v1::PublishRequest::default()
    };
    let subscribe = v1::SubscribeRequest {
        topic: name(),
        ..v1::SubscribeRequest::default()
    };
    let producer = v1::InitProducerIdRequest::default();
    let fetch_once = v1::FetchOnceRequest {
        fetch: Some(fetch.clone()),
    };
    [
        (
            "LogService/Produce",
            row(IsRefused, &[topic(Write)], &produce),
        ),
        ("LogService/Fetch", row(IsRefused, &[topic(Read)], &fetch)),
        (
            "LogService/FetchOnce",
            row(IsRefused, &[topic(Read)], &fetch_once),
        ),
        (
            "LogService/ListOffsets",
            row(IsRefused, &[topic(Describe)], &offsets),
        ),
        (
            "LogService/DeleteRecords",
            row(IsRefused, &[topic(Delete)], &delete),
        ),
        (
            "LogService/Publish",
            row(IsRefused, &[topic(Write)], &publish),
        ),
        (
            "LogService/Subscribe",
            row(IsRefused, &[topic(Read)], &subscribe),
        ),
        (
            "LogService/InitProducerId",
            row(IsRefused, &[cluster(IdempotentWrite)], &producer),
        ),
    ]
}

fn admin_rows() -> Vec<(&'static str, Row)> {
    use Operation::{Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs};
    use Stranger::{IsRefused, SeesNothing};
    let name = || "t".to_owned();
    let create = v1::CreateTopicRequest {
        name: name(),
        ..v1::CreateTopicRequest::default()
    };
    let alter = v1::AlterTopicRequest {
        name: name(),
        ..v1::AlterTopicRequest::default()
    };
    let grow = v1::CreatePartitionsRequest {
        name: name(),
        total: 2,
        ..v1::CreatePartitionsRequest::default()
    };
    let delete = v1::DeleteTopicRequest {
        name: name(),
        ..v1::DeleteTopicRequest::default()
    };
    let describe = v1::DescribeTopicRequest { name: name() };
    let overseer = |request: Vec<u8>| Row {
        stranger: IsRefused,
        rights: vec![cluster(Describe)],
        request,
    };
    vec![
        (
            "AdminService/CreateTopic",
            row(IsRefused, &[topic(Create)], &create),
        ),
        (
            "AdminService/AlterTopic",
            row(IsRefused, &[topic(AlterConfigs)], &alter),
        ),
        (
            "AdminService/CreatePartitions",
            row(IsRefused, &[topic(Alter)], &grow),
        ),
        (
            "AdminService/DeleteTopic",
            row(IsRefused, &[topic(Delete)], &delete),
        ),
        (
            "AdminService/DescribeTopic",
            row(IsRefused, &[topic(Describe)], &describe),
        ),
        (
            "AdminService/ListTopics",
            row(
                SeesNothing,
                &[topic(Describe)],
                &v1::ListTopicsRequest::default(),
            ),
        ),
        (
            "AdminService/UnregisterBroker",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::UnregisterBrokerRequest::default(),
            ),
        ),
        (
            "AdminService/DrainBroker",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::DrainBrokerRequest::default(),
            ),
        ),
        (
            "AdminService/AlterReplicaLogDir",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::AlterReplicaLogDirRequest::default(),
            ),
        ),
        (
            "AdminService/EraseRemoved",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::EraseRemovedRequest::default(),
            ),
        ),
        (
            "AdminService/ElectLeaders",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::ElectLeadersRequest::default(),
            ),
        ),
        (
            "AdminService/AlterQuorum",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::AlterQuorumRequest::default(),
            ),
        ),
        (
            "AdminService/AlterCluster",
            row(
                IsRefused,
                &[cluster(AlterConfigs)],
                &v1::AlterClusterRequest::default(),
            ),
        ),
        (
            "AdminService/AlterBrokerConfigs",
            row(
                IsRefused,
                &[cluster(AlterConfigs)],
                &v1::AlterBrokerConfigsRequest::default(),
            ),
        ),
        (
            "AdminService/DescribeBrokerConfigs",
            row(
                IsRefused,
                &[cluster(DescribeConfigs)],
                &v1::DescribeBrokerConfigsRequest::default(),
            ),
        ),
        (
            "AdminService/AlterReplicationFactor",
            row(
                IsRefused,
                &[cluster(Alter)],
                &v1::AlterReplicationFactorRequest {
                    name: "t".to_owned(),
                    replication_factor: 1,
                },
            ),
        ),
        (
            "AdminService/AlterGroupConfigs",
            row(
                IsRefused,
                &[(AlterConfigs, ResourceKind::Group, "g")],
                &v1::AlterGroupConfigsRequest {
                    group: "g".to_owned(),
                    ..Default::default()
                },
            ),
        ),
        (
            "AdminService/DescribeGroupConfigs",
            row(
                IsRefused,
                &[(DescribeConfigs, ResourceKind::Group, "g")],
                &v1::DescribeGroupConfigsRequest {
                    group: "g".to_owned(),
                },
            ),
        ),
        (
            "AdminService/DescribeClusterConfigs",
            row(
                IsRefused,
                &[cluster(DescribeConfigs)],
                &v1::DescribeClusterConfigsRequest::default(),
            ),
        ),
        ("AdminService/DescribeBroker", overseer(Vec::new())),
        ("AdminService/DescribeQuorum", overseer(Vec::new())),
        ("AdminService/DescribeHistory", overseer(Vec::new())),
        ("AdminService/DescribeClusterAt", overseer(Vec::new())),
        ("AdminService/ListConnections", overseer(Vec::new())),
    ]
}

fn cluster_rows() -> [(&'static str, Row); 2] {
    let seen = || Row {
        stranger: Stranger::SeesNothing,
        rights: vec![topic(Operation::Describe)],
        request: Vec::new(),
    };
    [
        ("ClusterService/DescribeCluster", seen()),
        ("ClusterService/WatchCluster", seen()),
    ]
}

fn group_rows() -> [(&'static str, Row); 9] {
    use Operation::{Delete, Describe, Read};
    use Stranger::{IsRefused, SeesNothing};
    let g = || "g".to_owned();
    let find = v1::FindCoordinatorRequest { group: g() };
    let join = v1::JoinGroupRequest {
        group: g(),
        topics: vec!["t".to_owned()],
        ..v1::JoinGroupRequest::default()
    };
    let commit = v1::CommitOffsetsRequest {
        group: g(),
        offsets: vec![v1::CommittedOffset {
            topic: "t".to_owned(),
            ..v1::CommittedOffset::default()
        }],
        ..v1::CommitOffsetsRequest::default()
    };
    let forget = v1::DeleteOffsetsRequest {
        group: g(),
        partitions: t(0).into_iter().collect(),
    };
    let both = [group(Read), topic(Read)];
    let delete_both = [group(Delete), topic(Read)];
    let describe = [group(Describe)];
    [
        (
            "GroupService/FindCoordinator",
            row(IsRefused, &describe, &find),
        ),
        (
            "GroupService/JoinGroup",
            row(IsRefused, &[group(Read), topic(Describe)], &join),
        ),
        ("GroupService/CommitOffsets", row(IsRefused, &both, &commit)),
        (
            "GroupService/FetchOffsets",
            row(
                IsRefused,
                &describe,
                &v1::FetchOffsetsRequest {
                    group: g(),
                    ..Default::default()
                },
            ),
        ),
        (
            "GroupService/ListGroups",
            row(SeesNothing, &describe, &v1::ListGroupsRequest::default()),
        ),
        (
            "GroupService/DescribeGroup",
            row(
                IsRefused,
                &describe,
                &v1::DescribeGroupRequest { group: g() },
            ),
        ),
        (
            "GroupService/DeleteGroup",
            row(
                IsRefused,
                &[group(Delete)],
                &v1::DeleteGroupRequest { group: g() },
            ),
        ),
        (
            "GroupService/DeleteOffsets",
            row(IsRefused, &delete_both, &forget),
        ),
        (
            "GroupService/ListLags",
            row(SeesNothing, &describe, &v1::ListLagsRequest::default()),
        ),
    ]
}

fn transaction_rows() -> [(&'static str, Row); 5] {
    use Operation::{Describe, Write};
    use Stranger::{IsRefused, SeesNothing};
    let id = |operation| [(operation, ResourceKind::TransactionalId, "t")];
    let t = || "t".to_owned();
    let init = v1::InitTransactionsRequest {
        transactional_id: t(),
        ..v1::InitTransactionsRequest::default()
    };
    let end = v1::EndTransactionRequest {
        transactional_id: t(),
        ..v1::EndTransactionRequest::default()
    };
    let describe = v1::DescribeTransactionRequest {
        transactional_id: t(),
    };
    let abort = v1::AbortTransactionRequest {
        transactional_id: t(),
        number: 0,
    };
    [
        (
            "TransactionService/InitTransactions",
            row(IsRefused, &id(Write), &init),
        ),
        (
            "TransactionService/EndTransaction",
            row(IsRefused, &id(Write), &end),
        ),
        (
            "TransactionService/ListTransactions",
            row(SeesNothing, &id(Describe), &v1::ListTransactionsRequest {}),
        ),
        (
            "TransactionService/DescribeTransaction",
            row(IsRefused, &id(Describe), &describe),
        ),
        (
            "TransactionService/AbortTransaction",
            row(IsRefused, &id(Write), &abort),
        ),
    ]
}

fn access_rows() -> [(&'static str, Row); 3] {
    use Operation::{Alter, Describe};
    let add = v1::AccessRule {
        resource: "topic".to_owned(),
        name: "x".to_owned(),
        principal: "User:x".to_owned(),
        operation: "read".to_owned(),
        permission: "allow".to_owned(),
        ..v1::AccessRule::default()
    };
    let alter = v1::AlterAccessRequest {
        changes: vec![v1::AccessChange {
            change: Some(v1::access_change::Change::AddRule(add)),
        }],
        force: true,
    };
    let explain = v1::ExplainAccessRequest {
        principal: "User:x".to_owned(),
        operation: "read".to_owned(),
        resource: "topic".to_owned(),
        name: "t".to_owned(),
        ..v1::ExplainAccessRequest::default()
    };
    let describe = v1::DescribeAccessRequest {
        rules: true,
        users: true,
        quotas: true,
    };
    let both = [cluster(Describe), cluster(Operation::DescribeConfigs)];
    let refused = Stranger::IsRefused;
    [
        (
            "AccessService/AlterAccess",
            row(refused, &[cluster(Alter)], &alter),
        ),
        (
            "AccessService/DescribeAccess",
            row(refused, &both, &describe),
        ),
        (
            "AccessService/ExplainAccess",
            row(refused, &[cluster(Describe)], &explain),
        ),
    ]
}
