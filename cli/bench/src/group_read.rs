//! Readers that are the members of a consumer group: the group's coordinator distributes the
//! partitions, and the members commit how far they have read.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use anyhow::bail;
use ottla_client::{Client, ClientConfig, GroupConsumerConfig};
use ottla_model::{Offset, PartitionIndex};
use ottla_views::text::counted;
use parking_lot::Mutex;

use super::read::{PATIENCE, POLL, Shared, size, spans};
use super::topic::partitions;
use super::worker::Gate;
use crate::Progress;

/// A temporary group that reads all records which its topic has now.
#[derive(Debug, Clone)]
pub struct Group {
    client: Client,
    name: String,
    topic: String,
    /// The end of each partition that is not read to its end yet.
    unread: Arc<Mutex<BTreeMap<PartitionIndex, Offset>>>,
}

impl Group {
    pub async fn open(config: ClientConfig, topic: &str) -> anyhow::Result<Group> {
        let client = Client::connect(config).await?;
        let all = 0..partitions(&client, topic).await?;
        let all = all.filter_map(|index| i32::try_from(index).ok().map(PartitionIndex));
        let spans = spans(&client, topic, &all.collect::<Vec<_>>()).await?;
        let ends = spans.into_iter().map(|(index, (_, end))| (index, end));
        let name = format!("bench-{}", uuid::Uuid::new_v4().simple());
        // The first use of groups creates their topic, which is no part of the measurement.
        client.groups().offsets(&name).await?;
        Ok(Group {
            client,
            name,
            topic: topic.to_owned(),
            unread: Arc::new(Mutex::new(ends.collect())),
        })
    }

    /// Deletes the group after its members have left.
    pub async fn close(self, progress: Progress) {
        if let Err(error) = self.client.groups().delete(&self.name).await {
            progress(&format!("could not delete group {}: {error}", self.name));
        }
    }

    fn is_read(&self) -> bool {
        self.unread.lock().is_empty()
    }
}

/// Reads as a member of the group until all members together have read everything.
pub async fn read(
    config: ClientConfig,
    group: Group,
    shared: Shared,
    gate: Gate,
) -> anyhow::Result<()> {
    let client = Client::connect(config).await?;
    let Some(clock) = gate.pass().await else {
        return Ok(());
    };
    let topics = [group.topic.as_str()];
    let mut consumer = client.group_consumer(GroupConsumerConfig::new(group.name.as_str(), topics));
    let mut last = clock.now();
    while !group.is_read() && !shared.stop.load(Ordering::Relaxed) {
        let records = consumer.poll(POLL).await?;
        let now = clock.now();
        let bytes: usize = records.iter().map(size).sum();
        if !records.is_empty() {
            last = now;
            let count = records.len() as u64;
            shared.meter.lock().came(now, count, bytes as u64);
        }
        let mut unread = group.unread.lock();
        for (topic, index) in consumer.assignment() {
            let next = consumer.position(&topic, index);
            let end = unread.get(&index);
            if next
                .zip(end.copied())
                .is_some_and(|(next, end)| next >= end)
            {
                unread.remove(&index);
            }
        }
        let left = unread.len();
        drop(unread);
        if now - last > PATIENCE && !consumer.assignment().is_empty() && left > 0 {
            bail!(
                "no record arrived for {PATIENCE:?}; {} not read to the end",
                counted(left, "partition")
            );
        }
    }
    consumer.close().await?;
    Ok(())
}
