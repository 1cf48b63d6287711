//! Background work as *units*: each does one step and returns. A [`Scheduler`] decides when and
//! where steps run. [`Threads`] gives each unit a thread; a simulation runs all of them on one.

use std::fmt::Debug;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Wake;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

/// When a unit needs its next step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Next {
    Now,
    /// When its signal is set, or after the timeout if there is one.
    OnSignal(Option<Duration>),
    Never,
}

/// Background work that may block on the disk.
pub trait Unit: Send + 'static {
    fn step(&mut self) -> Next;

    /// Whether others block until this unit has done something. Such a unit must not take a lock
    /// that they hold meanwhile.
    fn is_waited_for(&self) -> bool {
        false
    }
}

/// Wakes one waiter. A signal that is set while nobody waits ends the next wait.
#[derive(Debug, Default)]
pub struct Signal {
    is_set: AtomicBool,
    lock: Mutex<()>,
    changed: Condvar,
}

impl Signal {
    pub fn set(&self) {
        if !self.is_set.swap(true, Ordering::AcqRel) {
            // The waiter is either before its check or in its wait.
            drop(self.lock.lock());
            self.changed.notify_one();
        }
    }

    /// Clears the signal, and returns whether it was set.
    pub fn take(&self) -> bool {
        // The simulation polls all signals in each millisecond, and a load is cheaper than a swap.
        self.is_set.load(Ordering::Acquire) && self.is_set.swap(false, Ordering::AcqRel)
    }

    fn block(&self, timeout: Option<Duration>) {
        let mut lock = self.lock.lock();
        let is_clear = |(): &mut ()| !self.take();
        match timeout {
            None => self.changed.wait_while(&mut lock, is_clear),
            Some(timeout) => _ = self.changed.wait_while_for(&mut lock, is_clear, timeout),
        }
    }
}

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.set();
    }
}

/// How often [`Shared::wait_until`] looks.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Runs units, and is the only way in which blocking code waits or reads the time.
pub trait Scheduler: Debug + Send + Sync + 'static {
    /// Steps a unit until it returns [`Next::Never`], and drops it then.
    fn start(&self, name: &'static str, signal: Arc<Signal>, unit: Box<dyn Unit>)
    -> io::Result<()>;
    /// Blocks until the signal is set or the timeout has passed, and clears the signal.
    fn wait(&self, signal: &Signal, timeout: Option<Duration>);
    /// Lets the units that are waited for work, before the caller looks at their progress again.
    fn await_progress(&self) {
        self.wait(&Signal::default(), Some(POLL_INTERVAL));
    }
    /// The monotonic time.
    fn now(&self) -> Instant;
    /// How many of the requested threads one step may use.
    fn threads(&self, requested: usize) -> usize;
}

/// The scheduler that gives each unit a thread.
#[derive(Debug, Clone, Copy, Default)]
pub struct Threads;

impl Threads {
    pub fn scheduler() -> Arc<dyn Scheduler> {
        Arc::new(Threads)
    }
}

impl Scheduler for Threads {
    fn start(
        &self,
        name: &'static str,
        signal: Arc<Signal>,
        mut unit: Box<dyn Unit>,
    ) -> io::Result<()> {
        let run = move || {
            loop {
                match unit.step() {
                    Next::Now => {}
                    Next::OnSignal(timeout) => signal.block(timeout),
                    Next::Never => return,
                }
            }
        };
        let thread = std::thread::Builder::new().name(name.to_owned());
        thread.spawn(run).map(drop)
    }

    fn wait(&self, signal: &Signal, timeout: Option<Duration>) {
        signal.block(timeout);
    }

    fn now(&self) -> Instant {
        Instant::now()
    }

    fn threads(&self, requested: usize) -> usize {
        requested.max(1)
    }
}

/// A unit that was started, and whose end can be waited for.
#[derive(Debug)]
pub(crate) struct Started {
    scheduler: Arc<dyn Scheduler>,
    ended: Arc<Signal>,
}

impl Started {
    pub fn start(
        scheduler: &Arc<dyn Scheduler>,
        name: &'static str,
        signal: Arc<Signal>,
        unit: impl Unit,
    ) -> io::Result<Started> {
        let ended = Arc::new(Signal::default());
        let _ended = SetOnDrop(Arc::clone(&ended));
        scheduler.start(name, signal, Box::new(Joinable { unit, _ended }))?;
        let scheduler = Arc::clone(scheduler);
        Ok(Started { scheduler, ended })
    }

    /// Blocks until the unit has ended or panicked, and is dropped.
    pub fn join(self) {
        self.scheduler.wait(&self.ended, None);
    }
}

struct Joinable<U> {
    unit: U,
    /// Dropped after the unit.
    _ended: SetOnDrop,
}

impl<U: Unit> Unit for Joinable<U> {
    fn step(&mut self) -> Next {
        self.unit.step()
    }

    fn is_waited_for(&self) -> bool {
        true
    }
}

struct SetOnDrop(Arc<Signal>);

impl Drop for SetOnDrop {
    fn drop(&mut self) {
        self.0.set();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::{Receiver, Sender, TryRecvError, channel};

    use super::*;

    struct Echo(Receiver<u32>, Sender<u32>);

    impl Unit for Echo {
        fn step(&mut self) -> Next {
            match self.0.try_recv() {
                Ok(number) => self.1.send(number).map_or(Next::Never, |()| Next::Now),
                Err(TryRecvError::Empty) => Next::OnSignal(None),
                Err(TryRecvError::Disconnected) => Next::Never,
            }
        }
    }

    #[test]
    fn no_signal_is_lost_and_a_unit_is_dropped_before_its_join_returns() {
        let scheduler = Threads::scheduler();
        let ((ask, asked), (answer, answered)) = (channel(), channel());
        let signal = Arc::new(Signal::default());
        let echo = Started::start(&scheduler, "echo", signal.clone(), Echo(asked, answer));
        for number in 0..20_000 {
            ask.send(number).unwrap();
            signal.set();
            assert_eq!(answered.recv_timeout(Duration::from_secs(20)), Ok(number));
        }
        drop(ask);
        signal.set();
        echo.unwrap().join();
        assert_eq!(answered.try_recv(), Err(TryRecvError::Disconnected));
    }

    #[test]
    fn a_wait_clears_the_signal() {
        let signal = Signal::default();
        signal.set();
        Threads.wait(&signal, None);
        assert!(!signal.take());
        Threads.wait(&signal, Some(Duration::from_millis(1)));
    }
}
