//! Plans where replicas and leaders should be: none on brokers that leave, and as many on each
//! other broker.
//!
//! First, replicas leave the brokers that are drained, and internal topics get the replicas that
//! they lack. Then replicas move from the broker with the highest load to the one with the lowest,
//! as long as that evens the load. Last, preferred leaders are spread, which copies nothing. No
//! step lowers the number of racks that a partition is on. The same input gives the same plan.

mod pace;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::{MetadataImage, PartitionImage};
use ottla_model::{NodeId, TopicId, TopicIdPartition};

pub use pace::{Pace, next_moves, room};

use crate::internal_topic::replication_factor;

/// The load of all replicas together: half of it is their number, the other half their size.
const WHOLE: u128 = 1 << 60;
/// Loads that differ by less than this part of the mean are even.
const TOLERANCE: u128 = 20;
/// Replicas begin to move when loads differ by more than this part of the mean.
const UNEVEN: u128 = 4;

/// What a plan has to know besides the metadata.
pub struct Wanted<'a> {
    /// Whether replicas and leaders also move between brokers that stay.
    pub evens: bool,
    /// Whether evening also moves partitions that were assigned by hand.
    pub evens_pinned: bool,
    /// The size of a replica of each partition.
    pub bytes_of: &'a dyn Fn(TopicIdPartition) -> u64,
    /// Brokers that are to be empty, besides those that are drained.
    pub without: &'a BTreeSet<NodeId>,
    /// The highest number of partitions that the plan moves.
    pub most: usize,
}

/// What is to be done.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Planned {
    /// The partitions that have to move, most important first.
    pub moves: Vec<Move>,
    /// Partitions on brokers that are to be empty, for which no other broker is left.
    pub stuck: Vec<TopicIdPartition>,
}

/// One partition that is to be reassigned.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    pub id: TopicIdPartition,
    pub from: Vec<NodeId>,
    /// The first is to lead.
    pub to: Vec<NodeId>,
    /// The bytes that are copied for it.
    pub bytes: u64,
}

/// Plans the next moves.
pub fn plan(image: &MetadataImage, wanted: &Wanted<'_>) -> Planned {
    let mut plan = Plan::new(image, wanted);
    plan.empty_leaving();
    plan.grow_internal(image);
    if wanted.evens && plan.is_complete() {
        plan.even_load();
        plan.even_leaders();
    }
    Planned {
        moves: plan.moves(),
        stuck: plan.stuck,
    }
}

/// How replicas, bytes and leaders are spread.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Spread {
    Even,
    /// Moving some is worth it: two brokers differ by more than a quarter of the mean.
    Uneven,
    /// Nothing is evened now, because it would have to be evened again when the broker is back.
    BrokerDown,
}

pub fn spread(image: &MetadataImage, bytes_of: &dyn Fn(TopicIdPartition) -> u64) -> Spread {
    let wanted = Wanted {
        evens_pinned: true,
        evens: true,
        bytes_of,
        without: &BTreeSet::new(),
        most: 0,
    };
    let plan = Plan::new(image, &wanted);
    if !plan.is_complete() {
        return Spread::BrokerDown;
    }
    let takers = || plan.sites.values().filter(|site| site.takes);
    let differs = |load: fn(&Site<'_>) -> u128| {
        let total: u128 = takers().map(load).sum();
        let mean = total / (takers().count() as u128).max(1);
        let (low, high) = (takers().map(load).min(), takers().map(load).max());
        high.unwrap_or(0) - low.unwrap_or(0) > mean / UNEVEN
    };
    match differs(|site| site.load) || differs(|site| site.leaders as u128) {
        true => Spread::Uneven,
        false => Spread::Even,
    }
}

struct Site<'a> {
    rack: Option<&'a str>,
    leaves: bool,
    is_cordoned: bool,
    /// Whether it can get replicas.
    takes: bool,
    load: u128,
    leaders: usize,
    /// Positions of the partitions that have a replica here.
    holds: BTreeSet<usize>,
}

struct Placed {
    id: TopicIdPartition,
    from: Vec<NodeId>,
    to: Vec<NodeId>,
    bytes: u64,
    weight: u128,
    /// The number of replicas that it should have, if its topic is internal.
    internal_factor: Option<usize>,
    /// A partition moves once in a plan, and not while it is being reassigned.
    is_fixed: bool,
    is_chosen: bool,
    /// Evening leaves its replicas and their order alone.
    is_pinned: bool,
}

struct Plan<'a> {
    sites: BTreeMap<NodeId, Site<'a>>,
    partitions: Vec<Placed>,
    of_topic: BTreeMap<(TopicId, NodeId), usize>,
    /// Positions of the partitions that move, in the order of their choice.
    chosen: Vec<usize>,
    stuck: Vec<TopicIdPartition>,
    most: usize,
}

impl<'a> Plan<'a> {
    fn new(image: &'a MetadataImage, wanted: &Wanted<'_>) -> Plan<'a> {
        let sites = image.brokers.values().map(|broker| {
            let leaves = broker.draining || wanted.without.contains(&broker.broker);
            let is_cordoned = image.is_cordoned(broker.broker);
            let site = Site {
                rack: broker.rack.as_deref(),
                leaves,
                is_cordoned,
                takes: !leaves
                    && !is_cordoned
                    && broker.is_eligible()
                    && !image.is_degraded_broker(broker.broker),
                load: 0,
                leaders: 0,
                holds: BTreeSet::new(),
            };
            (broker.broker, site)
        });
        let mut plan = Plan {
            sites: sites.collect(),
            partitions: Vec::new(),
            of_topic: BTreeMap::new(),
            chosen: Vec::new(),
            stuck: Vec::new(),
            most: wanted.most,
        };
        for (id, partition) in image.topics.iter().flat_map(|topic| topic.iter()) {
            let to = target(partition);
            // A move to a broker that leaves gets another target.
            let leaves = |node: &NodeId| plan.sites.get(node).is_some_and(|site| site.leaves);
            plan.partitions.push(Placed {
                id,
                from: to.clone(),
                is_fixed: partition.is_reassigning() && !to.iter().any(leaves),
                to,
                bytes: (wanted.bytes_of)(id),
                weight: 0,
                internal_factor: image
                    .topic(id.topic)
                    .and_then(|it| replication_factor(image, &it.name)),
                is_chosen: false,
                is_pinned: partition.is_pinned && !wanted.evens_pinned,
            });
        }
        plan.weigh();
        plan
    }

    /// Whether every broker that stays is up. One that is away would come back to nothing.
    fn is_complete(&self) -> bool {
        self.sites
            .values()
            .all(|site| site.leaves || site.is_cordoned || site.takes)
    }

    /// Gives each partition its weight, and each broker its load.
    fn weigh(&mut self) {
        let replicas = |it: &Placed| it.to.len() as u128;
        let count: u128 = self.partitions.iter().map(replicas).sum();
        let bytes = |it: &Placed| u128::from(it.bytes) * replicas(it);
        let bytes: u128 = self.partitions.iter().map(bytes).sum();
        for at in 0..self.partitions.len() {
            let partition = &mut self.partitions[at];
            let share = u128::from(partition.bytes) * (WHOLE / 2);
            partition.weight = WHOLE / 2 / count.max(1) + share / bytes.max(1);
            for node in partition.to.clone() {
                self.put(at, node);
            }
            self.lead(at, 1);
        }
    }

    fn put(&mut self, at: usize, node: NodeId) {
        let Placed { id, weight, .. } = self.partitions[at];
        *self.of_topic.entry((id.topic, node)).or_default() += 1;
        if let Some(site) = self.sites.get_mut(&node) {
            site.load += weight;
            site.holds.insert(at);
        }
    }

    fn take(&mut self, at: usize, node: NodeId) {
        let Placed { id, weight, .. } = self.partitions[at];
        if let Some(count) = self.of_topic.get_mut(&(id.topic, node)) {
            *count -= 1;
        }
        if let Some(site) = self.sites.get_mut(&node) {
            site.load -= weight;
            site.holds.remove(&at);
        }
    }

    /// Counts the preferred leader of a partition in or out.
    fn lead(&mut self, at: usize, by: isize) {
        let leader = self.partitions[at].to.first();
        if let Some(site) = leader.and_then(|node| self.sites.get_mut(node)) {
            site.leaders = site.leaders.saturating_add_signed(by);
        }
    }

    /// Whether the plan may change this partition.
    fn may_move(&self, at: usize) -> bool {
        let partition = &self.partitions[at];
        !partition.is_fixed && (partition.to != partition.from || self.chosen.len() < self.most)
    }

    fn choose(&mut self, at: usize) {
        if !self.partitions[at].is_chosen {
            self.partitions[at].is_chosen = true;
            self.chosen.push(at);
        }
    }

    /// Replaces a replica. The new one has its place in the order.
    fn replace(&mut self, at: usize, old: NodeId, new: NodeId) {
        self.lead(at, -1);
        self.take(at, old);
        for node in &mut self.partitions[at].to {
            if *node == old {
                *node = new;
            }
        }
        self.put(at, new);
        self.lead(at, 1);
        self.choose(at);
    }

    /// The racks that a partition is on without `old` and with `new`.
    fn racks(&self, at: usize, old: NodeId, new: NodeId) -> usize {
        let nodes = self.partitions[at].to.iter();
        let nodes = nodes.copied().filter(|node| *node != old).chain([new]);
        let racks = nodes.filter_map(|node| self.sites.get(&node).map(|site| site.rack));
        racks.collect::<BTreeSet<_>>().len()
    }

    fn empty_leaving(&mut self) {
        let leaving = self.sites.iter().filter(|(_, site)| site.leaves);
        let leaving: Vec<NodeId> = leaving.map(|(node, _)| *node).collect();
        let staying = self.sites.len() - leaving.len();
        for old in leaving {
            let holds: Vec<usize> = self.sites[&old].holds.iter().copied().collect();
            for at in holds {
                if !self.may_move(at) {
                    continue;
                }
                let partition = &self.partitions[at];
                // An internal topic has no more replicas than there are brokers that stay.
                let shrinks = partition.internal_factor.is_some()
                    && self.is_complete()
                    && (1..partition.to.len()).contains(&staying);
                match self.best_site(at, Some(old)) {
                    Some(new) => self.replace(at, old, new),
                    None if shrinks => self.remove(at, old),
                    None => self.stuck.push(partition.id),
                }
            }
        }
    }

    /// The best broker for a new replica, which may replace an old one.
    fn best_site(&self, at: usize, old: Option<NodeId>) -> Option<NodeId> {
        let Placed { id, to, .. } = &self.partitions[at];
        let free = self
            .sites
            .iter()
            .filter(|(node, site)| site.takes && !to.contains(node));
        let best = free.min_by_key(|(node, site)| {
            let of_topic = self.of_topic.get(&(id.topic, **node)).copied();
            let racks = self.racks(at, old.unwrap_or(**node), **node);
            (Reverse(racks), of_topic.unwrap_or(0), site.load, **node)
        });
        best.map(|(node, _)| *node)
    }

    fn remove(&mut self, at: usize, old: NodeId) {
        self.lead(at, -1);
        self.take(at, old);
        self.partitions[at].to.retain(|node| *node != old);
        self.lead(at, 1);
        self.choose(at);
    }

    /// Adds the replicas that internal topics lack. A partition waits until its replicas are in
    /// sync, because its reassignment could not end before.
    fn grow_internal(&mut self, image: &MetadataImage) {
        let is_ready = |it: &PartitionImage| it.leader.is_some() && !it.is_under_replicated();
        for at in 0..self.partitions.len() {
            while Some(self.partitions[at].to.len()) < self.partitions[at].internal_factor
                && self.may_move(at)
                && image
                    .partition(self.partitions[at].id)
                    .is_some_and(is_ready)
                && let Some(new) = self.best_site(at, None)
            {
                self.partitions[at].to.push(new);
                self.put(at, new);
                self.choose(at);
            }
        }
    }

    fn even_load(&mut self) {
        while let Some((at, old, new)) = self.next_step() {
            self.replace(at, old, new);
            self.partitions[at].is_fixed = true;
        }
    }

    /// The replica that evens the load best: from a broker with much to one with little.
    fn next_step(&self) -> Option<(usize, NodeId, NodeId)> {
        let mut takers: Vec<_> = self.sites.iter().filter(|(_, it)| it.takes).collect();
        takers.sort_by_key(|(node, site)| (site.load, **node));
        let total: u128 = takers.iter().map(|(_, site)| site.load).sum();
        let slack = total / (takers.len() as u128).max(1) / TOLERANCE;
        for (old, donor) in takers.iter().rev() {
            for (new, receiver) in &takers {
                let gap = donor.load.saturating_sub(receiver.load);
                if gap <= slack {
                    break;
                }
                let holds = donor.holds.iter().copied();
                let fitting = holds.filter(|at| {
                    let partition = &self.partitions[*at];
                    self.may_move(*at)
                        && !partition.is_pinned
                        && partition.weight + slack < gap
                        && !partition.to.contains(new)
                        && self.racks(*at, **old, **new) >= self.racks(*at, **old, **old)
                });
                let best = fitting.min_by_key(|at| {
                    let partition = &self.partitions[*at];
                    let count = |node: NodeId| {
                        let count = self.of_topic.get(&(partition.id.topic, node));
                        count.copied().unwrap_or(0)
                    };
                    let crowds = count(**new) >= count(**old);
                    (crowds, (partition.weight * 2).abs_diff(gap), *at)
                });
                if let Some(at) = best {
                    return Some((at, **old, **new));
                }
            }
        }
        None
    }

    fn even_leaders(&mut self) {
        while let Some((at, place)) = self.next_leader() {
            self.lead(at, -1);
            self.partitions[at].to.swap(0, place);
            self.lead(at, 1);
            self.choose(at);
        }
    }

    /// A partition whose preferred leader has at least two more than another of its replicas, and
    /// the place of that one.
    fn next_leader(&self) -> Option<(usize, usize)> {
        let mut busiest: Vec<_> = self.sites.iter().collect();
        busiest.sort_by_key(|(node, site)| (Reverse(site.leaders), **node));
        for (leader, busy) in busiest {
            let led = busy.holds.iter().copied();
            let led = led.filter(|at| self.partitions[*at].to.first() == Some(leader));
            let others = led.filter(|at| self.may_reorder(*at)).flat_map(|at| {
                let replicas = self.partitions[at].to.iter().enumerate().skip(1);
                replicas.map(move |(place, node)| (at, place, node))
            });
            let others = others.filter_map(|(at, place, node)| {
                let site = self.sites.get(node).filter(|site| site.takes)?;
                (site.leaders + 2 <= busy.leaders).then_some((site.leaders, at, place))
            });
            if let Some((_, at, place)) = others.min() {
                return Some((at, place));
            }
        }
        None
    }

    /// Another order of the replicas copies nothing, so it is possible after a move, too.
    fn may_reorder(&self, at: usize) -> bool {
        !self.partitions[at].is_pinned && (self.partitions[at].is_chosen || self.may_move(at))
    }

    fn moves(&self) -> Vec<Move> {
        let moves = self.chosen.iter().map(|at| &self.partitions[*at]);
        let moves = moves.filter(|it| it.from != it.to).map(|it| {
            let added = it.to.iter().filter(|node| !it.from.contains(node));
            Move {
                id: it.id,
                from: it.from.clone(),
                to: it.to.clone(),
                bytes: it.bytes * added.count() as u64,
            }
        });
        moves.collect()
    }
}

/// The replicas that a partition has once its reassignment is done.
fn target(partition: &PartitionImage) -> Vec<NodeId> {
    let replicas = partition.replicas.iter().copied();
    replicas
        .filter(|node| !partition.removing.contains(node))
        .collect()
}

#[cfg(test)]
mod tests {
    use ottla_model::admin::{AdminRequest, CreateTopic, Reassign};

    use super::*;
    use crate::fixture::{Fixture, create, nodes};

    /// A topic whose partitions have these replicas.
    fn topic(fixture: &mut Fixture, name: &str, replicas: &[&[i32]]) {
        fixture.must(AdminRequest::CreateTopic(CreateTopic {
            assignments: replicas.iter().map(|it| nodes(it)).collect(),
            ..create(name)
        }));
    }

    fn planned(fixture: &Fixture, leaving: &[i32], most: usize) -> Vec<Move> {
        let wanted = Wanted {
            evens_pinned: true,
            evens: true,
            bytes_of: &|id| 1_000 * (id.partition.0 as u64 + 1),
            without: &nodes(leaving).into_iter().collect(),
            most,
        };
        plan(fixture.image(), &wanted).moves
    }

    /// The replicas and the preferred leaders of each broker once the plan is carried out.
    fn counts(fixture: &Fixture, moves: &[Move]) -> BTreeMap<i32, (usize, usize)> {
        let mut counts = BTreeMap::new();
        for (id, partition) in fixture.image().topics.iter().flat_map(|topic| topic.iter()) {
            let moved = moves.iter().find(|it| it.id == id).map(|it| &it.to);
            for (place, node) in moved.unwrap_or(&partition.replicas).iter().enumerate() {
                let count: &mut (usize, usize) = counts.entry(node.0).or_default();
                count.0 += 1;
                count.1 += usize::from(place == 0);
            }
        }
        counts
    }

    #[test]
    fn a_new_broker_gets_its_share_and_an_even_cluster_stays() {
        let mut fixture = Fixture::with_brokers(3);
        topic(&mut fixture, "t", &[&[1, 2, 3][..]; 12]);
        fixture.start(4, 4);
        let moves = planned(&fixture, &[], 100);
        let counts = counts(&fixture, &moves);
        assert!(
            counts.values().all(|(replicas, leaders)| {
                (8..=10).contains(replicas) && (2..=4).contains(leaders)
            }),
            "{counts:?}"
        );
        // No more is copied than the new broker gets.
        let copied = moves.iter().filter(|it| it.bytes > 0).count();
        assert_eq!(copied, counts[&4].0);
    }

    #[test]
    fn nothing_stays_on_a_broker_that_leaves() {
        let mut fixture = Fixture::with_brokers(4);
        topic(&mut fixture, "t", &[&[1, 2][..], &[2, 3], &[3, 4], &[4, 1]]);
        let moves = planned(&fixture, &[2], 100);
        let counts = counts(&fixture, &moves);
        assert_eq!(counts.keys().copied().collect::<Vec<_>>(), [1, 3, 4]);
        assert!(moves.iter().all(|it| it.to.len() == 2));
    }

    #[test]
    fn a_plan_moves_no_more_partitions_than_it_may() {
        let mut fixture = Fixture::with_brokers(4);
        topic(&mut fixture, "t", &[&[1, 2][..]; 10]);
        assert_eq!(planned(&fixture, &[1, 2], 3).len(), 3);
    }

    #[test]
    fn replicas_stay_if_no_other_broker_can_take_them() {
        let mut fixture = Fixture::with_brokers(2);
        topic(&mut fixture, "t", &[&[1, 2]]);
        let wanted = Wanted {
            evens_pinned: true,
            evens: false,
            bytes_of: &|_| 0,
            without: &BTreeSet::from([NodeId(1)]),
            most: 100,
        };
        let planned = plan(fixture.image(), &wanted);
        assert_eq!((planned.moves.len(), planned.stuck.len()), (0, 1));
    }

    #[test]
    fn a_move_to_a_broker_that_leaves_gets_another_target() {
        let mut fixture = Fixture::with_brokers(4);
        topic(&mut fixture, "t", &[&[1, 2]]);
        let id = fixture
            .image()
            .topics
            .iter()
            .next()
            .unwrap()
            .iter()
            .next()
            .unwrap()
            .0;
        let to = |replicas: &[i32]| {
            AdminRequest::Reassign(vec![Reassign {
                chosen: ottla_model::admin::Chosen::ByHand,
                id,
                replicas: Some(nodes(replicas)),
            }])
        };
        fixture.must(to(&[1, 3]));
        assert!(planned(&fixture, &[], 100).is_empty(), "it moves already");
        let free = room(fixture.image());
        // Its target dies for good, and is decommissioned.
        fixture.disconnect(3);
        fixture.fence(3);
        assert_eq!(
            room(fixture.image()),
            free + 1,
            "it must not hold up others"
        );
        let moves = planned(&fixture, &[3], 100);
        assert_eq!(moves.len(), 1);
        assert!(!moves[0].to.contains(&NodeId(3)), "{moves:?}");
        fixture.must(to(&moves[0]
            .to
            .iter()
            .map(|node| node.0)
            .collect::<Vec<_>>()));
        assert!(
            !fixture
                .image()
                .partition(id)
                .unwrap()
                .replicas
                .contains(&NodeId(3))
        );
    }

    #[test]
    fn small_differences_and_absent_brokers_move_nothing() {
        let mut fixture = Fixture::with_brokers(3);
        let spread = |fixture: &Fixture| spread(fixture.image(), &|_| 0);
        topic(&mut fixture, "t", &[&[1, 2, 3][..], &[2, 3, 1], &[3, 1, 2]]);
        assert_eq!(spread(&fixture), Spread::Even);
        fixture.start(4, 4);
        assert_eq!(spread(&fixture), Spread::Uneven);
        fixture.disconnect(4);
        fixture.fence(4);
        assert_eq!(spread(&fixture), Spread::BrokerDown);
    }
}
