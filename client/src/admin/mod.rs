//! Changes and describes the cluster. Any broker accepts the calls. If one does not respond, the
//! next one is tried, until the client's request timeout.

mod configs;
mod connections;
mod delete_records;
mod history;
mod offsets;
mod quorum;
mod repeat;

use std::collections::BTreeMap;
use std::future::Future;
use std::time::Duration;

use ottla_model::{ErrorCode, NodeId, Offset, PartitionIndex, TimestampMs, TopicId};
use ottla_proto::v1;
use ottla_proto::v1::admin_service_client::AdminServiceClient;
use tonic::{Request, Response, Status};

pub use delete_records::Trimmed;
pub use history::{History, HistoryOf, HistoryQuery};
pub(crate) use offsets::list_offsets;
pub use offsets::{ListedOffset, OffsetSpec};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::Call;
use repeat::{Change, topic_before};

/// A topic to be created.
#[derive(Debug, Clone, Default)]
pub struct NewTopic {
    /// Its name: letters, digits, `.`, `_` and `-`, at most 249 characters.
    pub name: String,
    /// `None`: the cluster's default.
    pub partitions: Option<i32>,
    /// `None`: the cluster's default, min(3, brokers).
    pub replication_factor: Option<i16>,
    /// The replicas of each partition, preferred leader first, instead of a count and a factor.
    pub assignments: Vec<Vec<NodeId>>,
    /// Settings by their Kafka name.
    pub configs: Vec<(String, String)>,
    /// Only check whether the creation would succeed.
    pub validate_only: bool,
}

impl NewTopic {
    /// A topic with the cluster's defaults.
    pub fn new(name: impl Into<String>) -> NewTopic {
        NewTopic {
            name: name.into(),
            ..NewTopic::default()
        }
    }
}

/// Which broker to ask about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BrokerTarget {
    /// The broker with this node id.
    Node(NodeId),
    /// As `host:port`.
    Endpoint(String),
}

impl BrokerTarget {
    pub(crate) fn endpoint(self, client: &Client) -> Result<String, ClientError> {
        match self {
            BrokerTarget::Endpoint(endpoint) => Ok(endpoint),
            BrokerTarget::Node(node) => {
                let cluster = client.cluster();
                let known = cluster.brokers.get(&node).map(|b| b.endpoint.clone());
                known.ok_or_else(|| ClientError::Config(format!("no broker has node id {node}")))
            }
        }
    }
}

/// The administration of a cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Admin {
    client: Client,
}

impl Admin {
    pub(crate) fn new(client: Client) -> Admin {
        Admin { client }
    }

    /// Creates a topic. Any producer or consumer can use it at once.
    ///
    /// # Errors
    /// `TOPIC_ALREADY_EXISTS`; `INVALID_REPLICATION_FACTOR` if there are fewer brokers;
    /// [`ClientError::Config`] if a count is given that is below 1; only `None` asks for a default.
    pub async fn create_topic(
        &self,
        topic: NewTopic,
    ) -> Result<v1::CreateTopicResponse, ClientError> {
        check_count("the number of partitions", topic.partitions)?;
        check_count(
            "the replication factor",
            topic.replication_factor.map(i32::from),
        )?;
        let request = v1::CreateTopicRequest {
            name: topic.name,
            partitions: topic.partitions.unwrap_or(0),
            replication_factor: topic.replication_factor.map_or(0, i32::from),
            assignments: assignments(&topic.assignments),
            configs: entries(topic.configs),
            validate_only: topic.validate_only,
            request_id: rand::random_range(1..=u64::MAX),
        };
        let change = Change {
            what: "creating the topic",
            own_effect: Some(ErrorCode::TopicAlreadyExists),
        };
        let create =
            |mut c: AdminServiceClient<Connection>, r| async move { c.create_topic(r).await };
        change.send(&self.client, |_| request.clone(), create).await
    }

    /// All topics, page by page.
    ///
    /// # Errors
    /// If no broker answers in time.
    pub async fn list_topics(
        &self,
        include_internal: bool,
    ) -> Result<Vec<v1::TopicSummary>, ClientError> {
        let mut topics = Vec::new();
        let mut request = v1::ListTopicsRequest {
            include_internal,
            ..v1::ListTopicsRequest::default()
        };
        loop {
            let page = self
                .call(
                    "listing the topics",
                    request.clone(),
                    |mut c, r| async move { c.list_topics(r).await },
                )
                .await?;
            topics.extend(page.topics);
            // A token that does not move on would never end.
            if page.next_page_token.is_empty() || page.next_page_token == request.page_token {
                return Ok(topics);
            }
            request.page_token = page.next_page_token;
        }
    }

    /// A topic's partitions and settings.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if there is no such topic.
    pub async fn describe_topic(
        &self,
        name: &str,
    ) -> Result<v1::DescribeTopicResponse, ClientError> {
        let name = name.to_owned();
        let request = v1::DescribeTopicRequest { name };
        self.call("describing the topic", request, |mut c, r| async move {
            c.describe_topic(r).await
        })
        .await
    }

    /// Increases the number of partitions of a topic to `total`. New records of a key may then go
    /// to another partition than the earlier ones.
    ///
    /// # Errors
    /// `INVALID_PARTITIONS` if the topic has as many already.
    pub async fn create_partitions(&self, name: &str, total: i32) -> Result<(), ClientError> {
        let what = "creating partitions";
        let before = topic_before(&self.client, what, name).await?;
        let count = before.map_or(0, |topic| topic.partitions.len());
        let count = i32::try_from(count).unwrap_or(0);
        let request = |is_repeat| v1::CreatePartitionsRequest {
            name: name.to_owned(),
            total,
            repeated_from: if is_repeat { count } else { 0 },
            ..v1::CreatePartitionsRequest::default()
        };
        let change = Change {
            what,
            own_effect: (count > 0).then_some(ErrorCode::InvalidPartitions),
        };
        let create =
            |mut c: AdminServiceClient<Connection>, r| async move { c.create_partitions(r).await };
        change
            .send(&self.client, request, create)
            .await
            .map(|v1::CreatePartitionsResponse {}| ())
    }

    /// Deletes a topic with its records.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if there is no such topic.
    pub async fn delete_topic(&self, name: &str) -> Result<(), ClientError> {
        let what = "deleting the topic";
        let before = topic_before(&self.client, what, name).await?;
        let id = before.map_or_else(bytes::Bytes::new, |topic| topic.topic_id);
        let request = |is_repeat| v1::DeleteTopicRequest {
            name: name.to_owned(),
            topic_id: bytes::Bytes::new(),
            repeated_for: if is_repeat {
                id.clone()
            } else {
                bytes::Bytes::new()
            },
        };
        let change = Change {
            what,
            own_effect: (!id.is_empty()).then_some(ErrorCode::UnknownTopicOrPartition),
        };
        let delete =
            |mut c: AdminServiceClient<Connection>, r| async move { c.delete_topic(r).await };
        change
            .send(&self.client, request, delete)
            .await
            .map(|v1::DeleteTopicResponse { .. }| ())
    }

    /// The cluster as one broker sees it now.
    ///
    /// # Errors
    /// If no broker answers in time.
    pub async fn describe_cluster(&self) -> Result<v1::ClusterView, ClientError> {
        Call::new(&self.client, "describing the cluster")
            .run(|connections, endpoint, _| async move {
                let mut client = connections.cluster(&endpoint)?;
                let request = v1::DescribeClusterRequest::default();
                let response = client.describe_cluster(request).await;
                let response = response.map_err(|status| Failure::classify(&status))?;
                let empty = || Failure::Broken("the answer has no view".to_owned());
                response.into_inner().cluster.ok_or_else(empty)
            })
            .await
    }

    /// Describes a broker and its replicas, as the broker itself reports them. There are no
    /// retries. [`Admin::describe_cluster`] describes a broker that does not respond.
    ///
    /// # Errors
    /// [`ClientError::Config`] if no broker has the node id, [`ClientError::Unavailable`] if it
    /// does not answer.
    pub async fn describe_broker(
        &self,
        broker: BrokerTarget,
    ) -> Result<v1::DescribeBrokerResponse, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "describing the broker").once_at(endpoint);
        self.send(call, v1::DescribeBrokerRequest {}, |mut c, r| async move {
            c.describe_broker(r).await
        })
        .await
    }

    /// Erases from a broker's files the records that retention, compaction, trims and deletions
    /// have removed. There are no retries.
    ///
    /// # Errors
    /// `STORAGE_ERROR` if some remain.
    pub async fn erase_removed(
        &self,
        broker: BrokerTarget,
        request: v1::EraseRemovedRequest,
    ) -> Result<v1::EraseRemovedResponse, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "erasing removed records").once_at(endpoint);
        self.send(
            call,
            request,
            |mut c, r| async move { c.erase_removed(r).await },
        )
        .await
    }

    /// Begins to move a broker's replica to another of its log directories. There are no retries.
    /// [`Admin::describe_broker`] shows when it has arrived.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the broker has no such directory or replica.
    pub async fn alter_replica_log_dir(
        &self,
        broker: BrokerTarget,
        request: v1::AlterReplicaLogDirRequest,
    ) -> Result<(), ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "moving the replica").once_at(endpoint);
        self.send(call, request, |mut c, r| async move {
            c.alter_replica_log_dir(r).await
        })
        .await
        .map(drop)
    }

    /// The connections of Kafka and gRPC clients to a broker, with what each client does. There are
    /// no retries. Ask every broker for all clients of a cluster.
    ///
    /// # Errors
    /// As [`Admin::describe_broker`].
    pub async fn connections(
        &self,
        broker: BrokerTarget,
    ) -> Result<Vec<v1::ClientConnection>, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        connections::connections(&self.client, endpoint, false).await
    }

    /// The same, with connections that were closed within the last hour after they had errors.
    ///
    /// # Errors
    /// As [`Admin::connections`].
    pub async fn connections_with_closed(
        &self,
        broker: BrokerTarget,
    ) -> Result<Vec<v1::ClientConnection>, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        connections::connections(&self.client, endpoint, true).await
    }

    /// Removes a stopped broker from the cluster; with `force`, even if partitions have replicas on
    /// it.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if it is running, or if it has replicas and `force` is not set;
    /// `BROKER_ID_NOT_REGISTERED` if there is no such broker.
    pub async fn unregister_broker(&self, broker: NodeId, force: bool) -> Result<(), ClientError> {
        let broker_id = broker.0;
        let request = v1::UnregisterBrokerRequest { broker_id, force };
        self.call("unregistering the broker", request, |mut c, r| async move {
            c.unregister_broker(r).await
        })
        .await
        .map(|_: v1::UnregisterBrokerResponse| ())
    }

    /// Moves all replicas of a broker to others, while it runs and after it. With `undo`, the
    /// broker can have replicas again.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if no other broker can take them; `BROKER_ID_NOT_REGISTERED` if there is
    /// no such broker.
    pub async fn drain_broker(&self, broker: NodeId, undo: bool) -> Result<(), ClientError> {
        let broker_id = broker.0;
        let request = v1::DrainBrokerRequest { broker_id, undo };
        self.call("draining the broker", request, |mut c, r| async move {
            c.drain_broker(r).await
        })
        .await
        .map(|_: v1::DrainBrokerResponse| ())
    }

    /// The controllers, and how far each has replicated the metadata.
    ///
    /// # Errors
    /// If no active controller is known.
    pub async fn describe_quorum(&self) -> Result<v1::DescribeQuorumResponse, ClientError> {
        let request = v1::DescribeQuorumRequest {};
        self.call("describing the quorum", request, |mut c, r| async move {
            c.describe_quorum(r).await
        })
        .await
    }

    /// What happened in the cluster, when and why: each change of a partition's leader and in-sync
    /// replicas, of brokers, topics, settings and the active controller. Controllers keep it for a
    /// week.
    ///
    /// ```no_run
    /// # async fn example(client: ottla_client::Client) -> Result<(), ottla_client::ClientError> {
    /// use ottla_client::{HistoryOf, HistoryQuery};
    ///
    /// let of = HistoryOf::Topic("orders".to_owned());
    /// let history = client.admin().history(HistoryQuery::latest(of)).await?;
    /// for event in history.events {
    ///     println!("{} {}", event.timestamp_ms, event.text);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// `INVALID_TOPIC` for a name that no topic can have.
    pub async fn history(&self, query: HistoryQuery) -> Result<History, ClientError> {
        history::history(&self.client, query).await
    }

    /// The cluster as it was at a time: brokers, topics, and who led what. An empty list means all
    /// topics.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if the history does not reach back to that time, or has a gap before it.
    pub async fn cluster_at(
        &self,
        at: TimestampMs,
        topics: Vec<String>,
    ) -> Result<v1::DescribeClusterAtResponse, ClientError> {
        history::cluster_at(&self.client, at, topics).await
    }

    /// Moves leadership back to the preferred replicas, of these partitions or, if the list is
    /// empty, of all. Returns how many leaders changed.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if a topic or a partition does not exist.
    pub async fn elect_leaders(
        &self,
        partitions: Vec<(String, PartitionIndex)>,
    ) -> Result<i32, ClientError> {
        let elected = self.elections(partitions, false).await?;
        Ok(elected.elected)
    }

    /// Elects leaders, with a result for each partition that is named. An empty list means all that
    /// need an election. A preferred election gives leadership back to the preferred replica. With
    /// `unclean`, any living replica leads a partition that has no leader; records that it does not
    /// have are lost.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION` if a topic or a partition does not exist.
    pub async fn elect(
        &self,
        partitions: Vec<(String, PartitionIndex)>,
        unclean: bool,
    ) -> Result<Vec<v1::ElectionResult>, ClientError> {
        let elected = self.elections(partitions, unclean).await?;
        Ok(elected.results.unwrap_or_default().partitions)
    }

    async fn elections(
        &self,
        partitions: Vec<(String, PartitionIndex)>,
        unclean: bool,
    ) -> Result<v1::ElectLeadersResponse, ClientError> {
        let partitions = partitions.into_iter().map(|(topic, partition)| {
            let topic_id = bytes::Bytes::new();
            let partition = partition.0;
            v1::TopicPartition {
                topic,
                topic_id,
                partition,
            }
        });
        let request = v1::ElectLeadersRequest {
            partitions: partitions.collect(),
            unclean,
        };
        self.call("electing leaders", request, |mut c, r| async move {
            c.elect_leaders(r).await
        })
        .await
    }

    /// Finds the first, the next or a timestamp's offset of partitions, from their leaders.
    ///
    /// # Errors
    /// If the topic or a partition does not exist, or a leader does not answer in time.
    pub async fn list_offsets(
        &self,
        topic: &str,
        partitions: Vec<(PartitionIndex, OffsetSpec)>,
    ) -> Result<Vec<ListedOffset>, ClientError> {
        list_offsets(&self.client, topic, None::<TopicId>, partitions).await
    }

    /// Like [`Admin::list_offsets`], but asks each leader once, with the timeout `limit`, and
    /// returns a result or an error for each partition.
    ///
    /// # Errors
    /// If the topic or a partition does not exist.
    pub async fn list_offsets_once(
        &self,
        topic: &str,
        partitions: Vec<(PartitionIndex, OffsetSpec)>,
        limit: Duration,
    ) -> Result<BTreeMap<PartitionIndex, Result<ListedOffset, ClientError>>, ClientError> {
        let position = v1::TierPosition::Unspecified;
        self.list_tier_offsets_once(topic, partitions, position, limit)
            .await
    }

    /// Like [`Admin::list_offsets_once`], for a position in tiered storage. Brokers of a version
    /// without it answer for the given [`OffsetSpec`].
    ///
    /// # Errors
    /// If the topic or a partition does not exist.
    pub async fn list_tier_offsets_once(
        &self,
        topic: &str,
        partitions: Vec<(PartitionIndex, OffsetSpec)>,
        position: v1::TierPosition,
        limit: Duration,
    ) -> Result<BTreeMap<PartitionIndex, Result<ListedOffset, ClientError>>, ClientError> {
        offsets::list_offsets_once(&self.client, topic, partitions, position, limit).await
    }

    /// Deletes the records before an offset, or all records that are acknowledged now if no offset
    /// is given. Returns once no change of leader can restore them.
    ///
    /// # Errors
    /// `OFFSET_OUT_OF_RANGE` for an offset above the high watermark. Other partitions may be
    /// trimmed already.
    pub async fn delete_records(
        &self,
        topic: &str,
        partitions: Vec<(PartitionIndex, Option<Offset>)>,
    ) -> Result<Vec<Trimmed>, ClientError> {
        delete_records::delete_records(&self.client, topic, partitions).await
    }

    async fn call<R, T, F, Fut>(
        &self,
        what: &'static str,
        request: R,
        send: F,
    ) -> Result<T, ClientError>
    where
        R: Clone,
        F: Fn(AdminServiceClient<Connection>, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        self.send(Call::new(&self.client, what), request, send)
            .await
    }

    async fn send<R, T, F, Fut>(
        &self,
        call: Call<'_>,
        request: R,
        send: F,
    ) -> Result<T, ClientError>
    where
        R: Clone,
        F: Fn(AdminServiceClient<Connection>, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let send = &send;
        call.run(|connections, endpoint, limit| {
            let mut request = Request::new(request.clone());
            request.set_timeout(limit);
            async move {
                let client = connections.admin(&endpoint)?;
                let response = send(client, request).await;
                Ok(response
                    .map_err(|status| Failure::classify(&status))?
                    .into_inner())
            }
        })
        .await
    }
}

/// Rejects counts below 1. On the wire, 0 means the default.
fn check_count(what: &str, count: Option<i32>) -> Result<(), ClientError> {
    match count {
        Some(count) if count < 1 => {
            let message =
                format!("{what} is {count}; it is 1 or more, or left out for the default");
            Err(ClientError::Config(message))
        }
        _ => Ok(()),
    }
}

fn entries(configs: Vec<(String, String)>) -> Vec<v1::ConfigEntry> {
    let entry = |(name, value)| v1::ConfigEntry { name, value };
    configs.into_iter().map(entry).collect()
}

fn assignments(assignments: &[Vec<NodeId>]) -> Vec<v1::ReplicaAssignment> {
    let assignment = |replicas: &Vec<NodeId>| v1::ReplicaAssignment {
        replicas: replicas.iter().map(|node| node.0).collect(),
    };
    assignments.iter().map(assignment).collect()
}
