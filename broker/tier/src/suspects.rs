//! Objects whose download has failed. The partition's next audit downloads them again.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::TopicIdPartition;
use ottla_model::tier::ObjectId;
use parking_lot::Mutex;

const SUSPECTS_PER_PARTITION_MAX: usize = 32;

#[derive(Default)]
pub struct Suspects(Mutex<BTreeMap<TopicIdPartition, PartitionSuspects>>);

#[derive(Default)]
struct PartitionSuspects {
    objects: BTreeSet<ObjectId>,
    has_new: bool,
}

impl Suspects {
    pub fn add(&self, partition: TopicIdPartition, id: ObjectId) {
        // The topic that a restored topic reads from may still have the records on this disk.
        if let Some(topic) = id.origin {
            self.add(
                TopicIdPartition { topic, ..partition },
                ObjectId { origin: None, ..id },
            );
        }

        let mut all = self.0.lock();
        let suspects = all.entry(partition).or_default();
        if suspects.objects.len() < SUSPECTS_PER_PARTITION_MAX {
            suspects.has_new |= suspects.objects.insert(id);
        }
    }

    pub fn has_new(&self, partition: TopicIdPartition) -> bool {
        self.0.lock().get(&partition).is_some_and(|it| it.has_new)
    }

    /// The objects stay suspects until they are cleared.
    pub fn begin_audit(&self, partition: TopicIdPartition) -> BTreeSet<ObjectId> {
        let mut all = self.0.lock();
        let Some(suspects) = all.get_mut(&partition) else {
            return BTreeSet::new();
        };
        suspects.has_new = false;
        suspects.objects.clone()
    }

    pub fn clear(&self, partition: TopicIdPartition, cleared: &BTreeSet<ObjectId>) {
        if let Some(suspects) = self.0.lock().get_mut(&partition) {
            suspects.objects.retain(|id| !cleared.contains(id));
        }
    }

    pub fn retain(&self, is_here: impl Fn(&TopicIdPartition) -> bool) {
        self.0
            .lock()
            .retain(|partition, it| is_here(partition) && !it.objects.is_empty());
    }
}
