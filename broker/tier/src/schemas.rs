//! Copies of the schema registry in the store, beside the restore points. One is written only when
//! the registry has changed, so a point's schemas are the newest copy that is not younger. Each is
//! a checksummed section with a JSON array of dumps.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::tier::{Corruption, seal, unseal};
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::{ClusterId, MetadataOffset};
use ottla_schema::registry::Dump;

use super::{Tiering, storage_error};

const FOLDER: &str = "schemas";
const BYTES_MAX: u64 = 2 << 30;

/// The point that a copy was made for, and the registry's revision.
pub type SchemaCopy = (PointId, u64);

fn key((point, revision): SchemaCopy) -> String {
    format!("{FOLDER}/{point}.{revision}.schemas")
}

fn parse_key(key: &str) -> Option<SchemaCopy> {
    let (point, revision) = key
        .split_once('/')?
        .1
        .strip_suffix(".schemas")?
        .rsplit_once('.')?;
    Some((PointId::parse(point)?, revision.parse().ok()?))
}

impl Tiering {
    /// The copy that a point at this metadata offset has.
    pub fn find_schemas(
        self: &Arc<Self>,
        cluster: ClusterId,
        at: MetadataOffset,
    ) -> BoxFuture<'_, Result<Option<SchemaCopy>, ApiError>> {
        Box::pin(async move {
            let (this, folder) = (Arc::clone(self), format!("{FOLDER}/{cluster}"));
            let all: BTreeSet<SchemaCopy> = self
                .run(async move { this.bucket.list(&folder, parse_key).await })
                .await?;
            Ok(all
                .into_iter()
                .filter(|it| it.0.offset <= at)
                .max_by_key(|it| it.0.offset))
        })
    }

    pub fn put_schemas(
        self: &Arc<Self>,
        copy: SchemaCopy,
        dumps: Vec<Dump>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let this = Arc::clone(self);
            let bytes =
                read_blocking(move || serde_json::to_vec(&dumps).map(|it| seal(key(copy), it)))
                    .await?;
            let bytes = bytes.ok().filter(|it| it.len() as u64 <= BYTES_MAX);
            let bytes = bytes.ok_or_else(|| storage_error("the schemas exceed 2 GiB"))?;
            self.run(async move { this.bucket.put_at(&key(copy), vec![bytes]).await })
                .await
        })
    }

    pub fn get_schemas(
        self: &Arc<Self>,
        copy: SchemaCopy,
    ) -> BoxFuture<'_, Result<Vec<Dump>, ApiError>> {
        Box::pin(async move {
            let this = Arc::clone(self);
            let verify =
                move |it: Bytes| Ok::<_, Corruption>(it.slice_ref(unseal(key(copy), &it)?));
            let content = self
                .run(async move { this.bucket.get(key(copy), 0..BYTES_MAX, verify).await })
                .await?;
            let dumps = read_blocking(move || serde_json::from_slice(&content)).await?;
            dumps.map_err(|error| {
                storage_error(format!(
                    "a newer version has written {}: {error}",
                    key(copy)
                ))
            })
        })
    }

    /// Deletes the copies that no point from this metadata offset on has.
    pub(super) async fn delete_schemas(
        self: &Arc<Self>,
        before: MetadataOffset,
    ) -> Result<(), ApiError> {
        let (this, cluster) = (Arc::clone(self), self.bucket.cluster());
        let Some((needed, _)) = self.find_schemas(cluster, before).await? else {
            return Ok(());
        };
        let is_garbage = move |it: SchemaCopy| it.0.offset < needed.offset;
        self.run(async move {
            this.bucket
                .delete_if(&format!("{FOLDER}/{cluster}"), parse_key, is_garbage)
                .await
        })
        .await
    }
}
