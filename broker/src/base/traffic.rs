//! Counts records and bytes by topic. Replicas hold the counters of their topic, so that counting
//! needs no lookup. Their number is limited: the topics after the first thousand share one.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ottla_model::TopicId;
use ottla_model::batch::next_batch;
use parking_lot::Mutex;

/// The most topics with counters of their own.
pub const TOPICS_MAX: usize = 1_000;

/// The traffic of clients with one topic, at the leaders of its partitions.
#[derive(Debug, Default)]
pub struct Traffic {
    records_in: AtomicU64,
    bytes_in: AtomicU64,
    records_out: AtomicU64,
    bytes_out: AtomicU64,
    writes: AtomicU64,
    failed_writes: AtomicU64,
    reads: AtomicU64,
    failed_reads: AtomicU64,
}

/// The counters of a topic at one moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct TrafficCounts {
    pub records_in: u64,
    pub bytes_in: u64,
    pub records_out: u64,
    pub bytes_out: u64,
    /// Parts of produce requests, one for each partition.
    pub writes: u64,
    pub failed_writes: u64,
    /// Parts of fetch requests, one for each partition.
    pub reads: u64,
    pub failed_reads: u64,
}

impl AddAssign for TrafficCounts {
    fn add_assign(&mut self, other: TrafficCounts) {
        self.records_in += other.records_in;
        self.bytes_in += other.bytes_in;
        self.records_out += other.records_out;
        self.bytes_out += other.bytes_out;
        self.writes += other.writes;
        self.failed_writes += other.failed_writes;
        self.reads += other.reads;
        self.failed_reads += other.failed_reads;
    }
}

fn add(counter: &AtomicU64, count: u64) {
    counter.fetch_add(count, Ordering::Relaxed);
}

impl Traffic {
    /// A batch was appended by its leader.
    pub fn appended(&self, batch: &Bytes) {
        add(&self.records_in, records_in(batch));
        add(&self.bytes_in, batch.len() as u64);
    }

    /// A request to write to a partition began.
    pub fn write_began(&self) {
        add(&self.writes, 1);
    }

    pub fn write_failed(&self) {
        add(&self.failed_writes, 1);
    }

    /// A request to read a partition was answered with these batches.
    pub fn read(&self, batches: &[Bytes]) {
        add(&self.reads, 1);
        if !batches.is_empty() {
            add(&self.records_out, batches.iter().map(records_in).sum());
            add(
                &self.bytes_out,
                batches.iter().map(|it| it.len() as u64).sum(),
            );
        }
    }

    pub fn read_failed(&self) {
        add(&self.reads, 1);
        add(&self.failed_reads, 1);
    }

    pub fn counts(&self) -> TrafficCounts {
        let get = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
        TrafficCounts {
            records_in: get(&self.records_in),
            bytes_in: get(&self.bytes_in),
            records_out: get(&self.records_out),
            bytes_out: get(&self.bytes_out),
            writes: get(&self.writes),
            failed_writes: get(&self.failed_writes),
            reads: get(&self.reads),
            failed_reads: get(&self.failed_reads),
        }
    }
}

/// The number of records in one or more batches.
pub fn records_in(batches: &Bytes) -> u64 {
    let mut rest: &[u8] = batches;
    let mut records = 0;
    while let Ok((header, _, behind)) = next_batch(rest) {
        records += u64::try_from(header.record_count).unwrap_or(0);
        rest = behind;
    }
    records
}

/// The counters of all topics.
#[derive(Debug, Default)]
pub struct TrafficBook {
    topics: Mutex<BTreeMap<TopicId, Arc<Traffic>>>,
    others: Arc<Traffic>,
    /// What deleted topics had, so that the total never falls.
    deleted: Mutex<TrafficCounts>,
}

impl TrafficBook {
    /// The counters of a topic, for a new replica.
    pub fn of(&self, topic: TopicId) -> Arc<Traffic> {
        let mut topics = self.topics.lock();
        if let Some(known) = topics.get(&topic) {
            return Arc::clone(known);
        }
        if topics.len() >= TOPICS_MAX {
            return Arc::clone(&self.others);
        }
        Arc::clone(topics.entry(topic).or_default())
    }

    /// Removes topics that `exists` does not know and of which no replica is left.
    pub fn remove_deleted(&self, exists: impl Fn(TopicId) -> bool) {
        self.topics.lock().retain(|topic, traffic| {
            let is_kept = Arc::strong_count(traffic) > 1 || exists(*topic);
            if !is_kept {
                *self.deleted.lock() += traffic.counts();
            }
            is_kept
        });
    }

    /// The counters of each topic but deleted ones, and those that further topics share, if there
    /// are any.
    pub fn counts(
        &self,
        exists: impl Fn(TopicId) -> bool,
    ) -> (Vec<(TopicId, TrafficCounts)>, Option<TrafficCounts>) {
        self.remove_deleted(exists);
        let topics = self.topics.lock();
        let counts = topics.iter().map(|(id, traffic)| (*id, traffic.counts()));
        let others = self.others.counts();
        let has_others = others != TrafficCounts::default();
        (counts.collect(), has_others.then_some(others))
    }

    /// The sum over all topics but those that are left out.
    pub fn total(&self, is_left_out: impl Fn(TopicId) -> bool) -> TrafficCounts {
        let topics = self.topics.lock();
        let mut total = *self.deleted.lock();
        total += self.others.counts();
        for (_, traffic) in topics.iter().filter(|(id, _)| !is_left_out(**id)) {
            total += traffic.counts();
        }
        total
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, NewRecord};
    use ottla_model::compression::Compression;

    use super::*;

    fn batch(records: usize) -> Bytes {
        let mut builder = BatchBuilder::new(Compression::None);
        for _ in 0..records {
            let record = NewRecord {
                timestamp: ottla_model::TimestampMs(0),
                key: None,
                value: Some(b"value"),
                headers: &[],
            };
            builder.push(&record).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn records_are_counted_in_each_batch() {
        let traffic = Traffic::default();
        traffic.appended(&batch(3));
        let joined = Bytes::from([batch(2), batch(1)].concat());
        traffic.read(&[batch(4), joined.clone()]);
        traffic.read(&[]);
        let counts = traffic.counts();
        assert_eq!((counts.records_in, counts.records_out), (3, 7));
        assert_eq!((counts.bytes_in, counts.reads), (batch(3).len() as u64, 2));
    }

    #[test]
    fn topics_beyond_the_limit_share_counters_until_others_are_deleted() {
        let book = TrafficBook::default();
        let held: Vec<_> = (0..TOPICS_MAX as u128)
            .map(|n| book.of(TopicId::from_random(n)))
            .collect();
        let late = TopicId::from_random(u128::MAX);
        book.of(late).write_began();
        let (own, others) = book.counts(|_| false);
        assert_eq!((own.len(), others.unwrap().writes), (TOPICS_MAX, 1));
        drop(held);
        assert_eq!(book.counts(|_| false).0.len(), 0);
        book.of(late).write_began();
        let (own, others) = book.counts(|topic| topic == late);
        assert_eq!((own.len(), own[0].1.writes), (1, 1));
        // A counter never falls.
        assert_eq!(others.unwrap().writes, 1);
    }

    #[test]
    fn the_total_does_not_fall_when_a_topic_is_deleted() {
        let book = TrafficBook::default();
        let [one, two] = [1, 2].map(TopicId::from_random);
        let (first, second) = (book.of(one), book.of(two));
        first.write_began();
        second.write_began();
        assert_eq!(book.total(|_| false).writes, 2);
        assert_eq!(book.total(|topic| topic == one).writes, 1);
        drop(first);
        assert_eq!(book.counts(|_| false).0.len(), 1);
        assert_eq!(book.total(|_| false).writes, 2);
    }
}
