//! Commits that a mirror's source has completed. Flink repeats the commits of a savepoint when it
//! starts from it, and does not start unless they are confirmed.

use ottla_model::TimestampMs;
use ottla_model::mirror::MirroredCommit;

use super::record::{Name, Producer, State, Value};
use super::refusal::Refusal;
use super::request::{End, Reply, ReplyId};
use super::{Context, Effects, ID_BYTES_MAX, IDS_MAX, Transactions};

impl Value {
    /// Whether only a mirror has written it. A producer's first commit has a start, or a new epoch.
    fn is_mirrored(&self) -> bool {
        let is_unused = self.started == TimestampMs::NONE && self.producer.epoch.0 == 0;
        is_unused && self.state == State::CompleteCommit
    }

    /// Whether a request repeats the source's commit. With KIP-890, that has raised the epoch.
    pub(super) fn confirms(
        &self,
        End {
            producer, commits, ..
        }: &End,
    ) -> bool {
        let source = self.previous.filter(|_| self.is_mirrored() && *commits);
        let raise = |it: Producer| i32::from(it.epoch.0) - i32::from(producer.epoch.0);
        source.is_some_and(|it| it.id == producer.id && (0..=1).contains(&raise(it)))
    }
}

impl Transactions {
    /// Notes a commit, unless a producer of this cluster has the id. The id gets a producer id of
    /// this cluster, so the source's can never write.
    pub fn take_mirrored(
        &mut self,
        context: &Context,
        reply: ReplyId,
        commit: &MirroredCommit,
        effects: &mut Effects,
    ) {
        let id = Name::from(commit.transactional_id.as_str());
        let previous = Some(Producer {
            id: commit.producer_id,
            epoch: commit.producer_epoch,
        });
        let next = match self.ids.get(&id) {
            None if self.ids.len() >= IDS_MAX => Err(Refusal::TooManyIds),
            None if (1..=ID_BYTES_MAX).contains(&id.len()) => {
                let new = Value::new(effects.take_producer(context), previous, context.wall);
                Ok(Some(new.completed(true)))
            }
            Some(known) if known.is_mirrored() && known.previous != previous => Ok(Some(Value {
                previous,
                ..known.clone()
            })),
            _ => Ok(None),
        };
        if let Ok(Some(next)) = &next {
            self.write(context, &id, next.clone(), effects);
        }
        effects.reply(reply, Reply::Mirrored(next.map(drop)));
    }
}
