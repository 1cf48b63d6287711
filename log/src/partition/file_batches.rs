//! Batches that need not be read again, because an earlier read has verified their cached pages.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use ottla_model::Offset;

use super::PartitionLog;
use super::read::Place;
use crate::disk::DiskFile;
use crate::error::ReadError;
use crate::segment::{Boundary, Piece, Scanner, SegmentFile, Source, log_path, read_batches};

/// Fewer bytes are cheaper to read again.
const BYTES_MIN: u64 = 4096;
/// Each piece of a segment takes a `sendfile` and its checks. Smaller pieces are cheaper to read.
const PIECE_BYTES_MIN: u64 = 64 * 1024;
/// The most [`FileBatches`] of a store at once. Each may keep a file descriptor.
const LENT_MAX: usize = 128;

/// A range of a segment for `sendfile`: whole batches, with a record at each offset.
#[derive(Debug)]
pub struct FileBatches {
    log: Arc<PartitionLog>,
    file: Arc<SegmentFile>,
    place: Place,
    span: Range<Boundary>,
    truncations: u64,
    expires: Instant,
    _lent: Arc<()>,
}

impl PartitionLog {
    /// Like [`PartitionLog::read_page_cache`], but reads only headers. `None` unless at least half
    /// of what that read would return was verified lately.
    pub fn verified_batches(
        self: &Arc<Self>,
        from: Offset,
        limit: Offset,
        max_bytes: usize,
    ) -> Option<FileBatches> {
        let (handles, truncations) = (&self.shared.handles, self.truncations());
        let (place, file, floor) = self.open_place_at(from, limit)?;
        let expires = handles.limit_verified(0, self.shared.config.scheduler.now());
        if !file.has_verified() || Arc::strong_count(&handles.lent) > LENT_MAX {
            return None;
        }
        let path = log_path(&self.dir, place.base);
        let mut scanner = Scanner::new(
            Source::page_cache(&*file),
            &path,
            floor.at,
            place.bytes,
            floor.base,
        );
        floor.holds(&mut scanner).ok()?.then_some(())?;
        let (at, first) =
            std::iter::from_fn(|| scanner.next().ok()?).find(|it| it.1.next_offset() > from)?;
        let most = (place.bytes - at).min(max_bytes as u64);
        let end = file.verified_end(at, |it| it.at - at <= most && it.offset <= place.limit)?;
        let pieces = pieces_worth_sending(&file, at..end.at)?;
        let is_enough = end.at - at >= most / 2 && pieces.iter().all(Piece::is_cached);
        // Only a read tells a gap of compaction from a corrupt header before it.
        (is_enough && first.base_offset <= from && self.is_current(&place).ok()?).then(|| {
            let mut state = self.lock();
            state.sent_to = state.sent_to.max(end.offset);
            FileBatches {
                log: Arc::clone(self),
                file,
                place,
                span: Boundary {
                    at,
                    offset: first.base_offset,
                }..end,
                truncations,
                expires,
                _lent: Arc::clone(&handles.lent),
            }
        })
    }

    /// Makes a read that verifies batches, and remembers them if `sendfile` can use them. Each
    /// later read of remembered batches asks the kernel whether their pieces are still cached.
    pub(super) fn remembering(
        &self,
        place: &Place,
        read: impl FnOnce() -> Result<Option<(u64, Bytes)>, ReadError>,
    ) -> Result<Option<(u64, Bytes)>, ReadError> {
        let handles = &self.shared.handles;
        let Some(file) = handles.open_segment(place.serial) else {
            return read();
        };
        let (modified, read) = (file.modified(), read());
        match (modified, &read) {
            (Ok(modified), Ok(Some((at, batches))))
                if pieces_worth_sending(&file, *at..at + batches.len() as u64).is_some() =>
            {
                handles.limit_verified(
                    file.remember(modified, *at, batches),
                    self.shared.config.scheduler.now(),
                );
            }
            (_, Err(error)) if error.is_damage() => file.forget_all(),
            _ => {}
        }
        read
    }
}

/// The pieces of a range, unless a read of the range is cheaper than `sendfile`.
fn pieces_worth_sending(file: &SegmentFile, range: Range<u64>) -> Option<Vec<Piece>> {
    let bytes = Some(range.end - range.start).filter(|it| *it >= BYTES_MIN)?;
    let pieces = file.pieces(range)?;
    (pieces.len() as u64 <= 2 + bytes / PIECE_BYTES_MIN).then_some(pieces)
}

impl FileBatches {
    pub fn offsets(&self) -> Range<Offset> {
        self.span.start.offset..self.span.end.offset
    }

    pub fn records(&self) -> u64 {
        self.span.end.offset.0.abs_diff(self.span.start.offset.0)
    }

    pub fn positions(&self) -> Range<u64> {
        self.span.start.at..self.span.end.at
    }

    pub fn bytes(&self) -> usize {
        (self.span.end.at - self.span.start.at) as usize
    }

    /// The file and the range in it of the next bytes from this position, if they are still
    /// verified and cached. To be asked before each `sendfile`.
    pub fn sendable(&self, position: u64) -> Option<(Arc<dyn DiskFile>, Range<u64>)> {
        let Range { start, end } = self.span;
        let piece = self.file.pieces(position..end.at)?.into_iter().next()?;
        let is_verified = piece.is_cached()
            && self.log.shared.config.scheduler.now() < self.expires
            && self.file.verified_end(start.at, |it| it.at <= end.at) == Some(end);
        (is_verified && self.log.truncations() == self.truncations)
            .then_some((piece.file, piece.range))
    }

    /// Reads and verifies the same bytes, also after retention or compaction. Blocks.
    ///
    /// # Errors
    /// [`ReadError::Gone`] if the log was truncated meanwhile.
    pub fn read_blocking(&self) -> Result<Bytes, ReadError> {
        let (file, path): (&dyn DiskFile, _) =
            (&*self.file, log_path(&self.log.dir, self.place.base));
        let Range { start, end } = self.span;
        let read = read_batches(
            file,
            &path,
            self.positions(),
            start.offset,
            end.offset,
            self.bytes(),
        );
        if self.log.truncations() != self.truncations {
            return Err(ReadError::Gone);
        }
        let checked = read.and_then(|batches| {
            self.log
                .check_headers(&self.place, &path, start.at, &batches)?;
            let last = ottla_model::batch::each_batch(&batches)
                .last()
                .map(|it| it.0.next_offset());
            match (batches.len(), last) == (self.bytes(), Some(end.offset)) {
                true => Ok(batches),
                false => Err(ReadError::damaged(
                    &path,
                    start.at,
                    "verified batches have changed",
                )),
            }
        });
        checked.inspect_err(|_| self.file.forget_all())
    }
}
