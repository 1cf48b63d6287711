//! Gives the replicas their ticks.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{MissedTickBehavior, interval};

use crate::manager::ReplicaManager;

const TICK: Duration = Duration::from_millis(50);
/// How often all replicas remove expired state.
const SWEEP: Duration = Duration::from_secs(60);
/// How many replicas do so before other tasks get the thread.
const SWEPT_TOGETHER: usize = 500;

/// Ticks the replicas whose time has come, and now and then all of them.
pub async fn tick(manager: Arc<ReplicaManager>) {
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut sweep = tokio::time::Instant::now() + SWEEP;
    loop {
        let now = ticks.tick().await;
        manager.tick();
        if now >= sweep {
            sweep = now + SWEEP;
            for some in manager.all().chunks(SWEPT_TOGETHER) {
                some.iter().for_each(|replica| replica.tick_always());
                tokio::task::yield_now().await;
            }
        }
    }
}
