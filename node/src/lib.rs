//! A node of an Ottla cluster: a broker, a controller or both, with their ports and threads.
//!
//! [`config`] reads a node's configuration, and [`Node`] runs it. The program around the node owns
//! the log, the signals and the exit code; [`Hooks`] has what it offers the node. [`Cluster`] runs
//! several nodes inside a test.
//!
//! ```no_run
//! use ottla_node::config::{NodeConfig, Overrides};
//! use ottla_node::{Departure, Hooks, Node};
//!
//! # async fn run() -> Result<(), Box<dyn std::error::Error>> {
//! let config = NodeConfig::load("ottla.toml".as_ref(), Overrides::default())?;
//! let node = Node::start(config, Hooks::default()).await?;
//! node.shutdown(Departure::FromTheCluster).await;
//! # Ok(())
//! # }
//! ```

mod cluster;
pub mod config;
mod hooks;
mod node;

pub use cluster::Cluster;
pub use hooks::{ConsoleDrills, Crash, FollowFullDisk, Hooks};
pub use node::{
    Departure, Inspector, Node, NodeError, NodeState, check_files, described_listeners, directory,
    local_address,
};
pub use ottla_broker::{LogFilter, kafka_apis};
pub use ottla_http::Drills;
pub use ottla_shell::env::{self, Env};
pub use ottla_shell::metrics::Metrics;
