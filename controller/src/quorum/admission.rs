//! Moves the quorum's membership to the intended one: takes in controllers that are configured or
//! were added, takes out those that were removed, and replaces lost directories.
//!
//! A removed controller first loses its vote and stays as an observer, until it knows that. So it
//! never stands for election afterwards. If it is the active one, it hands over before.
//!
//! A voter is a node id *and* a directory id. When a configured controller answers with a directory
//! that never held data, the registered voter is lost. The leader then removes it from the quorum,
//! adds the new directory as a learner, and makes it a voter once it has caught up: three
//! membership changes, each committed by a majority before the next. Between the first and the
//! last, the quorum has one voter less, so that nothing depends on the lost log (Raft §6; KIP-853
//! in Kafka).
//!
//! The leader compares the current membership with the intended one, so a new leader continues an
//! unfinished replacement. A pure function decides the next step.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use openraft::ChangeMembers;
use openraft::Instant as _;
use openraft::async_runtime::WatchReceiver as _;
use ottla_model::{DirectoryId, NodeId};
use tokio::time::{sleep, timeout};

use super::member::Member;
use super::network::GREET_TIMEOUT;
use super::types::{VoterNode, raft_id};

/// How often the leader checks for controllers that do not respond.
const INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a membership change. It may still be committed later.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The maximum lag, in entries, of a learner that becomes a voter.
const LAG_MAX: u64 = 1_000;

/// The leader's task that maintains the membership.
pub struct Admission {
    member: Member,
    lost_after: Duration,
    /// Which directories answered in the place of voters, and since when.
    answered: BTreeMap<NodeId, (DirectoryId, Instant)>,
}

/// What the membership has of a configured controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    directory: DirectoryId,
    is_voter: bool,
    /// Whether it has answered the leader lately.
    is_heard: bool,
    /// How many entries it lacks.
    lag: u64,
    /// Whether its log has the current membership.
    knows_members: bool,
}

/// The directory that responds for a configured controller.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Found {
    directory: DirectoryId,
    /// Whether it holds any vote, log or snapshot.
    has_state: bool,
    /// Whether it belongs to another cluster.
    is_foreign: bool,
    /// Whether what stood there before is surely lost.
    is_certain: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    Nothing,
    /// Remove the voter: its directory is lost.
    Remove,
    /// Add the directory as a learner.
    Admit(DirectoryId),
    /// Make the learner a voter.
    Promote,
    /// Make the voter an observer: it is to leave.
    Demote,
    /// Take the observer out: it is to leave.
    Dismiss,
}

/// What the leader does next about a controller that is to leave. One that does not answer cannot
/// be told first.
fn next_step_out(known: Option<Known>) -> Step {
    match known {
        Some(known) if known.is_voter => Step::Demote,
        Some(known) if known.knows_members || !known.is_heard => Step::Dismiss,
        _ => Step::Nothing,
    }
}

/// What the leader does next about a controller that is to be in the quorum.
fn next_step(known: Option<Known>, found: Option<Found>) -> Step {
    let found = found.filter(|found| !found.is_foreign);
    match (known, found) {
        (Some(known), Some(found)) if known.directory != found.directory => {
            // A directory with data may be an older copy of the voter's, which lacks promises that
            // the voter made.
            match !known.is_heard && !found.has_state && found.is_certain {
                true => Step::Remove,
                false => Step::Nothing,
            }
        }
        (Some(known), _) if !known.is_voter && known.is_heard && known.lag <= LAG_MAX => {
            Step::Promote
        }
        (None, Some(found)) => Step::Admit(found.directory),
        _ => Step::Nothing,
    }
}

/// Whether a voter may be taken out: the change needs a majority of the voters before it and one of
/// those after it. `rest_heard` are the voters that answer without it, the leader among them.
fn may_remove(voters: usize, rest_heard: usize, is_heard: bool) -> bool {
    rest_heard + usize::from(is_heard) > voters / 2 && rest_heard > (voters - 1) / 2
}

impl Admission {
    /// See [`QuorumConfig::lost_after`](crate::config::QuorumConfig::lost_after) for when a
    /// controller is lost.
    pub fn new(member: &Member, lost_after: Duration) -> Admission {
        Admission {
            member: member.clone(),
            lost_after,
            answered: BTreeMap::new(),
        }
    }

    /// Runs until the consensus is gone.
    pub async fn run(mut self) {
        loop {
            let mut status = self.member.status.clone();
            if !status.borrow().is_leader {
                // Observations from an earlier term are outdated.
                self.answered.clear();
            }
            if status.wait_for(|status| status.is_leader).await.is_err() {
                return;
            }
            if !self.make_one_change().await {
                sleep(INTERVAL).await;
            }
        }
    }

    /// Makes the next change of the membership, if there is one to make.
    async fn make_one_change(&mut self) -> bool {
        let metrics = self.member.raft.metrics().borrow_watched().clone();
        if metrics.membership_config != metrics.committed_membership_config {
            return false;
        }
        if metrics
            .membership_config
            .membership()
            .get_joint_config()
            .len()
            > 1
        {
            // The previous leader did not finish a membership change.
            let nothing_more = ChangeMembers::AddVoterIds(BTreeSet::new());
            return self.change("finish the last change", nothing_more).await;
        }
        let me = self.member.guard.identity().node_id;
        if self.member.peers.is_removed(me) {
            // The next active controller takes this one out.
            self.member.hand_over(None).await;
            return false;
        }
        for id in self.member.peers.others() {
            let known = self.known(id);
            if self.member.peers.is_removed(id) {
                match next_step_out(known) {
                    Step::Demote => return self.demote(id, known).await,
                    Step::Dismiss => return self.dismiss(id).await,
                    _ => continue,
                }
            }
            if known.is_some_and(|known| known.is_voter && known.is_heard) {
                // Another directory that responded earlier must start again.
                self.answered.remove(&id);
                continue;
            }
            let found = self.find(id).await;
            match next_step(known, found) {
                Step::Nothing | Step::Demote | Step::Dismiss => {}
                Step::Remove => return self.remove(id, known).await,
                Step::Admit(directory) => return self.admit(id, directory).await,
                Step::Promote => {
                    tracing::info!(controller = %id, "the new controller directory has caught up and is a voter now");
                    let ids = BTreeSet::from([raft_id(id)]);
                    return self
                        .change("make a voter", ChangeMembers::AddVoterIds(ids))
                        .await;
                }
            }
        }
        false
    }

    fn known(&self, id: NodeId) -> Option<Known> {
        let metrics = self.member.raft.metrics().borrow_watched().clone();
        let raft = raft_id(id);
        let membership = metrics.membership_config.membership();
        let node = membership.get_node(&raft)?;
        let heard = metrics.heartbeat.as_ref().and_then(|all| *all.get(&raft)?);
        let matched = metrics.replication.as_ref().and_then(|all| {
            let matched = all.get(&raft)?.as_ref()?;
            Some(matched.index)
        });
        let elections = &self.member.elections;
        let timeout = elections.timeouts(|it, now| it.contact_timeout(now, id));
        let last = metrics.last_log_index.unwrap_or(0);
        let members_at = metrics.membership_config.log_id().map(|at| at.index);
        Some(Known {
            directory: node.directory_id(),
            is_voter: membership.voter_ids().any(|voter| voter == raft),
            is_heard: heard.is_some_and(|at| at.elapsed() < timeout),
            lag: matched.map_or(u64::MAX, |matched| last.saturating_sub(matched)),
            knows_members: matched >= members_at,
        })
    }

    async fn find(&mut self, id: NodeId) -> Option<Found> {
        let answer = self.member.peers.greet_any(id, GREET_TIMEOUT).await.ok();
        let directory = answer
            .as_ref()
            .and_then(|answer| DirectoryId::from_slice(&answer.directory_id));
        let (Some(answer), Some(directory)) = (answer, directory) else {
            self.answered.remove(&id);
            return None;
        };
        let first = (directory, Instant::now());
        let since = self.answered.entry(id).or_insert(first);
        if since.0 != directory {
            *since = first;
        }
        let is_certain = answer.lost_state || since.1.elapsed() >= self.lost_after;
        let ours = self.member.guard.identity().cluster_id();
        let is_foreign = match ours {
            Some(_) if answer.cluster_id.is_empty() => self
                .member
                .bootstrap
                .conflict(id, &answer.configured_cluster_id)
                .is_some(),
            Some(ours) => answer.cluster_id != ours.to_string(),
            // The cluster id is not known yet, so no directory can be added.
            None => true,
        };
        Some(Found {
            directory,
            has_state: answer.has_state,
            is_foreign,
            is_certain,
        })
    }

    async fn remove(&self, id: NodeId, known: Option<Known>) -> bool {
        let raft = raft_id(id);
        if known.is_some_and(|known| !known.is_voter) {
            return self.dismiss(id).await;
        }
        if !self.can_lose(id, false) {
            return false;
        }
        let lost = known.map(|known| known.directory.to_string());
        tracing::warn!(controller = %id, lost = lost.unwrap_or_default(),
            "a controller runs with a new directory; removing the lost directory from the quorum");
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([raft]));
        self.change("take out a controller", change).await
    }

    /// Whether a majority is left without this voter, and one agrees to the change.
    fn can_lose(&self, id: NodeId, is_heard: bool) -> bool {
        let metrics = self.member.raft.metrics().borrow_watched().clone();
        let voters = metrics.membership_config.voter_ids().count();
        let rest = self.member.peers.others().filter(|other| {
            let known = self.known(*other);
            *other != id && known.is_some_and(|known| known.is_voter && known.is_heard)
        });
        may_remove(voters, rest.count() + 1, is_heard)
    }

    async fn demote(&self, id: NodeId, known: Option<Known>) -> bool {
        if !self.can_lose(id, known.is_some_and(|known| known.is_heard)) {
            return false;
        }
        tracing::info!(controller = %id, "the controller is to leave the quorum and loses its vote");
        let change = ChangeMembers::RemoveVoters(BTreeSet::from([raft_id(id)]));
        self.change_and("take away a vote", change, true).await
    }

    async fn dismiss(&self, id: NodeId) -> bool {
        let change = ChangeMembers::RemoveNodes(BTreeSet::from([raft_id(id)]));
        let is_done = self.change("take out a controller", change).await;
        if is_done {
            tracing::info!(controller = %id, "the controller has left the quorum");
        }
        is_done
    }

    async fn admit(&self, id: NodeId, directory: DirectoryId) -> bool {
        let Some(endpoint) = self.member.peers.endpoint(id) else {
            return false;
        };
        tracing::info!(controller = %id, %directory, "a new controller directory joins the quorum and catches up");
        let node = VoterNode {
            directory: *directory.as_bytes(),
            host: endpoint.host.clone(),
            port: endpoint.port,
        };
        let nodes = BTreeMap::from([(raft_id(id), node)]);
        self.change("take in a controller", ChangeMembers::AddNodes(nodes))
            .await
    }

    /// Proposes a change and waits until it is committed; whether it was.
    async fn change(&self, what: &str, change: ChangeMembers<u64, VoterNode>) -> bool {
        self.change_and(what, change, false).await
    }

    /// Like [`Admission::change`]. Voters that are taken out may stay as observers.
    async fn change_and(
        &self,
        what: &str,
        change: ChangeMembers<u64, VoterNode>,
        observe: bool,
    ) -> bool {
        let changing = self.member.raft.change_membership(change, observe);
        match timeout(CHANGE_TIMEOUT, changing).await {
            Ok(Ok(_)) => true,
            Ok(Err(error)) => {
                tracing::warn!(%error, "could not {what}");
                false
            }
            Err(_) => {
                tracing::warn!("could not {what} within {CHANGE_TIMEOUT:?}");
                false
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn directory(number: u128) -> DirectoryId {
        DirectoryId::from_random(number)
    }

    const VOTER: fn() -> Known = || Known {
        directory: directory(1),
        is_voter: true,
        is_heard: false,
        lag: u64::MAX,
        knows_members: true,
    };

    fn empty(number: u128) -> Option<Found> {
        Some(Found {
            directory: directory(number),
            has_state: false,
            is_foreign: false,
            is_certain: true,
        })
    }

    #[test]
    fn a_lost_directory_is_replaced_in_three_steps() {
        assert_eq!(next_step(Some(VOTER()), empty(2)), Step::Remove);
        assert_eq!(next_step(None, empty(2)), Step::Admit(directory(2)));
        let mut listener = Known {
            directory: directory(2),
            is_voter: false,
            is_heard: true,
            lag: LAG_MAX + 1,
            knows_members: true,
        };
        assert_eq!(next_step(Some(listener), empty(2)), Step::Nothing);
        listener.lag = 3;
        assert_eq!(next_step(Some(listener), empty(2)), Step::Promote);
        listener.is_heard = false;
        assert_eq!(next_step(Some(listener), empty(2)), Step::Nothing);
        // It lost its disk once more.
        assert_eq!(next_step(Some(listener), empty(3)), Step::Remove);
    }

    #[test]
    fn a_voter_stays_while_it_is_heard_or_nobody_knows_what_became_of_it() {
        assert_eq!(next_step(Some(VOTER()), None), Step::Nothing);
        assert_eq!(next_step(Some(VOTER()), empty(1)), Step::Nothing);
        let heard = Known {
            is_heard: true,
            ..VOTER()
        };
        assert_eq!(next_step(Some(heard), empty(2)), Step::Nothing);
    }

    #[test]
    fn a_directory_that_answers_for_a_moment_replaces_nobody() {
        let uncertain = empty(2).map(|found| Found {
            is_certain: false,
            ..found
        });
        assert_eq!(next_step(Some(VOTER()), uncertain), Step::Nothing);
        // There is nobody to come back.
        assert_eq!(next_step(None, uncertain), Step::Admit(directory(2)));
    }

    #[test]
    fn nobody_is_replaced_by_a_directory_with_a_past() {
        let copy = empty(2).map(|found| Found {
            has_state: true,
            ..found
        });
        assert_eq!(next_step(Some(VOTER()), copy), Step::Nothing);
        // One that was taken in by a leader whose change was lost goes on where it stopped.
        assert_eq!(next_step(None, copy), Step::Admit(directory(2)));
        let foreign = empty(2).map(|found| Found {
            is_foreign: true,
            ..found
        });
        assert_eq!(next_step(Some(VOTER()), foreign), Step::Nothing);
        assert_eq!(next_step(None, foreign), Step::Nothing);
    }

    #[test]
    fn a_voter_is_taken_out_only_by_a_majority_of_before_and_after() {
        let lost = |voters, rest_heard| may_remove(voters, rest_heard, false);
        assert!(lost(3, 2));
        assert!(!lost(3, 1));
        assert!(!lost(2, 1));
        assert!(lost(4, 3));
        assert!(!lost(4, 2));
        assert!(lost(5, 3));
        // One that answers agrees to its own removal.
        assert!(may_remove(2, 1, true));
        assert!(!may_remove(3, 1, true));
        assert!(!may_remove(4, 1, true));
    }

    #[test]
    fn a_removed_controller_knows_that_it_has_no_vote_before_it_is_taken_out() {
        let voter = Known {
            is_heard: true,
            ..VOTER()
        };
        assert_eq!(next_step_out(Some(voter)), Step::Demote);
        let mut observer = Known {
            is_voter: false,
            knows_members: false,
            ..voter
        };
        assert_eq!(next_step_out(Some(observer)), Step::Nothing);
        observer.knows_members = true;
        assert_eq!(next_step_out(Some(observer)), Step::Dismiss);
        // Nobody can tell it.
        observer.is_heard = false;
        observer.knows_members = false;
        assert_eq!(next_step_out(Some(observer)), Step::Dismiss);
        assert_eq!(next_step_out(None), Step::Nothing);
    }
}
