//! Whether a controller without data may found a cluster, when its configuration names the other
//! controllers only by address (`controller.quorum.bootstrap.servers`).

use ottla_metadata::Endpoint;
use ottla_model::NodeId;

/// How a controller without data becomes part of a quorum.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Mode {
    /// The configured voters found a cluster together.
    #[default]
    Voters,
    /// It founds a cluster alone, unless a bootstrap server has one or may found one.
    Standalone,
    /// It waits until it is added.
    Join,
}

/// What a controller is told about a new cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Bootstrap {
    pub mode: Mode,
    pub servers: Vec<Endpoint>,
    /// The configured cluster id; may be empty.
    pub cluster_id: String,
}

/// What a bootstrap server answers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Answer {
    /// Nothing listens at its address.
    Down,
    /// It accepts connections but no call, as after a wrong password. It may have a cluster.
    Refusal,
    Controller {
        node: NodeId,
        /// Whether it is or was part of a cluster.
        has_cluster: bool,
        is_standalone: bool,
    },
}

impl Bootstrap {
    /// Why a controller that is configured with another id does not belong to this cluster.
    pub fn conflict(&self, other: NodeId, theirs: &str) -> Option<String> {
        let ours = &self.cluster_id;
        (!ours.is_empty() && !theirs.is_empty() && ours != theirs).then(|| {
            format!(
                "controller {other} is configured for cluster {theirs}, but this node for \
             cluster {ours}; give all nodes the same CLUSTER_ID"
            )
        })
    }

    /// Why a standalone controller must not found a cluster now. `answers` are in the order of the
    /// servers. It waits only for the servers before its own entry, because the later ones may
    /// start only once the cluster runs.
    pub fn obstacle(&self, me: NodeId, own: &Endpoint, answers: &[Answer]) -> Option<String> {
        let is_own = |(server, answer): (&Endpoint, &Answer)| {
            server == own || matches!(answer, Answer::Controller { node, .. } if *node == me)
        };
        let all = || self.servers.iter().zip(answers);
        // A single address may be that of a load balancer, which waits for this node.
        let unlisted = if answers.len() == 1 { 0 } else { answers.len() };
        let position = all().position(is_own).unwrap_or(unlisted);
        let mut others = all().enumerate().filter(|(_, it)| !is_own(*it));
        others.find_map(|(at, (server, answer))| match answer {
            Answer::Refusal => Some(format!(
                "waiting for {server}, which may have a cluster: it runs but does not answer this \
                 node; check the credentials of the controller listener"
            )),
            Answer::Controller {
                has_cluster: true, ..
            } => Some(format!(
                "{server} already belongs to a cluster; waiting to be added to its quorum"
            )),
            Answer::Controller {
                is_standalone: true,
                node,
                ..
            } if at < position || *node < me => Some(format!(
                "{server} was formatted with --standalone, too; format only one controller so, \
                 and the others with --no-initial-controllers"
            )),
            Answer::Down if at < position => Some(format!(
                "waiting for {server}, which may have a cluster: it comes before this node in \
                 controller.quorum.bootstrap.servers"
            )),
            _ => None,
        })
    }
}

/// Whether a controller without data asks the quorum to add it.
#[derive(Debug, Default)]
pub struct Joining {
    /// The quorum forgets a founder's address when it removes the founder's lost directory.
    replaces_voter: bool,
}

impl Joining {
    /// Takes a look at the quorum, and returns whether to ask now. `is_listed`: the quorum has a
    /// controller with this id. `auto_joins`: `controller.quorum.auto.join.enable` applies.
    pub fn asks(&mut self, is_new: bool, is_listed: bool, auto_joins: bool) -> bool {
        self.replaces_voter = (self.replaces_voter || is_listed) && is_new;
        !is_listed && (self.replaces_voter || auto_joins)
    }

    /// Whether the controller has lost its directory, and is not back in the quorum yet.
    pub fn replaces_voter(&self) -> bool {
        self.replaces_voter
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the controller at a position founds. Each letter is a server: silent, joining,
    /// refusing, standalone, or with a cluster.
    fn founds(position: usize, states: &str) -> bool {
        let servers: Vec<_> = (1..=3).map(|port| Endpoint::new("host", port)).collect();
        let answers = states.chars().zip(0..).map(|(state, id)| match state {
            '-' => Answer::Down,
            'r' => Answer::Refusal,
            _ => Answer::Controller {
                node: NodeId(id),
                has_cluster: state == 'c',
                is_standalone: state == 's',
            },
        });
        let own = servers[position].clone();
        let bootstrap = Bootstrap {
            servers,
            ..Bootstrap::default()
        };
        bootstrap
            .obstacle(NodeId(position as i32), &own, &Vec::from_iter(answers))
            .is_none()
    }

    #[test]
    fn at_most_one_standalone_controller_founds() {
        assert!(founds(0, "s--") && founds(0, "sss") && founds(1, "js-"));
        assert!(!founds(1, "sss") && !founds(1, "-s-") && !founds(2, "j-s"));
    }

    #[test]
    fn a_standalone_controller_that_lost_its_disk_founds_no_second_cluster() {
        assert!(!founds(0, "s-c") && !founds(0, "s-r"));
    }

    #[test]
    fn a_wiped_voter_asks_to_be_added_and_a_removed_voter_does_not() {
        for is_new in [true, false] {
            let mut joining = Joining::default();
            assert!(!joining.asks(is_new, false, false));
            assert!(!joining.asks(is_new, true, false));
            assert_eq!(joining.asks(is_new, false, false), is_new);
        }
    }
}
