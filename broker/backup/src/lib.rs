//! Backups in the object store (`docs/adr/0038-restore-points.md`): the first active broker makes
//! restore points, and the broker that a client calls restores one.

pub mod capture;
mod coverage;
mod maker;
pub mod points;
pub mod restore;
mod schemas;
pub mod topic_restore;

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;

use ottla_broker_base::Caller;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::backup::{PointAge, RestorePointMaker, point_age, refusal};
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_service::tiered::no_object_store;
use ottla_broker_service::{
    BrokerContext, DataPlane, GroupCoordinator, SchemaRegistry, TransactionCoordinator,
};
use ottla_broker_tier::Tiering;
use ottla_metadata::MetadataImage;

use ottla_model::TopicId;
use ottla_model::admin::AdminRequest;

use ottla_model::error::ApiError;

use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::time::Instant;

pub use self::coverage::{Described, describe, problems, unprotected_topics};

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
    /// Held while this broker makes a restore point, or deletes some.
    making_point: tokio::sync::Mutex<()>,
    /// Since when the cluster should have restore points.
    needs_points_since: Mutex<Option<ottla_model::Instant>>,
    /// Why this broker's last scheduled attempt failed.
    point_error: Mutex<Option<String>>,
    /// The topics that this broker's last point has only in part, with the reasons.
    incomplete_topics: Mutex<BTreeMap<TopicId, String>>,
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
            making_point: tokio::sync::Mutex::default(),
            needs_points_since: Mutex::default(),
            point_error: Mutex::default(),
            incomplete_topics: Mutex::default(),
        })
    }

    /// The task that makes restore points, if the broker has an object store that it may write to.
    pub fn task(self: &Arc<Self>) -> Option<Task> {
        let tiering = self
            .tiering
            .clone()
            .filter(|tiering| !tiering.is_read_only)?;
        let backups = Arc::clone(self);
        Some(Task::lasting("restore-points", async move {
            let schedule = RestorePointMaker::for_schedule(backups.clock.now());
            // The schedule has no reply.
            let _ = maker::run(&backups, &tiering, schedule).await;
        }))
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

fn tiering(backups: &Backups) -> Result<&Arc<Tiering>, ApiError> {
    backups.tiering().map_err(|it| refusal(it.message))
}

fn commit<'a>(
    backups: &'a Backups,
    caller: Option<&'a Caller>,
    request: AdminRequest,
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        let deadline = Instant::now() + COMMIT_TIMEOUT;
        let author = caller.and_then(|caller| caller.principal.as_ref());
        let decided = decide(
            &backups.controllers,
            &backups.image,
            deadline,
            author,
            request,
        );
        decided.await.map(drop).map_err(|refused| refused.error)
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

/// `None` if the cluster needs no restore points.
pub fn age(backups: &Backups) -> Option<PointAge> {
    let (image, now) = (backups.image.current(), backups.clock.now());
    backups.tiering.as_ref()?;
    let is_needed = image.topics.iter().any(|it| it.is_uploaded()) && !image.backup.is_restoring();
    let limit = image.cluster_config().point_age_max.filter(|_| is_needed);
    let mut since = backups.needs_points_since.lock();
    *since = limit.and(since.or(Some(now)));
    let newest = image.backup.kept.map(|kept| kept.newest);
    let age = newest.map(|point| point_age(point, backups.clock.wall()));
    Some(PointAge {
        age: age.unwrap_or(now.since((*since)?)),
        limit: limit?,
    })
}

fn makes_points(backups: &Backups) -> bool {
    backups
        .image
        .current()
        .first_active_broker()
        .is_some_and(|it| it.broker == backups.config.node_id)
}
