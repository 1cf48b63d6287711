use ottla_access::*;
use ottla_model::drill::{Fault, FaultKind};
use ottla_model::mirror::{MirrorState, MirroredTopic};
use ottla_model::name::TopicName;
use ottla_model::{
    BrokerEpoch, ClusterId, DirectoryId, IncarnationId, NodeId, PartitionIndex, ProducerId, TopicId,
};
use proptest::prelude::*;

use super::*;

const TOPIC: TopicId = TopicId::from_bytes([7; 16]);

fn samples() -> Vec<MetadataRecord> {
    let mut samples = cluster_samples();
    samples.extend(controller_samples());
    samples.extend(topic_samples());
    samples.extend(access_samples());
    samples.extend(drill_samples());
    samples.extend(mirror_samples());
    samples.extend(tier_samples());
    samples.extend(level_4_samples());
    samples
}

fn level_4_samples() -> Vec<MetadataRecord> {
    use ottla_model::latency::{Degradation, Resource, ResourceKind};
    let id = ottla_model::TopicIdPartition::new(TOPIC, PartitionIndex(5));
    let handover = PartitionChanged {
        handover: Some(true),
        ..PartitionChanged::new(id, Cause::Requested)
    };
    let (kind, path) = (ResourceKind::LogDir, "/d".to_owned());
    let degraded = DegradationChanged {
        node: NodeId(2),
        degradations: vec![Degradation {
            resource: Resource { kind, path },
            latency: std::time::Duration::from_millis(100),
            partitions: [id].into(),
        }],
    };
    let drills = FaultKind::DEGRADING.map(|kind| {
        DrillChanged {
            drill: 1,
            event: injected(kind),
        }
        .into()
    });
    [vec![handover.into(), degraded.into()], drills.into()].concat()
}

fn tier_samples() -> [MetadataRecord; 4] {
    use ottla_model::backup::{Backup, KeptPoints, PointId, Restore};
    use ottla_model::tier::{ManifestRef, ObjectId, Tier};
    use ottla_model::{LeaderEpoch, MetadataOffset, Offset, TimestampMs, TopicIdPartition};
    let tier = Tier {
        generation: MetadataOffset(2),
        version: MetadataOffset(3),
        start: Offset(4),
        end: Offset(5),
        manifest: Some(ManifestRef {
            holds_points: false,
            compactions: 11,
            is_inherited: true,
            id: ObjectId {
                origin: None,
                cluster: ottla_model::ClusterId::from_random(12),
                version: MetadataOffset(6),
                nonce: 7,
            },
            bytes: 8,
            last_epoch: LeaderEpoch(9),
            newest_batch: TimestampMs(10),
        }),
    };
    let (topic, before) = (TOPIC, MetadataOffset(1));
    let id = TopicIdPartition::new(topic, PartitionIndex(1));
    let point = |it| PointId {
        cluster: ottla_model::ClusterId::from_random(1),
        offset: MetadataOffset(it),
        time: TimestampMs(2),
    };
    let backup = Backup {
        ownership: None,
        last_begun: Some(point(3)),
        kept: Some(KeptPoints {
            oldest: point(4),
            newest: point(5),
        }),
        restore: Some(Restore {
            source: point(6),
            first_producer_id: ProducerId(7),
            is_complete: false,
        }),
    };
    let created = PartitionCreated {
        is_pinned: false,
        topic,
        partition: id.partition,
        replicas: vec![NodeId(1)],
        isr: vec![NodeId(1)],
        leader: NodeId(1),
    };
    [
        TierChanged { id, tier }.into(),
        BackupChanged(Box::new(backup)).into(),
        PartitionRestored {
            created,
            leader_epoch: LeaderEpoch(8),
            tier: Some(Box::new(TierChanged { id, tier })),
        }
        .into(),
        TierPurged { topic, before }.into(),
    ]
}

fn mirror_samples() -> Vec<MetadataRecord> {
    use MirrorState::*;
    let definition = MirrorDefinition {
        source_cluster: "c".to_owned(),
        configs: [("n".to_owned(), "v".to_owned())].into(),
        is_paused: true,
    };
    let name = || "m".to_owned();
    let changed = |definition| {
        MirrorChanged {
            name: name(),
            definition,
        }
        .into()
    };
    let topics = [Mirroring, Paused, Stopped, Promoting, Promoted, FailedOver].map(|state| {
        let mirrored = MirroredTopic {
            has_accepted_loss: false,
            mirror: name(),
            source_id: (state == Stopped).then_some(TopicId::from_bytes([8; 16])),
            state,
            reason: if state == Stopped { "r" } else { "" }.to_owned(),
            synced_at: ottla_model::TimestampMs(9),
            accepts_loss: state == Paused,
        };
        MirrorTopicChanged {
            topic: TOPIC,
            mirrored,
        }
        .into()
    });
    let copied = MirrorAccessCopied {
        mirror: name(),
        change: AccessChange::SetLimit {
            entity: Entity::User(EntityName::Default),
            key: LimitKey::ProducerByteRate,
            limit: Limit::new(1.5),
        },
    };
    let others = [changed(Some(definition)), changed(None), copied.into()];
    others.into_iter().chain(topics).collect()
}

fn injected(kind: FaultKind) -> DrillEvent {
    DrillEvent::Injected(Fault {
        id: 2,
        kind,
        nodes: vec![NodeId(3)],
        duration: std::time::Duration::from_millis(4),
    })
}

fn drill_samples() -> Vec<MetadataRecord> {
    let faults = [FaultKind::Crash, FaultKind::Pause, FaultKind::Isolate].map(injected);
    let events = [DrillEvent::Began, DrillEvent::Ended, DrillEvent::Expired];
    let record = |event| DrillChanged { drill: 1, event }.into();
    events.into_iter().chain(faults).map(record).collect()
}

fn cluster_samples() -> Vec<MetadataRecord> {
    let directory = DirectoryId::from_bytes([3; 16]);
    vec![
        ClusterCreated {
            given_id: None,
            cluster_id: ClusterId::from_bytes([1; 16]),
        }
        .into(),
        BrokerRegistered {
            began_unclean: false,
            broker: NodeId(2),
            incarnation: IncarnationId::from_bytes([2; 16]),
            directory,
            client_endpoint: Endpoint::new("a", 9092),
            listeners: Default::default(),
            static_configs: Default::default(),
            internal_endpoint: Endpoint::new("::1", 9093),
            rack: Some("r".to_owned()),
            version: "0.1.0".to_owned(),
        }
        .into(),
        BrokerChanged {
            broker: NodeId(2),
            broker_epoch: BrokerEpoch(300),
            fenced: Some(false),
            in_controlled_shutdown: None,
            draining: None,
            cause: Cause::Unfenced,
        }
        .into(),
        BrokerUnregistered {
            broker: NodeId(2),
            broker_epoch: BrokerEpoch(300),
        }
        .into(),
        FeatureLevelChanged {
            name: "f".to_owned(),
            level: 3,
        }
        .into(),
        ProducerIdsAllocated {
            broker: NodeId(2),
            broker_epoch: BrokerEpoch(300),
            next_producer_id: ProducerId(1000),
        }
        .into(),
    ]
}

fn controller_samples() -> Vec<MetadataRecord> {
    vec![
        ControllerRegistered {
            controller: NodeId(1),
            directory: DirectoryId::from_bytes([3; 16]),
            internal_endpoint: Endpoint::new("::1", 9093),
            version: "0.1.0".to_owned(),
        }
        .into(),
        ControllerActivated {
            controller: NodeId(1),
            activation_id: 258,
            predecessor: None,
        }
        .into(),
        ControllerActivated {
            controller: NodeId(1),
            activation_id: 258,
            predecessor: Some(Predecessor {
                controller: NodeId(3),
                silent_ms: 300,
                handed_over: true,
            }),
        }
        .into(),
        QuorumChanged {
            controller: NodeId(4),
            endpoint: Some(Endpoint::new("c", 9093)),
        }
        .into(),
        QuorumChanged {
            controller: NodeId(4),
            endpoint: None,
        }
        .into(),
    ]
}

fn access_samples() -> Vec<MetadataRecord> {
    let rule = Rule {
        pattern: Pattern {
            resource: ResourceKind::Topic,
            kind: PatternKind::Literal,
            name: "t".to_owned(),
        },
        who: Who::Everybody,
        host: Host::Any,
        operation: Operation::Read,
        permission: Permission::Allow,
    };
    let credential = |credential| AccessChange::SetCredential {
        user: "u".to_owned(),
        mechanism: Mechanism::ScramSha256,
        credential,
    };
    let limit = |entity, limit| AccessChange::SetLimit {
        entity,
        key: LimitKey::ProducerByteRate,
        limit,
    };
    let changes = [
        AccessChange::AddRule(rule.clone()),
        AccessChange::RemoveRule(rule),
        credential(Some(Credential {
            salt: vec![1],
            iterations: 4_096,
            stored_key: vec![2],
            server_key: vec![3],
        })),
        credential(None),
        limit(Entity::User(EntityName::Default), Limit::new(1.5)),
        limit(Entity::Address(EntityName::Named("::1".to_owned())), None),
        AccessChange::SetSecret(vec![7]),
    ];
    let changes = changes.map(|change| AccessChanged(change).into());
    let author = ChangeAuthored {
        principal: "User:u".to_owned(),
    };
    changes.into_iter().chain([author.into()]).collect()
}

fn topic_samples() -> Vec<MetadataRecord> {
    let nodes = |list: &[i32]| list.iter().copied().map(NodeId).collect::<Vec<_>>();
    vec![
        TopicCreated {
            topic: TOPIC,
            name: TopicName::new("orders").unwrap(),
        }
        .into(),
        TopicDeleted { topic: TOPIC }.into(),
        PartitionCreated {
            is_pinned: false,
            topic: TOPIC,
            partition: PartitionIndex(5),
            replicas: nodes(&[1, 2, 3]),
            isr: nodes(&[1, 2]),
            leader: NodeId(1),
        }
        .into(),
        PartitionChanged {
            topic: TOPIC,
            partition: PartitionIndex(5),
            isr: Some(nodes(&[2])),
            leader: Some(LeaderChange::To(NodeId(2))),
            replicas: Some(nodes(&[2, 3])),
            adding: Some(nodes(&[3])),
            removing: Some(Vec::new()),
            elr: Some(nodes(&[3])),
            handover: None,
            is_pinned: None,
            cause: Cause::SessionTimeout,
        }
        .into(),
        PartitionChanged {
            leader: Some(LeaderChange::None),
            ..PartitionChanged::new(
                ottla_model::TopicIdPartition::new(TOPIC, PartitionIndex(0)),
                Cause::ConnectionClosed,
            )
        }
        .into(),
        ConfigChanged {
            resource: ConfigResource::Topic(TOPIC),
            name: "n".to_owned(),
            value: Some("v".to_owned()),
        }
        .into(),
        ConfigChanged {
            resource: ConfigResource::Cluster,
            name: "n".to_owned(),
            value: None,
        }
        .into(),
    ]
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The bytes that are on disks. A line here is never changed: a new version gets a new line.
const GOLDEN: &[&str] = &[
    "01000a1001010101010101010101010101010101",
    "020008021210020202020202020202020202020202021a100303030303030303030303030303030322060a01611084472a080a033a3a311085473201723a05302e312e30",
    "0300080210ac0218002806",
    "0400080210ac02",
    "0a000a01661003",
    "0b00080210ac0218e807",
    "0c0008011210030303030303030303030303030303031a080a033a3a311085472205302e312e30",
    "0d000801110201000000000000",
    "0d0008011102010000000000001a07080310ac021801",
    "1000080412060a0163108547",
    "10000804",
    "05000a100707070707070707070707070707070712066f7264657273",
    "06000a1007070707070707070707070707070707",
    "07000a100707070707070707070707070707070710051a03010203220201022801",
    "08000a100707070707070707070707070707070710051a030a010220042a040a02020332030a01033a0042030a01034801",
    "08000a100707070707070707070707070707070720014802",
    "09000a100707070707070707070707070707070712016e1a0176",
    "090012016e",
    "0e000a16080210031a01742206557365723a2a2a012a30033803",
    "0e001216080210031a01742206557365723a2a2a012a30033803",
    "0e001a130a017510011a0c0a01011080201a0102220103",
    "0e001a050a01751001",
    "0e00220d0a00200129000000000000f83f",
    "0e0022091a050a033a3a312001",
    "0e002a0107",
    "0f000a06557365723a75",
    "11000901000000000000001001",
    "11000901000000000000001002",
    "11000901000000000000001003",
    "110009010000000000000010041902000000000000002201032804",
    "110009010000000000000010051902000000000000002201032804",
    "110009010000000000000010061902000000000000002201032804",
    "12000a016d1201631a060a016e1201762001",
    "12000a016d",
    "14000a016d120f220d0a00200129000000000000f83f",
    "13000a100707070707070707070707070707070712016d20013009",
    "13000a100707070707070707070707070707070712016d200230093801",
    "13000a100707070707070707070707070707070712016d1a100808080808080808080808080808080820032a01723009",
    "13000a100707070707070707070707070707070712016d20043009",
    "13000a100707070707070707070707070707070712016d20053009",
    "13000a100707070707070707070707070707070712016d20063009",
    "15000a1007070707070707070707070707070707100118022003280430053a27080611070000000000000018082009280a32100000000000004000800000000000000c380b4001",
    "17000a1a414141414141414151414341414141414141414141512f332d32121a414141414141414151414341414141414141414141512f342d321a1a414141414141414151414341414141414141414141512f352d32221a414141414141414151414341414141414141414141512f362d3228073001",
    "18000a1c0a100707070707070707070707070707070710011a0101220101280110081a450a1007070707070707070707070707070707100118022003280430053a27080611070000000000000018082009280a32100000000000004000800000000000000c380b4001",
    "16000a10070707070707070707070707070707071001",
    "08000a10070707070707070707070707070707071005480c5001",
    "19000802121e080412022f64186422140a10070707070707070707070707070707071005",
    "110009010000000000000010071902000000000000002201032804",
    "110009010000000000000010081902000000000000002201032804",
    "110009010000000000000010091902000000000000002201032804",
];

#[test]
fn the_bytes_of_every_record_are_as_they_always_were() {
    let encoded: Vec<String> = samples().iter().map(|r| hex(&r.encode())).collect();
    assert_eq!(encoded, GOLDEN, "{encoded:#?}");
}

#[test]
fn every_kind_has_a_golden_line_and_an_id_of_its_own() {
    let kinds: std::collections::BTreeSet<_> = samples().iter().map(|r| r.kind()).collect();
    assert_eq!(kinds.len(), IDS.len());
    let ids: std::collections::BTreeSet<_> = IDS.iter().map(|(id, _)| id).collect();
    assert_eq!(ids.len(), IDS.len());
}

#[test]
fn every_record_round_trips() {
    for record in samples() {
        assert_eq!(MetadataRecord::decode(&record.encode()), Ok(record));
    }
}

#[test]
fn a_record_of_a_newer_build_is_refused_by_name() {
    assert_eq!(
        MetadataRecord::decode(&[99, 0]),
        Err(RecordError::UnknownRecord { id: 99, version: 0 })
    );
    assert_eq!(
        MetadataRecord::decode(&[6, 1]),
        Err(RecordError::UnknownVersion {
            id: 6,
            version: 1,
            newest: 0
        })
    );
}

#[test]
fn a_field_that_no_writer_wrote_is_refused() {
    assert_eq!(
        MetadataRecord::decode(&[6, 0, 0x0a, 1, 7]),
        Err(RecordError::Field {
            id: 6,
            field: "topic"
        })
    );
}

proptest! {
    #[test]
    fn any_bytes_decode_without_a_panic(
        id in 0u8..25,
        body in proptest::collection::vec(any::<u8>(), 0..80),
    ) {
        let _ = MetadataRecord::decode(&body);
        let mut framed = vec![id, 0];
        framed.extend(&body);
        let _ = MetadataRecord::decode(&framed);
        let _ = crate::MetadataBatch::decode(&body);
        let _ = crate::snapshot_from_bytes(&body);
        let _ = crate::decode_snapshot([bytes::Bytes::from(body)]);
    }

    #[test]
    fn damaged_records_decode_without_a_panic(
        which in 0..GOLDEN.len(),
        at in 0usize..200,
        flip in 1u8..,
    ) {
        let mut bytes = samples()[which].encode().to_vec();
        let at = at % bytes.len();
        bytes[at] ^= flip;
        if let Ok(record) = MetadataRecord::decode(&bytes) {
            prop_assert_eq!(MetadataRecord::decode(&record.encode()), Ok(record));
        }
    }
}
