//! The quorum as one controller sees it, for `ottla quorum status`.

use std::collections::BTreeSet;
use std::time::Duration;

use openraft::Instant as _;
use openraft::ServerState;
use openraft::async_runtime::WatchReceiver as _;
use ottla_controller_core::quorum::Member;
use ottla_metadata::Endpoint;
use ottla_model::{DirectoryId, NodeId};

use super::network::Peers;
use super::status::is_followed;
use super::types::{LogId, Raft, node_id};

/// The quorum.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumView {
    /// Absent if this node leads, but no majority has responded within the lease.
    pub leader: Option<NodeId>,
    /// The last known leader.
    pub last_leader: Option<NodeId>,
    pub term: u64,
    pub voters: Vec<MemberView>,
    pub observers: Vec<MemberView>,
}

/// One member of the quorum. What only the leader knows is absent elsewhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberView {
    pub node_id: NodeId,
    pub directory: DirectoryId,
    pub endpoint: Endpoint,
    /// The end of its log, in entries; -1 if unknown.
    pub log_end: i64,
    /// Entries behind the leader.
    pub lag: Option<i64>,
    /// Milliseconds since the leader last heard from it.
    pub last_contact_ms: Option<i64>,
}

impl QuorumView {
    /// The members, as changes of the quorum see them. A member that has been silent for longer
    /// than its timeout is not heard.
    pub fn members(self, me: NodeId, timeout_of: impl Fn(NodeId) -> Duration) -> Vec<Member> {
        let is_recent = |id, ms| ms < as_count(timeout_of(id).as_millis() as u64);
        let member = |it: MemberView, is_voter| Member {
            node: it.node_id,
            directory: it.directory,
            endpoint: it.endpoint,
            is_voter,
            is_heard: it.node_id == me
                || it
                    .last_contact_ms
                    .is_some_and(|ms| is_recent(it.node_id, ms)),
        };
        let voters = self.voters.into_iter().map(|it| member(it, true));
        let observers = self.observers.into_iter().map(|it| member(it, false));
        voters.chain(observers).collect()
    }
}

pub(super) fn view(raft: &Raft, peers: &Peers, last: Option<LogId>, lease: Duration) -> QuorumView {
    let metrics = raft.metrics().borrow_watched().clone();
    // A leader without a responding majority cannot commit once its lease has expired, and another
    // may lead by then. A follower reports the last leader that it heard.
    let decides = metrics.state != ServerState::Leader || is_followed(&metrics, lease);
    let own_end = last.map_or(0, |last| as_count(last.index + 1));
    let member = |id: &u64, node: &super::types::VoterNode| {
        let is_self = *id == metrics.id;
        let matched = metrics.replication.as_ref().map(|all| all.get(id));
        let log_end = match matched {
            _ if is_self => Some(own_end),
            Some(matched) => {
                let matched = matched.and_then(|log_id| log_id.as_ref());
                Some(matched.map_or(0, |log_id| as_count(log_id.index + 1)))
            }
            None => None,
        };
        let contact = metrics.heartbeat.as_ref().and_then(|all| *all.get(id)?);
        let contact = contact.map(|at| as_count(at.elapsed().as_millis() as u64));
        let leads = metrics.replication.is_some();
        let fallback = Endpoint::new(node.host.clone(), node.port);
        MemberView {
            node_id: node_id(*id),
            directory: node.directory_id(),
            endpoint: peers.endpoint(node_id(*id)).unwrap_or(fallback),
            log_end: log_end.unwrap_or(-1),
            lag: log_end.filter(|_| leads).map(|end| (own_end - end).max(0)),
            last_contact_ms: if is_self && leads { Some(0) } else { contact },
        }
    };
    let membership = metrics.membership_config.membership();
    let configs = membership.get_joint_config();
    let (voters, observers) = membership
        .nodes()
        .partition::<Vec<_>, _>(|(id, _)| has_vote(configs, **id));
    let members = |nodes: Vec<(&u64, &super::types::VoterNode)>| {
        let members = nodes.into_iter().map(|(id, node)| member(id, node));
        members.collect()
    };
    QuorumView {
        leader: metrics.current_leader.filter(|_| decides).map(node_id),
        last_leader: metrics.current_leader.map(node_id),
        term: metrics.current_term,
        voters: members(voters),
        observers: members(observers),
    }
}

/// Whether a controller counts as a voter. While a change of the membership is not finished, the
/// quorum needs a majority of each configuration, so a new voter cannot replace another one yet.
fn has_vote(configs: &[BTreeSet<u64>], id: u64) -> bool {
    configs.iter().all(|config| config.contains(&id))
}

fn as_count(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_controller_has_a_vote_once_the_change_is_finished() {
        let (before, after) = (BTreeSet::from([1, 2]), BTreeSet::from([1, 2, 3]));
        let votes = |configs: &[BTreeSet<u64>]| [1, 2, 3].map(|id| has_vote(configs, id));
        assert_eq!(votes(&[before, after.clone()]), [true, true, false]);
        assert_eq!(votes(&[after]), [true; 3]);
    }
}
