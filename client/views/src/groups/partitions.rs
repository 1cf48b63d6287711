//! Offsets of partitions, and how far a group is behind.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use ottla_client::v1::CommittedOffset;
use ottla_client::{Client, ClientError, OffsetSpec};
use ottla_model::PartitionIndex;

/// A partition, by the name of its topic.
pub type At = (String, i32);

/// Offsets of partitions. Partitions that do not exist are missing; if a leader did not answer, or
/// there is no such offset, the value is `None`.
pub type Found = BTreeMap<At, Option<i64>>;

/// How long a leader may take to answer.
const LEADER_LIMIT: Duration = Duration::from_secs(10);

/// What a group has committed, by partition.
pub async fn committed(
    client: &Client,
    group: &str,
) -> Result<BTreeMap<At, CommittedOffset>, ClientError> {
    let offsets = client.groups().offsets(group).await?.into_iter();
    Ok(offsets
        .map(|offset| ((offset.topic.clone(), offset.partition), offset))
        .collect())
}

/// Only the offsets of what a group has committed.
pub async fn positions(client: &Client, group: &str) -> Result<BTreeMap<At, i64>, ClientError> {
    let committed = committed(client, group).await?.into_iter();
    Ok(committed.map(|(at, it)| (at, it.offset)).collect())
}

/// Finds an offset of each partition, all at the same time.
pub async fn find(
    client: &Client,
    partitions: impl IntoIterator<Item = &At>,
    spec: OffsetSpec,
) -> Found {
    let cluster = client.cluster();
    let mut topics: BTreeMap<&str, BTreeSet<PartitionIndex>> = BTreeMap::new();
    for (topic, partition) in partitions {
        let index = PartitionIndex(*partition);
        // A topic that is not in the metadata may be new.
        let known = cluster.topic(topic);
        if known.is_none_or(|known| known.partition(index).is_some()) {
            topics.entry(topic).or_default().insert(index);
        }
    }
    let admin = client.admin();
    let asking = topics.into_iter().map(|(topic, partitions)| {
        let asked = partitions.iter().map(|index| (*index, spec)).collect();
        let answer = admin.list_offsets_once(topic, asked, LEADER_LIMIT);
        async move { (topic, partitions, answer.await) }
    });
    let mut found = Found::new();
    for (topic, partitions, answers) in join_all(asking).await {
        // Only a topic that does not exist has no answers.
        let Ok(answers) = answers else {
            continue;
        };
        for index in partitions {
            let answer = answers.get(&index).and_then(|answer| answer.as_ref().ok());
            let offset = answer.and_then(|listed| listed.offset);
            found.insert((topic.to_owned(), index.0), offset.map(|offset| offset.0));
        }
    }
    found
}

/// The number of records that a group has not read yet. `None` if the end of a partition is
/// unknown.
pub fn total_lag<'c>(
    committed: impl IntoIterator<Item = (&'c At, i64)>,
    ends: &Found,
) -> Option<i64> {
    let each = committed.into_iter().filter_map(|(at, offset)| {
        let end = ends.get(at)?;
        Some(end.map(|end| lag(offset, end)))
    });
    each.sum()
}

pub fn lag(committed: i64, end: i64) -> i64 {
    (end - committed).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_total_leaves_out_deleted_partitions_and_needs_the_end_of_all_others() {
        let at = |partition| ("t".to_owned(), partition);
        let ends = Found::from([(at(0), Some(10)), (at(1), Some(3)), (at(2), None)]);
        let total = |committed: &[(At, i64)]| {
            total_lag(committed.iter().map(|(at, offset)| (at, *offset)), &ends)
        };
        assert_eq!(total(&[(at(0), 4), (at(1), 5), (at(7), 0)]), Some(6));
        assert_eq!(total(&[(at(0), 4), (at(2), 0)]), None);
        assert_eq!(total(&[]), Some(0));
    }
}
