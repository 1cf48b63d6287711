//! Decides what is fetched from which broker, and when. Partitions with the same leader share a
//! request, each partition has at most one fetch in flight, and a partition moves as soon as its
//! leader does. Pure: no clock, no sockets.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Bound, Range};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::Backoff;
use ottla_model::error::ApiError;
use ottla_model::limits::PARTITIONS_PER_MESSAGE_MAX;
use ottla_model::{
    ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionIndex, TopicId, TopicIdPartition,
};
use ottla_proto::v1;

use super::config::{AutoReset, ConsumerConfig};
use super::position::{Position, Start};
use super::{ConsumedRecord, Missed};
use crate::admin::OffsetSpec;
use crate::cluster::ClusterSnapshot;
use crate::error::ConsumeError;
use crate::links::{Links, STALL, SUSPICION_AFTER};

/// The maximum number of fetches in flight to one broker. More than one, so that partitions with
/// data do not wait for those without.
pub(super) const FETCHES_PER_BROKER_MAX: usize = 8;

/// The number of partitions of a broker that may wait for records in one fetch.
const TOGETHER: usize = 64;
/// The number of fetches that more partitions are divided among. The first record ends a fetch, and
/// all its partitions must be requested again.
const SHARES: usize = FETCHES_PER_BROKER_MAX / 2;

/// An action for the consumer to carry out.
#[derive(Debug, PartialEq)]
pub(super) enum Effect {
    Send {
        stream: u64,
        endpoint: String,
        request: v1::FetchRequest,
    },
    Close {
        stream: u64,
    },
    LearnLeader {
        partition: TopicIdPartition,
        hint: v1::LeaderHint,
    },
    SuspectView,
}

/// The state of a partition when it was fetched.
#[derive(Debug, Clone, Copy)]
struct Asked {
    generation: u64,
    epoch: LeaderEpoch,
}

type AskedOf = BTreeMap<TopicIdPartition, Asked>;

/// A request under construction.
#[derive(Debug, Default)]
struct Draft {
    request: v1::FetchRequest,
    asked: AskedOf,
    /// Whether it contains partitions without known new records.
    has_quiet: bool,
    /// Whether it could not take all partitions that are due.
    is_cut: bool,
}

#[derive(Debug)]
pub(super) struct Fetcher {
    config: ConsumerConfig,
    request_timeout: Duration,
    positions: BTreeMap<TopicIdPartition, Position>,
    /// The highest generation of an unassigned partition, whose fetch may still be in flight.
    removed_generation: u64,
    links: Links<AskedOf>,
    /// The partition to start with next time, so that all get their turn.
    first: Option<TopicIdPartition>,
    /// The partition that single records are taken from, until its batch ends.
    in_hand: Option<TopicIdPartition>,
    /// How many partitions each broker led in the last round.
    led: BTreeMap<NodeId, usize>,
    effects: Vec<Effect>,
}

impl Fetcher {
    pub(super) fn new(
        config: ConsumerConfig,
        request_timeout: Duration,
        reconnect_backoff: Backoff,
    ) -> Fetcher {
        Fetcher {
            config,
            request_timeout,
            positions: BTreeMap::new(),
            removed_generation: 0,
            links: Links::new(reconnect_backoff),
            first: None,
            in_hand: None,
            led: BTreeMap::new(),
            effects: Vec::new(),
        }
    }

    pub(super) fn assign(&mut self, id: TopicIdPartition, topic: Arc<str>, start: Start) {
        let config = &self.config;
        let backoff = Backoff::new(config.retry_backoff_min, config.retry_backoff_max);
        let mut position = Position::new(topic, id.partition, start, backoff);
        // Responses to fetches before this assignment must be ignored.
        let replaced = self.positions.get(&id).map_or(0, Position::generation);
        position.continue_generations(replaced.max(self.removed_generation));
        self.positions.insert(id, position);
    }

    /// Keeps only the partitions that satisfy `keep`.
    pub(super) fn retain(&mut self, keep: impl Fn(&TopicIdPartition, &Position) -> bool) {
        for (_, removed) in self
            .positions
            .extract_if(.., |id, position| !keep(id, position))
        {
            self.removed_generation = self.removed_generation.max(removed.generation());
        }
    }

    pub(super) fn position(&self, topic: &str, partition: PartitionIndex) -> Option<&Position> {
        let of = |id: &TopicIdPartition, p: &Position| {
            id.partition == partition && **p.topic() == *topic
        };
        self.positions
            .iter()
            .find(|(id, p)| of(id, p))
            .map(|(_, p)| p)
    }

    pub(super) fn position_mut(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Option<&mut Position> {
        let of = |id: &TopicIdPartition, p: &Position| {
            id.partition == partition && **p.topic() == *topic
        };
        self.positions
            .iter_mut()
            .find(|(id, p)| of(id, p))
            .map(|(_, p)| p)
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = (&TopicIdPartition, &Position)> {
        self.positions.iter()
    }

    /// Continues a partition at the offset found for it, unless it was moved in the meantime.
    pub(super) fn on_reset_found(&mut self, id: TopicIdPartition, to: Offset) {
        if let Some(position) = self.positions.get_mut(&id).filter(|p| p.reset().is_some()) {
            position.on_reset_found(to);
        }
    }

    /// The records missed per partition since the last call.
    pub(super) fn take_missed(&mut self) -> Vec<Missed> {
        let taken = self.positions.iter_mut().map(|(id, position)| {
            let (records, resumed_at) = position.take_missed();
            Missed {
                topic: Arc::clone(position.topic()),
                partition: id.partition,
                records,
                resumed_at,
            }
        });
        taken.filter(|missed| missed.records > 0).collect()
    }

    /// The first error that must be returned to the application.
    pub(super) fn failure(&self) -> Option<&ConsumeError> {
        self.positions.values().find_map(Position::failure)
    }

    /// Sends the fetches that are due.
    pub(super) fn drive(&mut self, now: Instant, view: &ClusterSnapshot) {
        // These positions mean nothing in another cluster.
        if view.replaced().is_some() {
            return;
        }
        for stream in self.links.streams_to_gone(view) {
            self.effects.push(Effect::Close { stream });
            self.on_stream_closed(now, stream, "the broker left the cluster");
        }
        self.limit_paused();
        // Partitions that did not fit go into further fetches.
        while self.draft_and_send(now, view) {}
    }

    /// Limits what paused partitions hold to half of the buffer. It does not count for the others,
    /// which are read meanwhile.
    fn limit_paused(&mut self) {
        let mut room = self.config.buffer_bytes / 2;
        for position in self.positions.values_mut().filter(|it| it.is_paused()) {
            match room.checked_sub(position.buffered_bytes()) {
                Some(left) => room = left,
                None => position.release(),
            }
        }
    }

    /// Sends at most one request to each broker. True if there is more to send.
    fn draft_and_send(&mut self, now: Instant, view: &ClusterSnapshot) -> bool {
        let read = self.positions.values().filter(|it| !it.is_paused());
        let mut held: usize = read.map(Position::buffered_bytes).sum();
        let ahead = self.config.partition_max_bytes as usize;
        let mut drafts: BTreeMap<NodeId, Draft> = BTreeMap::new();
        let mut led: BTreeMap<NodeId, usize> = BTreeMap::new();
        for id in self.in_turn() {
            let Some(position) = self.positions.get_mut(&id) else {
                continue;
            };
            if view.topic_by_id(id.topic).is_none() {
                let topic = position.topic().to_string();
                position.on_failure(ConsumeError::TopicDeleted { topic });
                continue;
            }
            let Some((broker, epoch)) = view.leader(id.topic, id.partition) else {
                position.on_trouble(now, "the partition has no leader");
                continue;
            };
            *led.entry(broker.node_id).or_default() += 1;
            if !position.wants_fetch(now, epoch, ahead) {
                continue;
            }
            let draft = drafts.entry(broker.node_id).or_default();
            // A fetch that waits for new records needs little room: the first record ends it.
            let cost = match draft.has_quiet && !position.lags() {
                true => 0,
                false => ahead,
            };
            if cost > 0 && held >= self.config.buffer_bytes {
                continue;
            }
            let link = self.links.to(broker);
            let free = FETCHES_PER_BROKER_MAX.saturating_sub(link.in_flight());
            if link.down_until(now).is_some() || free == 0 {
                continue;
            }
            if draft.asked.len() >= room(free, self.led.get(&broker.node_id)) {
                draft.is_cut = true;
                continue;
            }
            held += cost;
            draft.has_quiet |= !position.lags();
            position.on_sent();
            let generation = position.generation();
            let part = fetch_partition(id, position, epoch, ahead);
            draft.request.partitions.push(part);
            draft.asked.insert(id, Asked { generation, epoch });
        }
        self.led = led;
        let mut is_more = false;
        for (node, draft) in drafts {
            if !draft.asked.is_empty() {
                is_more |= draft.is_cut;
                let first = draft.asked.keys().next();
                self.first = first.and_then(|id| successor(&self.positions, *id));
                self.send(now, node, draft.request, draft.asked);
            }
        }
        is_more
    }

    /// All partitions, starting with a different one each time.
    fn in_turn(&self) -> Vec<TopicIdPartition> {
        let mut all: Vec<_> = self.positions.keys().copied().collect();
        if let Some(first) = self.first {
            let at = all.partition_point(|id| *id < first);
            all.rotate_left(at);
        }
        all
    }

    fn send(
        &mut self,
        now: Instant,
        node: NodeId,
        mut request: v1::FetchRequest,
        partitions: AskedOf,
    ) {
        request.request_id = self.links.next_request();
        request.max_wait_ms = u32::try_from(self.config.max_wait.as_millis()).unwrap_or(u32::MAX);
        request.min_bytes = self.config.min_bytes;
        request.max_bytes = self.config.max_bytes;
        request.read_committed = self.config.read_committed;
        let sent = self.links.send(now, node, request.request_id, partitions);
        // A draft is only started for a broker with a link.
        let Some((stream, endpoint)) = sent else {
            return;
        };
        self.effects.push(Effect::Send {
            stream,
            endpoint,
            request,
        });
    }

    pub(super) fn on_response(&mut self, now: Instant, response: v1::FetchResponse) {
        let (request, ms) = (response.request_id, response.throttle_time_ms);
        self.links.on_throttled(now, request, ms);
        let Some((partitions, _)) = self.links.on_answer(request) else {
            return;
        };
        let failed = response.results.iter().filter(|it| it.error.is_some());
        let failed: BTreeSet<_> = failed
            .filter_map(|it| self.identify(it.partition.as_ref(), &partitions))
            .collect();
        for (id, asked) in &partitions {
            if let Some(position) = self.asked(*id, *asked) {
                position.on_answered();
                if !failed.contains(id) {
                    position.on_well();
                }
            }
        }
        for result in response.results {
            let Some(id) = self.identify(result.partition.as_ref(), &partitions) else {
                continue;
            };
            let asked = partitions[&id];
            self.on_result(now, id, asked, result);
        }
    }

    fn on_result(
        &mut self,
        now: Instant,
        id: TopicIdPartition,
        asked: Asked,
        result: v1::FetchResult,
    ) {
        let auto_reset = self.config.auto_reset;
        let Some(position) = self.asked(id, asked) else {
            return;
        };
        let Some(error) = result.error else {
            position.on_batches(Offset(result.high_watermark), &result.batches);
            return;
        };
        let refusal = ApiError::from(&error);
        match refusal.code {
            ErrorCode::OffsetOutOfRange => {
                let held = Offset(result.log_start_offset)..Offset(result.high_watermark);
                on_out_of_range(position, id.partition, held, auto_reset);
            }
            code if code.is_retriable() => {
                position.on_retriable(now, asked.epoch);
                position.on_trouble(now, &refusal.to_string());
                let suspicious = position.failed_attempts() >= SUSPICION_AFTER;
                self.suspect_if(suspicious);
                if let Some(hint) = error.leader {
                    let partition = id;
                    self.effects.push(Effect::LearnLeader { partition, hint });
                }
            }
            _ => {
                let failure = ConsumeError::Refused {
                    topic: position.topic().to_string(),
                    partition: id.partition,
                    error: refusal,
                };
                position.on_failure(failure);
            }
        }
    }

    /// A stream ended: its requests will not be answered.
    pub(super) fn on_stream_closed(&mut self, now: Instant, stream: u64, reason: &str) {
        let Some(lost) = self.links.on_closed(now, stream) else {
            return;
        };
        for (_, partitions) in lost.requests {
            let mut suspicious = false;
            for (id, asked) in &partitions {
                if let Some(position) = self.asked(*id, *asked) {
                    position.on_answered();
                    position.on_retriable(now, asked.epoch);
                    position.on_trouble(now, reason);
                    suspicious |= position.failed_attempts() >= SUSPICION_AFTER;
                }
            }
            self.suspect_if(suspicious);
        }
    }

    /// Closes streams with overdue requests.
    pub(super) fn on_tick(&mut self, now: Instant) {
        let wait = self.config.max_wait + STALL;
        let stalled = self.links.has_stalled(now, wait);
        self.suspect_if(stalled);
        for stream in self.links.late_streams(now, self.answer_limit()) {
            self.effects.push(Effect::Close { stream });
            self.on_stream_closed(now, stream, "the leader does not answer");
        }
    }

    /// Returns up to the configured number of records, partition by partition.
    pub(super) fn take_records(&mut self) -> Result<Vec<ConsumedRecord>, ConsumeError> {
        let (most, mut bytes_left) = (self.config.max_poll_records, self.config.buffer_bytes);
        let mut out = Vec::new();
        for id in self.in_turn() {
            let left = most - out.len();
            let Some(position) = self
                .positions
                .get_mut(&id)
                .filter(|_| left > 0 && bytes_left > 0)
            else {
                continue;
            };
            match position.take_records(left, &mut bytes_left, &mut out) {
                Ok(()) => {}
                // Records before the error are returned first; the error is kept.
                Err(_) if !out.is_empty() => break,
                Err(error) => return Err(error),
            }
            if out.len() == most || bytes_left == 0 {
                self.first = Some(id);
            }
        }
        Ok(out)
    }

    /// Returns one record. Partitions take turns batch by batch.
    pub(super) fn take_record(&mut self) -> Result<Option<ConsumedRecord>, ConsumeError> {
        if let Some(record) = self.take_unpacked() {
            return Ok(Some(record));
        }
        let mut out = Vec::with_capacity(1);
        for id in self.in_turn() {
            if let Some(position) = self.positions.get_mut(&id) {
                position.take_records(1, &mut 1, &mut out)?;
            }
            if !out.is_empty() {
                self.in_hand = Some(id);
                self.first = successor(&self.positions, id);
                break;
            }
        }
        Ok(out.pop())
    }

    /// The next record of the batch in hand.
    pub(super) fn take_unpacked(&mut self) -> Option<ConsumedRecord> {
        self.positions.get_mut(&self.in_hand?)?.take_unpacked()
    }

    /// The next time at which something is due.
    pub(super) fn next_deadline(&self, now: Instant) -> Option<Instant> {
        let retries = self.positions.values().filter_map(Position::retry_at);
        retries
            .chain(self.links.deadlines(now, self.answer_limit()))
            .filter(|at| *at > now)
            .min()
    }

    pub(super) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    fn answer_limit(&self) -> Duration {
        self.config.max_wait + self.request_timeout
    }

    fn suspect_if(&mut self, suspicious: bool) {
        if suspicious && !self.effects.contains(&Effect::SuspectView) {
            self.effects.push(Effect::SuspectView);
        }
    }

    /// The position that a fetch was made for, unless it was moved since.
    fn asked(&mut self, id: TopicIdPartition, asked: Asked) -> Option<&mut Position> {
        let position = self.positions.get_mut(&id)?;
        (position.generation() == asked.generation).then_some(position)
    }

    /// The requested partition that a result belongs to. Brokers may identify it by topic id, name
    /// or both.
    fn identify(
        &self,
        partition: Option<&v1::TopicPartition>,
        asked: &AskedOf,
    ) -> Option<TopicIdPartition> {
        let partition = partition?;
        let index = PartitionIndex(partition.partition);
        let found = match TopicId::from_slice(&partition.topic_id) {
            Some(topic) => Some(TopicIdPartition::new(topic, index)),
            None => asked.keys().copied().find(|id| {
                let position = self.positions.get(id);
                id.partition == index && position.is_some_and(|p| **p.topic() == *partition.topic)
            }),
        };
        found.filter(|id| asked.contains_key(id))
    }
}

/// The broker does not have the next offset. If retention or a trim removed it and the application
/// did not name it, reading continues at the start of the log.
fn on_out_of_range(
    position: &mut Position,
    partition: PartitionIndex,
    held: Range<Offset>,
    auto_reset: Option<AutoReset>,
) {
    let is_removed = position.fetch_next() < held.start;
    match auto_reset {
        Some(AutoReset::Latest) => position.on_reset(OffsetSpec::Latest),
        Some(AutoReset::Earliest) if !is_removed => position.on_reset(OffsetSpec::Earliest),
        Some(AutoReset::Earliest) => position.skip_to(held.start),
        None if is_removed && !position.is_named() => position.skip_to(held.start),
        None => {
            let failure = ConsumeError::OffsetOutOfRange {
                topic: position.topic().to_string(),
                partition,
                offset: position.fetch_next(),
                log_start_offset: held.start,
                high_watermark: held.end,
            };
            position.on_failure(failure);
        }
    }
}

/// The maximum number of partitions in a fetch to a broker that leads `led` partitions and can take
/// `free` more fetches. The last fetch takes all, so that no partition has to wait for another
/// fetch to end.
fn room(free: usize, led: Option<&usize>) -> usize {
    match free {
        1 => PARTITIONS_PER_MESSAGE_MAX,
        _ => led.map_or(TOGETHER, |led| TOGETHER.max(led.div_ceil(SHARES))),
    }
}

/// The partition behind this one; `None` if it is the last.
fn successor(
    positions: &BTreeMap<TopicIdPartition, Position>,
    id: TopicIdPartition,
) -> Option<TopicIdPartition> {
    let behind = (Bound::Excluded(id), Bound::Unbounded);
    positions.range(behind).next().map(|(id, _)| *id)
}

fn fetch_partition(
    id: TopicIdPartition,
    position: &Position,
    epoch: LeaderEpoch,
    bytes: usize,
) -> v1::FetchPartition {
    v1::FetchPartition {
        partition: Some(v1::TopicPartition {
            topic: position.topic().to_string(),
            topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
            partition: id.partition.0,
        }),
        offset: position.fetch_next().0,
        max_bytes: bytes as u32,
        leader_epoch: Some(epoch.0),
    }
}

#[cfg(test)]
mod tests;
