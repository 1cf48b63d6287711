//! What the coordinator stores of a share partition.

use std::ops::Range;

use ottla_model::{LeaderEpoch, Offset};

/// Why a record is given up.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Cause {
    Rejected = 1,
    DeliveryLimit = 2,
}

impl Cause {
    /// As it is stored and sent; 0 for none.
    pub fn number(cause: Option<Cause>) -> i8 {
        cause.map_or(0, |it| it as i8)
    }

    pub fn from_number(number: i8) -> Option<Cause> {
        [Cause::Rejected, Cause::DeliveryLimit]
            .into_iter()
            .find(|it| *it as i8 == number)
    }
}

/// How far a group is in a partition. An offset below `next` is finished unless it is listed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Progress {
    /// The first offset that was never delivered.
    pub next: Offset,
    /// The leader epoch of the log that these offsets are in; `NONE` if they were set from outside.
    pub log_epoch: LeaderEpoch,
    /// Ascending.
    pub unfinished: Vec<Unfinished>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unfinished {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    /// Present while they wait for their dead letters.
    pub archiving: Option<Cause>,
}

impl Progress {
    pub fn at(start: Offset) -> Progress {
        Progress {
            next: start,
            log_epoch: LeaderEpoch::NONE,
            unfinished: Vec::new(),
        }
    }

    /// All records below are finished.
    pub fn start(&self) -> Offset {
        self.unfinished
            .first()
            .map_or(self.next, |it| it.offsets.start)
    }

    /// The offset at which a consumer group would have the same lag.
    pub fn position(&self) -> Offset {
        let unfinished = self
            .unfinished
            .iter()
            .map(|it| it.offsets.end - it.offsets.start);
        self.next + -unfinished.sum::<i64>()
    }

    /// The unfinished records of a partition with this end.
    pub fn lag(&self, end: Offset) -> i64 {
        (end - self.position()).max(0)
    }
}

/// Orders the reads and writes of a partition's leaders. The coordinator refuses one that is older
/// than the last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct WriteStamp {
    pub leader_epoch: LeaderEpoch,
    /// Rises with each call of that leader.
    pub serial: i64,
}
