//! Partitions that members of a group have, and for which the group has never committed an offset.
//! Nobody but the members knows where they began to read: at the start of the log, or at its end.
//! Either way, they have to read what came since they got the partition. That is the group's lag
//! there, so a member that only just began is not behind.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_broker_core::groups::Name;
use ottla_model::{Instant, Offset};

/// How long a partition is remembered without a member that has it. Members that fail again and
/// again come back within this time.
const REMEMBERED: Duration = Duration::from_secs(600);

/// A partition of a group: the names of the group and of the topic, and the index.
pub type OfGroup = (Name, Name, i32);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Begun {
    /// The end of the log when a member was first seen with the partition.
    start: Offset,
    /// The end when a member was last seen with it.
    end: Offset,
    seen_at: Instant,
}

/// The partitions, with the offset from which on their records count.
#[derive(Debug, Default)]
pub struct Uncommitted(BTreeMap<OfGroup, Begun>);

impl Uncommitted {
    /// Members have these partitions now, with these ends of their logs.
    pub fn note(&mut self, now: Instant, held: impl IntoIterator<Item = (OfGroup, Offset)>) {
        for (partition, end) in held {
            let begun = self.0.entry(partition).or_insert(Begun {
                start: end,
                end,
                seen_at: now,
            });
            // A log may lose its end.
            begun.start = begun.start.min(end);
            (begun.end, begun.seen_at) = (end, now);
        }
    }

    /// Forgets partitions that no member has had for long, and those for which `is_over` holds: an
    /// offset was committed, or the group does not exist any more.
    pub fn forget(&mut self, now: Instant, is_over: impl Fn(&OfGroup) -> bool) {
        self.0.retain(|partition, begun| {
            now.since(begun.seen_at) < REMEMBERED && !is_over(partition)
        });
    }

    pub fn clear(&mut self) {
        self.0.clear();
    }

    pub fn partitions(&self) -> impl Iterator<Item = &OfGroup> {
        self.0.keys()
    }

    /// The partitions in which records came while a member had them, with the offset of the first.
    pub fn behind(&self) -> impl Iterator<Item = (&OfGroup, Offset)> {
        let behind = self.0.iter().filter(|(_, begun)| begun.end > begun.start);
        behind.map(|(partition, begun)| (partition, begun.start))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(seconds)
    }

    fn of(partition: i32) -> OfGroup {
        (Name::from("g"), Name::from("t"), partition)
    }

    fn behind(uncommitted: &Uncommitted) -> Vec<(i32, i64)> {
        let behind = uncommitted.behind();
        behind.map(|(of, start)| (of.2, start.0)).collect()
    }

    #[test]
    fn a_member_that_only_just_began_is_not_behind() {
        let mut uncommitted = Uncommitted::default();
        uncommitted.note(at(0), [(of(0), Offset(1_000)), (of(1), Offset(0))]);
        assert_eq!(behind(&uncommitted), []);
        // Nothing comes to the first partition.
        uncommitted.note(at(5), [(of(0), Offset(1_000)), (of(1), Offset(3))]);
        assert_eq!(behind(&uncommitted), [(1, 0)]);
    }

    #[test]
    fn a_commit_ends_it() {
        let mut uncommitted = Uncommitted::default();
        for (seconds, end) in [(0, 7), (5, 9)] {
            uncommitted.note(at(seconds), [0, 1].map(|it| (of(it), Offset(end))));
        }
        uncommitted.forget(at(5), |it| it.2 == 0);
        assert_eq!(behind(&uncommitted), [(1, 7)]);
    }

    #[test]
    fn a_member_that_fails_again_and_again_stays_behind() {
        let mut uncommitted = Uncommitted::default();
        uncommitted.note(at(0), [(of(0), Offset(10))]);
        uncommitted.note(at(5), [(of(0), Offset(11))]);
        uncommitted.forget(at(300), |_| false);
        uncommitted.note(at(300), [(of(0), Offset(99))]);
        assert_eq!(behind(&uncommitted), [(0, 10)]);
        // It was given up.
        uncommitted.forget(at(300 + 600), |_| false);
        assert_eq!(behind(&uncommitted), []);
    }

    #[test]
    fn what_comes_after_the_members_left_does_not_count() {
        let mut uncommitted = Uncommitted::default();
        uncommitted.note(at(0), [(of(0), Offset(10))]);
        uncommitted.forget(at(100), |_| false);
        assert_eq!(behind(&uncommitted), []);
        assert_eq!(uncommitted.partitions().count(), 1);
    }

    #[test]
    fn a_log_that_lost_its_end_counts_from_the_new_one() {
        let mut uncommitted = Uncommitted::default();
        for (seconds, end) in [(0, 10), (5, 4), (10, 6)] {
            uncommitted.note(at(seconds), [(of(0), Offset(end))]);
        }
        assert_eq!(behind(&uncommitted), [(0, 4)]);
    }
}
