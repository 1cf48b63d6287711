//! Checks that this broker's store is the cluster's, before anything in it is written or deleted.
//!
//! Each broker leaves a marker in `brokers/`, and must find those of most active brokers. The
//! markers in `owner/` also expose clones and copies.

use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::tier::{
    Activity, NotOwner, OwnerMarker, OwnershipCheck, OwnershipPlan, OwnershipView, Sharing,
};
use ottla_metadata::MetadataImage;
use ottla_model::admin::AdminRequest;
use ottla_model::backup::{BackupRequest, StoreOwnership};
use ottla_model::error::ApiError;
use ottla_model::{IncarnationId, NodeId};
use ottla_shell::env;
use tokio::time::{Instant, sleep};

use super::{COMMIT_TIMEOUT, Tiering, storage_error};

const TICK: Duration = Duration::from_millis(200);
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How long other brokers may take to leave their markers, before that is reported.
const GRACE: Duration = Duration::from_secs(3);
/// How long after the next check was due the broker still writes.
const CHECK_TIMEOUT: Duration = Duration::from_secs(30);

/// The oldest first.
fn active_runs(image: &MetadataImage) -> Vec<IncarnationId> {
    let mut active = Vec::from_iter(image.brokers.values().filter(|it| !it.fenced));
    active.sort_by_key(|it| it.epoch);
    active.iter().map(|it| it.incarnation).collect()
}

impl Tiering {
    /// Whether the cluster has objects, or is about to write some.
    pub fn is_store_in_use(&self) -> bool {
        let image = self.image.current();
        !image.tiers.is_empty()
            || !image.dropped_tiers.is_empty()
            || image.backup.last_begun.is_some()
    }

    pub(super) async fn check_sharing(&self) {
        let (mut ownership, mut failing_since) = (OwnershipCheck::default(), None);
        let (mut next_check, mut checked_for) = (Instant::now(), Vec::new());
        loop {
            sleep(TICK).await;
            let (image, began) = (self.image.current(), Instant::now());
            let cluster = active_runs(&image);
            let is_due = began >= next_check || cluster != checked_for;
            if !is_due
                || !self.is_store_in_use()
                || !image.is_registered(self.node, self.incarnation)
            {
                continue;
            }
            checked_for = cluster;
            let result = self.check_store(&mut ownership).await;
            let is_settled = result == Ok(true);
            failing_since = failing_since.or(Some(began)).filter(|_| !is_settled);
            let is_lasting = failing_since.is_some_and(|since| since.elapsed() > GRACE);
            match result {
                Ok(_) => self.resolve(Activity::Check, None),
                Err(error) if is_lasting => self.report(Activity::Check, None, &error),
                Err(_) => {}
            }
            let interval = image.cluster_config().store_heartbeat_interval;
            next_check = Instant::now()
                + match (is_settled, is_lasting) {
                    (true, _) => interval,
                    (_, true) => RETRY_INTERVAL.min(interval),
                    _ => Duration::ZERO,
                };
        }
    }

    fn marker_folder(&self, name: &str) -> String {
        format!("{}/{name}", self.image.cluster_text())
    }

    async fn list_owner_markers(&self) -> Result<OwnershipView, ApiError> {
        let before = self.image.current().backup.ownership;
        let markers = self
            .bucket
            .list(&self.marker_folder("owner"), OwnerMarker::parse)
            .await?;
        let image = self.image.current();
        Ok(OwnershipView {
            markers,
            before,
            current: image.backup.ownership,
            own_run: self.incarnation,
            active: active_runs(&image),
            interval: image.cluster_config().store_heartbeat_interval,
            random: env::random(),
        })
    }

    fn refuse_writes(&self, reason: NotOwner) -> ApiError {
        self.bucket.set_writable_until(None);
        storage_error(reason.to_string())
    }

    /// Returns whether nothing is left to do until the next heartbeat.
    async fn check_store(&self, ownership: &mut OwnershipCheck) -> Result<bool, ApiError> {
        let view = self.list_owner_markers().await?;
        let plan = ownership.step(self.clock.now(), &view);
        let plan = plan.map_err(|reason| self.refuse_writes(reason))?;
        // Brokers that have admitted each other have the same store.
        let Sharing { missing, is_shared } = match plan.is_settled {
            true => Sharing {
                missing: Vec::new(),
                is_shared: true,
            },
            false => self.compare_broker_markers().await?,
        };
        let until = Instant::now() + view.interval + CHECK_TIMEOUT;
        self.bucket
            .set_writable_until((is_shared && plan.is_admitted).then_some(until));
        if is_shared {
            self.carry_out_plan(&plan, ownership).await?;
        }
        if !missing.is_empty() {
            let missing = Vec::from_iter(missing.iter().map(|it| it.0));
            let effect = if is_shared {
                ""
            } else {
                ", so nothing is uploaded"
            };
            return Err(storage_error(format!(
                "the brokers {missing:?} have not written to this broker's object store{effect}; \
                 all need the same tiered_storage.url"
            )));
        }
        match plan.awaits_grant {
            true => Err(self.refuse_writes(NotOwner::NotGranted)),
            false => Ok(plan.is_settled || (plan.is_admitted && view.current.is_none())),
        }
    }

    async fn compare_broker_markers(&self) -> Result<Sharing, ApiError> {
        let folder = self.marker_folder("brokers");
        let found = self
            .bucket
            .list(&folder, |key| {
                key.rsplit('/').next()?.parse().ok().map(NodeId)
            })
            .await?;
        if !found.contains(&self.node) {
            self.bucket
                .put_marker(&format!("{folder}/{}", self.node))
                .await?;
        }
        let image = self.image.current();
        let others = image
            .brokers
            .values()
            .filter(|it| !it.fenced && it.broker != self.node);
        Ok(Sharing::of(others.map(|it| it.broker), |it| {
            found.contains(it)
        }))
    }

    async fn carry_out_plan(
        &self,
        plan: &OwnershipPlan,
        ownership: &mut OwnershipCheck,
    ) -> Result<(), ApiError> {
        if let Some(new) = plan.issue {
            self.issue_token(new).await?;
            ownership.on_issued(self.clock.now(), new.issued);
        }
        for marker in &plan.upload {
            self.bucket.put_marker(&self.owner_key(marker)).await?;
        }
        let outdated = Vec::from_iter(plan.delete.iter().map(|it| self.owner_key(it)));
        if !outdated.is_empty()
            && let Err(error) = self
                .bucket
                .delete(&self.marker_folder("owner"), outdated)
                .await
        {
            self.report(Activity::Cleanup, None, &error);
        }
        Ok(())
    }

    fn owner_key(&self, marker: &OwnerMarker) -> String {
        format!("{}/{marker}", self.marker_folder("owner"))
    }

    async fn issue_token(&self, new: StoreOwnership) -> Result<(), ApiError> {
        let (deadline, request) = (
            Instant::now() + COMMIT_TIMEOUT,
            AdminRequest::Backup(BackupRequest::IssueToken(new)),
        );
        let decided = decide(&self.controllers, &self.image, deadline, None, request).await;
        decided.map(drop).map_err(|refused| refused.error)
    }

    /// Makes this broker's store the cluster's, whatever it has.
    pub fn claim_store(self: &Arc<Self>) -> BoxFuture<'_, Result<(), ApiError>> {
        let this = Arc::clone(self);
        Box::pin(self.run(async move {
            let claim = this.list_owner_markers().await?.claim();
            for marker in [
                OwnerMarker::Token(claim.issued),
                OwnerMarker::Grant(this.incarnation),
            ] {
                this.bucket.put_marker(&this.owner_key(&marker)).await?;
            }
            this.issue_token(claim).await?;
            this.resolve(Activity::Check, None);
            Ok(())
        }))
    }
}
