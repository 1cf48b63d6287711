//! Reads that copy a log, to a follower or to another log directory. Each step of a copy also costs
//! a sync or a pause. With one small segment in each step, the copy would never catch up with
//! producers.

use bytes::Bytes;
use ottla_log::{PartitionLog, ReadError};
use ottla_model::Offset;
use ottla_model::batch::BatchHeader;

use crate::replica::end_of;

/// The most segments in one step, because other partitions wait for the step.
const SEGMENTS_MAX: usize = 32;

/// Like [`PartitionLog::read_blocking`], but continues in the next segment while less than half of
/// `max_bytes` is used. The caller must check that the log was not truncated meanwhile.
pub fn read_across_segments(
    log: &PartitionLog,
    from: Offset,
    limit: Offset,
    max_bytes: usize,
) -> Result<Vec<Bytes>, ReadError> {
    let mut batches = log.read_blocking(from, limit, max_bytes)?;
    let mut bytes = bytes_in(&batches);
    for _ in 1..SEGMENTS_MAX {
        let Some(next) = end_of(&batches).filter(|next| *next < limit && bytes < max_bytes / 2)
        else {
            break;
        };
        // The next step begins at `next`, and reports an error there.
        let Ok(more) = log.read_blocking(next, limit, max_bytes - bytes) else {
            break;
        };
        // After a compaction, the first batch may be a filler that overlaps the previous batches.
        let first = more.first().and_then(|it| BatchHeader::decode(it));
        bytes += bytes_in(&more);
        if first.is_none_or(|it| it.base_offset < next) || bytes > max_bytes {
            break;
        }
        batches.extend(more);
    }
    Ok(batches)
}

fn bytes_in(batches: &[Bytes]) -> usize {
    batches.iter().map(Bytes::len).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::LoneBroker;

    #[tokio::test]
    async fn a_read_ends_at_the_first_of_its_limits() {
        let lone = LoneBroker::with_replicas_only();
        lone.write_segments(40, 900).await;
        let log = lone.replica().log();
        let read = |from, limit, max_bytes| {
            read_across_segments(&log, Offset(from), Offset(limit), max_bytes).unwrap()
        };
        let batch_bytes = bytes_in(&read(0, 40, 1));
        for (why, from, limit, max_bytes, end) in [
            ("the first batch is whole", 0, 40, 1, 1),
            ("the limit", 2, 7, 100_000, 7),
            ("half of the bytes", 0, 40, 10 * batch_bytes, 5),
            ("the most segments", 1, 40, 100_000, 33),
            ("the next batch does not fit", 38, 41, 100_000, 40),
        ] {
            let batches = read(from, limit, max_bytes);
            assert_eq!(end_of(&batches), Some(Offset(end)), "{why}");
            let count = usize::try_from(end - from).unwrap();
            assert_eq!(bytes_in(&batches), count * batch_bytes, "{why}");
        }
    }
}
