//! A leader's part of a restore point: the cuts of its logs, which its rounds upload.

use std::sync::Arc;

use ottla_broker_core::Partition;
use ottla_broker_core::tier::{Cut, PendingCut};
use ottla_broker_replicas::replica::Replica;
use ottla_model::TopicIdPartition;
use ottla_model::backup::Captured;
use ottla_model::error::ApiError;
use ottla_model::tier::TierChange;

use super::Tiering;

impl Tiering {
    /// Cuts the logs of those replicas that lead.
    pub fn cut_logs(&self, attempt: u64, replicas: &[Arc<Replica>]) -> Captured {
        // The lock is taken before the first log is cut: `pending_cut` relies on that.
        let mut cuts = self.cuts.lock();
        let cut = |replica: &Arc<Replica>| {
            Some((replica.id, Arc::new(replica.with_core(Partition::cut)?)))
        };
        cuts.begin(
            self.clock.now(),
            attempt,
            replicas.iter().filter_map(cut).collect(),
        )
    }

    /// Ask after reading a last stable offset: if there is no cut, that offset is below the next.
    pub fn pending_cut(&self, id: TopicIdPartition) -> Option<PendingCut> {
        self.cuts.lock().pending(self.clock.now(), id)
    }

    /// Starts or continues the uploads. The result has the partitions once all are uploaded.
    pub fn upload_cuts(&self, attempt: u64) -> Result<Captured, ApiError> {
        let (mut cuts, image) = (self.cuts.lock(), self.image.current());
        let leader_epoch = |id: TopicIdPartition| {
            let is_backed_up = image.topic(id.topic)?.backup_gap().is_none();
            is_backed_up.then_some(image.partition(id)?.leader_epoch)
        };
        if let Some(age_max) = image.cluster_config().point_age_max {
            cuts.abandon_slow(self.clock.now(), age_max);
        }
        cuts.poll_uploads(self.clock.now(), attempt, &leader_epoch)
    }

    pub(super) fn complete_cut(&self, cut: &Arc<Cut>, change: TierChange) {
        self.cuts.lock().complete(self.clock.now(), cut, change);
    }
}
