//! Seeded members of both protocols that share a group, join, leave, fall silent and lose replies,
//! while the coordinator moves. At any time a partition has one owner, epochs only rise, committed
//! offsets never go back, and once the faults end, the group is stable.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::TopicId;

use super::consumer::tests::Client;
use super::migration::tests::Classic;
use super::tests::Coordinator;
use super::*;

/// A small generator of numbers, so that a seed repeats a run.
pub struct Dice(pub u64);

impl Dice {
    pub fn roll(&mut self, sides: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % sides
    }
}

/// A group and its members.
struct World {
    dice: Dice,
    coordinator: Coordinator,
    clients: BTreeMap<u64, Client>,
    classic: BTreeMap<u64, Classic>,
    committed: Option<i64>,
}

impl World {
    /// Something may happen to the members or to the coordinator.
    fn happen(&mut self, round: u64) {
        match self.dice.roll(16) {
            0 | 1 if self.clients.len() < 6 => {
                self.clients
                    .insert(round, Client::new(&format!("m{round}")));
            }
            // One leaves, or just falls silent.
            2 => {
                let gone = self.clients.pop_first();
                if let (Some((_, mut client)), 0) = (gone, self.dice.roll(2)) {
                    client.epoch = LEAVES;
                    let _ = client.send(&mut self.coordinator, |_| {});
                }
            }
            3 => {
                self.coordinator.fail_over();
                self.classic.values_mut().for_each(Classic::disconnect);
            }
            4 if self.classic.len() < 4 => {
                let client = Classic::new(&mut self.coordinator);
                self.classic.insert(round, client);
            }
            5 => {
                let gone = self.classic.pop_first();
                if let (Some((_, client)), 0) = (gone, self.dice.roll(2)) {
                    client.leave(&mut self.coordinator);
                }
            }
            _ => {}
        }
    }

    /// The members say that they are there, and do what the coordinator says. Some are slow, and
    /// some replies are lost.
    fn act(&mut self, round: u64) {
        for client in self.classic.values_mut() {
            match self.dice.roll(8) {
                0 => {}
                1 => client.disconnect(),
                _ => client.step(&mut self.coordinator),
            }
        }
        for client in self.clients.values_mut() {
            if self.dice.roll(4) == 0 {
                continue;
            }
            let before = (client.epoch, client.owned.clone());
            if client.send(&mut self.coordinator, |_| {}).is_err() {
                // It was removed, gives up everything, and joins again.
                client.epoch = 0;
                client.owned.clear();
            } else if self.dice.roll(8) == 0 && before.0 > 0 {
                (client.epoch, client.owned) = before;
            } else if client.epoch > 0 {
                let at = Coordinator::at(&client.id, client.epoch);
                let offset = i64::try_from(round).unwrap();
                if self.coordinator.commit(at, offset).is_ok() {
                    self.committed = Some(offset);
                }
            }
        }
    }

    /// A new coordinator would answer the classic members as this one does, in every phase.
    fn check_reload(&mut self, seed: u64) {
        self.coordinator.compact();
        let (mut running, mut reloaded) = (self.coordinator.clone(), self.coordinator.clone());
        reloaded.fail_over();
        for client in self
            .classic
            .values()
            .filter(|it| it.generation >= 0 && it.joining.is_none())
        {
            let ask = |it: &mut Coordinator| {
                let at = Coordinator::at(&client.id, client.generation);
                (it.beats(&client.id, client.generation), it.commit(at, 0))
            };
            assert_eq!(ask(&mut reloaded), ask(&mut running), "seed {seed}");
        }
    }

    fn owned(&self) -> Vec<(TopicId, i32)> {
        let clients = self.clients.values().map(|client| &client.owned);
        let all = clients.chain(self.classic.values().map(|client| &client.owned));
        all.flat_map(partitions::iter).collect()
    }

    /// The faults end: every partition is read, and the group is stable.
    fn settle(&mut self) {
        if self.clients.is_empty() && self.classic.is_empty() {
            self.clients.insert(0, Client::new("last"));
        }
        for _ in 0..60 {
            self.coordinator.tick_after(Duration::from_secs(2));
            for client in self.clients.values_mut() {
                if client.send(&mut self.coordinator, |_| {}).is_err() {
                    client.epoch = 0;
                    client.owned.clear();
                }
            }
            for client in self.classic.values_mut() {
                client.step(&mut self.coordinator);
            }
        }
    }
}

fn run(seed: u64) {
    let mut world = World {
        dice: Dice(seed),
        coordinator: Coordinator::new(&[("t", 12)]),
        clients: BTreeMap::new(),
        classic: BTreeMap::new(),
        committed: None,
    };
    let mut epoch = 0;
    for round in 0..400 {
        let pause = world.dice.roll(3_000);
        world.coordinator.tick_after(Duration::from_millis(pause));
        world.happen(round);
        world.act(round);
        if round % 8 == 0 {
            world.check_reload(seed);
        }
        // Silent members may still use their partitions until their session ends, so only those
        // that are heard are compared.
        let owned = world.owned();
        let distinct: BTreeSet<_> = owned.iter().collect();
        assert_eq!(owned.len(), distinct.len(), "seed {seed}: two owners");
        let committed = world.coordinator.committed();
        assert_eq!(committed, world.committed, "seed {seed}, round {round}");
        // A classic generation is recorded when its partitions are assigned.
        let described = world.coordinator.describe();
        let described = described.filter(|group| group.summary.state == GroupState::Stable);
        let now = described.map_or(epoch, |group| group.epoch);
        assert!(now >= epoch, "seed {seed}: epoch {epoch} fell to {now}");
        epoch = now;
    }
    world.settle();
    assert_eq!(world.owned().len(), 12, "seed {seed}");
    let described = world.coordinator.describe().unwrap();
    assert_eq!(described.summary.state, GroupState::Stable, "seed {seed}");
}

#[test]
fn a_partition_has_one_owner_whatever_happens() {
    for seed in 0..40 {
        run(seed);
    }
}
