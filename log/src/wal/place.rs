//! References to bytes in the files of a write-ahead log.

use super::frame::{FRAME_HEADER_BYTES, FrameHeader};

/// A byte in a file of a write-ahead log. Numbers of used files are never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilePlace {
    pub file: u64,
    pub at: u64,
    pub wal: WalTag,
}

impl FilePlace {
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
    /// The number of bytes that [`WalTag::of_file`] needs.
    pub const HEADER_BYTES: usize = FRAME_HEADER_BYTES;

    pub(super) fn of_id(id: u64) -> WalTag {
        WalTag(id as u32)
    }

    /// The tag in the first bytes of a file.
    pub fn of_file(header: &[u8]) -> WalTag {
        FrameHeader::peek(header, 0).map_or(WalTag::UNKNOWN, |it| WalTag::of_id(it.wal_id))
    }

    /// An unknown tag matches every tag, so that a bad sector does not cost a whole file.
    pub fn matches(self, other: WalTag) -> bool {
        self == other || self == WalTag::UNKNOWN || other == WalTag::UNKNOWN
    }
}
