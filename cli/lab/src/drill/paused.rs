//! A process that a drill has paused. It continues when the drill lets it, and also when the drill
//! ends in any other way, even by `kill -9`.

use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;
use rustix::process::Signal;

use crate::dev;

/// Waits until its standard input is closed, which the kernel does when the drill ends.
const WAKE: &str = "read -r _; kill -CONT \"$0\"";

/// The process continues when this is dropped.
pub struct Paused {
    process: u32,
    waker: Child,
}

impl Paused {
    pub fn new(process: u32) -> anyhow::Result<Paused> {
        let waker = Command::new("sh")
            .args(["-c", WAKE, &process.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            // Ctrl-C in a terminal reaches the drill's group only.
            .process_group(0)
            .spawn()
            .context("cannot start a shell, which would let the node continue")?;
        let paused = Paused { process, waker };
        dev::send(process, Signal::STOP)?;
        Ok(paused)
    }
}

impl Drop for Paused {
    fn drop(&mut self) {
        // It may have ended meanwhile.
        let _ = dev::send(self.process, Signal::CONT);
        drop(self.waker.stdin.take());
        let _ = self.waker.wait();
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, Instant};

    use super::*;

    /// Waits until the process is stopped, or is not.
    fn wait_stopped(process: u32, expected: bool) {
        let deadline = Instant::now() + Duration::from_secs(10);
        let is_stopped = || {
            let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap();
            stat.rsplit_once(") ").unwrap().1.starts_with('T')
        };
        while is_stopped() != expected {
            assert!(Instant::now() < deadline, "stopped: {}", !expected);
            std::thread::yield_now();
        }
    }

    #[test]
    fn a_paused_process_continues_even_if_nobody_lets_it() {
        let mut node = Command::new("sleep").arg("60").spawn().unwrap();
        let paused = Paused::new(node.id()).unwrap();
        wait_stopped(node.id(), true);
        drop(paused);
        wait_stopped(node.id(), false);
        // When the drill is killed, nothing is dropped, but the kernel closes the pipe.
        let mut paused = std::mem::ManuallyDrop::new(Paused::new(node.id()).unwrap());
        wait_stopped(node.id(), true);
        drop(paused.waker.stdin.take());
        wait_stopped(node.id(), false);
        paused.waker.wait().unwrap();
        node.kill().unwrap();
        node.wait().unwrap();
    }
}
