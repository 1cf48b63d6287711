//! The table of APIs: the versions that clients are told of, and what serves them.

use std::ops::RangeInclusive;

use futures::FutureExt as _;
use futures::future::BoxFuture;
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
use ottla_kafka::{DecodeError, Message, Reader, response_header};
use ottla_model::ErrorCode;

use super::call::{Answer, Answering, Call, PROTOCOL};
use super::{
    acls, cluster, config_changes, configs, elections, errors, features, fetch, group_admin,
    group_offsets, groups, log_dirs, login, markers, metadata, offsets, produce, quotas,
    reassignments, scram, share_admin, share_fetch, streams_groups, topics, transactions, voters,
};

/// Kafka's number for a client that has reached another broker than it meant to (KIP-1242).
const REBOOTSTRAP_REQUIRED: i16 = 129;

/// Begins to serve a request. The next request of the connection is read when this is done.
pub type Begin = fn(Call, Reader) -> BoxFuture<'static, Result<Answering, DecodeError>>;

/// An API that clients may call.
pub struct Api {
    pub key: i16,
    pub name: &'static str,
    /// The versions that `ApiVersions` names. Some clients infer features from the first one, even
    /// if they never use it.
    pub advertised: RangeInclusive<i16>,
    /// The first version that is served.
    pub served_from: i16,
    pub flexible_from: i16,
    pub begin: Begin,
}

/// Serves a request beside those that follow it.
fn beside<M, F>(
    call: Call,
    reader: Reader,
    answer: impl FnOnce(Call, M) -> F,
) -> BoxFuture<'static, Result<Answering, DecodeError>>
where
    M: Message,
    F: Future<Output = Answer> + Send + 'static,
{
    let request = M::decode(reader, call.version);
    let answering = request.map(|request| answer(call, request).boxed());
    std::future::ready(answering).boxed()
}

/// Serves a request before the next one is read, because that one may depend on its effect.
fn in_turn<M, F>(
    call: Call,
    reader: Reader,
    answer: impl FnOnce(Call, M) -> F,
) -> BoxFuture<'static, Result<Answering, DecodeError>>
where
    M: Message,
    F: Future<Output = Answer> + Send + 'static,
{
    match M::decode(reader, call.version) {
        Ok(request) => {
            let answer = answer(call, request);
            async { Ok(std::future::ready(answer.await).boxed()) }.boxed()
        }
        Err(error) => std::future::ready(Err(error)).boxed(),
    }
}

macro_rules! apis {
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
            begin: |call, reader| $how::<$request, _>(call, reader, $answer),
        },)*]
    };
}

/// All APIs, in ascending order of their keys.
pub const APIS: &[Api] = apis! {
    ProduceRequest "Produce" 0..=13 from 3: in_order produce::begin,
    FetchRequest "Fetch" 4..=18 from 4: beside fetch::answer,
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
    InitProducerIdRequest "InitProducerId" 0..=5 from 0: beside produce::init_producer_id,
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
    ShareFetchRequest "ShareFetch" 1..=2 from 1: in_order share_fetch::fetch,
    ShareAcknowledgeRequest "ShareAcknowledge" 1..=2 from 1: in_order share_fetch::acknowledge,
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

/// Hands records or acknowledgements to the partitions before the next request is read. The
/// response follows when they are stored.
fn in_order<M, F>(
    call: Call,
    reader: Reader,
    begin: impl FnOnce(Call, M) -> F,
) -> BoxFuture<'static, Result<Answering, DecodeError>>
where
    M: Message,
    F: Future<Output = Answering> + Send + 'static,
{
    match M::decode(reader, call.version) {
        Ok(request) => begin(call, request).map(Ok).boxed(),
        Err(error) => std::future::ready(Err(error)).boxed(),
    }
}

/// The API with this key.
pub fn api(key: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key)
}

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

fn versions(error_code: i16, version: i16) -> ApiVersionsResponse {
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
pub fn unknown_api_versions(correlation_id: i32) -> Answer {
    let mut writer = response_header(correlation_id, false);
    let unsupported = errors::number(ErrorCode::UnsupportedVersion);
    versions(unsupported, 0).encode(&mut writer, 0);
    Answer::Send {
        pieces: writer.frame(),
        unread: None,
        trace: None,
    }
}

#[cfg(test)]
mod access;
#[cfg(test)]
mod tests;
