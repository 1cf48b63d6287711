//! A leader's part of a restore point. Its uploads stop at the cut's last stable offset, until the
//! point has noted that manifest. Records behind an open transaction go into objects that only the
//! point lists, followed by abort markers.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::Partition;
use ottla_broker_core::tier::{Cut, Kind, Segment};
use ottla_broker_replicas::replica::Replica;
use ottla_model::TopicIdPartition;
use ottla_model::backup::Captured;
use ottla_model::error::ApiError;
use ottla_model::tier::TierChange;
use parking_lot::MutexGuard;
use tokio::time::Instant;

use super::round::Round;
use super::{Tiering, storage_error};

/// Cuts that nobody has asked for so long are given up, and uploads go on.
const LEASE: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Cuts {
    /// With the start of its lease.
    attempt: Option<(u64, Instant)>,
    is_begun: bool,
    pending: BTreeMap<TopicIdPartition, Arc<Cut>>,
    done: Vec<TierChange>,
}

pub struct PendingCut {
    pub cut: Arc<Cut>,
    /// Whether the metadata has the point, so that its objects are safe from deletion.
    pub(super) is_begun: bool,
}

/// The segments of a cut's tail that are uploaded.
pub type Tail = Option<(Arc<Cut>, Vec<Segment>)>;

impl Tiering {
    fn cuts(&self) -> MutexGuard<'_, Cuts> {
        let mut cuts = self.cuts.lock();
        if cuts
            .attempt
            .is_some_and(|(_, since)| since.elapsed() > LEASE)
        {
            *cuts = Cuts::default();
        }
        cuts
    }

    /// Cuts those that this broker leads.
    pub fn cut_logs(&self, attempt: u64, replicas: &[Arc<Replica>]) -> Captured {
        let mut cuts = self.cuts();
        let cut = |it: &Arc<Replica>| Some((it.id, Arc::new(it.with_core(Partition::cut)?)));
        *cuts = Cuts {
            attempt: Some((attempt, Instant::now())),
            pending: replicas.iter().filter_map(cut).collect(),
            ..Cuts::default()
        };
        let led = cuts
            .pending
            .iter()
            .map(|(id, it)| (*id, it.leader_epoch))
            .collect();
        Captured {
            led,
            ..Captured::default()
        }
    }

    /// Ask after reading a last stable offset: if there is no cut, that offset is below the next.
    pub fn pending_cut(&self, id: TopicIdPartition) -> Option<PendingCut> {
        let cuts = self.cuts();
        Some(PendingCut {
            cut: Arc::clone(cuts.pending.get(&id)?),
            is_begun: cuts.is_begun,
        })
    }

    /// Starts or continues the uploads. Has the partitions once all are complete.
    pub fn upload_cuts(&self, attempt: u64) -> Result<Captured, ApiError> {
        let (mut cuts, image) = (self.cuts(), self.image.current());
        if cuts.attempt.is_none_or(|(it, _)| it != attempt) {
            return Err(storage_error("the uploads were interrupted"));
        }
        let is_unchanged = |(id, cut): (&TopicIdPartition, &Arc<Cut>)| {
            image
                .topic(id.topic)
                .is_some_and(|it| it.config.backup_gap().is_none())
                && image
                    .partition(*id)
                    .is_some_and(|it| it.leader_epoch == cut.leader_epoch)
        };
        if !cuts.pending.iter().all(is_unchanged) {
            *cuts = Cuts::default();
            return Err(storage_error(
                "a leader or a topic has changed during the uploads",
            ));
        }
        (cuts.attempt, cuts.is_begun) = (Some((attempt, Instant::now())), true);
        let is_pending = !cuts.pending.is_empty();
        let partitions = if is_pending {
            Vec::new()
        } else {
            cuts.done.clone()
        };
        Ok(Captured {
            partitions,
            is_pending,
            ..Captured::default()
        })
    }
}

impl Round<'_> {
    pub(super) async fn maybe_complete_cut(&self, tail: &mut Tail) -> Result<(), ApiError> {
        let (tier, id) = (self.tier()?, self.replica.id);
        let is_ready = |it: &&Arc<Cut>| it.stable <= tier.end && it.end <= self.led.bounds.limit;
        let Some(cut) = self
            .led
            .cut
            .as_ref()
            .filter(is_ready)
            .filter(|_| self.may_write())
        else {
            *tail = None;
            return Ok(());
        };
        let mut upload = tier.manifest.map(|it| (it, tier.end));
        if tier.end < cut.end {
            tail.take_if(|(of, stored)| {
                !Arc::ptr_eq(of, cut) || stored.first().is_some_and(|it| it.entry.base != tier.end)
            });
            let (_, stored) = tail.get_or_insert_with(|| (Arc::clone(cut), Vec::new()));
            let end = |stored: &[Segment]| stored.last().map_or(tier.end, |it| it.entry.end);
            self.put_segments(&tier, Some(cut), stored).await?;
            if end(stored) < cut.end {
                return Ok(());
            }
            if end(stored) == cut.end {
                let mut builder = self.new_segment(&tier, cut.end, self.tiering.clock.wall());
                builder.push(vec![cut.markers.clone()], &[]);
                let (markers, parts) = builder.finish();
                self.tiering
                    .bucket
                    .put((id, Kind::Segment, markers.entry.id), parts)
                    .await?;
                stored.push(markers);
            }
            upload = self.extend_manifest(&tier, stored).await?;
        }
        let mut cuts = self.tiering.cuts();
        if cuts.pending.get(&id).is_some_and(|it| Arc::ptr_eq(it, cut)) {
            cuts.pending.remove(&id);
            cuts.done.push(TierChange {
                id,
                leader_epoch: cut.leader_epoch,
                start: tier.start,
                upload,
            });
        }
        Ok(())
    }
}
