//! Backups in the object store (`docs/adr/0038-restore-points.md`): the first active broker makes
//! restore points, and the broker that a client calls restores one.

pub mod capture;
pub mod points;
pub mod restore;
mod schemas;

use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::tier::point_age;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_service::tiered::no_object_store;
use ottla_broker_service::{
    BrokerContext, DataPlane, GroupCoordinator, SchemaRegistry, TransactionCoordinator,
};
use ottla_broker_tier::Tiering;
use ottla_metadata::MetadataImage;
use ottla_metadata::restore::{StoredTopic, stored_topics};
use ottla_model::admin::AdminRequest;
use ottla_model::backup::{PointId, RESTORING, Restore};
use ottla_model::error::ApiError;
use ottla_model::units::show_duration;
use ottla_model::{ClusterId, ErrorCode};
use ottla_shell::tasks::Task;
use tokio::time::Instant;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The restore points of a broker, and what they use of it.
pub struct Backups {
    context: Arc<BrokerContext>,
    manager: Arc<ReplicaManager>,
    /// `None` without an object store.
    tiering: Option<Arc<Tiering>>,
    groups: Arc<GroupCoordinator>,
    transactions: Arc<TransactionCoordinator>,
    schemas: Arc<SchemaRegistry>,
}

impl Backups {
    pub fn new(data: &DataPlane) -> Arc<Backups> {
        Arc::new(Backups {
            context: Arc::clone(&data.context),
            manager: Arc::clone(&data.manager),
            tiering: data.tiering.clone(),
            groups: Arc::clone(&data.groups),
            transactions: Arc::clone(&data.transactions),
            schemas: Arc::clone(&data.schemas),
        })
    }

    /// The task that makes restore points, if the broker has an object store that it may write to.
    pub fn task(self: &Arc<Self>) -> Option<Task> {
        self.tiering
            .as_ref()
            .filter(|tiering| !tiering.is_read_only)?;
        Some(Task::lasting(
            "restore-points",
            points::run(Arc::clone(self)),
        ))
    }

    fn tiering(&self) -> Result<&Arc<Tiering>, ApiError> {
        self.tiering.as_ref().ok_or_else(|| no_object_store(self))
    }
}

impl Deref for Backups {
    type Target = BrokerContext;

    fn deref(&self) -> &BrokerContext {
        &self.context
    }
}

/// An error that clients do not retry.
fn refusal(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::PolicyViolation, message.into())
}

fn tiering(broker: &Backups) -> Result<&Arc<Tiering>, ApiError> {
    broker.tiering().map_err(|it| refusal(it.message))
}

async fn commit(
    broker: &Backups,
    caller: Option<&Caller>,
    request: AdminRequest,
) -> Result<(), ApiError> {
    let (deadline, author) = (
        Instant::now() + COMMIT_TIMEOUT,
        caller.and_then(|it| it.principal.as_ref()),
    );
    let decided = decide(
        &broker.controllers,
        &broker.image,
        deadline,
        author,
        request,
    );
    Box::pin(decided).await.map(drop).map_err(|it| it.error)
}

pub struct Described {
    pub cluster: ClusterId,
    pub points: Vec<PointId>,
    pub topics: Vec<StoredTopic>,
    pub restore: Option<Restore>,
    pub needs_source: bool,
    pub inherited_partitions: usize,
}

pub async fn describe(broker: &Backups, caller: &Caller) -> Result<Described, ApiError> {
    broker.permit(caller, Operation::Describe, Resource::cluster())?;
    let (tiering, image) = (tiering(broker)?, broker.image.current());
    let points = tiering
        .list_points(None)
        .await
        .map_err(|it| refusal(it.message))?;
    let mut points = Vec::from_iter(points);
    points.sort_by_key(|it| it.time);
    let mut topics = stored_topics(&image);
    topics.retain(|it| {
        broker.permits(
            caller,
            Operation::Describe,
            Resource::topic(it.topic.name.as_str()),
        )
    });
    // Partitions inherit only at the restore, so no later state needs more than the oldest.
    let mut needs_source = image.backup.restore.is_some();
    if let Some(kept) = image.backup.kept.filter(|_| needs_source) {
        let oldest = tiering.get_point(kept.oldest).await;
        needs_source = !oldest.is_ok_and(|it| is_independent(&it.image));
    }
    Ok(Described {
        cluster: tiering.bucket.cluster(),
        points,
        topics,
        restore: image.backup.restore,
        needs_source,
        inherited_partitions: inherited_partitions(&image),
    })
}

fn inherited_partitions(image: &MetadataImage) -> usize {
    let manifests = image.tiers.values().filter_map(|it| it.manifest);
    manifests.filter(|it| it.is_inherited).count()
}

/// Whether the cluster is restored, and has copied its source's objects.
fn is_independent(image: &MetadataImage) -> bool {
    image.backup.restore.is_some_and(|it| it.is_complete) && inherited_partitions(image) == 0
}

/// The age of the newest restore point, or for how long there should have been one, and its limit.
/// `None` if no points are due.
pub fn age(broker: &Backups, tiering: &Tiering) -> Option<(Duration, Duration)> {
    let (image, now) = (broker.image.current(), broker.clock.now());
    let is_needed =
        !image.tiers.is_empty() && !image.backup.is_restoring() && !tiering.is_read_only;
    let limit = image.cluster_config().point_age_max.filter(|_| is_needed);
    let since = &mut tiering.status.lock().needs_points_since;
    *since = limit.and(since.or(Some(now)));
    let age = image
        .backup
        .kept
        .map(|it| point_age(it.newest, broker.clock.wall()));
    Some((age.unwrap_or(now.since((*since)?)), limit?))
}

fn makes_points(broker: &Backups) -> bool {
    broker
        .image
        .current()
        .first_active_broker()
        .is_some_and(|it| it.broker == broker.config.node_id)
}

/// For people. One broker reports it.
pub fn problem(broker: &Backups, tiering: &Tiering) -> Option<String> {
    if !makes_points(broker) {
        return None;
    }
    if broker.image.current().backup.is_restoring() {
        return Some(RESTORING.to_owned());
    }
    let (age, limit) = age(broker, tiering).filter(|(age, limit)| age > limit)?;
    let [age, limit] = [Duration::from_secs(age.as_secs() + 1), limit].map(show_duration);
    let reason = tiering.status.lock().point_error.clone();
    let reason = reason
        .as_deref()
        .unwrap_or("the next one waits for its uploads");
    Some(format!(
        "no restore point for {age}, above the limit of {limit}: {reason}"
    ))
}
