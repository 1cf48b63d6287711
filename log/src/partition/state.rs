//! The state of a log. The *logical* log contains all changes that callers have made. The
//! *physical* log contains those that have reached the segments. The physical log lags by the
//! entries that are on their way through the journal, and only the lane changes it.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use ottla_model::batch::BatchHeader;
use ottla_model::{LeaderEpoch, Offset};

use super::epochs::Epochs;
use super::tail::Tail;
use crate::segment::Segment;
use crate::store::LogSettings;
use crate::wal::WalPosition;

#[derive(Debug)]
pub(crate) struct State {
    pub log_start: Offset,
    pub log_end: Offset,
    pub epochs: Epochs,
    pub tail: Tail,
    /// Below this offset, the segments match the logical log. Everything above is in the tail
    /// cache.
    pub disk_end: Offset,
    /// The number of truncations and restarts that have not reached the segments. Until they have,
    /// the lane may write batches that are truncated again, and `disk_end` does not follow it.
    pub pending_cuts: usize,
    /// The lowest offset of a pending truncation.
    pub lowest_cut: Offset,
    /// The number of truncations and restarts so far.
    pub cuts: u64,
    /// The journal is being replayed, and the logical log follows the segments.
    pub recovering: bool,
    /// The log was deleted or set aside.
    pub gone: bool,
    pub settings: LogSettings,
    /// The ticket of the last append since the store was opened; 0 before.
    pub last_ticket: u64,
    /// The total size of the batches appended since the store was opened.
    pub appended_bytes: u64,
    /// `appended_bytes` when the producers' state was last saved, or when there was nothing to
    /// save; `None` if unknown.
    pub saved_at: Option<u64>,
    /// Segments below this offset were sealed at the last checkpoint, which contains them whole.
    /// Compaction may replace them.
    pub checkpointed: Offset,
    /// `sendfile` may have given the batches below this offset to sockets, which refer to the
    /// pages of their files.
    pub sent_to: Offset,
    /// The segments that need a repair, by their base, each with the first reason.
    pub corrupt: BTreeMap<Offset, String>,
    /// The segments have no record below this offset.
    pub erased_to: Offset,
    pub deleted_batches: Bytes,
    pub physical: Physical,
}

/// The log as far as the segments have followed.
#[derive(Debug, Clone)]
pub(crate) struct Physical {
    pub log_start: Offset,
    pub end: Offset,
    pub epochs: Epochs,
    pub segments: Vec<Segment>,
    /// The segments contain all journal entries before this position.
    pub applied: WalPosition,
    /// Compaction has processed everything below this offset.
    pub cleaned_to: Offset,
    /// Incremented when bytes are removed that a reader may be about to read.
    pub generation: u64,
    pub dir_exists: bool,
    /// The owner's state of the batches below the log start.
    pub deleted_batches: Bytes,
}

impl Physical {
    /// The leader epoch that a stored batch must have. `None` below the log start: those epochs are
    /// no longer known, but the segment may still contain the batches.
    pub fn epoch_of(&self, batch: &BatchHeader) -> Option<LeaderEpoch> {
        let start = self.log_start;
        (batch.next_offset() > start).then(|| self.epochs.at(batch.base_offset.max(start)))
    }

    /// What is wrong with the place of a stored batch, if anything. The checksum does not cover its
    /// offset and its leader epoch, so they are checked against what the log knows. `within` are
    /// the offsets that the batch can have. A compacted log may have gaps, but no offset twice.
    pub fn misplacement(&self, batch: &BatchHeader, within: Range<Offset>) -> Option<String> {
        let base = batch.base_offset;
        if base < within.start {
            let start = within.start;
            return Some(format!(
                "base offset {base} is below {start}, where the previous batch ends"
            ));
        }
        if batch.next_offset() > within.end {
            let (next, end) = (batch.next_offset(), within.end);
            return Some(format!(
                "offsets {base} to {next} reach beyond {end}, the end of the segment"
            ));
        }
        let known = self.epoch_of(batch)?;
        let epoch = batch.leader_epoch;
        (epoch != known).then(|| {
            format!("the batch at offset {base} has leader epoch {epoch}, but belongs to {known}")
        })
    }

    /// An empty log that continues at `at`.
    pub fn empty(at: Offset) -> Physical {
        Physical {
            log_start: at,
            end: at,
            epochs: Epochs::default(),
            segments: Vec::new(),
            applied: WalPosition(0),
            cleaned_to: Offset::ZERO,
            generation: 0,
            dir_exists: false,
            deleted_batches: Bytes::new(),
        }
    }

    /// The part that a checkpoint contains: everything but the indexes.
    pub fn outline(&self) -> Physical {
        Physical {
            segments: self.segments.iter().map(Segment::outline).collect(),
            epochs: self.epochs.clone(),
            deleted_batches: self.deleted_batches.clone(),
            ..*self
        }
    }

    pub fn bytes(&self) -> u64 {
        self.segments.iter().map(|segment| segment.bytes).sum()
    }

    /// The offset after the segment at `index`.
    pub fn end_of(&self, index: usize) -> Offset {
        self.segments
            .get(index + 1)
            .map_or(self.end, |next| next.base)
    }

    /// The end of the segment at `index`; `None` if the segment has no offsets between `log_start`
    /// and the log's end, which a truncation may have moved into or before it.
    pub fn wanted_end(&self, index: usize, log_start: Offset) -> Option<Offset> {
        let end = self.end_of(index).min(self.end);
        let begins_below = self.segments[index].base < self.end;
        (begins_below && end > log_start).then_some(end)
    }

    /// The segment that contains `offset`, or would contain it.
    pub fn segment_of(&self, offset: Offset) -> Option<usize> {
        self.segments
            .partition_point(|segment| segment.base <= offset)
            .checked_sub(1)
    }
}

impl State {
    /// A log whose logical part equals its segments.
    pub fn new(physical: Physical, settings: LogSettings) -> State {
        let mut state = State {
            log_start: Offset::ZERO,
            log_end: Offset::ZERO,
            epochs: Epochs::default(),
            tail: Tail::default(),
            disk_end: Offset::ZERO,
            pending_cuts: 0,
            lowest_cut: Offset(i64::MAX),
            cuts: 0,
            recovering: false,
            gone: false,
            settings,
            last_ticket: 0,
            appended_bytes: 0,
            saved_at: None,
            checkpointed: Offset::ZERO,
            sent_to: Offset::ZERO,
            corrupt: BTreeMap::new(),
            erased_to: Offset::ZERO,
            deleted_batches: Bytes::new(),
            physical,
        };
        state.follow_physical();
        state
    }

    /// Sets the logical log to what the segments contain, after recovery.
    pub fn follow_physical(&mut self) {
        self.log_start = self.physical.log_start;
        self.log_end = self.physical.end;
        self.disk_end = self.physical.end;
        self.epochs = self.physical.epochs.clone();
        self.deleted_batches = self.physical.deleted_batches.clone();
        self.saved_at = self.physical.segments.is_empty().then_some(0);
    }

    /// The start of the tail cache. Everything below it is in segments.
    pub fn tail_start(&self) -> Offset {
        self.tail.start().unwrap_or(self.log_end)
    }

    /// Prepares for a batch that begins at `base`. If there is a gap before it, the gap counts as
    /// being on disk.
    pub fn goes_on_at(&mut self, base: Offset) {
        if self.tail.start().is_none() {
            self.disk_end = self.disk_end.max(base);
        }
    }

    /// The log continues at `to`, without records in between.
    pub fn skip(&mut self, to: Offset) {
        self.goes_on_at(to);
        self.log_end = to;
        self.check();
    }

    /// Drops batches from memory that are in segments, like [`Tail::evict`].
    pub fn evict(&mut self, to: Offset, enough: u64) -> (u64, bool) {
        let evicted = self.tail.evict(to.min(self.disk_end), enough);
        self.disk_end = self.disk_end.max(self.tail_start());
        evicted
    }

    /// Truncates the logical log at a batch boundary. Returns the bytes that left the tail cache.
    pub fn cut(&mut self, to: Offset) -> u64 {
        self.log_end = to;
        self.disk_end = self.disk_end.min(to);
        self.epochs.cut(to);
        self.lowest_cut = self.lowest_cut.min(to);
        self.pending_cuts += 1;
        self.cuts += 1;
        let bytes = self.tail.cut(to);
        self.check();
        bytes
    }

    /// Empties the logical log, which continues at `at`. Returns the bytes that left the tail
    /// cache.
    pub fn restart(&mut self, at: Offset) -> u64 {
        let bytes = self.tail.cut(Offset(i64::MIN));
        self.log_start = at;
        self.log_end = at;
        self.disk_end = at;
        self.epochs.clear();
        self.lowest_cut = Offset(i64::MIN);
        self.pending_cuts += 1;
        self.cuts += 1;
        self.check();
        bytes
    }

    /// The lane has carried out a truncation.
    pub fn cut_arrived(&mut self) {
        assert!(
            self.pending_cuts > 0,
            "the lane carried out a truncation that was not requested"
        );
        self.pending_cuts -= 1;
        if self.pending_cuts == 0 {
            self.lowest_cut = Offset(i64::MAX);
        }
        self.segments_followed();
    }

    /// The lane has changed the physical log.
    pub fn segments_followed(&mut self) {
        if self.recovering {
            self.follow_physical();
        }
        if self.pending_cuts == 0 && !self.gone {
            // It is ahead of the segments after a gap without records.
            self.disk_end = self.disk_end.max(self.physical.end);
        }
        self.check();
    }

    pub fn last_epoch(&self) -> LeaderEpoch {
        self.epochs.last()
    }

    fn check(&self) {
        assert!(
            self.log_start <= self.log_end,
            "the log start {} is beyond the log end {}",
            self.log_start,
            self.log_end
        );
        assert!(
            self.gone || self.tail_start() <= self.disk_end,
            "batches from {} to {} are neither in memory nor on disk",
            self.disk_end,
            self.tail_start()
        );
        assert!(
            self.disk_end <= self.log_end,
            "the segments end at {}, but the log ends at {}",
            self.disk_end,
            self.log_end
        );
    }
}
