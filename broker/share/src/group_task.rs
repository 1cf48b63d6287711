//! The task of each share group that is read here. It makes the calls that the partitions' leaders
//! and the group's state writer ask for, and gives them the time.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_broker_base::{Caller, Isolation, OffsetAt};
use ottla_broker_core::share::{
    LeaderInput, LoadAnswer, LoadRequest, StartPosition, TICK_INTERVAL_MAX, WriteBatch,
    WriterEffect, WriterInput, valid_log_end,
};
use ottla_broker_service::offsets::{find_offset, search_deadline};
use ottla_shell::tasks::Task;
use tokio::task::JoinSet;
use tokio::time::{sleep, sleep_until, timeout_at};

use crate::group_handle::ShareGroupHandle;
use crate::partition_handle::SharePartitionHandle;
use crate::{ShareGroups, at, coordinator, dead_letters};

const TICK_INTERVAL_MIN: Duration = Duration::from_millis(10);
const LOADS_AT_ONCE: usize = 64;

/// Runs the tasks of the groups, for the life of the broker.
pub(crate) async fn run(shares: Arc<ShareGroups>) {
    let mut tasks = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = tasks.join_next() => continue,
            () = shares.has_new_groups.notified() => {}
        }
        for group in std::mem::take(&mut *shares.new_groups.lock()) {
            let task = run_group(Arc::clone(&shares), group);
            Task::finite("share-group", task).start_in(&mut tasks);
        }
    }
}

/// Ends when the group has no partition left.
async fn run_group(shares: Arc<ShareGroups>, group: Arc<ShareGroupHandle>) {
    tokio::select! {
        biased;
        () = write_state(&shares, &group) => {}
        () = load_all(&shares, &group) => {}
        () = dead_letters::run(&shares, &group) => {}
        () = tick(&shares, &group) => {}
    }
}

async fn tick(shares: &ShareGroups, group: &ShareGroupHandle) {
    loop {
        let mut next = shares.clock.now() + TICK_INTERVAL_MAX;
        for leader in shares.partitions_of(&group.name) {
            let replica = shares.manager.get(leader.id());
            let is_here = replica.is_some_and(|replica| Arc::ptr_eq(&replica, &leader.replica));
            let bounds = leader.replica.fetch_bounds(Some(leader.leader_epoch));
            leader.step(match bounds {
                Ok(bounds) if is_here => LeaderInput::Tick {
                    log_start: bounds.log_start,
                },
                _ => LeaderInput::Resign,
            });
            next = next.min(leader.inspect(|core| core.next_deadline()).unwrap_or(next));
        }
        if !forget_ended(shares, group) {
            return;
        }
        sleep(TICK_INTERVAL_MIN).await;
        let _ = timeout_at(shares.clock.at(next), group.needs_tick.notified()).await;
    }
}

/// Returns whether the group has partitions left.
fn forget_ended(shares: &ShareGroups, group: &ShareGroupHandle) -> bool {
    let mut groups = shares.active.lock();
    let has_more = groups.get_mut(&group.name).is_some_and(|known| {
        let partitions = &mut known.partitions;
        partitions.retain(|_, leader| leader.end_reason().is_none());
        !partitions.is_empty()
    });
    if !has_more {
        groups.remove(&group.name);
    }
    has_more
}

async fn write_state(shares: &ShareGroups, group: &ShareGroupHandle) {
    // The leaders of the writes in the call that is under way.
    let mut leaders = Vec::new();
    let mut input = WriterInput::Tick;
    loop {
        let (effect, deadline) = {
            let mut writer = group.writer.lock();
            let effect = writer.step(shares.clock.now(), input);
            (effect, writer.next_deadline())
        };
        input = match effect {
            Some(WriterEffect::Collect(mut batch)) => {
                collect_writes(shares, group, &mut batch, &mut leaders);
                WriterInput::Collected(batch)
            }
            Some(WriterEffect::Call(calls)) => {
                let replies = coordinator::sync_state(shares, &group.name, calls).await;
                WriterInput::Answered(replies.unwrap_or_else(|error| {
                    tracing::debug!(group = &*group.name, %error,
                        "cannot store the state of a share group");
                    Vec::new()
                }))
            }
            Some(WriterEffect::Report(outcomes)) => {
                for (leader, outcome) in leaders.drain(..).zip(outcomes) {
                    leader.step(LeaderInput::WriteAnswered(outcome));
                }
                WriterInput::Tick
            }
            Some(WriterEffect::Wake) => WriterInput::Tick,
            None => {
                match deadline {
                    Some(deadline) => sleep_until(shares.clock.at(deadline)).await,
                    None => group.needs_write.notified().await,
                }
                WriterInput::Tick
            }
        };
    }
}

fn collect_writes(
    shares: &ShareGroups,
    group: &ShareGroupHandle,
    batch: &mut WriteBatch,
    leaders: &mut Vec<Arc<SharePartitionHandle>>,
) {
    let write = || LeaderInput::Write {
        serial: shares.serial.fetch_add(1, Relaxed),
    };
    while let Some(id) = batch.next_partition() {
        if let Some(leader) = shares.known(&group.name, id)
            && let Some(call) = leader.step_with(write).write
        {
            batch.push(call);
            leaders.push(leader);
        }
    }
}

async fn load_all(shares: &ShareGroups, group: &ShareGroupHandle) {
    let mut loads = FuturesUnordered::new();
    loop {
        while loads.len() < LOADS_AT_ONCE
            && let Some(leader) = { group.unloaded.lock().pop() }
        {
            loads.extend(leader.upgrade().map(|leader| load(shares, leader)));
        }
        tokio::select! {
            biased;
            Some(()) = loads.next() => {}
            () = group.has_unloaded.notified() => {}
        }
    }
}

/// Ends when the leader serves, or has ended.
async fn load(shares: &ShareGroups, leader: Arc<SharePartitionHandle>) {
    let begin = || LeaderInput::Load {
        serial: shares.serial.fetch_add(1, Relaxed),
    };
    let mut next = leader.step_with(begin).load;
    while let Some(request) = next {
        let answer = match request {
            LoadRequest::ReadState(call) => {
                let replies = coordinator::sync_state(shares, &leader.group.name, vec![call]).await;
                replies.unwrap_or_default().pop().map(LoadAnswer::State)
            }
            LoadRequest::FindOffset(position) => find_start(shares, &leader, position).await,
            LoadRequest::FindValidEnd { log_epoch } => leader
                .replica
                .with_core(|replica| valid_log_end(replica, leader.leader_epoch, log_epoch))
                .map(LoadAnswer::ValidEnd),
            LoadRequest::RetryAt(time) => {
                sleep_until(shares.clock.at(time)).await;
                next = leader.step_with(begin).load;
                continue;
            }
        };
        let answer = answer.unwrap_or(LoadAnswer::Failed);
        next = leader.step(LeaderInput::LoadAnswered(answer)).load;
    }
}

async fn find_start(
    shares: &ShareGroups,
    leader: &SharePartitionHandle,
    position: StartPosition,
) -> Option<LoadAnswer> {
    let position = match position {
        StartPosition::Earliest => OffsetAt::Earliest,
        StartPosition::Latest => OffsetAt::Latest,
        StartPosition::Time(since) => OffsetAt::Time(since),
    };
    let caller = Caller::this_broker("share group");
    let found = find_offset(
        shares,
        &caller,
        at(leader.id()),
        Some(leader.leader_epoch),
        position,
        Isolation::Uncommitted,
        search_deadline(shares),
    );
    Some(LoadAnswer::Offset(found.await.ok()?.offset))
}
