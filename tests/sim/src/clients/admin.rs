//! What administrators do meanwhile. Any of it may be refused or time out.

use ottla_kafka::messages::cluster::{
    AddRaftVoterRequest, AddRaftVoterResponse, AlterReplicaLogDirsRequest,
    AlterReplicaLogDirsResponse, AlteredLogDir, DescribedTopic, LogDirsTopic, QuorumListener,
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_kafka::messages::configs::{
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, IncrementalConfig,
    IncrementalResource,
};
use ottla_kafka::messages::offsets::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsResponse, DeleteRecordsTopic,
};
use ottla_kafka::messages::reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse, ReassignedPartition,
    ReassignedTopic,
};
use ottla_kafka::messages::topics::{
    CreatableConfig, CreatableTopic, CreateTopicsRequest, CreateTopicsResponse, DeletableTopic,
    DeleteTopicsRequest, DeleteTopicsResponse, ElectLeadersRequest, ElectLeadersResponse,
};
use ottla_kafka::{Id, Message, Text};
use ottla_model::ErrorCode as E;
use ottla_model::name::SCHEMAS_TOPIC;

use super::{Client, back_off, metadata};
use crate::check::TopicKind;
use crate::plan::{DATA_DIR, INTERNAL_PORT, LOG_DIRS, Workload};
use crate::world::socket::address;
use crate::world::{dice, sleep_ms, trace};

pub const REPLICAS: usize = 3;
const TIMEOUT_MS: i32 = 3_000;
const BROKER_RESOURCE: i8 = 4;
const TOPIC_RESOURCE: i8 = 2;
const INTERNAL_TOPICS: [&str; 2] = ["__consumer_offsets", "__transaction_state"];

impl Client {
    /// Whether the request succeeded, or failed only with `harmless`.
    pub(super) async fn administer<R: Message>(
        &mut self,
        what: &str,
        node: i32,
        version: i16,
        request: impl Message,
        harmless: &[E],
    ) -> bool {
        self.run.disturb();
        let Ok(response) = self.call::<R>(node, version, request).await else {
            return false;
        };
        let mut is_done = true;
        response.each_error_code("", None, &mut |code, _| {
            is_done &= code == 0 || harmless.iter().any(|it| it.number() == code)
        });
        if is_done {
            trace::count(what);
            trace::note(what);
        }
        is_done
    }

    /// Pauses up to so long, and says whether the workload goes on.
    pub(super) async fn rest(&self, most_ms: u64) -> bool {
        sleep_ms(dice::range(0..most_ms)).await;
        !self.run.is_over()
    }

    async fn any_topic(&mut self) -> Option<DescribedTopic> {
        let mut topics = metadata::topics(self, self.any_broker()).await.ok()?;
        topics.retain(|it| !it.partitions.is_empty());
        dice::shuffled(topics).pop()
    }
}

/// Creates a topic, and deletes it again and again if it is of that kind.
pub async fn keep_topic(mut client: Client, kind: TopicKind) {
    let partitions = dice::range(1..=client.run.plan.partitions);
    while !client.run.is_over() {
        let Some(id) = create(&mut client, kind, partitions).await else {
            back_off().await;
            continue;
        };
        if kind != TopicKind::Recreated || !client.rest(10_000).await {
            return;
        }
        client.run.topics.borrow_mut().remove(id);
        while !delete(&mut client, id).await && client.rest(500).await {}
    }
}

async fn create(client: &mut Client, kind: TopicKind, partitions: i32) -> Option<Id> {
    let settings = &client.run.plan.settings;
    let mut configs = vec![("segment.bytes", settings.segment_bytes.to_string())];
    match kind {
        TopicKind::Retained => configs.push(dice::pick(&[
            ("retention.ms", "2000".to_owned()),
            ("retention.bytes", "4000".to_owned()),
        ])),
        TopicKind::Compacted => configs.extend([
            ("cleanup.policy", "compact".to_owned()),
            ("min.cleanable.dirty.ratio", "0.01".to_owned()),
            (
                "delete.retention.ms",
                settings.delete_retention_ms.to_string(),
            ),
        ]),
        _ => configs.push(("retention.ms", "-1".to_owned())),
    }
    let config = |(name, value): (&'static str, String)| CreatableConfig {
        name: name.into(),
        value: Some(value.into()),
    };
    let configs = configs.into_iter().map(config).collect();
    let topic = CreatableTopic {
        name: kind.name(),
        num_partitions: partitions,
        replication_factor: REPLICAS as i16,
        assignments: Vec::new(),
        configs,
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: TIMEOUT_MS,
        validate_only: false,
    };
    let node = client.any_broker();
    client
        .administer::<CreateTopicsResponse>(
            "topic created",
            node,
            7,
            request,
            &[E::TopicAlreadyExists],
        )
        .await
        .then_some(())?;
    let topics = client.metadata(node).await.ok()?.topics;
    let id = topics
        .iter()
        .find(|it| it.name == Some(kind.name()) && it.error_code == 0)?
        .topic_id;
    client
        .run
        .topics
        .borrow_mut()
        .add(kind, id, partitions)
        .then_some(id)
}

pub async fn delete(client: &mut Client, topic_id: Id) -> bool {
    let request = DeleteTopicsRequest {
        topics: vec![DeletableTopic {
            name: None,
            topic_id,
        }],
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    client
        .administer::<DeleteTopicsResponse>(
            "topic deleted",
            client.any_broker(),
            6,
            request,
            &[E::UnknownTopicId],
        )
        .await
}

/// Raises log starts. It also tries the internal topics, whose state must survive that.
pub async fn trim(mut client: Client) {
    let (most_ms, depth) = (dice::pick(&[200, 3_000]), dice::pick(&[3, 30]));
    while client.rest(most_ms).await {
        let target = match dice::percent(75) {
            true => trimmed_partition(&mut client, depth).await,
            false => internal_partition(&mut client).await,
        };
        let Some((name, index, offset, node)) = target else {
            continue;
        };
        let topic = DeleteRecordsTopic {
            name,
            partitions: vec![DeleteRecordsPartition {
                partition_index: index,
                offset,
            }],
        };
        let request = DeleteRecordsRequest {
            topics: vec![topic],
            timeout_ms: TIMEOUT_MS,
        };
        client
            .administer::<DeleteRecordsResponse>("log trimmed", node, 2, request, &[])
            .await;
    }
}

/// A topic, a partition, the offset to trim it to, and its leader.
type Trim = (Text, i32, i64, i32);

/// Keeps up to `depth` of the last records.
async fn trimmed_partition(client: &mut Client, depth: i64) -> Option<Trim> {
    let is_trimmed = |kind| kind == TopicKind::Trimmed;
    let partition = client.run.topics.borrow().pick(is_trimmed)?;
    let leader = client.leader(partition).await.ok()?;
    client.doubt_leader(partition);
    let mut records = client.run.records.borrow_mut();
    let end = records.end(partition);
    let offset = dice::range((end - depth).max(0)..=end);
    records.request_trim(partition, offset);
    Some((partition.name(), partition.index, offset, leader.node))
}

async fn internal_partition(client: &mut Client) -> Option<Trim> {
    let topic = client.any_topic().await.filter(|it| it.is_internal)?;
    let partition = dice::pick(&topic.partitions);
    let leader = Some(partition.leader_id).filter(|it| *it >= 0)?;
    Some((topic.name?, partition.partition_index, -1, leader))
}

/// So that the coordinators' logs are compacted within a run.
pub async fn shorten_internal_segments(mut client: Client) {
    let settings = &client.run.plan.settings;
    let configs = [
        ("segment.bytes", settings.segment_bytes),
        ("delete.retention.ms", settings.delete_retention_ms),
    ];
    let configs = configs.map(|(name, value)| (name, value.to_string()));
    let mut left = INTERNAL_TOPICS.to_vec();
    left.extend(
        client
            .run
            .plan
            .has(Workload::Schemas)
            .then_some(SCHEMAS_TOPIC),
    );
    while !left.is_empty() && client.rest(2_000).await {
        left.rotate_left(1);
        if alter(
            &mut client,
            "internal topic altered",
            left[0].into(),
            &configs,
        )
        .await
        {
            left.remove(0);
        }
    }
}

/// An empty name stands for the cluster.
pub async fn alter(
    client: &mut Client,
    what: &str,
    topic: Text,
    configs: &[(&'static str, impl ToString)],
) -> bool {
    let kind = if topic.is_empty() {
        BROKER_RESOURCE
    } else {
        TOPIC_RESOURCE
    };
    alter_resource(client, what, (kind, topic), configs).await
}

async fn alter_resource(
    client: &mut Client,
    what: &str,
    (resource_type, resource_name): (i8, Text),
    configs: &[(&'static str, impl ToString)],
) -> bool {
    let configs = configs.iter().map(|(name, value)| IncrementalConfig {
        name: (*name).into(),
        config_operation: 0,
        value: Some(value.to_string().into()),
    });
    let resource = IncrementalResource {
        resource_type,
        resource_name,
        configs: configs.collect(),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource],
        validate_only: false,
    };
    let node = client.any_broker();
    client
        .administer::<IncrementalAlterConfigsResponse>(what, node, 1, request, &[])
        .await
}

/// `None` cancels the reassignment of a partition.
pub async fn set_replicas(
    client: &mut Client,
    name: Text,
    replicas: Vec<(i32, Option<Vec<i32>>)>,
) -> bool {
    let partitions = replicas
        .into_iter()
        .map(|(partition_index, replicas)| ReassignedPartition {
            partition_index,
            replicas,
        });
    let topic = ReassignedTopic {
        name,
        partitions: partitions.collect(),
    };
    let request = AlterPartitionReassignmentsRequest {
        timeout_ms: TIMEOUT_MS,
        topics: vec![topic],
        ..Default::default()
    };
    client
        .administer::<AlterPartitionReassignmentsResponse>(
            "replicas reassigned",
            client.any_broker(),
            0,
            request,
            &[],
        )
        .await
}

pub async fn elect_preferred(client: &mut Client) -> bool {
    let request = ElectLeadersRequest {
        timeout_ms: TIMEOUT_MS,
        ..Default::default()
    };
    client
        .administer::<ElectLeadersResponse>(
            "leaders elected",
            client.any_broker(),
            2,
            request,
            &[E::ElectionNotNeeded],
        )
        .await
}

pub async fn reassign(mut client: Client) {
    while client.rest(3_000).await {
        let Some(topic) = client.any_topic().await else {
            continue;
        };
        let brokers = dice::shuffled(
            client
                .run
                .plan
                .brokers
                .iter()
                .map(|it| i32::from(*it))
                .collect(),
        );
        if dice::percent(20) {
            let broker = dice::pick(&dice::pick(&topic.partitions).replica_nodes).to_string();
            let throttle = [(dice::pick(&ottla_model::config::THROTTLES), 1 << 20)];
            alter_resource(
                &mut client,
                "broker throttled",
                (BROKER_RESOURCE, broker.into()),
                &throttle,
            )
            .await;
        }
        let replicas = dice::percent(85).then(|| brokers[..REPLICAS].to_vec());
        let index = dice::pick(&topic.partitions).partition_index;
        set_replicas(
            &mut client,
            topic.name.unwrap_or_default(),
            vec![(index, replicas)],
        )
        .await;
    }
}

/// Moves the leaders of a topic to other replicas.
pub async fn elect(mut client: Client) {
    let most_ms = dice::pick(&[500, 3_000]);
    while client.rest(most_ms).await {
        let Some(topic) = client.any_topic().await else {
            continue;
        };
        let settled = topic
            .partitions
            .into_iter()
            .filter(|it| it.replica_nodes.len() == REPLICAS);
        let replicas =
            settled.map(|it| (it.partition_index, Some(dice::shuffled(it.replica_nodes))));
        set_replicas(
            &mut client,
            topic.name.unwrap_or_default(),
            replicas.collect(),
        )
        .await;
        elect_preferred(&mut client).await;
    }
}

/// Adds the controllers that are no voters, and removes voters.
pub async fn change_quorum(mut client: Client) {
    while client.rest(5_000).await {
        let Ok(quorum) = metadata::quorum(&mut client).await else {
            continue;
        };
        let (plan, node) = (&client.run.plan, client.any_broker());
        let mut all = plan
            .controllers
            .iter()
            .copied()
            .chain(plan.spare_controller);
        let is_voter = |host: u8| {
            quorum
                .current_voters
                .iter()
                .any(|it| it.replica_id == i32::from(host))
        };
        if let Some(host) = all.find(|it| !is_voter(*it)) {
            let listener = QuorumListener {
                name: "CONTROLLER".into(),
                host: address(host).to_string().into(),
                port: INTERNAL_PORT,
            };
            let request = AddRaftVoterRequest {
                timeout_ms: TIMEOUT_MS,
                voter_id: host.into(),
                listeners: vec![listener],
                ..Default::default()
            };
            client
                .administer::<AddRaftVoterResponse>("voter added", node, 0, request, &[])
                .await;
        } else {
            let voter = dice::pick(&quorum.current_voters);
            let request = RemoveRaftVoterRequest {
                cluster_id: None,
                voter_id: voter.replica_id,
                voter_directory_id: voter.replica_directory_id,
            };
            client
                .administer::<RemoveRaftVoterResponse>("voter removed", node, 0, request, &[])
                .await;
        }
    }
}

/// Moves replicas between the log directories of the machine that has several.
pub async fn move_between_dirs(mut client: Client) {
    let host = client.run.plan.unreliable;
    while client.run.plan.brokers.contains(&host) && client.rest(3_000).await {
        let Some(topic) = client.any_topic().await else {
            continue;
        };
        let topics = vec![LogDirsTopic {
            topic: topic.name.unwrap_or_default(),
            partitions: (0..).take(topic.partitions.len().min(3)).collect(),
        }];
        let path = dice::pick(&[DATA_DIR, LOG_DIRS[0], LOG_DIRS[1]]).into();
        let request = AlterReplicaLogDirsRequest {
            dirs: vec![AlteredLogDir { path, topics }],
        };
        let what = "move to another log directory begun";
        client
            .administer::<AlterReplicaLogDirsResponse>(what, host.into(), 2, request, &[])
            .await;
    }
}
