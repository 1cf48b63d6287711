//! When a promotion loses nothing. A reader cannot fence the source's producers, so it watches the
//! source's ends.

use std::time::Duration;

use ottla_model::Offset;
use ottla_model::mirror::PartitionProgress;

/// Where a partition of the source ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SourceEnd {
    pub high_watermark: Offset,
    pub last_stable: Offset,
}

/// Refuses a partition of the source that got records between two looks, or has an open
/// transaction.
pub fn check_still(before: SourceEnd, after: SourceEnd) -> Result<(), String> {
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
pub fn is_complete(copy: &PartitionProgress, source: SourceEnd, elapsed: Duration) -> bool {
    copy.end == Some(source.high_watermark) && copy.synced_age.is_some_and(|age| age <= elapsed)
}
