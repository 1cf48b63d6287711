//! Changes of the controllers' quorum that a person wants: what each means, and which are refused.
//! The quorum itself is then changed step by step, by whichever controller is active.

use std::collections::BTreeSet;

use ottla_metadata::{Endpoint, MetadataImage, QuorumChanged};
use ottla_model::error::ApiError;
use ottla_model::{DirectoryId, ErrorCode, NodeId};

use crate::draft::Draft;
use crate::release::knows_level;
use crate::request::Reply;

/// Every change of the metadata needs a majority of the controllers, so more would only slow it.
pub const CONTROLLERS_MAX: usize = 9;

/// What is wanted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Wanted {
    Add {
        controller: NodeId,
        endpoint: Endpoint,
    },
    Remove {
        controller: NodeId,
        /// Also if the cluster could not lose another controller afterwards.
        force: bool,
    },
    /// The active controller hands over.
    StepDown {
        /// If another one is active, there is nothing to do.
        controller: NodeId,
        to: Option<NodeId>,
    },
}

/// A controller that the quorum has now.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    pub directory: DirectoryId,
    pub endpoint: Endpoint,
    pub is_voter: bool,
    /// Whether it answers the active controller, or is that one.
    pub is_heard: bool,
}

impl Member {
    /// Whether this controller can become the active controller now.
    pub(crate) fn can_take_over(&self, image: &MetadataImage) -> bool {
        self.is_voter && self.is_heard && !image.is_removed_controller(self.node)
    }
}

/// The controller that answers at the endpoint of one that is to be added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Found {
    pub node: NodeId,
    pub directory: DirectoryId,
    /// Empty if it belongs to no cluster.
    pub cluster_id: String,
    /// Whether it holds any vote, log or snapshot.
    pub has_state: bool,
    pub version: String,
}

/// Why no controller was found at the endpoint of one that is to be added.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Absent {
    /// Nobody answers, for this reason.
    Silent(String),
    /// Something else answers.
    Other,
}

/// What is known when a change is wanted.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub image: &'a MetadataImage,
    pub active: NodeId,
    pub members: &'a [Member],
    /// The controller at the endpoint, or why there is none. Only for an addition.
    pub found: Option<&'a Result<Found, Absent>>,
}

/// What a change does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Plan {
    /// In order, for people. Empty if nothing is left to do.
    pub steps: Vec<String>,
    pub warnings: Vec<String>,
    /// The controllers that vote afterwards.
    pub voters: BTreeSet<NodeId>,
    /// What is to be recorded; `None` if the metadata says it already.
    pub record: Option<(NodeId, Option<Endpoint>)>,
    /// Whether the active controller is to hand over now.
    pub hands_over: bool,
}

/// What a change means now.
///
/// # Errors
/// Why it is refused.
pub fn plan(facts: Facts<'_>, wanted: &Wanted) -> Result<Plan, ApiError> {
    match wanted {
        Wanted::Add {
            controller,
            endpoint,
        } => facts.add(*controller, endpoint),
        Wanted::Remove { controller, force } => facts.remove(*controller, *force),
        Wanted::StepDown { controller, to } => facts.step_down(*controller, *to),
    }
}

/// Answers [`crate::Request::ChangeQuorum`]. May be repeated.
pub(crate) fn change(draft: &mut Draft, change: QuorumChanged) -> Result<Reply, ApiError> {
    let known = draft.image().quorum_changes.get(&change.controller);
    if known != Some(&change.endpoint) {
        draft.push(change)?;
    }
    Ok(Reply::Done)
}

fn refused(code: ErrorCode, field: &str, message: String) -> ApiError {
    ApiError::new(code, message).in_field(field)
}

fn unknown(id: NodeId, field: &str) -> ApiError {
    let message = format!("the quorum has no controller {id}");
    refused(ErrorCode::ResourceNotFound, field, message)
}

fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

impl Facts<'_> {
    fn member(&self, id: NodeId) -> Option<&Member> {
        self.members.iter().find(|member| member.node == id)
    }

    /// The controllers that vote once all earlier changes are made.
    fn voters(&self) -> BTreeSet<NodeId> {
        let now = self.members.iter().filter(|member| member.is_voter);
        let changes = self.image.quorum_changes.iter();
        let added = changes.filter(|(_, endpoint)| endpoint.is_some());
        let all = now
            .map(|member| member.node)
            .chain(added.map(|(id, _)| *id));
        all.filter(|id| !self.image.is_removed_controller(*id))
            .collect()
    }

    fn add(&self, id: NodeId, endpoint: &Endpoint) -> Result<Plan, ApiError> {
        let mut voters = self.voters();
        let known = self.member(id);
        let recorded = self.image.quorum_changes.get(&id);
        let is_there = match recorded {
            Some(recorded) => recorded.as_ref() == Some(endpoint),
            None => known.is_some_and(|known| known.endpoint == *endpoint),
        };
        if !is_there {
            self.check_found(id, endpoint)?;
        }
        voters.insert(id);
        if voters.len() > CONTROLLERS_MAX {
            let message = format!("a cluster has at most {CONTROLLERS_MAX} controllers");
            return Err(refused(ErrorCode::PolicyViolation, "node_id", message));
        }
        let steps = match known {
            Some(known) if known.is_voter && is_there => Vec::new(),
            Some(known) if known.is_voter => vec![format!("controller {id} moves to {endpoint}")],
            _ => vec![
                format!("controller {id} at {endpoint} joins the quorum as an observer"),
                format!("controller {id} copies the metadata"),
                format!("controller {id} becomes a voter"),
            ],
        };
        Ok(Plan {
            warnings: about_number(&voters),
            steps,
            voters,
            record: (!is_there).then(|| (id, Some(endpoint.clone()))),
            hands_over: false,
        })
    }

    /// Refuses a controller that cannot join.
    fn check_found(&self, id: NodeId, endpoint: &Endpoint) -> Result<(), ApiError> {
        let refuse = |code, message| Err(refused(code, "endpoint", message));
        let found = match self.found {
            Some(Ok(found)) => found,
            Some(Err(absent)) => {
                let message = self.about_absent(id, endpoint, absent);
                return refuse(ErrorCode::InvalidRequest, message);
            }
            None => return refuse(ErrorCode::InvalidRequest, "nobody asked there".to_owned()),
        };
        let node = found.node;
        if node != id {
            let message = format!("controller {node} answers at {endpoint}, not controller {id}");
            return refuse(ErrorCode::InvalidRequest, message);
        }
        let ours = self.image.cluster_id.map(|id| id.to_string());
        let theirs = &found.cluster_id;
        if !theirs.is_empty() && Some(theirs) != ours.as_ref() {
            let message = format!(
                "controller {id} belongs to another cluster, {theirs}; start it with an empty \
                 data directory"
            );
            return refuse(ErrorCode::InconsistentClusterId, message);
        }
        let known = self.member(id);
        let is_same = known.is_some_and(|known| known.directory == found.directory);
        if theirs.is_empty() && found.has_state && !is_same {
            let message = format!(
                "controller {id} holds data of an unknown cluster; start it with an empty data \
                 directory"
            );
            return refuse(ErrorCode::InconsistentClusterId, message);
        }
        if !knows_level(self.image, &found.version) {
            let message = format!(
                "controller {id} runs an earlier version, which does not know the cluster's \
                 feature level; upgrade it first"
            );
            return refuse(ErrorCode::UnsupportedVersion, message);
        }
        match known {
            Some(known) if !is_same && known.is_heard => {
                let message = format!(
                    "the quorum has a controller {id} at {}; give the new one another node id, or \
                     remove the old one first",
                    known.endpoint
                );
                refuse(ErrorCode::DuplicateResource, message)
            }
            _ => Ok(()),
        }
    }

    /// What is at an endpoint at which the controller was not found, and what to do.
    fn about_absent(&self, id: NodeId, endpoint: &Endpoint, absent: &Absent) -> String {
        let found = match (self.port_at(id, endpoint), absent) {
            (Some(port), _) => format!("{endpoint} is {port}"),
            (None, Absent::Other) => format!("what answers at {endpoint} is not a controller"),
            (None, Absent::Silent(why)) => {
                return format!(
                    "no controller answers at {endpoint} ({why}); start it first, with the present \
                     controllers and itself in [[controllers]]"
                );
            }
        };
        let node = self.image.broker(id).map(|it| &it.internal_endpoint);
        match node.filter(|internal| *internal != endpoint) {
            Some(internal) => format!("{found}; the internal port of node {id} is {internal}"),
            None => {
                format!("{found}; give the internal port of controller {id} (advertise.internal)")
            }
        }
    }

    /// The port of the cluster that is at an endpoint, if it is not the internal one of this node.
    fn port_at(&self, id: NodeId, endpoint: &Endpoint) -> Option<String> {
        let mut brokers = self.image.brokers.values().filter(|it| !it.fenced);
        let client = brokers.find(|it| it.client_endpoint == *endpoint);
        let client = client.map(|it| format!("the client port of broker {}", it.broker));
        let mut members = self
            .members
            .iter()
            .filter(|it| it.node != id && it.is_heard);
        let internal = members.find(|it| it.endpoint == *endpoint);
        client.or_else(|| {
            Some(format!(
                "the internal port of controller {}",
                internal?.node
            ))
        })
    }

    fn remove(&self, id: NodeId, force: bool) -> Result<Plan, ApiError> {
        let mut voters = self.voters();
        let known = self.member(id);
        let is_recorded = self.image.is_removed_controller(id);
        if known.is_none() && !voters.contains(&id) && !is_recorded {
            return Err(unknown(id, "node_id"));
        }
        voters.remove(&id);
        if !is_recorded {
            self.check_rest(id, force)?;
        }
        let mut steps = Vec::new();
        if let Some(known) = known {
            if id == self.active {
                steps.push(format!("controller {id} hands over the active role"));
            }
            if known.is_voter {
                steps.push(format!("controller {id} loses its vote"));
            }
            steps.push(format!("controller {id} leaves the quorum"));
        }
        Ok(Plan {
            warnings: about_number(&voters),
            steps,
            voters,
            record: (!is_recorded).then_some((id, None)),
            hands_over: false,
        })
    }

    /// Refuses a removal after which no majority would answer, or none could be spared.
    fn check_rest(&self, id: NodeId, force: bool) -> Result<(), ApiError> {
        let refuse = |message| Err(refused(ErrorCode::PolicyViolation, "node_id", message));
        let is_leaving = |member: &Member| self.image.is_removed_controller(member.node);
        let voters = self.members.iter().filter(|member| member.is_voter);
        let before: Vec<_> = voters.filter(|member| !is_leaving(member)).collect();
        let Some(removed) = before.iter().find(|member| member.node == id) else {
            return Ok(());
        };
        let rest = || before.iter().filter(|member| member.node != id);
        let (count, heard) = (rest().count(), rest().filter(|it| it.is_heard).count());
        if count == 0 {
            return refuse(format!("controller {id} is the only one"));
        }
        if heard < majority(count) {
            let silent = rest().filter(|member| !member.is_heard);
            let silent: Vec<_> = silent.map(|member| member.node.to_string()).collect();
            return refuse(format!(
                "without controller {id}, no majority would answer; start or remove controller {} \
                 first",
                silent.join(", ")
            ));
        }
        if removed.is_heard && heard == majority(count) && !force {
            return refuse(format!(
                "without controller {id}, the cluster could not lose another controller; add one \
                 first, or use force"
            ));
        }
        Ok(())
    }

    fn step_down(&self, id: NodeId, to: Option<NodeId>) -> Result<Plan, ApiError> {
        let voters = self.voters();
        if id != self.active || to == Some(id) {
            return Ok(Plan {
                voters,
                ..Plan::default()
            });
        }
        let can = |member: &&Member| member.node != id && member.can_take_over(self.image);
        let mut able = self.members.iter().filter(can);
        let successor = match to {
            Some(to) if self.member(to).is_none() => return Err(unknown(to, "to")),
            Some(to) if !able.any(|member| member.node == to) => {
                let message = format!("controller {to} has no vote, or does not answer");
                return Err(refused(ErrorCode::PolicyViolation, "to", message));
            }
            Some(to) if self.image.is_degraded_controller(to) => {
                let message = format!("controller {to} is degraded; see `ottla cluster health`");
                return Err(refused(ErrorCode::PolicyViolation, "to", message));
            }
            Some(to) => format!("controller {to}"),
            None if able.next().is_none() => {
                let message = "no other controller can take over".to_owned();
                return Err(refused(ErrorCode::PolicyViolation, "to", message));
            }
            None => "the one with the longest log".to_owned(),
        };
        Ok(Plan {
            steps: vec![format!(
                "controller {id} hands over the active role to {successor}"
            )],
            voters,
            hands_over: true,
            ..Plan::default()
        })
    }
}

/// What speaks against this number of controllers.
fn about_number(voters: &BTreeSet<NodeId>) -> Vec<String> {
    let count = voters.len();
    match count {
        1 => vec!["a single controller: the cluster stops when it stops".to_owned()],
        _ if count.is_multiple_of(2) => vec![format!(
            "{count} controllers can lose no more than {} can; have an odd number",
            count - 1
        )],
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests;
