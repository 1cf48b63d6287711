//! A frame of Kafka's protocol, as any request in any version. What is read can be written, and
//! reads the same again.

#![no_main]

use bytes::Bytes;
use ottla_kafka::consumer_protocol::{Assignment, Subscription};
use ottla_kafka::messages::*;
use ottla_kafka::{Message, Reader, RequestHeader, Writer};

/// An API's key, its first flexible version, and the check of its requests.
type Api = (i16, i16, fn(Reader, i16));

macro_rules! apis {
    ($($request:ty,)*) => {
        [$((<$request>::KEY, <$request>::FLEXIBLE_FROM, check::<$request>)),*]
    };
}

const APIS: &[Api] = &apis![
    acls::DescribeAclsRequest,
    acls::CreateAclsRequest,
    acls::DeleteAclsRequest,
    api_versions::ApiVersionsRequest,
    api_versions::UpdateFeaturesRequest,
    cluster::DescribeClusterRequest,
    cluster::AlterReplicaLogDirsRequest,
    cluster::DescribeLogDirsRequest,
    cluster::DescribeTopicPartitionsRequest,
    cluster::DescribeQuorumRequest,
    cluster::DescribeProducersRequest,
    cluster::UnregisterBrokerRequest,
    cluster::AddRaftVoterRequest,
    cluster::RemoveRaftVoterRequest,
    configs::DescribeConfigsRequest,
    configs::AlterConfigsRequest,
    configs::IncrementalAlterConfigsRequest,
    configs::ListConfigResourcesRequest,
    consumer_groups::ConsumerGroupHeartbeatRequest,
    fetch::FetchRequest,
    group_admin::DescribeGroupsRequest,
    group_admin::ListGroupsRequest,
    group_admin::DeleteGroupsRequest,
    group_admin::ConsumerGroupDescribeRequest,
    group_offsets::OffsetCommitRequest,
    group_offsets::OffsetFetchRequest,
    group_offsets::OffsetDeleteRequest,
    groups::FindCoordinatorRequest,
    groups::JoinGroupRequest,
    groups::HeartbeatRequest,
    groups::LeaveGroupRequest,
    groups::SyncGroupRequest,
    metadata::MetadataRequest,
    offsets::ListOffsetsRequest,
    offsets::OffsetForLeaderEpochRequest,
    offsets::DeleteRecordsRequest,
    produce::ProduceRequest,
    produce::InitProducerIdRequest,
    quotas::DescribeClientQuotasRequest,
    quotas::AlterClientQuotasRequest,
    reassignments::AlterPartitionReassignmentsRequest,
    reassignments::ListPartitionReassignmentsRequest,
    delegation_tokens::CreateDelegationTokenRequest,
    delegation_tokens::RenewDelegationTokenRequest,
    delegation_tokens::ExpireDelegationTokenRequest,
    delegation_tokens::DescribeDelegationTokenRequest,
    sasl::SaslHandshakeRequest,
    sasl::SaslAuthenticateRequest,
    scram::DescribeUserScramCredentialsRequest,
    scram::AlterUserScramCredentialsRequest,
    share_groups::ShareGroupHeartbeatRequest,
    share_groups::ShareGroupDescribeRequest,
    share_groups::ShareFetchRequest,
    share_groups::ShareAcknowledgeRequest,
    share_groups::DescribeShareGroupOffsetsRequest,
    share_groups::AlterShareGroupOffsetsRequest,
    share_groups::DeleteShareGroupOffsetsRequest,
    streams_groups::StreamsGroupHeartbeatRequest,
    streams_groups::StreamsGroupDescribeRequest,
    streams_groups::TopologyDescriptionUpdateRequest,
    topics::CreateTopicsRequest,
    topics::DeleteTopicsRequest,
    topics::CreatePartitionsRequest,
    topics::ElectLeadersRequest,
    transactions::AddPartitionsToTxnRequest,
    transactions::AddOffsetsToTxnRequest,
    transactions::EndTxnRequest,
    transactions::WriteTxnMarkersRequest,
    transactions::TxnOffsetCommitRequest,
    transactions::DescribeTransactionsRequest,
    transactions::ListTransactionsRequest,
];

fn check<M: Message>(reader: Reader, version: i16) {
    let written = |message: M| {
        let mut writer = Writer::default();
        message.encode(&mut writer, version);
        writer.into_bytes()
    };
    // Bytes are compared, because a quota may be NaN.
    if let Ok(once) = M::decode(reader, version).map(written) {
        let again = M::decode(Reader::new(once.clone()), version);
        assert_eq!(again.map(written), Ok(once));
    }
}

libfuzzer_sys::fuzz_target!(|frame: &[u8]| {
    let frame = Bytes::copy_from_slice(frame);
    // Requests of groups carry these.
    let _ = (Subscription::decode(&frame), Assignment::decode(&frame));
    let api = |key| APIS.iter().find(|it| it.0 == key);
    if let Ok((header, body)) = RequestHeader::read(frame, |key| api(key).map(|it| it.1))
        && let Some((.., check)) = api(header.api_key)
    {
        check(body, header.api_version);
    }
});
