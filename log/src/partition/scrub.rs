//! Verifies a log's segments on disk, batch by batch, although nobody reads them.

use std::ops::Range;
use std::path::Path;

use ottla_model::Offset;
use ottla_model::batch::{BatchHeader, HEADER_BYTES};

use super::PartitionLog;
use crate::disk::{AlignedBuffer, DiskFile as _, OpenMode};
use crate::error::{IoContext as _, ReadError};
use crate::segment::{Segment, StoredSegment, check_batch, log_path};

/// The size of a read, in bytes: a multiple of any disk's block.
const BLOCK_BYTES: usize = 256 * 1024;

/// A segment as it was when the scrub began. These bytes do not change: appends come after them,
/// and a truncated segment gets a new serial.
#[derive(Debug, Clone)]
pub(crate) struct Written {
    pub segment: Segment,
    /// The base of the next segment, or the end of the last batch.
    pub end: Offset,
}

impl PartitionLog {
    pub(crate) fn written(&self) -> Vec<Written> {
        let state = self.lock();
        let physical = &state.physical;
        let segments = physical.segments.iter().enumerate();
        let written = segments.map(|(index, segment)| Written {
            segment: segment.outline(),
            end: physical.end_of(index),
        });
        written.collect()
    }

    /// Verifies the segments with these offsets as they are on the medium, and notes those that are
    /// corrupt. `pace` gets the size of each read; it may wait, and ends the check by returning
    /// false. Blocks.
    pub fn scrub(&self, offsets: Range<Offset>, pace: &mut dyn FnMut(usize) -> bool) {
        let mut continues = true;
        for written in self.written() {
            if continues && written.segment.base < offsets.end && written.end > offsets.start {
                self.check_segment(&written.segment, |path| {
                    self.verify_written(&written, path, &mut |bytes| {
                        continues = pace(bytes);
                        continues
                    })
                });
            }
        }
    }

    /// A segment was found to have at least so many bytes in extents.
    pub(crate) fn note_extent_bytes(&self, serial: u64, bytes: u64) {
        let segments = &mut self.lock().physical.segments;
        if let Some(segment) = segments.iter_mut().find(|it| it.serial == serial) {
            segment.extent_bytes = segment.extent_bytes.max(bytes);
        }
    }

    /// Notes the corruption that `check` finds in the segment's file.
    pub(crate) fn check_segment(
        &self,
        segment: &Segment,
        check: impl FnOnce(&Path) -> Result<(), ReadError>,
    ) {
        let path = log_path(&self.dir, segment.base);
        let Err(error) = check(&path) else {
            return;
        };
        if !error.is_damage() {
            return tracing::warn!(path = %path.display(), %error, "could not verify a segment");
        }
        // The result does not matter if the segment was deleted or replaced in the meantime.
        let is_same = |other: &Segment| other.serial == segment.serial;
        if self.lock().physical.segments.iter().any(is_same) {
            self.note_corruption(&error);
        }
    }

    fn verify_written(
        &self,
        written: &Written,
        path: &Path,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Result<(), ReadError> {
        let file = self.shared.handles.open_anew(path, OpenMode::PastCache);
        let file = file.or_read("open", path)?;
        let segment = &written.segment;
        let cached = self.shared.handles.open_anew(path, OpenMode::Existing);
        segment.check_identity(&cached.or_read("open", path)?, path)?;
        let mut reader = BlockReader::new(file, path);
        let (mut at, mut next) = (0, segment.base);
        while at < segment.bytes {
            if !reader.fill(HEADER_BYTES, pace)? {
                return Ok(());
            }
            let Some(header) = BatchHeader::decode(reader.bytes()) else {
                return Err(ReadError::damaged(path, at, "no header of a batch"));
            };
            if header.size < HEADER_BYTES || at + header.size as u64 > segment.bytes {
                let what = format!("a batch of {} bytes", header.size);
                return Err(ReadError::damaged(path, at, what));
            }
            if !reader.fill(header.size, pace)? {
                return Ok(());
            }
            let Some(batch) = reader.bytes().get(..header.size) else {
                return Err(ReadError::damaged(path, at, "the file ends within a batch"));
            };
            check_batch(path, at, batch)?;
            self.check_place(path, at, &header, next..written.end)?;
            next = header.next_offset();
            at += header.size as u64;
            reader.consume(header.size);
        }
        Ok(())
    }

    /// Checks the place of a batch against what the log knows.
    pub(crate) fn check_place(
        &self,
        path: &Path,
        at: u64,
        header: &BatchHeader,
        within: Range<Offset>,
    ) -> Result<(), ReadError> {
        match self.lock().physical.misplacement(header, within) {
            Some(what) => Err(ReadError::damaged(path, at, what)),
            None => Ok(()),
        }
    }
}

/// Reads a file from its start in aligned blocks and keeps the bytes that were not consumed yet.
struct BlockReader<'a> {
    file: StoredSegment,
    path: &'a Path,
    /// The position of the next block.
    at: u64,
    block: AlignedBuffer,
    kept: Vec<u8>,
    ended: bool,
}

impl<'a> BlockReader<'a> {
    fn new(file: StoredSegment, path: &'a Path) -> BlockReader<'a> {
        BlockReader {
            file,
            path,
            at: 0,
            block: AlignedBuffer::zeroed(BLOCK_BYTES),
            kept: Vec::new(),
            ended: false,
        }
    }

    fn bytes(&self) -> &[u8] {
        &self.kept
    }

    fn consume(&mut self, bytes: usize) {
        self.kept.drain(..bytes);
    }

    /// Reads until `wanted` bytes are available or the file ends. False if `pace` ends the scrub.
    fn fill(
        &mut self,
        wanted: usize,
        pace: &mut dyn FnMut(usize) -> bool,
    ) -> Result<bool, ReadError> {
        while self.kept.len() < wanted && !self.ended {
            let read = self.file.read_at(&mut self.block, self.at);
            let read = read.or_read("read", self.path)?;
            self.kept.extend_from_slice(&self.block[..read]);
            self.at += read as u64;
            self.ended = read < BLOCK_BYTES;
            if !pace(read) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
