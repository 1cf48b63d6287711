//! The units and blocking calls of one process, stepped by the seed. A step takes no time; the time
//! that the disk would take passes between steps.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_log::SimDisk;
use ottla_log::unit::{Next, Scheduler, Signal, Unit};
use parking_lot::Mutex;

use super::dice::{self, Delay};
use super::{os, trace};

/// The most steps of a process in one millisecond.
const STEPS_MAX: usize = 64;
/// The longest that a step waits for the timers of other units in total. The limit is below the
/// interval of checkpoints, so that their timer hides no lost signal.
const TIMER_WAIT_MAX: Duration = Duration::from_secs(5);
/// A full disk gets its space back when a step has slept for so long.
const FULL_DISK_WAIT_MAX: Duration = Duration::from_secs(2);

pub struct Units(Mutex<State>);

struct State {
    all: Vec<Started>,
    disk: SimDisk,
    next_number: u64,
    disk_delay: DiskDelay,
    /// Nothing that needs the disk gets a step.
    is_hung: bool,
    /// How long the running step has slept.
    slept: Duration,
    /// The part of `slept` that waited for timers. The rest are sleeps, such as slow syncs.
    timer_wait: Duration,
}

/// The time before a step of a unit.
#[derive(Clone, Copy)]
struct DiskDelay {
    drawn: Delay,
    /// A write and its sync are two steps, and each takes half of this in addition.
    sync_ms: u64,
}

impl DiskDelay {
    fn draw(self, needs: Needs) -> u64 {
        self.drawn.draw()
            + if needs == Needs::Disk {
                self.sync_ms / 2
            } else {
                0
            }
    }
}

/// What the steps of a unit wait for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Needs {
    Disk,
    Cpu,
}

struct Started {
    number: u64,
    name: &'static str,
    signal: Arc<Signal>,
    /// `None` during a step.
    unit: Option<Box<dyn Unit>>,
    state: Waits,
    needs: Needs,
}

#[derive(Clone, Copy)]
enum Waits {
    /// For its signal, at most until this time.
    ForSignal(u64),
    /// It has work, and does it at this time.
    ForDisk(u64),
}

impl fmt::Debug for Units {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Units")
    }
}

impl Units {
    pub fn new(disk: SimDisk, disk_delay: Delay) -> Units {
        Units(Mutex::new(State {
            all: Vec::new(),
            disk,
            next_number: 0,
            is_hung: false,
            disk_delay: DiskDelay {
                drawn: disk_delay,
                sync_ms: 0,
            },
            slept: Duration::ZERO,
            timer_wait: Duration::ZERO,
        }))
    }

    pub fn add(&self, name: &'static str, signal: Arc<Signal>, unit: Box<dyn Unit>, needs: Needs) {
        let mut state = self.0.lock();
        state.next_number += 1;
        let (number, at) = (state.next_number, os::now() + state.disk_delay.draw(needs));
        state.all.push(Started {
            number,
            name,
            signal,
            unit: Some(unit),
            state: Waits::ForDisk(at),
            needs,
        });
    }

    pub fn set_disk_delay(&self, delay: Delay) {
        self.0.lock().disk_delay.drawn = delay;
    }

    pub fn set_sync_ms(&self, sync_ms: u64) {
        self.0.lock().disk_delay.sync_ms = sync_ms;
    }

    pub fn set_hung(&self, is_hung: bool) {
        self.0.lock().is_hung = is_hung;
    }

    /// Does the steps that are due, as long as `is_alive` holds.
    pub fn run(&self, is_alive: impl Fn() -> bool) {
        let is_hung = self.0.lock().is_hung;
        let is_due =
            |_: &dyn Unit, needs, at| at <= os::now() && !(is_hung && needs == Needs::Disk);
        for _ in 0..STEPS_MAX {
            let Some(number) = self.choose(is_due).filter(|_| is_alive()) else {
                return;
            };
            self.step(number);
            let mut state = self.0.lock();
            (state.slept, state.timer_wait) = (Duration::ZERO, Duration::ZERO);
        }
    }

    /// One of the units that have work, and that `may_step` accepts with the time of that work.
    fn choose(&self, may_step: impl Fn(&dyn Unit, Needs, u64) -> bool) -> Option<u64> {
        let State {
            all, disk_delay, ..
        } = &mut *self.0.lock();
        let mut numbers = Vec::new();
        for started in all {
            let Some(unit) = &started.unit else { continue };
            if let Waits::ForSignal(until) = started.state
                && (started.signal.take() || until <= os::now())
            {
                started.state = Waits::ForDisk(os::now() + disk_delay.draw(started.needs));
            }
            if matches!(started.state, Waits::ForDisk(at) if may_step(&**unit, started.needs, at)) {
                numbers.push(started.number);
            }
        }
        (!numbers.is_empty()).then(|| dice::pick(&numbers))
    }

    fn step(&self, number: u64) {
        let mut unit = {
            let mut state = self.0.lock();
            let started = state.find(number);
            trace::hash(started.name);
            started.unit.take().expect("a unit between two steps")
        };
        let next = unit.step();
        let mut state = self.0.lock();
        let ended = os::now() + millis(state.slept);
        let waits = match next {
            Next::Now => Waits::ForDisk(ended + state.disk_delay.draw(state.find(number).needs)),
            Next::OnSignal(timeout) => {
                Waits::ForSignal(timeout.map_or(u64::MAX, |it| ended.saturating_add(millis(it))))
            }
            Next::Never => {
                state.all.retain(|it| it.number != number);
                // Dropping a unit may wait for others.
                return drop(state);
            }
        };
        let started = state.find(number);
        (started.unit, started.state) = (Some(unit), waits);
    }
}

impl State {
    fn sleep(&mut self, time: Duration) {
        self.slept += time;
        // No fault can end during a step, so a write that waits for space would wait forever.
        if self.slept >= FULL_DISK_WAIT_MAX {
            self.disk.set_free_space(None);
        }
    }

    /// Lets time pass until the next timer of a unit that is waited for, such as a lane that
    /// lingers, and returns that unit.
    fn sleep_until_timer(&mut self) -> Option<u64> {
        let timers = self.all.iter().filter_map(|it| match (&it.unit, it.state) {
            (Some(unit), Waits::ForSignal(until)) if unit.is_waited_for() => {
                Some((until.saturating_sub(os::now()), it.number))
            }
            _ => None,
        });
        let (due_in_ms, number) = timers.min()?;
        let wait = Duration::from_millis(due_in_ms).saturating_sub(self.slept);
        self.slept += wait;
        self.timer_wait += wait;
        (self.timer_wait <= TIMER_WAIT_MAX).then_some(number)
    }

    fn find(&mut self, number: u64) -> &mut Started {
        let found = self.all.iter_mut().find(|it| it.number == number);
        found.expect("a unit that has not ended")
    }
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros().div_ceil(1_000)).unwrap_or(u64::MAX)
}

impl Scheduler for Units {
    fn start(
        &self,
        name: &'static str,
        signal: Arc<Signal>,
        unit: Box<dyn Unit>,
    ) -> io::Result<()> {
        self.add(name, signal, unit, Needs::Disk);
        Ok(())
    }

    /// A sleep delays the caller's next step. A wait for another unit runs that one at once.
    fn wait(&self, signal: &Signal, timeout: Option<Duration>) {
        while !signal.take() {
            if let Some(timeout) = timeout {
                return self.0.lock().sleep(timeout);
            }
            self.await_progress();
        }
    }

    fn await_progress(&self) {
        let number = self.choose(|unit, _, _| unit.is_waited_for());
        let number = number.or_else(|| self.0.lock().sleep_until_timer());
        self.step(number.expect("a deadlock: the units that a call waits for have no work"));
    }

    fn now(&self) -> Instant {
        Instant::now() + self.0.lock().slept
    }

    fn threads(&self, _: usize) -> usize {
        1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for a timer of one second so many times, and then sets its signal.
    struct Timers(u64, Arc<Signal>);

    impl Unit for Timers {
        fn step(&mut self) -> Next {
            if self.0 == 0 {
                self.1.set();
                return Next::Never;
            }
            self.0 -= 1;
            Next::OnSignal(Some(Duration::from_secs(1)))
        }

        fn is_waited_for(&self) -> bool {
            true
        }
    }

    /// The time of a call that sleeps for ten seconds, and then waits for so many timers.
    fn wait_after_a_sleep(timers: u64) -> Duration {
        let units = Units::new(SimDisk::new(), Delay { usual: 0, rare: 0 });
        let expired = Arc::<Signal>::default();
        let unit = Box::new(Timers(timers, Arc::clone(&expired)));
        units.add("timers", Arc::default(), unit, Needs::Disk);
        units.wait(&expired, Some(Duration::from_secs(10)));
        units.wait(&expired, None);
        units.0.lock().slept
    }

    #[test]
    fn a_sleep_does_not_count_as_a_wait_for_timers() {
        assert_eq!(wait_after_a_sleep(5), Duration::from_secs(15));
    }

    #[test]
    #[should_panic(expected = "a deadlock")]
    fn a_periodic_timer_does_not_hide_a_deadlock() {
        wait_after_a_sleep(6);
    }
}
