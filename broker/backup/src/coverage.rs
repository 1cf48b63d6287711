//! What the backup really has, for `ottla cluster backup`, health and metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_core::backup::{PointAge, refusal};
use ottla_broker_core::mirror::some_of;
use ottla_broker_tier::Tiering;
use ottla_metadata::restore::{RestorePlan, StoredTopic, stored_topics};
use ottla_model::ClusterId;
use ottla_model::backup::{PointId, RESTORING, Restore};
use ottla_model::error::ApiError;
use ottla_model::units::show_duration;

use super::{Backups, age, inherited_partitions, is_independent, makes_points, schemas, tiering};

const CHECKS_AT_ONCE: usize = 32;
const PROBLEMS_MAX: usize = 20;
const READ_ONLY: &str = "tiered_storage.read_only is set, so nothing is uploaded or backed up";

pub struct Described {
    pub cluster: ClusterId,
    pub points: Vec<PointId>,
    pub topics: Vec<StoredTopic>,
    pub restore: Option<Restore>,
    pub needs_source: bool,
    pub inherited_partitions: usize,
    pub problems: Vec<String>,
}

pub(super) async fn read_point(backups: &Backups, id: PointId) -> Result<RestorePlan, ApiError> {
    let point = tiering(backups)?.get_point(id).await?;
    Ok(RestorePlan::new(
        id,
        point.image,
        point.captured,
        &backups.image.current(),
        backups.clock.wall(),
    ))
}

/// Looks for every object of the plan's topics, and notes what is missing.
pub(super) async fn check_objects(tiering: &Arc<Tiering>, plan: &mut RestorePlan) {
    let topics = plan.topics.iter().enumerate();
    let partitions = Vec::from_iter(
        topics.flat_map(|(index, topic)| topic.partitions.iter().map(move |it| (index, *it))),
    );
    let check = |(index, it)| async move { (index, it, tiering.check_objects(it).await) };
    let mut checks = stream::iter(partitions).map(check).buffered(CHECKS_AT_ONCE);
    while let Some((index, partition, checked)) = checks.next().await {
        let Err(error) = checked else { continue };
        let (stored, partition) = (&mut plan.topics[index], partition.id.partition);
        stored.incomplete = Some(format!("partition {partition}: {}", error.message));
        if plan.problems.len() < PROBLEMS_MAX {
            plan.problems.push(format!(
                "{}-{partition}: {}",
                stored.topic.name, error.message
            ));
        }
    }
}

/// Says of each topic what the newest point has of it.
async fn check_newest_point(backups: &Backups, topics: &mut [StoredTopic]) -> Result<(), ApiError> {
    for topic in &mut *topics {
        topic.awaits_point = topic.incomplete.is_none();
    }
    let Some(kept) = backups.image.current().backup.kept else {
        return Ok(());
    };
    let (tiering, mut plan) = (tiering(backups)?, read_point(backups, kept.newest).await?);
    let mut current = BTreeMap::from_iter(
        topics
            .iter_mut()
            .filter(|it| it.awaits_point)
            .map(|it| (it.topic.id, it)),
    );
    plan.topics
        .retain(|it| it.topic.backup_gap().is_none() && current.contains_key(&it.topic.id));
    check_objects(tiering, &mut plan).await;
    for stored in &plan.topics {
        if let Some(topic) = current.get_mut(&stored.topic.id) {
            topic.awaits_point = false;
            topic.incomplete.clone_from(&stored.incomplete);
        }
    }
    schemas::load(tiering, &plan).await.map(drop)
}

pub fn describe<'a>(
    backups: &'a Backups,
    caller: &'a Caller,
) -> BoxFuture<'a, Result<Described, ApiError>> {
    Box::pin(async move {
        backups.permit(caller, Operation::Describe, Resource::cluster())?;
        let (tiering, image) = (tiering(backups)?, backups.image.current());
        let points = tiering.list_points(None).await;
        let mut points = Vec::from_iter(points.map_err(|it| refusal(it.message))?);
        points.sort_by_key(|it| it.time);
        let mut topics = stored_topics(&image);
        let checked = check_newest_point(backups, &mut topics).await;
        let mut problems = Vec::from_iter(
            checked
                .err()
                .map(|it| format!("the newest restore point cannot be read: {}", it.message)),
        );
        let is_intact = problems.is_empty()
            && topics
                .iter()
                .all(|it| it.incomplete.is_none() || it.topic.backup_gap().is_some());
        problems.extend(
            [
                read_only_problem(backups),
                tiering.store_problem(),
                age_problem(backups),
            ]
            .into_iter()
            .flatten(),
        );
        let hidden = topics.extract_if(.., |it| {
            !backups.permits(
                caller,
                Operation::Describe,
                Resource::topic(it.topic.name.as_str()),
            )
        });
        if hidden
            .filter(|it| it.incomplete.is_some() && !it.topic.is_excluded_from_backup())
            .count()
            > 0
        {
            problems.push("topics that you may not describe are not backed up".to_owned());
        }
        // Partitions inherit only at the restore, so no later state needs more than the oldest.
        let mut needs_source = image.backup.restore.is_some();
        if let Some(kept) = image.backup.kept.filter(|_| needs_source && is_intact) {
            let oldest = tiering.get_point(kept.oldest).await;
            needs_source =
                !oldest.is_ok_and(|it| is_independent(&it.image)) || !is_independent(&image);
        }
        Ok(Described {
            cluster: tiering.bucket.cluster(),
            points,
            topics,
            restore: image.backup.restore,
            needs_source,
            inherited_partitions: inherited_partitions(&image),
            problems,
        })
    })
}

fn read_only_problem(backups: &Backups) -> Option<String> {
    let is_needed = || {
        backups
            .image
            .current()
            .topics
            .iter()
            .any(|it| it.is_uploaded())
    };
    (backups.tiering.as_ref()?.is_read_only && is_needed()).then(|| READ_ONLY.to_owned())
}

fn age_problem(backups: &Backups) -> Option<String> {
    let PointAge { age, limit } = age(backups).filter(|point| point.age > point.limit)?;
    let [age, limit] = [Duration::from_secs(age.as_secs() + 1), limit].map(show_duration);
    let reason = backups
        .point_error
        .lock()
        .clone()
        .map(|it| format!(": {it}"))
        .unwrap_or_default();
    Some(format!(
        "no restore point for {age}, above the limit of {limit}{reason}"
    ))
}

/// The topics whose records a restore would lack, with the reasons. Only the broker that makes
/// the points lists any, and only in a cluster that has a backup.
pub fn unprotected_topics(backups: &Backups) -> Vec<String> {
    if !makes_points(backups) || age(backups).is_none() {
        return Vec::new();
    }
    let (image, incomplete) = (backups.image.current(), backups.incomplete_topics.lock());
    let needed = image
        .topics
        .iter()
        .filter(|it| !it.is_excluded_from_backup());
    let described = needed.filter_map(|topic| {
        let reason = topic
            .backup_gap()
            .or(incomplete.get(&topic.id).map(String::as_str))?;
        Some(format!("{} ({reason})", topic.name))
    });
    described.collect()
}

/// For health. What concerns the whole cluster is reported by one broker.
pub fn problems(backups: &Backups, names_topics: bool) -> Vec<String> {
    let mut problems = Vec::from_iter(read_only_problem(backups));
    if makes_points(backups) {
        problems.extend(
            backups
                .image
                .current()
                .backup
                .is_restoring()
                .then(|| RESTORING.to_owned()),
        );
        problems.extend(age_problem(backups));
    }
    let topics = unprotected_topics(backups);
    if !topics.is_empty() {
        let topics = if names_topics {
            some_of(topics)
        } else {
            "some topics".to_owned()
        };
        problems.push(format!("the backup lacks records of {topics}"));
    }
    problems
}
