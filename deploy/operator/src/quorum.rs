//! Decides which controllers join the quorum and leave it, one after the other. Pure.
//!
//! A controller leaves only while there are more than the pools ask for. So the cluster never has
//! fewer voters than it had or should have, whichever is fewer, and at most one more.

use crate::plan::{Node, lack};

/// The controllers, as the cluster tells them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Quorum {
    pub active: i32,
    pub voters: Vec<i32>,
    /// Voters that the active controller has not heard from lately.
    pub silent: Vec<i32>,
    /// Controllers without a vote: they join, or are about to leave.
    pub others: Vec<i32>,
}

/// The next change of the quorum. It can be repeated until the cluster has made it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Add(i32),
    Remove {
        id: i32,
        /// Also if the cluster could not lose another controller afterwards.
        force: bool,
    },
    /// Wait for a node before it can be added.
    Wait(String),
}

/// The fewest controllers of which the cluster can lose one.
const SAFE: usize = 3;

/// How many of a cluster's pods must stay ready. One may be evicted only while all replicas are in
/// sync and all voters are known to answer.
pub fn min_available(nodes: usize, is_in_sync: bool, quorum: Option<&Quorum>) -> usize {
    let can_spare_one = is_in_sync && quorum.is_some_and(|it| it.silent.is_empty());
    nodes.saturating_sub(usize::from(can_spare_one))
}

impl Quorum {
    pub fn has(&self, id: i32) -> bool {
        self.voters.contains(&id) || self.others.contains(&id)
    }

    /// What is next, if `wanted` are to be the voters.
    pub fn next(&self, wanted: &[&Node]) -> Option<Change> {
        if wanted.is_empty() {
            return None;
        }
        let is_wanted = |id: &&i32| wanted.iter().any(|node| node.id == **id);
        if let Some(id) = self.others.iter().find(|id| !is_wanted(id)) {
            return Some(Change::Remove {
                id: *id,
                force: false,
            });
        }
        if self.voters.len() > wanted.len() {
            let unwanted = self.voters.iter().filter(|id| !is_wanted(id));
            // The active controller is the last one, because it has to hand over.
            let key = |id: &&i32| (self.silent.contains(id), **id != self.active, **id);
            return unwanted.max_by_key(key).map(|id| Change::Remove {
                id: *id,
                // The pools ask for so few.
                force: self.voters.len() <= SAFE,
            });
        }
        let lacking = wanted.iter().filter(|it| !self.voters.contains(&it.id));
        let key = |node: &&&Node| {
            let pod = node.pod.as_ref();
            let has_trouble = pod.is_some_and(|it| !it.is_ready && it.trouble.is_some());
            let has_begun = self.others.contains(&node.id);
            (!is_running(node), has_trouble, !has_begun, node.id)
        };
        let next = lacking.min_by_key(key)?;
        Some(match lack(next) {
            Some(lack) if !is_running(next) => {
                Change::Wait(format!("waits for controller {}: {lack}", next.id))
            }
            // It is ready only after it has joined.
            _ => Change::Add(next.id),
        })
    }
}

fn is_running(node: &Node) -> bool {
    node.pod.as_ref().is_some_and(|pod| !pod.is_ending)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Pod;

    fn nodes(ids: &[i32]) -> Vec<Node> {
        let node = |id: &i32| Node {
            id: *id,
            pod: Some(Pod::default()),
            ..Node::default()
        };
        ids.iter().map(node).collect()
    }

    /// The numbers of voters after each change, until the wanted ones vote.
    fn changes(active: i32, voters: &[i32], wanted: &[i32]) -> Vec<usize> {
        let nodes = nodes(wanted);
        let nodes: Vec<&Node> = nodes.iter().collect();
        let mut quorum = Quorum {
            active,
            voters: voters.to_vec(),
            ..Quorum::default()
        };
        let mut counts = Vec::new();
        while let Some(change) = quorum.next(&nodes) {
            match change {
                Change::Add(id) => quorum.voters.push(id),
                Change::Remove { id, force } => {
                    quorum.voters.retain(|it| *it != id);
                    assert_eq!(force, quorum.voters.len() < SAFE);
                    if id == quorum.active {
                        quorum.active = quorum.voters[0];
                    }
                }
                Change::Wait(why) => panic!("{why}"),
            }
            counts.push(quorum.voters.len());
            assert!(counts.len() < 20, "it does not end");
        }
        quorum.voters.sort_unstable();
        assert_eq!(quorum.voters, wanted);
        counts
    }

    #[test]
    fn there_are_never_fewer_voters_than_before_or_wanted() {
        assert_eq!(changes(1, &[1, 2, 3], &[1, 2, 3, 4, 5]), [4, 5]);
        assert_eq!(changes(5, &[1, 2, 3, 4, 5], &[1, 2, 3]), [4, 3]);
        assert_eq!(changes(1, &[1, 2, 3], &[4, 5, 6]), [4, 3, 4, 3, 4, 3]);
        assert_eq!(changes(1, &[1], &[2]), [2, 1]);
        assert_eq!(changes(2, &[1, 2, 3], &[1]), [2, 1]);
        assert!(changes(1, &[1, 2, 3], &[1, 2, 3]).is_empty());
    }

    #[test]
    fn those_that_do_not_answer_leave_first_and_the_active_one_last() {
        let wanted = nodes(&[1, 2, 3]);
        let wanted: Vec<&Node> = wanted.iter().collect();
        let mut quorum = Quorum {
            active: 5,
            voters: vec![1, 2, 3, 4, 5, 6],
            silent: vec![4],
            others: Vec::new(),
        };
        for expected in [4, 6, 5] {
            let next = quorum.next(&wanted);
            assert!(matches!(next, Some(Change::Remove { id, .. }) if id == expected));
            quorum.voters.retain(|id| *id != expected);
        }
        // One that has lost its vote has not left yet.
        quorum.others = vec![5];
        let next = quorum.next(&wanted);
        assert!(matches!(next, Some(Change::Remove { id: 5, .. })));
    }

    #[test]
    fn a_controller_is_added_once_it_runs() {
        let mut wanted = nodes(&[1, 4, 5]);
        let quorum = Quorum {
            active: 1,
            voters: vec![1],
            ..Quorum::default()
        };
        let next = |wanted: &[Node]| quorum.next(&wanted.iter().collect::<Vec<_>>());
        assert_eq!(next(&wanted), Some(Change::Add(4)));
        wanted[1].pod = None;
        assert_eq!(next(&wanted), Some(Change::Add(5)));
        wanted[2].pod = None;
        assert!(matches!(next(&wanted), Some(Change::Wait(why)) if why.contains("controller 4")));
    }

    #[test]
    fn only_a_healthy_cluster_allows_an_eviction() {
        let mut quorum = Quorum::default();
        assert_eq!(min_available(6, true, Some(&quorum)), 5);
        assert_eq!(min_available(6, false, Some(&quorum)), 6);
        assert_eq!(min_available(6, true, None), 6);
        quorum.silent.push(2);
        assert_eq!(min_available(6, true, Some(&quorum)), 6);
    }
}
