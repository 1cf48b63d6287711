//! The last leader that this node heard. A new leader notes it with its activation, for the
//! cluster's history.

use std::sync::Arc;
use std::time::Instant;

use ottla_metadata::Predecessor;
use ottla_model::NodeId;
use parking_lot::Mutex;

/// The last leader. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct LastLeader(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    /// With the leader's term.
    heard: Option<(NodeId, u64, Instant)>,
    /// The last term whose leader asked for a successor.
    handed_over_in: Option<u64>,
}

impl LastLeader {
    /// A leader sent entries or a heartbeat.
    pub fn note_heard(&self, leader: NodeId, term: u64) {
        self.0.lock().heard = Some((leader, term, Instant::now()));
    }

    /// The last leader, if its term is later than this one.
    pub fn after(&self, term: u64) -> Option<NodeId> {
        let (leader, its_term, _) = self.0.lock().heard?;
        (its_term > term).then_some(leader)
    }

    /// A leader asked for another one.
    pub fn note_hand_over(&self, term: u64) {
        self.0.lock().handed_over_in = Some(term);
    }

    /// The last leader, and how long it has been silent.
    pub fn predecessor(&self) -> Option<Predecessor> {
        let known = self.0.lock();
        let (controller, term, at) = known.heard?;
        let handed_over = known.handed_over_in == Some(term);
        Some(Predecessor {
            controller,
            silent_ms: u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX),
            handed_over,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_leader_can_have_handed_over() {
        let last = LastLeader::default();
        assert_eq!(last.predecessor(), None);
        last.note_heard(NodeId(1), 5);
        last.note_hand_over(5);
        let first = last.predecessor().unwrap();
        assert_eq!((first.controller, first.handed_over), (NodeId(1), true));
        last.note_heard(NodeId(2), 6);
        let second = last.predecessor().unwrap();
        assert_eq!((second.controller, second.handed_over), (NodeId(2), false));
    }
}
