//! Reads given offsets of one partition, and ends.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use ottla_client::{Client, ClientError, ConsumedRecord, Consumer, ConsumerConfig};
use ottla_model::{ErrorCode, Offset, PartitionIndex};
use ottla_views::place::places;
use ottla_views::position::Position;
use tokio::time::Instant;

use super::letter::Source;
use crate::exit::CommandResult;

/// The most records in a batch. A killed redrive sends at most so many again.
const BATCH_MAX: usize = 100;
/// After this time without a record, the position is looked at: it also moves over gaps.
const POLL_TIMEOUT: Duration = Duration::from_millis(100);

/// Reads a range of offsets.
pub struct Scan<'a> {
    consumer: Consumer,
    topic: &'a str,
    partition: PartitionIndex,
    /// What is not read yet.
    pub left: Range<i64>,
    timeout: Duration,
}

impl<'a> Scan<'a> {
    pub fn new(client: &Client, topic: &'a str, partition: i32, range: Range<i64>) -> Scan<'a> {
        Scan {
            consumer: client.consumer(ConsumerConfig {
                max_poll_records: BATCH_MAX,
                ..ConsumerConfig::default()
            }),
            topic,
            partition: PartitionIndex(partition),
            left: range,
            timeout: client.config().request_timeout,
        }
    }

    /// The next records, from the start of `left` on; there may be none. `None` at the end.
    pub async fn next(&mut self) -> CommandResult<Option<Vec<ConsumedRecord>>> {
        let (topic, partition, from) = (self.topic, self.partition, Offset(self.left.start));
        if self.left.is_empty() {
            return Ok(None);
        }
        if self.consumer.position(topic, partition) != Some(from) {
            self.consumer.resume(topic, vec![(partition, from)]).await?;
        }
        let started = Instant::now();
        while started.elapsed() < self.timeout {
            let mut records = self.consumer.poll(POLL_TIMEOUT).await?;
            let position = self.consumer.position(topic, partition).unwrap_or(from);
            if position > from {
                records.retain(|it| it.offset.0 < self.left.end);
                self.left.start = position.0.min(self.left.end);
                return Ok(Some(records));
            }
        }
        let what = format!("reading offset {from} of {topic}-{partition}");
        let after = self.timeout;
        Err(ClientError::TimedOut { what, after }.into())
    }
}

/// The records at these places. Those that the log no longer has are missing.
pub async fn originals(
    client: &Client,
    sources: impl Iterator<Item = &Source>,
) -> CommandResult<BTreeMap<Source, ConsumedRecord>> {
    let mut wanted: BTreeMap<&str, BTreeMap<i32, BTreeSet<i64>>> = BTreeMap::new();
    for source in sources {
        let partitions = wanted.entry(&source.topic).or_default();
        partitions
            .entry(source.partition)
            .or_default()
            .insert(source.offset);
    }
    let mut found = BTreeMap::new();
    for (topic, mut partitions) in wanted {
        let logs = match places(client, topic, Position::Earliest).await {
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => continue,
            logs => logs?,
        };
        for (partition, log) in logs {
            let offsets = partitions.remove(&partition).unwrap_or_default();
            let mut scan = Scan::new(
                client,
                topic,
                partition,
                log.extent.first.0..log.extent.end.0,
            );
            while let Some(next) = offsets.range(scan.left.clone()).next() {
                scan.left.start = *next;
                let records = scan.next().await?.into_iter().flatten();
                for record in records.filter(|it| offsets.contains(&it.offset.0)) {
                    let (topic, offset) = (record.topic.clone(), record.offset.0);
                    found.insert(
                        Source {
                            topic,
                            partition,
                            offset,
                        },
                        record,
                    );
                }
            }
        }
    }
    Ok(found)
}
