use ottla_model::admin::AdminRequest;
use ottla_model::drill::{Fault, FaultKind};

use super::*;
use crate::fixture::{Fixture, nodes};

fn step(drill: u64, step: DrillStep) -> AdminRequest {
    AdminRequest::Drill(DrillRequest { drill, step })
}

fn pause(id: u64, victims: &[i32]) -> DrillStep {
    DrillStep::Inject(Fault {
        id,
        kind: FaultKind::Pause,
        nodes: nodes(victims),
        duration: Duration::from_secs(5),
    })
}

fn refusal(fixture: &mut Fixture, victims: &[i32]) -> String {
    let check = DrillStep::Check(nodes(victims));
    fixture.refused(step(1, check)).message
}

/// Lets time pass while the brokers send heartbeats.
fn pass(fixture: &mut Fixture, seconds: u64) {
    for _ in 0..seconds {
        fixture.advance(Duration::from_secs(1));
        for broker in 1..=3 {
            fixture.beat(broker);
        }
        fixture.tick();
    }
}

#[test]
fn one_drill_runs_at_a_time() {
    let mut fixture = Fixture::with_brokers(3);
    assert_eq!(fixture.must(step(1, DrillStep::Begin)).len(), 1);
    assert!(fixture.must(step(1, DrillStep::Begin)).is_empty());
    for other in [DrillStep::Begin, DrillStep::Check(vec![]), pause(1, &[1])] {
        let refused = fixture.refused(step(2, other)).message;
        assert!(
            refused.contains("another drill is running (1)"),
            "{refused}"
        );
    }
    assert!(fixture.must(step(2, DrillStep::End)).is_empty());
    assert_eq!(fixture.must(step(1, DrillStep::End)).len(), 1);
    let late = fixture.refused(step(1, pause(1, &[1])));
    assert_eq!(late.code, ErrorCode::ResourceNotFound);
    fixture.must(step(2, DrillStep::Begin));
}

#[test]
fn a_fault_must_leave_min_insync_replicas() {
    let mut fixture = Fixture::with_brokers(3);
    fixture.topic("t", &[1, 2, 3], &[("min.insync.replicas", "2")]);
    assert!(
        fixture
            .must(step(1, DrillStep::Check(nodes(&[3]))))
            .is_empty()
    );
    let refused = refusal(&mut fixture, &[1, 2]);
    assert!(refused.contains("t-0 would have 1 of the 2"), "{refused}");
    fixture.topic("alone", &[3], &[]);
    let refused = refusal(&mut fixture, &[3]);
    assert!(
        refused.contains("alone-0 would have 0 of the 1"),
        "{refused}"
    );
    fixture.must(step(1, DrillStep::Begin));
    assert_eq!(fixture.refused(step(1, pause(1, &[3]))).message, refused);
}

#[test]
fn a_degraded_cluster_gets_no_fault_but_a_repeated_request_succeeds() {
    let mut fixture = Fixture::with_brokers(4);
    let topic = fixture.topic("t", &[1, 2, 3], &[]);
    fixture.must(step(1, DrillStep::Begin));
    assert_eq!(fixture.must(step(1, pause(7, &[3]))).len(), 1);
    fixture.alter(topic, &[1, 2]).unwrap();
    assert!(fixture.must(step(1, pause(7, &[3]))).is_empty());
    let refused = fixture.refused(step(1, pause(8, &[4]))).message;
    assert!(refused.contains("t-0 is under-replicated"), "{refused}");
    fixture.alter(topic, &[1, 2, 3]).unwrap();
    fixture.fence(4);
    assert!(refusal(&mut fixture, &[]).contains("broker 4 is fenced"));
    fixture.must(step(1, DrillStep::Renew));
    fixture.must(step(1, DrillStep::End));
}

#[test]
fn a_fault_must_leave_a_majority_of_a_whole_quorum() {
    let fixture = Fixture::with_brokers(1);
    let check = |current: &[bool], victims: &[i32]| {
        let voters = (1..).zip(current).map(|(node, is_current)| Voter {
            node: NodeId(node),
            is_current: *is_current,
        });
        let step = DrillStep::Check(nodes(victims));
        let request = DrillRequest { drill: 1, step };
        let checked = check_quorum(fixture.image(), &voters.collect::<Vec<_>>(), &request);
        checked.err().map(|it| it.message).unwrap_or_default()
    };
    assert_eq!(check(&[true; 3], &[1, 7]), "");
    assert_eq!(check(&[true; 5], &[1, 2]), "");
    assert!(check(&[true; 3], &[1, 2]).contains("1 of 3 controllers are left"));
    assert!(check(&[true; 2], &[1]).contains("cost the quorum"));
    assert!(check(&[true], &[1]).contains("cost the quorum"));
    assert!(check(&[true, true, false], &[7]).contains("controller 3 is not in sync"));
}

#[test]
fn a_lease_outlasts_the_fault_and_then_expires_with_the_topic() {
    let mut fixture = Fixture::with_brokers(3);
    fixture.topic(&topic_name(1), &[1, 2, 3], &[]);
    fixture.topic(&topic_name(2), &[1, 2, 3], &[]);
    fixture.must(step(1, DrillStep::Begin));
    pass(&mut fixture, LEASE.as_secs() - 1);
    fixture.must(step(1, DrillStep::Renew));
    pass(&mut fixture, LEASE.as_secs() - 1);
    fixture.must(step(1, pause(1, &[1])));
    pass(&mut fixture, LEASE.as_secs() + 4);
    // Steps of others renew nothing.
    fixture.must(step(2, DrillStep::End));
    assert!(fixture.image().drill.is_some());
    pass(&mut fixture, 1);
    assert_eq!(fixture.image().drill, None);
    let exists = |drill| fixture.image().topic_by_name(&topic_name(drill)).is_some();
    assert_eq!((exists(1), exists(2)), (false, true));
}
