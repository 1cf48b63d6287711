//! Has a mirror's topics, settings, ACLs, quotas, schemas and group offsets follow its source. One
//! broker does that for each mirror. Two at once do no harm: the controller and the coordinators
//! check every change against the state of its topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use ottla_broker_base::Isolation;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::mirror::{Lag, tombstone_limit};
use ottla_metadata::{MetadataImage, MirrorImage, TopicImage};
use ottla_model::admin::AdminRequest;
use ottla_model::checksum::crc32c;
use ottla_model::error::ApiError;
use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX as RECORDS_MAX;
use ottla_model::mirror::{
    Findings, MirrorChange, MirrorRequest, MirrorState, OffsetSync, Transition,
};
use ottla_model::{Offset, TimestampMs, TopicId, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout_at};

use super::links::Running;
use super::status::{Progress, gather};
use super::{Filters, groups, schemas, some_of, survey};
use crate::Mirrors;
use crate::source::{Source, SourceTopic, position};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many topics are created or changed at once.
pub const CHANGES_AT_ONCE: usize = 32;
/// The shortest pause between two rounds.
const PACE: Duration = Duration::from_millis(100);
/// The longest pause after a round that has failed.
const RETRY: Duration = Duration::from_secs(2);
/// How often topics that have not caught up are looked at.
const CATCH_UP_POLL: Duration = Duration::from_millis(500);
/// Longer than any call: the broker that began the promotion is gone.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(130);
/// The shortest time between two checkpoints of a topic.
const CHECKPOINT_INTERVAL_MIN: Duration = Duration::from_secs(5);

/// What the last rounds have found.
#[derive(Debug, Default)]
pub struct Rounds {
    of_topics: Findings,
    of_groups: Findings,
    of_schemas: Findings,
    /// The topics whose group offsets were copied after they had caught up. `None` unless this
    /// broker syncs the mirror.
    settled: Option<BTreeSet<TopicId>>,
    pub source_ends: Vec<(TopicIdPartition, Offset)>,
}

impl Rounds {
    pub fn findings(&self, image: &MetadataImage, mirror: &MirrorImage) -> Findings {
        let lacks =
            |it: &BTreeSet<_>| mirroring(image, mirror).any(|topic| !it.contains(&topic.id));
        let mut findings = self.of_topics.clone();
        findings.add(self.of_groups.clone());
        findings.add(self.of_schemas.clone());
        findings.lacks_offsets = self.settled.as_ref().is_some_and(lacks);
        findings
    }
}

fn mirroring<'a>(
    image: &'a MetadataImage,
    mirror: &'a MirrorImage,
) -> impl Iterator<Item = &'a TopicImage> {
    let topics = image.topics_of(mirror);
    topics.filter_map(|(topic, it)| (it.state == MirrorState::Mirroring).then_some(topic))
}

/// Runs for the life of the link.
pub async fn run(broker: Arc<Mirrors>, running: Arc<Running>) {
    let ((), (), ()) = tokio::join!(
        follow_topics(&broker, &running),
        follow_schemas(&broker, &running),
        follow_groups(&broker, &running)
    );
}

async fn follow_topics(broker: &Mirrors, running: &Running) {
    let (name, source) = (running.link.name.as_str(), &running.link.source);
    loop {
        let (image, mirror) = my_turn(broker, running).await;
        let (mut findings, topics) = sync_metadata(broker, source, &image, name).await;
        let ends = source_ends(source, &image, &mirror, &topics, &mut findings.notes).await;
        let mut interval = mirror.config.refresh_interval;
        if topics.is_empty() {
            interval = interval.min(RETRY);
        }
        {
            let mut rounds = running.rounds.lock();
            (rounds.of_topics, rounds.source_ends) = (findings, ends);
        }
        wait(broker, name, &mirror, interval).await;
    }
}

/// Pauses after the last promotion: the source's registry may then be switched off.
async fn follow_schemas(broker: &Mirrors, running: &Running) {
    let (name, source) = (running.link.name.as_str(), &running.link.source);
    let (mut copier, mut settings) = (Default::default(), None);
    loop {
        let (image, mirror) = my_turn(broker, running).await;
        if settings.replace(mirror.config.clone()).as_ref() != Some(&mirror.config) {
            copier = Default::default();
        }
        let synced = match is_over(&image, &mirror) {
            true => Ok(Findings::default()),
            false => schemas::sync(broker, source, &mirror.config, &mut copier).await,
        };
        running.rounds.lock().of_schemas =
            synced.unwrap_or_else(|it| Findings::problem(it.message));
        wait(broker, name, &mirror, mirror.config.schemas_interval).await;
    }
}

/// Whether the last topic is promoted.
fn is_over(image: &MetadataImage, mirror: &MirrorImage) -> bool {
    !mirror.released.is_empty()
        && image
            .topics_of(mirror)
            .all(|(_, it)| it.state.is_writable())
}

/// A topic that has just caught up gets a round at once: until then its offsets were cut down.
async fn follow_groups(broker: &Mirrors, running: &Running) {
    let (name, source) = (running.link.name.as_str(), &running.link.source);
    let (mut promoting_since, mut last_round) = (BTreeMap::new(), None);
    loop {
        let (image, mirror) = my_turn(broker, running).await;
        let progress = gather(broker, &image, name).await;
        let mut steps = checkpoints(broker, &image, &mirror, &progress);
        steps.extend(abandoned(&image, &mirror, &mut promoting_since));
        for steps in steps.chunks(RECORDS_MAX) {
            let steps = MirrorChange::Transition(steps.to_vec());
            if let Err(error) = change(broker, name, steps).await {
                tracing::debug!(mirror = name, %error, "cannot record a mirror's progress");
            }
        }
        let topics: Vec<_> = mirroring(&image, &mirror).collect();
        let caught_up = topics.iter().filter(|it| progress.has_caught_up(it));
        let caught_up: BTreeSet<_> = caught_up.map(|it| it.id).collect();
        let is_new = |settled: &BTreeSet<_>| !caught_up.is_subset(settled);
        let interval = mirror.config.offsets_interval;
        let is_due = last_round.is_none_or(|at: Instant| at.elapsed() >= interval);
        if is_due || running.rounds.lock().settled.as_ref().is_some_and(is_new) {
            last_round = Some(Instant::now());
            let findings = sync_groups(broker, source, &image, (&mirror, &topics), &progress).await;
            let mut rounds = running.rounds.lock();
            if let Some(settled) = rounds
                .settled
                .as_mut()
                .filter(|_| findings.problems.is_empty())
            {
                *settled = caught_up;
            }
            rounds.of_groups = findings;
        }
        let findings = running.rounds.lock().findings(&image, &mirror);
        let pause = match (findings.lacks_offsets, findings.problems.is_empty()) {
            (false, _) => interval.saturating_sub(last_round.map_or(interval, |it| it.elapsed())),
            (true, true) => interval.min(CATCH_UP_POLL),
            (true, false) => interval.min(RETRY),
        };
        wait(broker, name, &mirror, pause).await;
    }
}

/// Waits until this broker is to sync the mirror.
async fn my_turn(broker: &Mirrors, running: &Running) -> (Arc<MetadataImage>, Arc<MirrorImage>) {
    let (config, name) = (&broker.config, &running.link.name);
    let mut applied = broker.image.applied();
    loop {
        let image = broker.image.current();
        let brokers: Vec<_> = image
            .brokers
            .values()
            .filter(|it| it.is_eligible())
            .collect();
        let chosen = (crc32c(name.as_bytes()) as usize).checked_rem(brokers.len());
        let is_chosen = chosen.is_some_and(|at| brokers[at].broker == config.node_id)
            && image.is_registered(config.node_id, config.incarnation);
        let mirror = image
            .mirrors
            .get(name)
            .filter(|it| !it.definition.is_paused);
        if let Some(mirror) = mirror.filter(|_| is_chosen).cloned() {
            running.rounds.lock().settled.get_or_insert_default();
            return (image, mirror);
        }
        *running.rounds.lock() = Rounds::default();
        // The store outlives this task.
        let _ = applied.changed().await;
    }
}

/// Waits for the next round: after `interval`, or once the mirror has other settings or topics.
async fn wait(broker: &Mirrors, name: &str, before: &MirrorImage, interval: Duration) {
    let (until, mut applied) = (Instant::now() + interval, broker.image.applied());
    sleep(PACE).await;
    let is_changed = |_: &_| {
        let image = broker.image.current();
        let now = image.mirror(name);
        now.is_none_or(|it| {
            it.definition != before.definition || it.topics.len() != before.topics.len()
        })
    };
    let _ = timeout_at(until, applied.wait_for(is_changed)).await;
}

async fn change(broker: &Mirrors, name: &str, change: MirrorChange) -> Result<(), ApiError> {
    let name = name.to_owned();
    let request = AdminRequest::Mirror(MirrorRequest { name, change });
    let deadline = Instant::now() + CHANGE_TIMEOUT;
    let decided = decide(&broker.controllers, &broker.image, deadline, None, request).await;
    decided.map(drop).map_err(|refused| refused.error)
}

/// Brings topics, ACLs and quotas up to date. Returns what does not carry over, and the source's
/// topics.
pub async fn sync_metadata(
    broker: &Mirrors,
    source: &Source,
    image: &MetadataImage,
    name: &str,
) -> (Findings, BTreeMap<String, SourceTopic>) {
    let Some(mirror) = image.mirror(name) else {
        return Default::default();
    };
    let surveyed = async {
        let (filters, now) = (Filters::of(&mirror.config)?, broker.clock.wall());
        Ok::<_, ApiError>(survey::topics(source, (image, now), Some(mirror), &filters).await?)
    };
    let mut survey = match surveyed.await {
        Ok(survey) => survey,
        Err(error) => return (Findings::problem(error.message), BTreeMap::new()),
    };
    // Before the topics, so that a new one is never without its ACLs.
    let notes = sync_access(broker, source, image, (name, mirror)).await;
    let is_empty =
        survey.followed.is_empty() && mirror.topics.is_empty() && mirror.released.is_empty();
    let mut changes = Vec::new();
    for (topic, _) in survey.followed.into_iter().filter(|(_, is_due)| *is_due) {
        let topic_name = topic.name.clone();
        let changing = change(broker, name, MirrorChange::Follow(topic));
        changes.push(async move { (topic_name, changing.await) });
    }
    let changed = futures::stream::iter(changes).buffered(CHANGES_AT_ONCE);
    for (topic, changed) in changed.collect::<Vec<_>>().await {
        if let Err(error) = changed {
            let why = format!("cannot follow the source: {}", error.message);
            survey.problems.add(topic.as_str(), why);
        }
    }
    let mut problems = survey.problems.sentences();
    if is_empty && problems.is_empty() {
        problems.push(survey::NONE_SELECTED.to_owned());
    }
    let findings = Findings {
        problems,
        notes,
        lacks_offsets: false,
    };
    (findings, survey.source)
}

/// Ends with the last promotion: the source's ACLs may then be taken apart.
async fn sync_access(
    broker: &Mirrors,
    source: &Source,
    image: &MetadataImage,
    (name, mirror): (&str, &MirrorImage),
) -> Vec<String> {
    if is_over(image, mirror) {
        return Vec::new();
    }
    let (access, mut notes) = survey::access(source, &mirror.config, &mirror.copied).await;
    let is_released = |pattern: &_| survey::is_released(image, mirror, pattern);
    let is_mirrored = |pattern: &_| survey::is_mirrored(image, mirror, pattern);
    let (local, copied) = (&image.access, &mirror.copied);
    let changes = local.changes_from_source(copied, &access, is_released, is_mirrored);
    let own = local.differences_from_source(copied, &access, is_mirrored);
    if !own.is_empty() {
        let own = some_of(own);
        notes.push(format!(
            "these ACLs and quotas do not follow the source: {own}"
        ));
    }
    for changes in changes.chunks(RECORDS_MAX / 10) {
        if let Err(error) = change(broker, name, MirrorChange::CopyAccess(changes.to_vec())).await {
            notes.push(format!("cannot copy ACLs and quotas: {}", error.message));
            break;
        }
    }
    notes
}

/// Watches the source's ends of writable topics, for producers that were left behind.
async fn source_ends(
    source: &Source,
    image: &MetadataImage,
    mirror: &MirrorImage,
    topics: &BTreeMap<String, SourceTopic>,
    notes: &mut Vec<String>,
) -> Vec<(TopicIdPartition, Offset)> {
    let (mut ids, mut partitions) = (Vec::new(), Vec::new());
    let writable = image.topics_of(mirror);
    for (local, it) in writable.filter(|(_, it)| it.state.is_writable()) {
        let name = local.name.as_str();
        let topic = topics.get(name).filter(|topic| topic.id == it.source_id);
        for ((id, _), at) in local.iter().zip(topic.iter().flat_map(|it| it.each(name))) {
            ids.push(id);
            partitions.push(at);
        }
    }
    let ends = source.offsets(&partitions, position::LATEST, Isolation::Uncommitted);
    let ends = ends.await;
    let error = ends.iter().find_map(|it| it.as_ref().err());
    notes.extend(error.map(|it| format!("cannot watch the source of writable topics: {it}")));
    let ends = ids.into_iter().zip(ends);
    ends.filter_map(|(id, end)| Some((id, end.ok()??)))
        .collect()
}

async fn sync_groups(
    broker: &Mirrors,
    source: &Source,
    image: &MetadataImage,
    (mirror, topics): (&MirrorImage, &[&TopicImage]),
    progress: &Progress,
) -> Findings {
    if topics.is_empty() {
        return Findings::default();
    }
    let request = groups::Request {
        config: &mirror.config,
        topics,
        progress,
        mode: OffsetSync::Periodic,
    };
    let synced = groups::sync(broker, source, image, request).await;
    let (error, active) = (synced.errors.first(), synced.active_here());
    Findings {
        problems: Vec::from_iter(error.map(|it| format!("cannot copy group offsets: {it}"))),
        notes: Vec::from_iter(active),
        lacks_offsets: false,
    }
}

/// Records that topics are in sync, where a new leader has to know.
fn checkpoints(
    broker: &Mirrors,
    image: &MetadataImage,
    mirror: &MirrorImage,
    progress: &Progress,
) -> Vec<(TopicId, Transition)> {
    let steps = image.topics_of(mirror).filter_map(|(topic, mirrored)| {
        let partitions = Some(progress.of(topic)).filter(|it| it.iter().all(|it| it.has_caught_up));
        let age = Lag::of(&partitions?).age? + progress.asked_at.elapsed();
        let at = TimestampMs(broker.clock.wall().0 - i64::try_from(age.as_millis()).ok()?);
        let gain = u64::try_from(at.0 - mirrored.synced_at.0).ok()?;
        let limit = tombstone_limit(&topic.config, &mirror.config);
        let interval = limit.map(|it| (it / 4).max(CHECKPOINT_INTERVAL_MIN));
        let is_due = interval.is_some_and(|it| Duration::from_millis(gain) >= it);
        let is_due = is_due || mirrored.accepts_loss;
        (is_due && mirrored.state == MirrorState::Mirroring)
            .then_some((topic.id, Transition::Synced(at)))
    });
    steps.collect()
}

/// Cancels the promotions that nobody is left to finish.
fn abandoned(
    image: &MetadataImage,
    mirror: &MirrorImage,
    since: &mut BTreeMap<TopicId, Instant>,
) -> Vec<(TopicId, Transition)> {
    let topics = image.topics_of(mirror);
    let promoting = topics.filter(|(_, it)| it.state == MirrorState::Promoting);
    let first_seen = |id| since.get(&id).copied().unwrap_or_else(Instant::now);
    *since = promoting
        .map(|(it, _)| (it.id, first_seen(it.id)))
        .collect();
    let old = since
        .iter()
        .filter(|(_, at)| at.elapsed() > PROMOTION_TIMEOUT);
    old.map(|(id, _)| (*id, Transition::CancelPromotion))
        .collect()
}
