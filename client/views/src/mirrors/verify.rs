//! Has the leaders compare every partition of a mirror with its source's.

use std::time::Duration;

use futures::StreamExt as _;
use ottla_client::v1::{VerifyMirrorPartitionRequest, VerifyMirrorPartitionResponse};
use ottla_client::{ApiError, Client, ClientError, ErrorCode};
use serde::Serialize;
use tokio::time::{Instant, sleep};

const PARTITIONS_AT_ONCE: usize = 4;
const BACKOFF: Duration = Duration::from_millis(100);
/// A leader of either cluster may move while it reads.
const ATTEMPTS: usize = 3;
/// How long a call waits for a leader that has time for it.
const BUSY_TIMEOUT: Duration = Duration::from_secs(3_600);

#[derive(Debug, Default, Serialize)]
pub struct Verification {
    pub equal: bool,
    pub topics: Vec<VerifiedTopic>,
    /// Why selected topics or groups are not copied.
    pub problems: Vec<String>,
    pub groups: u32,
    /// Groups without members whose offsets differ.
    pub differing_groups: Vec<String>,
    /// Groups whose offsets differ while they have members on either side.
    pub active_groups: Vec<String>,
    /// Groups that were not compared, or that the copy cannot serve.
    pub notes: Vec<String>,
}

#[derive(Debug, Default, Serialize)]
pub struct VerifiedTopic {
    pub name: String,
    /// The records that are the same on both sides.
    pub records: u64,
    pub differences: u64,
    /// The first differences of each partition.
    pub examples: Vec<String>,
    /// The partitions that could not be compared.
    pub errors: Vec<String>,
}

/// Compares these topics, or all that have not failed over.
/// `progress` gets the partitions that are done, and their number.
///
/// # Errors
/// If the mirror or a topic does not exist, or the groups cannot be compared.
pub async fn verify(
    client: &Client,
    name: &str,
    topics: &[String],
    progress: impl Fn(usize, usize),
) -> Result<Verification, ClientError> {
    let mirrors = client.mirrors();
    let groups = mirrors.verify_groups(name, topics).await?;
    let mirror = mirrors
        .describe(Some(name), false)
        .await?
        .pop()
        .unwrap_or_default();
    let (mut all, mut problems) = (mirror.topics, mirror.problems);
    match topics.is_empty() {
        true => all.retain(|it| it.state != "failed-over"),
        false => {
            all.retain(|it| topics.contains(&it.name));
            problems.clear();
        }
    }
    if all.is_empty() {
        problems.push("there is no topic to compare".to_owned());
    }
    let mut calls = Vec::new();
    for (at, topic) in all.iter().enumerate() {
        for partition in 0..topic.partition_count.cast_signed() {
            let request = VerifyMirrorPartitionRequest {
                name: name.to_owned(),
                topic: topic.name.clone(),
                partition,
            };
            calls.push(async move { (at, partition, verify_partition(client, request).await) });
        }
    }
    let verified = all.iter().map(|it| VerifiedTopic {
        name: it.name.clone(),
        ..VerifiedTopic::default()
    });
    let (mut verified, count): (Vec<_>, _) = (verified.collect(), calls.len());
    let mut results = futures::stream::iter(calls)
        .buffered(PARTITIONS_AT_ONCE)
        .enumerate();
    while let Some((done, (at, partition, result))) = results.next().await {
        let (topic, located) = (&mut verified[at], |it| {
            format!("partition {partition}: {it}")
        });
        match result {
            Ok(result) => {
                topic.records += result.records;
                topic.differences += result.differences;
                topic
                    .examples
                    .extend(result.examples.into_iter().map(located));
            }
            Err(error) => topic.errors.push(located(error.to_string())),
        }
        progress(done + 1, count);
    }
    let differing_groups = groups.differing;
    Ok(Verification {
        equal: differing_groups.is_empty()
            && problems.is_empty()
            && (verified.iter()).all(|it| it.differences == 0 && it.errors.is_empty()),
        topics: verified,
        problems,
        groups: groups.groups,
        differing_groups,
        active_groups: groups.active,
        notes: groups.notes,
    })
}

async fn verify_partition(
    client: &Client,
    request: VerifyMirrorPartitionRequest,
) -> Result<VerifyMirrorPartitionResponse, ClientError> {
    let (began, mut failures) = (Instant::now(), 0);
    loop {
        let cluster = client.cluster();
        let topic = cluster.topic(&request.topic);
        let index = usize::try_from(request.partition).unwrap_or(usize::MAX);
        let result = match topic.and_then(|it| it.partitions.get(index)?.leader) {
            Some(leader) => (client.mirrors().verify_partition(leader, request.clone())).await,
            None => Err(ClientError::Api(ApiError::new(
                ErrorCode::LeaderNotAvailable,
                "it has no leader",
            ))),
        };
        match result.as_ref().map_err(ClientError::code) {
            Ok(_) => return result,
            Err(Some(ErrorCode::ThrottlingQuotaExceeded)) if began.elapsed() < BUSY_TIMEOUT => {
                sleep(BACKOFF).await;
            }
            Err(_) if failures + 1 == ATTEMPTS => return result,
            Err(_) => {
                failures += 1;
                sleep(BACKOFF * 5).await;
            }
        }
    }
}
