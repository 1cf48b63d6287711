//! Looks at the tiered replicas at intervals: deletes what is uploaded from the disks, measures the
//! backlog, and starts their rounds. It never waits for the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::config::BrokerConfig;
use ottla_broker_core::partition::Input;
use ottla_broker_core::tier::{Backlog, Growth, UploadPlan, upload_limit};
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::Replica;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::config::Retention;
use ottla_model::{DirectoryId, MetadataOffset, NodeId, Offset, TimestampMs, TopicIdPartition};
use ottla_shell::env;
use ottla_shell::tasks::Task;
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::Tiering;
use super::rewrite::Checked;
use super::round::{self, Led, Progress, Round};

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// The most rounds at once. Others wait in order.
const ROUNDS_MAX: usize = 32;

struct Schedule {
    tiering: Arc<Tiering>,
    manager: Arc<ReplicaManager>,
    disk_reserve_bytes: u64,
    /// At most as new as the copy of the metadata on disk.
    saved: Arc<MetadataImage>,
    tracked: BTreeMap<TopicIdPartition, Tracked>,
    growth: BTreeMap<DirectoryId, Growth>,
    slots: Arc<Semaphore>,
    rounds: JoinSet<()>,
}

#[derive(Default)]
struct Tracked {
    /// Locked by a round.
    progress: Arc<Mutex<Progress>>,
    /// Locked by a rewrite.
    checked: Arc<Mutex<Checked>>,
    writing: Arc<Mutex<()>>,
    remote_bytes: u64,
    /// Since when the records below an offset could be uploaded.
    waiting: Option<(Instant, Offset)>,
    /// Since when they should be.
    due: Option<(Instant, Offset)>,
}

/// One replica at one moment.
struct Seen {
    replica: Arc<Replica>,
    uploaded_to: Offset,
    backlog_bytes: u64,
    led: Option<Led>,
}

impl Tiering {
    pub fn start(
        self: &Arc<Self>,
        manager: &Arc<ReplicaManager>,
        config: &BrokerConfig,
        tasks: &mut JoinSet<()>,
    ) {
        let schedule = Schedule {
            tiering: Arc::clone(self),
            manager: Arc::clone(manager),
            disk_reserve_bytes: config.disk_reserve_bytes,
            saved: Arc::default(),
            tracked: BTreeMap::new(),
            growth: BTreeMap::new(),
            slots: Arc::new(Semaphore::new(ROUNDS_MAX)),
            rounds: JoinSet::new(),
        };
        let interval = config.retention_check_interval.min(INTERVAL_MAX);
        let task = Task::lasting("tiered-storage", schedule.run(config.node_id, interval));
        task.start_in_on(tasks, &self.runtime);
    }
}

impl Schedule {
    async fn run(mut self, local: NodeId, interval: Duration) {
        if !self.tiering.is_read_only {
            let tiering = Arc::clone(&self.tiering);
            self.rounds.spawn(async move {
                tokio::join!(
                    tiering.purge_dropped(local),
                    tiering.check_sharing(local),
                    tiering.follow_oldest_point()
                );
            });
        }
        loop {
            sleep(interval).await;
            while self.rounds.try_join_next().is_some() {}
            self.tiering.expire_reads();
            let seen = self.look_at_all().await;
            self.measure_disks(&seen);
            let mut before = std::mem::take(&mut self.tracked);
            for seen in seen {
                let id = seen.replica.id;
                let mut tracked = before.remove(&id).unwrap_or_default();
                self.maybe_start_round(&mut tracked, seen);
                self.tracked.insert(id, tracked);
            }
            let due = self.tracked.values().filter_map(|it| it.due).min();
            let mut status = self.tiering.status.lock();
            status.lag = due.map_or(Duration::ZERO, |(since, _)| since.elapsed());
            status.remote_bytes = self.tracked.values().map(|it| it.remote_bytes).sum();
        }
    }

    async fn look_at_all(&mut self) -> Vec<Seen> {
        let (store, now) = (Arc::clone(&self.tiering.image), self.tiering.clock.wall());
        let (image, mut saved) = (store.current(), Arc::clone(&self.saved));
        let tiered = image.topics.iter().filter(|it| it.config.is_tiered);
        let ids = tiered.flat_map(TopicImage::iter).map(|(id, _)| id);
        let mut replicas: Vec<_> = ids.filter_map(|id| self.manager.get(id)).collect();
        // Before the registration, settings may be outdated.
        replicas.retain(|it| it.is_writable());
        if replicas.is_empty() {
            return Vec::new();
        }
        let looked = env::spawn_blocking(move || {
            // After a restart, a replica must not take its local start for the partition's.
            let is_new = |id| generation(&image, id) != generation(&saved, id);
            if replicas.iter().any(|it| is_new(it.id)) && store.save().is_ok() {
                saved = Arc::clone(&image);
            }
            let seen = replicas
                .into_iter()
                .filter_map(|it| look_at(it, &image, &saved, now));
            (seen.collect(), saved)
        });
        let seen;
        (seen, self.saved) = looked.await.unwrap_or_default();
        seen
    }

    fn measure_disks(&mut self, seen: &[Seen]) {
        let now = self.tiering.clock.now();
        let left = self.manager.dirs().online().filter_map(|dir| {
            let here = seen.iter().filter(|it| it.replica.dir().id == dir.id);
            let backlog = here.map(|it| it.backlog_bytes).sum();
            let free = dir
                .space
                .free_bytes()
                .saturating_sub(self.disk_reserve_bytes);
            self.growth
                .entry(dir.id)
                .or_default()
                .time_left(now, backlog, free)
        });
        let left = left.min();
        let mut status = self.tiering.status.lock();
        status.backlog_bytes = seen.iter().map(|it| it.backlog_bytes).sum();
        status.disk_time_left = left;
    }

    fn maybe_start_rewrite(&mut self, tracked: &Tracked, replica: &Arc<Replica>, led: &Arc<Led>) {
        let checked = Arc::clone(&tracked.checked).try_lock_owned().ok();
        let Some(mut checked) = checked.filter(|it| it.is_due(led)) else {
            return;
        };
        let (tiering, replica) = (Arc::clone(&self.tiering), Arc::clone(replica));
        let (led, writing) = (Arc::clone(led), Arc::clone(&tracked.writing));
        self.rounds.spawn(async move {
            let round = Round {
                tiering: &tiering,
                replica: &replica,
                led: &led,
                writing: &writing,
            };
            // Never closed.
            let _slot = tiering.rewrites.acquire().await;
            *checked = Box::pin(round.rewrite()).await;
        });
    }

    fn maybe_start_round(&mut self, tracked: &mut Tracked, seen: Seen) {
        let Seen {
            replica,
            uploaded_to,
            mut led,
            ..
        } = seen;
        led.take_if(|_| self.tiering.is_read_only);
        if let Some((led, pending)) = led.as_mut().zip(self.tiering.pending_cut(replica.id))
            && pending.cut.leader_epoch == led.bounds.leader_epoch
        {
            led.plan.limit = led.plan.limit.min(pending.cut.stable);
            led.cut = pending.is_begun.then_some(pending.cut);
        }
        let interval = self
            .tiering
            .image
            .current()
            .cluster_config()
            .upload_interval;
        let track = |known: Option<(Instant, Offset)>, end: Option<Offset>| {
            let end = end.filter(|it| *it > uploaded_to)?;
            known
                .filter(|(_, it)| *it > uploaded_to)
                .or(Some((Instant::now(), end)))
        };
        tracked.waiting = track(tracked.waiting, led.as_ref().map(|it| it.plan.limit));
        let has_waited = tracked
            .waiting
            .is_some_and(|(since, _)| since.elapsed() >= interval);
        if let Some(led) = led.as_mut().filter(|it| has_waited || it.cut.is_some()) {
            led.plan.urgent = led.plan.limit;
        }
        tracked.due = track(
            tracked.due,
            led.as_ref().and_then(|it| it.plan.next_object(uploaded_to)),
        );

        let led = led.map(Arc::new);
        if let Some(led) = &led {
            self.maybe_start_rewrite(tracked, &replica, led);
        }
        let Ok(mut progress) = Arc::clone(&tracked.progress).try_lock_owned() else {
            return;
        };
        let (epoch, wanted) = replica.with_core(|it| (it.leader_epoch(), it.wanted_producers()));
        let is_ready = progress.is_ready(epoch);
        tracked.remote_bytes = progress.remote_bytes();
        if is_ready && (led.is_some() || wanted.is_some()) {
            let (tiering, slots) = (Arc::clone(&self.tiering), Arc::clone(&self.slots));
            let writing = Arc::clone(&tracked.writing);
            self.rounds.spawn(async move {
                // Never closed.
                let _slot = slots.acquire().await;
                Box::pin(round::run(
                    &tiering,
                    &replica,
                    led.as_deref(),
                    &writing,
                    &mut progress,
                ))
                .await;
            });
        }
    }
}

fn generation(image: &MetadataImage, id: TopicIdPartition) -> Option<MetadataOffset> {
    image.tiers.get(&id).map(|it| it.generation)
}

/// Also applies the local retention, which followers leave to their leader unless their disk is
/// full. Blocks.
fn look_at(
    replica: Arc<Replica>,
    image: &MetadataImage,
    saved: &MetadataImage,
    now: TimestampMs,
) -> Option<Seen> {
    let (topic, log) = (image.topic(replica.id.topic)?, replica.log());
    let (tier, bounds) = replica.with_core(|core| (core.tier(), core.fetch_bounds(None).ok()));
    let start_by = |limits, latest, bound| {
        let start = log.retained_by(limits, latest, now, bound);
        start.ok().flatten().unwrap_or(Offset::ZERO)
    };
    // A timestamp in the future keeps its record, but not on the disks.
    let expired = |limits, bound| start_by(limits, Some(now), bound);
    let (config, is_full) = (&topic.config, replica.dir().space.is_short());
    let mut local = config.local_retention();
    if is_full {
        local = Retention {
            bytes: Some(0),
            ..local
        };
    }
    let is_saved = generation(saved, replica.id) == tier.map(|it| it.generation);
    if let Some(tier) = tier.filter(|_| is_saved && (bounds.is_some() || is_full)) {
        let from = tier.start.max(expired(local, tier.end));
        if from > log.log_start() {
            replica.step(Input::Retain { from });
        }
    }
    let uploaded_to = tier.map_or(log.log_start(), |it| it.end);
    let backlog = Backlog(log.segments_from(uploaded_to));
    let backlog_bytes = match config.is_copy_disabled {
        true => 0,
        false => backlog.estimated_bytes(uploaded_to..Offset(i64::MAX)),
    };
    let led = bounds.and_then(|bounds| {
        let limit = upload_limit(config, bounds.stable?, is_full, expired);
        let plan = UploadPlan {
            backlog,
            limit: limit.max(bounds.local_start),
            urgent: expired(local, limit).max(bounds.local_start),
            object_bytes: image.cluster_config().object_bytes,
        };
        Some(Led {
            topic: topic.name.clone(),
            bounds,
            tier,
            plan,
            config: Arc::clone(config),
            cut: None,
            expired_locally: start_by(config.retention(), None, bounds.limit),
        })
    });
    Some(Seen {
        replica,
        uploaded_to,
        backlog_bytes,
        led,
    })
}
