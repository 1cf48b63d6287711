//! Uploads the new pages of a manifest, and then the manifest.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, Tier};
use ottla_model::{LeaderEpoch, Offset, TimestampMs};

use super::context::{LeaderStep, UnconfirmedObjects};
use super::{Kind, Manifest, TierEffect, TierEvent};

#[derive(Debug)]
pub(super) struct ManifestUpload {
    id: ObjectId,
    manifest: Arc<Manifest>,
    /// The offset after the manifest's last batch.
    pub end: Offset,
    /// The manifest that this one replaces.
    previous: Option<ManifestRef>,
    pages: VecDeque<(ObjectId, Bytes)>,
}

impl ManifestUpload {
    pub fn begin(
        step: &mut LeaderStep<'_>,
        tier: &Tier,
        mut manifest: Manifest,
        pages: Vec<(ObjectId, Bytes)>,
        end: Offset,
    ) -> ManifestUpload {
        manifest.topic = step.log.topic.to_string();
        let mut upload = ManifestUpload {
            id: step.new_object(tier),
            manifest: Arc::new(manifest),
            end,
            previous: tier.manifest,
            pages: pages.into(),
        };
        upload.upload_next(step.effects);
        upload
    }

    /// Returns the reference once the manifest is uploaded. About the batches, the reference says
    /// what that of the previous manifest says.
    pub fn on_event(
        &mut self,
        event: TierEvent,
        effects: &mut Vec<TierEffect>,
    ) -> Result<Option<ManifestRef>, ApiError> {
        let TierEvent::ManifestUploaded { id, bytes } = event else {
            event.into_result()?;
            self.upload_next(effects);
            return Ok(None);
        };
        let previous = self.previous.unwrap_or(ManifestRef {
            id,
            bytes,
            last_epoch: LeaderEpoch::NONE,
            newest_batch: TimestampMs(i64::MIN),
            compactions: 0,
            is_inherited: false,
            holds_points: false,
        });
        Ok(Some(ManifestRef {
            id,
            bytes,
            ..previous
        }))
    }

    fn upload_next(&mut self, effects: &mut Vec<TierEffect>) {
        effects.push(match self.pages.pop_front() {
            Some((id, page)) => TierEffect::UploadObject {
                kind: Kind::Page,
                id,
                parts: vec![page],
            },
            None => TierEffect::UploadManifest {
                id: self.id,
                manifest: Arc::clone(&self.manifest),
                end: self.end,
            },
        });
    }

    /// Holds before the manifest is committed, or handed to a restore point.
    pub fn assert_uploaded(&self, unconfirmed: &UnconfirmedObjects) {
        unconfirmed.assert_uploaded(self.id);
        assert!(self.pages.is_empty(), "{} lacks a page", self.id);
        if cfg!(debug_assertions) {
            for entry in self.manifest.pages.iter().chain(&self.manifest.segments) {
                unconfirmed.assert_uploaded(entry.id);
            }
        }
    }
}
