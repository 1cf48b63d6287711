//! Finds the intact batches of a segment that has corrupt bytes.

use std::io;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_model::Offset;
use ottla_model::batch::{BatchHeader, HEADER_BYTES};

use super::{check_batch, check_header};
use crate::disk::{DiskFile, read_readable};

/// The size of one read, in bytes.
const WINDOW_BYTES: usize = 256 * 1024;
/// The largest batch that is read. A header with a larger size is corrupt.
const BATCH_BYTES_MAX: usize = 256 * 1024 * 1024;

/// An intact batch.
#[derive(Debug)]
pub(crate) struct Salvaged {
    pub header: BatchHeader,
    pub bytes: Bytes,
    /// The corrupt bytes between the previous intact batch and this one.
    pub skipped: Range<u64>,
}

/// Reads a range of a segment, and continues behind corrupt bytes.
pub(crate) struct Salvager<'a> {
    file: &'a dyn DiskFile,
    /// What is left to read.
    pub positions: Range<u64>,
    /// The offsets that the remaining batches can have.
    pub offsets: Range<Offset>,
    /// Whether a batch has the leader epoch that belongs to its offset.
    has_right_epoch: &'a dyn Fn(&BatchHeader) -> bool,
    window: Bytes,
    window_at: u64,
}

impl<'a> Salvager<'a> {
    pub fn new(
        file: &'a dyn DiskFile,
        positions: Range<u64>,
        offsets: Range<Offset>,
        has_right_epoch: &'a dyn Fn(&BatchHeader) -> bool,
    ) -> Salvager<'a> {
        Salvager {
            file,
            positions,
            offsets,
            has_right_epoch,
            window: Bytes::new(),
            window_at: 0,
        }
    }

    /// The next intact batch. If there is none, the remaining positions are corrupt.
    pub fn next(&mut self) -> io::Result<Option<Salvaged>> {
        let start = self.positions.start;
        // A record's value may look like a batch, so the length of a corrupt batch is tried first.
        let behind = self.header_at(start)?.map(|it| start + it.size as u64);
        let likely = [start].into_iter().chain(behind);
        for at in likely.chain(start + 1..self.positions.end) {
            if let Some((header, bytes)) = self.batch_at(at)? {
                self.positions.start = at + header.size as u64;
                self.offsets.start = header.next_offset();
                let skipped = start..at;
                return Ok(Some(Salvaged {
                    header,
                    bytes,
                    skipped,
                }));
            }
        }
        Ok(None)
    }

    fn batch_at(&mut self, at: u64) -> io::Result<Option<(BatchHeader, Bytes)>> {
        let fits = |header: &BatchHeader, offsets: &Range<Offset>| {
            header.base_offset >= offsets.start && header.next_offset() <= offsets.end
        };
        let header = self.header_at(at)?;
        let header = header.filter(|it| fits(it, &self.offsets) && (self.has_right_epoch)(it));
        let Some(header) = header else {
            return Ok(None);
        };
        self.load(at, header.size)?;
        let from = (at - self.window_at) as usize;
        let bytes = self.window.slice(from..from + header.size);
        if check_batch(Path::new(""), at, &bytes).is_err() {
            return Ok(None);
        }
        // No checksum covers the offset. One that leaves a gap must fit what follows.
        if header.base_offset > self.offsets.start {
            let behind = at + header.size as u64;
            let is_contradicted = match self.header_at(behind)? {
                Some(next) => next.base_offset < header.next_offset(),
                None => false,
            };
            if is_contradicted {
                return Ok(None);
            }
        }
        Ok(Some((header, bytes)))
    }

    /// The header at a position, if a batch can begin with it there.
    fn header_at(&mut self, at: u64) -> io::Result<Option<BatchHeader>> {
        let room = self.positions.end.saturating_sub(at);
        if room < HEADER_BYTES as u64 {
            return Ok(None);
        }
        self.load(at, HEADER_BYTES)?;
        let header = BatchHeader::decode(&self.window[(at - self.window_at) as usize..]);
        let most = room.min(BATCH_BYTES_MAX as u64);
        Ok(header.filter(|it| check_header(it).is_ok() && it.size as u64 <= most))
    }

    /// Makes the window contain these bytes.
    fn load(&mut self, at: u64, bytes: usize) -> io::Result<()> {
        if at < self.window_at || at + bytes as u64 > self.window_at + self.window.len() as u64 {
            let ahead = (self.positions.end - at).min(WINDOW_BYTES as u64) as usize;
            self.window = read_readable(self.file, at, bytes.max(ahead))?.into();
            self.window_at = at;
        }
        Ok(())
    }
}
