//! Everything that takes part in a run, and what happens to it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::ProducerEpoch;

use super::super::tests::{Coordinator, name};
use super::super::*;
use super::client::{Answer, Client, Doing};
use super::leader::{Leader, Marker, Verdict};
use super::network::{Asker, Message, Request, Write, added};
use super::truth::Truth;
use super::{Dice, Fault, PARTITIONS, partition_at};

const TIMEOUT_MS: i32 = 20_000;

/// A coordinator, the leaders of partitions, producers, and the messages between them.
pub struct World {
    dice: Dice,
    fault: Option<Fault>,
    /// Whether messages are lost, and brokers and producers fail.
    is_stormy: bool,
    pub coordinator: Coordinator,
    askers: BTreeMap<ReplyId, Asker>,
    leaders: Vec<Leader>,
    clients: BTreeMap<u64, Client>,
    network: Vec<Message>,
    /// Copies of messages, which arrive in a later round.
    late: Vec<(u64, Message)>,
    round: u64,
    next: u64,
    pub truth: Truth,
    /// How much of the coordinator's log was checked.
    checked: usize,
    /// What faults need.
    forgotten: BTreeSet<(Name, TransactionNumber)>,
    read_before: Vec<(usize, Marker)>,
}

impl World {
    pub fn new(seed: u64, fault: Option<Fault>) -> World {
        let mut world = World {
            dice: Dice(seed),
            fault,
            is_stormy: true,
            coordinator: Coordinator::new(),
            askers: BTreeMap::new(),
            leaders: (0..PARTITIONS).map(|_| Leader::default()).collect(),
            clients: BTreeMap::new(),
            network: Vec::new(),
            late: Vec::new(),
            round: 0,
            next: 0,
            truth: Truth::default(),
            checked: 0,
            forgotten: BTreeSet::new(),
            read_before: Vec::new(),
        };
        if world.dice.roll(2) == 0 {
            // The epochs of the producer id are used up soon.
            let epoch = i16::MAX - i16::try_from(world.dice.roll(20)).unwrap() - 1;
            world.coordinator.give_epoch("a", ProducerEpoch(epoch));
        }
        world
    }

    fn unique(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    /// Something may happen to the producers or to the brokers.
    fn happen(&mut self) {
        match self.dice.roll(60) {
            0..=5 if self.clients.len() < 3 => {
                let id = ["a", "b"][self.dice.index(2)];
                let version = [Version::One, Version::Two][self.dice.index(2)];
                let key = self.unique();
                self.clients.insert(key, Client::new(name(id), version));
            }
            // One falls silent.
            6 => drop(self.clients.pop_first()),
            7..=10 => self.move_coordinator(),
            11..=18 => {
                let partition = self.dice.index(PARTITIONS);
                self.leaders[partition].move_on();
            }
            19 => {
                let id = ["a", "b"][self.dice.index(2)];
                let (id, number) = (name(id), None);
                self.step(true, |state, context, reply, effects| {
                    state.abort(context, reply, &Abort { id, number }, effects);
                });
            }
            _ => {}
        }
    }

    /// Takes a step of the coordinator, and breaks a rule if that is the plan.
    fn step(
        &mut self,
        fences: bool,
        step: impl FnOnce(&mut Transactions, &Context, ReplyId, &mut Effects),
    ) -> ReplyId {
        let length = self.coordinator.log.len();
        let id = self.coordinator.step(step);
        match self.fault {
            Some(Fault::EarlyMarkers) => self.coordinator.mark_early(),
            Some(Fault::EarlyReplies) => self.coordinator.reply_early(),
            Some(Fault::NoNumbers) => {
                let number = TransactionNumber(1);
                self.coordinator
                    .change(length, |value| value.number = number);
            }
            Some(Fault::NoNewEpoch) if fences => self.coordinator.change(length, |value| {
                if value.state == State::PrepareAbort {
                    value.producer.epoch.0 -= 1;
                }
            }),
            _ => {}
        }
        id
    }

    fn move_coordinator(&mut self) {
        // Some of what was not committed may survive.
        let uncommitted = self.coordinator.log.len() - self.coordinator.committed;
        self.coordinator.committed += self.dice.index(uncommitted + 1);
        self.coordinator.fail_over();
        self.askers.clear();
        if self.fault == Some(Fault::ForgottenDecisions) {
            let decided = self.coordinator.state.pending();
            self.forgotten = decided.map(|it| (it.id.clone(), it.number)).collect();
        }
    }

    /// The producers send requests, again and again until they have an answer.
    fn act(&mut self) {
        let keys: Vec<_> = self.clients.keys().copied().collect();
        for key in keys {
            let client = self.clients.get_mut(&key).unwrap();
            let before = client.serial;
            if self.is_stormy && self.dice.roll(15) == 0 {
                client.give_up();
            }
            let has_moved_on = client.serial != before;
            if has_moved_on {
                self.forget_messages(key);
            }
            if self.dice.roll(2) == 0 {
                let message = self.message(key);
                self.network.push(message);
            }
        }
    }

    /// A producer of the first version has one connection, so its requests arrive in order.
    fn forget_messages(&mut self, key: u64) {
        let is_ordered = self.clients[&key].version == Version::One;
        if is_ordered && self.fault != Some(Fault::LateMessagesWithOneEpoch) {
            let is_other = |message: &Message| match message {
                Message::Ask(Asker::Client { client, .. }, _) => *client != key,
                Message::Write(_, _, waiting) => waiting.client != key,
                _ => true,
            };
            self.network.retain(is_other);
            self.late.retain(|(_, message)| is_other(message));
        }
    }

    /// The request of a producer for what it is doing.
    fn message(&self, key: u64) -> Message {
        let client = &self.clients[&key];
        let (id, version, serial) = (client.id.clone(), client.version, client.serial);
        let asker = Asker::Client {
            client: key,
            serial,
        };
        let (doing, Some(producer)) = (client.doing, client.producer) else {
            let init = Init {
                id,
                timeout_ms: TIMEOUT_MS,
                expected: None,
            };
            return Message::Ask(asker, Request::Init(init));
        };
        let request = match doing {
            Doing::Init { returns } => Request::Init(Init {
                id,
                timeout_ms: TIMEOUT_MS,
                expected: returns.then_some(producer),
            }),
            Doing::Add(index) => Request::Add(added(id, producer, index, version, false)),
            Doing::End { commits } => Request::End(End {
                id,
                producer,
                commits,
                version,
            }),
            Doing::Write {
                partition,
                sequence,
            } => {
                let write = Write {
                    generation: self.leaders[partition].generation,
                    markers: 0,
                    client: key,
                    serial,
                    producer,
                    batch: client.batch(partition, sequence),
                };
                return Message::Write(version, id, write);
            }
        };
        Message::Ask(asker, request)
    }

    /// The coordinator's broker sends markers, again and again until they are confirmed.
    fn send_markers(&mut self) {
        let mut pending = Vec::new();
        for decision in self.coordinator.state.pending() {
            let marker = Marker {
                id: decision.id.clone(),
                number: decision.number,
                producer: decision.producer,
                commits: decision.commits,
            };
            let key = (marker.id.clone(), marker.number);
            if !self.forgotten.contains(&key) {
                let partitions = 0..PARTITIONS;
                let unmarked =
                    partitions.filter(|it| decision.partitions.contains(&partition_at(*it)));
                pending.extend(unmarked.map(|partition| (partition, marker.clone())));
            }
        }
        if self.fault == Some(Fault::LateLookups) {
            std::mem::swap(&mut pending, &mut self.read_before);
        }
        for (partition, marker) in pending {
            if self.dice.roll(3) == 0 {
                self.network.push(Message::Mark {
                    partition,
                    generation: self.leaders[partition].generation,
                    marker,
                });
            }
        }
    }

    fn deliver(&mut self, message: Message) -> Result<(), String> {
        match message {
            Message::Ask(asker, request) => self.ask(asker, &request),
            Message::Answer(Asker::Client { client, serial }, reply) => {
                let answer = match reply {
                    Reply::Initialized(result) => Answer::Initialized(result),
                    Reply::Added(result) => Answer::Added(result.map(|_| ())),
                    Reply::Ended(result) => Answer::Ended(result),
                    Reply::Aborted(_)
                    | Reply::Mirrored(_)
                    | Reply::Published(_)
                    | Reply::Leased(_) => return Ok(()),
                };
                return self.answer(client, serial, answer);
            }
            Message::Answer(Asker::Leader(waiting), reply) => self.confirm(&waiting, reply),
            Message::Write(version, id, write) => self.write(version, id, write),
            Message::Written {
                client,
                serial,
                is_written,
            } => return self.answer(client, serial, Answer::Written(is_written)),
            Message::Mark {
                partition,
                generation,
                marker,
            } => {
                if self.leaders[partition].generation == generation {
                    self.check_decided(&marker)?;
                    self.leaders[partition].mark(&marker, self.fault, &mut self.truth)?;
                    let (id, number) = (marker.id, marker.number);
                    self.network.push(Message::Marked {
                        partition,
                        id,
                        number,
                    });
                }
            }
            Message::Marked {
                partition,
                id,
                number,
            } => {
                let all = match self.fault {
                    Some(Fault::OneMarkerIsEnough) => (0..PARTITIONS).map(partition_at).collect(),
                    _ => Partitions::from([partition_at(partition)]),
                };
                self.step(false, |state, context, _, effects| {
                    state.marked(context, &id, number, &all, effects);
                });
            }
        }
        Ok(())
    }

    /// A marker says what the committed log of the coordinator says.
    fn check_decided(&self, marker: &Marker) -> Result<(), String> {
        let committed = &self.coordinator.log[..self.coordinator.committed];
        let values = committed
            .iter()
            .rev()
            .filter(|record| record.id == marker.id);
        let mut values = values.filter_map(|record| record.value.as_ref());
        let is_decision = |value: &&Value| {
            value.number == marker.number && value.state.outcome() == Some(marker.commits)
        };
        match values.any(|value| is_decision(&value)) {
            true => Ok(()),
            false => Err(format!("{marker:?} was not decided")),
        }
    }

    fn ask(&mut self, asker: Asker, request: &Request) {
        let fences = matches!(request, Request::Init(_));
        let id = self.step(fences, |state, context, id, effects| match request {
            Request::Init(init) => state.init(context, id, init, effects),
            Request::Add(add) => state.add(context, id, add, effects),
            Request::End(end) => state.end(context, id, end, effects),
        });
        self.askers.insert(id, asker);
    }

    fn answer(&mut self, key: u64, serial: u64, answer: Answer) -> Result<(), String> {
        let label = self.unique();
        let Some(client) = self.clients.get_mut(&key) else {
            return Ok(());
        };
        if client.serial == serial {
            client.answered(answer, label, &mut self.dice, &mut self.truth)?;
            let (is_gone, has_moved_on) = (client.is_gone, client.serial != serial);
            if is_gone {
                self.clients.remove(&key);
            } else if has_moved_on {
                self.forget_messages(key);
                let message = self.message(key);
                self.network.push(message);
            }
        }
        Ok(())
    }

    fn write(&mut self, version: Version, id: Name, mut write: Write) {
        let index = write.batch.partition;
        let leader = &mut self.leaders[index];
        if leader.generation != write.generation {
            return;
        }
        match leader.write(write.producer, &write.batch) {
            Verdict::Unconfirmed { markers } => {
                write.markers = markers;
                let verify_only = version == Version::One;
                let add = added(id, write.producer, index, version, verify_only);
                let message = Message::Ask(Asker::Leader(write), Request::Add(add));
                self.network.push(message);
            }
            verdict => self.written(&write, verdict),
        }
    }

    fn written(&mut self, write: &Write, verdict: Verdict) {
        self.network.push(Message::Written {
            client: write.client,
            serial: write.serial,
            is_written: verdict == Verdict::Written,
        });
    }

    fn confirm(&mut self, write: &Write, reply: Reply) {
        let leader = &mut self.leaders[write.batch.partition];
        if leader.generation != write.generation {
            return;
        }
        let verdict = match reply {
            Reply::Added(Err(Refusal::Unfinished)) => return,
            Reply::Added(Ok(added)) if added.missing.is_empty() => {
                let confirmed = (added.number, write.markers);
                leader.confirmed(write.producer, &write.batch, confirmed, self.fault)
            }
            _ => Verdict::Fenced,
        };
        self.written(write, verdict);
    }

    /// Records are committed, and replies leave.
    fn commit(&mut self) -> Result<(), String> {
        self.coordinator.commit_step();
        for (id, reply) in std::mem::take(&mut self.coordinator.replies) {
            if let Some(asker) = self.askers.remove(&id) {
                self.network.push(Message::Answer(asker, reply));
            }
        }
        let committed = self.coordinator.committed;
        for record in &self.coordinator.log[self.checked..committed] {
            self.truth.committed(record)?;
        }
        self.checked = committed;
        Ok(())
    }

    pub fn round(&mut self) -> Result<(), String> {
        let pause = Duration::from_millis(self.dice.roll(1_500));
        self.coordinator.now = self.coordinator.now + pause;
        self.step(true, |state, context, _, effects| {
            state.tick(context, effects)
        });
        if self.is_stormy {
            self.happen();
        }
        self.act();
        self.send_markers();
        self.round += 1;
        let round = self.round;
        let due = self.late.extract_if(.., |(at, _)| *at <= round);
        self.network.extend(due.map(|(_, message)| message));
        for _ in 0..16 {
            if !self.network.is_empty() {
                let index = self.dice.index(self.network.len());
                let message = self.network.swap_remove(index);
                if self.is_stormy && self.dice.roll(message.copies()) == 0 {
                    let at = self.round + self.dice.roll(12);
                    self.late.push((at, message.clone()));
                    // Only a copy is late, or all of it.
                    if self.dice.roll(2) == 0 {
                        continue;
                    }
                }
                let is_lost = self.is_stormy && self.dice.roll(8) == 0;
                if !is_lost {
                    self.deliver(message)?;
                }
            }
            if self.dice.roll(3) == 0 {
                self.commit()?;
            }
        }
        while self.network.len() > 100 {
            let index = self.dice.index(self.network.len());
            self.network.swap_remove(index);
        }
        match self.round % 16 {
            0 => self.check_replay(),
            _ => Ok(()),
        }
    }

    /// The last record of each id has its whole state.
    fn check_replay(&self) -> Result<(), String> {
        let log = self.coordinator.log.iter();
        let compacted: BTreeMap<_, _> = log.map(|record| (&record.id, record)).collect();
        let mut replayed = Transactions::default();
        compacted
            .values()
            .for_each(|record| replayed.replay(record));
        match replayed.ids == self.coordinator.state.ids {
            true => Ok(()),
            false => Err("the log replays to another state".to_owned()),
        }
    }

    /// The faults end and the producers are gone: all transactions end, and others can begin.
    pub fn settle(&mut self) -> Result<(), String> {
        self.is_stormy = false;
        self.clients.clear();
        for _ in 0..100 {
            self.round()?;
        }
        self.coordinator.commit();
        let open = self.coordinator.state.ids.iter();
        let mut open = open.filter(|(_, value)| !value.state.is_idle());
        if let Some((id, value)) = open.next() {
            return Err(format!("{id} hangs in {:?}", value.state));
        }
        if self.leaders.iter().any(Leader::is_open) {
            return Err("a partition has an open transaction".to_owned());
        }
        self.truth.check_end()?;
        let producer = self.coordinator.init_with(|init| init.id = name("a"));
        let producer = producer.map_err(|error| error.to_string())?;
        let begun = self
            .coordinator
            .add_with(producer, &[0, 1], |add| add.id = name("a"));
        begun.map(|_| ()).map_err(|error| error.to_string())
    }
}
