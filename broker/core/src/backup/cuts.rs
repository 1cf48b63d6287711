//! The cuts of the logs that one broker leads, for one attempt of a restore point. A partition's
//! uploads stop at its cut's last stable offset until the point has noted that manifest. So the
//! cuts have a lease: without requests from the attempt, they are given up and uploads go on.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::backup::Captured;
use ottla_model::error::ApiError;
use ottla_model::tier::TierChange;
use ottla_model::{ErrorCode, Instant, LeaderEpoch, TopicIdPartition};

use crate::tier::{Cut, PendingCut};

const LEASE: Duration = Duration::from_secs(5);
const UPLOAD_TIMEOUT_MIN: Duration = Duration::from_secs(20);

#[derive(Debug, Default)]
pub struct LogCuts(Option<AttemptCuts>);

#[derive(Debug)]
struct AttemptCuts {
    attempt: u64,
    began: Instant,
    lease_end: Instant,
    /// Whether the attempt has asked for the uploads, which it does after its point has begun.
    is_begun: bool,
    pending: BTreeMap<TopicIdPartition, Arc<Cut>>,
    uploaded: Vec<TierChange>,
}

impl LogCuts {
    /// Replaces the cuts of any earlier attempt, and lists the partitions with their leader epochs.
    pub fn begin(
        &mut self,
        now: Instant,
        attempt: u64,
        cuts: BTreeMap<TopicIdPartition, Arc<Cut>>,
    ) -> Captured {
        let led = cuts.iter().map(|(id, cut)| (*id, cut.leader_epoch));
        let captured = Captured {
            led: led.collect(),
            ..Captured::default()
        };
        self.0 = Some(AttemptCuts {
            attempt,
            began: now,
            lease_end: now + LEASE,
            is_begun: false,
            pending: cuts,
            uploaded: Vec::new(),
        });
        self.check_invariants();
        captured
    }

    pub fn pending(&mut self, now: Instant, id: TopicIdPartition) -> Option<PendingCut> {
        let cuts = self.current(now)?;
        Some(PendingCut {
            cut: Arc::clone(cuts.pending.get(&id)?),
            is_begun: cuts.is_begun,
        })
    }

    /// Starts or continues the uploads, and renews the lease. The result has the partitions once
    /// all are uploaded. `leader_epoch` is `None` for a partition that is no longer backed up.
    pub fn poll_uploads(
        &mut self,
        now: Instant,
        attempt: u64,
        leader_epoch: &dyn Fn(TopicIdPartition) -> Option<LeaderEpoch>,
    ) -> Result<Captured, ApiError> {
        let failure = |message| Err(ApiError::new(ErrorCode::StorageError, message));
        let Some(cuts) = self.current(now).filter(|cuts| cuts.attempt == attempt) else {
            return failure("the uploads were interrupted");
        };
        let mut pending = cuts.pending.iter();
        if pending.any(|(id, cut)| leader_epoch(*id) != Some(cut.leader_epoch)) {
            self.0 = None;
            return failure("a leader or a topic has changed during the uploads");
        }
        cuts.lease_end = now + LEASE;
        cuts.is_begun = true;
        let mut captured = Captured::default();
        match cuts.pending.is_empty() {
            true => captured.partitions.clone_from(&cuts.uploaded),
            false => captured.is_pending = true,
        }
        self.check_invariants();
        Ok(captured)
    }

    /// A round has uploaded a cut. An equal cut of an earlier attempt does not count: a sweep may
    /// have deleted its objects.
    pub fn complete(&mut self, now: Instant, cut: &Arc<Cut>, change: TierChange) {
        if let Some(cuts) = self.current(now)
            && (cuts.pending.get(&change.id)).is_some_and(|pending| Arc::ptr_eq(pending, cut))
        {
            cuts.pending.remove(&change.id);
            cuts.uploaded.push(change);
        }
        self.check_invariants();
    }

    /// The point goes on without this cut, and names the partition as incomplete.
    pub fn abandon(&mut self, now: Instant, id: TopicIdPartition, cut: &Arc<Cut>) {
        if let Some(cuts) = self.current(now)
            && cuts.pending.get(&id).is_some_and(|it| Arc::ptr_eq(it, cut))
        {
            cuts.pending.remove(&id);
        }
    }

    /// Abandons the cuts whose uploads would make the point too old for all other partitions.
    pub fn abandon_slow(&mut self, now: Instant, point_age_max: Duration) {
        let timeout = UPLOAD_TIMEOUT_MIN.max(point_age_max / 4);
        if let Some(cuts) = self
            .current(now)
            .filter(|cuts| now.since(cuts.began) > timeout)
        {
            cuts.pending.clear();
        }
    }

    /// No cut is uploaded before its point has begun, and no cut is uploaded twice.
    pub fn check_invariants(&self) {
        let Some(cuts) = &self.0 else {
            return;
        };
        assert!(cuts.is_begun || cuts.uploaded.is_empty(), "{cuts:?}");
        if cfg!(debug_assertions) {
            for change in &cuts.uploaded {
                assert!(!cuts.pending.contains_key(&change.id), "{change:?}");
            }
        }
    }

    fn current(&mut self, now: Instant) -> Option<&mut AttemptCuts> {
        self.0.take_if(|cuts| now > cuts.lease_end);
        self.0.as_mut()
    }
}
