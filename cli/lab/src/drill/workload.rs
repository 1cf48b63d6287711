//! What runs beside the rounds of every drill: writers, readers and watchers of one topic. It ends
//! with the audit.

use std::time::{Duration, Instant};

use anyhow::bail;
use ottla_client::Client;
use ottla_views::drills::{AuditReport, Round, Target};
use ottla_views::text::counted;

use super::audit::audit;
use super::kafka::Kafka;
use super::kill::HEALTHY_PATIENCE;
use super::load::{Load, Writers};
use super::readback::{Follower, read_all};
use super::report::Report;
use super::rounds::wait_until;
use super::scene::Scene;
use super::watch::Watchers;
use crate::Progress;

pub struct Workload {
    pub client: Client,
    pub load: Load,
    pub scene: Scene,
    writers: Writers,
    writing_since: Instant,
    readers: (Follower, Watchers, Option<Kafka>),
}

impl Workload {
    /// Starts on the load's topic, and waits until every partition was written and read. `brokers`
    /// are the ids and addresses of all.
    pub async fn start(
        client: &Client,
        load: Load,
        brokers: Vec<(i32, String)>,
    ) -> anyhow::Result<Workload> {
        let scene = Scene::new(load.partitions);
        let addresses: Vec<String> = brokers.iter().map(|(_, at)| at.clone()).collect();
        let kafka = match load.grpc_partitions < load.partitions {
            true => Some(Kafka::connect(client, &addresses, &load.topic).await?),
            false => None,
        };
        let watchers = Watchers::start(brokers, client, &load.topic, &scene);
        let follower = Follower::start(client, kafka.as_ref(), &load, &scene).await?;
        let writers = Writers::start(client, kafka.as_ref(), &load, &scene);
        let writing_since = Instant::now();
        let refusal = || scene.refusals().1;
        wait_until(HEALTHY_PATIENCE, || {
            scene.is_flowing() || refusal().is_some()
        })
        .await
        .map_err(|error| error.context("not every partition was written and read"))?;
        if let Some(reason) = refusal() {
            bail!("cannot write to the drill's topic: {reason}");
        }
        Ok(Workload {
            client: client.clone(),
            load,
            scene,
            writers,
            writing_since,
            readers: (follower, watchers, kafka),
        })
    }

    /// Stops to write and reads everything back. Deletes the topic, unless it shows a violation.
    pub async fn audit(
        self,
        target: Target,
        rounds: Vec<Round>,
        slo: Option<Duration>,
        progress: Progress,
    ) -> anyhow::Result<Report> {
        progress("reading all records back");
        self.writers.stop().await;
        let writing_ms = u64::try_from(self.writing_since.elapsed().as_millis())?;
        let read = read_all(&self.client, &self.load).await;
        let (ledger, live) = self.scene.books();
        let (given_up, reason) = self.scene.refusals();
        if let Some(reason) = reason {
            let records = counted(given_up, "record");
            progress(&format!("given up: {records}; the last reason: {reason}"));
        }
        let read = read?;
        let mut found = audit(&ledger, &read.load, &live);
        let achieved_rate = found.acknowledged * 1_000 / writing_ms.max(1);
        let (ledger, live) = self.scene.direct_books();
        found.add(audit(&ledger, &read.direct, &live));
        drop(self.readers);
        clean_up(&self.client, &self.load.topic, &found, progress).await;
        Ok(Report {
            achieved_rate,
            latency: Some(self.scene.latency()),
            ..Report::new(target, rounds, found, given_up, slo)
        })
    }
}

async fn clean_up(client: &Client, topic: &str, audit: &AuditReport, progress: Progress) {
    for example in &audit.examples {
        progress(&format!("audit: {example}"));
    }
    if audit.is_clean() {
        delete(client, topic, progress).await;
    }
}

/// A topic that cannot be deleted does not change the drill's result.
pub async fn delete(client: &Client, topic: &str, progress: Progress) {
    if let Err(error) = client.admin().delete_topic(topic).await {
        progress(&format!("the topic {topic} could not be removed: {error}"));
    }
}
