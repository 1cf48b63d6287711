//! Who is to have which partition, and how a member gets there.

use std::collections::BTreeMap;

use ottla_model::Instant;

use super::ConsumerGroup;
use super::subscription::subscription;
use crate::groups::assignor::{Assignor, Subscriber};
use crate::groups::effects::Effects;
use crate::groups::partitions::{common, contains, filtered, iter, without};
use crate::groups::record::{CurrentValue, Partitions, Record};
use crate::groups::request::{Beat, Topics};

impl ConsumerGroup {
    /// Computes the target assignments for the group's epoch.
    pub(super) fn retarget(&mut self, topics: &dyn Topics, effects: &mut Effects) {
        let mut all = BTreeMap::new();
        let mut subscribers = BTreeMap::new();
        for (name, member) in &self.members {
            let subscribed = subscription(topics, &member.value);
            all.extend(subscribed.clone());
            let subscriber = Subscriber {
                topics: subscribed.keys().copied().collect(),
                before: member.target.clone(),
            };
            subscribers.insert(name.clone(), subscriber);
        }
        let targets = self.assignor().assign(&all, &subscribers);
        for (member, target) in targets {
            let known = self.members.get(&member).map(|it| &it.target);
            if known != Some(&target) {
                let group = effects.group();
                let value = Some(target);
                self.write(
                    Record::Target {
                        group,
                        member,
                        value,
                    },
                    effects,
                );
            }
        }
        let (group, epoch) = (effects.group(), Some(self.epoch));
        self.write(Record::TargetEpoch { group, epoch }, effects);
    }

    /// The assignor that most members name.
    pub fn assignor(&self) -> Assignor {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.members.values() {
            if let Some(name) = &member.value.assignor {
                *votes.entry(name).or_default() += 1;
            }
        }
        let best = votes.into_iter().max_by_key(|(_, votes)| *votes);
        best.and_then(|(name, _)| Assignor::named(name))
            .unwrap_or_default()
    }

    /// Brings a member one step closer to its target.
    pub(super) fn reconcile(&mut self, now: Instant, beat: &Beat, effects: &mut Effects) {
        let Some(member) = self.members.get(&beat.member) else {
            return;
        };
        let current = &member.current;
        let still_has = |partitions: &Partitions| match &beat.owned {
            Some(owned) => !common(owned, partitions).is_empty(),
            // A new member has nothing.
            None => beat.epoch != 0 && !partitions.is_empty(),
        };
        if !current.revoking.is_empty() && still_has(&current.revoking) {
            return;
        }
        let given_up = without(&current.assigned, &member.target);
        let kept = common(&current.assigned, &member.target);
        let mut next = if still_has(&given_up) {
            CurrentValue {
                epoch: current.epoch,
                previous_epoch: current.previous_epoch,
                assigned: kept,
                revoking: given_up,
                assignment_epochs: BTreeMap::new(),
            }
        } else {
            let name = &beat.member;
            let free = filtered(&member.target, |topic, partition| {
                let owner = self.owners.get(&(topic, partition));
                owner.is_none_or(|owner| owner == name)
            });
            let moves_on = current.epoch != self.target_epoch;
            CurrentValue {
                epoch: self.target_epoch,
                previous_epoch: match moves_on {
                    true => current.epoch,
                    false => current.previous_epoch,
                },
                assigned: free,
                revoking: Partitions::new(),
                assignment_epochs: BTreeMap::new(),
            }
        };
        // A member that joins again has lost its partitions meanwhile.
        if beat.epoch != 0 {
            let held = iter(&next.assigned).chain(iter(&next.revoking));
            let kept = held.filter(|(topic, it)| contains(&current.assigned, *topic, *it));
            let epochs = kept.map(|it| (it, current.assignment_epoch(it.0, it.1)));
            next.assignment_epochs = epochs.filter(|(_, it)| *it != next.epoch).collect();
        }
        if next == *current {
            return;
        }
        let (group, member) = (effects.group(), beat.member.clone());
        let value = Some(next);
        self.write(
            Record::Current {
                group,
                member,
                value,
            },
            effects,
        );
        self.member(&beat.member).await_revocation(now);
    }
}
