//! Makes restore points, and lets them expire. An attempt counts only if, after all steps, the
//! controllers still know the leaders that took them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::peers::Peer;
use ottla_broker_core::tier::{point_age, retained_points};
use ottla_broker_service::audit::audit;
use ottla_broker_service::level::require_level;
use ottla_broker_tier::{RestorePoint, Tiering};
use ottla_metadata::{BrokerRegistration, LEVEL_0_3, MetadataImage, PartitionImage};
use ottla_model::TopicIdPartition;
use ottla_model::admin::AdminRequest;
use ottla_model::backup::{BackupRequest, CaptureStep, Captured, KeptPoints, PointId, RESTORING};
use ottla_model::error::ApiError;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_shell::env;
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::{age, capture, commit, is_independent, makes_points, refusal, tiering};
use crate::Backups;

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// An attempt may take as long as a point may be old, and at least so long.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(30);

/// For the life of the broker.
pub async fn run(broker: Arc<Backups>) {
    let Some(tiering) = broker.tiering.as_ref().filter(|it| !it.is_read_only) else {
        return;
    };
    let mut pause = CHECK_INTERVAL;
    loop {
        sleep(pause).await;
        let _turn = tiering.making_point.lock().await;
        let due = age(&broker, tiering);
        let releases_source = || {
            let image = broker.image.current();
            image.backup.kept.is_none() && is_independent(&image)
        };
        let result = match due {
            _ if !makes_points(&broker) => Ok(()),
            Some((age, limit)) if age < limit / 2 && !releases_source() => Ok(()),
            Some((_, limit)) => {
                let made = timeout(
                    limit.max(ATTEMPT_TIMEOUT_MIN),
                    Box::pin(make(&broker, tiering)),
                )
                .await;
                made.unwrap_or_else(|_| Err(late())).map(drop)
            }
            None => expire_last(&broker, tiering).await,
        };
        pause = match &result {
            Ok(()) => CHECK_INTERVAL,
            Err(error) => {
                tracing::info!(
                    error = error.message,
                    "a restore point failed, and is retried"
                );
                let most = due.map_or(BACKOFF_MAX, |(_, limit)| limit / 4);
                (pause * 2).min(most).clamp(CHECK_INTERVAL, BACKOFF_MAX)
            }
        };
        tiering.status.lock().point_error = result.err().map(|it| it.message);
    }
}

fn late() -> ApiError {
    refusal("timed out waiting for uploads to the object store")
}

/// Has the broker that makes the points make one now.
pub async fn request(
    broker: &Backups,
    caller: &Caller,
    deadline: Instant,
) -> Result<PointId, ApiError> {
    broker.permit(caller, Operation::Alter, Resource::cluster())?;
    tiering(broker)?;
    require_level(broker, LEVEL_0_3, || {
        refusal("restore points need feature level 3: run `ottla cluster upgrade`")
    })?;
    let image = broker.image.current();
    let point = match image
        .first_active_broker()
        .filter(|it| it.broker != broker.config.node_id)
    {
        Some(first) => peer(broker, first)?.create_restore_point(deadline).await?,
        None => make_until(broker, deadline).await?,
    };
    let change = format!("restore point {point} created");
    audit!(caller, change, "changed");
    Ok(point)
}

pub async fn make_until(broker: &Backups, deadline: Instant) -> Result<PointId, ApiError> {
    let (tiering, mut pause) = (tiering(broker)?, CHECK_INTERVAL);
    loop {
        let attempt = async {
            let _turn = tiering.making_point.lock().await;
            Box::pin(make(broker, tiering)).await
        };
        match timeout_at(deadline, attempt).await.map_err(|_| late())? {
            Err(_) if Instant::now() + 2 * pause < deadline && !tiering.is_read_only => {
                sleep(pause).await
            }
            made => return made.map_err(|it| refusal(it.message)),
        }
        pause = BACKOFF_MAX.min(pause * 2);
    }
}

fn peer(broker: &Backups, other: &BrokerRegistration) -> Result<Peer, ApiError> {
    let caller = Caller::this_broker("backup");
    broker.router.connect(Some(other.broker), &caller)
}

struct Attempt<'a> {
    broker: &'a Backups,
    id: u64,
    brokers: Vec<BrokerRegistration>,
}

impl Attempt<'_> {
    async fn on(&self, it: &BrokerRegistration, step: CaptureStep) -> Result<Captured, ApiError> {
        loop {
            // Commits stay paused no longer for a broker whose metadata is behind.
            let metadata = match step {
                CaptureStep::Check | CaptureStep::Upload => self.broker.image.current().offset,
                _ => Default::default(),
            };
            let taken = match it.broker == self.broker.config.node_id {
                true => capture::take(self.broker, step, self.id, metadata).await,
                false => {
                    peer(self.broker, it)?
                        .capture(step, self.id, metadata)
                        .await
                }
            };
            match taken {
                Ok(taken) if taken.is_pending => sleep(CHECK_INTERVAL).await,
                taken => {
                    return taken.map_err(|error| {
                        refusal(format!("broker {}: {}", it.broker, error.message))
                    });
                }
            }
        }
    }

    async fn take(&self, step: CaptureStep) -> Result<Captured, ApiError> {
        let mut all = Captured::default();
        for taken in join_all(Vec::from_iter(
            self.brokers.iter().map(|it| self.on(it, step)),
        ))
        .await
        {
            let taken = taken?;
            all.led.extend(taken.led);
            all.groups.extend(taken.groups);
            all.partitions.extend(taken.partitions);
        }
        Ok(all)
    }

    /// The groups' offsets, with all partitions that have taken their steps.
    async fn capture(&self) -> Result<Captured, ApiError> {
        self.take(CaptureStep::Check).await?;
        let paused = async {
            self.take(CaptureStep::PauseCommits).await?;
            let mut captured = self.take(CaptureStep::ReadOffsets).await?;
            captured
                .led
                .extend(self.take(CaptureStep::CutLogs).await?.led);
            Ok::<_, ApiError>(captured)
        };
        let (captured, resumed) = (paused.await, self.take(CaptureStep::ResumeCommits).await);
        let mut captured = captured?;
        captured.led.extend(resumed?.led);
        Ok(captured)
    }
}

/// Fails unless something holds for each partition that takes part in a point.
fn check_all(
    image: &MetadataImage,
    otherwise: &str,
    holds: &dyn Fn(TopicIdPartition, &PartitionImage) -> bool,
) -> Result<(), ApiError> {
    // The schema registry is copied afterwards, from whoever leads it.
    let internal = image
        .topics
        .iter()
        .filter(|it| it.name.is_internal() && it.name.as_str() != SCHEMAS_TOPIC);
    for topic in capture::backed_up(image).chain(internal) {
        if let Some((id, _)) = topic.iter().find(|(id, it)| !holds(*id, it)) {
            return Err(refusal(format!(
                "{}-{} {otherwise}",
                topic.name, id.partition
            )));
        }
    }
    Ok(())
}

async fn make(broker: &Backups, tiering: &Arc<Tiering>) -> Result<PointId, ApiError> {
    let (time, image) = (broker.clock.wall(), broker.image.current());
    if image.backup.is_restoring() {
        return Err(refusal(RESTORING));
    }
    check_all(&image, "has no leader", &|_, it| it.leader.is_some())?;
    // No commit is paused while the store is away.
    let stored = tiering.list_points(image.cluster_id).await?;
    let brokers = image
        .brokers
        .values()
        .filter(|it| !it.fenced)
        .cloned()
        .collect();
    let attempt = Attempt {
        broker,
        id: env::random(),
        brokers,
    };
    let Captured { led, groups, .. } = attempt.capture().await?;

    commit(
        broker,
        None,
        AdminRequest::Backup(BackupRequest::BeginPoint(time)),
    )
    .await?;
    let image = MetadataImage::clone(&broker.image.current());
    let id = image.backup.last_begun.filter(|it| it.time == time);
    let id = id.ok_or_else(|| refusal("another broker has begun a restore point"))?;
    // Of two brokers that believed to lead, the earlier epoch counts.
    let mut epochs = BTreeMap::new();
    for (id, epoch) in led {
        epochs
            .entry(id)
            .and_modify(|it| *it = epoch.min(*it))
            .or_insert(epoch);
    }
    check_all(&image, "has a new leader, or was too slow", &|id, it| {
        epochs.get(&id) == Some(&it.leader_epoch)
    })?;

    let captured = Captured {
        groups,
        ..attempt.take(CaptureStep::Upload).await?
    };
    super::schemas::save(broker, tiering, id, &image).await?;
    let kept = KeptPoints {
        oldest: image.backup.kept.map_or(id, |it| it.oldest),
        newest: id,
    };
    let kept = retained_points(&stored, kept, time, image.cluster_config().point_retention);
    tiering
        .put_point(RestorePoint {
            id,
            image,
            captured,
        })
        .await?;
    keep(broker, id, Some(kept)).await?;
    tracing::info!(point = %id, "made a restore point");
    if stored.first().is_some_and(|it| *it < kept.oldest)
        && let Err(error) = tiering.delete_points(kept.oldest.offset).await
    {
        tracing::warn!(
            error = error.message,
            "cannot delete expired restore points"
        );
    }
    Ok(id)
}

async fn keep(
    broker: &Backups,
    last_begun: PointId,
    kept: Option<KeptPoints>,
) -> Result<(), ApiError> {
    commit(
        broker,
        None,
        AdminRequest::Backup(BackupRequest::KeepPoints { last_begun, kept }),
    )
    .await
}

/// Once no further points are due, all expire with the last one.
async fn expire_last(broker: &Backups, tiering: &Arc<Tiering>) -> Result<(), ApiError> {
    let image = broker.image.current();
    let is_expired = |it: &PointId| {
        point_age(*it, broker.clock.wall()) >= image.cluster_config().point_retention
    };
    // Metadata from before a restart may have other settings.
    let is_current = image.is_registered(broker.config.node_id, broker.config.incarnation);
    let Some(last) = image
        .backup
        .last_begun
        .filter(|it| is_current && is_expired(it))
    else {
        return Ok(());
    };
    tiering.delete_points(last.offset.next()).await?;
    keep(broker, last, None).await
}
