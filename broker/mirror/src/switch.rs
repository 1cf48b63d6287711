//! Makes mirrored topics writable: by a promotion, which loses nothing, or by a failover. Both end
//! with one metadata record for each topic, from which the leaders complete the barrier.

use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Permission, Resource, Rule};
use ottla_broker_base::Isolation;
use ottla_broker_coordinators::{Coordinator, Machine as _};
use ottla_broker_core::groups::Groups;
use ottla_broker_core::mirror::{SourceEnd, check_still, is_complete};
use ottla_broker_service::lookup::shown;
use ottla_metadata::{MetadataImage, MirrorImage, TopicImage};
use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, MirrorState, OffsetSync, PartitionProgress, Transition};
use ottla_model::{ErrorCode, TopicIdPartition};
use tokio::time::{Instant, sleep, sleep_until};

use super::status::{Progress, TopicStatus, gather};
use super::{Mirror, commits, find, groups, refusal, some_of, state_of, sync};
use crate::source::{Source, position};

const POLL: Duration = Duration::from_millis(50);
/// What is kept of a call's time for the barrier, at most.
const BARRIER_TIME: Duration = Duration::from_secs(3);
/// How long a step may fail, as during an election on either side.
const RETRIES: Duration = Duration::from_secs(5);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct Switched {
    pub topics: Vec<TopicStatus>,
    pub groups: usize,
    pub warnings: Vec<String>,
}

type Ends = Vec<(TopicIdPartition, SourceEnd)>;

fn names_of(topics: &[&TopicImage]) -> Vec<String> {
    topics.iter().map(|it| it.name.to_string()).collect()
}

fn not_promoted(error: ApiError) -> ApiError {
    // A client must not repeat the whole call by itself.
    refusal(format!("nothing was promoted: {}", error.message))
}

impl Mirror<'_> {
    /// Promotes these topics, or with no names all read-only ones. Goes on if the caller is gone,
    /// so that no topic stays in between.
    pub async fn promote(&self, names: Vec<String>) -> Result<Switched, ApiError> {
        let (broker, caller) = (Arc::clone(self.broker), self.caller.clone());
        let (name, deadline) = (self.name.to_owned(), self.deadline);
        let promoting = tokio::spawn(async move {
            let mirror = Mirror {
                broker: &broker,
                caller: &caller,
                deadline,
                name: &name,
            };
            mirror.promote_now(&names).await
        });
        let stopping = |_| ApiError::new(ErrorCode::NodeShuttingDown, "the broker is stopping");
        promoting.await.map_err(stopping)?
    }

    async fn promote_now(&self, names: &[String]) -> Result<Switched, ApiError> {
        let image = self.broker.image.current();
        let mirror = find(&image, self.name)?;
        let cluster_id = mirror.definition.source_cluster.clone();
        let source = self.source(&mirror.config, Some(cluster_id));
        let is_due = |it: &&TopicImage| state_of(it) != Some(MirrorState::Promoted);
        let has_due = self.topics(&image, names)?.iter().any(is_due);
        let mut findings = Findings::default();
        if mirror.definition.is_paused {
            if has_due {
                return Err(not_promoted(refusal("the mirror is paused".to_owned())));
            }
        } else if has_due || names.is_empty() {
            // First, so that all topics are also those that the source has just created.
            let syncing = sync::sync_metadata(self.broker, &source, &image, self.name);
            let synced = self
                .timely(async { Ok::<_, ApiError>(syncing.await) })
                .await;
            (findings, _) = synced.map_err(not_promoted)?;
        }
        let image = self.broker.image.current();
        let mirror = find(&image, self.name)?;
        if let Some(problem) = findings
            .problems
            .first()
            .filter(|_| mirror.topics.is_empty())
        {
            return Err(not_promoted(refusal(problem.clone())));
        }
        let mut topics = self.topics(&image, names)?;
        let all = names_of(&topics);
        topics.retain(is_due);
        let mut switched = Switched::default();
        if !topics.is_empty() {
            switched = self.promote_topics(&source, mirror, &topics).await?;
        }
        switched.warnings = [findings.problems, switched.warnings, findings.notes].concat();
        switched.topics = self.after_barrier(&all).await?;
        for partition in switched.topics.iter_mut().flat_map(|it| &mut it.partitions) {
            partition.source_end = partition.source_end.or(partition.end);
        }
        Ok(switched)
    }

    /// Promotes all of them or none.
    async fn promote_topics(
        &self,
        source: &Source,
        mirror: &MirrorImage,
        topics: &[&TopicImage],
    ) -> Result<Switched, ApiError> {
        let names = names_of(topics);
        self.step(topics, Transition::BeginPromotion).await?;
        let promoted = match self.prepare(source, mirror, &names).await {
            Ok(it) => self.step(topics, Transition::Promote).await.map(|()| it),
            Err(error) => Err(not_promoted(error)),
        };
        if promoted.is_err() {
            let deadline = Instant::now() + CANCEL_TIMEOUT;
            let later = Mirror { deadline, ..*self };
            // Otherwise the broker that syncs the mirror does it.
            let _ = later.step(topics, Transition::CancelPromotion).await;
        }
        promoted.inspect(|_| self.audit(format_args!("promoted {}", names.join(", "))))
    }

    /// Waits until this cluster has all records, offsets and schemas of a source that stands still.
    async fn prepare(
        &self,
        source: &Source,
        mirror: &MirrorImage,
        names: &[String],
    ) -> Result<Switched, ApiError> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let deadline = self.deadline - BARRIER_TIME.min(left / 4);
        let this = Mirror { deadline, ..*self };
        let image = self.broker.image.current();
        let topics = self.topics(&image, names)?;
        let before = this.timely(source_ends(source, &topics)).await?;
        let listed_at = Instant::now();
        check_all_still(&image, &before, &before)?;
        let quiet = listed_at + mirror.config.promotion_quiet;
        let progress = this
            .wait_for_copies(source, &topics, (&before, listed_at))
            .await?;
        sleep_until(quiet.min(deadline)).await;
        let request = || groups::Request {
            config: &mirror.config,
            topics: &topics,
            progress: &progress,
            mode: OffsetSync::Final,
        };
        let syncing = retried(|| self.sync_coordinators(source, &image, request()));
        let mut switched = this.timely(syncing).await?;
        let copying = retried(|| async {
            super::schemas::sync(self.broker, source, &mirror.config, &mut Default::default()).await
        });
        // Records with such an id would be decoded with the wrong schema.
        if let Some(conflict) = this.timely(copying).await?.problems.pop() {
            return Err(refusal(format!(
                "{conflict}; subjects.exclude leaves them out"
            )));
        }
        let after = this.timely(source_ends(source, &topics)).await?;
        check_all_still(&image, &before, &after)?;
        if Instant::now() < quiet {
            return Err(refusal(
                "the timeout is shorter than promotion.quiet.ms".to_owned(),
            ));
        }
        (switched.warnings).extend(denials(&image, self.name, &topics));
        Ok(switched)
    }

    /// Copies group offsets and the commits of transactional ids for the last time.
    async fn sync_coordinators(
        &self,
        source: &Source,
        image: &MetadataImage,
        request: groups::Request<'_>,
    ) -> Result<Switched, ApiError> {
        let commits_max = request.config.commits_max;
        let coordinators = source.coordinators(&[Groups::TOPIC, Coordinator::TOPIC]);
        let coordinators = coordinators.await?;
        let synced = groups::sync(self.broker, source, image, request).await;
        if let Some(error) = synced.errors.first() {
            return Err(refusal(format!("cannot copy offsets: {error}")));
        }
        if let Some(active) = synced.active_here() {
            return Err(refusal(format!("{active}; stop them until the promotion")));
        }
        let copied = commits::sync(self.broker, source, commits_max).await;
        copied.map_err(|it| refusal(format!("cannot copy transactional ids: {}", it.message)))?;
        source.confirm_coordinators(&coordinators).await?;
        let mut warnings = Vec::from_iter(coordinators.unchecked.map(|why| {
            format!("cannot tell whether all coordinators of the source were available: {why}")
        }));
        if !synced.ahead_here.is_empty() {
            warnings.push(format!(
                "these groups have consumed here, and keep offsets beyond the source's; reset \
                 those that did so only as a trial: {}",
                some_of(synced.ahead_here.into_iter().collect())
            ));
        }
        if !synced.active_at_source.is_empty() {
            warnings.push(format!(
                "these groups still have members at the source, whose later commits are not \
                 copied: {}",
                some_of(synced.active_at_source.into_iter().collect())
            ));
        }
        Ok(Switched {
            topics: Vec::new(),
            groups: synced.groups.len(),
            warnings,
        })
    }

    async fn wait_for_copies(
        &self,
        source: &Source,
        topics: &[&TopicImage],
        (ends, listed_at): (&Ends, Instant),
    ) -> Result<Progress, ApiError> {
        let mut checked_at = listed_at;
        loop {
            let image = self.broker.image.current();
            let progress = gather(self.broker, &image, self.name).await;
            let elapsed = progress.asked_at.duration_since(listed_at);
            let lacking = ends.iter().find(|(id, end)| {
                let copy = progress.partitions.get(id);
                !copy.is_some_and(|it| is_complete(it, *end, elapsed))
            });
            let Some((id, end)) = lacking else {
                return Ok(progress);
            };
            let copy = progress.partitions.get(id);
            let has_grown = copy.is_some_and(|it| it.source_end > Some(end.high_watermark));
            if has_grown && checked_at.elapsed() >= POLL {
                check_all_still(
                    &image,
                    ends,
                    &self.timely(source_ends(source, topics)).await?,
                )?;
                checked_at = Instant::now();
            }
            let mirrored = image.topic(id.topic).and_then(|it| it.read_only());
            let is_promoting = mirrored.is_some_and(|it| it.state == MirrorState::Promoting);
            if !is_promoting || Instant::now() + POLL >= self.deadline {
                let reason = mirrored.map(|it| &it.reason).filter(|it| !it.is_empty());
                let why = reason.cloned().unwrap_or_else(|| behind(copy, *end));
                let partition = shown(&image, *id);
                return Err(refusal(format!("{partition} has not caught up: {why}")));
            }
            sleep(POLL).await;
        }
    }

    /// Makes these topics writable as they are, or with no names all read-only ones.
    pub async fn fail_over(&self, names: &[String]) -> Result<Switched, ApiError> {
        let image = self.broker.image.current();
        let topics = self.topics(&image, names)?;
        let before = gather(self.broker, &image, self.name).await;
        self.step(&topics, Transition::FailOver).await?;
        self.audit(format_args!("failed over {}", names_of(&topics).join(", ")));
        let mut topics = self.after_barrier(&names_of(&topics)).await?;
        for partition in topics.iter_mut().flat_map(|it| &mut it.partitions) {
            if let Some(last) = before.partitions.get(&partition.id) {
                partition.source_end = last.source_end;
                partition.synced_age = last.synced_age.map(|it| it + before.asked_at.elapsed());
                partition.open_transactions = last.open_transactions;
            }
        }
        Ok(Switched {
            topics,
            ..Switched::default()
        })
    }

    /// The topics as their leaders report them once they accept producers.
    async fn after_barrier(&self, names: &[String]) -> Result<Vec<TopicStatus>, ApiError> {
        let image = self.broker.image.current();
        let mirror = find(&image, self.name)?;
        let progress = gather(self.broker, &image, self.name).await;
        let topics = names.iter().filter_map(|name| image.topic_by_name(name));
        Ok(topics
            .filter_map(|it| TopicStatus::of(mirror, it, &progress))
            .collect())
    }
}

/// Copied ACLs that may have been meant to stop clients only at the source.
fn denials(image: &MetadataImage, mirror: &str, topics: &[&TopicImage]) -> Option<String> {
    let is_about =
        |rule: &Rule, it: &TopicImage| rule.pattern.matches(Resource::topic(it.name.as_str()));
    let denials = image.mirror(mirror)?.copied.rules.iter();
    let denials = denials.filter(|it| it.permission == Permission::Deny);
    let denials = denials.filter(|rule| topics.iter().any(|it| is_about(rule, it)));
    let denials: Vec<_> = denials.map(|it| format!("'{it}'")).collect();
    (!denials.is_empty()).then(|| {
        format!(
            "these ACLs were copied, and apply here: {}",
            some_of(denials)
        )
    })
}

fn behind(copy: Option<&PartitionProgress>, source: SourceEnd) -> String {
    match copy.map(|it| (it.error.clone(), it.end)) {
        Some((Some(error), _)) => error,
        Some((None, Some(end))) => format!(
            "it ends at offset {end}, and its source at {}; wait, or give a longer timeout",
            source.high_watermark
        ),
        _ => "it has no leader that reports".to_owned(),
    }
}

fn check_all_still(image: &MetadataImage, before: &Ends, after: &Ends) -> Result<(), ApiError> {
    before
        .iter()
        .zip(after)
        .try_for_each(|((id, before), (_, after))| {
            let checked = check_still(*before, *after);
            checked.map_err(|why| refusal(format!("{} {why}", shown(image, *id))))
        })
}

/// Where the source's partitions end, if it has the same topics with as many partitions.
async fn source_ends(source: &Source, topics: &[&TopicImage]) -> Result<Ends, ApiError> {
    retried(|| try_source_ends(source, topics)).await
}

async fn retried<T, F>(attempt: impl Fn() -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, ApiError>>,
{
    let began = Instant::now();
    loop {
        match attempt().await {
            Err(_) if began.elapsed() < RETRIES => sleep(POLL * 2).await,
            result => return result,
        }
    }
}

async fn try_source_ends(source: &Source, topics: &[&TopicImage]) -> Result<Ends, ApiError> {
    let found = source.metadata(Some(names_of(topics))).await?;
    let (mut ids, mut partitions) = (Vec::new(), Vec::new());
    for local in topics {
        let (name, pinned) = (
            local.name.as_str(),
            local.read_only().and_then(|it| it.source_id),
        );
        let topic = found.get(name).filter(|it| it.error_code == 0);
        let topic = topic.filter(|it| pinned.is_none() || it.id == pinned);
        let Some(topic) = topic.filter(|it| it.partitions.len() == local.partition_count()) else {
            return Err(refusal(format!(
                "the source's topic {name} is gone, was created again, or has other partitions"
            )));
        };
        ids.extend(local.iter().map(|(id, _)| id));
        partitions.extend(topic.each(name));
    }
    let list = |isolation| source.offsets(&partitions, position::LATEST, isolation);
    let (ends, stable) = (
        list(Isolation::Uncommitted).await,
        list(Isolation::Committed).await,
    );
    let each = ids
        .into_iter()
        .zip(ends)
        .zip(stable)
        .map(|((id, end), stable)| {
            let both = end?.zip(stable?);
            let (high_watermark, last_stable) =
                both.ok_or_else(|| refusal("the source lists no end".to_owned()))?;
            Ok((
                id,
                SourceEnd {
                    high_watermark,
                    last_stable,
                },
            ))
        });
    each.collect()
}
