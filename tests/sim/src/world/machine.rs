//! A machine with a disk and a clock, and the supervisor that keeps its node running.

use std::sync::Arc;

use ottla_log::SimDisk;
use ottla_node::config::NodeConfig;

use super::dice::{self, Delay};
use super::net::{Host, Net};
use super::os;
use super::process::{Clock, Exit, Process, Timing};
use super::trace;

/// What the reason of an exit says after a failed call of the disk.
const DISK_ERRORS: [&str; 2] = ["(os error 5)", "storage failed earlier"];
const DISK_FULL: &str = "no storage space";

pub struct Machine {
    pub host: Host,
    pub config: NodeConfig,
    pub disk: SimDisk,
    pub clock: Arc<Clock>,
    pub process: Option<Process>,
    /// When the latest process began.
    pub started_at: u64,
    /// The node is not started before this time.
    pub down_until: u64,
    /// The node does not run before this time.
    pub paused_until: u64,
    /// Calls of the disk have failed or will, so the node may end with their error.
    pub has_failing_disk: bool,
    /// A file may be corrupt, so the node may end, or refuse to start.
    pub has_corruption: bool,
    /// The disk has been full, so the node may refuse to start, and say why.
    pub has_been_full: bool,
    timing: Timing,
    net: Net,
    /// The processes that have ended. As with a real one, none of their destructors run.
    ended: Vec<Process>,
}

impl Machine {
    pub fn new(host: Host, config: NodeConfig, timing: Timing, net: &Net) -> Machine {
        Machine {
            host,
            config,
            disk: SimDisk::new(),
            clock: Arc::default(),
            process: None,
            started_at: 0,
            down_until: 0,
            paused_until: 0,
            has_failing_disk: false,
            has_corruption: false,
            has_been_full: false,
            timing,
            net: net.clone(),
            ended: Vec::new(),
        }
    }

    /// A machine with a snapshot of this machine's disk.
    pub fn snapshot(&self, net: &Net) -> Machine {
        let disk = self.disk.fork();
        disk.crash();
        disk.set_free_space(None);
        Machine {
            disk,
            clock: Arc::clone(&self.clock),
            has_corruption: self.has_corruption,
            ..Machine::new(self.host, self.config.clone(), self.timing, net)
        }
    }

    /// Runs for one millisecond.
    pub fn run(&mut self) {
        if self.process.is_none() && self.down_until <= os::now() {
            trace::note("starts");
            self.started_at = os::now();
            let interface = self.net.interface(self.host, self.disk.clone());
            let config = self.config.clone();
            self.process = Some(Process::start(
                config,
                &self.disk,
                &self.clock,
                interface,
                self.timing,
            ));
        }
        let Some(process) = self
            .process
            .as_mut()
            .filter(|_| self.paused_until <= os::now())
        else {
            return;
        };
        self.disk.set_clock(self.clock.now());
        let exit = process.run();
        if self.disk.is_without_power() {
            trace::count("power lost within a step");
            self.cut_power();
        } else if let Some(exit) = exit {
            self.exited(exit);
        }
    }

    fn exited(&mut self, exit: Exit) {
        trace::note(format_args!("exits: {exit:?}"));
        let (host, has_failing_disk) = (self.host, self.has_failing_disk);
        self.kill();
        let reason = match exit {
            Exit::Stopped => return trace::count("controlled shutdown"),
            Exit::CrashedByDrill => return trace::count("node crashed by a drill"),
            Exit::DidNotStart(reason) if self.has_been_full && reason.contains(DISK_FULL) => {
                return trace::count("node did not start on a full disk");
            }
            Exit::DidNotStart(reason) | Exit::Failed(reason) => reason,
        };
        if has_failing_disk && DISK_ERRORS.iter().any(|it| reason.contains(it)) {
            trace::count("node ended by a disk error");
            // After some errors a file system refuses all changes until the machine restarts.
            if dice::percent(50) {
                self.cut_power();
            }
        } else if self.has_corruption {
            trace::count("corrupt disk replaced");
            self.replace_disk();
        } else {
            trace::violation(
                "I9",
                format_args!("node {host} ended without a fault of its disk: {reason}"),
            );
        }
    }

    /// `kill -9`: what was written stays in the page cache.
    pub fn kill(&mut self) {
        if self.disk.is_without_power() {
            return self.cut_power();
        }
        if let Some(process) = &self.process {
            self.net.lock().close_all(process.interface.process);
        }
        self.end();
    }

    /// What was not synced is lost or torn.
    pub fn cut_power(&mut self) {
        trace::note(format_args!("node {} loses power", self.host));
        self.net.lock().cut_power(self.host);
        self.end();
        self.disk.crash_keeping_some(dice::range(0..u64::MAX));
    }

    /// The node ends, and finds an empty disk at its next start.
    pub fn replace_disk(&mut self) {
        self.kill();
        (self.disk, self.has_corruption) = (SimDisk::new(), false);
    }

    fn end(&mut self) {
        self.ended.extend(self.process.take());
        // Without the faults and open files of the process.
        self.disk = self.disk.fork();
        self.paused_until = 0;
        self.down_until = self.down_until.max(os::now() + dice::range(1..500));
    }

    /// Adds this to each sync of the running process.
    pub fn set_sync_ms(&self, sync_ms: u64) {
        if let Some(process) = &self.process {
            process.units.set_sync_ms(sync_ms);
        }
    }

    pub fn set_disk_hung(&self, is_hung: bool) {
        self.process
            .iter()
            .for_each(|it| it.units.set_hung(is_hung));
    }

    /// `None` gives the disk its usual speed back.
    pub fn slow_down_disk(&self, delay: Option<Delay>) {
        if let Some(process) = &self.process {
            process
                .units
                .set_disk_delay(delay.unwrap_or(self.timing.disk));
        }
    }
}
