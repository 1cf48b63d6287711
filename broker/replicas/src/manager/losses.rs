//! Takes replicas out of use that are damaged or whose directory has failed, and starts them again.

use ottla_log::{LogError, Loss};
use ottla_model::TopicIdPartition;

use super::ReplicaManager;
use crate::dirs::Losses;

impl ReplicaManager {
    /// Takes a replica with a damaged log out of use, and sets its files aside. Blocks.
    pub fn quarantine(&self, id: TopicIdPartition, loss: &Loss) {
        let _one_at_a_time = self.applied.lock();
        let Some(dir) = self.dirs.home(id) else {
            return;
        };
        self.retire(id);
        let context = &self.context;
        context.measures.damage_found(context.clock.wall());
        let why = &loss.why;
        let quarantined = if loss.offsets.is_empty() {
            dir.store.quarantine(id, why)
        } else {
            dir.store.quarantine_with_loss(id, loss)
        };
        dir.erasure.list_folders(&dir.store);
        match quarantined {
            Ok(path) => tracing::error!(partition = %id, why, kept = %path.display(),
                "a replica was set aside; it leaves the ISR and will be rebuilt from its leader"),
            Err(LogError::Gone { .. }) => {}
            failed => {
                let what = format!("cannot quarantine the corrupt log of partition {id}");
                dir.checked(&what, failed);
            }
        }
    }

    /// Starts a replica that could not run before its log was repaired. Blocks.
    pub fn resume_repaired(&self, id: TopicIdPartition) {
        let mut applied = self.applied.lock();
        if self.get(id).is_some_and(|replica| replica.awaits_repair()) {
            self.retire(id);
        }
        if self.get(id).is_none() {
            self.apply_partition(&mut applied, id);
        }
    }

    /// Takes the replicas of directories that have failed out of use. Blocks.
    pub fn retire_failed_dirs(&self) {
        let _one_at_a_time = self.applied.lock();
        for id in self.dirs.retire_failed() {
            self.retire(id);
        }
        if !self.dirs.online().any(|it| it.takes_replicas)
            && let Some((path, reason)) = self.dirs.offline().first()
        {
            let path = path.display();
            (self.context.fatal)(format!("all log.dirs are offline; {path}: {reason}"));
        }
    }

    /// What the controllers have to be told. This run's registration must be applied. Blocks.
    pub fn losses(&self) -> Losses {
        let applied = self.applied.lock();
        self.dirs.losses(&applied.image, self.node_id)
    }

    /// Lets lost replicas refill, after their report has been applied. Blocks.
    pub fn losses_reported(&self, losses: &Losses) {
        let mut applied = self.applied.lock();
        self.dirs.reported(losses, &applied.image, self.node_id);
        self.apply_all(&mut applied);
    }
}
