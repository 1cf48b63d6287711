//! Groups as people see them.

use ottla_model::mirror::MirroredGroup;
use ottla_model::{Offset, PartitionIndex, TopicIdPartition};

use std::collections::{BTreeMap, BTreeSet};

use super::classic::Phase;
use super::record::{ClassicMemberValue, CommittedOffset, Name, Partitions};
use super::request::{
    ClientName, ConsumerFormat, GroupDescription, GroupKind, GroupSize, GroupState, GroupSummary,
    MemberDescription, Topics,
};
use super::{Group, Groups, partitions};

impl Groups {
    /// All groups, also those that only have offsets.
    pub fn list(&self) -> Vec<GroupSummary> {
        let known = self
            .groups
            .keys()
            .chain(self.offsets.groups().map(|(name, _)| name));
        let names: BTreeSet<_> = known.collect();
        names.into_iter().map(|name| self.summary(name)).collect()
    }

    fn summary(&self, name: &Name) -> GroupSummary {
        let (protocol_type, state, kind) = match self.groups.get(name) {
            Some(Group::Classic(group)) => {
                let state = match group.phase {
                    Phase::Empty => GroupState::Empty,
                    Phase::Joining { .. } => GroupState::PreparingRebalance,
                    Phase::Syncing { .. } => GroupState::CompletingRebalance,
                    Phase::Stable => GroupState::Stable,
                };
                (group.protocol_type.clone(), state, GroupKind::Classic)
            }
            Some(Group::Consumer(group)) => {
                (Name::from("consumer"), group.state(), GroupKind::Consumer)
            }
            Some(Group::Share(group)) => {
                let state = if group.member_count() == 0 {
                    GroupState::Empty
                } else {
                    GroupState::Stable
                };
                (Name::from("share"), state, GroupKind::Share)
            }
            Some(Group::Streams(group)) => {
                (Name::from("streams"), group.state(), GroupKind::Streams)
            }
            None => (Name::from(""), GroupState::Empty, GroupKind::Classic),
        };
        GroupSummary {
            group: name.clone(),
            protocol_type,
            state,
            kind,
        }
    }

    /// The generation of a classic group, or the epoch of another.
    pub(super) fn epoch(&self, name: &Name) -> i32 {
        match self.groups.get(name) {
            Some(Group::Classic(group)) => group.generation,
            Some(Group::Consumer(group)) => group.epoch,
            Some(Group::Share(group)) => group.epoch(),
            Some(Group::Streams(group)) => group.epoch(),
            None => 0,
        }
    }

    /// The size of each group, in order of name.
    pub fn sizes(&self) -> impl Iterator<Item = GroupSize> {
        self.list().into_iter().map(|summary| GroupSize {
            members: match self.groups.get(&summary.group) {
                Some(Group::Classic(group)) => group.member_count(),
                Some(Group::Consumer(group)) => group.member_count(),
                Some(Group::Share(group)) => group.member_count(),
                Some(Group::Streams(group)) => group.member_count(),
                None => 0,
            },
            epoch: self.epoch(&summary.group),
            group: summary.group,
            state: summary.state,
        })
    }

    /// All committed offsets: the group, the topic, the partition and the offset. A share group
    /// has the offset that gives its lag.
    pub fn committed(&self) -> impl Iterator<Item = (&Name, &Name, i32, i64)> {
        let shares = self.share_groups().flat_map(|(group, share)| {
            share.states().iter().filter_map(move |(id, it)| {
                Some((
                    group,
                    &it.topic,
                    id.partition.0,
                    it.progress.as_ref()?.position().0,
                ))
            })
        });
        let committed = self.offsets.groups().flat_map(|(group, topics)| {
            topics.iter().flat_map(move |(topic, partitions)| {
                let committed = partitions.iter();
                committed.map(move |(partition, value)| (group, topic, *partition, value.offset))
            })
        });
        committed.chain(shares)
    }

    /// The committed offsets in topics that exist, for a restore point.
    pub fn backup(&self, topics: &dyn super::Topics) -> Vec<MirroredGroup> {
        let groups = self.offsets.groups().map(|(group, committed)| {
            let known = committed
                .iter()
                .filter_map(|(name, it)| Some((topics.by_name(name)?.0, it)));
            let offsets = known.flat_map(|(topic, partitions)| {
                let current = partitions
                    .iter()
                    .filter(move |(_, it)| it.topic_id.is_none_or(|id| id == topic));
                current.map(move |(index, it)| {
                    let id = TopicIdPartition::new(topic, PartitionIndex(*index));
                    (id, Offset(it.offset), it.metadata.to_string())
                })
            });
            MirroredGroup {
                group: group.to_string(),
                offsets: offsets.collect(),
                is_share: false,
            }
        });
        let shares = self.share_groups().map(|(group, share)| {
            let states = share.states().iter();
            let starts = states
                .filter_map(|(id, it)| Some((*id, it.progress.as_ref()?.start(), String::new())));
            MirroredGroup {
                group: group.to_string(),
                offsets: starts.collect(),
                is_share: true,
            }
        });
        groups.chain(shares).collect()
    }

    /// The partitions that members have and for which their group has not committed an offset: the
    /// group, the topic and the partition.
    pub fn uncommitted(
        &self,
        topics: &dyn Topics,
        format: &dyn ConsumerFormat,
    ) -> Vec<(Name, Name, i32)> {
        let mut uncommitted = Vec::new();
        for (name, group) in &self.groups {
            let held = match group {
                Group::Consumer(group) => group.held(),
                Group::Streams(group) => group.held(topics),
                Group::Share(_) => continue,
                Group::Classic(group) => {
                    let members = group.members();
                    let held = members.iter().map(|it| format.assigned(&it.assignment));
                    held.fold(Partitions::new(), |all, of| partitions::union(all, &of))
                }
            };
            for (id, partitions) in held {
                let Some(topic) = topics.name_of(id) else {
                    continue;
                };
                let committed = self.committed_in(name, &topic);
                let is_new = |it: &i32| committed.is_none_or(|known| !known.contains_key(it));
                let new = partitions.into_iter().filter(is_new);
                uncommitted.extend(new.map(|it| (name.clone(), topic.clone(), it)));
            }
        }
        uncommitted
    }

    /// Whether the group exists and has not committed an offset for the partition.
    pub fn is_uncommitted(&self, group: &Name, topic: &Name, partition: i32) -> bool {
        let committed = self.committed_in(group, topic);
        let is_new = committed.is_none_or(|known| !known.contains_key(&partition));
        is_new && self.groups.contains_key(group)
    }

    fn committed_in(&self, group: &Name, topic: &Name) -> Option<&BTreeMap<i32, CommittedOffset>> {
        self.offsets.of(group)?.get(topic)
    }

    /// Whether there is such a group, if only with offsets.
    pub fn contains(&self, name: &str) -> bool {
        self.groups.contains_key(name) || self.offsets.of(name).is_some()
    }

    pub fn describe(&self, name: &Name, topics: &dyn Topics) -> Option<GroupDescription> {
        if !self.contains(name) {
            return None;
        }
        let summary = self.summary(name);
        Some(match self.groups.get(name) {
            Some(Group::Consumer(group)) => GroupDescription {
                summary,
                epoch: group.epoch,
                assignment_epoch: group.target_epoch,
                protocol: Name::from(group.assignor().name()),
                members: group.members(),
                history: self.histories.of(name),
                not_ready_reason: None,
            },
            Some(Group::Classic(group)) => GroupDescription {
                summary,
                epoch: group.generation,
                assignment_epoch: group.generation,
                protocol: group.protocol.clone().unwrap_or_else(|| Name::from("")),
                members: group
                    .members()
                    .into_iter()
                    .map(|it| described(it, group.protocol.as_ref()))
                    .collect(),
                history: self.histories.of(name),
                not_ready_reason: None,
            },
            Some(Group::Share(group)) => GroupDescription {
                summary,
                epoch: group.epoch(),
                assignment_epoch: group.epoch(),
                protocol: Name::from("simple"),
                members: group.described_members(),
                history: self.histories.of(name),
                not_ready_reason: None,
            },
            Some(Group::Streams(group)) => group.describe(summary, self.histories.of(name), topics),
            None => GroupDescription {
                summary,
                epoch: 0,
                assignment_epoch: 0,
                protocol: Name::from(""),
                members: Vec::new(),
                history: self.histories.of(name),
                not_ready_reason: None,
            },
        })
    }

    /// Whether a member's next heartbeat changes its partitions.
    pub fn has_news(&self, group: &str, member: &str) -> bool {
        match self.groups.get(group) {
            Some(Group::Consumer(group)) => group.has_news(member),
            _ => true,
        }
    }
}

fn described(member: ClassicMemberValue, protocol: Option<&Name>) -> MemberDescription {
    MemberDescription {
        subscription: member.subscription(protocol),
        id: member.id,
        instance: member.instance,
        client: ClientName {
            id: member.client,
            host: member.host,
        },
        assignment: member.assignment,
        is_classic: true,
        ..MemberDescription::default()
    }
}
