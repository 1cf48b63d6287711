//! The objects of partitions, under `CLUSTER/topics/TOPIC-ID/PARTITION/`. Whatever is read here has
//! passed its checksum. Only this cluster's objects are written and deleted.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt, TryStreamExt};
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_core::Producers;
use ottla_broker_core::tier::{
    Chunk, ChunkEntry, Corruption, Entry, Index, Kind, Manifest, decode, parse_key, unseal,
};
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId};
use ottla_model::{ClusterId, TopicId, TopicIdPartition};
use ottla_shell::env::ObjectStore;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::storage_error;
use super::suspects::Suspects;

/// The encoded size of the manifests, pages and indexes that stay in memory.
const SECTIONS_BYTES_MAX: u64 = 4 << 20;
/// The most objects in one request to delete.
const DELETIONS_MAX: usize = 250;

pub struct Bucket {
    store: Arc<dyn ObjectStore>,
    image: Arc<ImageStore>,
    sections: Mutex<Sections>,
    /// Until when the store is known to be this cluster's. Otherwise nothing is written or deleted.
    writable_until: Mutex<Option<Instant>>,
    pub(super) suspects: Suspects,
    pub repairs: AtomicU64,
    pub uploaded_bytes: AtomicU64,
    pub downloaded_bytes: AtomicU64,
    pub errors: AtomicU64,
    pub corruptions: AtomicU64,
}

/// Decoded sections. The oldest leaves first.
#[derive(Default)]
struct Sections {
    by_id: BTreeMap<ObjectId, Arc<dyn Any + Send + Sync>>,
    sizes: VecDeque<(ObjectId, u64)>,
    bytes: u64,
}

pub(super) type Object = (TopicIdPartition, Kind, ObjectId);

pub(super) fn folder_of(partition: TopicIdPartition, id: ObjectId) -> String {
    let topic = id.origin.unwrap_or(partition.topic);
    format!("{}/topics/{topic}/{}", id.cluster, partition.partition)
}

pub(super) fn key((partition, kind, id): Object) -> String {
    format!("{}/{}", folder_of(partition, id), kind.name(id))
}

impl Bucket {
    pub(super) fn new(store: Arc<dyn ObjectStore>, image: Arc<ImageStore>) -> Bucket {
        Bucket {
            store,
            image,
            sections: Mutex::default(),
            writable_until: Mutex::default(),
            suspects: Suspects::default(),
            repairs: AtomicU64::new(0),
            uploaded_bytes: AtomicU64::new(0),
            downloaded_bytes: AtomicU64::new(0),
            errors: AtomicU64::new(0),
            corruptions: AtomicU64::new(0),
        }
    }

    pub(super) fn topic_folder(&self, topic: TopicId) -> String {
        format!("{}/topics/{topic}", self.image.cluster_text())
    }

    pub(super) fn folder(&self, id: TopicIdPartition) -> String {
        format!("{}/{}", self.topic_folder(id.topic), id.partition)
    }

    pub fn cluster(&self) -> ClusterId {
        self.image.current().cluster_id.unwrap_or(ClusterId::ZERO)
    }

    pub(super) fn set_writable_until(&self, until: Option<Instant>) {
        *self.writable_until.lock() = until;
    }

    pub fn is_writable(&self) -> bool {
        self.writable_until
            .lock()
            .is_some_and(|until| Instant::now() < until)
    }

    fn check_writable(&self) -> Result<(), ApiError> {
        match self.is_writable() {
            true => Ok(()),
            false => Err(storage_error(
                "the object store is not confirmed to be this cluster's",
            )),
        }
    }

    fn failed(&self, verb: &str, key: &str, error: &io::Error) -> ApiError {
        self.errors.fetch_add(1, Relaxed);
        storage_error(format!("cannot {verb} {key}: {error}"))
    }

    pub(super) async fn put(&self, object: Object, parts: Vec<Bytes>) -> Result<(), ApiError> {
        self.put_at(&key(object), parts).await
    }

    pub(super) async fn put_at(&self, key: &str, parts: Vec<Bytes>) -> Result<(), ApiError> {
        self.check_writable()?;
        let bytes = parts.iter().map(|it| it.len() as u64).sum();
        let put = self.store.put(key, parts).await;
        put.map_err(|error| self.failed("upload", key, &error))?;
        self.uploaded_bytes.fetch_add(bytes, Relaxed);
        Ok(())
    }

    /// `None` if there is no such object.
    pub(super) async fn download(
        &self,
        key: &str,
        range: Range<u64>,
    ) -> Result<Option<Bytes>, ApiError> {
        match self.store.get(key, range).await {
            Ok(bytes) => {
                self.downloaded_bytes.fetch_add(bytes.len() as u64, Relaxed);
                Ok(Some(bytes))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(self.failed("download", key, &error)),
        }
    }

    pub(super) async fn get<T>(
        &self,
        key: String,
        range: Range<u64>,
        verify: impl FnOnce(Bytes) -> Result<T, Corruption>,
    ) -> Result<T, ApiError> {
        let bytes = self.download(&key, range.clone()).await?;
        let bytes =
            bytes.ok_or_else(|| self.failed("download", &key, &io::Error::other("not found")))?;
        let range = range.start..range.start + bytes.len() as u64;
        verify(bytes).map_err(|Corruption| {
            self.corruptions.fetch_add(1, Relaxed);
            storage_error(format!(
                "the object {key} is corrupt in its bytes {range:?}"
            ))
        })
    }

    /// A failure has the partition audited. Stores report a truncated object as any other error.
    async fn get_object<T>(
        &self,
        object: Object,
        range: Range<u64>,
        verify: impl FnOnce(Bytes) -> Result<T, Corruption>,
    ) -> Result<T, ApiError> {
        let result = self.get(key(object), range, verify).await;
        result.inspect_err(|_| self.suspects.add(object.0, object.2))
    }

    pub(super) fn remembered<T: Send + Sync + 'static>(&self, id: ObjectId) -> Option<Arc<T>> {
        self.sections
            .lock()
            .by_id
            .get(&id)
            .cloned()?
            .downcast()
            .ok()
    }

    pub(super) fn remember(&self, id: ObjectId, bytes: u64, section: Arc<dyn Any + Send + Sync>) {
        let mut sections = self.sections.lock();
        sections.by_id.insert(id, section);
        sections.sizes.push_back((id, bytes));
        sections.bytes += bytes;
        while sections.bytes > SECTIONS_BYTES_MAX
            && let Some((oldest, bytes)) = sections.sizes.pop_front()
        {
            sections.by_id.remove(&oldest);
            sections.bytes -= bytes;
        }
    }

    async fn section<T: DeserializeOwned + Send + Sync + 'static>(
        &self,
        object: Object,
        at: u64,
        bytes: u64,
    ) -> Result<Arc<T>, ApiError> {
        let id = object.2;
        if let Some(section) = self.remembered(id) {
            return Ok(section);
        }
        let section = self.get_object(object, at..at + bytes, |it| decode::<T>(id, &it));
        let section = Arc::new(section.await?);
        self.remember(id, bytes, Arc::clone(&section) as _);
        Ok(section)
    }

    pub(super) async fn manifest(
        &self,
        id: TopicIdPartition,
        manifest: Option<ManifestRef>,
    ) -> Result<Arc<Manifest>, ApiError> {
        match manifest {
            Some(it) => {
                let stored = self
                    .section((id, Kind::Manifest, it.id), 0, it.bytes)
                    .await?;
                Ok(match it.id.origin {
                    None => stored,
                    origin => Arc::new(Manifest::clone(&stored).with_origin(origin)),
                })
            }
            None => Ok(Arc::default()),
        }
    }

    pub(super) async fn producers(
        &self,
        id: TopicIdPartition,
        manifest: ManifestRef,
    ) -> Result<Producers, ApiError> {
        // A restored topic has none of its source's producers.
        if !manifest.id.is_own(self.cluster()) {
            return Ok(Producers::default());
        }
        let bytes = self.manifest(id, Some(manifest)).await?.producers_bytes;
        let verify = |it: Bytes| Producers::decode(unseal(manifest.id, &it)?).ok_or(Corruption);
        let range = manifest.bytes..manifest.bytes + bytes;
        self.get_object((id, Kind::Manifest, manifest.id), range, verify)
            .await
    }

    /// The wanted segments, ascending. The page of each must be wanted, too.
    pub(super) fn segments<'a>(
        &'a self,
        id: TopicIdPartition,
        manifest: &'a Manifest,
        is_wanted: impl Fn(&Entry) -> bool + Send + Sync + 'a,
    ) -> BoxStream<'a, Result<Entry, ApiError>> {
        Box::pin(async_stream::try_stream! {
            let wanted = |all: &[Entry]| Vec::from_iter(all.iter().copied().filter(&is_wanted));
            for page in wanted(&manifest.pages) {
                for segment in wanted(&self.page(id, page).await?) {
                    yield segment;
                }
            }
            for segment in wanted(&manifest.segments) {
                yield segment;
            }
        })
    }

    pub(super) async fn page(
        &self,
        id: TopicIdPartition,
        page: Entry,
    ) -> Result<Vec<Entry>, ApiError> {
        let stored = self.section::<Vec<Entry>>((id, Kind::Page, page.id), 0, page.section_bytes);
        Ok(page.segments_of_page(&stored.await?))
    }

    pub(super) async fn index(
        &self,
        id: TopicIdPartition,
        segment: Entry,
    ) -> Result<Arc<Index>, ApiError> {
        let object = (id, Kind::Segment, segment.id);
        let index = self
            .section(object, segment.bytes, segment.section_bytes)
            .await;
        index.map_err(|error| within(segment.base.0..segment.end.0, &error))
    }

    pub(super) async fn chunk(
        &self,
        id: TopicIdPartition,
        segment: ObjectId,
        chunk: &ChunkEntry,
    ) -> Result<Chunk, ApiError> {
        let object = (id, Kind::Segment, segment);
        let read = self
            .get_object(object, chunk.bytes.clone(), |it| chunk.verify(it))
            .await;
        read.map_err(|error| within(chunk.offsets.start.0..chunk.offsets.end.0, &error))
    }

    /// The objects of a partition's folder, each with whether it is a segment, and its size.
    pub(super) async fn sizes(
        &self,
        folder: &str,
    ) -> Result<BTreeMap<ObjectId, (bool, u64)>, ApiError> {
        let sized = |(key, bytes): (String, u64)| {
            let id = parse_key(&key)?;
            Some((id, (key.ends_with(&Kind::Segment.name(id)), bytes)))
        };
        let found = self
            .store
            .list(folder)
            .try_filter_map(|it| futures::future::ok(sized(it)));
        found
            .try_collect()
            .await
            .map_err(|error| self.failed("list", folder, &error))
    }

    pub(super) async fn list<T: Ord>(
        &self,
        folder: &str,
        parse: fn(&str) -> Option<T>,
    ) -> Result<BTreeSet<T>, ApiError> {
        let found = self
            .store
            .list(folder)
            .try_filter_map(|(key, _)| futures::future::ok(parse(&key)));
        let found = found.try_collect().await;
        found.map_err(|error| self.failed("list", folder, &error))
    }

    /// Markers establish whose store this is, so they do not wait for that.
    pub(super) async fn put_marker(&self, key: &str) -> Result<(), ApiError> {
        let put = self.store.put(key, vec!["ottla\n".into()]).await;
        put.map_err(|error| self.failed("upload", key, &error))
    }

    pub(super) async fn delete(&self, folder: &str, keys: Vec<String>) -> Result<(), ApiError> {
        self.check_writable()?;
        let deleted = self.store.delete(keys).await;
        deleted.map_err(|error| self.failed("delete in", folder, &error))
    }

    /// Deletes objects below a folder. What no broker has written stays.
    pub(super) async fn delete_if<T>(
        &self,
        folder: &str,
        parse: fn(&str) -> Option<T>,
        is_garbage: impl Fn(T) -> bool,
    ) -> Result<(), ApiError> {
        self.check_writable()?;
        let (mut keys, mut garbage) = (self.store.list(folder).map_ok(|(key, _)| key), Vec::new());
        loop {
            let key = keys.next().await.transpose();
            let key = key.map_err(|error| self.failed("list", folder, &error))?;
            let is_last = key.is_none();
            garbage.extend(key.filter(|it| parse(it).is_some_and(&is_garbage)));
            if garbage.len() == DELETIONS_MAX || (is_last && !garbage.is_empty()) {
                self.delete(folder, std::mem::take(&mut garbage)).await?;
            }
            if is_last {
                return Ok(());
            }
        }
    }
}

fn within(offsets: Range<i64>, error: &ApiError) -> ApiError {
    let (first, last) = (offsets.start, offsets.end - 1);
    storage_error(format!("offsets {first} to {last}: {}", error.message))
}
