//! A drill on a cluster of this machine: write and read, go through the rounds, then audit.

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use ottla_client::{Client, ClientConfig, NewTopic};
use ottla_model::drill::topic_name;
use ottla_views::drills::Target;

use super::deployed::{DeployedDrill, DeployedOptions};
use super::journal::{Journal, abandoned_topics};
use super::kill::Victims;
use super::load::Load;
use super::report::Report;
use super::rounds::Rounds;
use super::workload::{Workload, delete};
use crate::dev::Shape;
use crate::error::usage;
use crate::{Callbacks, Progress};

pub const PARTITIONS: usize = 12;
/// How long a degraded node may take to return after its fault.
const PROBATION_TIMEOUT: Duration = Duration::from_secs(180);

/// The options of a drill.
#[derive(Debug, Clone)]
pub struct DrillOptions {
    pub target: Target,
    pub times: u32,
    pub slo: Option<Duration>,
    /// A running cluster's directory; `None` starts one of this shape.
    pub data_dir: Option<PathBuf>,
    /// How to connect to a running cluster that is closed and does not say it.
    pub client_config: Option<PathBuf>,
    pub shape: Shape,
    pub rate: u32,
    pub callbacks: Callbacks,
}

/// Runs a drill.
pub async fn run(options: &DrillOptions) -> anyhow::Result<Report> {
    let (target, callbacks) = (options.target, options.callbacks);
    let mut victims = match &options.data_dir {
        _ if target == Target::Rack => {
            return Err(usage(
                "a rack drill needs a deployed cluster; name it with --bootstrap",
            ));
        }
        Some(_) if target == Target::Isolate => return Err(cannot_be_cut()),
        Some(directory) => {
            Victims::running(directory, options.client_config.as_deref(), callbacks)?
        }
        None => {
            (callbacks.progress)("starting a cluster for the drill");
            Victims::own(options.shape, target, callbacks).await?
        }
    };
    if target.degrades() {
        let report = drill_under_lease(options, &victims).await;
        victims.release().await;
        return report;
    }
    let directory = victims.directory();
    let journal = Journal::begin(directory, target, options.times, options.slo).await;
    let report = match journal {
        Ok(mut journal) => {
            let report = drill(options, &mut victims, &mut journal).await;
            journal.end(&report);
            report
        }
        Err(error) => Err(error),
    };
    victims.release().await;
    report
}

/// Only a node itself can slow its disk or its link down, so these drills run as on a deployed
/// cluster.
async fn drill_under_lease(options: &DrillOptions, victims: &Victims) -> anyhow::Result<Report> {
    victims.wait_ready().await?;
    let options = DeployedOptions {
        target: options.target,
        times: options.times,
        slo: options.slo,
        rate: options.rate,
        named: None,
        duration: None,
        healthy_timeout: PROBATION_TIMEOUT,
        progress: options.callbacks.progress,
    };
    let drill = DeployedDrill::plan(victims.client()?, options).await?;
    let mut report = drill.run(&AtomicBool::new(false)).await?;
    match report.deployment.take().and_then(|it| it.stopped) {
        Some(reason) => Err(anyhow::anyhow!(reason)),
        None => Ok(report),
    }
}

fn cannot_be_cut() -> anyhow::Error {
    usage(
        "the nodes of a running cluster reach each other directly, so none can be cut off; omit \
         --data-dir, and the drill starts a cluster with relays between its nodes",
    )
}

async fn drill(
    options: &DrillOptions,
    victims: &mut Victims,
    journal: &mut Journal,
) -> anyhow::Result<Report> {
    let progress = options.callbacks.progress;
    victims.wait_ready().await?;
    let client = connect(victims).await?;
    let run = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let run = u64::try_from(run.as_micros()).unwrap_or(u64::MAX);
    let load = Load {
        run,
        topic: topic_name(run),
        partitions: PARTITIONS,
        grpc_partitions: PARTITIONS,
        rate: options.rate,
    };
    remove_abandoned(&client, victims.directory(), progress).await;
    journal.writing(&load.topic);
    create_topic(&client, &load).await?;
    let brokers = victims
        .manifest()
        .nodes
        .iter()
        .filter(|node| node.is_broker());
    let brokers = brokers
        .filter_map(|node| Some((node.id, node.client.as_ref()?.to_string())))
        .collect();
    let workload = Workload::start(&client, load, brokers).await?;
    let mut rounds = Rounds {
        options,
        victims,
        journal,
        client: &client,
        load: &workload.load,
        scene: &workload.scene,
    };
    let (rounds, failure) = match rounds.run().await {
        Ok(rounds) => (rounds, None),
        Err(error) => (Vec::new(), Some(error)),
    };
    journal.auditing();
    let report = workload.audit(options.target, rounds, options.slo, progress);
    let report = report.await?;
    failure.map_or(Ok(report), Err)
}

/// Deletes the topics that interrupted drills left.
async fn remove_abandoned(client: &Client, cluster: &Path, progress: Progress) {
    let known = client.cluster();
    for topic in abandoned_topics(cluster) {
        if known.topic(&topic).is_some() {
            delete(client, &topic, progress).await;
        }
    }
}

async fn connect(victims: &Victims) -> anyhow::Result<Client> {
    let config = ClientConfig {
        client_id: "ottla-drill".to_owned(),
        ..victims.client()?
    };
    Ok(Client::connect(config).await?)
}

async fn create_topic(client: &Client, load: &Load) -> anyhow::Result<()> {
    let topic = NewTopic {
        partitions: Some(i32::try_from(load.partitions).context("too many partitions")?),
        ..NewTopic::new(load.topic.clone())
    };
    client.admin().create_topic(topic).await?;
    Ok(())
}
