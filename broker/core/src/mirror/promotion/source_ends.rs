//! When a promotion loses nothing. A reader cannot fence the source's producers, so it watches the
//! source's ends.

use std::time::Duration;

use ottla_model::mirror::PartitionProgress;
use ottla_model::{Offset, TopicIdPartition};

/// Where a partition of the source ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceEnd {
    pub high_watermark: Offset,
    pub last_stable: Offset,
}

/// The ends of all partitions of some topics, in the order of topics and partitions.
pub type SourceEnds = Vec<(TopicIdPartition, SourceEnd)>;

/// Refuses a partition of the source that got records between two looks, or has an open
/// transaction.
pub(super) fn check_still(before: SourceEnd, after: SourceEnd) -> Result<(), String> {
    if before.high_watermark != after.high_watermark {
        return Err(format!(
            "still gets records at the source (its end went from {} to {}); stop its producers",
            before.high_watermark, after.high_watermark
        ));
    }
    match after.last_stable < after.high_watermark {
        true => Err(format!(
            "has an open transaction at the source, from offset {}; wait until it ends or times out",
            after.last_stable
        )),
        false => Ok(()),
    }
}

/// Whether the copy has committed everything up to an end that was listed `elapsed` ago, and the
/// source has confirmed since then that it continues the copy.
pub(super) fn is_complete(copy: &PartitionProgress, source: SourceEnd, elapsed: Duration) -> bool {
    copy.end == Some(source.high_watermark) && copy.synced_age.is_some_and(|age| age <= elapsed)
}

/// Why a copy is not complete, for a message.
pub(super) fn why_incomplete(copy: Option<&PartitionProgress>, source: SourceEnd) -> String {
    match copy.map(|copy| (copy.error.clone(), copy.end)) {
        Some((Some(error), _)) => error,
        Some((None, Some(end))) => format!(
            "it ends at offset {end}, and its source at {}; wait, or give a longer timeout",
            source.high_watermark
        ),
        _ => "it has no leader that reports".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_with_new_records_or_an_open_transaction_is_not_still() {
        let end = |last_stable, high_watermark| SourceEnd {
            high_watermark: Offset(high_watermark),
            last_stable: Offset(last_stable),
        };
        assert_eq!(check_still(end(5, 5), end(5, 5)), Ok(()));
        assert!(
            check_still(end(5, 5), end(6, 6))
                .unwrap_err()
                .contains("stop its producers")
        );
        assert!(
            check_still(end(3, 5), end(3, 5))
                .unwrap_err()
                .contains("open transaction")
        );
    }
}
