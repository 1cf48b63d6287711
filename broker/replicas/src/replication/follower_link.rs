//! The leader's end of one follower's stream: tracks what was sent of each partition, and sends the
//! rest within the window of unacknowledged bytes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::Measures;
use ottla_broker_base::blocking::read_blocking;
use ottla_model::limits::{REPLICATION_MESSAGE_BYTES, REPLICATION_WINDOW_BYTES};
use ottla_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use ottla_proto::v1;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use crate::manager::ReplicaManager;
use crate::replica::{FollowerRead, Replica};
use crate::replication::message::{Part, pieces};
use crate::replication::producer_latency::ProducerLatency;
use crate::replication::refill::RefillPace;

/// The most bytes that a partition takes in a message besides its batches.
const ITEM_OVERHEAD: usize = 128;
/// The most bytes of a refill in one message: what is in sync waits behind them.
const REFILL_MESSAGE_BYTES: usize = 256 * 1024;

/// How long a new high watermark waits for a message with records. No producer waits for it.
const HIGH_WATERMARK_LINGER: Duration = Duration::from_millis(5);

/// Orders the streams that were opened to this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct StreamNumber(u64);

impl StreamNumber {
    /// The number of a stream that begins now.
    pub fn next() -> StreamNumber {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        StreamNumber(NEXT.fetch_add(1, Ordering::Relaxed))
    }
}

/// The leader's state of one follower's stream.
pub struct FollowerLink {
    follower: NodeId,
    number: StreamNumber,
    state: Mutex<State>,
    wake: Notify,
    sent_bytes: AtomicU64,
    received_bytes: AtomicU64,
    measures: Arc<Measures>,
}

#[derive(Default)]
struct State {
    cursors: BTreeMap<TopicIdPartition, Cursor>,
    /// The partitions with something to send. Idle partitions are not visited.
    due: BTreeSet<TopicIdPartition>,
    /// The partitions with only a new high watermark, which goes with the next message.
    lingering: BTreeSet<TopicIdPartition>,
    /// When they get a message of their own. Set by the task that sends.
    lingers_until: Option<Instant>,
    /// Divergences and refusals that wait to be sent.
    notices: Vec<Part>,
    refill: RefillPace,
    /// The append whose replication is being timed.
    timed: Option<Timed>,
}

/// An append that the follower has not synced yet.
struct Timed {
    id: TopicIdPartition,
    offset: Offset,
    since: Instant,
}

impl State {
    /// Pushes no more of a partition.
    fn remove(&mut self, id: TopicIdPartition) {
        self.timed.take_if(|timed| timed.id == id);
        self.cursors.remove(&id);
        self.due.remove(&id);
        self.lingering.remove(&id);
        self.refill.forget(id);
    }

    /// The partitions for the next message.
    fn take_due(&mut self) -> BTreeSet<TopicIdPartition> {
        let mut due = std::mem::take(&mut self.due);
        let now = Instant::now();
        let is_over = self.lingers_until.is_some_and(|until| until <= now);
        if is_over || !due.is_empty() {
            due.append(&mut self.lingering);
        }
        // While records are sent, the timer runs on, so that no high watermark must wake the task.
        if !due.is_empty() || (self.lingers_until.is_none() && !self.lingering.is_empty()) {
            self.lingers_until = Some(now + HIGH_WATERMARK_LINGER);
        } else if is_over {
            self.lingers_until = None;
        }
        due
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Cursor {
    epoch: LeaderEpoch,
    next: Offset,
    sent_high_watermark: Offset,
    sent_log_start: Offset,
}

impl FollowerLink {
    pub fn new(follower: NodeId, number: StreamNumber, measures: Arc<Measures>) -> FollowerLink {
        FollowerLink {
            follower,
            number,
            state: Mutex::new(State::default()),
            wake: Notify::new(),
            sent_bytes: AtomicU64::new(0),
            received_bytes: AtomicU64::new(0),
            measures,
        }
    }

    pub fn follower(&self) -> NodeId {
        self.follower
    }

    /// Whether the follower opened this stream after the other one. Messages of an abandoned stream
    /// may arrive after the next one was opened.
    pub fn is_newer_than(&self, other: &FollowerLink) -> bool {
        self.number > other.number
    }

    /// The logs match up to `from`: push from there.
    pub fn start(&self, id: TopicIdPartition, epoch: LeaderEpoch, from: Offset) {
        let none = Offset(-1);
        let cursor = Cursor {
            epoch,
            next: from,
            sent_high_watermark: none,
            sent_log_start: none,
        };
        let mut state = self.state.lock();
        state.refill.forget(id);
        state.cursors.insert(id, cursor);
        state.due.insert(id);
        drop(state);
        self.wake.notify_one();
    }

    /// The logs diverge: the follower must truncate its log and report its position again.
    pub fn diverged(
        &self,
        id: TopicIdPartition,
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        end_offset: Offset,
        deleted_batches: Bytes,
    ) {
        let divergence = v1::ReplicaDivergence {
            epoch: epoch.0,
            end_offset: end_offset.0,
        };
        let notice = v1::ReplicaData {
            divergence: Some(divergence),
            deleted_batches,
            ..item(id, leader_epoch)
        };
        self.notice(id, notice);
    }

    /// The leader refuses to serve the follower for this partition.
    pub fn refused(&self, id: TopicIdPartition, leader_epoch: LeaderEpoch, error: ErrorCode) {
        let error_code = i32::from(error.number());
        self.notice(
            id,
            v1::ReplicaData {
                error_code,
                ..item(id, leader_epoch)
            },
        );
    }

    fn notice(&self, id: TopicIdPartition, notice: v1::ReplicaData) {
        let mut state = self.state.lock();
        state.remove(id);
        state.notices.push(Part {
            data: notice,
            batches: Vec::new(),
        });
        drop(state);
        self.wake.notify_one();
    }

    /// The leader appended at `offset` to a partition that this follower may follow.
    pub fn data_added(&self, id: TopicIdPartition, offset: Offset) {
        let since = Instant::now();
        let mut state = self.state.lock();
        state.refill.appended(since);
        // One at a time is enough to know how long it takes.
        if state.timed.is_none() && state.cursors.contains_key(&id) {
            state.timed = Some(Timed { id, offset, since });
        }
        drop(state);
        self.positions_changed(id);
    }

    /// The leader's high watermark moved.
    pub fn high_watermark_advanced(&self, id: TopicIdPartition) {
        let mut state = self.state.lock();
        if state.cursors.contains_key(&id) {
            state.lingering.insert(id);
            if state.lingers_until.is_none() {
                self.wake.notify_one();
            }
        }
    }

    /// The leader's log start or log end moved.
    pub fn positions_changed(&self, id: TopicIdPartition) {
        let mut state = self.state.lock();
        if state.cursors.contains_key(&id) {
            state.due.insert(id);
            drop(state);
            self.wake.notify_one();
        }
    }

    /// The follower has synced its log up to `durable_end`.
    pub fn synced(&self, id: TopicIdPartition, durable_end: Offset, producers: &ProducerLatency) {
        let now = Instant::now();
        let mut state = self.state.lock();
        let is_synced = |timed: &mut Timed| timed.id == id && timed.offset < durable_end;
        if let Some(timed) = state.timed.take_if(is_synced) {
            self.measures.replication.observe(now - timed.since);
            producers.sample(now - timed.since, now);
        }
        let has_room = state.refill.synced(id, durable_end, now);
        drop(state);
        if has_room {
            self.wake.notify_one();
        }
    }

    /// The follower no longer follows this partition here.
    pub fn stop(&self, id: TopicIdPartition) {
        self.state.lock().remove(id);
    }

    /// The partitions that the follower follows here.
    pub fn partitions(&self) -> Vec<TopicIdPartition> {
        self.state.lock().cursors.keys().copied().collect()
    }

    /// The follower has received this many bytes of batches since the stream was opened.
    pub fn received(&self, total: u64) {
        let before = self.received_bytes.fetch_max(total, Ordering::AcqRel);
        // Only a window that may have been too small for a message has held something back.
        let in_flight = self
            .sent_bytes
            .load(Ordering::Acquire)
            .saturating_sub(before);
        if in_flight as usize + REPLICATION_MESSAGE_BYTES >= REPLICATION_WINDOW_BYTES {
            self.wake.notify_one();
        }
    }

    fn window(&self) -> usize {
        let sent = self.sent_bytes.load(Ordering::Acquire);
        let in_flight = sent.saturating_sub(self.received_bytes.load(Ordering::Acquire));
        REPLICATION_WINDOW_BYTES.saturating_sub(in_flight as usize)
    }

    /// The next message for the follower, in pieces. Waits until there is something to send.
    pub async fn next_message(&self, manager: &Arc<ReplicaManager>) -> Vec<Bytes> {
        loop {
            let (mut message, due, lingers_until) = {
                let mut state = self.state.lock();
                let notices = std::mem::take(&mut state.notices);
                (notices, state.take_due(), state.lingers_until)
            };
            let held_until = self.fill(manager, due, &mut message).await;
            if !message.is_empty() {
                return pieces(message);
            }
            match held_until.into_iter().chain(lingers_until).min() {
                // Refills continue after the pause.
                Some(at) => drop(timeout_at(at, self.wake.notified()).await),
                None => self.wake.notified().await,
            }
        }
    }

    /// Adds the partitions' data until the message or the window is full. Partitions with more to
    /// send stay due. Refills come last and at their own pace, because producers wait for the other
    /// partitions. Returns the end of the pause that held a refill back.
    async fn fill(
        &self,
        manager: &Arc<ReplicaManager>,
        due: BTreeSet<TopicIdPartition>,
        message: &mut Vec<Part>,
    ) -> Option<Instant> {
        let mut room = REPLICATION_MESSAGE_BYTES;
        let mut refills = Vec::new();
        for id in due {
            let Some(cursor) = self.state.lock().cursors.get(&id).copied() else {
                continue;
            };
            let Some(replica) = manager.get(id) else {
                continue;
            };
            if let Some(end) = replica.refills_up_to(self.follower, cursor.next) {
                let mut state = self.state.lock();
                // No producer waits for it.
                state.timed.take_if(|timed| timed.id == id);
                state.refill.grew(id, end);
                refills.push((replica, cursor));
                continue;
            }
            // The first batch is read whole even if it is larger; otherwise it could never be sent.
            let max_bytes = room.min(self.window());
            let sent = self.add(&replica, cursor, max_bytes, message).await;
            room = room.saturating_sub(sent.room);
        }
        // Room of their own, so that the others cannot keep a refill from ending.
        let mut room = REFILL_MESSAGE_BYTES;
        let (mut held_until, latency) = (None, &manager.producer_latency);
        for (replica, cursor) in refills {
            let id = replica.id;
            let began = Instant::now();
            let limited = manager.throttles.room(self.follower, began);
            let max_bytes = {
                let mut state = self.state.lock();
                state.refill.consider(latency.producers(began));
                if !state.refill.is_slowest() {
                    latency.note_fast_refill();
                }
                let max_bytes = room.min(state.refill.room(began));
                let max_bytes = max_bytes.min(limited.unwrap_or(0));
                if max_bytes == 0 {
                    state.due.insert(id);
                    held_until = state.refill.paused_until().max(limited.err());
                }
                max_bytes
            };
            if max_bytes == 0 {
                continue;
            }
            let sent = self.add(&replica, cursor, max_bytes, message).await;
            manager.throttles.sent(self.follower, sent.bytes);
            room = room.saturating_sub(sent.room);
            let now = Instant::now();
            let pause = replica.log().pause_after_read(now - began);
            let mut state = self.state.lock();
            // Not if the partition was stopped or restarted meanwhile.
            let is_current = |known: &&Cursor| Some(known.next) == sent.next;
            if let Some(next) = state.cursors.get(&id).filter(is_current).map(|it| it.next) {
                state.refill.sent(id, cursor.next, next, sent.bytes, now);
                state.refill.pause(pause, now);
            }
        }
        held_until
    }

    /// Adds the data of one partition to a message. The partition stays due while there may be
    /// more.
    async fn add(
        &self,
        replica: &Arc<Replica>,
        cursor: Cursor,
        max_bytes: usize,
        message: &mut Vec<Part>,
    ) -> Sent {
        let id = replica.id;
        let (batches, from, next, high_watermark, log_start, log_end) =
            match read(replica, cursor, max_bytes).await {
                Ok(FollowerRead::Data {
                    batches,
                    from,
                    next,
                    high_watermark,
                    log_start,
                    log_end,
                }) => (batches, from, next, high_watermark, log_start, log_end),
                // The follower learns of the new leader epoch and reports its position in it.
                Ok(FollowerRead::Stale | FollowerRead::OnDisk) => {
                    self.drop_cursor(id, &cursor);
                    return Sent::default();
                }
                // Without an answer the follower would wait for ever.
                Err(error) => {
                    if self.drop_cursor(id, &cursor) {
                        self.refused(id, cursor.epoch, error);
                    }
                    return Sent::default();
                }
            };
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        let has_more = next < log_end;
        // A read may pass offsets and return no batch, if compaction has removed their records.
        let is_news = bytes > 0
            || next != cursor.next
            || high_watermark != cursor.sent_high_watermark
            || log_start != cursor.sent_log_start;
        if !is_news || !self.advance(id, &cursor, next, high_watermark, log_start, has_more) {
            if has_more {
                self.state.lock().due.insert(id);
            }
            return Sent::default();
        }
        self.sent_bytes.fetch_add(bytes as u64, Ordering::AcqRel);
        self.measures.replicated_out.inc_by(bytes as u64);
        let deleted_batches = if log_start == cursor.sent_log_start {
            Bytes::new()
        } else {
            replica.log().deleted_batches()
        };
        let room = bytes + deleted_batches.len() + ITEM_OVERHEAD;
        let data = v1::ReplicaData {
            deleted_batches,
            high_watermark: high_watermark.0,
            log_start_offset: log_start.0,
            from_offset: Some(from.0),
            to_offset: Some(next.0),
            compacted_offset: replica.all_compacted_to().0,
            tombstones_removed_offset: replica.with_core(|core| core.tombstones_removed_to().0),
            ..item(id, cursor.epoch)
        };
        message.push(Part { data, batches });
        Sent {
            room,
            bytes,
            next: Some(next),
        }
    }

    /// Stops pushing from a cursor, unless it was replaced since it was read.
    fn drop_cursor(&self, id: TopicIdPartition, read: &Cursor) -> bool {
        let mut state = self.state.lock();
        let is_same = state.cursors.get(&id) == Some(read);
        if is_same {
            state.remove(id);
        }
        is_same
    }

    /// Advances a cursor, unless it was replaced since it was read.
    fn advance(
        &self,
        id: TopicIdPartition,
        read: &Cursor,
        next: Offset,
        high_watermark: Offset,
        log_start: Offset,
        has_more: bool,
    ) -> bool {
        let mut state = self.state.lock();
        let Some(cursor) = state.cursors.get_mut(&id) else {
            return false;
        };
        if cursor != read {
            return false;
        }
        cursor.next = next;
        cursor.sent_high_watermark = high_watermark;
        cursor.sent_log_start = log_start;
        if has_more {
            state.due.insert(id);
        }
        true
    }
}

/// The data that one partition added to a message.
#[derive(Default)]
struct Sent {
    /// The bytes that it takes in the message.
    room: usize,
    /// The bytes of its batches.
    bytes: usize,
    /// The end of what was sent; `None` if nothing was sent.
    next: Option<Offset>,
}

fn item(id: TopicIdPartition, leader_epoch: LeaderEpoch) -> v1::ReplicaData {
    v1::ReplicaData {
        topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
        partition: id.partition.0,
        leader_epoch: leader_epoch.0,
        ..Default::default()
    }
}

/// Reads from memory, or from disk on a thread that may block.
async fn read(
    replica: &Arc<Replica>,
    cursor: Cursor,
    max_bytes: usize,
) -> Result<FollowerRead, ErrorCode> {
    let read = replica.read_for_follower(cursor.epoch, cursor.next, max_bytes, false);
    let read = match read {
        Ok(FollowerRead::OnDisk) => {
            let replica = Arc::clone(replica);
            let read =
                move || replica.read_for_follower(cursor.epoch, cursor.next, max_bytes, true);
            read_blocking(read).await.map_err(|error| error.code)?
        }
        other => other,
    };
    read.map_err(|error| {
        tracing::warn!(partition = %replica.id, from = %cursor.next, %error, "cannot read for a follower");
        ErrorCode::StorageError
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::atomic::AtomicBool;
    use std::task::{Context, Wake, Waker};

    use ottla_model::PartitionIndex;

    use super::*;
    use crate::fixture::{LoneBroker, TOPIC};

    /// Notes whether a task would run again.
    struct Woken(AtomicBool);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.store(true, Ordering::Release);
        }
    }

    #[tokio::test]
    async fn a_link_without_anything_to_send_sleeps_also_after_the_pause_of_a_refill() {
        let lone = LoneBroker::with_replicas_only();
        let measures = Arc::clone(&lone.recovered.replicas.measures);
        let link = FollowerLink::new(NodeId(2), StreamNumber::next(), measures);
        let began = Instant::now() - Duration::from_secs(1);
        let pause = Duration::from_millis(1);
        link.state.lock().refill.pause(pause, began);
        let woken = Arc::new(Woken(AtomicBool::new(false)));
        let waker = Waker::from(Arc::clone(&woken));
        let next = pin!(link.next_message(&lone.recovered.manager));
        assert!(next.poll(&mut Context::from_waker(&waker)).is_pending());
        assert!(!woken.0.load(Ordering::Acquire), "it runs again and again");
    }

    #[tokio::test(start_paused = true)]
    async fn a_high_watermark_goes_with_the_next_records_or_alone_after_a_while() {
        let id = |partition| TopicIdPartition::new(TOPIC, PartitionIndex(partition));
        let mut state = State::default();
        state.lingering.insert(id(0));
        assert!(state.take_due().is_empty());
        state.due.insert(id(1));
        assert_eq!(state.take_due(), BTreeSet::from([id(0), id(1)]));
        state.lingering.insert(id(1));
        assert!(state.take_due().is_empty());
        tokio::time::advance(HIGH_WATERMARK_LINGER).await;
        assert_eq!(state.take_due(), BTreeSet::from([id(1)]));
        tokio::time::advance(HIGH_WATERMARK_LINGER).await;
        assert!(state.take_due().is_empty());
        assert_eq!(state.lingers_until, None, "an idle link has no timer");
    }

    #[tokio::test]
    async fn a_partition_stays_due_after_a_push_that_only_skips_offsets() {
        let lone = LoneBroker::with_replicas_only();
        lone.write(1).await;
        let replica = lone.replica();
        let trimmed = replica.trim(None, None, Duration::from_secs(20));
        assert_eq!(trimmed.await, Ok(Ok(Offset(1))));
        let measures = Arc::clone(&lone.recovered.replicas.measures);
        let link = FollowerLink::new(NodeId(2), StreamNumber::next(), measures);
        let epoch = replica.with_core(|core| core.leader_epoch());
        link.start(replica.id, epoch, Offset::ZERO);
        lone.write(1).await;
        for (max_bytes, next, stays_due) in [(0, 1, true), (1, 2, false)] {
            link.state.lock().due.clear();
            let cursor = link.state.lock().cursors[&replica.id];
            let sent = link.add(&replica, cursor, max_bytes, &mut Vec::new()).await;
            assert_eq!(sent.next, Some(Offset(next)));
            assert_eq!(link.state.lock().due.contains(&replica.id), stays_due);
        }
    }
}
