//! The client: connections and cluster metadata, shared by its admin, producers and consumers.

use std::sync::Arc;
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};
use ottla_proto::v1;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use crate::access::Access;
use crate::admin::Admin;
use crate::cluster::{ClusterSnapshot, TopicInfo, View, first_view, spawn};
use crate::config::ClientConfig;
use crate::connection::{Connection, Connections};
use crate::consumer::{Consumer, ConsumerConfig};
use crate::drills::Drill;
use crate::encryption::Socket;
use crate::error::{ClientError, FailedAttempt};
use crate::failure::Failure;
use crate::groups::{GroupConsumer, GroupConsumerConfig, Groups};
use crate::mirrors::Mirrors;
use crate::operations::Operations;
use crate::producer::{Producer, ProducerConfig};
use crate::retry::{Call, is_unknown_topic};
use crate::schemas::Schemas;
use crate::security::Proxy;
use crate::share::{ShareConsumer, ShareConsumerConfig};
use crate::transactions::{TransactionalConfig, TransactionalProducer, Transactions};

/// A connection to a cluster. Cheap to clone: clones, producers and consumers share the connections
/// and the metadata, which are released with the last of them. Needs a tokio runtime.
///
/// A client belongs to the cluster that it first connected to and never moves to another one:
/// offsets and producer ids of one cluster mean nothing in another, even where topics have the same
/// names. If another cluster takes over the addresses, for instance because a development cluster
/// was started anew, calls, producers and consumers fail with `INCONSISTENT_CLUSTER_ID`. Connect
/// again to use the new cluster. The client works again as soon as a broker of its own cluster
/// answers.
#[derive(Debug, Clone)]
pub struct Client {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    connections: Arc<Connections>,
    view: Arc<View>,
    watcher: JoinHandle<()>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

impl Client {
    /// Connects to the first bootstrap address that answers.
    ///
    /// # Errors
    /// [`ClientError::Config`] if an address is not `host:port` or a certificate cannot be used;
    /// [`ClientError::Bootstrap`] names every address and why it did not answer.
    pub async fn connect(config: ClientConfig) -> Result<Client, ClientError> {
        Client::connect_as_proxy(config, Proxy::default()).await
    }

    #[doc(hidden)]
    pub async fn connect_as_proxy(
        config: ClientConfig,
        proxy: Proxy,
    ) -> Result<Client, ClientError> {
        let connections = Arc::new(Connections::new(config.checked()?, proxy)?);
        let first = first_view(&connections).await?;
        let view = Arc::clone(&first.view);
        let watcher = spawn(Arc::clone(&connections), first);
        Ok(Client {
            shared: Arc::new(Shared {
                connections,
                view,
                watcher,
            }),
        })
    }

    /// The administration of the cluster: topics, partitions, settings and brokers.
    pub fn admin(&self) -> Admin {
        Admin::new(self.clone())
    }

    /// The permissions, users and quotas of the cluster.
    pub fn access(&self) -> Access {
        Access::new(self.clone())
    }

    /// Moves of partitions, and upgrades of the cluster.
    pub fn operations(&self) -> Operations {
        Operations::new(self.clone())
    }

    /// The calls of the drill with this id, which is chosen at random and not 0.
    pub fn drill(&self, id: u64) -> Drill {
        Drill::new(self.clone(), id)
    }

    /// The schema registry.
    pub fn schemas(&self) -> Schemas {
        Schemas::new(self.clone())
    }

    /// Mirrors of other clusters.
    pub fn mirrors(&self) -> Mirrors {
        Mirrors::new(self.clone())
    }

    /// Starts a producer. Settings outside their range are set to the nearest valid value.
    pub fn producer(&self, config: ProducerConfig) -> Producer {
        Producer::start(self.clone(), config, None)
    }

    /// Starts a producer of transactions. A producer that had the same transactional id is fenced,
    /// and its open transaction is aborted.
    ///
    /// # Errors
    /// `INVALID_REQUEST` and `INVALID_TRANSACTION_TIMEOUT` for settings that are refused.
    pub async fn transactional_producer(
        &self,
        config: TransactionalConfig,
    ) -> Result<TransactionalProducer, ClientError> {
        TransactionalProducer::start(self.clone(), config).await
    }

    /// The administration of transactions.
    pub fn transactions(&self) -> Transactions {
        Transactions::new(self.clone())
    }

    /// Starts a consumer. Settings outside their range are set to the nearest valid value.
    pub fn consumer(&self, config: ConsumerConfig) -> Consumer {
        Consumer::start(self.clone(), config)
    }

    /// Starts a consumer that belongs to a group.
    pub fn group_consumer(&self, config: GroupConsumerConfig) -> GroupConsumer {
        GroupConsumer::start(self.clone(), config)
    }

    /// Starts a consumer that belongs to a share group. Settings outside their range are set to
    /// the nearest valid value.
    pub fn share_consumer(&self, config: ShareConsumerConfig) -> ShareConsumer {
        ShareConsumer::new(self.clone(), config)
    }

    /// An id for a new member of a group.
    pub(crate) fn new_member_id(&self) -> String {
        format!("{}-{:016x}", self.config().client_id, rand::random::<u64>())
    }

    /// The administration of consumer groups and share groups.
    pub fn groups(&self) -> Groups {
        Groups::new(self.clone())
    }

    /// The latest known metadata: brokers, topics and leaders.
    pub fn cluster(&self) -> Arc<ClusterSnapshot> {
        self.shared.view.current()
    }

    /// Fails if another cluster has taken over the addresses of this one.
    pub(crate) fn check_cluster(&self) -> Result<(), ApiError> {
        let replaced = self.cluster().replaced().cloned();
        replaced.map_or(Ok(()), Err)
    }

    /// Waits until the metadata satisfy `predicate`, and returns them. Reacts to changes; does not
    /// poll.
    ///
    /// # Errors
    /// [`ClientError::TimedOut`] if that does not happen within `limit`.
    pub async fn wait_for<F>(
        &self,
        mut predicate: F,
        limit: Duration,
    ) -> Result<Arc<ClusterSnapshot>, ClientError>
    where
        F: FnMut(&ClusterSnapshot) -> bool,
    {
        let mut changes = self.shared.view.subscribe();
        let waited = timeout(limit, changes.wait_for(|snapshot| predicate(snapshot))).await;
        match waited {
            Ok(Ok(snapshot)) => Ok(Arc::clone(&snapshot)),
            _ => Err(ClientError::TimedOut {
                what: "the expected change of the cluster".to_owned(),
                after: limit,
            }),
        }
    }

    /// Finds a topic by name. If the metadata do not have it yet, a broker is asked as well: a new
    /// topic is found, and a missing one is reported as soon as the brokers say so, or after
    /// `limit`.
    ///
    /// # Errors
    /// `UNKNOWN_TOPIC_OR_PARTITION`, or why the brokers do not tell.
    pub(crate) async fn find_topic(
        &self,
        name: &str,
        limit: Duration,
    ) -> Result<Arc<TopicInfo>, ApiError> {
        let of = |cluster: Arc<ClusterSnapshot>| cluster.topic(name).cloned();
        if let Some(known) = of(self.cluster()) {
            return Ok(known);
        }
        let admin = self.admin();
        let refused = async {
            match admin.describe_topic(name).await {
                Err(ClientError::Api(error)) if is_unknown_topic(error.code) => None,
                Err(ClientError::Api(error)) if !error.code.is_retriable() => Some(error),
                // The topic exists or no broker could tell: wait for the metadata.
                _ => std::future::pending().await,
            }
        };
        let refused = tokio::select! {
            _ = self.wait_for(|cluster| cluster.topic(name).is_some(), limit) => None,
            refused = refused => refused,
        };
        of(self.cluster()).ok_or_else(|| {
            refused.unwrap_or_else(|| {
                let message = format!("there is no topic '{name}'");
                ApiError::new(ErrorCode::UnknownTopicOrPartition, message)
            })
        })
    }

    /// The settings, with the bootstrap addresses in their plain form.
    pub fn config(&self) -> &ClientConfig {
        self.shared.connections.config()
    }

    /// A connection to the broker at this address, `host:port`, for calls that this crate has no
    /// function for.
    ///
    /// # Errors
    /// [`ClientError::Unavailable`] if the address is invalid or belongs to another cluster.
    pub fn connection(&self, endpoint: &str) -> Result<Connection, ClientError> {
        let opened = self.connections().calls(endpoint);
        opened.map_err(|failure| ClientError::Unavailable {
            what: "connecting to a broker",
            after: Duration::ZERO,
            tried: vec![FailedAttempt {
                endpoint: endpoint.to_owned(),
                reason: failure.reason(),
            }],
        })
    }

    /// A connection for Kafka's protocol, with this client's TLS. Not part of the stable API.
    #[doc(hidden)]
    pub async fn kafka_socket(&self, endpoint: &str) -> std::io::Result<Box<dyn Socket>> {
        self.connections().kafka_socket(endpoint).await
    }

    pub(crate) fn connections(&self) -> &Arc<Connections> {
        &self.shared.connections
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        &self.shared.view
    }

    /// Requests a new producer id from any broker.
    pub(crate) async fn init_producer_id(
        &self,
    ) -> Result<(ProducerId, ProducerEpoch), ClientError> {
        let response = Call::new(self, "requesting a producer id")
            .run(|connections, endpoint, _| async move {
                let mut client = connections.log(&endpoint)?;
                let response = client.init_producer_id(v1::InitProducerIdRequest {}).await;
                Ok(response
                    .map_err(|status| Failure::classify(&status))?
                    .into_inner())
            })
            .await?;
        let epoch = i16::try_from(response.producer_epoch).unwrap_or(0);
        Ok((ProducerId(response.producer_id), ProducerEpoch(epoch)))
    }
}
