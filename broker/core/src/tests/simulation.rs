//! Random histories: a safety phase with crashes, cuts and elections, then healing and liveness.
//! A failing seed is replayed with `OTTLA_SEED=n cargo test -p ottla-broker-core simulation`.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::{Acks, ReplyId, Role};
use bytes::Bytes;
use ottla_model::batch::{BatchBuilder, BatchHeader, NewRecord};
use ottla_model::compression::Compression;
use ottla_model::{NodeId, Offset, ProducerEpoch, ProducerId, TimestampMs};

use super::checker::Checker;
use super::cluster::{CONTROLLER, Cluster};

const SEEDS: u64 = 300;
const STEPS: usize = 800;

/// SplitMix64: small, fixed, and the same everywhere.
struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.next() % bound
    }

    fn node(&mut self) -> NodeId {
        NodeId(1 + self.below(3) as i32)
    }
}

pub fn idempotent_batch(producer: i64, epoch: i16, sequence: i32, records: i32) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(epoch), sequence);
    let value = format!("{producer}:{sequence}");
    for _ in 0..records {
        let record = NewRecord {
            timestamp: TimestampMs(0),
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        };
        builder.push(&record).expect("a small record");
    }
    builder.build().expect("a small batch")
}

/// An idempotent producer: sends what is not acknowledged, in order, again and again.
struct Client {
    id: i64,
    next_sequence: i32,
    unacked: VecDeque<(BatchHeader, Bytes)>,
    sent: BTreeMap<ReplyId, BatchHeader>,
    acked: Vec<(Offset, BatchHeader)>,
}

impl Client {
    fn new(id: i64) -> Client {
        Client {
            id,
            next_sequence: 0,
            unacked: VecDeque::new(),
            sent: BTreeMap::new(),
            acked: Vec::new(),
        }
    }

    fn write(&mut self, records: i32) {
        if self.unacked.len() < 5 {
            let batch = idempotent_batch(self.id, 0, self.next_sequence, records);
            let header = BatchHeader::decode(&batch).expect("a header");
            self.next_sequence += records;
            self.unacked.push_back((header, batch));
        }
    }

    fn send(&mut self, cluster: &mut Cluster, to: NodeId) {
        for (header, batch) in &self.unacked {
            let reply = cluster.produce(to, Acks::All, batch.clone());
            self.sent.insert(reply, *header);
        }
    }

    fn heard(&mut self, checker: &Checker, reply: ReplyId, base_offset: Option<Offset>) {
        let Some(header) = self.sent.remove(&reply) else {
            return;
        };
        let Some(base_offset) = base_offset else {
            return;
        };
        checker.acknowledged(base_offset, &header);
        let waits =
            |(unacked, _): &(BatchHeader, Bytes)| unacked.base_sequence == header.base_sequence;
        if let Some(at) = self.unacked.iter().position(waits) {
            self.unacked.remove(at);
            self.acked.push((base_offset, header));
        }
    }
}

struct Simulation {
    random: Random,
    cluster: Cluster,
    clients: Vec<Client>,
}

impl Simulation {
    fn new(seed: u64) -> Simulation {
        Simulation {
            random: Random(seed),
            cluster: Cluster::new(&[1, 2, 3], &[1, 2, 3], 2),
            clients: vec![Client::new(7), Client::new(8)],
        }
    }

    fn act(&mut self) {
        let (a, b) = (self.random.node(), self.random.node());
        let pick = self.random.below(1_000);
        let cluster = &mut self.cluster;
        match pick {
            0..=449 => {
                for upward in [true, false] {
                    cluster.deliver(a, b, upward);
                }
            }
            450..=599 => {
                let count = 1 + self.random.below(4) as usize;
                cluster.flush(a, count);
            }
            600..=719 => {
                cluster.deliver_metadata(a);
            }
            720..=779 => {
                cluster.decide();
                if self.random.below(2) == 0 {
                    cluster.deliver_answer();
                }
            }
            780..=859 => self.client_acts(a),
            860..=899 => {
                let millis = [1, 10, 100, 1_000, 5_000][self.random.below(5) as usize];
                cluster.advance(Duration::from_millis(millis));
            }
            900..=914 if a != b => cluster.cut(a, b),
            915..=924 => cluster.cut(a, CONTROLLER),
            925..=944 => cluster.heal(Some(a)),
            945..=954 => self.crash(a),
            955..=969 if !cluster.is_up(a) => cluster.restart(a),
            970..=979 if !cluster.hears_controller(a) => cluster.controller.fence(a),
            980..=984 if cluster.is_up(a) => {
                cluster.controller.elect(a, false);
            }
            985..=987 => self.trim(),
            988..=993 => {
                let (below, odd) = (self.random.below(60), self.random.below(3));
                let removes = move |base: Offset| base.0 as u64 % 3 != odd;
                cluster.compact(a, Offset(below as i64), removes);
            }
            _ => {
                cluster.deliver_reload(a);
            }
        }
        self.hear_replies();
    }

    fn crash(&mut self, node: NodeId) {
        let down = (1..=3)
            .filter(|id| !self.cluster.is_up(NodeId(*id)))
            .count();
        if down == 0 || (down == 1 && self.random.below(4) == 0) {
            self.cluster.crash(node);
        }
    }

    fn trim(&mut self) {
        let Some(leader) = self.cluster.controller.image().leader else {
            return;
        };
        let node = &self.cluster.nodes[&leader];
        let Some(core) = &node.core else { return };
        let below = core.high_watermark();
        let kept = node.disk.written.batches.iter().rev().nth(20);
        if core.role() == Role::Leader
            && let Some((header, _)) = kept
            && header.next_offset() <= below
        {
            let to = header.next_offset();
            match self.random.below(2) {
                0 => self.cluster.retain(leader, to),
                _ => self.cluster.trim(leader, Some(to)),
            }
        }
    }

    fn client_acts(&mut self, target: NodeId) {
        let at = self.random.below(2) as usize;
        let records = 1 + self.random.below(3) as i32;
        let leader = self.cluster.controller.image().leader;
        let to = match self.random.below(4) {
            0 => target,
            _ => leader.unwrap_or(target),
        };
        self.clients[at].write(records);
        self.clients[at].send(&mut self.cluster, to);
    }

    fn hear_replies(&mut self) {
        for (reply, result) in std::mem::take(&mut self.cluster.replies) {
            for client in &mut self.clients {
                let base_offset = result.ok().map(|ack| ack.base_offset);
                client.heard(&self.cluster.checker, reply, base_offset);
            }
        }
    }

    /// Faults end. Everything must be written, acknowledged and in sync without help.
    fn heal_and_finish(&mut self) {
        self.cluster.heal(None);
        for node in (1..=3).map(NodeId) {
            if !self.cluster.is_up(node) || !self.is_registered(node) {
                self.cluster.crash(node);
                self.cluster.restart(node);
            }
        }
        for _ in 0..60 {
            self.cluster.settle();
            self.hear_replies();
            self.cluster.checker.check(&self.cluster);
            if self.is_healthy() {
                return;
            }
            if let Some(leader) = self.cluster.controller.image().leader {
                for client in &mut self.clients {
                    client.send(&mut self.cluster, leader);
                }
            }
            self.cluster.advance(Duration::from_millis(500));
        }
        panic!(
            "not healthy again: {:#?}, unacknowledged: {:?}",
            self.cluster.status(),
            self.clients
                .iter()
                .map(|c| c.unacked.len())
                .collect::<Vec<_>>()
        );
    }

    fn is_registered(&self, node: NodeId) -> bool {
        self.cluster.controller.image().eligible.contains_key(&node)
    }

    fn is_healthy(&self) -> bool {
        self.cluster.controller.image().isr.len() == 3
            && self.clients.iter().all(|client| client.unacked.is_empty())
    }

    fn check_end(&self) {
        let logs: Vec<_> = self
            .cluster
            .nodes
            .values()
            .map(|node| &node.disk.durable)
            .collect();
        let start = logs.iter().map(|log| log.start).max().expect("three logs");
        let compacted = &self.cluster.checker.compacted;
        let tail = |log: &super::disk::Log| {
            log.batches
                .iter()
                .filter(|(header, _)| header.base_offset >= start)
                .filter(|(header, _)| !compacted.contains(&header.base_offset))
                .map(|(_, bytes)| bytes.clone())
                .collect::<Vec<_>>()
        };
        for log in &logs {
            Checker::check_no_duplicates(log);
            assert!(tail(log) == tail(logs[0]), "the logs differ after healing");
            assert!(
                log.end == logs[0].end,
                "the logs end differently after healing"
            );
        }
        for (offset, header) in self.clients.iter().flat_map(|client| &client.acked) {
            let found = logs[0]
                .batches
                .iter()
                .find(|(h, _)| h.base_offset == *offset);
            let kept = found.is_some_and(|(h, _)| h.crc == header.crc);
            assert!(
                kept || *offset < logs[0].start || compacted.contains(offset),
                "the acknowledged batch at {offset} is gone"
            );
        }
    }
}

/// Runs a seed and returns the digest of its inputs, their number, and the acknowledged batches.
fn run(seed: u64) -> (u64, u64, usize) {
    let mut simulation = Simulation::new(seed);
    simulation.cluster.settle();
    for step in 0..STEPS {
        simulation.act();
        if step % 5 == 0 {
            simulation.cluster.checker.check(&simulation.cluster);
        }
    }
    simulation.heal_and_finish();
    simulation.check_end();
    let acked = simulation
        .clients
        .iter()
        .map(|client| client.acked.len())
        .sum();
    (simulation.cluster.trace, simulation.cluster.steps, acked)
}

#[test]
fn random_histories_keep_every_promise() {
    if let Some(seed) = std::env::var("OTTLA_SEED")
        .ok()
        .and_then(|s| s.parse().ok())
    {
        run(seed);
        return;
    }
    let mut acked = 0;
    for seed in 0..SEEDS {
        let outcome = std::panic::catch_unwind(|| run(seed));
        match outcome {
            Ok((_, _, count)) => acked += count,
            Err(_) => panic!("seed {seed} failed; OTTLA_SEED={seed} replays it"),
        }
    }
    assert!(acked as u64 > SEEDS * 10, "only {acked} writes succeeded");
}

#[test]
fn a_seed_gives_the_same_history_twice() {
    for seed in [1, 2, 3] {
        assert_eq!(run(seed), run(seed));
    }
}
