//! The measurements of one round of a drill. Pure: events with their times in, durations out.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::Instant;
use ottla_proto::v1::ClusterView;
use ottla_views::drills::{DirectWrites, Round, Target, to_milliseconds};
use serde::{Serialize, Serializer};

/// The longest time, over several partitions, between two events of one.
#[derive(Debug, Clone)]
pub struct PauseMeter {
    last: Vec<Instant>,
    longest: Duration,
}

impl PauseMeter {
    pub fn new(partitions: usize, now: Instant) -> PauseMeter {
        PauseMeter {
            last: vec![now; partitions],
            longest: Duration::ZERO,
        }
    }

    /// Notes an event of a partition.
    pub fn event(&mut self, partition: usize, now: Instant) {
        let last = &mut self.last[partition];
        self.longest = self.longest.max(now.since(*last));
        *last = now.max(*last);
    }

    /// Resets the longest pause. Pauses in progress go on.
    pub fn begin(&mut self) {
        self.longest = Duration::ZERO;
    }

    /// The longest pause since [`PauseMeter::begin`], including those in progress.
    pub fn longest(&self, now: Instant) -> Duration {
        let open = self.last.iter().map(|last| now.since(*last)).max();
        self.longest.max(open.unwrap_or_default())
    }
}

/// The cluster as one broker reports it, updated with every change that the broker sends.
#[derive(Debug, Clone, Default)]
pub struct Observer {
    active_controller: Option<i32>,
    fenced: BTreeSet<i32>,
    leaders: BTreeMap<usize, Option<i32>>,
}

impl Observer {
    /// Applies a change. `topic` is the drill's topic; other topics are ignored.
    pub fn apply(&mut self, topic: &str, change: &ClusterView) {
        self.active_controller = change.active_controller_id;
        for broker in &change.brokers {
            if broker.fenced {
                self.fenced.insert(broker.node_id);
            } else {
                self.fenced.remove(&broker.node_id);
            }
        }
        for view in change.topics.iter().filter(|view| view.name == topic) {
            for partition in &view.partitions {
                if let Ok(index) = usize::try_from(partition.partition) {
                    self.leaders.insert(index, partition.leader_id);
                }
            }
        }
    }
}

/// A round in progress. Its times count from the beginning of the failure, or, if nobody takes over
/// while it lasts, from its end.
#[derive(Debug)]
pub struct RoundWatch {
    target: Target,
    /// Empty if all nodes fail.
    victims: Vec<i32>,
    /// The brokers that have reported the loss of the active controller.
    missed_controller: BTreeSet<i32>,
    /// A broker that was fenced, and is no victim.
    bystander: Option<i32>,
    /// Whether the victims fail by themselves, so that only the detection proves that they have.
    is_scheduled: bool,
    begun_at: Instant,
    counts_from: Instant,
    /// When the victim had failed, or was back if nobody takes over. Only records sent later show
    /// that a partition accepts writes again.
    failed_at: Option<Instant>,
    fault: Option<Duration>,
    /// The partitions that the victim led and that have not acknowledged a record since.
    awaited: BTreeSet<usize>,
    affected: BTreeSet<usize>,
    detected: Option<Duration>,
    elected: Option<Duration>,
    first_acknowledged: Option<Duration>,
}

impl RoundWatch {
    /// Begins a round just before the failure. `affected` are the partitions that lose their
    /// leader.
    pub fn new(
        target: Target,
        victims: Vec<i32>,
        begun_at: Instant,
        affected: BTreeSet<usize>,
    ) -> RoundWatch {
        RoundWatch {
            target,
            victims,
            missed_controller: BTreeSet::new(),
            bystander: None,
            is_scheduled: false,
            begun_at,
            counts_from: begun_at,
            failed_at: None,
            fault: None,
            awaited: affected.clone(),
            affected,
            detected: None,
            elected: None,
            first_acknowledged: None,
        }
    }

    /// A round whose victims fail by themselves when it begins, and stay silent for `duration`.
    pub fn scheduled(self, duration: Option<Duration>) -> RoundWatch {
        RoundWatch {
            is_scheduled: true,
            fault: duration,
            ..self
        }
    }

    /// Notes that the victim has failed.
    pub fn failed(&mut self, now: Instant) {
        assert!(self.begun_at <= now, "{:?} is after {now:?}", self.begun_at);
        self.failed_at = Some(now);
    }

    /// Notes that the drill has ended the failure.
    pub fn returned(&mut self, now: Instant) {
        self.fault = Some(now.since(self.begun_at));
        if !self.target.has_successor() {
            self.counts_from = now;
            self.failed_at = Some(now);
        }
    }

    pub fn begun_at(&self) -> Instant {
        self.begun_at
    }

    pub fn bystander(&self) -> Option<i32> {
        self.bystander
    }

    /// Checks the view of the broker `by` at `now`. The first surviving broker with a change
    /// counts.
    pub fn observe(&mut self, by: i32, observer: &Observer, now: Instant) {
        let is_victim = |id: &i32| self.victims.contains(id);
        if !self.target.has_successor() || is_victim(&by) {
            return;
        }
        let fenced = || observer.fenced.iter().copied();
        self.bystander = self.bystander.or(fenced().find(|id| !is_victim(id)));
        let (detected, elected) = match self.target {
            Target::Controller => {
                if !observer.active_controller.as_ref().is_some_and(is_victim) {
                    self.missed_controller.insert(by);
                }
                // A victim that is restarted at once may be elected again.
                let missed = self.missed_controller.contains(&by);
                (missed, observer.active_controller.is_some())
            }
            _ => {
                let leaders = self.affected.iter().map(|p| observer.leaders.get(p));
                let mut leaders = leaders.map(|leader| leader.copied().flatten());
                let left = |leader: Option<i32>| !leader.as_ref().is_some_and(is_victim);
                (
                    fenced().any(|id| is_victim(&id)) || leaders.clone().any(left),
                    leaders.all(|leader| leader.is_some() && left(leader)),
                )
            }
        };
        let since = now.since(self.counts_from);
        if detected {
            self.detected.get_or_insert(since);
        }
        if detected && elected {
            self.elected.get_or_insert(since);
        }
        if detected && self.is_scheduled {
            self.failed_at.get_or_insert(now);
        }
    }

    /// Notes an acknowledgement of a record sent at `sent_at`.
    pub fn acknowledged(&mut self, partition: usize, sent_at: Instant, now: Instant) {
        let after_failure = self.failed_at.is_some_and(|failed_at| sent_at >= failed_at);
        if !after_failure || !self.awaited.remove(&partition) {
            return;
        }
        if self.awaited.is_empty() {
            self.first_acknowledged = Some(now.since(self.counts_from));
        }
    }

    /// Whether all events of the round except the cluster's return to health have happened.
    pub fn is_complete(&self) -> bool {
        self.failed_at.is_some() && self.has_recovered()
    }

    fn has_recovered(&self) -> bool {
        let is_led = self.detected.is_some() && self.elected.is_some();
        (is_led || !self.target.has_successor()) && self.awaited.is_empty()
    }

    /// Describes the events that are missing.
    pub fn missing(&self) -> String {
        let mut missing = Vec::new();
        let needs_leaders = self.target.has_successor();
        if needs_leaders && self.detected.is_none() {
            missing.push("no broker noticed the failure".to_owned());
        }
        if needs_leaders && self.elected.is_none() {
            missing.push("no new leaders were elected".to_owned());
        }
        if !self.awaited.is_empty() {
            let partitions: Vec<usize> = self.awaited.iter().copied().collect();
            let partitions = ottla_views::text::joined(&partitions);
            missing.push(format!("partitions {partitions} do not acknowledge writes"));
        }
        missing.join(", ")
    }

    /// What has happened so far.
    pub fn so_far(&self, number: u32) -> Round {
        Round {
            round: number,
            victim: self
                .victims
                .first()
                .copied()
                .filter(|_| self.victims.len() == 1),
            victims: self.victims.clone(),
            affected_partitions: self.affected.len(),
            detected: self.detected,
            elected: self.elected,
            first_acknowledged: self.first_acknowledged,
            fault: self.fault,
            ..Round::default()
        }
    }

    /// The round's result, once the cluster is healthy again.
    pub fn finish(&self, number: u32, felt: Felt, healthy_at: Instant) -> Round {
        let has_direct_writers = felt.direct_writes != DirectWrites::default();
        Round {
            write_pause: Some(felt.write_pause),
            read_pause: Some(felt.read_pause),
            healthy: Some(healthy_at.since(self.counts_from)),
            errors: felt.errors,
            direct_writes: has_direct_writers.then_some(felt.direct_writes),
            ..self.so_far(number)
        }
    }
}

/// What clients felt during a round: the longest pauses of writers and readers in any partition,
/// and errors.
#[derive(Debug, Clone, Default)]
pub struct Felt {
    pub write_pause: Duration,
    pub read_pause: Duration,
    pub errors: u64,
    pub direct_writes: DirectWrites,
}

fn milliseconds<S: Serializer>(duration: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(to_milliseconds(*duration))
}

/// Percentiles of one measurement over the rounds.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Spread {
    #[serde(rename = "p50_ms", serialize_with = "milliseconds")]
    pub p50: Duration,
    #[serde(rename = "p99_ms", serialize_with = "milliseconds")]
    pub p99: Duration,
    #[serde(rename = "max_ms", serialize_with = "milliseconds")]
    pub max: Duration,
}

impl Spread {
    /// The spread of some durations by nearest rank: with few rounds p99 is the largest.
    pub fn of(durations: impl IntoIterator<Item = Duration>) -> Option<Spread> {
        let mut sorted: Vec<Duration> = durations.into_iter().collect();
        sorted.sort_unstable();
        let rank = |percent: usize| {
            let rank = (sorted.len() * percent).div_ceil(100).max(1);
            sorted.get(rank - 1).copied()
        };
        Some(Spread {
            p50: rank(50)?,
            p99: rank(99)?,
            max: *sorted.last()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_proto::v1::{BrokerView, PartitionView, TopicView};

    use super::*;

    fn at(milliseconds: u64) -> Instant {
        Instant(milliseconds * 1_000_000)
    }

    const fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn change(active: Option<i32>, fenced: &[i32], leaders: &[(i32, Option<i32>)]) -> ClusterView {
        let partition = |(partition, leader_id): &(i32, Option<i32>)| PartitionView {
            partition: *partition,
            leader_id: *leader_id,
            ..PartitionView::default()
        };
        let broker = |node_id: &i32| BrokerView {
            node_id: *node_id,
            fenced: true,
            ..BrokerView::default()
        };
        ClusterView {
            active_controller_id: active,
            brokers: fenced.iter().map(broker).collect(),
            topics: vec![TopicView {
                name: "drill".to_owned(),
                partitions: leaders.iter().map(partition).collect(),
                ..TopicView::default()
            }],
            ..ClusterView::default()
        }
    }

    #[test]
    fn the_longest_pause_spans_the_start_of_a_round_and_counts_while_it_lasts() {
        let mut meter = PauseMeter::new(2, at(0));
        meter.event(0, at(500));
        meter.event(1, at(900));
        meter.begin();
        meter.event(0, at(1_000));
        assert_eq!(
            meter.longest(at(1_000)),
            ms(500),
            "0 paused from 500 to 1,000"
        );
        assert_eq!(meter.longest(at(1_700)), ms(800), "1 has paused since 900");
    }

    #[test]
    fn a_broker_round_is_elected_when_every_affected_partition_has_another_leader() {
        let mut round = RoundWatch::new(Target::Broker, vec![2], at(100), [0, 1].into());
        let mut observer = Observer::default();
        observer.apply(
            "drill",
            &change(Some(1), &[], &[(0, Some(2)), (1, Some(2))]),
        );
        round.observe(9, &observer, at(110));
        assert_eq!(round.detected, None);
        observer.apply("drill", &change(Some(1), &[2], &[(0, Some(3))]));
        round.observe(9, &observer, at(120));
        assert_eq!((round.detected, round.elected), (Some(ms(20)), None));
        observer.apply("drill", &change(Some(1), &[], &[(1, Some(3))]));
        round.observe(9, &observer, at(130));
        round.observe(9, &observer, at(140));
        assert_eq!(
            (round.detected, round.elected),
            (Some(ms(20)), Some(ms(30)))
        );
        assert!(!round.is_complete());
    }

    #[test]
    fn acknowledgements_of_records_sent_before_the_death_do_not_count() {
        let mut round = RoundWatch::new(Target::Broker, vec![2], at(100), [0, 1].into());
        round.acknowledged(0, at(101), at(102));
        round.failed(at(105));
        round.acknowledged(0, at(99), at(106));
        round.acknowledged(0, at(104), at(106));
        round.acknowledged(0, at(106), at(200));
        round.acknowledged(1, at(106), at(300));
        assert_eq!(
            round.first_acknowledged,
            Some(ms(200)),
            "the slowest partition counts"
        );
    }

    #[test]
    fn a_controller_round_tells_that_it_is_gone_from_who_came() {
        let mut round = RoundWatch::new(Target::Controller, vec![1], at(0), BTreeSet::new());
        let mut observer = Observer::default();
        observer.apply("drill", &change(Some(1), &[], &[]));
        round.observe(9, &observer, at(10));
        observer.apply("drill", &change(None, &[], &[]));
        round.observe(9, &observer, at(20));
        observer.apply("drill", &change(Some(3), &[], &[]));
        round.observe(9, &observer, at(30));
        assert!(!round.is_complete(), "the kill is under way");
        round.failed(at(31));
        assert!(round.is_complete());
        let felt = Felt {
            write_pause: ms(1),
            read_pause: ms(2),
            ..Felt::default()
        };
        let result = round.finish(1, felt, at(500));
        assert_eq!(
            (result.detected, result.elected),
            (Some(ms(20)), Some(ms(30)))
        );
        assert_eq!(result.objective(), Some(ms(30)));
    }

    #[test]
    fn a_controller_that_is_elected_again_ends_the_round_and_a_late_broker_does_not() {
        let round = RoundWatch::new(Target::Controller, vec![1], at(0), BTreeSet::new());
        let mut round = round.scheduled(None);
        for (by, active, time) in [(4, None, 10), (5, Some(1), 20), (4, Some(1), 30)] {
            assert!(!round.is_complete());
            let mut observer = Observer::default();
            observer.apply("drill", &change(active, &[], &[]));
            round.observe(by, &observer, at(time));
        }
        assert!(round.is_complete());
        assert_eq!(round.elected, Some(ms(30)));
    }

    #[test]
    fn a_rack_is_replaced_by_brokers_outside_it_and_another_failure_is_noticed() {
        let round = RoundWatch::new(Target::Rack, vec![1, 2], at(0), [0].into());
        let mut round = round.scheduled(None);
        let mut observer = Observer::default();
        observer.apply("drill", &change(Some(3), &[1], &[(0, Some(2))]));
        round.observe(3, &observer, at(10));
        round.acknowledged(0, at(9), at(11));
        assert_eq!((round.elected, round.bystander()), (None, None));
        observer.apply("drill", &change(Some(3), &[2, 4], &[(0, Some(3))]));
        round.observe(2, &observer, at(15));
        round.observe(3, &observer, at(20));
        assert_eq!((round.elected, round.bystander()), (Some(ms(20)), Some(4)));
        assert!(!round.is_complete(), "that record may predate the crash");
        round.acknowledged(0, at(12), at(25));
        assert!(round.is_complete());
        let round = round.so_far(1);
        assert_eq!((round.victim, round.victims), (None, vec![1, 2]));
    }

    #[test]
    fn where_nobody_takes_over_times_count_from_the_end_of_the_failure() {
        let mut round = RoundWatch::new(Target::FullDisk, vec![1], at(0), [0].into());
        round.observe(9, &Observer::default(), at(10));
        round.acknowledged(0, at(10), at(11));
        assert!(!round.is_complete());
        round.returned(at(3_000));
        round.acknowledged(0, at(2_900), at(3_001));
        round.acknowledged(0, at(3_100), at(3_150));
        assert!(round.is_complete());
        let result = round.finish(1, Felt::default(), at(4_000));
        assert_eq!(result.fault, Some(ms(3_000)));
        assert_eq!(result.first_acknowledged, Some(ms(150)));
        assert_eq!((result.elected, result.healthy), (None, Some(ms(1_000))));
    }

    #[test]
    fn a_spread_is_by_nearest_rank() {
        let spread = Spread::of((1..=100).map(ms)).unwrap();
        assert_eq!(
            (spread.p50, spread.p99, spread.max),
            (ms(50), ms(99), ms(100))
        );
        assert_eq!(Spread::of([ms(7)]).map(|s| s.p99), Some(ms(7)));
        assert_eq!(Spread::of([]), None);
    }
}
