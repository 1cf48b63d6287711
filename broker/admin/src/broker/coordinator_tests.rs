//! Coordinators on a real replica, where they meet metadata changes and ACLs.

use std::time::Duration;

use ottla_access::{
    AccessChange, Host, Pattern, PatternKind, Permission, Principal, ResourceKind, Rule, Who,
};
use ottla_access::{Operation, Resource};
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_cluster::peers::Ended;
use ottla_broker_coordinators::Coordinator;
use ottla_broker_coordinators::Machine as _;
use ottla_broker_core::groups::{Beat, Commit, Groups, Join, MemberRef, Sync};
use ottla_broker_core::groups::{ClientName, NewOffset, RECORD_BYTES_MAX};
use ottla_broker_core::partition::Acks;
use ottla_broker_core::transactions::Producer;
use ottla_broker_core::transactions::{Add, Filter, Init, Version};
use ottla_broker_replicas::fixture::{LoneBroker, SUPER_USER, TOPIC, caller};
use ottla_broker_service::groups::{
    beat, commit, commit_in_transaction, is_loading, join, offsets, sync,
};
use ottla_broker_service::joining::InTransaction;
use ottla_broker_service::lookup::{PartitionRef, TopicRef};
use ottla_broker_service::markers;
use ottla_broker_service::produce::{Produce, ProducePart, submit};
use ottla_broker_service::transactions;
use ottla_metadata::{
    AccessChanged, Cause, LeaderChange, MetadataRecord, PartitionChanged, PartitionCreated,
    TopicCreated, TopicDeleted,
};
use ottla_model::TopicIdPartition;
use ottla_model::batch::{BatchBuilder, Ending, Marker, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{
    LeaderEpoch, NodeId, PartitionIndex, ProducerEpoch, ProducerId, TopicId, TopicName,
};
use tokio::time::timeout;

use super::*;
use crate::lag;

const TIMEOUT: Duration = Duration::from_secs(30);
const TRANSACTION: InTransaction<'static> = InTransaction {
    id: "x",
    version: Version::Two,
};

fn partition(topic: u8) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes([topic; 16]), PartitionIndex(0))
}

fn created(id: u8, name: &str) -> [MetadataRecord; 2] {
    let TopicIdPartition { topic, partition } = partition(id);
    let (name, leader) = (TopicName::new(name).unwrap(), NodeId(1));
    [
        TopicCreated { topic, name }.into(),
        PartitionCreated {
            is_pinned: false,
            topic,
            partition,
            replicas: vec![leader],
            isr: vec![leader],
            leader,
        }
        .into(),
    ]
}

/// Changes the leader of the groups' partition. Its ISR has a broker that never answers if
/// `stalls`.
fn elect(lone: &LoneBroker<Arc<Broker>>, leader: LeaderChange, stalls: bool) {
    let isr = Some((1..=1 + i32::from(stalls)).map(NodeId).collect::<Vec<_>>());
    let change = PartitionChanged {
        leader: Some(leader),
        replicas: isr.clone(),
        isr,
        ..PartitionChanged::new(partition(10), Cause::Unknown)
    };
    lone.apply([change.into()]);
}

async fn until(holds: impl Fn() -> bool) {
    let polled = async {
        while !holds() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    timeout(TIMEOUT, polled)
        .await
        .expect("the condition holds in time");
}

async fn serving(broker: &Broker) {
    until(|| {
        broker.groups.shards.serving().len() + broker.transactions.shards.serving().len() == 2
    })
    .await;
}

async fn start() -> LoneBroker<Arc<Broker>> {
    let lone = LoneBroker::start(Broker::start);
    lone.apply(created(10, Groups::TOPIC));
    lone.apply(created(11, Coordinator::TOPIC));
    serving(&lone.broker).await;
    lone
}

fn user(name: &str) -> Caller {
    Caller {
        principal: Some(Principal::user(name)),
        ..caller()
    }
}

/// A user whose ACLs allow everything on these resources, and nothing else.
fn restricted(lone: &LoneBroker<Arc<Broker>>, resources: &[(ResourceKind, &str)]) -> Caller {
    lone.set_access(resources.iter().map(|(resource, name)| {
        AccessChanged(AccessChange::AddRule(Rule {
            pattern: Pattern {
                resource: *resource,
                kind: PatternKind::Literal,
                name: (*name).to_owned(),
            },
            who: Who::One(Principal::user("app")),
            host: Host::Any,
            operation: Operation::All,
            permission: Permission::Allow,
        }))
    }));
    user("app")
}

fn offset_zero() -> Commit {
    Commit {
        at: MemberRef {
            group: "g".into(),
            member: "".into(),
            instance: None,
            generation: -1,
        },
        offsets: vec![NewOffset {
            topic: "t".into(),
            partition: 0,
            offset: 0,
            leader_epoch: -1,
            metadata: "".into(),
        }],
    }
}

async fn committed(broker: &Broker, caller: &Caller) -> Result<Option<i64>, ErrorCode> {
    let wanted = Some(vec![("t".into(), vec![0])]);
    let mut listed = offsets(
        &broker.groups,
        caller,
        "g",
        None,
        wanted,
        Isolation::Uncommitted,
    )
    .await?;
    Ok(listed.remove(0).2?.map(|it| it.offset))
}

async fn producer(broker: &Broker) -> Producer {
    let give = |id| {
        let told = broker.transactions.shards.serving()[0].tell(|coordinator, _| {
            coordinator.add_producer(ProducerId(id));
            Default::default()
        });
        told.unwrap();
    };
    give(1);
    let init = Init {
        id: TRANSACTION.id.into(),
        timeout_ms: 60_000,
        expected: None,
    };
    let producer = transactions::init(&broker.transactions, &caller(), &init)
        .await
        .unwrap();
    give(2);
    producer
}

#[tokio::test]
async fn offsets_end_with_their_topic_also_while_nobody_coordinates() {
    for has_coordinator in [true, false] {
        let lone = start().await;
        let broker = &lone.broker;
        commit(&broker.groups, &caller(), offset_zero())
            .await
            .unwrap();
        assert_eq!(committed(broker, &caller()).await, Ok(Some(0)));
        if !has_coordinator {
            elect(&lone, LeaderChange::None, false);
        }
        lone.apply([TopicDeleted { topic: TOPIC }.into()]);
        lone.apply(created(12, "t"));
        if !has_coordinator {
            elect(&lone, LeaderChange::To(NodeId(1)), false);
            serving(broker).await;
        }
        assert_eq!(committed(broker, &caller()).await, Ok(None));
    }
}

#[tokio::test]
async fn a_coordinator_that_is_replaced_while_it_loads_sends_its_clients_on() {
    let lone = start().await;
    let (broker, caller) = (&lone.broker, caller());
    elect(&lone, LeaderChange::To(NodeId(1)), true);
    serving(broker).await;
    let mut uncommitted = Box::pin(commit(&broker.groups, &caller, offset_zero()));
    assert!(futures::poll!(&mut uncommitted).is_pending());
    elect(&lone, LeaderChange::To(NodeId(1)), true);
    assert_eq!(uncommitted.await, Err(ErrorCode::NotCoordinator));
    assert_eq!(
        committed(broker, &caller).await,
        Err(ErrorCode::CoordinatorLoadInProgress)
    );
    assert!(is_loading(&broker.groups));
    elect(&lone, LeaderChange::None, true);
    assert_eq!(
        committed(broker, &caller).await,
        Err(ErrorCode::NotCoordinator)
    );
}

#[tokio::test]
async fn the_largest_group_fits_into_the_log() {
    let lone = start().await;
    let request = Join {
        group: "g".into(),
        member: "".into(),
        instance: None,
        client: ClientName::default(),
        session_timeout: TIMEOUT,
        rebalance_timeout: TIMEOUT,
        protocol_type: "consumer".into(),
        protocols: vec![("range".into(), vec![0; RECORD_BYTES_MAX - 200].into())],
        needs_id: false,
        can_skip: true,
        reason: None,
    };
    let member = join(&lone.broker.groups, &caller(), request)
        .await
        .unwrap()
        .member;
    let at = MemberRef {
        member,
        generation: 1,
        ..offset_zero().at
    };
    let request = Sync {
        at,
        protocol_type: None,
        protocol: None,
        assignments: Vec::new(),
    };
    assert_eq!(
        sync(&lone.broker.groups, &caller(), request).await.err(),
        None
    );
}

#[tokio::test]
async fn a_leader_move_during_a_transactional_commit_is_retriable() {
    let lone = start().await;
    let (broker, caller) = (&lone.broker, caller());
    let producer = producer(broker).await;
    let send = || {
        commit_in_transaction(
            &broker.groups,
            &caller,
            TRANSACTION,
            producer,
            offset_zero(),
        )
    };
    elect(&lone, LeaderChange::None, false);
    assert_eq!(send().await, Err(ErrorCode::NotCoordinator));
    elect(&lone, LeaderChange::To(NodeId(1)), false);
    serving(broker).await;
    assert_eq!(send().await, Ok(vec![Ok(())]));
}

#[tokio::test]
async fn a_partition_that_a_broker_does_not_know_yet_does_not_lose_its_marker() {
    let lone = start().await;
    let producer = producer(&lone.broker).await;
    let add = Add {
        id: TRANSACTION.id.into(),
        producer,
        partitions: [partition(99)].into(),
        verify_only: false,
        version: Version::Two,
    };
    assert!(
        transactions::add(&lone.broker.transactions, &caller(), &add)
            .await
            .unwrap_err()
            .code
            .is_retriable()
    );
    let ended = Ended {
        marker: Marker {
            producer_id: producer.id,
            producer_epoch: ProducerEpoch(0),
            ending: Ending::Committed,
            coordinator_epoch: 0,
        },
        transaction: 1,
        partitions: [
            (partition(99), LeaderEpoch(0)),
            (partition(98), LeaderEpoch::NONE),
        ]
        .into(),
    };
    assert_eq!(
        markers::write(&lone.broker, &[ended]).await,
        [[partition(98)].into()]
    );
}

#[tokio::test]
async fn a_pattern_matches_only_topics_that_the_member_may_describe() {
    let lone = start().await;
    lone.apply(created(12, "t-hidden"));
    let app = restricted(
        &lone,
        &[(ResourceKind::Group, "g"), (ResourceKind::Topic, "t")],
    );
    let request = Beat {
        group: "g".into(),
        member: "m".into(),
        regex: Some("(?i)T.*".into()),
        ..Beat::default()
    };
    let assigned = beat(&lone.broker.groups, &app, &request)
        .await
        .unwrap()
        .assignment;
    assert_eq!(assigned, Some([(TOPIC, [0].into())].into()));
}

#[tokio::test]
async fn offsets_and_lag_need_describe_on_group_and_topic() {
    let lone = start().await;
    lone.write(1).await;
    commit(&lone.broker.groups, &caller(), offset_zero())
        .await
        .unwrap();
    let lags = async |caller| lag::behind(&lone.broker, caller, 10).await.unwrap().len();
    let app = restricted(&lone, &[(ResourceKind::Group, "g")]);
    assert_eq!(
        committed(&lone.broker, &app).await,
        Err(ErrorCode::TopicAuthorizationFailed)
    );
    assert_eq!(lags(user(SUPER_USER)).await, 1);
    assert_eq!(lags(app).await, 0);
    assert_eq!(
        lags(restricted(&lone, &[(ResourceKind::Topic, "t")])).await,
        0
    );
}

#[tokio::test]
async fn an_open_transaction_needs_acls_on_its_id_for_every_request() {
    let lone = start().await;
    let broker = &lone.broker;
    let producer = producer(broker).await;
    let cluster = (ResourceKind::Cluster, Resource::cluster().name);
    let app = restricted(
        &lone,
        &[
            (ResourceKind::Group, "g"),
            (ResourceKind::Topic, "t"),
            cluster,
        ],
    );
    let denied = Some(ErrorCode::TransactionalIdAuthorizationFailed);
    for (sequence, caller, error) in [(0, user(SUPER_USER), None), (1, app, denied)] {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(producer.id, producer.epoch, sequence);
        builder.set_transactional();
        builder
            .push(&NewRecord {
                timestamp: broker.clock.wall(),
                ..NewRecord::default()
            })
            .unwrap();
        let at = PartitionRef {
            topic: TopicRef::Name("t"),
            partition: PartitionIndex(0),
        };
        let parts = vec![ProducePart {
            at,
            leader_epoch: None,
            batch: builder.build().unwrap(),
        }];
        let request = Produce {
            acks: Acks::All,
            timeout: TIMEOUT,
            parts,
            transaction: Some(TRANSACTION),
            trace: None,
        };
        let mut outcome = submit(&broker.data, &caller, request)
            .await
            .unwrap()
            .outcome()
            .await
            .unwrap();
        assert_eq!(outcome.remove(0).err().map(|it| it.error.code), error);
        let sent = commit_in_transaction(
            &broker.groups,
            &caller,
            TRANSACTION,
            producer,
            offset_zero(),
        );
        assert_eq!(sent.await.err(), error);
        assert_eq!(
            transactions::list(&broker.transactions, &caller, &Filter::default()).is_empty(),
            error.is_some()
        );
    }
}
