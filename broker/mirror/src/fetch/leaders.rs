//! Keeps a link's copies in step with this cluster's metadata, gives each to the fetcher of its
//! leader at the source, and stops the topics that cannot go on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::mirror::StopReason;
use ottla_metadata::{MetadataImage, MirrorImage};
use ottla_model::admin::AdminRequest;
use ottla_model::mirror::{MirrorChange, MirrorRequest, Transition};
use ottla_model::{ErrorCode, Instant};
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::copy::{Copy, State};
use super::{Link, fetcher, fetching};
use crate::source::{SourceError, SourceTopic, code_name};

/// How long changes gather before the copies are looked at again.
const PACE: Duration = Duration::from_millis(20);
/// How often they are looked at in any case.
const REVIEW: Duration = Duration::from_secs(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

impl Link {
    /// Runs for the life of the link.
    pub async fn run(self: Arc<Self>) {
        // A source that does not answer must not keep the status from following this cluster.
        tokio::join!(self.follow_image(), self.find_leaders());
    }

    async fn follow_image(&self) {
        let mut applied = self.context.image.applied();
        loop {
            applied.mark_unchanged();
            let image = self.context.image.current();
            if let Some(mirror) = image.mirror(&self.name) {
                self.limit.set(mirror.config.rate);
                self.reconcile(&image, mirror);
                self.trouble.notify_one();
            }
            sleep(PACE).await;
            // A replica may also appear later, after a corrupt one was set aside.
            let _ = tokio::time::timeout(REVIEW * 10, applied.changed()).await;
        }
    }

    fn reconcile(&self, image: &MetadataImage, mirror: &MirrorImage) {
        let (context, mut wanted) = (&self.context, BTreeMap::new());
        let (known, now) = (self.copies.lock().clone(), context.clock.now());
        let topics = image.topics_of(mirror);
        for (topic, mirrored) in topics.filter(|(_, it)| !it.state.is_writable()) {
            let is_active = fetching(image, mirror, topic.id).is_some();
            let led = topic
                .iter()
                .filter(|(_, it)| it.leader == Some(context.node));
            for (id, partition) in led {
                let Some(replica) = context.manager.get(id).filter(|it| it.is_writable()) else {
                    continue;
                };
                let epoch = partition.leader_epoch;
                let is_same =
                    |it: &&Arc<Copy>| it.epoch == epoch && Arc::ptr_eq(&it.replica, &replica);
                let copy = known.get(&id).filter(is_same).cloned().unwrap_or_else(|| {
                    Arc::new(Copy {
                        replica,
                        topic: topic.name.to_string(),
                        source_id: mirrored.source_id,
                        epoch,
                        state: Mutex::default(),
                    })
                });
                copy.state.lock().set_active(now, is_active);
                wanted.insert(id, copy);
            }
        }
        for (id, copy) in known {
            if wanted.get(&id).is_none_or(|it| !Arc::ptr_eq(it, &copy)) {
                copy.state.lock().set_active(now, false);
            }
        }
        *self.copies.lock() = wanted;
    }

    async fn find_leaders(self: &Arc<Self>) {
        let (clock, mut fetchers) = (self.context.clock, JoinSet::new());
        let mut started = BTreeSet::new();
        let mut refreshed_at = clock.now();
        loop {
            self.stop_topics().await;
            let image = self.context.image.current();
            let interval = image
                .mirror(&self.name)
                .map(|it| it.config.refresh_interval);
            // A leader that is cut off does not say that it was replaced.
            let refreshes = interval.is_some_and(|it| clock.now().since(refreshed_at) >= it);
            if refreshes {
                refreshed_at = clock.now();
            }
            let (due, next) = self.due(clock.now(), refreshes);
            if !due.is_empty() {
                for leader in self.assign(&due).await {
                    if started.insert(leader) {
                        let runtimes = &self.context.runtimes;
                        let runtime = &runtimes[started.len() % runtimes.len()];
                        let fetching = fetcher::run(Arc::clone(self), leader);
                        Task::lasting("mirror-fetcher", fetching)
                            .start_in_on(&mut fetchers, runtime);
                    }
                }
                self.assigned.notify_waiters();
            }
            sleep(PACE).await;
            if due.is_empty() {
                let _ = tokio::time::timeout_at(clock.at(next), self.trouble.notified()).await;
            }
        }
    }

    /// The copies whose leader is to be looked up now, and when the next is.
    fn due(&self, now: Instant, all: bool) -> (Vec<Arc<Copy>>, Instant) {
        let mut next = now + REVIEW;
        let mut copies = self.copies();
        copies.retain(|copy| {
            let state = copy.state.lock();
            match (state.is_active && state.stop.is_none(), state.retry_at) {
                (false, _) => false,
                (true, Some(at)) if at > now => {
                    next = next.min(at);
                    false
                }
                (true, _) => all || state.source.is_none(),
            }
        });
        (copies, next)
    }

    /// Returns the leaders at the source.
    async fn assign(&self, copies: &[Arc<Copy>]) -> BTreeSet<i32> {
        let names: BTreeSet<&String> = copies.iter().map(|it| &it.topic).collect();
        let names = names.into_iter().cloned().collect();
        let topics = self.source.metadata(Some(names)).await;
        let now = self.context.clock.now();
        let leaders = copies.iter().filter_map(|copy| {
            let mut state = copy.state.lock();
            match &topics {
                _ if !state.is_active => {}
                Ok(topics) => assign(copy, &mut state, now, topics.get(&copy.topic)),
                Err(error) if state.source.is_none() => state.source_failed(now, error),
                Err(_) => {}
            }
            state.source.map(|it| it.leader)
        });
        leaders.collect()
    }

    async fn stop_topics(&self) {
        let (mut stopping, mut reasons) = (Vec::new(), BTreeMap::new());
        for copy in self.copies() {
            let Some(reason) = copy.state.lock().stop.clone() else {
                continue;
            };
            let id = copy.replica.id;
            let reason = format!("partition {}: {reason}", id.partition);
            reasons.entry(id.topic).or_insert_with(|| {
                tracing::error!(
                    mirror = self.name,
                    topic = copy.topic,
                    reason,
                    "stopping a mirrored topic"
                );
                Transition::Stop(reason)
            });
            stopping.push(copy);
        }
        if stopping.is_empty() {
            return;
        }
        let request = AdminRequest::Mirror(MirrorRequest {
            name: self.name.clone(),
            change: MirrorChange::Transition(reasons.into_iter().collect()),
        });
        let (context, deadline) = (&self.context, tokio::time::Instant::now() + STOP_TIMEOUT);
        let decided = decide(
            &context.controllers,
            &context.image,
            deadline,
            None,
            request,
        )
        .await;
        if let Err(refused) = decided {
            tracing::warn!(mirror = self.name, error = %refused.error, "cannot record the stop");
        }
        // A topic that is still to be fetched finds its reason again.
        for copy in stopping {
            copy.state.lock().stop = None;
        }
    }
}

fn assign(copy: &Copy, state: &mut State, now: Instant, topic: Option<&SourceTopic>) {
    let is_unknown =
        |it: &SourceTopic| it.error_code == ErrorCode::UnknownTopicOrPartition.number();
    let Some(topic) = topic.filter(|it| !is_unknown(it)) else {
        return state.suspect(now, &StopReason::Deleted);
    };
    if copy.source_id.zip(topic.id).is_some_and(|(a, b)| a != b) {
        return state.suspect(now, &StopReason::Recreated);
    }
    let index = usize::try_from(copy.replica.id.partition.0).unwrap_or(usize::MAX);
    let error = match topic.partitions.get(index) {
        _ if topic.error_code != 0 => format!("Metadata: {}", code_name(topic.error_code)),
        None => return state.suspect(now, &StopReason::Recreated),
        // Older news than the fetcher has.
        Some(it)
            if state
                .source
                .is_some_and(|known| known.leader_epoch > it.leader_epoch) =>
        {
            return;
        }
        Some(it) if it.leader < 0 => "the partition has no leader".to_owned(),
        Some(it) => return state.assign(*it),
    };
    state.source_failed(now, &SourceError::Failed(error));
}
