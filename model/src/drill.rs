//! Drills on a running cluster: the faults that nodes inflict on themselves, and the steps by which
//! one drill at a time gets to inject them.

use std::fmt;
use std::time::Duration;

use crate::NodeId;
use crate::units::show_duration;

/// How long a drill keeps the cluster without a step, besides the duration of its last fault.
pub const LEASE: Duration = Duration::from_secs(20);
/// The time between a node's consent and its fault, in which the response reaches the client.
pub const COUNTDOWN: Duration = Duration::from_millis(500);
/// What a slow disk adds to each sync, and a slow link to each round trip.
pub const DELAY: Duration = Duration::from_millis(500);
/// The longest that a node stays silent. It is above the longest session timeout.
pub const SILENCE_MAX: Duration = Duration::from_secs(15 * 60);

/// The topic that a drill writes to. It is deleted if the drill's lease expires.
pub fn topic_name(drill: u64) -> String {
    format!("ottla-drill-{drill:x}")
}

/// What a node does to itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FaultKind {
    /// Its process exits at once, without a controlled shutdown or a sync.
    Crash,
    /// It neither sends nor receives on any connection.
    Pause,
    /// The same on connections with other nodes. Clients still reach it.
    Isolate,
    /// Each sync of its disks takes [`DELAY`] longer.
    SlowDisk,
    /// No sync of its disks returns.
    HungDisk,
    /// What other nodes send to it arrives [`DELAY`] later.
    SlowLink,
}

impl FaultKind {
    /// The faults after which a node is found degraded.
    pub const DEGRADING: [FaultKind; 3] = [
        FaultKind::SlowDisk,
        FaultKind::HungDisk,
        FaultKind::SlowLink,
    ];

    pub fn degrades(self) -> bool {
        FaultKind::DEGRADING.contains(&self)
    }
}

/// A fault of one node, or of several at once.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Fault {
    /// Identifies the request when it is repeated.
    pub id: u64,
    pub kind: FaultKind,
    pub nodes: Vec<NodeId>,
    /// Zero for a crash.
    pub duration: Duration,
}

/// A step of the drill with this id.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DrillRequest {
    pub drill: u64,
    pub step: DrillStep,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DrillStep {
    /// Only checks that the drill could have these nodes fail now.
    Check(Vec<NodeId>),
    /// Takes the lease, which keeps other drills away.
    Begin,
    Renew,
    /// Checks a fault and records it. The broker then tells the nodes.
    Inject(Fault),
    /// Releases the lease.
    End,
}

/// `node 1`, or `nodes 1, 2`.
pub fn named(nodes: &[NodeId]) -> String {
    let ids: Vec<String> = nodes.iter().map(ToString::to_string).collect();
    let noun = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {}", ids.join(", "))
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (nodes, duration) = (named(&self.nodes), show_duration(self.duration));
        match self.kind {
            FaultKind::Crash => write!(f, "crash of {nodes}"),
            FaultKind::Pause => write!(f, "pause of {nodes} for {duration}"),
            FaultKind::Isolate => write!(f, "isolation of {nodes} for {duration}"),
            FaultKind::SlowDisk => write!(f, "slow disk of {nodes} for {duration}"),
            FaultKind::HungDisk => write!(f, "hung disk of {nodes} for {duration}"),
            FaultKind::SlowLink => write!(f, "slow link of {nodes} for {duration}"),
        }
    }
}
