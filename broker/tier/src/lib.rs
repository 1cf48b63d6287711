//! Tiered storage: leaders upload committed records to the object store, the controllers commit
//! that, and only then replicas delete them. All calls of the store run on a thread of their own.

mod bucket;
mod cuts;
mod garbage;
mod inventory;
mod pace;
mod points;
mod reads;
mod release;
mod rewrite;
mod runner;
mod schedule;
mod schemas;
mod search;
mod sharing;
mod status;
mod suspects;
mod upload;

use std::sync::Arc;

use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker_base::config::BrokerConfig;
use ottla_broker_cluster::controllers::Controllers;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_core::backup::LogCuts;
use ottla_broker_replicas::disk_reads::DiskReads;
use ottla_broker_replicas::replica::Replica;
use ottla_metadata::MetadataImage;
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::tier::{Tier, TierRequest};
use ottla_model::{ErrorCode, IncarnationId, NodeId, Offset, TopicIdPartition};
use ottla_shell::Clock;
use ottla_shell::env::ObjectStore;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::Instant;

pub use self::points::RestorePoint;
pub use self::reads::RemoteRead;
pub use self::search::Wanted;

const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);
/// The most rounds at once. Other rounds wait in order.
const ROUNDS_MAX: usize = 32;

/// The tiered storage of a broker that has an object store.
pub struct Tiering {
    pub bucket: bucket::Bucket,
    pub status: Mutex<status::Status>,
    runtime: Handle,
    clock: Clock,
    image: Arc<ImageStore>,
    controllers: Arc<Controllers>,
    disk_reads: Arc<DiskReads>,
    reads: reads::Reads,
    uploads: upload::Uploads,
    searches: Semaphore,
    rounds: Arc<Semaphore>,
    sweeps: Arc<Semaphore>,
    releases: Semaphore,
    verified_mib: Semaphore,
    node: NodeId,
    incarnation: IncarnationId,
    /// Then nothing in the store is written or deleted.
    pub is_read_only: bool,
    cuts: Mutex<LogCuts>,
    oldest_point: Mutex<Option<garbage::OldestPoint>>,
    rewrites: Arc<Semaphore>,
    compaction_memory_bytes: usize,
}

impl Tiering {
    pub fn new(
        (store, runtime): (Arc<dyn ObjectStore>, Handle),
        config: &BrokerConfig,
        clock: Clock,
        image: &Arc<ImageStore>,
        controllers: &Arc<Controllers>,
        disk_reads: &Arc<DiskReads>,
    ) -> Arc<Tiering> {
        Arc::new(Tiering {
            bucket: bucket::Bucket::new(store, Arc::clone(image)),
            status: Mutex::default(),
            runtime,
            clock,
            image: Arc::clone(image),
            controllers: Arc::clone(controllers),
            disk_reads: Arc::clone(disk_reads),
            reads: reads::Reads::default(),
            uploads: upload::Uploads::default(),
            searches: Semaphore::new(search::SEARCHES_MAX),
            rounds: Arc::new(Semaphore::new(ROUNDS_MAX)),
            sweeps: Arc::new(Semaphore::new(garbage::SWEEPS_MAX)),
            releases: Semaphore::new(release::RELEASES_MAX),
            verified_mib: Semaphore::new(inventory::VERIFIED_MIB_MAX as usize),
            node: config.node_id,
            incarnation: config.incarnation,
            is_read_only: config.is_store_read_only,
            cuts: Mutex::default(),
            oldest_point: Mutex::default(),
            rewrites: Arc::new(Semaphore::new(rewrite::REWRITES_MAX)),
            compaction_memory_bytes: config.compaction_memory_bytes,
        })
    }

    async fn commit(&self, request: TierRequest) -> Result<(), ApiError> {
        commit(&self.controllers, &self.image, COMMIT_TIMEOUT, request).await
    }

    /// Runs work on the store's thread. It ends if the caller goes away.
    async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = Result<T, ApiError>> + Send + 'static,
    ) -> Result<T, ApiError> {
        let mut task = JoinSet::new();
        Task::request(work).start_in_on(&mut task, &self.runtime);
        let joined = task.join_next().await.and_then(Result::ok);
        joined.unwrap_or_else(|| Err(storage_error("the broker is shutting down")))
    }

    /// The first offset that is not uploaded; `None` for a partition without uploads.
    pub fn uploaded_to(&self, id: TopicIdPartition) -> Option<Offset> {
        self.image.current().tiers.get(&id).map(|tier| tier.end)
    }

    /// Whether the metadata still has this state. If not, its objects may be gone.
    fn is_current(&self, id: TopicIdPartition, tier: &Tier) -> bool {
        self.image
            .current()
            .tiers
            .get(&id)
            .is_some_and(|it| **it == *tier)
    }
}

/// Has the active controller commit a change, and waits until this broker has applied it.
pub fn commit<'a>(
    controllers: &'a Controllers,
    image: &'a ImageStore,
    timeout: Duration,
    request: TierRequest,
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        let (deadline, request) = (Instant::now() + timeout, AdminRequest::Tier(request));
        let decided = decide(controllers, image, deadline, None, request).await;
        decided.map(drop).map_err(|refused| refused.error)
    })
}

/// The committed state. The replica knows that only if the topic is tiered.
fn tier_of(image: &MetadataImage, replica: &Replica) -> Option<Tier> {
    match image.topic(replica.id.topic)?.config.is_tiered {
        true => replica.with_core(|core| core.tier()),
        false => image.tiers.get(&replica.id).map(|tier| **tier),
    }
}

fn storage_error(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::StorageError, message.into())
}
