//! Members consume two partitions to their end, with a fault before any step. After each step,
//! everything that a member was told must be in the coordinator's committed log.

use std::collections::BTreeSet;
use std::ops::Range;

use super::world::{PARTITIONS, RECORDS, World};
use super::*;
use crate::share::Acquired;

const STEPS_MAX: usize = 2_000;
/// Members reject this offset, and release the one before at its first delivery.
const REJECTED: Offset = Offset(3);

#[derive(Debug, Clone, Copy)]
enum Fault {
    /// The old leader is cut off from the metadata, and keeps its members until it is fenced.
    LeaderChange,
    CleanLeaderChange,
    CoordinatorChange {
        keeps_uncommitted: bool,
    },
    Timeout,
    OffsetReset,
}

const FAULTS: [Fault; 6] = [
    Fault::LeaderChange,
    Fault::CleanLeaderChange,
    Fault::CoordinatorChange {
        keeps_uncommitted: false,
    },
    Fault::CoordinatorChange {
        keeps_uncommitted: true,
    },
    Fault::Timeout,
    Fault::OffsetReset,
];

/// What a response says about a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Told {
    Delivered { count: i16 },
    Accepted,
    Rejected,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Confirmation {
    partition: usize,
    state_epoch: i64,
    offset: Offset,
    told: Told,
}

struct Member {
    name: &'static str,
    partition: usize,
    slot: Option<usize>,
    /// The response that it waits for.
    waiting: Option<Unconfirmed<Vec<(Offset, Told)>>>,
    held: Vec<(Offset, Told)>,
}

struct Story {
    world: World,
    members: Vec<Member>,
    confirmed: BTreeSet<Confirmation>,
    /// The partitions, each with its state epoch, whose rejected record has a dead letter.
    dead_letters: BTreeSet<(usize, i64)>,
}

fn each(offsets: &Range<Offset>) -> impl Iterator<Item = Offset> + use<> {
    (offsets.start.0..offsets.end.0).map(Offset)
}

fn deliveries(acquired: &[Acquired]) -> Vec<(Offset, Told)> {
    let ranges = acquired.iter().flat_map(|range| {
        let count = range.delivery_count;
        each(&range.offsets).map(move |offset| (offset, Told::Delivered { count }))
    });
    ranges.collect()
}

impl Member {
    /// Acknowledges what it holds, or else acquires two records.
    fn request(&mut self, world: &mut World, slot: usize) {
        let (held, mut demand) = (std::mem::take(&mut self.held), demand(self.name, 2));
        let (response, _) = world.with(slot, |leader, now, effects| {
            if held.is_empty() {
                let polled = leader.poll(now, &demand, readable(Offset(RECORDS)), effects);
                let (offer, mut acquired) = (polled.first?..Offset(RECORDS), Vec::new());
                return leader.serve(now, effects, |partition| {
                    partition.acquire(now, offer, &mut demand, &mut acquired);
                    deliveries(&acquired)
                });
            }
            leader.serve(now, effects, |partition| {
                let told = held.into_iter().filter_map(|(offset, delivery)| {
                    let is_first = delivery == Told::Delivered { count: 1 };
                    let (kind, told) = match offset {
                        REJECTED => (AckType::Reject, Some(Told::Rejected)),
                        _ if offset + 1 == REJECTED && is_first => (AckType::Release, None),
                        _ => (AckType::Accept, Some(Told::Accepted)),
                    };
                    let offsets = offset..offset + 1;
                    let all = [Acknowledgement { offsets, kind }];
                    partition.acknowledge(now, &demand.member, &all).ok()?;
                    Some((offset, told?))
                });
                told.collect()
            })
        });
        self.waiting = response;
    }
}

impl Story {
    /// Runs until all records are finished. Returns the number of steps.
    fn run(faults: &[(usize, Fault)]) -> usize {
        let members = (0..PARTITIONS).flat_map(|partition| {
            ["a", "b"].map(|name| Member {
                name,
                partition,
                slot: None,
                waiting: None,
                held: Vec::new(),
            })
        });
        let mut story = Story {
            world: World::new(),
            members: members.collect(),
            confirmed: BTreeSet::new(),
            dead_letters: BTreeSet::new(),
        };
        for step in 0..STEPS_MAX {
            for (_, fault) in faults.iter().filter(|(at, _)| *at == step) {
                story.inflict(*fault);
            }
            story.world.step();
            story.step_member(step % story.members.len());
            story.write_dead_letters();
            story.check(faults);
            let is_finished = |partition| story.world.durable(partition).1.start().0 == RECORDS;
            if (0..PARTITIONS).all(is_finished) {
                return step + 1;
            }
        }
        panic!("the records are not finished after {faults:?}");
    }

    fn inflict(&mut self, fault: Fault) {
        match fault {
            Fault::LeaderChange => {
                self.world.change_leader();
                // One member of each partition learns of it.
                for member in self.members.iter_mut().step_by(2) {
                    (member.slot, member.waiting) = (None, None);
                }
            }
            Fault::CleanLeaderChange => {
                self.world.change_leader();
                self.world.resign_replaced_leaders();
            }
            Fault::CoordinatorChange { keeps_uncommitted } => {
                self.world.change_coordinator(keeps_uncommitted);
            }
            Fault::Timeout => self.world.time_calls_out(),
            Fault::OffsetReset => {
                self.world.reset_offsets();
                // Offsets are reset in an empty group, so those who read on are new members.
                for (member, name) in self.members.iter_mut().zip(["c", "d"].repeat(PARTITIONS)) {
                    member.name = name;
                }
            }
        }
    }

    fn step_member(&mut self, index: usize) {
        let (member, world) = (&mut self.members[index], &mut self.world);
        let partition = member.partition;
        let slot = *member.slot.get_or_insert_with(|| {
            let found = world.find(world.current_broker(), partition);
            found.unwrap_or_else(|| world.create(partition))
        });
        let published = world.slots[slot].published;
        let version = member.waiting.as_ref().map_or(0, |waiting| waiting.version);
        match (published.confirms(version), member.waiting.take()) {
            (None, waiting) => member.waiting = waiting,
            (Some(Err(_)), _) => member.slot = None,
            (Some(Ok(())), None) => member.request(world, slot),
            (Some(Ok(())), Some(response)) => {
                let state_epoch = world.slots[slot].leader.serving().unwrap().state_epoch;
                for (offset, told) in response.result {
                    let confirmation = Confirmation {
                        partition,
                        state_epoch,
                        offset,
                        told,
                    };
                    let is_new = self.confirmed.insert(confirmation);
                    if let Told::Delivered { .. } = told {
                        assert!(is_new, "{confirmation:?} was told twice");
                        member.held.push((offset, told));
                    }
                }
            }
        }
    }

    fn write_dead_letters(&mut self) {
        for index in 0..self.world.slots.len() {
            let slot = &self.world.slots[index];
            if let Some(due) = slot.leader.due_dead_letters()
                && slot.published.confirms(due.version) == Some(Ok(()))
            {
                let state_epoch = slot.leader.serving().unwrap().state_epoch;
                self.dead_letters.insert((slot.partition, state_epoch));
                let offsets = due.result.iter().flat_map(|span| each(&span.offsets));
                let committed = LeaderInput::DeadLettersCommitted(offsets.collect());
                self.world.input(index, committed);
            }
        }
    }

    fn check(&self, faults: &[(usize, Fault)]) {
        for partition in 0..PARTITIONS {
            let (state_epoch, progress) = self.world.durable(partition);
            let unfinished = |offset| {
                let mut ranges = progress.unfinished.iter();
                ranges.find(|range| range.offsets.contains(&offset))
            };
            let is_current = |confirmation: &&Confirmation| {
                (confirmation.partition, confirmation.state_epoch) == (partition, state_epoch)
            };
            for confirmation in self.confirmed.iter().filter(is_current) {
                let is_stored =
                    unfinished(confirmation.offset).is_none_or(|range| match confirmation.told {
                        Told::Delivered { count } => range.delivery_count >= count,
                        Told::Accepted => false,
                        Told::Rejected => range.archiving.is_some(),
                    });
                assert!(
                    confirmation.offset < progress.next && is_stored,
                    "{confirmation:?} is not in {progress:?} after {faults:?}"
                );
            }
            let is_archived = REJECTED < progress.next && unfinished(REJECTED).is_none();
            assert!(
                !is_archived || self.dead_letters.contains(&(partition, state_epoch)),
                "a dead letter is missing after {faults:?}"
            );
        }
    }
}

#[test]
fn a_fault_at_any_step_loses_nothing_that_was_confirmed() {
    let steps = Story::run(&[]);
    assert!(steps > 30, "the story has only {steps} steps");
    for fault in FAULTS {
        for step in 0..steps {
            Story::run(&[(step, fault)]);
        }
    }
}

#[test]
fn a_second_fault_during_a_leader_change_loses_nothing_that_was_confirmed() {
    for step in 0..Story::run(&[]) {
        for fault in FAULTS {
            for distance in [0, 3, 7, 12] {
                Story::run(&[(step, Fault::LeaderChange), (step + distance, fault)]);
            }
        }
    }
}
