//! The members of a share group: heartbeats, epochs and session timeouts.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::config::GroupConfig;
use ottla_model::limits::TOPIC_NAME_BYTES_MAX;
use ottla_model::{ErrorCode, Instant};

use super::{ShareEpoch, ShareGroup, ShareRecord, assignor};
use crate::groups::consumer::Refused;
use crate::groups::{
    Beaten, ClientName, Context, Effects, Groups, LEAVES, MemberDescription, Name, limits,
};

/// The most topics of one member.
const TOPICS_MAX: usize = 10_000;

/// `None` means as before.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ShareHeartbeat {
    pub group: Name,
    pub member: Name,
    /// 0 to join, also for a member that has joined already; -1 to leave.
    pub epoch: i32,
    pub rack: Option<Name>,
    pub client: ClientName,
    pub topics: Option<Vec<Name>>,
    /// See [`super::ShareMember::takes_all`].
    pub takes_all: bool,
}

impl ShareHeartbeat {
    fn check(&self) -> Result<(), Refused> {
        let topics = self.topics.as_deref().unwrap_or_default();
        let is_id = |it: &Name| limits::is_group_id(it) && !it.trim().is_empty();
        let problem = if ![&self.group, &self.member]
            .into_iter()
            .chain(&self.rack)
            .all(is_id)
        {
            "the group id, the member id and any rack must have 1 to 32767 bytes"
        } else if self.epoch < LEAVES {
            "a member epoch must be at least -1"
        } else if self.epoch == 0 && topics.is_empty() {
            "a member that joins must subscribe to a topic"
        } else if topics.len() > TOPICS_MAX
            || topics.iter().any(|it| it.len() > TOPIC_NAME_BYTES_MAX)
        {
            "a member can subscribe to 10000 topics, whose names have at most 249 bytes"
        } else {
            return Ok(());
        };
        Err((ErrorCode::InvalidRequest, problem.to_owned()))
    }
}

impl Groups {
    pub fn share_heartbeat(
        &mut self,
        context: &Context<'_>,
        heartbeat: &ShareHeartbeat,
        effects: &mut Effects,
    ) -> Result<Beaten, Refused> {
        heartbeat.check()?;
        let group = self.share_mut(&heartbeat.group, heartbeat.epoch == 0, effects)?;
        let answer = group.heartbeat(context, heartbeat, effects);
        self.set_deadline(&heartbeat.group);
        answer
    }
}

impl ShareGroup {
    fn admit(&self, context: &Context<'_>, heartbeat: &ShareHeartbeat) -> Result<(), Refused> {
        let (epoch, size_max) = (
            heartbeat.epoch,
            context.settings.cluster().share_group_size_max,
        );
        match self.members.get(&heartbeat.member) {
            // With the previous epoch, the last response was lost.
            Some(it) if [0, LEAVES, it.epoch, it.previous_epoch].contains(&epoch) => Ok(()),
            Some(it) => Err((
                ErrorCode::FencedMemberEpoch,
                format!("the member's epoch is {}, not {epoch}", it.epoch),
            )),
            None if epoch != 0 => Err((
                ErrorCode::UnknownMemberId,
                format!("the group has no member {}", heartbeat.member),
            )),
            None if self.members.len() >= size_max => {
                let message =
                    format!("the group has {size_max} members already (group.share.max.size)");
                Err((ErrorCode::GroupMaxSizeReached, message))
            }
            None => Ok(()),
        }
    }

    fn heartbeat(
        &mut self,
        context: &Context<'_>,
        heartbeat: &ShareHeartbeat,
        effects: &mut Effects,
    ) -> Result<Beaten, Refused> {
        self.admit(context, heartbeat)?;
        let id = &heartbeat.member;
        if heartbeat.epoch == LEAVES {
            self.remove(id, "left", effects);
            return Ok(Beaten {
                member: id.clone(),
                epoch: LEAVES,
                assignment: None,
            });
        }
        let before = self.members.get(id).cloned();
        let mut member = before.clone().unwrap_or_default();
        (member.client, member.takes_all) = (heartbeat.client.clone(), heartbeat.takes_all);
        member.rack = heartbeat.rack.clone().or(member.rack);
        if let Some(topics) = &heartbeat.topics {
            member.topics = Vec::from_iter(BTreeSet::from_iter(topics.iter().cloned()));
        }
        let why = match &before {
            None => Some(format!("member {id} joined")),
            Some(it) if (&it.topics, it.takes_all) != (&member.topics, member.takes_all) => {
                Some(format!("member {id} changed its topics"))
            }
            Some(_) => None,
        };
        self.members.insert(id.clone(), member.clone());
        self.follow_topics(context, why, effects);
        let targets = self
            .targets
            .get_or_insert_with(|| assignor::assign(&self.members, context.topics));
        member.assigned = targets.get(id).cloned().unwrap_or_default();
        if member.epoch != self.current.epoch {
            (member.previous_epoch, member.epoch) = (member.epoch, self.current.epoch);
        }
        let must_tell = heartbeat.topics.is_some()
            || before
                .as_ref()
                .is_none_or(|it| it.assigned != member.assigned || it.epoch != heartbeat.epoch);
        let answer = Beaten {
            member: id.clone(),
            epoch: member.epoch,
            assignment: must_tell.then(|| member.assigned.clone()),
        };
        if before.as_ref() != Some(&member) {
            self.write(ShareRecord::Member(id.clone(), Some(member)), effects);
        }
        let timeout = context
            .settings
            .group(&heartbeat.group)
            .share_session_timeout;
        self.session_ends.insert(id.clone(), context.now + timeout);
        Ok(answer)
    }

    /// Begins a new epoch if there is a reason, or if the subscribed topics have changed. Each
    /// partition has a state before it is assigned.
    fn follow_topics(&mut self, context: &Context<'_>, why: Option<String>, effects: &mut Effects) {
        let names = BTreeSet::from_iter(self.members.values().flat_map(|it| &it.topics));
        let known = Vec::from_iter(
            names
                .into_iter()
                .filter_map(|it| Some((it.clone(), context.topics.by_name(it)?))),
        );
        let topics = BTreeMap::from_iter(known.iter().map(|(_, it)| *it));
        let Some(why) = why
            .or_else(|| (topics != self.current.topics).then(|| "its topics changed".to_owned()))
        else {
            return;
        };
        for (name, (topic, count)) in known {
            self.initialize(context, &name, topic, count, effects);
        }
        self.raise_epoch(topics, why, effects);
    }

    fn raise_epoch(
        &mut self,
        topics: BTreeMap<ottla_model::TopicId, i32>,
        why: String,
        effects: &mut Effects,
    ) {
        let epoch = self.current.epoch.checked_add(1).unwrap_or(1);
        effects.note(&effects.group(), epoch, why);
        self.write(
            ShareRecord::Group(Some(ShareEpoch { epoch, topics })),
            effects,
        );
    }

    fn remove(&mut self, id: &Name, why: &str, effects: &mut Effects) {
        self.write(ShareRecord::Member(id.clone(), None), effects);
        self.raise_epoch(
            self.current.topics.clone(),
            format!("member {id} {why}"),
            effects,
        );
    }

    /// Begins the sessions of all members, under a new coordinator.
    pub(in crate::groups) fn take_over(&mut self, now: Instant, config: &GroupConfig) {
        let end = now + config.share_session_timeout;
        self.session_ends = self.members.keys().map(|id| (id.clone(), end)).collect();
    }

    pub(in crate::groups) fn next_deadline(&self) -> Option<Instant> {
        self.session_ends.values().min().copied()
    }

    pub(in crate::groups) fn tick(&mut self, now: Instant, effects: &mut Effects) {
        let silent = self.session_ends.iter().filter(|(_, end)| **end <= now);
        for id in Vec::from_iter(silent.map(|(id, _)| id.clone())) {
            self.remove(&id, "reached its session timeout", effects);
        }
    }

    pub(in crate::groups) fn described_members(&self) -> Vec<MemberDescription> {
        let members = self.members.iter().map(|(id, it)| MemberDescription {
            id: id.clone(),
            rack: it.rack.clone(),
            client: it.client.clone(),
            epoch: it.epoch,
            topics: it.topics.clone(),
            assigned: it.assigned.clone(),
            target: it.assigned.clone(),
            ..MemberDescription::default()
        });
        members.collect()
    }
}
