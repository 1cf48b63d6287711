//! The object store and the controller of the model, and what must hold for them.

use super::*;

const RECORD_BYTES: u64 = 10;

#[derive(Debug, Clone)]
pub enum Object {
    Segment,
    Page(Vec<Entry>),
    Manifest(Arc<Manifest>),
}

fn entry(id: ObjectId, base: Offset, end: Offset) -> Entry {
    Entry {
        id,
        base,
        end,
        bytes: (end - base) as u64 * RECORD_BYTES,
        total_bytes: 0,
        section_bytes: 1,
        max_timestamp: TimestampMs(0),
        dated: TimestampMs(0),
    }
}

impl World {
    pub fn lose(&mut self, is_lost: impl Fn(ObjectId, &Object) -> bool) {
        self.lost
            .extend(self.store.extract_if(.., |id, object| is_lost(*id, object)));
        self.has_suspect_object = true;
    }

    fn stored_or_lost(&self, id: ObjectId) -> Option<&Object> {
        self.store.get(&id).or(self.lost.get(&id))
    }

    pub fn inventory(&self, tier: Tier) -> Inventory {
        let mut found = Inventory::default();
        let mut look = |kind, id, offsets| {
            let description = String::new();
            found
                .faults
                .extend((!self.store.contains_key(&id)).then_some(ObjectFault {
                    kind,
                    id,
                    offsets,
                    description,
                }));
            self.store.get(&id)
        };
        if let Some(Object::Manifest(manifest)) = look(
            Kind::Manifest,
            tier.manifest.unwrap().id,
            tier.start..tier.end,
        ) {
            for page in manifest.pages.iter().filter(|it| it.end > tier.start) {
                match look(Kind::Page, page.id, page.base..page.end) {
                    Some(Object::Page(listed)) => found.segments.extend(listed),
                    _ => found.unreadable_pages.push(*page),
                }
            }
            found.segments.extend(&manifest.segments);
        }
        found.segments.retain(|it| it.end > tier.start);
        for it in &found.segments {
            look(Kind::Segment, it.id, it.base..it.end);
        }
        let stored = self
            .labelled
            .iter()
            .filter(|it| self.store.contains_key(&it.id));
        found.unlisted = stored.map(|it| (*it, LeaderEpoch(0))).collect();
        found
    }

    /// The segments of the committed state.
    pub fn segments(&self) -> Vec<Entry> {
        let tier = self.tier();
        self.read_state(
            tier.start,
            tier.manifest.map(|manifest| (manifest, tier.end)),
        )
        .1
    }

    /// The objects of this cluster that the committed state does not need, and never will.
    pub fn garbage(&self) -> Vec<ObjectId> {
        let tier = self.tier();
        let (named, _) = self.read_state(tier.start, tier.manifest.map(|last| (last, tier.end)));
        let is_old = |id: &ObjectId| id.cluster == self.cluster && id.version < tier.version;
        let stored = self.store.keys().copied();
        stored
            .filter(|id| is_old(id) && !named.contains(id))
            .collect()
    }

    /// The objects that a state names, and its segments. Panics if anything is missing.
    pub(super) fn read_state(
        &self,
        start: Offset,
        upload: Option<(ManifestRef, Offset)>,
    ) -> (BTreeSet<ObjectId>, Vec<Entry>) {
        let Some((reference, end)) = upload else {
            return Default::default();
        };
        let Some(Object::Manifest(manifest)) = self.stored_or_lost(reference.id) else {
            panic!("the manifest {} is missing", reference.id);
        };
        let (mut named, mut segments) = (BTreeSet::from([reference.id]), Vec::new());
        for page in manifest.pages.iter().filter(|page| page.end > start) {
            let Some(Object::Page(listed)) = self.stored_or_lost(page.id) else {
                panic!("the page {} is missing", page.id);
            };
            named.insert(page.id);
            segments.extend(listed);
        }
        segments.extend(&manifest.segments);
        segments.retain(|segment: &Entry| segment.end > start);
        let mut next = segments[0].base;
        assert!(next <= start, "the offsets from {start} are missing");
        for segment in &segments {
            assert!(
                self.stored_or_lost(segment.id).is_some(),
                "{segment:?} is missing"
            );
            assert_eq!(segment.base, next);
            named.insert(segment.id);
            next = segment.end;
        }
        assert_eq!(next, end);
        (named, segments)
    }

    pub(super) fn check_safety(&self) {
        if let Some(tier) = self.tier {
            self.segments();
            assert!(tier.end <= self.log_end + -self.open_records);
        }
        if let Some(point) = self.point {
            self.read_state(point.start, point.upload);
        }
    }

    pub(super) fn get(&self, id: ObjectId) -> Result<Object, ApiError> {
        let found = self.store.get(&id).cloned();
        found.ok_or_else(|| ApiError::new(ErrorCode::StorageError, "not found"))
    }

    pub(super) fn answer(&mut self, effect: TierEffect) -> Result<TierEvent, ApiError> {
        if let TierEffect::ReadSegment(it) | TierEffect::RebuildSegment(it) = &effect
            && it.cut.is_none()
        {
            assert!(it.base >= self.local_start, "the disk lacks {}", it.base);
            self.labelled.push(entry(
                it.id,
                it.base,
                it.limit.min(it.base + SEGMENT_RECORDS),
            ));
        }
        Ok(match effect {
            TierEffect::Audit(request) => TierEvent::Audited(self.inventory(request.tier)),
            TierEffect::RebuildSegment(source) => {
                self.store.insert(source.id, Object::Segment);
                TierEvent::SegmentsMerged {
                    uploaded: self.labelled.last().copied(),
                    cleaner: None,
                }
            }
            TierEffect::LoadManifest(None) => TierEvent::ManifestLoaded(Arc::default()),
            TierEffect::LoadManifest(Some(reference)) => match self.get(reference.id)? {
                Object::Manifest(manifest) => TierEvent::ManifestLoaded(manifest),
                other => panic!("{other:?}"),
            },
            TierEffect::LoadPage(page) => match self.get(page.id)? {
                Object::Page(listed) => TierEvent::PageLoaded(page.segments_of_page(&listed)),
                other => panic!("{other:?}"),
            },
            TierEffect::ReadSegment(SegmentSource {
                id, base, limit, ..
            }) => TierEvent::SegmentRead(Segment {
                entry: entry(id, base, limit.min(base + SEGMENT_RECORDS)),
                last_epoch: LeaderEpoch(0),
                newest_batch: TimestampMs(base.0),
            }),
            TierEffect::UploadObject { kind, id, parts } => {
                let object = match kind {
                    Kind::Page => Object::Page(decode(id, &parts[0]).unwrap()),
                    _ => Object::Segment,
                };
                self.store.insert(id, object);
                TierEvent::ObjectUploaded(id)
            }
            TierEffect::UploadManifest { id, manifest, .. } => {
                self.store.insert(id, Object::Manifest(manifest));
                TierEvent::ManifestUploaded { id, bytes: 1 }
            }
            TierEffect::Commit(change) => self.commit(change)?,
            TierEffect::DeleteGarbage(garbage) => {
                let own = self.cluster;
                self.store
                    .retain(|id, _| id.cluster != own || !garbage.contains(*id));
                TierEvent::Done
            }
            TierEffect::LearnKeys(segment) => {
                self.get(segment.id)?;
                TierEvent::KeysLearned {
                    is_table_full: segment.end > self.keys_fit_to,
                    known_to: segment.end.min(self.keys_fit_to),
                }
            }
            TierEffect::MergeSegments(merge) => self.merge(merge)?,
            other => panic!("{other:?}"),
        })
    }

    /// The cleaner notes the offset that it has reached as a producer, to expose a state that is
    /// ahead of its segments.
    pub(super) fn merge(&mut self, merge: SegmentMerge) -> Result<TierEvent, ApiError> {
        for segment in &merge.group {
            self.get(segment.id)?;
        }
        let end = merge.group.last().unwrap().end;
        let cleaner = merge.cleaner.map(|before| {
            let reached = before
                .in_transaction
                .first()
                .map_or(0, |producer| producer.0);
            assert!(
                reached <= merge.base.0,
                "{reached} is beyond {}",
                merge.base
            );
            CleanerState {
                in_transaction: BTreeSet::from([ProducerId(end.0)]),
                first_expiring: None,
            }
        });
        let uploaded = merge.must_upload.then(|| entry(merge.id, merge.base, end));
        self.store
            .extend(uploaded.map(|segment| (segment.id, Object::Segment)));
        Ok(TierEvent::SegmentsMerged { uploaded, cleaner })
    }

    /// As `ottla-controller-core` decides.
    pub(super) fn commit(&mut self, change: TierChange) -> Result<TierEvent, ApiError> {
        if change.leader_epoch != self.epoch {
            return Err(partition_changed());
        }
        self.metadata_offset += 1;
        let offset = MetadataOffset(self.metadata_offset);
        let mut tier = self.tier.unwrap_or(Tier {
            generation: offset,
            version: offset,
            start: change.start,
            end: change.start,
            manifest: None,
        });
        if let Some((manifest, end)) = change.upload.filter(|new| Some(new.0) != tier.manifest) {
            if manifest.id.version != tier.version {
                return Err(partition_changed());
            }
            assert!(end >= tier.end, "the end falls to {end}");
            (tier.version, tier.end, tier.manifest) = (offset, end, Some(manifest));
        }
        tier.start = tier.start.max(change.start);
        if tier.start >= tier.end {
            (tier.end, tier.manifest) = (tier.start, None);
        }
        self.tier = Some(tier);
        Ok(TierEvent::Done)
    }

    /// One step of the story: a request to the disk, the store or the controller.
    pub(super) fn request<T>(
        &mut self,
        effect: &TierEffect,
        answer: impl FnOnce(&mut World) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let fault = self.fault.take_if(|(step, _)| *step == self.steps);
        let fault = fault.map(|(_, fault)| fault);
        self.steps += 1;
        self.now = self.now + Duration::from_millis(250);
        if fault == Some(Fault::UnnoticedLeaderChange) {
            self.brokers[self.epoch.0 as usize % 2].stale = Some((self.epoch, self.tier));
        }
        if matches!(
            fault,
            Some(Fault::LeaderChange | Fault::UnnoticedLeaderChange)
        ) {
            self.epoch = self.epoch.next();
            self.check(self.epoch.0 as usize % 2);
        }
        let error = || ApiError::new(ErrorCode::StorageError, "away");
        if fault == Some(Fault::Refusal) || (self.fails)(effect) {
            return Err(error());
        }
        let answer = answer(self);
        self.check_safety();
        match fault {
            Some(Fault::LostAnswer) => Err(error()),
            _ => answer,
        }
    }
}
