//! One partition of a mirror, on its leader. The position is the log's end, so nothing else has to
//! be durable. Before it goes on from there, a copier fetches the last records again and compares
//! them: offsets alone do not show that the source has lost and rewritten some.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_model::batch::{
    BatchError, BatchHeader, adopt_batch, empty_batches, next_batch, skipped_batches, stamp,
};
use ottla_model::config::{MirrorConfig, TopicConfig};
use ottla_model::limits::BATCH_BYTES_MAX;
use ottla_model::units::show_measured;
use ottla_model::{Instant, LeaderEpoch, Offset};

use super::compare::{batches_in, continues};
use crate::partition::Mirrored;

/// How many offsets before the log's end are compared.
const OVERLAP: i64 = 16;
/// How long a reason to stop must persist. One stale broker of the source must not stop a topic.
const CONFIRMATION: Duration = Duration::from_secs(3);
/// The longest gap. It takes a batch for every 2³¹ offsets.
const GAP_MAX: i64 = 1 << 46;
/// Where the format's version stands, in every version.
const MAGIC_AT: usize = 16;

const COPY_AGAIN: &str = "to copy it again, delete the topic here";
const GO_ON: &str = "to go on without them, resume with --accept-loss";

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
         may have removed tombstones and transaction markers, without which deleted keys stay \
         and aborted records may count as committed; {COPY_AGAIN}; {GO_ON}",
        show_measured(*behind)
    )]
    MissedTombstones { behind: Duration },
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
    }

    /// The same after a pause or a stop, whose reason may be gone.
    pub fn restart(&mut self) {
        self.forget_position();
        (self.suspected_since, self.target) = (None, None);
        self.is_restarted = true;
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

    /// Finds the position.
    pub fn begin(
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
        (self.position, self.source_epoch) = (Some(position), source_epoch);
        Ok(out.finish())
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
            return;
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

fn check_gap(at: Offset, to: Offset) -> Result<(), StopReason> {
    match to - at > GAP_MAX {
        true => Err(StopReason::GapTooLong { at }),
        false => Ok(()),
    }
}

/// Batches with the leader's epoch, and fillers between them.
struct Appended {
    from: Offset,
    end: Offset,
    epoch: LeaderEpoch,
    headers: Vec<BatchHeader>,
    bytes: BytesMut,
    /// Whether compaction has removed something.
    has_gap: bool,
    /// Whether the first gap is of records that are deleted or not wanted.
    skips: bool,
}

impl Appended {
    fn new(local: LocalCopy, capacity: usize) -> Appended {
        Appended {
            from: local.end,
            end: local.end,
            epoch: local.epoch,
            headers: Vec::new(),
            bytes: BytesMut::with_capacity(capacity),
            has_gap: false,
            skips: false,
        }
    }

    fn fill_to(&mut self, to: Offset) -> Result<(), StopReason> {
        if to > self.end {
            check_gap(self.from, to)?;
            let fillers = Bytes::from(match self.skips && self.headers.is_empty() {
                true => skipped_batches(self.end, to, self.epoch),
                false => empty_batches(self.end, to, self.epoch),
            });
            self.headers.extend(batches_in(&fillers).map(|it| it.0));
            self.bytes.extend_from_slice(&fillers);
            (self.end, self.has_gap) = (to, true);
        }
        Ok(())
    }

    fn push(&mut self, mut header: BatchHeader, batch: &[u8]) -> Result<(), StopReason> {
        let at = header.base_offset;
        if at < self.end {
            return Err(StopReason::Diverged { at });
        }
        self.fill_to(at)?;
        let from = self.bytes.len();
        self.bytes.extend_from_slice(batch);
        stamp(&mut self.bytes[from..], at, self.epoch, None);
        header.leader_epoch = self.epoch;
        self.has_gap |= header.record_count <= header.last_offset_delta;
        self.end = header.next_offset();
        self.headers.push(header);
        Ok(())
    }

    fn finish(self) -> Option<Mirrored> {
        let (headers, batches) = (self.headers, self.bytes.freeze());
        (!headers.is_empty()).then_some(Mirrored { headers, batches })
    }
}
