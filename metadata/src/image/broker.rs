//! A node as the cluster knows it.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_model::{BrokerEpoch, DirectoryId, IncarnationId, NodeId};

use crate::record::Endpoint;

/// A broker's current registration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BrokerRegistration {
    pub broker: NodeId,
    /// The metadata offset of the registration record of this incarnation.
    pub epoch: BrokerEpoch,
    pub incarnation: IncarnationId,
    pub directory: DirectoryId,
    pub client_endpoint: Endpoint,
    pub internal_endpoint: Endpoint,
    pub rack: Option<String>,
    pub version: String,
    /// The advertised addresses of its named listeners.
    pub listeners: Arc<BTreeMap<String, Endpoint>>,
    /// The settings of the cluster that its configuration has.
    pub static_configs: Arc<BTreeMap<String, String>>,
    /// This run did not find the logs as a clean shutdown had left them. A crash loses no committed
    /// record, but a disk that returns from a snapshot looks the same.
    pub began_unclean: bool,
    /// A fenced broker leads nothing and is in no ISR with another member.
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    /// Its replicas move to other brokers, and it gets no new ones. Stays over restarts.
    pub draining: bool,
    /// The last epoch under which the broker was unfenced on this directory: what was committed
    /// until then may rest on the directory.
    pub served_epoch: Option<BrokerEpoch>,
}

impl BrokerRegistration {
    /// The epoch under which the broker served last, if it is later than `recorded`, the last one
    /// that its directory knows. The directory was then replaced by an older copy and lacks
    /// committed records. A broker records an epoch before it can be unfenced under it, so a crash
    /// does not look like an older copy. A directory without a recorded epoch is accepted: it is
    /// new, or an older version wrote it.
    pub fn served_since(&self, recorded: Option<BrokerEpoch>) -> Option<BrokerEpoch> {
        let recorded = recorded?;
        self.served_epoch.filter(|served| *served > recorded)
    }

    /// Where the clients of a listener reach the broker, if it has that listener. No name stands
    /// for the client port.
    pub fn endpoint(&self, listener: Option<&str>) -> Option<&Endpoint> {
        listener.map_or(Some(&self.client_endpoint), |name| self.listeners.get(name))
    }

    /// Whether the broker may lead or join an ISR (KIP-841).
    pub fn is_eligible(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }
}

/// Where a controller can be reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerRegistration {
    pub controller: NodeId,
    pub directory: DirectoryId,
    pub internal_endpoint: Endpoint,
    pub version: String,
}

/// The first two numbers of a version. One that cannot be read counts as the oldest.
pub fn release(version: &str) -> (u32, u32) {
    let mut numbers = version.split('.').map(|number| number.parse().unwrap_or(0));
    let mut next = || numbers.next().unwrap_or(0);
    (next(), next())
}
