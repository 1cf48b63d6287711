//! Any Unix system, such as macOS. All IO goes through the page cache.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::io::Errno;
use rustix::process::{Pid, Resource, Signal, getpid, getppid, getrlimit, kill_process};
use rustix::time::{ClockId, clock_gettime};

use crate::{Platform, Usage};

const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) struct Portable;

fn output(program: &str, arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new(program);
    let output = command.args(arguments).stdin(Stdio::null()).output();
    let output = output.map_err(|it| io::Error::new(it.kind(), format!("{program}: {it}")))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

fn ps(column: &str, pid: u32) -> io::Result<String> {
    output("ps", &["-o", &format!("{column}="), "-p", &pid.to_string()])
}

/// The seconds in `[[days-]hours:]minutes:seconds`.
fn elapsed_seconds(text: &str) -> Option<u64> {
    let parts = text.rsplit([':', '-']).zip([1, 60, 3_600, 86_400]);
    parts
        .map(|(part, unit)| Some(part.parse::<u64>().ok()? * unit))
        .sum()
}

/// The local port in a line of `lsof -Fn`.
fn local_port(line: &str) -> Option<u16> {
    let local = line.strip_prefix('n')?.split("->").next()?;
    local.rsplit_once(':')?.1.parse().ok()
}

impl Platform for Portable {
    fn open_direct(&self, _: &OpenOptions, _: &Path) -> io::Result<Option<File>> {
        Ok(None)
    }

    fn end_direct(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn allocate(&self, _: &File, _: std::ops::Range<u64>) -> io::Result<bool> {
        Ok(false)
    }

    fn start_write_back(&self, _: &File, _: u64, _: u64) -> io::Result<()> {
        Ok(())
    }

    fn wait_for_write_back(&self, _: &File) -> io::Result<()> {
        Ok(())
    }

    fn disable_read_ahead(&self, _: &File) {}

    fn read_ahead(&self, _: &File, _: u64, _: u64) {}

    fn read_cached(&self, _: &File, _: u64, _: usize, _: &mut Vec<u8>) -> io::Result<usize> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn memory_limit_bytes(&self) -> Option<u64> {
        None
    }

    fn can_sync_file_system(&self, _: &File) -> io::Result<bool> {
        Ok(false)
    }

    fn sync_file_system(&self, _: &File) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn exit_with_parent(&self) -> io::Result<()> {
        let parent = getppid();
        let watch = move || {
            while getppid() == parent {
                std::thread::sleep(PARENT_CHECK_INTERVAL);
            }
            // A process may always signal itself.
            let _ = kill_process(getpid(), Signal::KILL);
        };
        let thread = std::thread::Builder::new().name("parent".to_owned());
        thread.spawn(watch).map(drop)
    }

    fn has_exited(&self, pid: u32) -> bool {
        let process = i32::try_from(pid).ok().and_then(Pid::from_raw);
        process.is_none_or(|it| rustix::process::test_kill_process(it) == Err(Errno::SRCH))
            || ps("stat", pid).is_ok_and(|state| state.starts_with('Z'))
    }

    fn command_lines(&self) -> io::Result<BTreeMap<u32, Vec<String>>> {
        let process = |line: &str| {
            let mut words = line.split_whitespace().map(str::to_owned);
            Some((words.next()?.parse().ok()?, words.collect()))
        };
        Ok(output("ps", &["-A", "-o", "pid=", "-o", "args="])?
            .lines()
            .filter_map(process)
            .collect())
    }

    fn tcp_ports(&self, pid: u32) -> io::Result<BTreeSet<u16>> {
        let listed = output(
            "lsof",
            &["-nP", "-a", "-iTCP", "-Fn", "-p", &pid.to_string()],
        )?;
        Ok(listed.lines().filter_map(local_port).collect())
    }

    fn set_thread_niceness(&self, _: i32) -> io::Result<()> {
        Ok(())
    }

    fn usage(&self) -> Usage {
        let column = |name| ps(name, std::process::id()).unwrap_or_default();
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let now = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        let age = elapsed_seconds(&column("etime"));
        Usage {
            cpu_seconds: cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9,
            resident_bytes: 1024 * column("rss").parse().unwrap_or(0),
            open_files: fs::read_dir("/dev/fd").map_or(0, |it| it.skip(1).count() as u64),
            open_files_max: getrlimit(Resource::Nofile).current.unwrap_or(0),
            start_time: age.map_or(0, |age| now.as_secs().saturating_sub(age)) as f64,
        }
    }

    fn private_memory_bytes(&self) -> u64 {
        1024 * ps("rss", std::process::id()).map_or(0, |it| it.parse().unwrap_or(0))
    }

    fn volunteer_for_oom_kill(&self) {}

    fn own_program(&self) -> io::Result<std::path::PathBuf> {
        std::env::current_exe()
    }

    fn disk_bytes(&self) -> (u64, u64) {
        (0, 0)
    }

    fn thread_cpu_seconds(&self) -> BTreeMap<String, f64> {
        BTreeMap::new()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_ps_and_lsof_is_read() {
        assert_eq!(elapsed_seconds("01:02"), Some(62));
        assert_eq!(elapsed_seconds("2-01:00:03"), Some(176_403));
        assert_eq!(elapsed_seconds(""), None);
        assert_eq!(local_port("n127.0.0.1:50123->127.0.0.1:9093"), Some(50_123));
        assert_eq!(local_port("n[::1]:9092"), Some(9_092));
        assert_eq!(local_port("p42"), None);
    }
}
