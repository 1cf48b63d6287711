//! Tells a segment's file from that of another segment. A batch does not name its partition, so the
//! batches of a file that has taken this name can look intact.

use std::path::Path;

use ottla_model::Offset;

use super::{Scanner, Segment, check_batch};
use crate::disk::DiskFile;
use crate::error::{IoContext as _, ReadError};

/// The checksums of the first and the last batch of a segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Fingerprint {
    pub first_crc: u32,
    pub last_crc: u32,
}

impl Fingerprint {
    pub const UNKNOWN_CRC: u32 = 0;
}

impl Segment {
    /// Refuses a file with another intact batch in place of the first or the last one. A corrupt
    /// batch there proves nothing about the others.
    pub fn check_identity(&self, file: &dyn DiskFile, path: &Path) -> Result<(), ReadError> {
        let Fingerprint {
            first_crc,
            last_crc,
        } = self.fingerprint;
        for (at, crc) in [(0, first_crc), (self.last_batch_at, last_crc)] {
            match has_other_batch(file, path, at, crc) {
                Ok(true) => {
                    let what = "this batch was never written to this segment; the file belongs to \
                                another partition or another time";
                    return Err(ReadError::damaged(path, at, what));
                }
                Err(error) if !error.is_damage() => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}

fn has_other_batch(file: &dyn DiskFile, path: &Path, at: u64, crc: u32) -> Result<bool, ReadError> {
    if crc == Fingerprint::UNKNOWN_CRC {
        return Ok(false);
    }
    let size = file.size().or_read("get the size of", path)?;
    let found = Scanner::new(file, path, at, size, Offset::ZERO).next()?;
    let Some((_, other)) = found.filter(|(_, header)| header.crc != crc) else {
        return Ok(false);
    };
    let batch = file.read_to_vec(at, other.size).or_read("read", path)?;
    check_batch(path, at, &batch).map(|_| true)
}
