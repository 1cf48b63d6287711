//! What the program around a node offers it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_broker::LogFilter;
use ottla_http::Drills;

/// Keeps telling a broker whether its disk counts as full. Gets the cluster's directory
/// (`console.drills`), the node's id and the function to tell. The node runs the future until it
/// stops.
pub type FollowFullDisk = fn(PathBuf, i32, Box<dyn Fn(bool) + Send>) -> BoxFuture<'static, ()>;

/// Returns the drills of the cluster in a directory (`console.drills`).
pub type ConsoleDrills = fn(&Path) -> Arc<dyn Drills>;

/// Ends the node's process at once.
#[derive(Clone)]
pub struct Crash(pub Arc<dyn Fn() + Send + Sync>);

impl std::fmt::Debug for Crash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Crash")
    }
}

/// What the program around a node offers it. A node runs without any of it.
#[derive(Debug, Clone, Default)]
pub struct Hooks {
    /// Lets administrators read and change what the process logs.
    pub log_filter: Option<Arc<dyn LogFilter>>,
    /// For the full-disk drill. Used only if `console.drills` is set.
    pub follow_full_disk: Option<FollowFullDisk>,
    /// Lets the console list and start drills. Used only if `console.drills` is set.
    pub console_drills: Option<ConsoleDrills>,
    /// For a node that has its process to itself. Used only if `drills.enabled` is set.
    pub crash: Option<Crash>,
    /// The program of schema workers: see [`crate::env::worker`]. Without one, schemas are parsed
    /// on threads of the node, with no limit of time or memory.
    pub schema_worker: Option<PathBuf>,
}
