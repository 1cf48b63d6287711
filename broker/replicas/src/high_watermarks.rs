//! The high watermarks that a broker's replicas have known, across restarts. Each is a lower bound
//! of what is committed, so an old or missing entry does no harm.
//!
//! The file is overwritten in place. Each entry has, big endian: topic id, partition, the leader
//! epoch of the last committed record, the offset after it, and a CRC-32C of these.

use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Buf as _;
use ottla_broker_core::partition::CommittedEnd;
use ottla_log::Disk;
use ottla_log::disk::OpenMode;
use ottla_model::checksum::crc32c;
use ottla_model::{LeaderEpoch, Offset, PartitionIndex, TopicId, TopicIdPartition};
use parking_lot::Mutex;

const FILE: &str = "high-watermarks";
const ENTRY_BYTES: usize = 36;

type Entries = BTreeMap<TopicIdPartition, CommittedEnd>;

pub struct HighWatermarks {
    disk: Arc<dyn Disk>,
    path: PathBuf,
    saved: Mutex<Entries>,
}

impl HighWatermarks {
    /// Reads the file in the broker's folder of the data directory.
    pub fn open(disk: Arc<dyn Disk>, dir: &std::path::Path) -> HighWatermarks {
        let path = dir.join(FILE);
        let bytes = disk.read(&path).unwrap_or_default();
        let saved = Mutex::new(bytes.as_chunks().0.iter().filter_map(decode).collect());
        HighWatermarks { disk, path, saved }
    }

    pub fn saved(&self, id: TopicIdPartition) -> Option<CommittedEnd> {
        self.saved.lock().get(&id).copied()
    }

    /// Replaces the entries, unless they are the same. Blocks.
    pub fn save(&self, entries: Entries) -> io::Result<()> {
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

fn encode(id: TopicIdPartition, end: CommittedEnd) -> Vec<u8> {
    let mut entry = id.topic.as_bytes().to_vec();
    entry.extend(id.partition.0.to_be_bytes());
    entry.extend(end.epoch.0.to_be_bytes());
    entry.extend(end.offset.0.to_be_bytes());
    entry.extend(crc32c(&entry).to_be_bytes());
    entry
}

fn decode(entry: &[u8; ENTRY_BYTES]) -> Option<(TopicIdPartition, CommittedEnd)> {
    let (topic, mut rest) = entry.split_first_chunk()?;
    let id = TopicIdPartition::new(TopicId::from_bytes(*topic), PartitionIndex(rest.get_i32()));
    let end = CommittedEnd {
        epoch: LeaderEpoch(rest.get_i32()),
        offset: Offset(rest.get_i64()),
    };
    (encode(id, end) == entry).then_some((id, end))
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
        open().save([(id(0), end), (id(1), end)].into()).unwrap();
        disk.flip_bit(&Path::new("/").join(FILE), 8 * 30).unwrap();
        assert_eq!(
            [0, 1].map(|index| open().saved(id(index))),
            [None, Some(end)]
        );
    }
}
