//! Streams groups from outside: members that join, share tasks, fail and commit.

mod faults;
mod topologies;

use super::*;
use crate::groups::consumer::{LEAVES, Refused};
use crate::groups::tests::{Coordinator, name, topic_id};
use crate::groups::{GroupKind, GroupState};

fn internal(topic: &str, partitions: i32) -> InternalTopic {
    InternalTopic {
        name: name(topic),
        partitions,
        ..InternalTopic::default()
    }
}

/// One stateful subtopology that reads `t`.
fn counting() -> Topology {
    let subtopology = Subtopology {
        id: name("0"),
        source_topics: vec![name("t")],
        changelog_topics: vec![internal("log", 0)],
        ..Subtopology::default()
    };
    Topology::new(0, vec![subtopology])
}

/// With the topics of `counting`, and without delays.
fn coordinator(partitions: i32) -> Coordinator {
    let mut coordinator = Coordinator::new(&[("t", partitions), ("log", partitions)]);
    coordinator.settings.1.streams_initial_rebalance_delay = Duration::ZERO;
    coordinator.settings.1.streams_assignment_interval = Duration::ZERO;
    coordinator
}

fn described(coordinator: &Coordinator) -> Description {
    coordinator
        .groups
        .describe_streams("g", &coordinator.topics)
        .unwrap()
}

/// A member that does at once what it is told.
#[derive(Clone, Default)]
struct Client {
    id: Name,
    process: Name,
    instance: Option<Name>,
    epoch: i32,
    endpoints_epoch: i32,
    owned: Tasks,
}

impl Client {
    fn new(id: &str) -> Client {
        Client {
            id: name(id),
            process: name(id),
            ..Client::default()
        }
    }

    fn send(
        &mut self,
        coordinator: &mut Coordinator,
        change: impl FnOnce(&mut Heartbeat),
    ) -> Result<Response, ErrorCode> {
        let mut heartbeat = Heartbeat {
            group: name("g"),
            member: self.id.clone(),
            epoch: self.epoch,
            endpoints_epoch: self.endpoints_epoch,
            instance: self.instance.clone(),
            rebalance_timeout_ms: Some(30_000),
            topology: (self.epoch == 0).then(|| Arc::new(counting())),
            active_tasks: Some(self.owned.active.clone()),
            standby_tasks: Some(self.owned.standby.clone()),
            warmup_tasks: Some(BTreeSet::new()),
            process: Some(self.process.clone()),
            ..Heartbeat::default()
        };
        change(&mut heartbeat);
        let written = coordinator.log.len();
        let (_, taken): (_, Result<_, Refused>) =
            coordinator.step(|groups, context, _, effects| {
                groups.streams_heartbeat(context, &heartbeat, effects)
            });
        assert!(
            taken.is_ok() || coordinator.log.len() == written,
            "{taken:?} wrote records"
        );
        let response = taken.map_err(|(code, _)| code)?;
        (self.epoch, self.endpoints_epoch) = (response.epoch, response.endpoints_epoch);
        self.owned = response.tasks.clone().unwrap_or(self.owned.clone());
        Ok(response)
    }

    /// Returns the statuses.
    fn heartbeat(&mut self, coordinator: &mut Coordinator) -> Vec<StatusCode> {
        let statuses = self.send(coordinator, |_| {}).unwrap().statuses;
        statuses.iter().map(|it| it.code).collect()
    }

    fn leave(&mut self, coordinator: &mut Coordinator, epoch: i32) {
        self.send(coordinator, |it| it.epoch = epoch).unwrap();
    }

    fn active(&self) -> Vec<i32> {
        self.owned.active.iter().map(|it| it.1).collect()
    }
}

fn settle(coordinator: &mut Coordinator, clients: &mut [Client]) {
    for _ in 0..4 {
        clients
            .iter_mut()
            .for_each(|it| drop(it.heartbeat(coordinator)));
    }
    assert_eq!(described(coordinator).state, GroupState::Stable);
}

#[test]
fn a_task_moves_only_after_its_owner_has_given_it_up() {
    let coordinator = &mut coordinator(4);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    one.heartbeat(coordinator);
    two.heartbeat(coordinator);
    one.heartbeat(coordinator);
    assert_eq!((one.active(), one.epoch), (vec![0, 1], 2));
    // A heartbeat without tasks confirms nothing.
    let silent = |it: &mut Heartbeat| {
        (it.active_tasks, it.standby_tasks, it.warmup_tasks) = (None, None, None)
    };
    assert_eq!(one.send(coordinator, silent).unwrap().tasks, None);
    two.heartbeat(coordinator);
    assert_eq!(two.active(), [0; 0]);
    assert_eq!(described(coordinator).state, GroupState::Reconciling);
    one.heartbeat(coordinator);
    two.heartbeat(coordinator);
    assert_eq!((two.active(), one.epoch, two.epoch), (vec![2, 3], 3, 3));
    let written = coordinator.log.len();
    settle(coordinator, &mut [one, two]);
    assert_eq!(coordinator.log.len(), written);
}

#[test]
fn assignments_wait_for_the_initial_delay_and_the_interval() {
    let coordinator = &mut Coordinator::new(&[("t", 4), ("log", 4)]);
    let mut clients = ["one", "two"].map(Client::new);
    for client in &mut clients {
        assert_eq!(
            client.heartbeat(coordinator),
            [StatusCode::AssignmentDelayed]
        );
        assert_eq!((client.epoch, client.active()), (1, vec![]));
    }
    coordinator.tick_after(Duration::from_secs(3));
    for client in &mut clients {
        assert_eq!(client.heartbeat(coordinator), []);
        assert_eq!(client.active().len(), 2);
    }
    let mut third = Client::new("three");
    assert_eq!(
        third.heartbeat(coordinator),
        [StatusCode::AssignmentDelayed]
    );
    coordinator.tick_after(Duration::from_secs(1));
    assert_eq!(third.heartbeat(coordinator), []);
}

#[test]
fn the_group_follows_its_topics() {
    let coordinator = &mut coordinator(2);
    coordinator.topics.0.clear();
    let mut client = Client::new("one");
    assert_eq!(
        client.heartbeat(coordinator),
        [StatusCode::MissingSourceTopics]
    );
    assert_eq!(described(coordinator).state, GroupState::NotReady);
    let found = coordinator.groups.describe(&name("g"), &coordinator.topics);
    let reason = found.unwrap().not_ready_reason;
    assert_eq!(reason.as_deref(), Some("Source topics t are missing."));
    coordinator.topics.0.insert("t".into(), 2);
    let missing = client.send(coordinator, |_| {}).unwrap().missing_topics;
    assert_eq!(missing, [internal("log", 2)]);
    let wrong = vec![StatusCode::IncorrectlyPartitionedTopics];
    for (t, log, statuses, tasks) in [
        (2, 2, vec![], 2),
        (3, 2, wrong, 0),
        (3, 3, vec![], 3),
        (1, 1, vec![], 1),
    ] {
        coordinator
            .topics
            .0
            .extend([("t".into(), t), ("log".into(), log)]);
        assert_eq!(client.heartbeat(coordinator), statuses);
        assert_eq!(client.active().len(), tasks);
    }
}

#[test]
fn a_changed_number_of_standby_replicas_is_assigned() {
    let coordinator = &mut coordinator(2);
    let mut clients = ["one", "two"].map(Client::new);
    settle(coordinator, &mut clients);
    assert!(clients[0].owned.standby.is_empty());
    coordinator.settings.1.streams_standby_replicas = 2;
    settle(coordinator, &mut clients);
    assert_eq!(clients[0].owned.standby, clients[1].owned.active);
}

#[test]
fn a_task_changes_its_role_without_being_closed() {
    let coordinator = &mut coordinator(2);
    coordinator.settings.1.streams_standby_replicas = 1;
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    one.heartbeat(coordinator);
    two.heartbeat(coordinator);
    one.heartbeat(coordinator);
    assert_eq!((one.active(), one.owned.standby.len()), (vec![0], 1));
    let mut clients = [one, two];
    settle(coordinator, &mut clients);
    let [mut one, mut two] = clients;
    one.leave(coordinator, LEAVES);
    two.heartbeat(coordinator);
    assert_eq!((two.active(), two.owned.standby.len()), (vec![0, 1], 0));
}

#[test]
fn members_are_removed_after_their_session_or_rebalance_timeout() {
    let coordinator = &mut coordinator(2);
    let (mut one, mut two) = (Client::new("one"), Client::new("two"));
    one.heartbeat(coordinator);
    two.heartbeat(coordinator);
    one.clone().heartbeat(coordinator);
    coordinator.tick_after(Duration::from_secs(30));
    assert_eq!(
        one.send(coordinator, |_| {}),
        Err(ErrorCode::UnknownMemberId)
    );
    two.heartbeat(coordinator);
    assert_eq!(two.active(), [0, 1]);
    coordinator.tick_after(Duration::from_secs(45));
    let group = coordinator.describe().unwrap();
    let history: Vec<_> = group.history.iter().map(|it| &it.what).collect();
    let ends = [
        "member one did not give up its tasks in time",
        "member two was not heard in time",
    ];
    assert_eq!(history[2..], ends);
}

#[test]
fn a_lost_response_is_repeated_and_another_epoch_is_fenced() {
    let coordinator = &mut coordinator(4);
    let mut clients = ["one", "two"].map(Client::new);
    settle(coordinator, &mut clients);
    let [mut one, mut two] = clients;
    two.leave(coordinator, LEAVES);
    one.clone().heartbeat(coordinator);
    one.heartbeat(coordinator);
    assert_eq!(one.active(), [0, 1, 2, 3]);
    for epoch in [1, 9] {
        assert_eq!(
            one.send(coordinator, |it| it.epoch = epoch),
            Err(ErrorCode::FencedMemberEpoch)
        );
    }
}

#[test]
fn a_static_member_returns_to_its_tasks_without_a_rebalance() {
    let coordinator = &mut coordinator(4);
    let mut clients = ["one", "two"].map(Client::new);
    clients[0].instance = Some(name("i"));
    let mut new = Client {
        id: name("new"),
        ..clients[0].clone()
    };
    settle(coordinator, &mut clients);
    let [mut old, _] = clients;
    let before = old.clone();
    assert_eq!(
        new.send(coordinator, |_| {}),
        Err(ErrorCode::UnreleasedInstanceId)
    );
    old.leave(coordinator, LEAVES_FOR_A_WHILE);
    coordinator.fail_over();
    new.heartbeat(coordinator);
    assert_eq!((&new.owned, new.epoch), (&before.owned, before.epoch));
    assert_eq!(
        before.clone().send(coordinator, |_| {}),
        Err(ErrorCode::FencedInstanceId)
    );
}

#[test]
fn a_shutdown_reaches_all_members_and_ends_with_the_last() {
    let coordinator = &mut coordinator(2);
    let mut clients = ["one", "two"].map(Client::new);
    clients[1].instance = Some(name("i"));
    settle(coordinator, &mut clients);
    let [mut one, mut two] = clients;
    one.send(coordinator, |it| (it.epoch, it.shutdown) = (LEAVES, true))
        .unwrap();
    coordinator.fail_over();
    assert_eq!(
        two.heartbeat(coordinator),
        [StatusCode::ShutdownApplication]
    );
    two.leave(coordinator, LEAVES_FOR_A_WHILE);
    assert_eq!(Client::new("new").heartbeat(coordinator), []);
}

#[test]
fn endpoints_are_sent_when_they_change() {
    let coordinator = &mut coordinator(2);
    let mut clients = ["one", "two"].map(Client::new);
    let endpoint = Endpoint {
        host: name("h"),
        port: 80,
    };
    clients[0]
        .send(coordinator, |it| it.endpoint = Some(endpoint.clone()))
        .unwrap();
    let mut told = |client: &mut Client| client.send(coordinator, |_| {}).unwrap().endpoints;
    let hosted = |partitions: &[i32]| EndpointPartitions {
        endpoint: endpoint.clone(),
        active: [(topic_id("t"), partitions.iter().copied().collect())].into(),
        standby: BTreeMap::new(),
    };
    assert_eq!(told(&mut clients[1]), Some(vec![hosted(&[0, 1])]));
    assert_eq!(told(&mut clients[1]), None);
    assert_eq!(told(&mut clients[0]), Some(vec![hosted(&[0])]));
    coordinator.fail_over();
    assert_eq!(
        clients[0].send(coordinator, |_| {}).unwrap().endpoints,
        None
    );
    clients[0].leave(coordinator, LEAVES);
    assert_eq!(
        clients[1].send(coordinator, |_| {}).unwrap().endpoints,
        Some(vec![])
    );
}

#[test]
fn an_earlier_epoch_commits_only_tasks_that_the_member_has_kept() {
    let coordinator = &mut coordinator(2);
    let mut clients = ["one", "two"].map(Client::new);
    settle(coordinator, &mut clients);
    assert_eq!((clients[0].active(), clients[0].epoch), (vec![0], 3));
    let stale = Err(ErrorCode::StaleMemberEpoch);
    let unknown = Err(ErrorCode::UnknownMemberId);
    for (member, epoch, result) in [
        ("one", 3, Ok(())),
        ("one", 2, Ok(())),
        ("one", 1, stale),
        ("one", 4, stale),
        ("two", 2, stale),
        ("", -1, unknown),
    ] {
        assert_eq!(
            coordinator.commit(Coordinator::at(member, epoch), 1),
            result,
            "{member} {epoch}"
        );
    }
    let fetched = |epoch| {
        coordinator
            .groups
            .offsets("g", Some((&name("one"), epoch)), None)
    };
    assert_eq!(
        (fetched(3).map(drop), fetched(2).map(drop)),
        (Ok(()), stale)
    );
    let (topics, groups) = (&coordinator.topics, &coordinator.groups);
    assert_eq!(
        groups.uncommitted(topics, topics),
        [(name("g"), name("t"), 1)]
    );
}

#[test]
fn a_name_changes_its_protocol_only_without_members() {
    let coordinator = &mut coordinator(2);
    let kind = |it: &Coordinator| it.groups.list()[0].kind;
    coordinator.join("", |_| {});
    let mut client = Client::new("one");
    assert_eq!(
        client.send(coordinator, |_| {}),
        Err(ErrorCode::GroupIdNotFound)
    );
    for _ in 0..2 {
        coordinator.tick_after(Duration::from_secs(100));
    }
    client.heartbeat(coordinator);
    coordinator
        .commit(Coordinator::at("one", client.epoch), 7)
        .unwrap();
    let id = coordinator.join("", |_| {});
    assert_eq!(
        coordinator.refused(id).code,
        ErrorCode::InconsistentGroupProtocol
    );
    let consumer = crate::groups::consumer::tests::Client::new("c").send(coordinator, |_| {});
    assert!(consumer.is_err());
    coordinator.fail_over();
    assert_eq!(kind(coordinator), GroupKind::Streams);
    client.leave(coordinator, LEAVES);
    coordinator.join("", |_| {});
    coordinator.tick_after(Duration::from_secs(1));
    coordinator.compact();
    coordinator.fail_over();
    assert_eq!(
        (kind(coordinator), coordinator.committed()),
        (GroupKind::Classic, Some(7))
    );
}

#[test]
fn an_empty_group_expires_with_its_topology() {
    let coordinator = &mut coordinator(2);
    let mut client = Client::new("one");
    client.heartbeat(coordinator);
    let deleted = coordinator.step(|groups, _, _, effects| groups.delete(&name("g"), effects));
    assert_eq!(deleted.1, Err(ErrorCode::NonEmptyGroup));
    client.leave(coordinator, LEAVES);
    coordinator.tick_after(Duration::from_secs(8 * 86_400));
    coordinator.compact();
    let is_left =
        |it: &Record| matches!(it, Record::Streams { record, .. } if !record.is_tombstone());
    assert!(!coordinator.log.iter().any(is_left));
    coordinator.fail_over();
    assert_eq!(coordinator.groups.list(), []);
}

#[test]
fn bad_heartbeats_are_refused_before_anything_changes() {
    let coordinator = &mut coordinator(2);
    let faults: [fn(&mut Heartbeat); 7] = [
        |it| it.member = name(""),
        |it| it.epoch = -3,
        |it| it.topology = None,
        |it| it.rebalance_timeout_ms = None,
        |it| it.warmup_tasks = None,
        |it| it.process = Some(name(&"p".repeat(40_000))),
        |it| it.tags = Some([(name("k"), name(&"v".repeat(70_000)))].into()),
    ];
    let mut client = Client::new("one");
    for fault in faults {
        assert_eq!(
            client.send(coordinator, fault),
            Err(ErrorCode::InvalidRequest)
        );
    }
    assert_eq!(coordinator.groups.list(), []);
    client.heartbeat(coordinator);
    let beyond = client.send(coordinator, |it| {
        it.active_tasks = Some([(name("0"), 2)].into())
    });
    assert_eq!(beyond, Err(ErrorCode::InvalidRequest));
    coordinator.settings.0.streams_group_size_max = 1;
    assert_eq!(
        Client::new("two").send(coordinator, |_| {}),
        Err(ErrorCode::GroupMaxSizeReached)
    );
}

#[test]
fn a_member_may_have_an_earlier_topology_but_no_other() {
    let coordinator = &mut coordinator(2);
    let mut join = |id, epoch| {
        let topology = Some(Arc::new(Topology {
            epoch,
            ..counting()
        }));
        let response = Client::new(id).send(coordinator, |it| it.topology = topology);
        response.map(|it| it.statuses.first().map(|it| it.code))
    };
    assert_eq!(join("one", 1), Ok(None));
    assert_eq!(join("two", 0), Ok(Some(StatusCode::StaleTopology)));
    assert_eq!(join("three", 2), Err(ErrorCode::InvalidRequest));
}
