//! Reads the intact frames of one file of a write-ahead log, whatever is wrong with the others.

use std::io;
use std::path::Path;

use bytes::Bytes;

use super::WalPosition;
use super::frame::{ALIGNMENT, FRAME_HEADER_BYTES, FrameHeader, frame_bytes};
use crate::disk::{Disk, DiskFile, OpenMode, read_readable};

/// A frame that was found in a file.
#[derive(Debug, Clone)]
pub(crate) struct FoundFrame {
    pub position: WalPosition,
    /// Everything before this position was synced when the frame was written.
    pub synced: WalPosition,
    pub crc: u32,
    pub previous_crc: u32,
    /// The position of the payload in the file.
    pub payload_at: u64,
    pub payload: Bytes,
    /// If not, only the header is plausible.
    pub is_intact: bool,
}

impl FoundFrame {
    pub fn behind(&self) -> WalPosition {
        WalPosition(self.position.0 + frame_bytes(self.payload.len()))
    }
}

/// The identity of the log that the first header of a file names.
pub(crate) fn log_of(file: &dyn DiskFile) -> io::Result<Option<u64>> {
    Ok(header_at(file, 0)?.map(|header| header.wal_id))
}

/// Whether a file begins at another position of a log. One corrupt header does not prove that.
pub(crate) fn begins_elsewhere(file: &dyn DiskFile, position: WalPosition) -> io::Result<bool> {
    let Some(first) = header_at(file, 0)?.filter(|first| first.position != position.0) else {
        return Ok(false);
    };
    let second_at = frame_bytes(first.length as usize);
    let second = header_at(file, second_at)?;
    Ok(second.is_none_or(|second| second.position != position.0 + second_at))
}

fn header_at(file: &dyn DiskFile, at: u64) -> io::Result<Option<FrameHeader>> {
    let bytes = read_readable(file, at, FRAME_HEADER_BYTES)?;
    Ok(FrameHeader::peek(&bytes, 0))
}

/// The frames of the log `wal_id` in a file, in the file's order. A recycled file has older frames
/// behind the newer ones.
pub(crate) fn frames_in(disk: &dyn Disk, path: &Path, wal_id: u64) -> io::Result<Vec<FoundFrame>> {
    let file = disk.open(path, OpenMode::Existing)?;
    let bytes = Bytes::from(read_readable(&*file, 0, file.size()? as usize)?);
    let (mut frames, mut at) = (Vec::new(), 0);
    while at < bytes.len() {
        let header = FrameHeader::peek(&bytes, at).filter(|header| header.wal_id == wal_id);
        let payload_at = at + FRAME_HEADER_BYTES;
        let Some(header) = header.filter(|it| payload_at + it.length as usize <= bytes.len())
        else {
            at += ALIGNMENT;
            continue;
        };
        let frame = FoundFrame {
            position: WalPosition(header.position),
            synced: WalPosition(header.synced),
            crc: header.crc,
            previous_crc: header.previous,
            payload_at: payload_at as u64,
            payload: bytes.slice(payload_at..payload_at + header.length as usize),
            is_intact: header.is_whole(&bytes, at),
        };
        at += if frame.is_intact {
            frame_bytes(frame.payload.len()) as usize
        } else {
            ALIGNMENT
        };
        frames.push(frame);
    }
    Ok(frames)
}
