//! The table of APIs: the versions that clients are told of, and what serves them.

use ottla_broker_kafka_data::api::{self, Api, ApiTable};
use ottla_broker_kafka_data::call::{Answer, Call, PROTOCOL};
use ottla_broker_kafka_data::{errors, login};
use ottla_kafka::messages::acls::{CreateAclsRequest, DeleteAclsRequest, DescribeAclsRequest};
use ottla_kafka::messages::api_versions::{
    ApiVersion, ApiVersionsRequest, ApiVersionsResponse, UpdateFeaturesRequest,
};
use ottla_kafka::messages::cluster::{
    AddRaftVoterRequest, AlterReplicaLogDirsRequest, DescribeClusterRequest,
    DescribeLogDirsRequest, DescribeProducersRequest, DescribeQuorumRequest,
    DescribeTopicPartitionsRequest, RemoveRaftVoterRequest, UnregisterBrokerRequest,
};
use ottla_kafka::messages::configs::{
    AlterConfigsRequest, DescribeConfigsRequest, IncrementalAlterConfigsRequest,
    ListConfigResourcesRequest,
};
use ottla_kafka::messages::consumer_groups::ConsumerGroupHeartbeatRequest;
use ottla_kafka::messages::delegation_tokens::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};
use ottla_kafka::messages::fetch::FetchRequest;
use ottla_kafka::messages::group_admin::{
    ConsumerGroupDescribeRequest, DeleteGroupsRequest, DescribeGroupsRequest, ListGroupsRequest,
};
use ottla_kafka::messages::group_offsets::{
    OffsetCommitRequest, OffsetDeleteRequest, OffsetFetchRequest,
};
use ottla_kafka::messages::groups::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};
use ottla_kafka::messages::metadata::MetadataRequest;
use ottla_kafka::messages::offsets::{
    DeleteRecordsRequest, ListOffsetsRequest, OffsetForLeaderEpochRequest,
};
use ottla_kafka::messages::produce::{InitProducerIdRequest, ProduceRequest};
use ottla_kafka::messages::quotas::{AlterClientQuotasRequest, DescribeClientQuotasRequest};
use ottla_kafka::messages::reassignments::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
};
use ottla_kafka::messages::sasl::{SaslAuthenticateRequest, SaslHandshakeRequest};
use ottla_kafka::messages::scram::{
    AlterUserScramCredentialsRequest, DescribeUserScramCredentialsRequest,
};
use ottla_kafka::messages::share_groups::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, ShareAcknowledgeRequest, ShareFetchRequest,
    ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use ottla_kafka::messages::streams_groups::{
    StreamsGroupDescribeRequest, StreamsGroupHeartbeatRequest, TopologyDescriptionUpdateRequest,
};
use ottla_kafka::messages::topics::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteTopicsRequest, ElectLeadersRequest,
};
use ottla_kafka::messages::transactions::{
    AddOffsetsToTxnRequest, AddPartitionsToTxnRequest, DescribeTransactionsRequest, EndTxnRequest,
    ListTransactionsRequest, TxnOffsetCommitRequest, WriteTxnMarkersRequest,
};
use ottla_kafka::{Message, response_header};
use ottla_model::ErrorCode;

use super::{
    acls, cluster, config_changes, configs, delegation_tokens, elections, features, group_admin,
    group_offsets, groups, log_dirs, markers, metadata, offsets, quotas, reassignments, scram,
    share_admin, streams_groups, topics, transactions, voters,
};

/// Kafka's number for a client that has reached another broker than it meant to (KIP-1242).
const REBOOTSTRAP_REQUIRED: i16 = 129;

macro_rules! apis {
    (@records $request:ident $begin:path) => { $begin };
    (@$how:ident $request:ident $answer:path) => {
        |call, reader| api::$how::<$request, _>(call, reader, $answer)
    };
    ($(
        $request:ident $name:literal $first:literal..=$last:literal from $served:literal:
            $how:ident $answer:path,
    )*) => {
        &[$(Api {
            key: $request::KEY,
            name: $name,
            advertised: $first..=$last,
            served_from: $served,
            flexible_from: $request::FLEXIBLE_FROM,
            begin: apis!(@$how $request $answer),
        },)*]
    };
}

pub const TABLE: ApiTable = ApiTable {
    apis: APIS,
    unknown_api_versions,
};

/// All APIs, in ascending order of their keys.
pub const APIS: &[Api] = apis! {
    ProduceRequest "Produce" 0..=13 from 3: records api::produce,
    FetchRequest "Fetch" 4..=18 from 4: records api::fetch,
    ListOffsetsRequest "ListOffsets" 1..=11 from 1: beside offsets::list,
    MetadataRequest "Metadata" 0..=13 from 0: beside metadata::answer,
    OffsetCommitRequest "OffsetCommit" 2..=10 from 2: beside group_offsets::commit,
    OffsetFetchRequest "OffsetFetch" 1..=10 from 1: beside group_offsets::fetch,
    FindCoordinatorRequest "FindCoordinator" 0..=6 from 0: beside groups::find_coordinator,
    JoinGroupRequest "JoinGroup" 0..=9 from 0: beside groups::join,
    HeartbeatRequest "Heartbeat" 0..=4 from 0: beside groups::heartbeat,
    LeaveGroupRequest "LeaveGroup" 0..=5 from 0: beside groups::leave,
    SyncGroupRequest "SyncGroup" 0..=5 from 0: beside groups::sync,
    DescribeGroupsRequest "DescribeGroups" 0..=6 from 0: beside group_admin::describe,
    ListGroupsRequest "ListGroups" 0..=5 from 0: beside group_admin::list,
    SaslHandshakeRequest "SaslHandshake" 0..=1 from 0: in_turn login::handshake,
    ApiVersionsRequest "ApiVersions" 0..=5 from 0: beside api_versions,
    CreateTopicsRequest "CreateTopics" 2..=7 from 2: in_turn topics::create,
    DeleteTopicsRequest "DeleteTopics" 1..=6 from 1: in_turn topics::delete,
    DeleteRecordsRequest "DeleteRecords" 0..=2 from 0: in_turn offsets::delete_records,
    InitProducerIdRequest "InitProducerId" 0..=5 from 0: beside transactions::init_producer_id,
    OffsetForLeaderEpochRequest "OffsetForLeaderEpoch" 2..=4 from 2: beside offsets::ends_of_epochs,
    AddPartitionsToTxnRequest "AddPartitionsToTxn" 0..=3 from 0: in_turn transactions::add_partitions,
    AddOffsetsToTxnRequest "AddOffsetsToTxn" 0..=4 from 0: in_turn transactions::add_offsets,
    EndTxnRequest "EndTxn" 0..=5 from 0: in_turn transactions::end,
    WriteTxnMarkersRequest "WriteTxnMarkers" 1..=2 from 1: in_turn markers::write,
    TxnOffsetCommitRequest "TxnOffsetCommit" 0..=6 from 0: in_turn transactions::commit_offsets,
    DescribeAclsRequest "DescribeAcls" 1..=3 from 1: beside acls::describe,
    CreateAclsRequest "CreateAcls" 1..=3 from 1: in_turn acls::create,
    DeleteAclsRequest "DeleteAcls" 1..=3 from 1: in_turn acls::delete,
    DescribeConfigsRequest "DescribeConfigs" 1..=4 from 1: beside configs::describe,
    AlterConfigsRequest "AlterConfigs" 0..=2 from 0: in_turn config_changes::alter,
    AlterReplicaLogDirsRequest "AlterReplicaLogDirs" 1..=2 from 1:
        in_turn log_dirs::alter,
    DescribeLogDirsRequest "DescribeLogDirs" 1..=5 from 1: beside log_dirs::describe,
    SaslAuthenticateRequest "SaslAuthenticate" 0..=2 from 0: in_turn login::authenticate,
    CreatePartitionsRequest "CreatePartitions" 0..=3 from 0: in_turn topics::grow,
    CreateDelegationTokenRequest "CreateDelegationToken" 1..=3 from 1:
        beside delegation_tokens::create,
    RenewDelegationTokenRequest "RenewDelegationToken" 1..=2 from 1:
        beside delegation_tokens::renew,
    ExpireDelegationTokenRequest "ExpireDelegationToken" 1..=2 from 1:
        beside delegation_tokens::expire,
    DescribeDelegationTokenRequest "DescribeDelegationToken" 1..=3 from 1:
        beside delegation_tokens::describe,
    DeleteGroupsRequest "DeleteGroups" 0..=3 from 0: beside group_admin::delete,
    ElectLeadersRequest "ElectLeaders" 0..=2 from 0: in_turn elections::elect_leaders,
    IncrementalAlterConfigsRequest "IncrementalAlterConfigs" 0..=1 from 0:
        in_turn config_changes::alter_incrementally,
    AlterPartitionReassignmentsRequest "AlterPartitionReassignments" 0..=1 from 0:
        in_turn reassignments::alter,
    ListPartitionReassignmentsRequest "ListPartitionReassignments" 0..=0 from 0:
        beside reassignments::list,
    OffsetDeleteRequest "OffsetDelete" 0..=0 from 0: beside group_offsets::delete,
    DescribeClientQuotasRequest "DescribeClientQuotas" 0..=1 from 0: beside quotas::describe,
    AlterClientQuotasRequest "AlterClientQuotas" 0..=1 from 0: in_turn quotas::alter_quotas,
    DescribeUserScramCredentialsRequest "DescribeUserScramCredentials" 0..=0 from 0:
        beside scram::describe,
    AlterUserScramCredentialsRequest "AlterUserScramCredentials" 0..=0 from 0:
        in_turn scram::alter_credentials,
    DescribeQuorumRequest "DescribeQuorum" 0..=2 from 0: beside cluster::quorum,
    UpdateFeaturesRequest "UpdateFeatures" 0..=2 from 0: beside features::update,
    DescribeClusterRequest "DescribeCluster" 0..=2 from 0: beside cluster::describe,
    DescribeProducersRequest "DescribeProducers" 0..=0 from 0: beside cluster::producers,
    UnregisterBrokerRequest "UnregisterBroker" 0..=0 from 0: in_turn cluster::unregister,
    DescribeTransactionsRequest "DescribeTransactions" 0..=0 from 0:
        beside transactions::describe,
    ListTransactionsRequest "ListTransactions" 0..=2 from 0: beside transactions::list,
    ConsumerGroupHeartbeatRequest "ConsumerGroupHeartbeat" 0..=1 from 0: beside group_admin::beat,
    ConsumerGroupDescribeRequest "ConsumerGroupDescribe" 0..=1 from 0:
        beside group_admin::describe_consumers,
    ListConfigResourcesRequest "ListConfigResources" 0..=1 from 0: beside configs::list,
    DescribeTopicPartitionsRequest "DescribeTopicPartitions" 0..=0 from 0:
        beside metadata::topic_partitions,
    ShareGroupHeartbeatRequest "ShareGroupHeartbeat" 1..=1 from 1: beside share_admin::heartbeat,
    ShareGroupDescribeRequest "ShareGroupDescribe" 1..=1 from 1: beside share_admin::describe,
    ShareFetchRequest "ShareFetch" 1..=2 from 1: records api::share_fetch,
    ShareAcknowledgeRequest "ShareAcknowledge" 1..=2 from 1: records api::share_acknowledge,
    AddRaftVoterRequest "AddRaftVoter" 0..=1 from 0: in_turn voters::add,
    RemoveRaftVoterRequest "RemoveRaftVoter" 0..=0 from 0: in_turn voters::remove,
    StreamsGroupHeartbeatRequest "StreamsGroupHeartbeat" 0..=1 from 0:
        beside streams_groups::heartbeat,
    StreamsGroupDescribeRequest "StreamsGroupDescribe" 0..=1 from 0:
        beside streams_groups::describe,
    DescribeShareGroupOffsetsRequest "DescribeShareGroupOffsets" 0..=1 from 0:
        beside share_admin::describe_offsets,
    AlterShareGroupOffsetsRequest "AlterShareGroupOffsets" 0..=0 from 0:
        in_turn share_admin::alter_offsets,
    DeleteShareGroupOffsetsRequest "DeleteShareGroupOffsets" 0..=0 from 0:
        in_turn share_admin::delete_offsets,
    TopologyDescriptionUpdateRequest "StreamsGroupTopologyDescriptionUpdate" 0..=0 from 0:
        beside streams_groups::update_description,
};

async fn api_versions(call: Call, request: ApiVersionsRequest) -> Answer {
    if let Some(connection) = &call.caller.connection {
        let (name, version) = (
            &request.client_software_name,
            &request.client_software_version,
        );
        let (clients, usage) = (&call.broker.measures.clients, connection.usage());
        connection.introduce(|| clients.enter_listed(PROTOCOL, name, version, usage));
    }
    tracing::debug!(
        caller = %call.caller,
        software = %request.client_software_name,
        version = %request.client_software_version,
        "a Kafka client connected"
    );
    let cluster = metadata::cluster_id(&call.broker.image.current());
    let error_code = match (request.cluster_id, request.node_id) {
        (None, -1) => return call.answer(&versions(errors::NONE, call.version)),
        (Some(id), node) if id == cluster && node == call.broker.config.node_id.0 => {
            return call.answer(&versions(errors::NONE, call.version));
        }
        (None, _) | (_, -1) => errors::number(ErrorCode::InvalidRequest),
        (Some(_), _) => REBOOTSTRAP_REQUIRED,
    };
    call.answer(&ApiVersionsResponse {
        error_code,
        ..ApiVersionsResponse::default()
    })
}

pub fn versions(error_code: i16, version: i16) -> ApiVersionsResponse {
    let api_keys = APIS.iter().map(|api| ApiVersion {
        api_key: api.key,
        min_version: *api.advertised.start(),
        max_version: *api.advertised.end(),
    });
    ApiVersionsResponse {
        error_code,
        api_keys: api_keys.collect(),
        supported_features: features::supported(version),
        // Clients use features only with an epoch.
        finalized_features_epoch: 1,
        finalized_features: features::finalized(),
        ..ApiVersionsResponse::default()
    }
}

/// The answer to a version of `ApiVersions` that is not known: the versions that are, in the form
/// of version 0, so that the client can ask again.
fn unknown_api_versions(correlation_id: i32) -> Answer {
    let mut writer = response_header(correlation_id, false);
    let unsupported = errors::number(ErrorCode::UnsupportedVersion);
    versions(unsupported, 0).encode(&mut writer, 0);
    Answer::Send {
        pieces: writer.frame(),
        unread: None,
        trace: None,
        files: Vec::new(),
    }
}

#[cfg(test)]
mod access;
#[cfg(test)]
mod tests;
