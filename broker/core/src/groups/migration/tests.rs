use std::time::Duration;

use bytes::Bytes;
use ottla_model::ErrorCode;

use crate::groups::consumer::tests::Client;
use crate::groups::tests::{Coordinator, name};
use crate::groups::*;

pub const PARTITIONS: usize = 12;

/// A consumer of the classic protocol that gives up everything before it joins again.
pub struct Classic {
    pub id: String,
    pub generation: i32,
    pub owned: Partitions,
    pub joining: Option<ReplyId>,
    pub syncing: Option<ReplyId>,
}

fn subscription(coordinator: &Coordinator, owned: &Partitions) -> Bytes {
    let owned = coordinator.topics.assignment(owned);
    Bytes::from(format!("t|{}", std::str::from_utf8(&owned).unwrap()))
}

impl Classic {
    pub fn new(coordinator: &mut Coordinator) -> Classic {
        let mut client = Classic {
            id: String::new(),
            generation: -1,
            owned: Partitions::new(),
            joining: None,
            syncing: None,
        };
        client.join(coordinator);
        client
    }

    fn join(&mut self, coordinator: &mut Coordinator) {
        self.owned.clear();
        let subscription = subscription(coordinator, &self.owned);
        let id = coordinator.join(&self.id, |join| {
            join.protocols = vec![(name("range"), subscription)];
            join.session_timeout = Duration::from_secs(45);
            join.needs_id = true;
        });
        self.joining = Some(id);
    }

    /// The connection breaks, and with it go the replies that it waits for.
    pub fn disconnect(&mut self) {
        if self.joining.take().or(self.syncing.take()).is_some() {
            self.generation = -1;
        }
    }

    pub fn leave(&self, coordinator: &mut Coordinator) {
        let leaving = [Leaving {
            member: name(&self.id),
            instance: None,
            reason: None,
        }];
        coordinator.step(|groups, context, _, effects| {
            groups.leave(context, &name("g"), &leaving, effects)
        });
    }

    /// The leader gives the partitions out in turn.
    fn assign(&self, coordinator: &Coordinator, joined: &Joined) -> Vec<(Name, Bytes)> {
        if *joined.leader != *self.id {
            return Vec::new();
        }
        let (topic, _) = coordinator.topics.by_name("t").unwrap();
        let mut shares = vec![Partitions::new(); joined.members.len()];
        for partition in 0..PARTITIONS {
            let share = &mut shares[partition % joined.members.len()];
            partitions::insert(share, topic, i32::try_from(partition).unwrap());
        }
        let members = joined.members.iter().map(|member| member.id.clone());
        let shares = shares.iter().map(|it| coordinator.topics.assignment(it));
        members.zip(shares).collect()
    }

    pub fn step(&mut self, coordinator: &mut Coordinator) {
        if let Some(id) = self.joining {
            match coordinator.replies.remove(&id) {
                None => {}
                Some(Reply::Joined(Ok(joined))) => {
                    self.joining = None;
                    self.id = joined.member.to_string();
                    self.generation = joined.generation;
                    let assignments = self.assign(coordinator, &joined);
                    let sync = Sync {
                        at: Coordinator::at(&self.id, self.generation),
                        protocol_type: None,
                        protocol: joined.protocol,
                        assignments,
                    };
                    let step = |groups: &mut Groups, context: &Context<'_>, id, effects: &mut _| {
                        groups.sync(context, id, sync, effects);
                    };
                    self.syncing = Some(coordinator.step(step).0);
                }
                Some(Reply::Joined(Err(refused))) => {
                    self.id = match refused.code {
                        ErrorCode::UnknownMemberId => String::new(),
                        _ => refused.member.to_string(),
                    };
                    self.join(coordinator);
                }
                Some(other) => panic!("{other:?}"),
            }
        } else if let Some(id) = self.syncing {
            match coordinator.replies.remove(&id) {
                None => {}
                Some(Reply::Synced(Ok(synced))) => {
                    self.syncing = None;
                    self.owned = coordinator.topics.assigned(&synced.assignment);
                }
                Some(_) => {
                    self.syncing = None;
                    self.join(coordinator);
                }
            }
        } else if coordinator.beats(&self.id, self.generation).is_err() {
            self.join(coordinator);
        }
    }
}

/// Lets all members act until every partition is read by one of them.
fn settle(coordinator: &mut Coordinator, classic: &mut [Classic], clients: &mut [Client]) {
    for _ in 0..20 {
        coordinator.tick_after(Duration::from_secs(1));
        for client in classic.iter_mut() {
            client.step(coordinator);
        }
        for client in clients.iter_mut() {
            client.beat(coordinator);
        }
        let owned = classic.iter().map(|client| &client.owned);
        let owned = owned.chain(clients.iter().map(|client| &client.owned));
        let all: Vec<_> = owned.flat_map(partitions::iter).collect();
        let distinct: BTreeSet<_> = all.iter().collect();
        assert_eq!(all.len(), distinct.len(), "a partition has two owners");
    }
    let classic: usize = classic.iter().map(|it| partitions::count(&it.owned)).sum();
    let others: usize = clients.iter().map(|it| partitions::count(&it.owned)).sum();
    assert_eq!(classic + others, PARTITIONS);
}

fn kind(coordinator: &Coordinator) -> (GroupKind, GroupState) {
    let described = coordinator.describe().unwrap().summary;
    (described.kind, described.state)
}

#[test]
fn a_group_moves_to_the_consumer_protocol_and_back_while_its_members_run() {
    let mut coordinator = Coordinator::new(&[("t", 12)]);
    let mut classic = [0, 1].map(|_| Classic::new(&mut coordinator));
    settle(&mut coordinator, &mut classic, &mut []);
    assert_eq!(kind(&coordinator), (GroupKind::Classic, GroupState::Stable));
    let at = |client: &Classic| Coordinator::at(&client.id, client.generation);
    coordinator.commit(at(&classic[0]), 5).unwrap();

    let mut clients = [Client::new("new")];
    settle(&mut coordinator, &mut classic, &mut clients);
    assert_eq!(
        kind(&coordinator),
        (GroupKind::Consumer, GroupState::Stable)
    );
    assert!(
        classic
            .iter()
            .all(|client| partitions::count(&client.owned) == 4)
    );
    coordinator.commit(at(&classic[0]), 6).unwrap();
    assert_eq!(
        coordinator.commit(Coordinator::at(&classic[0].id, 0), 9),
        Err(ErrorCode::IllegalGeneration)
    );
    coordinator.fail_over();
    settle(&mut coordinator, &mut classic, &mut clients);
    assert_eq!(coordinator.committed(), Some(6));

    clients[0].epoch = LEAVES;
    clients[0].beat(&mut coordinator);
    assert_eq!(kind(&coordinator).0, GroupKind::Classic);
    // Nothing is lost if the next coordinator begins before the members have joined again.
    coordinator.fail_over();
    settle(&mut coordinator, &mut classic, &mut []);
    assert_eq!(kind(&coordinator), (GroupKind::Classic, GroupState::Stable));
    assert_eq!(coordinator.committed(), Some(6));
}

#[test]
fn a_cooperative_member_keeps_what_nobody_else_is_to_have() {
    let mut coordinator = Coordinator::new(&[("t", 12)]);
    let mut first = Client::new("first");
    first.beat(&mut coordinator);
    let mut classic = [Classic::new(&mut coordinator)];
    settle(
        &mut coordinator,
        &mut classic,
        std::slice::from_mut(&mut first),
    );
    let [
        Classic {
            id,
            generation,
            owned,
            ..
        },
    ] = classic;
    let mut third = Client::new("third");
    third.beat(&mut coordinator);
    let code = Err(ErrorCode::RebalanceInProgress);
    assert_eq!(coordinator.beats(&id, generation), code);

    let join = |coordinator: &mut Coordinator, owned: &Partitions| {
        let subscription = subscription(coordinator, owned);
        let joining = coordinator.join(&id, |join| {
            join.protocols = vec![(name("cooperative-sticky"), subscription)];
        });
        let generation = coordinator.joined(joining).generation;
        let synced = coordinator.sync(Coordinator::at(&id, generation), &[]);
        let assignment = coordinator.synced(synced).unwrap();
        (generation, coordinator.topics.assigned(&assignment))
    };
    let (kept_in, kept) = join(&mut coordinator, &owned);
    assert_eq!((kept_in, partitions::count(&kept)), (generation, 4));
    assert!(partitions::without(&kept, &owned).is_empty());
    assert_eq!(coordinator.beats(&id, generation), code);
    let (settled_in, settled) = join(&mut coordinator, &kept);
    assert!(settled_in > generation);
    assert_eq!(settled, kept);
    assert_eq!(coordinator.beats(&id, settled_in), Ok(()));
}

#[test]
fn a_group_of_another_program_keeps_its_protocol() {
    let mut coordinator = Coordinator::new(&[("t", 12)]);
    coordinator.join("", |join| join.protocol_type = name("connect"));
    let refused = Client::new("one")
        .send(&mut coordinator, |_| {})
        .unwrap_err();
    assert_eq!(refused.0, ErrorCode::InconsistentGroupProtocol);
    assert!(refused.1.contains("'connect'"), "{}", refused.1);
    assert_eq!(kind(&coordinator).0, GroupKind::Classic);
}
