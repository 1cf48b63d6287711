//! Fetches from one broker of the source, as a consumer of uncommitted records, with one request in
//! flight. What it has appended is replicated meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::Isolation;
use ottla_broker_core::mirror::{MarkerCheck, Rules, SourceOffsets, Start, StopReason};
use ottla_broker_replicas::replica::{Waiter, end_of};
use ottla_kafka::messages::fetch::{
    FetchPartition, FetchPartitionResponse, FetchRequest, FetchResponse, FetchTopic,
};
use ottla_kafka::{Id, Text};
use ottla_model::batch::joined;
use ottla_model::config::MirrorConfig;
use ottla_model::{ErrorCode, Instant, Offset};
use tokio::time::{sleep, sleep_until, timeout};

use super::copy::Copy;
use super::{Link, Moment};
use crate::source::{At, Source, SourceError, SourcePartition, code_name, position};

/// How long all partitions wait for the followers of one.
const REPLICATION_WAIT: Duration = Duration::from_millis(500);
/// How often a fetcher without copies looks for some by itself.
const IDLE_WAIT: Duration = Duration::from_secs(1);
/// The longest wait for the source's quota.
const THROTTLE_MAX: Duration = Duration::from_secs(60);
/// The first version of `Fetch` in which the source checks the epoch of the last batch.
const CHECKS_EPOCH_FROM: i16 = 12;
/// The first one with topic ids instead of names.
const IDS_FROM: i16 = 13;

/// A copy in one round.
struct Part {
    copy: Arc<Copy>,
    source: SourcePartition,
    ticket: u64,
    rules: Rules,
}

/// Runs for the life of the link.
pub(super) async fn run(link: Arc<Link>, leader: i32) {
    let (mut moment, waiter) = (None, Arc::new(Waiter::default()));
    let source = link.source.apart();
    for round in 0..=usize::MAX {
        let assigned = link.assigned.notified();
        moment = Moment::now(&link, moment);
        // The mirror is deleted. The link is about to end, unless the mirror is created again.
        let Some(moment) = &moment else {
            let _ = timeout(IDLE_WAIT, assigned).await;
            continue;
        };
        let mut parts = parts_of(&link, moment, leader);
        if parts.is_empty() {
            let _ = timeout(IDLE_WAIT, assigned).await;
            continue;
        }
        // The first partition gets the most of a full response.
        let first = round % parts.len();
        parts.rotate_left(first);
        let config = &moment.mirror.config;
        begin(&source, moment, &parts).await;
        wait_for_followers(&link, &waiter, &mut parts).await;
        link.context.manager.dirs().wait_for_journals().await;
        match link.limit.room(tokio::time::Instant::now()) {
            Ok(room) => fetch(&link, (&source, leader), config, room, parts).await,
            Err(until) => sleep_until(until).await,
        }
        if link
            .copies()
            .iter()
            .any(|it| it.state.lock().retry_at.is_some())
        {
            link.trouble.notify_one();
        }
    }
}

fn parts_of(link: &Link, moment: &Moment, leader: i32) -> Vec<Part> {
    let mut rules = BTreeMap::new();
    let parts = link.copies().into_iter().filter_map(|copy| {
        let (source, ticket) = {
            let mut state = copy.state.lock();
            let source = state.source.filter(|it| it.leader == leader)?;
            state.ticket += 1;
            (source, state.ticket)
        };
        let topic = copy.replica.id.topic;
        let rules = (*rules.entry(topic).or_insert_with(|| moment.rules(topic)))?;
        Some(Part {
            copy,
            source,
            ticket,
            rules,
        })
    });
    parts.collect()
}

/// Finds the positions of the copies that have none.
async fn begin(source: &Source, moment: &Moment, parts: &[Part]) {
    let lacks_position = |it: &&Part| it.copy.state.lock().copier.position().is_none();
    let parts: Vec<&Part> = parts.iter().filter(lacks_position).collect();
    if parts.is_empty() {
        return;
    }
    let at = parts.iter().map(|part| At {
        topic: &part.copy.topic,
        partition: part.copy.replica.id.partition.0,
        source: part.source,
    });
    let at: Vec<At<'_>> = at.collect();
    let list = |time| source.offsets(&at, time, Isolation::Uncommitted);
    let (earliest, latest) = (list(position::EARLIEST).await, list(position::LATEST).await);
    let at_time = match moment.mirror.config.start_timestamp {
        Some(time) => list(time).await,
        None => Vec::new(),
    };
    let now = moment.clock.now();
    for (
        index,
        Part {
            copy,
            ticket,
            rules,
            ..
        },
    ) in parts.into_iter().enumerate()
    {
        let topic = moment.image.topic(copy.replica.id.topic);
        let is_compacted = topic.is_some_and(|it| it.config.cleanup.compact);
        let offsets = || {
            let none = || SourceError::Failed("ListOffsets has no offset".to_owned());
            let at_time = at_time.get(index).filter(|_| !is_compacted);
            Ok(SourceOffsets {
                earliest: earliest[index].clone()?.ok_or_else(none)?,
                latest: latest[index].clone()?.ok_or_else(none)?,
                at_start_time: at_time.cloned().transpose()?,
            })
        };
        let mut state = copy.state.lock();
        if state.ticket != *ticket {
            continue;
        }
        match offsets().map(|it| state.copier.begin(now, copy.local(), it, *rules)) {
            Err(error) => state.source_failed(now, &error),
            Ok(Err(reason)) => state.suspect(now, &reason),
            Ok(Ok(Start::Fetch)) => {}
            Ok(Ok(Start::Skip(fillers))) => _ = copy.append(&mut state, now, fillers),
            Ok(Ok(Start::Wait)) => {
                copy.follow_start(&state);
                state.failed(now, "deleting what the source has deleted".to_owned());
            }
        }
    }
}

/// A copy has at most two uncommitted appends, so that its followers stay in sync. Leaves out the
/// copies whose followers take long.
async fn wait_for_followers(link: &Link, waiter: &Arc<Waiter>, parts: &mut Vec<Part>) {
    let clock = link.context.clock;
    let held_since = |part: &Part| {
        let (from, at) = part.copy.state.lock().last_append?;
        let replica = &part.copy.replica;
        if replica.high_watermark() >= from {
            return None;
        }
        replica.wait_for_change(waiter, 0);
        (replica.high_watermark() < from).then_some(at)
    };
    while let Some(at) = parts.iter().filter_map(held_since).max() {
        let until = clock.at(at + REPLICATION_WAIT);
        if tokio::time::timeout_at(until, waiter.notified())
            .await
            .is_err()
        {
            parts.retain(|part| held_since(part).is_none());
            if parts.is_empty() {
                let _ = timeout(REPLICATION_WAIT, waiter.notified()).await;
            }
        }
    }
}

/// `None` if no copy has a position.
fn request(config: &MirrorConfig, room: usize, parts: &mut Vec<Part>) -> Option<FetchRequest> {
    let mut topics: Vec<FetchTopic> = Vec::new();
    parts.retain(|part| {
        let state = part.copy.state.lock();
        let position = state
            .copier
            .position()
            .filter(|_| state.ticket == part.ticket);
        let Some((offset, last_epoch)) = position else {
            return false;
        };
        if topics.last().is_none_or(|it| *it.topic != *part.copy.topic) {
            topics.push(FetchTopic {
                topic: Text::from(part.copy.topic.as_str()),
                topic_id: part
                    .copy
                    .source_id
                    .map_or(Id::default(), |id| Id(*id.as_bytes())),
                partitions: Vec::new(),
            });
        }
        let partitions = topics.last_mut().map(|it| &mut it.partitions);
        partitions.into_iter().for_each(|it| {
            it.push(FetchPartition {
                partition: part.copy.replica.id.partition.0,
                current_leader_epoch: part.source.leader_epoch,
                fetch_offset: offset.0,
                last_fetched_epoch: last_epoch.map_or(-1, |it| it.0),
                log_start_offset: -1,
                partition_max_bytes: config.partition_fetch_bytes,
            });
        });
        true
    });
    let max_bytes = i32::try_from(room).map_or(config.fetch_bytes, |it| it.min(config.fetch_bytes));
    (!topics.is_empty()).then(|| FetchRequest {
        max_wait_ms: i32::try_from(config.fetch_wait.as_millis()).unwrap_or(i32::MAX),
        min_bytes: min_bytes(
            config.fetch_min_bytes,
            config.partition_fetch_bytes,
            max_bytes,
        ),
        max_bytes,
        topics,
        ..FetchRequest::default()
    })
}

/// How many bytes the source gathers. One partition that is behind must be able to end the wait,
/// though its whole batches rarely fill its limit.
fn min_bytes(configured: i32, partition_max: i32, response_max: i32) -> i32 {
    configured.min(response_max).min((partition_max / 2).max(1))
}

async fn fetch(
    link: &Link,
    (source, leader): (&Source, i32),
    config: &MirrorConfig,
    room: usize,
    mut parts: Vec<Part>,
) {
    let Some(request) = request(config, room, &mut parts) else {
        return;
    };
    let has_ids = parts.iter().all(|it| it.copy.source_id.is_some());
    let newest = if has_ids { IDS_FROM } else { IDS_FROM - 1 };
    let clock = link.context.clock;
    let asked_at = clock.now();
    let response = source.call(leader, 4..=newest, &request).await;
    let response = response.and_then(|(response, version): (FetchResponse, _)| {
        let refused = || SourceError::Failed(format!("Fetch: {}", code_name(response.error_code)));
        let refused = (response.error_code != 0).then(refused);
        refused.map_or(Ok((response, version)), Err)
    });
    let throttle_ms = response.as_ref().map_or(0, |(it, _)| it.throttle_time_ms);
    let throttle = Duration::from_millis(u64::try_from(throttle_ms).unwrap_or(0));
    // Kafka responds without partitions to a client that has exceeded its quota.
    if !throttle.is_zero() && response.as_ref().is_ok_and(|(it, _)| it.topics.is_empty()) {
        return sleep(throttle.min(THROTTLE_MAX)).await;
    }
    let mut results = BTreeMap::new();
    let version = response.map(|(response, version)| {
        for topic in response.topics {
            for it in topic.partitions {
                link.limit
                    .sent(it.records.pieces.iter().map(Bytes::len).sum());
                results.insert(
                    (topic.topic.clone(), topic.topic_id, it.partition_index),
                    it,
                );
            }
        }
        version
    });
    for part in parts {
        let copy = &part.copy;
        let result = version.clone().and_then(|version| {
            let (name, id) = match copy.source_id.filter(|_| version >= IDS_FROM) {
                Some(id) => (Text::default(), Id(*id.as_bytes())),
                None => (Text::from(copy.topic.as_str()), Id::default()),
            };
            let result = results.remove(&(name, id, copy.replica.id.partition.0));
            result.ok_or_else(|| SourceError::Failed("Fetch lacks the partition".to_owned()))
        });
        let is_taken = match result {
            Ok(result) => take(link, source, &part, asked_at, result).await,
            Err(error) => {
                part.fail(clock.now(), &error);
                false
            }
        };
        // Such a source may have changed its leader, and would not tell that the logs diverge.
        if !is_taken && version.as_ref().is_ok_and(|it| *it < CHECKS_EPOCH_FROM) {
            copy.state.lock().copier.forget_position();
        }
    }
}

impl Part {
    fn fail(&self, now: Instant, error: &SourceError) {
        let mut state = self.copy.state.lock();
        if state.ticket == self.ticket {
            state.source_failed(now, error);
        }
    }
}

/// Appends what the source has sent of one partition. Returns whether all went well.
async fn take(
    link: &Link,
    source: &Source,
    part: &Part,
    asked_at: Instant,
    result: FetchPartitionResponse,
) -> bool {
    let (copy, clock) = (&part.copy, link.context.clock);
    let records = joined(result.records.pieces);
    let marker_check = check_markers(source, part, Offset(result.log_start_offset), &records).await;
    let checked = overlap(link, copy)
        .await
        .and_then(|overlap| Ok((overlap, marker_check?)));
    let (mut state, now) = (copy.state.lock(), clock.now());
    if state.ticket != part.ticket {
        return false;
    }
    let copied = match (result.error_code, checked) {
        (0, _) if result.diverging_epoch.end_offset >= 0 => {
            let at = Offset(result.diverging_epoch.end_offset);
            Err(StopReason::Diverged { at })
        }
        (0, Ok((_, Some(reason)))) => Err(reason),
        (0, Ok((overlap, None))) => {
            (state.copier).copy(now, (copy.local(), &overlap), &records, part.rules)
        }
        (0, Err(error)) => {
            state.copier.forget_position();
            state.failed(now, error);
            return false;
        }
        (code, _) => {
            if code == ErrorCode::OffsetOutOfRange.number() {
                state.copier.forget_position();
            }
            state.failed(now, format!("the source: Fetch: {}", code_name(code)));
            return false;
        }
    };
    let copied = match copied {
        Ok(copied) => copied,
        Err(reason) => {
            state.suspect(now, &reason);
            return false;
        }
    };
    let bytes = copied.as_ref().map_or(0, |it| it.batches.len());
    if copied.is_some_and(|it| !copy.append(&mut state, now, it)) {
        return false;
    }
    let (local, end) = (copy.local(), Offset(result.high_watermark));
    (state.copier).note_source(asked_at, local, (Offset(result.log_start_offset), end));
    state.meter.note(now, bytes, (end - local.end).max(0));
    state.succeeded();
    copy.follow_start(&state);
    link.copied_bytes.fetch_add(bytes as u64, Ordering::Relaxed);
    true
}

/// Reads the source until it is known whether the gaps in `records` hide a transaction marker.
async fn check_markers(
    source: &Source,
    part: &Part,
    source_start: Offset,
    records: &Bytes,
) -> Result<Option<StopReason>, String> {
    let (copy, local) = (&part.copy, part.copy.local());
    // An empty log has no record to hide.
    if records.is_empty() || local.start == local.end {
        return Ok(None);
    }
    let open = copy
        .replica
        .with_core(|core| Some(core.producers()?.open_transactions().clone()));
    let mut check = MarkerCheck::new(
        open.ok_or("the log's transactions are being loaded")?,
        local.end,
        records,
    );
    check.skip_to(source_start);
    let at = At {
        topic: &copy.topic,
        partition: copy.replica.id.partition.0,
        source: part.source,
    };
    while let Ok(Some(from)) = check.next_read() {
        let read = source.read(at, from, Isolation::Uncommitted).await;
        check.on_read(&read.map_err(|error| error.message)?.0);
        if check.next_read() == Ok(Some(from)) {
            return Err(format!("the source returns nothing at offset {from}"));
        }
    }
    Ok(check.next_read().err())
}

/// The log's batches from the position on, which the source's are compared with.
async fn overlap(link: &Link, copy: &Copy) -> Result<Vec<Bytes>, String> {
    let position = copy.state.lock().copier.position();
    let (local, mut batches) = (copy.local(), Vec::new());
    let mut from = position.map_or(local.end, |(it, _)| it.max(local.start));
    while from < local.end {
        let read = (link.context.disk_reads).read(&copy.replica, from, local.end, 1 << 20);
        let read = read.await.map_err(|error| error.message)?;
        from = end_of(&read).unwrap_or(local.end);
        batches.extend(read);
    }
    Ok(batches)
}

#[cfg(test)]
mod tests {
    use super::min_bytes;

    #[test]
    fn the_source_waits_for_no_more_than_one_partition_can_return() {
        assert_eq!(min_bytes(262_144, 2 << 20, 8 << 20), 262_144);
        assert_eq!(min_bytes(262_144, 2 << 20, 1_000), 1_000);
        assert_eq!(min_bytes(262_144, 2_000, 8 << 20), 1_000);
        assert_eq!(min_bytes(262_144, 1, 8 << 20), 1);
    }
}
