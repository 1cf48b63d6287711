//! Saves the committed records that only a mirror's source has into the topic `NAME.missing`.
//! After a failover, these are the records that were not copied, and the transactions that the
//! failover aborted although the source committed them.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use ottla_client::v1::{MirrorPartition, MirrorTopic};
use ottla_client::{
    Client, ClientError, ErrorCode, NewTopic, Offset, PartitionIndex, ProducerConfig,
    ProducerRecord, RecordHeader,
};
use ottla_model::limits::BATCH_BYTES_MAX;
use tokio::sync::OnceCell;

use super::readers::MirroredPartition;
use super::transfer::{Failure, PartitionTransfer, Transfer, select_topics};

/// The record's offset in the source. A repeated call skips the saved offsets.
const OFFSET_HEADER: &str = "ottla.source.offset";
/// The id of the topic that lacks the record, which tells the records of an earlier failover.
const TOPIC_HEADER: &str = "ottla.topic.id";
const IN_FLIGHT_MAX: usize = 1_000;

/// # Errors
/// If the mirror has no such writable topics. Failures of partitions are in the result.
pub async fn save_missing(
    client: &Client,
    mirror: &str,
    names: &[String],
) -> Result<Transfer, ClientError> {
    let selected = select_topics(client, mirror, names, &["failed-over", "promoted"]).await?;
    let mut transfer = Transfer::begin(&selected);
    if names.is_empty() {
        let absent = client
            .mirrors()
            .check(selected.configs)
            .await?
            .topics
            .into_iter();
        transfer
            .problems
            .extend(absent.map(|it| format!("only the source has the topic {}", it.name)));
    }
    for topic in selected.topics {
        let described = client
            .admin()
            .describe_topic(&topic.name)
            .await?
            .topic
            .unwrap_or_default();
        let target = Target {
            name: format!("{}.missing", topic.name),
            topic: &topic,
            topic_id: crate::topics::id_text(&described.topic_id).unwrap_or_default(),
            created: OnceCell::new(),
        };
        let partition = |index| MirroredPartition {
            client,
            mirror,
            topic: &topic.name,
            index: PartitionIndex(index),
        };
        transfer
            .add(&topic, async |it, done| {
                target.save(partition(it.partition), it, done).await
            })
            .await;
        let added = topic.partitions.len() as i32;
        if partition(added).call_source(None).await.is_ok() {
            transfer.problems.push(format!(
                "{}: the source's partitions from {added} on were never mirrored; save their \
                 records with a consumer",
                topic.name
            ));
        }
    }
    Ok(transfer)
}

struct Target<'a> {
    name: String,
    topic: &'a MirrorTopic,
    topic_id: String,
    created: OnceCell<()>,
}

impl Target<'_> {
    async fn create(&self, client: &Client) -> Result<(), Failure> {
        let configs = [
            ("cleanup.policy", "delete"),
            ("retention.ms", "-1"),
            ("retention.bytes", "-1"),
            ("message.timestamp.type", "CreateTime"),
            ("max.message.bytes", &BATCH_BYTES_MAX.to_string()),
        ];
        let topic = NewTopic {
            partitions: Some(self.topic.partitions.len() as i32),
            configs: configs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into(),
            ..NewTopic::new(&self.name)
        };
        match client.admin().create_topic(topic).await {
            Err(error) if error.code() == Some(ErrorCode::TopicAlreadyExists) => {}
            created => return Ok(created.map(drop)?),
        }
        let existing = client.admin().describe_topic(&self.name).await?.configs;
        let differs = |(name, value): &&(&str, &str)| {
            existing
                .iter()
                .any(|it| it.name == *name && it.value != *value)
        };
        match configs.iter().find(differs) {
            Some((name, value)) => {
                Err(format!("the topic {} exists, and needs {name}={value}", self.name).into())
            }
            None => Ok(()),
        }
    }

    /// The source's offsets of the records that earlier calls have saved.
    async fn saved_offsets(&self, of: MirroredPartition<'_>) -> Result<BTreeSet<Offset>, Failure> {
        self.created
            .get_or_try_init(|| self.create(of.client))
            .await?;
        let target = MirroredPartition {
            topic: &self.name,
            ..of
        };
        let (mut reader, mut saved) = (target.read_here(Offset::ZERO).await?, BTreeSet::new());
        while let Some(record) = reader.next().await? {
            let header = |name| {
                str::from_utf8(
                    record
                        .headers
                        .iter()
                        .rfind(|it| it.key == name)?
                        .value
                        .as_ref()?,
                )
                .ok()
            };
            let offset =
                header(OFFSET_HEADER).filter(|_| header(TOPIC_HEADER) == Some(&self.topic_id));
            let offset = offset.ok_or_else(|| {
                format!(
                    "the topic {} has other records; process them, and delete that topic",
                    self.name
                )
            })?;
            saved.insert(Offset(offset.parse()?));
        }
        Ok(saved)
    }

    async fn save(
        &self,
        partition: MirroredPartition<'_>,
        known: &MirrorPartition,
        done: &mut PartitionTransfer,
    ) -> Result<(), Failure> {
        let bounds = partition.call_source(None).await?;
        // The offset is unknown once it has left the disks. Then all records are compared.
        let from = Offset(
            known
                .first_missing_offset
                .unwrap_or(bounds.log_start_offset),
        );
        let (mut source, mut here) = (
            partition.read_source(
                from.max(Offset(bounds.log_start_offset))..Offset(bounds.last_stable_offset),
            ),
            partition.read_here(from).await?,
        );
        let producer = partition.client.producer(ProducerConfig::default());
        let (earlier, mut in_flight) = (OnceCell::new(), Vec::new());
        while let Some(mut record) = source.next().await? {
            if here.has(&record).await?
                || earlier
                    .get_or_try_init(|| self.saved_offsets(partition))
                    .await?
                    .contains(&record.offset)
            {
                continue;
            }
            let added = [
                (OFFSET_HEADER, record.offset.to_string()),
                (TOPIC_HEADER, self.topic_id.clone()),
            ];
            record
                .headers
                .extend(added.map(|(key, value)| RecordHeader {
                    key: key.to_owned(),
                    value: Some(value.into()),
                }));
            let saved = ProducerRecord {
                topic: self.name.as_str().into(),
                partition: Some(partition.index),
                key: record.key,
                value: record.value,
                headers: record.headers,
                timestamp: Some(record.timestamp).filter(|it| it.0 >= 0),
            };
            in_flight.push(producer.send(saved).await?);
            if in_flight.len() == IN_FLIGHT_MAX {
                done.records += try_join_all(in_flight.drain(..)).await?.len() as u64;
            }
        }
        done.records += try_join_all(in_flight).await?.len() as u64;
        if from.0 < bounds.log_start_offset {
            let last = bounds.log_start_offset - 1;
            return Err(format!("the source has deleted the offsets {from} to {last}").into());
        }
        match partition.call_source(None).await?.high_watermark == bounds.last_stable_offset {
            true => Ok(()),
            false => Err(
                "the source still has producers or an open transaction; repeat the command".into(),
            ),
        }
    }
}
