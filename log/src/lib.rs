//! The storage of a node: a write-ahead log, and a store of partition logs on top of it. Its
//! callers hand it directories, batches and offsets. It knows nothing of leaders, in-sync replicas,
//! high watermarks, topic names or connections. All calls block; no async runtime is needed.
//! ```text
//! append ──► tail cache (readable at once)
//!    └─────► journal: one write, one sync for all logs ──► "flushed" ──► lane: segments
//!                                                            checkpoint ◄──┘ (syncs, trims)
//! compactor: sealed segments ──► one compacted file ──► journal ──► lane: takes their place
//! collector: retained journal files with garbage ──► their extents are copied into segments
//! ```

mod checkpoint;
mod compaction;
mod contention;
mod damage;
pub mod disk;
pub mod dump;
mod entry;
mod erasure;
mod error;
mod handles;
mod lanes;
mod partition;
#[cfg(feature = "planted-bugs")]
pub mod planted;
#[cfg(not(feature = "planted-bugs"))]
mod planted;
mod queue;
mod recovery;
mod retained;
mod segment;
mod set_aside;
mod shared;
pub mod store;
mod swap;
mod syncs;
pub mod unit;
pub mod verify;
pub mod wal;

pub use compaction::{Cleaner, Compacted, CompactionNeed, Compactor, Fate, KnownProducers};
pub use damage::Damage;
pub use disk::{Disk, RealDisk, SimDisk};
pub use erasure::Eraser;
pub use error::{LogError, ReadError};
pub use partition::{
    CorruptSegment, FileBatches, IntactRun, LogMoment, PartitionLog, ReadOutcome, SavedProducers,
    SegmentRewrite,
};
pub use set_aside::{Loss, SetAside};
pub use store::{
    CompactionSettings, FatalObserver, FlushObserver, Flushed, LogSettings, LogStore,
    PendingDeletion, StoreConfig, StoreFormat, StoreStats,
};
pub use wal::{Preparing, Wal, WalConfig, WalFrame, WalPosition, WalReach};
