//! Limits the bytes per second that compaction reads and writes, in small portions, so that it does
//! not take the disk and the CPU from others.

use std::time::Duration;

use crate::error::LogError;
use crate::shared::Shared;
use crate::unit::Signal;

/// How far compaction may exceed its rate for a moment.
const BURST: Duration = Duration::from_millis(20);
/// The longest sleep before it checks whether the store is still open.
const NAP: Duration = Duration::from_millis(100);

/// Accounts for bytes that were read or written, and sleeps to keep the rate, which all compactors
/// of a store share.
///
/// # Errors
/// The store is closed.
pub(crate) fn spend(shared: &Shared, bytes: u64) -> Result<(), LogError> {
    let scheduler = &shared.config.scheduler;
    let rate = shared.config.compaction_bytes_per_second.max(1);
    let paid_at = (rate < u64::MAX).then(|| {
        let cost = Duration::from_secs_f64(bytes as f64 / rate as f64);
        let (now, mut paid_at) = (scheduler.now(), shared.compaction_paid_at.lock());
        let from = paid_at.map_or(now, |at| at.max(now));
        *paid_at.insert(from + cost)
    });
    loop {
        if shared.journal.is_closed() {
            return Err(shared.why_closed());
        }
        match paid_at.map(|at| at.saturating_duration_since(scheduler.now())) {
            Some(ahead) if ahead > BURST => {
                scheduler.wait(&Signal::default(), Some(ahead.min(NAP)));
            }
            _ => return Ok(()),
        }
    }
}
