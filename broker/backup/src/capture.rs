//! One broker's steps of a restore point. It takes them for what it leads, and says what that is.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker_coordinators::{Coordinator, ImageTopics, Shard};
use ottla_broker_core::Partition;
use ottla_broker_core::backup::{CommitPause, PauseEffect, PauseInput};
use ottla_broker_core::transactions::{Effects, Transactions};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::backup::{CaptureStep, Captured};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, MetadataOffset};
use ottla_shell::Clock;
use ottla_shell::tasks::Task;
use tokio::sync::oneshot;
use tokio::time::{sleep_until, timeout};

use super::refusal;
use crate::Backups;

const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// The topics whose logs are cut.
pub(super) fn backed_up(image: &MetadataImage) -> impl Iterator<Item = &TopicImage> {
    image.topics.iter().filter(|it| it.backup_gap().is_none())
}

pub fn take(
    backups: &Backups,
    step: CaptureStep,
    attempt: u64,
    metadata: MetadataOffset,
) -> BoxFuture<'_, Result<Captured, ApiError>> {
    Box::pin(async move {
        let tiering = backups.tiering()?;
        if tiering.is_read_only {
            return Err(refusal("tiered_storage.read_only is set"));
        }
        let known = timeout(METADATA_TIMEOUT, backups.image.wait_for(metadata)).await;
        known.map_err(|_| refusal("its metadata is behind"))?;
        match step {
            CaptureStep::Check => tiering
                .store_problem()
                .map_or(Ok(Captured::default()), |it| Err(refusal(it))),
            CaptureStep::PauseCommits => pause_commits(backups, attempt).await,
            CaptureStep::ReadOffsets => Ok(read_offsets(backups)),
            CaptureStep::CutLogs => {
                let image = backups.image.current();
                let replicas = backed_up(&image)
                    .flat_map(TopicImage::iter)
                    .filter_map(|(id, _)| backups.manager.get(id));
                Ok(tiering.cut_logs(
                    attempt,
                    &Vec::from_iter(replicas.filter(|it| it.is_writable())),
                ))
            }
            CaptureStep::ResumeCommits => {
                Ok(for_each(&backups.transactions.shards.serving(), &|it| {
                    it.resume_commits(attempt)
                }))
            }
            CaptureStep::Upload => tiering.upload_cuts(attempt),
        }
    })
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

async fn pause_commits(backups: &Backups, attempt: u64) -> Result<Captured, ApiError> {
    let shards = backups.transactions.shards.serving();
    let pause = CommitPause::new(backups.clock.now());
    let paused = for_each(&shards, &|transactions| {
        transactions.pause_commits(attempt);
        true
    });
    // The pause outlives this call, also if the caller goes away.
    let (reply, replied) = oneshot::channel();
    Task::finite(
        "commit-pause",
        run_pause(pause, backups.clock, shards, attempt, reply),
    )
    .start();
    let stopping = |_| ApiError::new(ErrorCode::NodeShuttingDown, "the broker is shutting down");
    replied.await.map_err(stopping)??;
    Ok(paused)
}

async fn run_pause(
    mut pause: CommitPause,
    clock: Clock,
    shards: Vec<Arc<Shard<Coordinator>>>,
    attempt: u64,
    reply: oneshot::Sender<Result<(), ApiError>>,
) {
    let (mut unchecked, mut reply) = (VecDeque::from(shards.clone()), Some(reply));
    let (mut input, mut effects) = (PauseInput::Tick, Vec::new());
    loop {
        pause.step(clock.now(), input, &mut effects);
        input = PauseInput::Tick;
        for effect in effects.drain(..) {
            match effect {
                PauseEffect::CheckMarkers => {
                    while unchecked
                        .front()
                        .is_some_and(|shard| has_all_markers(shard))
                    {
                        unchecked.pop_front();
                    }
                    let are_written = unchecked.is_empty();
                    input = PauseInput::MarkersChecked { are_written };
                }
                PauseEffect::Reply(result) => drop(reply.take().map(|reply| reply.send(result))),
                PauseEffect::ResumeCommits => {
                    for_each(&shards, &|transactions| {
                        transactions.resume_commits(attempt)
                    });
                }
            }
        }
        match pause.next_deadline() {
            Some(deadline) if input == PauseInput::Tick => sleep_until(clock.at(deadline)).await,
            Some(_) => {}
            None => return,
        }
    }
}

/// Also true for a coordinator that has moved, which fails the attempt later.
fn has_all_markers(shard: &Shard<Coordinator>) -> bool {
    shard.look(|coordinator| coordinator.transactions.are_commits_complete()) != Ok(false)
}

fn read_offsets(backups: &Backups) -> Captured {
    let mut captured = Captured::default();
    for shard in backups.groups.shards.serving() {
        let epoch = shard.with_partition(Partition::leader_epoch);
        if let Ok(groups) = shard.look(|it| it.backup(&ImageTopics::all(&backups.image.current())))
        {
            captured.led.push((shard.partition(), epoch));
            captured.groups.extend(groups);
        }
    }
    captured
}
