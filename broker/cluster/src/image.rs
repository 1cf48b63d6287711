//! The broker's copy of the metadata: the current image, a stream of its changes, and a copy on
//! disk from which the broker serves while no controller answers.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_broker_base::identity::BrokerIdentity;
use ottla_broker_core::freshness::Freshness;
use ottla_log::Disk;
use ottla_metadata::{MetadataDelta, MetadataImage, snapshot_from_bytes, snapshot_to_bytes};
use ottla_model::TopicIdPartition;
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, ErrorCode, MetadataOffset, NodeId};
use ottla_shell::Clock;
use parking_lot::Mutex;
use tokio::sync::{broadcast, watch};

/// The file with the last image, in the broker's directory.
const IMAGE_FILE: &str = "metadata-image";
/// How many changes a slow listener may lag before it must read the whole image again.
const CHANGES_KEPT: usize = 1_024;

/// One published change.
#[derive(Debug, Clone)]
pub struct ImageChange {
    pub image: Arc<MetadataImage>,
    /// What changed; `None` if everything may have changed, because a snapshot was loaded.
    pub delta: Option<Arc<MetadataDelta>>,
}

/// The current image and its listeners.
#[derive(Debug)]
pub struct ImageStore {
    current: ArcSwap<MetadataImage>,
    changes: broadcast::Sender<ImageChange>,
    applied: watch::Sender<MetadataOffset>,
    /// The end of the metadata on the active controller, as of the last heartbeat.
    committed: watch::Sender<MetadataOffset>,
    freshness: Mutex<Freshness>,
    clock: Clock,
    access_changes: watch::Sender<()>,
    active_controller: watch::Sender<Option<NodeId>>,
    likely_controller: watch::Sender<Option<NodeId>>,
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    /// Whether the copy on disk must no longer be written. Locked while it is written.
    forgotten: Mutex<bool>,
    /// The identity of the directory. It gets the cluster id from the first image.
    identity: Mutex<BrokerIdentity>,
}

impl ImageStore {
    /// Opens the copy in `dir`. If it is missing or damaged, the broker starts without metadata and
    /// gets it from the controllers.
    pub fn open(disk: Arc<dyn Disk>, dir: &Path, identity: BrokerIdentity) -> ImageStore {
        let file = dir.join(IMAGE_FILE);
        let image = match disk.read(&file) {
            Ok(bytes) => snapshot_from_bytes(&bytes).unwrap_or_else(|error| {
                tracing::warn!(file = %file.display(), %error, "the copy of the metadata is unreadable; waiting for a controller");
                MetadataImage::default()
            }),
            Err(_) => MetadataImage::default(),
        };
        let offset = image.offset;
        ImageStore {
            current: ArcSwap::from_pointee(image),
            changes: broadcast::channel(CHANGES_KEPT).0,
            applied: watch::channel(offset).0,
            committed: watch::channel(offset).0,
            freshness: Mutex::default(),
            clock: Clock::start(),
            access_changes: watch::channel(()).0,
            active_controller: watch::channel(None).0,
            likely_controller: watch::channel(None).0,
            disk,
            dir: dir.to_path_buf(),
            forgotten: Mutex::new(false),
            identity: Mutex::new(identity),
        }
    }

    pub fn current(&self) -> Arc<MetadataImage> {
        self.current.load_full()
    }

    /// Future changes. Subscribe before reading [`ImageStore::current`], so that none is missed.
    pub fn subscribe(&self) -> broadcast::Receiver<ImageChange> {
        self.changes.subscribe()
    }

    /// The offset up to which the broker has *applied* metadata to its replicas.
    pub fn applied(&self) -> watch::Receiver<MetadataOffset> {
        self.applied.subscribe()
    }

    /// Makes an image current. The replicas must have applied it before.
    pub fn publish(&self, change: ImageChange) {
        let offset = change.image.offset;
        let before = self.current.swap(Arc::clone(&change.image));
        self.freshness.lock().apply(offset);
        let limit = |it: &MetadataImage| it.cluster_config().metadata_staleness_max;
        if !Arc::ptr_eq(&before.access, &change.image.access)
            || limit(&before) != limit(&change.image)
        {
            self.access_changes.send_replace(());
        }
        // There may be no listeners.
        let _ = self.changes.send(change);
        self.applied.send_replace(offset);
    }

    /// Waits until metadata up to `offset` is applied. The caller limits the wait.
    pub async fn wait_for(&self, offset: MetadataOffset) {
        let mut applied = self.applied.subscribe();
        // The sender lives as long as this store.
        let _ = applied.wait_for(|at| *at >= offset).await;
    }

    /// Changes with users, ACLs and the limit of staleness.
    pub fn access_changes(&self) -> watch::Receiver<()> {
        self.access_changes.subscribe()
    }

    /// For how long the current image may still decide access.
    pub fn fresh_for(&self) -> Duration {
        let limit = self.current.load().cluster_config().metadata_staleness_max;
        let freshness = *self.freshness.lock();
        freshness.time_left(self.clock.now(), limit)
    }

    /// The time, for [`ImageStore::set_committed`].
    pub fn now(&self) -> ottla_model::Instant {
        self.clock.now()
    }

    /// The active controller has answered a heartbeat that was sent at `asked_at`.
    pub fn set_committed(&self, offset: MetadataOffset, asked_at: ottla_model::Instant) {
        self.freshness
            .lock()
            .confirm(asked_at, offset, self.current.load().offset);
        self.committed
            .send_if_modified(|it| std::mem::replace(it, offset) != offset);
    }

    /// Waits until the active controller has committed more than the current image has.
    pub async fn wait_until_behind(&self) {
        let (own, mut committed) = (self.current().offset, self.committed.subscribe());
        // The sender lives as long as this store.
        let _ = committed.wait_for(|it| *it > own).await;
    }

    /// The controller with which this broker is registered now, which is the active one; `None`
    /// while the broker is not registered.
    pub fn active_controller(&self) -> Option<NodeId> {
        *self.active_controller.borrow()
    }

    /// The controller that was last reported as active, by any node: the one to ask first.
    pub fn likely_controller(&self) -> Option<NodeId> {
        *self.likely_controller.borrow()
    }

    pub fn set_likely_controller(&self, controller: Option<NodeId>) {
        self.likely_controller.send_replace(controller);
    }

    pub fn watch_likely_controller(&self) -> watch::Receiver<Option<NodeId>> {
        self.likely_controller.subscribe()
    }

    pub fn watch_active_controller(&self) -> watch::Receiver<Option<NodeId>> {
        self.active_controller.subscribe()
    }

    pub fn set_active_controller(&self, controller: Option<NodeId>) {
        self.active_controller.send_if_modified(|current| {
            let changed = *current != controller;
            *current = controller;
            changed
        });
    }

    /// The id of the cluster to which this directory belongs, as text; empty while it is unknown.
    pub fn cluster_text(&self) -> String {
        self.identity
            .lock()
            .cluster_id
            .map(|id| id.to_string())
            .unwrap_or_default()
    }

    /// The last broker epoch that this directory was granted.
    pub fn last_broker_epoch(&self) -> Option<BrokerEpoch> {
        self.identity.lock().last_broker_epoch
    }

    /// Records a granted broker epoch, durably. Blocks.
    pub fn note_broker_epoch(&self, epoch: BrokerEpoch) -> io::Result<()> {
        let mut identity = self.identity.lock();
        if identity.last_broker_epoch == Some(epoch) {
            return Ok(());
        }
        let noted = BrokerIdentity {
            last_broker_epoch: Some(epoch),
            ..identity.clone()
        };
        noted.save(&*self.disk, &self.dir)?;
        *identity = noted;
        Ok(())
    }

    /// Refuses an image of another cluster than the directory's. The first image determines the
    /// cluster.
    pub fn check_cluster(&self, image: &MetadataImage, configured: &str) -> Result<(), String> {
        let Some(id) = image.cluster_id else {
            return Ok(());
        };
        let mut identity = self.identity.lock();
        match identity.cluster_id {
            Some(own) if own == id => Ok(()),
            Some(own) => Err(format!(
                "the controllers belong to cluster {id}, but this broker's directory {} to {own}",
                self.dir.display()
            )),
            None => {
                image.check_configured_id(configured)?;
                let known = BrokerIdentity {
                    cluster_id: Some(id),
                    ..identity.clone()
                };
                known.save(&*self.disk, &self.dir).map_err(|error| {
                    format!(
                        "cannot write the cluster id to {}: {error}",
                        self.dir.display()
                    )
                })?;
                *identity = known;
                Ok(())
            }
        }
    }

    /// The controllers have another metadata history than this broker. Deletes the copy on disk and
    /// stops writing it, so that the next start gets everything from the controllers. Returns the
    /// error to report.
    pub fn forget_history(&self) -> ApiError {
        let path = self.dir.join(IMAGE_FILE);
        let mut forgotten = self.forgotten.lock();
        *forgotten = true;
        match self.disk.unlink(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                tracing::error!(path = %path.display(), %error, "cannot remove the copy of the metadata");
            }
            _ => {}
        }
        let message = "the controllers' metadata log is not the one that this broker has followed: \
                       the controllers were restored from an older copy. This broker has deleted \
                       its copy of the metadata. Start it again; it then sets aside the logs of \
                       topics that the controllers do not know";
        ApiError::new(ErrorCode::InconsistentClusterId, message)
    }

    /// Writes the current image to disk, durably.
    pub fn save(&self) -> io::Result<()> {
        let forgotten = self.forgotten.lock();
        if *forgotten {
            return Ok(());
        }
        let bytes = snapshot_to_bytes(&self.current());
        self.disk.replace(&self.dir.join(IMAGE_FILE), &bytes)
    }
}

/// A partition as people know it: `orders-3`.
pub fn shown(image: &MetadataImage, id: TopicIdPartition) -> String {
    match image.topic(id.topic) {
        Some(topic) => format!("{}-{}", topic.name, id.partition),
        None => id.to_string(),
    }
}
