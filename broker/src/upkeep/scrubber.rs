//! Reads all stored data again at a steady, low rate, so that damage is found while other replicas
//! are intact.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_broker_base::config::ScrubPace;
use ottla_broker_base::stop::Stop;
use ottla_broker_replicas::dirs::LogDir;
use ottla_log::unit::Next;
use ottla_model::Offset;

/// Reads the segments of a directory, one log in each step and round after round, until stopped.
pub fn start(dir: Arc<LogDir>, pace: ScrubPace, stop: &Arc<Stop>) -> Result<(), String> {
    let mut round = None;
    stop.start("log-scrub", move |pause| {
        if !dir.is_online() {
            return Next::Never;
        }
        let store = &dir.store;
        let (began, logs) = round.get_or_insert_with(|| (Instant::now(), store.ids().into_iter()));
        let Some(id) = logs.next() else {
            let rest = pace.interval.saturating_sub(began.elapsed());
            if rest.is_zero() {
                round = None;
            }
            return Next::OnSignal(Some(rest));
        };
        if let Some(log) = store.get(id) {
            log.scrub(Offset::ZERO..Offset(i64::MAX), &mut |bytes| {
                let takes = bytes as f64 / pace.bytes_per_second as f64;
                !pause.wait(Duration::from_secs_f64(takes))
            });
        }
        Next::Now
    })
}
