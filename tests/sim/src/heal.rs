//! What holds once the faults have ended: the cluster heals without a person (I9), every replica
//! has what clients were promised, and what clients used is released (I11).

use std::rc::Rc;

use ottla_kafka::Text;
use ottla_kafka::messages::cluster::DescribedTopic;
use ottla_kafka::messages::reassignments::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse,
};
use ottla_kafka::messages::transactions::{ListTransactionsRequest, ListTransactionsResponse};

use crate::check::{Partition, TopicKind};
use crate::clients::admin::{self, REPLICAS};
use crate::clients::commits::Committer;
use crate::clients::read::{self, Cursor};
use crate::clients::tiering;
use crate::clients::{
    Client, bucket, metadata, mirror, produce, schemas, share, subscribers, topic_restore,
};
use crate::plan::{DATA_DIR, LOG_DIRS, Workload};
use crate::run::Run;
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};
use crate::{faults, liveness};

/// How long each step may take.
pub const TIMEOUT_MS: u64 = 90_000;
/// Long enough for a whole log over the slowest connection.
pub const REQUEST_TIMEOUT_MS: u64 = 20_000;
/// A scan goes on after errors for so long. It may take longer than a step, and the balancer may
/// move a leader meanwhile.
const LEADER_MOVE_MS: u64 = 5_000;
/// The most connections and tasks of an idle node, for each node of the cluster and in all.
const CONNECTIONS_PER_NODE: usize = 12;
const TASKS_PER_NODE: usize = 30;
const TASKS_BESIDE_COORDINATORS: usize = 60;
/// The most files that a node without topics of clients keeps open, besides those of internal ones.
const OPEN_FILES_MAX: usize = 64;
const BUFFER_USED: &str = "ottla_buffer_used_bytes";
/// The buffers that requests reserve memory of.
const BUFFERS: [&str; 5] = [
    "unsynced_records",
    "incoming_requests",
    "publish_calls",
    "produce_responses",
    "fetch_responses",
];

pub type Check = Result<(), String>;

pub async fn check(run: &Rc<Run>) {
    trace::note("the faults have ended");
    let mut client = Client::new(run);
    client.timeout_ms = REQUEST_TIMEOUT_MS;
    until("I9", async || is_healed(&mut client).await).await;
    if dice::percent(30) {
        // What was only in memory is missing from now on.
        faults::lose_power(run, &run.plan.machines(), 0).await;
        until("I9", async || is_healed(&mut client).await).await;
    }
    until("I10", async || have_transactions_ended(&mut client).await).await;
    share::finish(&mut client).await;
    schemas::finish(&client).await;
    subscribers::finish(&client).await;
    if run.plan.has(Workload::Mirror) {
        mirror::finish(&mut client).await;
    }
    let partitions = run.topics.borrow().live().to_vec();
    for partition in &partitions {
        until("I9", async || takes_records(&mut client, *partition).await).await;
    }
    if run.plan.has(Workload::BucketFaults) {
        bucket::intrude(&mut client).await;
    }
    if run.plan.checks_liveness {
        liveness::check(run).await;
        until("I9", async || is_healed(&mut client).await).await;
    }
    stop_balancer(&mut client).await;
    for turn in 0..REPLICAS {
        let moving = until("I9", async || lead_by_turn(&mut client, turn).await);
        with_acks_1(run, moving).await;
        for partition in &partitions {
            until("I9", async || read_whole(&mut client, *partition).await).await;
        }
        let keys = run.commits.borrow().keys();
        for (group, partition) in keys.into_iter().filter(|it| partitions.contains(&it.1)) {
            until("I9", async || {
                has_offset(&mut client, group, partition).await
            })
            .await;
        }
    }
    run.records.borrow().check_gaps();
    check_nothing_set_aside(run);
    for it in partitions.iter().filter(|it| it.kind == TopicKind::Plain) {
        until("I11", async || tiering::has_at_most(*it, 1, ".manifest")).await;
    }
    if run.plan.has(Workload::Restore) && dice::percent(50) {
        topic_restore::check(&mut client).await;
    }
    for partition in partitions.iter().filter(|it| it.index == 0) {
        let is_deleted = async || admin::delete(&mut client, partition.id()).await;
        until("I9", holds(is_deleted, "a topic cannot be deleted")).await;
    }
    drop(client);
    for it in &partitions {
        until("I11", async || tiering::has_at_most(*it, 0, "")).await;
    }
    until("I11", async || has_released(run)).await;
}

pub fn holds(
    mut condition: impl AsyncFnMut() -> bool,
    otherwise: &str,
) -> impl AsyncFnMut() -> Check {
    async move || {
        condition()
            .await
            .then_some(())
            .ok_or_else(|| otherwise.to_owned())
    }
}

pub async fn until(invariant: &str, mut check: impl AsyncFnMut() -> Check) {
    let deadline = os::now() + TIMEOUT_MS;
    while let Err(why) = check().await {
        if os::now() > deadline {
            trace::violation(
                invariant,
                format_args!("{why}, for {} s without a fault", TIMEOUT_MS / 1_000),
            );
        }
        sleep_ms(200).await;
    }
}

/// The topics, if all brokers agree that every partition has a leader and a full ISR.
async fn healthy_topics(client: &mut Client) -> Result<Vec<DescribedTopic>, String> {
    let mut agreed = None;
    for broker in client.run.plan.brokers.clone() {
        let topics = metadata::topics(client, broker.into()).await;
        let topics = topics.map_err(|_| format!("broker {broker} does not answer"))?;
        for topic in &topics {
            let is_whole = |leader, replicas: &[i32], isr: &[i32]| {
                // Cancelling a reassignment that replaced another may leave more.
                leader >= 0 && replicas.len() >= REPLICAS && isr.len() == replicas.len()
            };
            if let Some(it) = topic
                .partitions
                .iter()
                .find(|it| !is_whole(it.leader_id, &it.replica_nodes, &it.isr_nodes))
            {
                return Err(format!("broker {broker} says of {:?}: {it:?}", topic.name));
            }
        }
        if *agreed.get_or_insert_with(|| topics.clone()) != topics {
            return Err(format!("broker {broker} has other metadata than the first"));
        }
    }
    Ok(agreed.unwrap_or_default())
}

pub async fn is_healed(client: &mut Client) -> Check {
    let quorum = metadata::quorum(client)
        .await
        .map_err(|_| "no controller is active")?;
    if let Some(voter) = quorum
        .current_voters
        .iter()
        .find(|it| it.log_end_offset < quorum.high_watermark)
    {
        return Err(format!(
            "a voter is behind {}: {voter:?}",
            quorum.high_watermark
        ));
    }
    let brokers = client
        .metadata(client.any_broker())
        .await
        .map(|it| it.brokers.len());
    if brokers != Ok(client.run.plan.brokers.len()) {
        return Err(format!("the number of active brokers is {brokers:?}"));
    }
    let request = ListPartitionReassignmentsRequest {
        topics: None,
        ..Default::default()
    };
    match client.call(client.any_broker(), 0, request).await {
        Ok(ListPartitionReassignmentsResponse {
            error_code: 0,
            topics,
            ..
        }) if topics.is_empty() => {}
        other => return Err(format!("reassignments do not end: {other:?}")),
    }
    let topics = healthy_topics(client).await?;
    let known = client.run.topics.borrow();
    match known
        .live()
        .iter()
        .find(|it| !topics.iter().any(|topic| topic.topic_id == it.id()))
    {
        Some(partition) => Err(format!("the topic of {partition:?} is gone")),
        None => Ok(()),
    }
}

async fn have_transactions_ended(client: &mut Client) -> Check {
    for broker in client.run.plan.brokers.clone() {
        let state_filters = ["Ongoing", "PrepareCommit", "PrepareAbort"]
            .map(Text::from_static)
            .to_vec();
        let request = ListTransactionsRequest {
            state_filters,
            ..Default::default()
        };
        match client.call(broker.into(), 0, request).await {
            Ok(ListTransactionsResponse {
                error_code: 0,
                transaction_states,
                ..
            }) if transaction_states.is_empty() => {}
            other => return Err(format!("broker {broker} lists transactions as {other:?}")),
        }
    }
    Ok(())
}

pub async fn takes_records(client: &mut Client, partition: Partition) -> Check {
    let appended = async {
        produce::begin(client)
            .await?
            .append(client, partition, None, || &[])
            .await
    };
    appended
        .await
        .map_err(|failure| format!("{partition:?} takes no records: {failure:?}"))
}

/// Each turn gives one broker most leaders, which the balancer would rightly undo.
async fn stop_balancer(client: &mut Client) {
    let plan = &client.run.plan;
    if plan.settings.balances {
        let off = [("balancer.enable", false)];
        let stop = async || admin::alter(client, "balancer stopped", Text::default(), &off).await;
        until("I9", holds(stop, "the balancer cannot be turned off")).await;
    }
}

/// Writes with `acks=1` during planned leader moves. They lose no record (I1).
async fn with_acks_1(run: &Rc<Run>, moving: impl Future<Output = ()>) {
    let partition = run.topics.borrow().pick(|kind| kind == TopicKind::Plain);
    let Some(partition) = partition else {
        return moving.await;
    };
    let (mut client, has_moved) = (Client::new(run), std::cell::Cell::new(false));
    let writing = async {
        let mut session = produce::begin(&mut client).await?;
        session.acks = 1;
        while !has_moved.get() {
            session.append(&mut client, partition, None, || &[]).await?;
            trace::count("acknowledged with acks=1 during planned moves");
            sleep_ms(20).await;
        }
        Ok::<_, crate::clients::Failure>(())
    };
    let moving = async {
        moving.await;
        has_moved.set(true);
    };
    let _ = futures::join!(writing, moving);
    // Commits the records before it, so that the next read must find them.
    until("I9", async || takes_records(&mut client, partition).await).await;
}

/// Makes the replica with this rank among the broker ids the leader of each partition, so that in
/// three turns every replica serves its log, and coordinates.
async fn lead_by_turn(client: &mut Client, turn: usize) -> Check {
    let mut result = Ok(());
    for topic in healthy_topics(client).await? {
        let mut moves = Vec::new();
        for partition in topic.partitions {
            let mut replicas = partition.replica_nodes.clone();
            replicas.sort_unstable();
            replicas.rotate_left(turn);
            if partition.leader_id != replicas[0] {
                moves.push((partition.partition_index, Some(replicas)));
            }
        }
        if !moves.is_empty() {
            result = Err(format!(
                "the leaders of {:?} do not move: {moves:?}",
                topic.name
            ));
            admin::set_replicas(client, topic.name.unwrap_or_default(), moves).await;
        }
    }
    if result.is_err() {
        admin::elect_preferred(client).await;
    }
    result
}

pub async fn read_whole(client: &mut Client, partition: Partition) -> Check {
    scan(client, partition, false).await?;
    let delivered = scan(client, partition, true).await?;
    if partition.kind == TopicKind::Compacted {
        // A reader that compaction overtakes may miss a tombstone.
        if scan(client, partition, true).await? != delivered {
            return Err(format!("the compaction of {partition:?} does not end"));
        }
        let run = &client.run;
        let source = match run.copies.borrow().get(&partition) {
            None => partition,
            Some(it) if it.has_own_records() || it.may_lack_tombstones => return Ok(()),
            // The source may have dropped tombstones early.
            Some(_) if run.clocks_jumped.get() => return Ok(()),
            Some(it) => it.source,
        };
        run.records.borrow().check_last_values(source, &delivered);
    }
    Ok(())
}

/// Reads a whole log, and returns the offsets of the delivered records.
pub async fn scan(
    client: &mut Client,
    partition: Partition,
    is_committed: bool,
) -> Result<Vec<i64>, String> {
    let failed = |failure| format!("{partition:?} cannot be read: {failure:?}");
    let end = read::list_offset(client, partition, read::LATEST)
        .await
        .map_err(failed)?;
    let known = client.run.records.borrow().end(partition);
    require!(
        "I1",
        known <= end,
        "{partition:?} ends at {end}, and had records up to {known}"
    );
    let mut cursor = Cursor::new(partition, is_committed);
    if partition.kind.moves_log_start() {
        cursor.position = read::list_offset(client, partition, read::EARLIEST)
            .await
            .map_err(failed)?;
    }
    let mut progressed_at = os::now();
    let is_tiered = client.run.plan.has(Workload::Tiering);
    let may_download = |since| is_tiered && os::now() < since + LEADER_MOVE_MS;
    loop {
        let before = cursor.position;
        match cursor.fetch(client, 1 << 20, 0).await {
            // A response is empty while its records are downloaded.
            Ok(_) if cursor.position == before && before < end && may_download(progressed_at) => {
                continue;
            }
            Ok(_) => progressed_at = os::now(),
            Err(_) if os::now() < progressed_at + LEADER_MOVE_MS => {
                sleep_ms(200).await;
                continue;
            }
            Err(failure) => return Err(failed(failure)),
        }
        if cursor.position >= end {
            return Ok(cursor.delivered);
        }
        if cursor.position == before {
            return Err(format!(
                "a reader of {partition:?} is stuck at {before}: {cursor:?}"
            ));
        }
    }
}

async fn has_offset(client: &mut Client, group: &'static str, partition: Partition) -> Check {
    let now = client.run.commits.borrow_mut().now();
    let fetched = Committer::new(group)
        .fetch(client, partition, Some(now))
        .await;
    fetched.map_err(|failure| {
        format!("the offset of {group} for {partition:?} cannot be fetched: {failure:?}")
    })
}

/// Only a machine that has lost data may have set a log aside, or report lost records.
fn check_nothing_set_aside(run: &Run) {
    let corrupting = [faults::Fault::CorruptBatch, faults::Fault::LostExtentLists];
    if corrupting.iter().any(|it| run.plan.faults.contains(it)) {
        // A record that was not committed may have had a single copy.
        return;
    }
    for host in run.plan.machines() {
        let quarantine = format!("{DATA_DIR}/broker/log/quarantine");
        let files = crate::world::files(&run.world.machine(host).disk, quarantine.as_ref());
        require!(
            "I1",
            files.is_empty() || run.plan.may_lose_data(host),
            "node {host} has set aside {files:?}"
        );
    }
}

/// The clients are gone, and so are their topics.
fn has_released(run: &Run) -> Check {
    let nodes = run.plan.nodes().len();
    for machine in &run.world.machines {
        let machine = machine.borrow();
        let process = machine.process.as_ref().ok_or("a node does not run")?;
        let metrics = process.metrics().ok_or("a node has not started")?;
        // A client that has lost power keeps its connections, and the memory of a request that it
        // was sending, until their idle timeout, which is longer than a step.
        if !run.plan.mirror_nodes.contains(&machine.host) {
            let mut net = run.world.net.lock();
            net.reset_half_open(process.interface.process, &run.plan.mirror_nodes);
        }
        if [&run.plan.brokers, &run.plan.mirror_nodes]
            .iter()
            .any(|it| it.contains(&machine.host))
        {
            let is_empty =
                |name: &str| metrics.contains(&format!("{BUFFER_USED}{{buffer=\"{name}\"}} 0\n"));
            if let Some(buffer) = BUFFERS.into_iter().find(|it| !is_empty(it)) {
                return Err(format!("node {} keeps memory for {buffer}", machine.host));
            }
        }
        let internal = run.plan.internal_partitions();
        // Replication streams beyond the first to each broker.
        let streams = run.plan.config(machine.host).machine.replication_streams() - 1;
        let dirs = [DATA_DIR].into_iter().chain(LOG_DIRS);
        let dirs = dirs.map(|it| format!("{it}/broker/log/partitions"));
        let segments = dirs
            .flat_map(|it| crate::world::files(&machine.disk, it.as_ref()))
            .count();
        let stores = run.plan.config(machine.host).log.dirs.len().max(1);
        for (what, count, most) in [
            (
                "connections",
                run.world
                    .net
                    .lock()
                    .connections_of(process.interface.process),
                (CONNECTIONS_PER_NODE + 2 * streams) * nodes,
            ),
            (
                "tasks",
                process.tasks(),
                TASKS_BESIDE_COORDINATORS + (TASKS_PER_NODE + 10 * streams) * nodes + internal,
            ),
            (
                "open files",
                machine.disk.open_files(),
                OPEN_FILES_MAX * stores + segments,
            ),
        ] {
            tracing::debug!("node {} has {count} {what} of {most}", machine.host);
            if count > most {
                return Err(format!(
                    "node {} keeps {count} {what}, more than {most}",
                    machine.host
                ));
            }
        }
    }
    Ok(())
}
