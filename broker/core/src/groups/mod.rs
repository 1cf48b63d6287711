//! The coordinator of consumer groups: who belongs to a group, who has which partition, and which
//! offsets were committed. It serves both of Kafka's protocols.
//!
//! One coordinator is one partition of an internal topic. A step changes the state and returns the
//! records that say how; replies leave when the records are committed. If they cannot be written,
//! the state is read anew from the log. Records of the log are applied by [`Groups::replay`].

mod assignor;
mod classic;
mod commits;
mod consumer;
mod created;
mod deletion;
mod effects;
mod history;
mod invariants;
mod limits;
mod migration;
mod mirrored;
mod offsets;
mod partitions;
mod record;
mod request;
mod share;
pub mod streams;
mod subscribers;
mod transactions;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::config::{ClusterConfig, GroupConfig};
use ottla_model::{ErrorCode, Instant, TimestampMs, TopicId};

use classic::ClassicGroup;
use consumer::ConsumerGroup;
pub use consumer::{LEAVES, LEAVES_FOR_A_WHILE};
pub use created::CreatedGroups;
pub use effects::Effects;
use history::Histories;
use limits::MEMBER_PREFIX_BYTES_MAX;
pub use limits::{RECORD_BYTES_MAX, is_group_id};
use offsets::Offsets;
pub use record::{
    ClassicMemberValue, ClassicPhase, ClassicSession, ClassicValue, CommittedOffset, CurrentValue,
    MemberValue, Name, Partitions, Record,
};
pub use request::{
    Beat, Beaten, ClientName, Commit, ConsumerFormat, GroupDescription, GroupKind, GroupSize,
    GroupState, GroupSummary, HistoryEntry, Join, JoinRefused, Joined, JoinedMember, Leaving,
    MemberDescription, MemberRef, NamedPartitions, NewOffset, Reply, ReplyId, Subscription, Sync,
    Synced, Topics,
};
pub use share::{
    ShareEpoch, ShareGroup, ShareHeartbeat, ShareMember, ShareRecord, ShareState, StateCall,
    StateReply,
};

use streams::StreamsGroup;
use transactions::Unstable;
pub use transactions::{InTransaction, TransactionPart};

/// A topic, a partition, and the offset that was committed for it, or why that is not known yet.
pub type ListedOffset = (Name, i32, Result<Option<CommittedOffset>, ErrorCode>);

#[cfg(test)]
mod simulation;
#[cfg(test)]
pub(crate) mod tests;

#[derive(Debug, Clone)]
enum Group {
    Classic(ClassicGroup),
    Consumer(ConsumerGroup),
    Share(ShareGroup),
    Streams(StreamsGroup),
}

impl Group {
    fn next_deadline(&self) -> Option<Instant> {
        match self {
            Group::Classic(group) => group.next_deadline(),
            Group::Consumer(group) => group.next_deadline(),
            Group::Share(group) => group.next_deadline(),
            Group::Streams(group) => group.next_deadline(),
        }
    }
}

/// What a step may look at.
pub struct Context<'a> {
    pub now: Instant,
    pub wall: TimestampMs,
    /// For ids of members.
    pub random: u128,
    pub topics: &'a dyn Topics,
    pub format: &'a dyn ConsumerFormat,
    pub settings: &'a dyn Settings,
}

/// The settings that a coordinator acts on. They may change between steps.
pub trait Settings {
    fn cluster(&self) -> &ClusterConfig;
    fn group(&self, name: &str) -> GroupConfig;
}

/// The state of one coordinator.
#[derive(Debug, Clone, Default)]
pub struct Groups {
    groups: BTreeMap<Name, Group>,
    offsets: Offsets,
    /// At least the topics that have offsets, so that new metadata needs no scan of all offsets.
    committed_topics: BTreeSet<(Name, Option<TopicId>)>,
    histories: Histories,
    unstable: Unstable,
    /// When each group has something to do, ascending.
    deadlines: BTreeSet<(Instant, Name)>,
    of_groups: BTreeMap<Name, Instant>,
    next_expiry: Instant,
}

impl Groups {
    /// Applies a record of the log.
    pub fn replay(&mut self, record: &Record) {
        match record {
            Record::Offset {
                group,
                topic,
                partition,
                value,
            } => {
                self.committed_topics
                    .extend(value.as_ref().map(|it| (topic.clone(), it.topic_id)));
                self.unstable.supersede(group, topic, *partition);
                self.offsets.set(group, topic, *partition, value.clone());
            }
            Record::Classic { group, value } => match value {
                Some(value) => {
                    let restored = ClassicGroup::restored(group.clone(), value);
                    self.groups.insert(group.clone(), Group::Classic(restored));
                }
                None => drop(self.groups.remove(group)),
            },
            Record::Event {
                group,
                place,
                value,
            } => self.histories.replay(group, *place, value.clone()),
            Record::Unstable { .. } | Record::Ended { .. } => self.replay_transaction(record),
            Record::Share { group, record } => self.replay_share(group, record),
            Record::Streams { group, record } => self.replay_streams(group, record),
            Record::Epoch { group, epoch: None } => drop(self.groups.remove(group)),
            // A tombstone creates no group: compaction may have removed everything else of it.
            Record::Member {
                group, value: None, ..
            }
            | Record::TargetEpoch { group, epoch: None }
            | Record::Target {
                group, value: None, ..
            }
            | Record::Current {
                group, value: None, ..
            } => {
                if let Some(Group::Consumer(group)) = self.groups.get_mut(group) {
                    group.replay(record);
                }
            }
            Record::Epoch { group, .. }
            | Record::Member { group, .. }
            | Record::TargetEpoch { group, .. }
            | Record::Target { group, .. }
            | Record::Current { group, .. } => self.consumer(group).replay(record),
        }
    }

    fn consumer(&mut self, name: &Name) -> &mut ConsumerGroup {
        let entry = self.groups.entry(name.clone());
        let group = entry.or_insert_with(|| Group::Consumer(ConsumerGroup::default()));
        if !matches!(group, Group::Consumer(_)) {
            *group = Group::Consumer(ConsumerGroup::default());
        }
        match group {
            Group::Consumer(group) => group,
            _ => unreachable!("replaced above"),
        }
    }

    /// Begins to serve, after the whole log was applied.
    pub fn take_over(&mut self, now: Instant, settings: &dyn Settings) {
        for (name, group) in &mut self.groups {
            match group {
                Group::Classic(group) => group.take_over(now),
                Group::Consumer(group) => group.take_over(now, &settings.group(name)),
                Group::Share(group) => group.take_over(now, &settings.group(name)),
                Group::Streams(group) => group.take_over(now, &settings.group(name)),
            }
        }
        self.next_expiry = now + settings.cluster().offsets_retention_check_interval;
        let names: Vec<_> = self.groups.keys().cloned().collect();
        for name in names {
            self.set_deadline(&name);
        }
    }

    /// Takes in changed settings.
    pub fn reconfigure(&mut self, now: Instant, cluster: &ClusterConfig) {
        self.next_expiry = self
            .next_expiry
            .min(now + cluster.offsets_retention_check_interval);
    }

    /// Refuses all requests that wait, because another broker serves from now on.
    pub fn resign(&mut self, effects: &mut Effects) {
        for group in self.groups.values_mut() {
            if let Group::Classic(group) = group {
                group.abandon(ErrorCode::NotCoordinator, effects);
            }
        }
    }

    pub fn next_deadline(&self) -> Instant {
        let first = self.deadlines.first().map(|(at, _)| *at);
        first.map_or(self.next_expiry, |at| at.min(self.next_expiry))
    }

    fn set_deadline(&mut self, name: &Name) {
        let next = self.groups.get(name).and_then(Group::next_deadline);
        if let Some(before) = self.of_groups.remove(name) {
            self.deadlines.remove(&(before, name.clone()));
        }
        if let Some(next) = next {
            self.of_groups.insert(name.clone(), next);
            self.deadlines.insert((next, name.clone()));
        }
    }

    /// Does what is due. Groups that still have something to do come with the next call.
    pub fn tick(&mut self, context: &Context<'_>, effects: &mut Effects) {
        let now = context.now;
        let due = self.deadlines.iter().take_while(|(at, _)| *at <= now);
        let due: Vec<_> = due.map(|(_, name)| name.clone()).collect();
        for name in due {
            effects.set_group(&name);
            match self.groups.get_mut(&name) {
                Some(Group::Classic(group)) => group.tick(now, effects),
                Some(Group::Consumer(group)) => group.tick(now, effects),
                Some(Group::Share(group)) => group.tick(now, effects),
                Some(Group::Streams(group)) => group.tick(now, effects),
                None => {}
            }
            self.downgrade(now, &name, effects);
            self.set_deadline(&name);
        }
        if self.next_expiry <= now {
            let more = self.expire(context, effects);
            self.next_expiry = match more {
                true => now + Duration::from_secs(1),
                false => now + context.settings.cluster().offsets_retention_check_interval,
            };
        }
    }

    pub fn join(&mut self, context: &Context<'_>, id: ReplyId, join: Join, effects: &mut Effects) {
        let refuse = |code| {
            let member = join.member.clone();
            Reply::Joined(Err(JoinRefused { code, member }))
        };
        let name = join.group.clone();
        let known = self.groups.get(&name);
        let is_known = matches!(known, Some(Group::Classic(_)));
        // With members of the other protocol, it admits classic ones itself.
        let is_mixed = matches!(known, Some(Group::Consumer(group)) if !group.is_empty());
        let cluster = context.settings.cluster();
        let session_timeouts = cluster.session_timeout_min..=cluster.session_timeout_max;
        let refused = if !limits::is_group_id(&name) {
            Some(ErrorCode::InvalidGroupId)
        } else if !limits::names_of_join_fit(&join) {
            Some(ErrorCode::InvalidRequest)
        } else if !session_timeouts.contains(&join.session_timeout) {
            Some(ErrorCode::InvalidSessionTimeout)
        } else if join.protocols.is_empty()
            || join.protocol_type.is_empty()
            || matches!(known, Some(Group::Share(_)))
            || matches!(known, Some(Group::Streams(group)) if !group.is_empty())
        {
            Some(ErrorCode::InconsistentGroupProtocol)
        } else if !is_known && !is_mixed && !join.member.is_empty() {
            Some(ErrorCode::UnknownMemberId)
        } else {
            None
        };
        if let Some(code) = refused {
            effects.reply(id, refuse(code));
            return;
        }
        match self.groups.get(&name) {
            None | Some(Group::Streams(_)) => {
                self.write_end(&name, effects);
                let group = ClassicGroup::new(name.clone(), context.wall);
                self.groups.insert(name.clone(), Group::Classic(group));
            }
            Some(Group::Consumer(_)) if !is_mixed => self.make_classic(context.now, &name, effects),
            Some(_) => {}
        }
        let new_id = member_id(&join, context.random);
        effects.set_group(&name);
        match self.groups.get_mut(&name) {
            Some(Group::Classic(group)) => group.join(context, id, join, new_id, effects),
            Some(Group::Consumer(group)) => group.join(context, id, join, new_id, effects),
            Some(Group::Share(_) | Group::Streams(_)) | None => {}
        }
        self.set_deadline(&name);
    }

    fn write_end(&mut self, name: &Name, effects: &mut Effects) {
        let group = name.clone();
        match self.groups.remove(name) {
            Some(Group::Classic(_)) => effects.record(Record::Classic { group, value: None }),
            Some(Group::Consumer(_)) => {
                effects.record(Record::TargetEpoch {
                    group: name.clone(),
                    epoch: None,
                });
                effects.record(Record::Epoch { group, epoch: None });
            }
            Some(Group::Share(share)) => share.write_end(name, effects),
            Some(Group::Streams(_)) => StreamsGroup::write_end(name, effects),
            None => {}
        }
    }

    pub fn sync(&mut self, context: &Context<'_>, id: ReplyId, sync: Sync, effects: &mut Effects) {
        let name = sync.at.group.clone();
        effects.set_group(&name);
        match self.groups.get_mut(&name) {
            Some(Group::Classic(group)) => group.sync(context.now, id, sync, effects),
            Some(Group::Consumer(group)) => {
                effects.reply(id, Reply::Synced(group.sync(context, &sync)));
            }
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                effects.reply(id, Reply::Synced(Err(ErrorCode::UnknownMemberId)))
            }
        }
        self.set_deadline(&name);
    }

    pub fn heartbeat(&mut self, context: &Context<'_>, at: &MemberRef) -> Result<(), ErrorCode> {
        let beaten = match self.groups.get_mut(&at.group) {
            Some(Group::Classic(group)) => group.heartbeat(context.now, at),
            Some(Group::Consumer(group)) => group.heartbeat(context, at),
            None if !limits::is_group_id(&at.group) => Err(ErrorCode::InvalidGroupId),
            Some(Group::Share(_) | Group::Streams(_)) | None => Err(ErrorCode::UnknownMemberId),
        };
        self.set_deadline(&at.group);
        beaten
    }

    pub fn leave(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        leaving: &[Leaving],
        effects: &mut Effects,
    ) -> Vec<Result<(), ErrorCode>> {
        effects.set_group(name);
        let results = match self.groups.get_mut(name) {
            Some(Group::Classic(group)) => group.leave(context.now, leaving, effects),
            Some(Group::Consumer(group)) => group.leave_classic(leaving, effects),
            Some(Group::Share(_) | Group::Streams(_)) | None => {
                vec![Err(ErrorCode::UnknownMemberId); leaving.len()]
            }
        };
        self.set_deadline(name);
        results
    }

    /// Takes the heartbeat of a member whose partitions the coordinator assigns.
    pub fn beat(
        &mut self,
        context: &Context<'_>,
        beat: &Beat,
        effects: &mut Effects,
    ) -> Result<Beaten, (ErrorCode, String)> {
        let name = &beat.group;
        if !limits::is_group_id(name)
            || beat.member.is_empty()
            || !limits::names_of_heartbeat_fit(beat)
        {
            let message =
                "the group and the member must have an id of at most 32767 bytes".to_owned();
            return Err((ErrorCode::InvalidRequest, message));
        }
        if beat.epoch == 0 && !matches!(self.groups.get(name), Some(Group::Consumer(_))) {
            // A refused member neither creates a group nor changes its protocol.
            consumer::member_value(context.topics, None, beat)?;
        }
        match self.groups.get(name) {
            Some(Group::Consumer(_)) => {}
            Some(Group::Share(_)) => {
                return Err((
                    ErrorCode::GroupIdNotFound,
                    format!("group {name} is a share group"),
                ));
            }
            Some(Group::Streams(_)) => {
                let message = format!("group {name} is a streams group");
                return Err((ErrorCode::GroupIdNotFound, message));
            }
            Some(Group::Classic(_)) if beat.epoch == 0 => self.upgrade(context, name, effects)?,
            _ if beat.epoch != 0 => {
                let message = format!("group {name} has no member {}", beat.member);
                return Err((ErrorCode::UnknownMemberId, message));
            }
            _ => {}
        }
        effects.set_group(name);
        let beaten = self.consumer(name).beat(context, beat, effects);
        self.downgrade(context.now, name, effects);
        self.set_deadline(name);
        beaten
    }

    /// Ends a step: what it noted becomes part of the histories, and is recorded.
    pub fn keep_history(&mut self, effects: &mut Effects) {
        self.histories.keep(effects);
    }
}

/// An id for a new member: its name for people, and a random part.
fn member_id(join: &Join, random: u128) -> Name {
    let name = join.instance.as_ref().unwrap_or(&join.client.id);
    let name = &name[..name.floor_char_boundary(MEMBER_PREFIX_BYTES_MAX)];
    Name::from(format!("{name}-{random:032x}"))
}
