//! Carries out the effects of a [`RestorePointMaker`], which decides.

use std::collections::BTreeMap;
use std::future::{pending, ready};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::backup::{
    BackupStatus, PointEffect, PointInput, PointMetadata, PointPartition, RestorePointMaker,
};
use ottla_broker_tier::{RestorePoint, Tiering};
use ottla_metadata::MetadataImage;
use ottla_metadata::restore::topics_of_point;
use ottla_model::admin::AdminRequest;
use ottla_model::backup::{CaptureStep, Captured, PointId};
use ottla_model::error::ApiError;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_model::{Instant, MetadataOffset, NodeId, TopicId};
use ottla_shell::env;
use tokio::sync::MutexGuard;
use tokio::time::timeout_at;

use super::{Backups, age, capture, commit, is_independent, makes_points, schemas};

struct PointRunner<'a> {
    backups: &'a Backups,
    tiering: &'a Arc<Tiering>,
    /// The effects under way. They are dropped before the lock.
    under_way: FuturesUnordered<BoxFuture<'a, EffectResult<'a>>>,
    lock: Option<MutexGuard<'a, ()>>,
    snapshot: Option<Arc<MetadataImage>>,
}

enum EffectResult<'a> {
    Locked(MutexGuard<'a, ()>),
    Input(PointInput),
}

/// Runs until the maker replies. Dropping the future cancels the attempt.
pub(super) fn run<'a>(
    backups: &'a Backups,
    tiering: &'a Arc<Tiering>,
    mut maker: RestorePointMaker,
) -> BoxFuture<'a, Result<PointId, ApiError>> {
    Box::pin(async move {
        let mut runner = PointRunner {
            backups,
            tiering,
            under_way: FuturesUnordered::new(),
            lock: None,
            snapshot: None,
        };
        let (mut input, mut effects) = (PointInput::Tick, Vec::new());
        loop {
            maker.step(backups.clock.now(), input, &mut effects);
            for effect in effects.drain(..) {
                if let Some(reply) = runner.carry_out(effect) {
                    return reply;
                }
            }
            input = runner.next_input(maker.next_deadline()).await;
        }
    })
}

impl<'a> PointRunner<'a> {
    async fn next_input(&mut self, deadline: Option<Instant>) -> PointInput {
        let under_way = &mut self.under_way;
        let next = async move {
            match under_way.next().await {
                Some(result) => result,
                None => pending().await,
            }
        };
        let result = match deadline {
            Some(deadline) => timeout_at(self.backups.clock.at(deadline), next).await.ok(),
            None => Some(next.await),
        };
        match result {
            Some(EffectResult::Locked(lock)) => {
                self.lock = Some(lock);
                PointInput::LockAcquired(status(self.backups))
            }
            Some(EffectResult::Input(input)) => input,
            None => PointInput::Tick,
        }
    }

    /// Starts an effect. Returns the reply, if the effect is one.
    fn carry_out(&mut self, effect: PointEffect) -> Option<Result<PointId, ApiError>> {
        let (backups, tiering) = (self.backups, self.tiering);
        match effect {
            PointEffect::AcquireLock => {
                let locked = backups.making_point.lock().map(EffectResult::Locked);
                self.under_way.push(locked.boxed());
            }
            PointEffect::ReleaseLock => {
                self.under_way.clear();
                self.lock = None;
                self.snapshot = None;
            }
            PointEffect::ReadCluster => self.answer_with(&backups.image.current()),
            PointEffect::SnapshotMetadata => {
                let image = backups.image.current();
                self.answer_with(&image);
                self.snapshot = Some(image);
            }
            PointEffect::ListPoints => {
                let listed = tiering.list_points(backups.image.current().cluster_id);
                let input = |listed: Result<_, _>| {
                    listed.map_or_else(PointInput::Failed, PointInput::PointsListed)
                };
                self.start(listed.map(input).boxed());
            }
            PointEffect::Capture {
                broker,
                step,
                attempt,
                awaits_metadata,
            } => {
                let metadata = awaits_metadata.then(|| backups.image.current().offset);
                let taken =
                    capture_at(backups, broker, step, attempt, metadata.unwrap_or_default());
                self.start(
                    taken
                        .map(move |result| PointInput::Captured { broker, result })
                        .boxed(),
                );
            }
            PointEffect::Commit(request) => {
                self.start_call(commit(backups, None, AdminRequest::Backup(request)));
            }
            PointEffect::SaveSchemas(id) => {
                let image = self.snapshot();
                let save = async move { schemas::save(backups, tiering, id, &image).await };
                self.start_call(save.boxed());
            }
            PointEffect::WritePoint { id, captured } => {
                let image = Arc::unwrap_or_clone(self.snapshot());
                *backups.incomplete_topics.lock() = incomplete_topics(&image, &captured);
                self.start_call(tiering.put_point(RestorePoint {
                    id,
                    image,
                    captured,
                }));
            }
            PointEffect::DeletePoints { before } => self.start_call(tiering.delete_points(before)),
            PointEffect::PointMade(id) => tracing::info!(point = %id, "made a restore point"),
            PointEffect::PruningFailed(error) => {
                tracing::warn!(
                    error = error.message,
                    "cannot delete expired restore points"
                );
            }
            PointEffect::ReportCheck(result) => report_check(backups, result),
            PointEffect::Reply(reply) => return Some(reply),
        }
        None
    }

    fn snapshot(&self) -> Arc<MetadataImage> {
        self.snapshot.clone().expect("a point that has begun")
    }

    fn start(&self, effect: BoxFuture<'a, PointInput>) {
        self.under_way.push(effect.map(EffectResult::Input).boxed());
    }

    /// For an effect without a result of its own.
    fn start_call(&self, call: BoxFuture<'a, Result<(), ApiError>>) {
        let input =
            |result: Result<(), _>| result.map_or_else(PointInput::Failed, |()| PointInput::Done);
        self.start(call.map(input).boxed());
    }

    fn answer_with(&self, image: &MetadataImage) {
        self.start(ready(PointInput::Metadata(point_metadata(image))).boxed());
    }
}

pub(super) fn place_of(backups: &Backups, broker: NodeId) -> Result<Place, ApiError> {
    backups
        .router
        .to_broker(Some(broker), &Caller::this_broker("backup"))
}

async fn capture_at(
    backups: &Backups,
    broker: NodeId,
    step: CaptureStep,
    attempt: u64,
    metadata: MetadataOffset,
) -> Result<Captured, ApiError> {
    match place_of(backups, broker)? {
        Place::Here => capture::take(backups, step, attempt, metadata).await,
        Place::At(peer) => peer.capture(step, attempt, metadata).await,
    }
}

fn report_check(backups: &Backups, result: Result<(), ApiError>) {
    let error = result.err().map(|error| error.message);
    if let Some(error) = &error {
        tracing::info!(error, "a restore point failed, and is retried");
    }
    *backups.point_error.lock() = error;
}

fn incomplete_topics(image: &MetadataImage, captured: &Captured) -> BTreeMap<TopicId, String> {
    let topics = topics_of_point(image, &captured.partitions)
        .into_iter()
        .filter(|it| it.topic.backup_gap().is_none());
    topics
        .filter_map(|it| Some((it.topic.id, it.incomplete?)))
        .collect()
}

fn point_retention(image: &MetadataImage) -> Duration {
    match image.holds_points() {
        true => Duration::MAX,
        false => image.cluster_config().point_retention,
    }
}

fn status(backups: &Backups) -> BackupStatus {
    let (image, config) = (backups.image.current(), &backups.config);
    BackupStatus {
        wall_time: backups.clock.wall(),
        random: env::random(),
        is_first_broker: makes_points(backups),
        is_registered: image.is_registered(config.node_id, config.incarnation),
        age: age(backups),
        needs_first_own_point: image.backup.kept.is_none() && is_independent(&image),
        last_begun: image.backup.last_begun,
        point_retention: point_retention(&image),
    }
}

fn point_metadata(image: &MetadataImage) -> PointMetadata {
    // The schema registry is copied after the cuts, from whoever leads it.
    let internal = image.topics.iter();
    let internal =
        internal.filter(|topic| topic.name.is_internal() && topic.name.as_str() != SCHEMAS_TOPIC);
    let mut partitions = Vec::new();
    for topic in capture::backed_up(image).chain(internal) {
        partitions.extend(topic.iter().map(|(id, partition)| PointPartition {
            id,
            topic: topic.name.clone(),
            has_leader: partition.leader.is_some(),
            leader_epoch: partition.leader_epoch,
        }));
    }
    let active = image.brokers.values().filter(|broker| !broker.fenced);
    PointMetadata {
        backup: image.backup,
        point_retention: point_retention(image),
        active_brokers: active.map(|registered| registered.broker).collect(),
        partitions,
    }
}
