//! Sums up what the journal says about each log since the checkpoint, before any file is changed:
//! which part of the checkpointed log is still needed, and what follows it. Truncated batches are
//! therefore never written, and deleted logs are never read.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_model::batch::{BatchHeader, HEADER_BYTES};
use ottla_model::{LeaderEpoch, Offset, TimestampMs, TopicIdPartition};

use crate::checkpoint::Checkpoint;
use crate::entry::{self, Entry};
use crate::partition::Physical;
use crate::segment::{BatchMeta, Fingerprint, metas_of_headers, split_batches};
use crate::store::framing::surplus_after;
use crate::swap::Swap;
use crate::wal::{FilePlace, Wal, WalPosition};

/// The batches of one append that follow the checkpointed part.
#[derive(Debug)]
pub(crate) struct Piece {
    /// The batches or, if they were placed, their headers.
    pub bytes: Bytes,
    pub metas: Vec<BatchMeta>,
    /// The position behind the entry, if the batches were placed.
    pub placed: Option<WalPosition>,
    /// The first offset of the append, of which the checkpoint may contain a part.
    pub first: Offset,
    /// The position of its frame in the journal, and that of the batches in the frame's payload.
    pub in_journal: Option<(WalPosition, usize)>,
    /// Where the batches stay, as an extent of their segment.
    pub retained_at: Option<FilePlace>,
}

impl Piece {
    /// The number of bytes that stand for these batches.
    fn bytes_of(&self, metas: &[BatchMeta]) -> usize {
        match self.placed {
            Some(_) => metas.len() * HEADER_BYTES,
            None => metas.iter().map(|meta| meta.size).sum(),
        }
    }
}

/// One incarnation of a log, from its creation to its deletion or until now.
#[derive(Debug)]
pub(crate) struct Folded {
    /// The log in the checkpoint; `None` if no part of it is needed.
    pub kept: Option<Physical>,
    /// Everything at and above this offset in the checkpointed log is not needed.
    pub keep_end: Offset,
    /// The lowest offset to which the log was truncated.
    pub cut_to: Option<Offset>,
    pub log_start: Offset,
    pub log_end: Offset,
    /// The batches after the kept part.
    pub appends: Vec<Piece>,
    /// Compacted segments that replace kept ones, in order. The swaps may have been done already.
    pub swaps: Vec<Swap>,
    pub applied: WalPosition,
    /// Whether the journal has changes that the checkpoint does not contain.
    pub changed: bool,
    /// The files may still contain records from before a truncation or a restart of the log.
    pub has_past: bool,
    /// The log was set aside, and is kept at this path below the store's directory.
    pub set_aside: Option<String>,
    /// The contradiction between the journal and itself or the checkpoint, if there is one.
    pub damage: Option<String>,
    /// The first offset of each run of batches that were lost with a part of the journal.
    pub missing: Vec<Offset>,
    pub deleted_batches: Bytes,
}

impl Folded {
    pub(super) fn empty(at: Offset, applied: WalPosition) -> Folded {
        Folded {
            deleted_batches: Bytes::new(),
            kept: None,
            keep_end: at,
            cut_to: None,
            log_start: at,
            log_end: at,
            appends: Vec::new(),
            swaps: Vec::new(),
            applied,
            changed: true,
            has_past: false,
            set_aside: None,
            damage: None,
            missing: Vec::new(),
        }
    }

    fn from_checkpoint(physical: Physical) -> Folded {
        Folded {
            deleted_batches: physical.deleted_batches.clone(),
            keep_end: physical.end,
            cut_to: None,
            log_start: physical.log_start,
            log_end: physical.end,
            applied: physical.applied,
            kept: Some(physical),
            appends: Vec::new(),
            swaps: Vec::new(),
            changed: false,
            has_past: false,
            set_aside: None,
            damage: None,
            missing: Vec::new(),
        }
    }

    /// Whether batches behind the checkpointed part are in segments only.
    pub fn has_placed(&self) -> bool {
        self.appends.iter().any(|piece| piece.placed.is_some())
    }

    /// The leader epoch at an offset, or at the end of the log; `None` for a log without batches.
    pub(super) fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        let mut appended = self.appends.iter().flat_map(|piece| &piece.metas).rev();
        let of_append = appended.find(|meta| meta.base <= offset).map(|it| it.epoch);
        let kept_offset = offset.min(Offset(self.keep_end.0 - 1));
        let epoch = of_append.or_else(|| Some(self.kept.as_ref()?.epochs.at(kept_offset)));
        epoch.filter(|epoch| *epoch != LeaderEpoch::NONE)
    }

    /// Continues the log at `to`, behind bytes that every reader reports as corrupt.
    pub(super) fn append_missing(&mut self, to: Offset, epoch: LeaderEpoch) {
        let meta = BatchMeta {
            base: self.log_end,
            next: to,
            size: HEADER_BYTES,
            epoch,
            crc: Fingerprint::UNKNOWN_CRC,
            max_timestamp: TimestampMs::NONE,
        };
        self.appends.push(Piece {
            bytes: vec![0; HEADER_BYTES].into(),
            metas: vec![meta],
            placed: None,
            first: meta.base,
            in_journal: None,
            retained_at: None,
        });
        self.missing.push(meta.base);
        (self.log_end, self.changed) = (to, true);
    }

    /// Leaves large appends in the journal, as before the crash. Copying them into the segments
    /// could take more space than the disk has.
    pub(super) fn choose_extents(&mut self, wal: &Wal, extent_bytes_min: usize) {
        let mut surplus = 0;
        for piece in &mut self.appends {
            let left = surplus_after(surplus, piece.bytes.len(), extent_bytes_min);
            surplus = left.unwrap_or(0);
            let in_journal = piece.in_journal.filter(|_| left.is_some());
            piece.retained_at =
                in_journal.and_then(|(frame, at)| Some(wal.retained_place(frame)?.plus(at)));
        }
    }

    /// `frame` is the position of the entry, if the journal has the batches.
    pub(super) fn append(
        &mut self,
        bytes: Bytes,
        frame: Option<WalPosition>,
        placed: Option<WalPosition>,
    ) {
        if self.damage.is_some() {
            return;
        }
        let metas = match placed {
            Some(_) => metas_of_headers(&bytes),
            None => split_batches(&bytes),
        };
        let metas = match metas {
            Ok(metas) => metas,
            Err((at, error)) => {
                self.damage = Some(format!("the journal's batch at offset {at}: {error}"));
                return;
            }
        };
        // A checkpoint can contain a part of one entry, or of several that were written together.
        let contained = metas.partition_point(|meta| meta.next <= self.log_end);
        let mut piece = Piece {
            first: metas.first().map_or(self.log_end, |meta| meta.base),
            bytes,
            metas,
            placed,
            in_journal: None,
            retained_at: None,
        };
        let from = piece.bytes_of(&piece.metas[..contained]);
        piece.bytes = piece.bytes.slice(from..);
        piece.in_journal = frame.map(|frame| (frame, entry::HEADER_BYTES + from));
        piece.metas.drain(..contained);
        let (Some(first), Some(last)) = (piece.metas.first(), piece.metas.last()) else {
            return;
        };
        // Batches from another replica may have gaps where its compaction removed records.
        if first.base < self.log_end {
            self.damage = Some(format!(
                "the journal continues at offset {}, but the log ends at {}",
                first.base, self.log_end
            ));
            return;
        }
        (self.log_end, self.changed) = (last.next, true);
        self.appends.push(piece);
    }

    fn truncate(&mut self, to: Offset) {
        self.has_past = true;
        self.keep_end = self.keep_end.min(to);
        self.cut_to = Some(self.cut_to.map_or(to, |cut| cut.min(to)));
        self.log_end = self.log_end.min(to);
        self.missing.retain(|base| *base < to);
        while let Some(mut piece) = self.appends.pop() {
            piece.metas.retain(|meta| meta.base < to);
            if piece.metas.is_empty() {
                continue;
            }
            let left = piece.bytes_of(&piece.metas);
            piece.bytes.truncate(left);
            self.appends.push(piece);
            break;
        }
    }

    /// Compaction replaces only segments that the checkpoint contains.
    fn swap(&mut self, swap: Swap) {
        if self.damage.is_some() {
            return;
        }
        let keep_end = self.keep_end;
        let found = self.kept.as_mut().and_then(|kept| {
            let range = swap.range(&kept.segments)?;
            (swap.end <= keep_end).then_some((kept, range))
        });
        let Some((kept, range)) = found else {
            self.damage = Some(format!(
                "the journal replaces segments from offset {} to {} that are not in the checkpoint",
                swap.base(),
                swap.end
            ));
            return;
        };
        let serial = kept.segments[range.start].serial;
        kept.segments.splice(range, [swap.segment(serial)]);
        // A repair may have brought back records that compaction had removed.
        kept.cleaned_to = kept.cleaned_to.min(swap.base());
        self.swaps.push(swap);
    }

    /// Leaves out an entry that is void. The first of them was torn, and the checkpoint can contain
    /// a part of it. The files can contain more.
    fn forget(&mut self, entry: &Entry, is_first: bool) {
        (self.changed, self.has_past) = (true, true);
        if let (Entry::Placed { headers, .. }, true) = (entry, is_first)
            && let Some(first) = BatchHeader::decode(headers)
            && first.base_offset < self.log_end
        {
            self.truncate(first.base_offset);
        }
    }

    /// Discards everything before, including damage.
    fn restart(&mut self, at: Offset) {
        *self = Folded {
            deleted_batches: std::mem::take(&mut self.deleted_batches),
            has_past: true,
            ..Folded::empty(at, self.applied)
        };
    }
}

/// All logs.
#[derive(Debug, Default)]
pub(crate) struct Fold {
    /// The checkpoint contains the entries before this position for all logs.
    from: WalPosition,
    /// The placed batches of all entries before this position were durable, according to the
    /// journal.
    pub placed_durable: WalPosition,
    /// The entries of these logs that end at or behind a position are void.
    void: BTreeMap<TopicIdPartition, WalPosition>,
    pub logs: BTreeMap<TopicIdPartition, Folded>,
    /// Ended logs whose directories may still exist, in order.
    pub ended: Vec<(TopicIdPartition, Folded)>,
    /// Whether files may still have records that were removed from their logs.
    pub has_remains: bool,
}

impl Fold {
    pub fn new(checkpoint: Checkpoint) -> Fold {
        let logs = checkpoint.logs.into_iter();
        Fold {
            from: checkpoint.position,
            placed_durable: checkpoint.position,
            void: BTreeMap::new(),
            logs: logs
                .map(|(id, physical)| (id, Folded::from_checkpoint(physical)))
                .collect(),
            ended: Vec::new(),
            has_remains: checkpoint.has_remains,
        }
    }

    /// Ignores the entries of these logs that end at or behind these positions.
    pub fn without(mut self, void: BTreeMap<TopicIdPartition, WalPosition>) -> Fold {
        self.void = void;
        self
    }

    /// The position from which the journal is needed.
    pub fn needed_from(&self) -> WalPosition {
        self.from
    }

    /// Adds the entry that ends before `behind`.
    pub fn replay(&mut self, id: TopicIdPartition, entry: Entry, behind: WalPosition) {
        if behind <= self.from {
            return;
        }
        if let Entry::Placed { durable, .. } = &entry {
            self.placed_durable = self.placed_durable.max(*durable);
        }
        if let Some(from) = self.void.get(&id).filter(|from| behind >= **from) {
            if let Some(folded) = self.logs.get_mut(&id) {
                folded.forget(&entry, behind == *from);
            }
            return;
        }
        if entry == Entry::Create {
            let mut folded = Folded::empty(Offset::ZERO, behind);
            folded.has_past = self.ended.iter().any(|(ended, _)| *ended == id);
            self.logs.entry(id).or_insert(folded);
            return;
        }
        // If neither the checkpoint nor the journal has the log's creation, the log ended before
        // the checkpoint was written, and this entry belongs to that time.
        let Some(folded) = self.logs.get_mut(&id) else {
            self.has_remains |= entry == Entry::Delete;
            return;
        };
        if behind <= folded.applied {
            return;
        }
        folded.applied = behind;
        folded.changed = true;
        self.has_remains |= match &entry {
            Entry::LogStart(to) => *to > folded.log_start,
            Entry::Restart(_) | Entry::Swap(_) | Entry::Delete => true,
            _ => false,
        };
        match entry {
            Entry::Create => {}
            Entry::Append(bytes) => {
                let frame = Wal::position_before(behind, entry::HEADER_BYTES + bytes.len());
                folded.append(bytes, Some(frame), None);
            }
            Entry::Placed { headers, .. } => folded.append(headers, None, Some(behind)),
            Entry::Truncate(to) => folded.truncate(to),
            Entry::Restart(at) => folded.restart(at),
            Entry::LogStart(to) => folded.log_start = folded.log_start.max(to),
            Entry::Swap(swap) => folded.swap(swap),
            Entry::Skip(to) => folded.log_end = folded.log_end.max(to),
            Entry::DeletedBatches(state) => folded.deleted_batches = state,
            Entry::Delete => self.end(id, None),
            Entry::SetAside(name) => self.end(id, Some(name)),
        }
    }

    fn end(&mut self, id: TopicIdPartition, set_aside: Option<String>) {
        if let Some(mut folded) = self.logs.remove(&id) {
            folded.set_aside = set_aside;
            self.ended.push((id, folded));
        }
    }
}
