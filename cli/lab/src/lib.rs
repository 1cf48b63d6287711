//! Clusters on this machine ([`dev`]), and failures ([`drill`]) on any cluster.
//!
//! Nothing here prints or ends the process: results are reports, progress goes to [`Callbacks`],
//! and an error whose kind matters has a [`LabError`] among its causes. Nodes and drills that run
//! as processes of their own are started from the current program, which must be `ottla`.

mod callbacks;
pub mod dev;
pub mod drill;
mod error;

pub use callbacks::{Callbacks, Progress};
pub use error::LabError;
