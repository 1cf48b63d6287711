//! Reads the committed records of one partition, in this cluster or in a mirror's source.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::{
    Client, Consumer, ConsumerConfig, Offset, OffsetSpec, PartitionIndex, StartPosition, v1,
};
use ottla_model::batch::{Record, decode_records};
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use tokio::time::Instant;

use super::transfer::Failure;

const POLL: Duration = Duration::from_millis(50);
const READ_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub(super) struct MirroredPartition<'a> {
    pub client: &'a Client,
    pub mirror: &'a str,
    pub topic: &'a str,
    pub index: PartitionIndex,
}

impl<'a> MirroredPartition<'a> {
    pub async fn offset(self, spec: OffsetSpec) -> Result<Offset, Failure> {
        let listed = self
            .client
            .admin()
            .list_offsets(self.topic, vec![(self.index, spec)])
            .await?;
        Ok(listed
            .first()
            .and_then(|it| it.offset)
            .ok_or("the partition has no offsets")?)
    }

    /// From `from` or the log's start, up to the current last stable offset.
    pub async fn read_here(self, from: Offset) -> Result<LocalReader<'a>, Failure> {
        let offsets = from.max(self.offset(OffsetSpec::Earliest).await?)
            ..self.offset(OffsetSpec::LatestCommitted).await?;
        let mut consumer = self.client.consumer(ConsumerConfig {
            read_committed: true,
            ..ConsumerConfig::default()
        });
        if !offsets.is_empty() {
            consumer
                .assign(
                    self.topic,
                    vec![(self.index, StartPosition::Offset(offsets.start))],
                )
                .await?;
        }
        Ok(LocalReader {
            partition: self,
            consumer,
            offsets,
            records: VecDeque::new(),
        })
    }

    pub async fn call_source(
        self,
        from: Option<Offset>,
    ) -> Result<v1::ReadMirrorSourceResponse, Failure> {
        let request = v1::ReadMirrorSourceRequest {
            name: self.mirror.to_owned(),
            topic: self.topic.to_owned(),
            partition: self.index.0,
            offset: from.map(|it| it.0),
        };
        Ok(self.client.mirrors().read_source(request).await?)
    }

    pub fn read_source(self, offsets: Range<Offset>) -> SourceReader<'a> {
        SourceReader {
            partition: self,
            next: offsets.start,
            offsets,
            batches: VecDeque::new(),
            records: VecDeque::new(),
        }
    }
}

pub(super) struct LocalReader<'a> {
    partition: MirroredPartition<'a>,
    consumer: Consumer,
    /// Those that are not fetched yet.
    pub offsets: Range<Offset>,
    records: VecDeque<Record>,
}

impl LocalReader<'_> {
    pub async fn next(&mut self) -> Result<Option<Record>, Failure> {
        let mut progressed_at = Instant::now();
        while self.records.is_empty() && !self.offsets.is_empty() {
            let polled = self
                .consumer
                .poll(POLL)
                .await?
                .into_iter()
                .filter(|it| it.offset < self.offsets.end);
            self.records.extend(polled.map(|it| Record {
                offset: it.offset,
                timestamp: it.timestamp,
                key: it.key,
                value: it.value,
                headers: it.headers,
            }));
            match self
                .consumer
                .position(self.partition.topic, self.partition.index)
            {
                Some(position) if position > self.offsets.start => {
                    self.offsets.start = position;
                    progressed_at = Instant::now();
                }
                _ if progressed_at.elapsed() > READ_TIMEOUT => {
                    return Err(format!("timed out reading offset {}", self.offsets.start).into());
                }
                _ => {}
            }
        }
        Ok(self.records.pop_front())
    }

    pub fn put_back(&mut self, record: Record) {
        self.records.push_front(record);
    }

    /// Whether this cluster has an equal record at the same offset. Offsets must ascend.
    pub async fn has(&mut self, wanted: &Record) -> Result<bool, Failure> {
        while let Some(record) = self.next().await? {
            if record.offset >= wanted.offset {
                let is_equal = record == *wanted;
                self.put_back(record);
                return Ok(is_equal);
            }
        }
        Ok(false)
    }
}

pub(super) struct SourceReader<'a> {
    partition: MirroredPartition<'a>,
    offsets: Range<Offset>,
    next: Offset,
    batches: VecDeque<Bytes>,
    records: VecDeque<Record>,
}

impl SourceReader<'_> {
    pub async fn next(&mut self) -> Result<Option<Record>, Failure> {
        while self.records.is_empty() {
            if let Some(batch) = self.batches.pop_front() {
                self.records = decode_records(&batch, DECOMPRESSED_BYTES_MAX)?.into();
                self.records.retain(|it| self.offsets.contains(&it.offset));
            } else if self.next < self.offsets.end {
                let read = self.partition.call_source(Some(self.next)).await?;
                if read.next_offset <= self.next.0 {
                    return Err(format!(
                        "the source's log now ends at {}",
                        read.last_stable_offset
                    )
                    .into());
                }
                self.next = Offset(read.next_offset);
                self.batches = read.batches.into();
            } else {
                break;
            }
        }
        Ok(self.records.pop_front())
    }
}
