//! Founds a cluster, once every configured controller is present and empty. Also checks at each
//! start whether this node's directory belongs to another cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use ottla_controller_core::bootstrap::{Answer, Mode};
use ottla_model::Backoff;
use ottla_model::{DirectoryId, NodeId};
use ottla_proto::v1::GreetResponse;
use ottla_shell::{ANY_NODE, Dialer};
use tokio::time::sleep;

use super::member::Member;
use super::network::GREET_TIMEOUT;
use super::types::{VoterNode, raft_id};
use crate::error::FatalError;

const FIRST_PAUSE: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// Founds the cluster, or waits until this node is part of one.
pub struct Founding {
    pub member: Member,
}

impl Founding {
    /// Greets the others until each has answered once and this node is part of a cluster.
    pub async fn run(self) {
        let mut backoff = Backoff::new(FIRST_PAUSE, PAUSE_MAX);
        let mut told = String::new();
        let mut answered = BTreeMap::new();
        loop {
            let round = self.greet_all(&answered).await;
            let all_present = self.has_all(&round);
            answered.extend(round.clone());
            self.check_cluster(&answered);
            let is_member = self.member.status.borrow().has_members;
            if is_member && self.has_all(&answered) {
                return;
            }
            if !is_member {
                let waiting = self.try_found(&round, all_present).await;
                if waiting != told {
                    tracing::info!("{waiting}");
                    told = waiting;
                }
            }
            sleep(backoff.on_failure()).await;
        }
    }

    fn has_all(&self, answers: &BTreeMap<NodeId, GreetResponse>) -> bool {
        let mut others = self.member.peers.others();
        others.all(|id| answers.contains_key(&id))
    }

    /// Greets the controllers whose response is needed: all of them until this node is part of a
    /// cluster, then those that never responded.
    async fn greet_all(
        &self,
        answered: &BTreeMap<NodeId, GreetResponse>,
    ) -> BTreeMap<NodeId, GreetResponse> {
        let is_member = self.member.status.borrow().has_members;
        let wanted = self.member.peers.others();
        let wanted: Vec<_> = wanted
            .filter(|id| !is_member || !answered.contains_key(id))
            .collect();
        let greetings = wanted.into_iter().map(async |id| {
            let answer = self.member.peers.greet(id, GREET_TIMEOUT).await;
            answer
                .inspect_err(|status| tracing::debug!(controller = %id, %status, "no greeting"))
                .ok()
                .map(|answer| (id, answer))
        });
        join_all(greetings).await.into_iter().flatten().collect()
    }

    /// The majority decides which cluster is the right one, so that one misplaced directory does
    /// not stop the other nodes.
    fn check_cluster(&self, answered: &BTreeMap<NodeId, GreetResponse>) {
        let Some(ours) = self.member.guard.identity().cluster_id() else {
            return;
        };
        let text = ours.to_string();
        let named = answered
            .values()
            .map(|answer| &answer.cluster_id)
            .filter(|id| !id.is_empty());
        let (same, other): (Vec<_>, Vec<_>) = named.partition(|id| **id == text);
        if other.len() > same.len() + 1 {
            let theirs = std::collections::BTreeSet::from_iter(other.into_iter().cloned());
            self.member.guard.fatal(FatalError::ForeignCluster {
                ours,
                theirs: Vec::from_iter(theirs).join(" and to cluster "),
            });
        }
    }

    /// Founds the cluster if it is this node's turn. Returns a description of what it waits for.
    async fn try_found(
        &self,
        answers: &BTreeMap<NodeId, GreetResponse>,
        all_present: bool,
    ) -> String {
        let me = self.member.guard.identity().node_id;
        let conflict = |it: &GreetResponse| {
            self.member
                .bootstrap
                .conflict(NodeId(it.node_id), &it.configured_cluster_id)
        };
        if let Some(conflict) = answers.values().find_map(conflict) {
            return conflict;
        }
        let missing: BTreeSet<_> = self.member.peers.others().collect();
        let missing: Vec<_> = missing
            .iter()
            .filter(|id| !answers.contains_key(id))
            .collect();
        let taken = answers
            .iter()
            .find(|(_, answer)| answer.has_state || !answer.cluster_id.is_empty());
        if let Some((other, answer)) = taken {
            // Its log begins before the cluster's id stands in it.
            return match answer.cluster_id.as_str() {
                "" => format!("controller {other} has begun a cluster; waiting to be part of it"),
                id => format!(
                    "controller {other} already belongs to cluster '{id}'; waiting to be part of it"
                ),
            };
        }
        let lost = answers.iter().find(|(_, answer)| answer.lost_state);
        if let Some((other, _)) = lost {
            return format!(
                "controller {other} lost what it held of a cluster, so none is bootstrapped here; \
                 waiting for the active controller (to begin anew all the same, remove \
                 `controller` and `controller-damaged-*` from its data_dir)"
            );
        }
        let identity = self.member.guard.identity();
        if identity.lost_state || self.member.guard.is_waiting_for_admission() {
            return "waiting for the active controller to take this new directory in".to_owned();
        }
        if self.member.guard.is_unlisted() {
            return "waiting to be added to the quorum".to_owned();
        }
        if !self.member.store.is_empty() {
            return "waiting for the active controller".to_owned();
        }
        if !all_present {
            return format!(
                "a cluster is bootstrapped once every configured controller is present; waiting \
                 for {missing:?}"
            );
        }
        if self.member.peers.others().any(|other| other < me) {
            return "every controller is present; the one with the lowest id founds the cluster"
                .to_owned();
        }
        if let Some(obstacle) = self.bootstrap_obstacle(me).await {
            return obstacle;
        }
        match self.initialize(answers).await {
            Ok(()) => {
                "every controller is present and empty; the cluster is bootstrapped".to_owned()
            }
            Err(error) => format!("the cluster could not be bootstrapped: {error}"),
        }
    }

    async fn bootstrap_obstacle(&self, me: NodeId) -> Option<String> {
        let Member {
            bootstrap, peers, ..
        } = &self.member;
        match bootstrap.mode {
            Mode::Voters => None,
            Mode::Join => Some(
                "waiting to be added to the quorum (kafka-metadata-quorum add-controller); for a \
                 new cluster, format with --standalone or --initial-controllers"
                    .to_owned(),
            ),
            Mode::Standalone => {
                let answers = bootstrap.servers.iter().map(async |server| {
                    let Ok(it) = peers.greet_at(ANY_NODE, server, GREET_TIMEOUT).await else {
                        let address = (&*server.host, server.port);
                        return Dialer::default()
                            .dial(ANY_NODE, address, GREET_TIMEOUT)
                            .await
                            .map_or(Answer::Down, |_| Answer::Refusal);
                    };
                    Answer::Controller {
                        node: NodeId(it.node_id),
                        has_cluster: it.has_state || it.lost_state || !it.cluster_id.is_empty(),
                        is_standalone: it.is_standalone,
                    }
                });
                let (own, answers) = (peers.endpoint(me)?, join_all(answers).await);
                let is_declared_new = self.member.guard.identity().is_declared_new();
                bootstrap.obstacle((me, &own), &answers, is_declared_new)
            }
        }
    }

    async fn initialize(&self, answers: &BTreeMap<NodeId, GreetResponse>) -> Result<(), String> {
        let identity = self.member.guard.identity();
        let mut directories = BTreeMap::from([(identity.node_id, identity.directory_id)]);
        for (id, answer) in answers {
            let directory = DirectoryId::from_slice(&answer.directory_id)
                .ok_or_else(|| format!("controller {id} names no directory"))?;
            directories.insert(*id, directory);
        }
        let members = directories.into_iter().filter_map(|(id, directory)| {
            let endpoint = self.member.peers.endpoint(id)?;
            let node = VoterNode {
                directory: *directory.as_bytes(),
                host: endpoint.host.clone(),
                port: endpoint.port,
            };
            Some((raft_id(id), node))
        });
        let members: BTreeMap<_, _> = members.collect();
        let initialized = self.member.raft.initialize(members).await;
        initialized.map_err(|error| error.to_string())
    }
}
