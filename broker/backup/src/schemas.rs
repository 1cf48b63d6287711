//! The schema registry in restore points.

use std::sync::Arc;

use ottla_broker_service::schemas;
use ottla_broker_tier::Tiering;
use ottla_metadata::MetadataImage;
use ottla_metadata::restore::RestorePlan;
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_schema::registry::{Dump, Imported};

use super::refusal;
use crate::Backups;

fn failed(error: ottla_schema::Error) -> ApiError {
    refusal(error.message)
}

/// Called after the logs are cut, so that the copy has the schemas of all their records.
pub async fn save(
    backups: &Backups,
    tiering: &Arc<Tiering>,
    point: PointId,
    image: &MetadataImage,
) -> Result<(), ApiError> {
    if image.topic_by_name(SCHEMAS_TOPIC).is_none() {
        return Ok(());
    }
    let stored = tiering.find_schemas(point.cluster, point.offset).await?;
    let (first, revision, mut next) = schemas::export(&backups.schemas, None)
        .await
        .map_err(failed)?;
    if let Some(copy) = stored.filter(|it| it.1 == revision)
        && tiering.get_schemas(copy).await.is_ok()
    {
        return Ok(());
    }
    let mut dumps = vec![first];
    while next.is_some() {
        let (dump, _, after) = schemas::export(&backups.schemas, next)
            .await
            .map_err(failed)?;
        dumps.push(dump);
        next = after;
    }
    tiering.put_schemas((point, revision), dumps).await
}

pub async fn load(tiering: &Arc<Tiering>, plan: &RestorePlan) -> Result<Vec<Dump>, ApiError> {
    if plan.source.topic_by_name(SCHEMAS_TOPIC).is_none() {
        return Ok(Vec::new());
    }
    match tiering
        .find_schemas(plan.point.cluster, plan.point.offset)
        .await?
    {
        Some(copy) => tiering.get_schemas(copy).await,
        None => Err(refusal(
            "the store has no schemas for this point".to_owned(),
        )),
    }
}

/// Fails if the cluster has other schemas under the same ids.
pub async fn restore(backups: &Backups, dumps: &[Dump], dry_run: bool) -> Result<(), ApiError> {
    if dry_run
        && backups
            .image
            .current()
            .topic_by_name(SCHEMAS_TOPIC)
            .is_none()
    {
        return Ok(());
    }
    let mut imported = Imported::default();
    for dump in dumps {
        imported.add(
            schemas::import(&backups.schemas, dump.clone(), dry_run)
                .await
                .map_err(failed)?,
        );
    }
    match imported.conflicts.first() {
        Some(conflict) => Err(refusal(format!("cannot restore the schemas: {conflict}"))),
        None => Ok(()),
    }
}
