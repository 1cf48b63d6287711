use bytes::Bytes;
use ottla_broker_cluster::image::ImageChange;
use ottla_broker_replicas::fixture::{LoneBroker, caller};
use ottla_model::batch::{BatchBuilder, NewRecord, stamp};
use ottla_model::compression::Compression;
use ottla_model::{ErrorCode, LeaderEpoch, NodeId};

use super::decode::decode;
use super::reader::READ_BYTES;
use super::*;

async fn subscribe_to(lone: &LoneBroker<Arc<DataPlane>>, start: Start, until_end: bool) -> Answers {
    let request = Subscribe {
        topic: "t".into(),
        topic_id: None,
        max_records: None,
        positions: BTreeMap::new(),
        response_records: None,
        group: None,
        ack_timeout: None,
        partitions: Vec::new(),
        start,
        until_end,
        isolation: Isolation::Uncommitted,
    };
    let mut answers = subscribe(&lone.broker, &caller(), request)
        .await
        .expect("a subscription")
        .answers;
    let start = answers
        .recv()
        .await
        .expect("the first position")
        .expect("no error");
    assert!(start.records.is_empty());
    answers
}

#[tokio::test]
async fn an_offset_behind_the_end_is_refused_whether_or_not_the_end_is_waited_for() {
    let lone = LoneBroker::start(DataPlane::start);
    for _ in 0..3 {
        lone.write(1).await;
    }
    for until_end in [true, false] {
        let mut answers = subscribe_to(&lone, Start::Offset(Offset(999)), until_end).await;
        let refused = answers.recv().await.expect("an answer").err();
        let code = refused.map(|error| error.code);
        assert_eq!(code, Some(ErrorCode::OffsetOutOfRange));
    }
    let mut at_the_end = subscribe_to(&lone, Start::Offset(Offset(3)), true).await;
    assert!(at_the_end.recv().await.is_none());
}

#[tokio::test]
async fn a_reader_that_a_trim_overtakes_goes_on_at_the_start_of_the_log() {
    const RECORDS: i64 = 20;
    let lone = LoneBroker::start(DataPlane::start);
    for _ in 0..RECORDS {
        // So large that each is read alone, and few are read ahead.
        lone.write(READ_BYTES * 3 / 4).await;
    }
    let mut answers = subscribe_to(&lone, Start::Earliest, true).await;
    let mut offsets = Vec::new();
    let patience = Duration::from_secs(20);
    while let Some(answer) = answers.recv().await {
        let records = answer.expect("no error").records;
        offsets.extend(records.iter().map(|record| record.offset.0));
        if offsets.len() == 1 {
            let to = Some(Offset(RECORDS - 1));
            let trimmed = lone.replica().trim(to, None, patience).await;
            assert_eq!(trimmed.expect("an answer"), Ok(Offset(RECORDS - 1)));
        }
    }
    assert_eq!(offsets.last(), Some(&(RECORDS - 1)));
    assert!(offsets.len() < RECORDS as usize, "{offsets:?}");
}

/// A batch of so many records at this offset.
fn batch(base: i64, count: usize, compression: Compression) -> Vec<u8> {
    let mut builder = BatchBuilder::new(compression);
    for _ in 0..count {
        builder.push(&NewRecord::default()).expect("room");
    }
    let mut batch = builder.build().expect("a batch").to_vec();
    stamp(&mut batch, Offset(base), LeaderEpoch(0), None);
    batch
}

fn sealed(mut batch: Vec<u8>) -> Vec<u8> {
    let length = i32::try_from(batch.len() - 12).expect("a size");
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let crc = crc_of(&batch[21..]);
    batch[17..21].copy_from_slice(&crc.to_be_bytes());
    batch
}

fn crc_of(bytes: &[u8]) -> u32 {
    !bytes.iter().fold(!0, |crc, byte| {
        (0..8).fold(crc ^ u32::from(*byte), |crc, _| {
            (crc >> 1) ^ (0x82f6_3b78 * (crc & 1))
        })
    })
}

/// Three records at this offset, the compressed part of which is garbage.
fn unpackable(base: i64) -> Vec<u8> {
    let mut batch = batch(base, 3, Compression::Gzip);
    batch[61..].fill(7);
    sealed(batch)
}

/// One record at this offset that claims the one which is so much further.
fn claiming(base: i64, offset_delta: u8) -> Vec<u8> {
    let mut bytes = batch(base, 1, Compression::None);
    // Length, attributes, timestamp delta; then the offset delta in zigzag.
    bytes[61 + 3] = 2 * offset_delta;
    let records = bytes.split_off(61);
    Compression::Gzip
        .compress(&records, &mut bytes)
        .expect("packed");
    bytes[22] |= Compression::Gzip.id();
    sealed(bytes)
}

fn read(batches: Vec<u8>, from: i64, end: Option<i64>) -> (Vec<i64>, i64, Option<String>) {
    let batches = Bytes::from(batches);
    let decoded = decode(
        "t",
        PartitionIndex(4),
        &batches,
        Offset(from),
        end.map(Offset),
    );
    let offsets = decoded.records.iter().map(|it| it.offset.0).collect();
    let failure = decoded.failure.map(|error| error.message);
    (offsets, decoded.next.0, failure)
}

#[test]
fn what_stands_before_a_batch_that_cannot_be_unpacked_comes_first_then_what_is_wrong() {
    let batches = [batch(0, 2, Compression::None), unpackable(2)].concat();
    let (offsets, _, failure) = read(batches.clone(), 1, None);
    assert_eq!(offsets, [1]);
    let failure = failure.expect("a failure");
    for part in ["t-4", "offsets 2 to 4", "gzip", "go on at offset 5"] {
        assert!(failure.contains(part), "no {part:?} in {failure}");
    }
    // Nothing behind the end is looked at, nor anything before the beginning.
    assert_eq!(read(batches.clone(), 0, Some(2)), (vec![0, 1], 2, None));
    let batches = [unpackable(2), batch(5, 1, Compression::None)].concat();
    assert_eq!(read(batches, 5, None), (vec![5], 6, None));
}

#[test]
fn a_record_that_claims_an_offset_of_another_batch_is_not_delivered() {
    let batches = [claiming(0, 5), batch(1, 1, Compression::None)].concat();
    let (offsets, next, failure) = read(batches, 0, None);
    assert_eq!((offsets, next), (Vec::new(), 0));
    let failure = failure.expect("a failure");
    assert!(failure.contains("record 0 has offset 5"), "{failure}");
    assert!(failure.contains("go on at offset 1"), "{failure}");
}

#[tokio::test]
async fn a_leader_that_may_have_been_replaced_calls_no_offset_out_of_range() {
    let lone = LoneBroker::start(DataPlane::start);
    lone.write(1).await;
    let mut image = (*lone.recovered.image.current()).clone();
    image
        .brokers
        .insert(NodeId(2), image.brokers[&NodeId(1)].clone());
    lone.recovered.image.publish(ImageChange {
        image: Arc::new(image),
        delta: None,
    });
    let mut answers = subscribe_to(&lone, Start::Offset(Offset(2)), false).await;
    tokio::time::pause();
    let answer = tokio::time::timeout(std::time::Duration::from_secs(8), answers.recv()).await;
    assert!(answer.is_err(), "no controller has confirmed this leader");
}
