//! The latency of a disk, from probes and from the writes of its log. A probe syncs one
//! block, so that busy and idle nodes can be compared.

use std::collections::VecDeque;
use std::time::Duration;

use super::Latency;
use crate::Instant;

/// The pause between two probes.
const PROBE_PAUSE: Duration = Duration::from_millis(500);
/// The probes that ended within this time count.
const WINDOW: Duration = Duration::from_millis(2_500);
/// A write of the log that waits so long counts, even if the probes are fast.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// The most time that counts between two calls. After more, the process was paused, and the disk is
/// not at fault.
const STEP_MAX: Duration = Duration::from_millis(500);

/// The journal commits that ended within this time count.
const COMMIT_WINDOW: Duration = Duration::from_secs(5);
/// A larger commit counts as several, so that a busy disk does not look slow.
const COMMIT_BYTES: u64 = 1 << 20;

/// The sum over all commits of a journal.
#[derive(Debug, Clone, Copy, Default)]
pub struct CommitTotals {
    count: u64,
    time: Duration,
}

impl CommitTotals {
    pub fn add(&mut self, took: Duration, bytes: u64) {
        self.count += bytes.div_ceil(COMMIT_BYTES).max(1);
        self.time += took;
    }
}

/// The commits that ended between two ticks.
#[derive(Debug)]
struct CommitSample {
    at: Duration,
    time: Duration,
    mean: Duration,
}

/// Needs a call of [`DiskLatency::on_tick`] several times a second.
#[derive(Debug, Default)]
pub struct DiskLatency {
    last_step: Option<Instant>,
    /// How long the process has run. The other times are on this scale.
    uptime: Duration,
    probe_began: Option<Duration>,
    /// When each probe ended, and how long it took.
    probes: VecDeque<(Duration, Duration)>,
    /// The oldest write of the log, and when it was first seen.
    write: Option<(u64, Duration)>,
    last_totals: Option<CommitTotals>,
    commits: VecDeque<CommitSample>,
}

impl DiskLatency {
    /// `oldest_write` identifies the write that the log waits for. Returns whether a probe begins.
    pub fn on_tick(&mut self, now: Instant, oldest_write: Option<u64>) -> bool {
        self.advance(now);
        if self.write.map(|(id, _)| id) != oldest_write {
            self.write = oldest_write.map(|id| (id, self.uptime));
        }
        let is_due = |(ended, _): &(Duration, Duration)| *ended + PROBE_PAUSE <= self.uptime;
        let begins = self.probe_began.is_none() && self.probes.back().is_none_or(is_due);
        if begins {
            self.probe_began = Some(self.uptime);
        }
        begins
    }

    /// Follows each tick, for a disk with a journal.
    pub fn on_commit_totals(&mut self, totals: CommitTotals) {
        let last = self.last_totals.replace(totals).unwrap_or(totals);
        let count = u32::try_from(totals.count.saturating_sub(last.count)).unwrap_or(u32::MAX);
        let (at, time) = (self.uptime, totals.time.saturating_sub(last.time));
        if let Some(mean) = time.checked_div(count) {
            self.commits.push_back(CommitSample { at, time, mean });
        }
    }

    pub fn on_probe_ended(&mut self, now: Instant) {
        self.advance(now);
        if let Some(began) = self.probe_began.take() {
            self.probes.push_back((self.uptime, self.uptime - began));
        }
    }

    pub fn latency(&self) -> Latency {
        let age = |since: Option<Duration>| self.uptime - since.unwrap_or(self.uptime);
        let (probe, write) = (age(self.probe_began), age(self.write.map(|it| it.1)));
        let took = || self.probes.iter().map(|(_, took)| *took);
        let sustained = match () {
            () if self.uptime < WINDOW => Duration::ZERO,
            () if write >= WRITE_TIMEOUT => write,
            () => took().min().unwrap_or(probe).max(self.sustained_commit()),
        };
        let commits = self.commits.iter().map(|it| it.mean);
        let peak = took().chain(commits).fold(probe.max(write), Duration::max);
        Latency { sustained, peak }
    }

    /// The fastest commit, if several commits have kept the journal busy for half of the window.
    fn sustained_commit(&self) -> Duration {
        let busy: Duration = self.commits.iter().map(|it| it.time).sum();
        let fastest = self.commits.iter().map(|it| it.mean).min();
        let counts = self.commits.len() > 1 && busy >= COMMIT_WINDOW / 2;
        fastest.filter(|_| counts).unwrap_or_default()
    }

    fn advance(&mut self, now: Instant) {
        let last = self.last_step.replace(now).unwrap_or(now);
        self.uptime += now.since(last).min(STEP_MAX);
        let uptime = self.uptime;
        self.probes.retain(|(ended, _)| uptime < *ended + WINDOW);
        self.commits.retain(|it| uptime < it.at + COMMIT_WINDOW);
    }
}
