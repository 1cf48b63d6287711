//! A group of the classic protocol. All members join, the coordinator picks a leader among them,
//! and the leader assigns the partitions. Every change of the members begins a new generation.
//!
//! The group is recorded whenever its phase changes, so a new coordinator continues a rebalance,
//! and knows every generation and static member id that a client was told. Members that join or
//! leave during the joining phase are recorded together at its end.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_model::{ErrorCode, Instant, TimestampMs};

use super::effects::Effects;
use super::limits::{RECORD_BYTES_MAX, member_bytes};
use super::record::{ClassicMemberValue, ClassicPhase, ClassicSession, ClassicValue, Name};
use super::request::{
    ClientName, ConsumerFormat, JoinRefused, Leaving, MemberRef, Reply, ReplyId, Sync, Synced,
};

mod invariants;
mod joining;

/// The first rebalance of an empty group waits for further members at most this many times
/// `group.initial.rebalance.delay.ms`.
const INITIAL_DELAYS_MAX: u32 = 6;
/// The least time that members get to join again.
const REBALANCE_TIMEOUT_MIN: Duration = Duration::from_secs(3);
/// The protocol type of consumers.
pub const CONSUMERS: &str = "consumer";

/// Where a group is between two generations.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Empty,
    /// Members join. It ends when all known ones have, but not before `gathering` is over; those
    /// that have not joined at `until` are removed.
    Joining {
        began: Instant,
        gathering: Option<Instant>,
        until: Instant,
    },
    /// The leader assigns the partitions.
    Syncing {
        until: Instant,
    },
    Stable,
}

#[derive(Debug, Clone)]
struct Member {
    instance: Option<Name>,
    client: ClientName,
    session_timeout: Duration,
    rebalance_timeout: Duration,
    protocols: Vec<(Name, Bytes)>,
    assignment: Bytes,
    /// Requests that wait for the other members.
    joining: Option<ReplyId>,
    syncing: Option<ReplyId>,
    session_end: Instant,
}

impl Member {
    fn is_waiting(&self) -> bool {
        self.joining.is_some() || self.syncing.is_some()
    }

    /// At least the bytes that the member takes in the group's record.
    fn bytes(&self, id: &Name) -> usize {
        let names = self
            .instance
            .iter()
            .chain([id, &self.client.id, &self.client.host]);
        member_bytes(names, &self.protocols) + self.assignment.len()
    }

    /// The topics of a consumer; `None` if its subscriptions cannot be read.
    fn topics(&self, format: &dyn ConsumerFormat) -> Option<BTreeSet<Name>> {
        let mut topics = BTreeSet::new();
        for (_, subscription) in &self.protocols {
            topics.extend(format.subscription(subscription)?.topics);
        }
        (!self.protocols.is_empty()).then_some(topics)
    }

    fn subscription(&self, protocol: &str) -> Bytes {
        let found = self.protocols.iter().find(|(name, _)| &**name == protocol);
        found
            .map(|(_, subscription)| subscription.clone())
            .unwrap_or_default()
    }
}

/// A member of a group that changes its protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MovedMember {
    pub id: Name,
    pub instance: Option<Name>,
    pub client: ClientName,
    pub rebalance_timeout_ms: i32,
    pub session: ClassicSession,
    pub assignment: Bytes,
}

/// The state of one group.
#[derive(Debug, Clone)]
pub struct ClassicGroup {
    pub name: Name,
    pub protocol_type: Name,
    pub generation: i32,
    pub protocol: Option<Name>,
    leader: Option<Name>,
    pub phase: Phase,
    /// When the group became empty or stable.
    pub since: TimestampMs,
    members: BTreeMap<Name, Member>,
    /// Ids that were given out and not used yet, with the time at which they expire.
    promised: BTreeMap<Name, Instant>,
}

fn millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}

fn duration(millis: i32) -> Duration {
    Duration::from_millis(u64::try_from(millis).unwrap_or(0))
}

impl ClassicGroup {
    pub fn new(name: Name, now_ms: TimestampMs) -> ClassicGroup {
        ClassicGroup {
            name,
            protocol_type: Name::from(""),
            generation: 0,
            protocol: None,
            leader: None,
            phase: Phase::Empty,
            since: now_ms,
            members: BTreeMap::new(),
            promised: BTreeMap::new(),
        }
    }

    /// The group as its record has it. Sessions begin when the coordinator does.
    pub fn restored(name: Name, value: &ClassicValue) -> ClassicGroup {
        let member = |member: &ClassicMemberValue| {
            let restored = Member {
                instance: member.instance.clone(),
                client: ClientName {
                    id: member.client.clone(),
                    host: member.host.clone(),
                },
                session_timeout: duration(member.session_timeout_ms),
                rebalance_timeout: duration(member.rebalance_timeout_ms),
                protocols: member.protocols.clone(),
                assignment: member.assignment.clone(),
                joining: None,
                syncing: None,
                session_end: Instant::ZERO,
            };
            (member.id.clone(), restored)
        };
        let members: BTreeMap<_, _> = value.members.iter().map(member).collect();
        ClassicGroup {
            name,
            protocol_type: value.protocol_type.clone(),
            generation: value.generation,
            protocol: value.protocol.clone(),
            leader: value.leader.clone(),
            phase: match value.phase {
                ClassicPhase::Complete if members.is_empty() => Phase::Empty,
                ClassicPhase::Complete => Phase::Stable,
                ClassicPhase::Joining => Phase::Joining {
                    began: Instant::ZERO,
                    gathering: None,
                    until: Instant::ZERO,
                },
                ClassicPhase::Syncing => Phase::Syncing {
                    until: Instant::ZERO,
                },
            },
            since: value.since,
            members,
            promised: BTreeMap::new(),
        }
    }

    /// What is recorded of the group.
    pub fn value(&self) -> ClassicValue {
        let member = |(id, member): (&Name, &Member)| ClassicMemberValue {
            id: id.clone(),
            instance: member.instance.clone(),
            client: member.client.id.clone(),
            host: member.client.host.clone(),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            session_timeout_ms: millis(member.session_timeout),
            protocols: member.protocols.clone(),
            assignment: member.assignment.clone(),
        };
        ClassicValue {
            protocol_type: self.protocol_type.clone(),
            generation: self.generation,
            phase: match self.phase {
                Phase::Empty | Phase::Stable => ClassicPhase::Complete,
                Phase::Joining { .. } => ClassicPhase::Joining,
                Phase::Syncing { .. } => ClassicPhase::Syncing,
            },
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            since: self.since,
            members: self.members.iter().map(member).collect(),
        }
    }

    /// A group that used the other protocol until now. Its members join again.
    pub fn moved(
        name: Name,
        epoch: i32,
        members: Vec<MovedMember>,
        now: Instant,
        wall: TimestampMs,
    ) -> ClassicGroup {
        let member = |moved: MovedMember| {
            let member = Member {
                instance: moved.instance,
                client: moved.client,
                session_timeout: duration(moved.session.session_timeout_ms),
                rebalance_timeout: duration(moved.rebalance_timeout_ms),
                protocols: moved.session.protocols,
                assignment: moved.assignment,
                joining: None,
                syncing: None,
                session_end: Instant::ZERO,
            };
            (moved.id, member)
        };
        let mut group = ClassicGroup {
            protocol_type: Name::from(CONSUMERS),
            generation: epoch,
            members: members.into_iter().map(member).collect(),
            ..ClassicGroup::new(name, wall)
        };
        group.take_over(now);
        group
    }

    /// The members, for a group of the other protocol.
    pub fn moved_members(&self) -> Vec<MovedMember> {
        let members = self.members.iter().map(|(id, member)| MovedMember {
            id: id.clone(),
            instance: member.instance.clone(),
            client: member.client.clone(),
            rebalance_timeout_ms: millis(member.rebalance_timeout),
            session: ClassicSession {
                session_timeout_ms: millis(member.session_timeout),
                protocols: member.protocols.clone(),
            },
            assignment: member.assignment.clone(),
        });
        members.collect()
    }

    /// Begins the sessions of all members, under a new coordinator. Members without a generation
    /// join again.
    pub fn take_over(&mut self, now: Instant) {
        for member in self.members.values_mut() {
            member.session_end = now + member.session_timeout;
        }
        self.phase = match self.phase {
            _ if !self.members.is_empty() && self.protocol.is_none() => self.gather(now, None),
            Phase::Joining { .. } => self.gather(now, None),
            Phase::Syncing { .. } => self.syncing(now),
            complete => complete,
        };
    }

    pub fn is_stable(&self) -> bool {
        self.phase == Phase::Stable
    }

    /// The topics that members subscribe to; `None` if they are no consumers.
    pub fn subscribed(&self, format: &dyn ConsumerFormat) -> Option<BTreeSet<Name>> {
        let mut topics = BTreeSet::new();
        for member in self.members.values() {
            topics.extend(
                member
                    .topics(format)
                    .filter(|_| &*self.protocol_type == CONSUMERS)?,
            );
        }
        Some(topics)
    }

    /// At least the bytes that the members take in the group's record.
    fn bytes(&self) -> usize {
        self.members.iter().map(|(id, it)| it.bytes(id)).sum()
    }

    /// Refuses all requests that wait.
    pub fn abandon(&mut self, code: ErrorCode, effects: &mut Effects) {
        for (id, member) in &mut self.members {
            refuse_waiting(id, member, code, effects);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty() && self.promised.is_empty()
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// The members with their subscription and assignment.
    pub fn members(&self) -> Vec<ClassicMemberValue> {
        self.value().members
    }

    /// Whether a member of this generation asks.
    pub fn check(&self, at: &MemberRef) -> Result<(), ErrorCode> {
        if let Some(instance) = &at.instance {
            match self.static_member(instance) {
                None => return Err(ErrorCode::UnknownMemberId),
                Some(current) if current != at.member => return Err(ErrorCode::FencedInstanceId),
                Some(_) => {}
            }
        }
        if !self.members.contains_key(&at.member) {
            return Err(ErrorCode::UnknownMemberId);
        }
        // Members that came from the other protocol have epochs of their own at first.
        let is_moved = self.protocol.is_none() && self.leader.is_none();
        let is_first = is_moved && at.generation < self.generation;
        match at.generation == self.generation || is_first {
            true => Ok(()),
            false => Err(ErrorCode::IllegalGeneration),
        }
    }

    pub fn sync(&mut self, now: Instant, id: ReplyId, sync: Sync, effects: &mut Effects) {
        let differs = |given: &Option<Name>, ours: Option<&Name>| {
            given.as_ref().is_some_and(|given| Some(given) != ours)
        };
        let disagrees = differs(&sync.protocol_type, Some(&self.protocol_type))
            || differs(&sync.protocol, self.protocol.as_ref());
        let refused = match self.check(&sync.at) {
            Err(code) => Some(code),
            Ok(()) => match self.phase {
                Phase::Empty => Some(ErrorCode::UnknownMemberId),
                Phase::Joining { .. } => Some(ErrorCode::RebalanceInProgress),
                _ if disagrees => Some(ErrorCode::InconsistentGroupProtocol),
                Phase::Syncing { .. } | Phase::Stable => None,
            },
        };
        if let Some(code) = refused {
            effects.reply(id, Reply::Synced(Err(code)));
            return;
        }
        let is_leader = self.leader.as_ref() == Some(&sync.at.member);
        let Some(member) = self.members.get_mut(&sync.at.member) else {
            return;
        };
        member.session_end = now + member.session_timeout;
        if self.phase == Phase::Stable {
            let synced = self.synced(&sync.at.member);
            effects.reply(id, Reply::Synced(Ok(synced)));
            return;
        }
        if let Some(before) = member.syncing.replace(id) {
            effects.reply(before, Reply::Synced(Err(ErrorCode::UnknownMemberId)));
        }
        if is_leader {
            let assigned: usize = sync.assignments.iter().map(|(_, it)| it.len()).sum();
            if self.bytes() + assigned > RECORD_BYTES_MAX {
                self.abandon(ErrorCode::GroupMaxSizeReached, effects);
                let why = format!("subscriptions and assignments exceed {RECORD_BYTES_MAX} bytes");
                self.rebalance(now, why, effects);
                return;
            }
            for (name, assignment) in sync.assignments {
                if let Some(member) = self.members.get_mut(&name) {
                    member.assignment = assignment;
                }
            }
            self.settle(now, effects);
        }
    }

    /// The leader has assigned the partitions: every member that asked gets its own.
    fn settle(&mut self, now: Instant, effects: &mut Effects) {
        self.phase = Phase::Stable;
        self.since = effects.wall;
        effects.classic(self);
        let names: Vec<_> = self.members.keys().cloned().collect();
        for name in names {
            let synced = self.synced(&name);
            let Some(member) = self.members.get_mut(&name) else {
                continue;
            };
            if let Some(id) = member.syncing.take() {
                member.session_end = now + member.session_timeout;
                effects.reply(id, Reply::Synced(Ok(synced)));
            }
        }
    }

    fn synced(&self, member: &Name) -> Synced {
        let member = self.members.get(member);
        Synced {
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            assignment: member.map(|it| it.assignment.clone()).unwrap_or_default(),
        }
    }

    pub fn heartbeat(&mut self, now: Instant, at: &MemberRef) -> Result<(), ErrorCode> {
        self.check(at)?;
        if let Some(member) = self.members.get_mut(&at.member) {
            member.session_end = now + member.session_timeout;
        }
        match self.phase {
            Phase::Empty => Err(ErrorCode::UnknownMemberId),
            Phase::Joining { .. } => Err(ErrorCode::RebalanceInProgress),
            Phase::Syncing { .. } | Phase::Stable => Ok(()),
        }
    }

    /// Whether a member may commit offsets. The last generation's are accepted until the next one
    /// begins.
    pub fn check_commit(
        &mut self,
        now: Instant,
        at: &MemberRef,
        is_transactional: bool,
    ) -> Result<(), ErrorCode> {
        if at.generation < 0 && at.member.is_empty() && self.members.is_empty() {
            return Ok(());
        }
        self.check(at)?;
        if let Some(member) = self.members.get_mut(&at.member) {
            member.session_end = now + member.session_timeout;
        }
        match self.phase {
            // The member must get its assignment first. Producers take that error for a fatal one.
            Phase::Syncing { .. } if !is_transactional => Err(ErrorCode::RebalanceInProgress),
            _ => Ok(()),
        }
    }

    pub fn leave(
        &mut self,
        now: Instant,
        leaving: &[Leaving],
        effects: &mut Effects,
    ) -> Vec<Result<(), ErrorCode>> {
        let mut left = Vec::new();
        let results = leaving.iter().map(|leaving| {
            let known = match &leaving.instance {
                Some(instance) => {
                    let current = self
                        .static_member(instance)
                        .ok_or(ErrorCode::UnknownMemberId)?;
                    if !leaving.member.is_empty() && leaving.member != current {
                        return Err(ErrorCode::FencedInstanceId);
                    }
                    current
                }
                None => leaving.member.clone(),
            };
            if self.promised.remove(&known).is_some() {
                return Ok(());
            }
            let mut member = self
                .members
                .remove(&known)
                .ok_or(ErrorCode::UnknownMemberId)?;
            refuse_waiting(&known, &mut member, ErrorCode::UnknownMemberId, effects);
            left.push(format!(
                "member {known} left{}",
                because(leaving.reason.as_deref())
            ));
            Ok(())
        });
        let results = results.collect();
        if !left.is_empty() {
            self.lost(now, left.join(", "), effects);
        }
        self.try_to_begin(now, effects);
        results
    }

    /// Members are gone: the others share their partitions.
    fn lost(&mut self, now: Instant, why: String, effects: &mut Effects) {
        match self.phase {
            Phase::Empty => {}
            Phase::Joining { .. } => effects.note(&self.name, self.generation + 1, why),
            Phase::Syncing { .. } | Phase::Stable => self.rebalance(now, why, effects),
        }
    }

    /// When [`ClassicGroup::tick`] has something to do.
    pub fn next_deadline(&self) -> Option<Instant> {
        let phase = match self.phase {
            Phase::Joining {
                gathering, until, ..
            } => Some(gathering.unwrap_or(until)),
            Phase::Syncing { until } => Some(until),
            Phase::Empty | Phase::Stable => None,
        };
        let members = self.members.values().filter(|member| !member.is_waiting());
        let sessions = members.map(|member| member.session_end).min();
        let promised = self.promised.values().copied().min();
        [phase, sessions, promised].into_iter().flatten().min()
    }

    /// Removes members whose session ended, and goes on with a rebalance whose time is up.
    pub fn tick(&mut self, now: Instant, effects: &mut Effects) {
        self.promised.retain(|_, end| *end > now);
        let is_over = |member: &Member| !member.is_waiting() && member.session_end <= now;
        let ended = self.members.iter().filter(|(_, member)| is_over(member));
        let mut ended: Vec<_> = ended.map(|(id, _)| id.clone()).collect();
        let mut why = "was not heard in time";
        if let Phase::Syncing { until } = self.phase
            && until <= now
        {
            let absent = self.members.iter().filter(|(_, it)| it.syncing.is_none());
            ended = absent.map(|(id, _)| id.clone()).collect();
            why = "did not ask for its assignment in time";
        }
        if !ended.is_empty() {
            let list: Vec<&str> = ended.iter().map(|id| &**id).collect();
            let text = format!("member {} {why}", list.join(", "));
            for id in &ended {
                self.members.remove(id);
            }
            self.lost(now, text, effects);
        }
        self.try_to_begin(now, effects);
        if let Phase::Joining { gathering, .. } = &mut self.phase
            && gathering.is_some_and(|end| end <= now)
        {
            *gathering = None;
        }
    }
}

fn because(reason: Option<&str>) -> String {
    match reason {
        Some(reason) if !reason.is_empty() => format!(": {reason}"),
        _ => String::new(),
    }
}

fn refuse_waiting(id: &Name, member: &mut Member, code: ErrorCode, effects: &mut Effects) {
    if let Some(joining) = member.joining.take() {
        let member = id.clone();
        effects.reply(joining, Reply::Joined(Err(JoinRefused { code, member })));
    }
    if let Some(syncing) = member.syncing.take() {
        effects.reply(syncing, Reply::Synced(Err(code)));
    }
}
