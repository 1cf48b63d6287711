//! Work that is due from time to time: retention, erasure, stray logs, and the throughput.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::Measures;
use ottla_broker_cluster::image::ImageStore;
use ottla_broker_cluster::registration::Registration;
use ottla_broker_replicas::dirs::LogDirs;
use ottla_broker_replicas::erasure::Scope;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_model::MetadataOffset;
use ottla_shell::Clock;
use ottla_shell::tasks;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

/// How often retention runs while the disk is full.
const SHORT_OF_ROOM_PAUSE: Duration = Duration::from_secs(1);

/// How often the tombstone bounds are saved, and the folders that were set aside are checked.
const NOTES_INTERVAL: Duration = Duration::from_secs(5);
/// How often the traffic of clients is noted.
const THROUGHPUT_PERIOD: Duration = Duration::from_secs(1);

/// Notes the traffic of clients, from which the throughput follows. Internal topics are left out.
pub async fn note_throughput(measures: Arc<Measures>, clock: Clock, image: Arc<ImageStore>) {
    let mut ticks = interval(THROUGHPUT_PERIOD);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        let image = image.current();
        let is_internal = |id| {
            image
                .topic(id)
                .is_some_and(|topic| topic.name.is_internal())
        };
        measures
            .traffic
            .remove_deleted(|id| image.topic(id).is_some());
        let total = measures.traffic.total(is_internal);
        measures.throughput.note(clock.now(), total);
    }
}

/// Whether the metadata is at least as new as this run's registration. Until then it may be the
/// copy from the disk, whose topics and settings are outdated, so nothing is deleted because of it.
pub type CaughtUp = watch::Receiver<bool>;

/// Sets [`CaughtUp`].
pub async fn catch_up(
    registration: Arc<Registration>,
    store: Arc<ImageStore>,
    caught_up: watch::Sender<bool>,
) {
    let mut standing = registration.standing();
    let epoch = match standing.wait_for(|standing| standing.epoch.is_some()).await {
        Ok(standing) => standing.epoch,
        Err(_) => return,
    };
    let Some(epoch) = epoch else { return };
    store.wait_for(MetadataOffset(epoch.0).next()).await;
    caught_up.send_replace(true);
}

/// Deletes old segments at each interval, and at once when the disk is full.
pub async fn retention(manager: Arc<ReplicaManager>, every: Duration, mut caught_up: CaughtUp) {
    if caught_up.wait_for(|it| *it).await.is_err() {
        return;
    }
    let mut ticks = interval(every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            // The disk is full: retention runs at once.
            () = manager.dirs().wait_for_shortage() => {}
        }
        let manager = Arc::clone(&manager);
        let short = manager.dirs().is_short();
        tasks::blocking(move || manager.apply_retention(short)).await;
        if short {
            tokio::time::sleep(SHORT_OF_ROOM_PAUSE).await;
        }
    }
}

/// Sets aside the logs that the metadata does not know.
pub async fn set_strays_aside(
    manager: Arc<ReplicaManager>,
    store: Arc<ImageStore>,
    mut caught_up: CaughtUp,
) {
    if caught_up.wait_for(|it| *it).await.is_err() {
        return;
    }
    let image = store.current();
    tasks::blocking(move || manager.set_strays_aside(&image)).await;
}

/// Saves the tombstone bounds, and looks after the folders that were set aside.
pub async fn keep_notes(manager: Arc<ReplicaManager>) {
    loop {
        tokio::time::sleep(NOTES_INTERVAL).await;
        let manager = Arc::clone(&manager);
        tasks::blocking(move || {
            manager.save_high_watermarks();
            for dir in manager.dirs().online() {
                if let Err(error) = manager.dirs().give_up_folders(dir, false) {
                    tracing::debug!(%error, "could not look after the folders that were set aside");
                }
            }
        })
        .await;
    }
}

/// Erases removed records within the deadline. A pass erases what the pass before has seen, so two
/// passes and their work have to fit. The age of what an earlier run has left is unknown.
pub async fn erasure(dirs: Arc<LogDirs>, deadline: Duration, mut caught_up: CaughtUp) {
    // Without controllers, the records that are removed already must go all the same.
    let _ = tokio::time::timeout(deadline / 3, caught_up.wait_for(|it| *it)).await;
    let (mut scope, mut has_warned) = (Scope::All, false);
    loop {
        let mut next = tokio::time::Instant::now() + deadline / 3;
        match dirs.erase(scope).await {
            Ok(()) => has_warned = false,
            Err(error) => {
                if !std::mem::replace(&mut has_warned, true) {
                    tracing::warn!(error = %error.message, "erasure is incomplete; will try again");
                }
                next = tokio::time::Instant::now() + deadline / 30;
            }
        }
        scope = Scope::Older;
        tokio::time::sleep_until(next).await;
    }
}
