//! Tells the store's owner what has become durable, and that storage has failed. The owner
//! learns of nothing after a failure.

use parking_lot::RwLock;

use super::{FatalObserver, FlushObserver, Flushed};
use crate::error::LogError;

pub(super) struct Observers {
    flushed: FlushObserver,
    fatal: FatalObserver,
    /// Whether the owner knows of a failure. Locked during each call.
    has_failed: RwLock<bool>,
}

impl Observers {
    pub fn new(flushed: FlushObserver, fatal: FatalObserver) -> Observers {
        Observers {
            flushed,
            fatal,
            has_failed: RwLock::new(false),
        }
    }

    pub fn tell_flushed(&self, flushed: &[Flushed]) {
        let has_failed = self.has_failed.read();
        if !*has_failed && !flushed.is_empty() {
            (self.flushed)(flushed);
        }
    }

    pub fn tell_failure(&self, error: LogError) {
        let mut has_failed = self.has_failed.write();
        *has_failed = true;
        (self.fatal)(error);
    }
}
