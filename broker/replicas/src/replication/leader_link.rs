//! The follower's end of the stream to one leading broker: opens it, reports the position of each
//! partition, accepts pushed batches, and acknowledges what is synced to disk.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt as _;
use ottla_broker_base::net::connect;
use ottla_broker_cluster::frames::{self, FrameReader};
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::registration::Registration;
use ottla_broker_core::partition::{FollowerPosition, Input, LeaderData};
use ottla_model::Backoff;
use ottla_model::batch::{BatchError, BatchHeader, next_batch, validate_stored_batch};
use ottla_model::limits::{REPLICA_MESSAGE_BYTES_MAX, REPLICATION_WINDOW_BYTES};
use ottla_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::messages::encoded;
use ottla_proto::v1;
use ottla_shell::transport::Transport;
use ottla_shell::{Dialer, REPLICATION_PREFACE, write_pieces};
use parking_lot::Mutex;
use tokio::io::ReadHalf;
use tokio::sync::Notify;
use tokio::time::Instant;
use tonic::Status;

use crate::manager::ReplicaManager;
use crate::replica::Replica;
use crate::shared_frame::SharedFrame;

const RECONNECT_PAUSE_MIN: Duration = Duration::from_millis(20);
const RECONNECT_PAUSE_MAX: Duration = Duration::from_millis(500);
/// How long the opening of a stream may take.
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a leader may send nothing, not even a heartbeat.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(4);
/// A leader that stays unreachable for this long is logged. A restart or a failover is shorter.
const UNREACHABLE_WARNING_DELAY: Duration = Duration::from_secs(10);
const UNREACHABLE_WARNING_INTERVAL: Duration = Duration::from_secs(60);
/// Received bytes are reported to the leader after this many at the latest.
const REPORT_BYTES: u64 = (REPLICATION_WINDOW_BYTES / 8) as u64;

/// The stream to one leading broker.
pub struct LeaderLink {
    leader: NodeId,
    partitions: Mutex<BTreeSet<TopicIdPartition>>,
    connected: AtomicBool,
    outbox: Mutex<Outbox>,
    wake: Notify,
    received: AtomicU64,
    stopped: AtomicBool,
    /// Wakes the whole task, to stop it or to end a pause before it reconnects.
    poke: Notify,
}

/// How far a log is synced, in a leader epoch.
#[derive(Clone, Copy)]
pub struct Durable {
    pub leader_epoch: LeaderEpoch,
    pub end: Offset,
    pub log_start: Offset,
    pub compacted_to: Offset,
}

/// The messages that wait to be sent; bounded by the number of partitions.
#[derive(Default)]
struct Outbox {
    states: BTreeMap<TopicIdPartition, FollowerPosition>,
    acks: BTreeMap<TopicIdPartition, Durable>,
    stops: BTreeSet<TopicIdPartition>,
    reported: u64,
    /// The number of the stream that may take messages from here. The previous stream may still be
    /// closing.
    stream: u64,
}

/// The parts of the broker that a link needs.
pub struct LinkContext {
    pub manager: Arc<ReplicaManager>,
    pub image: Arc<ImageStore>,
    pub registration: Arc<Registration>,
    pub dialer: Dialer,
}

impl LinkContext {
    /// The registration under which this broker follows: this run's, or the previous run's while no
    /// controller has answered yet. The previous one is valid only for the same directory, whose
    /// log is as durable as it was then. A replaced disk must wait for a registration of its own
    /// (KIP-903).
    fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.registration.epoch().or_else(|| {
            let image = self.image.current();
            let known = image.brokers.get(&self.registration.node_id())?;
            (known.directory == self.registration.directory()).then_some(known.epoch)
        })
    }
}

impl LeaderLink {
    pub fn new(leader: NodeId) -> LeaderLink {
        LeaderLink {
            leader,
            partitions: Mutex::new(BTreeSet::new()),
            connected: AtomicBool::new(false),
            outbox: Mutex::new(Outbox::default()),
            wake: Notify::new(),
            received: AtomicU64::new(0),
            stopped: AtomicBool::new(false),
            poke: Notify::new(),
        }
    }

    pub fn is_connected(&self) -> bool {
        self.connected.load(Ordering::Acquire)
    }

    /// Follows a partition on this stream. Returns whether its replica has yet to learn that the
    /// stream is open. The replica then reports its position, and the leader sends everything after
    /// that position again.
    pub fn add(&self, id: TopicIdPartition) -> bool {
        let is_new = self.partitions.lock().insert(id);
        self.outbox.lock().stops.remove(&id);
        is_new && self.is_connected()
    }

    /// Stops following a partition on this stream. Returns whether none is left.
    pub fn remove(&self, id: TopicIdPartition) -> bool {
        let mut outbox = self.outbox.lock();
        outbox.states.remove(&id);
        outbox.acks.remove(&id);
        outbox.stops.insert(id);
        drop(outbox);
        self.wake.notify_one();
        let mut partitions = self.partitions.lock();
        partitions.remove(&id);
        partitions.is_empty()
    }

    pub fn send_state(&self, id: TopicIdPartition, state: FollowerPosition) {
        let mut outbox = self.outbox.lock();
        // Acknowledgements from before this position no longer apply.
        outbox.acks.remove(&id);
        outbox.states.insert(id, state);
        drop(outbox);
        self.wake.notify_one();
    }

    pub fn send_ack(&self, id: TopicIdPartition, durable: Durable) {
        self.outbox.lock().acks.insert(id, durable);
        self.wake.notify_one();
    }

    pub fn stop(&self) {
        self.stopped.store(true, Ordering::Release);
        self.poke.notify_one();
        self.wake.notify_one();
    }

    /// Reconnects at once, because the leader's metadata changed.
    pub fn poke(&self) {
        if !self.is_connected() {
            self.poke.notify_one();
        }
    }

    fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// Keeps the stream open until stopped.
    pub async fn run(self: Arc<Self>, context: Arc<LinkContext>) {
        let mut backoff = Backoff::new(RECONNECT_PAUSE_MIN, RECONNECT_PAUSE_MAX);
        let mut warn_at = Instant::now() + UNREACHABLE_WARNING_DELAY;
        while !self.is_stopped() {
            let began = Instant::now();
            if let Err(status) = self.stream(&context).await {
                tracing::debug!(leader = %self.leader, error = %status.message(), "the replication stream ended");
                if !self.is_connected() && Instant::now() >= warn_at {
                    warn_at = Instant::now() + UNREACHABLE_WARNING_INTERVAL;
                    self.warn_of_unreachable_leader(&context, &status);
                }
            }
            if self.connected.swap(false, Ordering::AcqRel) {
                warn_at = Instant::now() + UNREACHABLE_WARNING_DELAY;
                self.for_each_replica(&context, |replica| replica.leader_lost(self.leader));
            }
            if self.is_stopped() {
                break;
            }
            if began.elapsed() > RECONNECT_PAUSE_MAX {
                backoff.on_success();
            }
            // Ends after the pause or when poked, whichever is first.
            let _ = tokio::time::timeout(backoff.on_failure(), self.poke.notified()).await;
        }
    }

    fn warn_of_unreachable_leader(&self, context: &LinkContext, status: &Status) {
        let image = context.image.current();
        let leader = image.brokers.get(&self.leader);
        tracing::warn!(
            leader = %self.leader,
            address = leader.map(|it| tracing::field::display(&it.internal_endpoint)),
            error = %status.message(),
            "cannot replicate from a leader; check its advertise.internal, and the network"
        );
    }

    fn for_each_replica(&self, context: &LinkContext, tell: impl Fn(&Replica)) {
        let ids: Vec<_> = self.partitions.lock().iter().copied().collect();
        for id in ids {
            if let Some(replica) = context.manager.get(id) {
                tell(&replica);
            }
        }
    }

    /// Opens one stream and serves it until it breaks.
    async fn stream(self: &Arc<Self>, context: &Arc<LinkContext>) -> Result<(), Status> {
        let image = context.image.current();
        let unavailable = Status::unavailable;
        let broker = image
            .brokers
            .get(&self.leader)
            .ok_or_else(|| unavailable("the metadata has no address of the leader"))?;
        let epoch = context
            .broker_epoch()
            .ok_or_else(|| unavailable("this broker is not registered yet"))?;
        let hello = v1::ReplicateHello {
            cluster_id: image
                .cluster_id
                .map(|id| id.to_string())
                .unwrap_or_default(),
            broker_id: context.registration.node_id().0,
            broker_epoch: epoch.0,
            leader_id: self.leader.0,
        };
        let hello = v1::ReplicateRequest {
            hello: Some(hello),
            ..Default::default()
        };
        let number = {
            let mut outbox = self.outbox.lock();
            let stream = outbox.stream + 1;
            *outbox = Outbox {
                stream,
                ..Outbox::default()
            };
            stream
        };
        self.received.store(0, Ordering::Release);
        let (requests, endpoint) = (self.outgoing(number), broker.internal_endpoint.clone());
        drop(image);
        let (incoming, write) = opened(async {
            let (read, mut write) =
                tokio::io::split(connect(self.leader, &endpoint, &context.dialer).await?);
            let opening = [Bytes::from_static(REPLICATION_PREFACE), encoded(&hello)];
            write_pieces(&mut write, &opening, |_| {}).await?;
            let mut incoming = FrameReader::new(read, SILENCE_TIMEOUT);
            let accepted = incoming.next::<v1::ReplicateResponse>(REPLICA_MESSAGE_BYTES_MAX);
            accepted.await?;
            Ok((incoming, write))
        })
        .await?;
        let sending = frames::send_all(write, requests.map(|it| vec![encoded(&it)]));
        frames::exchange(self.receive(context, epoch, incoming), sending).await
    }

    /// Appends what the leader sends on an open stream.
    async fn receive(
        &self,
        context: &LinkContext,
        epoch: BrokerEpoch,
        mut incoming: FrameReader<ReadHalf<Transport>>,
    ) -> Result<(), Status> {
        self.connected.store(true, Ordering::Release);
        self.for_each_replica(context, |replica| replica.leader_found(self.leader));
        let mut standing = context.registration.standing();
        while !self.is_stopped() {
            // After a new registration, the stream must be opened under the new broker epoch.
            if context.broker_epoch() != Some(epoch) {
                return Err(Status::unavailable("this broker has a new broker epoch"));
            }
            let (message, frame_bytes): (v1::ReplicateResponse, _) = tokio::select! {
                biased;
                message = incoming.next(REPLICA_MESSAGE_BYTES_MAX) => message?,
                () = self.poke.notified() => continue,
                Ok(()) = standing.changed() => continue,
            };
            self.wait_for_room(context).await;
            self.take_in(context, message.partitions, frame_bytes);
        }
        Ok(())
    }

    /// Waits while the disk is full or the journal has too much to write. The broker does not read
    /// from the leader meanwhile, so the leader's window fills and it stops sending.
    async fn wait_for_room(&self, context: &LinkContext) {
        while !self.is_stopped() {
            tokio::select! {
                biased;
                () = context.manager.dirs().wait_for_space() => break,
                () = self.poke.notified() => {}
            }
        }
        while !self.is_stopped() {
            tokio::select! {
                biased;
                () = context.manager.dirs().wait_for_journals() => return,
                () = self.poke.notified() => {}
            }
        }
    }

    /// The messages to the leader after the hello: the contents of the outbox.
    fn outgoing(
        self: &Arc<Self>,
        number: u64,
    ) -> impl tokio_stream::Stream<Item = v1::ReplicateRequest> + Send + 'static {
        let link = Arc::clone(self);
        async_stream::stream! {
            while !link.is_stopped() && link.outbox.lock().stream == number {
                match link.next_request(number) {
                    Some(request) => yield request,
                    None => link.wake.notified().await,
                }
            }
            // The wake-up may have been for the next stream.
            link.wake.notify_one();
        }
    }

    fn next_request(&self, number: u64) -> Option<v1::ReplicateRequest> {
        let received = self.received.load(Ordering::Acquire);
        let mut outbox = self.outbox.lock();
        if outbox.stream != number {
            return None;
        }
        let must_report = received >= outbox.reported + REPORT_BYTES;
        let is_empty =
            outbox.states.is_empty() && outbox.acks.is_empty() && outbox.stops.is_empty();
        if is_empty && !must_report {
            return None;
        }
        let taken = std::mem::take(&mut *outbox);
        outbox.reported = received;
        outbox.stream = number;
        drop(outbox);
        Some(v1::ReplicateRequest {
            hello: None,
            states: taken
                .states
                .iter()
                .map(|(id, state)| state_message(*id, state))
                .collect(),
            acks: taken
                .acks
                .iter()
                .map(|(id, ack)| ack_message(*id, *ack))
                .collect(),
            stops: taken.stops.iter().map(|id| stop_message(*id)).collect(),
            received_bytes: received,
        })
    }

    /// Passes each partition's part of a message to its core.
    fn take_in(&self, context: &LinkContext, parts: Vec<v1::ReplicaData>, frame_bytes: usize) {
        let size: u64 = parts.iter().map(|it| it.batches.len() as u64).sum();
        let replicas = Vec::from_iter(parts.iter().map(|it| self.replica_of(context, it)));
        let batches = replicas
            .iter()
            .zip(&parts)
            .filter_map(|(replica, it)| Some((&**replica.as_ref()?, it.batches.len())));
        let frame = SharedFrame::new(frame_bytes, batches);
        for (replica, mut data) in replicas.into_iter().zip(parts) {
            let Some(replica) = replica else { continue };
            if !frame.may_be_kept_by(&replica, data.batches.len()) {
                data.batches = Bytes::copy_from_slice(&data.batches);
            }
            self.hand_over(&replica, data);
        }
        let received = self.received.fetch_add(size, Ordering::AcqRel) + size;
        if received >= self.outbox.lock().reported + REPORT_BYTES {
            self.wake.notify_one();
        }
    }

    fn replica_of(&self, context: &LinkContext, data: &v1::ReplicaData) -> Option<Arc<Replica>> {
        let Ok(id) = topic_id_partition(&data.topic_id, data.partition, "partition") else {
            tracing::warn!(leader = %self.leader, "the leader sent a malformed partition id");
            return None;
        };
        let is_followed = self.partitions.lock().contains(&id);
        context.manager.get(id).filter(|_| is_followed)
    }

    fn hand_over(&self, replica: &Replica, data: v1::ReplicaData) {
        let (id, leader_epoch) = (replica.id, LeaderEpoch(data.leader_epoch));
        if !data.deleted_batches.is_empty() {
            // A slice would keep the buffer of the whole message.
            let encoded = Bytes::copy_from_slice(&data.deleted_batches);
            replica.step(Input::LeaderDeletedBatches {
                leader_epoch,
                encoded,
            });
        }
        if let Some(divergence) = data.divergence {
            replica.step(Input::LeaderDiverged {
                leader_epoch,
                epoch: LeaderEpoch(divergence.epoch),
                end_offset: Offset(divergence.end_offset),
            });
            return;
        }
        if data.error_code != 0 {
            let code = i16::try_from(data.error_code)
                .ok()
                .and_then(ErrorCode::from_number);
            let error = code.unwrap_or(ErrorCode::UnknownServerError);
            replica.step(Input::LeaderRefused {
                leader_epoch,
                error,
            });
            return;
        }
        if let Err(refused) = replica.dir().journal_room.admit() {
            // The replica reports its position again after a pause, and gets the batches then.
            let error = refused.code;
            return replica.step(Input::LeaderRefused {
                leader_epoch,
                error,
            });
        }
        match headers_of(&data.batches) {
            Ok(headers) => replica.step(Input::LeaderData(LeaderData {
                leader_epoch,
                from: covered_from(&data, &headers),
                to: covered_to(&data, &headers),
                headers,
                batches: data.batches,
                high_watermark: Offset(data.high_watermark),
                log_start: Offset(data.log_start_offset),
                compacted_to: Offset(data.compacted_offset),
                tombstones_removed_to: Offset(data.tombstones_removed_offset),
            })),
            Err(error) => {
                // Damaged in transit or on the leader's disk. It is not appended, and this replica
                // reports its position again.
                tracing::error!(partition = %id, leader = %self.leader, %error, "the leader sent a corrupt batch");
                replica.step(Input::LeaderRefused {
                    leader_epoch,
                    error: ErrorCode::CorruptMessage,
                });
            }
        }
    }
}

async fn opened<T>(opening: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("the leader did not answer");
    tokio::time::timeout(OPEN_TIMEOUT, opening)
        .await
        .map_err(late)?
}

fn headers_of(batches: &Bytes) -> Result<Vec<BatchHeader>, BatchError> {
    let mut rest: &[u8] = batches;
    let mut headers = Vec::new();
    while !rest.is_empty() {
        let (_, batch, behind) = next_batch(rest)?;
        headers.push(validate_stored_batch(batch)?);
        rest = behind;
    }
    Ok(headers)
}

/// The start of the range of offsets that these batches cover.
fn covered_from(data: &v1::ReplicaData, headers: &[BatchHeader]) -> Offset {
    let first = || headers.first().map_or(0, |header| header.base_offset.0);
    Offset(data.from_offset.unwrap_or_else(first))
}

/// The end of that range.
fn covered_to(data: &v1::ReplicaData, headers: &[BatchHeader]) -> Offset {
    match headers.last() {
        Some(last) => last.next_offset(),
        None => Offset(data.to_offset.unwrap_or(0)),
    }
}

fn id_bytes(id: TopicIdPartition) -> Bytes {
    Bytes::copy_from_slice(id.topic.as_bytes())
}

fn state_message(id: TopicIdPartition, state: &FollowerPosition) -> v1::ReplicaState {
    v1::ReplicaState {
        topic_id: id_bytes(id),
        partition: id.partition.0,
        leader_epoch: state.leader_epoch.0,
        log_end: state.log_end.0,
        durable_end: state.durable_end.0,
        last_epoch: state.last_epoch.0,
        log_start_offset: state.log_start.0,
        committed: state.committed.map(|it| v1::EpochEnd {
            epoch: it.epoch.0,
            end_offset: it.offset.0,
        }),
    }
}

fn ack_message(id: TopicIdPartition, durable: Durable) -> v1::ReplicaAck {
    v1::ReplicaAck {
        topic_id: id_bytes(id),
        partition: id.partition.0,
        leader_epoch: durable.leader_epoch.0,
        durable_end: durable.end.0,
        log_start_offset: durable.log_start.0,
        compacted_offset: durable.compacted_to.0,
    }
}

fn stop_message(id: TopicIdPartition) -> v1::ReplicaStop {
    v1::ReplicaStop {
        topic_id: id_bytes(id),
        partition: id.partition.0,
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;

    /// Each change of a partition's metadata adds the partition again.
    #[test]
    fn a_partition_learns_only_once_that_its_stream_is_open() {
        let link = LeaderLink::new(NodeId(2));
        link.connected.store(true, Ordering::Release);
        let id = TopicIdPartition::new(TopicId::from_bytes([5; 16]), PartitionIndex(0));
        assert_eq!([link.add(id), link.add(id)], [true, false]);
        link.remove(id);
        assert!(link.add(id));
    }
}
