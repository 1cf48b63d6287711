//! A running cluster on this machine.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, bail};
use futures::future::{BoxFuture, FutureExt as _, join_all, select_all};
use ottla_client::ClientConfig;
use ottla_node::config::{DrillsSection, TieredStorageSection};
use ottla_node::config::{Endpoint, NodeConfig, Overrides};
use ottla_node::{Departure, Hooks, Node, directory};
use ottla_views::observe::Expected;

use super::certificates;
use super::manifest::{DATA, Manifest, ManifestNode, drills_home};
use super::place::{Place, lock, open_place, remove_abandoned};
use super::ready::{self, Ready};
use super::shape::{Shape, config_file, describe};
use super::{ports, process};
use crate::Callbacks;
use crate::error::usage;

/// How long a node's process may take to stop before it is killed.
const STOP_PATIENCE: Duration = Duration::from_secs(10);

/// What to start.
#[derive(Debug, Clone)]
pub struct DevOptions {
    /// `None`: the shape that the cluster in the directory has, or three combined nodes.
    pub shape: Option<Shape>,
    pub base_port: Option<u16>,
    pub place: Place,
    /// Whether each node is a process of its own.
    pub processes: bool,
    /// Whether a new cluster is closed.
    pub secure: bool,
    /// The addresses at which the nodes of a new cluster reach each other, by node id, if these are
    /// not the ones on which they listen.
    pub relays: BTreeMap<i32, Endpoint>,
    /// Whether new nodes get `drills.enabled`.
    pub allows_drills: bool,
    /// The object store of a new cluster, instead of a folder in its directory.
    pub store: Option<TieredStorageSection>,
    /// For nodes that run in this process.
    pub hooks: Hooks,
    pub callbacks: Callbacks,
}

/// A node that ended without being stopped.
#[derive(Debug)]
pub struct Ended {
    pub id: i32,
    pub reason: String,
}

/// A running cluster. Dropping it kills its processes; [`DevCluster::stop`] stops them in order.
#[derive(Debug)]
pub struct DevCluster {
    directory: PathBuf,
    manifest: Manifest,
    /// Why the cluster does not use the default ports, if it does not.
    elsewhere: Option<String>,
    running: Running,
    hooks: Hooks,
    callbacks: Callbacks,
    /// Keeps others from starting the same cluster. Released when dropped.
    _lock: File,
    /// Declared last, so that the directory is removed after all files in it are closed.
    _temporary: Option<tempfile::TempDir>,
}

#[derive(Debug)]
enum Running {
    Threads(BTreeMap<i32, Node>),
    Processes(BTreeMap<i32, tokio::process::Child>),
}

impl DevCluster {
    /// Starts every node. The nodes may not serve yet when this returns.
    pub async fn start(options: DevOptions) -> anyhow::Result<DevCluster> {
        let (directory, temporary) = open_place(&options.place)?;
        let lock = lock(&directory)?;
        remove_abandoned(&std::env::temp_dir());
        let (manifest, elsewhere) = prepare(&options, &directory)?;
        let running = if options.processes {
            Running::Processes(BTreeMap::new())
        } else {
            Running::Threads(BTreeMap::new())
        };
        let mut cluster = DevCluster {
            directory,
            manifest,
            elsewhere,
            running,
            hooks: options.hooks,
            callbacks: options.callbacks,
            _lock: lock,
            _temporary: temporary,
        };
        let ids: Vec<i32> = cluster.manifest.nodes.iter().map(|node| node.id).collect();
        for id in ids {
            if let Err(error) = cluster.start_node(id).await {
                cluster.stop().await;
                return Err(error);
            }
        }
        Ok(cluster)
    }

    pub fn manifest(&self) -> &Manifest {
        &self.manifest
    }

    /// How to reach the cluster, as an administrator if it is secured.
    pub fn client(&self) -> anyhow::Result<ClientConfig> {
        self.manifest.client(self.callbacks)
    }

    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// A message about other ports than the default ones, if the cluster uses others.
    pub fn elsewhere(&self) -> Option<&str> {
        self.elsewhere.as_deref()
    }

    /// Whether each node is a process of its own.
    pub fn has_processes(&self) -> bool {
        matches!(self.running, Running::Processes(_))
    }

    /// The process of a drill that works on this cluster.
    pub fn drill(&self) -> Option<u32> {
        let process = directory::holder(&drills_home(&self.directory));
        process.filter(|pid| *pid != std::process::id())
    }

    /// Starts a node that is not running.
    pub async fn start_node(&mut self, id: i32) -> anyhow::Result<()> {
        let node = self
            .manifest
            .node(id)
            .with_context(|| format!("there is no node {id}"))?;
        let pid = match &mut self.running {
            Running::Threads(nodes) => {
                let mut config = NodeConfig::load(&node.config, Overrides::default())?;
                (config.mirror_config_dir).get_or_insert_with(process::mirror_config_dir);
                nodes.insert(id, Node::start(config, self.hooks.clone()).await?);
                Some(std::process::id())
            }
            Running::Processes(children) => {
                let child = process::spawn(node)?;
                let pid = child.id();
                children.insert(id, child);
                pid
            }
        };
        self.manifest.set_pid(id, pid);
        store(&self.manifest, &self.directory)
    }

    /// Kills a node's process with SIGKILL.
    pub async fn kill_node(&mut self, id: i32) -> anyhow::Result<()> {
        let Running::Processes(children) = &mut self.running else {
            bail!("node {id} shares this process, so it cannot be killed alone");
        };
        let mut child = children
            .remove(&id)
            .with_context(|| format!("node {id} is not running"))?;
        child
            .kill()
            .await
            .with_context(|| format!("cannot kill node {id}"))
    }

    /// Waits until a node ends without being stopped.
    pub async fn wait_ended(&mut self) -> Ended {
        let ended = match &mut self.running {
            Running::Threads(nodes) => wait_failed(nodes).await,
            Running::Processes(children) => {
                let (id, status) = wait_exited(children).await;
                children.remove(&id);
                let log = self.manifest.node(id).map(|node| node.log.as_path());
                let reason = match status {
                    Ok(status) => process::ending(status, log.unwrap_or(Path::new(""))),
                    Err(error) => format!("its process cannot be waited for: {error}"),
                };
                return Ended { id, reason };
            }
        };
        if let Running::Threads(nodes) = &mut self.running {
            nodes.remove(&ended.id);
        }
        ended
    }

    /// Waits until every node serves, and says what keeps the cluster from being healthy.
    pub async fn wait_ready(&mut self, at_most: Duration) -> anyhow::Result<Ready> {
        let config = self.client()?;
        let expected = Expected {
            brokers: self.manifest.brokers(),
            controllers: self.manifest.controllers(),
        };
        tokio::select! {
            ready = ready::wait_ready(&config, expected, at_most) => ready,
            ended = self.wait_ended() => {
                Err(anyhow::anyhow!("node {} ended ({})", ended.id, ended.reason))
            }
        }
    }

    /// Stops all nodes at the same time and waits until they have ended. This includes nodes that
    /// were restarted by another process, such as a drill, which is stopped first.
    pub async fn stop(mut self) {
        (self.callbacks.before_stop)();
        let drill = self.drill();
        match std::mem::replace(&mut self.running, Running::Threads(BTreeMap::new())) {
            Running::Threads(nodes) => {
                let nodes = nodes.into_values();
                join_all(nodes.map(|node| node.shutdown(Departure::WithTheCluster))).await;
            }
            Running::Processes(children) => {
                stop_all(drill).await;
                let others = stop_all(adopted(&self.manifest, &children));
                let children = join_all(children.into_values().map(stop_child));
                tokio::join!(others, children);
                // A node that a drill had just started is found once it holds its directory.
                stop_all(adopted(&self.manifest, &BTreeMap::new())).await;
            }
        }
        if let Err(error) = self.manifest.store_stopped(&self.directory) {
            tracing::warn!("{error:#}");
        }
    }
}

/// Processes that run nodes of this cluster and were not started by this one.
fn adopted(manifest: &Manifest, children: &BTreeMap<i32, tokio::process::Child>) -> Vec<u32> {
    let own: Vec<u32> = children.values().filter_map(|child| child.id()).collect();
    let running = manifest.nodes.iter().filter_map(ManifestNode::running);
    let others = running.filter(|pid| !own.contains(pid) && *pid != std::process::id());
    others.collect()
}

async fn stop_all(processes: impl IntoIterator<Item = u32>) {
    let stop = |pid| async move {
        let _ = process::stop_and_wait(pid, STOP_PATIENCE).await;
    };
    join_all(processes.into_iter().map(stop)).await;
}

async fn stop_child(mut child: tokio::process::Child) {
    if let Some(pid) = child.id() {
        // If the signal fails, the process is killed below.
        let _ = process::stop_with_cluster(pid);
    }
    if tokio::time::timeout(STOP_PATIENCE, child.wait())
        .await
        .is_err()
    {
        let _ = child.kill().await;
    }
}

async fn wait_failed(nodes: &BTreeMap<i32, Node>) -> Ended {
    if nodes.is_empty() {
        return std::future::pending().await;
    }
    let failures = nodes.iter().map(|(id, node)| {
        let (id, failed) = (*id, node.wait_failed());
        async move {
            Ended {
                id,
                reason: failed.await,
            }
        }
        .boxed()
    });
    select_all(failures).await.0
}

async fn wait_exited(
    children: &mut BTreeMap<i32, tokio::process::Child>,
) -> (i32, std::io::Result<ExitStatus>) {
    if children.is_empty() {
        return std::future::pending().await;
    }
    let exits = children.iter_mut().map(
        |(id, child)| -> BoxFuture<'_, (i32, std::io::Result<ExitStatus>)> {
            async move { (*id, child.wait().await) }.boxed()
        },
    );
    select_all(exits).await.0
}

/// Writes the cluster's description. On a full disk the one that is there stays, so that the
/// cluster starts and something in it can be deleted.
fn store(manifest: &Manifest, directory: &Path) -> anyhow::Result<()> {
    let stored = manifest.store(directory);
    let is_full = |error: &anyhow::Error| {
        let cause = error.downcast_ref::<std::io::Error>();
        cause.is_some_and(directory::is_disk_full)
    };
    match stored {
        Err(error) if is_full(&error) && Manifest::path(directory).exists() => {
            tracing::warn!("{error:#}; it may name processes of an earlier start");
            Ok(())
        }
        stored => stored,
    }
}

/// Loads the description of the cluster in the directory, or makes a new one. Writes the nodes'
/// configuration files that do not exist; existing ones may have been edited and stay.
fn prepare(options: &DevOptions, directory: &Path) -> anyhow::Result<(Manifest, Option<String>)> {
    let mut elsewhere = None;
    let mut manifest = match Manifest::load(directory)? {
        Some(mut manifest) => {
            reuse(&manifest, options, directory)?;
            manifest.make_movable()?;
            manifest
        }
        None => {
            let shape = options.shape.unwrap_or(Shape::Combined { nodes: 3 });
            let chosen = ports::choose(shape.count(), options.base_port)?;
            let mut manifest = describe(shape, &chosen.ports, directory);
            for node in &mut manifest.nodes {
                node.relay = options.relays.get(&node.id).cloned();
            }
            if options.secure {
                manifest.client_config = Some(certificates::make(&manifest, directory)?);
            }
            elsewhere = chosen.taken.map(|port| moved_text(port, &manifest));
            manifest
        }
    };
    for node in &manifest.nodes {
        if node.config.exists() {
            continue;
        }
        let home = node.config.parent().unwrap_or(directory);
        let mut file = config_file(&manifest, node);
        file.tiered_storage = options.store.clone().or(file.tiered_storage);
        file.drills = options
            .allows_drills
            .then_some(DrillsSection { enabled: true });
        let text = toml::to_string(&file).context("cannot write TOML")?;
        directory::make_private(&home.join(DATA))
            .and_then(|()| fs::write(&node.config, text))
            .with_context(|| format!("cannot write {}", node.config.display()))?;
    }
    manifest.ephemeral = matches!(options.place, Place::Temporary);
    store(&manifest, directory)?;
    Ok((manifest, elsewhere))
}

/// Explains that the cluster uses other ports because a default one is in use.
fn moved_text(taken: u16, manifest: &Manifest) -> String {
    format!(
        "port {taken} is in use on this machine, so clients connect to {} instead of 127.0.0.1:{}",
        manifest.bootstrap().join(","),
        ports::DEFAULT_BASE,
    )
}

/// Checks that an existing cluster matches the options and that none of its nodes is running.
fn reuse(manifest: &Manifest, options: &DevOptions, directory: &Path) -> anyhow::Result<()> {
    let shape = Shape::of(manifest);
    if options.shape.is_some_and(|asked| asked != shape) {
        return Err(usage(format_args!(
            "the cluster in {} has other nodes ({shape}); omit the number of nodes, or use another \
             --data-dir",
            directory.display()
        )));
    }
    if options.secure && manifest.client_config.is_none() {
        return Err(usage(format_args!(
            "the cluster in {} is open; omit --secure, or use another --data-dir",
            directory.display()
        )));
    }
    let first = manifest.nodes.iter().find_map(|node| node.client.as_ref());
    if let (Some(asked), Some(first)) = (options.base_port, first.map(Endpoint::port))
        && asked != first
    {
        return Err(usage(format_args!(
            "the first port of the cluster in {} is {first}, not {asked}; omit --base-port, or use \
             another --data-dir",
            directory.display()
        )));
    }
    for node in &manifest.nodes {
        if let Some(process) = directory::holder(&node.data_dir) {
            let reason = anyhow::anyhow!(
                "node {} of this cluster already runs as process {process}: stop it, or run \
                 another cluster in another --data-dir",
                node.id
            );
            return Err(reason);
        }
        if let Some(client) = &node.client {
            ports::require_free(client.port())?;
        }
        ports::require_free(node.internal.port())?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::time::Instant;

    use super::*;
    use crate::error::is_usage;

    fn options(shape: Option<Shape>, directory: &Path) -> DevOptions {
        DevOptions {
            store: None,
            shape,
            base_port: None,
            place: Place::Directory(directory.to_owned()),
            processes: false,
            secure: false,
            relays: BTreeMap::new(),
            allows_drills: false,
            hooks: Hooks::default(),
            callbacks: Callbacks::default(),
        }
    }

    #[test]
    fn a_directory_keeps_its_cluster_and_its_edited_files() {
        let directory = tempfile::tempdir().unwrap();
        let two = Some(Shape::Combined { nodes: 2 });
        let (first, _) = prepare(&options(two, directory.path()), directory.path()).unwrap();
        let edited = format!(
            "{}# mine\n",
            fs::read_to_string(&first.nodes[0].config).unwrap()
        );
        fs::write(&first.nodes[0].config, &edited).unwrap();
        let (again, _) = prepare(&options(None, directory.path()), directory.path()).unwrap();
        assert_eq!(again, first);
        assert_eq!(fs::read_to_string(&again.nodes[0].config).unwrap(), edited);
        let three = options(Some(Shape::Combined { nodes: 3 }), directory.path());
        let refused = prepare(&three, directory.path()).unwrap_err();
        assert!(is_usage(&refused), "{refused:#}");
        let refused = refused.to_string();
        assert!(refused.contains("has other nodes (2 nodes)"), "{refused}");
    }

    #[test]
    fn what_a_node_stores_is_for_nobody_else_to_read() {
        use std::os::unix::fs::PermissionsExt as _;
        let directory = tempfile::tempdir().unwrap();
        let one = options(Some(Shape::Combined { nodes: 1 }), directory.path());
        prepare(&one, directory.path()).unwrap();
        let data = fs::metadata(directory.path().join("node-1").join(DATA)).unwrap();
        assert_eq!(data.permissions().mode() & 0o077, 0);
    }

    #[test]
    fn a_renamed_directory_has_the_same_cluster() {
        let parent = tempfile::tempdir().unwrap();
        let (before, after) = (parent.path().join("b"), parent.path().join("a"));
        fs::create_dir(&before).unwrap();
        let one = Some(Shape::Combined { nodes: 1 });
        let (first, _) = prepare(&options(one, &before), &before).unwrap();
        fs::rename(&before, &after).unwrap();
        let (again, _) = prepare(&options(None, &after), &after).unwrap();
        assert_eq!(again.bootstrap(), first.bootstrap());
        let node = NodeConfig::load(&again.nodes[0].config, Overrides::default()).unwrap();
        assert_eq!(node.data_dir, after.join("node-1/data"));
        assert!(!before.exists());
    }

    #[tokio::test]
    async fn a_cluster_on_a_full_disk_stays_up_and_says_so() {
        let directory = tempfile::tempdir().unwrap();
        let one = options(Some(Shape::Combined { nodes: 1 }), directory.path());
        let (manifest, _) = prepare(&one, directory.path()).unwrap();
        // A reserve that no disk has stands for one that is full.
        let config = &manifest.nodes[0].config;
        let text = fs::read_to_string(config).unwrap();
        let reserve = |line: &str| match line.starts_with("disk_reserve_bytes") {
            true => format!("disk_reserve_bytes = {}\n", 1_u64 << 40),
            false => format!("{line}\n"),
        };
        fs::write(config, text.lines().map(reserve).collect::<String>()).unwrap();
        let mut cluster = DevCluster::start(one).await.unwrap();
        let patience = Duration::from_secs(60);
        let deadline = Instant::now() + patience;
        // A busy broker may not say in time how much space it has.
        let ready = loop {
            let ready = cluster.wait_ready(patience).await.unwrap();
            if !ready.warnings.is_empty() || Instant::now() >= deadline {
                break ready;
            }
        };
        let [warning] = ready.warnings.as_slice() else {
            panic!("{:?}", ready.warnings);
        };
        assert!(warning.contains("disk_reserve_bytes"), "{warning}");
        let topic = ottla_client::NewTopic::new("t");
        let admin = ready.client.admin();
        admin.create_topic(topic).await.unwrap();
        admin.delete_topic("t").await.unwrap();
        drop(ready);
        cluster.stop().await;
    }

    #[test]
    fn the_port_that_a_cluster_has_may_be_said_again_and_no_other() {
        let directory = tempfile::tempdir().unwrap();
        let one = options(Some(Shape::Combined { nodes: 1 }), directory.path());
        let (first, _) = prepare(&one, directory.path()).unwrap();
        let port = first.nodes[0].client.as_ref().unwrap().port();
        let at = |port| DevOptions {
            base_port: Some(port),
            ..one.clone()
        };
        let (again, _) = prepare(&at(port), directory.path()).unwrap();
        assert_eq!(again, first);
        let refused = prepare(&at(port - 1), directory.path()).unwrap_err();
        assert!(is_usage(&refused), "{refused:#}");
        let refused = refused.to_string();
        assert!(
            refused.contains(&format!("{port}, not {}", port - 1)),
            "{refused}"
        );
    }

    #[test]
    fn a_node_that_still_runs_is_named_before_its_ports() {
        let directory = tempfile::tempdir().unwrap();
        let one = options(Some(Shape::Combined { nodes: 1 }), directory.path());
        let (manifest, _) = prepare(&one, directory.path()).unwrap();
        let node = &manifest.nodes[0];
        let port = node.client.as_ref().unwrap().port();
        let _listener = std::net::TcpListener::bind(("127.0.0.1", port)).unwrap();
        let _lock = directory::DirectoryLock::take(&node.data_dir).unwrap();
        let refused = prepare(&one, directory.path()).unwrap_err().to_string();
        let process = std::process::id();
        let said = format!("node 1 of this cluster already runs as process {process}");
        assert!(refused.contains(&said), "{refused}");
    }

    #[tokio::test]
    async fn a_whole_cluster_stops_at_once_and_leaves_its_logs_clean() {
        let directory = tempfile::tempdir().unwrap();
        let mut cluster = DevCluster::start(options(None, directory.path()))
            .await
            .unwrap();
        let data = |node: &ManifestNode| node.data_dir.clone();
        let nodes: Vec<PathBuf> = cluster.manifest().nodes.iter().map(data).collect();
        let patience = Duration::from_secs(60);
        let ready = cluster.wait_ready(patience).await.unwrap();
        assert_eq!(ready.warnings, [""; 0]);
        drop(ready);
        let began = Instant::now();
        cluster.stop().await;
        // Nodes that wait to be released by each other wait for the session timeout, 3 seconds.
        assert!(
            began.elapsed() < Duration::from_secs(2),
            "{:?}",
            began.elapsed()
        );
        for node in nodes {
            assert!(
                node.join("broker/clean-shutdown").is_file(),
                "{}",
                node.display()
            );
        }
    }

    #[test]
    fn a_cluster_that_is_not_on_the_default_port_says_where_it_is_and_why() {
        let shape = Shape::Isolated {
            controllers: 1,
            brokers: 2,
        };
        let ports = [(30_001, 30_002), (30_003, 30_004), (30_005, 30_006)];
        let manifest = describe(shape, &ports, Path::new("d"));
        assert_eq!(
            moved_text(9092, &manifest),
            "port 9092 is in use on this machine, so clients connect to \
             127.0.0.1:30001,127.0.0.1:30003 instead of 127.0.0.1:9092"
        );
    }

    #[test]
    fn a_node_that_somebody_else_runs_is_found() {
        let directory = tempfile::tempdir().unwrap();
        let manifest = describe(
            Shape::Combined { nodes: 2 },
            &[(9092, 9093), (9094, 9095)],
            directory.path(),
        );
        let data = &manifest.nodes[1].data_dir;
        fs::create_dir_all(data).unwrap();
        assert_eq!(manifest.nodes[1].running(), None);
        // The other process: it holds the lock and has noted itself, and cluster.json knows it not.
        let lock = data.join("lock");
        let mut other = std::process::Command::new("flock")
            .arg(&lock)
            .args(["sh", "-c", "echo $$ > \"$0\"; echo up; read end"])
            .arg(&lock)
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let mut up = [0; 2];
        std::io::Read::read_exact(other.stdout.as_mut().unwrap(), &mut up).unwrap();
        let found = adopted(&manifest, &BTreeMap::new());
        drop(other.stdin.take());
        other.wait().unwrap();
        let pid: u32 = fs::read_to_string(&lock).unwrap().trim().parse().unwrap();
        assert_eq!(found, [pid]);
        assert_eq!(adopted(&manifest, &BTreeMap::new()), [0; 0]);
    }
}
