//! How slow a node's disks and its link are. Each node measures its own, and the active controller
//! compares the nodes.

mod disk;
mod link;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::TopicIdPartition;
use crate::config::ClusterConfig;
use crate::units::show_measured;
pub use disk::{CommitTotals, DiskLatency};
pub use link::RoundTrips;

/// What the operations of the last seconds took.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Latency {
    /// No operation was faster, so a single stall does not count.
    pub sustained: Duration,
    /// No operation was slower, also none that still waits.
    pub peak: Duration,
}

/// The numbers are persisted, and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ResourceKind {
    /// The network between the node and the other nodes.
    Link = 1,
    /// The disk of a controller's Raft log.
    ControllerDir = 2,
    /// The disk of a broker's metadata. All of its replicas depend on that disk.
    DataDir = 3,
    /// The disk of another log directory.
    LogDir = 4,
}

impl ResourceKind {
    pub fn from_number(number: u32) -> Option<ResourceKind> {
        use ResourceKind::*;
        let mut all = [Link, ControllerDir, DataDir, LogDir].into_iter();
        all.find(|it| *it as u32 == number)
    }

    /// No resource of this kind is degraded below this latency.
    pub fn limit(self, config: &ClusterConfig) -> Duration {
        match self {
            ResourceKind::Link => config.degraded_link_latency,
            _ => config.degraded_disk_latency,
        }
    }

    pub fn is_used_by_controller(self) -> bool {
        matches!(self, ResourceKind::Link | ResourceKind::ControllerDir)
    }

    pub fn is_used_by_broker(self) -> bool {
        self != ResourceKind::ControllerDir
    }
}

/// A disk or the link of a node.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    pub kind: ResourceKind,
    /// The directory on the disk; empty for the link.
    pub path: String,
}

/// What a node reports of one resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Measurement {
    pub resource: Resource,
    pub latency: Latency,
    /// The replicas in a [`ResourceKind::LogDir`], while its sustained latency is above the limit.
    pub partitions: BTreeSet<TopicIdPartition>,
}

impl Measurement {
    /// `partitions` lists the replicas in the resource. It is called only if they are reported.
    pub fn new(
        resource: Resource,
        latency: Latency,
        config: &ClusterConfig,
        partitions: impl FnOnce(&Resource) -> BTreeSet<TopicIdPartition>,
    ) -> Measurement {
        let is_slow = latency.sustained >= resource.kind.limit(config);
        let partitions = match resource.kind {
            ResourceKind::LogDir if is_slow => partitions(&resource),
            _ => BTreeSet::new(),
        };
        Measurement {
            resource,
            latency,
            partitions,
        }
    }
}

/// The pause between two reports. A node reports without a pause while anything is slow.
pub fn report_pause(report: &[Measurement], config: &ClusterConfig) -> Duration {
    let is_slow = |it: &Measurement| it.latency.peak >= it.resource.kind.limit(config);
    match report.iter().any(is_slow) {
        true => Duration::ZERO,
        false => Duration::from_millis(900),
    }
}

/// A resource that is far slower than those of the other nodes, or is on probation after that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Degradation {
    pub resource: Resource,
    /// The sustained latency when the resource was found degraded.
    pub latency: Duration,
    /// The replicas in a [`ResourceKind::LogDir`].
    pub partitions: BTreeSet<TopicIdPartition>,
}

impl Degradation {
    /// Whether the node's replica of this partition depends on the resource.
    pub fn affects(&self, id: TopicIdPartition) -> bool {
        match self.resource.kind {
            ResourceKind::LogDir => self.partitions.contains(&id),
            kind => kind.is_used_by_broker(),
        }
    }
}

impl From<&Measurement> for Degradation {
    fn from(measurement: &Measurement) -> Degradation {
        Degradation {
            resource: measurement.resource.clone(),
            latency: measurement.latency.sustained,
            partitions: measurement.partitions.clone(),
        }
    }
}

impl fmt::Display for Degradation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (path, latency) = (&self.resource.path, show_measured(self.latency));
        match self.resource.kind {
            ResourceKind::Link => write!(f, "round trips to other nodes took {latency} or more"),
            _ => write!(f, "disk syncs in {path} took {latency} or more"),
        }
    }
}

/// Why a node is degraded, for people.
pub fn reason(degradations: &[Degradation]) -> String {
    Vec::from_iter(degradations.iter().map(ToString::to_string)).join(", and ")
}
