//! Restores the cluster from its bucket as that was at some moment during the faults. It happens
//! after the other checks, which have found the offsets of all records.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::backup::PointId;
use ottla_proto::v1;
use ottla_proto::v1::operations_service_client::OperationsServiceClient;
use tokio::time::timeout;

use super::commits::Committer;
use super::{Client, metadata, read, schemas};
use crate::check::{Partition, RestoredLog};
use crate::faults;
use crate::heal::{self, REQUEST_TIMEOUT_MS};
use crate::restore_points::{complete_before_ms, parse_point};
use crate::world::trace::{self, require};
use crate::world::{dice, sleep_ms, store};

const TIMEOUT: Duration = Duration::from_millis(REQUEST_TIMEOUT_MS);

pub async fn copy_bucket(client: Client) {
    let duration = client.run.plan.duration_ms;
    sleep_ms(dice::range(duration / 2..duration)).await;
    let state = &mut *store::state();
    state.copy = state.objects.clone();
}

/// Repeats a call until it succeeds.
pub async fn until<T, E: std::fmt::Debug>(mut call: impl AsyncFnMut() -> Result<T, E>) -> T {
    let mut result = None;
    let attempt = async || {
        call()
            .await
            .map(|it| result = Some(it))
            .map_err(|it| format!("{it:?}"))
    };
    heal::until("I9", attempt).await;
    result.expect("the call has succeeded")
}

async fn restore(client: &Client, point: PointId) -> Result<v1::RestoreClusterResponse, String> {
    let request = v1::RestoreClusterRequest {
        from: point.to_string(),
        ..Default::default()
    };
    match timeout(
        TIMEOUT,
        OperationsServiceClient::new(client.channel()).restore_cluster(request),
    )
    .await
    {
        Ok(Ok(response)) => Ok(response.into_inner()),
        other => Err(format!("the restore fails: {other:?}")),
    }
}

async fn is_independent(client: &Client) -> heal::Check {
    let mut service = OperationsServiceClient::new(client.channel());
    match timeout(
        TIMEOUT,
        service.describe_backup(v1::DescribeBackupRequest {}),
    )
    .await
    .map(|it| it.map(tonic::Response::into_inner))
    {
        Ok(Ok(it)) if !it.needs_source && it.restored_from.is_some() => Ok(()),
        other => Err(format!("the source's objects are still needed: {other:?}")),
    }
}

fn names_harmed_object(problem: &str) -> bool {
    store::state()
        .harmed
        .iter()
        .any(|key| problem.contains(key))
}

pub async fn check(mut client: Client) {
    let Some(point) = store::state()
        .copy
        .keys()
        .filter_map(|it| parse_point(it))
        .max()
    else {
        return;
    };
    trace::note(format_args!("all disks are lost; restores {point}"));
    let (run, machines) = (client.run.clone(), client.run.plan.machines());
    machines
        .iter()
        .for_each(|it| run.world.machine(*it).replace_disk());
    store::return_to_copy();
    client.timeout_ms = REQUEST_TIMEOUT_MS;
    until(async || match client.metadata(client.any_broker()).await {
        Ok(it) if it.brokers.len() == run.plan.brokers.len() => Ok(()),
        other => Err(other),
    })
    .await;
    if dice::percent(50)
        && faults::lose_power_during(&run, &machines, (60, 0), restore(&client, point))
            .await
            .is_err()
    {
        trace::count("restore repeated");
    }
    let restored = until(async || restore(&client, point).await).await;

    require!(
        "I14",
        restored.problems.iter().all(|it| names_harmed_object(it)),
        "{:?}",
        restored.problems
    );
    trace::count("cluster restored");

    let ends = backed_up(&mut client, &restored).await;
    ends.iter()
        .for_each(|(it, end)| run.records.borrow_mut().restore(*it, *end));
    let point_ms = complete_before_ms(&run, point);
    // Without a tiered topic, no point of its own replaces the source's.
    if !ends.is_empty() && restored.problems.is_empty() && dice::percent(50) {
        until(async || is_independent(&client).await).await;
        let is_of_source = |key: &String| key.contains(&point.cluster.to_string());
        let state = &mut *store::state();
        let source = BTreeMap::from_iter(state.objects.extract_if(.., |key, _| is_of_source(key)));
        require!(
            "I14",
            source == state.copy,
            "the source's objects have changed"
        );
    }
    if schemas::were_used(&client) {
        schemas::check_versions(&client, point_ms).await;
        // Without a copy, the point knows nothing of the ids that were given out later.
        if restored
            .notes
            .iter()
            .any(|it| it.contains("schema registry"))
        {
            schemas::check_new_id(&client).await;
            trace::count("schemas: restored");
        }
    }
    audit(&mut client, &ends, point_ms).await;
    for partition in ends.into_keys() {
        until(async || heal::takes_records(&mut client, partition).await).await;
        until(async || heal::scan(&mut client, partition, true).await).await;
    }
}

/// The partitions of which the point has all records, with their reported ends.
async fn backed_up(
    client: &mut Client,
    restored: &v1::RestoreClusterResponse,
) -> BTreeMap<Partition, i64> {
    let topics = until(
        async || match metadata::topics(client, client.any_broker()).await {
            Ok(all) if all.iter().filter(|it| !it.is_internal).count() == restored.topics.len() => {
                Ok(all)
            }
            other => Err(other),
        },
    )
    .await;
    let known = client.run.topics.borrow().all.clone().into_iter();
    let ends = known
        .filter(|it| topics.iter().any(|topic| topic.topic_id == it.id()))
        .filter_map(|it| {
            let topic = restored
                .topics
                .iter()
                .find(|topic| *topic.name == *it.name())?;
            topic
                .incomplete
                .is_empty()
                .then(|| (it, topic.partitions[it.index as usize].end_offset))
        });
    ends.collect()
}

async fn audit(client: &mut Client, ends: &BTreeMap<Partition, i64>, point_ms: u64) {
    let (run, mut records, mut offsets) = (client.run.clone(), BTreeMap::new(), Vec::new());
    for (&partition, &end) in ends {
        let latest = until(async || read::list_offset(client, partition, read::LATEST).await).await;
        require!(
            "I14",
            latest == end,
            "{partition:?} is restored to {latest}, not {end}"
        );
        // A reader that compaction overtakes may miss a tombstone.
        let twice = async || {
            let first = heal::scan(client, partition, true).await?;
            let is_same = first == heal::scan(client, partition, true).await?;
            is_same
                .then_some(first)
                .ok_or(format!("{partition:?} keeps changing"))
        };
        let offsets = until(twice).await;
        records.insert(partition, RestoredLog { offsets, end });
    }
    let keys = run.commits.borrow().keys();
    for key @ (group, partition) in keys.into_iter().filter(|it| ends.contains_key(&it.1)) {
        let (offset, _) =
            until(async || Committer::new(group).committed(client, partition).await).await;
        require!(
            "I14",
            offset <= ends[&partition],
            "{key:?} is ahead of its data, at {offset}"
        );
        // At the end it may have been lowered, and names no commit.
        offsets.extend((offset < ends[&partition]).then_some((key, offset)));
    }
    let commits = run.commits.borrow();
    let mut visible = BTreeSet::from_iter(
        offsets
            .iter()
            .filter_map(|(_, it)| commits.transaction_of(*it)),
    );
    run.records
        .borrow()
        .check_restored(&records, point_ms, &mut visible);
    if run
        .records
        .borrow()
        .has_aborted_a_commit(&records, &visible)
    {
        trace::count("open transaction aborted by a restore");
    }
    for (key, offset) in offsets {
        commits.fetched(
            &mut run.records.borrow_mut(),
            key,
            offset,
            Default::default(),
        );
        commits.check_restored(key, offset, point_ms, &visible);
    }
}
