//! Checks the tiered replicas at intervals: deletes what is uploaded from the disks, measures the
//! backlog, and starts the rounds and rewrites that are due. It never waits for the store.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::config::BrokerConfig;
use ottla_broker_core::partition::{FetchBounds, Input};
use ottla_broker_core::tier::{
    Backlog, Growth, LeaderLog, TierEvent, TierInput, TierRewrite, TierRound, UploadPlan,
    UploadTimer, upload_limit,
};
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::Replica;
use ottla_metadata::{MetadataImage, TopicImage};

use ottla_model::tier::Tier;
use ottla_model::{Backoff, DirectoryId, MetadataOffset, Offset, TimestampMs, TopicIdPartition};
use ottla_shell::tasks::{self, Task};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::runner::{LogSnapshot, TierRunner};
use super::{Tiering, release, tier_of};

const INTERVAL_MAX: Duration = Duration::from_secs(1);

struct Schedule {
    tiering: Arc<Tiering>,
    manager: Arc<ReplicaManager>,
    disk_reserve_bytes: u64,
    /// At most as new as the copy of the metadata on disk.
    saved: Arc<MetadataImage>,
    replicas: BTreeMap<TopicIdPartition, TieredReplica>,
    growth: BTreeMap<DirectoryId, Growth>,
    runners: JoinSet<()>,
}

/// The state machines of one replica. A machine is locked while its runner is at work.
struct TieredReplica {
    round: Arc<Mutex<TierRound>>,
    rewrite: Arc<Mutex<TierRewrite>>,
    write_permit: Arc<Semaphore>,
    timer: UploadTimer,
    remote_bytes: u64,
    release: Arc<Mutex<Backoff>>,
    /// How many objects are lost, and a warning for people.
    lost: Option<(usize, String)>,
}

impl Default for TieredReplica {
    fn default() -> TieredReplica {
        TieredReplica {
            round: Arc::default(),
            rewrite: Arc::default(),
            write_permit: Arc::new(Semaphore::new(1)),
            timer: UploadTimer::default(),
            remote_bytes: 0,
            release: Arc::new(Mutex::new(release::BACKOFF)),
            lost: None,
        }
    }
}

/// One replica at one moment.
struct Seen {
    replica: Arc<Replica>,
    uploaded_to: Offset,
    backlog_bytes: u64,
    /// The records below this offset are due to leave the disk.
    releasable: Option<(Tier, Offset)>,
    leader: Option<(LeaderLog, FetchBounds)>,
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
            replicas: BTreeMap::new(),
            growth: BTreeMap::new(),
            runners: JoinSet::new(),
        };
        let interval = config.retention_check_interval.min(INTERVAL_MAX);
        Task::lasting("tiered-storage", schedule.run(interval)).start_in_on(tasks, &self.runtime);
        if self.is_read_only {
            return;
        }
        let (local, [purger, checker, follower]) = (config.node_id, [self; 3].map(Arc::clone));
        let purge = async move { purger.purge_dropped(local).await };
        let check = async move { checker.check_sharing().await };
        let follow = async move { follower.follow_oldest_point().await };
        for task in [
            Task::lasting("tiering-purge", purge),
            Task::lasting("tiering-store-check", check),
            Task::lasting("tiering-oldest-point", follow),
            Task::lasting(
                "tiering-newest-point",
                Arc::clone(self).watch_newest_point(),
            ),
        ] {
            task.start_in_on(tasks, &self.runtime);
        }
    }
}

impl Schedule {
    async fn run(mut self, interval: Duration) {
        loop {
            sleep(interval).await;
            while self.runners.try_join_next().is_some() {}
            self.tiering.expire_reads();
            let seen = self.look_at_all().await;
            self.measure_disks(&seen);
            let mut before = std::mem::take(&mut self.replicas);
            for seen in seen {
                let id = seen.replica.id;
                let mut tiered = before.remove(&id).unwrap_or_default();
                self.check(&mut tiered, seen);
                self.replicas.insert(id, tiered);
            }
            self.tiering
                .bucket
                .suspects
                .retain(|id| self.replicas.contains_key(id));
            let (replicas, now) = (self.replicas.values(), self.tiering.clock.now());
            let due = replicas
                .clone()
                .filter_map(|tiered| tiered.timer.due_since());
            let mut status = self.tiering.status.lock();
            status.lag = due.min().map_or(Duration::ZERO, |since| now.since(since));
            status.lost = replicas
                .clone()
                .filter_map(|tiered| tiered.lost.clone())
                .collect();
            status.remote_bytes = replicas.map(|tiered| tiered.remote_bytes).sum();
        }
    }

    async fn look_at_all(&mut self) -> Vec<Seen> {
        let (store, now) = (Arc::clone(&self.tiering.image), self.tiering.clock.wall());
        let (image, mut saved) = (store.current(), Arc::clone(&self.saved));
        let tiered = image.topics.iter().filter(|it| it.is_uploaded());
        let ids = tiered.flat_map(TopicImage::iter).map(|(id, _)| id);
        let mut replicas: Vec<_> = ids.filter_map(|id| self.manager.get(id)).collect();
        // Before the registration, settings may be outdated.
        replicas.retain(|it| it.is_writable());
        if replicas.is_empty() {
            return Vec::new();
        }
        let looked = tasks::blocking(move || {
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

    /// Lets the replica's idle machines check for work, and starts a runner for each that has some.
    fn check(&mut self, tiered: &mut TieredReplica, seen: Seen) {
        let (tiering, replica) = (&self.tiering, &seen.replica);
        let (now, view) = (tiering.clock.now(), tiering.view(replica));
        if let Some((tier, end)) = seen.releasable.filter(|_| view.may_write)
            && let Ok(backoff) = Arc::clone(&tiered.release).try_lock_owned()
        {
            let release = Arc::clone(tiering).release(Arc::clone(replica), tier, end, backoff);
            Task::finite("tiering-release", release).start_in(&mut self.runners);
        }
        let mut leader = seen.leader.filter(|_| !tiering.is_read_only);
        let (log, cut) = (
            leader.as_mut().map(|(log, _)| log),
            tiering.pending_cut(replica.id),
        );
        tiered
            .timer
            .plan(now, log, seen.uploaded_to, cut, view.upload_interval);
        let snapshot = leader.map(|(log, bounds)| LogSnapshot {
            log: Arc::new(log),
            bounds,
        });
        let event = TierEvent::Check(snapshot.as_ref().map(|snapshot| Arc::clone(&snapshot.log)));
        let input = TierInput { view, event };
        let new_runner =
            || TierRunner::new(tiering, replica, snapshot.clone(), &tiered.write_permit);

        if let Ok(mut rewrite) = Arc::clone(&tiered.rewrite).try_lock_owned() {
            let mut effects = Vec::new();
            rewrite.step(now, input.clone(), &mut effects);
            if !effects.is_empty() {
                let runner = new_runner();
                let run = async move { runner.run(&mut *rewrite, effects).await };
                Task::finite("tiering-rewrite", run).start_in(&mut self.runners);
            }
        }
        if let Ok(mut round) = Arc::clone(&tiered.round).try_lock_owned() {
            let mut effects = Vec::new();
            round.step(now, input, &mut effects);
            tiered.remote_bytes = round.remote_bytes();
            tiered.lost = snapshot
                .as_ref()
                .and_then(|it| super::status::describe_loss(&it.log, round.lost_objects()));
            if !effects.is_empty() {
                let runner = new_runner();
                let run = async move { runner.run(&mut *round, effects).await };
                Task::finite("tiering-round", run).start_in(&mut self.runners);
            }
        }
    }
}

fn generation(image: &MetadataImage, id: TopicIdPartition) -> Option<MetadataOffset> {
    image.tiers.get(&id).map(|it| it.generation)
}

/// Followers leave the local retention to their leader, unless their disk is full. Blocks.
fn look_at(
    replica: Arc<Replica>,
    image: &MetadataImage,
    saved: &MetadataImage,
    now: TimestampMs,
) -> Option<Seen> {
    let (topic, log) = (image.topic(replica.id.topic)?, replica.log());
    let (tier, bounds) = (
        tier_of(image, &replica),
        replica.with_core(|core| core.fetch_bounds(None).ok()),
    );
    let start_by = |limits, latest, bound| {
        // The log of a topic that is not tiered applies its own retention.
        let start = topic
            .config
            .is_tiered
            .then(|| log.retained_by(limits, latest, now, bound));
        start.and_then(|it| it.ok()?).unwrap_or(Offset::ZERO)
    };
    // A timestamp in the future keeps its record, but not on the disks.
    let expired = |limits, bound| start_by(limits, Some(now), bound);
    let (config, is_full) = (&topic.config, replica.dir().space.is_short());
    let mut local = config.local_retention();
    local.bytes = is_full.then_some(0).or(local.bytes);
    let is_saved = generation(saved, replica.id) == tier.map(|it| it.generation);
    let retained = tier.filter(|_| config.is_tiered && is_saved && (bounds.is_some() || is_full));
    if let Some(tier) = retained.filter(|tier| tier.start > log.log_start()) {
        replica.step(Input::Retain { from: tier.start });
    }
    let releasable = retained
        .map(|tier| (tier, expired(local, tier.end)))
        .filter(|(_, end)| *end > log.log_start());
    let uploaded_to = tier.map_or(log.log_start(), |it| it.end);
    let backlog = Backlog(log.segments_from(uploaded_to));
    let backlog_bytes = match config.is_tiered && config.is_copy_disabled {
        true => 0,
        false => backlog.estimated_bytes(uploaded_to..Offset(i64::MAX)),
    };
    let leader = bounds.and_then(|bounds| {
        let limit = upload_limit(config, bounds.stable?, is_full, expired);
        let plan = UploadPlan {
            backlog,
            limit: limit.max(bounds.local_start),
            urgent: expired(local, limit).max(bounds.local_start),
            object_bytes: image.cluster_config().object_bytes,
        };
        let log = LeaderLog {
            id: replica.id,
            topic: topic.name.clone(),
            leader_epoch: bounds.leader_epoch,
            local_start: bounds.local_start,
            high_watermark: bounds.limit,
            tier,
            plan,
            config: Arc::clone(config),
            cut: None,
            expired_locally: start_by(config.retention(), None, bounds.limit),
        };
        Some((log, bounds))
    });
    Some(Seen {
        replica,
        uploaded_to,
        backlog_bytes,
        leader,
        releasable,
    })
}
