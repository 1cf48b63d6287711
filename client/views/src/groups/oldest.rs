//! Finds out since when records wait for a group: asks each partition's leader for the timestamp of
//! the first record that the group has to read.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use futures::future::join_all;
use ottla_client::{Client, ConsumeError, Consumer, ConsumerConfig, OffsetSpec};
use ottla_model::{Offset, PartitionIndex};
use tokio::time::{Instant, timeout_at};

use super::partitions::At;

/// How long one poll waits for records.
const POLL: Duration = Duration::from_secs(2);
/// The most partitions that are read.
const PARTITIONS_MAX: usize = 1_000;
/// What is read of a partition at once, if its first batch is not larger.
const PARTITION_BYTES: u32 = 16 * 1024;

/// The timestamps of the first records at or after these offsets. Partitions that cannot be read in
/// `patience` are missing.
pub async fn timestamps(
    client: &Client,
    unread: BTreeMap<At, i64>,
    patience: Duration,
) -> BTreeMap<At, i64> {
    let mut found = BTreeMap::new();
    let unread = unread.into_iter().take(PARTITIONS_MAX).collect();
    let deadline = Instant::now() + patience;
    let untold = ask(client, unread, deadline, &mut found).await;
    // What was found until then is of use, too.
    let _ = timeout_at(deadline, read(client, untold, &mut found)).await;
    found
}

/// Returns the partitions whose leaders run a version that does not tell timestamps.
async fn ask(
    client: &Client,
    unread: BTreeMap<At, i64>,
    deadline: Instant,
    found: &mut BTreeMap<At, i64>,
) -> BTreeMap<At, i64> {
    let mut topics: BTreeMap<&str, Vec<(PartitionIndex, OffsetSpec)>> = BTreeMap::new();
    for ((topic, partition), offset) in &unread {
        let asked = (
            PartitionIndex(*partition),
            OffsetSpec::From(Offset(*offset)),
        );
        topics.entry(topic).or_default().push(asked);
    }
    let admin = client.admin();
    let left = deadline.saturating_duration_since(Instant::now());
    let asking = topics.into_iter().map(|(topic, asked)| {
        let answers = timeout_at(deadline, admin.list_offsets_once(topic, asked, left));
        async move { (topic, answers.await) }
    });
    let mut untold = BTreeMap::new();
    for (topic, answers) in join_all(asking).await {
        // A topic that was deleted in the meantime has no records.
        let answers = answers.into_iter().flatten().flatten();
        for listed in answers.filter_map(|(_, it)| it.ok()) {
            let at = (topic.to_owned(), listed.partition.0);
            match (listed.timestamp, unread.get(&at)) {
                (Some(time), _) => drop(found.insert(at, time.0)),
                (None, Some(offset)) if listed.offset.is_some() => {
                    untold.insert(at, *offset);
                }
                _ => {}
            }
        }
    }
    untold
}

/// Reads the records themselves. That counts as if a consumer did.
async fn read(client: &Client, unread: BTreeMap<At, i64>, found: &mut BTreeMap<At, i64>) {
    let mut consumer = client.consumer(ConsumerConfig {
        partition_max_bytes: PARTITION_BYTES,
        ..ConsumerConfig::default()
    });
    let mut topics: BTreeMap<String, Vec<(PartitionIndex, Offset)>> = BTreeMap::new();
    for ((topic, partition), offset) in unread {
        let partitions = topics.entry(topic).or_default();
        partitions.push((PartitionIndex(partition), Offset(offset)));
    }
    for (topic, partitions) in topics {
        // A topic that was deleted in the meantime has no records.
        let _ = consumer.resume(&topic, partitions).await;
    }
    while !consumer.assignment().is_empty() {
        match consumer.poll(POLL).await {
            Ok(records) => {
                for record in records {
                    let at = (record.topic.to_string(), record.partition.0);
                    if let Entry::Vacant(entry) = found.entry(at) {
                        entry.insert(record.timestamp.0);
                        consumer.unassign_partition(&record.topic, record.partition);
                    }
                }
            }
            Err(error) if give_up(&mut consumer, &error) => {}
            Err(_) => return,
        }
    }
}

/// Leaves out the partition that an error is about. Returns whether there is one.
fn give_up(consumer: &mut Consumer, error: &ConsumeError) -> bool {
    match error {
        ConsumeError::OffsetOutOfRange {
            topic, partition, ..
        }
        | ConsumeError::Corrupt {
            topic, partition, ..
        }
        | ConsumeError::Unpackable {
            topic, partition, ..
        }
        | ConsumeError::Refused {
            topic, partition, ..
        }
        | ConsumeError::NotAssigned { topic, partition } => {
            consumer.unassign_partition(topic, *partition);
        }
        ConsumeError::TopicDeleted { topic } => consumer.unassign(topic),
        ConsumeError::Client(_) => return false,
    }
    true
}
