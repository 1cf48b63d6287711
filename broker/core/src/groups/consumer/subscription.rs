//! What members subscribe to, and when that calls for a new target assignment. The answer follows
//! from the records and the topics' metadata alone, so every coordinator gives the same one.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::{ErrorCode, TopicId};

use super::{ConsumerGroup, Refused};
use crate::groups::assignor::Assignor;
use crate::groups::effects::Effects;
use crate::groups::limits::RECORD_BYTES_MAX;
use crate::groups::record::{MemberValue, Name, Record};
use crate::groups::request::{Beat, Topics};

const REBALANCE_TIMEOUT_MS: i32 = 300_000;

/// What is recorded of a member after its heartbeat. `known` is what was recorded before.
pub fn member_value(
    topics: &dyn Topics,
    known: Option<&MemberValue>,
    beat: &Beat,
) -> Result<MemberValue, Refused> {
    let mut value = known.cloned().unwrap_or_default();
    if known.is_none() && beat.topics.is_none() && beat.regex.is_none() {
        let message = "a new member must name its topics".to_owned();
        return Err((ErrorCode::InvalidRequest, message));
    }
    if let Some(given) = &beat.assignor
        && Assignor::named(given).is_none()
    {
        let message = format!("there is no assignor '{given}'; use uniform or range");
        return Err((ErrorCode::UnsupportedAssignor, message));
    }
    if let Some(given) = &beat.topics {
        value.topics = given.iter().cloned().collect();
    }
    if let Some(given) = &beat.regex {
        value.regex = Some(given.clone()).filter(|regex| !regex.is_empty());
    }
    if beat.epoch == 0 {
        value.instance = beat.instance.clone();
        value.rack = beat.rack.clone();
        value.client = beat.client.id.clone();
        value.host = beat.client.host.clone();
    }
    value.classic = beat.classic.clone();
    if beat.assignor.is_some() {
        value.assignor = beat.assignor.clone();
    }
    value.rebalance_timeout_ms = match beat.rebalance_timeout_ms {
        Some(given) if given > 0 => given,
        _ if value.rebalance_timeout_ms > 0 => value.rebalance_timeout_ms,
        _ => REBALANCE_TIMEOUT_MS,
    };
    let matched = value
        .regex
        .as_ref()
        .map(|regex| topics.matching(regex))
        .transpose();
    let matched = matched.map_err(|error| (ErrorCode::InvalidRegularExpression, error))?;
    value.matched = matched.map(BTreeSet::from_iter);
    if value.bytes(&beat.member) > RECORD_BYTES_MAX {
        let message = format!("the member's subscription exceeds {RECORD_BYTES_MAX} bytes");
        return Err((ErrorCode::GroupMaxSizeReached, message));
    }
    Ok(value)
}

fn topic_names(topics: &dyn Topics, value: &MemberValue) -> BTreeSet<Name> {
    let mut names = value.topics.clone();
    match (&value.matched, &value.regex) {
        (Some(matched), _) => names.extend(matched.iter().cloned()),
        (None, Some(regex)) => names.extend(topics.matching(regex).unwrap_or_default()),
        (None, None) => {}
    }
    names
}

/// The topics that a member subscribes to, with their partitions.
pub(super) fn subscription(topics: &dyn Topics, value: &MemberValue) -> BTreeMap<TopicId, i32> {
    let names = topic_names(topics, value);
    names
        .iter()
        .filter_map(|name| topics.by_name(name))
        .collect()
}

impl ConsumerGroup {
    /// The topics that members subscribe to.
    pub fn subscribed(&self, topics: &dyn Topics) -> BTreeSet<Name> {
        self.members
            .values()
            .flat_map(|it| topic_names(topics, &it.value))
            .collect()
    }

    /// Records what a member says of itself. Returns why the group has to be assigned anew.
    pub(super) fn update(
        &mut self,
        topics: &dyn Topics,
        name: &Name,
        value: MemberValue,
        effects: &mut Effects,
    ) -> Option<String> {
        let Some(known) = self.members.get(name).map(|it| &it.value) else {
            self.write_member(name.clone(), value, effects);
            return Some(format!("member {name} joined"));
        };
        let mut is_changed = false;
        if *known != value {
            is_changed = subscription(topics, known) != subscription(topics, &value);
            for (other, value) in self.with_new_matches(name, known, &value) {
                self.write_member(other, value, effects);
            }
            self.write_member(name.clone(), value, effects);
        }
        (is_changed || self.is_target_outdated(topics, name))
            .then(|| format!("the topics of member {name} changed"))
    }

    /// The members that matched the same topics as `name`, with its new matches: a new topic then
    /// causes one rebalance, not one for each member. Their own ACLs are checked with their next
    /// heartbeat, before they get a partition.
    fn with_new_matches(
        &self,
        name: &Name,
        before: &MemberValue,
        after: &MemberValue,
    ) -> Vec<(Name, MemberValue)> {
        let (Some(old), Some(new)) = (&before.matched, &after.matched) else {
            return Vec::new();
        };
        if before.regex != after.regex || new.is_subset(old) {
            return Vec::new();
        }
        let alike = self.members.iter().filter(|(id, it)| {
            *id != name && it.value.regex == before.regex && it.value.matched == before.matched
        });
        let extended = alike.map(|(id, it)| {
            let matched = Some(old | new);
            (
                id.clone(),
                MemberValue {
                    matched,
                    ..it.value.clone()
                },
            )
        });
        extended
            .filter(|(id, value)| value.bytes(id) <= RECORD_BYTES_MAX)
            .collect()
    }

    /// Whether a topic of the member was created, deleted or extended since the targets were
    /// computed.
    pub(super) fn is_target_outdated(&self, topics: &dyn Topics, name: &Name) -> bool {
        // With a new epoch, they are computed anyway.
        let Some(member) = self
            .members
            .get(name)
            .filter(|_| self.target_epoch == self.epoch)
        else {
            return false;
        };
        let subscribed = subscription(topics, &member.value);
        let is_whole = |(topic, count): (&TopicId, &i32)| {
            usize::try_from(*count) == Ok(self.targeted.get(topic).copied().unwrap_or(0))
        };
        !subscribed.iter().all(is_whole)
            || member.target.keys().any(|it| !subscribed.contains_key(it))
    }

    fn write_member(&mut self, member: Name, value: MemberValue, effects: &mut Effects) {
        let (group, value) = (effects.group(), Some(value));
        self.write(
            Record::Member {
                group,
                member,
                value,
            },
            effects,
        );
    }
}
