//! What a leader knows of one follower, in the current leader epoch. Decides whether it is caught
//! up: Kafka's `lastCaughtUpTime` rule, with acknowledgements in place of fetches.

use std::time::Duration;

use ottla_model::{BrokerEpoch, Instant, Offset};

/// The high watermark waits for a follower outside the ISR for this part of the time that the
/// follower has been catching up, at most: a short refill costs producers little, and a follower
/// that keeps pace with producers but stays behind them still joins in the end.
const JOIN_WAIT_PART: u32 = 16;
/// It waits for so long at least, which is enough for a follower that is hardly behind.
const JOIN_WAIT_MIN: Duration = Duration::from_millis(100);

/// A follower's progress. Made anew in each leader epoch, so that nothing reported in an earlier
/// one counts.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct ReplicaProgress {
    /// The registration under which the follower stated itself.
    broker_epoch: Option<BrokerEpoch>,
    /// How far its log is durable; known once its log was found to match.
    durable_end: Option<Offset>,
    /// Where its log starts, durably; known from its first statement on.
    log_start: Option<Offset>,
    /// How far it has compacted its log; known from its first acknowledgement on.
    pub(super) compacted_to: Option<Offset>,
    /// The last time at which it surely held everything the leader held.
    last_caught_up: Option<Instant>,
    /// An earlier end of the leader's log, and when it was the end. A follower that gets there was
    /// caught up then.
    mark: Option<(Offset, Instant)>,
    /// When the follower stated itself with a log that matches: it has been catching up since then.
    matched_at: Option<Instant>,
    /// Until when the high watermark waits for the follower if it is outside the ISR. Only what it
    /// reached since `matched_at` counts: an earlier run of it may have held more than this one
    /// does.
    joins_until: Option<Instant>,
    /// Its durable end when it left the ISR.
    left_at: Option<Offset>,
    connected: bool,
}

impl ReplicaProgress {
    /// A member of the ISR at the start of a leadership: caught up until now, as far as lagging
    /// goes. Where it stands is not known.
    pub(super) fn presumed_caught_up(now: Instant) -> ReplicaProgress {
        ReplicaProgress {
            last_caught_up: Some(now),
            ..ReplicaProgress::default()
        }
    }

    /// The follower joined the ISR, for which the high watermark suffices. It has the full lag time
    /// to reach the log's end, or it would leave again at once.
    pub(super) fn joined(&mut self, now: Instant) {
        self.last_caught_up = Some(now);
    }

    /// The follower left the ISR, and catches up from now on. Its time in the ISR must not make
    /// the high watermark wait longer for it.
    pub(super) fn left(&mut self, now: Instant) {
        self.matched_at = self.matched_at.map(|_| now);
        self.left_at = self.durable_end;
        self.joins_until = None;
    }

    /// Whether the follower is behind, and has synced nothing since it left the ISR. Its disk may
    /// hang while the high watermark, which stands still without it, is at its end.
    pub(super) fn is_stalled(&self, leader_end: Offset) -> bool {
        (self.left_at).is_some_and(|end| self.durable_end == Some(end) && end < leader_end)
    }

    pub(super) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    pub(super) fn durable_end(&self) -> Option<Offset> {
        self.durable_end
    }

    pub(super) fn log_start(&self) -> Option<Offset> {
        self.log_start
    }

    /// The follower's log starts here, durably. It never moves back in a log that matches.
    pub(super) fn starts_at(&mut self, log_start: Offset) {
        self.log_start = Some(log_start);
    }

    pub(super) fn last_caught_up(&self) -> Option<Instant> {
        self.last_caught_up
    }

    pub(super) fn is_connected(&self) -> bool {
        self.connected
    }

    /// The follower stated itself, and its log does not match yet.
    pub(super) fn parted(&mut self, broker_epoch: BrokerEpoch) {
        self.broker_epoch = Some(broker_epoch);
        self.durable_end = None;
        self.compacted_to = None;
        self.mark = None;
        self.matched_at = None;
        self.joins_until = None;
        self.connected = true;
    }

    /// The follower stated itself, and its log is a part of the leader's.
    pub(super) fn matched(
        &mut self,
        now: Instant,
        broker_epoch: BrokerEpoch,
        durable_end: Offset,
        leader_end: Offset,
    ) {
        self.broker_epoch = Some(broker_epoch);
        self.durable_end = Some(durable_end);
        self.mark = None;
        self.compacted_to = None;
        self.matched_at = Some(now);
        self.joins_until = None;
        self.connected = true;
        self.note_reached(now, durable_end, leader_end);
    }

    /// The follower's log is durable up to here.
    pub(super) fn acked(&mut self, now: Instant, durable_end: Offset, leader_end: Offset) {
        let durable_end = self.durable_end.map_or(durable_end, |d| d.max(durable_end));
        self.durable_end = Some(durable_end);
        self.connected = true;
        self.note_reached(now, durable_end, leader_end);
    }

    fn note_reached(&mut self, now: Instant, durable_end: Offset, leader_end: Offset) {
        if durable_end >= leader_end {
            self.caught_up_at(now, now);
            self.mark = None;
            return;
        }
        match self.mark {
            Some((end, at)) if durable_end < end => {
                debug_assert!(at <= now, "a mark set at {at:?} is ahead of {now:?}");
            }
            reached => {
                if let Some((_, at)) = reached {
                    self.caught_up_at(at, now);
                }
                self.mark = Some((leader_end, now));
            }
        }
    }

    /// The follower held at `at` everything that the leader held then, as is known at `now`.
    fn caught_up_at(&mut self, at: Instant, now: Instant) {
        self.last_caught_up = self.last_caught_up.max(Some(at));
        if let Some(since) = self.matched_at {
            let wait = (now.since(since) / JOIN_WAIT_PART).max(JOIN_WAIT_MIN);
            self.joins_until = self.joins_until.max(Some(at + wait));
        }
    }

    /// The leader is about to append behind `leader_end`: whoever held all of it was caught up
    /// until now.
    pub(super) fn before_append(&mut self, now: Instant, leader_end: Offset) {
        if self.durable_end == Some(leader_end) {
            self.caught_up_at(now, now);
        }
    }

    /// The follower's stream closed. What it acknowledged stays true.
    pub(super) fn gone(&mut self) {
        self.connected = false;
    }

    /// Whether the follower holds everything, or did less than `lag_max` ago.
    pub(super) fn is_caught_up(&self, now: Instant, leader_end: Offset, lag_max: Duration) -> bool {
        self.durable_end == Some(leader_end)
            || self
                .last_caught_up
                .is_some_and(|at| now.since(at) < lag_max)
    }

    /// Whether a follower outside the ISR is so close to the leader's end that the high watermark
    /// waits for it.
    pub(super) fn is_joining(&self, now: Instant, leader_end: Offset) -> bool {
        self.durable_end == Some(leader_end) || self.joins_until.is_some_and(|until| now < until)
    }

    /// When the high watermark stops waiting for a follower outside the ISR, if nothing happens.
    pub(super) fn joins_until(&self, leader_end: Offset) -> Option<Instant> {
        self.joins_until
            .filter(|_| self.durable_end != Some(leader_end))
    }

    /// When the follower stops being caught up, if nothing happens.
    pub(super) fn lags_at(&self, leader_end: Offset, lag_max: Duration) -> Option<Instant> {
        if self.durable_end == Some(leader_end) {
            return None;
        }
        self.last_caught_up.map(|at| at + lag_max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG_MAX: Duration = Duration::from_secs(10);

    fn at(seconds: u64) -> Instant {
        Instant(seconds * 1_000_000_000)
    }

    fn matched_at(durable: i64, end: i64, seconds: u64) -> ReplicaProgress {
        let mut progress = ReplicaProgress::default();
        progress.matched(at(seconds), BrokerEpoch(7), Offset(durable), Offset(end));
        progress
    }

    #[test]
    fn a_follower_level_with_an_idle_leader_is_caught_up_for_ever() {
        let progress = matched_at(5, 5, 0);
        assert!(progress.is_caught_up(at(1_000), Offset(5), LAG_MAX));
        assert_eq!(progress.lags_at(Offset(5), LAG_MAX), None);
    }

    #[test]
    fn the_first_append_after_a_long_idle_time_leaves_a_follower_its_full_time() {
        let mut progress = matched_at(5, 5, 0);
        progress.before_append(at(1_000), Offset(5));
        assert!(progress.is_caught_up(at(1_009), Offset(6), LAG_MAX));
        assert_eq!(progress.lags_at(Offset(6), LAG_MAX), Some(at(1_010)));
        assert!(!progress.is_caught_up(at(1_010), Offset(6), LAG_MAX));
    }

    #[test]
    fn a_follower_always_one_batch_behind_a_busy_leader_stays_caught_up() {
        let mut progress = matched_at(0, 10, 0);
        for second in 1..60 {
            let end = 10 * (second as i64 + 1);
            progress.acked(at(second), Offset(end - 10), Offset(end));
            assert!(progress.is_caught_up(at(second), Offset(end), LAG_MAX));
        }
    }

    #[test]
    fn many_small_acknowledgements_do_not_move_the_mark_out_of_reach() {
        let mut progress = matched_at(0, 100, 0);
        for durable in 1..=100 {
            progress.acked(at(1), Offset(durable), Offset(100 + durable));
        }
        assert_eq!(progress.last_caught_up(), Some(at(0)));
    }

    #[test]
    fn what_a_follower_held_before_it_stated_itself_anew_does_not_make_it_joining() {
        let mut progress = matched_at(100, 100, 0);
        assert!(progress.is_joining(at(1), Offset(100)));
        progress.matched(at(1), BrokerEpoch(8), Offset(0), Offset(100));
        assert!(!progress.is_joining(at(1), Offset(100)));
        assert!(progress.is_caught_up(at(1), Offset(100), LAG_MAX));
    }

    #[test]
    fn the_high_watermark_waits_for_a_sixteenth_of_the_time_that_a_follower_has_caught_up() {
        let mut progress = matched_at(0, 100, 0);
        // It got to the end as it was 8 s ago, and so is far behind.
        progress.acked(at(8), Offset(100), Offset(200));
        assert!(!progress.is_joining(at(8), Offset(200)));
        // It keeps pace with the producers, always 8 s behind them.
        for round in 2..=20_u64 {
            let end = 100 * round as i64;
            progress.acked(at(8 * round), Offset(end), Offset(end + 100));
            let joins = progress.is_joining(at(8 * round), Offset(end + 100));
            assert_eq!(joins, round > 16, "round {round}");
        }
    }

    #[test]
    fn a_follower_that_falls_behind_further_and_further_lags() {
        let mut progress = ReplicaProgress::presumed_caught_up(at(0));
        progress.matched(at(0), BrokerEpoch(7), Offset(0), Offset(1_000));
        for second in 1..=10 {
            let end = Offset(1_000 * (second as i64 + 1));
            progress.acked(at(second), Offset(second as i64), end);
        }
        assert!(!progress.is_caught_up(at(10), Offset(11_000), LAG_MAX));
    }
}
