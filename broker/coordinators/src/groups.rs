//! The state machine of consumer groups.

use bytes::Bytes;
use ottla_broker_core::groups::{Effects, Groups, InTransaction, Record, Reply, TransactionPart};
use ottla_broker_core::partition::Writer;
use ottla_kafka::group_records::GroupRecord;
use ottla_model::batch::{BatchBuilder, BatchHeader, BuildError, NewRecord, decode_records};
use ottla_model::compression::Compression;
use ottla_model::limits::ORDINARY_BATCH_BYTES_MAX;
use ottla_model::{Instant, LeaderEpoch, ProducerId, TimestampMs};

use super::group_records::{from_wire, to_wire};
use super::machine::{Checked, Decided, Machine, Moment, ReadFault, Write};
use super::topics::ImageTopics;

/// A batch is closed when it has this many bytes.
const BATCH_BYTES: usize = 256 * 1024;

impl Machine for Groups {
    type Record = Record;
    type Reply = Reply;
    type Effects = Effects;

    const TOPIC: &'static str = "__consumer_offsets";

    fn read(batch: &Bytes) -> Result<Vec<Record>, ReadFault> {
        read(batch)
    }

    fn replay(&mut self, record: &Record) {
        Groups::replay(self, record);
    }

    fn take_over(&mut self, moment: &Moment<'_>, _: LeaderEpoch) {
        Groups::take_over(self, moment.now, &ImageTopics::all(moment.image));
    }

    fn next_deadline(&self) -> Instant {
        Groups::next_deadline(self)
    }

    fn tick(&mut self, moment: &Moment<'_>) -> Effects {
        let mut effects = Effects::at(moment.wall);
        let topics = ImageTopics::all(moment.image);
        Groups::tick(self, &topics.context(moment), &mut effects);
        effects
    }

    fn on_metadata(&mut self, moment: &Moment<'_>) -> Option<Effects> {
        let mut effects = Effects::at(moment.wall);
        self.reconfigure(moment.now, moment.image.cluster_config());
        self.end_subscribers(moment.now, |member| {
            moment
                .image
                .broker(member.broker)
                .is_some_and(|it| member.is_ended_by(it.epoch, it.fenced))
        });
        self.delete_offsets_of_deleted_topics(&ImageTopics::all(moment.image), &mut effects);
        Some(effects)
    }

    fn is_fatal(reply: &Reply) -> bool {
        reply.is_fatal()
    }

    fn no_op(moment: &Moment<'_>) -> Effects {
        let mut effects = Effects::at(moment.wall);
        // No topic has an empty name.
        effects.records.push(Record::Offset {
            group: "".into(),
            topic: "".into(),
            partition: 0,
            value: None,
        });
        effects
    }

    fn decided(
        &mut self,
        _: &Moment<'_>,
        mut effects: Effects,
    ) -> Result<Decided<Reply>, BuildError> {
        self.keep_history(&mut effects);
        let is_of_group = |record: &Record| {
            let is_other = matches!(
                record,
                Record::Offset { .. }
                    | Record::Event { .. }
                    | Record::Share { .. }
                    | Record::Streams { .. }
                    | Record::Unstable { .. }
                    | Record::Ended { .. }
            );
            !is_other
        };
        Ok(Decided {
            is_news: effects.records.iter().any(is_of_group),
            writes: writes(effects.records, effects.wall, effects.in_transaction)?,
            replies: effects.replies,
            written: 0,
        })
    }

    fn committed(&mut self, _: u64) -> bool {
        false
    }

    fn check_invariants(&self, after: Checked<'_, Self>) {
        match after {
            Checked::Replay(records) => self.check_replayed(records),
            Checked::TakeOver => Groups::check_invariants(self),
            Checked::Step(effects) => self.check_step(effects),
        }
    }
}

/// What is written for the records of a step. Those of a transaction have batches of their own.
fn writes(
    records: Vec<Record>,
    now: TimestampMs,
    in_transaction: Option<InTransaction>,
) -> Result<Vec<Write>, BuildError> {
    let is_apart = |it: &Record| matches!(it, Record::Unstable { .. } | Record::Ended { .. });
    let (apart, plain): (Vec<_>, Vec<_>) = records.into_iter().partition(is_apart);
    let mut writes = batches(&plain, now, None)?;
    match in_transaction {
        None => {}
        Some(InTransaction::End {
            marker,
            transaction,
        }) => writes.push(Write {
            batch: marker.batch(now)?,
            writer: Writer::Coordinator { transaction },
        }),
        Some(InTransaction::Offsets(part)) => writes.extend(batches(&apart, now, Some(part))?),
    }
    Ok(writes)
}

fn push(builder: &mut BatchBuilder, record: &Record, now: TimestampMs) -> Result<(), BuildError> {
    let Some(wire) = to_wire(record) else {
        return Ok(());
    };
    let (key, value) = wire.encode();
    builder.push(&NewRecord {
        timestamp: now,
        key: Some(&key),
        value: value.as_deref(),
        headers: &[],
    })
}

/// Batches with these records, in order.
fn batches(
    records: &[Record],
    now: TimestampMs,
    transaction: Option<TransactionPart>,
) -> Result<Vec<Write>, BuildError> {
    let mut batches = Vec::new();
    let mut records = records.iter().peekable();
    while records.peek().is_some() {
        let mut builder = BatchBuilder::new(Compression::None);
        let mut writer = Writer::PLAIN;
        if let Some(TransactionPart {
            producer,
            epoch,
            confirmed,
        }) = transaction
        {
            builder.set_producer(producer, epoch, -1);
            builder.set_transactional();
            writer = Writer::Group { confirmed };
        }
        while let Some(record) = records.next_if(|_| builder.uncompressed_bytes() < BATCH_BYTES) {
            push(&mut builder, record, now)?;
        }
        let batch = builder.build()?;
        batches.push(Write { batch, writer });
    }
    Ok(batches)
}

/// The records of a batch. Those of kinds that this version does not know are passed over.
fn read(batch: &Bytes) -> Result<Vec<Record>, ReadFault> {
    let header = BatchHeader::decode(batch);
    let producer = header.map_or(ProducerId::NONE, |it| it.producer_id);
    if let Some(ending) = header.and_then(|it| it.ends()) {
        return Ok(vec![Record::Ended { producer, ending }]);
    }
    let is_transactional = header.is_some_and(|it| it.attributes.is_transactional());
    let mut records = Vec::new();
    for record in decode_records(batch, 4 * ORDINARY_BATCH_BYTES_MAX)? {
        let Some(key) = &record.key else {
            continue;
        };
        if let Some(read) = GroupRecord::decode(key, record.value.as_ref())? {
            records.push(match from_wire(read) {
                Record::Offset {
                    group,
                    topic,
                    partition,
                    value: Some(value),
                } if is_transactional => Record::Unstable {
                    producer,
                    group,
                    topic,
                    partition,
                    value,
                },
                record => record,
            });
        }
    }
    Ok(records)
}

#[cfg(test)]
mod tests {
    use ottla_broker_core::groups::ReplyId;
    use ottla_metadata::MetadataImage;
    use ottla_model::ErrorCode;

    use super::*;
    use crate::machine::decide;

    #[test]
    fn only_a_fatal_reply_waits_for_a_write_that_changes_nothing() {
        let image = MetadataImage::default();
        let moment = Moment {
            now: Instant::ZERO,
            wall: TimestampMs(1),
            image: &image,
        };
        for (reply, writes) in [
            (Reply::Done(Err(ErrorCode::FencedInstanceId)), 1),
            (Reply::Returned(vec![ErrorCode::UnreleasedInstanceId]), 1),
            (Reply::Returned(vec![ErrorCode::GroupMaxSizeReached]), 1),
            (Reply::Returned(vec![]), 0),
            (Reply::Done(Err(ErrorCode::UnknownMemberId)), 0),
        ] {
            let (mut groups, mut effects) = (Groups::default(), Effects::at(moment.wall));
            effects.replies.push((ReplyId(0), reply));
            let decided = decide(&mut groups, &moment, effects).unwrap();
            assert_eq!(decided.writes.len(), writes);
            let before = format!("{groups:?}");
            for write in decided.writes {
                read(&write.batch)
                    .unwrap()
                    .iter()
                    .for_each(|it| groups.replay(it));
            }
            assert_eq!(format!("{groups:?}"), before);
        }
    }
}
