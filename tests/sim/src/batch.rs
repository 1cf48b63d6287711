//! Runs many seeds, each in a process of its own, and sums up.

use std::collections::BTreeMap;
use std::io::Read as _;
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use crate::watchdog::{self, Watchdog};
use crate::world::trace::Outcome;

const PROGRESS_SEEDS: u64 = 250;

#[derive(Debug)]
pub struct Batch {
    pub jobs: usize,
    /// No seed is begun after this time.
    pub duration: Option<Duration>,
    pub is_run_twice: bool,
    pub keeps_going: bool,
}

#[derive(Debug, Default)]
pub struct Summary {
    pub seeds: u64,
    pub failed: Vec<u64>,
    pub simulated: Duration,
    /// The sum of the times that the seeds took.
    pub real: Duration,
    /// For each counter: in how many seeds it was counted, and how often in all.
    pub counters: BTreeMap<String, (u64, u64)>,
}

impl Batch {
    pub fn run(&self, seeds: impl Iterator<Item = u64> + Send) -> Summary {
        let (seeds, summary, began) = (
            Mutex::new(seeds),
            Mutex::new(Summary::default()),
            Instant::now(),
        );
        let work = || {
            while self.duration.is_none_or(|it| began.elapsed() < it)
                && (self.keeps_going || summary.lock().failed.is_empty())
            {
                let Some(seed) = seeds.lock().next() else {
                    return;
                };
                let began = Instant::now();
                let mut outcome = in_process(seed);
                let took = began.elapsed();
                if self.is_run_twice {
                    outcome = compared(outcome, &in_process(seed));
                }
                summary.lock().add(seed, outcome, took);
            }
        };
        std::thread::scope(|scope| (0..self.jobs).for_each(|_| drop(scope.spawn(work))));
        summary.into_inner()
    }
}

impl Summary {
    fn add(&mut self, seed: u64, outcome: Outcome, took: Duration) {
        if let Some(violation) = outcome.violation {
            let program = std::env::args().next().unwrap_or_default();
            println!("seed {seed}: {violation}\n    {program} replay {seed}");
            self.failed.push(seed);
        }
        self.seeds += 1;
        if self.seeds.is_multiple_of(PROGRESS_SEEDS) {
            eprintln!("{} seeds so far, {} failed", self.seeds, self.failed.len());
        }
        self.simulated += Duration::from_millis(outcome.simulated_ms);
        self.real += took;
        for (name, count) in outcome.counters {
            let (seeds, total) = self.counters.entry(name).or_default();
            (*seeds, *total) = (*seeds + 1, *total + count);
        }
    }
}

/// The first outcome, with a violation if the second differs.
fn compared(mut first: Outcome, second: &Outcome) -> Outcome {
    if first != *second {
        let [one, other] = [&first, second].map(Outcome::verdict);
        first.violation = Some(format!("two runs differ: {one}; {other}"));
    }
    first
}

/// The child's side of [`in_process`]: it ends when its parent does, which closes its input.
pub fn end_with_parent() {
    std::thread::spawn(|| {
        let _ = std::io::stdin().read(&mut [0]);
        std::process::exit(1);
    });
}

fn in_process(seed: u64) -> Outcome {
    // This path stays valid when a build replaces the program.
    let mut command = Command::new("/proc/self/exe");
    command
        .args(["outcome", &seed.to_string()])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null());
    let mut child = command.spawn().expect("a process");
    // Kept open while the child runs.
    let _input = child.stdin.take();
    let (mut output, (sender, read)) = (child.stdout.take().expect("a pipe"), mpsc::channel());
    std::thread::spawn(move || {
        let mut text = String::new();
        let _ = sender.send(output.read_to_string(&mut text).map(|_| text));
    });
    let (began, mut watchdog) = (Instant::now(), Watchdog::default());
    let text = loop {
        match read.recv_timeout(watchdog::INTERVAL) {
            Err(RecvTimeoutError::Timeout) => {}
            received => break Ok(received.ok().and_then(Result::ok).unwrap_or_default()),
        }
        if let Err(stuck) = watchdog.check(began.elapsed(), watchdog::cpu_time(child.id())) {
            let _ = child.kill();
            break Err(stuck);
        }
    };
    let status = child.wait().expect("the status of a process");
    let violation = match text {
        Ok(text) => match serde_json::from_str(&text) {
            Ok(outcome) => return outcome,
            Err(_) => format!("the simulation ended with {status}"),
        },
        Err(stuck) => stuck,
    };
    Outcome {
        violation: Some(violation),
        ..Outcome::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn runs_that_differ_keep_both_verdicts() {
        let outcome = |hash, violation: &str| Outcome {
            hash,
            violation: Some(violation.to_owned()),
            ..Outcome::default()
        };
        assert_eq!(
            compared(outcome(1, "I1"), &outcome(1, "I1")),
            outcome(1, "I1")
        );
        let text = compared(outcome(1, "I1"), &outcome(0, "killed"))
            .violation
            .unwrap();
        assert!(
            text.contains("0001: I1") && text.contains("killed"),
            "{text}"
        );
    }
}
