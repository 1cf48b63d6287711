//! When records are uploaded, and how long a disk lasts while they are not.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use ottla_model::config::{Retention, TopicConfig};
use ottla_model::{Instant, NodeId, Offset};

/// The time over which the growth of a backlog is averaged.
const GROWTH_WINDOW: Duration = Duration::from_secs(300);

/// The offsets and sizes of the local segments with records that are not uploaded. The last is the
/// active one.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Backlog(pub Vec<(Range<Offset>, u64)>);

impl Backlog {
    /// As if the records of a segment had one size.
    pub fn estimated_bytes(&self, offsets: Range<Offset>) -> u64 {
        let share = |(all, bytes): &(Range<Offset>, u64)| {
            let common = all.end.min(offsets.end) - all.start.max(offsets.start);
            (*bytes as f64 * common.max(0) as f64 / (all.end - all.start).max(1) as f64) as u64
        };
        self.0.iter().map(share).sum()
    }

    /// Never too many, so that retention deletes nothing early.
    pub fn certain_bytes(&self, from: Offset) -> u64 {
        let whole = self.0.iter().filter(|(it, _)| it.start >= from);
        whole.map(|(_, bytes)| bytes).sum()
    }
}

/// What a leader may upload now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UploadPlan {
    pub backlog: Backlog,
    /// Records below are committed, belong to no open transaction, and need not wait.
    pub limit: Offset,
    /// Records below do not wait for a full object, and neither do those of sealed segments.
    pub urgent: Offset,
    pub object_bytes: usize,
}

impl UploadPlan {
    /// The offset at which an object from `from` ends at the latest; `None` if none is due.
    pub fn next_object(&self, from: Offset) -> Option<Offset> {
        let sealed = self
            .backlog
            .0
            .last()
            .map_or(from, |(active, _)| active.start);
        let is_full = self.backlog.estimated_bytes(from..self.limit) >= self.object_bytes as u64;
        let end = match is_full {
            true => self.limit,
            false => self.limit.min(self.urgent.max(sealed)),
        };
        (end > from).then_some(end)
    }
}

/// Up to where a topic's settings let a leader upload. `expired` is where a log would start under
/// some limits. A full disk ends the delay.
pub fn upload_limit(
    config: &TopicConfig,
    stable: Offset,
    is_full: bool,
    expired: impl FnOnce(Retention, Offset) -> Offset,
) -> Offset {
    match config.upload_delay() {
        _ if !config.is_tiered => stable,
        _ if config.is_copy_disabled => Offset::ZERO,
        Some(delay) if !is_full => expired(delay, stable),
        _ => stable,
    }
}

/// Whether a broker has the same object store as the other active brokers.
#[derive(Debug, PartialEq, Eq)]
pub struct Sharing {
    /// Those whose marker is not in its store.
    pub missing: Vec<NodeId>,
    /// It uploads only if these are at most half of the others.
    pub is_shared: bool,
}

impl Sharing {
    pub fn of(
        others: impl Iterator<Item = NodeId>,
        has_marker: impl Fn(&NodeId) -> bool,
    ) -> Sharing {
        let (found, missing): (Vec<_>, Vec<_>) = others.partition(has_marker);
        Sharing {
            is_shared: missing.len() <= found.len(),
            missing,
        }
    }
}

/// Recent sizes of the backlog on one disk.
#[derive(Debug, Default)]
pub struct Growth(VecDeque<(Instant, u64)>);

impl Growth {
    /// When `free_bytes` are used up; `None` if the backlog does not grow.
    pub fn time_left(&mut self, now: Instant, backlog: u64, free_bytes: u64) -> Option<Duration> {
        self.0.retain(|(at, _)| now.since(*at) <= GROWTH_WINDOW);
        self.0.push_back((now, backlog));
        // From the last time at which it was smallest, which is when uploads began to fail.
        let (since, least) = *self.0.iter().rev().min_by_key(|(_, bytes)| *bytes)?;
        let rate = (backlog - least) as f64 / now.since(since).as_secs_f64();
        Duration::try_from_secs_f64(free_bytes as f64 / rate).ok()
    }
}
