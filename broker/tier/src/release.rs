//! Deletes uploaded records from the disk, after it has read their objects back.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::partition::Input;
use ottla_broker_core::tier::Activity;
use ottla_broker_replicas::replica::Replica;
use ottla_model::error::ApiError;
use ottla_model::tier::Tier;
use ottla_model::{Backoff, Offset};
use tokio::sync::OwnedMutexGuard;
use tokio::time::sleep;

use super::inventory::Inspection;
use super::{Tiering, storage_error};

pub const RELEASES_MAX: usize = 16;
pub const BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(15));
/// The most segments between the first download and the deletion.
const SEGMENTS_MAX: usize = 32;

impl Tiering {
    /// Deletes the records below `end` of this generation. `backoff` is the partition's lock.
    pub(super) async fn release(
        self: Arc<Self>,
        replica: Arc<Replica>,
        tier: Tier,
        end: Offset,
        mut backoff: OwnedMutexGuard<Backoff>,
    ) {
        loop {
            match self.release_some(&replica, &tier, end).await {
                Ok(true) => backoff.on_success(),
                Ok(false) => return self.resolve(Activity::Release, Some(replica.id)),
                Err(error) => {
                    let error = storage_error(format!(
                        "uploaded records stay on the disks: {}",
                        error.message
                    ));
                    self.report(Activity::Release, Some(replica.id), &error);
                    return sleep(backoff.on_failure()).await;
                }
            }
        }
    }

    /// Returns whether the log's start has risen.
    async fn release_some(
        &self,
        replica: &Arc<Replica>,
        first: &Tier,
        end: Offset,
    ) -> Result<bool, ApiError> {
        // Never closed.
        let _permit = self.releases.acquire().await;
        let current = || {
            replica
                .with_core(|core| core.tier())
                .filter(|it| it.generation == first.generation && self.bucket.is_writable())
        };
        let start = replica.with_core(|core| core.log_start());
        let state = current().and_then(|tier| Some((tier.manifest?, start.max(tier.start)..end)));
        let Some((manifest, offsets)) = state.filter(|(_, offsets)| !offsets.is_empty()) else {
            return Ok(false);
        };
        let mut inspection = Inspection::new(self, replica.id);
        inspection.read_manifest(manifest, offsets).await?;
        let segments = Vec::from_iter(inspection.found.segments.iter().take(SEGMENTS_MAX).copied());
        inspection.verify_checksums(segments.clone()).await?;
        let Some(tier) = current() else {
            return Ok(false);
        };
        let from = inspection.found.releasable_end(start..end, &segments);
        replica.step(Input::Retain { from });
        match inspection.found.first_fault() {
            // A sweep may have deleted the objects of a replaced manifest.
            Some(_) if tier.manifest != Some(manifest) => Ok(false),
            Some(fault) => {
                self.bucket.suspects.add(replica.id, fault.id);
                Err(storage_error(&fault.description))
            }
            None => Ok(replica.with_core(|core| core.log_start()) > start),
        }
    }
}
