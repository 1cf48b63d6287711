//! The state that the writers, the reader and the watchers of a drill share. Each notes its events
//! there with their times.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use ottla_client::v1::ClusterView;
use ottla_model::Instant;
use ottla_views::clock::now_ms;
use ottla_views::drills::{DirectWrites, Round};

use super::audit::{Ledger, ReadBack, Seen};
use super::latency::Latency;
use super::load::Protocol;
use super::measure::{Felt, Observer, PauseMeter, RoundWatch};

/// The shared state of a drill. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Scene {
    origin: std::time::Instant,
    state: Arc<Mutex<State>>,
}

#[derive(Debug)]
struct State {
    ledger: Ledger,
    live: ReadBack,
    writes: PauseMeter,
    reads: PauseMeter,
    latency: Latency,
    round: Option<RoundWatch>,
    /// What the direct writers wrote, and the victim's answers in this round.
    direct: Ledger,
    live_direct: ReadBack,
    direct_writes: DirectWrites,
    /// Errors that the load's writers and reader got in this round.
    errors: u64,
    refusals: u64,
    /// Why the last record was given up.
    last_refusal: Option<String>,
}

impl Scene {
    pub fn new(partitions: usize) -> Scene {
        Scene {
            origin: std::time::Instant::now(),
            state: Arc::new(Mutex::new(State {
                ledger: Ledger::new(partitions),
                live: ReadBack::new(partitions),
                writes: PauseMeter::new(partitions, Instant::ZERO),
                reads: PauseMeter::new(partitions, Instant::ZERO),
                latency: Latency::new(now_ms()),
                round: None,
                direct: Ledger::new(partitions),
                live_direct: ReadBack::new(partitions),
                direct_writes: DirectWrites::default(),
                errors: 0,
                refusals: 0,
                last_refusal: None,
            })),
        }
    }

    /// The drill's clock.
    pub fn now(&self) -> Instant {
        Instant::ZERO + self.origin.elapsed()
    }

    /// A panic leaves the state consistent, so a poisoned lock can be used.
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The next sequence number of a partition; its record is about to be sent.
    pub fn next_sequence(&self, partition: usize) -> u64 {
        self.state().ledger.next_sequence(partition)
    }

    /// A record sent at `sent_at` was acknowledged just now.
    pub fn acknowledged(
        &self,
        protocol: Protocol,
        partition: usize,
        sequence: u64,
        offset: Option<i64>,
        sent_at: Instant,
    ) {
        let now = self.now();
        let mut state = self.state();
        state.ledger.acknowledge(partition, sequence, offset);
        state.writes.event(partition, now);
        let sent = sent_at.since(Instant::ZERO);
        state.latency.note(protocol, sent, now.since(sent_at));
        if let Some(round) = &mut state.round {
            round.acknowledged(partition, sent_at, now);
        }
    }

    /// A record was given up; `definite` if it is certainly not in the log.
    pub fn given_up(&self, partition: usize, sequence: u64, definite: bool, reason: String) {
        let mut state = self.state();
        state.refusals += 1;
        state.errors += 1;
        state.last_refusal = Some(reason);
        if definite {
            state.ledger.refuse(partition, sequence);
        }
    }

    /// The next sequence number of a direct writer.
    pub fn next_direct_sequence(&self, partition: usize) -> u64 {
        self.state().direct.next_sequence(partition)
    }

    /// The victim acknowledged a record of a direct writer.
    pub fn direct_acknowledged(&self, partition: usize, sequence: u64, offset: i64) {
        let mut state = self.state();
        let offset = Some(offset).filter(|offset| *offset >= 0);
        state.direct.acknowledge(partition, sequence, offset);
        state.direct_writes.acknowledged += 1;
    }

    /// A direct writer got this error.
    pub fn direct_refused(&self, error: &str) {
        let mut state = self.state();
        let refused = &mut state.direct_writes.refused;
        *refused.entry(error.to_owned()).or_default() += 1;
    }

    /// A record of a direct writer is certainly not in the log.
    pub fn direct_is_absent(&self, partition: usize, sequence: u64) {
        self.state().direct.refuse(partition, sequence);
    }

    /// Whether a direct writer got this error in this round.
    pub fn was_refused_with(&self, error: &str) -> bool {
        self.state().direct_writes.refused.contains_key(error)
    }

    /// The reader got an error.
    pub fn reader_refused(&self) {
        self.state().errors += 1;
    }

    /// The reader got a record just now.
    pub fn read(&self, partition: usize, seen: Seen) {
        let now = self.now();
        let mut state = self.state();
        state.live.see(partition, seen);
        state.reads.event(partition, now);
    }

    /// The reader got a record of a direct writer.
    pub fn read_direct(&self, partition: usize, seen: Seen) {
        self.state().live_direct.see(partition, seen);
    }

    /// A broker reported a change of the cluster just now.
    pub fn observed(&self, by: i32, topic: &str, observer: &mut Observer, change: &ClusterView) {
        let now = self.now();
        observer.apply(topic, change);
        if let Some(round) = &mut self.state().round {
            round.observe(by, observer, now);
        }
    }

    /// Begins a round just before the failure.
    pub fn begin_round(&self, round: RoundWatch) {
        let mut state = self.state();
        state.writes.begin();
        state.reads.begin();
        state.errors = 0;
        state.direct_writes = DirectWrites::default();
        state.round = Some(round);
    }

    /// Notes that the victim has failed.
    pub fn victim_failed(&self) {
        let now = self.now();
        if let Some(round) = &mut self.state().round {
            round.failed(now);
        }
    }

    /// Notes that the drill has ended the failure.
    pub fn victim_returned(&self) {
        let now = self.now();
        if let Some(round) = &mut self.state().round {
            round.returned(now);
        }
    }

    /// Describes what the round still waits for; `None` if every event has happened.
    pub fn round_misses(&self) -> Option<String> {
        let state = self.state();
        let round = state.round.as_ref()?;
        (!round.is_complete()).then(|| round.missing())
    }

    /// What has happened in the round so far.
    pub fn round_so_far(&self, number: u32) -> Option<Round> {
        let state = self.state();
        state.round.as_ref().map(|round| round.so_far(number))
    }

    /// A broker that has failed in this round, and is no victim.
    pub fn bystander(&self) -> Option<i32> {
        self.state().round.as_ref()?.bystander()
    }

    /// Ends the round, now that the cluster is healthy.
    pub fn end_round(&self, number: u32) -> Option<Round> {
        let now = self.now();
        let mut state = self.state();
        let felt = Felt {
            write_pause: state.writes.longest(now),
            read_pause: state.reads.longest(now),
            errors: state.errors,
            direct_writes: state.direct_writes.clone(),
        };
        let round = state.round.take()?;
        let began = round.begun_at().since(Instant::ZERO).as_millis();
        Some(Round {
            began_ms: i64::try_from(began)
                .ok()
                .map(|it| state.latency.start_ms + it),
            ..round.finish(number, felt, now)
        })
    }

    pub fn latency(&self) -> Latency {
        self.state().latency.clone()
    }

    /// Whether every partition has acknowledged something and been read from.
    pub fn is_flowing(&self) -> bool {
        let state = self.state();
        state.ledger.every_partition_acknowledged() && state.live.every_partition_read()
    }

    pub fn acknowledged_records(&self) -> u64 {
        self.state().ledger.acknowledged()
    }

    /// How many records were given up, and why the last one was.
    pub fn refusals(&self) -> (u64, Option<String>) {
        let state = self.state();
        (state.refusals, state.last_refusal.clone())
    }

    /// What was written, and what the reader saw.
    pub fn books(&self) -> (Ledger, ReadBack) {
        let state = self.state();
        (state.ledger.clone(), state.live.clone())
    }

    /// The same of the direct writers.
    pub fn direct_books(&self) -> (Ledger, ReadBack) {
        let state = self.state();
        (state.direct.clone(), state.live_direct.clone())
    }
}
