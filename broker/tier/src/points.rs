//! Restore points in the store, under `restore-points/CLUSTER/`. Each is one checksummed section
//! with a `StoredRestorePoint`.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::tier::{Activity, Corruption, seal, unseal};
use ottla_metadata::{MetadataImage, snapshot_from_bytes, snapshot_to_bytes};
use ottla_model::backup::{Captured, PointId};
use ottla_model::error::ApiError;
use ottla_model::tier::TierChange;
use ottla_model::{ClusterId, MetadataOffset};
use ottla_proto::{backup, v1};
use prost::Message;

use super::inventory::Inspection;
use super::{Tiering, storage_error};

const WATCH_INTERVAL: std::time::Duration = std::time::Duration::from_secs(15);
const FOLDER: &str = "restore-points";
const POINT_BYTES_MAX: u64 = 1 << 30;

pub struct RestorePoint {
    pub id: PointId,
    /// Its tiers are committed ones from before the captured partitions.
    pub image: MetadataImage,
    pub captured: Captured,
}

impl RestorePoint {
    fn encode(mut self) -> Bytes {
        Arc::make_mut(&mut self.image.access).secret.clear();
        let stored = v1::StoredRestorePoint {
            metadata_snapshot: snapshot_to_bytes(&self.image),
            captured: Some(backup::captured_wire(&self.captured)),
        };
        seal(self.id, stored.encode_to_vec())
    }

    fn decode(id: PointId, content: Bytes) -> anyhow::Result<RestorePoint> {
        let stored = v1::StoredRestorePoint::decode(content)?;
        Ok(RestorePoint {
            id,
            image: snapshot_from_bytes(&stored.metadata_snapshot)?,
            captured: backup::captured(stored.captured.unwrap_or_default())?,
        })
    }
}

fn key(id: PointId) -> String {
    format!("{FOLDER}/{id}.point")
}

fn parse_key(key: &str) -> Option<PointId> {
    PointId::parse(key.split_once('/')?.1.strip_suffix(".point")?)
}

impl Tiering {
    /// Of one cluster, or of all.
    pub fn list_points(
        self: &Arc<Self>,
        cluster: Option<ClusterId>,
    ) -> BoxFuture<'_, Result<BTreeSet<PointId>, ApiError>> {
        Box::pin(async move {
            let (this, folder) = (
                Arc::clone(self),
                cluster.map_or(FOLDER.to_owned(), |it| format!("{FOLDER}/{it}")),
            );
            self.run(async move { this.bucket.list(&folder, parse_key).await })
                .await
        })
    }

    /// Reports a newest point that has vanished. Only the first active broker looks for it.
    pub(super) async fn watch_newest_point(self: Arc<Self>) {
        loop {
            let image = self.image.current();
            let is_first = image
                .first_active_broker()
                .is_some_and(|it| it.broker == self.node);
            let kept = image.backup.kept.filter(|_| is_first);
            let found = match kept {
                Some(kept) => Some((kept, self.bucket.download(&key(kept.newest), 0..1).await)),
                None => None,
            };
            match found {
                Some((kept, Ok(None))) if self.image.current().backup.kept == Some(kept) => {
                    let text = format!("the newest restore point, {}, was not found", kept.newest);
                    self.report(Activity::Audit, None, &storage_error(text));
                }
                _ => self.resolve(Activity::Audit, None),
            }
            let interval = image.cluster_config().audit_interval.min(WATCH_INTERVAL);
            drop(image);
            tokio::time::sleep(interval).await;
        }
    }

    pub fn put_point(self: &Arc<Self>, point: RestorePoint) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let (this, key) = (Arc::clone(self), key(point.id));
            let bytes = read_blocking(|| point.encode()).await?;
            if bytes.len() as u64 > POINT_BYTES_MAX {
                return Err(storage_error("metadata and group offsets exceed 1 GiB"));
            }
            self.run(async move { this.bucket.put_at(&key, vec![bytes]).await })
                .await
        })
    }

    pub fn get_point(
        self: &Arc<Self>,
        id: PointId,
    ) -> BoxFuture<'_, Result<RestorePoint, ApiError>> {
        Box::pin(async move {
            let this = Arc::clone(self);
            let verify = move |it: Bytes| Ok::<_, Corruption>(it.slice_ref(unseal(id, &it)?));
            let get = async move { this.bucket.get(key(id), 0..POINT_BYTES_MAX, verify).await };
            let content = self.run(get).await?;
            let point = read_blocking(move || RestorePoint::decode(id, content)).await?;
            point.map_err(|error| {
                storage_error(format!("a newer version has written {}: {error}", key(id)))
            })
        })
    }

    /// Deletes this cluster's points that began before a metadata offset.
    pub fn delete_points(
        self: &Arc<Self>,
        before: MetadataOffset,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let (this, folder) = (
                Arc::clone(self),
                format!("{FOLDER}/{}", self.bucket.cluster()),
            );
            self.run(async move {
                this.bucket
                    .delete_if(&folder, parse_key, |it| it.offset < before)
                    .await
            })
            .await?;
            self.delete_schemas(before).await
        })
    }

    /// Fails unless the manifest is intact, and the store lists each of its objects in full size.
    pub fn check_objects(
        self: &Arc<Self>,
        partition: TierChange,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        let this = Arc::clone(self);
        Box::pin(self.run(async move {
            let Some((manifest, end)) = partition.upload else {
                return Ok(());
            };
            let mut inspection = Inspection::new(&this, partition.id);
            inspection
                .read_manifest(manifest, partition.start..end)
                .await?;
            inspection.check_sizes().await?;
            let Some((first, others)) = inspection.found.faults.split_first() else {
                return Ok(());
            };
            let Range { start, end } = Some(first.offsets.clone())
                .filter(|it| !it.is_empty())
                .unwrap_or(partition.start..end);
            let more = match others.len() {
                0 => String::new(),
                count => format!(", and {count} more"),
            };
            Err(storage_error(format!(
                "offsets {start} to {}: {}{more}",
                end.0 - 1,
                first.description
            )))
        }))
    }
}
