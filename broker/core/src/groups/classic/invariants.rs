//! What holds for a classic group at a coordinator that serves.

use std::collections::BTreeSet;

use super::{ClassicGroup, Phase};

impl ClassicGroup {
    /// A generation has a leader, a request waits only in the phase that answers it, and an
    /// instance id has one member.
    pub(in crate::groups) fn check_invariants(&self) {
        let (name, phase) = (&self.name, self.phase);
        match phase {
            Phase::Empty => assert!(self.members.is_empty(), "group {name} is not empty"),
            Phase::Joining { .. } => {}
            Phase::Syncing { .. } | Phase::Stable => {
                let leader = self.leader.as_ref().and_then(|id| self.members.get(id));
                assert!(leader.is_some(), "group {name} has no leader in {phase:?}");
            }
        }
        let mut instances = BTreeSet::new();
        for (id, member) in &self.members {
            assert!(
                member.joining.is_none() || matches!(phase, Phase::Joining { .. }),
                "{id} of group {name} waits to join in {phase:?}"
            );
            assert!(
                member.syncing.is_none() || matches!(phase, Phase::Syncing { .. }),
                "{id} of group {name} waits for its assignment in {phase:?}"
            );
            if let Some(instance) = &member.instance {
                let is_first = instances.insert(instance);
                assert!(is_first, "group {name} has the instance {instance} twice");
            }
        }
    }
}
