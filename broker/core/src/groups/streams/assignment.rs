//! Who is to have which task, and how a member gets there.

use ottla_model::Instant;

use super::assignor::{Candidate, assign};
use super::record::{CurrentValue, StreamsRecord};
use super::request::Heartbeat;
use super::tasks::{Task, Tasks};
use super::{Member, StreamsGroup};
use crate::groups::effects::Effects;
use crate::groups::record::Name;

impl StreamsGroup {
    /// Computes the target assignments for the group's epoch. They are empty unless it is ready.
    pub(super) fn retarget(&mut self, effects: &mut Effects) {
        let counts = self.value.tasks.iter().flatten();
        let tasks = counts.flat_map(|(id, count)| (0..*count).map(|it| (id.clone(), it)));
        let tasks: Vec<Task> = tasks.collect();
        let is_stateful = |(id, _): &&Task| {
            let subtopology = self.topology.as_ref().and_then(|it| it.subtopology(id));
            subtopology.is_some_and(|it| !it.changelog_topics.is_empty())
        };
        let stateful: Vec<_> = tasks.iter().filter(is_stateful).cloned().collect();
        let members = self.members.values().map(|it| Candidate {
            process: &it.value.process,
            before: &it.target,
            offsets: &it.task_offsets,
        });
        let members: Vec<_> = members.collect();
        let targets = assign(&members, &tasks, &stateful, self.value.standby_replicas);
        let changed = self.members.iter().zip(targets);
        let changed = changed.filter(|((_, member), target)| member.target != *target);
        let records = changed.map(|((id, _), it)| StreamsRecord::Target(id.clone(), Some(it)));
        for record in records.collect::<Vec<_>>() {
            self.write(record, effects);
        }
        self.write(StreamsRecord::TargetEpoch(Some(self.value.epoch)), effects);
    }

    /// The part of a member's target that no other member stands in the way of.
    fn released(&self, id: &Name, member: &Member) -> Tasks {
        let is_free = |task: &Task, is_active: bool| {
            let others = self.holders.get(task).into_iter().flatten();
            let mut others = others.filter(|it| *it != id).map(|it| &self.members[it]);
            !others.any(|other| {
                other.value.process == member.value.process
                    || (is_active && other.holds_active(task))
            })
        };
        let Tasks { active, standby } = &member.target;
        Tasks {
            active: active
                .iter()
                .filter(|it| is_free(it, true))
                .cloned()
                .collect(),
            standby: standby
                .iter()
                .filter(|it| is_free(it, false))
                .cloned()
                .collect(),
        }
    }

    /// Brings a member one step closer to its target: first it gives up tasks, and then it gets
    /// those that others have given up. A task whose role changes is a standby task in between, so
    /// that its state stays open.
    pub(super) fn reconcile(
        &mut self,
        now: Instant,
        heartbeat: &Heartbeat,
        owned: Option<&Tasks>,
        effects: &mut Effects,
    ) {
        let (id, joins) = (&heartbeat.member, heartbeat.epoch == 0);
        let Some(member) = self.members.get(id) else {
            return;
        };
        // A member that joins again has lost its tasks meanwhile.
        let nothing = CurrentValue::default();
        let current = if joins { &nothing } else { &member.current };
        let still_has = |revoking: &Tasks, assigned: &Tasks| {
            revoking.iter().any(|task| {
                owned.is_none_or(|owned| {
                    owned.active.contains(task)
                        || (owned.standby.contains(task) && !assigned.standby.contains(task))
                })
            })
        };
        if still_has(&current.revoking, &current.assigned) {
            return;
        }
        let (has, target) = (&current.assigned, &member.target);
        let mut kept = has.common(target);
        kept.standby.extend(&has.standby & &target.active);
        kept.standby.extend(&has.active & &target.standby);
        let given_up = has.without(&kept);
        let mut next = current.clone();
        if still_has(&given_up, &kept) {
            (next.assigned, next.revoking) = (kept, given_up);
        } else {
            (next.assigned, next.revoking) = (self.released(id, member), Tasks::default());
            next.assigned.active.extend(kept.active);
            next.assigned
                .standby
                .extend(&kept.standby - &next.assigned.active);
            if next.epoch != self.target_epoch {
                (next.epoch, next.previous_epoch) = (self.target_epoch, heartbeat.epoch);
            }
        }
        let since = |task: &Task| match current.assigned.active.contains(task) {
            true => current.assignment_epochs.get(task).copied(),
            false => None,
        };
        let active = next.assigned.active.iter().chain(&next.revoking.active);
        let epochs = active.map(|it| (it.clone(), since(it).unwrap_or(next.epoch)));
        next.assignment_epochs = epochs.collect();
        if next != member.current {
            self.write(StreamsRecord::Current(id.clone(), Some(next)), effects);
            self.members
                .entry(id.clone())
                .and_modify(|it| it.await_revocation(now));
        }
    }
}
