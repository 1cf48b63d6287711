//! Reads all stored data again at a steady, low rate, so that damage is found while other replicas
//! are intact.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_broker_base::config::ScrubPace;
use ottla_broker_base::stop::Stop;
use ottla_broker_replicas::DamageFound;
use ottla_broker_replicas::dirs::{LogDir, LogDirs};
use ottla_log::unit::Next;

/// How often an idle scrubber asks the store for lost retained files.
const LOSS_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Reads the segments of a directory, one log in each step and round after round, until stopped.
/// The search for lost retained files does not wait for a round.
pub fn start(
    dirs: Arc<LogDirs>,
    dir: Arc<LogDir>,
    found: Arc<DamageFound>,
    pace: ScrubPace,
    stop: &Arc<Stop>,
) -> Result<(), String> {
    let mut round = None;
    stop.start("log-scrub", move |pause| {
        if !dir.is_online() {
            return Next::Never;
        }
        let store = &dir.store;
        let report = |id, what| {
            // The replica may be in another directory by now.
            if dirs.home(id).is_some_and(|home| home.id == dir.id) {
                found.add(id, what);
            }
        };
        let find_losses = || store.find_lost_extents(&|| !pause.is_stopped(), &mut &report);
        find_losses();
        let (began, logs) = round.get_or_insert_with(|| (Instant::now(), store.ids().into_iter()));
        let Some(id) = logs.next() else {
            let rest = pace.interval.saturating_sub(began.elapsed());
            if rest.is_zero() {
                round = None;
            }
            return Next::OnSignal(Some(rest.min(LOSS_CHECK_INTERVAL)));
        };
        let corruption = store.scrub(id, &mut |bytes| {
            find_losses();
            let takes = bytes as f64 / pace.bytes_per_second as f64;
            !pause.wait(Duration::from_secs_f64(takes))
        });
        if let Some(what) = corruption {
            report(id, what);
        }
        Next::Now
    })
}
