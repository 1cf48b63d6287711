//! The checkpoint: what the segments of every log durably hold, and the position from which the
//! journal must be replayed over them. The format is persisted. It is stored twice, and a rename
//! replaces each file as a whole.
//!
//! Big endian: magic, version, journal position, the journal's identity, whether removed records
//! remain, and the number of logs. Each log has its id, the position up to which its segments
//! contain the journal, its start and end, the offset up to which it was compacted, its leader
//! epochs, its segments and the state of its deleted batches. A CRC-32C of everything ends the
//! file.

use std::collections::BTreeMap;
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};

use bytes::Bytes;
use ottla_model::checksum::crc32c;
use ottla_model::{LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicId, TopicIdPartition};

use crate::disk::{Disk, OpenMode};
use crate::error::{IoContext as _, LogError, is_of_the_file};
use crate::partition::{Epochs, Physical};
use crate::planted::{self, Bug};
use crate::segment::{Fingerprint, Segment, SegmentIndex};
use crate::wal::WalPosition;

const MAGIC: u32 = 0x4f54_434b;
/// Version 1 has no offset up to which a log was compacted.
pub(crate) const VERSION_PLAIN: u32 = 2;
/// The same format. The version keeps programs out that would take extents for corruption.
pub(crate) const VERSION_WITH_EXTENTS: u32 = 3;
/// Adds the journal's identity, whether removed records remain, the state of deleted batches, and
/// what tells that the files of a segment are its own and complete.
pub(crate) const VERSION_WITH_FINGERPRINTS: u32 = 4;
const FILES: [&str; 2] = ["checkpoint", "checkpoint.copy"];

/// The contents of a checkpoint.
#[derive(Debug)]
pub(crate) struct Checkpoint {
    /// The segments contain all journal entries before this position.
    pub position: WalPosition,
    pub logs: BTreeMap<TopicIdPartition, Physical>,
    pub version: u32,
    pub journal_id: Option<u64>,
    /// Whether files may still have records that were removed from their logs.
    pub has_remains: bool,
}

impl Default for Checkpoint {
    fn default() -> Checkpoint {
        Checkpoint {
            position: WalPosition::default(),
            logs: BTreeMap::new(),
            version: VERSION_PLAIN,
            journal_id: None,
            has_remains: false,
        }
    }
}

/// What the two files of a checkpoint have.
#[derive(Debug, Default)]
pub(crate) struct Loaded {
    /// `None` if both are missing.
    pub checkpoint: Option<Checkpoint>,
    /// What is wrong with the file that was not used, if it exists.
    pub fault: Option<LogError>,
    pub are_files_equal: bool,
}

impl Checkpoint {
    /// The paths of the checkpoint of the store in `root`.
    pub fn paths(root: &Path) -> [PathBuf; 2] {
        FILES.map(|name| root.join(name))
    }

    pub fn has_extents(&self) -> bool {
        let mut segments = self.logs.values().flat_map(|log| &log.segments);
        segments.any(|segment| segment.extent_bytes > 0)
    }

    /// Replaces the checkpoint in `root`.
    pub fn save(&self, disk: &dyn Disk, root: &Path) -> Result<(), LogError> {
        let (temporary, bytes) = (root.join("checkpoint.tmp"), self.encode());
        for path in Checkpoint::paths(root) {
            let file = disk
                .open(&temporary, OpenMode::CreateEmpty)
                .or_log("create", &temporary)?;
            file.write_at(&[IoSlice::new(&bytes)], 0)
                .or_log("write", &temporary)?;
            file.sync_data().or_log("sync", &temporary)?;
            disk.rename(&temporary, &path)
                .or_log("rename", &temporary)?;
        }
        if planted::in_disk(disk, Bug::NoDirectorySyncAfterRename) {
            return Ok(());
        }
        disk.sync_dir(root).or_log("sync", root)
    }

    /// Reads the checkpoint in `root`. `journal_id` is what the journal says of itself, and
    /// `next_serial` numbers the segments.
    ///
    /// # Errors
    /// [`LogError::Corrupt`] if neither file is intact.
    pub fn load(
        disk: &dyn Disk,
        root: &Path,
        journal_id: Option<u64>,
        next_serial: &mut dyn FnMut() -> u64,
    ) -> Result<Loaded, LogError> {
        let (mut intact, mut contents, mut fault) = (Vec::new(), Vec::new(), None);
        for path in Checkpoint::paths(root) {
            let bytes = match disk.read(&path) {
                Err(error) if error.kind() == ErrorKind::NotFound => continue,
                Err(error) if is_of_the_file(&error) => Vec::new(),
                read => read.or_log("read", &path)?,
            };
            if let Some(newer) = version_of(&bytes).filter(|it| *it > VERSION_WITH_FINGERPRINTS) {
                let what = format!("version {newer}");
                return Err(LogError::Newer { path, what });
            }
            if !contents.contains(&bytes) {
                let what = "its checksum or its structure is invalid";
                match Checkpoint::decode(&bytes, next_serial) {
                    Some(checkpoint) => intact.push(checkpoint),
                    None => fault = Some(LogError::corrupt(&path, 0, what)),
                }
            }
            contents.push(bytes);
        }
        let prefers_copy = match &intact[..] {
            [first, copy] if first.journal_id == copy.journal_id => {
                // A version before 0.5 leaves the copy as it is.
                copy.journal_id.is_some() && copy.position > first.position
            }
            [first, copy] => first.journal_id.is_some() && copy.journal_id == journal_id,
            _ => false,
        };
        let checkpoint = intact.into_iter().nth(usize::from(prefers_copy));
        if let (None, Some(fault)) = (&checkpoint, &fault) {
            return Err(fault.clone());
        }
        Ok(Loaded {
            checkpoint,
            fault,
            are_files_equal: matches!(&contents[..], [first, copy] if first == copy),
        })
    }

    fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        out.extend(MAGIC.to_be_bytes());
        out.extend(self.version.to_be_bytes());
        out.extend(self.position.0.to_be_bytes());
        let has_fingerprints = self.version >= VERSION_WITH_FINGERPRINTS;
        if has_fingerprints {
            out.extend(self.journal_id.unwrap_or_default().to_be_bytes());
            out.push(u8::from(self.has_remains));
        }
        out.extend((self.logs.len() as u32).to_be_bytes());
        for (id, log) in &self.logs {
            out.extend(id.topic.as_bytes());
            out.extend(id.partition.0.to_be_bytes());
            out.extend(log.applied.0.to_be_bytes());
            out.extend(log.log_start.0.to_be_bytes());
            out.extend(log.end.0.to_be_bytes());
            out.extend(log.cleaned_to.0.to_be_bytes());
            out.extend((log.epochs.entries().len() as u32).to_be_bytes());
            for (epoch, start) in log.epochs.entries() {
                out.extend(epoch.0.to_be_bytes());
                out.extend(start.0.to_be_bytes());
            }
            out.extend((log.segments.len() as u32).to_be_bytes());
            for segment in &log.segments {
                out.extend(segment.base.0.to_be_bytes());
                out.extend(segment.bytes.to_be_bytes());
                out.extend(segment.last_batch_at.to_be_bytes());
                out.extend(segment.first_timestamp.0.to_be_bytes());
                out.extend(segment.max_timestamp.0.to_be_bytes());
                if has_fingerprints {
                    out.extend(segment.fingerprint.first_crc.to_be_bytes());
                    out.extend(segment.fingerprint.last_crc.to_be_bytes());
                    out.extend(segment.extent_bytes.to_be_bytes());
                }
            }
            if has_fingerprints {
                out.extend((log.deleted_batches.len() as u32).to_be_bytes());
                out.extend_from_slice(&log.deleted_batches);
            }
        }
        let crc = crc32c(&out);
        out.extend(crc.to_be_bytes());
        out
    }

    fn decode(bytes: &[u8], next_serial: &mut dyn FnMut() -> u64) -> Option<Checkpoint> {
        let (body, crc) = bytes.split_last_chunk()?;
        if crc32c(body) != u32::from_be_bytes(*crc) {
            return None;
        }
        let mut reader = Reader { rest: body };
        if reader.u32()? != MAGIC {
            return None;
        }
        let version = reader.u32()?;
        if !(1..=VERSION_WITH_FINGERPRINTS).contains(&version) {
            return None;
        }
        let position = WalPosition(reader.u64()?);
        let (journal_id, has_remains) = match version {
            VERSION_WITH_FINGERPRINTS => (Some(reader.u64()?), reader.take()? != [0]),
            _ => (None, true),
        };
        let mut logs = BTreeMap::new();
        for _ in 0..reader.u32()? {
            let topic = TopicId::from_bytes(reader.take()?);
            let partition = PartitionIndex(reader.u32()? as i32);
            let log = reader.log(version, next_serial)?;
            logs.insert(TopicIdPartition::new(topic, partition), log);
        }
        reader.rest.is_empty().then_some(Checkpoint {
            position,
            logs,
            version,
            journal_id,
            has_remains,
        })
    }
}

/// The version of an intact checkpoint.
fn version_of(bytes: &[u8]) -> Option<u32> {
    let (body, crc) = bytes.split_last_chunk()?;
    let mut reader = Reader { rest: body };
    let whole = crc32c(body) == u32::from_be_bytes(*crc) && reader.u32()? == MAGIC;
    if whole { reader.u32() } else { None }
}

struct Reader<'a> {
    rest: &'a [u8],
}

impl Reader<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (bytes, rest) = self.rest.split_first_chunk()?;
        self.rest = rest;
        Some(*bytes)
    }

    fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_be_bytes)
    }

    fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_be_bytes)
    }

    fn offset(&mut self) -> Option<Offset> {
        self.take().map(|bytes| Offset(i64::from_be_bytes(bytes)))
    }

    fn timestamp(&mut self) -> Option<TimestampMs> {
        self.take()
            .map(|bytes| TimestampMs(i64::from_be_bytes(bytes)))
    }

    fn log(&mut self, version: u32, next_serial: &mut dyn FnMut() -> u64) -> Option<Physical> {
        let applied = WalPosition(self.u64()?);
        let log_start = self.offset()?;
        let end = self.offset()?;
        let cleaned_to = match version {
            1 => Offset::ZERO,
            _ => self.offset()?,
        };
        let mut epochs = Vec::new();
        for _ in 0..self.u32()? {
            let epoch = LeaderEpoch(self.u32()? as i32);
            epochs.push((epoch, self.offset()?));
        }
        let mut segments = Vec::new();
        for _ in 0..self.u32()? {
            let base = self.offset()?;
            let bytes = self.u64()?;
            let mut segment = Segment {
                serial: next_serial(),
                base,
                bytes,
                last_batch_at: self.u64()?,
                first_timestamp: self.timestamp()?,
                max_timestamp: self.timestamp()?,
                index: SegmentIndex::Files,
                indexed_bytes: bytes,
                fingerprint: Fingerprint::default(),
                extent_bytes: 0,
            };
            if version >= VERSION_WITH_FINGERPRINTS {
                segment.fingerprint.first_crc = self.u32()?;
                segment.fingerprint.last_crc = self.u32()?;
                segment.extent_bytes = self.u64()?;
            }
            segments.push(segment);
        }
        if let Some(active) = segments.last_mut() {
            active.index = SegmentIndex::Unknown;
        }
        let deleted_bytes = match version {
            VERSION_WITH_FINGERPRINTS => self.u32()? as usize,
            _ => 0,
        };
        Some(Physical {
            deleted_batches: Bytes::copy_from_slice(self.rest.split_off(..deleted_bytes)?),
            log_start,
            end,
            epochs: Epochs::from_entries(epochs),
            dir_exists: !segments.is_empty(),
            segments,
            applied,
            cleaned_to,
            generation: 0,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn example() -> Checkpoint {
        let id = TopicIdPartition::new(TopicId::from_bytes([7; 16]), PartitionIndex(2));
        let log = Physical {
            log_start: Offset(3),
            end: Offset(9),
            epochs: Epochs::from_entries(vec![(LeaderEpoch(1), Offset(3))]),
            segments: vec![Segment {
                bytes: 500,
                last_batch_at: 400,
                first_timestamp: TimestampMs(10),
                max_timestamp: TimestampMs(11),
                ..Segment::new(1, Offset(0))
            }],
            applied: WalPosition(64),
            cleaned_to: Offset(5),
            ..Physical::empty(Offset(9))
        };
        Checkpoint {
            position: WalPosition(48),
            logs: BTreeMap::from([(id, log)]),
            ..Checkpoint::default()
        }
    }

    #[test]
    fn the_bytes_of_a_checkpoint_never_change() {
        let bytes = example().encode();
        let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let expected = [
            "4f54434b00000002",
            "0000000000000030",
            "00000001",
            "07070707070707070707070707070707",
            "00000002",
            "0000000000000040",
            "0000000000000003",
            "0000000000000009",
            "0000000000000005",
            "00000001",
            "00000001",
            "0000000000000003",
            "00000001",
            "0000000000000000",
            "00000000000001f4",
            "0000000000000190",
            "000000000000000a",
            "000000000000000b",
        ]
        .concat();
        assert_eq!(hex[..hex.len() - 8], expected);
        let read = Checkpoint::decode(&bytes, &mut || 1).unwrap();
        assert_eq!(read.encode(), bytes);
        let logs: Vec<_> = read.logs.values().collect();
        assert_eq!(logs[0].cleaned_to, Offset(5));
    }

    #[test]
    fn a_checkpoint_of_the_first_version_is_read() {
        let mut bytes = example().encode();
        let cleaned_to = 20 + 20 + 24;
        bytes.drain(cleaned_to..cleaned_to + 8);
        bytes[7] = 1;
        let body = bytes.len() - 4;
        let crc = crc32c(&bytes[..body]);
        bytes[body..].copy_from_slice(&crc.to_be_bytes());
        let read = Checkpoint::decode(&bytes, &mut || 1).unwrap();
        let logs: Vec<_> = read.logs.values().collect();
        assert_eq!(logs[0].cleaned_to, Offset::ZERO);
        assert_eq!(logs[0].segments[0].bytes, 500);
    }

    #[test]
    fn a_checkpoint_with_any_byte_changed_or_missing_is_none() {
        let bytes = example().encode();
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 0x10;
            assert!(Checkpoint::decode(&changed, &mut || 1).is_none(), "{at}");
            assert!(Checkpoint::decode(&bytes[..at], &mut || 1).is_none());
        }
    }
}
