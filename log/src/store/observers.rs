//! Tells the store's owner what has become durable, and that storage has failed. The journal and
//! the lane both do. The owner is called by one of them at a time, and learns of nothing after a
//! failure.

use parking_lot::Mutex;

use super::{FatalObserver, FlushObserver, Flushed};
use crate::error::LogError;

pub(super) struct Observers {
    flushed: FlushObserver,
    fatal: FatalObserver,
    /// Whether the owner knows of a failure. Locked during each call.
    has_failed: Mutex<bool>,
}

impl Observers {
    pub fn new(flushed: FlushObserver, fatal: FatalObserver) -> Observers {
        Observers {
            flushed,
            fatal,
            has_failed: Mutex::new(false),
        }
    }

    pub fn tell_flushed(&self, flushed: &[Flushed]) {
        let has_failed = self.has_failed.lock();
        if !*has_failed && !flushed.is_empty() {
            (self.flushed)(flushed);
        }
    }

    pub fn tell_failure(&self, error: LogError) {
        let mut has_failed = self.has_failed.lock();
        *has_failed = true;
        (self.fatal)(error);
    }
}
