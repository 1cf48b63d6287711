//! The configuration of a store and of a log, and a store's statistics.

use std::hash::{BuildHasher as _, Hasher as _, RandomState};
use std::sync::Arc;
use std::time::Duration;

use ottla_model::TopicIdPartition;

use crate::unit::{Scheduler, Threads};
use crate::wal::{Preparing, WalPosition};

/// The settings of a store: one per data directory.
#[derive(Debug, Clone)]
pub struct StoreConfig {
    /// Runs the store's background work.
    pub scheduler: Arc<dyn Scheduler>,
    /// The newest format that the store writes until it is allowed more, or finds more.
    pub format: StoreFormat,
    /// The size of one journal file, in bytes. A larger append gets a larger file.
    pub journal_file_bytes: u64,
    /// The maximum number of spare journal files. If a checkpoint releases more than this, the
    /// journal must fill new files with zeros under load, which costs the disk as much as the
    /// appends.
    pub journal_spare_files: usize,
    /// When spare journal files are prepared, and by which thread.
    pub journal_preparing: Preparing,
    /// A random number: the identity of a new journal.
    pub journal_id_if_new: u64,
    /// The maximum size of a group commit, in bytes.
    pub group_bytes_max: usize,
    /// Appends to a log that have this size together, when the journal commits them, may stay in
    /// the journal's file as an extent of their segment. By default none do.
    pub extent_bytes_min: usize,
    /// How often the garbage collector looks at the retained journal files. With `None`, it runs
    /// only in [`LogStore::collect_garbage`](super::LogStore::collect_garbage).
    pub collect_interval: Option<Duration>,
    /// The space that the store holds for its own writes on a full disk, in bytes.
    pub reserve_bytes: u64,
    /// The owner refuses appends below this free space, so garbage must be gone by then.
    pub free_bytes_min: u64,
    /// The number of threads that write segments.
    pub lanes: usize,
    /// How long appends that the journal has may wait for their segments, so that one write takes
    /// many.
    pub linger: Duration,
    /// A checkpoint is made after this many journal bytes, or after half of them if few files were
    /// written. The journal can grow to eight times this size; then it waits for a checkpoint.
    pub checkpoint_bytes: u64,
    /// A checkpoint is made after this time if anything has changed, in milliseconds.
    pub checkpoint_ms: u64,
    /// With at least this many files and directories to sync, a checkpoint syncs the whole file
    /// system if possible. That is much less work, but also waits for the writes of other programs.
    pub sync_whole_from: usize,
    /// How far the index files of an active segment and the saved state of producers may lag, in
    /// bytes of batches. A start can read about this much in a moment.
    pub saved_lag_bytes: u64,
    /// The maximum size of the batches that stay in memory after they are in segments, in bytes.
    pub cache_bytes: u64,
    /// The maximum size of the batches that wait for segments, in bytes. Beyond it, the journal
    /// waits.
    pub segment_backlog_bytes: usize,
    /// The maximum number of open files with batches or extents.
    pub open_files_max: usize,
    /// The maximum size of the cached indexes of sealed segments, in bytes.
    pub index_cache_bytes: usize,
    /// The maximum size of compaction's table of keys, in bytes.
    pub compaction_memory_bytes: usize,
    /// The maximum number of bytes that compaction reads and writes in a second.
    pub compaction_bytes_per_second: u64,
    /// The number of threads that recover logs when the store is opened.
    pub recovery_threads: usize,
    /// Whether opening verifies the checksum of every stored batch instead of only each log's last
    /// one.
    pub verify_all_on_open: bool,
    /// The directory was in use before, so a missing store counts as damage.
    pub must_exist: bool,
    /// [`LogStore::journal_end`](super::LogStore::journal_end) after the last shutdown, if the
    /// store was not opened since. Nothing can be lost behind it.
    pub closed_at: Option<WalPosition>,
    /// The settings of a recovered log until it gets its own.
    pub default_settings: LogSettings,
}

/// What a store may write. Earlier versions do not open a store of a later format.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreFormat {
    Plain,
    /// Since version 0.4.
    Extents,
    /// Since version 0.5: checkpoints can tell a segment's files from wrong ones.
    Fingerprints,
}

/// The number of journal bytes per file to sync that makes a checkpoint worthwhile.
const CHECKPOINT_BYTES_PER_FILE: u64 = 256 * 1024;

/// The journal can hold this many times the bytes that make a checkpoint due. That leaves time for
/// a slow checkpoint and for the appends during it. With ten thousand files, a checkpoint takes
/// about ten seconds on a busy disk.
const JOURNAL_CHECKPOINTS_MAX: u64 = 8;

/// The maximum number of spare journal files.
const SPARE_FILES_MAX: usize = 16;

impl StoreConfig {
    /// Whether a checkpoint is due after this many journal bytes and with this many files to sync.
    /// The journal bytes determine the time of a start; the files determine the cost of a
    /// checkpoint.
    pub(crate) fn is_checkpoint_due(&self, journal_bytes: u64, dirty_files: usize) -> bool {
        let worth_it = CHECKPOINT_BYTES_PER_FILE.saturating_mul(dirty_files as u64);
        let early = worth_it.max(self.checkpoint_bytes / 2);
        journal_bytes >= early.min(self.checkpoint_bytes)
    }

    /// The maximum size of the journal since the last checkpoint, in bytes. Further appends wait.
    /// This bounds the journal and the time to replay it, however slowly the disk writes segments.
    pub(crate) fn journal_bytes_max(&self) -> u64 {
        self.checkpoint_bytes
            .saturating_mul(JOURNAL_CHECKPOINTS_MAX)
    }

    /// A lane lingers while fewer bytes wait for it. They cannot leave the tail cache meanwhile.
    pub(crate) fn linger_bytes(&self) -> usize {
        let share = self.cache_bytes / 2 / self.lanes.max(1) as u64;
        share.min(self.group_bytes_max as u64 / 2) as usize
    }

    /// How many spare files a journal should have: as many as one checkpoint releases, so that it
    /// needs no new files under load.
    pub fn spare_files_for(checkpoint_bytes: u64, journal_file_bytes: u64) -> usize {
        let files = checkpoint_bytes / journal_file_bytes.max(1);
        usize::try_from(files).map_or(SPARE_FILES_MAX, |files| (files + 1).min(SPARE_FILES_MAX))
    }
}

impl Default for StoreConfig {
    fn default() -> StoreConfig {
        StoreConfig {
            scheduler: Arc::new(Threads),
            format: StoreFormat::Fingerprints,
            journal_file_bytes: 32 * 1024 * 1024,
            journal_spare_files: 3,
            journal_preparing: Preparing::InBackground,
            journal_id_if_new: RandomState::new().build_hasher().finish(),
            group_bytes_max: 8 * 1024 * 1024,
            extent_bytes_min: usize::MAX,
            collect_interval: Some(Duration::from_secs(5)),
            reserve_bytes: 0,
            free_bytes_min: 0,
            lanes: 1,
            linger: Duration::ZERO,
            checkpoint_bytes: 64 * 1024 * 1024,
            checkpoint_ms: 60_000,
            sync_whole_from: 256,
            saved_lag_bytes: 1024 * 1024,
            cache_bytes: 64 * 1024 * 1024,
            segment_backlog_bytes: 64 * 1024 * 1024,
            open_files_max: 1024,
            index_cache_bytes: 16 * 1024 * 1024,
            compaction_memory_bytes: 16 * 1024 * 1024,
            compaction_bytes_per_second: 16 * 1024 * 1024,
            recovery_threads: 4,
            verify_all_on_open: false,
            must_exist: false,
            closed_at: None,
            default_settings: LogSettings::default(),
        }
    }
}

/// The settings of one log, from the topic's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogSettings {
    /// The size at which a segment is sealed, in bytes (`segment.bytes`).
    pub segment_bytes: u64,
    /// The span of record timestamps after which a segment is sealed, in milliseconds
    /// (`segment.ms`).
    pub segment_ms: i64,
    /// The log size above which old segments are deleted, in bytes (`retention.bytes`); `None`
    /// keeps them.
    pub retention_bytes: Option<u64>,
    /// The age above which old segments are deleted, in milliseconds (`retention.ms`); `None` keeps
    /// them.
    pub retention_ms: Option<i64>,
    /// When the log is compacted; `None` if it is not.
    pub compaction: Option<CompactionSettings>,
}

/// When a log is compacted, from the topic's settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CompactionSettings {
    /// The log is compacted when more than this share of it was not compacted yet, in thousandths
    /// (`min.cleanable.dirty.ratio`).
    pub min_dirty_permille: u32,
    /// Records younger than this are not compacted, in milliseconds (`min.compaction.lag.ms`).
    pub min_lag_ms: i64,
    /// Records older than this are compacted however few they are, in milliseconds
    /// (`max.compaction.lag.ms`).
    pub max_lag_ms: i64,
    /// How long a tombstone stays after compaction first processed it, in milliseconds
    /// (`delete.retention.ms`).
    pub delete_retention_ms: i64,
}

impl Default for CompactionSettings {
    /// Kafka's defaults.
    fn default() -> CompactionSettings {
        CompactionSettings {
            min_dirty_permille: 500,
            min_lag_ms: 0,
            max_lag_ms: i64::MAX,
            delete_retention_ms: 24 * 60 * 60 * 1000,
        }
    }
}

impl Default for LogSettings {
    /// Kafka's defaults.
    fn default() -> LogSettings {
        const WEEK_MS: i64 = 7 * 24 * 60 * 60 * 1000;
        LogSettings {
            segment_bytes: 1024 * 1024 * 1024,
            segment_ms: WEEK_MS,
            retention_bytes: None,
            retention_ms: Some(WEEK_MS),
            compaction: None,
        }
    }
}

/// Everything appended to a log up to a ticket is durable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Flushed {
    pub id: TopicIdPartition,
    pub ticket: u64,
}

/// Statistics of a store since it was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct StoreStats {
    /// Syncs of the journal, one for each group of appends.
    pub syncs: u64,
    /// Durable appends.
    pub appends: u64,
    /// The total size of their batches, in bytes.
    pub appended_bytes: u64,
    /// The largest number of appends that shared one sync.
    pub max_group: u64,
    /// Checkpoints.
    pub checkpoints: u64,
    /// The total size of the batches in memory, in bytes.
    pub cached_bytes: u64,
    /// The number of bytes that wait for the journal. A caller that can refuse requests should
    /// check it.
    pub queued_bytes: u64,
    /// Journal bytes that are durable but not in segments yet.
    pub backlog_bytes: u64,
    /// Journal bytes since the last checkpoint. A start after a crash replays them.
    pub journal_bytes: u64,
    /// Open segment files.
    pub open_files: u64,
    /// Whether a write is waiting for free space on the file system.
    pub awaits_room: bool,
    /// Whether the journal has its maximum size and is waiting for a checkpoint.
    pub awaits_checkpoint: bool,
    /// Compaction passes that replaced segments.
    pub compactions: u64,
    /// The number of bytes by which compaction reduced segments.
    pub compacted_away_bytes: u64,
    /// The size of the files in `retained/` when the garbage collector last looked, in bytes.
    pub retained_bytes: u64,
    /// The number of bytes that the garbage collector has copied into segments.
    pub collector_copied_bytes: u64,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_is_due_the_earlier_the_fewer_files_it_syncs() {
        let config = StoreConfig {
            checkpoint_bytes: 256 << 20,
            ..StoreConfig::default()
        };
        let due = |mebibytes: u64, files| config.is_checkpoint_due(mebibytes << 20, files);
        assert!(due(128, 12) && !due(127, 12));
        assert!(due(200, 800) && !due(199, 800));
        assert!(due(256, 1_000_000) && !due(255, 1_000_000));
    }

    #[test]
    fn a_journal_keeps_what_a_checkpoint_sets_free_within_bounds() {
        let spares = StoreConfig::spare_files_for;
        assert_eq!(spares(256 << 20, 64 << 20), 5);
        assert_eq!(spares(1 << 20, 64 << 20), 1);
        assert_eq!(spares(u64::MAX, 64 << 20), SPARE_FILES_MAX);
        assert_eq!(spares(1 << 20, 0), SPARE_FILES_MAX);
    }
}
