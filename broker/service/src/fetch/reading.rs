//! Reads the partitions of a fetch. After a wait, only those that have changed are looked at again.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::future::join_all;
use ottla_access::{LimitKey, Operation};
use ottla_broker_base::memory::Unread;
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_core::partition::{FetchBounds, Partition};
use ottla_broker_replicas::replica::{Replica, Waiter};
use ottla_broker_tier::RemoteRead;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};

use super::{Fetch, FetchPart, Fetched, FetchedPart, FileBatches, WAIT_MAX};
use crate::DataPlane;
use crate::committed::{aborted_in, aborted_until, with_records_in};
use crate::lookup::{PartitionError, not_leader, shown};
use crate::traced::{FetchTimes, fetched};

/// The most partitions of one fetch that are read at once.
const READS_AT_ONCE: usize = 4;

/// What a fetch knows of its partitions, in the order of the request.
pub(super) struct Reading<'a> {
    broker: &'a DataPlane,
    caller: &'a Caller,
    request: &'a Fetch<'a>,
    image: Arc<MetadataImage>,
    pub parts: Vec<FetchedPart>,
    replicas: Vec<Option<Arc<Replica>>>,
    /// The partitions to look at even if they have not changed.
    due: BTreeSet<usize>,
    pub waiter: Arc<Waiter>,
    times: FetchTimes,
    pub sends_files: bool,
    files: BTreeMap<usize, FileBatches>,
}

/// A partition that has records for the consumer.
struct Ready {
    index: usize,
    replica: Arc<Replica>,
    bounds: FetchBounds,
    limit: Offset,
    /// Whether the consumer is behind the tail cache.
    is_behind: bool,
}

enum Read {
    Local(Vec<Bytes>),
    Remote(RemoteRead),
    File(FileBatches),
}

/// The outcome of one pass over the partitions.
#[derive(Default)]
pub(super) struct Pass {
    pub bytes: usize,
    /// Those of the bytes that come from segments.
    pub catch_up_bytes: usize,
    /// Whether the client must learn at once of an error or of a nearer replica.
    pub must_tell: bool,
    /// Whether a partition has records that the object store has not delivered.
    pub awaits_store: bool,
}

impl<'a> Reading<'a> {
    pub fn new(
        broker: &'a DataPlane,
        caller: &'a Caller,
        request: &'a Fetch<'a>,
        came: Instant,
    ) -> Reading<'a> {
        let count = request.parts.len();
        Reading {
            broker,
            caller,
            request,
            image: broker.image.current(),
            parts: vec![FetchedPart::default(); count],
            replicas: vec![None; count],
            due: (0..count).collect(),
            waiter: Arc::default(),
            sends_files: false,
            files: BTreeMap::new(),
            times: FetchTimes::new(came, broker.config.traces.is_some()),
        }
    }

    /// Reads about `room` bytes at most.
    pub async fn pass(&mut self, room: usize) -> Pass {
        self.times.reads();
        let mut pass = Pass::default();
        let ready = self.look_at_changes(&mut pass);
        let mut rest = &ready[..];
        // The first batch of a response is returned whole even if it is larger than the room, so
        // that a consumer always makes progress.
        while !rest.is_empty() && (pass.bytes < room || pass.bytes == 0) {
            let shares = self.shares(rest, room.saturating_sub(pass.bytes));
            let (some, later) = rest.split_at(shares.len());
            let reads = some.iter().zip(&shares);
            let reads = join_all(reads.map(|(it, share)| self.read(it, *share))).await;
            for ((it, share), (read, during)) in some.iter().zip(shares).zip(reads) {
                self.times.read(it.index, during);
                let before = pass.bytes;
                self.take(it, read, share, room, &mut pass);
                if it.is_behind {
                    pass.catch_up_bytes += pass.bytes - before;
                }
            }
            rest = later;
        }
        pass
    }

    /// Whether a partition has readable records that the last pass has left out.
    pub fn is_cut(&self) -> bool {
        self.due.iter().any(|index| {
            let found = &self.parts[*index];
            let last = found
                .batches
                .last()
                .and_then(|it| ottla_model::batch::each_batch(it).last());
            let next = last.map_or(self.request.parts[*index].offset, |it| it.0.next_offset());
            let next = self.files.get(index).map_or(next, |it| it.offsets().end);
            let limit = match self.request.isolation {
                Isolation::Committed => found.stable,
                Isolation::Uncommitted => found.readable.as_ref().map(|it| it.end),
            };
            limit.is_some_and(|it| next < it)
        })
    }

    /// Drops the batches, which are not kept during a wait. The next pass reads them again.
    pub fn forget_batches(&mut self) {
        self.files.clear();
        for index in &self.due {
            self.parts[*index].batches.clear();
        }
    }

    /// Until when a fetch without records waits for the object store, from now.
    pub fn remote_deadline(&self) -> tokio::time::Instant {
        tokio::time::Instant::now() + self.image.cluster_config().remote_fetch_wait.min(WAIT_MAX)
    }

    /// The response, which has so many bytes of batches.
    pub fn respond(self, mut unread: Unread, bytes: usize) -> Fetched {
        self.count();
        let Reading {
            broker,
            caller,
            request,
            image,
            times,
            parts,
            files,
            ..
        } = self;
        let traces = broker.config.traces.as_ref();
        unread.trace = traces
            .and_then(|traces| fetched(traces, &image, caller, request, &times, &parts))
            .map(Box::new);
        let pause = broker.count_use(caller, LimitKey::ConsumerByteRate, bytes as f64);
        Fetched {
            parts,
            files,
            unread,
            pause,
        }
    }

    /// Adds the response to the traffic of the topics.
    fn count(&self) {
        for (index, file) in &self.files {
            if let Some(replica) = &self.replicas[*index] {
                replica.traffic.sent_file(file.records(), file.bytes());
            }
        }
        for (replica, part) in self.replicas.iter().zip(&self.parts) {
            match (replica, &part.error) {
                (Some(replica), None) => replica.traffic.read(&part.batches),
                (Some(replica), Some(_)) => replica.traffic.read_failed(),
                (None, _) => {}
            }
        }
    }

    fn look_at_changes(&mut self, pass: &mut Pass) -> Vec<Ready> {
        let mut due = std::mem::take(&mut self.due);
        due.append(&mut self.waiter.take_changed());
        let image = self.broker.image.current();
        if !Arc::ptr_eq(&image, &self.image) {
            // ACLs or racks may have changed.
            (self.image, due) = (image, (0..self.parts.len()).collect());
        }
        let mut ready = Vec::new();
        for index in due {
            let (part, replica) = (&self.request.parts[index], self.find(index));
            self.replicas[index] = replica.as_ref().ok().cloned();
            let (found, readable) = match &replica {
                Ok(replica) => look(self.broker, self.request, part, replica),
                Err(error) => (error.clone().into(), None),
            };
            let must_tell = found.error.is_some() || found.nearer.is_some();
            if must_tell || readable.is_some() {
                self.due.insert(index);
            }
            pass.must_tell |= must_tell;
            self.parts[index] = found;
            if let (Ok(replica), Some((bounds, limit))) = (replica, readable) {
                ready.push(Ready {
                    is_behind: replica.log().is_behind_cache(part.offset),
                    index,
                    replica,
                    bounds,
                    limit,
                });
            }
        }
        ready
    }

    fn find(&self, index: usize) -> Result<Arc<Replica>, PartitionError> {
        let at = self.request.parts[index].at;
        self.broker
            .permit_topic(self.caller, Operation::Read, at.topic)?;
        let replica = self.broker.replica(&self.image, at)?;
        // Registered before reading, so that no change in between is missed.
        replica.wait_for_change(&self.waiter, index);
        Ok(replica)
    }

    /// The room of each of the next partitions that are read at once: those that fit, at least one.
    fn shares(&self, ready: &[Ready], mut room: usize) -> Vec<usize> {
        let mut shares = Vec::new();
        for it in ready.iter().take(READS_AT_ONCE) {
            let wanted = self.request.parts[it.index].max_bytes;
            if wanted > room && !shares.is_empty() {
                break;
            }
            shares.push(wanted.min(room));
            room = room.saturating_sub(wanted);
        }
        shares
    }

    async fn read(
        &self,
        ready: &Ready,
        max_bytes: usize,
    ) -> (Result<Read, ApiError>, Range<Instant>) {
        let (from, began) = (self.request.parts[ready.index].offset, Instant::now());
        if from < ready.bounds.local_start {
            let offsets = from..ready.limit.min(ready.bounds.local_start);
            let read = self
                .broker
                .tiering()
                .and_then(|it| it.read(&ready.replica, offsets, max_bytes));
            return (read.map(Read::Remote), began..Instant::now());
        }
        if let Some(file) = self.file(ready, from, max_bytes) {
            return (Ok(Read::File(file)), began..Instant::now());
        }
        let reads = &self.broker.disk_reads;
        let read = reads.read_records(&ready.replica, from, ready.limit, max_bytes);
        (read.await.map(Read::Local), began..Instant::now())
    }

    /// The batches for `sendfile`, if nobody has to look at their headers.
    fn file(&self, ready: &Ready, from: Offset, max_bytes: usize) -> Option<FileBatches> {
        if !self.sends_files || !ready.is_behind {
            return None;
        }
        let file = ready
            .replica
            .log()
            .verified_batches(from, ready.limit, max_bytes)?;
        let end = (self.request.isolation == Isolation::Committed).then_some(file.offsets().end);
        aborted_until(&ready.replica, &ready.bounds, from, end)?
            .is_empty()
            .then_some(file)
    }

    /// Puts what was read into the response, if it still has room for it.
    fn take(
        &mut self,
        ready: &Ready,
        read: Result<Read, ApiError>,
        share: usize,
        room: usize,
        pass: &mut Pass,
    ) {
        let (part, found) = (
            &self.request.parts[ready.index],
            &mut self.parts[ready.index],
        );
        let (replica, isolation) = (&ready.replica, self.request.isolation);
        let is_remote = part.offset < ready.bounds.local_start;
        let was_uploaded =
            |core: &Partition| (core.earliest_offset()..core.log_start()).contains(&part.offset);
        let (batches, remote_aborted) = match read {
            Ok(Read::File(file)) => {
                if pass.bytes + file.bytes() <= room {
                    pass.bytes += file.bytes();
                    self.files.insert(ready.index, file);
                }
                return;
            }
            Ok(Read::Local(batches)) => (batches, None),
            Ok(Read::Remote(read)) => (read.batches, Some(read.aborted)),
            // The records left the disk during the read. The next pass asks the object store.
            Err(_) if !is_remote && replica.with_core(was_uploaded) => return,
            Err(error) => {
                // Retention may have passed the offset since the bounds were taken.
                if let Some(readable) = &mut found.readable {
                    readable.start = readable
                        .start
                        .max(replica.with_core(Partition::earliest_offset));
                    readable.end = readable.end.max(readable.start);
                }
                found.error = Some(error.into());
                // A client that learnt at once of a failing store would ask again without a pause.
                pass.awaits_store |= is_remote;
                pass.must_tell |= !is_remote;
                return;
            }
        };
        pass.awaits_store |= is_remote && batches.is_empty();
        let bytes: usize = batches.iter().map(Bytes::len).sum();
        let left = share.min(room.saturating_sub(pass.bytes));
        // One batch may exceed a limit that is not strict, unless others have taken its share.
        let may_exceed = pass.bytes == 0 || (!part.is_strict && left == share && left > 0);
        if bytes > left && !may_exceed {
            return;
        }
        let aborted = match (remote_aborted, isolation) {
            (Some(aborted), Isolation::Committed) => Some(with_records_in(aborted, &batches)),
            (Some(_), Isolation::Uncommitted) => Some(Vec::new()),
            // A change that invalidates the read also wakes the fetch, which reads again.
            (None, _) => aborted_in(replica, &ready.bounds, isolation, part.offset, &batches),
        };
        if let Some(aborted) = aborted {
            (found.aborted, found.batches) = (aborted, batches);
            pass.bytes += bytes;
        }
    }
}

/// An in-sync replica in the client's rack, if this broker leads the partition from another rack.
fn nearer(broker: &DataPlane, id: TopicIdPartition, rack: &str) -> Option<NodeId> {
    let image = broker.image.current();
    let partition = image.partition(id)?;
    let is_in_rack = |node: NodeId| {
        let broker = image.broker(node).filter(|broker| !broker.fenced);
        broker.is_some_and(|broker| broker.rack.as_deref() == Some(rack))
    };
    let leads = partition.leader == Some(broker.config.node_id);
    if !leads || is_in_rack(broker.config.node_id) {
        return None;
    }
    partition.isr.iter().copied().find(|node| is_in_rack(*node))
}

/// The offsets that a consumer may read now: from the leader, or also from a follower.
fn bounds(
    replica: &Replica,
    epoch: Option<LeaderEpoch>,
    may_follow: bool,
    name: impl Fn() -> String,
) -> Result<FetchBounds, ApiError> {
    let bounds = match may_follow {
        true => replica.nearest_fetch_bounds(epoch),
        false => replica.fetch_bounds(epoch),
    };
    let bounds = bounds.map_err(|code| ApiError::new(code, not_leader(&name(), epoch)))?;
    if replica.with_core(|core| core.is_behind_earlier_run()) {
        let name = name();
        let message = format!("the leader of {name} has restarted, and waits for its followers");
        return Err(ApiError::new(ErrorCode::OffsetNotAvailable, message));
    }
    Ok(bounds)
}

/// The result for one partition without its batches. If it has some, also its bounds and the offset
/// below which the consumer may read.
fn look(
    broker: &DataPlane,
    request: &Fetch<'_>,
    part: &FetchPart<'_>,
    replica: &Replica,
) -> (FetchedPart, Option<(FetchBounds, Offset)>) {
    let name = || shown(&broker.image.current(), replica.id);
    let rack = request.rack;
    let bounds = match bounds(replica, part.leader_epoch, rack.is_some(), name) {
        Ok(bounds) => bounds,
        Err(error) => return (broker.explained(replica.id, error).into(), None),
    };
    let mut readable = FetchedPart {
        readable: Some(bounds.log_start..bounds.limit),
        stable: bounds.stable,
        ..FetchedPart::default()
    };
    if part.offset < bounds.log_start || part.offset > bounds.log_end {
        let message = format!(
            "offset {} of {} is out of range: the log holds offsets {} to {}",
            part.offset,
            name(),
            bounds.log_start,
            bounds.log_end
        );
        let error = ApiError::new(ErrorCode::OffsetOutOfRange, message);
        readable.error = Some(error.into());
        return (readable, None);
    }
    if let Some(nearer) = rack.and_then(|rack| nearer(broker, replica.id, rack)) {
        readable.nearer = Some(nearer);
        return (readable, None);
    }
    let limit = match (request.isolation, bounds.stable) {
        (Isolation::Uncommitted, _) => bounds.limit,
        (Isolation::Committed, Some(stable)) => stable,
        (Isolation::Committed, None) => {
            let message = format!("{} is reading its transactions from the log", name());
            let error = ApiError::new(ErrorCode::OffsetNotAvailable, message);
            return (broker.explained(replica.id, error).into(), None);
        }
    };
    // At or above the high watermark but within the log, the consumer waits: a new leader may not
    // know yet which records are committed.
    (readable, (part.offset < limit).then_some((bounds, limit)))
}
