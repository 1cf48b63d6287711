//! The surroundings of share partition leaders: brokers that may not know that they were replaced,
//! and the real coordinator behind a network. Each step moves one call by one stage.

use std::collections::VecDeque;

use super::*;
use crate::groups::StateReply;
use crate::groups::tests::{Coordinator, name, topic_id};
use crate::share::{StateWriter, WriterEffect, WriterInput};

pub const PARTITIONS: usize = 2;
pub const RECORDS: i64 = 6;

pub fn id(partition: usize) -> TopicIdPartition {
    TopicIdPartition::new(topic_id("t"), PartitionIndex(partition as i32))
}

/// A leader, with what the shell keeps for it.
pub struct Slot {
    pub leader: SharePartitionLeader,
    pub partition: usize,
    pub broker: usize,
    /// What the responses that wait have been told.
    pub published: StoredVersion,
    /// The load's next input, and when it is due.
    load: Option<(Instant, Option<LoadAnswer>)>,
}

/// Leads all partitions. Its number is its leader epoch.
#[derive(Default)]
struct Broker {
    writer: StateWriter,
    is_writer_woken: bool,
    /// The slots of the writes in the call that is under way.
    writing: Vec<usize>,
    serial: i64,
}

#[derive(Clone, Copy)]
enum Caller {
    Load { slot: usize },
    Writer { broker: usize },
}

struct Call {
    /// `None` once the caller has given up.
    caller: Option<Caller>,
    stage: Stage,
}

enum Stage {
    Sent(Vec<StateCall>),
    /// The replies wait until the coordinator's log is committed up to `end`.
    Decided {
        replies: Vec<StateReply>,
        end: usize,
    },
    Committed(Vec<StateReply>),
}

pub struct World {
    pub time: Instant,
    pub config: GroupConfig,
    pub slots: Vec<Slot>,
    brokers: Vec<Broker>,
    calls: VecDeque<Call>,
    /// Calls that have timed out, and reach the coordinator after the next one.
    delayed: Vec<Call>,
    coordinator: Coordinator,
    committed: usize,
}

impl World {
    pub fn new() -> World {
        let mut world = World {
            time: Instant(1),
            config: config(&[
                ("share.auto.offset.reset", "earliest"),
                ("share.delivery.count.limit", "25"),
                ("share.record.lock.duration.ms", "1000"),
                DEAD_LETTERS,
            ]),
            slots: Vec::new(),
            brokers: vec![Broker::default()],
            calls: VecDeque::new(),
            delayed: Vec::new(),
            coordinator: Coordinator::new(&[("t", PARTITIONS as i32)]),
            committed: 0,
        };
        world.reset_offsets();
        world
    }

    pub fn current_broker(&self) -> usize {
        self.brokers.len() - 1
    }

    /// Another broker leads. The one before goes on until it is fenced or resigns.
    pub fn change_leader(&mut self) {
        self.brokers.push(Broker::default());
    }

    pub fn resign_replaced_leaders(&mut self) {
        for slot in 0..self.slots.len() {
            if self.slots[slot].broker != self.current_broker() {
                self.input(slot, LeaderInput::Resign);
            }
        }
    }

    /// All calls fail. What was not committed is lost, or survives without a reply.
    pub fn change_coordinator(&mut self, keeps_uncommitted: bool) {
        match keeps_uncommitted {
            true => self.committed = self.coordinator.log.len(),
            false => self.coordinator.log.truncate(self.committed),
        }
        self.coordinator.fail_over();
        for call in std::mem::take(&mut self.calls) {
            self.answer(call.caller, Vec::new());
        }
    }

    pub fn time_calls_out(&mut self) {
        for mut call in std::mem::take(&mut self.calls) {
            self.answer(call.caller.take(), Vec::new());
            self.delayed.push(call);
        }
    }

    /// An administrator has the group start again. The calls before it are committed with it.
    pub fn reset_offsets(&mut self) {
        let offsets = Vec::from_iter((0..PARTITIONS).map(|index| (name("t"), index as i32, -1)));
        let (_, altered) = self.coordinator.step(|groups, context, _, effects| {
            groups.alter_share_offsets(context, &name("g"), &offsets, effects)
        });
        altered.unwrap();
        self.committed = self.coordinator.log.len();
    }

    /// What a new coordinator would have, with its state epoch.
    pub fn durable(&self, partition: usize) -> (i64, Progress) {
        use crate::groups::{Record, ShareRecord};
        let log = self.coordinator.log[..self.committed].iter();
        let last = log.rev().find_map(|record| match record {
            Record::Share {
                record: ShareRecord::State(of, state),
                ..
            } if *of == id(partition) => state.clone(),
            _ => None,
        });
        let state = last.unwrap();
        let progress = state.progress.unwrap_or(Progress::at(Offset::ZERO));
        (state.state_epoch, progress)
    }

    /// The leader that a broker has for a partition, unless it has ended.
    pub fn find(&self, broker: usize, partition: usize) -> Option<usize> {
        self.slots.iter().position(|slot| {
            (slot.broker, slot.partition) == (broker, partition)
                && slot.published.end_reason().is_none()
        })
    }

    pub fn create(&mut self, partition: usize) -> usize {
        let broker = self.current_broker();
        let epoch = LeaderEpoch(broker as i32);
        self.slots.push(Slot {
            leader: SharePartitionLeader::new(self.time, id(partition), epoch),
            partition,
            broker,
            published: StoredVersion::UpTo(0),
            load: Some((self.time, None)),
        });
        self.slots.len() - 1
    }

    /// Steps a leader, and carries out the effects.
    pub fn with<T>(
        &mut self,
        slot: usize,
        step: impl FnOnce(&mut SharePartitionLeader, Now<'_>, &mut LeaderEffects) -> T,
    ) -> (T, Option<StateCall>) {
        let (own, mut effects) = (&mut self.slots[slot], LeaderEffects::default());
        let result = step(&mut own.leader, now(self.time, &self.config), &mut effects);
        own.published = effects.stored.unwrap_or(own.published);
        assert_eq!(own.published, own.leader.stored());
        if effects.needs_write {
            let (broker, changed) = (&mut self.brokers[own.broker], id(own.partition));
            let effect = broker.writer.step(self.time, WriterInput::Changed(changed));
            broker.is_writer_woken |= effect == Some(WriterEffect::Wake);
        }
        let at_once = |answer| Some((self.time, Some(answer)));
        match effects.load {
            Some(LoadRequest::ReadState(call)) => self.send(Caller::Load { slot }, vec![call]),
            Some(LoadRequest::FindOffset(_)) => {
                own.load = at_once(LoadAnswer::Offset(Some(Offset::ZERO)));
            }
            Some(LoadRequest::FindValidEnd { .. }) => {
                own.load = at_once(LoadAnswer::ValidEnd(Offset(RECORDS)));
            }
            Some(LoadRequest::RetryAt(time)) => own.load = Some((time, None)),
            None => {}
        }
        (result, effects.write)
    }

    pub fn input(&mut self, slot: usize, input: LeaderInput) -> Option<StateCall> {
        self.with(slot, |leader, now, effects| {
            leader.step(now, input, effects)
        })
        .1
    }

    /// Every task of the brokers takes a step, and so does the oldest call.
    pub fn step(&mut self) {
        self.time = self.time + Duration::from_millis(20);
        self.move_call();
        for slot in 0..self.slots.len() {
            let log_start = Offset::ZERO;
            self.input(slot, LeaderInput::Tick { log_start });
            let due = self.slots[slot].load.take_if(|load| load.0 <= self.time);
            let input = match due {
                Some((_, Some(answer))) => LeaderInput::LoadAnswered(answer),
                Some((_, None)) => LeaderInput::Load {
                    serial: self.serial(self.slots[slot].broker),
                },
                None => continue,
            };
            self.input(slot, input);
        }
        for number in 0..self.brokers.len() {
            let broker = &mut self.brokers[number];
            let is_due = (broker.writer.next_deadline()).is_some_and(|at| at <= self.time);
            if std::mem::take(&mut broker.is_writer_woken) || is_due {
                self.run_writer(number, WriterInput::Tick);
            }
        }
    }

    fn serial(&mut self, broker: usize) -> i64 {
        self.brokers[broker].serial += 1;
        self.brokers[broker].serial
    }

    fn run_writer(&mut self, broker: usize, mut input: WriterInput) {
        while let Some(effect) = self.brokers[broker].writer.step(self.time, input) {
            input = match effect {
                WriterEffect::Wake => WriterInput::Tick,
                WriterEffect::Collect(mut batch) => {
                    while let Some(id) = batch.next_partition() {
                        let serial = self.serial(broker);
                        if let Some(slot) = self.find(broker, id.partition.0 as usize)
                            && let Some(call) = self.input(slot, LeaderInput::Write { serial })
                        {
                            batch.push(call);
                            self.brokers[broker].writing.push(slot);
                        }
                    }
                    WriterInput::Collected(batch)
                }
                WriterEffect::Call(calls) => return self.send(Caller::Writer { broker }, calls),
                WriterEffect::Report(outcomes) => {
                    let slots = std::mem::take(&mut self.brokers[broker].writing);
                    for (slot, outcome) in slots.into_iter().zip(outcomes) {
                        self.input(slot, LeaderInput::WriteAnswered(outcome));
                    }
                    WriterInput::Tick
                }
            };
        }
    }

    fn send(&mut self, caller: Caller, calls: Vec<StateCall>) {
        let (caller, stage) = (Some(caller), Stage::Sent(calls));
        self.calls.push_back(Call { caller, stage });
    }

    fn move_call(&mut self) {
        let Some(Call { caller, stage }) = self.calls.pop_front() else {
            return;
        };
        let stage = match stage {
            Stage::Sent(calls) => {
                let (_, replies) = self
                    .coordinator
                    .step(|groups, _, _, effects| groups.share_state(&name("g"), calls, effects));
                let is_unsent = |call: &Call| matches!(call.stage, Stage::Sent(_));
                self.calls.extend(self.delayed.drain(..).filter(is_unsent));
                let end = self.coordinator.log.len();
                Stage::Decided { replies, end }
            }
            Stage::Decided { replies, end } => {
                self.committed = self.committed.max(end);
                Stage::Committed(replies)
            }
            Stage::Committed(replies) => return self.answer(caller, replies),
        };
        self.calls.push_back(Call { caller, stage });
    }

    fn answer(&mut self, caller: Option<Caller>, mut replies: Vec<StateReply>) {
        match caller {
            Some(Caller::Load { slot }) => {
                let answer = replies.pop().map_or(LoadAnswer::Failed, LoadAnswer::State);
                self.input(slot, LeaderInput::LoadAnswered(answer));
            }
            Some(Caller::Writer { broker }) => {
                self.run_writer(broker, WriterInput::Answered(replies));
            }
            None => {}
        }
    }
}
