//! Validates batches from producers: the batch is sound, its header sets no field that is the
//! broker's, and the topic accepts its timestamps. These are Kafka's rules for clients, but fields
//! that Kafka ignores must be valid too. Sequence numbers are checked elsewhere, because that needs
//! the partition's state.
//!
//! As in Kafka, the maximum timestamp in the header is the broker's to find: some clients leave it
//! unset, or take the time of the last record for it.

use std::io::Read as _;

use bytes::Bytes;

use super::header::{BatchHeader, CRC_START, HEADER_BYTES};
use super::validate::{BatchError, RecordVisitor, RecordWalk, TimeSpan, examine};
use crate::checksum::crc32c;
use crate::compression::{Compression, DecompressError};
use crate::config::{TimestampType, TopicConfig};
use crate::error::ErrorCode;
use crate::ids::{ProducerEpoch, ProducerId};
use crate::limits::{DECOMPRESSED_BYTES_MAX, ORDINARY_BATCH_BYTES_MAX};
use crate::offset::Offset;
use crate::time::TimestampMs;

/// How many bytes are decompressed at a time.
const CHUNK_BYTES: u64 = 64 * 1024;

/// Times before 1970 are valid down to this, so that differences of timestamps cannot overflow.
const TIMESTAMP_MIN: i64 = i64::MIN / 4;

/// Why a producer's batch is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProducedError {
    #[error("{0}")]
    Batch(#[from] BatchError),
    #[error(
        "the base offset of a produced batch must be 0, not {base_offset}; the leader assigns offsets"
    )]
    BaseOffset { base_offset: Offset },
    #[error("the batch's attributes {attributes:#06x} have bits that producers must not set")]
    Attributes { attributes: i16 },
    #[error(
        "the batch has producer id {id}, epoch {epoch} and sequence {sequence}; an idempotent \
         batch has all three from 0 up, and any other has the producer id -1"
    )]
    Producer {
        id: ProducerId,
        epoch: ProducerEpoch,
        sequence: i32,
    },
    #[error("the batch's records cannot be decompressed: {reason}")]
    Decompress { reason: String },
    #[error("the batch cannot be compressed with {compression}: {reason}")]
    Compress {
        compression: Compression,
        reason: String,
    },
    #[error(
        "the batch has {bytes} bytes{when}; the topic accepts at most {limit} (max.message.bytes)"
    )]
    TooLarge {
        bytes: usize,
        limit: usize,
        when: &'static str,
    },
    #[error(
        "a record decompresses to {bytes} bytes; the topic accepts at most {limit} \
         (max.decompressed.message.bytes)"
    )]
    RecordTooLarge { bytes: usize, limit: usize },
    #[error("the record has no key, but the topic is compacted: every record needs one")]
    NoKey,
    #[error("timestamp {found} is invalid; use milliseconds since 1970, or -1 for none")]
    NoTimestamp { found: TimestampMs },
    #[error(
        "timestamp {found} is more than {after_max_ms} ms ahead of the broker's clock \
         (message.timestamp.after.max.ms)"
    )]
    TooNew {
        found: TimestampMs,
        after_max_ms: i64,
    },
    #[error(
        "timestamp {found} is more than {before_max_ms} ms behind the broker's clock \
         (message.timestamp.before.max.ms)"
    )]
    TooOld {
        found: TimestampMs,
        before_max_ms: i64,
    },
}

impl ProducedError {
    /// The error code for the client. It is Kafka's where Kafka refuses the same.
    pub fn code(&self) -> ErrorCode {
        match self {
            // Only this may pass when the batch is sent again.
            ProducedError::Batch(BatchError::Checksum { .. }) => ErrorCode::CorruptMessage,
            ProducedError::TooLarge { .. } => ErrorCode::MessageTooLarge,
            ProducedError::Compress { .. } => ErrorCode::UnknownServerError,
            ProducedError::Batch(_)
            | ProducedError::Decompress { .. }
            | ProducedError::RecordTooLarge { .. }
            | ProducedError::NoKey
            | ProducedError::BaseOffset { .. }
            | ProducedError::Attributes { .. }
            | ProducedError::Producer { .. } => ErrorCode::InvalidRecord,
            ProducedError::NoTimestamp { .. }
            | ProducedError::TooNew { .. }
            | ProducedError::TooOld { .. } => ErrorCode::InvalidTimestamp,
        }
    }

    /// Whether the batch would be accepted without some of its records.
    pub fn is_about_single_records(&self) -> bool {
        matches!(
            self,
            ProducedError::NoKey
                | ProducedError::NoTimestamp { .. }
                | ProducedError::TooNew { .. }
                | ProducedError::TooOld { .. }
        )
    }
}

impl From<DecompressError> for ProducedError {
    fn from(error: DecompressError) -> ProducedError {
        let reason = error.to_string();
        ProducedError::Decompress { reason }
    }
}

/// The timestamps that a topic accepts (KIP-937).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimestampWindow {
    /// The broker's clock.
    pub now: TimestampMs,
    /// How far behind the clock a timestamp may be, in milliseconds.
    pub before_max_ms: i64,
    /// How far ahead of the clock a timestamp may be, in milliseconds.
    pub after_max_ms: i64,
}

impl TimestampWindow {
    /// The timestamps that a topic accepts from producers; `None` if it uses append time.
    pub fn of(config: &TopicConfig, now: TimestampMs) -> Option<TimestampWindow> {
        (config.timestamp_type == TimestampType::CreateTime).then_some(TimestampWindow {
            now,
            before_max_ms: config.timestamp_before_max_ms,
            after_max_ms: config.timestamp_after_max_ms,
        })
    }

    /// Refuses a record's timestamp outside the window.
    pub fn check(self, found: TimestampMs) -> Result<(), ProducedError> {
        let (before_max_ms, after_max_ms) = (self.before_max_ms, self.after_max_ms);
        if found == TimestampMs::NONE {
            return Ok(());
        }
        if found.0 < TIMESTAMP_MIN {
            return Err(ProducedError::NoTimestamp { found });
        }
        let ahead_ms = found.0 - self.now.0.max(0);
        if ahead_ms > after_max_ms {
            return Err(ProducedError::TooNew {
                found,
                after_max_ms,
            });
        }
        if -ahead_ms > before_max_ms {
            return Err(ProducedError::TooOld {
                found,
                before_max_ms,
            });
        }
        Ok(())
    }
}

/// Whether [`validate_produced`] may take too long for the thread of a connection.
pub fn is_costly_to_validate(batch: &[u8], config: &TopicConfig) -> bool {
    BatchHeader::decode(batch).is_some_and(|header| {
        let is_compressed = header.attributes.compression() != Some(Compression::None);
        batch.len() > ORDINARY_BATCH_BYTES_MAX
            || recompression(&header, config).is_some()
            || is_compressed && must_decompress(&header, config)
    })
}

/// The topic's codec, if the batch has another.
fn recompression(header: &BatchHeader, config: &TopicConfig) -> Option<Compression> {
    config
        .compression
        .filter(|it| Some(*it) != header.attributes.compression())
}

/// Whether the header of a compressed batch says too little for the topic.
fn must_decompress(header: &BatchHeader, config: &TopicConfig) -> bool {
    let (base, max) = (header.base_timestamp, header.max_timestamp);
    let is_dated = TimestampMs::NONE < base && base <= max;
    let is_undated = base == TimestampMs::NONE && max == TimestampMs::NONE;
    let has_times = is_dated || is_undated || config.timestamp_type != TimestampType::CreateTime;
    config.validates_compressed
        || config.cleanup.compact
        || config.validates_schemas()
        || !has_times
}

/// Checks that `batch` is exactly one batch that a producer may write to the topic. Corrects its
/// maximum timestamp, and gives it the topic's codec. A refused batch is not changed.
pub fn validate_produced(
    batch: &mut Bytes,
    config: &TopicConfig,
    now: TimestampMs,
) -> Result<BatchHeader, ProducedError> {
    validate_and_visit(batch, config, now, None)
}

/// Like [`validate_produced`]. If the topic validates schemas, the visitor sees every record.
pub fn validate_and_visit(
    batch: &mut Bytes,
    config: &TopicConfig,
    now: TimestampMs,
    mut visitor: RecordVisitor<'_>,
) -> Result<BatchHeader, ProducedError> {
    check_size(batch.len(), config, "")?;
    let (mut header, mut walk) = examine(batch, &mut visitor)?;
    if header.base_offset != Offset::ZERO {
        let base_offset = header.base_offset;
        return Err(ProducedError::BaseOffset { base_offset });
    }
    if header.attributes.has_reserved() {
        let attributes = header.attributes.0;
        return Err(ProducedError::Attributes { attributes });
    }
    check_producer(&header)?;
    let codec = recompression(&header, config);
    let mut records = batch.slice(HEADER_BYTES..);
    if walk.is_none() && (codec.is_some() || must_decompress(&header, config)) {
        let (walked, kept) = walk_compressed(
            &records,
            &header,
            config.max_decompressed_record_bytes,
            codec.is_some(),
            &mut visitor,
        )?;
        walk = Some(walked);
        records = kept.map_or(records, Bytes::from);
    }
    if config.cleanup.compact && walk.is_some_and(|it| it.has_keyless) {
        return Err(ProducedError::NoKey);
    }
    let claimed = TimeSpan {
        earliest: header.base_timestamp,
        latest: header.max_timestamp,
    };
    if let Some(window) = TimestampWindow::of(config, now) {
        let span = walk.map_or(claimed, |it| it.span);
        window.check(span.earliest)?;
        window.check(span.latest)?;
        // As in Kafka, a batch from before 1970 counts as one without a time.
        header.max_timestamp = span.latest.max(TimestampMs::NONE);
    }
    // A batch that was copied from another log may have that flag. The topic decides.
    let had_append_time = header.attributes.is_log_append_time();
    header.attributes = header.attributes.with_create_time();
    if codec.is_some() || had_append_time || header.max_timestamp != claimed.latest {
        *batch = rebuilt(&mut header, &records, codec, config)?;
    }
    Ok(header)
}

/// Shows each record of a produced batch to `visit`, whatever the topic's settings.
///
/// # Errors
/// If the batch is malformed.
pub fn visit_records(
    batch: &[u8],
    visit: &mut dyn FnMut(&super::ProducedRecord<'_>),
) -> Result<(), ProducedError> {
    let mut visitor: RecordVisitor<'_> = Some(visit);
    if let (header, None) = examine(batch, &mut visitor)? {
        walk_compressed(
            &batch[HEADER_BYTES..],
            &header,
            usize::MAX,
            false,
            &mut visitor,
        )?;
    }
    Ok(())
}

fn check_size(bytes: usize, config: &TopicConfig, when: &'static str) -> Result<(), ProducedError> {
    let limit = config.max_message_bytes;
    match bytes > limit {
        true => Err(ProducedError::TooLarge { bytes, limit, when }),
        false => Ok(()),
    }
}

/// Checks compressed records as they are decompressed. Unless all are kept, memory holds a chunk
/// and one record.
fn walk_compressed(
    records: &[u8],
    header: &BatchHeader,
    record_bytes_max: usize,
    keeps: bool,
    visitor: &mut RecordVisitor<'_>,
) -> Result<(RecordWalk, Option<Vec<u8>>), ProducedError> {
    let compression = header.attributes.compression().unwrap_or_default();
    let mut decoder = compression.decoder(records, DECOMPRESSED_BYTES_MAX)?;
    let (mut walk, mut buffer) = (RecordWalk::new(), Vec::new());
    let (mut total, mut left) = (0, 0);
    loop {
        let read = decoder.by_ref().take(CHUNK_BYTES).read_to_end(&mut buffer);
        let read = read.map_err(|source| DecompressError::Damaged {
            compression,
            source,
        })?;
        total += read;
        if total > DECOMPRESSED_BYTES_MAX {
            let limit = DECOMPRESSED_BYTES_MAX;
            return Err(DecompressError::TooLarge { compression, limit }.into());
        }
        left = walk
            .take(&buffer[buffer.len() - left - read..], header, visitor)?
            .len();
        let (bytes, limit) = (walk.largest, record_bytes_max);
        if bytes > limit {
            return Err(ProducedError::RecordTooLarge { bytes, limit });
        }
        if read == 0 || walk.count == header.record_count && left > 0 {
            return Ok((walk.end(left, header)?, keeps.then_some(buffer)));
        }
        if !keeps {
            buffer.drain(..buffer.len() - left);
        }
    }
}

/// A batch with this header and a right checksum. With a codec, `records` are uncompressed.
fn rebuilt(
    header: &mut BatchHeader,
    records: &[u8],
    codec: Option<Compression>,
    config: &TopicConfig,
) -> Result<Bytes, ProducedError> {
    let mut batch = vec![0; HEADER_BYTES];
    let compression = codec.unwrap_or(Compression::None);
    let level = match compression {
        Compression::Zstd => config.zstd_level,
        _ => config.gzip_level,
    };
    let compressed = compression.compress_at(Some(level), records, &mut batch);
    compressed.map_err(|error| {
        let reason = error.to_string();
        ProducedError::Compress {
            compression,
            reason,
        }
    })?;
    check_size(batch.len(), config, " with the topic's compression.type")?;
    if let Some(codec) = codec {
        header.attributes = header.attributes.with_compression(codec);
    }
    header.size = batch.len();
    header.encode(&mut batch);
    header.crc = crc32c(&batch[CRC_START..]);
    header.encode(&mut batch);
    Ok(Bytes::from(batch))
}

fn check_producer(header: &BatchHeader) -> Result<(), ProducedError> {
    let (id, epoch) = (header.producer_id, header.producer_epoch);
    let sequence = header.base_sequence;
    let is_idempotent = id.0 >= 0 && epoch.0 >= 0 && sequence >= 0;
    // Without a producer, some clients leave epoch and sequence at 0.
    let is_plain = id == ProducerId::NONE;
    if is_idempotent || is_plain {
        return Ok(());
    }
    Err(ProducedError::Producer {
        id,
        epoch,
        sequence,
    })
}

#[cfg(test)]
mod tests;
