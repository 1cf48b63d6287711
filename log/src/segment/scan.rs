//! Reads the headers of a segment's batches, or the batches with their checksums verified.

use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use ottla_model::Offset;
use ottla_model::batch::{BatchHeader, HEADER_BYTES, next_batch};
use ottla_model::checksum::crc32c;

use super::check_header;
use crate::disk::DiskFile;
use crate::error::{IoContext as _, ReadError};
use crate::planted::{self, Bug};

/// The position in a batch where the checksummed part begins.
const CRC_START: usize = 21;
/// The size of a read of headers, in bytes. It starts small, because the next header is far away if
/// batches are large, and grows while blocks contain several headers.
const BLOCK_BYTES: usize = 8 * 1024;
const BLOCK_BYTES_MAX: usize = 256 * 1024;

/// Where the bytes of a segment are read from.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    file: &'a dyn DiskFile,
    may_block: bool,
}

impl<'a> Source<'a> {
    pub fn new(file: &'a dyn DiskFile, may_block: bool) -> Source<'a> {
        Source { file, may_block }
    }

    /// Its reads fail where they would wait for the disk.
    pub fn page_cache(file: &'a dyn DiskFile) -> Source<'a> {
        let may_block = false;
        Source { file, may_block }
    }

    pub fn read(self, offset: u64, bytes: usize) -> std::io::Result<Vec<u8>> {
        if self.may_block {
            return self.file.read_to_vec(offset, bytes);
        }
        let mut out = Vec::new();
        self.file.read_cached(offset, bytes, &mut out)?;
        Ok(out)
    }
}

impl<'a> From<&'a dyn DiskFile> for Source<'a> {
    fn from(file: &'a dyn DiskFile) -> Source<'a> {
        let may_block = true;
        Source { file, may_block }
    }
}

/// Reads header after header in a range of a segment that consists of whole batches.
pub(crate) struct Scanner<'a> {
    file: Source<'a>,
    path: &'a Path,
    position: u64,
    end: u64,
    /// The lowest base offset that the next batch can have.
    lowest: Offset,
    block: Vec<u8>,
    block_at: u64,
    block_bytes: usize,
}

impl<'a> Scanner<'a> {
    /// Scans from the batch at `position`, which begins at `lowest` or above, to `end`.
    pub fn new(
        file: impl Into<Source<'a>>,
        path: &'a Path,
        position: u64,
        end: u64,
        lowest: Offset,
    ) -> Scanner<'a> {
        Scanner {
            file: file.into(),
            path,
            position,
            end,
            lowest,
            block: Vec::new(),
            block_at: 0,
            block_bytes: BLOCK_BYTES,
        }
    }

    /// The position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Whether `last` is the last offset of the next batch, as an index says.
    pub fn ends_at(&mut self, last: Offset) -> Result<bool, ReadError> {
        if self.position >= self.end {
            return Ok(false);
        }
        match self.header() {
            Ok(header) => Ok(check_header(&header).is_ok() && header.last_offset() == last),
            Err(ReadError::Damaged { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// The next batch's position and header, or `None` at the end of the range.
    pub fn next(&mut self) -> Result<Option<(u64, BatchHeader)>, ReadError> {
        if self.position >= self.end {
            return Ok(None);
        }
        let at = self.position;
        let header = self.header()?;
        check_header(&header)
            .map_err(|error| ReadError::damaged(self.path, at, error.to_string()))?;
        if at + header.size as u64 > self.end {
            return Err(ReadError::damaged(
                self.path,
                at,
                "the file ends within a batch, or the batch's length is wrong",
            ));
        }
        check_order(self.path, at, self.lowest, &header)?;
        self.lowest = header.next_offset();
        self.position = at + header.size as u64;
        Ok(Some((at, header)))
    }

    fn header(&mut self) -> Result<BatchHeader, ReadError> {
        let held = self
            .position
            .checked_sub(self.block_at)
            .and_then(|from| self.block.get(from as usize..))
            .and_then(BatchHeader::decode);
        if let Some(header) = held {
            return Ok(header);
        }
        let block_end = self.block_at + self.block.len() as u64;
        let is_near = !self.block.is_empty() && self.position < block_end + BLOCK_BYTES as u64;
        self.block_bytes = match is_near {
            true => (self.block_bytes * 2).min(BLOCK_BYTES_MAX),
            false => BLOCK_BYTES,
        };
        let bytes = (self.end - self.position).min(self.block_bytes as u64) as usize;
        self.block = self
            .file
            .read(self.position, bytes)
            .or_read("read", self.path)?;
        self.block_at = self.position;
        BatchHeader::decode(&self.block)
            .ok_or_else(|| ReadError::damaged(self.path, self.position, "no header of a batch"))
    }
}

/// Verifies that a batch's bytes are what was written.
pub(crate) fn check_batch(path: &Path, at: u64, batch: &[u8]) -> Result<BatchHeader, ReadError> {
    let damaged = |what: String| ReadError::damaged(path, at, what);
    let header = BatchHeader::decode(batch)
        .filter(|header| header.size == batch.len() && header.size >= HEADER_BYTES)
        .ok_or_else(|| damaged("no header of a batch".to_owned()))?;
    check_header(&header).map_err(|error| damaged(error.to_string()))?;
    let computed = crc32c(&batch[CRC_START..]);
    if computed != header.crc {
        return Err(damaged(format!(
            "the batch's checksum is {:#010x}, but its bytes give {computed:#010x}",
            header.crc
        )));
    }
    Ok(header)
}

/// Reads whole batches from the one at `position` on, which begins at `lowest` or above. Returns
/// `max_bytes` at most, but at least one batch. No batch starts at or above `limit` or lies beyond
/// `end`. Every checksum is verified. Fails only if no intact batch precedes the corruption.
pub(crate) fn read_batches<'a>(
    file: impl Into<Source<'a>>,
    path: &Path,
    Range {
        start: position,
        end,
    }: Range<u64>,
    lowest: Offset,
    limit: Offset,
    max_bytes: usize,
) -> Result<Bytes, ReadError> {
    let file: Source<'_> = file.into();
    let mut scanner = Scanner::new(file, path, position, end, lowest);
    let Some((_, first)) = scanner.next()? else {
        return Ok(Bytes::new());
    };
    let want = max_bytes.max(first.size) as u64;
    let mut bytes = file
        .read(position, want.min(end - position) as usize)
        .or_read("read", path)?;
    if bytes.len() < first.size {
        let what = "the file ends within a batch";
        return Err(ReadError::damaged(path, position, what));
    }
    // A batch with a wrong offset overlaps the next one, so the next header has to confirm it.
    let (mut confirmed, mut whole) = (0, 0);
    let mut lowest = first.base_offset;
    let mut verify = || {
        // The last batch may be incomplete, because the read asked for a number of bytes.
        while let Ok((header, batch, _)) = next_batch(&bytes[whole..]) {
            let at = position + whole as u64;
            check_order(path, at, lowest, &header)?;
            if header.base_offset >= limit && whole > 0 {
                break;
            }
            if header.base_offset == lowest {
                confirmed = whole;
            }
            if !planted::in_file(file.file, Bug::ChecksumSkipped) {
                check_batch(path, at, batch)?;
            }
            lowest = header.next_offset();
            whole += batch.len();
        }
        if whole == 0 {
            return Err(ReadError::damaged(path, position, "no batch"));
        }
        Scanner::new(file, path, position + whole as u64, end, lowest).next()?;
        confirmed = whole;
        Ok(())
    };
    match verify() {
        Err(error) if confirmed == 0 => return Err(error),
        _ => bytes.truncate(confirmed),
    }
    Ok(Bytes::from(bytes))
}

/// Checks a batch's offset, which no checksum covers, against the batches before it.
fn check_order(
    path: &Path,
    at: u64,
    lowest: Offset,
    header: &BatchHeader,
) -> Result<(), ReadError> {
    if header.base_offset < lowest {
        let what = format!(
            "a batch starts at offset {}, but the batch before it ends at {lowest}",
            header.base_offset
        );
        return Err(ReadError::damaged(path, at, what));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::io::{self, IoSlice};

    use ottla_model::batch::{BatchBuilder, NewRecord, stamp};
    use ottla_model::compression::Compression;
    use ottla_model::{LeaderEpoch, TimestampMs};
    use parking_lot::Mutex;

    use super::*;

    /// A file that records the size of each read.
    #[derive(Debug)]
    struct Noted {
        bytes: Vec<u8>,
        reads: Mutex<Vec<usize>>,
    }

    impl DiskFile for Noted {
        fn size(&self) -> io::Result<u64> {
            Ok(self.bytes.len() as u64)
        }

        fn modified(&self) -> io::Result<TimestampMs> {
            Ok(TimestampMs(0))
        }

        fn set_modified(&self, _: TimestampMs) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<usize> {
            self.reads.lock().push(buffer.len());
            let rest = &self.bytes[offset as usize..];
            let read = rest.len().min(buffer.len());
            buffer[..read].copy_from_slice(&rest[..read]);
            Ok(read)
        }

        fn write_at(&self, _: &[IoSlice<'_>], _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn set_len(&self, _: u64) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn allocate(&self, _: Range<u64>) -> io::Result<()> {
            Err(io::ErrorKind::Unsupported.into())
        }

        fn sync_data(&self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A segment of `count` batches with values of `value_bytes`.
    fn segment(count: i64, value_bytes: usize) -> Noted {
        let mut bytes = Vec::new();
        let value = vec![7; value_bytes];
        for base in 0..count {
            let mut builder = BatchBuilder::new(Compression::None);
            let record = NewRecord {
                timestamp: TimestampMs(base),
                value: Some(&value),
                ..NewRecord::default()
            };
            builder.push(&record).unwrap();
            let mut batch = builder.build().unwrap().to_vec();
            stamp(&mut batch, Offset(base), LeaderEpoch(0), None);
            bytes.extend(batch);
        }
        Noted {
            bytes,
            reads: Mutex::default(),
        }
    }

    fn scan(file: &Noted) -> Vec<i64> {
        let end = file.bytes.len() as u64;
        let file: &dyn DiskFile = file;
        let mut scanner = Scanner::new(file, Path::new("segment"), 0, end, Offset::ZERO);
        let mut bases = Vec::new();
        while let Some((_, header)) = scanner.next().unwrap() {
            bases.push(header.base_offset.0);
        }
        bases
    }

    #[test]
    fn small_batches_are_gone_over_in_few_large_reads() {
        let file = segment(20_000, 100);
        assert_eq!(scan(&file), (0..20_000).collect::<Vec<_>>());
        let reads = file.reads.lock();
        assert!(
            reads.len() <= 8 + file.bytes.len() / BLOCK_BYTES_MAX,
            "{}",
            reads.len()
        );
    }

    #[test]
    fn of_large_batches_little_more_than_the_headers_is_read() {
        let file = segment(50, 100_000);
        assert_eq!(scan(&file), (0..50).collect::<Vec<_>>());
        let reads = file.reads.lock();
        assert_eq!(reads.len(), 50);
        assert!(reads.iter().all(|bytes| *bytes <= BLOCK_BYTES));
    }
}
