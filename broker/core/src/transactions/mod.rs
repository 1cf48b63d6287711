//! The coordinator of transactions: which producer has a transactional id, which partitions its
//! transaction has, and how that ends (KIP-98, KIP-360, KIP-890).
//!
//! One coordinator is one partition of an internal topic. A step changes the state and returns the
//! records that say how; replies leave when the records are committed. If they cannot be written,
//! the state is read anew from the log. Records of the log are applied by [`Transactions::replay`].
//!
//! A transaction ends in two steps. First the decision is written. When it is committed, and the
//! shell has said so by [`Transactions::committed`], [`Transactions::pending`] has the partitions
//! whose leaders must write a marker. When all have confirmed that by [`Transactions::marked`], the
//! transaction is complete, and the next one may begin.

mod answer;
mod effects;
mod invariants;
mod markers;
mod mirrored;
mod pause;
mod publishers;
mod record;
mod refusal;
mod request;
mod transition;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::{Instant, ProducerId, TimestampMs};

pub use effects::Effects;
use markers::Markers;
pub use publishers::unknown_publisher;
pub use record::{Name, Partitions, Producer, Record, State, TransactionNumber, Value, Version};
pub use refusal::Refusal;
pub use request::{
    Abort, Add, Added, Decision, Description, End, Filter, Init, Reply, ReplyId, Summary,
};

#[cfg(test)]
mod simulation;
#[cfg(test)]
mod tests;

/// The most transactional ids of one coordinator.
const IDS_MAX: usize = 200_000;
const ID_BYTES_MAX: usize = 1_024;
/// The most partitions of one transaction. Its record fits into a batch, even if each partition is
/// of another topic with the longest name.
const PARTITIONS_MAX: usize = 10_000;
/// The most transactions that one step ends because of their timeout.
const TIMEOUTS_AT_ONCE: usize = 100;
/// How often unused ids are looked for.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The most ids that one step forgets.
const EXPIRED_AT_ONCE: usize = 1_000;

/// What a step may look at.
#[derive(Debug, Clone, Copy)]
pub struct Context {
    pub now: Instant,
    pub wall: TimestampMs,
    /// An id that no producer has. [`Effects::used_producer`] says whether one has it now.
    pub producer: ProducerId,
    /// The longest timeout that a producer may have.
    pub timeout_max_ms: i32,
    /// How long an unused id is kept.
    pub id_expiration_ms: i64,
}

/// The state of one coordinator.
#[derive(Debug, Clone, Default)]
pub struct Transactions {
    ids: BTreeMap<Name, Value>,
    markers: Markers,
    ledger: crate::gateway::Ledger,
    /// When each open transaction is over its timeout, ascending.
    deadlines: BTreeSet<(Instant, Name)>,
    of_ids: BTreeMap<Name, Instant>,
    next_expiry: Instant,
    /// The numbers of the last record that this coordinator has written, and of the last one that
    /// is committed. They begin with the time of the takeover in nanoseconds, so that numbers of an
    /// earlier state, which was given up, are lower and mean nothing.
    written: u64,
    committed: u64,
    /// The attempt of a restore point that commits wait for.
    paused_for: Option<u64>,
}

impl Transactions {
    /// Applies a record of the log.
    pub fn replay(&mut self, record: &Record) {
        match &record.value {
            Some(value) => drop(self.ids.insert(record.id.clone(), value.clone())),
            None => drop(self.ids.remove(&record.id)),
        }
    }

    /// Begins to serve, after the whole log was applied and committed. All transactions that are
    /// decided but not complete are pending again.
    pub fn take_over(&mut self, context: &Context) {
        (self.written, self.committed) = (context.now.0, context.now.0);
        self.next_expiry = context.now + EXPIRY_INTERVAL;
        let ids = self.ids.iter().filter(|(_, value)| !value.state.is_idle());
        let ids: Vec<_> = ids.map(|(id, _)| id.clone()).collect();
        for id in ids {
            self.follow_up(context, &id);
        }
    }

    /// Learns that the records of a step and of all earlier ones are committed, and so are the
    /// decisions in them. `written` is [`Effects::written`] of the step.
    pub fn committed(&mut self, written: u64) {
        assert!(written <= self.written, "more is committed than written");
        self.committed = self.committed.max(written);
    }

    /// The decided transactions that still need markers, the oldest decision first. Their decisions
    /// are committed.
    ///
    /// Before each attempt to send markers, first look up the leaders of the partitions, and then
    /// call this. A leader that was elected later may not know of the next transaction, and would
    /// end it with the marker of this one.
    pub fn pending(&self) -> impl Iterator<Item = Decision<'_>> {
        let unmarked = self.markers.committed(self.committed);
        unmarked.filter_map(|(id, partitions)| {
            let value = self.ids.get(id)?;
            Some(Decision {
                id,
                number: value.number,
                producer: value.producer,
                commits: value.state.outcome()?,
                partitions,
            })
        })
    }

    /// Learns that partitions have the marker of a transaction, or do not exist any more. What does
    /// not belong to a pending transaction has no effect.
    pub fn marked(
        &mut self,
        context: &Context,
        id: &Name,
        number: TransactionNumber,
        partitions: &Partitions,
        effects: &mut Effects,
    ) {
        let known = self.ids.get(id).filter(|known| known.number == number);
        if known.is_some() && self.markers.marked(id, self.committed, partitions) {
            self.complete(context, id, effects);
        }
    }

    fn complete(&mut self, context: &Context, id: &Name, effects: &mut Effects) {
        let Some(known) = self.ids.get(id).cloned() else {
            return;
        };
        if let Some(commits) = known.state.outcome() {
            self.write(context, id, known.completed(commits), effects);
        }
    }

    pub fn next_deadline(&self) -> Instant {
        let first = self.deadlines.first().map(|(at, _)| *at);
        first.map_or(self.next_expiry, |at| at.min(self.next_expiry))
    }

    /// Does what is due. What is left for the next call is due at once.
    pub fn tick(&mut self, context: &Context, effects: &mut Effects) {
        let due = self.deadlines.iter();
        let due = due.take_while(|(at, _)| *at <= context.now);
        let due = due.take(TIMEOUTS_AT_ONCE).map(|(_, id)| id.clone());
        for id in due.collect::<Vec<_>>() {
            match self.ids.get(&id) {
                // There is one new producer id for each call.
                Some(known) if known.is_exhausted() && effects.used_producer => {}
                Some(known) if known.state == State::Ongoing => {
                    let owner = known.owner();
                    self.fence(context, &id, Some(owner), effects);
                }
                _ => self.complete(context, &id, effects),
            }
        }
        if self.next_expiry <= context.now {
            let more = self.expire(context, effects);
            self.next_expiry = match more {
                true => context.now + Duration::from_secs(1),
                false => context.now + EXPIRY_INTERVAL,
            };
        }
    }

    /// Forgets ids that are unused for long. Returns whether there may be more.
    fn expire(&mut self, context: &Context, effects: &mut Effects) -> bool {
        let kept_from = TimestampMs(context.wall.0 - context.id_expiration_ms);
        let unused = self.ids.iter();
        let unused = unused.filter(|(_, it)| it.state.is_idle() && it.updated < kept_from);
        let unused = unused.take(EXPIRED_AT_ONCE).map(|(id, _)| id.clone());
        let unused: Vec<_> = unused.collect();
        let more = unused.len() == EXPIRED_AT_ONCE;
        for id in unused {
            self.record(Record { id, value: None }, effects);
        }
        self.expire_publishers(kept_from, effects) || more
    }

    /// Aborts the open transaction of an id and fences its producer. `previous` is who may learn of
    /// the new epoch by repeating a request.
    fn fence(
        &mut self,
        context: &Context,
        id: &Name,
        previous: Option<Producer>,
        effects: &mut Effects,
    ) {
        if let Some(known) = self.ids.get(id).cloned() {
            let fenced = known.fenced(previous, || effects.take_producer(context));
            self.write(context, id, fenced.decided(false), effects);
        }
    }

    /// Changes the state of an id.
    fn write(&mut self, context: &Context, id: &Name, mut value: Value, effects: &mut Effects) {
        if let Some(before) = self.ids.get(id) {
            value.check_change(before);
        }
        value.updated = context.wall;
        let record = Record {
            id: id.clone(),
            value: Some(value),
        };
        self.record(record, effects);
        self.follow_up(context, id);
    }

    fn record(&mut self, record: Record, effects: &mut Effects) {
        self.replay(&record);
        self.written += 1;
        effects.written = self.written;
        effects.records.push(record);
    }

    /// Notes what the coordinator still has to do for an id.
    fn follow_up(&mut self, context: &Context, id: &Name) {
        let Some(value) = self.ids.get(id) else {
            return;
        };
        self.markers.remove(id);
        let before = self.of_ids.remove(id);
        if let Some(before) = before {
            self.deadlines.remove(&(before, id.clone()));
        }
        let deadline = match value.state {
            State::Ongoing => {
                Some(before.unwrap_or_else(|| context.now + time_left(value, context)))
            }
            state if state.is_prepared() => {
                let partitions = value.partitions.clone();
                let is_done = partitions.is_empty();
                self.markers.insert(id, self.written, partitions);
                is_done.then_some(context.now)
            }
            _ => None,
        };
        if let Some(deadline) = deadline {
            self.of_ids.insert(id.clone(), deadline);
            self.deadlines.insert((deadline, id.clone()));
        }
    }
}

/// How long a transaction may still be open. The clock of the broker where it began may differ by
/// any time, so that this is at most the whole timeout.
fn time_left(value: &Value, context: &Context) -> Duration {
    let timeout = i64::from(value.timeout_ms).max(0);
    let end = value.started.0.saturating_add(timeout);
    let left = end.saturating_sub(context.wall.0).clamp(0, timeout);
    Duration::from_millis(u64::try_from(left).unwrap_or(0))
}
