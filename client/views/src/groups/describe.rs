//! Describes a group: its members, how far each partition is read, and why it was rebalanced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_client::{Client, ClientError, OffsetSpec, v1};
use serde::Serialize;

use super::oldest;
use super::partitions::{self, At};
use super::share;
use crate::clock::now_ms;
use crate::timestamp;

/// How long it may take to find out since when records wait.
const OLDEST_PATIENCE: Duration = Duration::from_secs(2);

#[derive(Debug, Serialize)]
pub struct Described {
    pub name: String,
    pub state: String,
    /// Why a streams group is `NotReady`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub not_ready_reason: Option<String>,
    pub protocol: String,
    pub assignor: String,
    pub epoch: i32,
    pub members: Vec<Member>,
    pub partitions: Vec<Partition>,
    pub history: Vec<Event>,
}

#[derive(Debug, Serialize)]
pub struct Member {
    pub id: String,
    pub instance: Option<String>,
    pub client: String,
    pub host: String,
    pub partitions: BTreeMap<String, BTreeSet<i32>>,
}

#[derive(Debug, Default, PartialEq, Serialize)]
pub struct Partition {
    pub topic: String,
    pub partition: i32,
    /// The next offset to read; absent if none is committed.
    pub committed: Option<i64>,
    pub end: Option<i64>,
    /// Records that are not read yet.
    pub lag: Option<i64>,
    /// How long the oldest of them has been waiting, by its timestamp; absent if it was not found
    /// in time.
    pub lag_ms: Option<i64>,
    pub member: Option<String>,
    /// Only in a share group, which has neither `committed` nor `member`.
    #[serde(flatten)]
    pub share: Option<share::Progress>,
}

impl Described {
    pub fn is_share(&self) -> bool {
        self.protocol == share::PROTOCOL
    }

    /// The partitions of a share group.
    pub fn shares(&self) -> impl Iterator<Item = (&Partition, &share::Progress)> {
        let partitions = self.partitions.iter();
        partitions.filter_map(|it| Some((it, it.share.as_ref()?)))
    }
}

impl Partition {
    /// The offset below which the group is done.
    pub fn position(&self) -> Option<i64> {
        let start = self.share.as_ref().and_then(|it| it.start_offset);
        self.committed.or(start)
    }
}

#[derive(Debug, Serialize)]
pub struct Event {
    pub time: String,
    pub epoch: i32,
    pub what: String,
}

fn member(member: &v1::GroupMember) -> Member {
    let partitions = member.assignment.iter();
    let partitions =
        partitions.map(|it| (it.topic.clone(), it.partitions.iter().copied().collect()));
    Member {
        id: member.member.clone(),
        instance: Some(member.instance.clone()).filter(|instance| !instance.is_empty()),
        client: member.client.clone(),
        host: member.host.clone(),
        partitions: partitions.collect(),
    }
}

/// Who reads each partition.
fn readers(members: &[Member]) -> BTreeMap<At, String> {
    let each = members.iter().flat_map(|member| {
        let topics = member.partitions.iter();
        topics.flat_map(|(topic, partitions)| {
            let partitions = partitions.iter();
            partitions.map(|partition| ((topic.clone(), *partition), member.id.clone()))
        })
    });
    each.collect()
}

pub async fn describe(client: &Client, name: String) -> Result<Described, ClientError> {
    let found = client.groups().describe(&name).await?;
    let members: Vec<_> = found.members.iter().map(member).collect();
    let history = found.history.into_iter().map(|event| Event {
        time: timestamp::show(event.timestamp_ms),
        epoch: event.epoch,
        what: event.what,
    });
    let summary = found.summary.unwrap_or_default();
    let mut partitions = match summary.protocol == share::PROTOCOL {
        true => share::partitions(client, &name).await?,
        false => read_partitions(client, &name, readers(&members)).await?,
    };
    let unread = partitions.iter().filter(|it| it.lag > Some(0));
    let unread = unread.filter_map(|it| Some(((it.topic.clone(), it.partition), it.position()?)));
    let oldest = oldest::timestamps(client, unread.collect(), OLDEST_PATIENCE).await;
    set_ages(&mut partitions, &oldest, now_ms());
    Ok(Described {
        partitions,
        name,
        state: summary.state,
        not_ready_reason: Some(found.not_ready_reason).filter(|it| !it.is_empty()),
        protocol: summary.protocol,
        assignor: found.assignor,
        epoch: found.epoch,
        members,
        history: history.collect(),
    })
}

/// The partitions that the group reads or has read.
async fn read_partitions(
    client: &Client,
    group: &str,
    readers: BTreeMap<At, String>,
) -> Result<Vec<Partition>, ClientError> {
    let committed = partitions::committed(client, group).await?;
    let all: BTreeSet<&At> = readers.keys().chain(committed.keys()).collect();
    let ends = partitions::find(client, all.iter().copied(), OffsetSpec::Latest).await;
    let described = all.into_iter().map(|at| {
        let committed = committed.get(at).map(|it| it.offset);
        let end = ends.get(at).copied().flatten();
        Partition {
            topic: at.0.clone(),
            partition: at.1,
            committed,
            end,
            lag: committed
                .zip(end)
                .map(|(committed, end)| partitions::lag(committed, end)),
            lag_ms: None,
            member: readers.get(at).cloned(),
            share: None,
        }
    });
    Ok(described.collect())
}

fn set_ages(partitions: &mut [Partition], oldest: &BTreeMap<At, i64>, now_ms: i64) {
    for partition in partitions {
        partition.lag_ms = match partition.lag {
            Some(0) => Some(0),
            _ => {
                let oldest = oldest.get(&(partition.topic.clone(), partition.partition));
                oldest.map(|timestamp| (now_ms - timestamp).max(0))
            }
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_age_of_the_oldest_unread_record_is_the_lag_in_time() {
        let partition = |partition, lag| Partition {
            topic: "t".to_owned(),
            partition,
            lag,
            ..Partition::default()
        };
        let mut partitions = [
            partition(0, Some(3)),
            partition(1, Some(0)),
            partition(2, Some(4)),
            partition(3, None),
            partition(4, Some(1)),
        ];
        let at = |partition| ("t".to_owned(), partition);
        // The clock of the last record's producer is ahead.
        let oldest = BTreeMap::from([(at(0), 1_000), (at(4), 9_000)]);
        set_ages(&mut partitions, &oldest, 5_500);
        let ages: Vec<_> = partitions.iter().map(|it| it.lag_ms).collect();
        assert_eq!(ages, [Some(4_500), Some(0), None, None, Some(0)]);
    }
}
