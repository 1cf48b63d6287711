//! Keeps records from waiting longer than the upload interval for a full object, and measures for
//! how long an upload has been due. It runs at every check, also while a round is under way.

use std::time::Duration;

use ottla_model::{Instant, Offset};

use super::{LeaderLog, PendingCut};

#[derive(Debug, Default)]
pub struct UploadTimer {
    /// Records that could be uploaded.
    waiting: Option<WaitingRecords>,
    /// Records that should be uploaded.
    due: Option<WaitingRecords>,
}

#[derive(Debug, Clone, Copy)]
struct WaitingRecords {
    since: Instant,
    end: Offset,
}

impl UploadTimer {
    /// Completes the plan of a leader's log. A pending cut stops uploads at its last stable offset.
    pub fn plan(
        &mut self,
        now: Instant,
        log: Option<&mut LeaderLog>,
        uploaded_to: Offset,
        pending: Option<PendingCut>,
        upload_interval: Duration,
    ) {
        let Some(log) = log else {
            *self = UploadTimer::default();
            return;
        };
        if let Some(pending) =
            pending.filter(|pending| pending.cut.leader_epoch == log.leader_epoch)
        {
            log.plan.limit = log.plan.limit.min(pending.cut.stable);
            log.cut = pending.is_begun.then_some(pending.cut);
        }
        let track = |known: Option<WaitingRecords>, end: Option<Offset>| {
            let end = end.filter(|end| *end > uploaded_to)?;
            let known = known.filter(|known| known.end > uploaded_to);
            Some(known.unwrap_or(WaitingRecords { since: now, end }))
        };
        self.waiting = track(self.waiting, Some(log.plan.limit));
        let waited = self.waiting.map(|waiting| now.since(waiting.since));
        if log.cut.is_some() || waited.is_some_and(|waited| waited >= upload_interval) {
            log.plan.urgent = log.plan.limit;
        }
        self.due = track(self.due, log.plan.next_object(uploaded_to));
        self.check_invariants();
    }

    /// Since when the oldest upload has been due.
    pub fn due_since(&self) -> Option<Instant> {
        self.due.map(|due| due.since)
    }

    pub fn check_invariants(&self) {
        let is_possible = self.due.is_none() || self.waiting.is_some();
        assert!(is_possible, "records are due that may not be uploaded");
    }
}
