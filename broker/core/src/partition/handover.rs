//! The leader's part of a planned move. Writes go on during a handover, but none is acknowledged
//! before all in-sync replicas have it. So any of them can take over without a loss, once they also
//! have the records that were acknowledged with `acks=1` before.

use super::input::Acks;
use super::{Partition, State};

impl Partition {
    /// What a write with these acks waits for now.
    pub(super) fn effective_acks(&self, requested: Acks) -> Acks {
        match requested {
            Acks::Leader if self.is_handing_over() => Acks::All,
            other => other,
        }
    }

    /// Whether this replica hands over, and the successor may be elected.
    pub(super) fn can_complete_handover(&self) -> bool {
        let (State::Leading(leading), true) = (&self.state, self.is_handing_over()) else {
            return false;
        };
        let end = self.leader_acked_end.min(self.log.end());
        // The high watermark stands still below `min.insync.replicas`.
        let mut followers = leading.followers.iter();
        end <= self.high_watermark
            || followers
                .all(|(id, it)| !leading.isr.is_maximal(*id) || it.durable_end() >= Some(end))
    }

    fn is_handing_over(&self) -> bool {
        (self.assignment.as_ref()).is_some_and(|it| it.is_handing_over)
    }
}
