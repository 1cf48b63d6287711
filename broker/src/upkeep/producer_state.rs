//! Saves the producer state of all partitions next to their logs, so that a restart only has to
//! read the batches appended since. It does so after each checkpoint, because a restart reads about
//! as much from the journal anyway, and when the logs close.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_base::stop::Stop;
use ottla_broker_replicas::manager::ReplicaManager;
use ottla_broker_replicas::replica::Replica;
use ottla_log::unit::Next;
use ottla_shell::error_chain;

/// How often the unit checks whether there was a checkpoint.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until stopped.
pub fn start(manager: Arc<ReplicaManager>, stop: &Arc<Stop>) -> Result<(), String> {
    let count = |manager: &ReplicaManager| -> u64 {
        let dirs = manager.dirs().opened().iter();
        dirs.map(|it| it.store.stats().checkpoints).sum()
    };
    let mut checkpoints = count(&manager);
    stop.start("producer-state", move |_| {
        let now = count(&manager);
        if std::mem::replace(&mut checkpoints, now) != now {
            save(
                manager
                    .all()
                    .iter()
                    .filter(|replica| replica.saved_producers_lag()),
            );
        }
        Next::OnSignal(Some(INTERVAL))
    })
}

/// Saves all state that has changed. Blocks.
pub fn save_all(manager: &ReplicaManager) {
    save(manager.all().iter());
}

fn save<'a>(replicas: impl Iterator<Item = &'a Arc<Replica>>) {
    let (mut failed, mut why) = (0, None);
    for replica in replicas {
        if let Err(error) = replica.save_producers() {
            failed += 1;
            why.get_or_insert(error);
        }
    }
    if let Some(error) = why {
        // The next start reads the logs instead.
        tracing::warn!(partitions = failed, error = %error_chain(&error),
            "cannot save the producer state; the next start will take longer");
    }
}
