//! A group whose partitions the coordinator assigns (KIP-848).
//!
//! Each member has an epoch. When the members or their topics change, the group's epoch rises, and
//! a target assignment is computed for it. Each member then goes from what it has to its target
//! alone: first it gives up what others are to have, then it gets what they have given up. Members
//! whose partitions stay the same do not stop.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Instant, TopicId};

use super::Context;
use super::effects::Effects;
use super::partitions::{contains, insert, iter, union, without};
use super::record::{CurrentValue, MemberValue, Name, Partitions, Record};
use super::request::{Beat, Beaten, Commit, GroupState, MemberDescription, Topics};
use crate::gateway::SubscriberId;

mod assignment;
mod classic_members;
mod invariants;
mod subscription;
#[cfg(test)]
pub(super) mod tests;

pub(super) use subscription::member_value;

/// How long a new coordinator waits for a static member's heartbeat before another one may take its
/// instance id. Clients do not repeat a leave that the old coordinator missed.
const INSTANCE_TIMEOUT: Duration = Duration::from_secs(10);
/// The epoch by which a member leaves.
pub const LEAVES: i32 = -1;
/// The epoch by which a static member leaves for a while.
pub const LEAVES_FOR_A_WHILE: i32 = -2;

#[derive(Debug, Clone, Default)]
struct Member {
    value: MemberValue,
    current: CurrentValue,
    target: Partitions,
    session_end: Instant,
    /// When the member must have given up the partitions that others are to have.
    revoke_until: Option<Instant>,
    /// When this coordinator took over, until the member sends it a heartbeat.
    inherited_at: Option<Instant>,
}

impl Member {
    /// Whether it is a static member that has left and may return.
    fn is_away(&self) -> bool {
        self.current.epoch == LEAVES_FOR_A_WHILE
    }

    /// Starts the rebalance timeout if the member has partitions to give up.
    fn await_revocation(&mut self, now: Instant) {
        let timeout = classic_members::millis(self.value.rebalance_timeout_ms);
        self.revoke_until = (!self.current.revoking.is_empty()).then(|| now + timeout);
    }

    fn holds(&self) -> Partitions {
        union(self.current.assigned.clone(), &self.current.revoking)
    }

    fn is_settled(&self, target_epoch: i32) -> bool {
        self.current.epoch == target_epoch && self.current.assigned == self.target
    }
}

/// The state of one group.
#[derive(Debug, Clone, Default)]
pub struct ConsumerGroup {
    pub epoch: i32,
    pub target_epoch: i32,
    members: BTreeMap<Name, Member>,
    /// Who has each partition. A partition is given to another member only after this one has
    /// given it up.
    owners: BTreeMap<(TopicId, i32), Name>,
    /// How many partitions of each topic the target assignments have.
    targeted: BTreeMap<TopicId, usize>,
}

/// The refusal of a heartbeat.
pub type Refused = (ErrorCode, String);

impl ConsumerGroup {
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn member_count(&self) -> usize {
        self.members.len()
    }

    /// The partitions that members have.
    pub fn held(&self) -> Partitions {
        let mut held = Partitions::new();
        for (topic, partition) in self.owners.keys() {
            insert(&mut held, *topic, *partition);
        }
        held
    }

    /// Applies a record of the log.
    pub fn replay(&mut self, record: &Record) {
        match record {
            Record::Epoch { epoch, .. } => self.epoch = epoch.unwrap_or(0),
            Record::TargetEpoch { epoch, .. } => self.target_epoch = epoch.unwrap_or(0),
            Record::Member { member, value, .. } => match value {
                Some(value) => self.member(member).value = value.clone(),
                None => self.forget(member),
            },
            // After compaction, a member's records come in any order: each of them adds the member.
            Record::Target { member, value, .. } => {
                if value.is_some() {
                    self.member(member);
                }
                self.set_target(member, value.clone().unwrap_or_default());
            }
            Record::Current { member, value, .. } => {
                if value.is_some() {
                    self.member(member);
                }
                self.set_current(member, value.clone().unwrap_or_default());
            }
            Record::Offset { .. }
            | Record::Unstable { .. }
            | Record::Ended { .. }
            | Record::Classic { .. }
            | Record::Share { .. }
            | Record::Streams { .. }
            | Record::Event { .. } => {}
        }
    }

    fn member(&mut self, name: &Name) -> &mut Member {
        self.members.entry(name.clone()).or_default()
    }

    fn forget(&mut self, name: &Name) {
        self.set_current(name, CurrentValue::default());
        self.set_target(name, Partitions::new());
        self.members.remove(name);
    }

    fn set_target(&mut self, name: &Name, target: Partitions) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        for (topic, partitions) in &target {
            *self.targeted.entry(*topic).or_default() += partitions.len();
        }
        for (topic, partitions) in std::mem::replace(&mut member.target, target) {
            let count = self.targeted.remove(&topic).unwrap_or(0);
            if count > partitions.len() {
                self.targeted.insert(topic, count - partitions.len());
            }
        }
    }

    fn set_current(&mut self, name: &Name, current: CurrentValue) {
        let Some(member) = self.members.get_mut(name) else {
            return;
        };
        for partition in iter(&member.holds()) {
            if self.owners.get(&partition) == Some(name) {
                self.owners.remove(&partition);
            }
        }
        member.current = current;
        for partition in iter(&member.holds()) {
            self.owners.insert(partition, name.clone());
        }
    }

    /// Begins the sessions of all members, under a new coordinator.
    pub fn take_over(&mut self, now: Instant, config: &GroupConfig) {
        for member in self.members.values_mut() {
            member.session_end = now + member.session_timeout(config);
            member.await_revocation(now);
            member.inherited_at = Some(now);
        }
    }

    /// Returns whether any session has ended.
    pub(super) fn end_sessions(&mut self, now: Instant, is_ended: impl Fn(&str) -> bool) -> bool {
        let mut has_ended = false;
        for (_, member) in self.members.iter_mut().filter(|(name, _)| is_ended(name)) {
            member.session_end = now;
            has_ended = true;
        }
        has_ended
    }

    pub(super) fn is_free(&self, topic: TopicId, partition: i32) -> bool {
        !self.owners.contains_key(&(topic, partition))
    }

    fn static_member(&self, instance: &Name) -> Option<Name> {
        let mut members = self.members.iter();
        let found = members.find(|(_, member)| member.value.instance.as_ref() == Some(instance));
        found.map(|(name, _)| name.clone())
    }

    /// Takes a member's heartbeat.
    pub fn beat(
        &mut self,
        context: &Context<'_>,
        beat: &Beat,
        effects: &mut Effects,
    ) -> Result<Beaten, Refused> {
        let (now, topics) = (context.now, context.topics);
        let config = &context.settings.group(&beat.group);
        if beat.epoch < 0 {
            return self.leave(now, config, beat, effects);
        }
        let known = self.admit(context, beat)?;
        self.check_epoch(beat)?;
        let member = known.as_ref().and_then(|it| self.members.get(it));
        let value = member_value(topics, member.map(|it| &it.value), beat)?;
        let returns = member.is_some_and(Member::is_away);
        if let Some(known) = known.filter(|known| returns || *known != beat.member) {
            self.replace(&known, &beat.member, effects);
        }
        if let Some(why) = self.update(topics, &beat.member, value, effects) {
            self.raise_epoch(why, effects);
        }
        if self.target_epoch < self.epoch {
            self.retarget(topics, effects);
        }
        let before = self.members.get(&beat.member).map(|it| it.current.clone());
        self.reconcile(now, beat, effects);
        let Some(member) = self.members.get_mut(&beat.member) else {
            return Err(unknown(&beat.member));
        };
        member.session_end = now + member.session_timeout(config);
        member.inherited_at = None;
        let assigned = &member.current.assigned;
        let has_changed = before.is_none_or(|before| before.assigned != *assigned);
        // The response that told it may be lost.
        let is_behind = beat.owned.as_ref().is_some_and(|owned| owned != assigned);
        let must_tell = has_changed || is_behind || beat.epoch == 0 || beat.is_full();
        Ok(Beaten {
            member: beat.member.clone(),
            epoch: member.current.epoch,
            assignment: must_tell.then(|| assigned.clone()),
        })
    }

    /// The member that a heartbeat continues: its sender, or the static member whose place that
    /// takes. `None` for a new member.
    fn admit(&self, context: &Context<'_>, beat: &Beat) -> Result<Option<Name>, Refused> {
        let (now, size_max) = (
            context.now,
            context.settings.cluster().consumer_group_size_max,
        );
        let before = beat
            .instance
            .as_ref()
            .and_then(|name| self.static_member(name));
        match before {
            Some(before) if before != beat.member => {
                if beat.epoch != 0 {
                    let message = format!("the static member is now {before}");
                    return Err((ErrorCode::FencedInstanceId, message));
                }
                let holder = &self.members[&before];
                // A classic member does not say that it leaves for a while.
                let is_classic = beat.classic.is_some() || holder.value.classic.is_some();
                if !is_classic && !holder.is_away() {
                    check_released(&before, holder.inherited_at, now)?;
                }
                Ok(Some(before))
            }
            _ if self.members.contains_key(&beat.member) => Ok(Some(beat.member.clone())),
            _ if beat.epoch == 0 && self.members.len() >= size_max => {
                let message =
                    format!("the group has {size_max} members already (group.consumer.max.size)");
                Err((ErrorCode::GroupMaxSizeReached, message))
            }
            _ if beat.epoch == 0 => Ok(None),
            _ => Err(unknown(&beat.member)),
        }
    }

    fn replace(&mut self, before: &Name, name: &Name, effects: &mut Effects) {
        let Some(member) = self.members.get(before).cloned() else {
            return;
        };
        self.remove(before, effects);
        let current = CurrentValue {
            epoch: 0,
            previous_epoch: 0,
            assignment_epochs: BTreeMap::new(),
            ..member.current
        };
        let group = effects.group();
        let value = Some(member.value);
        let member_of = |member: &Name| (group.clone(), member.clone());
        let (of, at) = member_of(name);
        self.write(
            Record::Member {
                group: of,
                member: at,
                value,
            },
            effects,
        );
        let (of, at) = member_of(name);
        let value = Some(member.target);
        self.write(
            Record::Target {
                group: of,
                member: at,
                value,
            },
            effects,
        );
        let (of, at) = member_of(name);
        let value = Some(current);
        self.write(
            Record::Current {
                group: of,
                member: at,
                value,
            },
            effects,
        );
    }

    fn check_epoch(&self, beat: &Beat) -> Result<(), Refused> {
        let Some(member) = self.members.get(&beat.member) else {
            return Ok(());
        };
        let current = &member.current;
        if beat.epoch == 0 || beat.epoch == current.epoch {
            return Ok(());
        }
        // The response to its last heartbeat was lost.
        let is_late = beat.epoch == current.previous_epoch
            && beat
                .owned
                .as_ref()
                .is_some_and(|owned| without(owned, &current.assigned).is_empty());
        if is_late {
            return Ok(());
        }
        let message = format!(
            "the member's epoch is {}, not {}",
            current.epoch, beat.epoch
        );
        Err((ErrorCode::FencedMemberEpoch, message))
    }

    fn raise_epoch(&mut self, why: String, effects: &mut Effects) {
        let epoch = Some(self.epoch + 1);
        let group = effects.group();
        effects.note(&group, self.epoch + 1, why);
        self.write(Record::Epoch { group, epoch }, effects);
    }

    fn leave(
        &mut self,
        now: Instant,
        config: &GroupConfig,
        beat: &Beat,
        effects: &mut Effects,
    ) -> Result<Beaten, Refused> {
        let name = &beat.member;
        let Some(member) = self.members.get_mut(name) else {
            return Err(unknown(name));
        };
        let is_static = member.value.instance.is_some();
        if beat.epoch == LEAVES_FOR_A_WHILE && is_static {
            if !member.is_away() {
                member.session_end = now + member.session_timeout(config);
                member.revoke_until = None;
                let value = Some(CurrentValue {
                    epoch: LEAVES_FOR_A_WHILE,
                    assigned: member.current.assigned.clone(),
                    ..CurrentValue::default()
                });
                let (group, member) = (effects.group(), name.clone());
                self.write(
                    Record::Current {
                        group,
                        member,
                        value,
                    },
                    effects,
                );
            }
        } else {
            self.remove(name, effects);
            let why = match &beat.removal {
                Some(reason) => format!("member {name} was removed: {reason:.200}"),
                None => format!("member {name} left"),
            };
            self.raise_epoch(why, effects);
        }
        Ok(Beaten {
            member: name.clone(),
            epoch: beat.epoch,
            assignment: None,
        })
    }

    /// Removes a member with all that is recorded of it.
    fn remove(&mut self, name: &Name, effects: &mut Effects) {
        let (group, member) = (effects.group(), name.clone());
        let of = || (group.clone(), member.clone());
        let (group, member) = of();
        self.write(
            Record::Current {
                group,
                member,
                value: None,
            },
            effects,
        );
        let (group, member) = of();
        self.write(
            Record::Target {
                group,
                member,
                value: None,
            },
            effects,
        );
        let (group, member) = of();
        self.write(
            Record::Member {
                group,
                member,
                value: None,
            },
            effects,
        );
    }

    pub(super) fn write(&mut self, record: Record, effects: &mut Effects) {
        self.replay(&record);
        effects.record(record);
    }

    /// Whether a member may commit offsets. Its epoch rises in the background, so an earlier one
    /// holds for the partitions that it has had since then (KIP-1251).
    pub fn check_commit(&self, topics: &dyn Topics, commit: &Commit) -> Result<(), ErrorCode> {
        let epoch = commit.at.generation;
        // A subscriber commits only for such partitions, whatever its epoch.
        let is_subscriber = SubscriberId::parse(&commit.at.member).is_some();
        if let Some(member) = self.members.get(&commit.at.member)
            && (is_subscriber || epoch < member.current.epoch)
        {
            let has_kept = |topic, partition| {
                self.owners.get(&(topic, partition)) == Some(&commit.at.member)
                    && member.current.assignment_epoch(topic, partition) <= epoch
            };
            let mut offsets = commit.offsets.iter();
            if offsets.all(|it| {
                topics
                    .by_name(&it.topic)
                    .is_some_and(|(id, _)| has_kept(id, it.partition))
            }) {
                return Ok(());
            }
            if is_subscriber {
                return Err(ErrorCode::StaleMemberEpoch);
            }
        }
        self.check_member_epoch(&commit.at.member, epoch)
    }

    /// Whether a member asks with its current epoch, or a client of a group without members.
    pub fn check_member_epoch(&self, member: &Name, epoch: i32) -> Result<(), ErrorCode> {
        if epoch < 0 && member.is_empty() && self.members.is_empty() {
            return Ok(());
        }
        let member = self.members.get(member).ok_or(ErrorCode::UnknownMemberId)?;
        match epoch == member.current.epoch {
            true => Ok(()),
            false if member.value.classic.is_some() => Err(ErrorCode::IllegalGeneration),
            false => Err(ErrorCode::StaleMemberEpoch),
        }
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let ends = self.members.values().map(|member| {
            let revoke_until = member.revoke_until.unwrap_or(member.session_end);
            member.session_end.min(revoke_until)
        });
        ends.min()
    }

    /// Removes members that were silent, or did not give up their partitions, for too long.
    pub fn tick(&mut self, now: Instant, effects: &mut Effects) {
        let gone = self.members.iter().filter_map(|(name, member)| {
            let why = match member.revoke_until {
                _ if member.session_end <= now => "was not heard in time",
                Some(until) if until <= now => "did not give up its partitions in time",
                _ => return None,
            };
            Some((name.clone(), why))
        });
        let gone: Vec<_> = gone.collect();
        for (name, why) in gone {
            self.remove(&name, effects);
            self.raise_epoch(format!("member {name} {why}"), effects);
        }
    }

    pub fn state(&self) -> GroupState {
        let is_settled = |member: &Member| member.is_settled(self.target_epoch);
        if self.members.is_empty() {
            GroupState::Empty
        } else if self.target_epoch < self.epoch {
            GroupState::Assigning
        } else if self.members.values().all(is_settled) {
            GroupState::Stable
        } else {
            GroupState::Reconciling
        }
    }

    pub fn members(&self) -> Vec<MemberDescription> {
        let members = self.members.iter().map(|(name, member)| MemberDescription {
            id: name.clone(),
            instance: member.value.instance.clone(),
            rack: member.value.rack.clone(),
            client: super::request::ClientName {
                id: member.value.client.clone(),
                host: member.value.host.clone(),
            },
            epoch: member.current.epoch,
            topics: member.value.topics.iter().cloned().collect(),
            regex: member.value.regex.clone(),
            assigned: member.current.assigned.clone(),
            target: member.target.clone(),
            is_classic: member.value.classic.is_some(),
            ..MemberDescription::default()
        });
        members.collect()
    }

    /// Whether a member has partitions to give up, or can get more. A member that is gone learns
    /// that, too.
    pub fn has_news(&self, member: &str) -> bool {
        // Only a heartbeat computes the next assignment, and subscribers take over without a delay.
        if self.target_epoch < self.epoch && SubscriberId::parse(member).is_some() {
            return true;
        }
        let Some(member) = self.members.get(member) else {
            return true;
        };
        let current = &member.current;
        if !current.revoking.is_empty() {
            // It is told already.
            return false;
        }
        let has = |(topic, partition)| contains(&current.assigned, topic, partition);
        let is_to_have = |(topic, partition)| contains(&member.target, topic, partition);
        iter(&current.assigned).any(|it| !is_to_have(it))
            || iter(&member.target).any(|it| !has(it) && self.is_free(it.0, it.1))
    }
}

/// Whether a new member may take the instance id of one that has not left. `inherited_at` is when
/// this coordinator took over, unless the holder has sent it a heartbeat.
pub(super) fn check_released(
    holder: &Name,
    inherited_at: Option<Instant>,
    now: Instant,
) -> Result<(), Refused> {
    match inherited_at {
        Some(at) if at + INSTANCE_TIMEOUT <= now => Ok(()),
        Some(_) => {
            let message = format!("the coordinator waits for a heartbeat of member {holder}");
            Err((ErrorCode::CoordinatorLoadInProgress, message))
        }
        None => {
            let message = format!("member {holder} has this instance id and has not left");
            Err((ErrorCode::UnreleasedInstanceId, message))
        }
    }
}

pub(super) fn unknown(member: &Name) -> Refused {
    let message = format!("the group has no member {member}");
    (ErrorCode::UnknownMemberId, message)
}
