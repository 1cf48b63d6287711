//! Notices a seed that will never end. It goes by the CPU time of the seed's process, because a
//! process with a low priority may wait long for a core.

use std::time::Duration;

/// How often a process is checked.
pub const INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(600);
/// The unit of the times in `/proc/PID/stat`.
const CLOCK_TICK: Duration = Duration::from_millis(10);

#[derive(Debug, Default)]
pub struct Watchdog {
    cpu_time: Duration,
    /// When the CPU time last grew, since the start of the process.
    last_progress: Duration,
}

impl Watchdog {
    /// Takes the age of the process and its CPU time. The error says why the process is stuck.
    pub fn check(&mut self, age: Duration, cpu_time: Duration) -> Result<(), String> {
        if cpu_time > self.cpu_time {
            (self.cpu_time, self.last_progress) = (cpu_time, age);
        }
        if cpu_time > TIMEOUT {
            Err(format!("a loop: no end after {TIMEOUT:?} of CPU time"))
        } else if age - self.last_progress > TIMEOUT {
            Err(format!("a deadlock: no CPU time was used for {TIMEOUT:?}"))
        } else {
            Ok(())
        }
    }
}

/// The CPU time of a process, or zero if the system does not report it.
pub fn cpu_time(process: u32) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    // The name of the program may contain spaces. `utime` and `stime` are fields 14 and 15.
    let after_name = stat.rsplit(')').next().unwrap_or_default();
    let times = after_name.split_whitespace().skip(11).take(2);
    CLOCK_TICK * times.filter_map(|ticks| ticks.parse::<u32>().ok()).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The first error within a day, for a process that gets so much CPU time in each minute.
    fn verdict(cpu_per_minute: Duration) -> Option<String> {
        let mut watchdog = Watchdog::default();
        (1..24 * 60).find_map(|minute| {
            let age = Duration::from_secs(60) * minute;
            watchdog.check(age, cpu_per_minute * minute).err()
        })
    }

    #[test]
    fn a_starved_process_is_neither_in_a_loop_nor_in_a_deadlock() {
        assert_eq!(verdict(CLOCK_TICK), None);
        assert!(verdict(Duration::from_secs(60)).unwrap().contains("loop"));
        assert!(verdict(Duration::ZERO).unwrap().contains("deadlock"));
    }

    #[test]
    fn the_cpu_time_of_a_busy_process_grows() {
        let (began, before) = (std::time::Instant::now(), cpu_time(std::process::id()));
        while cpu_time(std::process::id()) == before {
            assert!(began.elapsed() < Duration::from_secs(60));
        }
    }
}
