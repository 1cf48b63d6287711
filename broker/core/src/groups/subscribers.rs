//! The members that brokers run for the clients of `Subscribe`. Their commits may arrive late,
//! twice and out of order.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::{Instant, Offset, PartitionIndex};

use super::{Commit, Group, Groups, Name, NewOffset};
use crate::gateway::{HeartbeatReply, SubscriberId};

impl Groups {
    fn committed_offset(&self, group: &str, topic: &str, partition: i32) -> Option<Offset> {
        let committed = self.offsets.of(group)?.get(topic)?.get(&partition)?;
        (committed.offset >= 0).then_some(Offset(committed.offset))
    }

    /// Whether a subscriber commits an offset that its group has reached already.
    pub(super) fn is_acknowledged(&self, commit: &Commit, new: &NewOffset) -> bool {
        SubscriberId::parse(&commit.at.member).is_some()
            && self.committed_offset(&commit.at.group, &new.topic, new.partition)
                >= Some(Offset(new.offset))
    }

    /// Whether a subscriber's commit would supersede the offset of an open transaction. The commit
    /// may be a late one, and the transaction's records would then be processed again.
    pub(super) fn overtakes_transaction(&self, commit: &Commit, new: &NewOffset) -> bool {
        self.unstable
            .has(&commit.at.group, &new.topic, new.partition)
            && SubscriberId::parse(&commit.at.member).is_some()
    }

    /// Adds the offsets to the result of a subscriber's heartbeat.
    pub fn heartbeat_reply(
        &self,
        group: &Name,
        topic: &Name,
        epoch: i32,
        assigned: BTreeSet<PartitionIndex>,
        owned: &BTreeSet<PartitionIndex>,
    ) -> HeartbeatReply {
        let committed = assigned
            .union(owned)
            .filter_map(|it| Some((*it, self.committed_offset(group, topic, it.0)?)));
        HeartbeatReply {
            epoch,
            committed: BTreeMap::from_iter(committed),
            unstable: assigned
                .iter()
                .copied()
                .filter(|it| self.unstable.has(group, topic, it.0))
                .collect(),
            assigned,
        }
    }

    /// Ends the sessions of the subscribers whose brokers are gone. The next tick removes them.
    pub fn end_subscribers(&mut self, now: Instant, is_ended: impl Fn(SubscriberId) -> bool) {
        let is_ended = |member: &str| SubscriberId::parse(member).is_some_and(&is_ended);
        let changed = self
            .groups
            .iter_mut()
            .filter_map(|(name, group)| match group {
                Group::Consumer(group) => group.end_sessions(now, is_ended).then(|| name.clone()),
                _ => None,
            });
        for name in Vec::from_iter(changed) {
            self.set_deadline(&name);
        }
    }
}
