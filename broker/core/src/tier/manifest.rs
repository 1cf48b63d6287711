//! The list of a partition's segments in the object store. Each upload writes a new one, so older
//! entries move to pages, which are written once.

use std::ops::Range;

use bytes::Bytes;
use ottla_model::config::Retention;
use ottla_model::tier::ObjectId;
use ottla_model::{Offset, TimestampMs, TopicId};
use serde::{Deserialize, Serialize};

use super::LastPass;
use super::object::encode;

/// A manifest has at least so many entries of segments before they move to a page.
const PAGE_ENTRIES_MIN: usize = 16;

/// A segment, or a page as the sum of its segments.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub id: ObjectId,
    pub base: Offset,
    pub end: Offset,
    /// The size of its batches.
    pub bytes: u64,
    /// The size of these batches and of all that the manifest lists before them. In a page it is
    /// outdated: see [`Entry::segments_of_page`].
    pub total_bytes: u64,
    /// The size of a segment's index, or of the page.
    pub section_bytes: u64,
    pub max_timestamp: TimestampMs,
    /// What retention goes by: the largest timestamp or, without any, the time of the upload.
    pub dated: TimestampMs,
}

impl Entry {
    pub fn overlaps(&self, offsets: &Range<Offset>) -> bool {
        self.end > offsets.start && self.base < offsets.end
    }

    /// The content of this page, with current totals.
    pub fn segments_of_page(&self, stored: &[Entry]) -> Vec<Entry> {
        let mut segments = stored.to_vec();
        inherit_origin(self.id.origin, &mut segments);
        recount(self.total_bytes - self.bytes, &mut segments);
        segments
    }

    /// Whether retention keeps it in a log that ends at `total_bytes`. It keeps the page of each
    /// segment that it keeps.
    pub fn is_retained(&self, limits: Retention, now: TimestampMs, total_bytes: u64) -> bool {
        let age = now.0.saturating_sub(self.dated.0);
        let newer_bytes = total_bytes.saturating_sub(self.total_bytes);
        limits.ms.is_none_or(|it| age <= it) && limits.bytes.is_none_or(|it| newer_bytes < it)
    }
}

/// Entries ascend without a gap: first those of the pages, then the manifest's own. Those that end
/// at or below the partition's start do not count, and their objects may be gone.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Manifest {
    /// For people. Keys have the topic's id.
    pub topic: String,
    pub pages: Vec<Entry>,
    pub segments: Vec<Entry>,
    /// The size of the next section.
    pub producers_bytes: u64,
    pub last_pass: Option<LastPass>,
}

impl Manifest {
    /// Lists segments in new pages, which are returned, beside `pages`.
    pub fn rebuilt(
        mut segments: Vec<Entry>,
        mut pages: Vec<Entry>,
        mut new_id: impl FnMut() -> ObjectId,
    ) -> (Manifest, Vec<(ObjectId, Bytes)>) {
        segments.sort_by_key(|it| it.base);
        let (most, mut written) = (PAGE_ENTRIES_MIN.max(segments.len().isqrt()), Vec::new());
        let runs = segments.chunk_by(|one, next| one.end == next.base);
        for (entry, page) in runs
            .flat_map(|run| run.chunks(most))
            .filter_map(|it| page(new_id(), it))
        {
            pages.push(entry);
            written.push((entry.id, page));
        }
        pages.sort_by_key(|it| it.base);
        recount(0, &mut pages);
        (
            Manifest {
                pages,
                ..Manifest::default()
            },
            written,
        )
    }

    /// This manifest as a topic sees it that has read it from the folder of `origin`.
    #[must_use]
    pub fn with_origin(mut self, origin: Option<TopicId>) -> Manifest {
        inherit_origin(origin, self.pages.iter_mut().chain(&mut self.segments));
        self
    }

    pub fn total_bytes(&self) -> u64 {
        let last = self.segments.last().or(self.pages.last());
        last.map_or(0, |it| it.total_bytes)
    }

    /// Adds segments, and forgets what lies below `start`.
    pub fn extend(&mut self, start: Offset, segments: impl IntoIterator<Item = Entry>) {
        self.segments.extend(segments);
        self.pages.retain(|it| it.end > start);
        self.segments.retain(|it| it.end > start);
        recount(0, self.pages.iter_mut().chain(&mut self.segments));
    }

    /// Pages grow with their number, so that a manifest grows with the square root of the
    /// partition's size.
    fn page_entries(&self) -> usize {
        PAGE_ENTRIES_MIN.max(2 * self.pages.len())
    }

    /// Moves the segments to a page if there are enough, and returns that.
    pub fn maybe_fill_page(&mut self, id: ObjectId) -> Option<Bytes> {
        if self.segments.len() < self.page_entries() {
            return None;
        }
        let (entry, page) = page(id, &std::mem::take(&mut self.segments))?;
        self.pages.push(entry);
        Some(page)
    }

    /// Replaces the segments with these offsets, and returns the new pages. `listed` is the content
    /// of the pages that overlap them.
    pub fn replace(
        &mut self,
        offsets: &Range<Offset>,
        mut listed: Vec<Entry>,
        new: &[Entry],
        mut new_id: impl FnMut() -> ObjectId,
    ) -> Vec<(ObjectId, Bytes)> {
        let (most, mut written) = (self.page_entries(), Vec::new());
        let is_at_end = self.segments.iter().any(|it| it.overlaps(offsets));
        if is_at_end {
            listed.append(&mut self.segments);
        }
        listed.retain(|it| !it.overlaps(offsets));
        listed.extend(new);
        listed.sort_by_key(|it| it.base);
        if is_at_end {
            self.segments = listed.split_off(listed.len() / most * most);
        }
        self.pages.retain(|it| !it.overlaps(offsets));
        for (entry, page) in listed.chunks(most).filter_map(|it| page(new_id(), it)) {
            self.pages.push(entry);
            written.push((entry.id, page));
        }
        self.pages.sort_by_key(|it| it.base);
        recount(0, self.pages.iter_mut().chain(&mut self.segments));
        written
    }
}

fn inherit_origin<'a>(origin: Option<TopicId>, entries: impl IntoIterator<Item = &'a mut Entry>) {
    for entry in entries {
        entry.id.origin = entry.id.origin.or(origin);
    }
}

fn recount<'a>(mut total: u64, entries: impl IntoIterator<Item = &'a mut Entry>) {
    for entry in entries {
        total += entry.bytes;
        entry.total_bytes = total;
    }
}

fn page(id: ObjectId, segments: &[Entry]) -> Option<(Entry, Bytes)> {
    let page = encode(id, &segments);
    let sum = segments.iter().copied().reduce(|sum, next| Entry {
        base: sum.base,
        bytes: sum.bytes + next.bytes,
        max_timestamp: sum.max_timestamp.max(next.max_timestamp),
        dated: sum.dated.max(next.dated),
        ..next
    })?;
    Some((
        Entry {
            id,
            section_bytes: page.len() as u64,
            ..sum
        },
        page,
    ))
}
