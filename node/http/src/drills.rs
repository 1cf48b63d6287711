//! What the console asks of whoever runs drills. A drill may kill the node that started it, so it
//! runs without that node's help.

use ottla_views::drills::{Drill, Target};

/// The drills of a cluster that allows them. The calls read files, so they may block.
pub trait Drills: Send + Sync {
    /// The drills that are kept, the latest first.
    fn list(&self) -> Result<Vec<Drill>, String>;
    /// Why no drill can start now, though none runs.
    fn obstacle(&self) -> Option<String>;
    /// Starts a drill with this many rounds, and returns its number.
    fn start(&self, target: Target, times: u32) -> Result<u64, String>;
}
