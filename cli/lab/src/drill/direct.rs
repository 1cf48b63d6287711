//! Writers that keep to the victim of a drill, whatever the other nodes say: clients that have not
//! heard of new leaders, or that do not retry. They send every record once. The audit checks the
//! records that the victim acknowledged like all others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Context as _;
use ottla_client::v1::log_service_client::LogServiceClient;
use ottla_client::v1::{Acks, ProducePartition, ProduceRequest, ProduceResponse, TopicPartition};
use ottla_client::{Client, ClientConfig};
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::error::{ApiError, Outcome};
use ottla_model::{ErrorCode, TimestampMs};
use ottla_views::clock::now_ms;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::load::{Load, encode};
use super::scene::Scene;

/// How often each partition gets a record.
const PERIOD: Duration = Duration::from_millis(100);
/// How long the victim may wait until a record is committed.
const COMMIT_PATIENCE: Duration = Duration::from_secs(5);
/// How long the last answers may take.
const ANSWER_PATIENCE: Duration = Duration::from_secs(10);
/// How long the connection may be silent: longer than any pause of the victim.
const SILENCE_MAX: Duration = Duration::from_secs(120);
/// The most requests without an answer. Beyond that, nothing is sent.
const OUTSTANDING_MAX: usize = 1_000;
const RETRY: Duration = Duration::from_millis(100);
/// What is counted if the connection ends before an answer.
const DISCONNECTED: &str = "DISCONNECTED";

/// Running writers of one broker.
pub struct DirectWriters {
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl DirectWriters {
    /// Starts to write to these partitions of the broker at `address`, and waits for its first
    /// acknowledgement: from then on, requests reach it however it fails.
    pub async fn start(
        config: ClientConfig,
        address: String,
        load: &Load,
        partitions: BTreeSet<usize>,
        scene: &Scene,
    ) -> anyhow::Result<DirectWriters> {
        // A connection of its own, which survives the victim's silence.
        let client = Client::connect(ClientConfig {
            client_id: "ottla-drill-direct".to_owned(),
            keepalive_interval: SILENCE_MAX,
            keepalive_timeout: SILENCE_MAX,
            ..config
        });
        let (stop, stopped) = watch::channel(false);
        let (flowing, mut flows) = watch::channel(false);
        let writer = Writer {
            client: client.await?,
            address,
            load: load.clone(),
            partitions,
            scene: scene.clone(),
            open: BTreeMap::new(),
            next_request: 0,
            flowing,
        };
        let writers = DirectWriters {
            stop,
            task: tokio::spawn(writer.run(stopped)),
        };
        let first = timeout(ANSWER_PATIENCE, flows.wait_for(|flows| *flows)).await;
        first.context("the broker acknowledged nothing")??;
        Ok(writers)
    }

    /// Stops to write, and waits for the last answers.
    pub async fn stop(mut self) {
        self.stop.send_replace(true);
        // After that, the task ends with this.
        let _ = timeout(ANSWER_PATIENCE, &mut self.task).await;
    }
}

impl Drop for DirectWriters {
    fn drop(&mut self) {
        self.task.abort();
    }
}

struct Writer {
    client: Client,
    address: String,
    load: Load,
    partitions: BTreeSet<usize>,
    scene: Scene,
    /// The partition and sequence number of each request without an answer.
    open: BTreeMap<u64, (usize, u64)>,
    next_request: u64,
    /// Whether anything was acknowledged.
    flowing: watch::Sender<bool>,
}

impl Writer {
    async fn run(mut self, mut stopped: watch::Receiver<bool>) {
        while !*stopped.borrow() {
            if let Err(error) = self.stream(&mut stopped).await {
                tracing::debug!(%error, "the direct writers were disconnected");
            }
            for _ in std::mem::take(&mut self.open) {
                self.scene.direct_refused(DISCONNECTED);
            }
            sleep(RETRY).await;
        }
    }

    /// Writes over one stream until it ends.
    async fn stream(&mut self, stopped: &mut watch::Receiver<bool>) -> anyhow::Result<()> {
        let mut log = LogServiceClient::new(self.client.connection(&self.address)?);
        let (requests, sent) = mpsc::channel(OUTSTANDING_MAX);
        let mut requests = Some(requests);
        let mut responses = log.produce(ReceiverStream::new(sent)).await?.into_inner();
        let mut ticks = interval(PERIOD);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            tokio::select! {
                response = responses.message() => match response? {
                    Some(response) => self.answered(response),
                    None => return Ok(()),
                },
                // The stream ends after the last answer.
                _ = stopped.wait_for(|stop| *stop), if requests.is_some() => requests = None,
                _ = ticks.tick() => if let Some(requests) = &requests {
                    self.send_all(requests)?;
                },
            }
        }
    }

    /// Sends a record to each partition.
    fn send_all(&mut self, requests: &mpsc::Sender<ProduceRequest>) -> anyhow::Result<()> {
        for partition in self.partitions.clone() {
            let place = requests.try_reserve();
            let Some(place) = place.ok().filter(|_| self.open.len() < OUTSTANDING_MAX) else {
                return Ok(());
            };
            let sequence = self.scene.next_direct_sequence(partition);
            let value = encode(self.load.direct_run(), partition, sequence);
            let id = self.next_request;
            self.next_request += 1;
            self.open.insert(id, (partition, sequence));
            place.send(request(id, &self.load.topic, partition, &value)?);
        }
        Ok(())
    }

    fn answered(&mut self, response: ProduceResponse) {
        let Some((partition, sequence)) = self.open.remove(&response.request_id) else {
            return;
        };
        let Some(result) = response.results.first() else {
            return self
                .scene
                .direct_refused(ErrorCode::UnknownServerError.name());
        };
        let Some(error) = &result.error else {
            self.flowing.send_replace(true);
            let offset = result.base_offset;
            return self.scene.direct_acknowledged(partition, sequence, offset);
        };
        let error = ApiError::from(error);
        if error.code.outcome() == Outcome::Definite {
            self.scene.direct_is_absent(partition, sequence);
        }
        self.scene.direct_refused(error.code.name());
    }
}

fn request(id: u64, topic: &str, partition: usize, value: &[u8]) -> anyhow::Result<ProduceRequest> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.push(&NewRecord {
        timestamp: TimestampMs(now_ms()),
        value: Some(value),
        ..NewRecord::default()
    })?;
    let timeout_ms = u32::try_from(COMMIT_PATIENCE.as_millis())?;
    Ok(ProduceRequest {
        request_id: id,
        acks: Acks::All.into(),
        timeout_ms,
        partitions: vec![ProducePartition {
            partition: Some(TopicPartition {
                topic: topic.to_owned(),
                partition: i32::try_from(partition)?,
                ..TopicPartition::default()
            }),
            // As clients of Kafka do: whoever leads the partition takes the record.
            leader_epoch: None,
            batch: batch.build()?,
        }],
        transactional_id: String::new(),
    })
}
