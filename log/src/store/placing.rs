//! Large appends are *placed*: their batches go straight to a segment, and the journal has only
//! their headers. So each record reaches the disk once. The append is durable when the journal and
//! then the segment are synced. Small appends are in the journal, because one sync for many logs is
//! what makes them fast.
//!
//! Placed batches are found again by their position behind what the log had before. Therefore a log
//! whose records were truncated or removed otherwise gets no placed batches until a checkpoint
//! contains its new state. Large appends to such a log make that checkpoint due early.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use ottla_model::{Offset, TopicIdPartition};

use crate::entry::{Op, encoded_bytes};
use crate::error::{IoContext as _, LogError};
use crate::partition::{NamedFile, PartitionLog};
use crate::planted::{self, Bug};
use crate::shared::{Queued, Shared};

/// The logs whose appends in this group are placed, each with the first offset of them.
pub(super) fn choose(shared: &Shared, items: &[Queued]) -> BTreeMap<TopicIdPartition, Offset> {
    struct Appended<'a> {
        log: &'a PartitionLog,
        from: Offset,
        bytes: usize,
        has_other_changes: bool,
    }
    let least = shared.place_from_bytes.load(Ordering::Relaxed);
    if items.iter().map(|it| encoded_bytes(&it.op)).sum::<usize>() < least {
        return BTreeMap::new();
    }
    let mut logs: BTreeMap<TopicIdPartition, Appended<'_>> = BTreeMap::new();
    for Queued { log, op, .. } in items {
        let appended = logs.entry(log.id()).or_insert(Appended {
            log,
            from: Offset(i64::MAX),
            bytes: 0,
            has_other_changes: false,
        });
        match op {
            Op::Append { bytes, metas, .. } => {
                appended.bytes += bytes.len();
                let first = metas.first().map_or(appended.from, |meta| meta.base);
                appended.from = appended.from.min(first);
            }
            _ => appended.has_other_changes = true,
        }
    }
    let is_reckless = planted::in_disk(&*shared.disk, Bug::PlacedOverThePast);
    logs.retain(|_, it| it.bytes >= least && !it.has_other_changes);
    let mut chosen = BTreeMap::new();
    for (id, it) in logs {
        if is_reckless || it.log.may_place() {
            chosen.insert(id, it.from);
        } else {
            let unplaced = &shared.unplaced_bytes;
            unplaced.fetch_add(it.bytes as u64, Ordering::Relaxed);
        }
    }
    chosen
}

/// Makes placed batches durable. The write-back of all files starts before the first wait, so that
/// the file system commits their metadata together.
pub(super) fn sync<'a>(
    shared: &Shared,
    placed: impl Iterator<Item = &'a (Arc<PartitionLog>, Offset)> + Clone,
) -> Result<(), LogError> {
    if planted::in_disk(&*shared.disk, Bug::PlacedWithoutSync) {
        return Ok(());
    }
    let mut files: Vec<NamedFile> = Vec::new();
    for (log, from) in placed.clone() {
        files.extend(log.files_from(*from)?);
    }
    for (path, file) in &files {
        file.start_write_back(0, 0).or_log("write", path)?;
    }
    for (path, file) in &files {
        shared.syncs.run(path, || file.sync_data())?;
    }
    for (log, _) in placed {
        log.sync_new_names()?;
    }
    Ok(())
}
