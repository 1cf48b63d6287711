mod audit_stories;
mod ownership_stories;
mod rewrite_stories;
mod round_stories;
mod world;

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::{BatchBuilder, NewRecord, each_batch, empty_batches, stamp};
use ottla_model::compression::Compression;
use ottla_model::config::Retention;
use ottla_model::tier::ObjectId;
use ottla_model::{
    ClusterId, Instant, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, ProducerId,
    TimestampMs, TopicId, TopicIdPartition,
};

use super::*;
use crate::producers::Aborted;

const ID: ObjectId = ObjectId {
    cluster: ClusterId::ZERO,
    version: MetadataOffset(7),
    nonce: 255,
    origin: None,
};

fn at(seconds: u64) -> Instant {
    Instant::ZERO + Duration::from_secs(seconds)
}

/// Two records, whose timestamps are their offsets.
fn batch(base: i64) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::None);
    builder.set_producer(ProducerId(3), Default::default(), 0);
    builder.set_transactional();
    for timestamp in [base, base + 1].map(TimestampMs) {
        builder
            .push(&NewRecord {
                timestamp,
                ..NewRecord::default()
            })
            .unwrap();
    }
    let mut bytes = builder.build().unwrap().to_vec();
    stamp(&mut bytes, Offset(base), LeaderEpoch(1), None);
    bytes.into()
}

/// One chunk of three batches.
fn segment(base: i64) -> (Entry, Vec<u8>) {
    let mut builder = SegmentBuilder::new(ID, Offset(base), TimestampMs(0));
    let aborted = Aborted::new(ProducerId(3), Offset(2), Offset(99));
    builder.push([0, 2, 4].map(|it| batch(base + it)).to_vec(), &[aborted]);
    let (segment, parts) = builder.finish();
    (segment.entry, parts.concat())
}

fn open(entry: Entry, object: &[u8]) -> Result<Chunk, Corruption> {
    let (batches, index) = object.split_at(entry.bytes as usize);
    decode::<Index>(entry.id, index)?.chunks[0].verify(batches.to_vec().into())
}

#[test]
fn the_format_of_objects_is_stable() {
    let (entry, object) = segment(0);
    let mut manifest = Manifest::default();
    manifest.extend(Offset(0), [entry]);
    let text = |section: &[u8]| String::from_utf8(unseal(ID, section).unwrap().to_vec()).unwrap();
    let found = [
        Kind::Segment.name(ID),
        text(&object[entry.bytes as usize..]),
        text(&encode(ID, &manifest)),
        seal(ID, b"x".to_vec()).escape_ascii().to_string(),
    ];
    let expected = [
        "00000000000000000007-00000000000000ff.segment",
        r#"{"chunks":[{"offsets":{"start":0,"end":6},"bytes":{"start":0,"end":225},"max_timestamp":5,"crc":1016677992,"aborted":[[3,2,99]]}]}"#,
        r#"{"topic":"","pages":[],"segments":[{"id":{"cluster":"AAAAAAAAAAAAAAAAAAAAAA","version":7,"nonce":255},"base":0,"end":6,"bytes":225,"total_bytes":225,"section_bytes":142,"max_timestamp":5,"dated":5}],"producers_bytes":0,"last_pass":null}"#,
        r"x\x00\x00\x00\x01\xf4z\x0c2OTT1",
    ];
    assert_eq!(found, expected);
}

#[test]
fn any_changed_byte_and_a_wrong_name_are_corruption() {
    let (entry, object) = segment(0);
    assert!(open(entry, &object).is_ok());
    for position in 0..object.len() {
        let mut changed = object.clone();
        changed[position] ^= 1;
        assert!(open(entry, &changed).is_err(), "{position}");
    }
    let id = ObjectId { nonce: 1, ..ID };
    assert!(open(Entry { id, ..entry }, &object).is_err());
}

#[test]
fn only_keys_of_brokers_are_recognized() {
    let a = ID.cluster;
    assert_eq!(parse_key(&format!("{a}/b/{ID}.page")), Some(ID));
    for key in [
        format!("{a}/{ID}.page.bak"),
        format!("{a}/7-ff.page"),
        "a/".into(),
    ] {
        assert_eq!(parse_key(&key), None);
    }
}

#[test]
fn a_chunk_gives_whole_batches_and_at_least_one() {
    let (entry, object) = segment(0);
    let chunk = open(entry, &object).unwrap();
    assert_eq!(chunk.read(Offset(3)..Offset(9), 1), (batch(2), Offset(4)));
    assert_eq!(chunk.read(Offset(0)..Offset(2), 999), (batch(0), Offset(2)));
    assert_eq!(chunk.read(Offset(2)..Offset(9), 999).1, Offset(6));
    let found = chunk.find(Offset(3), TimestampMs(1), false);
    assert_eq!(found, Some((Offset(3), TimestampMs(3))));
}

#[test]
fn a_manifest_stays_small_and_loses_no_segment() {
    let (mut manifest, mut listed) = (Manifest::default(), Vec::new());
    for number in 0..10_000 {
        manifest.extend(Offset(0), [segment(number * 6).0]);
        if let Some(page) = manifest.maybe_fill_page(ID) {
            listed.extend(decode::<Vec<Entry>>(ID, &page).unwrap());
        }
        assert!(manifest.pages.len() + manifest.segments.len() < 300);
    }
    listed.extend(&manifest.segments);
    assert!(listed.iter().map(|it| it.base.0).eq((0..60_000).step_by(6)));
    assert_eq!(manifest.total_bytes(), 10_000 * listed[0].bytes);
}

#[test]
fn retention_keeps_at_least_its_size_and_its_time() {
    let entry = Entry {
        total_bytes: 100,
        ..segment(0).0
    };
    let limits = Retention {
        ms: Some(10),
        bytes: Some(50),
    };
    let keeps = |now, total| entry.is_retained(limits, TimestampMs(now), total);
    assert_eq!(
        [keeps(15, 149), keeps(16, 149), keeps(15, 150)],
        [true, false, false]
    );
}

#[test]
fn only_sealed_and_urgent_records_make_a_small_object() {
    let backlog = Backlog(vec![
        (Offset(0)..Offset(10), 100),
        (Offset(10)..Offset(20), 100),
    ]);
    assert_eq!(backlog.certain_bytes(Offset(5)), 100);
    let next = |from, limit, urgent| {
        let (backlog, limit, urgent) = (backlog.clone(), Offset(limit), Offset(urgent));
        let plan = UploadPlan {
            backlog,
            limit,
            urgent,
            object_bytes: 150,
        };
        plan.next_object(Offset(from)).map(|it| it.0)
    };
    assert_eq!(
        [next(0, 18, 0), next(5, 18, 0), next(5, 7, 0)],
        [18, 10, 7].map(Some)
    );
    assert_eq!([next(10, 18, 0), next(10, 18, 20)], [None, Some(18)]);
}

#[test]
fn the_time_left_follows_the_growth_since_uploads_stopped() {
    let mut growth = Growth::default();
    assert_eq!(growth.time_left(at(0), 10, 1_000), None);
    assert_eq!(growth.time_left(at(100), 10, 1_000), None);
    assert_eq!(
        growth.time_left(at(110), 110, 1_000),
        Some(Duration::from_secs(100))
    );
}

#[test]
fn unread_chunks_are_evicted_last_and_downloads_never() {
    let id = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(0));
    let key = |offset| (id, (MetadataOffset(0), 0), Offset(offset));
    let reserve = |cache: &mut ChunkCache<()>, now, offset, need| {
        let place = (Offset(offset), key(offset));
        cache.reserve(at(now), place, 10_000, need, 40_000) == Reserved::Yes
    };
    let cache = &mut ChunkCache::default();
    let ahead = [0, 1, 2, 3].map(|it| reserve(cache, 0, it, Need::ReadAhead));
    assert_eq!(ahead, [true, true, true, false]);
    assert!(reserve(cache, 0, 3, Need::Now));
    assert!(!reserve(cache, 100, 4, Need::Now));
    (0..4).for_each(|it| cache.fill(at(100), key(it), ()));
    assert!(!reserve(cache, 101, 4, Need::Now));
    cache.mark_read(at(101), key(2));
    assert!(reserve(cache, 101, 4, Need::Now));
    assert_eq!(
        [cache.get(key(2)), cache.get(key(4))],
        [Lookup::Missing, Lookup::Loading]
    );
    assert!(reserve(cache, 102, 5, Need::Now));
    cache.remove_idle(at(200));
    assert_eq!(cache.bytes(), 20_000);
}

#[test]
fn a_merged_chunk_is_found_beside_the_ones_that_it_replaces() {
    let id = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(0));
    let key = |offset| (id, (MetadataOffset(0), 0), Offset(offset));
    let mut cache = ChunkCache::default();
    for (base, last) in [(3, 5), (6, 9), (0, 9)] {
        assert_eq!(
            cache.reserve(at(0), (Offset(base), key(last)), 1, Need::Now, 1 << 20),
            Reserved::Yes
        );
        cache.fill(at(0), key(last), base);
    }
    assert_eq!(cache.get(key(1)), Lookup::Ready(key(9), 0));
}

#[test]
fn a_rewritten_segment_has_no_gap_and_no_aborted_transaction_without_records() {
    let (entry, object) = segment(0);
    let chunk = open(entry, &object).unwrap();
    for (kept, aborted) in [(0, 0), (2, 1)] {
        let mut rewriter = Rewriter::new(SegmentBuilder::new(ID, Offset(0), TimestampMs(0)), 999);
        for (header, batch) in each_batch(&chunk.batches) {
            match header.base_offset.0 == kept {
                true => rewriter.keep(&header, batch, &chunk.aborted),
                false => rewriter.remove(&header),
            }
        }
        let (segment, parts) = rewriter.finish().finish();
        let new = open(segment.entry, &parts.concat()).unwrap();
        assert_eq!((new.end, new.aborted.len()), (Offset(6), aborted));
        let (read, _) = new.read(Offset(0)..Offset(5), 999);
        assert!(
            each_batch(&read)
                .flat_map(|(it, _)| it.base_offset.0..it.next_offset().0)
                .eq(0..5)
        );
    }
}

#[test]
fn any_run_of_segments_can_be_replaced() {
    let (mut whole, mut pages, mut nonces) = (Manifest::default(), BTreeMap::new(), 0..);
    let mut new_id = || ObjectId {
        nonce: nonces.next().unwrap(),
        ..ID
    };
    for number in 0..40 {
        whole.extend(Offset(0), [segment(number * 6).0]);
        let id = new_id();
        pages.extend(whole.maybe_fill_page(id).map(|it| (id, it)));
    }
    let read = |pages: &BTreeMap<ObjectId, Bytes>, it: &Entry| {
        it.segments_of_page(&decode::<Vec<Entry>>(it.id, &pages[&it.id]).unwrap())
    };
    for (from, to) in (0..40).flat_map(|from| (from + 1..=40).map(move |to| (from * 6, to * 6))) {
        let (mut manifest, offsets) = (whole.clone(), Offset(from)..Offset(to));
        let merged = Entry {
            end: offsets.end,
            ..segment(from).0
        };
        let listed = whole.pages.iter().filter(|it| it.overlaps(&offsets));
        let listed = listed.flat_map(|it| read(&pages, it)).collect();
        pages.extend(manifest.replace(&offsets, listed, &[merged], &mut new_id));
        let all = manifest.pages.iter().flat_map(|it| read(&pages, it));
        let found = all
            .chain(manifest.segments)
            .map(|it| (it.base.0, it.total_bytes / it.bytes));
        let bases = (0..=from).step_by(6).chain((to..240).step_by(6));
        assert!(found.eq(bases.zip(1..)), "{offsets:?}");
    }
}

#[test]
fn a_broker_uploads_while_it_finds_the_markers_of_half_of_the_others() {
    let sharing =
        |others, found| Sharing::of((1..=others).map(ottla_model::NodeId), |it| it.0 <= found);
    let shared = [(0, 0), (1, 0), (2, 1), (3, 1), (3, 2)]
        .map(|(others, found)| sharing(others, found).is_shared);
    assert_eq!(shared, [true, false, true, false, true]);
    assert_eq!(sharing(3, 2).missing, [ottla_model::NodeId(3)]);
}

#[test]
fn merged_objects_are_bounded_in_size_and_in_number() {
    let (entry, _) = segment(0);
    let size = 2 * entry.bytes as usize;
    assert!(can_merge(&[entry], &entry, size));
    assert!(!can_merge(&[entry], &entry, size - 1));
    assert!(!can_merge(&[entry; 32], &entry, usize::MAX));
}

fn gap_key(offset: i64) -> ChunkKey {
    let id = TopicIdPartition::new(TopicId::ZERO, PartitionIndex(0));
    (id, (MetadataOffset(1), 0), Offset(offset))
}

#[test]
fn a_gap_grows_over_empty_batches_and_has_the_epoch_of_the_last() {
    let empty = |from, to, epoch| empty_batches(Offset(from), Offset(to), LeaderEpoch(epoch));
    let mut gaps = Gaps::default();
    let mut gap = gaps.at(gap_key(5), Offset(100));
    assert_eq!(gap.filler(), None);
    assert!(gap.extend(&empty(0, 10, 1), Offset(10)) && gap.extend(&empty(10, 20, 3), Offset(20)));
    assert!(!gap.extend(&[&empty(20, 30, 4), &batch(30)[..]].concat(), Offset(32)));
    assert_eq!(gap.filler().unwrap(), empty(5, 20, 3));

    assert!(gaps.keep(at(0), gap_key(5), gap.clone()));
    assert_eq!(gaps.at(gap_key(5), Offset(20)), gap);
    // A reader of committed records may have a lower limit.
    assert_eq!(gaps.at(gap_key(5), Offset(19)).filler(), None);
}

#[test]
fn gaps_are_bounded_in_number_and_in_age() {
    let mut gaps = Gaps::default();
    let gap = gaps.at(gap_key(0), Offset(1));
    let full = super::gaps::GAPS_MAX as i64;
    assert!((0..full).all(|it| gaps.keep(at(0), gap_key(it), gap.clone())));
    assert!(!gaps.keep(at(0), gap_key(full), gap.clone()));
    assert!(gaps.keep(at(20), gap_key(0), gap.clone()));
    gaps.remove_idle(at(31));
    assert!(gaps.keep(at(31), gap_key(full), gap));
}
