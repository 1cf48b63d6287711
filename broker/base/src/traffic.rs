//! Counts records and bytes by topic. Replicas hold the counters of their topic, so that counting
//! needs no lookup. Their number is limited: the topics beyond the limit share one.

use std::collections::BTreeMap;
use std::ops::AddAssign;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use ottla_broker_core::timeseries::TOPICS_MAX;
use ottla_model::TopicId;
use ottla_model::batch::next_batch;
use ottla_shell::metrics::Histogram;
use parking_lot::Mutex;

/// The most topics with metrics of their own.
const EXPORTED_MAX: usize = 1_000;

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
    /// Of the produce requests that wrote to the topic.
    pub produce_latency: Histogram,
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

    /// Such a request was answered from a file.
    pub fn sent_file(&self, records: u64, bytes: usize) {
        add(&self.records_out, records);
        add(&self.bytes_out, bytes as u64);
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
    topics: Mutex<Topics>,
    /// Shared by the topics beyond [`TOPICS_MAX`].
    others: Arc<Traffic>,
}

#[derive(Debug, Default)]
struct Topics {
    /// Those with metrics of their own.
    exported: BTreeMap<TopicId, Arc<Traffic>>,
    unexported: BTreeMap<TopicId, Arc<Traffic>>,
    /// What deleted topics of either kind had, so that no sum falls.
    deleted_exported: TrafficCounts,
    deleted_unexported: TrafficCounts,
}

impl TrafficBook {
    /// The counters of a topic, for a new replica.
    pub fn of(&self, topic: TopicId) -> Arc<Traffic> {
        let topics = &mut *self.topics.lock();
        let (exported, unexported) = (&mut topics.exported, &mut topics.unexported);
        if let Some(known) = exported.get(&topic).or(unexported.get(&topic)) {
            return Arc::clone(known);
        }
        if exported.len() + unexported.len() >= TOPICS_MAX {
            return Arc::clone(&self.others);
        }
        let kind = match exported.len() < EXPORTED_MAX {
            true => exported,
            false => unexported,
        };
        Arc::clone(kind.entry(topic).or_default())
    }

    /// Removes topics that `exists` does not know and of which no replica is left.
    pub fn remove_deleted(&self, exists: impl Fn(TopicId) -> bool) {
        let topics = &mut *self.topics.lock();
        for (kind, deleted) in [
            (&mut topics.exported, &mut topics.deleted_exported),
            (&mut topics.unexported, &mut topics.deleted_unexported),
        ] {
            kind.retain(|topic, traffic| {
                let is_kept = Arc::strong_count(traffic) > 1 || exists(*topic);
                if !is_kept {
                    *deleted += traffic.counts();
                }
                is_kept
            });
        }
    }

    /// The counters of each exported topic but deleted ones, and the sum of further topics, if
    /// there are any.
    pub fn counts(
        &self,
        exists: impl Fn(TopicId) -> bool,
    ) -> (Vec<(TopicId, TrafficCounts)>, Option<TrafficCounts>) {
        self.remove_deleted(exists);
        let topics = self.topics.lock();
        let counts = topics.exported.iter();
        let counts = counts.map(|(id, traffic)| (*id, traffic.counts()));
        let mut others = self.others.counts();
        others += topics.deleted_unexported;
        for traffic in topics.unexported.values() {
            others += traffic.counts();
        }
        let has_others = others != TrafficCounts::default();
        (counts.collect(), has_others.then_some(others))
    }

    /// All topics with counters of their own.
    pub fn each(&self) -> Vec<(TopicId, Arc<Traffic>)> {
        let topics = self.topics.lock();
        let all = topics.exported.iter().chain(&topics.unexported);
        all.map(|(id, traffic)| (*id, Arc::clone(traffic)))
            .collect()
    }

    /// The sum over all topics but those that are left out.
    pub fn total(&self, is_left_out: impl Fn(TopicId) -> bool) -> TrafficCounts {
        let topics = self.topics.lock();
        let mut total = self.others.counts();
        total += topics.deleted_exported;
        total += topics.deleted_unexported;
        let all = topics.exported.iter().chain(&topics.unexported);
        for (_, traffic) in all.filter(|(id, _)| !is_left_out(**id)) {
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
    fn topics_beyond_the_limit_are_exported_together_until_others_are_deleted() {
        let book = TrafficBook::default();
        let held: Vec<_> = (0..EXPORTED_MAX as u128)
            .map(|n| book.of(TopicId::from_random(n)))
            .collect();
        let late = TopicId::from_random(u128::MAX);
        book.of(late).write_began();
        let (own, others) = book.counts(|_| false);
        assert_eq!((own.len(), others.unwrap().writes), (EXPORTED_MAX, 1));
        drop(held);
        assert_eq!(book.counts(|_| false).0.len(), 0);
        book.of(late).write_began();
        let (own, others) = book.counts(|topic| topic == late);
        assert_eq!((own.len(), own[0].1.writes), (1, 1));
        // A counter never falls.
        assert_eq!(others.unwrap().writes, 1);
    }

    #[test]
    fn topics_have_counters_of_their_own_as_long_as_they_can_have_series() {
        let book = TrafficBook::default();
        for number in 0..TOPICS_MAX as u128 + 2 {
            book.of(TopicId::from_random(number)).write_began();
        }
        let each = book.each();
        assert_eq!(each.len(), TOPICS_MAX);
        assert!(each.iter().all(|(_, it)| it.counts().writes == 1));
        assert_eq!(book.total(|_| false).writes, TOPICS_MAX as u64 + 2);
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
