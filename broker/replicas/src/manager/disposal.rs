//! What becomes of the log of an assignment that has ended. That includes a replica that was
//! removed and added again: meanwhile the others may have removed tombstones and markers that its
//! records need.

use ottla_metadata::PartitionImage;
use ottla_model::NodeId;

/// What a broker knows about one partition.
#[derive(Debug, Clone, Copy)]
pub struct Facts<'a> {
    pub local: NodeId,
    pub partition: &'a PartitionImage,
    /// The partition in the last image that the logs reflect in full.
    pub settled: Option<&'a PartitionImage>,
    pub has_log: bool,
    /// Whether this run has had a replica of it.
    pub had_replica: bool,
    /// Whether the image includes this run's registration.
    pub is_registered: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    /// Out of use until the registration: the image may be older than the log.
    Defer,
    Delete,
    /// Nothing shows which assignment the log belongs to.
    SetAside,
}

/// `None` unless the log is outdated.
pub fn decide(facts: Facts<'_>) -> Option<Disposal> {
    let is_outdated = match facts.partition.replicas.contains(&facts.local) {
        true => facts.has_log && facts.partition.is_added_since(facts.local, facts.settled),
        false => facts.had_replica,
    };
    is_outdated.then_some(match facts.settled {
        _ if !facts.is_registered => Disposal::Defer,
        None if facts.has_log => Disposal::SetAside,
        _ => Disposal::Delete,
    })
}
