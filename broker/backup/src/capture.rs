//! One broker's steps of a restore point. It takes them for what it leads, and says what that is.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_coordinators::{Coordinator, ImageTopics, Shard};
use ottla_broker_core::Partition;
use ottla_broker_core::transactions::{Effects, Transactions};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::MetadataOffset;
use ottla_model::backup::{CaptureStep, Captured};
use ottla_model::error::ApiError;
use tokio::time::{Instant, sleep, timeout};

use super::refusal;
use crate::Backups;

/// Commits go on after this time, whatever has become of the point.
const PAUSE_MAX: Duration = Duration::from_secs(2);
const MARKERS_TIMEOUT: Duration = Duration::from_secs(1);
const MARKERS_CHECK_INTERVAL: Duration = Duration::from_millis(2);
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// The topics whose logs are cut.
pub(super) fn backed_up(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    image
        .topics
        .iter()
        .filter(|it| it.config.backup_gap().is_none())
}

pub async fn take(
    broker: &Backups,
    step: CaptureStep,
    attempt: u64,
    metadata: MetadataOffset,
) -> Result<Captured, ApiError> {
    let tiering = broker.tiering()?;
    if tiering.is_read_only {
        return Err(refusal("tiered_storage.read_only is set"));
    }
    let known = timeout(METADATA_TIMEOUT, broker.image.wait_for(metadata)).await;
    known.map_err(|_| refusal("its metadata is behind"))?;
    match step {
        CaptureStep::Check => Ok(Captured::default()),
        CaptureStep::PauseCommits => pause_commits(broker, attempt).await,
        CaptureStep::ReadOffsets => Ok(read_offsets(broker)),
        CaptureStep::CutLogs => {
            let image = broker.image.current();
            let replicas = backed_up(&image)
                .flat_map(TopicImage::iter)
                .filter_map(|(id, _)| broker.manager.get(id));
            Ok(tiering.cut_logs(
                attempt,
                &Vec::from_iter(replicas.filter(|it| it.is_writable())),
            ))
        }
        CaptureStep::ResumeCommits => Ok(for_each(&broker.transactions.shards.serving(), &|it| {
            it.resume_commits(attempt)
        })),
        CaptureStep::Upload => tiering.upload_cuts(attempt),
    }
}

/// Lists the coordinators for which `step` is true.
fn for_each(
    shards: &[Arc<Shard<Coordinator>>],
    step: &dyn Fn(&mut Transactions) -> bool,
) -> Captured {
    let mut captured = Captured::default();
    for shard in shards {
        // One that has moved is missing in the list.
        let _ = shard.tell(|it, _| {
            captured
                .led
                .extend(step(&mut it.transactions).then_some((shard.partition(), it.epoch)));
            Effects::default()
        });
    }
    captured
}

async fn pause_commits(broker: &Backups, attempt: u64) -> Result<Captured, ApiError> {
    let (shards, began) = (broker.transactions.shards.serving(), Instant::now());
    let paused = for_each(&shards, &|it| {
        it.pause_commits(attempt);
        true
    });
    let resumed = shards.clone();
    tokio::spawn(async move {
        sleep(PAUSE_MAX).await;
        for_each(&resumed, &|it| it.resume_commits(attempt));
    });
    for shard in shards {
        while shard.look(|it| it.transactions.are_commits_complete()) == Ok(false) {
            if began.elapsed() > MARKERS_TIMEOUT {
                return Err(refusal("a committed transaction waits for its markers"));
            }
            sleep(MARKERS_CHECK_INTERVAL).await;
        }
    }
    Ok(paused)
}

fn read_offsets(broker: &Backups) -> Captured {
    let mut captured = Captured::default();
    for shard in broker.groups.shards.serving() {
        let epoch = shard.with_partition(Partition::leader_epoch);
        if let Ok(groups) = shard.look(|it| it.backup(&ImageTopics::all(&broker.image.current()))) {
            captured.led.push((shard.partition(), epoch));
            captured.groups.extend(groups);
        }
    }
    captured
}
