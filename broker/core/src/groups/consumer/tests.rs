use std::time::Duration;

use super::super::tests::{Coordinator, name, topic_id};
use super::super::{Beat, Beaten, Partitions};
use super::*;
use crate::groups::partitions::count;

/// A client that does what the coordinator says.
#[derive(Clone)]
pub struct Client {
    pub id: String,
    pub epoch: i32,
    pub owned: Partitions,
}

impl Client {
    pub fn new(id: &str) -> Client {
        Client {
            id: id.to_owned(),
            epoch: 0,
            owned: Partitions::new(),
        }
    }

    pub fn send(
        &mut self,
        coordinator: &mut Coordinator,
        change: impl FnOnce(&mut Beat),
    ) -> Result<Beaten, Refused> {
        let mut beat = Beat {
            group: name("g"),
            member: name(&self.id),
            epoch: self.epoch,
            owned: Some(self.owned.clone()),
            ..Beat::default()
        };
        if self.epoch == 0 {
            beat.topics = Some(vec![name("t")]);
        }
        change(&mut beat);
        let step =
            coordinator.step(|groups, context, _, effects| groups.beat(context, &beat, effects));
        let beaten = step.1?;
        self.epoch = beaten.epoch;
        if let Some(assignment) = &beaten.assignment {
            self.owned = assignment.clone();
        }
        Ok(beaten)
    }

    pub fn beat(&mut self, coordinator: &mut Coordinator) {
        self.send(coordinator, |_| {}).unwrap();
    }

    pub fn count(&self) -> usize {
        count(&self.owned)
    }
}

pub fn settle(coordinator: &mut Coordinator, clients: &mut [&mut Client]) {
    for _ in 0..4 {
        for client in clients.iter_mut() {
            client.beat(coordinator);
        }
    }
}

#[test]
fn partitions_move_only_after_they_were_given_up() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    one.beat(&mut coordinator);
    assert_eq!((one.epoch, one.count()), (1, 4));
    two.beat(&mut coordinator);
    assert_eq!((two.epoch, two.count()), (2, 0));
    // The first learns that it has to give up two, and still has its epoch.
    one.beat(&mut coordinator);
    assert_eq!((one.epoch, one.count()), (1, 2));
    two.beat(&mut coordinator);
    assert_eq!(two.count(), 0);
    one.beat(&mut coordinator);
    assert_eq!((one.epoch, one.count()), (2, 2));
    two.beat(&mut coordinator);
    assert_eq!(two.count(), 2);
}

#[test]
fn members_that_keep_their_partitions_do_not_stop() {
    let mut coordinator = Coordinator::new(&[("t", 12)]);
    let mut clients = ["a", "b", "c", "d"].map(Client::new);
    settle(&mut coordinator, &mut clients.each_mut());
    assert!(clients.iter().all(|client| client.count() == 3));
    let [mut a, mut b, mut c, mut d] = clients;
    let before = [&a, &b, &c].map(|client| client.owned.clone());
    d.epoch = LEAVES;
    d.beat(&mut coordinator);
    settle(&mut coordinator, &mut [&mut a, &mut b, &mut c]);
    for (client, before) in [&a, &b, &c].into_iter().zip(before) {
        assert_eq!(client.count(), 4);
        assert!(
            without(&before, &client.owned).is_empty(),
            "{} lost some",
            client.id
        );
    }
}

#[test]
fn a_member_with_another_epoch_is_fenced() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let mut one = Client::new("one");
    one.beat(&mut coordinator);
    let fenced = one
        .send(&mut coordinator, |beat| beat.epoch = 9)
        .unwrap_err();
    assert_eq!(fenced.0, ErrorCode::FencedMemberEpoch);
    let unknown = Client::new("two").send(&mut coordinator, |beat| beat.epoch = 1);
    assert_eq!(unknown.unwrap_err().0, ErrorCode::UnknownMemberId);
}

#[test]
fn new_partitions_and_topics_are_assigned_with_the_next_heartbeat() {
    let mut coordinator = Coordinator::new(&[("t", 1), ("logs-a", 1)]);
    let mut one = Client::new("one");
    one.send(&mut coordinator, |beat| beat.regex = Some(name("logs-.*")))
        .unwrap();
    assert_eq!(one.count(), 2);
    coordinator.topics.0.insert("t".to_owned(), 3);
    coordinator.topics.0.insert("logs-b".to_owned(), 1);
    one.beat(&mut coordinator);
    assert_eq!(one.count(), 5);
    assert!(one.owned.contains_key(&topic_id("logs-b")));
}

#[test]
fn a_new_coordinator_changes_nothing() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    let before = (one.epoch, one.owned.clone(), two.owned.clone());
    coordinator.fail_over();
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    assert_eq!((one.epoch, one.owned, two.owned), before);
}

#[test]
fn a_static_member_that_returns_takes_its_place() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let instance = |beat: &mut Beat| beat.instance = Some(name("i"));
    let mut one = Client::new("one");
    one.send(&mut coordinator, instance).unwrap();
    let mut again = Client::new("again");
    let refused = again.send(&mut coordinator, instance).unwrap_err();
    assert_eq!(refused.0, ErrorCode::UnreleasedInstanceId);
    one.epoch = LEAVES_FOR_A_WHILE;
    one.send(&mut coordinator, instance).unwrap();
    again.send(&mut coordinator, instance).unwrap();
    assert_eq!(again.count(), 4);
}

#[test]
fn a_silent_member_loses_its_partitions() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    settle(&mut coordinator, &mut [&mut one, &mut two]);
    for _ in 0..4 {
        coordinator.tick_after(Duration::from_secs(12));
        one.beat(&mut coordinator);
    }
    one.beat(&mut coordinator);
    assert_eq!(one.count(), 4);
    let gone = two.send(&mut coordinator, |_| {}).unwrap_err();
    assert_eq!(gone.0, ErrorCode::UnknownMemberId);
}
