//! The batches of one log that journal files still have. They are the last copy if the list of a
//! segment's extents is lost, or if a file has lost its name.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use ottla_model::batch::each_batch;
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};

use super::contents::Contents;
use crate::disk::{OpenMode, read_readable};
use crate::entry::{Entry, HEADER_BYTES, decode};
use crate::error::{IoContext as _, LogError};
use crate::partition::{IntactRun, run_of};
use crate::segment::check_batch;
use crate::shared::Shared;
use crate::wal::salvage::frames_in;
use crate::wal::{file_numbers, file_path};

/// Where the batches are, by their leader epoch and the offset after them.
#[derive(Debug, Default)]
pub(crate) struct JournalCopies(BTreeMap<(LeaderEpoch, Offset), BatchPlace>);

#[derive(Debug, Clone, Copy)]
struct BatchPlace {
    base: Offset,
    file: u64,
    at: u64,
    bytes: usize,
}

impl JournalCopies {
    /// Reads the files that may have these offsets of a log.
    pub fn find(
        shared: &Shared,
        id: TopicIdPartition,
        offsets: Range<Offset>,
    ) -> Result<JournalCopies, LogError> {
        let Shared { disk, dirs, .. } = shared;
        // In the order in which a file moves.
        let mut numbers = file_numbers(&**disk, &dirs.journal)?;
        if shared.retained.are_used() {
            for number in file_numbers(&**disk, &dirs.retained)? {
                let contents = Contents::of(shared, number)?;
                numbers.extend(contents.overlaps(id, &offsets).then_some(number));
            }
        }
        let (mut copies, wal_id) = (BTreeMap::new(), shared.journal_id.load(Ordering::Acquire));
        for file in numbers {
            let frames = in_either_dir(shared, file, |path| frames_in(&**disk, path, wal_id))?;
            for frame in frames.into_iter().flatten().filter(|it| it.is_intact) {
                let Some((_, Entry::Append(batches))) =
                    decode(&frame.payload).filter(|it| it.0 == id)
                else {
                    continue;
                };
                let mut at = frame.payload_at + HEADER_BYTES as u64;
                for (header, _) in each_batch(&batches) {
                    let (base, next, bytes) =
                        (header.base_offset, header.next_offset(), header.size);
                    if base < offsets.end && next > offsets.start {
                        let place = BatchPlace {
                            base,
                            file,
                            at,
                            bytes,
                        };
                        copies.insert((header.leader_epoch, next), place);
                    }
                    at += bytes as u64;
                }
            }
        }
        Ok(JournalCopies(copies))
    }

    /// The first run of the wanted batches, about `max_bytes` of them.
    pub fn read(
        &self,
        shared: &Shared,
        wanted: Range<Offset>,
        epoch: LeaderEpoch,
        max_bytes: usize,
    ) -> Result<Option<IntactRun>, LogError> {
        let (mut covered, mut batches) = (None::<Range<Offset>>, Vec::new());
        let of_epoch = (epoch, wanted.start.next())..=(epoch, Offset(i64::MAX));
        for ((_, next), place) in self.0.range(of_epoch) {
            let continues = covered.as_ref().is_none_or(|it| it.end == place.base);
            if *next > wanted.end || !continues || batches.len() > max_bytes {
                break;
            }
            let read = in_either_dir(shared, place.file, |path| {
                let file = shared.disk.open(path, OpenMode::Existing)?;
                read_readable(&*file, place.at, place.bytes)
            })?;
            // The journal may have reused the file since it was searched.
            let is_same = |batch: &Vec<u8>| {
                let header = check_batch(Path::new(""), 0, batch);
                header.is_ok_and(|it| (it.base_offset, it.leader_epoch) == (place.base, epoch))
            };
            if let Some(batch) = read.filter(is_same) {
                batches.extend(batch);
                covered = Some(covered.map_or(place.base, |it| it.start)..*next);
            }
        }
        Ok(covered.map(|it| run_of(it.start.max(wanted.start)..it.end, batches.into())))
    }
}

/// Reads a file of the journal where it is now; `None` if it is gone.
fn in_either_dir<T>(
    shared: &Shared,
    number: u64,
    read: impl Fn(&Path) -> std::io::Result<T>,
) -> Result<Option<T>, LogError> {
    let paths: [PathBuf; 2] =
        [&shared.dirs.journal, &shared.dirs.retained].map(|dir| file_path(dir, number));
    for path in paths {
        match read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            read => return read.or_log("read", &path).map(Some),
        }
    }
    Ok(None)
}
