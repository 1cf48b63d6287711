//! Rewrites the next segments of a pass for a while, and commits a manifest with the new objects.
//! The pass advances only when that has succeeded.

use std::collections::VecDeque;
use std::mem;
use std::ops::Range;

use ottla_model::tier::ManifestRef;
use ottla_model::{Instant, Offset};

use super::context::{COMMIT_INTERVAL, LeaderStep, NextPhase, UnconfirmedObjects};
use super::cursor::{ManifestCursor, NextSegment};
use super::manifest_upload::ManifestUpload;
use super::pass::RewritePass;
use super::{
    CleanerState, Entry, LastPass, Manifest, SegmentMerge, TierEffect, TierEvent, can_merge,
};

#[derive(Debug)]
pub(super) struct Replacement {
    cursor: ManifestCursor,
    began: Instant,
    /// The neighbours that become the next object.
    group: Vec<Entry>,
    /// The segments that take the place of those before `group`. Some may be unchanged.
    new: Vec<Entry>,
    /// The state after `new`.
    cleaner: Option<CleanerState>,
    /// The first segment that is left to the next replacement; `None` if the pass ends.
    continues_at: Option<Offset>,
}

#[derive(Debug)]
pub(super) enum ReplacementPhase {
    Grouping,
    /// With the group's first segment.
    Merging(Entry),
    /// Reads the pages that list replaced segments.
    LoadingPages {
        unread: VecDeque<Entry>,
        listed: Vec<Entry>,
    },
    UploadingManifest(ManifestUpload),
    Committing(ManifestUpload),
}

type NextReplacement = NextPhase<(Replacement, ReplacementPhase)>;

impl Replacement {
    pub fn begin(pass: &RewritePass, step: &mut LeaderStep<'_>) -> NextReplacement {
        let replacement = Replacement {
            cursor: ManifestCursor::open(step.tier_to_rewrite()?, step.effects),
            began: step.now,
            group: Vec::new(),
            new: Vec::new(),
            cleaner: pass.cleaner.clone(),
            continues_at: None,
        };
        Ok(Some((replacement, ReplacementPhase::Grouping)))
    }

    pub fn on_event(
        mut self,
        phase: ReplacementPhase,
        pass: &mut RewritePass,
        step: &mut LeaderStep<'_>,
        event: TierEvent,
    ) -> NextReplacement {
        match (phase, event) {
            (ReplacementPhase::Grouping, event) => {
                self.cursor.on_event(event)?;
                self.group_segments(pass, step)
            }
            (ReplacementPhase::Merging(first), TierEvent::SegmentsMerged { uploaded, cleaner }) => {
                self.new.push(uploaded.unwrap_or(first));
                self.cleaner = cleaner;
                self.group_segments(pass, step)
            }
            (
                ReplacementPhase::LoadingPages { unread, mut listed },
                TierEvent::PageLoaded(page),
            ) => {
                listed.extend(page);
                self.load_pages(unread, listed, pass, step)
            }
            (ReplacementPhase::UploadingManifest(mut upload), event) => {
                match upload.on_event(event, step.effects)? {
                    Some(manifest) => self.commit(upload, manifest, step),
                    None => Ok(Some((self, ReplacementPhase::UploadingManifest(upload)))),
                }
            }
            (ReplacementPhase::Committing(_), TierEvent::Done) => self.advance(pass),
            (_, other) => Err(other.into_error()),
        }
    }

    /// Nothing is committed that was not uploaded, and the tier's end stays.
    pub fn check_invariants(&self, phase: &ReplacementPhase, unconfirmed: &UnconfirmedObjects) {
        if let Some(last) = self.new.last() {
            unconfirmed.assert_uploaded(last.id);
        }
        if let ReplacementPhase::Committing(manifest) = phase {
            manifest.assert_uploaded(unconfirmed);
            assert!(self.group.is_empty(), "segments are passed, but not merged");
            assert_eq!(
                manifest.end, self.cursor.tier.end,
                "a rewrite moves the end"
            );
        }
    }

    fn group_segments(
        mut self,
        pass: &mut RewritePass,
        step: &mut LeaderStep<'_>,
    ) -> NextReplacement {
        let offsets = pass.remaining_in(&self.cursor.tier);
        loop {
            let found = self
                .cursor
                .seek(&|entry| entry.overlaps(&offsets), step.effects);
            let NextSegment::Known(next) = found else {
                return Ok(Some((self, ReplacementPhase::Grouping)));
            };
            if let Some(segment) = next.filter(|segment| self.joins_group(segment, step)) {
                self.group.push(segment);
                self.cursor.advance();
                continue;
            }
            let group = mem::take(&mut self.group);
            let Some(&first) = group.first() else {
                self.continues_at = next.map(|segment| segment.base);
                return self.end_merging(pass, step);
            };
            let must_upload = group.len() > 1 || !first.id.is_own(step.view.cluster);
            if !must_upload && self.cleaner.is_none() {
                self.new.push(first);
                continue;
            }
            let dates = group.iter().map(|segment| segment.dated);
            let merge = SegmentMerge {
                id: step.new_object(&self.cursor.tier),
                base: first.base,
                dated: dates.fold(first.dated, Ord::max),
                group,
                must_upload,
                cleaner: self.cleaner.clone(),
            };
            step.effects.push(TierEffect::MergeSegments(merge));
            return Ok(Some((self, ReplacementPhase::Merging(first))));
        }
    }

    /// Only compaction merges segments. No group is begun once a commit is due.
    fn joins_group(&self, segment: &Entry, step: &LeaderStep<'_>) -> bool {
        if self.group.is_empty() {
            return self.new.is_empty() || step.now.since(self.began) < COMMIT_INTERVAL;
        }
        self.cleaner.is_some() && can_merge(&self.group, segment, step.log.plan.object_bytes)
    }

    /// Without a new object, only the end of the pass needs a commit.
    fn end_merging(self, pass: &mut RewritePass, step: &mut LeaderStep<'_>) -> NextReplacement {
        let version = self.cursor.tier.version;
        let has_new_object = self.new.iter().any(|segment| segment.id.version == version);
        if self.continues_at.is_some() && !has_new_object {
            return self.advance(pass);
        }
        let replaced = self.replaced_offsets();
        let is_affected = |page: &Entry| replaced.as_ref().is_some_and(|all| page.overlaps(all));
        let pages = self.cursor.manifest.pages.iter().copied();
        let unread = pages.filter(is_affected).collect();
        self.load_pages(unread, Vec::new(), pass, step)
    }

    fn replaced_offsets(&self) -> Option<Range<Offset>> {
        Some(self.new.first()?.base..self.new.last()?.end)
    }

    fn load_pages(
        self,
        mut unread: VecDeque<Entry>,
        listed: Vec<Entry>,
        pass: &RewritePass,
        step: &mut LeaderStep<'_>,
    ) -> NextReplacement {
        if let Some(page) = unread.pop_front() {
            step.effects.push(TierEffect::LoadPage(page));
            return Ok(Some((
                self,
                ReplacementPhase::LoadingPages { unread, listed },
            )));
        }
        let (tier, mut manifest) = (self.cursor.tier, Manifest::clone(&self.cursor.manifest));
        let pages = match self.replaced_offsets() {
            Some(offsets) => {
                manifest.replace(&offsets, listed, &self.new, || step.new_object(&tier))
            }
            None => Vec::new(),
        };
        if let (None, Some(cleaner)) = (self.continues_at, &self.cleaner) {
            manifest.last_pass = Some(LastPass {
                compacted_to: pass.remaining.end,
                began: pass.began,
                first_expiring: cleaner.first_expiring,
            });
        }
        let upload = ManifestUpload::begin(step, &tier, manifest, pages, tier.end);
        Ok(Some((self, ReplacementPhase::UploadingManifest(upload))))
    }

    fn commit(
        self,
        upload: ManifestUpload,
        mut manifest: ManifestRef,
        step: &mut LeaderStep<'_>,
    ) -> NextReplacement {
        if self.continues_at.is_none() {
            manifest.compactions += u64::from(self.cleaner.is_some());
            manifest.is_inherited = false;
            manifest.holds_points = false;
        }
        // The controller checks the leader epoch and the version, but not the topic's settings.
        step.tier_to_rewrite()?;
        step.commit(self.cursor.tier.start, Some((manifest, upload.end)));
        Ok(Some((self, ReplacementPhase::Committing(upload))))
    }

    fn advance(self, pass: &mut RewritePass) -> NextReplacement {
        pass.remaining.start = self.continues_at.unwrap_or(pass.remaining.end);
        pass.cleaner = self.cleaner;
        Ok(None)
    }
}
