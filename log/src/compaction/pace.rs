//! Limits the bytes per second that compaction reads and writes, in small portions, so that it does
//! not take the disk and the CPU from others.

use std::time::{Duration, Instant};

use crate::error::LogError;
use crate::shared::Shared;
use crate::unit::Signal;

/// How far compaction may exceed its rate for a moment.
const BURST: Duration = Duration::from_millis(20);
/// The longest sleep before it checks whether the store is still open.
const NAP: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Pace {
    bytes_per_second: u64,
    /// When the bytes so far are paid off.
    paid_at: Option<Instant>,
}

impl Pace {
    pub fn new(bytes_per_second: u64) -> Pace {
        Pace {
            bytes_per_second: bytes_per_second.max(1),
            paid_at: None,
        }
    }

    /// Accounts for bytes that were read or written, and sleeps to keep the rate.
    ///
    /// # Errors
    /// The store is closed.
    pub fn spend(&mut self, shared: &Shared, bytes: u64) -> Result<(), LogError> {
        let scheduler = &shared.config.scheduler;
        if self.bytes_per_second < u64::MAX {
            let cost = bytes as f64 / self.bytes_per_second as f64;
            let now = scheduler.now();
            let paid_at = self.paid_at.map_or(now, |at| at.max(now));
            self.paid_at = Some(paid_at + Duration::from_secs_f64(cost));
        }
        loop {
            if shared.journal.is_closed() {
                return Err(shared.why_closed());
            }
            let ahead = self
                .paid_at
                .map(|at| at.saturating_duration_since(scheduler.now()));
            match ahead {
                Some(ahead) if ahead > BURST => {
                    scheduler.wait(&Signal::default(), Some(ahead.min(NAP)));
                }
                _ => return Ok(()),
            }
        }
    }
}
