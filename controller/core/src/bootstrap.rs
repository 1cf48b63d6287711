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
    /// It founds a cluster alone, once it knows that the other bootstrap servers have none.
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
    /// servers. It waits for all servers before its own entry, and for one of the later ones.
    /// `is_declared_new`: the operator has said that silent servers have no cluster.
    pub fn obstacle(
        &self,
        (me, own): (NodeId, &Endpoint),
        answers: &[Answer],
        is_declared_new: bool,
    ) -> Option<String> {
        let is_own = |(server, answer): (&Endpoint, &Answer)| {
            server == own || matches!(answer, Answer::Controller { node, .. } if *node == me)
        };
        let all = || self.servers.iter().zip(answers);
        let position = all().position(is_own).unwrap_or(answers.len());
        let others = || all().enumerate().filter(|(_, server)| !is_own(*server));
        let are_all_down = others().all(|(_, (_, answer))| *answer == Answer::Down);
        others().find_map(|(at, (server, answer))| match answer {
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
            Answer::Down if !is_declared_new && (at < position || are_all_down) => Some(format!(
                "waiting for {server}, which may have a cluster. Start it or, if there is no \
                 cluster yet, say so with `kafka-storage format --standalone --new-cluster`"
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
        obstacle(position, states, false).is_none()
    }

    fn obstacle(position: usize, states: &str, is_declared_new: bool) -> Option<String> {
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
        let me = (NodeId(position as i32), &own);
        bootstrap.obstacle(me, &Vec::from_iter(answers), is_declared_new)
    }

    #[test]
    fn at_most_one_standalone_controller_founds() {
        assert!(founds(0, "s-j") && founds(0, "sss") && founds(1, "js-"));
        assert!(!founds(1, "sss") && !founds(1, "-s-") && !founds(2, "j-s"));
    }

    #[test]
    fn a_standalone_controller_that_lost_its_disk_founds_no_second_cluster() {
        assert!(!founds(0, "s-c") && !founds(0, "s-r") && !founds(0, "s--"));
    }

    #[test]
    fn the_operator_speaks_only_for_the_servers_that_are_silent() {
        assert_eq!(obstacle(0, "s--", true), None);
        assert!(obstacle(0, "s-c", true).is_some() && obstacle(0, "s-r", true).is_some());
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
