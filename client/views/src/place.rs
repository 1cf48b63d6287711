//! Looks up where a position is in each partition of a topic.

use std::collections::BTreeMap;

use ottla_client::{Client, ClientError, OffsetSpec};
use ottla_model::{Offset, PartitionIndex};

use crate::clock::now_ms;
use crate::position::{Extent, Position};

/// A position in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub extent: Extent,
    /// The position, within the extent.
    pub at: Offset,
}

/// The place of a position in each partition of a topic.
///
/// # Errors
/// If the topic does not exist, or a leader does not answer in time.
pub async fn places(
    client: &Client,
    topic: &str,
    position: Position,
) -> Result<BTreeMap<i32, Place>, ClientError> {
    let described = client.admin().describe_topic(topic).await?;
    let partitions = described.topic.unwrap_or_default().partitions;
    let partitions: Vec<_> = partitions
        .iter()
        .map(|it| PartitionIndex(it.partition))
        .collect();
    places_in(client, topic, &partitions, position).await
}

/// Like [`places`], for some partitions.
pub async fn places_in(
    client: &Client,
    topic: &str,
    partitions: &[PartitionIndex],
    position: Position,
) -> Result<BTreeMap<i32, Place>, ClientError> {
    let find = async |spec: OffsetSpec| {
        let asked = partitions.iter().map(|it| (*it, spec)).collect();
        let listed = client.admin().list_offsets(topic, asked).await?;
        let found = listed.into_iter().map(|it| (it.partition.0, it.offset));
        Ok::<BTreeMap<i32, Option<Offset>>, ClientError>(found.collect())
    };
    let at_time = async {
        match position.asks_for(now_ms()) {
            Some(spec) => find(spec).await,
            None => Ok(BTreeMap::new()),
        }
    };
    let (first, end, at_time) = tokio::try_join!(
        find(OffsetSpec::Earliest),
        find(OffsetSpec::Latest),
        at_time
    )?;
    let resolved = partitions.iter().filter_map(|it| {
        let extent = Extent {
            first: (*first.get(&it.0)?)?,
            end: (*end.get(&it.0)?)?,
        };
        let at_time = at_time.get(&it.0).copied().flatten();
        let at = position.resolve(extent, at_time);
        let at = at.clamp(extent.first, extent.end);
        Some((it.0, Place { extent, at }))
    });
    Ok(resolved.collect())
}
