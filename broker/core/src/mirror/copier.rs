//! One partition of a mirror, on its leader. The position is the log's end, so nothing else has to
//! be durable. Before it goes on from there, a copier fetches the last records again and compares
//! them: offsets alone do not show that the source has lost and rewritten some.
//!
//! Invariants: an append continues the log without a gap and ends at the fetch position; a fetch
//! response never moves the position back; the time of being in sync never goes back.

use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::{BatchError, BatchHeader, adopt_batch, next_batch, skipped_batches};
use ottla_model::config::{MirrorConfig, TopicConfig};
use ottla_model::limits::BATCH_BYTES_MAX;
use ottla_model::units::show_measured;
use ottla_model::{Instant, LeaderEpoch, Offset};

use super::appended::{Appended, GAP_MAX, check_append, check_gap};
use super::compare::{batches_in, continues};
use crate::partition::Mirrored;

/// How many offsets before the log's end are compared.
const OVERLAP: i64 = 16;
/// How long a reason to stop must persist. One stale broker of the source must not stop a topic.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// Where the format's version stands, in every version.
const MAGIC_AT: usize = 16;

const COPY_AGAIN: &str = "to copy it again, delete the topic here";
const GO_ON: &str = "to go on without them, resume it with --topic and --accept-loss";

/// Why a topic cannot go on. Its records stay.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StopReason {
    #[error("the source has deleted the topic; fail over to keep it, or delete it here")]
    Deleted,
    #[error("the source has deleted the topic and created it again; {COPY_AGAIN}")]
    Recreated,
    #[error("{0}")]
    OtherCluster(String),
    #[error(
        "the source's log was truncated: it ends at offset {source_end}, and the copy at {end}; \
         {COPY_AGAIN}"
    )]
    Truncated { source_end: Offset, end: Offset },
    #[error(
        "the source's log was truncated and has other records from offset {at} on, as after an \
         unclean election; {COPY_AGAIN}"
    )]
    Diverged { at: Offset },
    #[error(
        "the source has deleted offsets {end} to {}, by retention or DeleteRecords, before they \
         were copied; {GO_ON}", start.0 - 1
    )]
    Overtaken { end: Offset, start: Offset },
    #[error(
        "the copy was behind for {}, longer than delete.retention.ms, and the source's compaction \
         may have removed tombstones, without which deleted keys stay; {COPY_AGAIN}; {GO_ON}",
        show_measured(*behind)
    )]
    MissedTombstones { behind: Duration },
    #[error(
        "the source has compacted away the transaction that is open here since offset {first}, so \
         it is unknown whether that was aborted; {COPY_AGAIN}"
    )]
    MissedMarker { first: Offset },
    #[error("the batch at offset {at} has message format v{magic}; only v2 can be mirrored")]
    OldFormat { at: Offset, magic: u8 },
    #[error("the batch at offset {at} has {bytes} bytes; at most {BATCH_BYTES_MAX} can be stored")]
    TooLarge { at: Offset, bytes: usize },
    #[error("the source's batch at offset {at} is corrupt: {error}")]
    Corrupt { at: Offset, error: BatchError },
    #[error("the source skips more than {GAP_MAX} offsets at offset {at}")]
    GapTooLong { at: Offset },
}

/// The leader's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LocalCopy {
    pub start: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

/// The source's answers to `ListOffsets`. `latest` is asked for before `at_start_time`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceOffsets {
    pub earliest: Offset,
    pub latest: Offset,
    /// `None` without a start time, and `Some(None)` if no record is that new.
    pub at_start_time: Option<Option<Offset>>,
}

/// What the topic's settings and state say.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rules {
    /// Whether it goes on past records that the source has deleted.
    pub skips_deleted: bool,
    /// How long it may be behind before a gap stops it.
    pub tombstone_limit: Option<Duration>,
    /// How long ago the metadata says that it was in sync.
    pub checkpoint_age: Duration,
}

/// How long the copy of a topic may be behind without missing a tombstone.
pub fn tombstone_limit(topic: &TopicConfig, mirror: &MirrorConfig) -> Option<Duration> {
    let retention = Duration::from_millis(topic.delete_retention_ms.unsigned_abs());
    (topic.cleanup.compact).then(|| retention.max(mirror.delete_retention_min))
}

/// How a copier begins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// It has a position.
    Fetch,
    /// It has one once these fillers are appended.
    Skip(Mirrored),
    /// The log must be trimmed first. Ask again.
    Wait,
}

#[derive(Debug, Clone, Default)]
pub struct Copier {
    /// The next offset to fetch. Below the log's end, what is fetched is compared.
    position: Option<Offset>,
    /// The source's leader epoch of the batch before the position.
    source_epoch: Option<LeaderEpoch>,
    /// Records below it are gone at the source, or were never wanted.
    start: Offset,
    source_end: Option<Offset>,
    /// An end of the source that is not committed here yet, and when it was asked for.
    target: Option<(Offset, Instant)>,
    synced_at: Option<Instant>,
    /// When the first record was asked for, if that was by this copier.
    began_at: Option<Instant>,
    suspected_since: Option<Instant>,
    /// Whether it has not caught up since a pause or a stop.
    is_restarted: bool,
}

impl Copier {
    /// Where to fetch, and the epoch for the source's own check; `None` before [`Copier::begin`].
    pub fn position(&self) -> Option<(Offset, Option<LeaderEpoch>)> {
        Some((self.position?, self.source_epoch))
    }

    /// Has the copier begin again, with a comparison.
    pub fn forget_position(&mut self) {
        (self.position, self.source_epoch) = (None, None);
        self.check_invariants();
    }

    /// The same after a pause or a stop, whose reason may be gone.
    pub fn restart(&mut self) {
        self.forget_position();
        (self.suspected_since, self.target) = (None, None);
        self.is_restarted = true;
        self.check_invariants();
    }

    pub fn source_end(&self) -> Option<Offset> {
        self.source_end
    }

    /// The copy has committed all that the source had at this time.
    pub fn synced_at(&self) -> Option<Instant> {
        self.synced_at
    }

    /// Whether it has caught up since it was last paused or stopped.
    pub fn has_caught_up(&self) -> bool {
        self.synced_at.is_some() && !self.is_restarted
    }

    /// Where the log is to start: at the source's start, never at the position.
    pub fn wanted_start(&self) -> Offset {
        self.start
    }

    /// Notes a reason to stop. Returns whether there have been reasons for long enough, without a
    /// good response between them.
    pub fn is_confirmed(&mut self, now: Instant) -> bool {
        now.since(*self.suspected_since.get_or_insert(now)) >= CONFIRMATION
    }

    /// Asserts the invariants that hold between any two calls.
    pub fn check_invariants(&self) {
        let (position, start) = (self.position, self.start);
        assert!(start >= Offset::ZERO, "negative log start {start}");
        assert!(
            position.is_none_or(|position| position >= Offset::ZERO),
            "negative fetch position {position:?}"
        );
        if let Some(epoch) = self.source_epoch {
            assert!(epoch.0 >= 0, "negative leader epoch {epoch} of the source");
            assert!(
                position.is_some(),
                "source epoch {epoch} without a fetch position"
            );
        }
        let has_source_state =
            position.is_some() || self.target.is_some() || self.synced_at.is_some();
        assert!(
            !has_source_state || self.source_end.is_some(),
            "progress without a response of the source: {self:?}"
        );
        if let Some(((_, asked_at), synced_at)) = self.target.zip(self.synced_at) {
            assert!(
                synced_at <= asked_at,
                "in sync at {synced_at:?}, after the pending fetch of {asked_at:?}"
            );
        }
    }

    /// Finds the position.
    pub fn begin(
        &mut self,
        now: Instant,
        local: LocalCopy,
        source: SourceOffsets,
        rules: Rules,
    ) -> Result<Start, StopReason> {
        let start = self.find_position(now, local, source, rules);
        if let (Ok(Start::Skip(fillers)), Some(position)) = (&start, self.position) {
            check_append(fillers, local, position);
        }
        self.check_invariants();
        start
    }

    fn find_position(
        &mut self,
        now: Instant,
        local: LocalCopy,
        source: SourceOffsets,
        rules: Rules,
    ) -> Result<Start, StopReason> {
        let (end, source_end) = (local.end, source.latest);
        self.source_end = Some(source_end);
        if source_end < end {
            return Err(StopReason::Truncated { source_end, end });
        }
        let is_new = end == Offset::ZERO;
        let start = match source.at_start_time.filter(|_| is_new) {
            None => source.earliest,
            Some(found) => found.unwrap_or(source_end).max(source.earliest),
        };
        if is_new {
            self.began_at = Some(now);
        }
        if start <= end {
            self.position = Some(Offset(end.0 - OVERLAP).max(start).max(local.start));
            return Ok(Start::Fetch);
        }
        if !is_new && !rules.skips_deleted {
            return Err(StopReason::Overtaken { end, start });
        }
        check_gap(end, start)?;
        self.start = start;
        // Records of open transactions must be gone before those are forgotten.
        if local.start < end {
            return Ok(Start::Wait);
        }
        self.position = Some(start);
        // It may be within a batch, which is copied whole. The first response tells.
        if start < source_end {
            return Ok(Start::Fetch);
        }
        let batches = Bytes::from(skipped_batches(end, start, local.epoch));
        let headers = batches_in(&batches).map(|(header, _)| header).collect();
        Ok(Start::Skip(Mirrored { headers, batches }))
    }

    /// Takes the records of a fetch response, of which the last batch may be cut off. `overlap` are
    /// the log's batches from the position on. Returns what to append.
    pub fn copy(
        &mut self,
        now: Instant,
        (local, overlap): (LocalCopy, &[Bytes]),
        records: &Bytes,
        rules: Rules,
    ) -> Result<Option<Mirrored>, StopReason> {
        let Some(mut position) = self.position else {
            return Ok(None);
        };
        let mut source_epoch = self.source_epoch;
        let mut out = Appended::new(local, records.len());
        out.skips = position > local.end;
        let mut rest: &[u8] = records;
        while let Some((original, batch, behind)) = take_batch(rest, position)? {
            rest = behind;
            let at = original.base_offset;
            let adopted = adopt_batch(&records.slice_ref(batch));
            let adopted = adopted.map_err(|error| StopReason::Corrupt { at, error })?;
            if original.next_offset() <= position {
                continue;
            }
            match adopted {
                Some((header, batch)) if at < local.end => {
                    let is_within = header.next_offset() <= local.end;
                    if !is_within || !continues(overlap, &header, &batch) {
                        return Err(StopReason::Diverged { at });
                    }
                }
                Some((header, batch)) => out.push(header, &batch)?,
                None => out.fill_to(original.next_offset())?,
            }
            position = original.next_offset();
            source_epoch = Some(original.leader_epoch).filter(|it| it.0 >= 0);
        }
        if out.has_gap && local.start < local.end {
            self.check_tombstones(now, rules)?;
        }
        assert!(
            self.position <= Some(position),
            "the fetch position fell from {:?} to {position}",
            self.position
        );
        (self.position, self.source_epoch) = (Some(position), source_epoch);
        self.check_invariants();
        Ok(out
            .finish()
            .inspect(|append| check_append(append, local, position)))
    }

    /// Compaction removes a tombstone no earlier than `delete.retention.ms` after the value that it
    /// deletes. So none is missed unless there is a gap, and the copy was behind for that long.
    fn check_tombstones(&self, now: Instant, rules: Rules) -> Result<(), StopReason> {
        let known = self.synced_at.or(self.began_at).map(|at| now.since(at));
        let behind = known.unwrap_or(rules.checkpoint_age);
        match rules.tombstone_limit {
            Some(limit) if behind > limit => Err(StopReason::MissedTombstones { behind }),
            _ => Ok(()),
        }
    }

    /// Notes the source's start and high watermark in a good response to a request of `asked_at`.
    pub fn note_source(&mut self, asked_at: Instant, local: LocalCopy, range: (Offset, Offset)) {
        let (start, end) = range;
        self.suspected_since = None;
        self.source_end = Some(end);
        // Until the comparison is over, this may be the start and the end of another log.
        if self.position.is_none_or(|it| it < local.end) {
            return self.check_invariants();
        }
        self.start = self.start.max(start);
        self.note_committed(local.high_watermark);
        // A new leader of the source may report less than was fetched from the one before.
        if end >= local.end {
            self.target.get_or_insert((end, asked_at));
        }
        self.note_committed(local.high_watermark);
    }

    /// Notes the log's high watermark.
    pub fn note_committed(&mut self, high_watermark: Offset) {
        if let Some((_, at)) = self.target.take_if(|(end, _)| *end <= high_watermark) {
            (self.synced_at, self.is_restarted) = (Some(at), false);
        }
        self.check_invariants();
    }
}

type Taken<'a> = Option<(BatchHeader, &'a [u8], &'a [u8])>;

/// The first batch and the bytes after it; `None` if it is cut off.
fn take_batch(bytes: &[u8], at: Offset) -> Result<Taken<'_>, StopReason> {
    if let Some(magic) = bytes.get(MAGIC_AT).copied().filter(|magic| *magic < 2) {
        return Err(StopReason::OldFormat { at, magic });
    }
    match next_batch(bytes) {
        Ok((header, ..)) if header.size > BATCH_BYTES_MAX => Err(StopReason::TooLarge {
            at: header.base_offset,
            bytes: header.size,
        }),
        Ok((header, ..)) if !(0..i64::MAX / 2).contains(&header.base_offset.0) => {
            Err(StopReason::GapTooLong { at })
        }
        Ok(taken) => Ok(Some(taken)),
        Err(error) if error.is_cut_off() => Ok(None),
        Err(error) => Err(StopReason::Corrupt { at, error }),
    }
}
