//! The way from the journal to the lanes, which write the segments. Each log belongs to one lane.
//! Lanes work at their own pace, so the segments follow the journal as far as the slowest has come.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use parking_lot::Mutex;

use crate::queue::Queue;
use crate::shared::Group;
use crate::wal::WalPosition;

/// The groups that wait for one lane.
#[derive(Debug)]
pub(crate) struct Backlog {
    pub groups: Queue<Group>,
    /// Somebody waits for one of them, so the lane must not linger.
    is_urgent: AtomicBool,
}

impl Backlog {
    pub fn hurry(&self) {
        self.is_urgent.store(true, Ordering::SeqCst);
        self.groups.consumer.set();
    }

    /// Whether the lane was hurried since the last call.
    pub fn take_urgency(&self) -> bool {
        self.is_urgent.swap(false, Ordering::SeqCst)
    }
}

#[derive(Debug)]
pub(crate) struct Lanes {
    pub backlogs: Vec<Backlog>,
    progress: Mutex<Progress>,
    applied: AtomicU64,
}

#[derive(Debug)]
struct Progress {
    /// The end of the last group that the journal has handed over.
    handed: WalPosition,
    /// For each lane, where the groups begin that it has not finished.
    unfinished: Vec<VecDeque<WalPosition>>,
}

impl Lanes {
    pub fn new(count: usize) -> Lanes {
        let backlog = |_| Backlog {
            groups: Queue::new(),
            is_urgent: AtomicBool::new(false),
        };
        let backlogs: Vec<_> = (0..count.max(1)).map(backlog).collect();
        let progress = Progress {
            handed: WalPosition(0),
            unfinished: vec![VecDeque::new(); backlogs.len()],
        };
        Lanes {
            backlogs,
            progress: Mutex::new(progress),
            applied: AtomicU64::new(0),
        }
    }

    /// Recovery has brought the segments up to this position.
    pub fn start_at(&self, position: WalPosition) {
        self.progress.lock().handed = position;
        self.applied.store(position.0, Ordering::Release);
    }

    /// Everything before this journal position is in the segments.
    pub fn applied(&self) -> WalPosition {
        WalPosition(self.applied.load(Ordering::Acquire))
    }

    /// Hands over what the journal has up to `end`, as one group for each lane in their order.
    pub fn hand_over(&self, groups: Vec<Group>, end: WalPosition, linger_bytes: usize) {
        let groups = groups.into_iter().enumerate();
        let groups: Vec<_> = groups.filter(|(_, it)| !it.ops.is_empty()).collect();
        self.note_handed(groups.iter().map(|(lane, _)| *lane), end);
        for (lane, group) in groups {
            let (backlog, bytes) = (&self.backlogs[lane], group.bytes);
            let is_urgent = group.is_awaited() || backlog.groups.bytes() + bytes >= linger_bytes;
            // If the lane is closed, it has failed. The journal's next step finds the failure.
            drop(backlog.groups.push(group, bytes));
            if is_urgent {
                backlog.hurry();
            }
        }
    }

    fn note_handed(&self, lanes: impl Iterator<Item = usize>, end: WalPosition) {
        let mut progress = self.progress.lock();
        let start = std::mem::replace(&mut progress.handed, end);
        lanes.for_each(|lane| progress.unfinished[lane].push_back(start));
    }

    /// A lane has finished so many more groups.
    pub fn finished(&self, lane: usize, groups: usize) {
        let mut progress = self.progress.lock();
        progress.unfinished[lane].drain(..groups);
        let oldest = progress.unfinished.iter().filter_map(VecDeque::front).min();
        let applied = oldest.unwrap_or(&progress.handed);
        self.applied.store(applied.0, Ordering::Release);
    }

    /// The bytes that wait for all lanes.
    pub fn bytes(&self) -> usize {
        self.backlogs.iter().map(|it| it.groups.bytes()).sum()
    }

    pub fn hurry(&self) {
        self.backlogs.iter().for_each(Backlog::hurry);
    }

    /// Lets the lanes end when they have finished their groups.
    pub fn close(&self) {
        self.backlogs.iter().for_each(|it| it.groups.close());
    }

    /// Lets them end at once.
    pub fn abort(&self) {
        self.backlogs.iter().for_each(|it| drop(it.groups.abort()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_segments_have_followed_as_far_as_the_slowest_lane() {
        let lanes = Lanes::new(3);
        lanes.start_at(WalPosition(5));
        lanes.note_handed([0, 1].into_iter(), WalPosition(10));
        lanes.note_handed([1].into_iter(), WalPosition(20));
        lanes.note_handed([0].into_iter(), WalPosition(30));
        let after = |lane, groups| {
            lanes.finished(lane, groups);
            lanes.applied().0
        };
        assert_eq!([after(0, 2), after(1, 1), after(1, 1)], [5, 10, 30]);
    }
}
