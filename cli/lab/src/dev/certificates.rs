//! The certificates of a closed cluster on this machine.

use std::path::{Path, PathBuf};

use ottla_node::config::SecuritySection;
use ottla_tls::issue::{Folder, Host, Validity};

use super::manifest::{Manifest, ManifestNode, node_home};

/// The directory of the certificates in that of the cluster.
pub const CERTIFICATES: &str = "certs";
/// The super user of a node's configuration.
const ADMINISTRATOR: &str = "admin";
/// Longer than any such cluster lives: renewing certificates is not what it is for.
const DAYS: u32 = 3_650;
const HOSTS: [&str; 3] = ["127.0.0.1", "localhost", "::1"];

/// Makes an authority, a certificate for each node, and that of an administrator. Returns the
/// administrator's client configuration.
pub fn make(manifest: &Manifest, directory: &Path) -> anyhow::Result<PathBuf> {
    // Without a description there was no cluster, so nobody uses the files that a start has left.
    let folder = Folder::new(&directory.join(CERTIFICATES), true);
    let validity = Validity::from_now(DAYS);
    folder.init(validity)?;
    let hosts: Vec<Host> = HOSTS.iter().filter_map(|host| host.parse().ok()).collect();
    for node in &manifest.nodes {
        folder.node(node.id, &hosts, validity)?;
    }
    let made = folder.user(ADMINISTRATOR, &manifest.bootstrap(), validity)?;
    Ok(made.directory.join("client.toml"))
}

/// The section of a node's configuration. Its paths are relative to the file.
pub fn section(node: &ManifestNode) -> SecuritySection {
    let home = Path::new("..").join(CERTIFICATES).join(node_home(node.id));
    let [certificate, key, authorities] =
        ["node.crt", "node.key", "ca.crt"].map(|name| home.join(name));
    SecuritySection::new(certificate, key, authorities)
}
