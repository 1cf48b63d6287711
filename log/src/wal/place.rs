//! References to bytes in the files of a write-ahead log.

use super::frame::{FRAME_HEADER_BYTES, FrameHeader, frame_bytes};

/// A byte in a file of a write-ahead log. Numbers of used files are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilePlace {
    pub file: u64,
    pub at: u64,
    pub wal: WalTag,
}

impl FilePlace {
    /// Whether this is the payload of the file's first frame.
    pub fn begins_file(self) -> bool {
        self.at == FRAME_HEADER_BYTES as u64
    }

    pub fn plus(self, bytes: usize) -> FilePlace {
        let at = self.at + bytes as u64;
        FilePlace { at, ..self }
    }
}

/// The low half of a log's random identity, or 0 if that is unknown. All logs use the same file
/// names, so the tag exposes files that were copied from another log directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct WalTag(pub u32);

impl WalTag {
    pub const UNKNOWN: WalTag = WalTag(0);
    /// The number of bytes that [`WalTag::matches_file`] needs of a header.
    pub const HEADER_BYTES: usize = FRAME_HEADER_BYTES;

    pub fn of_id(id: u64) -> WalTag {
        WalTag(id as u32)
    }

    /// Whether a file may belong to the log with this tag. `header_at` reads at a position.
    ///
    /// Corruption of the first header does not cost the whole file: a file with an unreadable
    /// header is accepted, and so is a file whose second frame has the tag.
    pub fn matches_file<E>(self, header_at: impl Fn(u64) -> Result<Vec<u8>, E>) -> Result<bool, E> {
        let has_tag = |header: &FrameHeader| self.matches(WalTag::of_id(header.wal_id));
        match FrameHeader::peek(&header_at(0)?, 0) {
            Some(first) if !has_tag(&first) => {
                let second = header_at(frame_bytes(first.length as usize))?;
                Ok(FrameHeader::peek(&second, 0).is_some_and(|it| has_tag(&it)))
            }
            _ => Ok(true),
        }
    }

    /// An unknown tag matches every tag.
    pub fn matches(self, other: WalTag) -> bool {
        self == other || self == WalTag::UNKNOWN || other == WalTag::UNKNOWN
    }
}
