//! Adds up the sizes of a broker's replicas, a bounded number for each sample.

use std::collections::BTreeMap;

use ottla_model::{TopicId, TopicIdPartition};

/// The most replicas that are measured for one sample.
const REPLICAS_PER_SAMPLE: usize = 5_000;

#[derive(Debug, Default)]
pub struct Sizes {
    pub total: u64,
    pub topics: BTreeMap<TopicId, u64>,
}

#[derive(Debug, Default)]
pub struct DiskScan {
    /// The result of the last complete pass.
    complete: Option<Sizes>,
    partial: Sizes,
    /// The last replica that `partial` includes.
    position: Option<TopicIdPartition>,
}

impl DiskScan {
    /// Continues the pass over `replicas`, which are sorted. The first pass is made at once.
    pub fn advance(
        &mut self,
        replicas: impl Iterator<Item = TopicIdPartition>,
        size: impl Fn(TopicIdPartition) -> u64,
    ) -> &Sizes {
        let most = (self.complete.as_ref()).map_or(usize::MAX, |_| REPLICAS_PER_SAMPLE);
        let position = self.position;
        let mut rest = replicas.skip_while(|id| Some(*id) <= position);
        for id in rest.by_ref().take(most) {
            let bytes = size(id);
            self.partial.total += bytes;
            *self.partial.topics.entry(id.topic).or_default() += bytes;
            self.position = Some(id);
        }
        if rest.next().is_none() {
            self.position = None;
            self.complete = Some(std::mem::take(&mut self.partial));
        }
        self.complete.get_or_insert_default()
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use ottla_model::PartitionIndex;

    use super::*;

    #[test]
    fn many_replicas_are_measured_over_several_samples_and_each_once() {
        let topic = TopicId::from_random(1);
        let replicas = || (0..12_000).map(|it| TopicIdPartition::new(topic, PartitionIndex(it)));
        let mut scan = DiskScan::default();
        let mut sample = |bytes| {
            let measured = Cell::new(0);
            let sizes = scan.advance(replicas(), |_| {
                measured.set(measured.get() + 1);
                bytes
            });
            (measured.get(), sizes.topics[&topic])
        };
        let expected = [
            (12_000, 12_000),
            (5_000, 12_000),
            (5_000, 12_000),
            (2_000, 24_000),
        ];
        assert_eq!([1, 2, 2, 2].map(&mut sample), expected);
    }
}
