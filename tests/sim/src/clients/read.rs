//! Readers at both isolation levels.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use ottla_kafka::messages::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
};
use ottla_kafka::messages::offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsResponse, ListOffsetsTopic,
};
use ottla_model::ErrorCode as E;
use ottla_model::batch::{
    Record, UnpackedBatch, decode_records, next_batch, validate_stored_batch,
};
use ottla_model::mirror::PROMOTED_EPOCH;

use super::produce::ID_HEADER;
use super::{Client, Failure, Leader, expect};
use crate::check::{Copy, Partition, RecordId, Records, TopicKind};
use crate::world::dice;
use crate::world::trace::{self, require};

pub const EARLIEST: i64 = -2;
pub const LATEST: i64 = -1;
const RETRIABLE: [E; 8] = [
    E::NotLeaderOrFollower,
    E::FencedLeaderEpoch,
    E::UnknownLeaderEpoch,
    E::OffsetNotAvailable,
    E::UnknownTopicOrPartition,
    E::UnknownTopicId,
    E::InconsistentTopicId,
    E::StorageError,
];
/// The key of an abort marker.
const ABORT: [u8; 4] = [0; 4];

/// A position in a partition.
#[derive(Debug)]
pub struct Cursor {
    pub partition: Partition,
    pub is_committed: bool,
    pub position: i64,
    /// The offsets of the records that were delivered.
    pub delivered: Vec<i64>,
    /// What the partition is in the mirror's cluster, as of the last response.
    copy: Option<Copy>,
    /// Whose history the last batch belongs to.
    origin: Partition,
    /// The last log start that a leader has named.
    start: i64,
    /// The last leader epoch and high watermark.
    seen: (i32, i64),
}

impl Cursor {
    pub fn new(partition: Partition, is_committed: bool) -> Cursor {
        Cursor {
            partition,
            is_committed,
            position: 0,
            delivered: Vec::new(),
            copy: None,
            origin: partition,
            start: 0,
            seen: (-1, 0),
        }
    }

    pub async fn fetch(
        &mut self,
        client: &mut Client,
        max_bytes: i32,
        max_wait_ms: i32,
    ) -> Result<(), Failure> {
        let partition = self.partition;
        let leader = client.leader(partition).await?;
        let part = FetchPartition {
            partition: partition.index,
            current_leader_epoch: leader.epoch,
            fetch_offset: self.position,
            partition_max_bytes: max_bytes,
            ..Default::default()
        };
        let request = FetchRequest {
            max_wait_ms,
            min_bytes: 1,
            isolation_level: self.is_committed.into(),
            topics: vec![FetchTopic {
                topic: partition.name(),
                topic_id: partition.id(),
                partitions: vec![part],
            }],
            ..Default::default()
        };
        let fetched = async {
            let response: FetchResponse = client.call(leader.node, 16, request).await?;
            expect("Fetch of a session", response.error_code, &[])?;
            let found = response.topics[0].partitions[0].clone();
            // Elsewhere this would make a consumer skip or repeat records.
            let is_trimmed: &[E] = if partition.kind.moves_log_start() {
                &[E::OffsetOutOfRange]
            } else {
                &[]
            };
            expect("Fetch", found.error_code, &[&RETRIABLE, is_trimmed]).map(|()| found)
        };
        let fetched = fetched.await;
        self.copy = client.run.copies.borrow().get(&partition).copied();
        let source = self.copy.map_or(partition, |it| it.source);
        if fetched
            .as_ref()
            .is_err_and(|it| *it == Failure::Code(E::OffsetOutOfRange))
        {
            self.position = list_offset(client, partition, EARLIEST).await?;
            client
                .run
                .records
                .borrow_mut()
                .log_start(source, self.position);
        }
        let found = fetched.inspect_err(|_| client.doubt_leader(partition))?;
        self.check_bounds(leader, &found);
        self.start = found.log_start_offset;
        let mut history = client.run.records.borrow_mut();
        history.log_start(source, found.log_start_offset);
        self.consume(&mut history, &found);
        let mut copies = client.run.copies.borrow_mut();
        (copies.entry(partition)).and_modify(|it| it.read_to = it.read_to.max(self.position));
        Ok(())
    }

    fn check_bounds(&mut self, leader: Leader, found: &FetchPartitionResponse) {
        let (start, last_stable, high_watermark) = (
            found.log_start_offset,
            found.last_stable_offset,
            found.high_watermark,
        );
        let (partition, before) = (
            self.partition,
            std::mem::replace(&mut self.seen, (leader.epoch, high_watermark)),
        );
        require!(
            "I2",
            start <= high_watermark && last_stable <= high_watermark,
            "{partition:?} starts at {start}, is stable to {last_stable}, and ends at {high_watermark}"
        );
        require!(
            "I2",
            before <= self.seen,
            "the leader epoch and high watermark of {partition:?} fell from {before:?} to {:?}",
            self.seen
        );
    }

    /// Leaves out aborted transactions as Kafka's consumers do.
    fn consume(&mut self, history: &mut Records, found: &FetchPartitionResponse) {
        let (partition, bytes) = (self.partition, Bytes::from(found.records.pieces.concat()));
        let limit = if self.is_committed {
            found.last_stable_offset
        } else {
            found.high_watermark
        };
        let mut aborted = found.aborted_transactions.clone().unwrap_or_default();
        let (mut aborting, mut rest) = (BTreeSet::new(), &bytes[..]);
        while let Ok((header, batch, behind)) = next_batch(rest) {
            rest = behind;
            let records = validate_stored_batch(batch)
                .ok()
                .and_then(|_| decode_records(&bytes.slice_ref(batch), 1 << 24).ok());
            let Some(records) = records else {
                return trace::violation(
                    "I8",
                    format_args!("a corrupt batch of {partition:?} was served: {header:?}"),
                );
            };
            require!(
                "I2",
                header.last_offset().0 < limit,
                "{partition:?} served {header:?} beyond {limit}"
            );
            let copied = self.copy.filter(|_| header.leader_epoch < PROMOTED_EPOCH);
            self.origin = copied.map_or(partition, |it| it.source);
            // A copy skips what its source has deleted, and its own start follows a moment later.
            let first = if header.is_filler() {
                header.next_offset()
            } else {
                // The source may have erased the first records of the batch.
                records.first().map_or(header.base_offset, |it| it.offset)
            };
            if copied.is_some() && partition.kind.moves_log_start() && self.position < first.0 {
                history.log_start(self.origin, first.0);
                self.position = first.0;
            }
            // Erasure takes the records below a trim out of their batch.
            let offsets = header.next_offset().0 - header.base_offset.0;
            if partition.kind != TopicKind::Trimmed || i64::from(header.record_count) == offsets {
                let (base, epoch) = (header.base_offset.0, header.leader_epoch.0);
                history.read_batch(partition, base, header.crc, epoch);
            }
            let begun = aborted.extract_if(.., |it| it.first_offset <= header.last_offset().0);
            aborting.extend(begun.map(|it| it.producer_id));
            let producer = header.producer_id.0;
            if header.attributes.is_control() {
                if is_abort_marker(&bytes.slice_ref(batch)) {
                    aborting.remove(&producer);
                }
            } else if self.is_committed
                && header.attributes.is_transactional()
                && aborting.contains(&producer)
            {
                trace::count("aborted batch skipped");
            } else {
                records
                    .iter()
                    .for_each(|record| self.deliver(history, record));
            }
            self.skip(history, header.next_offset().0);
            self.position = self.position.max(header.next_offset().0);
        }
    }

    pub fn deliver(&mut self, history: &mut Records, record: &Record) {
        let offset = record.offset.0;
        if offset < self.position {
            return;
        }

        note_read(history, self.origin, record, self.is_committed);
        self.skip(history, offset);
        self.delivered.push(offset);
        self.position = offset + 1;
    }

    /// Notes that the reader gets no record from its position up to an offset.
    fn skip(&self, history: &mut Records, to: i64) {
        let is_compacted = self.partition.kind == TopicKind::Compacted;
        let may_differ = self.copy.is_some_and(|it| {
            it.may_have_aborted && self.is_committed || it.has_own_records() && is_compacted
        });
        if self.origin == self.partition || !may_differ {
            history.gap(self.origin, self.position..to, self.is_committed);
        }
    }
}

/// Checks a record against what was written.
pub fn note_read(history: &mut Records, partition: Partition, record: &Record, is_committed: bool) {
    let id = record.headers.iter().find(|it| it.key == ID_HEADER);
    let id = id.and_then(|it| {
        str::from_utf8(it.value.as_ref()?)
            .ok()?
            .parse()
            .ok()
            .map(RecordId)
    });
    let key = record.key.as_deref().unwrap_or_default();
    history.read(
        (partition, record.offset.0),
        id,
        key,
        record.value.as_deref(),
        is_committed,
    );
}

/// By its record, which is what Kafka's clients read.
fn is_abort_marker(batch: &Bytes) -> bool {
    let mut is_abort = false;
    if let Ok(batch) = UnpackedBatch::open(batch, batch.len()) {
        let _ = batch.for_each(&mut |record| is_abort = record.key == Some(&ABORT));
    }
    is_abort
}

/// ListOffsets names the topic by name.
pub async fn list_offset(
    client: &mut Client,
    partition: Partition,
    timestamp: i64,
) -> Result<i64, Failure> {
    let leader = client.leader(partition).await?;
    let partitions = vec![ListOffsetsPartition {
        partition_index: partition.index,
        current_leader_epoch: leader.epoch,
        timestamp,
    }];
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: partition.name(),
            partitions,
        }],
        ..Default::default()
    };
    // A search by time may wait for the object store.
    let is_slow: &[E] = if timestamp < 0 {
        &[]
    } else {
        &[E::RequestTimedOut]
    };
    let listed = async {
        let response: ListOffsetsResponse = client.call(leader.node, 7, request).await?;
        let found = &response.topics[0].partitions[0];
        expect(
            "ListOffsets",
            found.error_code,
            &[&RETRIABLE, &[E::LeaderNotAvailable], is_slow],
        )
        .map(|()| found.offset)
    };
    listed.await.inspect_err(|_| client.doubt_leader(partition))
}

pub async fn run(mut client: Client, is_committed: bool) {
    let (mut cursors, rewinds) = (BTreeMap::new(), dice::pick(&[10, 60]));
    while client.think().await {
        let Some(partition) = client.run.topics.borrow().pick(|_| true) else {
            continue;
        };
        let cursor = cursors
            .entry(partition)
            .or_insert_with(|| Cursor::new(partition, is_committed));
        if dice::percent(rewinds) {
            cursor.position = dice::range(cursor.start.min(cursor.position)..=cursor.position);
        }
        for _ in 0..dice::range(1..=4) {
            let _ = cursor
                .fetch(
                    &mut client,
                    dice::pick(&[1, 2_000, 1 << 20]),
                    dice::pick(&[0, 200]),
                )
                .await;
        }
    }
}
