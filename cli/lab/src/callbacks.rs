//! What the program around the lab does for it.

use std::path::Path;

use ottla_client::Security;

/// Gets a line for people about work in progress. Called from any thread.
pub type Progress = fn(&str);

/// What the program around the lab does for it. By default nothing is reported, and a secured
/// cluster cannot be reached.
#[derive(Debug, Clone, Copy)]
pub struct Callbacks {
    pub progress: Progress,
    /// Called before the nodes of a cluster are stopped.
    pub before_stop: fn(),
    /// Reads the TLS files and credentials from a client configuration.
    pub client_security: fn(&Path) -> anyhow::Result<Security>,
}

impl Default for Callbacks {
    fn default() -> Callbacks {
        Callbacks {
            progress: |_| {},
            before_stop: || {},
            client_security: |file| anyhow::bail!("this program cannot read {}", file.display()),
        }
    }
}
