//! The operator and the clients of a second cluster, which mirrors the first (I13). A topic may
//! fail over under faults; the others are promoted once the source stands still. Power fails in
//! both kinds of switch.

use std::collections::BTreeMap;

use ottla_proto::v1::mirror_service_client::MirrorServiceClient;
use ottla_proto::v1::{
    CreateMirrorRequest, DeleteMirrorRequest, DescribeMirrorsRequest, MirrorTopic,
    MirrorTopicsRequest, ResumeMirrorRequest,
};
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::commits::Committer;
use super::read::{self, Cursor};
use super::{Client, admin, produce, schemas};
use crate::check::{Copy, Partition, TopicKind};
use crate::faults::lose_power_during;
use crate::heal::{self, Check, holds, until};
use crate::plan::CLIENT_PORT;
use crate::world::socket::address;
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};

const NAME: &str = "old";
/// More calls than a switch makes on one disk.
const DISK_CALLS: u64 = 40;
/// How many attempts of a promotion have a power loss, at most.
const FAILING_PROMOTIONS: usize = 3;

type Service = MirrorServiceClient<Channel>;

async fn call<Q: std::fmt::Debug, R: std::fmt::Debug>(
    client: &Client,
    message: Q,
    call: impl AsyncFnOnce(&mut Service, Request<Q>) -> Result<Response<R>, Status>,
) -> Result<R, String> {
    tracing::trace!("client {} {message:?}", client.number());
    let (mut service, mut request) = (Service::new(client.channel()), Request::new(message));
    request.set_timeout(client.timeout());
    let result = timeout(2 * client.timeout(), call(&mut service, request)).await;
    let result = result.unwrap_or_else(|_| Err(Status::cancelled("no response")));
    let result = result
        .map(Response::into_inner)
        .map_err(|it| it.message().to_owned());
    tracing::trace!("client {} {result:?}", client.number());
    result
}

fn of_topics(kinds: &[TopicKind]) -> MirrorTopicsRequest {
    MirrorTopicsRequest {
        name: NAME.to_owned(),
        topics: kinds.iter().map(|it| it.name().to_string()).collect(),
    }
}

fn settings(client: &Client) -> BTreeMap<String, String> {
    let brokers = client.run.plan.brokers.iter();
    let brokers: Vec<_> = brokers
        .map(|it| format!("{}:{CLIENT_PORT}", address(*it)))
        .collect();
    let settings = [
        ("bootstrap.servers", &*brokers.join(",")),
        ("replication.factor", "3"),
        (
            "topics.exclude",
            &format!("__.*,dlq[.].*,subscribed-.*,{}", schemas::VALIDATED),
        ),
        ("sync.schemas.interval.ms", dice::pick(&["1000", "10000"])),
        (
            "mirror.metadata.refresh.interval.ms",
            dice::pick(&["500", "3000"]),
        ),
        (
            "sync.group.offsets.interval.ms",
            dice::pick(&["500", "5000"]),
        ),
        ("fetch.max.bytes", dice::pick(&["1", "2000", "1000000"])),
        ("fetch.min.bytes", dice::pick(&["1", "100000"])),
        ("delete.retention.min.ms", "0"),
        ("promotion.quiet.ms", dice::pick(&["0", "300"])),
    ];
    settings
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .into()
}

/// A mirror that exists already has other settings.
async fn create(client: &Client) -> Check {
    let request = CreateMirrorRequest {
        name: NAME.to_owned(),
        configs: settings(client),
    };
    let created = call(client, request, async |to, it| to.create_mirror(it).await).await;
    match created {
        Err(error) if !error.contains("already exists") => Err(error),
        _ => Ok(()),
    }
}

async fn describe(client: &Client) -> Result<BTreeMap<TopicKind, MirrorTopic>, String> {
    let request = DescribeMirrorsRequest {
        name: NAME.to_owned(),
        include_partitions: true,
    };
    let response = call(client, request, async |to, it| {
        to.describe_mirrors(it).await
    })
    .await?;
    let topics = response.mirrors.into_iter().flat_map(|it| it.topics);
    let kind = |name: &str| TopicKind::ALL.into_iter().find(|it| it.name() == name);
    Ok(topics
        .filter_map(|it| Some((kind(&it.name)?, it)))
        .collect())
}

/// The first partition of each topic.
async fn topics(client: &mut Client) -> Result<Vec<Partition>, String> {
    let metadata = client.metadata(client.any_broker()).await;
    let topics = metadata.map_err(|it| format!("{it:?}"))?.topics.into_iter();
    let first = topics.filter_map(|topic| {
        Some(Partition {
            kind: TopicKind::ALL
                .into_iter()
                .find(|it| topic.name == Some(it.name()))?,
            topic: topic.topic_id.0,
            index: 0,
        })
    });
    Ok(first.collect())
}

/// Notes new copies, and has stopped topics go on. A stale broker of the source may stop any.
async fn operate(client: &mut Client) -> Check {
    let (topics, run) = (topics(client).await?, std::rc::Rc::clone(&client.run));
    for topic in topics.iter().filter(|it| it.kind != TopicKind::Recreated) {
        for source in run
            .topics
            .borrow()
            .live()
            .iter()
            .filter(|it| it.kind == topic.kind)
        {
            let index = source.index;
            (run.copies.borrow_mut().entry(Partition { index, ..*topic })).or_insert(Copy {
                source: *source,
                may_have_aborted: false,
                may_lack_tombstones: false,
                is_written: false,
                read_to: 0,
            });
        }
    }
    let described = describe(client).await?;
    for topic in topics {
        let stopped = described
            .get(&topic.kind)
            .filter(|it| it.state == "stopped");
        let Some(reason) = stopped.and_then(|it| it.error.as_ref()) else {
            continue;
        };
        if topic.kind == TopicKind::Recreated {
            if admin::delete(client, topic.id()).await {
                trace::count("mirror: a recreated topic is copied again");
            }
            continue;
        }
        if reason.contains("has compacted away the transaction") {
            give_up_source(client, topic.kind).await?;
            continue;
        }
        let accept_loss = reason.contains("--accept-loss");
        let may_lose = topic.kind != TopicKind::Plain;
        require!(
            "I13",
            may_lose || !accept_loss,
            "{topic:?} has stopped: {reason}"
        );
        if accept_loss && !mark(client, topic.kind, |it| it.may_lack_tombstones = true) {
            continue;
        }
        trace::count(if accept_loss {
            "mirror: resumed with loss"
        } else {
            "mirror: resumed"
        });
        let MirrorTopicsRequest { name, topics } = of_topics(&[topic.kind]);
        let request = ResumeMirrorRequest {
            name,
            topics,
            accept_loss,
        };
        call(client, request, async |to, it| to.resume_mirror(it).await).await?;
    }
    Ok(())
}

/// A copy that has stopped before a lost marker cannot be resumed.
async fn give_up_source(client: &Client, kind: TopicKind) -> Check {
    require!(
        "I13",
        kind == TopicKind::Compacted,
        "{kind:?} lacks a marker"
    );
    if !mark(client, kind, |it| it.may_have_aborted = true) {
        return Ok(());
    }
    trace::count("mirror: stopped before a lost marker");
    fail_over(client, kind).await
}

/// Changes the copies of a topic. Returns whether any are known.
fn mark(client: &Client, kind: TopicKind, change: impl Fn(&mut Copy)) -> bool {
    let mut copies = client.run.copies.borrow_mut();
    let of_topic = copies.values_mut().filter(|it| it.source.kind == kind);
    of_topic.map(change).count() > 0
}

fn any_copy(client: &Client) -> Option<Partition> {
    dice::shuffled(client.run.copies.borrow().keys().copied().collect()).pop()
}

/// Has some or all nodes lose power at any step of a switch, or soon after it.
async fn with_power_loss(client: &Client, kind: TopicKind, switch: impl Future<Output = Check>) {
    let mut hosts = dice::shuffled(client.run.plan.mirror_nodes.clone());
    hosts.truncate(dice::range(1..=3));
    let switching = async {
        let _ = switch.await;
        sleep_ms(dice::pick(&[0, 10, 200])).await;
    };
    let calls = dice::pick(&[4, 12, DISK_CALLS]);
    lose_power_during(&client.run, &hosts, (calls, 0), switching).await;
    for _ in 0..10 {
        sleep_ms(500).await;
        if let Some(topic) = describe(client)
            .await
            .ok()
            .and_then(|mut it| it.remove(&kind))
        {
            return trace::count(&format!(
                "mirror: power lost in a switch, then {}",
                topic.state
            ));
        }
    }
}

async fn fail_over(client: &Client, kind: TopicKind) -> Check {
    let request = of_topics(&[kind]);
    let switched = call(client, request, async |to, it| {
        to.fail_over_mirror(it).await
    })
    .await?;
    let mut lags = switched.topics.iter().filter_map(|it| it.lag);
    if lags.any(|it| it.open_transactions > 0) {
        trace::count("mirror: a failover aborted a transaction");
    }
    Ok(())
}

/// Appends as a new producer, whose id the source's producers may have had.
async fn produce(client: &mut Client, partition: Partition) -> Check {
    let appending = async {
        let mut session = produce::init(client).await?;
        for _ in 0..dice::range(1..=3) {
            session.append(client, partition, None, || &[]).await?;
        }
        Ok::<_, super::Failure>(())
    };
    (appending.await).map_err(|failure| format!("{partition:?} takes no records: {failure:?}"))
}

pub async fn run(source: Client) {
    let [mut operator, reader, switcher] = [(); 3].map(|()| Client::of_mirror(&source.run));
    sleep_ms(dice::range(0..source.run.plan.duration_ms / 2)).await;
    while operator.think().await && create(&operator).await.is_err() {}
    let operating = async {
        while operator.think().await {
            let _ = operate(&mut operator).await;
            sleep_ms(dice::range(0..1_000)).await;
        }
    };
    tokio::join!(operating, read(reader), switch_one(switcher));
}

async fn read(mut client: Client) {
    let mut cursors = BTreeMap::new();
    while client.think().await {
        if let Some(partition) = any_copy(&client) {
            let is_committed = dice::percent(50);
            let cursor = cursors.entry((partition, is_committed));
            let cursor = cursor.or_insert_with(|| Cursor::new(partition, is_committed));
            let _ = cursor.fetch(&mut client, 1 << 20, 0).await;
        }
    }
}

/// In half of the runs a topic fails over, and gets producers.
async fn switch_one(mut client: Client) {
    let at = dice::range(os::now()..os::now() + 2 * client.run.plan.duration_ms);
    while client.think().await && os::now() < at {}
    let Some(partition) = any_copy(&client).filter(|_| !client.run.is_over()) else {
        return;
    };
    let kind = partition.kind;
    mark(&client, kind, |it| it.may_have_aborted = true);
    with_power_loss(&client, kind, fail_over(&client, kind)).await;
    while client.think().await && fail_over(&client, kind).await.is_err() {}
    // A leader that has not heard of the barrier yet refuses producers for good.
    while client.think().await && !is_writable(&client, kind).await {}
    while client.think().await {
        let _ = produce(&mut client, partition).await;
    }
}

/// Whether every node has the barrier.
async fn is_writable(client: &Client, kind: TopicKind) -> bool {
    let mut asking = Client::of_mirror(&client.run);
    for node in client.run.plan.mirror_nodes.clone() {
        asking.brokers = vec![node];
        let topic = describe(&asking)
            .await
            .ok()
            .and_then(|mut it| it.remove(&kind));
        if !topic.is_some_and(|it| matches!(&*it.state, "promoted" | "failed-over")) {
            return false;
        }
    }
    true
}

/// Promotes what has not failed over, checks every copy, and deletes them with the mirror. The
/// source has healed and stands still.
pub async fn finish(source: &mut Client) {
    let run = std::rc::Rc::clone(&source.run);
    let client = &mut Client::of_mirror(&run);
    client.timeout_ms = heal::REQUEST_TIMEOUT_MS;
    until("I13", async || create(client).await).await;
    let live = run.topics.borrow().live().to_vec();
    let lasting = live
        .iter()
        .filter(|it| it.kind != TopicKind::Recreated)
        .count();
    let is_copied = async || operate(client).await.is_ok() && run.copies.borrow().len() == lasting;
    until("I13", holds(is_copied, "a topic is not copied")).await;
    let copies = run.copies.borrow().clone();
    for (partition, copy) in copies.iter().filter(|(it, _)| it.index == 0) {
        let kind = partition.kind;
        match copy.may_have_aborted {
            true => until("I13", async || fail_over(client, kind).await).await,
            false => promote(client, kind).await,
        }
        until(
            "I13",
            holds(
                async || is_writable(client, kind).await,
                "a node lacks the barrier",
            ),
        )
        .await;
    }
    let copies = run.copies.borrow().clone();
    if schemas::were_used(client) && copies.values().any(|it| !it.may_have_aborted) {
        schemas::check_versions(client, u64::MAX).await;
        schemas::check_new_id(client).await;
        trace::count("schemas: mirrored");
    }
    for (partition, copy) in copies {
        until("I13", async || has_records(client, partition).await).await;
        if !copy.may_have_aborted {
            until("I13", async || {
                has_offsets([client, source], partition).await
            })
            .await;
            until("I13", async || heal::read_whole(client, partition).await).await;
        }
        (run.copies.borrow_mut().entry(partition)).and_modify(|it| it.is_written = true);
        until("I13", async || produce(client, partition).await).await;
        until("I13", async || heal::read_whole(client, partition).await).await;
    }
    until("I13", async || delete(client).await).await;
}

async fn promote(client: &mut Client, kind: TopicKind) {
    let promote = async |client: &Client| {
        let promoting = call(client, of_topics(&[kind]), async |to, it| {
            to.promote_mirror(it).await
        });
        promoting.await.map(drop)
    };
    for _ in 0..dice::range(0..=FAILING_PROMOTIONS) {
        with_power_loss(client, kind, promote(client)).await;
    }
    until("I13", async || {
        operate(client).await?;
        let has_failed_over = client
            .run
            .copies
            .borrow()
            .values()
            .any(|it| it.source.kind == kind && it.may_have_aborted);
        match has_failed_over {
            true => fail_over(client, kind).await,
            false => promote(client).await,
        }
    })
    .await;
}

/// What was read from a copy lasts, and a promoted one has all of its source.
async fn has_records(client: &mut Client, partition: Partition) -> Check {
    let end = read::list_offset(client, partition, read::LATEST).await;
    let end = end.map_err(|failure| format!("{partition:?} has no end: {failure:?}"))?;
    let copy = client.run.copies.borrow()[&partition];
    let written = client.run.records.borrow().end(copy.source);
    let due = copy
        .read_to
        .max(if copy.may_have_aborted { 0 } else { written });
    require!(
        "I13",
        end >= due,
        "{partition:?} ends at {end}, before {due}"
    );
    Ok(())
}

/// The groups of a promoted topic have the source's offsets, up to its end and without an epoch.
async fn has_offsets([client, source]: [&mut Client; 2], partition: Partition) -> Check {
    let origin = client.run.copies.borrow()[&partition].source;
    let keys = client.run.commits.borrow().keys();
    let failed = |failure| format!("an offset of {partition:?} cannot be read: {failure:?}");
    let end = read::list_offset(source, origin, read::LATEST)
        .await
        .map_err(failed)?;
    for (group, _) in keys.into_iter().filter(|(_, it)| *it == origin) {
        let committer = Committer::new(group);
        let (due, _) = committer.committed(source, origin).await.map_err(failed)?;
        let found = committer
            .committed(client, partition)
            .await
            .map_err(failed)?;
        trace::count("mirror: an offset was copied");
        require!(
            "I13",
            found == (due.min(end), -1),
            "{group} has {found:?} in {partition:?}, which ends at {end}, and {due} at the source"
        );
    }
    Ok(())
}

async fn delete(client: &mut Client) -> Check {
    let paused = call(client, of_topics(&[]), async |to, it| {
        to.pause_mirror(it).await
    })
    .await;
    let topics = topics(client).await?;
    for topic in &topics {
        admin::delete(client, topic.id()).await;
    }
    match paused {
        Err(error) if error.contains("there is no mirror") && topics.is_empty() => Ok(()),
        _ => {
            let request = DeleteMirrorRequest {
                name: NAME.to_owned(),
            };
            call(client, request, async |to, it| to.delete_mirror(it).await).await?;
            Err("the mirror was there until now".to_owned())
        }
    }
}
