mod cluster;
mod promotion;
mod promotion_story;
mod sync;

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::{BatchBuilder, BatchHeader, NewRecord, stamp};
use ottla_model::compression::Compression;
use ottla_model::config::Overrides;
use ottla_model::{Instant, LeaderEpoch, Offset};

use super::*;

const NOW: Instant = Instant(1_000_000_000);
const RULES: Rules = Rules {
    skips_deleted: false,
    tombstone_limit: None,
    checkpoint_age: Duration::ZERO,
};

/// A batch of the source's epoch 9, from pairs of key and value. An empty value is a tombstone.
fn batch(base: i64, records: &[(&str, &str)]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    for (key, value) in records {
        let record = NewRecord {
            key: Some(key.as_bytes()),
            value: Some(value.as_bytes()).filter(|it| !it.is_empty()),
            ..NewRecord::default()
        };
        builder.push(&record).unwrap();
    }
    let mut bytes = builder.build().unwrap().to_vec();
    stamp(&mut bytes, Offset(base), LeaderEpoch(9), None);
    bytes.into()
}

fn one(base: i64, value: &str) -> Bytes {
    batch(base, &[("k", value)])
}

fn local(start: i64, end: i64) -> LocalCopy {
    LocalCopy {
        start: Offset(start),
        high_watermark: Offset(end),
        end: Offset(end),
        epoch: LeaderEpoch(2),
    }
}

fn source(earliest: i64, latest: i64) -> SourceOffsets {
    SourceOffsets {
        earliest: Offset(earliest),
        latest: Offset(latest),
        at_start_time: None,
    }
}

/// A copier of a log that ends at `end`, and of a long source.
fn copier(end: i64) -> Copier {
    let mut copier = Copier::default();
    let start = copier.begin(NOW, local(0, end), source(0, 1_000), RULES);
    assert_eq!(start, Ok(Start::Fetch));
    copier
}

/// The base offsets and record counts of what is appended.
fn copy(log: &[Bytes], fetched: &[Bytes], rules: Rules) -> Result<Vec<(i64, i32)>, StopReason> {
    let end = log.len() as i64;
    let copied = copier(end).copy(NOW, (local(0, end), log), &fetched.concat().into(), rules)?;
    let headers = copied.into_iter().flat_map(|it| it.headers);
    Ok(headers
        .map(|it| (it.base_offset.0, it.record_count))
        .collect())
}

#[test]
fn a_batch_keeps_all_bytes_but_its_leader_epoch() {
    let (mut copier, original) = (copier(0), one(0, "a"));
    let copied = copier.copy(NOW, (local(0, 0), &[]), &original, RULES);
    let copied = copied.unwrap().unwrap().batches;
    assert_eq!(
        BatchHeader::decode(&copied).unwrap().leader_epoch,
        LeaderEpoch(2)
    );
    assert_eq!(
        (&copied[..12], &copied[16..]),
        (&original[..12], &original[16..])
    );
    assert_eq!(copier.position(), Some((Offset(1), Some(LeaderEpoch(9)))));
}

#[test]
fn gaps_get_fillers_and_a_batch_that_is_cut_off_waits() {
    let fetched = [one(3, "a"), one(7, "b"), one(8, "c").slice(..30)];
    assert_eq!(
        copy(&[], &fetched, RULES),
        Ok(vec![(0, 0), (3, 1), (4, 0), (7, 1)])
    );
}

#[test]
fn other_records_at_the_same_offsets_stop_the_copy() {
    let log = [one(0, "a"), one(1, "b")];
    let same = [one(0, "a"), one(1, "b"), one(2, "c")];
    assert_eq!(copy(&log, &same, RULES), Ok(vec![(2, 1)]));
    for other in [one(1, "x"), batch(1, &[("k", "b"), ("k", "c")])] {
        let diverged = Err(StopReason::Diverged { at: Offset(1) });
        assert_eq!(copy(&log, &[one(0, "a"), other], RULES), diverged);
    }
}

#[test]
fn a_source_that_ends_before_the_copy_or_begins_after_it_stops_it() {
    let begin = |it| Copier::default().begin(NOW, local(0, 10), it, RULES);
    assert!(matches!(
        begin(source(0, 9)),
        Err(StopReason::Truncated { .. })
    ));
    assert!(matches!(
        begin(source(11, 20)),
        Err(StopReason::Overtaken { .. })
    ));
    assert_eq!(begin(source(10, 20)), Ok(Start::Fetch));
}

#[test]
fn an_accepted_loss_deletes_the_old_records_before_it_skips() {
    let rules = Rules {
        skips_deleted: true,
        ..RULES
    };
    let mut copier = Copier::default();
    assert_eq!(
        copier.begin(NOW, local(0, 10), source(50, 60), rules),
        Ok(Start::Wait)
    );
    let Ok(Start::Skip(fillers)) = copier.begin(NOW, local(10, 10), source(50, 50), rules) else {
        panic!("it skips");
    };
    assert!(fillers.headers[0].begins_skip());
    assert_eq!(fillers.headers[0].next_offset(), Offset(50));
}

#[test]
fn a_start_within_a_batch_copies_the_batch_and_then_trims_it() {
    let mut copier = Copier::default();
    copier
        .begin(NOW, local(0, 0), source(51, 52), RULES)
        .unwrap();
    let fetched = batch(50, &[("k", "deleted"), ("k", "kept")]);
    let copied = copier.copy(NOW, (local(0, 0), &[]), &fetched, RULES);
    let headers = copied.unwrap().unwrap().headers;
    assert!(headers[0].begins_skip());
    assert_eq!(
        (headers[1].base_offset, copier.wanted_start()),
        (Offset(50), Offset(51))
    );
}

#[test]
fn a_resumed_copy_starts_where_the_source_does_and_not_at_its_position() {
    let mut copier = copier(100);
    copier.restart();
    copier
        .begin(NOW, local(0, 100), source(5, 100), RULES)
        .unwrap();
    copier
        .copy(NOW, (local(0, 100), &[]), &one(99, "a"), RULES)
        .unwrap();
    copier.note_source(NOW, local(0, 100), (Offset(5), Offset(100)));
    assert_eq!(copier.wanted_start(), Offset(5));
}

#[test]
fn a_start_time_after_the_last_record_copies_no_history() {
    let offsets = SourceOffsets {
        at_start_time: Some(None),
        ..source(0, 70)
    };
    let mut copier = Copier::default();
    copier.begin(NOW, local(0, 0), offsets, RULES).unwrap();
    assert_eq!(copier.position(), Some((Offset(70), None)));
}

#[test]
fn a_gap_stops_a_copy_that_was_behind_for_longer_than_tombstones_last() {
    let rules = |seconds| Rules {
        tombstone_limit: Some(Duration::from_secs(60)),
        checkpoint_age: Duration::from_secs(seconds),
        ..RULES
    };
    let (log, gap) = ([one(0, "a")], [one(0, "a"), one(2, "c")]);
    assert!(copy(&log, &gap, rules(59)).is_ok());
    assert!(copy(&log, &[one(0, "a"), one(1, "b")], rules(61)).is_ok());
    let stopped = copy(&log, &gap, rules(61));
    assert!(matches!(stopped, Err(StopReason::MissedTombstones { .. })));
}

#[test]
fn a_batch_that_cannot_be_stored_is_never_skipped() {
    let changed = |at: usize, byte| {
        let mut bytes = one(1, "b").to_vec();
        bytes[at] = byte;
        copy(&[], &[one(0, "a"), bytes.into(), one(2, "c")], RULES)
    };
    assert!(matches!(
        changed(16, 1),
        Err(StopReason::OldFormat { magic: 1, .. })
    ));
    assert!(matches!(changed(63, 0x55), Err(StopReason::Corrupt { .. })));
}

#[test]
fn one_good_response_clears_a_reason_to_stop() {
    let (mut copier, later) = (copier(0), |seconds| NOW + Duration::from_secs(seconds));
    assert!(!copier.is_confirmed(NOW));
    copier.note_source(later(2), local(0, 0), (Offset(0), Offset(0)));
    assert!(!copier.is_confirmed(later(4)));
    assert!(copier.is_confirmed(later(7)));
}

#[test]
fn a_copy_is_in_sync_once_its_records_are_committed() {
    let mut copier = copier(0);
    copier
        .copy(NOW, (local(0, 0), &[]), &one(0, "a"), RULES)
        .unwrap();
    let appended = LocalCopy {
        end: Offset(1),
        ..local(0, 0)
    };
    copier.note_source(NOW, appended, (Offset(0), Offset(1)));
    assert_eq!(copier.synced_at(), None);
    copier.note_committed(Offset(1));
    assert_eq!(copier.synced_at(), Some(NOW));
}

fn differences(is_compacted: bool, sides: [&[Bytes]; 2]) -> Vec<String> {
    let side = |bytes: &Bytes| SideBatch {
        header: BatchHeader::decode(bytes).unwrap(),
        bytes: bytes.clone(),
        is_aborted: false,
    };
    let mut queues: [VecDeque<_>; 2] = sides.map(|it| it.iter().map(side).collect());
    let mut comparison = Comparison::new(is_compacted, Offset(0)..Offset(100));
    comparison.advance(&mut queues, [false; 2]).unwrap();
    comparison.finish().examples
}

#[test]
fn a_comparison_names_missing_and_changed_records() {
    let source = [one(0, "a"), one(1, "b"), one(2, "c")];
    assert_eq!(differences(false, [&source, &source]), [""; 0]);
    assert_eq!(
        differences(false, [&source, &[one(0, "x"), one(2, "c")]]),
        [
            "offset 0: the records differ",
            "offset 1: only the source has the record"
        ]
    );
}

#[test]
fn compacted_logs_are_compared_by_the_last_value_of_each_key() {
    let (value, newer, tombstone) = (one(0, "a"), one(1, "b"), one(1, ""));
    assert_eq!(
        differences(true, [&[one(1, "b")], &[value.clone(), newer]]),
        [""; 0]
    );
    assert_eq!(
        differences(true, [&[], &[value.clone(), tombstone]]),
        [""; 0]
    );
    assert_eq!(
        differences(true, [&[], &[value]]),
        ["offset 0: only this cluster has this value of its key"]
    );
}

#[test]
fn the_effective_settings_follow_and_those_of_replicas_do_not() {
    let setting = |name: &str, value: &str, is_own| SourceSetting {
        name: name.to_owned(),
        value: value.to_owned(),
        is_own,
    };
    let source = [
        setting("retention.ms", "-1", false),
        setting("cleanup.policy", "delete", false),
        setting("min.insync.replicas", "1", true),
        setting("confluent.tier.enable", "true", true),
    ];
    let own = Overrides::from([("cleanup.policy", "compact")]);
    let followed = follow_settings(&source, &own, &Overrides::new());
    assert_eq!(followed.set, [("retention.ms".to_owned(), "-1".to_owned())]);
    assert_eq!(followed.unset, ["cleanup.policy"]);
    assert_eq!(followed.notes.len(), 2, "{:?}", followed.notes);
}
