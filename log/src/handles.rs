//! Open files and loaded indexes of segments. Both are bounded: the least recently used are closed
//! and opened again when needed.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::disk::{Disk, DiskFile, OpenMode};
use crate::error::{IoContext as _, LogError};
use crate::retained::RetainedFiles;
use crate::segment::{SegmentFile, SparseIndex, StoredSegment};
use crate::shared::Dirs;

/// What was verified is forgotten this often. Only another program can load an evicted page
/// unnoticed, and this bounds how long such a page is trusted.
const VERIFIED_TIMEOUT: Duration = Duration::from_secs(60);
/// It is also forgotten at this many spans: about 8 GiB of batches, in 5 MiB of memory.
const VERIFIED_SPANS_MAX: usize = 65_536;

/// Once files are retained, the open files are divided into this many shares: for segments, for
/// their extents, and for retained files.
const FILE_SHARES: usize = 3;

/// Values by key, each with a weight. When the sum of the weights exceeds the limit, the least
/// recently used eighth is removed.
#[derive(Debug)]
pub(crate) struct Bounded<T> {
    values: HashMap<u64, (T, usize, u64)>,
    weight: usize,
    limit: usize,
    uses: u64,
}

impl<T: Clone> Bounded<T> {
    pub fn new(limit: usize) -> Bounded<T> {
        Bounded {
            values: HashMap::new(),
            weight: 0,
            limit,
            uses: 0,
        }
    }

    pub fn get(&mut self, key: u64) -> Option<T> {
        self.uses += 1;
        let (value, _, used) = self.values.get_mut(&key)?;
        *used = self.uses;
        Some(value.clone())
    }

    /// Returns the values that were removed to make room. The caller drops them outside of its
    /// lock.
    pub fn put(&mut self, key: u64, value: T, weight: usize) -> Vec<T> {
        self.uses += 1;
        let mut gone = Vec::from_iter(self.remove(key));
        self.weight += weight;
        self.values.insert(key, (value, weight, self.uses));
        if self.weight > self.limit {
            let mut by_age: Vec<_> = self.values.iter().map(|(k, v)| (v.2, *k)).collect();
            by_age.sort_unstable();
            for (_, key) in by_age {
                if self.weight <= self.limit - self.limit / 8 {
                    break;
                }
                gone.extend(self.remove(key));
            }
        }
        gone
    }

    pub fn clear(&mut self) {
        *self = Bounded::new(self.limit);
    }

    fn remove(&mut self, key: u64) -> Option<T> {
        let (value, weight, _) = self.values.remove(&key)?;
        self.weight -= weight;
        Some(value)
    }
}

/// Open segment files and indexes, by the serial of their segment.
#[derive(Debug)]
pub(crate) struct Handles {
    disk: Arc<dyn Disk>,
    files: Mutex<Bounded<Arc<SegmentFile>>>,
    files_max: usize,
    pub retained: Arc<RetainedFiles>,
    /// Since when the files remember verified spans, and how many.
    verified: Mutex<Option<(Instant, usize)>>,
    /// Cloned for each range that waits for `sendfile`, and so keeps its file open.
    pub lent: Arc<()>,
    indexes: Mutex<Bounded<Arc<SparseIndex>>>,
}

impl Handles {
    pub fn new(
        disk: Arc<dyn Disk>,
        dirs: &Dirs,
        files_max: usize,
        index_bytes_max: usize,
    ) -> Handles {
        Handles {
            retained: RetainedFiles::new(Arc::clone(&disk), dirs, files_max / FILE_SHARES),
            files_max,
            disk,
            verified: Mutex::default(),
            lent: Arc::default(),
            files: Mutex::new(Bounded::new(files_max)),
            indexes: Mutex::new(Bounded::new(index_bytes_max)),
        }
    }

    /// The open file of a segment.
    pub fn file(
        &self,
        serial: u64,
        path: &Path,
        mode: OpenMode,
    ) -> Result<Arc<SegmentFile>, LogError> {
        if mode != OpenMode::CreateEmpty
            && let Some(file) = self.files.lock().get(serial)
        {
            return Ok(file);
        }
        let file = self.open_anew(path, mode).or_log("open", path)?;
        // Without read-ahead: reads are large already, and the journal's writes would wait behind
        // the megabytes that the system reads ahead of a cold reader.
        file.no_read_ahead();
        let file = Arc::new(SegmentFile::new(file));
        if mode == OpenMode::CreateEmpty {
            file.set_identified();
        }
        self.keep_file(serial, file.clone());
        Ok(file)
    }

    /// Opens a segment by its path, and does not keep it open.
    pub fn open_anew(&self, path: &Path, mode: OpenMode) -> io::Result<StoredSegment> {
        StoredSegment::open(&self.disk, &self.retained, path, mode)
    }

    /// Keeps a segment open, and closes others if there are too many.
    pub fn keep_file(&self, serial: u64, file: Arc<SegmentFile>) {
        let mut files = self.files.lock();
        if self.retained.are_used() {
            files.limit = self.files_max.div_ceil(FILE_SHARES);
        }
        let gone = files.put(serial, file, 1);
        drop(files);
        drop(gone);
    }

    /// The file of a segment, if it is open.
    pub fn open_file(&self, serial: u64) -> Option<Arc<dyn DiskFile>> {
        Some(self.open_segment(serial)?)
    }

    /// Counts newly verified spans. Forgets all spans if they are too many or too old. Returns when
    /// the remaining spans expire.
    pub fn limit_verified(&self, added: usize, now: Instant) -> Instant {
        let mut verified = self.verified.lock();
        let (since, spans) = verified.get_or_insert((now, 0));
        *spans += added;
        if *spans > VERIFIED_SPANS_MAX || now > *since + VERIFIED_TIMEOUT {
            self.files
                .lock()
                .values
                .values()
                .for_each(|it| it.0.forget_all());
            (*since, *spans) = (now, 0);
        }
        *since + VERIFIED_TIMEOUT
    }

    pub fn open_segment(&self, serial: u64) -> Option<Arc<SegmentFile>> {
        self.files.lock().get(serial)
    }

    /// The serials of the open segments whose files are missing. Blocks.
    pub fn without_file(&self) -> BTreeSet<u64> {
        let files = self.files.lock();
        let open = files.values.iter();
        let mut paths = BTreeMap::from_iter(open.map(|(serial, it)| (*serial, it.0.path())));
        drop(files);
        paths.retain(|_, path| matches!(self.disk.exists(path), Ok(false)));
        paths.into_keys().collect()
    }

    pub fn index(&self, serial: u64) -> Option<Arc<SparseIndex>> {
        self.indexes.lock().get(serial)
    }

    pub fn keep_index(&self, serial: u64, index: Arc<SparseIndex>) {
        let weight = index.memory_bytes();
        let gone = self.indexes.lock().put(serial, index, weight);
        drop(gone);
    }

    /// Drops the file and the index of a segment that was deleted or has changed.
    pub fn forget(&self, serial: u64) {
        let file = self.files.lock().remove(serial);
        let index = self.indexes.lock().remove(serial);
        drop((file, index));
    }

    /// The number of open segment files.
    pub fn open_files(&self) -> usize {
        self.files.lock().values.len()
    }
}
