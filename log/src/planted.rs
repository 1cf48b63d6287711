//! Bugs that tests plant on purpose, to prove that the crash matrix finds them. A bug belongs to
//! one simulated disk and affects only the stores on it, so tests can run side by side.
//!
//! They exist only with the feature `planted-bugs`, which no other crate enables and which a build
//! without debug assertions refuses. Without the feature, every check in this file is a constant.

#[cfg(all(feature = "planted-bugs", not(debug_assertions)))]
compile_error!("the feature `planted-bugs` is for tests; a release must not have it");

use crate::disk::{Disk, DiskFile};

/// A bug.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[cfg_attr(not(feature = "planted-bugs"), allow(dead_code))]
pub enum Bug {
    /// Appends are reported as durable after the write, before the sync.
    AcknowledgeBeforeSync,
    /// The journal syncs its oldest file instead of the current one.
    SyncOfTheWrongFile,
    /// The rename of a new checkpoint is not synced before the journal is recycled.
    NoDirectorySyncAfterRename,
    /// A checkpoint skips the sync of the whole file system.
    WholeSyncLeftOut,
    /// The journal continues in files whose names are not durable.
    SpareWithoutItsName,
    /// The journal ignores a failed sync.
    IgnoredSyncError,
    /// A truncation is not written to the journal.
    TruncationNotJournaled,
    /// Old frames in a recycled file are accepted as new ones.
    RecycledFrameAccepted,
    /// The saved state of producers survives a truncation below its offset.
    ProducersOutliveACut,
    /// Readers of segments do not verify checksums.
    ChecksumSkipped,
    /// A checkpoint does not sync the extents of segments.
    ExtentsNotSynced,
    /// A truncation leaves the extents of its segment.
    ExtentsOutliveACut,
    /// A start forgets that the journal's files may hold extents, and recycles them.
    RetainedFileRecycled,
    /// The garbage collector removes a file before the copies of its extents are synced.
    CopyNotSynced,
}

#[cfg(feature = "planted-bugs")]
pub(crate) fn in_disk(disk: &dyn Disk, bug: Bug) -> bool {
    disk.planted() == Some(bug)
}

#[cfg(feature = "planted-bugs")]
pub(crate) fn in_file(file: &dyn DiskFile, bug: Bug) -> bool {
    file.planted() == Some(bug)
}

#[cfg(not(feature = "planted-bugs"))]
pub(crate) const fn in_disk(_: &dyn Disk, _: Bug) -> bool {
    false
}

#[cfg(not(feature = "planted-bugs"))]
pub(crate) const fn in_file(_: &dyn DiskFile, _: Bug) -> bool {
    false
}
