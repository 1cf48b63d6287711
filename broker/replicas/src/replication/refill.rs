//! The pace at which a leader refills a follower that is far behind. A refill competes with
//! producers: for syncs on the same disks, and for the stream and the journal of the follower,
//! whose other partitions may be in sync. So only a little is sent ahead of what the follower has
//! synced, and while producers write, the refill pauses after each sync. It slows down while their
//! appends take longer than usual. A refill always ends: it speeds up if it does not send at least
//! twice as much as producers add.
//!
//! Whoever needs the network or the disks for something else limits all refills of a broker
//! together with a setting of the cluster, and has to leave them enough to end.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_model::{Offset, TopicIdPartition};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::producer_latency::{Producers, QUIET};

/// The most bytes that are sent ahead of what the follower has synced, at the slowest pace.
const UNSYNCED_BYTES: usize = 256 * 1024;
/// The longest pause: with [`UNSYNCED_BYTES`], the floor of the pace.
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// The fastest pace, as a multiple of the slowest; there are no pauses at it. It applies while no
/// producer writes.
const SPEED_MAX: usize = 16;
/// The pace while producers feel nothing of it. A pause is then as long as the sync before it.
const SPEED_NORMAL: usize = 4;
/// How often the pace is chosen anew.
const REVIEW_INTERVAL: Duration = Duration::from_millis(500);

/// How much of the limit may be used later than it was granted.
const LIMIT_CREDIT: Duration = Duration::from_millis(100);
/// The longest wait for the limit, so that a higher one holds soon.
const LIMIT_WAIT_MAX: Duration = Duration::from_millis(500);

/// What a broker may send for refills, over all its followers.
#[derive(Debug, Default)]
pub struct RefillLimit(Mutex<Account>);

#[derive(Debug, Default)]
struct Account {
    /// Bytes a second; `None` is no limit.
    rate: Option<u64>,
    /// The bytes that were sent and are not covered yet. Below zero, they may still be sent.
    owed: f64,
    settled_at: Option<Instant>,
}

impl RefillLimit {
    /// Sets the limit, in bytes a second.
    pub fn set(&self, rate: Option<u64>) {
        let mut account = self.0.lock();
        if account.rate != rate {
            *account = Account {
                rate,
                ..Account::default()
            };
        }
    }

    /// How many bytes may be sent now, or when to ask again.
    pub fn room(&self, now: Instant) -> Result<usize, Instant> {
        let mut account = self.0.lock();
        let Some(rate) = account.rate else {
            return Ok(usize::MAX);
        };
        let rate = rate as f64;
        let settled_at = account.settled_at.replace(now).unwrap_or(now);
        let earned = now.saturating_duration_since(settled_at).as_secs_f64() * rate;
        let credit = LIMIT_CREDIT.as_secs_f64() * rate;
        account.owed = (account.owed - earned).max(-credit);
        if account.owed > 0.0 {
            let wait = LIMIT_WAIT_MAX.as_secs_f64().min(account.owed / rate);
            // At least a millisecond, which is as exact as timers are.
            return Err(now + Duration::from_secs_f64(wait).max(Duration::from_millis(1)));
        }
        // A whole batch is sent in any case, and covered afterwards.
        Ok((credit as usize).max(1))
    }

    pub fn sent(&self, bytes: usize) {
        self.0.lock().owed += bytes as f64;
    }
}

/// A part of a refill that the follower has not synced yet.
#[derive(Debug)]
struct Piece {
    end: Offset,
    bytes: usize,
    sent_at: Instant,
}

/// One partition that is refilled.
#[derive(Debug, Default)]
struct Refilled {
    unsynced: VecDeque<Piece>,
    /// The high watermark at the last look.
    high_watermark: Option<Offset>,
}

/// The refills on one follower's stream.
#[derive(Debug)]
pub(super) struct RefillPace {
    partitions: BTreeMap<TopicIdPartition, Refilled>,
    unsynced_bytes: usize,
    /// Nothing is sent before this time.
    next_at: Option<Instant>,
    last_append: Option<Instant>,
    /// Those of the whole broker, at the last look.
    producers: Producers,
    /// The current pace, as a multiple of the slowest.
    speed: usize,
    reviewed_at: Option<Instant>,
    /// The records that were sent since the last review, and those that producers added.
    sent: i64,
    grown: i64,
}

impl Default for RefillPace {
    fn default() -> RefillPace {
        RefillPace {
            partitions: BTreeMap::new(),
            unsynced_bytes: 0,
            next_at: None,
            last_append: None,
            producers: Producers::Quiet,
            speed: 1,
            reviewed_at: None,
            sent: 0,
            grown: 0,
        }
    }
}

impl RefillPace {
    /// How many bytes may be sent now.
    pub fn room(&mut self, now: Instant) -> usize {
        if self.next_at.is_some_and(|next_at| now < next_at) {
            return 0;
        }
        self.next_at = None;
        let speed = match self.is_quiet(now) {
            true => SPEED_MAX,
            false => self.speed,
        };
        (UNSYNCED_BYTES * speed).saturating_sub(self.unsynced_bytes)
    }

    /// Whether no producer has written for a while, so that a refill delays nobody.
    fn is_quiet(&self, now: Instant) -> bool {
        let is_past = |at| now.saturating_duration_since(at) > QUIET;
        self.producers == Producers::Quiet && self.last_append.is_none_or(is_past)
    }

    /// The end of the pause that [`RefillPace::room`] found.
    pub fn paused_until(&self) -> Option<Instant> {
        self.next_at
    }

    /// A producer wrote to a partition that the follower follows.
    pub fn appended(&mut self, now: Instant) {
        self.last_append = Some(now);
    }

    /// Notes how the broker's producers fare.
    pub fn consider(&mut self, producers: Producers) {
        self.producers = producers;
    }

    pub fn is_slowest(&self) -> bool {
        self.speed == 1
    }

    /// A partition that is refilled has this high watermark now.
    pub fn grew(&mut self, id: TopicIdPartition, high_watermark: Offset) {
        let refilled = self.partitions.entry(id).or_default();
        let before = refilled.high_watermark.replace(high_watermark);
        self.grown += high_watermark - before.unwrap_or(high_watermark);
    }

    /// A piece was sent with the records from `from` up to `end`.
    pub fn sent(
        &mut self,
        id: TopicIdPartition,
        from: Offset,
        end: Offset,
        bytes: usize,
        now: Instant,
    ) {
        self.sent += end - from;
        if bytes > 0 {
            let refilled = self.partitions.entry(id).or_default();
            let sent_at = now;
            refilled.unsynced.push_back(Piece {
                end,
                bytes,
                sent_at,
            });
            self.unsynced_bytes += bytes;
        }
        self.review(now);
    }

    /// The follower has synced its log up to `durable_end`. True if there is more room by that.
    pub fn synced(&mut self, id: TopicIdPartition, durable_end: Offset, now: Instant) -> bool {
        let Some(refilled) = self.partitions.get_mut(&id) else {
            return false;
        };
        let mut took = None;
        while let Some(piece) = refilled
            .unsynced
            .pop_front_if(|piece| piece.end <= durable_end)
        {
            self.unsynced_bytes -= piece.bytes;
            took = Some(now.saturating_duration_since(piece.sent_at));
        }
        let Some(took) = took else { return false };
        if !self.is_quiet(now) {
            self.pause(took, now);
        }
        true
    }

    /// Sends nothing for so long at the normal pace; longer at a slower one.
    pub fn pause(&mut self, pause: Duration, now: Instant) {
        if self.speed < SPEED_MAX && !pause.is_zero() {
            let scale = (SPEED_NORMAL as f64 / self.speed as f64).powi(2);
            let pause = pause.mul_f64(scale).min(PAUSE_MAX.mul_f64(scale.min(1.0)));
            self.next_at = self.next_at.max(Some(now + pause));
        }
    }

    /// The partition is not refilled any more, or from another offset.
    pub fn forget(&mut self, id: TopicIdPartition) {
        if let Some(refilled) = self.partitions.remove(&id) {
            let bytes: usize = refilled.unsynced.iter().map(|piece| piece.bytes).sum();
            self.unsynced_bytes -= bytes;
        }
    }

    /// Speeds up if the follower gets less than twice what producers add. Otherwise slows down if
    /// they are delayed, and else returns to the normal pace.
    fn review(&mut self, now: Instant) {
        let reviewed_at = *self.reviewed_at.get_or_insert(now);
        if now.saturating_duration_since(reviewed_at) < REVIEW_INTERVAL {
            return;
        }
        let delays = self.producers == Producers::Delayed;
        self.speed = match () {
            () if self.sent < 2 * self.grown => (self.speed * 2).min(SPEED_MAX),
            () if delays || self.speed > SPEED_NORMAL => (self.speed / 2).max(1),
            () => (self.speed + 1).min(SPEED_NORMAL),
        };
        self.reviewed_at = Some(now);
        (self.sent, self.grown) = (0, 0);
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{PartitionIndex, TopicId};

    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn id(partition: i32) -> TopicIdPartition {
        TopicIdPartition::new(TopicId::from_bytes([5; 16]), PartitionIndex(partition))
    }

    /// Sends a piece of a thousand bytes with ten records from `from` on.
    fn send(pace: &mut RefillPace, partition: i32, from: i64, high_watermark: i64, now: Instant) {
        let (id, from) = (id(partition), Offset(from));
        pace.grew(id, Offset(high_watermark));
        pace.sent(id, from, from + 10, 1_000, now);
    }

    #[test]
    fn what_is_sent_takes_room_until_the_follower_has_synced_it() {
        let (mut pace, now) = (RefillPace::default(), Instant::now());
        assert_eq!(pace.room(now), UNSYNCED_BYTES * SPEED_MAX, "nobody writes");
        pace.appended(now);
        send(&mut pace, 0, 0, 100, now);
        send(&mut pace, 1, 0, 100, now);
        assert_eq!(pace.room(now), UNSYNCED_BYTES - 2_000);
        assert!(!pace.synced(id(0), Offset(9), now), "not all of it");
        assert!(pace.synced(id(0), Offset(10), now));
        assert_eq!(pace.room(now), UNSYNCED_BYTES - 1_000);
        pace.forget(id(1));
        assert_eq!(pace.room(now), UNSYNCED_BYTES);
    }

    #[test]
    fn a_refill_pauses_for_as_long_as_a_sync_took_only_while_producers_write() {
        let (mut pace, mut now) = (RefillPace::default(), Instant::now());
        pace.speed = SPEED_NORMAL;
        send(&mut pace, 0, 0, 100, now);
        now += MS * 7;
        pace.synced(id(0), Offset(10), now);
        assert!(pace.room(now) > 0, "nobody writes");
        pace.appended(now);
        send(&mut pace, 0, 10, 100, now);
        now += MS * 7;
        pace.synced(id(0), Offset(20), now);
        assert_eq!(pace.room(now + MS * 6), 0);
        assert_eq!(pace.paused_until(), Some(now + MS * 7));
        assert!(pace.room(now + MS * 7) > 0);
        // However slow the disk is, the pause has an end.
        pace.appended(now + MS * 9_999);
        send(&mut pace, 0, 20, 100, now);
        now += MS * 10_000;
        pace.synced(id(0), Offset(30), now);
        assert_eq!(pace.paused_until(), Some(now + PAUSE_MAX));
    }

    #[test]
    fn all_refills_of_a_broker_together_keep_to_the_limit() {
        let (limit, began) = (RefillLimit::default(), Instant::now());
        assert_eq!(limit.room(began), Ok(usize::MAX));
        limit.set(Some(1_000_000));
        let (mut now, mut sent) = (began, 0);
        while now < began + MS * 10_000 {
            match limit.room(now) {
                // Batches are larger than the room for them.
                Ok(room) => {
                    limit.sent(room + 50_000);
                    sent += room + 50_000;
                }
                Err(next) => {
                    assert!(next > now);
                    now = next;
                }
            }
        }
        assert!((9_900_000..=10_300_000).contains(&sent), "{sent}");
        // What is owed under a low limit does not hold up a higher one.
        limit.set(Some(1));
        assert!(limit.room(now).is_ok());
        limit.sent(1_000_000);
        assert_eq!(limit.room(now), Err(now + LIMIT_WAIT_MAX));
        limit.set(Some(2_000_000));
        assert!(limit.room(now).is_ok());
    }

    #[test]
    fn a_refill_that_does_not_gain_on_the_producers_speeds_up_and_later_slows_down_again() {
        let (mut pace, mut now) = (RefillPace::default(), Instant::now());
        for round in 0..100 {
            // Ten records are sent for ten new ones.
            send(&mut pace, 0, 10 * round, 1_000 + 10 * round, now);
            pace.appended(now);
            pace.synced(id(0), Offset(10 * round + 10), now);
            now += MS * 100;
        }
        assert_eq!(pace.room(now), UNSYNCED_BYTES * SPEED_MAX);
        assert_eq!(pace.speed, SPEED_MAX);
        for round in 100..200 {
            send(&mut pace, 0, 10 * round, 2_000, now);
            now += MS * 100;
        }
        assert_eq!(pace.speed, SPEED_NORMAL);
    }

    #[test]
    fn a_refill_slows_down_while_producers_are_delayed_also_those_of_other_followers() {
        let (mut pace, mut now) = (RefillPace::default(), Instant::now());
        // The room, and the pause after a sync of 2 ms.
        let mut settled = |producers| {
            pace.consider(producers);
            for _ in 0..10 {
                now += REVIEW_INTERVAL;
                pace.room(now);
                send(&mut pace, 0, 0, 100, now);
                pace.synced(id(0), Offset(10), now + MS * 2);
            }
            let pause = pace.paused_until().map(|it| it - (now + MS * 2));
            (pace.room(now + PAUSE_MAX * 2) / UNSYNCED_BYTES, pause)
        };
        assert_eq!(settled(Producers::Writing), (SPEED_NORMAL, Some(MS * 2)));
        assert_eq!(settled(Producers::Delayed), (1, Some(MS * 32)));
        assert_eq!(settled(Producers::Quiet), (SPEED_MAX, None));
    }
}
