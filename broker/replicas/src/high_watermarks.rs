//! The high watermarks that a broker's replicas have known, across restarts. Each is a lower bound
//! of what is committed, so an old or missing entry does no harm. The file also has the offset
//! below which each log may lack tombstones.
//!
//! The file is overwritten in place. Each entry has, big endian: topic id, partition, the leader
//! epoch of the last committed record, the offset after it (0 if there is none), the bound of
//! removed tombstones, and a CRC-32C of these.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Buf as _;
use ottla_broker_core::partition::CommittedEnd;
use ottla_log::Disk;
use ottla_log::disk::OpenMode;
use ottla_model::checksum::crc32c;
use ottla_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition};
use parking_lot::Mutex;
use tokio::sync::Notify;

const FILE: &str = "high-watermarks";
const ENTRY_BYTES: usize = 44;

type Entries = BTreeMap<TopicIdPartition, Saved>;

/// What a replica keeps across restarts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Saved {
    pub committed: Option<CommittedEnd>,
    pub tombstones_removed_to: Offset,
}

/// Tells that a high watermark has advanced. While a save is due, a note writes nothing.
#[derive(Debug, Default)]
pub struct Unsaved {
    is_due: AtomicBool,
    became_due: Notify,
}

impl Unsaved {
    pub fn note(&self) {
        if !self.is_due.load(Ordering::SeqCst) {
            self.is_due.store(true, Ordering::SeqCst);
            self.became_due.notify_one();
        }
    }

    /// Waits for the first advance since the last call.
    pub async fn wait(&self) {
        self.became_due.notified().await;
        self.is_due.store(false, Ordering::SeqCst);
    }
}

pub struct HighWatermarks {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    saved: Mutex<Entries>,
    /// Held during a save.
    has_failed: Mutex<bool>,
}

impl HighWatermarks {
    /// Reads the file in the broker's folder of the data directory.
    pub fn open(disk: Arc<dyn Disk>, dir: &std::path::Path) -> HighWatermarks {
        let path = dir.join(FILE);
        let bytes = disk.read(&path).unwrap_or_default();
        let saved = Mutex::new(bytes.as_chunks().0.iter().filter_map(decode).collect());
        HighWatermarks {
            disk,
            path,
            saved,
            has_failed: Mutex::default(),
        }
    }

    pub fn saved(&self, id: TopicIdPartition) -> Saved {
        self.saved.lock().get(&id).copied().unwrap_or_default()
    }

    /// Replaces the entries, unless they are the same. Warns of the first failure in a row. Blocks.
    pub fn save(&self, current: impl FnOnce() -> Entries) {
        let mut has_failed = self.has_failed.lock();
        let written = self.write(current());
        if let (Err(error), false) = (&written, *has_failed) {
            tracing::warn!(path = %self.path.display(), %error,
                "could not save the high watermarks; will try again");
        }
        *has_failed = written.is_err();
    }

    fn write(&self, entries: Entries) -> io::Result<()> {
        if *self.saved.lock() == entries {
            return Ok(());
        }
        let bytes: Vec<u8> = entries
            .iter()
            .flat_map(|(id, end)| encode(*id, *end))
            .collect();
        let file = self.disk.open(&self.path, OpenMode::Create)?;
        file.write_at(&[IoSlice::new(&bytes)], 0)?;
        if file.size()? > bytes.len() as u64 {
            file.set_len(bytes.len() as u64)?;
        }
        file.sync_data()?;
        *self.saved.lock() = entries;
        Ok(())
    }
}

fn encode(id: TopicIdPartition, saved: Saved) -> Vec<u8> {
    let (epoch, offset) = saved
        .committed
        .map_or((0, 0), |end| (end.epoch.0, end.offset.0));
    let mut entry = id.topic.as_bytes().to_vec();
    entry.extend(id.partition.0.to_be_bytes());
    entry.extend(epoch.to_be_bytes());
    entry.extend(offset.to_be_bytes());
    entry.extend(saved.tombstones_removed_to.0.to_be_bytes());
    entry.extend(crc32c(&entry).to_be_bytes());
    entry
}

fn decode(entry: &[u8; ENTRY_BYTES]) -> Option<(TopicIdPartition, Saved)> {
    let (topic, mut rest) = entry.split_first_chunk()?;
    let id = TopicIdPartition::new(TopicId::from_bytes(*topic), PartitionIndex(rest.get_i32()));
    let end = CommittedEnd {
        epoch: LeaderEpoch(rest.get_i32()),
        offset: Offset(rest.get_i64()),
    };
    let saved = Saved {
        committed: (end.offset > Offset::ZERO).then_some(end),
        tombstones_removed_to: Offset(rest.get_i64()),
    };
    (encode(id, saved) == entry).then_some((id, saved))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_log::SimDisk;

    use super::*;

    #[test]
    fn a_corrupt_entry_costs_no_other() {
        let disk = SimDisk::new();
        let open = || HighWatermarks::open(Arc::new(disk.clone()), Path::new("/"));
        let id = |index| TopicIdPartition::new(TopicId::from_bytes([1; 16]), PartitionIndex(index));
        let end = CommittedEnd {
            epoch: LeaderEpoch(3),
            offset: Offset(70),
        };
        let saved = Saved {
            committed: Some(end),
            tombstones_removed_to: Offset(9),
        };
        open().save(|| [(id(0), saved), (id(1), saved)].into());
        disk.flip_bit(&Path::new("/").join(FILE), 8 * 30).unwrap();
        assert_eq!(
            [0, 1].map(|index| open().saved(id(index))),
            [Saved::default(), saved]
        );
    }
}
