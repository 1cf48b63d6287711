//! Record batches with a correct length and checksum. What a broker accepts from a producer,
//! recovery accepts too, consumers can read, and compaction can rewrite.

#![no_main]

use bytes::Bytes;
use ottla_model::TimestampMs;
use ottla_model::batch::{
    HEADER_BYTES, LENGTH_PREFIX_BYTES, UnpackedBatch, first_headers, read_stored_batch,
    validate_produced, validate_stored_batch,
};
use ottla_model::checksum::crc32c;
use ottla_model::config::TopicConfig;

const DECOMPRESSED_BYTES_MAX: usize = 1 << 20;
/// The checksum covers everything from the attributes on.
const ATTRIBUTES_AT: usize = 21;
const CODECS: [&str; 6] = ["producer", "uncompressed", "gzip", "snappy", "lz4", "zstd"];

/// A batch whose checksum covers `rest`.
fn sealed(rest: &[u8]) -> Bytes {
    let length = (ATTRIBUTES_AT + rest.len() - LENGTH_PREFIX_BYTES) as u32;
    let (base_offset, leader_epoch, magic) = ([0; 8], [0; 4], [2]);
    [
        &base_offset[..],
        &length.to_be_bytes(),
        &leader_epoch,
        &magic,
        &crc32c(rest).to_be_bytes(),
        rest,
    ]
    .concat()
    .into()
}

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let _ = validate_stored_batch(input);
    let [settings, rest @ ..] = input else { return };
    let mut batch = sealed(rest);
    if batch.len() >= HEADER_BYTES {
        let _ = read_stored_batch(&batch, DECOMPRESSED_BYTES_MAX);
        first_headers(&batch, "traceparent", 4, &mut |_| {});
    }
    let limit = DECOMPRESSED_BYTES_MAX.to_string();
    let config = TopicConfig::resolve([
        (
            "cleanup.policy",
            if settings & 1 == 0 {
                "delete"
            } else {
                "compact"
            },
        ),
        (
            "message.timestamp.type",
            if settings & 2 == 0 {
                "CreateTime"
            } else {
                "LogAppendTime"
            },
        ),
        (
            "compression.type",
            CODECS[usize::from(settings >> 2) % CODECS.len()],
        ),
        ("max.decompressed.message.bytes", &limit),
    ]);
    let Ok(header) = validate_produced(&mut batch, &config, TimestampMs(1_700_000_000_000)) else {
        return;
    };
    // The partition's core refuses a producer's control batch.
    if header.attributes.is_control() {
        return;
    }
    let (_, records) = read_stored_batch(&batch, 1 << 28).expect("a readable batch");
    assert_eq!(records.len(), header.record_count as usize);
    let opened = UnpackedBatch::open(&batch, 1 << 28).expect("a batch for compaction");
    let mut keeps = false;
    let compacted = opened.retain(None, &mut |_| {
        keeps = !keeps;
        keeps
    });
    let compacted = Bytes::from(compacted.expect("a compacted batch"));
    let (_, kept) = read_stored_batch(&compacted, 1 << 28).expect("a readable compacted batch");
    assert!(kept.iter().eq(records.iter().step_by(2)));
});
