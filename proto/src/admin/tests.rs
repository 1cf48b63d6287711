use ottla_model::mirror::{FollowedTopic, MirrorChange, MirrorRequest, Transition};
use ottla_model::tier::{ManifestRef, ObjectId, TierChange, TierRequest};
use ottla_model::{
    LeaderEpoch, MetadataOffset, Offset, PartitionIndex, TimestampMs, TopicIdPartition,
};
use prost::Message as _;

use super::*;
use crate::convert::topic_id_partition;

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

fn name() -> TopicName {
    TopicName::new("t").unwrap()
}

fn set() -> Vec<(String, String)> {
    vec![("a".to_owned(), "1".to_owned())]
}

fn unset() -> Vec<String> {
    vec!["b".to_owned()]
}

fn by_id(wire: &v1::TopicPartition) -> Converted<TopicIdPartition> {
    topic_id_partition(&wire.topic_id, wire.partition, "partitions.topic_id")
}

fn elect(partitions: Option<Vec<TopicIdPartition>>, unclean: bool) -> AdminRequest {
    AdminRequest::ElectLeaders(ElectLeaders {
        partitions,
        unclean,
    })
}

/// Each request with a reply, and the field of `DecideResponse` in which released controllers
/// send that reply.
fn calls() -> Vec<(AdminRequest, AdminReply, u8)> {
    let (id, broker) = (TopicIdPartition::new(TOPIC, PartitionIndex(2)), NodeId(4));
    let refused = || Err(ApiError::new(ErrorCode::PolicyViolation, "no"));
    let validate_only = true;
    let create = CreateTopic {
        name: name(),
        partitions: Some(1),
        replication_factor: Some(3),
        assignments: vec![vec![broker]],
        configs: set(),
        validate_only,
        request_id: Some(9),
    };
    let created = AdminReply::TopicCreated(TopicCreated {
        topic: TOPIC,
        partitions: 1,
        replication_factor: 3,
    });
    let elected = AdminReply::Elected(Elected {
        count: 0,
        partitions: vec![Election {
            id,
            result: refused(),
        }],
    });
    let upgraded = AdminReply::Upgraded(Upgraded {
        before: 1,
        level: 2,
        gains: unset(),
    });
    let delete = DeleteTopic {
        name: name(),
        topic: Some(TOPIC),
        repeated_for: None,
    };
    let replicas = Some(vec![broker]);
    let mut calls = vec![
        (AdminRequest::CreateTopic(create), created.clone(), 3),
        (AdminRequest::CreateInternalTopic(name()), created, 3),
        (
            AdminRequest::DeleteTopic(delete),
            AdminReply::TopicDeleted(TOPIC),
            6,
        ),
        (elect(Some(vec![id]), true), elected.clone(), 7),
        (elect(None, false), elected, 7),
        (
            AdminRequest::Reassign(vec![Reassign {
                chosen: ottla_model::admin::Chosen::ByHand,
                id,
                replicas,
            }]),
            AdminReply::Reassigned(vec![refused()]),
            12,
        ),
        (AdminRequest::Upgrade { validate_only }, upgraded, 20),
    ];
    calls.extend(calls_without_result().map(|(request, field)| (request, AdminReply::Done, field)));
    calls.extend(mirror_changes().into_iter().map(|change| {
        let name = "m".to_owned();
        let request = AdminRequest::Mirror(MirrorRequest { name, change });
        (request, AdminReply::Done, 10)
    }));
    calls.extend(tier_requests().map(|it| (AdminRequest::Tier(it), AdminReply::Done, 10)));
    calls
}

fn tier_requests() -> [TierRequest; 2] {
    let topic = TopicId::from_bytes([1; 16]);
    let manifest = ManifestRef {
        holds_points: false,
        compactions: 11,
        is_inherited: true,
        id: ObjectId {
            origin: None,
            cluster: ottla_model::ClusterId::from_random(12),
            version: MetadataOffset(2),
            nonce: 3,
        },
        bytes: 4,
        last_epoch: LeaderEpoch(5),
        newest_batch: TimestampMs(6),
    };
    let change = TierChange {
        id: TopicIdPartition::new(topic, PartitionIndex(7)),
        leader_epoch: LeaderEpoch(8),
        start: Offset(9),
        upload: Some((manifest, Offset(10))),
    };
    [
        TierRequest::Change(change),
        TierRequest::Purged(topic, MetadataOffset(0)),
    ]
}

fn mirror_changes() -> Vec<MirrorChange> {
    let steps = [
        Transition::Pause,
        Transition::Resume {
            accepts_loss: false,
        },
        Transition::Resume { accepts_loss: true },
        Transition::Stop("why".to_owned()),
        Transition::Synced(TimestampMs(5)),
        Transition::BeginPromotion,
        Transition::CancelPromotion,
        Transition::Promote,
        Transition::FailOver,
    ];
    let follow = |source_id| {
        MirrorChange::Follow(FollowedTopic {
            name: name(),
            source_id,
            partitions: 3,
            set: set(),
            unset: unset(),
            now: TimestampMs(4),
        })
    };
    vec![
        MirrorChange::Create {
            source_cluster: "c".to_owned(),
            configs: set(),
        },
        MirrorChange::Alter {
            set: set(),
            unset: unset(),
        },
        MirrorChange::Delete,
        MirrorChange::SetPaused(false),
        MirrorChange::SetPaused(true),
        follow(None),
        follow(Some(TOPIC)),
        MirrorChange::CopyAccess(Vec::new()),
        MirrorChange::Transition(steps.map(|it| (TOPIC, it)).to_vec()),
    ]
}

fn calls_without_result() -> [(AdminRequest, u8); 9] {
    let (broker, validate_only) = (NodeId(4), true);
    let topic = AlterTopic {
        name: name(),
        set: set(),
        unset: unset(),
        validate_only,
    };
    let cluster = AlterCluster {
        set: set(),
        unset: unset(),
        validate_only,
    };
    let group = AlterGroup {
        group: "g".to_owned(),
        set: set(),
        unset: unset(),
        validate_only,
    };
    let grow = CreatePartitions {
        name: name(),
        total: 2,
        assignments: vec![vec![broker]],
        validate_only,
        repeated_from: Some(1),
    };
    let (force, drains) = (true, true);
    [
        (AdminRequest::AlterTopic(topic), 4),
        (AdminRequest::CreatePartitions(grow), 5),
        (
            AdminRequest::UnregisterBroker(UnregisterBroker { broker, force }),
            8,
        ),
        (AdminRequest::AlterCluster(cluster), 10),
        (
            AdminRequest::AlterBroker(AlterBroker {
                broker: NodeId(1),
                set: vec![("a".into(), "b".into())],
                unset: vec!["c".into()],
                validate_only: true,
            }),
            10,
        ),
        (
            AdminRequest::AlterReplicationFactor(AlterReplicationFactor {
                name: TopicName::new("t").unwrap(),
                replication_factor: 2,
            }),
            10,
        ),
        (AdminRequest::AlterGroup(group), 10),
        (AdminRequest::AlterAccess(Vec::new()), 11),
        (
            AdminRequest::DrainBroker(DrainBroker { broker, drains }),
            13,
        ),
    ]
}

#[test]
fn every_request_and_its_reply_survive_the_wire() {
    for (request, reply, field) in calls() {
        let decoded = decode_request(Some(encode_request(&request)), &by_id);
        assert_eq!(decoded.as_ref(), Ok(&request));
        let response = v1::DecideResponse {
            response: encode_reply(&request, &reply),
            ..v1::DecideResponse::default()
        };
        // The first byte of a field's key has its number above three bits of wire type.
        assert_eq!(response.encode_to_vec()[0] >> 3, field, "{request:?}");
        assert_eq!(decode_reply(response.response), Ok(reply));
    }
}

#[test]
fn an_election_in_no_partition_is_not_sent() {
    assert!(reply_if_empty(&elect(Some(Vec::new()), false)).is_some());
    assert_eq!(reply_if_empty(&elect(None, false)), None);
}
