//! Single records of a share group, at any broker: it sends the member's heartbeats, and asks the
//! partitions' leaders. It keeps no state for that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::{BoxFuture, join_all, select_all};
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_cluster::peers::share::{Acknowledgements, Delivery, STORE_TIMEOUT, Wanted};
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_coordinators::Machine as _;
use ottla_broker_core::groups::{Groups, LEAVES, Name, ShareHeartbeat};
use ottla_broker_core::share::{AckType, Acknowledgement, Acquired, SessionKey, checked_ranges};
use ottla_broker_service::coordinator::state_of;
use ottla_broker_service::groups;
use ottla_broker_service::lookup::{self, PartitionRef, TopicRef};
use ottla_model::batch::{BatchHeader, Record, read_stored_batch};
use ottla_model::error::ApiError;
use ottla_model::limits::DECOMPRESSED_BYTES_MAX;
use ottla_model::{ErrorCode, NodeId, Offset, PartitionIndex, TopicIdPartition};
use ottla_shell::env;
use tokio::time::{Instant, sleep, sleep_until};

use super::acknowledge::{apply, release_all};
use super::acquire::{Lease, Limits, acquire};
use super::coordinator::{self, find_coordinator};
use super::{permit_member, record_bytes};
use crate::ShareGroups;

const RETRY_BACKOFF: Duration = Duration::from_millis(20);
const RELOADS_MAX: u32 = 3;
/// More than a record takes in a response besides its key, value, headers and topic.
const RECORD_OVERHEAD_BYTES: usize = 64;

#[derive(Debug)]
pub struct Receive {
    pub key: SessionKey,
    pub topics: Vec<Name>,
    pub max_records: u32,
    pub max_bytes: u32,
    pub max_wait: Duration,
}

pub struct Received {
    pub deliveries: Vec<Delivery>,
    pub lock_duration: Duration,
    /// The reservation of their memory.
    pub unread: Option<Unread>,
}

fn partitions(
    shares: &ShareGroups,
    caller: &Caller,
    request: &Receive,
) -> Result<BTreeSet<TopicIdPartition>, ApiError> {
    if request.topics.is_empty() {
        return Err(
            ApiError::new(ErrorCode::InvalidRequest, "name at least one topic").in_field("topics"),
        );
    }
    let (image, mut ids) = (shares.image.current(), BTreeSet::new());
    for topic in &request.topics {
        shares.permit(caller, Operation::Read, Resource::topic(topic))?;
        let topic =
            lookup::topic(&image, TopicRef::Name(topic)).map_err(|it| it.in_field("topics"))?;
        ids.extend(topic.iter().map(|(id, _)| id));
    }
    Ok(ids)
}

/// Returns the records of the first leader that has some.
pub async fn receive(
    shares: &ShareGroups,
    caller: &Caller,
    request: &Receive,
    budget: &CallBudget,
) -> Result<Received, ApiError> {
    let (key, deadline) = (&request.key, Instant::now() + request.max_wait);
    permit_member(shares, caller, &key.group)?;
    let ids = partitions(shares, caller, request)?;
    let received = |deliveries, unread| Received {
        deliveries,
        lock_duration: shares.share_config(&key.group).lock_duration,
        unread,
    };
    send_heartbeat(shares, caller, key, &request.topics).await?;
    let ask = async |(leader, partitions): (Option<NodeId>, Vec<TopicIdPartition>),
                     max_records,
                     max_wait| {
        let wanted = Wanted {
            partitions,
            max_records,
            max_bytes: request.max_bytes,
            max_wait,
        };
        match shares.router.to_broker(leader, caller)? {
            Place::At(peer) => peer.acquire_records(key, &wanted).await,
            Place::Here => acquire_here(shares, caller, key, wanted).await,
        }
    };
    let (mut round, mut reloads) = (0, 0);
    loop {
        let leaders = by_leader(&shares.image.current(), ids.iter().copied(), |id| *id);
        let mut leaders = Vec::from_iter(leaders);
        let first = env::random_range(0..leaders.len().max(1) as i32);
        leaders.rotate_left(first as usize);
        let (mut answered, mut failed) = (Vec::new(), None);
        let mut unread = budget.reserve(request.max_bytes as usize).await?;
        for leader in leaders {
            match ask(leader.clone(), request.max_records, Duration::ZERO).await {
                Ok(deliveries) if deliveries.is_empty() => answered.push(leader),
                Ok(deliveries) => {
                    let bytes = deliveries
                        .iter()
                        .map(|it| record_bytes(&it.record))
                        .sum::<usize>();
                    shares.count_use(caller, LimitKey::ConsumerByteRate, bytes as f64);
                    unread.answer(bytes);
                    return Ok(received(deliveries, Some(unread)));
                }
                Err(error) => failed = Some(error),
            }
        }
        drop(unread);
        let left = deadline.saturating_duration_since(Instant::now());
        match failed {
            // The leader has only now learnt that the offsets were altered, and loads them anew.
            Some(error) if error.code == ErrorCode::FencedStateEpoch && reloads < RELOADS_MAX => {
                reloads += 1;
            }
            Some(error)
                if answered.is_empty() && (left.is_zero() || !error.code.is_retriable()) =>
            {
                return Err(error);
            }
            _ if left.is_zero() => return Ok(received(Vec::new(), None)),
            // The leaders are looked up again soon.
            Some(_) => sleep_until(deadline.min(Instant::now() + 5 * RETRY_BACKOFF)).await,
            None => {
                // Others may be quicker each time.
                sleep(left.min(RETRY_BACKOFF * round.min(5))).await;
                let left = deadline.saturating_duration_since(Instant::now());
                drop(select_all(answered.into_iter().map(|it| Box::pin(ask(it, 0, left)))).await);
            }
        }
        round += 1;
    }
}

/// Without topics, the member leaves. It waits for a coordinator that is being elected.
async fn send_heartbeat(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    topics: &[Name],
) -> Result<(), ApiError> {
    if shares.image.current().backup.is_restoring() {
        return Err(ApiError::new(
            ErrorCode::CoordinatorNotAvailable,
            ottla_model::backup::RESTORING,
        ));
    }
    let send = async || {
        state_of(shares, caller, Groups::TOPIC, &key.group).await?;
        match find_coordinator(shares, caller, &key.group)? {
            Place::At(peer) => peer.share_heartbeat(key, topics).await,
            Place::Here => heartbeat_here(shares, caller, key, topics).await,
        }
    };
    let deadline = Instant::now() + STORE_TIMEOUT;
    loop {
        match send().await {
            Err(error) if error.code.is_retriable() && Instant::now() < deadline => {
                sleep(RETRY_BACKOFF).await
            }
            done => return done,
        }
    }
}

pub async fn heartbeat_here(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    topics: &[Name],
) -> Result<(), ApiError> {
    let heartbeat = ShareHeartbeat {
        group: key.group.clone(),
        member: key.member.clone(),
        epoch: if topics.is_empty() { LEAVES } else { 0 },
        rack: None,
        client: groups::client_name(caller),
        topics: Some(topics.to_vec()),
        takes_all: true,
    };
    coordinator::decide_heartbeat(shares, caller, &heartbeat)
        .await
        .map(drop)
}

/// Locks and decodes records of partitions that this broker leads.
pub async fn acquire_here(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    wanted: Wanted,
) -> Result<Vec<Delivery>, ApiError> {
    let limits = Limits {
        max_wait: wanted.max_wait,
        min_bytes: 1,
        max_bytes: wanted.max_bytes as usize,
        max_records: wanted.max_records.into(),
        is_strict: true,
    };
    let budget = CallBudget::of_call(&shares.unread, None);
    let found = acquire(
        shares,
        caller,
        key,
        wanted.partitions,
        &limits,
        &budget,
        || true,
    )
    .await?;
    let (mut deliveries, mut failed) = (
        Vec::new(),
        found.errors.into_iter().next().map(|it| it.1.error),
    );
    let (mut room, image) = (Some(limits.max_bytes), shares.image.current());
    for mut lease in found.leases {
        let id = lease.leader.id();
        let Some(topic) = image
            .topic(id.topic)
            .map(|it| Name::from(it.name.as_str()))
            .filter(|_| room.is_some())
        else {
            continue;
        };
        let records = decode(
            &mut lease,
            key,
            (&mut room, topic.len()),
            deliveries.is_empty(),
        )
        .await?;
        match lease.deliver(shares).await {
            Ok(delivered) => deliveries.extend(records.into_iter().filter_map(|record| {
                let delivery_count = containing(&delivered, record.offset)?.delivery_count;
                Some(Delivery {
                    topic: topic.clone(),
                    partition: id.partition,
                    record,
                    delivery_count,
                })
            })),
            Err(error) => failed = Some(error.error),
        }
    }
    failed
        .filter(|_| deliveries.is_empty())
        .map_or(Ok(deliveries), Err)
}

fn containing(acquired: &[Acquired], offset: Offset) -> Option<&Acquired> {
    let at = acquired.partition_point(|it| it.offsets.end <= offset);
    acquired.get(at).filter(|it| it.offsets.contains(&offset))
}

/// The records of a lease, as far as they fit into `room`, which becomes `None` when one does not.
/// The others are put back. As a client would, it reports gaps and rejects undecodable batches.
async fn decode(
    lease: &mut Lease,
    key: &SessionKey,
    (room, topic_bytes): (&mut Option<usize>, usize),
    is_first: bool,
) -> Result<Vec<Record>, ApiError> {
    let mut records: Vec<Record> = Vec::new();
    let headers = lease
        .batches
        .iter()
        .filter_map(|it| Some((BatchHeader::decode(it)?, it.clone())));
    for (header, batch) in Vec::from_iter(headers) {
        let read = move || read_stored_batch(&batch, DECOMPRESSED_BYTES_MAX);
        let read = match header.attributes.compression() {
            Some(ottla_model::compression::Compression::None) => read(),
            _ => read_blocking(read).await?,
        };
        let kind = if read.is_ok() {
            AckType::Gap
        } else {
            AckType::Reject
        };
        let mut all = read.map(|it| it.1).unwrap_or_default();
        let offsets = header.base_offset..header.next_offset();
        let missing = missing_offsets(&lease.acquired, offsets, &all);
        for offsets in missing {
            lease.leader.serve(|core, now| {
                core.acknowledge(now, &key.member, &[Acknowledgement { offsets, kind }])
            });
        }
        all.retain(|it| containing(&lease.acquired, it.offset).is_some());
        for record in all {
            let bytes = record_bytes(&record)
                + topic_bytes
                + RECORD_OVERHEAD_BYTES
                + 8 * record.headers.len();
            *room = room.and_then(|it| it.checked_sub(bytes));
            if room.is_none() && !(is_first && records.is_empty()) {
                lease.put_back_from(record.offset);
                return Ok(records);
            }
            records.push(record);
        }
    }
    Ok(records)
}

/// The acquired offsets of a batch at which it has no record.
fn missing_offsets(
    acquired: &[Acquired],
    batch: std::ops::Range<Offset>,
    records: &[Record],
) -> Vec<std::ops::Range<Offset>> {
    let starts = std::iter::once(batch.start).chain(records.iter().map(|it| it.offset + 1));
    let gaps = starts
        .zip(records.iter().map(|it| it.offset).chain([batch.end]))
        .filter(|(start, end)| start < end);
    let within = gaps.flat_map(|(start, end)| {
        acquired
            .iter()
            .map(move |it| it.offsets.start.max(start)..it.offsets.end.min(end))
    });
    within.filter(|it| !it.is_empty()).collect()
}

/// Returns the partitions whose acknowledgements have failed.
pub async fn acknowledge(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    all: BTreeMap<(Name, i32), Vec<(i64, AckType)>>,
) -> Result<Vec<(Name, i32, ApiError)>, ApiError> {
    permit_member(shares, caller, &key.group)?;
    let (image, mut failures, mut checked) = (shares.image.current(), Vec::new(), Vec::new());
    for ((topic, index), mut records) in all {
        records.sort_by_key(|it| it.0);
        let kinds = Vec::from_iter(records.iter().map(|it| [it.1 as i8]));
        let ranges = checked_ranges(
            records
                .iter()
                .zip(&kinds)
                .map(|(it, kind)| (it.0, it.0, &kind[..])),
            true,
        );
        let ranges = ranges.map_err(|it| it.in_field("acknowledgements"))?;
        let named = PartitionRef {
            topic: TopicRef::Name(&topic),
            partition: PartitionIndex(index),
        };
        match shares
            .permit_topic(caller, Operation::Read, named.topic)
            .and_then(|()| lookup::find(&image, named))
        {
            Ok(id) => checked.push(((topic, index), (id, ranges))),
            Err(error) => failures.push((topic, index, error)),
        }
    }
    let sent = by_leader(&shares.image.current(), checked, |it| it.1.0)
        .into_iter()
        .map(|(leader, parts)| async move {
            let (names, parts): (Vec<_>, Acknowledgements) = parts.into_iter().unzip();
            let results = match shares.router.to_broker(leader, caller) {
                Ok(Place::At(peer)) => peer.acknowledge_records(key, &parts).await,
                Ok(Place::Here) => Ok(acknowledge_here(shares, caller, key, &parts).await),
                Err(error) => Err(error),
            };
            let results = results.unwrap_or_else(|error| vec![Err(error); names.len()]);
            names
                .into_iter()
                .zip(results)
                .filter_map(|((topic, index), it)| Some((topic, index, it.err()?)))
        });
    failures.extend(join_all(sent).await.into_iter().flatten());
    Ok(failures)
}

/// Without acknowledgements, it releases all that the member holds here.
pub async fn acknowledge_here(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    all: &Acknowledgements,
) -> Vec<Result<(), ApiError>> {
    if all.is_empty() {
        release_all(shares, key);
    }
    let applied = all
        .iter()
        .map(|(id, ranges)| apply(shares, caller, key, *id, ranges).outcome(shares));
    join_all(applied)
        .await
        .into_iter()
        .map(|it| it.map_err(|it| it.error))
        .collect()
}

/// Locks at a leader that does not answer expire. Leaving twice is no error.
pub fn leave<'a>(
    shares: &'a ShareGroups,
    caller: &'a Caller,
    key: &'a SessionKey,
) -> BoxFuture<'a, Result<(), ApiError>> {
    Box::pin(async move {
        permit_member(shares, caller, &key.group)?;
        release_all(shares, key);
        let (image, none) = (shares.image.current(), Acknowledgements::new());
        let active = image.brokers.values().filter(|it| !it.fenced);
        let places = active.map(|it| shares.router.to_broker(Some(it.broker), caller));
        let peers = Vec::from_iter(places.filter_map(|place| match place {
            Ok(Place::At(peer)) => Some(peer),
            Ok(Place::Here) | Err(_) => None,
        }));
        join_all(peers.iter().map(|it| it.acknowledge_records(key, &none))).await;
        match send_heartbeat(shares, caller, key, &[]).await {
            Err(error)
                if matches!(
                    error.code,
                    ErrorCode::UnknownMemberId | ErrorCode::GroupIdNotFound
                ) =>
            {
                Ok(())
            }
            left => left,
        }
    })
}
