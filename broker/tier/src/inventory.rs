//! Finds out which objects of one state of a partition the store really has. It trusts no cache.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::{StreamExt, TryStreamExt, stream};
use ottla_broker_core::tier::{
    AuditRequest, Corruption, Entry, Index, Inventory, Kind, Manifest, ObjectFault, TRAILER_BYTES,
    decode, section_bytes, unseal, verify_segment,
};
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId};
use ottla_model::{LeaderEpoch, Offset, TopicIdPartition};

use super::bucket::{folder_of, key};
use super::{Tiering, storage_error};

/// The memory of the segments that are being verified, unless one segment is larger.
pub const VERIFIED_MIB_MAX: u32 = 32;
const DOWNLOADS_AT_ONCE: usize = 8;
/// More than the producers of a manifest take.
const PRODUCERS_BYTES_MAX: u64 = 1 << 30;
const MISSING: &str = "was not found";
const CORRUPT: &str = "is corrupt";

/// The content, or what is wrong with the object.
type Verified<T> = Result<T, &'static str>;

pub struct Inspection<'a> {
    tiering: &'a Tiering,
    partition: TopicIdPartition,
    /// The listings so far, by folder.
    listings: BTreeMap<String, BTreeMap<ObjectId, (bool, u64)>>,
    pub found: Inventory,
}

impl<'a> Inspection<'a> {
    pub fn new(tiering: &'a Tiering, partition: TopicIdPartition) -> Inspection<'a> {
        Inspection {
            tiering,
            partition,
            listings: BTreeMap::new(),
            found: Inventory::default(),
        }
    }

    fn add_fault(&mut self, kind: Kind, id: ObjectId, offsets: Range<Offset>, why: &str) {
        let description = format!("the object {} {why}", key((self.partition, kind, id)));
        self.found.faults.push(ObjectFault {
            kind,
            id,
            offsets,
            description,
        });
    }

    /// An object is corrupt if two downloads have the same wrong bytes.
    async fn download<T>(
        &self,
        kind: Kind,
        id: ObjectId,
        range: Range<u64>,
        verify: impl Fn(&Bytes) -> Result<T, Corruption>,
    ) -> Result<Verified<T>, ApiError> {
        let (bucket, key) = (&self.tiering.bucket, key((self.partition, kind, id)));
        let mut checksums = [0; 2];
        for checksum in &mut checksums {
            let Some(bytes) = bucket.download(&key, range.clone()).await? else {
                return Ok(Err(MISSING));
            };
            if let Ok(content) = verify(&bytes) {
                return Ok(Ok(content));
            }
            bucket.corruptions.fetch_add(1, Relaxed);
            *checksum = ottla_model::checksum::crc32c_of([&bytes[..]]);
        }
        match checksums[0] == checksums[1] {
            true => Ok(Err(CORRUPT)),
            false => Err(storage_error(format!("downloads of {key} arrive corrupt"))),
        }
    }

    /// Lists the object's folder when it is first needed.
    async fn size_of(&mut self, id: ObjectId) -> Result<Option<u64>, ApiError> {
        let folder = folder_of(self.partition, id);
        if !self.listings.contains_key(&folder) {
            let sizes = self.tiering.bucket.sizes(&folder).await?;
            self.listings.insert(folder.clone(), sizes);
        }
        Ok(self.listings[&folder]
            .get(&ObjectId { origin: None, ..id })
            .map(|(_, bytes)| *bytes))
    }

    /// Reads a manifest or a page. If only the cache has the content, the fault has no offsets.
    async fn read_list<T: Clone + Send + Sync + 'static>(
        &mut self,
        kind: Kind,
        id: ObjectId,
        offsets: Range<Offset>,
        downloaded: Result<Verified<T>, ApiError>,
    ) -> Result<Option<T>, ApiError> {
        let why = match downloaded {
            Ok(Ok(content)) => return Ok(Some(content)),
            Ok(Err(why)) => why,
            // Stores refuse to read a range of an empty object.
            Err(_) if self.size_of(id).await? == Some(0) => CORRUPT,
            Err(error) => return Err(error),
        };
        let known = self.tiering.bucket.remembered::<T>(id);
        let end = if known.is_some() {
            offsets.start
        } else {
            offsets.end
        };
        self.add_fault(kind, id, offsets.start..end, why);
        Ok(known.as_deref().cloned())
    }

    /// Finds the segments with these offsets.
    pub async fn read_manifest(
        &mut self,
        reference: ManifestRef,
        offsets: Range<Offset>,
    ) -> Result<(), ApiError> {
        let ManifestRef { id, bytes, .. } = reference;
        let verify = |object: &Bytes| {
            let (manifest, producers) =
                object.split_at_checked(bytes as usize).ok_or(Corruption)?;
            unseal(id, producers)?;
            decode::<Manifest>(id, manifest)
        };
        let downloaded = self
            .download(Kind::Manifest, id, 0..bytes + PRODUCERS_BYTES_MAX, verify)
            .await;
        let manifest = self
            .read_list(Kind::Manifest, id, offsets.clone(), downloaded)
            .await?;
        let Manifest {
            mut pages,
            segments,
            ..
        } = manifest.unwrap_or_default().with_origin(id.origin);
        pages.retain(|page| page.overlaps(&offsets));
        let downloads = stream::iter(pages.clone()).map(|page| {
            self.download(Kind::Page, page.id, 0..page.section_bytes, move |it| {
                decode::<Vec<Entry>>(page.id, it)
            })
        });
        let downloads: Vec<_> = downloads.buffered(DOWNLOADS_AT_ONCE).collect().await;
        for (page, downloaded) in pages.into_iter().zip(downloads) {
            match self
                .read_list(Kind::Page, page.id, page.base..page.end, downloaded)
                .await?
            {
                Some(stored) => self.found.segments.extend(page.segments_of_page(&stored)),
                None => self.found.unreadable_pages.push(page),
            }
        }
        self.found.segments.extend(segments);
        self.found
            .segments
            .retain(|segment| segment.overlaps(&offsets));
        Ok(())
    }

    /// Compares the segments with a listing.
    pub async fn check_sizes(&mut self) -> Result<(), ApiError> {
        for index in 0..self.found.segments.len() {
            let segment = self.found.segments[index];
            let why = match self.size_of(segment.id).await? {
                None => MISSING,
                Some(bytes) if bytes < segment.bytes + segment.section_bytes => CORRUPT,
                Some(_) => continue,
            };
            self.add_fault(Kind::Segment, segment.id, segment.base..segment.end, why);
        }
        Ok(())
    }

    async fn verify(&self, segment: Entry) -> Result<(Entry, Verified<()>), ApiError> {
        let bytes = segment.bytes + segment.section_bytes;
        let mebibytes = (bytes >> 20).clamp(1, VERIFIED_MIB_MAX.into()) as u32;
        // Never closed.
        let _memory = self.tiering.verified_mib.acquire_many(mebibytes).await;
        let verified = self
            .download(Kind::Segment, segment.id, 0..bytes, |it| {
                verify_segment(&segment, it)
            })
            .await;
        if verified != Ok(Ok(())) {
            self.tiering.bucket.suspects.add(self.partition, segment.id);
        }
        Ok((segment, verified?))
    }

    /// Downloads whole segments.
    pub async fn verify_checksums(&mut self, segments: Vec<Entry>) -> Result<(), ApiError> {
        let results = stream::iter(segments)
            .map(|it| self.verify(it))
            .buffered(DOWNLOADS_AT_ONCE);
        let results: Vec<_> = results.try_collect().await?;
        for (segment, verified) in results {
            if let Err(why) = verified {
                self.add_fault(Kind::Segment, segment.id, segment.base..segment.end, why);
            }
        }
        Ok(())
    }

    /// Reads a segment's index from the end of the object.
    async fn describe_unlisted(
        &self,
        id: ObjectId,
        size: u64,
    ) -> Result<Option<(Entry, LeaderEpoch)>, ApiError> {
        let last = |bytes| size.saturating_sub(bytes)..size;
        let trailer = self.download(Kind::Segment, id, last(TRAILER_BYTES as u64), |it| {
            section_bytes(it)
        });
        let Ok(bytes) = trailer.await? else {
            return Ok(None);
        };
        let index = self
            .download(Kind::Segment, id, last(bytes), |it| decode::<Index>(id, it))
            .await?;
        Ok(index
            .ok()
            .and_then(|it| it.entry(id, bytes, self.tiering.clock.wall())))
    }

    async fn find_unlisted(&mut self, request: &AuditRequest) -> Result<(), ApiError> {
        let bucket = &self.tiering.bucket;
        let mut stored = bucket.sizes(&bucket.folder(self.partition)).await?;
        let versions = request.tier.generation..request.tier.version;
        stored.retain(|id, (is_segment, size)| {
            *is_segment && *size > 0 && versions.contains(&id.version)
        });
        for listed in &self.found.segments {
            stored.remove(&listed.id);
        }
        let described =
            stream::iter(stored).map(|(id, (_, size))| self.describe_unlisted(id, size));
        let described: Vec<_> = described.buffered(DOWNLOADS_AT_ONCE).try_collect().await?;
        self.found.unlisted = described.into_iter().flatten().collect();
        Ok(())
    }

    /// Drops corrupt segments until a repair would copy only intact ones. Suspects come first, so
    /// that a partition without a repair is not downloaded in every audit. Returns the dropped.
    async fn drop_corrupt_unlisted(
        &mut self,
        request: &AuditRequest,
        suspects: &BTreeSet<ObjectId>,
    ) -> Result<BTreeSet<ObjectId>, ApiError> {
        let (mut verified, mut corrupt) = (BTreeSet::new(), BTreeSet::new());
        let mut next = Vec::from_iter(
            self.found
                .unlisted
                .iter()
                .map(|(it, _)| *it)
                .filter(|it| suspects.contains(&it.id)),
        );
        loop {
            verified.extend(next.iter().map(|it| it.id));
            let mut downloads = Inspection::new(self.tiering, self.partition);
            downloads.verify_checksums(next).await?;
            corrupt.extend(downloads.found.faults.iter().map(|it| it.id));
            self.found
                .unlisted
                .retain(|(it, _)| !corrupt.contains(&it.id));
            next = self.found.segments_to_copy(request);
            next.retain(|it| !verified.contains(&it.id));
            if next.is_empty() {
                return Ok(corrupt);
            }
        }
    }

    /// A leader's audit of the committed state.
    pub async fn audit(mut self, request: AuditRequest) -> Result<Inventory, ApiError> {
        let (tier, all_suspects) = (request.tier, &self.tiering.bucket.suspects);
        let mut suspects = all_suspects.begin_audit(self.partition);
        if let Some(manifest) = tier.manifest {
            self.read_manifest(manifest, tier.start..tier.end).await?;
        }
        self.check_sizes().await?;
        let suspected = self
            .found
            .segments
            .iter()
            .filter(|it| suspects.contains(&it.id));
        let wanted = suspected.chain(request.scrubbed(&self.found.segments));
        let mut wanted = BTreeMap::from_iter(wanted.map(|it| (it.id, *it)));
        for fault in &self.found.faults {
            wanted.remove(&fault.id);
        }
        self.verify_checksums(wanted.into_values().collect())
            .await?;
        let hides_segments = |it: &ObjectFault| {
            it.kind != Kind::Segment
                && it.offsets.start.max(tier.start) < it.offsets.end.min(request.local_start)
        };
        if self.found.faults.iter().any(hides_segments) {
            self.find_unlisted(&request).await?;
            suspects = &suspects - &self.drop_corrupt_unlisted(&request, &suspects).await?;
        }
        for fault in &self.found.faults {
            suspects.remove(&fault.id);
        }
        all_suspects.clear(self.partition, &suspects);
        if let Some(first) = self.found.faults.first() {
            let (partition, count) = (self.partition, self.found.faults.len());
            tracing::warn!(%partition, count, first = first.description, "an audit found faults");
        }
        Ok(self.found)
    }
}
