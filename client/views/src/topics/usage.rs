//! The size and the number of records of all topics.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Client, ErrorCode, OffsetSpec};
use tokio::time::{Instant, timeout};

use crate::everywhere;
use crate::groups::partitions::{self, At};

const BROKER_TIMEOUT: Duration = Duration::from_secs(2);
/// Each refusal is a line in the audit log, and an open page asks every few seconds.
const DENIAL_BACKOFF: Duration = Duration::from_secs(600);
/// Without Describe on the cluster, each topic costs calls of its own.
const TOPICS_COUNTED_SINGLY_MAX: usize = 200;

/// A figure is absent unless it is known for all partitions.
#[derive(Debug, Clone, Copy, Default)]
pub struct TopicUsage {
    /// One replica of each partition, without the object store.
    pub size_bytes: Option<u64>,
    /// The offsets between the log start and the high watermark.
    pub records: Option<i64>,
}

#[derive(Debug)]
pub struct Usage {
    pub by_topic: BTreeMap<String, TopicUsage>,
    /// When the brokers last refused to tell the sizes.
    denied_at: Option<Instant>,
}

/// Sizes need Describe on the cluster, as in Kafka. `before` is the result of the last call.
pub async fn of_topics(client: &Client, before: Option<&Usage>) -> Usage {
    let mut denied_at = before
        .and_then(|it| it.denied_at)
        .filter(|it| it.elapsed() < DENIAL_BACKOFF);
    let (admin, mut answers) = (&client.admin(), Vec::new());
    if denied_at.is_none() {
        let ask = |broker| async move { Ok(admin.describe_broker(broker).await) };
        for (_, answer) in everywhere::ask(client, BROKER_TIMEOUT, ask).await.0 {
            match answer.map_err(|it| it.code()) {
                Err(Some(ErrorCode::ClusterAuthorizationFailed)) => {
                    denied_at = Some(Instant::now())
                }
                answer => answers.extend(answer),
            }
        }
    }
    let mut of_partitions = match answers.is_empty() {
        true => timeout(BROKER_TIMEOUT, count_singly(client))
            .await
            .unwrap_or_default(),
        false => BTreeMap::new(),
    };
    for replica in answers.into_iter().flat_map(|it| it.replicas) {
        if let Some(partition) = replica.partition.filter(|_| replica.leader) {
            let usage = TopicUsage {
                size_bytes: Some(replica.size_bytes),
                records: Some((replica.high_watermark - replica.log_start_offset).max(0)),
            };
            of_partitions.insert((partition.topic, partition.partition), usage);
        }
    }
    let cluster = client.cluster();
    let complete = cluster.topics().filter_map(|topic| {
        let name = topic.name.to_string();
        let known = of_partitions.range((name.clone(), 0)..(name.clone(), topic.partition_count()));
        let usage = TopicUsage {
            size_bytes: known.clone().map(|(_, it)| it.size_bytes).sum(),
            records: known.clone().map(|(_, it)| it.records).sum(),
        };
        (known.count() == topic.partitions.len()).then_some((name, usage))
    });
    Usage {
        by_topic: complete.collect(),
        denied_at,
    }
}

async fn count_singly(client: &Client) -> BTreeMap<At, TopicUsage> {
    let mut all = Vec::new();
    for topic in client.cluster().topics().take(TOPICS_COUNTED_SINGLY_MAX) {
        all.extend((0..topic.partition_count()).map(|it| (topic.name.to_string(), it)));
    }
    let (starts, ends) = tokio::join!(
        partitions::find(client, &all, OffsetSpec::Earliest),
        partitions::find(client, &all, OffsetSpec::Latest)
    );
    let counted = ends.into_iter().filter_map(|(at, end)| {
        let records = Some((end? - (*starts.get(&at)?)?).max(0));
        Some((
            at,
            TopicUsage {
                size_bytes: None,
                records,
            },
        ))
    });
    counted.collect()
}
