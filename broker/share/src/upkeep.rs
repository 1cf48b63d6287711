//! The task of each share group that is read here: it loads and stores the partitions' state, ends
//! locks and back-offs, and forgets partitions that have moved or that nobody reads.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_broker_base::{Caller, Isolation, OffsetAt};
use ottla_broker_core::groups::StateCall;
use ottla_broker_core::share::{Progress, SharePartition, State, WriteStamp};
use ottla_broker_service::offsets::{find_offset, search_deadline};
use ottla_model::config::OffsetReset;
use ottla_model::{ErrorCode, Offset, TimestampMs};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

use super::led::{Led, LedGroup};
use super::{Shares, at, coordinator, dead_letters};
use crate::ShareGroups;

const TICK_MIN: Duration = Duration::from_millis(10);
const TICK_MAX: Duration = Duration::from_millis(500);
const RETRY_BACKOFF: Duration = Duration::from_millis(50);
/// A partition that no member has asked for so long leaves the memory. Longer than a fetch waits.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);
const LOADS_AT_ONCE: usize = 64;
/// A call takes no further partition once it has so many partitions and ranges.
const CALL_ITEMS: usize = 20_000;

impl Shares {
    /// Runs the tasks of the groups, for the life of the broker.
    pub async fn run(broker: Arc<ShareGroups>) {
        let mut tasks = JoinSet::new();
        loop {
            tokio::select! {
                biased;
                Some(_) = tasks.join_next() => continue,
                () = broker.shares.has_new_groups.notified() => {}
            }
            for group in std::mem::take(&mut *broker.shares.new_groups.lock()) {
                let broker = Arc::clone(&broker);
                tasks.spawn(async move {
                    tokio::select! {
                        biased;
                        () = store(&broker, &group) => {}
                        () = load_all(&broker, &group) => {}
                        () = dead_letters::run(&broker, &group) => {}
                        () = tick(&broker, &group) => {}
                    }
                });
            }
        }
    }
}

/// The stamp of a call. It is taken with the state locked, so stamps are in the order of versions.
fn stamp(broker: &ShareGroups, led: &Led) -> WriteStamp {
    WriteStamp {
        leader_epoch: led.leader_epoch,
        serial: broker.shares.serial.fetch_add(1, Relaxed),
    }
}

/// Ends when the group has no partition left.
async fn tick(broker: &ShareGroups, group: &LedGroup) {
    loop {
        let mut next = broker.clock.now() + TICK_MAX;
        for led in broker.shares.partitions_of(&group.name) {
            let is_here = broker
                .manager
                .get(led.id())
                .is_some_and(|it| Arc::ptr_eq(&it, &led.replica));
            match led.replica.fetch_bounds(Some(led.leader_epoch)) {
                Ok(bounds) if is_here && !is_idle(broker, &led) => {
                    let ticked = led.step(|core, now| {
                        core.trim(now.config, bounds.log_start);
                        core.tick(now)
                    });
                    next = ticked.and_then(|it| it.0).map_or(next, |it| it.min(next));
                }
                _ => led.end(ErrorCode::NotLeaderOrFollower),
            }
        }
        if !forget_ended(broker, group) {
            return;
        }
        sleep(TICK_MIN).await;
        let _ = timeout_at(broker.clock.at(next), group.has_backoffs.notified()).await;
    }
}

fn is_idle(broker: &ShareGroups, led: &Led) -> bool {
    let inner = led.inner.lock();
    let is_settled = |core: &SharePartition| {
        led.stored() == Ok(core.version())
            && core
                .spans()
                .all(|it| matches!(it.state, State::Available { .. }))
    };
    broker.clock.now().since(inner.used_at) > IDLE_TIMEOUT
        && inner.core.as_ref().is_none_or(is_settled)
}

/// Returns whether the group has partitions left.
fn forget_ended(broker: &ShareGroups, group: &LedGroup) -> bool {
    let mut groups = broker.shares.groups.lock();
    let has_more = groups.get_mut(&group.name).is_some_and(|it| {
        it.partitions.retain(|_, led| led.stored().is_ok());
        !it.partitions.is_empty()
    });
    if !has_more {
        groups.remove(&group.name);
    }
    has_more
}

/// Writes the whole progress of the partitions that have changed, one call at a time. What changes
/// meanwhile goes with the next call, and so does what has failed.
async fn store(broker: &ShareGroups, group: &LedGroup) {
    loop {
        group.has_dirty.notified().await;
        let (mut written, mut calls, mut items) = (Vec::new(), Vec::new(), 0);
        let mut dirty = std::mem::take(&mut *group.dirty.lock());
        while items < CALL_ITEMS
            && let Some(id) = dirty.pop_first()
        {
            let Some(led) = broker.shares.known(&group.name, id) else {
                continue;
            };
            let inner = led.inner.lock();
            if let Some(core) = inner
                .core
                .as_ref()
                .filter(|it| led.stored() != Ok(it.version()))
            {
                let progress = core.progress(led.leader_epoch);
                items += 1 + progress.unfinished.len();
                calls.push(StateCall {
                    id,
                    stamp: stamp(broker, &led),
                    write: Some((inner.state_epoch, progress)),
                });
                written.push((Arc::clone(&led), core.version()));
            }
        }
        if !dirty.is_empty() {
            group.mark_dirty(dirty);
        }
        if calls.is_empty() {
            continue;
        }
        match coordinator::sync_state(broker, &group.name, calls).await {
            Ok(replies) => {
                for ((led, version), reply) in written.into_iter().zip(replies) {
                    match reply {
                        Ok(_) => led.set_stored(version),
                        Err(ErrorCode::FencedLeaderEpoch) => {
                            led.end(ErrorCode::NotLeaderOrFollower)
                        }
                        Err(code) => led.end(code),
                    }
                }
            }
            Err(error) => {
                tracing::debug!(group = &*group.name, %error, "cannot store the state of a share group");
                group.mark_dirty(written.iter().map(|(led, _)| led.id()));
                sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

async fn load_all(broker: &ShareGroups, group: &LedGroup) {
    let mut loads = FuturesUnordered::new();
    loop {
        while loads.len() < LOADS_AT_ONCE
            && let Some(led) = { group.unloaded.lock().pop() }
        {
            loads.extend(led.upgrade().map(|led| async move {
                while led.stored().is_ok() && load(broker, &led).await.is_none() {
                    sleep(RETRY_BACKOFF).await;
                }
            }));
        }
        tokio::select! {
            biased;
            Some(()) = loads.next() => {}
            () = group.has_unloaded.notified() => {}
        }
    }
}

/// `None` if it has to be tried again.
async fn load(broker: &ShareGroups, led: &Led) -> Option<()> {
    let (group, id) = (&led.group, led.id());
    let call = StateCall {
        id,
        stamp: stamp(broker, led),
        write: None,
    };
    let (state_epoch, stored) = match coordinator::sync_state(broker, &group.name, vec![call])
        .await
        .ok()?
        .pop()?
    {
        Ok(read) => read,
        Err(code) => {
            led.end(match code {
                ErrorCode::FencedStateEpoch => ErrorCode::UnknownTopicOrPartition,
                _ => ErrorCode::NotLeaderOrFollower,
            });
            return Some(());
        }
    };
    let config = group.config();
    let stored = match stored {
        Some(stored) => stored,
        None => Progress::at(first_offset(broker, led, config.offset_reset).await?),
    };
    let valid_end = led.replica.with_core(|core| {
        let end = core.fetch_bounds(Some(led.leader_epoch)).ok()?.log_end;
        let of_epoch = core
            .end_offset_for_epoch(stored.log_epoch)
            .filter(|_| stored.log_epoch.0 >= 0);
        (!core.is_behind_earlier_run()).then(|| of_epoch.map_or(end, |(_, end)| end))
    })?;
    if valid_end < stored.next {
        tracing::warn!(group = &*group.name, partition = %id, from = %stored.next, to = %valid_end,
            "a share group was beyond the end of the log, and goes back");
    }
    let mut inner = led.inner.lock();
    if led.stored().is_ok() {
        inner.core = Some(SharePartition::load(group.now(&config), &stored, valid_end));
        inner.state_epoch = state_epoch;
    }
    drop(inner);
    group.note_failures(&config);
    led.waiters.wake();
    Some(())
}

async fn first_offset(broker: &ShareGroups, led: &Led, reset: OffsetReset) -> Option<Offset> {
    let caller = Caller::this_broker("share group");
    let find = async |position| {
        let (epoch, deadline) = (Some(led.leader_epoch), search_deadline(broker));
        let found = find_offset(
            broker,
            &caller,
            at(led.id()),
            epoch,
            position,
            Isolation::Uncommitted,
            deadline,
        );
        found.await.ok().map(|it| it.offset)
    };
    match reset {
        OffsetReset::Earliest => find(OffsetAt::Earliest).await?,
        OffsetReset::Latest => find(OffsetAt::Latest).await?,
        OffsetReset::ByDuration(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = TimestampMs(broker.clock.wall().0.saturating_sub(age_ms).max(0));
            // The end first, so that no record slips in between.
            let end = find(OffsetAt::Latest).await?;
            find(OffsetAt::Time(since)).await?.or(end)
        }
    }
}
