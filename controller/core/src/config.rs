//! Settings of the active controller's decisions.

use std::time::Duration;

/// Settings of the active controller's decisions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ControllerConfig {
    /// A broker that sends no heartbeat for this long is fenced.
    pub session_timeout: Duration,
    /// The interval at which partitions without a leader are checked, and leadership moves back to
    /// preferred replicas.
    pub preferred_leader_interval: Duration,
    /// The pause between passes while more leaders have to be moved.
    pub preferred_leader_pause: Duration,
    /// The maximum number of leaders that one pass moves.
    pub leader_changes_per_pass: usize,
    /// The feature level of a new cluster.
    pub initial_level: u16,
    /// The id that the user chose for a new cluster.
    pub given_cluster_id: Option<String>,
    /// The SCRAM credentials that a new cluster begins with.
    pub initial_users: Vec<ottla_access::AccessChange>,
}

impl Default for ControllerConfig {
    fn default() -> ControllerConfig {
        ControllerConfig {
            session_timeout: Duration::from_secs(3),
            preferred_leader_interval: Duration::from_secs(5),
            preferred_leader_pause: Duration::from_millis(200),
            leader_changes_per_pass: 500,
            initial_level: ottla_metadata::LEVEL_NEWEST,
            given_cluster_id: None,
            initial_users: Vec::new(),
        }
    }
}
