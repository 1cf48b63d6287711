//! Which groups consume each topic: those with an offset or an assigned partition in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use ottla_client::v1::GroupSummary;
use ottla_client::{Client, ClientError};
use tokio::time::timeout;

use super::share;

/// How many groups are asked about at the same time.
const CONCURRENT: usize = 32;

#[derive(Debug, Default)]
pub struct Consumers {
    pub by_topic: BTreeMap<String, Vec<GroupSummary>>,
    /// False if a coordinator has failed or the time was over.
    pub is_complete: bool,
}

/// Of the groups that the caller may describe.
pub async fn find(client: &Client, limit: Duration) -> Consumers {
    let mut by_topic = BTreeMap::<_, Vec<GroupSummary>>::new();
    let asking = async {
        let groups = client.groups().list().await.ok()?.into_iter();
        let asked = groups.map(|group| async move { (topics_of(client, &group).await, group) });
        let mut answers = stream::iter(asked).buffer_unordered(CONCURRENT);
        let mut is_complete = true;
        while let Some((topics, group)) = answers.next().await {
            is_complete &= topics.is_ok();
            for topic in topics.unwrap_or_default() {
                by_topic.entry(topic).or_default().push(group.clone());
            }
        }
        Some(is_complete)
    };
    let is_complete = timeout(limit, asking).await == Ok(Some(true));
    for groups in by_topic.values_mut() {
        groups.sort_by(|a, b| a.group.cmp(&b.group));
    }
    Consumers {
        by_topic,
        is_complete,
    }
}

async fn topics_of(client: &Client, group: &GroupSummary) -> Result<BTreeSet<String>, ClientError> {
    let (groups, mut topics) = (client.groups(), BTreeSet::new());
    if group.protocol == share::PROTOCOL {
        let partitions = groups.describe_share(&group.group).await?.partitions;
        topics.extend(partitions.into_iter().map(|it| it.topic));
    } else {
        topics.extend(
            groups
                .offsets(&group.group)
                .await?
                .into_iter()
                .map(|it| it.topic),
        );
    }
    if group.state != "Empty" {
        let members = groups.describe(&group.group).await?.members.into_iter();
        topics.extend(members.flat_map(|it| it.assignment).map(|it| it.topic));
    }
    Ok(topics)
}
