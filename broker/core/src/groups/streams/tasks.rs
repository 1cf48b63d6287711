//! Sets of tasks.

use std::collections::{BTreeMap, BTreeSet};

use crate::groups::record::Name;

/// The id of a subtopology, and a partition of its input topics.
pub type Task = (Name, i32);

/// The number of tasks of each subtopology.
pub type TaskCounts = BTreeMap<Name, i32>;

/// For each task, the sum of the offsets of its changelog partitions.
pub type TaskOffsets = BTreeMap<Task, i64>;

/// The tasks of a member. An active task processes records; a standby task copies its state.
#[derive(Debug, Clone, PartialEq, Eq, Default, Hash)]
pub struct Tasks {
    pub active: BTreeSet<Task>,
    pub standby: BTreeSet<Task>,
}

impl Tasks {
    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Task> {
        self.active.iter().chain(&self.standby)
    }

    /// Those that `other` has in the same role.
    pub(super) fn common(&self, other: &Tasks) -> Tasks {
        Tasks {
            active: &self.active & &other.active,
            standby: &self.standby & &other.standby,
        }
    }

    /// Those that `other` does not have in the same role.
    pub(super) fn without(&self, other: &Tasks) -> Tasks {
        Tasks {
            active: &self.active - &other.active,
            standby: &self.standby - &other.standby,
        }
    }
}
