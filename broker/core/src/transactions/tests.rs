//! Transactions from outside: producers that initialize, add partitions and end transactions.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_model::{
    Instant, PartitionIndex, ProducerEpoch, ProducerId, TimestampMs, TopicId, TopicIdPartition,
};

use super::*;

mod administrators;
mod mirrored;
mod one;
mod publishers;
mod reload;
mod stories;
mod two;

const TIMEOUT_MAX_MS: i32 = 900_000;

pub const TIMEOUT_MS: i32 = 60_000;

/// A step whose records are not committed yet.
struct Step {
    /// The length of the log that has its records.
    end: usize,
    written: u64,
    replies: Vec<(ReplyId, Reply)>,
}

/// A coordinator with a clock and a log of its own.
pub struct Coordinator {
    pub state: Transactions,
    pub now: Instant,
    /// Everything that was written.
    pub log: Vec<Record>,
    /// How much of the log is committed.
    pub committed: usize,
    steps: VecDeque<Step>,
    pub replies: BTreeMap<ReplyId, Reply>,
    next_reply: u64,
    next_producer: i64,
}

pub fn partition(index: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_random(7), PartitionIndex(index))
}

pub fn partitions(indexes: &[i32]) -> Partitions {
    indexes.iter().copied().map(partition).collect()
}

pub fn producer(id: i64, epoch: i16) -> Producer {
    Producer {
        id: ProducerId(id),
        epoch: ProducerEpoch(epoch),
    }
}

pub fn name(text: &str) -> Name {
    Name::from(text)
}

impl Coordinator {
    pub fn new() -> Coordinator {
        let mut coordinator = Coordinator {
            state: Transactions::default(),
            now: Instant(1_000_000_000),
            log: Vec::new(),
            committed: 0,
            steps: VecDeque::new(),
            replies: BTreeMap::new(),
            next_reply: 0,
            next_producer: 0,
        };
        coordinator.fail_over();
        coordinator
    }

    pub fn context(&self) -> Context {
        Context {
            now: self.now,
            wall: TimestampMs(i64::try_from(self.now.0 / 1_000_000).unwrap()),
            producer: ProducerId(self.next_producer),
            timeout_max_ms: TIMEOUT_MAX_MS,
            id_expiration_ms: 7 * 24 * 3_600_000,
        }
    }

    /// Takes a step, whose records are not committed yet.
    pub fn step(
        &mut self,
        step: impl FnOnce(&mut Transactions, &Context, ReplyId, &mut Effects),
    ) -> ReplyId {
        let id = ReplyId(self.next_reply);
        self.next_reply += 1;
        let context = self.context();
        let mut effects = Effects::default();
        step(&mut self.state, &context, id, &mut effects);
        self.state.check_step(&effects);
        self.next_producer += i64::from(effects.used_producer);
        self.log.extend(effects.records);
        self.steps.push_back(Step {
            end: self.log.len(),
            written: effects.written,
            replies: effects.replies,
        });
        self.state.check_invariants();
        id
    }

    /// The records of the oldest step are committed.
    pub fn commit_step(&mut self) -> bool {
        let Some(step) = self.steps.pop_front() else {
            return false;
        };
        self.committed = step.end;
        self.state.committed(step.written);
        self.replies.extend(step.replies);
        true
    }

    /// Decisions take effect although they are not committed.
    pub fn mark_early(&mut self) {
        let written = self.steps.iter().map(|step| step.written).max();
        self.state.committed(written.unwrap_or(0));
    }

    /// Replies leave although the records are not committed.
    pub fn reply_early(&mut self) {
        let replies = self
            .steps
            .iter_mut()
            .flat_map(|step| step.replies.drain(..));
        self.replies.extend(replies);
    }

    /// Changes the records from this place in the log on.
    pub fn change(&mut self, from: usize, change: impl Fn(&mut Value)) {
        for record in &mut self.log[from..] {
            record.value.iter_mut().for_each(&change);
            self.state.replay(record);
        }
    }

    /// A producer has an id, with this epoch.
    pub fn give_epoch(&mut self, id: &str, epoch: ProducerEpoch) -> Producer {
        let owner = self.init_with(|init| init.id = name(id)).unwrap();
        let from = self.log.len() - 1;
        self.change(from, |value| value.producer.epoch = epoch);
        Producer { epoch, ..owner }
    }

    /// Everything is committed.
    pub fn commit(&mut self) {
        while self.commit_step() {}
    }

    /// Takes a step and commits it.
    pub fn ask(
        &mut self,
        step: impl FnOnce(&mut Transactions, &Context, ReplyId, &mut Effects),
    ) -> Reply {
        let id = self.step(step);
        self.commit();
        self.replies.remove(&id).unwrap()
    }

    pub fn tick(&mut self) {
        self.step(|state, context, _, effects| state.tick(context, effects));
    }

    pub fn tick_after(&mut self, time: Duration) {
        self.now = self.now + time;
        self.tick();
        self.commit();
    }

    /// Another broker takes over. What is not committed is lost.
    pub fn fail_over(&mut self) {
        self.log.truncate(self.committed);
        self.steps.clear();
        self.state = Transactions::default();
        for record in &self.log {
            self.state.replay(record);
        }
        self.state.check_replayed();
        let context = self.context();
        self.state.take_over(&context);
        self.state.check_invariants();
    }

    pub fn init_with(&mut self, change: impl FnOnce(&mut Init)) -> Result<Producer, Refusal> {
        let mut init = Init {
            id: name("t"),
            timeout_ms: TIMEOUT_MS,
            expected: None,
        };
        change(&mut init);
        match self.ask(|state, context, id, effects| state.init(context, id, &init, effects)) {
            Reply::Initialized(result) => result,
            other => panic!("{other:?}"),
        }
    }

    pub fn init(&mut self) -> Result<Producer, Refusal> {
        self.init_with(|_| {})
    }

    /// A producer that was `expected` wants a new epoch.
    pub fn init_again(&mut self, expected: Producer) -> Result<Producer, Refusal> {
        self.init_with(|init| init.expected = Some(expected))
    }

    pub fn add_with(
        &mut self,
        producer: Producer,
        indexes: &[i32],
        change: impl FnOnce(&mut Add),
    ) -> Result<Added, Refusal> {
        let mut add = Add {
            id: name("t"),
            producer,
            partitions: partitions(indexes),
            verify_only: false,
            version: Version::Two,
        };
        change(&mut add);
        match self.ask(|state, context, id, effects| state.add(context, id, &add, effects)) {
            Reply::Added(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// Adds partitions, and returns the number of their transaction.
    pub fn add(&mut self, producer: Producer, indexes: &[i32]) -> Result<i64, Refusal> {
        let added = self.add_with(producer, indexes, |_| {})?;
        assert!(added.missing.is_empty());
        Ok(added.number.0)
    }

    pub fn verify(&mut self, producer: Producer, indexes: &[i32]) -> Result<Added, Refusal> {
        self.add_with(producer, indexes, |add| add.verify_only = true)
    }

    pub fn end_later(&mut self, producer: Producer, commits: bool, version: Version) -> ReplyId {
        let end = End {
            id: name("t"),
            producer,
            commits,
            version,
        };
        self.step(|state, context, id, effects| state.end(context, id, &end, effects))
    }

    fn ended(&mut self, id: ReplyId) -> Result<Producer, Refusal> {
        self.commit();
        match self.replies.remove(&id) {
            Some(Reply::Ended(result)) => result,
            other => panic!("{other:?}"),
        }
    }

    /// Ends a transaction with the first version of the protocol.
    pub fn end_one(&mut self, producer: Producer, commits: bool) -> Result<Producer, Refusal> {
        let id = self.end_later(producer, commits, Version::One);
        self.ended(id)
    }

    /// Ends a transaction with the second version of the protocol.
    pub fn end(&mut self, producer: Producer, commits: bool) -> Result<Producer, Refusal> {
        let id = self.end_later(producer, commits, Version::Two);
        self.ended(id)
    }

    pub fn abort(&mut self, number: Option<i64>) -> Result<(), Refusal> {
        let abort = Abort {
            id: name("t"),
            number: number.map(TransactionNumber),
        };
        match self.ask(|state, context, id, effects| state.abort(context, id, &abort, effects)) {
            Reply::Aborted(result) => result,
            other => panic!("{other:?}"),
        }
    }

    /// The transactions that need markers: the number, the producer of the marker, whether it
    /// commits, and the partitions.
    pub fn pending(&self) -> Vec<(i64, Producer, bool, Partitions)> {
        let pending = self.state.pending().map(|it| {
            let partitions = it.partitions.clone();
            (it.number.0, it.producer, it.commits, partitions)
        });
        pending.collect()
    }

    pub fn mark(&mut self, number: i64, indexes: &[i32]) {
        let (number, partitions) = (TransactionNumber(number), partitions(indexes));
        self.step(|state, context, _, effects| {
            state.marked(context, &name("t"), number, &partitions, effects);
        });
        self.commit();
    }

    /// All leaders write their markers.
    pub fn mark_all(&mut self) {
        let pending = self.state.pending();
        let pending: Vec<_> = pending
            .map(|it| (it.id.clone(), it.number, it.partitions.clone()))
            .collect();
        for (id, number, partitions) in pending {
            self.step(|state, context, _, effects| {
                state.marked(context, &id, number, &partitions, effects);
            });
        }
        self.commit();
    }

    pub fn describe(&self) -> Description {
        self.state.describe("t").unwrap()
    }

    pub fn is(&self) -> State {
        self.describe().summary.state
    }
}

/// What a producer does before the coordinator moves, or before its request is repeated.
pub fn coordinator_in(state: State) -> (Coordinator, Producer) {
    let mut coordinator = Coordinator::new();
    let producer = coordinator.init().unwrap();
    if state != State::Empty {
        coordinator.add(producer, &[1, 2]).unwrap();
    }
    match state {
        State::Empty | State::Ongoing => {}
        State::PrepareCommit | State::CompleteCommit => {
            coordinator.end(producer, true).unwrap();
        }
        State::PrepareAbort | State::CompleteAbort => {
            coordinator.end(producer, false).unwrap();
        }
    }
    if matches!(state, State::CompleteCommit | State::CompleteAbort) {
        coordinator.mark_all();
    }
    assert_eq!(coordinator.is(), state);
    (coordinator, producer)
}

pub const STATES: [State; 6] = [
    State::Empty,
    State::Ongoing,
    State::PrepareCommit,
    State::PrepareAbort,
    State::CompleteCommit,
    State::CompleteAbort,
];

#[test]
fn an_id_gets_a_new_epoch_with_each_producer() {
    let mut coordinator = Coordinator::new();
    assert_eq!(coordinator.init(), Ok(producer(0, 0)));
    assert_eq!(coordinator.init(), Ok(producer(0, 1)));
    let other = coordinator.init_with(|init| init.id = name("other"));
    assert_eq!(other, Ok(producer(1, 0)));
}

#[test]
fn malformed_requests_are_refused_before_anything_changes() {
    let mut coordinator = Coordinator::new();
    let empty = coordinator.init_with(|init| init.id = name(""));
    assert_eq!(empty, Err(Refusal::InvalidId));
    let long = coordinator.init_with(|init| init.id = name(&"x".repeat(ID_BYTES_MAX + 1)));
    assert_eq!(long, Err(Refusal::InvalidId));
    for timeout_ms in [-1, 0, TIMEOUT_MAX_MS + 1] {
        let refused = coordinator.init_with(|init| init.timeout_ms = timeout_ms);
        let timeout_max_ms = TIMEOUT_MAX_MS;
        let expected = Refusal::InvalidTimeout {
            timeout_ms,
            timeout_max_ms,
        };
        assert_eq!(refused, Err(expected));
    }
    assert!(coordinator.log.is_empty());
    let owner = coordinator.init().unwrap();
    assert_eq!(coordinator.add(owner, &[]), Err(Refusal::NoPartitions));
    assert_eq!(coordinator.log.len(), 1);
}

#[test]
fn an_open_transaction_is_aborted_before_another_producer_gets_the_id() {
    let (mut coordinator, first) = coordinator_in(State::Ongoing);
    assert_eq!(coordinator.init(), Err(Refusal::Unfinished));
    let fenced = (1, producer(0, 1), false, partitions(&[1, 2]));
    assert_eq!(coordinator.pending(), [fenced]);
    assert_eq!(coordinator.init(), Err(Refusal::Unfinished));
    coordinator.mark_all();
    assert_eq!(coordinator.init(), Ok(producer(0, 2)));
    for commits in [true, false] {
        assert_eq!(coordinator.end(first, commits), Err(Refusal::Fenced));
        assert_eq!(coordinator.end_one(first, commits), Err(Refusal::Fenced));
    }
    assert_eq!(coordinator.add(first, &[1]), Err(Refusal::Fenced));
}

#[test]
fn a_producer_that_returns_gets_a_new_epoch_once() {
    let (mut coordinator, first) = coordinator_in(State::Empty);
    let second = coordinator.init_again(first);
    assert_eq!(second, Ok(producer(0, 1)));
    // The reply was lost.
    assert_eq!(coordinator.init_again(first), second);
    coordinator.fail_over();
    assert_eq!(coordinator.init_again(first), second);
    assert_eq!(coordinator.init_again(second.unwrap()), Ok(producer(0, 2)));
    assert_eq!(coordinator.init_again(first), Err(Refusal::Fenced));
}

#[test]
fn a_producer_that_returns_is_refused_after_another_one_has_taken_over() {
    let (mut coordinator, first) = coordinator_in(State::Empty);
    coordinator.init().unwrap();
    assert_eq!(coordinator.init_again(first), Err(Refusal::Fenced));
}

#[test]
fn a_producer_that_returns_to_its_open_transaction_aborts_it() {
    let (mut coordinator, first) = coordinator_in(State::Ongoing);
    assert_eq!(coordinator.init_again(first), Err(Refusal::Unfinished));
    assert_eq!(coordinator.init_again(first), Err(Refusal::Unfinished));
    coordinator.mark_all();
    let second = coordinator.init_again(first);
    assert_eq!(second, Ok(producer(0, 1)));
    assert_eq!(coordinator.init_again(first), second);
    // The same request comes late, and must not abort the next transaction.
    coordinator.add(second.unwrap(), &[1]).unwrap();
    assert_eq!(coordinator.init_again(first), Err(Refusal::Fenced));
    assert_eq!(coordinator.is(), State::Ongoing);
}

#[test]
fn a_producer_that_returns_to_a_forgotten_id_gets_a_new_producer_id_once() {
    let mut coordinator = Coordinator::new();
    let old = producer(77, 5);
    assert_eq!(coordinator.init_again(old), Ok(producer(0, 0)));
    assert_eq!(coordinator.init_again(old), Ok(producer(0, 0)));
}

#[test]
fn the_timeout_is_that_of_the_last_request() {
    let (mut coordinator, first) = coordinator_in(State::Empty);
    for timeout_ms in [5_000, 7_000] {
        let init = coordinator.init_with(|init| {
            init.expected = Some(first);
            init.timeout_ms = timeout_ms;
        });
        assert_eq!(init, Ok(producer(0, 1)));
        assert_eq!(coordinator.describe().timeout_ms, timeout_ms);
    }
}

/// A coordinator whose producer has the last epoch of its producer id.
pub fn with_last_epoch() -> (Coordinator, Producer) {
    let mut coordinator = Coordinator::new();
    let last = coordinator.give_epoch("t", ProducerEpoch(i16::MAX - 1));
    (coordinator, last)
}

#[test]
fn a_producer_gets_a_new_id_when_its_epochs_are_used_up() {
    let (mut coordinator, last) = with_last_epoch();
    assert_eq!(coordinator.init_again(last), Ok(producer(1, 0)));
    assert_eq!(coordinator.init_again(last), Ok(producer(1, 0)));
    assert_eq!(coordinator.add(last, &[1]), Err(Refusal::Fenced));
    let (mut coordinator, last) = with_last_epoch();
    assert_eq!(coordinator.init(), Ok(producer(1, 0)));
    assert_eq!(coordinator.init_again(last), Err(Refusal::Fenced));
    assert_eq!(coordinator.add(last, &[1]), Err(Refusal::UnknownProducer));
}

#[test]
fn the_last_epoch_of_a_producer_id_can_still_be_fenced() {
    let (mut coordinator, last) = with_last_epoch();
    coordinator.add(last, &[1]).unwrap();
    assert_eq!(coordinator.init(), Err(Refusal::Unfinished));
    let marker = (1, producer(0, i16::MAX), false, partitions(&[1]));
    assert_eq!(coordinator.pending(), [marker]);
    coordinator.fail_over();
    coordinator.mark_all();
    assert_eq!(coordinator.init(), Ok(producer(1, 1)));
}

#[test]
fn a_transaction_over_its_timeout_is_aborted_and_its_producer_fenced() {
    let (mut coordinator, first) = coordinator_in(State::Ongoing);
    coordinator.tick_after(Duration::from_secs(59));
    assert_eq!(coordinator.is(), State::Ongoing);
    // More partitions do not prolong it.
    coordinator.add(first, &[3]).unwrap();
    let deadline = coordinator.state.next_deadline();
    assert_eq!(deadline, coordinator.now + Duration::from_secs(1));
    coordinator.tick_after(Duration::from_secs(1));
    let fenced = (1, producer(0, 1), false, partitions(&[1, 2, 3]));
    assert_eq!(coordinator.pending(), [fenced]);
    assert_eq!(coordinator.add(first, &[1]), Err(Refusal::Fenced));
}

#[test]
fn many_timeouts_are_handled_a_few_at_a_time() {
    let mut coordinator = Coordinator::new();
    let count = TIMEOUTS_AT_ONCE + 10;
    for index in 0..count {
        let id = name(&format!("t{index}"));
        let producer = coordinator.init_with(|init| init.id = id.clone()).unwrap();
        let added = coordinator.add_with(producer, &[1], |add| add.id = id);
        added.unwrap();
    }
    coordinator.tick_after(Duration::from_secs(60));
    assert_eq!(coordinator.pending().len(), TIMEOUTS_AT_ONCE);
    assert!(coordinator.state.next_deadline() <= coordinator.now);
    coordinator.tick_after(Duration::ZERO);
    assert_eq!(coordinator.pending().len(), count);
    assert!(coordinator.state.next_deadline() > coordinator.now);
}

#[test]
fn timeouts_that_need_new_producer_ids_are_handled_one_by_one() {
    let mut coordinator = Coordinator::new();
    for id in ["a", "b"] {
        let last = coordinator.give_epoch(id, ProducerEpoch(i16::MAX - 1));
        let added = coordinator.add_with(last, &[1], |add| add.id = name(id));
        added.unwrap();
    }
    coordinator.tick_after(Duration::from_secs(60));
    assert_eq!(coordinator.pending().len(), 1);
    coordinator.tick_after(Duration::ZERO);
    assert_eq!(coordinator.pending().len(), 2);
}

#[test]
fn an_id_is_forgotten_after_seven_idle_days() {
    let week = Duration::from_secs(7 * 24 * 3_600);
    for state in [State::Empty, State::CompleteCommit, State::CompleteAbort] {
        let (mut coordinator, owner) = coordinator_in(state);
        coordinator.tick_after(week);
        assert_eq!(coordinator.is(), state);
        coordinator.tick_after(EXPIRY_INTERVAL);
        assert_eq!(coordinator.state.describe("t"), None);
        coordinator.fail_over();
        assert_eq!(coordinator.state.describe("t"), None);
        let refused = coordinator.add(owner, &[1]);
        assert_eq!(refused, Err(Refusal::UnknownProducer));
    }
}

#[test]
fn an_id_is_kept_until_its_transaction_has_all_markers() {
    let month = Duration::from_secs(30 * 24 * 3_600);
    let (mut coordinator, _) = coordinator_in(State::PrepareCommit);
    coordinator.tick_after(month);
    assert_eq!(coordinator.pending().len(), 1);
}

#[test]
fn many_unused_ids_are_forgotten_a_few_at_a_time() {
    let mut coordinator = Coordinator::new();
    let count = EXPIRED_AT_ONCE + 1;
    for index in 0..count {
        let id = name(&format!("t{index}"));
        coordinator.init_with(|init| init.id = id).unwrap();
    }
    let left = |coordinator: &Coordinator| {
        let all = coordinator.state.list(&Filter::default(), TimestampMs(0));
        all.len()
    };
    coordinator.tick_after(Duration::from_secs(8 * 24 * 3_600));
    assert_eq!(left(&coordinator), 1);
    coordinator.tick_after(Duration::from_secs(1));
    assert_eq!(left(&coordinator), 0);
}

#[test]
fn a_transaction_has_a_limit_of_partitions() {
    let (mut coordinator, owner) = coordinator_in(State::Empty);
    let all: Vec<_> = (0..=i32::try_from(PARTITIONS_MAX).unwrap()).collect();
    let too_many = Err(Refusal::TooManyPartitions);
    assert_eq!(coordinator.add(owner, &all), too_many);
    assert_eq!(coordinator.add(owner, &all[1..]), Ok(1));
    assert_eq!(coordinator.add(owner, &all[..1]), too_many);
    assert_eq!(coordinator.add(owner, &all[1..2]), Ok(1));
}

#[test]
fn a_coordinator_has_a_limit_of_ids() {
    let (mut coordinator, _) = coordinator_in(State::Empty);
    let value = coordinator.log[0].value.clone();
    for index in 1..IDS_MAX {
        let (id, value) = (name(&index.to_string()), value.clone());
        coordinator.state.replay(&Record { id, value });
    }
    let refused = coordinator.init_with(|init| init.id = name("new"));
    assert_eq!(refused, Err(Refusal::TooManyIds));
    assert_eq!(coordinator.init(), Ok(producer(0, 1)));
}
