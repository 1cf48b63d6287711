//! Uploads segments, then a manifest that lists them, and has the controllers commit the manifest.
//!
//! The tail of a restore point's cut takes the same way: the records behind an open transaction go
//! into objects, followed by abort markers. Their manifest is not committed: only the point has it.

use std::sync::Arc;

use ottla_model::Offset;
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, Tier};

use super::context::{LeaderStep, NextPhase, UnconfirmedObjects};
use super::manifest_upload::ManifestUpload;
use super::segment_uploads::SegmentUploads;
use super::{Cut, Kind, Manifest, Segment, SegmentBuilder, TierEffect, TierEvent};

/// Uploaded segments that no manifest in use lists yet. A retry does not upload them again.
#[derive(Debug, Default)]
pub(super) struct StoredSegments {
    /// These wait for their commit.
    uncommitted: Vec<Segment>,
    tail_of: Option<Arc<Cut>>,
    tail: Vec<Segment>,
}

impl StoredSegments {
    pub fn check_invariants(&self, unconfirmed: &UnconfirmedObjects) {
        let is_tail_known = self.tail_of.is_some() || self.tail.is_empty();
        assert!(is_tail_known, "a tail belongs to no cut");
        if !cfg!(debug_assertions) {
            return;
        }
        for segments in [&self.uncommitted, &self.tail] {
            for segment in segments {
                unconfirmed.assert_uploaded(segment.entry.id);
            }
            for pair in segments.windows(2) {
                assert_eq!(pair[0].entry.end, pair[1].entry.base, "segments have a gap");
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct TierUpload {
    /// The state on top of which the objects are written.
    tier: Tier,
    /// Present if the segments are the tail of this cut.
    cut: Option<Arc<Cut>>,
    /// A segment has failed. The segments before it are committed first.
    segment_error: Option<ApiError>,
}

#[derive(Debug)]
pub(super) enum UploadPhase {
    UploadingSegments(SegmentUploads),
    UploadingMarkers(Segment),
    LoadingManifest,
    UploadingManifest(ManifestUpload),
    Committing(ManifestUpload),
}

type NextUpload = NextPhase<(TierUpload, UploadPhase)>;

impl TierUpload {
    /// Uploads the records that the plan says are due.
    pub fn begin(step: &mut LeaderStep<'_>, stored: &mut StoredSegments) -> NextUpload {
        if !step.view.may_write {
            stored.uncommitted.clear();
            return Ok(None);
        }
        let tier = step.tier()?;
        let segments = &mut stored.uncommitted;
        segments.retain(|segment| segment.entry.id.version == tier.version);
        let upload = TierUpload {
            tier,
            cut: None,
            segment_error: None,
        };
        match segments.is_empty() {
            true => upload.upload_segments(step, segments),
            false => upload.load_manifest(step),
        }
    }

    /// Completes the log's cut, if the records below its last stable offset are committed.
    pub fn begin_tail(step: &mut LeaderStep<'_>, stored: &mut StoredSegments) -> NextUpload {
        let tier = step.tier()?;
        let is_ready = |cut: &Arc<Cut>| {
            cut.stable <= tier.end && cut.end <= step.log.high_watermark && step.view.may_write
        };
        let cut = step.log.cut.clone().filter(is_ready);
        let is_same_cut = Option::zip(cut.as_ref(), stored.tail_of.as_ref())
            .is_some_and(|(cut, earlier)| Arc::ptr_eq(cut, earlier));
        let first = stored.tail.first();
        if !is_same_cut || first.is_some_and(|first| first.entry.base != tier.end) {
            stored.tail.clear();
        }
        stored.tail_of.clone_from(&cut);
        let Some(cut) = cut else {
            return Ok(None);
        };
        if tier.end >= cut.end {
            let change = step.change(tier.start, tier.manifest.map(|last| (last, tier.end)));
            step.effects.push(TierEffect::CompleteCut { cut, change });
            return Ok(None);
        }
        let upload = TierUpload {
            tier,
            cut: Some(cut),
            segment_error: None,
        };
        upload.upload_segments(step, &mut stored.tail)
    }

    pub fn is_tail(&self) -> bool {
        self.cut.is_some()
    }

    pub fn on_event(
        self,
        phase: UploadPhase,
        step: &mut LeaderStep<'_>,
        stored: &mut StoredSegments,
        event: TierEvent,
    ) -> NextUpload {
        let segments = match self.is_tail() {
            true => &mut stored.tail,
            false => &mut stored.uncommitted,
        };
        match (phase, event) {
            (UploadPhase::UploadingSegments(mut uploads), event) => {
                uploads.on_event(step, event);
                self.await_segments(step, segments, uploads)
            }
            (UploadPhase::UploadingMarkers(markers), event) => {
                event.into_result()?;
                segments.push(markers);
                self.load_manifest(step)
            }
            (UploadPhase::LoadingManifest, TierEvent::ManifestLoaded(manifest)) => {
                self.extend_manifest(step, segments, Arc::unwrap_or_clone(manifest))
            }
            (UploadPhase::LoadingManifest, other) => Err(other.into_error()),
            (UploadPhase::UploadingManifest(mut upload), event) => {
                match upload.on_event(event, step.effects)? {
                    Some(manifest) => self.publish(step, segments, upload, manifest),
                    None => Ok(Some((self, UploadPhase::UploadingManifest(upload)))),
                }
            }
            (UploadPhase::Committing(_), event) => {
                event.into_result()?;
                segments.clear();
                self.segment_error.map_or(Ok(None), Err)
            }
        }
    }

    /// Nothing is committed that was not uploaded on top of the state that the upload has read.
    pub fn check_invariants(
        &self,
        phase: &UploadPhase,
        stored: &StoredSegments,
        unconfirmed: &UnconfirmedObjects,
    ) {
        let UploadPhase::Committing(manifest) = phase else {
            return;
        };
        assert!(
            !self.is_tail(),
            "open transactions are committed as aborted"
        );
        manifest.assert_uploaded(unconfirmed);
        assert_eq!(manifest.end, self.end_of(&stored.uncommitted));
        let first = stored.uncommitted.first();
        let version = first.map(|segment| segment.entry.id.version);
        assert_eq!(version, Some(self.tier.version), "a sweep may delete it");
    }

    fn end_of(&self, segments: &[Segment]) -> Offset {
        segments.last().map_or(self.tier.end, |last| last.entry.end)
    }

    fn upload_segments(self, step: &mut LeaderStep<'_>, segments: &mut Vec<Segment>) -> NextUpload {
        let from = self.end_of(segments);
        let uploads = SegmentUploads::begin(step, self.tier, self.cut.clone(), from);
        self.await_segments(step, segments, uploads)
    }

    fn await_segments(
        mut self,
        step: &mut LeaderStep<'_>,
        segments: &mut Vec<Segment>,
        uploads: SegmentUploads,
    ) -> NextUpload {
        if !uploads.is_finished() {
            return Ok(Some((self, UploadPhase::UploadingSegments(uploads))));
        }
        self.segment_error = uploads.finish(segments);
        let end = self.end_of(segments);
        match self.cut.clone() {
            None if segments.is_empty() => self.segment_error.map_or(Ok(None), Err),
            // A later round continues the tail.
            Some(cut) if end < cut.end || self.segment_error.is_some() => {
                self.segment_error.map_or(Ok(None), Err)
            }
            Some(cut) if end == cut.end => self.upload_markers(step, &cut),
            _ => self.load_manifest(step),
        }
    }

    fn upload_markers(self, step: &mut LeaderStep<'_>, cut: &Cut) -> NextUpload {
        let id = step.new_object(&self.tier);
        let mut builder = SegmentBuilder::new(id, cut.end, step.view.wall_time);
        builder.push(vec![cut.markers.clone()], &[]);
        let (markers, parts) = builder.finish();
        let kind = Kind::Segment;
        step.effects
            .push(TierEffect::UploadObject { kind, id, parts });
        Ok(Some((self, UploadPhase::UploadingMarkers(markers))))
    }

    fn load_manifest(self, step: &mut LeaderStep<'_>) -> NextUpload {
        step.effects
            .push(TierEffect::LoadManifest(self.tier.manifest));
        Ok(Some((self, UploadPhase::LoadingManifest)))
    }

    fn extend_manifest(
        self,
        step: &mut LeaderStep<'_>,
        segments: &[Segment],
        mut manifest: Manifest,
    ) -> NextUpload {
        let entries = segments.iter().map(|segment| segment.entry);
        manifest.extend(self.tier.start, entries);
        let page_id = step.new_object(&self.tier);
        let page = manifest.maybe_fill_page(page_id);
        let pages = Vec::from_iter(page.map(|page| (page_id, page)));
        let upload =
            ManifestUpload::begin(step, &self.tier, manifest, pages, self.end_of(segments));
        Ok(Some((self, UploadPhase::UploadingManifest(upload))))
    }

    /// Hands the uploaded manifest to the controllers, or to the restore point.
    fn publish(
        self,
        step: &mut LeaderStep<'_>,
        segments: &[Segment],
        upload: ManifestUpload,
        mut manifest: ManifestRef,
    ) -> NextUpload {
        for segment in segments {
            manifest.last_epoch = segment.last_epoch;
            manifest.newest_batch = manifest.newest_batch.max(segment.newest_batch);
        }
        let uploaded = Some((manifest, upload.end));
        if let Some(cut) = self.cut {
            upload.assert_uploaded(step.unconfirmed);
            let change = step.change(self.tier.start, uploaded);
            step.effects.push(TierEffect::CompleteCut { cut, change });
            return Ok(None);
        }
        let start = match self.tier.manifest {
            Some(_) => self.tier.start,
            // What left the disks before the first upload was deleted.
            None => step.log.local_start,
        };
        step.commit(start, uploaded);
        Ok(Some((self, UploadPhase::Committing(upload))))
    }
}
