//! The unfinished offsets of a share partition, as ranges in the same state.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_model::{Instant, Offset, TimestampMs};

use super::Cause;
use crate::groups::Name;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum State {
    /// `from` is the end of a back-off, or zero.
    Available { from: Instant },
    Acquired {
        member: Name,
        at: TimestampMs,
        until: Instant,
    },
    /// Until the dead letter is committed.
    Archiving(Cause),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Span {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub state: State,
}

impl Span {
    pub fn records(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    pub fn is_held_by(&self, who: &str) -> bool {
        matches!(&self.state, State::Acquired { member, .. } if **member == *who)
    }

    fn continues(&self, before: &Span) -> bool {
        before.offsets.end == self.offsets.start
            && (before.delivery_count, &before.state) == (self.delivery_count, &self.state)
    }
}

/// No two overlap, and neighbours differ.
#[derive(Debug, Clone, Default)]
pub(super) struct Spans {
    by_start: BTreeMap<Offset, Span>,
    records: i64,
}

impl Spans {
    pub fn records(&self) -> i64 {
        self.records
    }

    pub fn iter(&self) -> impl Iterator<Item = &Span> {
        self.by_start.values()
    }

    /// The parts of spans that lie within these offsets.
    pub fn within(&self, offsets: Range<Offset>) -> impl Iterator<Item = Span> {
        let before = self.by_start.range(..=offsets.start).next_back();
        let from = before.map_or(offsets.start, |(start, _)| *start);
        let spans = self.by_start.range(from..offsets.end.max(from));
        spans.filter_map(move |(_, span)| {
            let common = span.offsets.start.max(offsets.start)..span.offsets.end.min(offsets.end);
            (!common.is_empty()).then(|| Span {
                offsets: common,
                ..span.clone()
            })
        })
    }

    pub fn remove(&mut self, offsets: &Range<Offset>) {
        while let Some((&start, _)) = (self.by_start.range(..offsets.end).next_back())
            .filter(|(_, it)| it.offsets.end > offsets.start && !offsets.is_empty())
            && let Some(span) = self.by_start.remove(&start)
        {
            self.records -= span.records();
            for rest in [start..offsets.start, offsets.end..span.offsets.end] {
                if !rest.is_empty() {
                    self.records += rest.end - rest.start;
                    self.by_start.insert(
                        rest.start,
                        Span {
                            offsets: rest,
                            ..span.clone()
                        },
                    );
                }
            }
        }
    }

    /// Replaces whatever has these offsets.
    pub fn set(&mut self, mut span: Span) {
        self.remove(&span.offsets);
        self.records += span.records();
        if self
            .by_start
            .get(&span.offsets.end)
            .is_some_and(|it| it.continues(&span))
            && let Some(next) = self.by_start.remove(&span.offsets.end)
        {
            span.offsets.end = next.offsets.end;
        }
        match self.by_start.range_mut(..span.offsets.start).next_back() {
            Some((_, before)) if span.continues(before) => before.offsets.end = span.offsets.end,
            _ => drop(self.by_start.insert(span.offsets.start, span)),
        }
    }

    /// `deliverable` goes from the log's start to the first offset that was never delivered.
    pub fn check_invariants(&self, deliverable: Range<Offset>) {
        let records = self.records;
        assert_eq!(records == 0, self.by_start.is_empty(), "{records} records");
        if !cfg!(debug_assertions) {
            return;
        }
        let mut before: Option<&Span> = None;
        for (start, span) in &self.by_start {
            assert_eq!(*start, span.offsets.start);
            assert!(span.records() > 0, "{span:?} is empty");
            assert!(
                span.offsets.end <= deliverable.end,
                "{span:?} is undelivered"
            );
            if let Some(before) = before.replace(span) {
                assert!(before.offsets.end <= *start, "{before:?} overlaps {span:?}");
                assert!(!span.continues(before), "{span:?} continues {before:?}");
            }
            match span.state {
                State::Available { .. } => {
                    assert!(deliverable.start <= *start, "{span:?} is deleted")
                }
                State::Acquired { .. } => assert!(span.delivery_count > 0, "{span:?} is uncounted"),
                State::Archiving(_) => {}
            }
        }
        assert_eq!(self.iter().map(Span::records).sum::<i64>(), records);
    }
}
