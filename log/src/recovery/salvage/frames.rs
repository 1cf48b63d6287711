//! The intact frames of a corrupt journal, in their order, and the gaps between them.

use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::disk::OpenMode;
use crate::error::{IoContext as _, LogError};
use crate::shared::Shared;
use crate::wal::salvage::{FoundFrame, frames_in, log_of};
use crate::wal::{WalPosition, file_numbers, file_path};

/// What a journal has behind its checkpoint.
#[derive(Debug)]
pub(super) enum Part {
    Frame(FoundFrame),
    /// Frames are missing. If that is one corrupt frame, its bytes.
    Gap(Option<FoundFrame>),
}

/// What becomes of a file of the corrupt journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FileRole {
    /// It continues the files before it, so extents may refer to it.
    InOrder,
    Spare,
    /// It belongs to another journal, or has another file's name.
    Misplaced,
}

#[derive(Debug)]
pub(super) struct Remains {
    pub parts: Vec<Part>,
    /// The position behind the last frame that counts; 0 if there is none.
    pub end: WalPosition,
    pub files: Vec<(u64, FileRole)>,
}

/// The numbers of the files in a directory that may be missing.
pub(super) fn numbers_in(shared: &Shared, dir: &std::path::Path) -> Result<Vec<u64>, LogError> {
    match file_numbers(&*shared.disk, dir) {
        Err(error) if error.is_not_found() => Ok(Vec::new()),
        listed => listed,
    }
}

/// The identity that most files of the journal name, retained ones included.
pub(super) fn usual_id(shared: &Shared) -> Result<Option<u64>, LogError> {
    let mut votes: BTreeMap<u64, usize> = BTreeMap::new();
    for dir in [&shared.dirs.journal, &shared.dirs.retained] {
        for number in numbers_in(shared, dir)? {
            if let Some(id) = id_in(shared, file_path(dir, number))? {
                *votes.entry(id).or_default() += 1;
            }
        }
    }
    Ok(votes.into_iter().max_by_key(|it| it.1).map(|it| it.0))
}

fn id_in(shared: &Shared, path: PathBuf) -> Result<Option<u64>, LogError> {
    let file = shared.disk.open(&path, OpenMode::Existing);
    file.and_then(|file| log_of(&*file)).or_log("read", &path)
}

pub(super) fn read(shared: &Shared, id: u64, from: WalPosition) -> Result<Remains, LogError> {
    let (mut frames, mut files, mut end) = (Vec::new(), Vec::new(), WalPosition(0));
    for number in numbers_in(shared, &shared.dirs.journal)? {
        let path = file_path(&shared.dirs.journal, number);
        let found = frames_in(&*shared.disk, &path, id).or_log("read", &path)?;
        let intact = || found.iter().filter(|frame| frame.is_intact);
        let role = match intact().map(FoundFrame::behind).max() {
            Some(behind) if behind > end => {
                end = behind;
                FileRole::InOrder
            }
            Some(behind) if behind > from => FileRole::Misplaced,
            None if id_in(shared, path)?.is_some_and(|other| other != id) => FileRole::Misplaced,
            _ => FileRole::Spare,
        };
        files.push((number, role));
        frames.extend(found.into_iter().filter(|frame| frame.behind() > from));
    }
    let parts = in_order(frames, from);
    let last = parts.iter().rev().find_map(|part| match part {
        Part::Frame(frame) => Some(frame.behind()),
        Part::Gap(_) => None,
    });
    let end = last.unwrap_or(end.min(from));
    Ok(Remains { parts, end, files })
}

/// The frames that continue at `from`. Those behind a torn write were never acknowledged, and are
/// left out: a gap counts only if a later frame says that it was synced.
fn in_order(frames: Vec<FoundFrame>, from: WalPosition) -> Vec<Part> {
    let (mut intact, corrupt): (Vec<_>, Vec<_>) = frames.into_iter().partition(|it| it.is_intact);
    // Of two frames at one position, the one that was written after a torn write comes first.
    intact.sort_by_key(|frame| (frame.position, std::cmp::Reverse(frame.synced)));
    let synced = intact.iter().map(|frame| frame.synced).max();
    let (mut parts, mut next, mut last_crc) = (Vec::new(), from, None);
    for frame in intact {
        if frame.position > next {
            if synced <= Some(next) {
                break;
            }
            let fills = |it: &&FoundFrame| it.position == next && it.behind() == frame.position;
            parts.push(Part::Gap(corrupt.iter().find(fills).cloned()));
        } else if frame.position < next || last_crc.is_some_and(|crc| crc != frame.previous_crc) {
            continue;
        }
        (next, last_crc) = (frame.behind(), Some(frame.crc));
        parts.push(Part::Frame(frame));
    }
    parts
}
