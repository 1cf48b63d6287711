//! Share groups: members take single records of topics, as from a queue, and acknowledge each.

mod acknowledgements;
mod record;

use std::time::Duration;

use ottla_proto::v1;
use ottla_proto::v1::share_service_client::ShareServiceClient;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Request;

pub use self::acknowledgements::{AcknowledgeError, AcknowledgeType, FailedAcknowledgements};
pub use self::record::ShareRecord;

use self::acknowledgements::Acknowledgements;
use crate::client::Client;
use crate::consumer::ConsumedRecord;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::{Call, call_service};

/// The most records that a call receives or acknowledges.
const RECORDS_MAX: u32 = 10_000;
/// The longest wait of one call. Each call is a heartbeat.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// Settings of a [`ShareConsumer`]. Begin with [`ShareConsumerConfig::new`]. Where a new group
/// starts, the lock duration and the delivery limit are settings of the group: see
/// [`Admin::alter_group_configs`](crate::Admin::alter_group_configs).
#[derive(Debug, Clone)]
pub struct ShareConsumerConfig {
    /// The group's name. Members with the same name share the records.
    pub group: String,
    /// The topics to read.
    pub topics: Vec<String>,
    /// The most records that one call returns, from 1 to 10,000. All their locks run from then on,
    /// so take no more than can be processed within the lock duration.
    pub max_records: u32,
    /// The most bytes that one call returns, up to 3 MiB. The first record may exceed it.
    pub max_bytes: u32,
}

impl ShareConsumerConfig {
    /// Reads topics as a member of a share group, up to 100 records and 1 MiB at a time.
    pub fn new<T: Into<String>>(
        group: impl Into<String>,
        topics: impl IntoIterator<Item = T>,
    ) -> ShareConsumerConfig {
        ShareConsumerConfig {
            group: group.into(),
            topics: topics.into_iter().map(Into::into).collect(),
            max_records: 100,
            max_bytes: 1024 * 1024,
        }
    }
}

/// A member of a share group. It holds a lock on each record that it receives, until it
/// acknowledges the record or the lock expires. Records are delivered at least once, in no fixed
/// order.
///
/// Nothing is fetched ahead or accepted implicitly. End with [`ShareConsumer::close`]: the records
/// of a consumer that is dropped are delivered again only when their locks expire.
#[derive(Debug)]
pub struct ShareConsumer {
    client: Client,
    config: ShareConsumerConfig,
    member: String,
    /// Chooses the broker to call first, so that members spread over the brokers.
    seed: usize,
    /// Locked by the attempts of a commit, and never across an await.
    acknowledgements: Mutex<Acknowledgements>,
    lock_duration: Option<Duration>,
}

impl ShareConsumer {
    pub(crate) fn new(client: Client, config: ShareConsumerConfig) -> ShareConsumer {
        ShareConsumer {
            member: client.new_member_id(),
            client,
            config,
            seed: rand::random::<u32>() as usize,
            acknowledgements: Mutex::default(),
            lock_duration: None,
        }
    }

    /// The id by which the group knows this member.
    pub fn member_id(&self) -> &str {
        &self.member
    }

    /// How long a lock lasts from a delivery or a renewal. `None` before the first records.
    pub fn lock_duration(&self) -> Option<Duration> {
        self.lock_duration
    }

    /// Changes [`ShareConsumerConfig::max_records`] for the next calls.
    pub fn set_max_records(&mut self, max_records: u32) {
        self.config.max_records = max_records;
    }

    /// Locks records and returns them, waiting up to `timeout` for the first. The first call joins
    /// the group. Acknowledgements that are not committed yet are committed first; a failure of
    /// that is only logged.
    ///
    /// If the call is cancelled or a response is lost, records may stay locked for this member
    /// until their locks expire or it is closed.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if the name belongs to a group of another type,
    /// `UNKNOWN_TOPIC_OR_PARTITION`, a missing ACL, or no broker answered within the client's
    /// request timeout. The consumer can be used again after any error.
    pub async fn receive(&mut self, timeout: Duration) -> Result<Vec<ShareRecord>, ClientError> {
        if let Err(error) = self.commit().await {
            tracing::warn!(group = self.config.group, "{error}");
        }
        let started = Instant::now();
        loop {
            let wait = timeout.saturating_sub(started.elapsed()).min(WAIT_MAX);
            let received = self.receive_once(wait).await?;
            if !received.deliveries.is_empty() {
                self.lock_duration = Some(Duration::from_millis(received.lock_duration_ms.into()));
                return Ok(received.deliveries.into_iter().map(record::of).collect());
            }
            if started.elapsed() >= timeout {
                return Ok(Vec::new());
            }
        }
    }

    async fn receive_once(&self, wait: Duration) -> Result<v1::ReceiveResponse, ClientError> {
        let deadline = Instant::now() + wait;
        let call = self.call("receiving records").with_wait(wait);
        call.run(|connections, endpoint, timeout| async move {
            let wait = deadline.saturating_duration_since(Instant::now());
            let mut request = Request::new(v1::ReceiveRequest {
                group: self.config.group.clone(),
                member: self.member.clone(),
                topics: self.config.topics.clone(),
                max_records: self.config.max_records.clamp(1, RECORDS_MAX),
                max_wait_ms: wait.as_micros().div_ceil(1_000) as u32,
                max_bytes: self.config.max_bytes.max(1),
            });
            request.set_timeout(timeout);
            let response = connections.share(&endpoint)?.receive(request).await;
            Ok(response
                .map_err(|status| Failure::classify(&status))?
                .into_inner())
        })
        .await
    }

    /// Notes what is to become of a record. It takes effect with the next commit; until then, a
    /// later call for the same record replaces it.
    pub fn acknowledge(&mut self, record: &ConsumedRecord, kind: AcknowledgeType) {
        self.acknowledgements.get_mut().add(record, kind);
    }

    /// Acknowledges a record with [`AcknowledgeType::Accept`].
    pub fn accept(&mut self, record: &ConsumedRecord) {
        self.acknowledge(record, AcknowledgeType::Accept);
    }

    /// Acknowledges a record with [`AcknowledgeType::Release`].
    pub fn release(&mut self, record: &ConsumedRecord) {
        self.acknowledge(record, AcknowledgeType::Release);
    }

    /// Acknowledges a record with [`AcknowledgeType::Reject`].
    pub fn reject(&mut self, record: &ConsumedRecord) {
        self.acknowledge(record, AcknowledgeType::Reject);
    }

    /// Acknowledges a record with [`AcknowledgeType::Renew`]. Commit before its lock expires.
    pub fn renew(&mut self, record: &ConsumedRecord) {
        self.acknowledge(record, AcknowledgeType::Renew);
    }

    /// Sends the acknowledgements, and waits until the in-sync replicas have them. Transient
    /// errors are retried until the client's request timeout. If the call is cancelled, the next
    /// one sends them again.
    ///
    /// # Errors
    /// Names the acknowledgements that failed, usually with `INVALID_RECORD_STATE` because a lock
    /// has expired or the leader has changed. They are dropped, and their records may be delivered
    /// again. The consumer can go on.
    pub async fn commit(&mut self) -> Result<(), AcknowledgeError> {
        while !self.acknowledgements.get_mut().is_empty() {
            if let Err(error) = self.send_acknowledgements().await {
                self.acknowledgements.get_mut().give_up(&error);
            }
        }
        self.acknowledgements.get_mut().take_failures()
    }

    /// Sends as many acknowledgements as fit into a call. A retry has only the unsettled ones.
    async fn send_acknowledgements(&self) -> Result<(), ClientError> {
        let call = self.call("acknowledging records");
        call.run(|connections, endpoint, timeout| async move {
            let sent = self.acknowledgements.lock().next(RECORDS_MAX as usize);
            let mut request = Request::new(v1::AcknowledgeRequest {
                group: self.config.group.clone(),
                member: self.member.clone(),
                acknowledgements: sent.clone(),
            });
            request.set_timeout(timeout);
            let response = connections.share(&endpoint)?.acknowledge(request).await;
            let failures = response
                .map_err(|status| Failure::classify(&status))?
                .into_inner()
                .failures;
            let settled = self.acknowledgements.lock().settle(&sent, &failures);
            settled.map_err(Failure::Refused)
        })
        .await
    }

    /// Commits the acknowledgements, releases all other records, and leaves the group.
    ///
    /// # Errors
    /// The first error of the commit, or else why the group could not be left.
    pub async fn close(mut self) -> Result<(), ClientError> {
        let committed = self.commit().await;
        let request = v1::LeaveShareGroupRequest {
            group: self.config.group.clone(),
            member: self.member.clone(),
        };
        let call = self.call("leaving the share group");
        let left = call_service!(call, ShareServiceClient::leave_share_group, request);
        match committed
            .err()
            .and_then(|it| it.failures.into_iter().next())
        {
            Some(failed) => Err(failed.error),
            None => left.map(drop),
        }
    }

    /// A call that first tries a broker which leads one of the partitions, and so has less to
    /// forward.
    fn call(&self, what: &'static str) -> Call<'_> {
        let cluster = self.client.cluster();
        let topic = self.config.topics.iter().find_map(|it| cluster.topic(it));
        let leader = topic.and_then(|topic| {
            let index = self.seed.checked_rem(topic.partitions.len())?;
            cluster.brokers.get(&topic.partitions[index].leader?)
        });
        Call::new(&self.client, what).first_at(leader.map(|it| it.endpoint.clone()))
    }
}
