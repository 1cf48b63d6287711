use ottla_model::TopicId;

use super::*;
use crate::Request;
use crate::fixture::{Fixture, first};

/// The leader epochs of a log, each with its end.
type Epochs = &'static [(i32, i64)];

/// Three replicas stop. Brokers 1 and 2 stay candidates.
fn without_leader() -> (Fixture, TopicId) {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("orders", &[1, 2, 3], &[]);
    for broker in [3, 2, 1] {
        fixture.disconnect(broker);
        fixture.fence(broker);
    }
    assert_eq!(fixture.state(topic), "isr [1] elr [2] leader 0");
    (fixture, topic)
}

fn after_power_failure(returning: &[i32]) -> (Fixture, TopicId) {
    let (mut fixture, topic) = without_leader();
    for broker in returning {
        fixture.start(*broker, 10 + *broker as u8);
    }
    (fixture, topic)
}

fn survey(fixture: &Fixture, topic: TopicId, logs: &[(i32, Epochs)]) -> LogSurvey {
    let log = |(broker, epochs): &(i32, Epochs)| LogEnd {
        broker: NodeId(*broker),
        broker_epoch: fixture.epoch(*broker),
        epoch_ends: (epochs
            .iter()
            .map(|(epoch, end)| (LeaderEpoch(*epoch), Offset(*end))))
        .collect(),
        end: Offset(epochs.last().map_or(0, |last| last.1)),
        has_been_in_sync: false,
    };
    LogSurvey {
        id: first(topic),
        leader_epoch: fixture.partition(topic).leader_epoch,
        logs: logs.iter().map(log).collect(),
    }
}

/// The leader after the replicas have answered so.
fn elected(fixture: &mut Fixture, topic: TopicId, logs: &[(i32, Epochs)]) -> Option<i32> {
    fixture.must(Request::CompareLogs(vec![survey(fixture, topic, logs)]));
    fixture.partition(topic).leader.map(|leader| leader.0)
}

#[test]
fn an_older_copy_of_the_last_leader_is_not_elected() {
    let (mut fixture, topic) = after_power_failure(&[1, 2, 3]);
    assert_eq!(fixture.partition(topic).leader, None);
    let logs: [(i32, Epochs); 3] = [(1, &[(0, 50)]), (2, &[(0, 100)]), (3, &[(0, 100)])];
    assert_eq!(elected(&mut fixture, topic, &logs), Some(2));
}

#[test]
fn a_broker_that_stopped_cleanly_leads_without_a_comparison() {
    let (mut fixture, topic) = without_leader();
    fixture.start_after_clean_stop(1, 11);
    assert_eq!(fixture.partition(topic).leader, Some(NodeId(1)));
}

#[test]
fn a_replica_outside_the_candidates_leads_only_with_all_records_of_the_best_one() {
    for (third, leader) in [(&[(0, 120)][..], 3), (&[(0, 40), (1, 200)], 2)] {
        let (mut fixture, topic) = after_power_failure(&[1, 2, 3]);
        let logs: [(i32, Epochs); 3] = [(1, &[(0, 50)]), (2, &[(0, 100)]), (3, third)];
        assert_eq!(elected(&mut fixture, topic, &logs), Some(leader));
    }
}

#[test]
fn two_candidates_wait_briefly_for_the_third_replica_and_one_waits_longer() {
    for (other, wait) in [(2, STRAGGLER_WAIT), (3, CANDIDATE_WAIT)] {
        let (mut fixture, topic) = after_power_failure(&[1, other]);
        let logs: [(i32, Epochs); 2] = [(1, &[(0, 50)]), (other, &[(0, 100)])];
        assert_eq!(elected(&mut fixture, topic, &logs), None);
        fixture.advance(wait - Duration::from_millis(1));
        assert_eq!(elected(&mut fixture, topic, &logs), None);
        fixture.advance(Duration::from_millis(1));
        assert_eq!(elected(&mut fixture, topic, &logs), Some(other));
    }
}

#[test]
fn after_an_outage_of_the_whole_cluster_any_two_of_the_isr_wait_briefly() {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("orders", &[1, 2, 3], &[]);
    let image = Arc::new(fixture.image().clone());
    fixture.core.activate(fixture.now, image);
    for broker in [2, 3, 1] {
        fixture.fence(broker);
    }
    for broker in [2, 3] {
        fixture.start(broker, 10 + broker as u8);
    }
    assert_eq!(fixture.state(topic), "isr [1] elr [3] leader 0");
    let logs: [(i32, Epochs); 2] = [(2, &[(0, 100)]), (3, &[(0, 50)])];
    assert_eq!(elected(&mut fixture, topic, &logs), None);
    fixture.advance(STRAGGLER_WAIT);
    assert_eq!(elected(&mut fixture, topic, &logs), Some(2));
}

/// With `min.insync.replicas=1`, brokers 2 and 3 return first, and leave broker 1 alone in the ISR.
fn after_outage_with_one_candidate(in_sync: &[i32]) -> (Fixture, TopicId) {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("orders", &[1, 2, 3], &[("min.insync.replicas", "1")]);
    fixture.alter(topic, in_sync).unwrap();
    let image = Arc::new(fixture.image().clone());
    fixture.core.activate(fixture.now, image);
    for broker in [2, 3, 1] {
        fixture.disconnect(broker);
        fixture.fence(broker);
    }
    for broker in [2, 3] {
        fixture.start(broker, 10 + broker as u8);
    }
    (fixture, topic)
}

fn register_with_empty_disk(fixture: &mut Fixture) {
    fixture.must(Request::RegisterBroker(crate::RegisterBroker {
        directory: ottla_model::DirectoryId::from_bytes([99; 16]),
        ..crate::fixture::registration(1, 11)
    }));
}

const LONGER_SECOND: [(i32, Epochs); 2] = [(2, &[(0, 50)]), (3, &[(0, 100)])];

#[test]
fn if_the_last_candidate_of_an_outage_is_wiped_a_replica_that_was_in_sync_leads() {
    for (in_sync, leader) in [(&[1, 2, 3][..], Some(3)), (&[1, 2], Some(2)), (&[1], None)] {
        let (mut fixture, topic) = after_outage_with_one_candidate(in_sync);
        assert_eq!(elected(&mut fixture, topic, &LONGER_SECOND), None);
        register_with_empty_disk(&mut fixture);
        assert_eq!(elected(&mut fixture, topic, &LONGER_SECOND), leader);
    }
}

#[test]
fn the_isr_before_an_outage_does_not_count_after_a_serving_broker_has_lost_records() {
    let (mut fixture, topic) = after_outage_with_one_candidate(&[1, 2, 3]);
    register_with_empty_disk(&mut fixture);
    assert_eq!(elected(&mut fixture, topic, &LONGER_SECOND), Some(3));
    fixture.must(Request::ReportDamage(crate::ReportDamage {
        broker: NodeId(3),
        broker_epoch: fixture.epoch(3),
        partitions: None,
        is_offline: false,
    }));
    assert_eq!(elected(&mut fixture, topic, &LONGER_SECOND[..1]), None);
}

#[test]
fn a_single_answer_elects_nobody() {
    let (mut fixture, topic) = after_power_failure(&[1]);
    for _ in 0..2 {
        assert_eq!(elected(&mut fixture, topic, &[(1, &[(0, 50)])]), None);
        fixture.advance(10 * CANDIDATE_WAIT);
    }
}

#[test]
fn the_answer_of_a_broker_that_has_restarted_since_does_not_count() {
    let (mut fixture, topic) = after_power_failure(&[1, 2, 3]);
    let stale = survey(&fixture, topic, &[(1, &[]), (2, &[(0, 9)]), (3, &[])]);
    fixture.disconnect(2);
    fixture.fence(2);
    fixture.start(2, 22);
    fixture.must(Request::CompareLogs(vec![stale]));
    assert_eq!(fixture.partition(topic).leader, None);
}

#[test]
fn a_leader_yields_to_a_follower_outside_the_isr() {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("orders", &[1, 2, 3], &[]);
    fixture.alter(topic, &[1, 2]).unwrap();
    let moved = Err(ottla_model::ErrorCode::NewLeaderElected);
    assert_eq!(fixture.alter(topic, &[3]), moved);
    assert_eq!(fixture.state(topic), "isr [3] elr [] leader 3");
}
