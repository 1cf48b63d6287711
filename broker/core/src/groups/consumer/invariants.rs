//! What holds for a group whose partitions the coordinator assigns.

use std::collections::BTreeMap;

use super::ConsumerGroup;
use crate::groups::partitions::{contains, count};

impl ConsumerGroup {
    /// `owners` and `targeted` agree with the members, after any sequence of records.
    pub(in crate::groups) fn check_indexes(&self) {
        for ((topic, partition), owner) in &self.owners {
            let holds = self.members.get(owner).is_some_and(|member| {
                contains(&member.current.assigned, *topic, *partition)
                    || contains(&member.current.revoking, *topic, *partition)
            });
            assert!(holds, "{owner} does not hold {topic}-{partition}");
        }
        let mut targeted = BTreeMap::new();
        for (topic, partitions) in self.members.values().flat_map(|member| &member.target) {
            *targeted.entry(*topic).or_default() += partitions.len();
        }
        assert_eq!(targeted, self.targeted);
    }

    /// No partition has two owners.
    pub(in crate::groups) fn check_invariants(&self) {
        let held = self.members.values().map(|member| count(&member.holds()));
        let (held, owned) = (held.sum::<usize>(), self.owners.len());
        assert_eq!(held, owned, "partitions with several owners");
    }
}
