//! Requests for a restore point, which the first active broker serves, and to claim the store.

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::backup::{RestorePointMaker, refusal};
use ottla_broker_service::audit::audit;
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use tokio::time::Instant;

use super::{Backups, maker, tiering};

/// Has the broker that makes the points make one now.
pub fn request<'a>(
    backups: &'a Backups,
    caller: &'a Caller,
    deadline: Instant,
) -> BoxFuture<'a, Result<PointId, ApiError>> {
    Box::pin(async move {
        backups
            .permit_confirmed(caller, Operation::Alter, Resource::cluster())
            .await?;
        tiering(backups)?;
        let image = backups.image.current();
        let first = image.first_active_broker().map(|first| first.broker);
        let point = match maker::place_of(backups, first.unwrap_or(backups.config.node_id))? {
            Place::Here => make_until(backups, deadline).await?,
            Place::At(peer) => peer.create_restore_point(deadline).await?,
        };
        let change = format!("restore point {point} created");
        audit!(caller, change, "changed");
        Ok(point)
    })
}

/// Makes a point on this broker, with retries until the deadline.
pub fn make_until(
    backups: &Backups,
    deadline: Instant,
) -> BoxFuture<'_, Result<PointId, ApiError>> {
    Box::pin(async move {
        let (tiering, now) = (tiering(backups)?, backups.clock.now());
        let deadline = now + deadline.saturating_duration_since(Instant::now());
        let request = RestorePointMaker::for_request(now, deadline, tiering.is_read_only);
        let made = maker::run(backups, tiering, request).await;
        made.map_err(|error| tiering.store_problem().map_or(error, refusal))
    })
}

pub fn claim_store<'a>(
    backups: &'a Backups,
    caller: &'a Caller,
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        backups
            .permit_confirmed(caller, Operation::Alter, Resource::cluster())
            .await?;
        let tiering = tiering(backups)?;
        if tiering.is_read_only {
            return Err(refusal("tiered_storage.read_only is set"));
        }
        tiering
            .claim_store()
            .await
            .map_err(|it| refusal(it.message))?;
        let change = "object store claimed";
        audit!(caller, change, "changed");
        Ok(())
    })
}
