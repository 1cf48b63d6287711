//! A subscription's part in its consumer group: which partitions it reads, when it gives them up,
//! and how far it may be ahead of the acknowledgements. Those may go to any broker, so the member
//! learns of them from the coordinator, with each heartbeat.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::{Backoff, ErrorCode, Instant, Offset, PartitionIndex};
use serde::{Deserialize, Serialize};

use super::{Cursor, Cursors, Position, Start};

/// So many full responses may always be unacknowledged.
const RESPONSES_AHEAD: usize = 10;
/// As many records as were acknowledged within this time may be unacknowledged, too.
const WINDOW_TIME: Duration = Duration::from_secs(1);
const POLL: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));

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
    /// When the assignment changes or the window is full, and at least after the group's interval.
    OnChange,
}

#[derive(Debug)]
struct OwnedPartition {
    /// The member's epoch when it got the partition.
    epoch: i32,
    /// The next offset and the number of records of each unacknowledged response.
    unacknowledged: VecDeque<(Offset, usize)>,
    /// Present once the coordinator has asked for the partition.
    revoke_until: Option<Instant>,
}

#[derive(Debug)]
pub struct Membership {
    pub epoch: i32,
    start: Start,
    /// The topic's partitions when the subscription began. Later ones are read from their start.
    first_partitions: i32,
    response_records: usize,
    ack_timeout: Duration,
    owned: BTreeMap<PartitionIndex, OwnedPartition>,
    unacknowledged: usize,
    recently_acknowledged: VecDeque<(Instant, usize)>,
    /// Since when the subscriber has records, and has acknowledged none.
    waiting_since: Option<Instant>,
    poll: Backoff,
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
            response_records,
            ack_timeout,
            owned: BTreeMap::new(),
            unacknowledged: 0,
            recently_acknowledged: VecDeque::new(),
            waiting_since: None,
            poll: POLL,
        }
    }

    pub fn owned(&self) -> BTreeSet<PartitionIndex> {
        self.owned.keys().copied().collect()
    }

    /// The epoch for the acknowledgements of a partition.
    pub fn epoch_of(&self, partition: PartitionIndex) -> Option<i32> {
        self.owned.get(&partition).map(|it| it.epoch)
    }

    /// The window keeps a slow subscriber from holding up a rebalance with its buffered records.
    pub fn is_window_full(&self) -> bool {
        let recent: usize = self.recently_acknowledged.iter().map(|it| it.1).sum();
        self.unacknowledged >= RESPONSES_AHEAD * self.response_records + recent
    }

    pub fn on_delivered(&mut self, partition: PartitionIndex, next: Offset, records: usize) {
        if let Some(owned) = self.owned.get_mut(&partition) {
            owned.unacknowledged.push_back((next, records));
            self.unacknowledged += records;
        }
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
                "records were not acknowledged within {} ms, so the member has left its group; \
                 acknowledge each response, raise ack_timeout_ms, or lower max_response_records",
                self.ack_timeout.as_millis()
            );
            return Err(ApiError::new(ErrorCode::FencedMemberEpoch, message));
        }
        let has_released = self.owned.len() < before;
        for partition in &reply.assigned {
            let new = OwnedPartition {
                epoch: reply.epoch,
                unacknowledged: VecDeque::new(),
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
        Ok(if has_released {
            NextHeartbeat::After(Duration::ZERO)
        } else if cursors.len() < self.owned.len() || self.is_window_full() {
            NextHeartbeat::After(self.poll.on_failure())
        } else {
            self.poll.on_success();
            NextHeartbeat::OnChange
        })
    }

    fn take_acknowledgements(&mut self, now: Instant, reply: &HeartbeatReply) {
        let mut records = 0;
        for (partition, owned) in &mut self.owned {
            let done = owned
                .unacknowledged
                .partition_point(|it| Some(&it.0) <= reply.committed.get(partition));
            records += owned
                .unacknowledged
                .drain(..done)
                .map(|it| it.1)
                .sum::<usize>();
        }
        self.unacknowledged -= records;
        self.recently_acknowledged
            .retain(|it| it.0 + WINDOW_TIME > now);
        if records > 0 {
            self.recently_acknowledged.push_back((now, records));
            self.waiting_since = None;
        }
        if self.unacknowledged > 0 {
            self.waiting_since.get_or_insert(now);
        }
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
