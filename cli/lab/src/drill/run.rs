//! The sequence of a drill: write and read, go through the rounds, then audit.

use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::Context as _;
use ottla_client::{Client, ClientConfig, NewTopic};
use ottla_views::drills::{AuditReport, Target};
use ottla_views::text::counted;

use super::audit::audit;
use super::journal::{Journal, abandoned_topics};
use super::kill::Victims;
use super::load::{Load, Writers};
use super::readback::{Follower, read_all};
use super::report::Report;
use super::rounds::Rounds;
use super::scene::Scene;
use super::watch::Watchers;
use crate::dev::Shape;
use crate::error::usage;
use crate::{Callbacks, Progress};

const PARTITIONS: usize = 12;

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
        Some(_) if !target.works_on_running() => return Err(cannot_be_cut()),
        Some(directory) => {
            Victims::running(directory, options.client_config.as_deref(), callbacks)?
        }
        None => {
            (callbacks.progress)("starting a cluster for the drill");
            Victims::own(options.shape, target == Target::Isolate, callbacks).await?
        }
    };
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
        topic: format!("ottla-drill-{run:x}"),
        partitions: PARTITIONS,
        rate: options.rate,
    };
    remove_abandoned(&client, victims.directory(), progress).await;
    journal.writing(&load.topic);
    create_topic(&client, &load).await?;
    let scene = Scene::new(PARTITIONS);
    let brokers = victims
        .manifest()
        .nodes
        .iter()
        .filter(|node| node.is_broker());
    let brokers = brokers
        .filter_map(|node| Some((node.id, node.client.as_ref()?.to_string())))
        .collect();
    let _watchers = Watchers::start(brokers, &client, &load.topic, &scene);
    let follower = Follower::start(&client, &load, &scene).await?;
    let writers = Writers::start(&client, &load, &scene);
    let mut rounds = Rounds {
        options,
        victims,
        journal,
        client: &client,
        load: &load,
        scene: &scene,
    };
    let rounds = rounds.run().await;
    journal.auditing();
    progress("reading all records back");
    writers.stop().await;
    let read = read_all(&client, &load).await;
    drop(follower);
    let (ledger, live) = scene.books();
    let (given_up, reason) = scene.refusals();
    if let Some(reason) = reason {
        progress(&format!(
            "given up: {}; the last reason: {reason}",
            counted(given_up, "record")
        ));
    }
    let read = read?;
    let mut found = audit(&ledger, &read.load, &live);
    let (ledger, live) = scene.direct_books();
    found.add(audit(&ledger, &read.direct, &live));
    clean_up(&client, &load.topic, &found, progress).await;
    Ok(Report::new(
        options.target,
        rounds?,
        found,
        given_up,
        options.slo,
    ))
}

/// Deletes the drill's topic. After a violation it is kept for examination.
async fn clean_up(client: &Client, topic: &str, audit: &AuditReport, progress: Progress) {
    for example in &audit.examples {
        progress(&format!("audit: {example}"));
    }
    if !audit.is_clean() {
        return;
    }
    delete(client, topic, progress).await;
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

/// A topic that cannot be deleted does not change the drill's result.
async fn delete(client: &Client, topic: &str, progress: Progress) {
    if let Err(error) = client.admin().delete_topic(topic).await {
        progress(&format!("the topic {topic} could not be removed: {error}"));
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
