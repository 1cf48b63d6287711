use ottla_model::TopicId;
use ottla_model::admin::{ElectLeaders, Reassign};

use super::*;
use crate::Reply;
use crate::fixture::{Fixture, first, nodes};

fn reassign(fixture: &mut Fixture, topic: TopicId, replicas: Option<&[i32]>) {
    let (id, replicas) = (first(topic), replicas.map(nodes));
    fixture.must(AdminRequest::Reassign(vec![Reassign {
        chosen: ottla_model::admin::Chosen::ByHand,
        id,
        replicas,
    }]));
}

const ELECT: AdminRequest = AdminRequest::ElectLeaders(ElectLeaders {
    partitions: None,
    unclean: false,
});

/// Broker 1 leads, and the election of broker 2 was requested.
fn electing() -> (Fixture, TopicId, AdminReply) {
    let mut fixture = Fixture::with_brokers(3);
    let topic = fixture.topic("t", &[1, 2, 3], &[]);
    reassign(&mut fixture, topic, Some(&[2, 1, 3]));
    let Ok((Reply::Admin(reply), _)) = fixture.decide(ELECT) else {
        panic!("the election was refused");
    };
    (fixture, topic, reply)
}

fn result(fixture: &Fixture, reply: &AdminReply) -> Result<(), ErrorCode> {
    let mut reply = reply.clone();
    correct_reply(fixture.image(), &ELECT, &mut reply);
    let AdminReply::Elected(elected) = reply else {
        panic!("{reply:?}");
    };
    let result = elected.partitions[0].result.clone();
    assert_eq!(elected.count, i32::from(result.is_ok()));
    result.map_err(|error| error.code)
}

fn leader(fixture: &Fixture, topic: TopicId) -> (i32, Option<Cause>) {
    let partition = fixture.partition(topic);
    (partition.leader.unwrap().0, partition.handover)
}

#[test]
fn an_election_and_its_response_wait_for_the_leaders_report() {
    let (mut fixture, topic, reply) = electing();
    assert_eq!(leader(&fixture, topic), (1, Some(Cause::Requested)));
    assert!(is_awaited(fixture.image(), &ELECT, &reply));
    assert_eq!(result(&fixture, &reply), Err(ErrorCode::RequestTimedOut));
    assert_eq!(fixture.must(ELECT), [], "a repeated request");
    fixture.complete_handovers();
    assert_eq!(leader(&fixture, topic), (2, None));
    assert!(!is_awaited(fixture.image(), &ELECT, &reply));
    assert_eq!(result(&fixture, &reply), Ok(()));
}

#[test]
fn a_handover_is_cancelled_if_the_successor_has_failed() {
    let (mut fixture, topic, reply) = electing();
    fixture.fence(2);
    fixture.complete_handovers();
    assert_eq!(leader(&fixture, topic), (1, None));
    let failed = Err(ErrorCode::PreferredLeaderNotAvailable);
    assert_eq!(result(&fixture, &reply), failed);
}

#[test]
fn a_failover_does_not_wait_for_a_handover() {
    let (mut fixture, topic, _) = electing();
    fixture.fence(1);
    assert_eq!(leader(&fixture, topic), (2, None));
}

#[test]
fn a_new_controller_completes_a_handover_from_a_snapshot() {
    let (mut fixture, topic, _) = electing();
    let rows = ottla_metadata::encode_snapshot(fixture.image());
    let image = ottla_metadata::decode_snapshot(rows).unwrap();
    fixture.core.activate(fixture.now, image.into());
    fixture.complete_handovers();
    assert_eq!(leader(&fixture, topic), (2, None));
}

#[test]
fn a_reassignment_and_its_cancellation_remove_a_leader_after_a_handover() {
    let mut fixture = Fixture::with_brokers(4);
    let topic = fixture.topic("t", &[1, 2], &[]);
    reassign(&mut fixture, topic, Some(&[2]));
    assert_eq!(leader(&fixture, topic), (1, Some(Cause::Reassignment)));
    fixture.complete_handovers();
    assert_eq!(fixture.state(topic), "isr [2] elr [] leader 2");
    reassign(&mut fixture, topic, Some(&[3, 4]));
    fixture.alter(topic, &[2, 3]).unwrap();
    fixture.must(ELECT);
    fixture.complete_handovers();
    reassign(&mut fixture, topic, None);
    assert_eq!(leader(&fixture, topic), (3, Some(Cause::Reassignment)));
    fixture.complete_handovers();
    assert_eq!(fixture.partition(topic).replicas, nodes(&[2]));
}

#[test]
fn a_broker_stops_only_when_the_others_know_the_result_of_its_handovers() {
    let mut fixture = Fixture::with_brokers(2);
    let topic = fixture.topic("t", &[1, 2], &[]);
    let shutdown = fixture.beat_with(1, true).needs_decision.unwrap();
    fixture.must(shutdown);
    fixture.beat(2);
    assert!(!fixture.beat_with(1, true).may_shut_down);
    fixture.complete_handovers();
    assert_eq!(leader(&fixture, topic), (2, None));
    assert!(!fixture.beat_with(1, true).may_shut_down);
    fixture.beat(2);
    assert!(fixture.beat_with(1, true).may_shut_down);
}
