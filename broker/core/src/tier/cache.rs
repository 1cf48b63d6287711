//! Which downloaded chunks stay in memory. Room is reserved before a download begins. A chunk that
//! nobody has read yet is kept for a while, so that many readers take turns instead of evicting
//! each other's downloads. Read-ahead leaves a quarter of the room to readers that wait.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::tier::Tier;
use ottla_model::{Instant, MetadataOffset, Offset, TopicIdPartition};

/// A chunk counts as at least so large, for its bookkeeping.
const CHUNK_BYTES_MIN: usize = 4096;
/// A chunk leaves after this time even if there is room.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(30);

/// A partition, the generation and compactions of its tier, and the last offset of a chunk. A pass
/// removes no tombstone together with its older values, so chunks from within one may be mixed.
pub type ChunkKey = (TopicIdPartition, (MetadataOffset, u64), Offset);

pub fn chunk_key(id: TopicIdPartition, tier: &Tier, offset: Offset) -> ChunkKey {
    let compactions = tier.manifest.map_or(0, |it| it.compactions);
    (id, (tier.generation, compactions), offset)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    Now,
    ReadAhead,
}

impl Need {
    /// For how long it evicts no chunk that is unread.
    fn grace(self) -> Duration {
        match self {
            Need::Now => Duration::from_secs(2),
            Need::ReadAhead => Duration::from_secs(10),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reserved {
    Yes,
    /// It is there, or on its way.
    Already,
    NoRoom,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lookup<V> {
    Ready(ChunkKey, V),
    Loading,
    Missing,
}

#[derive(Debug)]
struct Slot<V> {
    base: Offset,
    bytes: usize,
    /// With the time at which it arrived, or was last read to its end.
    value: Option<(Instant, V)>,
}

#[derive(Debug)]
pub struct ChunkCache<V> {
    slots: BTreeMap<ChunkKey, Slot<V>>,
    read: BTreeSet<(Instant, ChunkKey)>,
    unread: BTreeSet<(Instant, ChunkKey)>,
    bytes: usize,
    read_bytes: usize,
}

impl<V> Default for ChunkCache<V> {
    fn default() -> Self {
        ChunkCache {
            slots: BTreeMap::new(),
            read: BTreeSet::new(),
            unread: BTreeSet::new(),
            bytes: 0,
            read_bytes: 0,
        }
    }
}

impl<V: Clone> ChunkCache<V> {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// How far one reader reads ahead: its share among the partitions that have chunks here.
    pub fn read_ahead_bytes(&self, capacity: usize) -> usize {
        let mut last = None;
        let partitions = self
            .slots
            .keys()
            .filter(|it| last.replace(it.0) != Some(it.0));
        capacity / 4 * 3 / partitions.count().max(1)
    }

    /// The chunk that has an offset.
    pub fn get(&self, wanted @ (id, generation, offset): ChunkKey) -> Lookup<V> {
        let mut later = self
            .slots
            .range(wanted..=(id, generation, Offset(i64::MAX)));
        let found = later.find(|(_, slot)| slot.base <= offset);
        match found.map(|(key, slot)| (*key, &slot.value)) {
            Some((key, Some((_, value)))) => Lookup::Ready(key, value.clone()),
            Some((_, None)) => Lookup::Loading,
            None => Lookup::Missing,
        }
    }

    /// A chunk above a quarter of the capacity counts as that: it could never be read otherwise.
    pub fn reserve(
        &mut self,
        now: Instant,
        (base, key): (Offset, ChunkKey),
        bytes: usize,
        need: Need,
        capacity: usize,
    ) -> Reserved {
        match self.slots.get(&key) {
            // Compaction has merged it with earlier ones.
            Some(slot) if slot.base > base && slot.value.is_some() => self.remove(key),
            Some(_) => return Reserved::Already,
            None => {}
        }
        let bytes = bytes.max(CHUNK_BYTES_MIN).min(capacity / 4);
        let unread_max = match need {
            Need::Now => capacity,
            Need::ReadAhead => capacity / 4 * 3,
        };
        while self.bytes - self.read_bytes + bytes > unread_max {
            match self.unread.first() {
                Some(&(at, oldest)) if now.since(at) >= need.grace() => self.remove(oldest),
                _ => return Reserved::NoRoom,
            }
        }
        while let Some(&(_, oldest)) = self.read.first().filter(|_| self.bytes + bytes > capacity) {
            self.remove(oldest);
        }
        self.bytes += bytes;
        assert!(self.bytes <= capacity, "{} bytes of {capacity}", self.bytes);
        self.slots.insert(
            key,
            Slot {
                base,
                bytes,
                value: None,
            },
        );
        self.check_invariants();
        Reserved::Yes
    }

    pub fn fill(&mut self, now: Instant, key: ChunkKey, value: V) {
        if let Some(slot) = self.slots.get_mut(&key) {
            slot.value = Some((now, value));
            self.unread.insert((now, key));
        }
        self.check_invariants();
    }

    /// A reader has passed the chunk.
    pub fn mark_read(&mut self, now: Instant, key: ChunkKey) {
        let Some(slot) = self.slots.get_mut(&key) else {
            return;
        };
        let Some((at, _)) = &mut slot.value else {
            return;
        };
        let before = (std::mem::replace(at, now), key);
        if self.unread.remove(&before) {
            self.read_bytes += slot.bytes;
        }
        self.read.remove(&before);
        self.read.insert((now, key));
        self.check_invariants();
    }

    pub fn remove(&mut self, key: ChunkKey) {
        let Some(slot) = self.slots.remove(&key) else {
            return;
        };
        self.bytes -= slot.bytes;
        if let Some((at, _)) = slot.value {
            self.unread.remove(&(at, key));
            if self.read.remove(&(at, key)) {
                self.read_bytes -= slot.bytes;
            }
        }
        self.check_invariants();
    }

    pub fn remove_idle(&mut self, now: Instant) {
        let loaded = self.read.iter().chain(&self.unread);
        let idle = loaded.filter(|(at, _)| now.since(*at) > IDLE_TIMEOUT);
        for (_, key) in idle.copied().collect::<Vec<_>>() {
            self.remove(key);
        }
    }

    /// Each downloaded chunk is in exactly one queue for eviction, and the sizes add up.
    pub fn check_invariants(&self) {
        let (bytes, read_bytes) = (self.bytes, self.read_bytes);
        assert!(
            read_bytes <= bytes,
            "{read_bytes} of {bytes} bytes are read"
        );
        let queued = self.read.len() + self.unread.len();
        assert!(queued <= self.slots.len(), "{queued} chunks are queued");
        if !cfg!(debug_assertions) {
            return;
        }
        let (mut all, mut read, mut downloaded) = (0, 0, 0);
        for (key, slot) in &self.slots {
            all += slot.bytes;
            if let Some((at, _)) = slot.value {
                let is_read = self.read.contains(&(at, *key));
                assert_ne!(is_read, self.unread.contains(&(at, *key)), "{key:?}");
                read += if is_read { slot.bytes } else { 0 };
                downloaded += 1;
            }
        }
        assert_eq!((all, read, downloaded), (bytes, read_bytes, queued));
    }
}
