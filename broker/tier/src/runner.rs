//! Carries out the effects of one round or one rewrite, and hands their results to the state
//! machine in `ottla_broker_core::tier`, which decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use ottla_broker_core::partition::{FetchBounds, Input};
use ottla_broker_core::tier::{
    Entry, LeaderLog, ProducerScan, TierEffect, TierEvent, TierInput, TierPermit, TierRewrite,
    TierRound, TierView,
};
use ottla_broker_replicas::replica::Replica;
use ottla_log::Cleaner;
use ottla_model::Offset;
use ottla_model::batch::each_batch;
use ottla_model::error::ApiError;
use ottla_model::tier::TierRequest;
use ottla_model::{ClusterId, Instant};
use ottla_shell::env;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::JoinSet;
use tokio::time::sleep_until;

use super::inventory::Inspection;
use super::{Tiering, tier_of};

/// Lets one runner drive rounds and rewrites.
pub trait TierMachine: Send {
    fn step(&mut self, now: Instant, input: TierInput, effects: &mut Vec<TierEffect>);
    fn next_deadline(&self) -> Option<Instant>;
    fn is_idle(&self) -> bool;
}

impl TierMachine for TierRound {
    fn step(&mut self, now: Instant, input: TierInput, effects: &mut Vec<TierEffect>) {
        TierRound::step(self, now, input, effects);
    }

    fn next_deadline(&self) -> Option<Instant> {
        TierRound::next_deadline(self)
    }

    fn is_idle(&self) -> bool {
        TierRound::is_idle(self)
    }
}

impl TierMachine for TierRewrite {
    fn step(&mut self, now: Instant, input: TierInput, effects: &mut Vec<TierEffect>) {
        TierRewrite::step(self, now, input, effects);
    }

    fn next_deadline(&self) -> Option<Instant> {
        TierRewrite::next_deadline(self)
    }

    fn is_idle(&self) -> bool {
        TierRewrite::is_idle(self)
    }
}

/// A leader's log, with the bounds that tell whether a later read is still from that log.
#[derive(Clone)]
pub struct LogSnapshot {
    pub log: Arc<LeaderLog>,
    pub bounds: FetchBounds,
}

pub struct TierRunner {
    pub(super) tiering: Arc<Tiering>,
    pub(super) replica: Arc<Replica>,
    snapshot: Option<LogSnapshot>,
    write_permit: Arc<Semaphore>,
    pub(super) permits: BTreeMap<TierPermit, OwnedSemaphorePermit>,
    sweep_permit: Option<OwnedSemaphorePermit>,
    /// The segment that was read last, until its upload begins.
    pub(super) segment: Option<(Entry, Vec<Bytes>)>,
    pub(super) uploads: JoinSet<TierEvent>,
    pub(super) cleaner: Option<Arc<Mutex<Cleaner>>>,
}

impl Tiering {
    pub(super) fn view(&self, replica: &Replica) -> TierView {
        let (image, id) = (self.image.current(), replica.id);
        let tier = tier_of(&image, replica);
        let (leader_epoch, wanted_producers) =
            replica.with_core(|core| (core.leader_epoch(), core.wanted_producers()));
        TierView {
            wall_time: self.clock.wall(),
            random: env::random(),
            cluster: image.cluster_id.unwrap_or(ClusterId::ZERO),
            leader_epoch,
            tier,
            wanted_producers,
            config: image.topic(id.topic).map(|topic| Arc::clone(&topic.config)),
            may_write: self.bucket.is_writable(),
            audit_interval: image.cluster_config().audit_interval,
            has_suspect_object: self.bucket.suspects.has_new(id),
            upload_interval: image.cluster_config().upload_interval,
            delete_delay: image.cluster_config().remote_delete_delay,
            backup: image.backup,
            tier_in_metadata: image.tiers.get(&id).map(|tier| **tier),
            tier_at_oldest_point: self.tier_at_oldest_point(id),
        }
    }
}

impl TierRunner {
    pub fn new(
        tiering: &Arc<Tiering>,
        replica: &Arc<Replica>,
        snapshot: Option<LogSnapshot>,
        write_permit: &Arc<Semaphore>,
    ) -> TierRunner {
        TierRunner {
            tiering: Arc::clone(tiering),
            replica: Arc::clone(replica),
            snapshot,
            write_permit: Arc::clone(write_permit),
            permits: BTreeMap::new(),
            sweep_permit: None,
            segment: None,
            uploads: JoinSet::new(),
            cleaner: None,
        }
    }

    /// Runs until the machine is idle, beginning with the effects of its last step.
    pub fn run(
        mut self,
        machine: &mut dyn TierMachine,
        mut effects: Vec<TierEffect>,
    ) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let (clock, mut answer) = (self.tiering.clock, None);
            loop {
                for effect in effects.drain(..) {
                    let result = self.carry_out(effect).await;
                    answer =
                        answer.or(result.unwrap_or_else(|error| Some(TierEvent::Failed(error))));
                }
                if machine.is_idle() {
                    return;
                }
                // Ended uploads come first, so that no segment is read after a failure.
                let ended = match answer {
                    Some(_) => self.uploads.try_join_next(),
                    None => self.uploads.join_next().await,
                };
                let event = if let Some(ended) = ended {
                    // An upload is cancelled or panics only if the node stops.
                    let Ok(event) = ended else { return };
                    event
                } else if let Some(event) = answer.take() {
                    event
                } else {
                    let deadline = machine.next_deadline().expect("a machine that waits");
                    sleep_until(clock.at(deadline)).await;
                    TierEvent::Tick
                };
                let view = self.tiering.view(&self.replica);
                machine.step(clock.now(), TierInput { view, event }, &mut effects);
            }
        })
    }

    pub(super) fn snapshot(&self) -> &LogSnapshot {
        self.snapshot
            .as_ref()
            .expect("only a leader writes objects")
    }

    /// Returns the answer, if the effect has one.
    async fn carry_out(&mut self, effect: TierEffect) -> Result<Option<TierEvent>, ApiError> {
        let (tiering, id) = (Arc::clone(&self.tiering), self.replica.id);
        let bucket = &tiering.bucket;
        Ok(Some(match effect {
            TierEffect::Acquire(permit) => {
                // No semaphore is ever closed.
                let acquired = self.semaphore(permit).acquire_owned().await.ok();
                self.permits.extend(acquired.map(|held| (permit, held)));
                TierEvent::Done
            }
            TierEffect::TryAcquireSweep => {
                self.sweep_permit = Arc::clone(&tiering.sweeps).try_acquire_owned().ok();
                match self.sweep_permit {
                    Some(_) => TierEvent::Done,
                    None => TierEvent::NoPermit,
                }
            }
            TierEffect::LoadProducers { manifest, end } => {
                let producers = bucket.producers(id, manifest).await?;
                self.replica.step(Input::TieredProducers { end, producers });
                TierEvent::Done
            }
            TierEffect::RebuildProducers { segments, end } => {
                Box::pin(self.rebuild_producers(segments, end)).await?
            }
            TierEffect::LoadManifest(manifest) => {
                TierEvent::ManifestLoaded(bucket.manifest(id, manifest).await?)
            }
            TierEffect::LoadPage(page) => TierEvent::PageLoaded(bucket.page(id, page).await?),
            TierEffect::ReadSegment(source) => self.read_segment(source).await?,
            TierEffect::UploadObject {
                kind,
                id: object,
                parts,
            } => {
                bucket.put((id, kind, object), parts).await?;
                TierEvent::ObjectUploaded(object)
            }
            TierEffect::UploadManifest { id, manifest, end } => {
                self.upload_manifest(id, &manifest, end).await?
            }
            TierEffect::Commit(change) => {
                tiering.commit(TierRequest::Change(change)).await?;
                TierEvent::Done
            }
            TierEffect::DeleteGarbage(garbage) => {
                tiering
                    .delete_garbage(&self.snapshot().log, &garbage)
                    .await?;
                TierEvent::Done
            }
            TierEffect::Audit(request) => {
                TierEvent::Audited(Box::pin(Inspection::new(&tiering, id).audit(request)).await?)
            }
            TierEffect::RebuildSegment(source) => Box::pin(self.rebuild_segment(source)).await?,
            TierEffect::LearnKeys(segment) => self.learn_keys(segment).await?,
            TierEffect::MergeSegments(merge) => self.merge_segments(merge).await?,
            effect => {
                self.carry_out_at_once(effect);
                return Ok(None);
            }
        }))
    }

    async fn rebuild_producers(
        &self,
        segments: Vec<Entry>,
        end: Offset,
    ) -> Result<TierEvent, ApiError> {
        let mut scan = ProducerScan::below(self.replica.with_core(|core| core.log_start()));
        for segment in scan.select(segments) {
            let mut chunks = self.chunks(segment);
            while let Some(chunk) = chunks.try_next().await? {
                each_batch(&chunk.batches).for_each(|(header, _)| scan.observe(&header));
            }
        }
        let producers = scan.finish();
        self.replica.step(Input::TieredProducers { end, producers });
        Ok(TierEvent::Done)
    }

    /// The effects that nothing waits for.
    fn carry_out_at_once(&mut self, effect: TierEffect) {
        let (tiering, partition) = (&self.tiering, self.replica.id);
        match effect {
            TierEffect::Release(permit) => drop(self.permits.remove(&permit)),
            TierEffect::UploadSegment => self.start_upload(),
            TierEffect::CompleteCut { cut, change } => tiering.complete_cut(&cut, change),
            TierEffect::AbandonCut(cut) => {
                tiering
                    .cuts
                    .lock()
                    .abandon(tiering.clock.now(), partition, &cut)
            }
            TierEffect::ObjectsRepaired(count) => {
                tiering.bucket.repairs.fetch_add(count as u64, Relaxed);
                tracing::warn!(%partition, count, "replaced objects that were missing or corrupt");
            }
            TierEffect::CreateCleaner(setup) => self.create_cleaner(setup),
            TierEffect::ObjectsCompacted { to } => {
                tracing::info!(%partition, %to, "compacted the objects");
            }
            TierEffect::InheritedObjectsCopied => {
                tracing::info!(%partition, "copied the inherited objects");
            }
            TierEffect::ReportError { activity, error } => {
                tiering.report(activity, Some(partition), &error);
            }
            TierEffect::ClearError(activity) => tiering.resolve(activity, Some(partition)),
            other => unreachable!("{other:?} has an answer"),
        }
    }

    fn semaphore(&self, permit: TierPermit) -> Arc<Semaphore> {
        match permit {
            TierPermit::Round => Arc::clone(&self.tiering.rounds),
            TierPermit::Rewrite => Arc::clone(&self.tiering.rewrites),
            TierPermit::SegmentUpload => self.tiering.upload_permits(),
            TierPermit::Write => Arc::clone(&self.write_permit),
        }
    }
}
