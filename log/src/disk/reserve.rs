//! Space that a store holds in a file, and gives up piece by piece when its file system is full.
//! Freeing space takes writes, too: a checkpoint, and the copies of the garbage collector.

use std::io;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;

use super::{Disk, DiskFile, OpenMode, is_want_of_room};

/// The reserve is given up in this many pieces, because another program may take what is free.
const PIECES: u64 = 32;

#[derive(Debug, Default)]
pub(crate) struct Reserve(Mutex<Option<ReserveFile>>);

#[derive(Debug)]
struct ReserveFile {
    file: Arc<dyn DiskFile>,
    held_bytes: u64,
    wanted_bytes: u64,
}

impl Reserve {
    /// Takes over what an earlier run has left of the file.
    pub fn open(&self, disk: &dyn Disk, path: &Path, wanted_bytes: u64) -> io::Result<()> {
        let file = disk.open(path, OpenMode::Create)?;
        let size = file.size()?;
        if size > wanted_bytes {
            file.set_len(wanted_bytes)?;
        }
        // A copy of the directory may have made the file sparse.
        let held_bytes = size.min(wanted_bytes);
        let _ = file.allocate(0..held_bytes);
        *self.0.lock() = Some(ReserveFile {
            file,
            held_bytes,
            wanted_bytes,
        });
        Ok(())
    }

    pub fn held_bytes(&self) -> u64 {
        self.0.lock().as_ref().map_or(0, |file| file.held_bytes)
    }

    /// Takes back what was given up, if as much again stays free.
    pub fn refill(&self, free_bytes: u64) {
        let mut reserve = self.0.lock();
        let Some(reserve) = reserve.as_mut() else {
            return;
        };
        let missing = reserve.wanted_bytes - reserve.held_bytes;
        if missing == 0 || free_bytes / 2 < missing {
            return;
        }
        match reserve.file.allocate(0..reserve.wanted_bytes) {
            Ok(()) => reserve.held_bytes = reserve.wanted_bytes,
            Err(_) => _ = reserve.file.set_len(reserve.held_bytes),
        }
    }

    /// Repeats a call that fails for lack of space, while there is a piece to give up.
    pub fn spend_on<T>(&self, mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        loop {
            match call() {
                Err(error) if is_want_of_room(&error) && self.give_up_piece() => {}
                result => return result,
            }
        }
    }

    fn give_up_piece(&self) -> bool {
        let mut reserve = self.0.lock();
        let Some(reserve) = reserve.as_mut().filter(|file| file.held_bytes > 0) else {
            return false;
        };
        let piece = reserve.wanted_bytes.div_ceil(PIECES);
        reserve.held_bytes = reserve.held_bytes.saturating_sub(piece);
        reserve.file.set_len(reserve.held_bytes).is_ok()
    }
}
