//! The idempotent producer, and the appends that it shares with the transactional one.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_kafka::Text;
use ottla_kafka::messages::produce::{
    InitProducerIdRequest, InitProducerIdResponse, ProducePartition, ProduceRequest,
    ProduceResponse, ProduceTopic,
};
use ottla_model::batch::{BatchBuilder, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{ErrorCode as E, ProducerEpoch, ProducerId, TimestampMs};

use super::{COORDINATOR_MOVED, Client, Failure, back_off, expect};
use crate::check::{Partition, RecordId, TopicKind, TransactionId};
use crate::durability;
use crate::plan::Workload;
use crate::run::Run;
use crate::world::trace::require;
use crate::world::{dice, os};

/// The header that has a record's id.
pub const ID_HEADER: &str = "id";
/// The first version that names topics by id, and adds partitions to transactions by itself.
pub const BY_TOPIC_ID: i16 = 13;
const DELIVERY_TIMEOUT_MS: u64 = 20_000;
const RETRIABLE: [E; 10] = [
    E::UnknownTopicOrPartition,
    E::UnknownTopicId,
    E::LeaderNotAvailable,
    E::NotLeaderOrFollower,
    E::RequestTimedOut,
    E::NetworkException,
    E::NotEnoughReplicas,
    E::NotEnoughReplicasAfterAppend,
    E::StorageError,
    E::ConcurrentTransactions,
];
const ACKS_ALL: i16 = -1;
const STATE_LOST: [E; 2] = [E::OutOfOrderSequenceNumber, E::UnknownProducerId];

/// A producer id in one epoch.
pub struct Session {
    pub id: i64,
    pub epoch: i16,
    pub version: i16,
    pub transactional_id: Option<Text>,
    pub acks: i16,
    partitions: BTreeMap<Partition, Written>,
}

/// What a session has written to a partition.
#[derive(Default)]
struct Written {
    next_sequence: i32,
    /// The last offset and the timestamp of the last acknowledged batch.
    acknowledged: Option<(i64, TimestampMs)>,
}

struct Batch {
    records: Vec<RecordId>,
    bytes: Bytes,
    timestamp: TimestampMs,
    is_compressed: bool,
}

impl Session {
    pub fn new(id: i64, epoch: i16, version: i16, transactional_id: Option<Text>) -> Session {
        Session {
            id,
            epoch,
            version,
            transactional_id,
            acks: ACKS_ALL,
            partitions: BTreeMap::new(),
        }
    }

    /// Appends a few batches, and repeats them until all are acknowledged. After an error the
    /// session must not append again. `may_fail` gives further codes that the producer deserves.
    pub async fn append(
        &mut self,
        client: &mut Client,
        partition: Partition,
        transaction: Option<TransactionId>,
        may_fail: impl Fn() -> &'static [E],
    ) -> Result<(), Failure> {
        // A partition takes any sequence number from a producer that it does not know.
        let may_expire = client.run.plan.has(Workload::IdleProducers);
        let is_known = self.partitions.contains_key(&partition)
            && partition.kind == TopicKind::Plain
            && !may_expire;
        // An expired producer's retry is stored again. An open transaction prevents the expiry.
        let may_retry = !may_expire || transaction.is_some();
        let count = if is_known { dice::range(1..=4) } else { 1 };
        let mut batches: Vec<_> = (0..count)
            .map(|_| self.batch(client, partition, transaction))
            .collect();
        let deadline = os::now() + DELIVERY_TIMEOUT_MS;
        loop {
            for response in self.send(client, partition, &batches).await {
                let result = &response.topics[0].partitions[0];
                let may_be_lost = partition.kind.moves_log_start()
                    || may_expire && self.may_be_outdated(&client.run, partition, &batches[0]);
                let lost: &[E] = if may_be_lost { &STATE_LOST } else { &[] };
                match expect(
                    "Produce",
                    result.error_code,
                    &[&RETRIABLE, lost, may_fail()],
                ) {
                    Ok(()) => {
                        self.acknowledged(client, partition, &batches.remove(0), result.base_offset)
                    }
                    Err(Failure::Code(code)) if RETRIABLE.contains(&code) => break,
                    Err(failure) => return Err(failure),
                }
            }
            if batches.is_empty() {
                return Ok(());
            }
            client.doubt_leader(partition);
            let is_live = client.run.topics.borrow().is_live(partition)
                || client.run.copies.borrow().contains_key(&partition);
            if os::now() > deadline || !is_live || !may_retry {
                return Err(Failure::NoResponse);
            }
            back_off().await;
        }
    }

    /// Whether a leader may know only an earlier batch than the last one. That is the limit in
    /// ADR 0013: the producer has expired, but the timestamps of its batches do not show the pause.
    fn may_be_outdated(&self, run: &Run, partition: Partition, batch: &Batch) -> bool {
        let expiration_ms = run.plan.settings.producer_expiration_ms;
        let last = self.partitions[&partition].acknowledged;
        last.is_some_and(|(_, last)| {
            let may_have_expired =
                run.clocks_jumped.get() || run.clock.now().0 - last.0 >= expiration_ms;
            partition.kind == TopicKind::Compacted
                && may_have_expired
                && batch.timestamp.0 - last.0 < expiration_ms
        })
    }

    fn batch(
        &mut self,
        client: &Client,
        partition: Partition,
        transaction: Option<TransactionId>,
    ) -> Batch {
        let compression = match dice::percent(15) {
            true => dice::pick(&[Compression::Lz4, Compression::Snappy, Compression::Gzip]),
            false => Compression::None,
        };
        let mut builder = BatchBuilder::new(compression);
        let sequence = &mut self.partitions.entry(partition).or_default().next_sequence;
        let timestamp = client.run.clock.now();
        builder.set_producer(ProducerId(self.id), ProducerEpoch(self.epoch), *sequence);
        if transaction.is_some() {
            builder.set_transactional();
        }
        let mut history = client.run.records.borrow_mut();
        let records: Vec<_> = (0..dice::range(1..=4))
            .map(|_| history.add(partition, transaction))
            .collect();
        for id in &records {
            let (record, header) = (history.get(*id), id.0.to_string());
            let pushed = builder.push(&NewRecord {
                timestamp,
                key: Some(&[record.key]),
                value: record.value(*id).as_deref(),
                headers: &[(ID_HEADER, Some(header.as_bytes()))],
            });
            pushed.expect("a small record");
            *sequence += 1;
        }
        Batch {
            records,
            bytes: builder.build().expect("a batch"),
            timestamp,
            is_compressed: compression != Compression::None,
        }
    }

    async fn send(
        &self,
        client: &mut Client,
        partition: Partition,
        batches: &[Batch],
    ) -> Vec<ProduceResponse> {
        let Ok(leader) = client.leader(partition).await else {
            return Vec::new();
        };
        let request = |batch: &Batch| ProduceRequest {
            transactional_id: self.transactional_id.clone(),
            acks: self.acks,
            timeout_ms: dice::pick(&[200, 30_000]),
            topics: vec![ProduceTopic {
                name: partition.name(),
                topic_id: partition.id(),
                partitions: vec![ProducePartition {
                    index: partition.index,
                    records: batch.bytes.clone(),
                }],
            }],
        };
        let requests: Vec<_> = batches.iter().map(request).collect();
        client
            .pipeline(leader.node, self.version, &requests, 0)
            .await
    }

    fn acknowledged(&mut self, client: &Client, partition: Partition, batch: &Batch, base: i64) {
        let acknowledged = &mut self.partitions.entry(partition).or_default().acknowledged;
        let last = acknowledged.map_or(-1, |it| it.0);
        require!(
            "I1",
            base > last,
            "producer {} got offset {base} of {partition:?} after {last}",
            self.id
        );
        for (id, offset) in batch.records.iter().zip(base..) {
            client.run.records.borrow_mut().place(*id, offset);
            *acknowledged = Some((offset, batch.timestamp));
        }
        if !batch.is_compressed && self.acks == ACKS_ALL {
            durability::sample(&client.run, batch.records[0]);
        }
    }
}

pub async fn run(mut client: Client) {
    while client.think().await {
        let Ok(mut session) = begin(&mut client).await else {
            continue;
        };
        while client.think().await {
            let Some(partition) = client.run.topics.borrow().pick(|_| true) else {
                continue;
            };
            if session
                .append(&mut client, partition, None, || &[])
                .await
                .is_err()
            {
                break;
            }
        }
    }
}

pub async fn begin(client: &mut Client) -> Result<Session, Failure> {
    let session = init(client).await?;
    (client.run.records.borrow_mut()).granted(session.id, session.epoch);
    Ok(session)
}

/// Without the check that the id is new, which holds only within one cluster.
pub async fn init(client: &mut Client) -> Result<Session, Failure> {
    let response: InitProducerIdResponse = client
        .call(client.any_broker(), 4, InitProducerIdRequest::default())
        .await?;
    expect("InitProducerId", response.error_code, &[&COORDINATOR_MOVED])?;
    let (id, epoch) = (response.producer_id, response.producer_epoch);
    Ok(Session::new(id, epoch, BY_TOPIC_ID, None))
}
