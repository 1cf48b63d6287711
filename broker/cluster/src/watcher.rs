//! Follows the metadata log: receives committed records from any controller, replays them, applies
//! them to the replicas, and keeps a copy on disk.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::{Activation, MetadataDelta, MetadataRecord, decode_snapshot};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, IncarnationId, MetadataOffset, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::watch_metadata_response::Message as Event;
use ottla_shell::tasks::{self, Task};
use tokio::time::{Instant, sleep, timeout};
use tonic::{Status, Streaming};

use crate::controllers::Controllers;
use crate::image::{ImageChange, ImageStore};
use crate::registration::refusal::Refused;

/// A controller sends something at least every second. After this long without a message, the
/// broker watches another one.
const SILENCE_MAX: Duration = Duration::from_secs(4);
/// How long a controller may keep back what the active controller has committed. Its disk may
/// hang, or it may be cut off from the quorum.
const LAG_MAX: Duration = Duration::from_millis(250);
const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// How often a changed image is written to disk.
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// The most records of one snapshot.
const SNAPSHOT_ROWS_MAX: usize = 20_000_000;

/// Applies a change of the metadata.
pub type Apply = Arc<dyn Fn(&ImageChange) + Send + Sync>;

/// Follows the metadata log for one broker.
pub struct Watcher {
    pub node_id: NodeId,
    pub incarnation: IncarnationId,
    pub image: Arc<ImageStore>,
    /// Applies a change to the replicas. May block on the disk.
    pub apply: Apply,
    pub controllers: Arc<Controllers>,
    pub configured_cluster_id: String,
    pub refused: Refused,
}

impl Watcher {
    /// The tasks that follow the metadata log and save the image, for the life of the broker.
    pub fn tasks(self: Arc<Self>) -> [Task; 2] {
        [
            Task::lasting("metadata-watcher", Arc::clone(&self).run()),
            Task::lasting("metadata-saver", self.save_changes()),
        ]
    }

    async fn run(self: Arc<Self>) {
        loop {
            for id in self.order() {
                if let Err(status) = self.watch(id).await {
                    tracing::debug!(controller = %id, error = %status.message(), "the metadata watch ended");
                }
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// The controllers that are there now. Brokers start at different ones, which spreads the load.
    fn order(&self) -> Vec<NodeId> {
        let mut order = self.controllers.in_order();
        let begin = self.node_id.0.unsigned_abs() as usize % order.len().max(1);
        order.sort_unstable();
        order.rotate_left(begin);
        order
    }

    async fn watch(&self, id: NodeId) -> Result<(), Status> {
        let Some(mut client) = self.controllers.client(id) else {
            return Ok(());
        };
        let image = self.image.current();
        let request = v1::WatchMetadataRequest {
            cluster_id: image
                .cluster_id
                .map(|id| id.to_string())
                .unwrap_or_default(),
            node_id: self.node_id.0,
            from_offset: image.offset.0,
        };
        let stream = timeout(OPEN_TIMEOUT, client.watch_metadata(request))
            .await
            .map_err(|_| Status::deadline_exceeded("no answer"))??
            .into_inner();
        self.follow(id, stream).await
    }

    /// Ends when this controller lags behind the active one.
    async fn lags(&self, controller: NodeId) {
        loop {
            self.image.wait_until_behind().await;
            sleep(LAG_MAX).await;
            if self
                .image
                .active_controller()
                .is_some_and(|it| it != controller)
            {
                return;
            }
        }
    }

    async fn follow(
        &self,
        controller: NodeId,
        mut stream: Streaming<v1::WatchMetadataResponse>,
    ) -> Result<(), Status> {
        let mut snapshot: Vec<Bytes> = Vec::new();
        loop {
            let message = tokio::select! {
                biased;
                message = timeout(SILENCE_MAX, stream.message()) => message,
                () = self.lags(controller), if snapshot.is_empty() => {
                    return Err(Status::unavailable("the controller lags behind the active one"));
                }
            };
            let message =
                message.map_err(|_| Status::deadline_exceeded("the controller is silent"))??;
            let Some(message) = message else {
                return Ok(());
            };
            let active = message.active_controller_id.map(NodeId);
            if active.is_some() {
                self.image.set_likely_controller(active);
            }
            match message.message {
                Some(Event::Records(records)) => self.take_records(records).await?,
                Some(Event::Snapshot(part)) => {
                    if part.first {
                        snapshot.clear();
                    }
                    if snapshot.len() + part.records.len() > SNAPSHOT_ROWS_MAX {
                        return Err(Status::internal("the snapshot is too large"));
                    }
                    snapshot.extend(part.records);
                    if part.last {
                        self.take_snapshot(std::mem::take(&mut snapshot)).await?;
                    }
                }
                None => {}
            }
        }
    }

    async fn take_records(&self, records: v1::MetadataRecords) -> Result<(), Status> {
        let image = self.image.current();
        let base = MetadataOffset(records.base_offset);
        if base <= image.offset {
            let theirs = records.activation.map(|activation| Activation {
                offset: MetadataOffset(activation.offset),
                id: activation.id,
            });
            self.check_history(base, theirs)?;
        }
        if records.records.is_empty() {
            return Ok(());
        }
        if base > image.offset {
            return Err(Status::internal(format!(
                "records begin at {base}, but {} is next",
                image.offset
            )));
        }
        // After a reconnection, records that are already known may be sent again.
        let known = usize::try_from(image.offset - base).unwrap_or(usize::MAX);
        let mut delta = MetadataDelta::new(image);
        for bytes in records.records.iter().skip(known) {
            let malformed = |error: &dyn std::fmt::Display| {
                tracing::error!(
                    %error,
                    "cannot replay the controllers' metadata records; this broker keeps its current \
                     metadata"
                );
                Status::internal(format!("a metadata record cannot be replayed: {error}"))
            };
            let record = MetadataRecord::decode(bytes).map_err(|error| malformed(&error))?;
            delta.replay(&record).map_err(|error| malformed(&error))?;
        }
        let image = Arc::new(delta.apply());
        self.apply(ImageChange {
            image,
            delta: Some(Arc::new(delta)),
        })
        .await
    }

    async fn take_snapshot(&self, rows: Vec<Bytes>) -> Result<(), Status> {
        let image = decode_snapshot(rows)
            .map_err(|error| Status::internal(format!("the snapshot is malformed: {error}")))?;
        if image.offset < self.image.current().offset {
            return Err(Status::internal(
                "the snapshot is older than this broker's metadata",
            ));
        }
        let known = self.image.current().offset;
        self.check_history(known, image.activations.before(known))?;
        tracing::info!(offset = %image.offset, "loading a snapshot of the metadata");
        self.apply(ImageChange {
            image: Arc::new(image),
            delta: None,
        })
        .await
    }

    /// Refuses metadata from another history than the one that this broker has followed. `theirs`
    /// is the last activation of a controller before `offset` in the sender's history.
    fn check_history(
        &self,
        offset: MetadataOffset,
        theirs: Option<Activation>,
    ) -> Result<(), Status> {
        let own = self.image.current();
        if !own.activations.contradict(offset, theirs) {
            return Ok(());
        }
        tracing::warn!(%offset, own = ?own.activations.before(offset), ?theirs,
            "the metadata of the controllers and of this broker diverge before this offset");
        (self.refused)(&self.image.forget_history());
        Err(Status::data_loss(
            "the controllers have another metadata history",
        ))
    }

    /// Applies a change to the replicas first, and then publishes it to the other listeners.
    async fn apply(&self, change: ImageChange) -> Result<(), Status> {
        self.image
            .check_cluster(&change.image, &self.configured_cluster_id)
            .map_err(Status::failed_precondition)?;
        // A controller of this version raises the level before it registers a broker.
        if let Some(too_old) = change.image.level_too_old()
            && change.image.is_registered(self.node_id, self.incarnation)
        {
            let error = ApiError::new(ErrorCode::InvalidRequest, too_old.to_string());
            (self.refused)(&error);
            return Err(Status::failed_precondition(error.message));
        }
        let apply = Arc::clone(&self.apply);
        let image = Arc::clone(&self.image);
        let applied = tasks::blocking(move || {
            apply(&change);
            image.publish(change);
        });
        applied.await;
        Ok(())
    }

    /// Writes the image to disk when it has changed, at most every [`SAVE_INTERVAL`]. An image from
    /// before the registration is not written, because the logs may not reflect it yet.
    async fn save_changes(self: Arc<Self>) {
        let mut applied = self.image.applied();
        while applied.changed().await.is_ok() {
            if !(self.image.current()).is_registered(self.node_id, self.incarnation) {
                continue;
            }
            let next = Instant::now() + SAVE_INTERVAL;
            let store = Arc::clone(&self.image);
            let saved = tasks::blocking(move || store.save()).await;
            if let Some(Err(error)) = saved {
                tracing::warn!(%error, "cannot write the copy of the metadata to disk");
            }
            tokio::time::sleep_until(next).await;
        }
    }
}
