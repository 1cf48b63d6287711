//! Why a node cannot use its directory or its ports, and whether waiting may help.

use std::time::Duration;

/// How long a node waits for the lock and the ports of a process that was just killed: the kernel
/// releases them when its last thread has ended.
const PATIENCE: Duration = Duration::from_millis(1_000);
const PAUSE: Duration = Duration::from_millis(20);

/// A refusal in one line: the key that caused it, and the remedy.
#[derive(Debug)]
pub struct Refusal {
    pub reason: String,
    /// Whether an ending process may be about to release what is needed.
    may_pass: bool,
}

impl Refusal {
    pub fn passing(reason: String) -> Refusal {
        Refusal {
            reason,
            may_pass: true,
        }
    }

    pub fn lasting(reason: String) -> Refusal {
        Refusal {
            reason,
            may_pass: false,
        }
    }
}

/// Repeats an attempt until it succeeds, waiting cannot help, or the time is up.
pub async fn patiently<T>(mut attempt: impl FnMut() -> Result<T, Refusal>) -> Result<T, String> {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(refusal) if !refusal.may_pass || tokio::time::Instant::now() >= deadline => {
                return Err(refusal.reason);
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}
