//! How a group takes a heartbeat. One that is refused changes nothing.

use ottla_model::config::GroupConfig;
use ottla_model::{ErrorCode, Instant};

use super::record::{CurrentValue, GroupValue, MemberValue, StreamsRecord};
use super::request::{Heartbeat, Response, Status, StatusCode};
use super::tasks::{Task, TaskOffsets, Tasks};
use super::topology::{Layout, NotReady, TASKS_MAX};
use super::{Member, StreamsGroup};
use crate::groups::consumer::{LEAVES_FOR_A_WHILE, Refused, check_released, unknown};
use crate::groups::effects::Effects;
use crate::groups::record::Name;
use crate::groups::{Context, Group, Groups};

impl Groups {
    /// Takes the heartbeat of a member of a streams group.
    pub fn streams_heartbeat(
        &mut self,
        context: &Context<'_>,
        heartbeat: &Heartbeat,
        effects: &mut Effects,
    ) -> Result<Response, Refused> {
        heartbeat.check()?;
        let name = &heartbeat.group;
        let is_free = match self.groups.get(name) {
            Some(Group::Classic(group)) => group.is_empty(),
            known => known.is_none(),
        };
        if is_free && heartbeat.epoch != 0 {
            return Err(unknown(&heartbeat.member));
        }
        if is_free {
            self.write_end(name, effects);
            self.groups
                .insert(name.clone(), Group::Streams(StreamsGroup::default()));
        }
        let Some(Group::Streams(group)) = self.groups.get_mut(name) else {
            let message = format!("group {name} exists, and is no streams group");
            return Err((ErrorCode::GroupIdNotFound, message));
        };
        effects.set_group(name);
        let response = group.heartbeat(context, heartbeat, effects);
        self.set_deadline(name);
        response
    }
}

impl StreamsGroup {
    fn heartbeat(
        &mut self,
        context: &Context<'_>,
        heartbeat: &Heartbeat,
        effects: &mut Effects,
    ) -> Result<Response, Refused> {
        let (now, id) = (context.now, &heartbeat.member);
        let config = &context.settings.group(&heartbeat.group);
        let known = self.admit(context, heartbeat)?;
        if heartbeat.epoch < 0 {
            return Ok(self.leave(now, config, heartbeat, effects));
        }
        let owned = heartbeat.owned();
        self.check_epoch(heartbeat, owned.as_ref())?;
        self.check_topology(heartbeat)?;
        let topology = self.topology.as_ref().or(heartbeat.topology.as_ref());
        let topology = topology.cloned().ok_or_else(|| unknown(id))?;
        let layout = topology.layout(context.topics);
        if let (Ok(layout), Some(owned)) = (&layout, &owned) {
            self.check_tasks(layout, owned, id)?;
        }

        if self.topology.is_none() {
            self.write(StreamsRecord::Topology(Some(topology)), effects);
        }
        if heartbeat.epoch == 0 {
            self.prepare_join(now, config, effects);
        }
        let before = self.members.get(id).map(|it| it.current.assigned.clone());
        self.update(config, heartbeat, known.as_ref(), &layout, effects);
        self.note_shutdown(heartbeat, effects);
        self.keep_alive(now, config, heartbeat);
        if self.target_epoch < self.value.epoch && self.assign_from <= now {
            self.retarget(effects);
            self.assign_from = now + config.streams_assignment_interval;
        }
        self.reconcile(now, heartbeat, owned.as_ref(), effects);

        let member = self.members.get(id).ok_or_else(|| unknown(id))?;
        let assigned = &member.current.assigned;
        // The response that told it may be lost.
        let is_behind = owned.is_some_and(|owned| owned != *assigned);
        let must_tell = heartbeat.epoch == 0 || is_behind || before.as_ref() != Some(assigned);
        let endpoints_epoch = self.endpoints_epoch(layout.as_ref().ok());
        let not_ready = layout.err();
        Ok(Response {
            epoch: member.current.epoch,
            statuses: self.statuses(config, &member.value, not_ready.as_ref()),
            tasks: must_tell.then(|| assigned.clone()),
            endpoints_epoch,
            endpoints: (endpoints_epoch != heartbeat.endpoints_epoch)
                .then(|| self.endpoints(context.topics)),
            missing_topics: not_ready.map(|it| it.missing).unwrap_or_default(),
        })
    }

    /// The member that a heartbeat continues: its sender, or the static member whose place that
    /// takes. `None` for a new member.
    fn admit(&self, context: &Context<'_>, heartbeat: &Heartbeat) -> Result<Option<Name>, Refused> {
        let (id, joins) = (&heartbeat.member, heartbeat.epoch == 0);
        let size_max = context.settings.cluster().streams_group_size_max;
        let holder = heartbeat.instance.as_ref().and_then(|instance| {
            let mut members = self.members.iter();
            members.find(|(_, it)| it.value.instance.as_ref() == Some(instance))
        });
        match holder {
            Some((other, _)) if other != id && !joins => {
                let message = format!("the static member is now {other}");
                Err((ErrorCode::FencedInstanceId, message))
            }
            Some((other, holder)) if other != id => {
                if !holder.is_away() {
                    check_released(other, holder.inherited_at, context.now)?;
                }
                Ok(Some(other.clone()))
            }
            None if heartbeat.instance.is_some() && !joins => Err(unknown(id)),
            _ if self.members.contains_key(id) => Ok(Some(id.clone())),
            _ if !joins => Err(unknown(id)),
            _ if self.members.len() >= size_max => {
                let message =
                    format!("the group has {size_max} members already (group.streams.max.size)");
                Err((ErrorCode::GroupMaxSizeReached, message))
            }
            _ => Ok(None),
        }
    }

    fn holds(&self, id: &Name, task: &Task) -> bool {
        self.holders.get(task).is_some_and(|it| it.contains(id))
    }

    fn check_epoch(&self, heartbeat: &Heartbeat, owned: Option<&Tasks>) -> Result<(), Refused> {
        let epoch = heartbeat.epoch;
        let Some(member) = self.members.get(&heartbeat.member) else {
            return Ok(());
        };
        // The response to its last heartbeat was lost.
        let current = &member.current;
        let is_held = |owned: &Tasks| {
            owned.active.iter().all(|it| member.holds_active(it))
                && owned
                    .standby
                    .iter()
                    .all(|it| self.holds(&heartbeat.member, it))
        };
        let is_late = epoch == current.previous_epoch && owned.is_some_and(is_held);
        if epoch == 0 || epoch == current.epoch || is_late {
            return Ok(());
        }
        let message = format!("the member's epoch is {}, not {epoch}", current.epoch);
        Err((ErrorCode::FencedMemberEpoch, message))
    }

    /// A member with an earlier topology may join. As in Kafka, none can replace the group's.
    fn check_topology(&self, heartbeat: &Heartbeat) -> Result<(), Refused> {
        match (&self.topology, &heartbeat.topology) {
            (Some(known), Some(given)) if given.epoch >= known.epoch && given != known => {
                let message = "the group has another topology, which cannot be updated: use a new \
                               application.id, or delete the group";
                Err((ErrorCode::InvalidRequest, message.to_owned()))
            }
            _ => Ok(()),
        }
    }

    /// Refuses tasks that do not exist, unless the member got them when its topics were larger.
    fn check_tasks(&self, layout: &Layout, owned: &Tasks, id: &Name) -> Result<(), Refused> {
        let is_known = |task: &Task| {
            let count = layout.tasks.get(&task.0);
            count.is_some_and(|count| (0..*count).contains(&task.1)) || self.holds(id, task)
        };
        match owned.iter().find(|it| !is_known(it)) {
            Some((subtopology, partition)) => {
                let message = format!("the topology has no task {subtopology}_{partition}");
                Err((ErrorCode::InvalidRequest, message))
            }
            None => Ok(()),
        }
    }

    fn prepare_join(&mut self, now: Instant, config: &GroupConfig, effects: &mut Effects) {
        // Members that wait for the first assignment need an epoch above 0.
        if self.target_epoch == 0 {
            self.write(StreamsRecord::TargetEpoch(Some(1)), effects);
        }
        if self.is_empty() {
            self.assign_from = now + config.streams_initial_rebalance_delay;
        }
        // A shutdown is over once every member has stopped.
        if self.value.shutdown_by.is_some() && self.members.values().all(Member::is_away) {
            let value = GroupValue {
                shutdown_by: None,
                ..self.value.clone()
            };
            self.write(StreamsRecord::Group(Some(value)), effects);
        }
    }

    /// Records what the member says of itself, and begins a new epoch if the assignor's input has
    /// changed. `known` is the member that it continues.
    fn update(
        &mut self,
        config: &GroupConfig,
        heartbeat: &Heartbeat,
        known: Option<&Name>,
        layout: &Result<Layout, NotReady>,
        effects: &mut Effects,
    ) {
        let id = &heartbeat.member;
        let before = known
            .and_then(|it| self.members.get(it))
            .map(|it| &it.value);
        let member = heartbeat.member_value(before);
        let value = GroupValue {
            tasks: layout.as_ref().ok().map(|it| it.tasks.clone()),
            standby_replicas: config.streams_standby_replicas,
            ..self.value.clone()
        };
        let why = match (before, layout) {
            (None, _) => Some(format!("member {id} joined")),
            (Some(before), _) if before.process != member.process => {
                Some(format!("member {id} is in another process"))
            }
            _ if value == self.value => None,
            _ if value.tasks == self.value.tasks => {
                Some("streams.num.standby.replicas changed".to_owned())
            }
            (_, Ok(_)) if self.value.tasks.is_none() => Some("the topics are ready".to_owned()),
            (_, Ok(_)) => Some("the number of tasks changed".to_owned()),
            (_, Err(_)) => Some("topics are missing or wrongly partitioned".to_owned()),
        };
        if let Some(why) = why {
            self.raise_epoch(value, why, effects);
        }
        if self.members.get(id).is_none_or(|it| it.value != member) {
            self.write(StreamsRecord::Member(id.clone(), Some(member)), effects);
        }
        // A static member that returns under a new id gets its predecessor's target.
        if let Some(replaced) = known.filter(|it| *it != id) {
            let target = self.members.get(replaced).map(|it| it.target.clone());
            self.write(StreamsRecord::Target(id.clone(), target), effects);
            self.remove(replaced, effects);
        }
    }

    /// Renews the member's session, and keeps the offsets that it reports.
    fn keep_alive(&mut self, now: Instant, config: &GroupConfig, heartbeat: &Heartbeat) {
        let (Some(member), Some(topology)) =
            (self.members.get_mut(&heartbeat.member), &self.topology)
        else {
            return;
        };
        member.session_end = now + config.streams_session_timeout;
        member.inherited_at = None;
        let keep = |kept: &mut TaskOffsets, reported: &Option<TaskOffsets>| {
            if let Some(reported) = reported {
                let known = reported
                    .iter()
                    .filter(|((id, _), _)| topology.subtopology(id).is_some());
                *kept = known
                    .take(TASKS_MAX)
                    .map(|(task, at)| (task.clone(), *at))
                    .collect();
            }
        };
        keep(&mut member.task_offsets, &heartbeat.task_offsets);
        keep(&mut member.task_end_offsets, &heartbeat.task_end_offsets);
    }

    fn note_shutdown(&mut self, heartbeat: &Heartbeat, effects: &mut Effects) {
        if heartbeat.shutdown && self.value.shutdown_by.is_none() {
            let id = &heartbeat.member;
            let what = format!("member {id} asked the application to shut down");
            effects.note(&heartbeat.group, self.value.epoch, what);
            let value = GroupValue {
                shutdown_by: Some(id.clone()),
                ..self.value.clone()
            };
            self.write(StreamsRecord::Group(Some(value)), effects);
        }
    }

    fn leave(
        &mut self,
        now: Instant,
        config: &GroupConfig,
        heartbeat: &Heartbeat,
        effects: &mut Effects,
    ) -> Response {
        let id = &heartbeat.member;
        self.note_shutdown(heartbeat, effects);
        if heartbeat.epoch != LEAVES_FOR_A_WHILE {
            self.raise_epoch(self.value.clone(), format!("member {id} left"), effects);
            self.remove(id, effects);
        } else if let Some(member) = self.members.get_mut(id).filter(|it| !it.is_away()) {
            member.session_end = now + config.streams_session_timeout;
            member.revoke_until = None;
            let assigned = member.current.assigned.clone();
            let value = CurrentValue {
                epoch: LEAVES_FOR_A_WHILE,
                assignment_epochs: assigned.active.iter().map(|it| (it.clone(), 0)).collect(),
                assigned,
                ..CurrentValue::default()
            };
            self.write(StreamsRecord::Current(id.clone(), Some(value)), effects);
        }
        Response {
            epoch: heartbeat.epoch,
            ..Response::default()
        }
    }

    fn statuses(
        &self,
        config: &GroupConfig,
        member: &MemberValue,
        not_ready: Option<&NotReady>,
    ) -> Vec<Status> {
        let mut statuses = Vec::from_iter(not_ready.map(|it| it.status.clone()));
        let mut add = |code, detail| statuses.push(Status { code, detail });
        let (own, epoch) = (
            member.topology_epoch,
            self.topology.as_ref().map_or(0, |it| it.epoch),
        );
        if own < epoch {
            let detail = format!("The member has topology epoch {own}, and the group {epoch}.");
            add(StatusCode::StaleTopology, detail);
        }
        if let Some(id) = &self.value.shutdown_by {
            let detail = format!("Member {id} failed, and asked the application to shut down.");
            add(StatusCode::ShutdownApplication, detail);
        }
        if self.target_epoch < self.value.epoch {
            let detail = "The assignment waits for streams.initial.rebalance.delay.ms or \
                          streams.assignment.interval.ms.";
            add(StatusCode::AssignmentDelayed, detail.to_owned());
        }
        let tags = config.streams_rack_aware_tags.iter().map(String::as_str);
        let missing: Vec<_> = tags.filter(|it| !member.tags.contains_key(*it)).collect();
        if !missing.is_empty() {
            let detail = format!(
                "The client lacks client.tag.{}.",
                missing.join(", client.tag.")
            );
            add(StatusCode::MissingClientTags, detail);
        }
        statuses
    }
}
