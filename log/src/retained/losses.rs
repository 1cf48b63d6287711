//! Finds the logs whose extents were in a retained file that is lost or truncated. One such file
//! corrupts many logs, and the scrubber would need hours to reach them.
//!
//! The garbage collector removes files, too. Their extents are in the segments, so one intact
//! extent tells a collected file from a lost file.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::atomic::Ordering;

use ottla_model::Offset;

use crate::disk::{DiskFile, OpenMode};
use crate::error::{IoContext as _, ReadError};
use crate::segment::read_batches;
use crate::shared::Shared;
use crate::wal::{FilePlace, file_path};

/// What is known of a file that extents refer to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum FileState {
    Present { bytes: u64 },
    Missing,
    Collected,
}

/// Notes the corrupt segments, if a file may have been lost since the last call. Blocks.
pub(crate) fn find_lost_extents(shared: &Shared) {
    if !shared.retained.may_be_lost.swap(false, Ordering::AcqRel) {
        return;
    }
    let logs: Vec<_> = shared.catalog.lock().values().cloned().collect();
    let mut files = BTreeMap::new();
    for log in logs.iter().take_while(|_| !shared.journal.is_closed()) {
        for segment in log.written().iter().map(|written| &written.segment) {
            log.check_segment(segment, |path| {
                check_segment(shared, path, segment.bytes, &mut files)
            });
        }
    }
}

/// Checks the last extent that the first `bytes` of a segment have in each file.
fn check_segment(
    shared: &Shared,
    path: &Path,
    bytes: u64,
    files: &mut BTreeMap<u64, FileState>,
) -> Result<(), ReadError> {
    // This mode also opens the retained files anew. A removed file may still be open for readers.
    let segment = shared.handles.open_anew(path, OpenMode::PastCache);
    let segment = segment.or_read("open", path)?;
    let extents = segment.with_extents(|list| list.read_from(0, |it| it.end() >= bytes));
    let mut extents = extents
        .or_read("read the extents of", path)?
        .unwrap_or_default();
    extents.retain(|it| it.end() <= bytes);
    if let Some(foreign) = extents
        .iter()
        .find(|it| shared.retained.is_foreign(it.place))
    {
        let what = "its .extents file was copied from another log directory";
        return Err(ReadError::damaged(path, foreign.position, what));
    }
    let by_file = extents.chunk_by(|a, b| a.place.file == b.place.file);
    for extent in by_file.filter_map(<[_]>::last) {
        let number = extent.place.file;
        let file = file_path(&shared.dirs.retained, number);
        let state = match files.get(&number) {
            Some(known) => *known,
            None => file_state(shared, extent.place).or_read("open", &file)?,
        };
        files.insert(number, state);
        let fault = match state {
            FileState::Collected => continue,
            FileState::Present { bytes } if extent.place.at + u64::from(extent.bytes) <= bytes => {
                continue;
            }
            FileState::Present { .. } => "is truncated",
            FileState::Missing => {
                let (range, source) = (extent.position..extent.end(), &segment as &dyn DiskFile);
                match read_batches(source, path, range, Offset::ZERO, Offset(i64::MAX), 0) {
                    Err(ReadError::Damaged { .. }) => "is missing, or another file has its name",
                    read => {
                        read?;
                        files.insert(number, FileState::Collected);
                        continue;
                    }
                }
            }
        };
        let what = format!("the retained journal file {} {fault}", file.display());
        return Err(ReadError::damaged(path, extent.position, what));
    }
    Ok(())
}

fn file_state(shared: &Shared, place: FilePlace) -> std::io::Result<FileState> {
    Ok(match shared.retained.file_past_cache(place)? {
        Some(open) => FileState::Present {
            bytes: open.file.size()?,
        },
        None => FileState::Missing,
    })
}
