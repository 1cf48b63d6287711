//! Reads records of the partitions that this broker leads, and locks them for a member.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_base::{Caller, Isolation};
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::{Acquired, Demand, SessionKey, offer};
use ottla_broker_replicas::replica::{Waiter, end_of};
use ottla_broker_service::fetch::{FetchPart, FetchedPart, WAIT_MAX, read_now};
use ottla_broker_service::lookup::PartitionError;
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_BYTES_MAX, FETCH_BYTES_PER_STREAM};
use ottla_model::{ErrorCode, Offset, TopicIdPartition};
use ottla_shell::env;
use tokio::time::{Instant, timeout_at};

use super::at;
use crate::ShareGroups;
use crate::partition_handle::SharePartitionHandle;

/// How long even a request that waits for no records waits for the state of its partitions. Once it
/// is answered, `latest` skips no record that is produced later.
const LOAD_WAIT: Duration = Duration::from_secs(2);
/// The most reads of one partition in a turn.
const READS_MAX: u32 = 32;

#[derive(Debug)]
pub struct Limits {
    pub max_wait: Duration,
    pub min_bytes: usize,
    /// The first batch may exceed it.
    pub max_bytes: usize,
    /// With 0, the request only waits until there are records.
    pub max_records: i64,
    /// Whether it stops at `max_records` within a batch.
    pub is_strict: bool,
}

/// Records that are locked for a member that does not know yet. Dropping it takes them back.
pub struct Lease {
    pub(super) leader: Arc<SharePartitionHandle>,
    member: Name,
    version: u64,
    pub(super) acquired: Vec<Acquired>,
    /// One batch each.
    pub(super) batches: Vec<Bytes>,
}

impl Lease {
    pub(super) fn put_back_from(&mut self, from: Offset) {
        let mut rest = self.acquired.clone();
        rest.iter_mut()
            .for_each(|it| it.offsets.start = it.offsets.start.max(from));
        self.leader
            .serve(|core, now| core.put_back(now.config, &self.member, &rest));
        self.acquired
            .iter_mut()
            .for_each(|it| it.offsets.end = it.offsets.end.min(from));
        self.acquired.retain(|it| !it.offsets.is_empty());
    }

    /// Waits until the acquisition is stored. Returns what the member gets.
    pub(super) async fn deliver(
        &mut self,
        shares: &ShareGroups,
    ) -> Result<Vec<Acquired>, PartitionError> {
        let stored = self.leader.await_stored(self.version).await;
        stored.map_err(|code| shares.share_error(self.leader.id(), code))?;
        let acquired = std::mem::take(&mut self.acquired);
        let delivered = self
            .leader
            .serve(|core, now| core.deliver(now, &self.member, &acquired));
        self.leader.replica.traffic.read(&self.batches);
        Ok(delivered
            .map(|delivered| delivered.result)
            .unwrap_or_default())
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        if !self.acquired.is_empty() {
            self.leader
                .serve(|core, now| core.put_back(now.config, &self.member, &self.acquired));
        }
    }
}

#[derive(Default)]
pub struct Leases {
    pub(super) leases: Vec<Lease>,
    pub(super) errors: Vec<(TopicIdPartition, PartitionError)>,
    pub(super) bytes: usize,
    /// The reservation of the batches' memory.
    pub(super) unread: Option<Unread>,
}

struct Acquisition<'a> {
    shares: &'a ShareGroups,
    caller: &'a Caller,
    member: &'a Name,
    limits: &'a Limits,
    waiter: Arc<Waiter>,
    /// Whether the client must learn of an error at once.
    must_tell: bool,
    found: Leases,
}

/// Waits for records as the limits say, and while `is_open`. An error of a partition ends the wait.
pub async fn acquire(
    shares: &ShareGroups,
    caller: &Caller,
    key: &SessionKey,
    mut ids: Vec<TopicIdPartition>,
    limits: &Limits,
    budget: &CallBudget,
    is_open: impl Fn() -> bool,
) -> Result<Leases, ApiError> {
    let began = Instant::now();
    let allowed = shares
        .fetch_bytes_max(caller)
        .min(shares.image.current().cluster_config().fetch_bytes_max);
    let max_bytes = limits.max_bytes.min(allowed).clamp(1, FETCH_BYTES_MAX);
    // No partition is always first.
    let first = env::random_range(0..ids.len().max(1) as i32);
    ids.rotate_left(first as usize);
    let mut it = Acquisition {
        shares,
        caller,
        member: &key.member,
        limits,
        waiter: Arc::default(),
        must_tell: false,
        found: Leases::default(),
    };
    let (mut known, mut oversized) = (vec![None; ids.len()], None);
    while is_open() {
        it.found = Leases::default();
        let (ready, is_loading) = it.look(&key.group, &ids, &mut known);
        let wait = limits.max_wait.min(WAIT_MAX).max(if is_loading {
            LOAD_WAIT
        } else {
            Duration::ZERO
        });
        let is_late = it.must_tell || began.elapsed() >= wait;
        if !ready.is_empty() && limits.max_records == 0 {
            break;
        }
        if !ready.is_empty()
            && (is_late || it.has_bytes(&ready, limits.min_bytes.min(max_bytes)).await)
        {
            let mut unread = match oversized.take() {
                Some(bytes) => budget.reserve_oversized(bytes).await?,
                None => budget.reserve(max_bytes).await?,
            };
            it.take_all(&ready, max_bytes.min(unread.bytes())).await;
            let bytes = it.found.bytes;
            if bytes > unread.bytes().max(FETCH_BYTES_PER_STREAM) {
                // What has no room is put back while the request waits for some.
                let Some(reserved) = budget.reserve_oversized(bytes).now_or_never().transpose()?
                else {
                    oversized = Some(bytes + FETCH_BYTES_MAX);
                    continue;
                };
                unread = reserved;
            }
            if !it.found.leases.is_empty() {
                unread.answer(bytes);
                it.found.unread = Some(unread);
                break;
            }
        }
        if is_late || it.must_tell {
            break;
        }
        let _ = timeout_at(began + wait, it.waiter.notified()).await;
    }
    Ok(it.found)
}

impl Acquisition<'_> {
    fn demand(&self) -> Demand {
        Demand {
            member: self.member.clone(),
            records: self.limits.max_records.max(1),
            is_strict: self.limits.is_strict,
            taken: 0,
            is_closed: false,
        }
    }

    fn fail(&mut self, id: TopicIdPartition, error: PartitionError) {
        self.must_tell = true;
        self.found.errors.push((id, error));
    }

    /// The partitions that have records for the member, each with the first offset, and whether
    /// the state of one is still being loaded or checked. `known` has those of the last look.
    fn look(
        &mut self,
        group: &Name,
        ids: &[TopicIdPartition],
        known: &mut [Option<Arc<SharePartitionHandle>>],
    ) -> (Vec<(Arc<SharePartitionHandle>, Offset)>, bool) {
        let (mut ready, mut is_loading, demand) = (Vec::new(), false, self.demand());
        for (id, known) in ids.iter().zip(known) {
            let leader = match known.as_ref().and_then(|known| known.end_reason()) {
                // Altered offsets are loaded anew. Other ends would only repeat themselves.
                Some(code) if code != ErrorCode::FencedStateEpoch => {
                    Err(self.shares.share_error(*id, code))
                }
                _ => self.shares.share_partition(self.caller, group, *id),
            };
            let leader = match leader {
                Ok(leader) => known.insert(leader),
                Err(error) => {
                    self.fail(*id, error);
                    continue;
                }
            };
            // Registered first, so that no change in between is missed.
            leader.waiters.add(&self.waiter, 0);
            leader.replica.wait_for_change(&self.waiter, 0);
            let polled = leader.poll(&demand);
            ready.extend(polled.first.map(|first| (Arc::clone(leader), first)));
            is_loading |= polled.is_loading;
        }
        (ready, is_loading)
    }

    async fn read(
        &self,
        leader: &SharePartitionHandle,
        offset: Offset,
        max_bytes: usize,
    ) -> (FetchedPart, bool) {
        let part = FetchPart {
            at: at(leader.id()),
            offset,
            max_bytes,
            leader_epoch: Some(leader.leader_epoch),
            is_strict: true,
        };
        let isolation = Isolation::new(leader.group.config().reads_committed);
        read_now(self.shares, self.caller, part, isolation, &self.waiter).await
    }

    async fn has_bytes(
        &self,
        ready: &[(Arc<SharePartitionHandle>, Offset)],
        min_bytes: usize,
    ) -> bool {
        let mut bytes = 1;
        for (leader, offset) in ready {
            if bytes < min_bytes {
                let (read, _) = self.read(leader, *offset, min_bytes).await;
                let is_cut = read
                    .readable
                    .is_some_and(|it| end_of(&read.batches).is_some_and(|end| end < it.end));
                bytes += if is_cut {
                    min_bytes
                } else {
                    size(&read.batches)
                };
            }
        }
        bytes >= min_bytes
    }

    async fn take_all(&mut self, ready: &[(Arc<SharePartitionHandle>, Offset)], room: usize) {
        let mut demand = self.demand();
        for (leader, _) in ready {
            let left = self.limits.max_records - demand.taken;
            if left <= 0 || demand.is_closed || self.found.bytes >= room {
                break;
            }
            let _turn = leader.turn.lock().await;
            let share = leader.serve(|core, now| core.fair_share(now.config));
            demand.records = share.map_or(0, |share| share.result).min(left);
            let mut lease = Lease {
                leader: Arc::clone(leader),
                member: self.member.clone(),
                version: 0,
                acquired: Vec::new(),
                batches: Vec::new(),
            };
            self.take(&mut lease, &mut demand, room).await;
            self.found
                .leases
                .extend((!lease.acquired.is_empty()).then_some(lease));
        }
    }

    async fn take(&mut self, lease: &mut Lease, demand: &mut Demand, room: usize) {
        let (leader, mut from) = (Arc::clone(&lease.leader), Offset::ZERO);
        for reads in 0..READS_MAX {
            let wanted = leader.serve(|core, now| core.wanted(now, from, demand));
            let Some(offset) = wanted
                .and_then(|wanted| wanted.result)
                .filter(|_| self.found.bytes < room)
            else {
                return;
            };
            // About as much as is wanted, and more after reads that had only offsets to skip.
            let factor = if lease.acquired.is_empty() {
                1 << reads.min(10)
            } else {
                1
            };
            let estimate = demand.records as usize * leader.record_bytes.load(Relaxed) * factor;
            let left = room - self.found.bytes;
            let (read, must_tell) = self
                .read(&leader, offset, (estimate + estimate / 8).min(left))
                .await;
            match read.error {
                // The log's start has just moved.
                Some(it) if it.error.code == ErrorCode::OffsetOutOfRange => break,
                Some(error) if lease.acquired.is_empty() => {
                    self.must_tell |= must_tell;
                    return self.found.errors.push((leader.id(), error));
                }
                _ => {}
            }
            let bytes = size(&read.batches);
            if bytes == 0 || (bytes > left && self.found.bytes > 0) {
                return;
            }
            let read = (offset, &read.batches[..], &read.aborted[..]);
            let offered =
                leader.serve(|core, now| offer(core, now, read, demand, &mut lease.acquired));
            let Some(offered) = offered else {
                return;
            };
            let (batches, end) = offered.result;
            let record_bytes = bytes.div_ceil((end - offset).max(1) as usize);
            leader.record_bytes.store(record_bytes, Relaxed);
            self.found.bytes += size(&batches);
            lease.batches.extend(batches);
            (lease.version, from) = (offered.version, end);
        }
        // There may be more.
        self.waiter.notify_one();
    }
}

fn size(batches: &[Bytes]) -> usize {
    batches.iter().map(Bytes::len).sum()
}
