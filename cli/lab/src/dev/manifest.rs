//! `cluster.json`: the nodes of a cluster on this machine, for programs that connect to them, kill
//! them or start them again.
//!
//! Its paths are absolute while the cluster runs, because programs open them from anywhere. When
//! the cluster stops they become relative to the directory that holds the file, so that the
//! directory can be moved or copied. Absolute paths that a killed cluster left are read as paths
//! below the directory.

use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use ottla_client::ClientConfig;
use ottla_node::config::{Endpoint, NodeConfig, Overrides, RoleName, with_data_dir};
use ottla_node::directory;
use serde::{Deserialize, Serialize};

use super::process;
use crate::Callbacks;

/// The name of a node's data directory beside its configuration file.
pub const DATA: &str = "data";

/// The name of a node's directory in that of the cluster.
pub fn node_home(id: i32) -> String {
    format!("node-{id}")
}

/// The directory of the drills of a cluster. The process that runs one holds its lock.
pub fn drills_home(cluster: &Path) -> PathBuf {
    cluster.join("drills")
}

/// A cluster on this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// In ascending order of id.
    pub nodes: Vec<ManifestNode>,
    /// The client configuration of an administrator, if the cluster is closed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client_config: Option<PathBuf>,
    /// Whether the cluster's directory is removed when the cluster ends.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ephemeral: bool,
    /// The cluster's directory in the absolute paths of the file.
    #[serde(skip)]
    written_in: Option<PathBuf>,
}

/// A node of a cluster on this machine.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestNode {
    pub id: i32,
    pub roles: Vec<RoleName>,
    /// The process that `ottla dev` or a drill last started for the node. [`ManifestNode::running`]
    /// also finds processes that were started otherwise.
    pub pid: Option<u32>,
    /// Its address for clients; absent if it is not a broker.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<Endpoint>,
    pub internal: Endpoint,
    /// Where the other nodes reach it, if not at `internal`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub relay: Option<Endpoint>,
    pub config: PathBuf,
    pub data_dir: PathBuf,
    /// The output of the node's process, if it has one of its own.
    pub log: PathBuf,
}

impl ManifestNode {
    pub fn is_controller(&self) -> bool {
        self.roles.contains(&RoleName::Controller)
    }

    pub fn is_broker(&self) -> bool {
        self.roles.contains(&RoleName::Broker)
    }

    /// Where the other nodes reach it.
    pub fn reached_at(&self) -> &Endpoint {
        self.relay.as_ref().unwrap_or(&self.internal)
    }

    /// The process that runs the node now, whoever started it.
    pub fn running(&self) -> Option<u32> {
        // The lock of a killed process is released only when its last thread has ended.
        directory::holder(&self.data_dir).filter(|pid| !process::is_gone(*pid))
    }

    /// The cluster's directory, if the file has the node's absolute path.
    fn written_in(&self) -> Option<PathBuf> {
        let home = self.config.parent().filter(|home| home.is_absolute())?;
        let is_own = home.file_name()? == node_home(self.id).as_str();
        is_own.then(|| home.parent().map(Path::to_owned))?
    }

    /// The node's roles as text.
    pub fn roles_text(&self) -> &'static str {
        match (self.is_controller(), self.is_broker()) {
            (true, true) => "controller,broker",
            (true, false) => "controller",
            (false, _) => "broker",
        }
    }
}

impl Manifest {
    pub fn new(nodes: Vec<ManifestNode>) -> Manifest {
        Manifest {
            nodes,
            client_config: None,
            ephemeral: false,
            written_in: None,
        }
    }

    /// The path of the description in a cluster's directory.
    pub fn path(directory: &Path) -> PathBuf {
        directory.join("cluster.json")
    }

    /// The cluster in a directory; `None` if there is none.
    pub fn load(directory: &Path) -> anyhow::Result<Option<Manifest>> {
        let path = Manifest::path(directory);
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => {
                return Err(error).with_context(|| format!("cannot read {}", path.display()));
            }
        };
        let mut manifest: Manifest = serde_json::from_str(&text)
            .with_context(|| format!("{} does not describe a cluster", path.display()))?;
        // Files of earlier versions have a client address for controllers too.
        for node in manifest.nodes.iter_mut().filter(|node| !node.is_broker()) {
            node.client = None;
        }
        manifest.written_in = manifest.nodes.iter().find_map(ManifestNode::written_in);
        let written_in = manifest.written_in.clone().unwrap_or_default();
        // Joining an absolute path returns that path.
        manifest.map_paths(|path| directory.join(path.strip_prefix(&written_in).unwrap_or(path)));
        Ok(Some(manifest))
    }

    /// Replaces the absolute paths that earlier versions write into the nodes' configuration files
    /// by relative ones. A path that was edited stays.
    pub fn make_movable(&mut self) -> anyhow::Result<()> {
        let Some(written_in) = self.written_in.take() else {
            return Ok(());
        };
        for node in &self.nodes {
            let written = written_in.join(node_home(node.id)).join(DATA);
            let Ok(text) = fs::read_to_string(&node.config) else {
                // A missing file is written again, and an unreadable one is reported when it is
                // loaded.
                continue;
            };
            if let Some(text) = with_data_dir(&text, &written, DATA) {
                replace(&node.config, &text)?;
            }
        }
        Ok(())
    }

    fn map_paths(&mut self, change: impl Fn(&Path) -> PathBuf) {
        if let Some(path) = &mut self.client_config {
            *path = change(path);
        }
        for node in &mut self.nodes {
            for path in [&mut node.config, &mut node.data_dir, &mut node.log] {
                *path = change(path);
            }
        }
    }

    /// Writes the description of a running cluster atomically.
    pub fn store(&self, directory: &Path) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        replace(&Manifest::path(directory), &text)
    }

    /// Writes the description of a stopped cluster, whose directory may be moved.
    pub fn store_stopped(&self, directory: &Path) -> anyhow::Result<()> {
        let mut written = self.clone();
        written.map_paths(|path| path.strip_prefix(directory).unwrap_or(path).to_owned());
        written.store(directory)
    }

    /// The addresses of all brokers for clients, lowest id first.
    pub fn bootstrap(&self) -> Vec<String> {
        let clients = self.nodes.iter().filter_map(|node| node.client.as_ref());
        clients.map(Endpoint::to_string).collect()
    }

    /// Whether the nodes' configuration has a section `[security]`.
    pub fn is_closed(&self) -> bool {
        let load = |node: &ManifestNode| NodeConfig::load(&node.config, Overrides::default());
        let mut nodes = self.nodes.iter().filter_map(|node| load(node).ok());
        nodes.any(|node| node.security.is_some())
    }

    /// How to reach the cluster, as an administrator if it is closed.
    pub fn client(&self, callbacks: Callbacks) -> anyhow::Result<ClientConfig> {
        let security = self.client_config.as_deref().map(callbacks.client_security);
        Ok(ClientConfig {
            security: security.transpose()?.unwrap_or_default(),
            ..ClientConfig::new(self.bootstrap())
        })
    }

    pub fn node(&self, id: i32) -> Option<&ManifestNode> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Notes which process runs a node.
    pub fn set_pid(&mut self, id: i32, pid: Option<u32>) {
        for node in self.nodes.iter_mut().filter(|node| node.id == id) {
            node.pid = pid;
        }
    }

    pub fn brokers(&self) -> usize {
        self.nodes.iter().filter(|node| node.is_broker()).count()
    }

    pub fn controllers(&self) -> usize {
        self.nodes
            .iter()
            .filter(|node| node.is_controller())
            .count()
    }
}

/// Writes a file atomically.
fn replace(path: &Path, text: &str) -> anyhow::Result<()> {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    fs::File::create(&temporary)
        .and_then(|mut file| file.write_all(text.as_bytes()))
        .and_then(|()| fs::rename(&temporary, path))
        .with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster_in(directory: &Path) -> Manifest {
        let home = directory.join("node-1");
        Manifest::new(vec![ManifestNode {
            id: 1,
            roles: vec![RoleName::Broker],
            pid: None,
            client: Some(Endpoint::loopback(9092)),
            internal: Endpoint::loopback(9093),
            relay: None,
            config: home.join("ottla.toml"),
            data_dir: home.join("data"),
            log: home.join("node.log"),
        }])
    }

    #[test]
    fn a_description_survives_its_file_and_an_empty_directory_has_none() {
        let directory = tempfile::tempdir().unwrap();
        assert_eq!(Manifest::load(directory.path()).unwrap(), None);
        let mut manifest = cluster_in(directory.path());
        manifest.set_pid(1, Some(42));
        manifest.store(directory.path()).unwrap();
        let loaded = Manifest::load(directory.path()).unwrap().unwrap();
        assert_eq!(loaded.nodes, manifest.nodes);
    }

    #[test]
    fn a_stopped_cluster_holds_no_path_of_the_place_that_it_is_in() {
        let directory = tempfile::tempdir().unwrap();
        let (before, after) = (directory.path().join("b"), directory.path().join("a"));
        fs::create_dir(&before).unwrap();
        cluster_in(&before).store(&before).unwrap();
        let config = before.join("node-1/ottla.toml").display().to_string();
        let text = fs::read_to_string(Manifest::path(&before)).unwrap();
        assert!(text.contains(&config), "{text}");
        cluster_in(&before).store_stopped(&before).unwrap();
        let text = fs::read_to_string(Manifest::path(&before)).unwrap();
        assert!(text.contains("\"node-1/ottla.toml\""), "{text}");
        fs::rename(&before, &after).unwrap();
        let moved = Manifest::load(&after).unwrap();
        assert_eq!(moved, Some(cluster_in(&after)));
    }

    #[test]
    fn absolute_paths_of_earlier_versions_follow_the_directory() {
        let directory = tempfile::tempdir().unwrap();
        let (before, after) = (Path::new("/srv/cluster"), directory.path());
        let mut manifest = cluster_in(before);
        manifest.nodes[0].log = "/var/log/mine".into();
        let text = serde_json::to_string(&manifest).unwrap();
        fs::write(Manifest::path(after), text).unwrap();
        let config = after.join("node-1/ottla.toml");
        fs::create_dir(config.parent().unwrap()).unwrap();
        let file = |data: &str| format!("# mine\n[node]\nid = 1\ndata_dir = \"{data}\"\n");

        fs::write(&config, file("/srv/cluster/node-1/data")).unwrap();
        let mut moved = Manifest::load(after).unwrap().unwrap();
        assert_eq!(moved.nodes[0].config, config);
        assert_eq!(moved.nodes[0].data_dir, after.join("node-1/data"));
        assert_eq!(moved.nodes[0].log, Path::new("/var/log/mine"));
        moved.make_movable().unwrap();
        assert_eq!(fs::read_to_string(&config).unwrap(), file("data"));

        fs::write(&config, file("/disk-2/node-1/data")).unwrap();
        let mut edited = Manifest::load(after).unwrap().unwrap();
        edited.make_movable().unwrap();
        let kept = fs::read_to_string(&config).unwrap();
        assert_eq!(kept, file("/disk-2/node-1/data"));
    }
}
