//! What the broker measures while it works. The parts that do the work keep the handles.

use std::sync::atomic::{AtomicI64, Ordering};

use ottla_model::TimestampMs;
use ottla_shell::metrics::{Clients, Counter, Family, Histogram, Metrics, Requests};

use super::throughput::Throughput;
use super::traffic::TrafficBook;

const PRODUCE: Family = Family::histogram(
    "ottla_produce_seconds",
    "Time from a request to write records until its acknowledgement.",
);
const FETCH: Family = Family::histogram(
    "ottla_fetch_seconds",
    "Time to serve a request for records, without the wait for new records.",
);
const FETCH_SENDFILE: Family = Family::counter(
    "ottla_fetch_sendfile_bytes_total",
    "Bytes of batches that were sent by sendfile, because an earlier fetch had verified them.",
    &[],
);
const FETCH_PAUSE: Family = Family::histogram(
    "ottla_fetch_catch_up_pause_seconds",
    "Time that a response with old records waited, because producers were slower than usual.",
);
const JOURNAL_SYNC: Family = Family::histogram(
    "ottla_journal_sync_seconds",
    "Time to write a group of changes to the journal and to sync it.",
);
const REPLICATION: Family = Family::histogram(
    "ottla_replication_seconds",
    "Time from an append at the leader until a follower has synced it. Appends are sampled.",
);
const ELECTION: Family = Family::histogram(
    "ottla_partition_election_seconds",
    "Time for which a partition of this broker had no leader that the broker could reach.",
);
const REPLICATED_IN: Family = Family::counter(
    "ottla_replication_received_bytes_total",
    "Bytes of batches that this broker has appended as a follower.",
    &[],
);
const REPLICATED_OUT: Family = Family::counter(
    "ottla_replication_sent_bytes_total",
    "Bytes of batches that this broker has sent to followers.",
    &[],
);
const ISR_SHRINKS: Family = Family::counter(
    "ottla_isr_shrinks_total",
    "In-sync replicas that this broker has removed as the leader.",
    &[],
);
const ISR_EXPANDS: Family = Family::counter(
    "ottla_isr_expands_total",
    "In-sync replicas that this broker has added as the leader.",
    &[],
);

/// The handles of one broker.
pub struct Measures {
    pub requests: Requests,
    pub clients: Clients,
    pub produce: Histogram,
    pub fetch: Histogram,
    pub fetch_sendfile: Counter,
    pub fetch_pause: Histogram,
    pub journal_sync: Histogram,
    pub replication: Histogram,
    pub election: Histogram,
    pub replicated_in: Counter,
    pub replicated_out: Counter,
    pub isr_shrinks: Counter,
    pub isr_expands: Counter,
    pub traffic: TrafficBook,
    pub throughput: Throughput,
    /// When a damaged replica was last found, in milliseconds since 1970; 0 for never.
    damage_found_ms: AtomicI64,
}

impl Measures {
    pub fn new(metrics: &Metrics) -> Measures {
        Measures {
            requests: metrics.requests().clone(),
            clients: metrics.clients().clone(),
            produce: metrics.histogram(&PRODUCE),
            fetch: metrics.histogram(&FETCH),
            fetch_sendfile: metrics.counter(&FETCH_SENDFILE),
            fetch_pause: metrics.histogram(&FETCH_PAUSE),
            journal_sync: metrics.histogram(&JOURNAL_SYNC),
            replication: metrics.histogram(&REPLICATION),
            election: metrics.histogram(&ELECTION),
            replicated_in: metrics.counter(&REPLICATED_IN),
            replicated_out: metrics.counter(&REPLICATED_OUT),
            isr_shrinks: metrics.counter(&ISR_SHRINKS),
            isr_expands: metrics.counter(&ISR_EXPANDS),
            traffic: TrafficBook::default(),
            throughput: Throughput::default(),
            damage_found_ms: AtomicI64::new(0),
        }
    }

    /// A replica was found to be damaged.
    pub fn damage_found(&self, now: TimestampMs) {
        self.damage_found_ms.store(now.0, Ordering::Relaxed);
    }

    /// When that was last, in seconds since 1970; 0 for never.
    pub fn damage_found_seconds(&self) -> f64 {
        self.damage_found_ms.load(Ordering::Relaxed) as f64 / 1e3
    }

    /// The controllers have accepted another number of in-sync replicas for a partition.
    pub fn isr_changed(&self, before: usize, now: usize) {
        self.isr_shrinks.inc_by(before.saturating_sub(now) as u64);
        self.isr_expands.inc_by(now.saturating_sub(before) as u64);
    }
}
