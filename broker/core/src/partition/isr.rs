//! The in-sync replicas as the metadata has them, and at most one change in flight to the
//! controller (KIP-497). The committed set counts for `min.insync.replicas`; the *maximal* set,
//! which includes the members of a pending change, counts for the high watermark.

use std::time::Duration;

use ottla_model::{BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, PartitionEpoch};

use super::effect::Effect;

/// How long a leader waits before it retries an ISR change that failed.
pub(super) const ISR_RETRY_BACKOFF: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Progress {
    /// Sent, and not answered yet.
    InFlight,
    /// Answered; the metadata will show the result.
    AwaitingMetadata,
    /// Failed with a retriable error. The outcome may be unknown, so the change stays pending.
    RetryAt(Instant),
}

/// A change that was requested from the controller.
#[derive(Debug, Clone, PartialEq, Eq)]
struct PendingChange {
    leader_epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    proposed: Vec<(NodeId, BrokerEpoch)>,
    completes_handover: bool,
    progress: Progress,
}

impl PendingChange {
    fn request(&self) -> Effect {
        Effect::AlterPartition {
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            isr: self.proposed.clone(),
            completes_handover: self.completes_handover,
        }
    }

    fn includes(&self, node: NodeId) -> bool {
        self.proposed.iter().any(|(member, _)| *member == node)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Isr {
    committed: Vec<NodeId>,
    pending: Option<PendingChange>,
    /// After the controller refused a change, no other is requested before this time.
    quiet_until: Option<Instant>,
}

impl Isr {
    pub(super) fn new(committed: Vec<NodeId>) -> Isr {
        Isr {
            committed,
            pending: None,
            quiet_until: None,
        }
    }

    pub(super) fn committed(&self) -> &[NodeId] {
        &self.committed
    }

    pub(super) fn is_committed(&self, node: NodeId) -> bool {
        self.committed.contains(&node)
    }

    /// Whether the node is in the committed set or in the pending change. The controller may have
    /// made the change already, so both count.
    pub(super) fn is_maximal(&self, node: NodeId) -> bool {
        self.is_committed(node) || self.pending.as_ref().is_some_and(|p| p.includes(node))
    }

    /// The requested set, while a change is pending.
    pub(super) fn proposed(&self) -> Option<Vec<NodeId>> {
        let pending = self.pending.as_ref()?;
        Some(pending.proposed.iter().map(|(node, _)| *node).collect())
    }

    /// Whether a change may be requested now.
    pub(super) fn is_settled(&self, now: Instant) -> bool {
        self.pending.is_none() && self.quiet_until.is_none_or(|until| now >= until)
    }

    /// The metadata has a new committed set. A pending change is decided by it.
    pub(super) fn commit(&mut self, isr: Vec<NodeId>) {
        self.committed = isr;
        self.pending = None;
        self.quiet_until = None;
    }

    pub(super) fn propose(
        &mut self,
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        proposed: Vec<(NodeId, BrokerEpoch)>,
        completes_handover: bool,
        effects: &mut Vec<Effect>,
    ) {
        assert!(
            self.pending.is_none(),
            "an ISR change is proposed while {:?} is in flight",
            self.pending
        );
        let change = PendingChange {
            leader_epoch,
            partition_epoch,
            proposed,
            completes_handover,
            progress: Progress::InFlight,
        };
        effects.push(change.request());
        self.pending = Some(change);
        self.quiet_until = None;
    }

    /// The controller answered the request that carried `partition_epoch`. Answers to other
    /// requests are ignored: the metadata has already decided those.
    pub(super) fn answered(
        &mut self,
        now: Instant,
        partition_epoch: PartitionEpoch,
        result: Result<(), ErrorCode>,
    ) {
        let Some(pending) = &mut self.pending else {
            return;
        };
        if pending.partition_epoch != partition_epoch {
            return;
        }
        match result {
            Ok(()) => pending.progress = Progress::AwaitingMetadata,
            // The change was certainly refused, so the proposed members no longer count (KIP-841).
            Err(ErrorCode::IneligibleReplica) => {
                self.pending = None;
                self.quiet_until = Some(now + ISR_RETRY_BACKOFF);
            }
            // The metadata is ahead of this replica, possibly because of this very change.
            Err(
                ErrorCode::InvalidUpdateVersion
                | ErrorCode::FencedLeaderEpoch
                | ErrorCode::NewLeaderElected
                | ErrorCode::UnknownTopicId
                | ErrorCode::UnknownTopicOrPartition,
            ) => pending.progress = Progress::AwaitingMetadata,
            Err(_) => pending.progress = Progress::RetryAt(now + ISR_RETRY_BACKOFF),
        }
    }

    /// Sends the request again if that is due.
    pub(super) fn retry_due(&mut self, now: Instant, effects: &mut Vec<Effect>) {
        if let Some(pending) = &mut self.pending
            && let Progress::RetryAt(at) = pending.progress
            && now >= at
        {
            pending.progress = Progress::InFlight;
            effects.push(pending.request());
        }
        if self.quiet_until.is_some_and(|until| now >= until) {
            self.quiet_until = None;
        }
    }

    pub(super) fn next_deadline(&self) -> Option<Instant> {
        match self.pending.as_ref().map(|pending| pending.progress) {
            Some(Progress::RetryAt(at)) => Some(at),
            Some(_) => None,
            None => self.quiet_until,
        }
    }
}
