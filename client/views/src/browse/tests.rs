use std::sync::Arc;

use ottla_model::batch::Header;
use ottla_model::{PartitionIndex, TimestampMs};
use ottla_schema::decoding::{Encoded, Search, pack};
use ottla_schema::worker::{Job, Output, Worker};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

use super::*;
use crate::place::Place;
use crate::position::Extent;

fn record(partition: i32, offset: i64, timestamp: i64) -> ConsumedRecord {
    ConsumedRecord {
        topic: Arc::from("t"),
        partition: PartitionIndex(partition),
        offset: Offset(offset),
        timestamp: TimestampMs(timestamp),
        key: None,
        value: Some(format!("{partition}-{offset}").into()),
        headers: Vec::new(),
    }
}

fn offsets<'a>(records: impl IntoIterator<Item = &'a ConsumedRecord>) -> Vec<(i32, i64)> {
    records
        .into_iter()
        .map(|it| (it.partition.0, it.offset.0))
        .collect()
}

/// Each partition of the log, at the offset that `at` gives for its index and its end.
fn places_of(log: &[ConsumedRecord], at: impl Fn(i32, i64) -> i64) -> BTreeMap<i32, Place> {
    let place = |it: &ConsumedRecord| {
        let extent = Extent {
            first: Offset(0),
            end: it.offset.next(),
        };
        (
            it.partition.0,
            Place {
                extent,
                at: Offset(at(it.partition.0, extent.end.0)),
            },
        )
    };
    log.iter().map(place).collect()
}

fn first_two(log: &[ConsumedRecord]) -> Found {
    let mut scan = ForwardScan::new(places_of(log, |_, _| 0), 2, false);
    log.iter().for_each(|it| scan.on_record(it.clone(), true));
    scan.found()
}

#[test]
fn pages_are_in_order_of_time_and_leave_nothing_out() {
    let found = first_two(&[
        record(0, 0, 10),
        record(0, 1, 40),
        record(1, 0, 20),
        record(1, 1, 30),
    ]);
    assert_eq!(offsets(&found.records), [(0, 0), (1, 0)]);
    assert_eq!(found.next, BTreeMap::from([(0, 1), (1, 1)]));
    assert_eq!((found.is_complete, found.remaining), (false, 2));
}

#[test]
fn timestamps_that_run_back_change_no_order_of_offsets() {
    let found = first_two(&[record(0, 0, 50), record(0, 1, 10), record(1, 0, 60)]);
    assert_eq!(offsets(&found.records), [(0, 0), (0, 1)]);
    assert_eq!(found.next, BTreeMap::from([(0, 2), (1, 0)]));
}

/// All pages from the newest to the oldest. Records with a key match. After `windows` windows, a
/// page times out in the middle of the next window.
fn pages_backwards(log: &[ConsumedRecord], limit: usize, windows: usize) -> Vec<Found> {
    let (mut pages, mut cursor) = (Vec::new(), Some(BTreeMap::new()));
    while let Some(before) = cursor {
        let places = places_of(log, |index, end| before.get(&index).copied().unwrap_or(end));
        let (mut scan, mut left) = (BackwardScan::new(&places, limit), windows);
        'page: while !scan.is_done() {
            for (partition, from) in scan.begin_round() {
                for it in log
                    .iter()
                    .filter(|it| it.partition.0 == partition && it.offset >= from)
                {
                    if scan.wants(it) {
                        scan.on_record(it.clone(), it.key.is_some());
                    }
                }
                if left == 0 {
                    break 'page;
                }
                left -= 1;
                assert!(scan.on_position(partition, places[&partition].extent.end));
            }
        }
        let page = scan.found();
        assert!(page.records.len() <= limit && page.previous != Some(before));
        cursor = page.previous.clone();
        pages.push(page);
    }
    pages
}

/// Partitions of unequal length, with gaps as after compaction.
fn random_log(random: &mut StdRng) -> Vec<ConsumedRecord> {
    let mut ends = vec![0; random.random_range(1..50)];
    let share_of_matches = [0.01, 0.3, 1.0][random.random_range(0..3)];
    let next = |time| {
        let most = random.random_range(0..ends.len());
        let partition = random.random_range(0..=most);
        ends[partition] += if random.random_bool(0.02) { 100 } else { 1 };
        let key = random.random_bool(share_of_matches).then(|| "k".into());
        ConsumedRecord {
            key,
            ..record(partition as i32, ends[partition], time)
        }
    };
    (0..200).map(next).collect()
}

#[test]
fn pages_backwards_have_the_newest_matches_first() {
    for seed in 0..50 {
        let random = &mut StdRng::seed_from_u64(seed);
        let log = random_log(random);
        let pages = pages_backwards(&log, random.random_range(1..30), usize::MAX);
        let found = offsets(pages.iter().rev().flat_map(|it| &it.records));
        assert_eq!(
            found,
            offsets(log.iter().filter(|it| it.key.is_some())),
            "seed {seed}"
        );
        assert!(pages[0].is_complete && pages.iter().all(|it| !it.has_timed_out));
    }
}

#[test]
fn timeouts_and_unordered_timestamps_skip_and_repeat_no_match() {
    for seed in 0..50 {
        let random = &mut StdRng::seed_from_u64(seed);
        let mut log = random_log(random);
        log.iter_mut()
            .for_each(|it| it.timestamp = TimestampMs(random.random_range(-1..9)));
        let pages = pages_backwards(&log, random.random_range(1..30), random.random_range(1..60));
        let mut found = offsets(pages.iter().rev().flat_map(|it| &it.records));
        let mut expected = offsets(log.iter().filter(|it| it.key.is_some()));
        found.sort_by_key(|(partition, _)| *partition);
        expected.sort_unstable();
        assert_eq!(found, expected, "seed {seed}");
    }
}

#[test]
fn large_records_and_long_gaps_have_a_bounded_cost() {
    let key = Some(bytes::Bytes::from(vec![0; 1 << 20]));
    let large = |offset| ConsumedRecord {
        key: key.clone(),
        ..record(0, offset, offset)
    };
    let log = Vec::from_iter((0..20).chain([1 << 40]).map(large));
    let pages = pages_backwards(&log, 500, 20);
    assert_eq!(
        Vec::from_iter(pages.iter().map(|it| it.records.len())),
        [7, 7, 7]
    );
}

fn accepts(filter: &str, record: &ConsumedRecord) -> bool {
    let expression: Expression = filter.parse().unwrap();
    let search = Search {
        conditions: expression.conditions.clone(),
        ..Search::default()
    };
    let parts = [&record.key, &record.value].map(|it| Encoded {
        content: it.as_deref(),
        header: None,
    });
    match Worker::default().run(Job::Search(search), &pack(&[parts])) {
        Ok(Output::Matches(found)) => expression.accepts(record, found[0]),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_filter_compares_fields_keys_headers_and_positions() {
    let value =
        r#"{"total":9.5,"id":9007199254740993,"long":"12","items":[{"n":"a b"}],"no":null}"#;
    let order = ConsumedRecord {
        key: Some("kü-1".into()),
        value: Some(value.into()),
        headers: vec![Header {
            key: "a.b".to_owned(),
            value: Some("shop".into()),
        }],
        ..record(3, 17, 1_000)
    };
    for (filter, expected) in [
        ("value.total<10 && value.total >= 9.50", true),
        ("value.id = 9007199254740993", true),
        ("value.id = 9007199254740992", false),
        ("value.long > 9", true),
        ("value.long > '9'", false),
        ("value.items.n == \"a b\" AND value.no = null", true),
        ("value.missing = null or value = null or key > 1", false),
        ("value.missing != 1 and value contains total", true),
        ("key = kü-1 or offset = 1 and partition = 1", true),
        ("(key = kü-1 or offset = 1) and partition = 1", false),
        ("header.a.b contains ho and not header.a = shop", true),
        (
            "offset <= 17 and partition = 3 and timestamp < 2020-01-01",
            true,
        ),
        ("timestamp > -1h", false),
    ] {
        assert_eq!(accepts(filter, &order), expected, "{filter}");
    }
    assert!(accepts(
        "value = null",
        &ConsumedRecord {
            value: None,
            ..order
        }
    ));
}

#[test]
fn a_bad_filter_is_refused_with_its_fault() {
    for (filter, fault) in [
        ("total > 1", "write value.total"),
        ("key", "contains at its end"),
        ("key =", "a number, a text or null"),
        ("key = a b", "before: b"),
        ("key = 'a", "closing '"),
        ("(key = a", "')'"),
        ("key = a and", "a name"),
        ("value.a[0] = 1", "without an index"),
        (&"(".repeat(100), "16 levels"),
        (&["key=1"; 33].join(" or "), "32 conditions"),
        (&"a".repeat(2_001), "2000 bytes"),
    ] {
        let error = filter.parse::<Expression>().unwrap_err();
        assert!(error.contains(fault), "{filter}: {error}");
    }
}
