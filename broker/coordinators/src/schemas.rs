//! The state machine of the schema registry.

use std::time::Duration;

use bytes::Bytes;
use ottla_broker_core::groups::ReplyId;
use ottla_model::batch::{BatchBuilder, BuildError, NewRecord, decode_records};
use ottla_model::compression::Compression;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_model::{Instant, LeaderEpoch};
use ottla_schema::registry::{Context, Record, Registry, Reply};
use ottla_schema::{Code, Result};

use super::machine::{Checked, Decided, Machine, Moment, ReadFault, Write};

/// The size at which a step's records go on in another batch.
const BATCH_BYTES: usize = 512 << 10;
/// Nothing is ever due.
const IDLE: Duration = Duration::from_secs(3_600);

/// `None`: the subject has changed, and the schema must be evaluated again.
type Answer = Option<Result<Reply>>;

#[derive(Debug, Default)]
pub struct SchemaCoordinator {
    pub registry: Registry,
    next_tick: Instant,
}

#[derive(Debug, Default)]
pub struct Effects {
    records: Vec<Record>,
    replies: Vec<(ReplyId, Answer)>,
}

impl SchemaCoordinator {
    pub fn step(
        &mut self,
        moment: &Moment<'_>,
        id: ReplyId,
        step: impl FnOnce(&mut Registry, Context, &mut Vec<Record>) -> Answer,
    ) -> Effects {
        let context = Context {
            timestamp_ms: moment.wall.0,
            bytes_max: moment.image.cluster_config().schemas_bytes_max,
        };
        let mut records = Vec::new();
        let replies = vec![(id, step(&mut self.registry, context, &mut records))];
        Effects { records, replies }
    }

    /// Whether it says that something does not exist, refuses a change because of the registry's
    /// content, or says that a copy is whole. A coordinator that was replaced must not do so.
    pub fn needs_confirmation(result: &Result<Reply>) -> bool {
        let codes = [
            Code::NO_SUBJECT,
            Code::NO_VERSION,
            Code::NO_SCHEMA,
            Code::SUBJECT_SOFT_DELETED,
            Code::SUBJECT_NOT_SOFT_DELETED,
            Code::VERSION_SOFT_DELETED,
            Code::VERSION_NOT_SOFT_DELETED,
            Code::INCOMPATIBLE,
            // Also for a reference that does not exist.
            Code::INVALID_SCHEMA,
            Code::NOT_PERMITTED,
            Code::REFERENCED,
            Code::ID_DIFFERS,
        ];
        match result {
            Ok(reply) => matches!(reply, Reply::Dump { .. }),
            Err(error) => codes.contains(&error.error_code),
        }
    }
}

impl Machine for SchemaCoordinator {
    type Record = Record;
    type Reply = Answer;
    type Effects = Effects;

    const TOPIC: &'static str = SCHEMAS_TOPIC;

    fn read(batch: &Bytes) -> Result<Vec<Record>, ReadFault> {
        let records = decode_records(batch, DECOMPRESSED_BYTES_MAX)?.into_iter();
        let decoded = records.filter_map(|it| Record::decode(&it.key?, &it.value?).transpose());
        Ok(decoded.collect::<Result<_, _>>()?)
    }

    fn replay(&mut self, record: &Record) {
        self.registry.replay(record);
    }

    fn take_over(&mut self, _: &Moment<'_>, _: LeaderEpoch) {}

    fn next_deadline(&self) -> Instant {
        self.next_tick
    }

    fn tick(&mut self, moment: &Moment<'_>) -> Effects {
        self.next_tick = moment.now + IDLE;
        Effects::default()
    }

    fn is_fatal(reply: &Answer) -> bool {
        reply
            .as_ref()
            .is_some_and(SchemaCoordinator::needs_confirmation)
    }

    fn no_op(_: &Moment<'_>) -> Effects {
        Effects {
            records: vec![Registry::no_op()],
            replies: Vec::new(),
        }
    }

    fn decided(
        &mut self,
        moment: &Moment<'_>,
        effects: Effects,
    ) -> Result<Decided<Answer>, BuildError> {
        let (mut writes, mut records) = (Vec::new(), effects.records.iter().peekable());
        while records.peek().is_some() {
            let mut builder = BatchBuilder::new(Compression::None);
            while let Some(record) = records.next_if(|_| builder.uncompressed_bytes() < BATCH_BYTES)
            {
                let (key, value) = record.encode();
                builder.push(&NewRecord {
                    timestamp: moment.wall,
                    key: Some(key.as_bytes()),
                    value: Some(&value),
                    headers: &[],
                })?;
            }
            writes.push(Write::plain(builder.build()?));
        }
        Ok(Decided {
            writes,
            replies: effects.replies,
            written: 0,
            is_news: false,
        })
    }

    fn committed(&mut self, _: u64) -> bool {
        false
    }

    fn check_invariants(&self, after: Checked<'_, Self>) {
        match after {
            Checked::Replay(records) => self.registry.check_replayed(records),
            Checked::TakeOver => self.registry.check_invariants(),
            Checked::Step(effects) => self.registry.check_step(&effects.records),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_that_rests_on_the_content_waits_for_a_write() {
        let waits = |code: Code| SchemaCoordinator::is_fatal(&Some(Err(code.with(""))));
        assert!(waits(Code::SUBJECT_NOT_SOFT_DELETED) && waits(Code::INCOMPATIBLE));
        assert!(!waits(Code::FORBIDDEN));
    }
}
