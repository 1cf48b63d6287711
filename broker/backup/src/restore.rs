//! Fills a new cluster from a restore point. No record is copied: partitions begin with the point's
//! manifests. Each step can be repeated, and groups are served only after the last.

use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, TryStreamExt, stream};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::backup::choose_point;
use ottla_broker_service::audit::audit;
use ottla_broker_service::offset_import;
use ottla_metadata::restore::RestorePlan;
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup, OffsetSync};
use ottla_model::{ErrorCode, TimestampMs};
use tokio::time::{Instant, sleep};

use super::coverage::{check_objects, read_point};
use super::{commit, refusal, schemas, tiering};
use crate::Backups;

const CALLS_AT_ONCE: usize = 32;

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

pub struct Request {
    pub from: String,
    pub before: Option<TimestampMs>,
    pub replication_factor_max: Option<usize>,
    pub validate_only: bool,
}

pub fn restore<'a>(
    backups: &'a Backups,
    caller: &'a Caller,
    deadline: Instant,
    request: Request,
) -> BoxFuture<'a, Result<RestorePlan, ApiError>> {
    Box::pin(async move {
        backups
            .permit_confirmed(caller, Operation::Alter, Resource::cluster())
            .await?;
        backups.permit(caller, Operation::AlterConfigs, Resource::cluster())?;
        let mut plan = read(backups, &request)
            .await
            .map_err(|it| refusal(it.message))?;
        let image = backups.image.current();
        let topics = plan
            .topic_requests(&image, request.replication_factor_max)
            .map_err(refusal)?;
        let dumps = schemas::load(tiering(backups)?, &plan).await?;
        let versions: usize = dumps.iter().map(|it| it.versions.len()).sum();
        plan.notes.extend(
            (versions > 0)
                .then(|| format!("the schema registry is restored, with {versions} versions")),
        );
        if image.backup.restore.is_none() {
            schemas::restore(backups, &dumps, true).await?;
        }
        if request.validate_only || plan.was_complete {
            return Ok(plan);
        }
        let commit_all = async |requests: Vec<AdminRequest>| {
            for request in requests {
                commit(backups, Some(caller), request).await?;
            }
            Ok::<_, ApiError>(())
        };
        commit_all(vec![plan.progress(false)]).await?;
        // No topic exists without its ACLs, or with a shorter retention.
        commit_all(plan.settings_and_access(&backups.image.current())).await?;
        schemas::restore(backups, &dumps, false).await?;
        let created = stream::iter(Vec::from_iter(topics.into_iter().map(&commit_all)));
        created.buffered(CALLS_AT_ONCE).try_collect::<()>().await?;
        commit_offsets(backups, &plan.groups, deadline).await?;
        commit_all(vec![plan.progress(true)]).await?;
        let change = format!("cluster restored from {}", plan.point);
        audit!(caller, change, "changed");
        Ok(plan)
    })
}

async fn read(backups: &Backups, request: &Request) -> Result<RestorePlan, ApiError> {
    let (tiering, image) = (tiering(backups)?, backups.image.current());
    let choose = |stored| {
        choose_point(
            &stored,
            tiering.bucket.cluster(),
            &request.from,
            request.before,
        )
    };
    let id = match choose(image.backup.restore.iter().map(|it| it.source).collect()) {
        Ok(begun) => begun,
        Err(_) => choose(tiering.list_points(None).await?).map_err(refusal)?,
    };
    image.check_restore(id).map_err(refusal)?;
    let plan = read_point(backups, id).await;
    let mut plan =
        plan.map_err(|it| refusal(format!("{}; --before takes an earlier point", it.message)))?;
    // A repeated call gets the same answer, unless it is meant to undo something since.
    let wants_own_point = image
        .backup
        .kept
        .is_some_and(|it| Some(it.oldest.time) <= request.before);
    if plan.was_complete
        && (wants_own_point
            || plan
                .topics
                .iter()
                .any(|it| image.topic(it.topic.id).is_none()))
    {
        return Err(refusal(
            "a restore needs a new, empty cluster; this one was restored before, and is in use; \
             `ottla topic restore` brings back a topic",
        ));
    }
    check_objects(tiering, &mut plan).await;
    Ok(plan)
}

async fn commit_offsets(
    backups: &Backups,
    groups: &[MirroredGroup],
    deadline: Instant,
) -> Result<(), ApiError> {
    loop {
        let image = backups.image.current();
        // A coordinator passes over the offsets of topics that it does not know.
        let is_known = groups
            .iter()
            .flat_map(|it| &it.offsets)
            .all(|(id, ..)| image.partition(*id).is_some());
        if !is_known && image.backup.is_restoring() {
            return Err(ApiError::new(
                ErrorCode::RequestTimedOut,
                "this broker's metadata is behind",
            ));
        }
        let outcomes =
            offset_import::commit(&backups.groups, OffsetSync::Restore, image.offset, groups)
                .await?;
        let mut failed = outcomes
            .into_iter()
            .filter(|(_, it)| !matches!(it, GroupOutcome::Synced | GroupOutcome::Ahead));
        match failed.next() {
            None => return Ok(()),
            Some((_, GroupOutcome::Failed(code)))
                if code.is_retriable() && Instant::now() + RETRY_BACKOFF < deadline =>
            {
                sleep(RETRY_BACKOFF).await
            }
            Some((group, GroupOutcome::Failed(code))) => {
                return Err(ApiError::new(
                    code,
                    format!("cannot restore the offsets of group '{group}'"),
                ));
            }
            Some((group, _)) => {
                return Err(refusal(format!(
                    "the group '{group}' has members; stop them, and restore again"
                )));
            }
        }
    }
}
