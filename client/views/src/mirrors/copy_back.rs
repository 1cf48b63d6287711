//! Appends the committed records that a topic has got since its promotion to the mirror's source,
//! and sets the groups' offsets there. A consumer group here has the progress.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_client::v1::{
    CommittedOffset, MirrorPartition, MirrorTopic, WriteMirrorSourceRequest,
    WriteMirrorSourceResponse,
};
use ottla_client::{Client, ClientError, Compression, Offset, OffsetSpec, PartitionIndex};
use ottla_model::batch::{BatchBuilder, NewRecord};
use serde::{Deserialize, Serialize};

use super::readers::{LocalReader, MirroredPartition};
use super::transfer::{Failure, PartitionTransfer, Transfer, select_topics};

const TOMBSTONE_NOTE: &str =
    "the source keeps keys whose tombstones have expired here since the last run";
const GROUP_PREFIX: &str = "ottla.copy-back.";
/// Before compression. Half of Kafka's default `max.message.bytes`.
const BATCH_BYTES: usize = 512 << 10;

/// How far a partition is copied.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Checkpoint {
    /// Below this offset, both clusters have the same records.
    promoted_at: Offset,
    copied_to: Offset,
    /// The source's offset after the last copied record.
    source_end: Offset,
    /// How many offsets of the source belong to repeated batches, or to other producers.
    surplus: i64,
}

impl Checkpoint {
    fn new(promoted_at: Offset) -> Checkpoint {
        Checkpoint {
            promoted_at,
            copied_to: promoted_at,
            source_end: promoted_at,
            surplus: 0,
        }
    }

    /// An offset of the source from which a group at `offset` misses no record. Only a group that
    /// is behind this checkpoint can read some records again.
    fn translate(&self, offset: Offset) -> Offset {
        match () {
            () if offset <= self.promoted_at => offset,
            () if offset >= self.copied_to => self.source_end,
            () => self
                .promoted_at
                .max(self.source_end + (offset - self.copied_to - self.surplus)),
        }
    }

    fn on_appended(&mut self, base: Offset, copied: &[Offset]) {
        self.surplus += (base - self.source_end).max(0);
        self.source_end = base + copied.len() as i64;
        self.copied_to = copied.last().map_or(self.copied_to, |last| last.next());
    }
}

/// # Errors
/// If the mirror has no such promoted topics. Failures of partitions are in the result.
pub async fn copy_back(
    client: &Client,
    mirror: &str,
    names: &[String],
) -> Result<Transfer, ClientError> {
    let selected = select_topics(client, mirror, names, &["promoted"]).await?;
    let (mut transfer, topics) = (Transfer::begin(&selected), selected.topics);
    let commits = group_offsets(client, &topics, &mut transfer).await?;
    let own_group = format!("{GROUP_PREFIX}{mirror}");
    let checkpoints = client.groups().offsets(&own_group).await?;
    for mut topic in topics {
        let described = client.admin().describe_topic(&topic.name).await?;
        if described
            .configs
            .iter()
            .any(|it| it.name == "cleanup.policy" && it.value.contains("compact"))
        {
            transfer
                .notes
                .push(format!("{}: {TOMBSTONE_NOTE}", topic.name));
        }
        let described = described.topic.unwrap_or_default();
        let added = topic.partitions.len() as i32..described.partitions.len() as i32;
        topic
            .partitions
            .extend(added.map(|partition| MirrorPartition {
                partition,
                first_missing_offset: Some(0),
                ..MirrorPartition::default()
            }));
        let copy = async |known: &MirrorPartition, done: &mut PartitionTransfer| {
            let partition = MirroredPartition {
                client,
                mirror,
                topic: &topic.name,
                index: PartitionIndex(known.partition),
            };
            let stored = checkpoints
                .iter()
                .find(|it| it.topic == topic.name && it.partition == known.partition);
            let checkpoint = match (
                stored.and_then(|it| serde_json::from_str(&it.metadata).ok()),
                known.first_missing_offset,
            ) {
                (Some(checkpoint), _) => checkpoint,
                (None, Some(end)) => Checkpoint::new(Offset(end)),
                (None, None) => Checkpoint::new(end_of_common_records(partition).await?),
            };
            let groups = commits.get(&(topic.name.clone(), known.partition));
            PartitionCopy {
                partition,
                own_group: &own_group,
                checkpoint,
            }
            .run(groups.map_or(&[], |it| it), done)
            .await
        };
        transfer.add(&topic, copy).await;
    }
    Ok(transfer)
}

/// The groups with their offsets, by topic and partition.
async fn group_offsets(
    client: &Client,
    topics: &[MirrorTopic],
    transfer: &mut Transfer,
) -> Result<BTreeMap<(String, i32), Vec<(String, Offset)>>, ClientError> {
    let mut commits = BTreeMap::<_, Vec<_>>::new();
    let groups = client.groups().list().await?.into_iter();
    for group in groups.filter(|it| it.protocol != "share" && !it.group.starts_with(GROUP_PREFIX)) {
        let mut offsets = client.groups().offsets(&group.group).await?;
        offsets.retain(|offset| topics.iter().any(|it| it.name == offset.topic));
        if !offsets.is_empty() && group.state != "Empty" {
            transfer
                .problems
                .push(format!("group '{}' still has members here", group.group));
        }
        for it in offsets {
            commits
                .entry((it.topic, it.partition))
                .or_default()
                .push((group.group.clone(), Offset(it.offset)));
        }
    }
    Ok(commits)
}

/// For a partition whose offset of the promotion has left the disks.
async fn end_of_common_records(partition: MirroredPartition<'_>) -> Result<Offset, Failure> {
    let source_end = Offset(partition.call_source(None).await?.last_stable_offset);
    let (start, mut end, mut window) = (
        partition.offset(OffsetSpec::Earliest).await?,
        source_end,
        1_000_i64,
    );
    while start < end {
        let from = start.max(end + -window);
        let (mut source, mut here, mut found) = (
            partition.read_source(from..end),
            partition.read_here(from).await?,
            None,
        );
        while let Some(record) = source.next().await? {
            if here.has(&record).await? {
                found = Some(record.offset.next());
            }
        }
        if let Some(found) = found {
            return Ok(found);
        }
        end = from;
        window = window.saturating_mul(8);
    }
    Ok(start.min(source_end))
}

struct PartitionCopy<'a> {
    partition: MirroredPartition<'a>,
    own_group: &'a str,
    checkpoint: Checkpoint,
}

impl PartitionCopy<'_> {
    async fn run(
        mut self,
        groups: &[(String, Offset)],
        done: &mut PartitionTransfer,
    ) -> Result<(), Failure> {
        let first = self.checkpoint;
        if self.partition.call_source(None).await?.high_watermark < first.source_end.0 {
            return Err(format!(
                "the source has lost records; delete the group {} to copy them again",
                self.own_group
            )
            .into());
        }
        let mut reader = self.partition.read_here(first.copied_to).await?;
        let mut translated = BTreeMap::from_iter(
            groups
                .iter()
                .map(|(name, it)| (name.clone(), first.translate(*it).0)),
        );
        while let Some((batch, copied)) = next_batch(&mut reader).await? {
            let base = Offset(self.write(batch, BTreeMap::new()).await?.base_offset);
            for (name, offset) in groups.iter().filter(|(_, offset)| *offset > copied[0]) {
                translated.insert(
                    name.clone(),
                    base.0 + copied.partition_point(|it| it < offset) as i64,
                );
            }
            self.checkpoint.on_appended(base, &copied);
            self.save_checkpoint().await?;
            done.records += copied.len() as u64;
        }
        // Also keeps the checkpoint of a quiet partition from expiring.
        self.save_checkpoint().await?;
        let WriteMirrorSourceResponse {
            mut problems,
            groups_ahead,
            ..
        } = self.write(Bytes::new(), translated).await?;
        done.notes.extend(
            groups_ahead
                .iter()
                .map(|it| format!("group '{it}' keeps the later offset that it has at the source")),
        );
        if let surplus @ 1.. = self.checkpoint.surplus - first.surplus {
            problems.push(format!(
                "the source has {surplus} offsets after {} from another producer or a repeated \
                 batch; groups may be past them",
                first.source_end
            ));
        }
        if self.partition.offset(OffsetSpec::Latest).await? != reader.offsets.end {
            problems.push("it still has producers or an open transaction here".to_owned());
        }
        match problems.is_empty() {
            true => Ok(()),
            false => Err(problems.join("; ").into()),
        }
    }

    async fn write(
        &self,
        batch: Bytes,
        group_offsets: BTreeMap<String, i64>,
    ) -> Result<WriteMirrorSourceResponse, ClientError> {
        let MirroredPartition {
            client,
            mirror,
            topic,
            index,
        } = self.partition;
        client
            .mirrors()
            .write_source(WriteMirrorSourceRequest {
                name: mirror.to_owned(),
                topic: topic.to_owned(),
                partition: index.0,
                batch,
                group_offsets: group_offsets.into_iter().collect(),
            })
            .await
    }

    async fn save_checkpoint(&self) -> Result<(), Failure> {
        let offset = CommittedOffset {
            topic: self.partition.topic.to_owned(),
            partition: self.partition.index.0,
            offset: self.checkpoint.copied_to.0,
            leader_epoch: None,
            metadata: serde_json::to_string(&self.checkpoint)?,
        };
        Ok(self
            .partition
            .client
            .groups()
            .set_offsets(self.own_group, vec![offset])
            .await?)
    }
}

/// A batch, and the offsets that its records have here.
async fn next_batch(reader: &mut LocalReader<'_>) -> Result<Option<(Bytes, Vec<Offset>)>, Failure> {
    let (mut builder, mut offsets) = (BatchBuilder::new(Compression::Lz4), Vec::new());
    while let Some(record) = reader.next().await? {
        let parts = record
            .key
            .iter()
            .chain(&record.value)
            .chain(record.headers.iter().flat_map(|it| &it.value));
        if !builder.is_empty()
            && builder.uncompressed_bytes() + parts.map(Bytes::len).sum::<usize>() > BATCH_BYTES
        {
            reader.put_back(record);
            break;
        }
        let headers = Vec::from_iter(
            record
                .headers
                .iter()
                .map(|it| (&*it.key, it.value.as_deref())),
        );
        builder.push(&NewRecord {
            timestamp: record.timestamp,
            key: record.key.as_deref(),
            value: record.value.as_deref(),
            headers: &headers,
        })?;
        offsets.push(record.offset);
    }
    match builder.is_empty() {
        true => Ok(None),
        false => Ok(Some((builder.build()?, offsets))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_behind_an_earlier_copy_misses_no_record() {
        let mut checkpoint = Checkpoint::new(Offset(10));
        let translated = |it: &Checkpoint| [4, 10, 11, 14, 99].map(|at| it.translate(Offset(at)).0);
        checkpoint.on_appended(Offset(10), &[10, 11, 12].map(Offset));
        assert_eq!(translated(&checkpoint), [4, 10, 11, 13, 13]);
        // Offset 13 is a marker, and the next batch has arrived twice.
        checkpoint.on_appended(Offset(15), &[14, 15].map(Offset));
        assert_eq!(translated(&checkpoint), [4, 10, 10, 13, 17]);
    }
}
