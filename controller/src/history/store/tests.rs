use ottla_model::{NodeId, PartitionIndex};

use super::super::fixture::{Log, activated, deleted, id, leads, topic};
use super::super::object;
use super::*;

const NONE: [i64; 0] = [];

fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    (dir, store)
}

fn all() -> Question {
    Question {
        object: None,
        from: None,
        to: None,
        newest_first: false,
        limit: 100,
        after: None,
    }
}

fn about(object: &v1::HistoryObject) -> Question {
    Question {
        object: Some(object::requested(object).unwrap()),
        ..all()
    }
}

fn offsets(store: &Store, question: &Question) -> Vec<i64> {
    let page = store.page(question, MetadataOffset(i64::MAX)).unwrap();
    page.events.iter().map(|event| event.offset).collect()
}

/// Two topics of one partition, one of them deleted and created again, and an election.
fn write_some(store: &Store) -> Log {
    let mut log = Log::default();
    for (wall_ms, records) in [
        (1_000, topic(1, "orders", 1)),
        (2_000, topic(2, "other", 1)),
        (3_000, vec![leads(1, 0, 2)]),
        (4_000, vec![deleted(1)]),
        (5_000, topic(3, "orders", 1)),
        (6_000, vec![activated(1)]),
    ] {
        let (batch, base) = log.append(wall_ms, records);
        store.write(&batch, &base, i64::MAX).unwrap();
    }
    log
}

#[test]
fn the_events_of_a_name_include_those_of_a_deleted_topic() {
    let (_dir, store) = store();
    write_some(&store);
    let partition = |index| object::topic("orders".to_owned(), id(9), Some(PartitionIndex(index)));
    assert_eq!(offsets(&store, &about(&partition(0))), [1, 4, 7]);
    assert_eq!(offsets(&store, &about(&partition(1))), NONE);
    let topic = object::topic("orders".to_owned(), id(9), None);
    assert_eq!(offsets(&store, &about(&topic)), [0, 4, 5, 6]);
    let controller = object::controller(NodeId(1));
    assert_eq!(offsets(&store, &about(&controller)), [8]);
}

#[test]
fn a_time_span_includes_its_start_and_excludes_its_end() {
    let (_dir, store) = store();
    write_some(&store);
    let between = |from: i64, to: i64| Question {
        from: Some(TimestampMs(from)),
        to: Some(TimestampMs(to)),
        ..all()
    };
    assert_eq!(offsets(&store, &between(3_000, 5_000)), [4, 5]);
    assert_eq!(offsets(&store, &between(3_001, 5_001)), [5, 6, 7]);
    assert_eq!(offsets(&store, &between(6_001, i64::MAX)), NONE);
    assert_eq!(offsets(&store, &between(i64::MIN, 1_000)), NONE);
}

#[test]
fn pages_continue_where_the_last_one_ended_in_both_directions() {
    let (_dir, store) = store();
    let end = write_some(&store).end();
    for newest_first in [false, true] {
        let mut question = Question {
            newest_first,
            limit: 4,
            ..all()
        };
        let mut seen = Vec::new();
        loop {
            let page = store.page(&question, end).unwrap();
            seen.extend(page.events.iter().map(|event| event.offset));
            if !page.has_more {
                break;
            }
            question.after = seen.last().copied();
        }
        if newest_first {
            seen.reverse();
        }
        assert_eq!(seen, (0..9).collect::<Vec<_>>());
    }
}

#[test]
fn old_events_go_from_every_index() {
    let (_dir, store) = store();
    let mut log = write_some(&store);
    let (batch, base) = log.append(9_000, vec![deleted(2)]);
    store.write(&batch, &base, 3_000).unwrap();
    assert_eq!(offsets(&store, &all()), [8, 9]);
    let topic = object::topic("orders".to_owned(), id(1), None);
    assert_eq!(offsets(&store, &about(&topic)), NONE);
    assert_eq!(store.objects.len(), 3);
    let page = store.page(&all(), log.end()).unwrap();
    assert_eq!(page.begins, Some(TimestampMs(6_000)));
}

#[test]
fn missing_records_are_a_gap_until_they_come() {
    let (_dir, store) = store();
    let mut log = Log::default();
    let mut batches = Vec::new();
    for number in 0..4 {
        let name = format!("t{number}");
        batches.push(log.append(1_000 * number, topic(number as u128, &name, 0)));
    }
    for kept in [0, 3] {
        let (batch, base) = &batches[kept];
        store.write(batch, base, i64::MAX).unwrap();
    }
    let gaps = || {
        let gaps = store.page(&all(), log.end()).unwrap().gaps;
        gaps.into_iter()
            .map(|gap| (gap.first_offset, gap.end_offset, gap.from_ms, gap.to_ms))
            .collect::<Vec<_>>()
    };
    assert_eq!(gaps(), [(1, 3, Some(0), Some(3_000))]);
    let (batch, base) = &batches[2];
    store.write(batch, base, i64::MAX).unwrap();
    assert_eq!(gaps(), [(1, 2, Some(0), Some(2_000))]);
    let (batch, base) = &batches[1];
    store.write(batch, base, i64::MAX).unwrap();
    assert_eq!(gaps(), []);
    assert_eq!(store.applied().unwrap(), log.end());
    assert!(store.skip_to(MetadataOffset(9)).unwrap());
    assert!(!store.skip_to(MetadataOffset(2)).unwrap());
    let page = store.page(&all(), MetadataOffset(9)).unwrap();
    assert_eq!((page.gaps[0].first_offset, page.gaps[0].end_offset), (4, 9));
}

#[test]
fn records_that_are_applied_again_change_nothing() {
    let (_dir, store) = store();
    let log = write_some(&store);
    let before = (store.times.len(), store.objects.len());
    write_some(&store);
    assert_eq!((store.times.len(), store.objects.len()), before);
    assert_eq!(store.applied().unwrap(), log.end());
}

#[test]
fn a_record_without_an_event_is_replayed_and_expires() {
    let ((_dir, store), mut log) = (store(), Log::default());
    let (before, mut records) = (MetadataOffset(0), topic(1, "orders", 1));
    records.insert(
        0,
        ottla_metadata::TierPurged {
            topic: id(9),
            before,
        }
        .into(),
    );
    let (batch, base) = log.append(1_000, records.clone());
    store.write(&batch, &base, 10).unwrap();
    assert_eq!(offsets(&store, &all()), [1, 2]);
    assert_eq!(store.records(0..3).collect::<Vec<_>>(), records);
    let (batch, base) = log.append(2_000, vec![deleted(1)]);
    store.write(&batch, &base, 10).unwrap();
    assert_eq!(store.first_offset().unwrap(), Some(3));
}
