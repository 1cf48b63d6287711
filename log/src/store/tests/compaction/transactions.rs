//! Compaction of transactions: records of aborted ones go, and markers follow their records.

use ottla_model::batch::{Ending, Marker};

use super::*;

/// A log to which transactions are written.
struct Written {
    store: TestStore,
    log: Arc<PartitionLog>,
    ticket: u64,
}

impl Written {
    fn new() -> Written {
        let store = try_open(&SimDisk::new(), quick()).unwrap();
        let log = store.get_or_create(id(1), compacted_settings()).unwrap();
        Written {
            store,
            log,
            ticket: 0,
        }
    }

    fn append(&mut self, builder: BatchBuilder) -> Offset {
        self.append_built(&builder.build().unwrap())
    }

    fn append_built(&mut self, batch: &[u8]) -> Offset {
        let base = self.log.log_end();
        let mut batch = batch.to_vec();
        stamp(&mut batch, base, LeaderEpoch(0), None);
        self.ticket += 1;
        self.log.append(self.ticket, Bytes::from(batch)).unwrap();
        base
    }

    /// A record of a producer's transaction.
    fn record(&mut self, producer: i64, key: &str, value: &str) -> Offset {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional();
        builder
            .push(&NewRecord {
                timestamp: TimestampMs(1_000),
                key: Some(key.as_bytes()),
                value: Some(value.as_bytes()),
                ..NewRecord::default()
            })
            .unwrap();
        self.append(builder)
    }

    fn end(&mut self, producer: i64, ending: Ending) -> Offset {
        let marker = Marker {
            producer_id: ProducerId(producer),
            producer_epoch: ProducerEpoch(0),
            ending,
            coordinator_epoch: 0,
        };
        self.append_built(&marker.batch(TimestampMs(1_000)).unwrap())
    }

    /// Seals the segments so far, and makes the log need compaction.
    fn fill(&mut self) {
        let filler = "x".repeat(300);
        for _ in 0..5 {
            self.ticket += 1;
            put(&self.log, self.ticket, &[("filler", Some(&filler))]);
        }
        settle(&self.store, &self.log);
    }

    fn markers(&self) -> Vec<(Offset, Ending)> {
        let mut found = Vec::new();
        let each = &mut |header: &BatchHeader| {
            found.extend(header.ends().map(|ending| (header.base_offset, ending)));
        };
        self.log.for_each_header(Offset(0), each).unwrap();
        found
    }

    fn of(&self, key: &str) -> Vec<String> {
        let mut values = Vec::new();
        for batch in read_all(&self.log).unwrap() {
            let header = BatchHeader::decode(&batch).unwrap();
            if !header.attributes.is_control() {
                let records = decode_records(&batch, 1 << 20).unwrap().into_iter();
                let of_key = records.filter(|it| it.key.as_deref() == Some(key.as_bytes()));
                values.extend(of_key.filter_map(|it| String::from_utf8(it.value?.to_vec()).ok()));
            }
        }
        values
    }
}

#[test]
fn an_aborted_record_never_replaces_a_committed_one() {
    let mut it = Written::new();
    it.record(1, "a", "old");
    it.end(1, Ending::Committed);
    it.record(1, "a", "committed");
    it.end(1, Ending::Committed);
    let first = it.record(2, "a", "aborted");
    it.record(1, "b", "other");
    let marker = it.end(2, Ending::Aborted);
    it.end(1, Ending::Committed);
    it.fill();
    let known = KnownProducers {
        aborted: BTreeMap::from([((ProducerId(2), first), marker)]),
        ..KnownProducers::default()
    };
    compact_with(&it.store, &it.log, 5_000, &known);
    assert_eq!(it.of("a"), ["committed"]);
    assert_eq!(it.of("b"), ["other"]);
}

#[test]
fn a_marker_stays_with_its_records_and_for_a_while_after_them() {
    let mut it = Written::new();
    it.record(1, "kept", "1");
    let kept = it.end(1, Ending::Committed);
    it.record(1, "replaced", "1");
    let committed = it.end(1, Ending::Committed);
    let first = it.record(2, "aborted", "1");
    let aborted = it.end(2, Ending::Aborted);
    it.record(3, "replaced", "2");
    let newest = it.end(3, Ending::Committed);
    it.fill();
    let known = KnownProducers {
        aborted: BTreeMap::from([((ProducerId(2), first), aborted)]),
        ..KnownProducers::default()
    };
    let all = [
        (kept, Ending::Committed),
        (committed, Ending::Committed),
        (aborted, Ending::Aborted),
        (newest, Ending::Committed),
    ];
    let done = compact_with(&it.store, &it.log, 5_000, &known);
    assert_eq!(done.markers, []);
    assert_eq!(it.markers(), all, "consumers may not have read them yet");
    it.fill();
    compact_with(&it.store, &it.log, 5_999, &known);
    assert_eq!(it.markers(), all);
    it.fill();
    let done = compact_with(&it.store, &it.log, 6_000, &known);
    assert_eq!(done.markers, [committed, aborted]);
    assert_eq!(it.markers(), [all[0], all[3]]);
    assert_eq!(it.of("kept"), ["1"]);
    assert_eq!(it.of("replaced"), ["2"]);
}

#[test]
fn markers_and_tombstones_stay_until_all_replicas_have_compacted_their_records() {
    let mut it = Written::new();
    let first = it.record(1, "aborted", "1");
    let marker = it.end(1, Ending::Aborted);
    it.ticket += 1;
    put(&it.log, it.ticket, &[("deleted", None)]);
    let mut pass = |now, others: i64| {
        it.fill();
        let known = KnownProducers {
            aborted: BTreeMap::from([((ProducerId(1), first), marker)]),
            others_compacted_to: Some(Offset(others)),
            ..KnownProducers::default()
        };
        compact_with(&it.store, &it.log, now, &known);
        let tombstones = records(&it.log).into_iter().filter(|it| it.value.is_none());
        (it.markers().len(), tombstones.count())
    };
    assert_eq!(pass(5_000, 0), (1, 1));
    assert_eq!(pass(9_000, 2), (1, 1), "their retention is over");
    assert_eq!(pass(9_000, 3), (1, 0));
    assert_eq!(pass(9_000, 100), (0, 0));
}

#[test]
fn the_largest_timestamp_may_be_that_of_a_marker() {
    let mut it = Written::new();
    it.append_built(&batch_at(0, 0, 3, 30, 500));
    let marker = it.end(1, Ending::Committed);
    let found = it.log.max_timestamp().unwrap();
    assert_eq!(found, Some((marker, TimestampMs(1_000))));
    let by_time = it.log.offset_for_timestamp(TimestampMs(600), Offset(9));
    assert_eq!(by_time.unwrap(), None, "only records are found by time");
    let log = &it.log;
    let with_markers = log.offset_or_marker_for_timestamp(TimestampMs(600), Offset(9));
    assert_eq!(with_markers.unwrap(), found);
}
