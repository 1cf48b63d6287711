//! Proves a backup: restores it into a scratch cluster that only reads the store, and consumes it.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::v1::{self, access_change::Change};
use ottla_client::{Client, ClientConfig, ConsumerConfig, StartPosition};
use ottla_model::{Offset, PartitionIndex};
use ottla_node::Hooks;
use ottla_node::config::TieredStorageSection;
use ottla_views::observe::{self, Expected};
use serde::Serialize;
use tokio::time::Instant;

use crate::Callbacks;
use crate::dev::{DevCluster, DevOptions, Place, Shape};

const START_TIMEOUT: Duration = Duration::from_secs(60);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(600);
const POLL: Duration = Duration::from_millis(20);

#[derive(Debug)]
pub struct Options {
    pub store: TieredStorageSection,
    pub request: v1::RestoreClusterRequest,
    /// A topic fails if reading it makes no progress for so long.
    pub read_timeout: Duration,
    pub callbacks: Callbacks,
}

#[derive(Debug, Serialize)]
pub struct Report {
    /// Its problems include those of reading.
    #[serde(flatten)]
    pub restored: v1::RestoreClusterResponse,
    pub restore_ms: u64,
    /// Committed records that were read, and their keys' and values' size.
    pub records: u64,
    pub bytes: u64,
    pub read_ms: u64,
}

/// Dropping the future kills the scratch cluster, and removes its files.
pub async fn run(options: Options) -> anyhow::Result<Report> {
    let scratch = DevOptions {
        allows_drills: false,
        shape: Some(Shape::Combined { nodes: 1 }),
        base_port: None,
        place: Place::Temporary,
        processes: true,
        // Other users of this machine must not read the records.
        secure: true,
        store: Some(TieredStorageSection {
            read_only: true,
            ..options.store.clone()
        }),
        relays: BTreeMap::new(),
        hooks: Hooks::default(),
        callbacks: options.callbacks,
    };
    let mut cluster = DevCluster::start(scratch).await?;
    cluster.wait_ready(START_TIMEOUT).await?;
    let config = ClientConfig {
        request_timeout: RESTORE_TIMEOUT,
        ..cluster.client()?
    };
    let report = tokio::select! {
        report = check(config, options) => report,
        ended = cluster.wait_ended() => {
            Err(anyhow::anyhow!("the scratch node ended ({})", ended.reason))
        }
    };
    cluster.stop().await;
    report
}

async fn check(config: ClientConfig, options: Options) -> anyhow::Result<Report> {
    let (client, began) = (Client::connect(config).await?, Instant::now());
    let request = v1::RestoreClusterRequest {
        max_replication_factor: 1,
        ..options.request
    };
    let restored = client.operations().restore_cluster(request).await?;
    let mut report = Report {
        restored,
        restore_ms: began.elapsed().as_millis() as u64,
        records: 0,
        bytes: 0,
        read_ms: 0,
    };
    for quota in client.access().quotas().await? {
        let change = Some(Change::Quota(v1::QuotaChange {
            limit: None,
            ..quota
        }));
        client
            .access()
            .alter(vec![v1::AccessChange { change }], false)
            .await?;
    }
    let began = Instant::now();
    for topic in report.restored.topics.clone() {
        (options.callbacks.progress)(&format!("reading {}", topic.name));
        if let Err(error) = read(&client, &topic, options.read_timeout, &mut report).await {
            let problems = &mut report.restored.problems;
            problems.push(format!("{}: {error:#}", topic.name));
            // They name the object.
            let warnings = observe::look(&client, Expected::default())
                .await?
                .verdict
                .warnings;
            let own = format!(" {}-", topic.name);
            problems.extend(
                warnings
                    .into_iter()
                    .map(|it| it.text)
                    .filter(|it| it.contains(&own)),
            );
        }
    }
    report.read_ms = began.elapsed().as_millis() as u64;
    let (found, expected) = (client.groups().list().await?.len(), report.restored.groups);
    if found != expected as usize {
        report
            .restored
            .problems
            .push(format!("{found} of {expected} groups have offsets"));
    }
    Ok(report)
}

async fn read(
    client: &Client,
    topic: &v1::BackupTopic,
    timeout: Duration,
    report: &mut Report,
) -> anyhow::Result<()> {
    let stored = topic
        .partitions
        .iter()
        .filter(|it| it.start_offset < it.end_offset);
    let mut unread = BTreeMap::from_iter(stored.map(|it| {
        (
            PartitionIndex(it.partition),
            Offset(it.start_offset)..Offset(it.end_offset),
        )
    }));
    if unread.is_empty() {
        return Ok(());
    }
    let mut consumer = client.consumer(ConsumerConfig {
        read_committed: true,
        auto_reset: None,
        ..ConsumerConfig::default()
    });
    let starts = unread
        .iter()
        .map(|(index, it)| (*index, StartPosition::Offset(it.start)));
    consumer.assign(&topic.name, starts.collect()).await?;
    let mut progress = Instant::now();
    while let Some((index, offsets)) = unread.first_key_value() {
        anyhow::ensure!(
            progress.elapsed() < timeout,
            "partition {index} cannot be read at offset {}",
            offsets.start
        );
        for record in consumer.poll(POLL).await? {
            report.records += 1;
            report.bytes += record
                .key
                .iter()
                .chain(&record.value)
                .map(|it| it.len() as u64)
                .sum::<u64>();
        }
        unread.retain(|index, offsets| {
            if let Some(position) = consumer
                .position(&topic.name, *index)
                .filter(|it| *it > offsets.start)
            {
                (offsets.start, progress) = (position, Instant::now());
            }
            !offsets.is_empty()
        });
    }
    Ok(())
}
