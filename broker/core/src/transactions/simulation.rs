//! Seeded producers of both versions that share transactional ids, write, repeat requests, give up
//! and fall silent, while the coordinator and the leaders of partitions move, and messages are late
//! or lost. At any time a transaction is committed or aborted, but not both; it is visible as a
//! whole or not at all; and what a producer was told is true. Once the faults end, all transactions
//! do.

use ottla_model::TopicIdPartition;

use super::tests::partition;
use world::World;

mod client;
mod leader;
mod network;
mod truth;
mod world;

const PARTITIONS: usize = 2;

/// A rule that is broken on purpose, to see that the simulation notices.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Markers are written before the decision is committed.
    EarlyMarkers,
    /// Replies leave before the records are committed.
    EarlyReplies,
    /// The first marker of a transaction completes it.
    OneMarkerIsEnough,
    /// The coordinator aborts the transactions of fenced producers without a new epoch.
    NoNewEpoch,
    /// All transactions of an id have the same number.
    NoNumbers,
    /// A coordinator forgets what was decided before it took over.
    ForgottenDecisions,
    /// Messages of the first version of the protocol come late, which only the second one allows.
    LateMessagesWithOneEpoch,
    /// Leaders obey markers of earlier transactions.
    OldMarkers,
    /// Leaders do not remember the numbers of transactions that were confirmed.
    ConfirmedNumbersForgotten,
    /// Leaders obey confirmations that are older than a marker.
    OldConfirmations,
    /// The coordinator's broker looks up the leaders after it has read which markers are pending.
    LateLookups,
}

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

    pub fn index(&mut self, length: usize) -> usize {
        usize::try_from(self.roll(length as u64)).unwrap()
    }
}

fn run(seed: u64, fault: Option<Fault>) -> Result<World, String> {
    let mut world = World::new(seed, fault);
    for _ in 0..300 {
        world.round()?;
    }
    world.settle()?;
    Ok(world)
}

#[test]
fn a_transaction_is_committed_or_aborted_as_a_whole_whatever_happens() {
    let (mut committed, mut aborted, mut renewed) = (0, 0, 0);
    for seed in 0..200 {
        let world = run(seed, None).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        let counts = world.truth.counts();
        committed += counts.0;
        aborted += counts.1;
        renewed += i32::from(world.truth.has_new_producer_id());
    }
    let counts = (committed, aborted, renewed);
    let is_covered = committed > 1_000 && aborted > 1_000 && renewed > 20;
    assert!(is_covered, "too little happened: {counts:?}");
}

#[test]
fn the_simulation_finds_each_broken_rule() {
    let faults = [
        Fault::EarlyMarkers,
        Fault::EarlyReplies,
        Fault::OneMarkerIsEnough,
        Fault::NoNewEpoch,
        Fault::NoNumbers,
        Fault::ForgottenDecisions,
        Fault::LateMessagesWithOneEpoch,
        Fault::OldMarkers,
        Fault::ConfirmedNumbersForgotten,
        Fault::OldConfirmations,
        Fault::LateLookups,
    ];
    for fault in faults {
        let found = (0..1_000).find_map(|seed| run(seed, Some(fault)).err());
        assert!(found.is_some(), "{fault:?} was not noticed");
    }
}

#[test]
fn a_seed_repeats_a_run() {
    let logs = [3, 3].map(|seed| run(seed, None).map(|world| world.coordinator.log));
    assert_eq!(logs[0], logs[1]);
}

fn partition_at(index: usize) -> TopicIdPartition {
    partition(i32::try_from(index).unwrap())
}
