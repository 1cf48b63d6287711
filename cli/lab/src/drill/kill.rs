//! The cluster that a drill works on: its own, or one that `ottla dev --processes` runs. Has its
//! nodes fail, and ends the failure.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, bail};
use ottla_client::v1::DescribeQuorumResponse;
use ottla_client::{Client, ClientConfig};
use ottla_node::Hooks;
use ottla_node::config::{NodeConfig, Overrides};
use ottla_node::directory::holder;
use ottla_views::drills::Target;
use ottla_views::observe::{self, Expected};
use ottla_views::text::joined;
use rustix::process::Signal;
use tokio::time::{Instant, sleep};

use super::full_disk;
use super::paused::Paused;
use super::relay::Relays;
use crate::Callbacks;
use crate::dev::{self, DevCluster, DevOptions, Manifest, ManifestNode, Place, Shape};
use crate::error::{is_usage, timed_out, usage};

/// How often the nodes' processes are checked.
const LOOK_INTERVAL: Duration = Duration::from_millis(100);

/// How long a cluster may take to become healthy.
pub const HEALTHY_PATIENCE: Duration = Duration::from_secs(60);
/// How long nodes may take to join a cluster that starts.
const JOINING_PATIENCE: Duration = Duration::from_secs(15);
/// How long a node may take to stop in order.
const STOP_PATIENCE: Duration = Duration::from_secs(60);

/// A cluster whose nodes can fail one by one.
pub enum Victims {
    /// Started for the drill, and removed when it ends.
    Own(Box<Own>),
    Running(Running),
}

/// A cluster of the drill's own.
pub struct Own {
    cluster: DevCluster,
    /// Between its nodes, if one of them is to be cut off.
    relays: Option<Relays>,
}

/// A running cluster of `ottla dev`. If the drill is stopped, nodes that it killed are started
/// again, and one that it paused continues.
pub struct Running {
    /// Describes the cluster.
    directory: PathBuf,
    manifest: Manifest,
    /// The process of `ottla dev`, if it still runs.
    cluster: Option<u32>,
    /// The nodes that are killed or stopped.
    down: BTreeSet<i32>,
    callbacks: Callbacks,
}

impl Running {
    fn new(directory: &Path, manifest: Manifest, callbacks: Callbacks) -> Running {
        Running {
            directory: directory.to_owned(),
            manifest,
            cluster: holder(directory),
            down: BTreeSet::new(),
            callbacks,
        }
    }

    fn node(&self, id: i32) -> anyhow::Result<&ManifestNode> {
        let node = self.manifest.node(id);
        node.with_context(|| format!("there is no node {id}"))
    }

    fn restart(&mut self, id: i32) -> anyhow::Result<()> {
        self.down.remove(&id);
        if self.cluster.is_some() && holder(&self.directory) != self.cluster {
            bail!("the cluster was stopped during the drill");
        }
        let pid = dev::spawn_detached(self.node(id)?)?;
        self.manifest.set_pid(id, Some(pid));
        self.manifest.store(&self.directory)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        for id in std::mem::take(&mut self.down) {
            if let Err(error) = self.restart(id) {
                tracing::warn!("node {id} was killed and cannot be started again: {error:#}");
            }
        }
    }
}

impl Victims {
    /// Starts a cluster for the drill, with relays between its nodes if one is to be cut off.
    pub async fn own(
        shape: Shape,
        target: Target,
        callbacks: Callbacks,
    ) -> anyhow::Result<Victims> {
        let mut relays = None;
        if target == Target::Isolate {
            let ids = shape.nodes().into_iter().map(|(id, _)| id);
            relays = Some(Relays::open(ids).await.context("cannot open relays")?);
        }
        let addresses = relays.as_ref().map(Relays::addresses).transpose();
        let options = DevOptions {
            shape: Some(shape),
            base_port: None,
            place: Place::Temporary,
            processes: true,
            secure: false,
            store: None,
            allows_drills: target.degrades(),
            relays: addresses.context("cannot open relays")?.unwrap_or_default(),
            hooks: Hooks::default(),
            callbacks,
        };
        let cluster = DevCluster::start(options).await?;
        if let Some(relays) = &mut relays {
            for node in &cluster.manifest().nodes {
                relays.lead_to(node.id, node.internal.port());
            }
        }
        Ok(Victims::Own(Box::new(Own { cluster, relays })))
    }

    /// Uses a running cluster. `client_config` is for one that is closed and does not say how to
    /// connect.
    pub fn running(
        directory: &Path,
        client_config: Option<&Path>,
        callbacks: Callbacks,
    ) -> anyhow::Result<Victims> {
        // The description of a running cluster has absolute paths, and is written again.
        let resolved = std::fs::canonicalize(directory);
        let directory = resolved.as_deref().unwrap_or(directory);
        let mut manifest = Manifest::load(directory)?.ok_or_else(|| {
            usage(format_args!(
                "there is no cluster in {}; start one with: ottla dev --processes --data-dir {}",
                directory.display(),
                directory.display()
            ))
        })?;
        if let Some(obstacle) = obstacle_now(directory, &manifest) {
            return Err(usage(obstacle));
        }
        manifest.make_movable()?;
        if manifest.client_config.is_none() && manifest.is_closed() {
            manifest.client_config = client_config.map(std::path::absolute).transpose()?;
        }
        Ok(Victims::Running(Running::new(
            directory, manifest, callbacks,
        )))
    }

    /// The cluster's directory.
    pub fn directory(&self) -> &Path {
        match self {
            Victims::Own(own) => own.cluster.directory(),
            Victims::Running(running) => &running.directory,
        }
    }

    pub fn manifest(&self) -> &Manifest {
        match self {
            Victims::Own(own) => own.cluster.manifest(),
            Victims::Running(running) => &running.manifest,
        }
    }

    /// How to reach the cluster, as an administrator if it is secured.
    pub fn client(&self) -> anyhow::Result<ClientConfig> {
        match self {
            Victims::Own(own) => own.cluster.client(),
            Victims::Running(running) => running.manifest.client(running.callbacks),
        }
    }

    /// How many nodes a healthy cluster has.
    fn expected(&self) -> Expected {
        Expected {
            brokers: self.manifest().brokers(),
            controllers: self.manifest().controllers(),
        }
    }

    /// Waits until every node is there and every replica in sync.
    pub async fn wait_healthy(&self) -> anyhow::Result<ottla_client::Client> {
        let config = self.client()?;
        dev::wait_healthy(&config, self.expected(), HEALTHY_PATIENCE).await
    }

    /// Like [`Victims::wait_healthy`], before the first kill. A node that is not running ends the
    /// wait with an error, because nothing would start it.
    pub async fn wait_ready(&self) -> anyhow::Result<()> {
        let dead = async {
            let Victims::Running(running) = self else {
                return std::future::pending().await;
            };
            loop {
                if let Some(obstacle) = obstacle_now(&running.directory, &running.manifest) {
                    return usage(obstacle);
                }
                sleep(LOOK_INTERVAL).await;
            }
        };
        tokio::select! {
            healthy = self.wait_healthy() => self.check_nodes(&healthy?).await,
            error = dead => Err(error),
            error = self.changed() => Err(error),
        }
    }

    /// Ends if the cluster has other nodes. It would never count as healthy.
    async fn changed(&self) -> anyhow::Error {
        loop {
            // The nodes of a cluster that starts join one after the other.
            sleep(JOINING_PATIENCE).await;
            let Ok(config) = self.client() else {
                continue;
            };
            let Ok(client) = Client::connect(config).await else {
                continue;
            };
            match self.check_nodes(&client).await {
                Err(error) if is_usage(&error) => return error,
                _ => {}
            }
        }
    }

    /// A drill starts what it kills, so it has to know all nodes.
    async fn check_nodes(&self, client: &Client) -> anyhow::Result<()> {
        let nodes = &self.manifest().nodes;
        let known = |is: fn(&ManifestNode) -> bool| -> BTreeSet<i32> {
            nodes.iter().filter(|it| is(it)).map(|it| it.id).collect()
        };
        let brokers = client.admin().describe_cluster().await?.brokers;
        let brokers = brokers.iter().map(|it| it.node_id).collect();
        let voters = client.admin().describe_quorum().await?.voters;
        let voters = voters.iter().map(|it| it.node_id).collect();
        let is_same = known(ManifestNode::is_broker) == brokers
            && known(ManifestNode::is_controller) == voters;
        match is_same {
            true => Ok(()),
            false => Err(usage(
                "nodes were added or removed since `ottla dev` made this cluster, and a drill can \
                 start only those that it made; leave out --data-dir to drill a new cluster",
            )),
        }
    }

    /// The process that runs a node.
    fn process(&self, id: i32) -> anyhow::Result<u32> {
        let node = self.manifest().node(id);
        let node = node.with_context(|| format!("there is no node {id}"))?;
        let process = match self {
            Victims::Own(_) => node.pid,
            Victims::Running(_) => node.running(),
        };
        process.with_context(|| format!("node {id} is not running"))
    }

    /// How long a broker counts as alive although it is silent.
    pub fn session_timeout(&self, id: i32) -> anyhow::Result<Duration> {
        let node = self.manifest().node(id);
        let node = node.with_context(|| format!("there is no node {id}"))?;
        let config = NodeConfig::load(&node.config, Overrides::default())?;
        Ok(config.controller.session_timeout)
    }

    /// Waits until a node that was started at `since` votes, if it is a controller. Health tells
    /// only after a second that a controller is missing.
    pub async fn wait_voting(
        &self,
        client: &Client,
        id: i32,
        since: Instant,
    ) -> anyhow::Result<()> {
        let manifest = self.manifest();
        if !manifest.node(id).is_some_and(ManifestNode::is_controller) {
            return Ok(());
        }
        let deadline = Instant::now() + HEALTHY_PATIENCE;
        loop {
            let quorum = observe::quorum(client).await;
            if quorum.is_some_and(|quorum| has_voted(&quorum, id, since.elapsed())) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                return Err(timed_out(format_args!(
                    "controller {id} was started and does not vote"
                )));
            }
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Kills a node without warning and waits until its process is gone.
    pub async fn kill(&mut self, id: i32) -> anyhow::Result<()> {
        let process = self.process(id)?;
        match self {
            Victims::Own(own) => own.cluster.kill_node(id).await,
            Victims::Running(running) => {
                running.down.insert(id);
                dev::kill_and_wait(process).await
            }
        }
    }

    /// Kills all nodes at once.
    pub async fn kill_all(&mut self) -> anyhow::Result<()> {
        let ids = self.ids();
        let processes = ids.iter().map(|id| self.process(*id));
        let processes: Vec<u32> = processes.collect::<anyhow::Result<_>>()?;
        if let Victims::Running(running) = self {
            running.down.extend(&ids);
        }
        for process in &processes {
            dev::send(*process, Signal::KILL)?;
        }
        for (id, process) in ids.into_iter().zip(processes) {
            match self {
                Victims::Own(own) => own.cluster.kill_node(id).await?,
                Victims::Running(_) => dev::kill_and_wait(process).await?,
            }
        }
        Ok(())
    }

    /// The ids of all nodes.
    pub fn ids(&self) -> Vec<i32> {
        self.manifest().nodes.iter().map(|node| node.id).collect()
    }

    /// Stops a node in order, as an operator does, and waits until its process is gone.
    pub async fn stop(&mut self, id: i32) -> anyhow::Result<()> {
        let process = self.process(id)?;
        if let Victims::Running(running) = self {
            running.down.insert(id);
        }
        dev::send(process, Signal::TERM)?;
        if !dev::wait_gone(process, STOP_PATIENCE).await {
            bail!(
                "node {id} did not stop within {} s",
                STOP_PATIENCE.as_secs()
            );
        }
        match self {
            // The process has ended; this only collects it.
            Victims::Own(own) => own.cluster.kill_node(id).await,
            Victims::Running(_) => Ok(()),
        }
    }

    /// Starts a killed node again, with the command it was started with.
    pub async fn restart(&mut self, id: i32) -> anyhow::Result<()> {
        match self {
            Victims::Own(own) => own.cluster.start_node(id).await,
            Victims::Running(running) => running.restart(id),
        }
    }

    /// Pauses a node's process, until the result is dropped.
    pub fn pause(&self, id: i32) -> anyhow::Result<Paused> {
        Paused::new(self.process(id)?)
    }

    /// Cuts a node off from the other nodes, until [`Victims::reconnect`].
    pub fn cut_off(&self, id: i32) -> anyhow::Result<()> {
        self.relays()?.cut(id, self.process(id)?)
    }

    pub fn reconnect(&self) -> anyhow::Result<()> {
        self.relays()?.mend();
        Ok(())
    }

    fn relays(&self) -> anyhow::Result<&Relays> {
        let relays = match self {
            Victims::Own(own) => own.relays.as_ref(),
            Victims::Running(_) => None,
        };
        relays.context("the nodes of this cluster reach each other directly")
    }

    /// Has a node's disk count as full, until [`Victims::empty_disk`].
    pub fn fill_disk(&self, id: i32) -> anyhow::Result<()> {
        full_disk::fill(self.directory(), id).context("cannot write beside the drill's journal")
    }

    pub fn empty_disk(&self, id: i32) -> anyhow::Result<()> {
        full_disk::empty(self.directory(), id).context("cannot remove a file of the drill")
    }

    /// Stops the drill's own cluster. A cluster that was running before keeps running.
    pub async fn release(self) {
        if let Victims::Own(own) = self {
            own.cluster.stop().await;
        }
    }
}

/// Whether a controller has answered the active one, or is active, since it was started.
fn has_voted(quorum: &DescribeQuorumResponse, id: i32, started_ago: Duration) -> bool {
    // Only the active controller knows whom it has heard.
    let contacts = || {
        quorum
            .voters
            .iter()
            .filter_map(|it| Some((it.node_id, it.last_contact_ms?)))
    };
    let is_recent = |(voter, silence): (i32, i64)| {
        let silence = Duration::from_millis(u64::try_from(silence).unwrap_or_default());
        voter == id && silence < started_ago
    };
    contacts().any(is_recent) || (quorum.leader_id == Some(id) && contacts().next().is_some())
}

/// The reason why a drill cannot run on a cluster in its present state.
pub fn obstacle_now(directory: &Path, manifest: &Manifest) -> Option<String> {
    let running = |node: &ManifestNode| (node.id, node.running());
    let running: Vec<_> = manifest.nodes.iter().map(running).collect();
    obstacle(directory, manifest, &running, holder(directory))
}

/// The reason why a drill cannot run on a cluster, with the remedy. `running` has the process of
/// each node. `cluster` is the process of `ottla dev`, which runs all nodes itself unless it was
/// started with `--processes`.
fn obstacle(
    directory: &Path,
    manifest: &Manifest,
    running: &[(i32, Option<u32>)],
    cluster: Option<u32>,
) -> Option<String> {
    let shown = directory.display();
    let start = match manifest.ephemeral {
        true => "ottla dev --processes".to_owned(),
        false => format!("ottla dev --processes --data-dir {shown}"),
    };
    let dead: Vec<i32> = running
        .iter()
        .filter(|(_, pid)| pid.is_none())
        .map(|(id, _)| *id)
        .collect();
    if dead.len() == running.len() {
        return Some(format!(
            "the cluster in {shown} is not running; start it with: {start}"
        ));
    }
    if running
        .iter()
        .any(|(_, pid)| pid.is_some() && *pid == cluster)
    {
        return Some(format!(
            "the nodes of the cluster in {shown} share one process, so none can be killed alone; \
             stop it and start it with: {start}"
        ));
    }
    let first = manifest.node(*dead.first()?)?;
    let (noun, verb) = match dead.len() {
        1 => ("node", "is"),
        _ => ("nodes", "are"),
    };
    Some(format!(
        "{noun} {} of the cluster in {shown} {verb} not running, and a drill begins with a \
         healthy cluster; start what is missing with: ottla server --config {}",
        joined(&dead),
        first.config.display()
    ))
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::QuorumReplica;

    use super::*;

    #[tokio::test]
    async fn a_drill_does_not_wait_for_a_node_that_nobody_starts() {
        let manifest = Manifest::new(vec![node(1), node(2)]);
        let victims =
            Victims::Running(Running::new(Path::new("d"), manifest, Callbacks::default()));
        // Far below the patience with a cluster that becomes healthy.
        let refused = tokio::time::timeout(Duration::from_secs(10), victims.wait_ready());
        let error = refused.await.unwrap().unwrap_err();
        assert!(is_usage(&error), "{error:#}");
        assert!(error.to_string().contains("is not running"), "{error}");
    }

    #[test]
    fn a_controller_votes_once_it_was_heard_after_its_start() {
        let voter = |node_id, last_contact_ms| QuorumReplica {
            node_id,
            last_contact_ms,
            ..QuorumReplica::default()
        };
        let mut quorum = DescribeQuorumResponse {
            leader_id: Some(1),
            voters: vec![voter(1, None), voter(2, Some(300)), voter(3, Some(10))],
            ..DescribeQuorumResponse::default()
        };
        let started = Duration::from_millis(200);
        assert!(has_voted(&quorum, 1, started) && has_voted(&quorum, 3, started));
        assert!(!has_voted(&quorum, 2, started), "that was its predecessor");
        // A follower answered, which still names the leader that has died.
        quorum.voters = vec![voter(1, None), voter(2, None), voter(3, None)];
        assert!(!has_voted(&quorum, 1, started));
    }

    fn node(id: i32) -> ManifestNode {
        ManifestNode {
            id,
            roles: Vec::new(),
            pid: None,
            client: None,
            internal: ottla_node::config::Endpoint::loopback(9093),
            relay: None,
            config: format!("d/node-{id}/ottla.toml").into(),
            data_dir: "d".into(),
            log: "l".into(),
        }
    }

    fn found(running: [Option<u32>; 3], cluster: Option<u32>) -> Option<String> {
        let manifest = Manifest::new([1, 2, 3].map(node).to_vec());
        let running: Vec<_> = (1..).zip(running).collect();
        obstacle(Path::new("d"), &manifest, &running, cluster)
    }

    #[test]
    fn a_cluster_of_processes_that_all_run_can_be_drilled() {
        assert_eq!(found([Some(11), Some(12), Some(13)], Some(10)), None);
        // Its nodes go on when they were restarted by hand and ottla dev has ended.
        assert_eq!(found([Some(11), Some(12), Some(13)], None), None);
    }

    #[test]
    fn a_node_that_is_dead_already_is_named_with_the_remedy() {
        let one = found([Some(11), None, Some(13)], Some(10)).unwrap();
        assert!(
            one.starts_with("node 2 of the cluster in d is not running"),
            "{one}"
        );
        assert!(
            one.ends_with("ottla server --config d/node-2/ottla.toml"),
            "{one}"
        );
        let two = found([None, Some(12), None], Some(10)).unwrap();
        assert!(two.starts_with("nodes 1,3 of the cluster"), "{two}");
    }

    #[test]
    fn a_cluster_that_is_stopped_or_in_one_process_is_told_apart() {
        let stopped = found([None, None, None], None).unwrap();
        assert!(
            stopped.contains("is not running; start it with"),
            "{stopped}"
        );
        let shared = found([Some(10), Some(10), Some(10)], Some(10)).unwrap();
        assert!(shared.contains("share one process"), "{shared}");
    }
}
