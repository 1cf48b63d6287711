//! Uploads the patches of a repair plan one object at a time, and commits a manifest with them.
//!
//! Invariant: the new manifest lists the same offsets as the old one, also those that are lost.

use std::collections::VecDeque;

use ottla_model::error::ApiError;
use ottla_model::tier::Tier;

use super::context::{LeaderStep, NextPhase};
use super::effect::is_partition_changed;
use super::manifest_upload::ManifestUpload;
use super::repair_plan::Patch;
use super::{Entry, Inventory, Manifest, SegmentMerge, SegmentSource, TierEffect, TierEvent};

/// A patch is given up after so many failures in a row.
const ATTEMPTS: u32 = 5;

#[derive(Debug)]
pub(super) struct TierRepair {
    tier: Tier,
    /// With the complete patches in place of the objects that they replace.
    inventory: Inventory,
    patches: VecDeque<Patch>,
    /// The uploaded objects of the first patch.
    uploaded: Vec<Entry>,
    repaired: usize,
    failures: u32,
    /// Why a patch was given up. The patches before it are committed first.
    error: Option<ApiError>,
    phase: RepairPhase,
}

#[derive(Debug)]
enum RepairPhase {
    Patching,
    RebuildingProducers,
    UploadingManifest(ManifestUpload),
    Committing,
}

impl TierRepair {
    pub fn begin(
        step: &mut LeaderStep<'_>,
        tier: Tier,
        inventory: Inventory,
        patches: VecDeque<Patch>,
    ) -> NextPhase<Box<Self>> {
        Box::new(TierRepair {
            tier,
            inventory,
            patches,
            uploaded: Vec::new(),
            repaired: 0,
            failures: 0,
            error: None,
            phase: RepairPhase::Patching,
        })
        .proceed(step)
    }

    pub fn on_event(
        mut self: Box<Self>,
        step: &mut LeaderStep<'_>,
        event: TierEvent,
    ) -> NextPhase<Box<Self>> {
        match (&mut self.phase, event) {
            (RepairPhase::Patching, TierEvent::SegmentsMerged { uploaded, .. }) => {
                self.uploaded.extend(uploaded);
                self.patches[0].copies.pop_front();
                self.failures = 0;
                self.proceed(step)
            }
            (RepairPhase::Patching, other) => {
                let error = other.into_error();
                self.failures += 1;
                if self.failures >= ATTEMPTS || is_partition_changed(&error) {
                    self.patches.clear();
                    self.error = Some(error);
                }
                self.proceed(step)
            }
            (RepairPhase::RebuildingProducers, event) => {
                event.into_result()?;
                step.tier()?;
                self.upload_manifest(step);
                Ok(Some(self))
            }
            (RepairPhase::UploadingManifest(upload), event) => {
                if let Some(mut manifest) = upload.on_event(event, step.effects)? {
                    upload.assert_uploaded(step.unconfirmed);
                    // Cached chunks and a pass of compaction are outdated.
                    manifest.compactions += 1;
                    step.commit(self.tier.start, Some((manifest, self.tier.end)));
                    self.phase = RepairPhase::Committing;
                }
                Ok(Some(self))
            }
            (RepairPhase::Committing, event) => {
                event.into_result()?;
                step.effects
                    .push(TierEffect::ObjectsRepaired(self.repaired));
                self.error.map_or(Ok(None), Err)
            }
        }
    }

    fn proceed(mut self: Box<Self>, step: &mut LeaderStep<'_>) -> NextPhase<Box<Self>> {
        step.tier()?;
        while let Some(Patch { offsets, copies }) = self.patches.front() {
            let base = self.uploaded.last().map_or(offsets.start, |last| last.end);
            if base < offsets.end {
                let id = step.new_object(&self.tier);
                step.effects.push(match copies.front() {
                    Some(copy) => TierEffect::MergeSegments(SegmentMerge {
                        id,
                        base: copy.base,
                        dated: copy.dated,
                        group: vec![*copy],
                        must_upload: true,
                        cleaner: None,
                    }),
                    None => TierEffect::RebuildSegment(SegmentSource {
                        id,
                        base,
                        limit: offsets.end,
                        cut: None,
                    }),
                });
                return Ok(Some(self));
            }
            if !offsets.is_empty() {
                assert_eq!(base, offsets.end, "a patch reaches into the next object");
                self.inventory
                    .unreadable_pages
                    .retain(|page| !page.overlaps(offsets));
                self.inventory
                    .segments
                    .retain(|segment| !segment.overlaps(offsets));
                self.inventory.segments.append(&mut self.uploaded);
            }
            self.patches.pop_front();
            self.repaired += 1;
        }
        if self.repaired == 0 {
            return self.error.map_or(Ok(None), Err);
        }
        let is_faulty = |id| self.inventory.faults.iter().any(|it| it.id == id);
        match step.view.wanted_producers {
            Some((manifest, end)) if is_faulty(manifest.id) => {
                let segments = self
                    .inventory
                    .segments
                    .iter()
                    .filter(|it| !is_faulty(it.id))
                    .copied()
                    .collect();
                step.effects
                    .push(TierEffect::RebuildProducers { segments, end });
                self.phase = RepairPhase::RebuildingProducers;
            }
            _ => self.upload_manifest(step),
        }
        Ok(Some(self))
    }

    fn upload_manifest(&mut self, step: &mut LeaderStep<'_>) {
        let (
            Inventory {
                segments,
                unreadable_pages,
                ..
            },
            tier,
        ) = (std::mem::take(&mut self.inventory), self.tier);

        let (manifest, pages) =
            Manifest::rebuilt(segments, unreadable_pages, || step.new_object(&tier));
        let end = manifest.pages.iter().try_fold(tier.start, |next, page| {
            (page.base.max(tier.start) == next).then_some(page.end)
        });
        assert_eq!(end, Some(tier.end), "a repaired manifest has a gap");
        self.phase = RepairPhase::UploadingManifest(ManifestUpload::begin(
            step, &tier, manifest, pages, tier.end,
        ));
    }
}
