//! Frames from clients that are not to be trusted, and messages in all their versions.

use crate::messages::acls::*;
use crate::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use crate::messages::cluster::*;
use crate::messages::configs::*;
use crate::messages::fetch::*;
use crate::messages::metadata::*;
use crate::messages::offsets::*;
use crate::messages::produce::*;
use crate::messages::quotas::*;
use crate::messages::reassignments::*;
use crate::messages::scram::*;
use crate::messages::topics::*;
use crate::{DecodeError, Message, Reader, Records, RequestHeader, Text, Writer};
use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

/// The last version of any message.
const VERSION_MAX: i16 = 20;

fn bytes_of(message: &impl Message, version: i16) -> Vec<u8> {
    let mut writer = Writer::default();
    message.encode(&mut writer, version);
    let frame = writer.frame().concat();
    assert_eq!(
        frame.len() - 4,
        u32::from_be_bytes(frame[..4].try_into().expect("four bytes")) as usize
    );
    frame[4..].to_vec()
}

fn read<M: Message>(bytes: &[u8], version: i16) -> Result<M, DecodeError> {
    M::decode(Reader::new(Bytes::copy_from_slice(bytes)), version)
}

/// Reads random frames, and valid ones with a change, as a message of every version.
fn attack<M: Message>(random: &mut StdRng, valid: &M) {
    for version in 0..=VERSION_MAX {
        let whole = bytes_of(valid, version);
        assert!(read::<M>(&whole, version).is_ok(), "version {version}");
        for _ in 0..30 {
            let noise: Vec<u8> = (0..random.random_range(0..200))
                .map(|_| random.random())
                .collect();
            let _ = read::<M>(&noise, version);
            let mut changed = whole.clone();
            if !changed.is_empty() {
                let at = random.random_range(0..changed.len());
                changed[at] = random.random();
            }
            let _ = read::<M>(&changed, version);
            changed.truncate(random.random_range(0..=changed.len()));
            let _ = read::<M>(&changed, version);
        }
    }
}

macro_rules! attack_all {
    ($random:expr, $($message:ty),* $(,)?) => {
        $(attack($random, &<$message>::default());)*
    };
}

fn produce() -> ProduceRequest {
    ProduceRequest {
        acks: -1,
        timeout_ms: 1_500,
        topics: vec![ProduceTopic {
            name: Text::from_static("orders"),
            partitions: vec![ProducePartition {
                index: 3,
                records: Bytes::from(vec![7; 10_000]),
            }],
            ..ProduceTopic::default()
        }],
        ..ProduceRequest::default()
    }
}

#[test]
fn hostile_frames_end_in_an_error_and_nothing_else() {
    let mut random = StdRng::seed_from_u64(20);
    let random = &mut random;
    attack(random, &produce());
    attack_all!(
        random,
        ApiVersionsRequest,
        MetadataRequest,
        FetchRequest,
        ListOffsetsRequest,
        OffsetForLeaderEpochRequest,
        DeleteRecordsRequest,
        InitProducerIdRequest,
        CreateTopicsRequest,
        DeleteTopicsRequest,
        CreatePartitionsRequest,
        ElectLeadersRequest,
        AlterPartitionReassignmentsRequest,
        ListPartitionReassignmentsRequest,
        DescribeConfigsRequest,
        AlterConfigsRequest,
        IncrementalAlterConfigsRequest,
        DescribeClusterRequest,
        AlterReplicaLogDirsRequest,
        DescribeLogDirsRequest,
        DescribeTopicPartitionsRequest,
        DescribeQuorumRequest,
        DescribeProducersRequest,
        UnregisterBrokerRequest,
        DescribeAclsRequest,
        CreateAclsRequest,
        DeleteAclsRequest,
        DescribeClientQuotasRequest,
        AlterClientQuotasRequest,
        DescribeUserScramCredentialsRequest,
        AlterUserScramCredentialsRequest,
        ApiVersionsResponse,
        MetadataResponse,
        FetchResponse,
    );
}

#[test]
fn a_count_that_the_frame_cannot_hold_takes_no_memory() {
    // A list of two thousand million topics, in a frame of a few bytes.
    let fixed = [&i32::MAX.to_be_bytes()[..], &[0; 8]].concat();
    let refused = read::<MetadataRequest>(&fixed, 1).unwrap_err();
    assert!(
        matches!(refused, DecodeError::Truncated { .. }),
        "{refused}"
    );
    let flexible = [0xff, 0xff, 0xff, 0xff, 0x0f, 0, 0];
    assert!(read::<MetadataRequest>(&flexible, 9).is_err());
    // Twenty million empty names, which would take thirty times their frame.
    let mut names = 20_000_000_i32.to_be_bytes().to_vec();
    names.resize(4 + 2 * 20_000_000, 0);
    let refused = read::<MetadataRequest>(&names, 1).unwrap_err();
    assert_eq!(refused, DecodeError::TooManyEntries);
}

#[test]
fn a_message_survives_every_version_that_has_its_fields() {
    for version in 3..=12 {
        let read: ProduceRequest = read(&bytes_of(&produce(), version), version).unwrap();
        assert_eq!(read, produce(), "version {version}");
    }
    let response = FetchResponse {
        session_id: 5,
        topics: vec![FetchTopicResponse {
            topic: Text::from_static("orders"),
            partitions: vec![FetchPartitionResponse {
                partition_index: 2,
                high_watermark: 9,
                records: Records::from(vec![
                    Bytes::from(vec![1; 5_000]),
                    Bytes::from_static(b"23"),
                ]),
                ..FetchPartitionResponse::default()
            }],
            ..FetchTopicResponse::default()
        }],
        ..FetchResponse::default()
    };
    for version in 7..=12 {
        let read: FetchResponse = read(&bytes_of(&response, version), version).unwrap();
        let partition = &read.topics[0].partitions[0];
        assert_eq!(partition.high_watermark, 9);
        let records = response.topics[0].partitions[0].records.pieces.concat();
        assert_eq!(
            partition.records.pieces.concat(),
            records,
            "version {version}"
        );
    }
}

/// A request of a real client: `ApiVersions`, version 3, with its header.
#[test]
fn a_header_is_read_with_its_tagged_fields() {
    let mut frame = vec![0, 18, 0, 3, 0, 0, 0, 7, 0, 2, b'm', b'e', 0];
    frame.extend_from_slice(&[5, b'j', b'a', b'v', b'a', 4, b'4', b'.', b'1', 0]);
    let flexible = |key| (key == 18).then_some(3);
    let (header, rest) = RequestHeader::read(Bytes::from(frame), flexible).unwrap();
    assert_eq!(
        (header.api_key, header.api_version, header.correlation_id),
        (18, 3, 7)
    );
    assert_eq!(header.client_id.as_deref(), Some("me"));
    let request = ApiVersionsRequest::decode(rest, 3).unwrap();
    assert_eq!(&*request.client_software_name, "java");
    assert_eq!(&*request.client_software_version, "4.1");
}
