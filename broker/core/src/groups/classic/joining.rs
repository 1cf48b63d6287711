//! How members join a classic group, and how the next generation begins.

use bytes::Bytes;
use ottla_model::{ErrorCode, Instant};

use super::{
    ClassicGroup, INITIAL_DELAYS_MAX, Member, Phase, REBALANCE_TIMEOUT_MIN, because, refuse_waiting,
};
use crate::groups::Context;
use crate::groups::effects::Effects;
use crate::groups::limits::{RECORD_BYTES_MAX, member_bytes};
use crate::groups::record::Name;
use crate::groups::request::{Join, JoinRefused, Joined, JoinedMember, Reply, ReplyId};

impl ClassicGroup {
    pub fn join(
        &mut self,
        context: &Context<'_>,
        id: ReplyId,
        join: Join,
        new_id: Name,
        effects: &mut Effects,
    ) {
        let now = context.now;
        let refuse = |code, member: &Name| {
            let member = member.clone();
            Reply::Joined(Err(JoinRefused { code, member }))
        };
        if !self.members.is_empty() && !self.agrees(&join) {
            effects.reply(
                id,
                refuse(ErrorCode::InconsistentGroupProtocol, &join.member),
            );
            return;
        }
        let known_as = join
            .instance
            .as_ref()
            .and_then(|name| self.static_member(name));
        let member = known_as.as_ref().unwrap_or(&join.member);
        if !self.has_capacity(
            member,
            &new_id,
            &join,
            context.settings.cluster().group_size_max,
        ) {
            effects.reply(id, refuse(ErrorCode::GroupMaxSizeReached, &join.member));
            return;
        }
        if join.member.is_empty() {
            match known_as {
                Some(before) => self.replace_static(context, id, before, new_id, join, effects),
                None if join.needs_id && join.instance.is_none() => {
                    self.promised
                        .insert(new_id.clone(), now + join.session_timeout);
                    effects.reply(id, refuse(ErrorCode::MemberIdRequired, &new_id));
                }
                None => self.add(context, id, new_id, join, effects),
            }
            return;
        }
        let code = match &known_as {
            Some(current) if *current != join.member => Some(ErrorCode::FencedInstanceId),
            None if join.instance.is_some() => Some(ErrorCode::UnknownMemberId),
            _ => None,
        };
        if let Some(code) = code {
            effects.reply(id, refuse(code, &join.member));
        } else if self.promised.remove(&join.member).is_some() {
            let member = join.member.clone();
            self.add(context, id, member, join, effects);
        } else if self.members.contains_key(&join.member) {
            self.rejoin(now, id, join, effects);
        } else {
            effects.reply(id, refuse(ErrorCode::UnknownMemberId, &join.member));
        }
    }

    /// Whether the group stays within its limits if this request adds or replaces `member`.
    fn has_capacity(&self, member: &Name, new_id: &Name, join: &Join, size_max: usize) -> bool {
        let known = self.members.get(member);
        let is_counted = known.is_some() || self.promised.contains_key(member);
        let id = if join.member.is_empty() {
            new_id
        } else {
            &join.member
        };
        let names = join
            .instance
            .iter()
            .chain([id, &join.client.id, &join.client.host]);
        let replaced = known.map_or(0, |it| it.bytes(member) - it.assignment.len());
        let bytes = self.bytes() - replaced + member_bytes(names, &join.protocols);
        bytes <= RECORD_BYTES_MAX
            && (is_counted || self.members.len() + self.promised.len() < size_max)
    }

    /// Whether the members have a protocol in common with a further one.
    fn agrees(&self, join: &Join) -> bool {
        let others = || self.members.iter().filter(|(id, _)| **id != join.member);
        let supports = |member: &Member, name: &Name| match member.protocols.is_empty() {
            // It has not said them to this coordinator yet.
            true => true,
            false => member.protocols.iter().any(|(it, _)| it == name),
        };
        let in_common = |name: &Name| others().all(|(_, member)| supports(member, name));
        join.protocol_type == self.protocol_type
            && join.protocols.iter().any(|(name, _)| in_common(name))
    }

    pub(super) fn static_member(&self, instance: &Name) -> Option<Name> {
        let mut members = self.members.iter();
        let found = members.find(|(_, member)| member.instance.as_ref() == Some(instance));
        found.map(|(id, _)| id.clone())
    }

    fn add(
        &mut self,
        context: &Context<'_>,
        id: ReplyId,
        name: Name,
        join: Join,
        effects: &mut Effects,
    ) {
        let now = context.now;
        if self.members.is_empty() {
            self.protocol_type = join.protocol_type.clone();
        }
        let why = format!("member {name} joined{}", because(join.reason.as_deref()));
        let member = Member {
            instance: join.instance,
            client: join.client,
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: join.protocols,
            assignment: Bytes::new(),
            joining: Some(id),
            syncing: None,
            session_end: now + join.session_timeout,
        };
        self.members.insert(name, member);
        if matches!(self.phase, Phase::Joining { .. }) {
            // One rebalance takes in all that join meanwhile.
            effects.note(&self.name, self.generation + 1, why.clone());
        }
        self.rebalance(now, why, effects);
        if let Phase::Joining {
            began,
            gathering: Some(end),
            ..
        } = &mut self.phase
        {
            let delay = context.settings.cluster().initial_rebalance_delay;
            *end = (now + delay).min(*began + delay * INITIAL_DELAYS_MAX);
        }
        self.try_to_begin(now, effects);
    }

    /// A member that is known joins again.
    fn rejoin(&mut self, now: Instant, id: ReplyId, join: Join, effects: &mut Effects) {
        let is_leader = self.leader.as_ref() == Some(&join.member);
        let Some(member) = self.members.get_mut(&join.member) else {
            return;
        };
        let changed = member.protocols != join.protocols;
        let name = join.member;
        let why = match is_leader && !changed {
            true => format!(
                "the leader, {name}, joined again{}",
                because(join.reason.as_deref())
            ),
            false => format!("member {name} changed its subscription"),
        };
        let goes_on = match self.phase {
            Phase::Syncing { .. } => !changed,
            Phase::Stable => !changed && !is_leader,
            Phase::Empty | Phase::Joining { .. } => false,
        };
        member.session_end = now + join.session_timeout;
        member.session_timeout = join.session_timeout;
        member.rebalance_timeout = join.rebalance_timeout;
        member.protocols = join.protocols;
        member.client = join.client;
        if goes_on {
            // The response to its last request was lost.
            let joined = self.joined(&name);
            effects.reply(id, Reply::Joined(Ok(joined)));
            return;
        }
        if let Some(before) = member.joining.replace(id) {
            let refused = JoinRefused {
                code: ErrorCode::UnknownMemberId,
                member: name.clone(),
            };
            effects.reply(before, Reply::Joined(Err(refused)));
        }
        self.rebalance(now, why, effects);
        self.try_to_begin(now, effects);
    }

    /// A static member started again. It keeps its assignment if nothing else changed.
    fn replace_static(
        &mut self,
        context: &Context<'_>,
        id: ReplyId,
        before: Name,
        name: Name,
        join: Join,
        effects: &mut Effects,
    ) {
        let Some(mut member) = self.members.remove(&before) else {
            return;
        };
        refuse_waiting(&before, &mut member, ErrorCode::FencedInstanceId, effects);
        let now = context.now;
        // The rest of a subscription, such as the owned partitions, differs after every restart.
        let topics = member.topics(context.format);
        member.protocols = join.protocols;
        member.client = join.client;
        member.session_timeout = join.session_timeout;
        member.rebalance_timeout = join.rebalance_timeout;
        member.session_end = now + join.session_timeout;
        let is_same = member.topics(context.format) == topics;
        let was_leader = self.leader.as_ref() == Some(&before);
        if was_leader {
            self.leader = Some(name.clone());
        }
        self.members.insert(name.clone(), member);
        if self.is_stable() && is_same && self.keeps_protocol() {
            effects.classic(self);
            let mut joined = self.joined(&name);
            if was_leader && join.can_skip {
                joined.skip_assignment = true;
            } else if was_leader {
                // It must not take itself for the leader, who has to assign.
                joined.leader = before;
                joined.members = Vec::new();
            }
            effects.reply(id, Reply::Joined(Ok(joined)));
            return;
        }
        if let Some(member) = self.members.get_mut(&name) {
            member.joining = Some(id);
        }
        let why = format!("static member {name} started again with another subscription");
        self.rebalance(now, why, effects);
        self.try_to_begin(now, effects);
    }

    /// Whether a rebalance would choose the group's protocol again.
    fn keeps_protocol(&self) -> bool {
        self.choose_protocol() == self.protocol
    }

    /// Begins a rebalance, unless one has begun.
    pub(super) fn rebalance(&mut self, now: Instant, why: String, effects: &mut Effects) {
        let was_empty = self.phase == Phase::Empty;
        if matches!(self.phase, Phase::Joining { .. }) {
            return;
        }
        effects.note(&self.name, self.generation + 1, why);
        for member in self.members.values_mut() {
            if let Some(syncing) = member.syncing.take() {
                let code = ErrorCode::RebalanceInProgress;
                effects.reply(syncing, Reply::Synced(Err(code)));
                member.session_end = now + member.session_timeout;
            }
        }
        self.phase = self.gather(now, was_empty.then_some(now));
        effects.classic(self);
    }

    pub(super) fn syncing(&self, now: Instant) -> Phase {
        let timeout = self.members.values().map(|it| it.rebalance_timeout).max();
        Phase::Syncing {
            until: now + timeout.unwrap_or_default(),
        }
    }

    pub(super) fn gather(&self, now: Instant, gathering: Option<Instant>) -> Phase {
        let timeout = self.members.values().map(|it| it.rebalance_timeout).max();
        Phase::Joining {
            began: now,
            gathering,
            until: now + timeout.unwrap_or_default().max(REBALANCE_TIMEOUT_MIN),
        }
    }

    /// Begins the next generation if nothing more has to be waited for.
    pub(super) fn try_to_begin(&mut self, now: Instant, effects: &mut Effects) {
        let Phase::Joining {
            gathering, until, ..
        } = self.phase
        else {
            return;
        };
        let gathers = gathering.is_some_and(|end| now < end);
        // As in Kafka, the first rebalance of a group does not wait for unused member ids.
        let awaits_ids = gathering.is_none() && !self.promised.is_empty();
        let all_joined = self.members.values().all(|it| it.joining.is_some()) && !awaits_ids;
        if now < until && (gathers || !all_joined) {
            return;
        }
        let gone = self
            .members
            .iter()
            .filter(|(_, member)| member.joining.is_none());
        let gone: Vec<_> = gone.map(|(id, _)| id.clone()).collect();
        for id in gone {
            self.members.remove(&id);
            let what = format!("member {id} did not join again in time");
            effects.note(&self.name, self.generation + 1, what);
        }
        self.begin_generation(now, effects);
    }

    fn begin_generation(&mut self, now: Instant, effects: &mut Effects) {
        self.generation = self.generation.checked_add(1).unwrap_or(1);
        self.since = effects.wall;
        if self.members.is_empty() {
            self.protocol = None;
            self.leader = None;
            self.phase = Phase::Empty;
            effects.classic(self);
            return;
        }
        self.protocol = self.choose_protocol();
        let leads = |leader: &Name| self.members.contains_key(leader);
        if !self.leader.as_ref().is_some_and(leads) {
            self.leader = self.members.keys().next().cloned();
        }
        self.phase = self.syncing(now);
        let names: Vec<_> = self.members.keys().cloned().collect();
        for name in names {
            let joined = self.joined(&name);
            let Some(member) = self.members.get_mut(&name) else {
                continue;
            };
            member.assignment = Bytes::new();
            member.session_end = now + member.session_timeout;
            if let Some(id) = member.joining.take() {
                effects.reply(id, Reply::Joined(Ok(joined)));
            }
        }
        effects.classic(self);
    }

    /// The protocol that all members have and most of them prefer.
    fn choose_protocol(&self) -> Option<Name> {
        let first = self.members.values().next()?;
        let in_common = |name: &Name| {
            let mut members = self.members.values();
            members.all(|member| member.protocols.iter().any(|(it, _)| it == name))
        };
        let names = first.protocols.iter().map(|(name, _)| name);
        let candidates: Vec<_> = names.filter(|name| in_common(name)).collect();
        let votes = |candidate: &Name| {
            let voters = self.members.values().filter(|member| {
                let mut names = member.protocols.iter().map(|(name, _)| name);
                names.find(|name| candidates.contains(name)) == Some(candidate)
            });
            voters.count()
        };
        // The first of those with the most votes.
        let best = candidates.iter().rev().max_by_key(|name| votes(name));
        best.map(|name| Name::clone(name))
    }

    fn joined(&self, member: &Name) -> Joined {
        let is_leader = self.leader.as_ref() == Some(member);
        let protocol = self.protocol.as_deref().unwrap_or_default();
        let members = self.members.iter().map(|(id, it)| JoinedMember {
            id: id.clone(),
            instance: it.instance.clone(),
            subscription: it.subscription(protocol),
        });
        Joined {
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone().unwrap_or_else(|| Name::from("")),
            member: member.clone(),
            members: match is_leader {
                true => members.collect(),
                false => Vec::new(),
            },
            skip_assignment: false,
        }
    }
}
