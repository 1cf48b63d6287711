//! The pace of the balancer: when it evens the cluster, and which planned moves it begins now.
//!
//! While a partition moves, it has one more replica that producers' records go to. So only a few
//! large ones move at a time, and the next follow when these are done.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::{MetadataImage, PartitionImage};
use ottla_model::{Instant, MetadataOffset, NodeId, TopicIdPartition};

use super::{Move, Spread, Wanted, plan};
use crate::internal_topic::replication_factor;

/// The most partitions that move at the same time.
const MOVES_MAX: usize = 16;
/// How many moves are planned, because some brokers may have no room yet.
const PLANNED: usize = 4 * MOVES_MAX;
/// A broker gets no further replica while those that it copies are larger than this together,
const COPIED_BYTES: u64 = 128 * 1024 * 1024;
/// unless they are fewer.
const COPIES_MIN: usize = 2;
/// How long an unchanged cluster is not looked at. Sizes change without its metadata.
const REST: Duration = Duration::from_secs(60);

/// What the balancer remembers between two looks at the cluster.
#[derive(Debug, Default)]
pub struct Pace {
    /// Since when replicas, bytes or leaders are uneven.
    uneven_since: Option<Instant>,
    /// The end of the metadata when nothing was left to do.
    rests: Option<(Instant, MetadataOffset)>,
}

impl Pace {
    /// Whether the cluster is as it was when nothing was left to do.
    pub fn rests(&self, image: &MetadataImage, now: Instant) -> bool {
        let is_same =
            |(at, end): (Instant, MetadataOffset)| end == image.offset && now.since(at) < REST;
        self.rests.is_some_and(is_same)
    }

    /// Whether the cluster has been uneven for so long that it is evened. A broker that is only
    /// restarted, or a topic that is being filled, moves nothing.
    pub fn evens(&self, delay: Duration, now: Instant) -> bool {
        self.uneven_since.is_some_and(|at| now.since(at) >= delay)
    }

    /// Remembers what a look found: how even the cluster is, and whether there is a plan.
    /// `evened` tells whether the plan was to even it.
    pub fn looked(
        &mut self,
        end: MetadataOffset,
        spread: Spread,
        evened: bool,
        is_planned: bool,
        now: Instant,
    ) {
        match spread {
            Spread::Uneven => _ = self.uneven_since.get_or_insert(now),
            _ if !evened => self.uneven_since = None,
            // Once it has begun, small differences are evened, too.
            _ => {}
        }
        if !is_planned && (evened || spread != Spread::Uneven) {
            self.rests = Some((now, end));
            // A broker that is down only interrupts the evening.
            if spread != Spread::BrokerDown {
                self.uneven_since = None;
            }
        }
    }
}

/// How many more partitions may move.
pub fn room(image: &MetadataImage) -> usize {
    MOVES_MAX.saturating_sub(moving(image).count())
}

/// The moves that begin now: to empty the brokers that are drained, to grow internal topics and,
/// if `evens`, to even the brokers. None may be able to begin yet; `None` if there is nothing to
/// do.
pub fn next_moves(
    image: &MetadataImage,
    evens: bool,
    bytes_of: &dyn Fn(TopicIdPartition) -> u64,
) -> Option<Vec<Move>> {
    let leaves = image.brokers.values().any(|broker| broker.draining);
    let grows = image.topics.iter().any(|topic| {
        let factor = replication_factor(image, &topic.name);
        factor.is_some_and(|factor| topic.iter().any(|(_, it)| it.replica_count() < factor))
    });
    if !evens && !leaves && !grows {
        return None;
    }
    let wanted = Wanted {
        evens_pinned: false,
        evens,
        bytes_of,
        without: &BTreeSet::new(),
        most: PLANNED,
    };
    let moves = plan(image, &wanted).moves;
    (!moves.is_empty()).then(|| begin(image, moves, bytes_of))
}

/// Those of the planned moves for which their targets have room.
fn begin(
    image: &MetadataImage,
    planned: Vec<Move>,
    bytes_of: &dyn Fn(TopicIdPartition) -> u64,
) -> Vec<Move> {
    let mut copied: BTreeMap<NodeId, (usize, u64)> = BTreeMap::new();
    for (id, partition) in moving(image) {
        for node in &partition.adding {
            add(&mut copied, *node, bytes_of(id));
        }
    }
    let (most, mut begun) = (room(image), Vec::new());
    for it in planned {
        if begun.len() == most {
            break;
        }
        let added = it.to.iter().filter(|node| !it.from.contains(node));
        let is_busy = |node: &NodeId| {
            let of_node = copied.get(node);
            of_node.is_some_and(|(count, bytes)| *count >= COPIES_MIN && *bytes > COPIED_BYTES)
        };
        if added.clone().any(is_busy) {
            continue;
        }
        for node in added {
            add(&mut copied, *node, bytes_of(it.id));
        }
        begun.push(it);
    }
    begun
}

fn add(copied: &mut BTreeMap<NodeId, (usize, u64)>, node: NodeId, bytes: u64) {
    let (count, sum) = copied.entry(node).or_default();
    *count += 1;
    *sum = sum.saturating_add(bytes);
}

/// The partitions that are being moved, without those that wait for a broker that is down.
fn moving(image: &MetadataImage) -> impl Iterator<Item = (TopicIdPartition, &PartitionImage)> {
    let partitions = image.topics.iter().flat_map(|topic| topic.iter());
    partitions.filter(|(_, it)| {
        it.is_reassigning() && it.adding.iter().all(|node| image.is_eligible(*node))
    })
}

#[cfg(test)]
mod tests {
    use ottla_model::admin::AdminRequest;

    use super::Spread::{BrokerDown, Even, Uneven};
    use super::*;
    use crate::fixture::Fixture;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_cluster_is_evened_when_it_was_uneven_for_long_and_until_it_is_even() {
        let (mut pace, end) = (Pace::default(), MetadataOffset(7));
        let (delay, mut now) = (SECOND * 10, Instant::ZERO);
        let mut look = |spread, has_moves| {
            now = now + SECOND;
            let evens = pace.evens(delay, now);
            pace.looked(end, spread, evens, evens && has_moves, now);
            evens
        };
        // Twice for a short time, as while a broker restarts.
        assert!((0..9).all(|_| !look(Uneven, true)));
        assert!(!look(Even, true));
        assert!((0..10).all(|_| !look(Uneven, true)));
        assert!(look(Uneven, true));
        // Small differences are evened, too, once it has begun.
        assert!(look(Even, true));
        assert!(look(Even, false), "nothing is left to do");
        assert!(!look(Uneven, true));
    }

    #[test]
    fn evening_goes_on_after_a_broker_was_down() {
        let (mut pace, end, now) = (Pace::default(), MetadataOffset(7), Instant::ZERO + SECOND);
        pace.looked(end, Uneven, false, false, Instant::ZERO);
        pace.looked(end, Even, true, true, now);
        pace.looked(end, BrokerDown, true, false, now);
        assert!(pace.evens(SECOND, now), "the brokers still differ a little");
        pace.looked(end, Even, true, false, now);
        assert!(!pace.evens(SECOND, now));
    }

    #[test]
    fn an_even_cluster_is_looked_at_when_it_changes_and_once_a_minute() {
        let fixture = Fixture::with_brokers(1);
        let (mut pace, image) = (Pace::default(), fixture.image());
        assert!(!pace.rests(image, Instant::ZERO));
        pace.looked(image.offset, Uneven, false, false, Instant::ZERO);
        assert!(!pace.rests(image, Instant::ZERO), "it is uneven");
        pace.looked(image.offset, Even, false, false, Instant::ZERO);
        assert!(pace.rests(image, Instant::ZERO + SECOND * 59));
        assert!(!pace.rests(image, Instant::ZERO + SECOND * 60));
        let mut changed = image.clone();
        changed.offset = image.offset.next();
        assert!(!pace.rests(&changed, Instant::ZERO));
    }

    #[test]
    fn time_in_which_a_broker_is_emptied_does_not_count_as_uneven() {
        let (mut pace, end) = (Pace::default(), MetadataOffset(7));
        pace.looked(end, Uneven, false, true, Instant::ZERO);
        assert!(pace.evens(SECOND, Instant::ZERO + SECOND));
        pace.looked(end, Even, false, true, Instant::ZERO + SECOND);
        assert!(!pace.evens(SECOND, Instant::ZERO + SECOND * 2));
    }

    /// How many of 40 partitions of this size begin to move to a new broker.
    fn begun(bytes: u64) -> (usize, usize) {
        let mut fixture = Fixture::with_brokers(3);
        for topic in 0..40 {
            let topic = fixture.topic(&format!("t{topic}"), &[1, 2, 3], &[]);
            fixture.must(AdminRequest::Reassign(vec![ottla_model::admin::Reassign {
                id: crate::fixture::first(topic),
                replicas: Some(crate::fixture::nodes(&[1, 2, 3])),
                chosen: ottla_model::admin::Chosen::ByHandUnpinned,
            }]));
        }
        fixture.start(4, 4);
        let mut next = || {
            let moves = next_moves(fixture.image(), true, &|_| bytes).unwrap();
            let copied = moves.iter().filter(|it| it.bytes > 0).count();
            let moves = moves.into_iter().map(|it| ottla_model::admin::Reassign {
                chosen: ottla_model::admin::Chosen::ByBalancer,
                id: it.id,
                replicas: Some(it.to),
            });
            fixture.must(AdminRequest::Reassign(moves.collect()));
            copied
        };
        (next(), next())
    }

    #[test]
    fn a_broker_copies_many_small_partitions_or_few_large_ones() {
        assert_eq!(begun(1_000), (MOVES_MAX, 0));
        assert_eq!(begun(COPIED_BYTES / 4), (5, 0));
        assert_eq!(begun(COPIED_BYTES * 10), (COPIES_MIN, 0));
    }
}
