use ottla_metadata::{LEVEL_FEATURE, LEVEL_NEWEST};
use ottla_model::ClusterId;

use super::*;
use crate::fixture::Fixture;
use crate::request::{RegisterController, Request};

fn member(id: i32, is_heard: bool) -> Member {
    Member {
        node: NodeId(id),
        directory: DirectoryId::from_random(id as u128),
        endpoint: at(id),
        is_voter: true,
        is_heard,
    }
}

fn at(id: i32) -> Endpoint {
    Endpoint::new(format!("c{id}"), 9093)
}

fn image() -> MetadataImage {
    let mut image = MetadataImage::default();
    image.cluster_id = Some(ClusterId::from_bytes([7; 16]));
    let newest = (LEVEL_FEATURE.to_owned(), LEVEL_NEWEST);
    image.features.extend([newest]);
    image
}

/// A quorum of these controllers, the first of which is active.
fn members(heard: &[i32], silent: &[i32]) -> Vec<Member> {
    let heard = heard.iter().map(|id| member(*id, true));
    heard
        .chain(silent.iter().map(|id| member(*id, false)))
        .collect()
}

fn ask(
    image: &MetadataImage,
    members: &[Member],
    found: Option<&Result<Found, Absent>>,
    wanted: &Wanted,
) -> Result<Plan, ApiError> {
    let facts = Facts {
        image,
        active: members[0].node,
        members,
        found,
    };
    plan(facts, wanted)
}

fn add(id: i32) -> Wanted {
    Wanted::Add {
        controller: NodeId(id),
        endpoint: at(id),
    }
}

fn remove(id: i32, force: bool) -> Wanted {
    Wanted::Remove {
        controller: NodeId(id),
        force,
    }
}

fn empty(id: i32) -> Found {
    Found {
        node: NodeId(id),
        directory: DirectoryId::from_random(id as u128),
        cluster_id: String::new(),
        has_state: false,
        version: "0.5.0".to_owned(),
    }
}

#[test]
fn an_empty_controller_is_added_and_a_repeat_does_nothing_twice() {
    let (mut image, mut members) = (image(), members(&[1, 2, 3], &[]));
    let plan = ask(&image, &members, Some(&Ok(empty(4))), &add(4)).unwrap();
    assert_eq!(plan.record, Some((NodeId(4), Some(at(4)))));
    assert_eq!((plan.steps.len(), plan.voters.len()), (3, 4));
    assert!(plan.warnings[0].contains("odd number"), "{plan:?}");
    image.quorum_changes.insert(NodeId(4), Some(at(4)));
    let gone = Err(Absent::Silent("it is gone for a moment".to_owned()));
    let again = ask(&image, &members, Some(&gone), &add(4)).unwrap();
    assert_eq!((again.record, again.steps.len()), (None, 3));
    // The one under way counts.
    let next = ask(&image, &members, Some(&Ok(empty(5))), &add(5)).unwrap();
    assert_eq!((next.voters.len(), next.warnings.len()), (5, 0));
    members.push(member(4, true));
    let done = ask(&image, &members, Some(&gone), &add(4)).unwrap();
    assert_eq!((done.record, done.steps.len()), (None, 0));
}

#[test]
fn what_cannot_join_is_refused() {
    let (image, members) = (image(), members(&[1, 2, 3], &[]));
    let ours = image.cluster_id.unwrap().to_string();
    let refused = |found: Result<Found, Absent>, id| {
        let error = ask(&image, &members, Some(&found), &add(id)).unwrap_err();
        error.message
    };
    let one = |change: fn(&mut Found)| {
        let mut found = empty(4);
        change(&mut found);
        Ok(found)
    };
    for (found, why) in [
        (Err(Absent::Silent("refused".to_owned())), "start it first"),
        (Err(Absent::Other), "c4:9093 is not a controller"),
        (one(|it| it.node = NodeId(9)), "controller 9 answers"),
        (
            one(|it| it.cluster_id = "other".to_owned()),
            "another cluster, other",
        ),
        (one(|it| it.has_state = true), "an unknown cluster"),
        (one(|it| it.version.clear()), "an earlier version"),
    ] {
        let message = refused(found, 4);
        assert!(message.contains(why), "{message}");
    }
    let mut twin = empty(2);
    twin.directory = DirectoryId::from_random(99);
    let elsewhere = Wanted::Add {
        controller: NodeId(2),
        endpoint: at(8),
    };
    let error = ask(&image, &members, Some(&Ok(twin)), &elsewhere).unwrap_err();
    assert_eq!(error.code, ErrorCode::DuplicateResource);
    // A controller that was removed may come back with what it has.
    let back = Found {
        cluster_id: ours,
        has_state: true,
        ..empty(4)
    };
    assert!(ask(&image, &members, Some(&Ok(back)), &add(4)).is_ok());
}

#[test]
fn a_majority_and_one_to_spare_are_left() {
    let image = image();
    let ask = |heard: &[i32], silent: &[i32], id, force| {
        let members = members(heard, silent);
        let plan = ask(&image, &members, None, &remove(id, force));
        plan.map_err(|error| error.message)
    };
    assert_eq!(
        ask(&[1, 2, 3, 4, 5], &[], 5, false).unwrap().voters.len(),
        4
    );
    assert!(ask(&[1, 2, 3, 4], &[], 4, false).is_ok());
    let error = ask(&[1, 2, 3], &[], 3, false).unwrap_err();
    assert!(error.contains("use force"), "{error}");
    assert!(ask(&[1, 2, 3], &[], 3, true).is_ok());
    // Nothing is lost with one that does not answer.
    assert!(ask(&[1, 2], &[3], 3, false).is_ok());
    let error = ask(&[1, 2], &[3], 2, true).unwrap_err();
    assert!(error.contains("start or remove controller 3"), "{error}");
    assert!(ask(&[1], &[], 1, true).unwrap_err().contains("only one"));
}

#[test]
fn a_controller_that_there_is_not_is_not_found() {
    let (image, members) = (image(), members(&[1, 2, 3], &[]));
    let step_down = Wanted::StepDown {
        controller: NodeId(1),
        to: Some(NodeId(9)),
    };
    for wanted in [remove(9, false), step_down] {
        let error = ask(&image, &members, None, &wanted).unwrap_err();
        assert_eq!(error.code, ErrorCode::ResourceNotFound);
        assert!(error.message.contains("no controller 9"), "{error}");
    }
}

#[test]
fn a_port_of_the_cluster_that_is_no_new_controller_is_named() {
    let fixture = Fixture::with_brokers(4);
    let cluster = fixture.image();
    let node = cluster.broker(NodeId(4)).unwrap();
    // With certificates, the node there is refused before it says who it is.
    let unknown = Absent::Silent("invalid peer certificate".to_owned());
    for (id, endpoint, absent, parts) in [
        (
            4,
            &node.client_endpoint,
            Absent::Other,
            ["client port of broker 4", "port of node 4 is"],
        ),
        (
            5,
            &node.client_endpoint,
            unknown.clone(),
            ["client port of broker 4", "give the"],
        ),
        (
            5,
            &at(2),
            unknown,
            ["internal port of controller 2", "give the"],
        ),
    ] {
        let wanted = Wanted::Add {
            controller: NodeId(id),
            endpoint: endpoint.clone(),
        };
        let found = Err(absent);
        let error = ask(cluster, &members(&[1, 2, 3], &[]), Some(&found), &wanted).unwrap_err();
        for part in parts {
            assert!(error.message.contains(part), "{error}");
        }
    }
}

#[test]
fn the_active_controller_hands_over_before_it_leaves() {
    let (mut image, members) = (image(), members(&[1, 2, 3, 4], &[]));
    let plan = ask(&image, &members, None, &remove(1, false)).unwrap();
    assert!(plan.steps[0].contains("hands over"), "{plan:?}");
    assert_eq!(plan.record, Some((NodeId(1), None)));
    image.quorum_changes.insert(NodeId(1), None);
    let again = ask(&image, &members[1..], None, &remove(1, false)).unwrap();
    assert_eq!((again.record, again.steps.len()), (None, 0));
}

#[test]
fn only_a_voter_that_answers_takes_over() {
    let (image, members) = (image(), members(&[1, 2], &[3]));
    let step_down = |id, to: Option<i32>| Wanted::StepDown {
        controller: NodeId(id),
        to: to.map(NodeId),
    };
    let ask = |id, to| ask(&image, &members, None, &step_down(id, to));
    assert!(ask(1, None).unwrap().hands_over);
    assert!(ask(1, Some(2)).unwrap().hands_over);
    assert!(ask(1, Some(3)).is_err());
    // Another one is active already.
    assert_eq!(ask(2, None).unwrap().steps.len(), 0);
}

#[test]
fn a_change_is_recorded_once() {
    let mut fixture = Fixture::with_brokers(1);
    let register = |id: i32, version: &str| {
        Request::RegisterController(RegisterController {
            controller: NodeId(id),
            directory: DirectoryId::from_random(id as u128),
            internal_endpoint: at(id),
            version: version.to_owned(),
        })
    };
    let remove = |id| {
        Request::ChangeQuorum(QuorumChanged {
            controller: NodeId(id),
            endpoint: None,
        })
    };
    fixture.must(register(2, "0.5.0"));
    fixture.must(register(3, "0.5.0"));
    assert_eq!(fixture.must(remove(2)).len(), 1);
    assert!(fixture.must(remove(2)).is_empty());
    // While it still has its vote, it does not come back.
    assert!(fixture.must(register(2, "0.5.0")).is_empty());
    assert!(!fixture.image().controllers.contains_key(&NodeId(2)));
}
