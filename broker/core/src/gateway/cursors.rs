//! Where a subscription is in each partition that it reads.

use std::collections::BTreeMap;

use ottla_model::{Offset, PartitionIndex, TimestampMs};

/// Where to start reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    /// An error if the partition does not have this offset.
    Offset(Offset),
    Time(TimestampMs),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Position {
    /// The leader has to find the offset.
    Unresolved(Start),
    /// A later subscription would find another offset, and miss records. So the subscriber or its
    /// group learns this offset before any record.
    Unsaved(Offset),
    /// The next offset to read.
    At(Offset),
}

pub type Cursors = BTreeMap<PartitionIndex, Cursor>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Cursor {
    pub position: Position,
    /// Where the subscription ends.
    pub end: Option<Offset>,
    /// Whether the subscriber has named the offset. Otherwise deleted records are skipped.
    pub is_explicit: bool,
    /// Whether the start has to be saved.
    pub saves_start: bool,
    is_fetched: bool,
}

impl Cursor {
    pub fn new(position: Position) -> Cursor {
        let is_explicit = matches!(position, Position::Unresolved(Start::Offset(_)));
        Cursor {
            position,
            end: None,
            is_explicit,
            saves_start: true,
            is_fetched: false,
        }
    }

    pub fn on_resolved(&mut self, start: Offset, end: Option<Offset>) {
        self.end = end;
        self.position = match self.saves_start {
            true => Position::Unsaved(start),
            false => Position::At(start),
        };
    }

    /// Whether a record that is appended from now on is read, also by the group's next member.
    pub fn is_start_fixed(&self, has_group: bool) -> bool {
        match self.position {
            Position::Unresolved(start) => start != Start::Latest,
            Position::Unsaved(_) => !has_group,
            Position::At(_) => true,
        }
    }

    pub fn on_fetched(&mut self) {
        self.is_fetched = true;
    }

    /// `None` if the cursor is not ready, or has reached its end.
    pub fn fetch_offset(&self) -> Option<Offset> {
        let Position::At(next) = self.position else {
            return None;
        };
        // Behind the end nothing is read, but the leader says whether there is such an offset.
        let needs_check = self.is_explicit && !self.is_fetched;
        self.end
            .is_none_or(|end| next < end || (next > end && needs_check))
            .then_some(next)
    }
}
