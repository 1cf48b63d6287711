//! The extents of a segment: the ranges whose bytes are in a retained journal file. The segment's
//! own file has a hole for each. The format is persisted.
//!
//! `BASE.extents` has an entry of 32 bytes for each extent, so no entry crosses a sector. Entries
//! ascend by position and by journal file. Big endian:
//!
//! | at | bytes | field |
//! |---|---|---|
//! | 0 | 8 | position in the segment |
//! | 8 | 8 | number of the journal file |
//! | 16 | 4 | tag of the journal |
//! | 20 | 4 | position in the journal file |
//! | 24 | 4 | length |
//! | 28 | 4 | CRC-32C of the fields before |
//!
//! An invalid entry is skipped. A crash can leave such an entry behind the checkpointed part.
//! Elsewhere it exposes a hole, which readers report as corruption.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};

use ottla_model::checksum::crc32c;

use super::Source;
use crate::disk::{Disk, DiskFile, OpenMode};
use crate::wal::{FilePlace, WalTag};

const ENTRY_BYTES: u64 = 32;
const EXTENSION: &str = "extents";
/// The number of entries in one read.
const ENTRIES_PER_READ: u64 = 256;

/// A range of a segment, and where its bytes are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Extent {
    pub position: u64,
    pub bytes: u32,
    pub place: FilePlace,
}

impl Extent {
    pub fn end(&self) -> u64 {
        self.position.saturating_add(u64::from(self.bytes))
    }

    fn encode(&self) -> [u8; ENTRY_BYTES as usize] {
        let mut out = [0; ENTRY_BYTES as usize];
        out[0..8].copy_from_slice(&self.position.to_be_bytes());
        out[8..16].copy_from_slice(&self.place.file.to_be_bytes());
        out[16..20].copy_from_slice(&self.place.wal.0.to_be_bytes());
        // A journal file has at most 4 GiB.
        out[20..24].copy_from_slice(&(self.place.at as u32).to_be_bytes());
        out[24..28].copy_from_slice(&self.bytes.to_be_bytes());
        let crc = crc32c(&out[..28]);
        out[28..].copy_from_slice(&crc.to_be_bytes());
        out
    }

    fn decode(entry: &[u8]) -> Option<Extent> {
        let number = |at: usize| Some(u64::from_be_bytes(*entry.get(at..)?.first_chunk()?));
        let extent = Extent {
            position: number(0)?,
            place: FilePlace {
                file: number(8)?,
                wal: WalTag((number(16)? >> 32) as u32),
                at: number(20)? >> 32,
            },
            bytes: (number(24)? >> 32) as u32,
        };
        (extent.encode() == entry).then_some(extent)
    }
}

/// The path of the extents of the segment at this path.
pub(crate) fn extents_path(segment: &Path) -> PathBuf {
    segment.with_extension(EXTENSION)
}

/// The segments in a log's directory that have extents. `dir` may be a symbolic link. A missing
/// directory and a plain file have no segments.
pub(crate) fn segments_with_extents(disk: &dyn Disk, dir: &Path) -> io::Result<Vec<PathBuf>> {
    use io::ErrorKind::{NotADirectory, NotFound};
    let entries = match disk.list(dir) {
        Err(error) if matches!(error.kind(), NotFound | NotADirectory) => Vec::new(),
        listed => listed?,
    };
    let segment_of =
        |path: PathBuf| (path.extension()? == EXTENSION).then(|| path.with_extension("log"));
    Ok(entries
        .iter()
        .filter_map(|it| segment_of(dir.join(&it.name)))
        .collect())
}

/// The last extent of the segment at this path.
pub(crate) fn last_extent(disk: &dyn Disk, segment: &Path) -> io::Result<Option<Extent>> {
    match disk.open(&extents_path(segment), OpenMode::Existing) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        file => ExtentList::of(&*file?, true)?.last(),
    }
}

/// The entries that an extents file has at one moment.
pub(crate) struct ExtentList<'a> {
    file: &'a dyn DiskFile,
    source: Source<'a>,
    file_bytes: u64,
}

impl<'a> ExtentList<'a> {
    pub(super) fn of(file: &'a dyn DiskFile, may_block: bool) -> io::Result<ExtentList<'a>> {
        Ok(ExtentList {
            file,
            source: Source::new(file, may_block),
            file_bytes: file.size()?,
        })
    }

    fn count(&self) -> u64 {
        self.file_bytes / ENTRY_BYTES
    }

    /// The valid entries with these indexes.
    fn read(&self, indexes: Range<u64>) -> io::Result<Vec<Extent>> {
        let count = indexes.end.min(self.count()).saturating_sub(indexes.start);
        if count == 0 {
            return Ok(Vec::new());
        }
        let bytes = (count * ENTRY_BYTES) as usize;
        let read = || {
            let read = self.source.read(indexes.start * ENTRY_BYTES, bytes)?;
            let entries = read.as_chunks::<{ ENTRY_BYTES as usize }>().0.iter();
            Ok(entries
                .filter_map(|it| Extent::decode(it))
                .collect::<Vec<_>>())
        };
        match read() {
            // A truncation may have rewritten an entry during the read.
            Ok(valid) if (valid.len() as u64) < count => read(),
            first => first,
        }
    }

    /// The number of entries up to the last extent for which `is_before` holds. It must hold for
    /// all earlier extents.
    pub fn count_before(&self, is_before: impl Fn(&Extent) -> bool) -> io::Result<u64> {
        let (mut low, mut high) = (0, self.count());
        while low < high {
            let middle = low + (high - low) / 2;
            let mut found = self.read(middle..middle + 1)?;
            if found.is_empty() {
                found = self.read_from(middle, |_| true)?;
            }
            match found.first() {
                Some(extent) if is_before(extent) => low = middle + 1,
                _ => high = middle,
            }
        }
        Ok(low)
    }

    /// The extents from this index on, at least up to the first for which `is_enough` holds.
    pub fn read_from(
        &self,
        mut index: u64,
        is_enough: impl Fn(&Extent) -> bool,
    ) -> io::Result<Vec<Extent>> {
        let mut extents = Vec::new();
        while index < self.count() && !extents.last().is_some_and(&is_enough) {
            extents.extend(self.read(index..index + ENTRIES_PER_READ)?);
            index += ENTRIES_PER_READ;
        }
        Ok(extents)
    }

    /// The last valid extent.
    pub fn last(&self) -> io::Result<Option<Extent>> {
        let count = match self.has_invalid_end()? {
            true => self.count_before(|_| true)?,
            false => self.count(),
        };
        Ok(self.read(count.saturating_sub(1)..count)?.pop())
    }

    /// Whether the file ends with an invalid or incomplete entry.
    pub fn has_invalid_end(&self) -> io::Result<bool> {
        let count = self.count();
        Ok(!self.file_bytes.is_multiple_of(ENTRY_BYTES)
            || count > 0 && self.read(count - 1..count)?.is_empty())
    }

    pub(super) fn append(self, extents: &[Extent]) -> io::Result<()> {
        self.write(self.count(), extents)
    }

    /// Removes everything at and behind this position of the segment.
    pub(super) fn truncate(self, position: u64) -> io::Result<()> {
        let kept = self.count_before(|it| it.position < position)?;
        let last = self.read(kept.saturating_sub(1)..kept)?.pop();
        if let Some(last) = last.filter(|it| it.end() > position) {
            let bytes = (position - last.position) as u32;
            self.write(kept - 1, &[Extent { bytes, ..last }])?;
        }
        match self.file_bytes == kept * ENTRY_BYTES {
            true => Ok(()),
            false => self.file.set_len(kept * ENTRY_BYTES),
        }
    }

    fn write(&self, index: u64, extents: &[Extent]) -> io::Result<()> {
        let bytes: Vec<u8> = extents.iter().flat_map(Extent::encode).collect();
        self.file
            .write_at(&[IoSlice::new(&bytes)], index * ENTRY_BYTES)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::disk::SimDisk;

    fn extent(number: u64) -> Extent {
        Extent {
            position: 100 * number,
            bytes: 60,
            place: FilePlace {
                file: 1 + number / 10,
                at: 7,
                wal: WalTag(0x0a0b_0c0d),
            },
        }
    }

    #[test]
    fn the_bytes_of_an_extent_never_change() {
        let bytes = extent(20).encode();
        let hex: String = bytes[..28].iter().map(|it| format!("{it:02x}")).collect();
        assert_eq!(
            hex,
            "00000000000007d000000000000000030a0b0c0d000000070000003c"
        );
        assert_eq!(bytes[28..], crc32c(&bytes[..28]).to_be_bytes());
        assert_eq!(Extent::decode(&bytes), Some(extent(20)));
    }

    #[test]
    fn an_entry_of_zeros_or_with_a_flipped_bit_is_invalid() {
        assert_eq!(Extent::decode(&[0; 32]), None);
        for bit in 0..256 {
            let mut bytes = extent(20).encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Extent::decode(&bytes), None, "bit {bit}");
        }
    }

    #[test]
    fn a_truncation_shortens_an_extent_removes_a_torn_end_and_skips_a_corrupt_entry() {
        let file = SimDisk::new()
            .open("/a".as_ref(), OpenMode::Create)
            .unwrap();
        let list = || ExtentList::of(&*file, true).unwrap();
        let mut all: Vec<_> = (0..700).map(extent).collect();
        list().append(&all).unwrap();
        file.set_len(702 * ENTRY_BYTES + 5).unwrap();
        assert!(list().has_invalid_end().unwrap());
        assert_eq!(list().last().unwrap(), Some(extent(699)));
        assert_eq!(list().read_from(0, |_| false).unwrap(), all);

        // The search begins at this entry.
        file.write_at(&[IoSlice::new(&[9])], 351 * ENTRY_BYTES)
            .unwrap();
        list().truncate(60_025).unwrap();
        all.truncate(601);
        all[600].bytes = 25;
        all.remove(351);
        assert!(!list().has_invalid_end().unwrap());
        assert_eq!(list().read_from(0, |_| false).unwrap(), all);
    }
}
