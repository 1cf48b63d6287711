//! A log's side of placed appends, which go straight to its segments (`store/placing.rs`).

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_model::Offset;

use super::PartitionLog;
use crate::disk::{DiskFile, OpenMode};
use crate::error::LogError;
use crate::segment::log_path;

/// A file, and its path for errors.
pub(crate) type NamedFile = (PathBuf, Arc<dyn DiskFile>);

impl PartitionLog {
    /// Whether the last checkpoint has a segment of this log, and nothing was truncated since.
    pub(crate) fn may_place(&self) -> bool {
        self.lock().is_anchored
    }

    /// The files of the segments with offsets at and above `from`.
    pub(crate) fn files_from(&self, from: Offset) -> Result<Vec<NamedFile>, LogError> {
        let segments: Vec<(u64, Offset)> = {
            let state = self.lock();
            let physical = &state.physical;
            let first = physical.segment_of(from).unwrap_or(0);
            let segments = physical.segments.iter().skip(first);
            segments.map(|it| (it.serial, it.base)).collect()
        };
        let open = |(serial, base)| {
            let path = log_path(&self.dir, base);
            let file = self
                .shared
                .handles
                .file(serial, &path, OpenMode::Existing)?;
            Ok((path, file))
        };
        segments.into_iter().map(open).collect()
    }

    /// Makes the names of segments durable that were begun since the last call.
    pub(crate) fn sync_new_names(&self) -> Result<(), LogError> {
        if self.has_new_names.swap(false, Ordering::AcqRel) {
            self.shared.sync_dir(&self.dir)?;
        }
        Ok(())
    }

    /// The lane will report a ticket of this log. Until it has, later tickets must wait.
    pub(crate) fn await_lane(&self) {
        self.awaited_groups.fetch_add(1, Ordering::AcqRel);
    }

    pub(crate) fn lane_has_told(&self) {
        self.awaited_groups.fetch_sub(1, Ordering::AcqRel);
    }

    pub(crate) fn awaits_lane(&self) -> bool {
        self.awaited_groups.load(Ordering::Acquire) > 0
    }
}
