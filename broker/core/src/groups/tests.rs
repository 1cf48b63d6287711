//! Groups from outside: members that join, share, leave and commit.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::{ErrorCode, Instant, ProducerId, TimestampMs, TopicId};

use super::*;

mod members;
mod offsets;
mod reload;

/// Topics by name, with their partitions; and those that patterns do not match for now.
#[derive(Default, Clone)]
pub struct FakeTopics(pub BTreeMap<String, i32>, pub Vec<&'static str>);

pub fn topic_id(name: &str) -> TopicId {
    let number = name
        .bytes()
        .fold(7_u128, |sum, byte| sum * 31 + u128::from(byte));
    TopicId::from_random(number << 64 | number)
}

impl Topics for FakeTopics {
    fn by_name(&self, name: &str) -> Option<(TopicId, i32)> {
        self.0.get(name).map(|count| (topic_id(name), *count))
    }

    fn matching(&self, regex: &str) -> Result<Vec<Name>, String> {
        let prefix = regex.strip_suffix(".*").ok_or("only prefixes")?;
        let names = self
            .0
            .keys()
            .filter(|name| name.starts_with(prefix) && !self.1.contains(&name.as_str()));
        Ok(names.map(|name| Name::from(name.as_str())).collect())
    }

    fn name_of(&self, id: TopicId) -> Option<Name> {
        let mut names = self.0.keys();
        names
            .find(|name| topic_id(name) == id)
            .map(|name| Name::from(name.as_str()))
    }
}

/// Subscriptions and assignments as text: the topics, then `|` and the partitions that a member
/// has, as `topic:partition`, all separated by spaces.
impl ConsumerFormat for FakeTopics {
    fn subscription(&self, bytes: &Bytes) -> Option<Subscription> {
        let text = std::str::from_utf8(bytes).unwrap();
        let (topics, owned) = text.split_once('|')?;
        Some(Subscription {
            topics: topics.split_whitespace().map(name).collect(),
            owned: self.assigned(&Bytes::copy_from_slice(owned.as_bytes())),
            rack: None,
        })
    }

    fn assigned(&self, bytes: &Bytes) -> Partitions {
        let mut partitions = Partitions::new();
        for word in std::str::from_utf8(bytes).unwrap().split_whitespace() {
            if let Some((topic, partition)) = word.split_once(':') {
                let partition = partition.parse().unwrap();
                partitions::insert(&mut partitions, topic_id(topic), partition);
            }
        }
        partitions
    }

    fn assignment(&self, partitions: &Partitions) -> Bytes {
        let words = partitions::iter(partitions)
            .map(|(topic, partition)| format!("{}:{partition}", self.name_of(topic).unwrap()));
        Bytes::from(words.collect::<Vec<_>>().join(" "))
    }
}

/// The settings of the cluster, which also hold for every group.
#[derive(Clone, Default)]
pub struct FakeSettings(pub ClusterConfig, pub GroupConfig);

impl Settings for FakeSettings {
    fn cluster(&self) -> &ClusterConfig {
        &self.0
    }

    fn group(&self, _: &str) -> GroupConfig {
        self.1.clone()
    }
}

/// A coordinator with a clock of its own.
#[derive(Clone)]
pub struct Coordinator {
    pub groups: Groups,
    pub topics: FakeTopics,
    pub settings: FakeSettings,
    pub now: Instant,
    /// Everything that was written.
    pub log: Vec<Record>,
    pub replies: BTreeMap<ReplyId, Reply>,
    next_reply: u64,
}

pub fn name(text: &str) -> Name {
    Name::from(text)
}

impl Coordinator {
    pub fn new(topics: &[(&str, i32)]) -> Coordinator {
        let topics = topics
            .iter()
            .map(|(name, count)| ((*name).to_owned(), *count));
        let mut groups = Groups::default();
        groups.take_over(Instant::ZERO, &FakeSettings::default());
        Coordinator {
            groups,
            topics: FakeTopics(topics.collect(), Vec::new()),
            settings: FakeSettings::default(),
            now: Instant::ZERO,
            log: Vec::new(),
            replies: BTreeMap::new(),
            next_reply: 0,
        }
    }

    fn wall(&self) -> TimestampMs {
        TimestampMs(i64::try_from(self.now.0 / 1_000_000).unwrap())
    }

    pub fn step<T>(
        &mut self,
        step: impl FnOnce(&mut Groups, &Context<'_>, ReplyId, &mut Effects) -> T,
    ) -> (ReplyId, T) {
        let id = ReplyId(self.next_reply);
        self.next_reply += 1;
        let context = Context {
            now: self.now,
            wall: self.wall(),
            random: u128::from(id.0) + 1,
            topics: &self.topics,
            format: &self.topics,
            settings: &self.settings,
        };
        let mut effects = Effects::at(context.wall);
        self.groups
            .delete_offsets_of_deleted_topics(&self.topics, &mut effects);
        let result = step(&mut self.groups, &context, id, &mut effects);
        self.take(effects);
        (id, result)
    }

    fn take(&mut self, mut effects: Effects) {
        self.groups.check_step(&effects);
        self.groups.keep_history(&mut effects);
        self.log.extend(effects.records);
        self.replies.extend(effects.replies);
        self.groups.check_invariants();
    }

    pub fn tick_after(&mut self, time: Duration) {
        self.now = self.now + time;
        self.step(|groups, context, _, effects| groups.tick(context, effects));
    }

    /// Another broker takes over, with what was written.
    pub fn fail_over(&mut self) {
        let mut groups = Groups::default();
        for record in &self.log {
            groups.replay(record);
            groups.check_replayed(std::slice::from_ref(record));
        }
        groups.take_over(self.now, &self.settings);
        groups.check_invariants();
        self.groups = groups;
    }

    pub fn join(&mut self, member: &str, change: impl FnOnce(&mut Join)) -> ReplyId {
        let mut join = Join {
            group: name("g"),
            member: name(member),
            instance: None,
            client: ClientName::default(),
            session_timeout: Duration::from_secs(10),
            rebalance_timeout: Duration::from_secs(60),
            protocol_type: name("consumer"),
            protocols: vec![(name("range"), Bytes::from_static(b"topics"))],
            needs_id: false,
            can_skip: true,
            reason: None,
        };
        change(&mut join);
        self.step(|groups, context, id, effects| groups.join(context, id, join, effects))
            .0
    }

    pub fn joined(&mut self, id: ReplyId) -> Joined {
        match self.replies.remove(&id) {
            Some(Reply::Joined(Ok(joined))) => joined,
            other => panic!("{other:?}"),
        }
    }

    pub fn refused(&mut self, id: ReplyId) -> JoinRefused {
        match self.replies.remove(&id) {
            Some(Reply::Joined(Err(refused))) => refused,
            other => panic!("{other:?}"),
        }
    }

    pub fn at(member: &str, generation: i32) -> MemberRef {
        MemberRef {
            group: name("g"),
            member: name(member),
            instance: None,
            generation,
        }
    }

    pub fn sync(&mut self, at: MemberRef, assignments: &[(&str, &'static [u8])]) -> ReplyId {
        let own =
            |(member, bytes): &(&str, &'static [u8])| (name(member), Bytes::from_static(bytes));
        let sync = Sync {
            at,
            protocol_type: None,
            protocol: None,
            assignments: assignments.iter().map(own).collect(),
        };
        self.step(|groups, context, id, effects| groups.sync(context, id, sync, effects))
            .0
    }

    pub fn synced(&mut self, id: ReplyId) -> Result<Bytes, ErrorCode> {
        match self.replies.remove(&id) {
            Some(Reply::Synced(synced)) => synced.map(|synced| synced.assignment),
            other => panic!("{other:?}"),
        }
    }

    pub fn beats(&mut self, member: &str, generation: i32) -> Result<(), ErrorCode> {
        let at = Coordinator::at(member, generation);
        self.step(|groups, context, _, _| groups.heartbeat(context, &at))
            .1
    }

    pub fn commit(&mut self, at: MemberRef, offset: i64) -> Result<(), ErrorCode> {
        let commit = commit_of(at, offset);
        let step =
            self.step(|groups, context, _, effects| groups.commit(context, &commit, effects));
        step.1[0]
    }

    pub fn describe(&self) -> Option<GroupDescription> {
        self.groups.describe(&name("g"), &self.topics)
    }

    pub fn committed(&self) -> Option<i64> {
        let listed = self.groups.offsets("g", None, None).unwrap();
        listed
            .first()
            .and_then(|(_, _, value)| Some(value.as_ref().ok()?.as_ref()?.offset))
    }
}

fn commit_of(at: MemberRef, offset: i64) -> Commit {
    Commit {
        at,
        offsets: vec![NewOffset {
            topic: name("t"),
            partition: 0,
            offset,
            leader_epoch: -1,
            metadata: name(""),
        }],
    }
}

/// Two members that share a generation; the first leads.
fn pair() -> (Coordinator, String, String) {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    let (one, two) = (coordinator.join("", |_| {}), coordinator.join("", |_| {}));
    coordinator.tick_after(Duration::from_millis(500));
    let (one, two) = (coordinator.joined(one), coordinator.joined(two));
    assert_eq!((one.generation, two.generation), (1, 1));
    assert_eq!(one.leader, one.member);
    assert_eq!((one.members.len(), two.members.len()), (2, 0));
    let members = [one.member.to_string(), two.member.to_string()];
    let follower = coordinator.sync(Coordinator::at(&members[1], 1), &[]);
    assert!(!coordinator.replies.contains_key(&follower));
    let shares: [(&str, &'static [u8]); 2] = [(&members[0], b"01"), (&members[1], b"23")];
    let leader = coordinator.sync(Coordinator::at(&members[0], 1), &shares);
    assert_eq!(coordinator.synced(leader).as_deref(), Ok(&b"01"[..]));
    assert_eq!(coordinator.synced(follower).as_deref(), Ok(&b"23"[..]));
    let [one, two] = members;
    (coordinator, one, two)
}

#[test]
fn members_share_what_the_leader_assigns() {
    let (mut coordinator, one, two) = pair();
    assert_eq!(coordinator.beats(&one, 1), Ok(()));
    assert_eq!(
        coordinator.beats(&two, 0),
        Err(ErrorCode::IllegalGeneration)
    );
    let described = coordinator.describe().unwrap();
    assert_eq!(described.summary.state, GroupState::Stable);
    assert_eq!(described.members.len(), 2);
}

#[test]
fn a_new_member_begins_a_rebalance_with_its_reason() {
    let (mut coordinator, one, two) = pair();
    let three = coordinator.join("", |_| {});
    assert_eq!(
        coordinator.beats(&one, 1),
        Err(ErrorCode::RebalanceInProgress)
    );
    let again = [one.as_str(), &two].map(|member| coordinator.join(member, |_| {}));
    assert_eq!(coordinator.joined(three).generation, 2);
    assert_eq!(coordinator.joined(again[0]).members.len(), 3);
    let history = coordinator.describe().unwrap().history;
    let last = history.last().unwrap();
    assert!(last.what.contains("joined") && last.epoch == 2, "{last:?}");
}

#[test]
fn a_member_that_falls_silent_is_removed_and_the_others_go_on() {
    let (mut coordinator, one, two) = pair();
    for _ in 0..3 {
        coordinator.tick_after(Duration::from_secs(4));
        let _ = coordinator.beats(&one, 1);
    }
    assert_eq!(coordinator.beats(&two, 1), Err(ErrorCode::UnknownMemberId));
    let again = coordinator.join(&one, |_| {});
    assert_eq!(coordinator.joined(again).members.len(), 1);
}

#[test]
fn a_new_member_gets_an_id_first_if_its_client_can() {
    let mut coordinator = Coordinator::new(&[]);
    let id = coordinator.join("", |join| join.needs_id = true);
    let refused = coordinator.refused(id);
    assert_eq!(refused.code, ErrorCode::MemberIdRequired);
    let again = coordinator.join(&refused.member, |join| join.needs_id = true);
    coordinator.tick_after(Duration::from_millis(500));
    assert_eq!(coordinator.joined(again).member, refused.member);
    let unknown = coordinator.join("nobody", |_| {});
    assert_eq!(
        coordinator.refused(unknown).code,
        ErrorCode::UnknownMemberId
    );
}

#[test]
fn a_static_member_comes_back_to_its_partitions() {
    let mut coordinator = Coordinator::new(&[]);
    let is_static = |join: &mut Join| join.instance = Some(name("i"));
    let first = coordinator.join("", is_static);
    coordinator.tick_after(Duration::from_millis(500));
    let before = coordinator.joined(first).member.to_string();
    let at = MemberRef {
        instance: Some(name("i")),
        ..Coordinator::at(&before, 1)
    };
    let synced = coordinator.sync(at.clone(), &[(&before, b"all")]);
    assert_eq!(coordinator.synced(synced).as_deref(), Ok(&b"all"[..]));
    let again = coordinator.join("", is_static);
    let joined = coordinator.joined(again);
    assert_eq!((joined.generation, joined.skip_assignment), (1, true));
    assert_ne!(*joined.member, *before);
    let (_, beaten) = coordinator.step(|groups, context, _, _| groups.heartbeat(context, &at));
    assert_eq!(beaten, Err(ErrorCode::FencedInstanceId));
    let at = Coordinator::at(&joined.member, 1);
    let synced = coordinator.sync(at, &[]);
    assert_eq!(coordinator.synced(synced).as_deref(), Ok(&b"all"[..]));
}

#[test]
fn members_need_a_protocol_in_common() {
    let (mut coordinator, ..) = pair();
    let other = coordinator.join("", |join| join.protocols[0].0 = name("sticky"));
    let code = ErrorCode::InconsistentGroupProtocol;
    assert_eq!(coordinator.refused(other).code, code);
    let other = coordinator.join("", |join| join.protocol_type = name("connect"));
    assert_eq!(coordinator.refused(other).code, code);
}

#[test]
fn a_group_goes_on_under_another_coordinator() {
    let (mut coordinator, one, two) = pair();
    assert_eq!(coordinator.commit(Coordinator::at(&one, 1), 42), Ok(()));
    coordinator.fail_over();
    assert_eq!(coordinator.committed(), Some(42));
    assert_eq!(coordinator.beats(&one, 1), Ok(()));
    let synced = coordinator.sync(Coordinator::at(&two, 1), &[]);
    assert_eq!(coordinator.synced(synced).as_deref(), Ok(&b"23"[..]));
}

#[test]
fn offsets_are_committed_by_members_or_by_clients_without_a_group() {
    let (mut coordinator, one, _) = pair();
    let code = Err(ErrorCode::IllegalGeneration);
    assert_eq!(coordinator.commit(Coordinator::at(&one, 7), 1), code);
    let code = Err(ErrorCode::UnknownMemberId);
    assert_eq!(coordinator.commit(Coordinator::at("", -1), 1), code);
    let mut alone = Coordinator::new(&[("t", 1)]);
    assert_eq!(alone.commit(Coordinator::at("", -1), 5), Ok(()));
    assert_eq!(alone.committed(), Some(5));
}

#[test]
fn a_group_is_deleted_when_it_has_no_members() {
    let (mut coordinator, one, two) = pair();
    coordinator.commit(Coordinator::at(&one, 1), 42).unwrap();
    let group = name("g");
    let delete = |coordinator: &mut Coordinator| {
        let group = group.clone();
        coordinator
            .step(|groups, _, _, effects| groups.delete(&group, effects))
            .1
    };
    assert_eq!(delete(&mut coordinator), Err(ErrorCode::NonEmptyGroup));
    let leaving = [one, two].map(|member| Leaving {
        member: name(&member),
        instance: None,
        reason: None,
    });
    coordinator.step(|groups, context, _, effects| {
        let left = groups.leave(context, &group, &leaving, effects);
        assert_eq!(left, [Ok(()), Ok(())]);
    });
    assert_eq!(delete(&mut coordinator), Ok(()));
    assert_eq!(delete(&mut coordinator), Err(ErrorCode::GroupIdNotFound));
    coordinator.fail_over();
    assert_eq!(coordinator.groups.list(), []);
}

#[test]
fn offsets_of_unused_groups_expire() {
    let mut coordinator = Coordinator::new(&[("t", 1)]);
    coordinator.commit(Coordinator::at("", -1), 5).unwrap();
    coordinator.tick_after(Duration::from_secs(6 * 24 * 3_600));
    assert_eq!(coordinator.committed(), Some(5));
    coordinator.tick_after(Duration::from_secs(2 * 24 * 3_600));
    assert_eq!(coordinator.committed(), None);
}

#[test]
fn partitions_that_members_have_are_uncommitted_until_an_offset_is() {
    let (mut coordinator, one, _) = pair();
    let uncommitted = |coordinator: &Coordinator| {
        let topics = &coordinator.topics;
        let all = coordinator.groups.uncommitted(topics, topics);
        all.iter().map(|it| it.2).collect::<Vec<_>>()
    };
    // The leader has assigned nothing that is a partition.
    assert_eq!(uncommitted(&coordinator), [0; 0]);
    let again = coordinator.join(&one, |_| {});
    coordinator.tick_after(Duration::from_secs(60));
    assert_eq!(coordinator.joined(again).generation, 2);
    coordinator.sync(Coordinator::at(&one, 2), &[(&one, b"t:0 t:3 gone:1")]);
    assert_eq!(uncommitted(&coordinator), [0, 3]);
    coordinator.commit(Coordinator::at(&one, 2), 42).unwrap();
    assert_eq!(uncommitted(&coordinator), [3]);

    let mut coordinator = Coordinator::new(&[("t", 2)]);
    consumer::tests::Client::new("one").beat(&mut coordinator);
    assert_eq!(uncommitted(&coordinator), [0, 1]);
}

#[test]
fn offsets_that_a_transaction_may_change_are_errors_for_who_wants_stable_ones() {
    let mut coordinator = Coordinator::new(&[("t", 4)]);
    coordinator.commit(Coordinator::at("", -1), 5).unwrap();
    let groups = &mut coordinator.groups;
    let all = || Some(vec![(name("t"), vec![0, 1])]);
    let known = groups.stable_offsets("g", None, None).unwrap();
    let value = known[0].2.clone().unwrap().unwrap();
    groups.replay(&Record::Unstable {
        producer: ProducerId(1),
        group: name("g"),
        topic: name("t"),
        partition: 1,
        value,
    });
    let unstable = ErrorCode::UnstableOffsetCommit;
    let listed = groups.stable_offsets("g", None, all().as_ref()).unwrap();
    assert!(matches!(&listed[0].2, Ok(Some(value)) if value.offset == 5));
    assert_eq!(listed[1].2, Err(unstable));
    // Without names, the list could lack an offset unnoticed.
    assert_eq!(groups.stable_offsets("g", None, None), Err(unstable));
    let listed = groups.offsets("g", None, all().as_ref()).unwrap();
    assert_eq!(listed[1].2, Ok(None));
}
