//! The ranges of a segment whose batches were verified. Pure.
//!
//! Only batches with a record at each offset are remembered, so two boundaries tell how many
//! records lie between them.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_model::Offset;
use ottla_model::batch::each_batch;

/// A read is remembered in about this many spans. A later read can end after any span.
const SPANS_PER_READ: usize = 8;

/// A place between two batches: its position in the file, and the offset that follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Boundary {
    pub at: u64,
    pub offset: Offset,
}

/// Spans that do not overlap, by the position of their start.
#[derive(Debug, Default)]
pub(super) struct Verified(BTreeMap<u64, Range<Boundary>>);

impl Verified {
    /// Adds batches that were read at this position. Returns by how many spans the set has grown.
    pub fn add(&mut self, mut at: u64, batches: &[u8]) -> usize {
        let (before, span_bytes) = (self.0.len(), (batches.len() / SPANS_PER_READ) as u64);
        let mut spans: Vec<Range<Boundary>> = Vec::new();
        for (header, _) in each_batch(batches) {
            let start = Boundary {
                at,
                offset: header.base_offset,
            };
            at += header.size as u64;
            let end = Boundary {
                at,
                offset: header.next_offset(),
            };
            match spans.last_mut() {
                _ if i64::from(header.record_count) != end.offset.0 - start.offset.0 => {}
                Some(last) if last.end == start && at - last.start.at <= span_bytes => {
                    last.end = end
                }
                _ => spans.push(start..end),
            }
        }
        for span in spans {
            for old in self.overlapping(span.start.at..span.end.at) {
                self.0.remove(&old.start.at);
                let rests = [old.start..span.start, span.end..old.end].into_iter();
                self.0.extend(
                    rests
                        .filter(|it| it.start.at < it.end.at)
                        .map(|it| (it.start.at, it)),
                );
            }
            self.0.insert(span.start.at, span);
        }
        self.0.len().saturating_sub(before)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The boundaries up to which everything from the batch at this position is verified.
    pub fn ends_from(&self, at: u64) -> impl Iterator<Item = Boundary> {
        let first = self
            .0
            .range(..=at)
            .next_back()
            .map(|it| it.1.end)
            .filter(|end| end.at > at);
        std::iter::successors(first, |end| {
            self.0
                .get(&end.at)
                .filter(|it| it.start == *end)
                .map(|it| it.end)
        })
    }

    pub fn overlapping(&self, range: Range<u64>) -> Vec<Range<Boundary>> {
        let before_end = self.0.range(..range.end).rev().map(|it| it.1.clone());
        before_end
            .take_while(|it| it.end.at > range.start)
            .collect()
    }

    pub fn forget(&mut self, span: &Range<Boundary>) {
        self.0.remove(&span.start.at);
    }
}
