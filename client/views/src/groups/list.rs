//! Lists the groups, with their members and their lag.

use std::collections::BTreeMap;

use futures::{StreamExt as _, stream};
use ottla_client::v1::GroupSummary;
use ottla_client::{Client, ClientError, OffsetSpec};
use serde::Serialize;

use super::partitions::{self, At, Found};
use super::share;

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
    /// The lag leaves out a partition with records that no worker of a share group has fetched yet.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub lag_is_partial: bool,
}

/// The committed offsets of a group.
type Committed = BTreeMap<At, i64>;

/// What a coordinator tells of how far a group is.
enum Progress {
    Committed(Committed),
    /// That of a share group knows the lag itself, except in the partitions without a start offset.
    Lag(Option<i64>, Vec<At>),
}

/// All groups, with their details.
pub async fn list(client: &Client) -> Result<Vec<Listed>, ClientError> {
    let groups = client.groups().list().await?;
    Ok(details(client, groups, None).await)
}

/// The details of groups. What a coordinator does not tell in time is missing. With `topic`, the
/// lag is that of one topic.
pub async fn details(
    client: &Client,
    groups: Vec<GroupSummary>,
    topic: Option<&str>,
) -> Vec<Listed> {
    let asked = groups.clone().into_iter();
    let details = asked.map(|group| async move { ask(client, &group, topic).await });
    let details: Vec<_> = stream::iter(details).buffered(CONCURRENT).collect().await;
    let mut all = Vec::new();
    for (_, progress) in &details {
        match progress {
            Progress::Committed(committed) => all.extend(committed.keys()),
            Progress::Lag(_, unstarted) => all.extend(unstarted),
        }
    }
    let ends = partitions::find(client, all, OffsetSpec::Latest).await;
    let has_records = |at: &At| ends.get(at).is_some_and(|end| *end != Some(0));
    let listed = groups.into_iter().zip(details);
    listed
        .map(|(group, (members, progress))| Listed {
            name: group.group,
            state: group.state,
            protocol: group.protocol,
            members,
            lag_is_partial: matches!(&progress, Progress::Lag(Some(_), unstarted)
                if unstarted.iter().any(has_records)),
            lag: match progress {
                // A group that reads and has not committed yet is not known to have read anything.
                Progress::Committed(committed) if committed.is_empty() && members != Some(0) => {
                    None
                }
                Progress::Committed(committed) => lag(&committed, &ends),
                Progress::Lag(lag, _) => lag,
            },
        })
        .collect()
}

/// The number of a group's members, and how far it is.
async fn ask(
    client: &Client,
    group: &GroupSummary,
    topic: Option<&str>,
) -> (Option<usize>, Progress) {
    let counts = |name: &str| topic.is_none_or(|it| it == name);
    if group.protocol == share::PROTOCOL {
        let mut found = client.groups().describe_share(&group.group).await.ok();
        if let Some(found) = &mut found {
            found.partitions.retain(|it| counts(&it.topic));
        }
        let lag = found.as_ref().and_then(|it| share::lag(&it.partitions));
        let unstarted = found
            .iter()
            .flat_map(|it| &it.partitions)
            .filter(|it| it.start_offset.is_none());
        let progress = Progress::Lag(lag, unstarted.map(share::at).collect());
        return (found.map(|it| it.members.len()), progress);
    }
    let progress = match partitions::positions(client, &group.group).await {
        Ok(mut committed) => {
            committed.retain(|(name, _), _| counts(name));
            Progress::Committed(committed)
        }
        Err(_) => Progress::Lag(None, Vec::new()),
    };
    (members(client, group).await, progress)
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
