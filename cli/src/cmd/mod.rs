//! The commands, one file each: options, requests and output.

pub mod acl;
pub mod backup;
pub mod bench;
pub mod broker;
pub mod certs;
pub mod client;
pub mod cluster;
pub mod completion;
pub mod consume;
pub mod dev;
pub mod drill;
pub mod erase;
pub mod explain;
pub mod group;
pub mod leave;
pub mod log;
pub mod metadata;
pub mod mirror;
pub mod produce;
pub mod quorum;
pub mod quota;
pub mod reassign;
pub mod schema;
pub mod server;
pub mod topic;
pub mod trim;
pub mod txn;
pub mod upgrade;
pub mod user;

use ottla_lab::{Callbacks, LabError};

use crate::{logging, output, session};

/// What this program does for development clusters, drills and benchmarks.
const LAB: Callbacks = Callbacks {
    progress: |line| output::note(line),
    before_stop: logging::nodes_stop,
    client_security: |file| match session::client_settings(file) {
        Ok(settings) => Ok(settings.security),
        Err(error) => Err(LabError::Usage(error.to_string()).into()),
    },
};
