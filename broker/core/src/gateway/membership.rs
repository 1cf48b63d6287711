//! A subscription's part in its consumer group: which partitions it reads, when it gives them up,
//! and how far it may be ahead of the acknowledgements. Those may go to any broker, so the member
//! learns of them from the coordinator, with each heartbeat.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::{Backoff, ErrorCode, Instant, Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

use super::window::{Wait, Window};
use super::{Cursor, Cursors, Position, Start};

/// The longest pause between two heartbeats while responses are unacknowledged.
pub const ACK_POLL_MAX: Duration = Duration::from_millis(100);
const POLL: Backoff = Backoff::new(Duration::from_millis(2), ACK_POLL_MAX);
/// The pause between two commits of offsets that had no records.
const PROGRESS_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HeartbeatReply {
    pub epoch: i32,
    pub assigned: BTreeSet<PartitionIndex>,
    /// Of the partitions that the member has, or is to have.
    pub committed: BTreeMap<PartitionIndex, Offset>,
    /// The partitions whose offsets an open transaction may change.
    pub unstable: BTreeSet<PartitionIndex>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NextHeartbeat {
    After(Duration),
    /// After [`ACK_POLL_MAX`], or when a response has to wait long.
    Soon,
    /// When the assignment changes, soon after a delivery, and at least after the group's interval.
    OnChange,
}

#[derive(Debug)]
struct OwnedPartition {
    /// The member's epoch when it got the partition.
    epoch: i32,
    /// The next offset and the number of records of each unacknowledged response.
    unacknowledged: VecDeque<(Offset, u32)>,
    committed: Option<Offset>,
    /// The position, if only offsets without records lie between the last response and it.
    passed: Option<Offset>,
    /// Present once the coordinator has asked for the partition.
    revoke_until: Option<Instant>,
}

#[derive(Debug)]
pub struct Membership {
    pub epoch: i32,
    start: Start,
    /// The topic's partitions when the subscription began. Later ones are read from their start.
    first_partitions: i32,
    ack_timeout: Duration,
    owned: BTreeMap<PartitionIndex, OwnedPartition>,
    window: Window,
    /// Since when the subscriber has records, and has acknowledged none.
    waiting_since: Option<Instant>,
    poll: Backoff,
    next_progress: Instant,
}

impl Membership {
    pub fn new(
        start: Start,
        partitions: i32,
        response_records: usize,
        ack_timeout: Duration,
    ) -> Membership {
        Membership {
            epoch: 0,
            start,
            first_partitions: partitions,
            ack_timeout,
            owned: BTreeMap::new(),
            window: Window::new(response_records as u32, ack_timeout),
            waiting_since: None,
            poll: POLL,
            next_progress: Instant::ZERO,
        }
    }

    pub fn owned(&self) -> BTreeSet<PartitionIndex> {
        self.owned.keys().copied().collect()
    }

    /// The epoch for the acknowledgements of a partition.
    pub fn epoch_of(&self, partition: PartitionIndex) -> Option<i32> {
        self.owned.get(&partition).map(|it| it.epoch)
    }

    pub fn wait(&self, now: Instant) -> Wait {
        self.window.wait(now)
    }

    pub fn on_delivered(
        &mut self,
        now: Instant,
        partition: PartitionIndex,
        next: Offset,
        records: usize,
    ) {
        if let Some(owned) = self.owned.get_mut(&partition) {
            owned.unacknowledged.push_back((next, records as u32));
            owned.passed = None;
            self.window.on_delivered(now, records as u32);
        }
    }

    /// The cursor has moved over markers, or over records that were aborted or deleted.
    pub fn on_passed(&mut self, partition: PartitionIndex, next: Offset) {
        if let Some(owned) = self.owned.get_mut(&partition) {
            owned.passed = Some(next);
        }
    }

    /// The offsets that the broker commits itself, because no ack token has them.
    pub fn progress_to_commit(&mut self, now: Instant) -> Vec<(PartitionIndex, Offset)> {
        let is_due = |owned: &OwnedPartition| {
            owned.unacknowledged.is_empty() && owned.passed > owned.committed
        };
        let due = (self.owned.iter()).filter(|(_, it)| now >= self.next_progress && is_due(it));
        let due = Vec::from_iter(due.filter_map(|(partition, it)| Some((*partition, it.passed?))));
        if !due.is_empty() {
            self.next_progress = now + PROGRESS_PAUSE;
        }
        due
    }

    /// # Errors
    /// If the subscriber has stopped acknowledging. The member must leave.
    pub fn on_heartbeat(
        &mut self,
        now: Instant,
        reply: &HeartbeatReply,
        cursors: &mut Cursors,
    ) -> Result<NextHeartbeat, ApiError> {
        self.epoch = reply.epoch;
        self.take_acknowledgements(now, reply);
        let mut deadlines = Vec::from_iter(self.waiting_since.map(|it| it + self.ack_timeout));
        let before = self.owned.len();
        self.owned.retain(|partition, owned| {
            if reply.assigned.contains(partition) && owned.revoke_until.is_none() {
                return true;
            }
            cursors.remove(partition);
            let is_kept = !owned.unacknowledged.is_empty();
            deadlines
                .extend(is_kept.then(|| *owned.revoke_until.get_or_insert(now + self.ack_timeout)));
            is_kept
        });
        if deadlines.iter().any(|it| *it <= now) {
            let message = format!(
                "records were not acknowledged within {} ms; acknowledge each response, raise \
                 ack_timeout_ms, or lower max_response_records",
                self.ack_timeout.as_millis()
            );
            return Err(ApiError::new(ErrorCode::FencedMemberEpoch, message));
        }
        let has_released = self.owned.len() < before;
        for partition in &reply.assigned {
            let new = OwnedPartition {
                epoch: reply.epoch,
                unacknowledged: VecDeque::new(),
                committed: reply.committed.get(partition).copied(),
                passed: None,
                revoke_until: None,
            };
            let is_revoked = self
                .owned
                .entry(*partition)
                .or_insert(new)
                .revoke_until
                .is_some();
            if !is_revoked && !reply.unstable.contains(partition) {
                cursors
                    .entry(*partition)
                    .or_insert_with(|| self.first_cursor(*partition, reply));
            }
        }
        Ok(match has_released {
            true => NextHeartbeat::After(Duration::ZERO),
            false => self.next_heartbeat(now, cursors),
        })
    }

    fn next_heartbeat(&mut self, now: Instant, cursors: &Cursors) -> NextHeartbeat {
        if cursors.len() < self.owned.len() || self.window.wait(now).is_long() {
            NextHeartbeat::After(self.poll.on_failure())
        } else if self.window.is_empty() {
            self.poll.on_success();
            NextHeartbeat::OnChange
        } else {
            NextHeartbeat::Soon
        }
    }

    fn take_acknowledgements(&mut self, now: Instant, reply: &HeartbeatReply) {
        let mut responses = Vec::new();
        for (partition, owned) in &mut self.owned {
            let committed = reply.committed.get(partition).copied();
            // A part of a response counts, too.
            if committed > owned.committed && !owned.unacknowledged.is_empty() {
                self.waiting_since = None;
            }
            owned.committed = committed;
            let done = (owned.unacknowledged).partition_point(|it| Some(it.0) <= committed);
            responses.extend(owned.unacknowledged.drain(..done).map(|it| it.1));
        }
        self.window.on_acknowledged(now, &responses);
        self.waiting_since = (!self.window.is_empty()).then(|| self.waiting_since.unwrap_or(now));
    }

    fn first_cursor(&self, partition: PartitionIndex, reply: &HeartbeatReply) -> Cursor {
        let mut cursor = Cursor::new(match reply.committed.get(&partition) {
            Some(committed) => Position::At(*committed),
            None if partition.0 >= self.first_partitions => Position::Unresolved(Start::Earliest),
            None => Position::Unresolved(self.start),
        });
        cursor.saves_start = self.start != Start::Earliest;
        cursor
    }
}
