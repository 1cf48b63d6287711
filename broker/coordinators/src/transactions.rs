//! The state machine of transactions, whose records are in Kafka's layout.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_core::gateway::LedgerRecord;
use ottla_broker_core::transactions::{
    Context, Effects, Name, Producer, Record, Reply, State, TransactionNumber, Transactions, Value,
    Version,
};
use ottla_kafka::transaction_records::{TransactionPartitions, TransactionValue, decode, encode};
use ottla_kafka::{Id, Text};
use ottla_metadata::MetadataImage;
use ottla_model::batch::{BatchBuilder, BatchHeader, BuildError, NewRecord, decode_records};
use ottla_model::compression::Compression;
use ottla_model::limits::ORDINARY_BATCH_BYTES_MAX;
use ottla_model::{
    Instant, LeaderEpoch, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId,
    TopicIdPartition,
};

use super::ledger_records;
use super::machine::{Checked, Decided, Machine, Moment, ReadFault, Write};

/// The pause after something was due and there was no new producer id for it.
const PAUSE: Duration = Duration::from_secs(1);

/// The coordinator of transactions, with what a step of it needs.
#[derive(Debug, Default)]
pub struct Coordinator {
    pub transactions: Transactions,
    /// A producer id for the step that needs one.
    spare: Option<ProducerId>,
    not_before: Instant,
    /// The leader epoch in which it serves.
    pub epoch: LeaderEpoch,
}

impl Coordinator {
    /// Whether the next step needs a producer id that no producer has.
    pub fn lacks_producer(&self) -> bool {
        self.spare.is_none()
    }

    pub fn add_producer(&mut self, id: ProducerId) {
        self.spare = Some(id);
        self.not_before = Instant::ZERO;
    }

    /// Takes a step. `None` if a producer id has to be added first.
    pub fn step(
        &mut self,
        moment: &Moment<'_>,
        step: impl FnOnce(&mut Transactions, &Context, &mut Effects),
    ) -> Option<Effects> {
        let context = context(moment, self.spare?);
        let mut effects = Effects::default();
        step(&mut self.transactions, &context, &mut effects);
        if effects.used_producer {
            self.spare = None;
        }
        Some(effects)
    }
}

fn context(moment: &Moment<'_>, producer: ProducerId) -> Context {
    let config = moment.image.cluster_config();
    Context {
        now: moment.now,
        wall: moment.wall,
        producer,
        timeout_max_ms: config.transaction_timeout_max_ms,
        id_expiration_ms: config.transactional_id_expiration_ms,
    }
}

/// A record of the coordinator's log.
#[derive(Debug, PartialEq, Eq)]
pub enum StateRecord {
    Transaction(Record),
    Ledger(LedgerRecord),
}

impl Machine for Coordinator {
    type Record = StateRecord;
    type Reply = Reply;
    type Effects = Effects;

    const TOPIC: &'static str = "__transaction_state";

    fn read(batch: &Bytes) -> Result<Vec<StateRecord>, ReadFault> {
        let mut records = Vec::new();
        if BatchHeader::decode(batch).is_some_and(|it| it.attributes.is_control()) {
            return Ok(records);
        }
        for record in decode_records(batch, 4 * ORDINARY_BATCH_BYTES_MAX)? {
            let Some(key) = &record.key else {
                continue;
            };
            if let Some((id, value)) = decode(key, record.value.as_ref())? {
                records.push(StateRecord::Transaction(Record {
                    id: Name::from(&*id),
                    value: value.map(from_wire),
                }));
            }
            records.extend(
                ledger_records::decode(key, record.value.as_deref())?.map(StateRecord::Ledger),
            );
        }
        Ok(records)
    }

    fn replay(&mut self, record: &StateRecord) {
        match record {
            StateRecord::Transaction(record) => self.transactions.replay(record),
            StateRecord::Ledger(record) => self.transactions.replay_ledger(record),
        }
    }

    fn take_over(&mut self, moment: &Moment<'_>, epoch: LeaderEpoch) {
        self.epoch = epoch;
        // It changes no producer.
        let producer = self.spare.unwrap_or(ProducerId::NONE);
        self.transactions.take_over(&context(moment, producer));
    }

    fn next_deadline(&self) -> Instant {
        self.transactions.next_deadline().max(self.not_before)
    }

    fn tick(&mut self, moment: &Moment<'_>) -> Effects {
        let ticked = self.step(moment, |core, context, effects| core.tick(context, effects));
        ticked.unwrap_or_else(|| {
            self.not_before = moment.now + PAUSE;
            Effects::default()
        })
    }

    fn is_fatal(reply: &Reply) -> bool {
        reply.is_fatal()
    }

    fn no_op(_: &Moment<'_>) -> Effects {
        // No transactional id is empty.
        let id = Name::from("");
        Effects {
            records: vec![Record { id, value: None }],
            ..Effects::default()
        }
    }

    fn decided(
        &mut self,
        moment: &Moment<'_>,
        effects: Effects,
    ) -> Result<Decided<Reply>, BuildError> {
        let mut writes = Vec::new();
        let mut builder = BatchBuilder::new(Compression::None);
        let records = effects.records.iter().map(|record| {
            let value = record.value.as_ref().map(|it| to_wire(it, moment.image));
            encode(&Text::from(&*record.id), value.as_ref())
        });
        // The two rounds of a publisher's report fit into one batch, so they are written together.
        for (key, value) in records.chain(effects.ledger_records.iter().map(ledger_records::encode))
        {
            if builder.uncompressed_bytes() + key.len() > ORDINARY_BATCH_BYTES_MAX / 4 {
                let full = std::mem::replace(&mut builder, BatchBuilder::new(Compression::None));
                writes.push(Write::plain(full.build()?));
            }
            builder.push(&NewRecord {
                timestamp: moment.wall,
                key: Some(&key),
                value: value.as_deref(),
                headers: &[],
            })?;
        }
        if !builder.is_empty() {
            writes.push(Write::plain(builder.build()?));
        }
        Ok(Decided {
            writes,
            replies: effects.replies,
            written: effects.written,
            is_news: self.spare.is_none(),
        })
    }

    fn committed(&mut self, written: u64) -> bool {
        self.transactions.committed(written);
        self.transactions.pending().next().is_some()
    }

    fn check_invariants(&self, after: Checked<'_, Self>) {
        match after {
            Checked::Replay(_) => self.transactions.check_replayed(),
            Checked::TakeOver => self.transactions.check_invariants(),
            Checked::Step(effects) => self.transactions.check_step(effects),
        }
    }
}

fn to_wire(value: &Value, image: &MetadataImage) -> TransactionValue {
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for partition in &value.partitions {
        let partitions = by_topic.entry(partition.topic).or_default();
        partitions.push(partition.partition.0);
    }
    let partitions = by_topic.into_iter().map(|(id, partition_ids)| {
        let topic = image.topic(id).map(|topic| Text::from(topic.name.as_str()));
        TransactionPartitions {
            topic: topic.unwrap_or_default(),
            partition_ids,
            topic_id: Id(*id.as_bytes()),
        }
    });
    let status = State::ALL.iter().position(|it| *it == value.state);
    TransactionValue {
        producer_id: value.producer.id.0,
        producer_epoch: value.producer.epoch.0,
        transaction_timeout_ms: value.timeout_ms,
        transaction_status: status.and_then(|it| i8::try_from(it).ok()).unwrap_or(0),
        transaction_partitions: partitions.collect(),
        last_update_timestamp_ms: value.updated.0,
        start_timestamp_ms: value.started.0,
        previous_producer_id: value.previous.map_or(-1, |it| it.id.0),
        next_producer_id: value.next_producer.map_or(-1, |it| it.0),
        client_transaction_version: match value.version {
            Version::One => 0,
            Version::Two => 2,
        },
        number: value.number.0,
        previous_producer_epoch: value.previous.map_or(-1, |it| it.epoch.0),
    }
}

fn from_wire(value: TransactionValue) -> Value {
    let id = |number: i64| (number >= 0).then_some(ProducerId(number));
    let status = usize::try_from(value.transaction_status).ok();
    let partitions = value.transaction_partitions.iter().flat_map(|of_topic| {
        let topic = TopicId::from_bytes(of_topic.topic_id.0);
        let partitions = of_topic.partition_ids.iter();
        partitions.map(move |index| TopicIdPartition::new(topic, PartitionIndex(*index)))
    });
    Value {
        producer: Producer {
            id: ProducerId(value.producer_id),
            epoch: ProducerEpoch(value.producer_epoch),
        },
        next_producer: id(value.next_producer_id),
        previous: id(value.previous_producer_id).map(|id| Producer {
            id,
            epoch: ProducerEpoch(value.previous_producer_epoch),
        }),
        timeout_ms: value.transaction_timeout_ms,
        state: status
            .and_then(|it| State::ALL.get(it).copied())
            .unwrap_or(State::Empty),
        partitions: partitions.collect(),
        number: TransactionNumber(value.number),
        version: match value.client_transaction_version {
            2 => Version::Two,
            _ => Version::One,
        },
        started: TimestampMs(value.start_timestamp_ms),
        updated: TimestampMs(value.last_update_timestamp_ms),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::decide;

    #[test]
    fn only_a_fatal_reply_waits_for_a_write_that_changes_nothing() {
        use ottla_broker_core::transactions::{Added, Refusal, ReplyId};
        let image = MetadataImage::default();
        let moment = Moment {
            now: Instant::ZERO,
            wall: TimestampMs(1),
            image: &image,
        };
        let added = |count| {
            let partition = |index| TopicIdPartition::new(TopicId::ZERO, PartitionIndex(index));
            let missing = (0..count).map(partition).collect();
            Reply::Added(Ok(Added {
                number: TransactionNumber(1),
                missing,
            }))
        };
        for (reply, writes) in [
            (Reply::Added(Err(Refusal::Fenced)), 1),
            (Reply::Ended(Err(Refusal::UnknownProducer)), 1),
            (added(1), 1),
            (added(0), 0),
            (Reply::Added(Err(Refusal::Unfinished)), 0),
        ] {
            let effects = Effects {
                replies: vec![(ReplyId(0), reply)],
                ..Effects::default()
            };
            let decided = decide(&mut Coordinator::default(), &moment, effects).unwrap();
            assert_eq!(decided.writes.len(), writes);
            for write in decided.writes {
                let records = Coordinator::read(&write.batch).unwrap();
                assert_eq!(
                    records,
                    [StateRecord::Transaction(Record {
                        id: "".into(),
                        value: None
                    })]
                );
            }
        }
    }

    #[test]
    fn a_record_reads_as_it_was_written() {
        let partition = |index| TopicIdPartition::new(TopicId::ZERO, PartitionIndex(index));
        let producer = |id, epoch| Producer {
            id: ProducerId(id),
            epoch: ProducerEpoch(epoch),
        };
        for (state, next, previous) in [
            (State::PrepareAbort, Some(ProducerId(9)), None),
            (State::Ongoing, None, Some(producer(4, 2))),
        ] {
            let value = Value {
                producer: producer(7, 3),
                next_producer: next,
                previous,
                timeout_ms: 60_000,
                state,
                partitions: [partition(0), partition(3)].into(),
                number: TransactionNumber(12),
                version: Version::Two,
                started: TimestampMs(5),
                updated: TimestampMs(6),
            };
            let wire = to_wire(&value, &MetadataImage::default());
            assert_eq!(from_wire(wire), value);
        }
    }
}
