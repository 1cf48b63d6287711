//! Starts a broker's units of background work, and ends them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla_log::unit::{Next, Signal, Unit};
use ottla_shell::env;
use parking_lot::Mutex;

/// Set once, and seen by every unit that it has started.
#[derive(Debug, Default)]
pub struct Stop {
    is_stopped: AtomicBool,
    signals: Mutex<Vec<Arc<Signal>>>,
}

impl Stop {
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::SeqCst);
        self.signals.lock().iter().for_each(|signal| signal.set());
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::SeqCst)
    }

    /// Starts a unit that calls `step` until it is stopped. Only the stop sets its signal.
    pub fn start(
        self: &Arc<Self>,
        name: &'static str,
        step: impl FnMut(&Pause) -> Next + Send + 'static,
    ) -> Result<(), String> {
        let signal = Arc::new(Signal::default());
        self.signals.lock().push(Arc::clone(&signal));
        let pause = Pause {
            stop: Arc::clone(self),
            signal: Arc::clone(&signal),
        };
        let started = env::scheduler().start(name, signal, Box::new(Stoppable { step, pause }));
        started.map_err(|error| format!("cannot start the thread '{name}': {error}"))
    }
}

/// Lets a step wait without delaying the stop.
pub struct Pause {
    stop: Arc<Stop>,
    signal: Arc<Signal>,
}

impl Pause {
    pub fn is_stopped(&self) -> bool {
        self.stop.is_stopped()
    }

    /// Waits for this long, or until the stop. Returns whether the unit is stopped.
    pub fn wait(&self, how_long: Duration) -> bool {
        if !self.stop.is_stopped() {
            env::scheduler().wait(&self.signal, Some(how_long));
        }
        self.stop.is_stopped()
    }
}

struct Stoppable<F> {
    step: F,
    pause: Pause,
}

impl<F: FnMut(&Pause) -> Next + Send + 'static> Unit for Stoppable<F> {
    fn step(&mut self) -> Next {
        let stop = &self.pause.stop;
        let next = (!stop.is_stopped()).then(|| (self.step)(&self.pause));
        // A pause of the step may have cleared the signal.
        next.filter(|_| !stop.is_stopped()).unwrap_or(Next::Never)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{RecvTimeoutError, channel};

    use super::*;

    const HOUR: Duration = Duration::from_secs(3_600);

    #[test]
    fn a_unit_ends_at_once_whether_it_waits_in_a_step_or_between_steps() {
        for waits_in_step in [false, true] {
            let (stop, (stepping, steps)) = (Arc::new(Stop::default()), channel());
            let step = move |pause: &Pause| {
                stepping.send(()).unwrap();
                assert!(!waits_in_step || pause.wait(HOUR));
                Next::OnSignal(Some(HOUR))
            };
            stop.start("test", step).unwrap();
            steps.recv().unwrap();
            stop.stop();
            let ended = steps.recv_timeout(Duration::from_secs(60));
            assert_eq!(ended, Err(RecvTimeoutError::Disconnected));
        }
    }
}
