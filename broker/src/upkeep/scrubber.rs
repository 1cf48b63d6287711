//! Reads all stored data again at a steady, low rate, so that damage is found while other replicas
//! are intact.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_log::LogStore;
use ottla_log::unit::Next;

use crate::base::config::ScrubPace;
use crate::base::stop::Stop;
use crate::partitions::DamageFound;

/// Reads all segments, one log in each step and round after round, until stopped.
pub fn start(
    store: Arc<LogStore>,
    found: Arc<DamageFound>,
    pace: ScrubPace,
    stop: &Arc<Stop>,
) -> Result<(), String> {
    let mut round = None;
    stop.start("log-scrub", move |pause| {
        let (began, logs) = round.get_or_insert_with(|| (Instant::now(), store.ids().into_iter()));
        let Some(id) = logs.next() else {
            let rest = pace.interval.saturating_sub(began.elapsed());
            round = None;
            return Next::OnSignal(Some(rest));
        };
        let corruption = store.scrub(id, &mut |bytes| {
            let takes = bytes as f64 / pace.bytes_per_second as f64;
            !pause.wait(Duration::from_secs_f64(takes))
        });
        if let Some(what) = corruption {
            found.add(id, what);
        }
        Next::Now
    })
}
