//! Changes the protocol of a group of consumers while its members keep running (KIP-848). The
//! group moves to the consumer protocol with its first member of that kind, and back with its last.

use ottla_model::{ErrorCode, Instant};

use super::classic::{CONSUMERS, ClassicGroup, MovedMember};
use super::consumer::{ConsumerGroup, Refused};
use super::effects::Effects;
use super::partitions::filtered;
use super::record::{CurrentValue, MemberValue, Name, Partitions, Record};
use super::{Context, Group, Groups};

#[cfg(test)]
pub(super) mod tests;

impl Groups {
    /// Turns a classic group into one whose partitions the coordinator assigns. Members keep what
    /// they have until they join again.
    pub(super) fn upgrade(
        &mut self,
        context: &Context<'_>,
        name: &Name,
        effects: &mut Effects,
    ) -> Result<(), Refused> {
        let Some(Group::Classic(group)) = self.groups.get_mut(name) else {
            return Ok(());
        };
        if &*group.protocol_type != CONSUMERS && !group.is_empty() {
            let message = format!(
                "group {name} is used by members of the type '{}', which are no consumers",
                group.protocol_type
            );
            return Err((ErrorCode::InconsistentGroupProtocol, message));
        }
        let members = group.moved_members();
        let values = members.iter().map(|member| value(context, member));
        let Some(values) = values.collect::<Option<Vec<_>>>() else {
            let message = format!("group {name} has a member whose subscription cannot be read");
            return Err((ErrorCode::InconsistentGroupProtocol, message));
        };
        group.abandon(ErrorCode::RebalanceInProgress, effects);
        let epoch = group.generation;
        self.write_end(name, effects);
        let mut moved = ConsumerGroup::default();
        effects.set_group(name);
        moved.write(
            Record::Epoch {
                group: name.clone(),
                epoch: Some(epoch),
            },
            effects,
        );
        for (member, value) in members.into_iter().zip(values) {
            let assigned = context.format.assigned(&member.assignment);
            moved.settle_in(member.id, value, epoch, assigned, effects);
        }
        moved.write(
            Record::TargetEpoch {
                group: name.clone(),
                epoch: Some(epoch),
            },
            effects,
        );
        moved.take_over(context.now, &context.settings.group(name));
        self.groups.insert(name.clone(), Group::Consumer(moved));
        Ok(())
    }

    /// Turns a group back into a classic one when only classic members are left. They join again,
    /// and one of them assigns the partitions.
    pub(super) fn downgrade(&mut self, now: Instant, name: &Name, effects: &mut Effects) {
        let Some(Group::Consumer(group)) = self.groups.get_mut(name) else {
            return;
        };
        if !group.can_become_classic() {
            return;
        }
        let why = "the last member with the consumer protocol left".to_owned();
        effects.note(name, group.epoch + 1, why);
        self.make_classic(now, name, effects);
    }

    /// Goes on as a classic group, with the classic members.
    pub(super) fn make_classic(&mut self, now: Instant, name: &Name, effects: &mut Effects) {
        let Some(Group::Consumer(group)) = self.groups.get_mut(name) else {
            return;
        };
        effects.set_group(name);
        let epoch = group.epoch;
        let members = group.dissolve(effects);
        self.write_end(name, effects);
        let wall = effects.wall;
        let group = ClassicGroup::moved(name.clone(), epoch, members, now, wall);
        effects.classic(&group);
        self.groups.insert(name.clone(), Group::Classic(group));
    }
}

/// What a classic member says of itself, for the other protocol.
fn value(context: &Context<'_>, member: &MovedMember) -> Option<MemberValue> {
    let (_, subscription) = member.session.protocols.first()?;
    let subscription = context.format.subscription(subscription)?;
    Some(MemberValue {
        instance: member.instance.clone(),
        rack: subscription.rack,
        client: member.client.id.clone(),
        host: member.client.host.clone(),
        topics: subscription.topics.into_iter().collect(),
        regex: None,
        matched: None,
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        assignor: None,
        classic: Some(member.session.clone()),
    })
}

impl ConsumerGroup {
    /// Takes in a member with the partitions that it has, except those that another one has too.
    fn settle_in(
        &mut self,
        member: Name,
        value: MemberValue,
        epoch: i32,
        assigned: Partitions,
        effects: &mut Effects,
    ) {
        let assigned = filtered(&assigned, |topic, partition| self.is_free(topic, partition));
        let group = effects.group();
        let record = Record::Member {
            group: group.clone(),
            member: member.clone(),
            value: Some(value),
        };
        self.write(record, effects);
        let record = Record::Target {
            group: group.clone(),
            member: member.clone(),
            value: Some(assigned.clone()),
        };
        self.write(record, effects);
        let value = Some(CurrentValue {
            epoch,
            previous_epoch: epoch,
            assigned,
            ..CurrentValue::default()
        });
        let record = Record::Current {
            group,
            member,
            value,
        };
        self.write(record, effects);
    }
}
