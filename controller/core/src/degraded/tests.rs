use ottla_metadata::Endpoint;
use ottla_model::latency::ResourceKind::{self, ControllerDir, DataDir, Link, LogDir};
use ottla_model::latency::{Latency, Measurement};
use ottla_model::{DirectoryId, ErrorCode, TopicId};

use super::*;
use crate::fixture::{Fixture, first};
use crate::stopping::{Voter, obstacles};
use crate::{RegisterController, Request};

const FULL: &str = "isr [1, 2, 3] elr [] leader 1";
const WITHOUT_1: &str = "isr [2, 3] elr [] leader 2";

fn measured(kind: ResourceKind, ms: u64) -> Measurement {
    let (path, peak) = (format!("/{kind:?}"), Duration::from_millis(ms));
    Measurement {
        resource: Resource { kind, path },
        latency: Latency {
            sustained: peak,
            peak,
        },
        partitions: BTreeSet::new(),
    }
}

fn cluster() -> (Fixture, TopicId) {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("t", &[1, 2, 3], &[]);
    (fixture, topic)
}

fn add_controllers(fixture: &mut Fixture, ids: [i32; 3]) {
    for id in ids {
        fixture.must(Request::RegisterController(RegisterController {
            controller: NodeId(id),
            directory: DirectoryId::from_bytes([id as u8; 16]),
            internal_endpoint: Endpoint::new(format!("broker{id}"), 9093),
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }));
    }
}

/// The nodes from 1 on send these reports once a second. Returns the degraded nodes.
fn report(fixture: &mut Fixture, seconds: u32, reports: &[Measurement]) -> Vec<i32> {
    for _ in 0..seconds {
        fixture.advance(Duration::from_secs(1));
        for (at, it) in reports.iter().enumerate().rev() {
            let node = NodeId(at as i32 + 1);
            fixture.core.on_latency(fixture.now, node, vec![it.clone()]);
        }
        (1..=3).for_each(|broker| drop(fixture.beat(broker)));
        fixture.tick();
        assert!(fixture.core.next_deadline() > Some(fixture.now));
    }
    fixture.image().degraded.keys().map(|it| it.0).collect()
}

fn syncs(fixture: &mut Fixture, seconds: u32, ms: [u64; 3]) -> Vec<i32> {
    report(fixture, seconds, &ms.map(|it| measured(DataDir, it)))
}

fn controller_syncs(fixture: &mut Fixture, seconds: u32, ms: [u64; 3]) {
    report(fixture, seconds, &ms.map(|it| measured(ControllerDir, it)));
}

fn voters() -> [Member; 3] {
    [1, 2, 3].map(|id| Member {
        node: NodeId(id),
        directory: DirectoryId::from_bytes([id as u8; 16]),
        endpoint: Endpoint::new(format!("broker{id}"), 9093),
        is_voter: true,
        is_heard: true,
    })
}

fn successor(fixture: &mut Fixture, me: i32, members: &[Member]) -> Option<i32> {
    let chosen = (fixture.core).successor_if_degraded(fixture.now, NodeId(me), members);
    chosen.map(|it| it.0)
}

#[test]
fn a_broker_with_a_slow_disk_steps_aside_and_returns_after_its_probation() {
    let (mut fixture, topic) = cluster();
    assert_eq!(syncs(&mut fixture, 1, [500, 2, 2]), [1]);
    assert_eq!(fixture.state(topic), WITHOUT_1);
    assert_eq!(syncs(&mut fixture, 30, [2, 2, 2]), [1]);
    assert_eq!(
        fixture.alter(topic, &[1, 2, 3]),
        Err(ErrorCode::IneligibleReplica)
    );
    assert!(syncs(&mut fixture, 1, [2, 2, 2]).is_empty());
    assert_eq!(fixture.alter(topic, &[1, 2, 3]), Ok(()));
    syncs(&mut fixture, 1, [500, 2, 2]);
    assert_eq!(syncs(&mut fixture, 60, [2, 2, 2]), [1], "after a relapse");
    assert!(syncs(&mut fixture, 1, [2, 2, 2]).is_empty());
}

#[test]
fn a_disk_that_is_slow_now_and_then_or_near_the_limit_does_not_flap() {
    let (mut fixture, _) = cluster();
    for (seconds, ms) in [(1, 110), (25, 2), (1, 110), (25, 2), (100, 90), (25, 2)] {
        assert_eq!(syncs(&mut fixture, seconds, [ms, 2, 2]), [1]);
    }
    fixture.advance(Duration::from_secs(60));
    assert_eq!(
        syncs(&mut fixture, 25, [2, 2, 2]),
        [1],
        "silence is no probation"
    );
}

#[test]
fn nobody_steps_aside_unless_most_others_are_far_faster() {
    let (mut fixture, topic) = cluster();
    for ms in [[1_000; 3], [1_000, 300, 300], [500, 500, 2], [90, 1, 1]] {
        fixture.advance(REPORT_TIMEOUT);
        assert!(syncs(&mut fixture, 5, ms).is_empty(), "{ms:?}");
    }
    let mut stalled = [500, 2, 2].map(|it| measured(DataDir, it));
    stalled[1].latency.peak = Duration::from_millis(400);
    assert!(report(&mut fixture, 5, &stalled).is_empty());
    assert_eq!(fixture.state(topic), FULL);
}

#[test]
fn a_node_returns_when_the_others_have_become_as_slow() {
    let (mut fixture, _) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    assert!(syncs(&mut fixture, 31, [500; 3]).is_empty());
}

#[test]
fn the_disks_of_brokers_are_not_compared_with_those_of_controllers() {
    let (mut fixture, _) = cluster();
    add_controllers(&mut fixture, [4, 5, 6]);
    let reports = [
        vec![measured(DataDir, 200); 3],
        vec![measured(ControllerDir, 1); 3],
    ];
    assert!(report(&mut fixture, 5, &reports.concat()).is_empty());
}

#[test]
fn a_distant_node_stays_and_one_with_a_slow_link_steps_aside() {
    let (mut fixture, topic) = cluster();
    for (ms, state) in [(300, FULL), (500, WITHOUT_1)] {
        report(&mut fixture, 5, &[ms, 1, 1].map(|it| measured(Link, it)));
        assert_eq!(fixture.state(topic), state);
    }
}

#[test]
fn a_degraded_replica_is_in_the_isr_while_min_insync_replicas_needs_it() {
    let (mut fixture, topic) = cluster();
    let strict = fixture.topic("strict", &[1, 2, 3], &[("min.insync.replicas", "3")]);
    let single = fixture.topic("single", &[1], &[]);
    syncs(&mut fixture, 60, [500, 2, 2]);
    fixture.complete_handovers();
    assert_eq!(fixture.state(strict), "isr [1, 2, 3] elr [] leader 2");
    assert_eq!(fixture.state(single), "isr [1] elr [] leader 1");
    fixture.alter(topic, &[2]).unwrap();
    fixture.alter(topic, &[1, 2]).unwrap();
    fixture.tick();
    assert_eq!(fixture.state(topic), "isr [1, 2] elr [] leader 2");
    fixture.alter(topic, &[1, 2, 3]).unwrap();
    fixture.tick();
    assert_eq!(fixture.state(topic), WITHOUT_1);
}

#[test]
fn a_degraded_broker_steps_aside_in_a_new_topic_and_after_a_controller_failover() {
    let (mut fixture, _) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    let rows = ottla_metadata::encode_snapshot(fixture.image());
    let image = ottla_metadata::decode_snapshot(rows).unwrap();
    fixture.core.activate(fixture.now, image.into());
    let new = fixture.topic("new", &[1, 2, 3], &[]);
    assert!(fixture.core.next_deadline() <= Some(fixture.now));
    fixture.tick();
    assert_eq!(fixture.state(new), WITHOUT_1);
}

#[test]
fn of_several_disks_only_the_slow_one_loses_its_replicas() {
    let (mut fixture, topic) = cluster();
    let other = fixture.topic("other", &[1, 2, 3], &[]);
    let mut reports = [500, 2, 2].map(|it| measured(LogDir, it));
    reports[0].partitions.insert(first(topic));
    report(&mut fixture, 1, &reports);
    assert_eq!(
        [topic, other].map(|it| fixture.state(it)),
        [WITHOUT_1, FULL]
    );
}

#[test]
fn a_degraded_controller_hands_over_at_once_and_keeps_its_replicas() {
    let (mut fixture, topic) = cluster();
    add_controllers(&mut fixture, [1, 2, 3]);
    controller_syncs(&mut fixture, 1, [500, 2, 2]);
    let chosen = [2, 1, 1].map(|me| successor(&mut fixture, me, &voters()));
    assert_eq!(chosen, [None, Some(2), None]);
    assert_eq!(fixture.state(topic), FULL);
}

/// A controller with a lost directory reports its latencies, but does not answer as a voter.
#[test]
fn a_degraded_controller_hands_over_only_to_a_voter_that_answers() {
    let faults: [fn(&mut Member); 2] = [|it| it.is_heard = false, |it| it.is_voter = false];
    for fault in faults {
        let (mut fixture, _) = cluster();
        add_controllers(&mut fixture, [1, 2, 3]);
        controller_syncs(&mut fixture, 1, [500, 2, 2]);
        let mut members = voters();
        members[1..].iter_mut().for_each(fault);
        assert_eq!(successor(&mut fixture, 1, &members), None);
        members[2] = voters()[2].clone();
        assert_eq!(successor(&mut fixture, 1, &members), Some(3));
    }
}

#[test]
fn a_degraded_controller_that_gets_the_active_role_back_keeps_it_for_a_while() {
    let (mut fixture, _) = cluster();
    add_controllers(&mut fixture, [1, 2, 3]);
    controller_syncs(&mut fixture, 1, [500, 2, 2]);
    assert_eq!(successor(&mut fixture, 1, &voters()), Some(2));
    let image = fixture.image().clone();
    fixture.core.deactivate();
    fixture.core.activate(fixture.now, image.into());
    controller_syncs(&mut fixture, 8, [500, 2, 2]);
    assert_eq!(successor(&mut fixture, 1, &voters()), None);
    controller_syncs(&mut fixture, 1, [500, 2, 2]);
    assert_eq!(successor(&mut fixture, 1, &voters()), Some(2));
}

#[test]
fn disks_that_all_hang_are_shown_although_nobody_steps_aside() {
    let (mut fixture, _) = cluster();
    assert!(syncs(&mut fixture, 5, [10_000; 3]).is_empty());
    assert_eq!(
        fixture
            .core
            .degraded_nodes(fixture.now, fixture.image())
            .len(),
        3
    );
}

#[test]
fn the_setting_turns_it_off() {
    let (mut fixture, _) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    fixture.set_config("degraded.node.detection.enable", "false");
    assert!(syncs(&mut fixture, 1, [500, 2, 2]).is_empty());
}

#[test]
fn a_node_on_probation_returns_at_once_when_another_node_must_step_aside() {
    let (mut fixture, topic) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    syncs(&mut fixture, 3, [2, 2, 2]);
    assert_eq!(syncs(&mut fixture, 2, [2, 2_000, 2]), [2]);
    fixture.alter(topic, &[1, 2, 3]).unwrap();
    fixture.tick();
    assert_eq!(fixture.state(topic), "isr [1, 3] elr [] leader 3");
}

#[test]
fn a_hung_disk_is_degraded_also_beside_a_slow_one() {
    let (mut fixture, topic) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    assert_eq!(syncs(&mut fixture, 40, [500, 3_000, 2]), [1, 2]);
    assert_eq!(fixture.state(topic), "isr [2, 3] elr [] leader 3");
}

#[test]
fn a_degraded_broker_gets_new_replicas_only_if_the_others_do_not_suffice() {
    let (mut fixture, _) = cluster();
    syncs(&mut fixture, 1, [500, 2, 2]);
    for (factor, is_used) in [(1, false), (2, false), (3, true)] {
        let placed = crate::placement::place(fixture.image(), None, 6, factor, 7);
        assert_eq!(placed.concat().contains(&NodeId(1)), is_used);
    }
}

#[test]
fn the_reason_says_whether_a_repair_has_worked() {
    let (mut fixture, _) = cluster();
    for (ms, state) in [
        (500, "500 ms or more now"),
        (900, "900 ms or more now"),
        (2, "probation"),
    ] {
        syncs(&mut fixture, 1, [ms, 2, 2]);
        let reason = &fixture.core.degraded_nodes(fixture.now, fixture.image())[&NodeId(1)];
        assert!(
            reason.starts_with("disk syncs in /DataDir took 500 ms") && reason.ends_with(state)
        );
    }
}

#[test]
fn no_node_may_stop_that_only_a_degraded_node_could_replace() {
    let voters = [1, 2, 3].map(|node| Voter {
        node: NodeId(node),
        is_current: true,
    });
    for (kind, obstacle) in [(ControllerDir, "no majority"), (DataDir, "partition t-0")] {
        let mut fixture = Fixture::with_brokers(3);
        add_controllers(&mut fixture, [1, 2, 3]);
        fixture.topic("t", &[1, 2], &[("min.insync.replicas", "2")]);
        assert_eq!(
            report(&mut fixture, 1, &[500, 2, 2].map(|it| measured(kind, it))),
            [1]
        );
        let obstacles = |node| obstacles(fixture.image(), &voters, NodeId(node)).concat();
        assert!(obstacles(2).contains(obstacle), "{kind:?}");
        assert_eq!(obstacles(1), "");
    }
}

#[test]
fn a_second_slow_disk_brings_no_slow_node_back() {
    let (mut fixture, _) = cluster();
    syncs(&mut fixture, 1, [60_000, 2, 2]);
    for ms in [[60_000, 60_000, 2], [60_000; 3], [500, 500, 100]] {
        assert_eq!(syncs(&mut fixture, 70, ms), [1], "{ms:?}");
    }
    assert!(syncs(&mut fixture, 31, [500; 3]).is_empty());
}

#[test]
fn two_disks_that_slow_down_together_are_named() {
    let (mut fixture, _) = cluster();
    for (ms, named) in [([500, 500, 2], 2), ([500; 3], 0)] {
        assert!(syncs(&mut fixture, 5, ms).is_empty());
        let reasons = fixture.core.degraded_nodes(fixture.now, fixture.image());
        assert_eq!(reasons.len(), named, "{reasons:?}");
    }
}
