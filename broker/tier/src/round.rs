//! What one replica does with the store at a time. If nothing is due, it sends no request.

use std::sync::Arc;
use std::time::Duration;

use futures::TryStreamExt;
use ottla_broker_core::partition::{FetchBounds, Input};
use ottla_broker_core::tier::{Cut, Entry, Segment, UploadPlan};
use ottla_broker_replicas::replica::Replica;
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::name::TopicName;
use ottla_model::tier::{ManifestRef, Tier, TierChange, TierRequest};
use ottla_model::{LeaderEpoch, Offset};
use tokio::sync::Mutex;
use tokio::time::Instant;

use super::cuts::Tail;
use super::garbage::Sweeps;
use super::status::Activity;
use super::{Tiering, outdated};

const BACKOFF_MIN: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(15);

/// A leader's log at one moment.
pub struct Led {
    pub topic: TopicName,
    pub bounds: FetchBounds,
    pub tier: Option<Tier>,
    pub plan: UploadPlan,
    pub config: Arc<TopicConfig>,
    /// Of a restore point that waits for its upload.
    pub cut: Option<Arc<Cut>>,
    /// Where retention would start the log if nothing were uploaded.
    pub expired_locally: Offset,
}

/// What a replica keeps between its rounds, within one leader epoch.
#[derive(Default)]
pub struct Progress {
    epoch: Option<LeaderEpoch>,
    stored: Vec<Segment>,
    tail: Tail,
    /// The first segment of a tier, and the total size at its end.
    oldest: Option<(Tier, Entry, u64)>,
    sweeps: Sweeps,
    backoff: Duration,
    retry_at: Option<Instant>,
}

impl Progress {
    pub fn is_ready(&mut self, epoch: LeaderEpoch) -> bool {
        if self.epoch != Some(epoch) {
            *self = Progress {
                epoch: Some(epoch),
                ..Progress::default()
            };
        }
        self.retry_at.is_none_or(|it| it <= Instant::now())
    }

    pub fn remote_bytes(&self) -> u64 {
        self.oldest.map_or(0, |(_, first, total)| {
            total - first.total_bytes + first.bytes
        })
    }
}

pub struct Round<'a> {
    pub tiering: &'a Arc<Tiering>,
    pub replica: &'a Arc<Replica>,
    pub led: &'a Led,
    /// Uploads and rewrites take turns, because a commit voids the objects of the other.
    pub writing: &'a Mutex<()>,
}

pub async fn run(
    tiering: &Arc<Tiering>,
    replica: &Arc<Replica>,
    led: Option<&Led>,
    writing: &Mutex<()>,
    progress: &mut Progress,
) {
    let succeeded = |activity, result: Result<(), ApiError>| match result {
        Err(error) if error.code != outdated().code => {
            tiering.report(activity, Some(replica.id), &error);
            false
        }
        _ => {
            tiering.resolve(activity, Some(replica.id));
            true
        }
    };
    let version = || replica.with_core(|core| core.tier()).map(|it| it.version);
    let (before, mut is_well) = (version(), true);
    is_well &= succeeded(
        Activity::LoadProducers,
        load_producers(tiering, replica).await,
    );
    if let Some(led) = led {
        let round = Round {
            tiering,
            replica,
            led,
            writing,
        };
        if round.led.tier.is_some() {
            is_well &= succeeded(Activity::Retention, round.retain(progress).await);
            let uploaded = async {
                let _turn = writing.lock().await;
                round.upload(&mut progress.stored).await?;
                round.maybe_complete_cut(&mut progress.tail).await
            };
            is_well &= succeeded(Activity::Upload, uploaded.await);
            let swept = tiering.maybe_sweep(replica.id, &mut progress.sweeps).await;
            if let Err(error) = swept {
                tiering.report(Activity::Cleanup, Some(replica.id), &error);
            }
        } else {
            let begun = round.commit(round.led.bounds.local_start, None).await;
            is_well &= succeeded(Activity::Upload, begun);
        }
    }
    progress.backoff = match is_well || version() != before {
        true => Duration::ZERO,
        false => (progress.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX),
    };
    progress.retry_at = Some(Instant::now() + progress.backoff);
}

async fn load_producers(tiering: &Tiering, replica: &Replica) -> Result<(), ApiError> {
    if let Some((manifest, end)) = replica.with_core(|core| core.wanted_producers()) {
        let producers = tiering.bucket.producers(replica.id, manifest).await?;
        replica.step(Input::TieredProducers { end, producers });
    }
    Ok(())
}

impl Round<'_> {
    /// The current state, while this broker leads in the round's epoch and generation.
    pub fn tier(&self) -> Result<Tier, ApiError> {
        let (epoch, tier) = self
            .replica
            .with_core(|core| (core.leader_epoch(), core.tier()));
        let tier = tier.filter(|it| Some(it.generation) == self.led.tier.map(|it| it.generation));
        tier.filter(|_| epoch == self.led.bounds.leader_epoch)
            .ok_or_else(outdated)
    }

    pub async fn commit(
        &self,
        start: Offset,
        upload: Option<(ManifestRef, Offset)>,
    ) -> Result<(), ApiError> {
        let (id, leader_epoch) = (self.replica.id, self.led.bounds.leader_epoch);
        let change = TierChange {
            id,
            leader_epoch,
            start,
            upload,
        };
        self.tiering.commit(TierRequest::Change(change)).await
    }

    /// Applies the topic's retention to both tiers. Only committed uploads count, and nothing is
    /// deleted unless their manifest can be read.
    async fn retain(&self, progress: &mut Progress) -> Result<(), ApiError> {
        let (tier, id, bucket) = (self.tier()?, self.replica.id, &self.tiering.bucket);
        let (limits, now) = (self.led.config.retention(), self.tiering.clock.wall());
        let local_bytes = self.led.plan.backlog.certain_bytes(tier.end);
        let stays = |it: &Entry, total| it.is_retained(limits, now, total + local_bytes);
        if progress
            .oldest
            .is_some_and(|(of, first, total)| of == tier && stays(&first, total))
        {
            return Ok(());
        }
        let manifest = bucket.manifest(id, tier.manifest).await?;
        let total = manifest.total_bytes();
        let mut kept = bucket.segments(id, &manifest, |it| it.end > tier.start && stays(it, total));
        let first = kept.try_next().await?;
        let start = first.map_or(tier.end.max(self.led.expired_locally), |it| it.base);
        if start > tier.start {
            let image = self.tiering.image.current();
            if image
                .topic(id.topic)
                .is_none_or(|it| it.config.retention() != limits)
            {
                return Err(outdated());
            }
            self.commit(start, None).await?;
        }
        progress.oldest = first.map(|first| (tier, first, total));
        Ok(())
    }
}
