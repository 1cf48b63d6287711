//! Members where they meet restarts, new coordinators, ACLs and limits.

use super::super::consumer::tests::{Client, settle};
use super::*;

/// A static member of the classic protocol starts.
fn start(coordinator: &mut Coordinator, subscription: &'static str) -> Joined {
    let id = coordinator.join("", |join| {
        join.instance = Some(name("i"));
        join.protocols = ["range", "sticky"]
            .map(|it| (name(it), subscription.into()))
            .into();
    });
    coordinator.tick_after(Duration::from_secs(1));
    coordinator.joined(id)
}

fn stable() -> Coordinator {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let member = start(&mut coordinator, "t|t:0").member;
    coordinator.sync(Coordinator::at(&member, 1), &[]);
    coordinator
}

fn instance(beat: &mut Beat) {
    beat.instance = Some(name("i"));
}

#[test]
fn a_static_member_rebalances_only_if_it_restarts_with_other_topics() {
    assert_eq!(start(&mut stable(), "t|").generation, 1);
    assert_eq!(start(&mut stable(), "t u|").generation, 2);
}

#[test]
fn a_new_coordinator_does_not_fence_a_static_member_that_restarted_in_a_rebalance() {
    let mut coordinator = stable();
    let member = start(&mut coordinator, "t u|").member;
    coordinator.fail_over();
    let at = MemberRef {
        instance: Some(name("i")),
        ..Coordinator::at(&member, 2)
    };
    let id = coordinator.sync(at, &[(&member, b"all")]);
    assert_eq!(coordinator.synced(id), Ok("all".into()));
}

#[test]
fn a_new_coordinator_knows_all_protocols_of_the_members() {
    let mut coordinator = stable();
    coordinator.fail_over();
    let id = coordinator.join("", |join| join.protocols[0].0 = name("sticky"));
    assert_eq!(coordinator.replies.get(&id), None, "it waits for the other");
}

#[test]
fn a_static_member_restarts_with_the_other_group_protocol() {
    let mut client = Client::new("new");
    client.send(&mut stable(), instance).unwrap();
    assert_eq!(client.count(), 4);
}

#[test]
fn a_static_member_that_left_returns_under_a_new_coordinator() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    for id in ["one", "two", "two"] {
        let mut client = Client::new(id);
        client.send(&mut coordinator, instance).unwrap();
        assert_eq!((client.epoch, client.count()), (1, 4));
        client.epoch = LEAVES_FOR_A_WHILE;
        client.send(&mut coordinator, instance).unwrap();
        coordinator.fail_over();
    }
}

#[test]
fn a_static_member_whose_leave_was_lost_with_the_coordinator_returns() {
    for is_running in [false, true] {
        let mut coordinator = Coordinator::new(&[("t", 4)]);
        let (mut one, mut two) = (Client::new("one"), Client::new("two"));
        one.send(&mut coordinator, instance).unwrap();
        coordinator.fail_over();
        assert!(
            two.send(&mut coordinator, instance)
                .unwrap_err()
                .0
                .is_retriable()
        );
        if is_running {
            one.beat(&mut coordinator);
        }
        coordinator.tick_after(Duration::from_secs(10));
        let refused = two.send(&mut coordinator, instance).err().map(|it| it.0);
        assert_eq!(
            refused,
            is_running.then_some(ErrorCode::UnreleasedInstanceId)
        );
    }
}

#[test]
fn the_rebalance_timeout_holds_under_a_new_coordinator() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    one.send(&mut coordinator, |it| it.rebalance_timeout_ms = Some(5_000))
        .unwrap();
    two.beat(&mut coordinator);
    one.beat(&mut coordinator);
    coordinator.fail_over();
    coordinator.tick_after(Duration::from_secs(5));
    two.beat(&mut coordinator);
    assert_eq!(two.count(), 4);
}

#[test]
fn each_member_gets_only_the_matches_that_it_may_describe() {
    let mut coordinator = Coordinator::new(&[]);
    let [mut one, mut two] = ["one", "two"].map(Client::new);
    for client in [&mut one, &mut two] {
        client
            .send(&mut coordinator, |it| it.regex = Some(name("u.*")))
            .unwrap();
    }
    coordinator.topics.0.insert("u1".to_owned(), 2);
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    assert_eq!(
        (one.epoch, one.count(), two.count()),
        (3, 1, 1),
        "one rebalance"
    );
    coordinator.topics.0.insert("u2".to_owned(), 4);
    for _ in 0..4 {
        coordinator.topics.1 = Vec::new();
        one.beat(&mut coordinator);
        coordinator.topics.1 = vec!["u2"];
        two.beat(&mut coordinator);
        assert!(!two.owned.contains_key(&topic_id("u2")));
    }
    assert_eq!((one.epoch, one.count() + two.count()), (5, 6));
}

#[test]
fn a_group_that_outgrows_its_record_is_refused() {
    let large = Bytes::from(vec![b' '; RECORD_BYTES_MAX / 2]);
    let mut coordinator = Coordinator::new(&[]);
    let [one, two] = [(); 2].map(|()| coordinator.join("", |it| it.protocols[0].1 = large.clone()));
    assert_eq!(
        coordinator.refused(two).code,
        ErrorCode::GroupMaxSizeReached
    );
    coordinator.tick_after(Duration::from_secs(1));
    let member = coordinator.joined(one).member;
    let id = coordinator.sync(
        Coordinator::at(&member, 1),
        &[(&member, large.to_vec().leak())],
    );
    assert_eq!(coordinator.synced(id), Err(ErrorCode::GroupMaxSizeReached));

    let mut coordinator = Coordinator::new(&[]);
    let rack = Some(name(&"r".repeat(RECORD_BYTES_MAX)));
    let refused = Client::new("one").send(&mut coordinator, |it| it.rack = rack);
    assert_eq!(refused.unwrap_err().0, ErrorCode::GroupMaxSizeReached);
    assert_eq!(coordinator.groups.list(), []);
}

#[test]
fn a_silent_member_lasts_for_the_session_timeout_of_its_group() {
    for (seconds, is_kept) in [(59, true), (60, false)] {
        let mut coordinator = Coordinator::new(&[("t", 4)]);
        coordinator.settings.1.session_timeout = Duration::from_secs(60);
        let mut client = Client::new("one");
        client.beat(&mut coordinator);
        coordinator.fail_over();
        coordinator.tick_after(Duration::from_secs(seconds));
        assert_eq!(client.send(&mut coordinator, |_| {}).is_ok(), is_kept);
    }
}

#[test]
fn the_clusters_settings_bound_sessions_and_sizes() {
    let mut coordinator = stable();
    coordinator.settings.0.group_size_max = 1;
    let id = coordinator.join("", |_| {});
    assert_eq!(coordinator.refused(id).code, ErrorCode::GroupMaxSizeReached);
    coordinator.settings.0.session_timeout_min = Duration::from_secs(11);
    let id = coordinator.join("", |_| {});
    assert_eq!(
        coordinator.refused(id).code,
        ErrorCode::InvalidSessionTimeout
    );
}

#[test]
fn without_an_initial_delay_the_first_member_does_not_wait() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    coordinator.settings.0.initial_rebalance_delay = Duration::ZERO;
    let id = coordinator.join("", |_| {});
    assert_eq!(coordinator.joined(id).generation, 1);
}
