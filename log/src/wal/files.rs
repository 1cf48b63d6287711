//! The files of a write-ahead log: their names, their creation, and the file with the log's
//! identity.

use std::ffi::OsStr;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_model::checksum::crc32c;

use super::{FileKind, WalFile};
use crate::disk::{BLOCK_BYTES, Disk, OpenMode};
use crate::error::{IoContext as _, LogError};

const ID_MAGIC: u32 = 0x4f54_5749;
const ID_BYTES: usize = 16;

/// A file of a log. Its number gives only the order of files; the position of its frames is in its
/// first frame.
pub(crate) fn file_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:020}.wal"))
}

/// The numbers of the files in `dir`, ascending.
pub(crate) fn list(disk: &dyn Disk, dir: &Path) -> Result<Vec<u64>, LogError> {
    let entries = disk.list(dir).or_log("list", dir)?;
    let number = |name: &OsStr| name.to_str()?.strip_suffix(".wal")?.parse().ok();
    let mut numbers: Vec<u64> = entries
        .iter()
        .filter_map(|entry| number(&entry.name))
        .collect();
    numbers.sort_unstable();
    Ok(numbers)
}

/// Opens a file that has not been read yet.
pub(super) fn open(
    disk: &dyn Disk,
    dir: &Path,
    number: u64,
    mode: OpenMode,
) -> Result<WalFile, LogError> {
    let path = file_path(dir, number);
    let file = disk.open(&path, mode).or_log("open", &path)?;
    let size = file.size().or_log("get the size of", &path)?;
    Ok(WalFile {
        number,
        base: 0,
        path,
        file,
        size,
        kind: FileKind::Recycled,
    })
}

impl WalFile {
    /// The same file, opened for writing whole blocks, past the page cache where possible.
    pub fn past_cache(self, disk: &Arc<dyn Disk>) -> Result<WalFile, LogError> {
        let path = &self.path;
        let file = disk.open(path, OpenMode::WritePastCache);
        let file = file.or_log("open", path)?;
        Ok(WalFile { file, ..self })
    }

    /// Has the file retained. It is written through the page cache, where its readers find it.
    pub fn retain(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), LogError> {
        self.kind = FileKind::Retained(dir.to_owned());
        self.reopen(disk)
    }

    fn reopen(&mut self, disk: &dyn Disk) -> Result<(), LogError> {
        let mode = match self.kind {
            FileKind::Retained(_) => OpenMode::Existing,
            _ => OpenMode::WritePastCache,
        };
        self.file = disk.open(&self.path, mode).or_log("open", &self.path)?;
        Ok(())
    }

    /// The end of its whole blocks. Files are created with whole blocks only.
    pub fn room(&self) -> u64 {
        self.size - self.size % BLOCK_BYTES as u64
    }

    /// Extends the file to whole blocks that hold `bytes`. A spare may be open on a disk that fails
    /// when it is full, so the file is opened anew on the log's own, which waits.
    pub fn grow(&mut self, disk: &Arc<dyn Disk>, bytes: u64) -> Result<(), LogError> {
        self.reopen(&**disk)?;
        self.extend(bytes.next_multiple_of(BLOCK_BYTES as u64))
    }

    /// Extends a shorter file to this length, durably.
    pub fn extend(&mut self, size: u64) -> Result<(), LogError> {
        if self.size < size {
            let path = &self.path;
            self.file
                .allocate(0..size)
                .or_log("allocate space for", path)?;
            self.file.sync_data().or_log("sync", path)?;
            self.size = self.file.size().or_log("get the size of", path)?;
        }
        Ok(())
    }
}

/// Creates a file, allocates its space and makes its name durable.
pub(super) fn create(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    number: u64,
    size: u64,
) -> Result<WalFile, LogError> {
    let mut file = open(&**disk, dir, number, OpenMode::Create)?;
    file.extend(size)?;
    disk.sync_dir(dir).or_log("sync", dir)?;
    file.past_cache(disk)
}

pub(super) fn id_path(dir: &Path) -> PathBuf {
    dir.join("id")
}

/// The log's identity, which must exist if the log has files.
pub(super) fn load_id(
    disk: &dyn Disk,
    dir: &Path,
    has_files: bool,
) -> Result<Option<u64>, LogError> {
    let path = id_path(dir);
    if disk.exists(&path).or_log("check for", &path)? {
        let file = disk.open(&path, OpenMode::Existing).or_log("open", &path)?;
        let mut bytes = [0; ID_BYTES];
        let read = file.read_at(&mut bytes, 0).or_log("read", &path)?;
        let id = decode_id(&bytes[..read])
            .ok_or_else(|| LogError::corrupt(&path, 0, "the log's identity cannot be read"));
        return id.map(Some);
    }
    if has_files {
        let what = "the file with the log's identity is missing, but the log has files";
        return Err(LogError::corrupt(&path, 0, what));
    }
    Ok(None)
}

/// The log's identity from the directory, or `id_if_new` if the directory has no log.
pub(super) fn load_or_create_id(
    disk: &Arc<dyn Disk>,
    dir: &Path,
    id_if_new: u64,
    has_files: bool,
) -> Result<u64, LogError> {
    if let Some(id) = load_id(&**disk, dir, has_files)? {
        return Ok(id);
    }
    save_id(disk, dir, id_if_new).map(|()| id_if_new)
}

pub(super) fn save_id(disk: &Arc<dyn Disk>, dir: &Path, id: u64) -> Result<(), LogError> {
    let path = id_path(dir);
    let temporary = dir.join("id.tmp");
    let file = disk
        .open(&temporary, OpenMode::CreateEmpty)
        .or_log("create", &temporary)?;
    file.write_at(&[IoSlice::new(&encode_id(id))], 0)
        .or_log("write", &temporary)?;
    file.sync_data().or_log("sync", &temporary)?;
    disk.rename(&temporary, &path)
        .or_log("rename", &temporary)?;
    disk.sync_dir(dir).or_log("sync", dir)
}

fn encode_id(id: u64) -> [u8; ID_BYTES] {
    let mut bytes = [0; ID_BYTES];
    bytes[0..4].copy_from_slice(&ID_MAGIC.to_be_bytes());
    bytes[4..12].copy_from_slice(&id.to_be_bytes());
    let crc = crc32c(&bytes[..12]);
    bytes[12..16].copy_from_slice(&crc.to_be_bytes());
    bytes
}

fn decode_id(bytes: &[u8]) -> Option<u64> {
    let bytes: &[u8; ID_BYTES] = bytes.try_into().ok()?;
    let id = u64::from_be_bytes(*bytes[4..].first_chunk()?);
    (*bytes == encode_id(id)).then_some(id)
}
