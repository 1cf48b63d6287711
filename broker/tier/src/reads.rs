//! Reads for consumers. A fetch takes what is in memory and never waits here. What is missing is
//! downloaded by tasks that outlive the fetch, and wake the fetches of the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::stream::FuturesOrdered;
use futures::{FutureExt, StreamExt};
use ottla_broker_core::producers::Aborted;
use ottla_broker_core::tier::{
    Activity, CHUNK_BYTES, Chunk, ChunkCache, ChunkEntry, ChunkKey, Entry, Gap, Gaps, Lookup, Need,
    Reserved, chunk_key,
};
use ottla_broker_replicas::replica::{Replica, end_of};
use ottla_log::IntactRun;
use ottla_model::ErrorCode;
use ottla_model::batch::joined;
use ottla_model::error::ApiError;
use ottla_model::tier::{ObjectId, Tier};
use ottla_model::{Instant, Offset, TopicIdPartition};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore};
use tokio::time::timeout;

use super::Tiering;
use super::pace::Pace;

/// The most tasks that look for chunks. Further readers ask again with their next fetch.
const LOOKUPS_MAX: usize = 64;
const DOWNLOADS_MAX: usize = 64;
/// The most segments that one reader reads ahead, however small they are.
const SEGMENTS_AHEAD_MAX: usize = 8;
/// How long readers get the error of a download, unless a retry succeeds.
const FAILURE_KEPT: Duration = Duration::from_secs(2);
const RETRY_BACKOFF: Duration = Duration::from_millis(400);
/// How often a repair looks for its download, and how many times.
const UPLOADED_POLL_INTERVAL: Duration = Duration::from_millis(10);
const UPLOADED_POLLS_MAX: u32 = 3_000;
/// Chunks become evictable by age, which nobody announces.
const ROOM_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Reads {
    state: Mutex<State>,
    /// Readers get room in the order in which they asked.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
    downloads: Semaphore,
    pace: Pace,
}

impl Default for Reads {
    fn default() -> Reads {
        Reads {
            state: Mutex::default(),
            turn: tokio::sync::Mutex::default(),
            freed: Notify::new(),
            downloads: Semaphore::new(DOWNLOADS_MAX),
            pace: Pace::default(),
        }
    }
}

#[derive(Default)]
struct State {
    cache: ChunkCache<Arc<Chunk>>,
    gaps: Gaps,
    /// With the offset that a reader waits for; without one for read-ahead.
    lookups: BTreeSet<(TopicIdPartition, Option<Offset>)>,
    /// By the offset that a reader waited for.
    failures: BTreeMap<(TopicIdPartition, Offset), (Instant, ApiError)>,
}

/// Empty while the first batch with records is being downloaded.
#[derive(Default)]
pub struct RemoteRead {
    pub batches: Vec<Bytes>,
    /// All aborted transactions with records in the batches, and possibly others.
    pub aborted: Vec<Aborted>,
}

/// Where a consumer reads.
#[derive(Clone)]
struct Reader {
    tiering: Arc<Tiering>,
    id: TopicIdPartition,
    /// Whose consumers wait for the download.
    replica: Option<Arc<Replica>>,
    tier: Tier,
    offsets: Range<Offset>,
}

impl Tiering {
    /// Whole batches with these offsets. The first may exceed `max_bytes`.
    pub fn read(
        self: &Arc<Self>,
        replica: &Arc<Replica>,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> Result<RemoteRead, ApiError> {
        // Metadata from before a restart may not know of a deletion, and a follower's of an upload.
        let tier = replica
            .with_core(|core| core.tier())
            .filter(|_| replica.is_writable());
        let Some(tier) = tier.filter(|it| (it.start..it.end).contains(&offsets.start)) else {
            return Ok(RemoteRead::default());
        };
        let offsets = offsets.start..offsets.end.min(tier.end);
        Reader {
            tiering: Arc::clone(self),
            id: replica.id,
            replica: Some(Arc::clone(replica)),
            tier,
            offsets,
        }
        .read(max_bytes)
    }

    /// The first of the wanted batches that were uploaded, for tiering or for the backup.
    pub async fn read_uploaded(
        self: &Arc<Self>,
        id: TopicIdPartition,
        wanted: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Option<IntactRun>, ApiError> {
        for _ in 0..UPLOADED_POLLS_MAX {
            let Some(tier) = self.image.current().tiers.get(&id).map(|tier| **tier) else {
                return Ok(None);
            };
            let offsets = wanted.start.max(tier.start)..wanted.end.min(tier.end);
            if offsets.is_empty() {
                return Ok(None);
            }
            let reader = Reader {
                tiering: Arc::clone(self),
                id,
                replica: None,
                tier,
                offsets: offsets.clone(),
            };
            let batches = reader.read(max_bytes)?.batches;
            if let Some(end) = end_of(&batches) {
                let (offsets, batches) = (offsets.start..end.min(offsets.end), joined(batches));
                return Ok(Some(IntactRun { offsets, batches }));
            }
            tokio::time::sleep(UPLOADED_POLL_INTERVAL).await;
        }
        let message = "timed out reading from the object store";
        Err(ApiError::new(ErrorCode::RequestTimedOut, message))
    }

    pub fn cached_bytes(&self) -> usize {
        self.reads.state.lock().cache.bytes()
    }

    pub(super) fn cached(&self, key: ChunkKey) -> Lookup<Arc<Chunk>> {
        self.reads.state.lock().cache.get(key)
    }

    pub(super) fn expire_reads(&self) {
        let (mut state, now) = (self.reads.state.lock(), self.clock.now());
        state.cache.remove_idle(now);
        state.gaps.remove_idle(now);
        state
            .failures
            .retain(|_, (at, _)| now.since(*at) < FAILURE_KEPT);
    }

    fn cache_capacity(&self) -> usize {
        self.image.current().cluster_config().remote_cache_bytes
    }
}

impl Reader {
    fn key(&self, offset: Offset) -> ChunkKey {
        chunk_key(self.id, &self.tier, offset)
    }

    fn read(mut self, room: usize) -> Result<RemoteRead, ApiError> {
        let first = self.key(self.offsets.start);
        let mut gap = (self.tiering.reads.state.lock().gaps).at(first, self.offsets.end);
        self.offsets.start = gap.offsets.end;
        let (mut read, need) = self.read_cached(&mut gap, room);
        let (mut state, now) = (self.tiering.reads.state.lock(), self.tiering.clock.now());
        if let Some(filler) = gap.filler().filter(|_| read.batches.is_empty())
            && (self.offsets.is_empty() || !state.gaps.keep(now, first, gap))
        {
            read.batches.push(filler);
        }
        let at = (self.id, self.offsets.start);
        let failure = state.failures.get(&at).cloned();
        drop(state);
        if let Some(need) = need.filter(|_| !self.offsets.is_empty()) {
            self.begin_lookup(need);
        }
        failure
            .filter(|_| read.batches.is_empty())
            .map_or(Ok(read), |(_, error)| Err(error))
    }

    /// Advances over the chunks in memory, and says how urgent the next one is. `gap` takes the
    /// empty batches before the first record, and is part of the result only together with that.
    fn read_cached(&mut self, gap: &mut Gap, mut room: usize) -> (RemoteRead, Option<Need>) {
        let (reads, now) = (&self.tiering.reads, self.tiering.clock.now());
        let (mut read, mut need) = (RemoteRead::default(), None);
        while !self.offsets.is_empty() {
            let (key, chunk) = match self.tiering.cached(self.key(self.offsets.start)) {
                Lookup::Ready(key, chunk) => (key, chunk),
                Lookup::Loading => break,
                Lookup::Missing => {
                    need = need.filter(|_| !read.batches.is_empty());
                    need = need.or(Some(Need::Now));
                    break;
                }
            };
            let filler = gap.filler().filter(|_| read.batches.is_empty());
            let left = room.saturating_sub(filler.as_ref().map_or(0, Bytes::len));
            let (batches, next) = chunk.read(self.offsets.clone(), left);
            if batches.is_empty() {
                break;
            }
            if !read.batches.is_empty() || !gap.extend(&batches, next) {
                read.batches.extend(filler);
                if batches.len() > left && !read.batches.is_empty() {
                    break;
                }
                room = left.saturating_sub(batches.len());
                // A small response that waits for its consumer must not keep a whole chunk in
                // memory.
                read.batches.push(match batches.len() < CHUNK_BYTES / 2 {
                    true => Bytes::copy_from_slice(&batches),
                    false => batches,
                });
                read.aborted.extend(&chunk.aborted);
            }
            self.offsets.start = next;
            if next >= chunk.end.min(self.offsets.end) {
                reads.state.lock().cache.mark_read(now, key);
                reads.freed.notify_one();
                need = Some(Need::ReadAhead);
            } else if !read.batches.is_empty() {
                break;
            }
        }
        read.aborted.sort_by_key(|it| it.first);
        read.aborted.dedup_by_key(|it| it.first);
        (read, need)
    }

    fn begin_lookup(self, need: Need) {
        let (tiering, id) = (Arc::clone(&self.tiering), self.id);
        let awaited = (need == Need::Now).then_some(self.offsets.start);
        let mut state = tiering.reads.state.lock();
        let failure = awaited.and_then(|it| state.failures.get(&(id, it)));
        let may_retry = failure.is_none_or(|(at, _)| tiering.clock.now() >= *at + RETRY_BACKOFF);
        if may_retry && state.lookups.len() < LOOKUPS_MAX && state.lookups.insert((id, awaited)) {
            let look_up = async move {
                let mut need = need;
                if let Err(error) = self.look_up(&mut need).await {
                    self.fail(need, error);
                }
                self.tiering
                    .reads
                    .state
                    .lock()
                    .lookups
                    .remove(&(id, awaited));
            };
            Task::finite("tiered-read-lookup", look_up).start_on(&tiering.runtime);
        }
    }

    /// Starts the downloads of the next chunks. `need` is that of the chunk whose turn it is.
    async fn look_up(&self, need: &mut Need) -> Result<(), ApiError> {
        let (bucket, id, offsets) = (&self.tiering.bucket, self.id, &self.offsets);
        let capacity = self.tiering.cache_capacity();
        let mut window = self
            .tiering
            .reads
            .state
            .lock()
            .cache
            .read_ahead_bytes(capacity);
        if *need == Need::Now {
            // Many readers want only a few records.
            window = window.min(2 * CHUNK_BYTES);
        }
        let manifest = bucket.manifest(id, self.tier.manifest).await?;
        let is_wanted = |it: &Entry| it.end > offsets.start && it.base < offsets.end;
        let mut segments = bucket.segments(id, &manifest, is_wanted);
        let (mut indexes, mut bytes) = (FuturesOrdered::new(), 0);
        while bytes < window as u64 && indexes.len() < SEGMENTS_AHEAD_MAX {
            let segment = match segments.next().await {
                Some(Err(error)) if indexes.is_empty() => return Err(error),
                Some(Ok(segment)) => segment,
                _ => break,
            };
            bytes += if indexes.is_empty() { 0 } else { segment.bytes };
            indexes.push_back(bucket.index(id, segment).map(move |it| (segment.id, it)));
        }
        while let Some((segment, index)) = indexes.next().await {
            for chunk in &index?.chunks {
                if chunk.offsets.end <= offsets.start {
                    continue;
                }
                let is_wanted = window > 0 && chunk.offsets.start < offsets.end;
                if !is_wanted || !self.begin_download(segment, chunk, *need).await {
                    return Ok(());
                }
                (*need, window) = (Need::ReadAhead, window.saturating_sub(chunk.size()));
            }
        }
        Ok(())
    }

    /// Returns false if there is no room to read ahead.
    async fn begin_download(&self, segment: ObjectId, chunk: &ChunkEntry, need: Need) -> bool {
        let (reads, key) = (&self.tiering.reads, self.key(chunk.offsets.end + -1));
        let _turn = match need {
            Need::Now => reads.turn.lock().await,
            Need::ReadAhead => match reads.turn.try_lock() {
                Ok(turn) => turn,
                Err(_) => return false,
            },
        };
        loop {
            let (now, capacity) = (self.tiering.clock.now(), self.tiering.cache_capacity());
            let (place, bytes) = ((chunk.offsets.start, key), chunk.size());
            let reserved = (reads.state.lock().cache).reserve(now, place, bytes, need, capacity);
            match reserved {
                Reserved::Yes => break,
                Reserved::Already => return true,
                Reserved::NoRoom if need == Need::ReadAhead => return false,
                Reserved::NoRoom => {
                    drop(timeout(ROOM_CHECK_INTERVAL, reads.freed.notified()).await)
                }
            }
        }
        let download = self.clone().download(key, segment, chunk.clone(), need);
        Task::finite("tiered-read-download", download).start();
        true
    }

    async fn download(self, key: ChunkKey, segment: ObjectId, chunk: ChunkEntry, need: Need) {
        let Tiering {
            reads,
            image,
            bucket,
            clock,
            ..
        } = &*self.tiering;
        // Never closed.
        let _slot = reads.downloads.acquire().await;
        let rate = || {
            image
                .current()
                .broker_config(self.tiering.node)
                .download_rate
        };
        reads.pace.admit(chunk.size() as u64, rate).await;
        match bucket.chunk(self.id, segment, &chunk).await {
            Ok(chunk) => {
                let (mut state, id) = (reads.state.lock(), self.id);
                state.cache.fill(clock.now(), key, Arc::new(chunk));
                if need == Need::Now && state.failures.remove(&(id, self.offsets.start)).is_some() {
                    drop(state);
                    self.tiering.resolve(Activity::Read, Some(id));
                }
            }
            Err(error) => {
                self.fail(need, error);
                reads.state.lock().cache.remove(key);
                reads.freed.notify_one();
            }
        }
        self.replica.iter().for_each(|it| it.wake_readers());
    }

    /// What fails ahead of a reader is tried again when that arrives.
    fn fail(&self, need: Need, error: ApiError) {
        let (tiering, id) = (&self.tiering, self.id);
        if need == Need::Now && tiering.is_current(id, &self.tier) {
            tiering.report(Activity::Read, Some(id), &error);
            let (at, now) = ((id, self.offsets.start), tiering.clock.now());
            tiering.reads.state.lock().failures.insert(at, (now, error));
            self.replica.iter().for_each(|it| it.wake_readers());
        }
    }
}
