//! Lists the groups, with their members and their lag.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use ottla_client::v1::GroupSummary;
use ottla_client::{Client, ClientError, OffsetSpec};
use serde::Serialize;

use super::partitions::{self, At, Found};

/// How many groups are asked about at the same time.
const CONCURRENT: usize = 32;

#[derive(Debug, Serialize)]
pub struct Listed {
    pub name: String,
    pub state: String,
    pub protocol: String,
    pub members: Option<usize>,
    /// Records that are not read yet, in all partitions.
    pub lag: Option<i64>,
}

/// The committed offsets of a group.
type Committed = BTreeMap<At, i64>;

/// All groups, with their details.
pub async fn list(client: &Client) -> Result<Vec<Listed>, ClientError> {
    let groups = client.groups().list().await?;
    Ok(details(client, groups).await)
}

/// The details of groups. What a coordinator does not tell in time is missing.
pub async fn details(client: &Client, groups: Vec<GroupSummary>) -> Vec<Listed> {
    let asked = groups.clone().into_iter();
    let details = asked.map(|group| async move {
        let committed = partitions::committed(client, &group.group).await.ok();
        let committed = committed.map(|offsets| {
            let offsets = offsets.into_iter();
            offsets.map(|(at, it)| (at, it.offset)).collect()
        });
        (members(client, &group).await, committed)
    });
    let details: Vec<(Option<usize>, Option<Committed>)> =
        stream::iter(details).buffered(CONCURRENT).collect().await;
    let all = details
        .iter()
        .filter_map(|(_, committed)| committed.as_ref());
    let all = all.flat_map(BTreeMap::keys);
    let ends = partitions::find(client, all, OffsetSpec::Latest).await;
    let listed = groups.into_iter().zip(details);
    listed
        .map(|(group, (members, committed))| Listed {
            name: group.group,
            state: group.state,
            protocol: group.protocol,
            members,
            // A group that reads and has not committed yet is not known to have read anything.
            lag: committed
                .filter(|committed| !committed.is_empty() || members == Some(0))
                .and_then(|committed| lag(&committed, &ends)),
        })
        .collect()
}

async fn members(client: &Client, group: &GroupSummary) -> Option<usize> {
    if group.state == "Empty" {
        return Some(0);
    }
    let described = client.groups().describe(&group.group).await.ok()?;
    Some(described.members.len())
}

fn lag(committed: &Committed, ends: &Found) -> Option<i64> {
    partitions::total_lag(committed.iter().map(|(at, offset)| (at, *offset)), ends)
}
