//! How a coordinator answers requests.

use super::record::{Name, Partitions, Producer, State, Value, Version};
use super::refusal::Refusal;
use super::request::{Abort, Add, Added, End, Init, Reply, ReplyId};
use super::{Context, Effects, ID_BYTES_MAX, IDS_MAX, PARTITIONS_MAX, Transactions};

impl Transactions {
    /// Gives a transactional id to a producer. If a transaction of the id is open, it is aborted,
    /// and the producer has to ask again until that is complete.
    pub fn init(&mut self, context: &Context, reply: ReplyId, init: &Init, effects: &mut Effects) {
        let result = self.initialize(context, init, effects);
        effects.reply(reply, Reply::Initialized(result));
    }

    pub(super) fn initialize(
        &mut self,
        context: &Context,
        init: &Init,
        effects: &mut Effects,
    ) -> Result<Producer, Refusal> {
        let (id, expected, timeout_ms) = (&init.id, init.expected, init.timeout_ms);
        if !(1..=ID_BYTES_MAX).contains(&id.len()) {
            return Err(Refusal::InvalidId);
        }
        if !(1..=context.timeout_max_ms).contains(&timeout_ms) {
            let timeout_max_ms = context.timeout_max_ms;
            return Err(Refusal::InvalidTimeout {
                timeout_ms,
                timeout_max_ms,
            });
        }
        let mut next = match self.ids.get(id).cloned() {
            None if self.ids.len() >= IDS_MAX => return Err(Refusal::TooManyIds),
            None => Value::new(effects.take_producer(context), expected, context.wall),
            Some(known) => {
                let is_owner = expected.is_none_or(|expected| expected == known.owner());
                let repeats = expected.is_some() && expected == known.previous;
                if !is_owner && !repeats {
                    return Err(Refusal::Fenced);
                }
                match known.state {
                    State::Ongoing => {
                        self.fence(context, id, expected, effects);
                        return Err(Refusal::Unfinished);
                    }
                    state if state.is_prepared() => return Err(Refusal::Unfinished),
                    _ if is_owner => {
                        let fenced = known.fenced(expected, || effects.take_producer(context));
                        fenced.emptied()
                    }
                    _ => known.emptied(),
                }
            }
        };
        next.timeout_ms = timeout_ms;
        let producer = next.owner();
        self.write(context, id, next, effects);
        Ok(producer)
    }

    /// Adds partitions to the transaction of a producer, or only says which ones it has.
    pub fn add(&mut self, context: &Context, reply: ReplyId, add: &Add, effects: &mut Effects) {
        let result = self.add_partitions(context, add, effects);
        effects.reply(reply, Reply::Added(result));
    }

    pub(super) fn add_partitions(
        &mut self,
        context: &Context,
        add: &Add,
        effects: &mut Effects,
    ) -> Result<Added, Refusal> {
        if add.partitions.is_empty() {
            return Err(Refusal::NoPartitions);
        }
        let known = self.of_producer(&add.id, add.producer)?;
        if known.owner() != add.producer {
            return Err(Refusal::Fenced);
        }
        if known.state.is_prepared() {
            return Err(Refusal::Unfinished);
        }
        let missing = &add.partitions - &known.partitions;
        if add.verify_only && known.state != State::Ongoing {
            return Err(Refusal::NotOpen);
        }
        if add.verify_only || missing.is_empty() {
            let number = known.number;
            return Ok(Added { number, missing });
        }
        if known.partitions.len() + missing.len() > PARTITIONS_MAX {
            return Err(Refusal::TooManyPartitions);
        }
        let next = known.clone().with(&missing, add.version, context.wall);
        let number = next.number;
        self.write(context, &add.id, next, effects);
        let missing = Partitions::new();
        Ok(Added { number, missing })
    }

    /// Commits or aborts the transaction of a producer. The same request again has the same reply
    /// until the producer's next transaction begins.
    pub fn end(&mut self, context: &Context, reply: ReplyId, end: &End, effects: &mut Effects) {
        let result = self.decide_end(context, end, effects);
        effects.reply(reply, Reply::Ended(result));
    }

    pub(super) fn decide_end(
        &mut self,
        context: &Context,
        end: &End,
        effects: &mut Effects,
    ) -> Result<Producer, Refusal> {
        match (self.ids.get(&end.id), end.version) {
            (Some(known), _) if known.confirms(end) => Ok(known.owner()),
            _ if end.commits && self.paused_for.is_some() => Err(Refusal::Unfinished),
            (_, Version::One) => self.end_one(context, end, effects),
            (_, Version::Two) => self.end_two(context, end, effects),
        }
    }

    /// The producer keeps its epoch.
    fn end_one(
        &mut self,
        context: &Context,
        end: &End,
        effects: &mut Effects,
    ) -> Result<Producer, Refusal> {
        let known = self.of_producer(&end.id, end.producer)?;
        if known.owner() != end.producer {
            return Err(Refusal::Fenced);
        }
        let state = known.state;
        match state.outcome() {
            Some(commits) if commits != end.commits => return Err(Refusal::WrongState { state }),
            None if state == State::Ongoing => {
                let decided = known.clone().decided(end.commits);
                self.write(context, &end.id, decided, effects);
            }
            // The request is repeated, or there was nothing to end.
            _ => {}
        }
        Ok(end.producer)
    }

    /// The producer gets a new epoch, with which earlier requests and messages are fenced.
    fn end_two(
        &mut self,
        context: &Context,
        end: &End,
        effects: &mut Effects,
    ) -> Result<Producer, Refusal> {
        let known = self.of_producer(&end.id, end.producer)?;
        let state = known.state;
        if known.owner() != end.producer {
            let repeats = known.previous == Some(end.producer);
            return match state.outcome().filter(|_| repeats) {
                None => Err(Refusal::Fenced),
                Some(commits) if commits == end.commits => Ok(known.owner()),
                Some(true) => Err(Refusal::WrongState { state }),
                Some(false) => Err(Refusal::Aborted),
            };
        }
        if state.is_prepared() {
            return Err(Refusal::Unfinished);
        }
        let known = known.clone();
        let fenced = known.fenced(Some(end.producer), || effects.take_producer(context));
        let next = match state {
            State::Ongoing => fenced.decided(end.commits),
            _ => fenced.completed(end.commits),
        };
        let producer = next.owner();
        self.write(context, &end.id, next, effects);
        Ok(producer)
    }

    /// The state of an id that a producer has or had.
    fn of_producer(&self, id: &Name, producer: Producer) -> Result<&Value, Refusal> {
        let known = self.ids.get(id).ok_or(Refusal::UnknownProducer)?;
        let had = known.previous.is_some_and(|it| it.id == producer.id);
        match had || known.owner().id == producer.id {
            true => Ok(known),
            false => Err(Refusal::UnknownProducer),
        }
    }

    /// Aborts the open transaction of an id for an administrator. Its producer may go on with the
    /// next one.
    pub fn abort(
        &mut self,
        context: &Context,
        reply: ReplyId,
        abort: &Abort,
        effects: &mut Effects,
    ) {
        let result = match self.ids.get(&abort.id) {
            None => Err(Refusal::UnknownId),
            Some(known) => {
                let (state, owner) = (known.state, known.owner());
                let is_meant = abort.number.is_none_or(|number| number == known.number);
                match state {
                    _ if !is_meant => Err(Refusal::OtherNumber {
                        number: known.number.0,
                    }),
                    State::Ongoing => {
                        self.fence(context, &abort.id, Some(owner), effects);
                        Ok(())
                    }
                    State::PrepareAbort | State::CompleteAbort => Ok(()),
                    _ => Err(Refusal::WrongState { state }),
                }
            }
        };
        effects.reply(reply, Reply::Aborted(result));
    }
}
