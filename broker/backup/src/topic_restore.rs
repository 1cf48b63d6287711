//! Creates one topic from a restore point, in a cluster that is in use. The new topic reads the
//! point's objects at once, and its leaders copy them in the background.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::backup::{choose_point, may_restore_topic_from, refusal, retention_note};
use ottla_broker_service::audit::audit;
use ottla_metadata::restore::RestorePlan;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::AdminRequest;
use ottla_model::backup::{BackupRequest, PointId, RestoredTopic};
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicId, TopicName};
use ottla_shell::env;

use super::coverage::{check_objects, read_point};
use super::{Backups, commit, restore, tiering};

pub struct TopicRestoreRequest {
    pub topic: String,
    pub new_name: String,
    pub configs: BTreeMap<String, String>,
    pub allows_incomplete: bool,
    /// The first half of the new topic's id, as for the creation of a topic.
    pub request_id: u64,
    pub point: restore::Request,
}

/// The plan has only this topic, and the offsets of the groups that the caller may describe.
pub fn restore_topic<'a>(
    backups: &'a Backups,
    caller: &'a Caller,
    request: TopicRestoreRequest,
) -> BoxFuture<'a, Result<RestorePlan, ApiError>> {
    Box::pin(async move {
        permit(backups, caller, &request).await?;
        let name = TopicName::new(&*request.new_name)
            .map_err(|why| ApiError::new(ErrorCode::InvalidTopic, why.to_string()))?;
        let image = backups.image.current();
        let id = new_id(&image, &name, request.request_id)?;
        let mut plan = find_point(backups, &request, id)
            .await
            .map_err(|it| with_source_hint(&image, &it))?;
        check_objects(tiering(backups)?, &mut plan).await;
        let (point, stored) = (plan.point, &plan.topics[0]);
        if let Some(reason) = stored
            .incomplete
            .as_ref()
            .filter(|_| !request.allows_incomplete)
        {
            return Err(refusal(format!(
                "the restore point {point} lacks records of the topic: {reason}; take an earlier \
                 point with --before, or what is left with --allow-incomplete"
            )));
        }
        let mut configs = stored.restored_configs();
        configs.extend(request.configs.clone());
        let retention = check_retention(backups, &plan, &configs, &request)?;
        plan.notes.extend(retention);
        let topic = RestoredTopic {
            id,
            name,
            configs: Vec::from_iter(configs),
            replication_factor: stored
                .replication_factor(&image, request.point.replication_factor_max)
                .map_err(refusal)?,
            partitions: stored.partitions_for(id),
        };
        let validate_only = request.point.validate_only;
        commit(
            backups,
            Some(caller),
            AdminRequest::Backup(BackupRequest::RestoreSingleTopic {
                point,
                topic,
                validate_only,
            }),
        )
        .await?;
        if !validate_only {
            let change = format!(
                "topic {} restored from {} in {point}",
                request.new_name, request.topic
            );
            audit!(caller, change, "changed");
        }
        plan.groups.retain_mut(|group| {
            group.offsets.retain(|(id, ..)| id.topic == stored.topic.id);
            !group.is_share
                && backups.permits(caller, Operation::Describe, Resource::group(&group.group))
        });
        Ok(plan)
    })
}

async fn permit(
    backups: &Backups,
    caller: &Caller,
    request: &TopicRestoreRequest,
) -> Result<(), ApiError> {
    backups
        .permit_confirmed(caller, Operation::Alter, Resource::cluster())
        .await?;
    backups.permit(caller, Operation::Read, Resource::topic(&request.topic))?;
    match backups.permits(caller, Operation::Create, Resource::cluster()) {
        true => Ok(()),
        false => backups.permit(
            caller,
            Operation::Create,
            Resource::topic(&request.new_name),
        ),
    }
}

fn with_source_hint(image: &MetadataImage, error: &ApiError) -> ApiError {
    let hint = image.backup.restore.map(|it| {
        format!(
            "; --from {} has the points from before the cluster's restore",
            it.source.cluster
        )
    });
    refusal(format!("{}{}", error.message, hint.unwrap_or_default()))
}

/// For a repeated request, the id of the topic that it has created.
fn new_id(image: &MetadataImage, name: &TopicName, request_id: u64) -> Result<TopicId, ApiError> {
    let request_id = Some(request_id)
        .filter(|it| *it != 0)
        .unwrap_or_else(env::random);
    match image.topic_by_name(name.as_str()) {
        None => Ok(TopicId::for_request(request_id, env::random())),
        Some(topic) if topic.id.is_for_request(request_id) => Ok(topic.id),
        Some(_) => Err(ApiError::new(
            ErrorCode::TopicAlreadyExists,
            format!("topic {name} exists; choose another name with --as"),
        )),
    }
}

/// The newest of the selected points that has records of the topic.
async fn find_point(
    backups: &Backups,
    request: &TopicRestoreRequest,
    new_id: TopicId,
) -> Result<RestorePlan, ApiError> {
    let (tiering, backup) = (tiering(backups)?, backups.image.current().backup);
    let own = tiering.bucket.cluster();
    let source = backup.restore.map(|it| it.source.cluster);
    let mut stored = tiering.list_points(None).await?;
    stored.retain(|it| may_restore_topic_from(*it, backup.kept, source));
    let from = Some(request.point.from.clone())
        .filter(|it| !it.is_empty())
        .unwrap_or_else(|| own.to_string());
    let mut id = choose_point(&stored, own, &from, request.point.before).map_err(refusal)?;
    let mut reason = "there was no such topic";
    loop {
        let mut plan = read_point(backups, id).await?;
        plan.topics
            .retain(|it| it.topic.name.as_str() == request.topic && it.topic.id != new_id);
        match plan.topics.first() {
            Some(found) if found.topic.is_uploaded() => {
                let earlier = stored.range(..id).filter(|it| it.cluster == id.cluster);
                let earlier = [earlier.clone().next_back().copied(), earlier.min().copied()];
                plan.notes = Vec::from_iter(find_predecessor(backups, &found.topic, earlier).await);
                return Ok(plan);
            }
            Some(_) => reason = "it was not backed up",
            None => {}
        }
        stored.remove(&id);
        let none = |_| {
            refusal(format!(
                "no selected restore point has records of {}: {reason}",
                request.topic
            ))
        };
        id = choose_point(&stored, own, &from, request.point.before).map_err(none)?;
    }
}

/// A client may have created the topic again after its deletion.
async fn find_predecessor(
    backups: &Backups,
    topic: &TopicImage,
    points: [Option<PointId>; 2],
) -> Option<String> {
    for id in points.into_iter().flatten() {
        let image = tiering(backups).ok()?.get_point(id).await.ok()?.image;
        if image
            .topic_by_name(topic.name.as_str())
            .is_some_and(|it| it.id != topic.id)
        {
            return Some(format!(
                "an earlier topic of this name is in the point {id}; --from takes that"
            ));
        }
    }
    None
}

/// A retention that the caller has chosen needs no note.
fn check_retention(
    backups: &Backups,
    plan: &RestorePlan,
    configs: &BTreeMap<String, String>,
    request: &TopicRestoreRequest,
) -> Result<Option<String>, ApiError> {
    let own = configs
        .iter()
        .map(|(name, value)| (&**name, &**value))
        .collect();
    let config = TopicConfig::inherit(&own, &backups.image.current().cluster_overrides());
    let Some(ms) = config
        .retention()
        .ms
        .filter(|_| !request.configs.contains_key("retention.ms"))
    else {
        return Ok(None);
    };
    let retention = std::time::Duration::from_millis(ms.unsigned_abs());
    retention_note(plan.point, backups.clock.wall(), retention)
        .map(Some)
        .map_err(refusal)
}
