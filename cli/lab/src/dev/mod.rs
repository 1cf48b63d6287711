//! A whole cluster on this machine: its nodes, ports and files. The nodes share one process, or
//! each has its own.

mod certificates;
mod cluster;
mod manifest;
mod place;
mod ports;
mod process;
mod ready;
mod shape;

pub use cluster::{DevCluster, DevOptions, Ended};
pub(crate) use manifest::drills_home;
pub use manifest::{Manifest, ManifestNode};
pub use place::Place;
pub(crate) use place::try_lock;
pub(crate) use process::{ending, kill_and_wait, send, spawn_detached, wait_gone};
pub use ready::Ready;
pub(crate) use ready::wait_healthy;
pub use shape::{Shape, config_file, describe};
