//! How far mirrors are: each leader reports its partitions, and the broker that is asked adds up.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{BoxFuture, join, join_all};
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::Place;
use ottla_broker_core::mirror::MirrorProgress;
use ottla_metadata::{MetadataImage, MirrorImage, TopicImage};
use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, MirrorReport, MirrorState, PartitionProgress};
use ottla_model::{MetadataOffset, TopicIdPartition};
use tokio::time::{Instant, timeout};

use super::find;
use crate::{Mirrors, writable_ends};

/// How long a broker waits for the metadata that a report is to reflect.
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);

/// What this broker knows of a mirror, once it has the metadata below an offset.
pub fn report<'a>(
    mirrors: &'a Mirrors,
    name: &'a str,
    metadata: MetadataOffset,
) -> BoxFuture<'a, MirrorReport> {
    Box::pin(async move {
        let known = timeout(METADATA_TIMEOUT, mirrors.image.wait_for(metadata)).await;
        let (image, running) = (mirrors.image.current(), mirrors.running(name));
        let (Ok(()), Some(mirror), Some(running)) = (known, image.mirror(name), running) else {
            return MirrorReport::default();
        };
        let is_read_only =
            |id: TopicIdPartition| image.topic(id.topic).and_then(TopicImage::read_only);
        let copies = running.link.progress().into_iter().map(|(it, _)| it);
        let mut partitions: Vec<_> = copies.filter(|it| is_read_only(it.id).is_some()).collect();
        let writable = image
            .topics_of(mirror)
            .filter(|(_, it)| it.state.is_writable());
        for (id, _) in writable.flat_map(|(topic, _)| topic.iter()) {
            let replica = mirrors.manager.get(id);
            if let Some((Some(end), complete_to)) =
                replica.map(|it| it.with_core(|core| (core.barrier_offset(), core.complete_to())))
            {
                partitions.push(PartitionProgress {
                    end: Some(end),
                    complete_to,
                    ..PartitionProgress::new(id)
                });
            }
        }
        let mirroring = image
            .topics_of(mirror)
            .filter(|(_, mirrored)| mirrored.state == MirrorState::Mirroring);
        let sync = running.sync.lock();
        MirrorReport {
            partitions,
            findings: sync.findings(mirroring.map(|(topic, _)| topic.id)),
            source_ends: sync.source_ends().to_vec(),
        }
    })
}

/// Asks all brokers how far their partitions are.
pub(super) fn gather<'a>(
    mirrors: &'a Mirrors,
    image: &'a MetadataImage,
    name: &'a str,
) -> BoxFuture<'a, MirrorProgress> {
    Box::pin(async move {
        let (asked_at, caller) = (mirrors.clock.now(), Caller::this_broker("mirror"));
        let mut calls = Vec::new();
        for other in image.brokers.values().filter(|it| !it.fenced) {
            let place = mirrors.router.to_broker(Some(other.broker), &caller);
            calls.push(async move {
                let report = match place {
                    Ok(Place::At(peer)) => peer.mirror_report(name, image.offset).await,
                    Ok(Place::Here) => Ok(report(mirrors, name, image.offset).await),
                    Err(error) => Err(error),
                };
                (other.broker, report.unwrap_or_default())
            });
        }
        let (mut partitions, mut ends) = (BTreeMap::new(), Vec::new());
        let mut findings = Findings::default();
        for (from, report) in join_all(calls).await {
            let leads = |it: &PartitionProgress| {
                image
                    .partition(it.id)
                    .is_some_and(|it| it.leader == Some(from))
            };
            partitions.extend(
                report
                    .partitions
                    .into_iter()
                    .filter(leads)
                    .map(|it| (it.id, it)),
            );
            findings.add(report.findings);
            ends.extend(report.source_ends);
        }
        for (id, end) in ends {
            (partitions.entry(id))
                .and_modify(|it: &mut PartitionProgress| it.source_end = Some(end));
        }
        MirrorProgress {
            asked_at,
            partitions,
            findings,
        }
    })
}

fn gather_with_current_ends<'a>(
    mirrors: &'a Mirrors,
    image: &'a MetadataImage,
    name: &'a str,
    mirror: &'a MirrorImage,
    deadline: Instant,
) -> BoxFuture<'a, MirrorProgress> {
    Box::pin(async move {
        let gathering = gather(mirrors, image, name);
        let Some(link) = mirrors.link(name) else {
            return gathering.await;
        };
        let listing = writable_ends::list_promoted(&link.source, image, mirror, deadline);
        let (mut progress, ends) = join(gathering, listing).await;
        for (id, end) in ends.offsets {
            if let Some(partition) = progress.partitions.get_mut(&id) {
                partition.source_end = Some(end);
            }
        }
        let notes = &mut progress.findings.notes;
        notes.extend(ends.note.filter(|it| !notes.contains(it)));
        progress
    })
}

#[derive(Debug)]
pub struct MirrorStatus {
    pub name: String,
    pub mirror: Arc<MirrorImage>,
    /// By name.
    pub topics: Vec<TopicStatus>,
    pub findings: Findings,
    /// Other topics under the names of topics that the mirror has made writable.
    pub replaced_topics: Vec<String>,
}

#[derive(Debug)]
pub struct TopicStatus {
    pub name: String,
    pub state: MirrorState,
    pub error: Option<String>,
    pub partitions: Vec<PartitionProgress>,
}

impl TopicStatus {
    /// `None` for a topic of no mirror.
    pub(super) fn of(
        mirror: &MirrorImage,
        topic: &TopicImage,
        progress: &MirrorProgress,
    ) -> Option<TopicStatus> {
        let mirrored = topic.mirrored.as_ref()?;
        let mut partitions: Vec<_> = topic.iter().map(|(id, _)| progress.of(id)).collect();
        if mirrored.state.is_writable() {
            // Those that were added later have no source.
            let mut epochs = topic.iter().map(|(_, it)| it.leader_epoch);
            partitions.retain(|_| epochs.next() >= Some(ottla_model::mirror::PROMOTED_EPOCH));
        }
        let failing = partitions.iter().find_map(|it| {
            let error = it.error.as_ref()?;
            Some(format!("partition {}: {error}", it.id.partition))
        });
        Some(TopicStatus {
            name: topic.name.to_string(),
            state: match mirrored.state {
                it if it.is_fetching() && mirror.definition.is_paused => MirrorState::Paused,
                it => it,
            },
            error: Some(mirrored.reason.clone())
                .filter(|it| !it.is_empty())
                .or(failing),
            partitions,
        })
    }
}

/// One mirror, or with an empty name all.
pub fn describe<'a>(
    mirrors: &'a Mirrors,
    caller: &'a Caller,
    name: &'a str,
    deadline: Instant,
) -> BoxFuture<'a, Result<Vec<MirrorStatus>, ApiError>> {
    Box::pin(async move {
        mirrors.permit(caller, Operation::Describe, Resource::cluster())?;
        let image = mirrors.image.current();
        if !name.is_empty() {
            find(&image, name)?;
        }
        let described: Vec<_> = (image.mirrors.iter())
            .filter(|(it, _)| name.is_empty() || *it == name)
            .collect();
        let gathered = Vec::from_iter(described.iter().map(|(name, mirror)| {
            gather_with_current_ends(mirrors, &image, name, mirror, deadline)
        }));
        let each = described.into_iter().zip(join_all(gathered).await);
        let each = each.map(|((name, mirror), progress)| {
            let topics = image.topics_of(mirror);
            let topics = topics.filter_map(|(it, _)| TopicStatus::of(mirror, it, &progress));
            let (mut topics, hidden): (Vec<_>, Vec<_>) = topics.partition(|it| {
                mirrors.permits(caller, Operation::Describe, Resource::topic(&it.name))
            });
            topics.sort_by(|a, b| a.name.cmp(&b.name));
            let replaced = mirror.released.iter().filter(|name| {
                image
                    .topic_by_name(name)
                    .is_some_and(|it| !mirror.topics.contains(&it.id))
                    && mirrors.permits(caller, Operation::Describe, Resource::topic(name))
            });
            MirrorStatus {
                name: name.clone(),
                replaced_topics: replaced.cloned().collect(),
                mirror: Arc::clone(mirror),
                topics,
                findings: match mirrors.sees_all_topics(caller) {
                    true => progress.findings,
                    false => without_names(&progress.findings, &hidden),
                },
            }
        });
        Ok(each.collect())
    })
}

/// For a caller who may not know of every topic. A broken mirror must not look healthy to it.
fn without_names(findings: &Findings, hidden: &[TopicStatus]) -> Findings {
    let is_broken = |topic: &TopicStatus| match topic.state {
        MirrorState::Promoted => topic.partitions.iter().any(|it| it.lag() > Some(0)),
        state => state == MirrorState::Stopped,
    };
    let has_problems = !findings.problems.is_empty() || hidden.iter().any(is_broken);
    let omitted = |what| format!("some {what} are not shown; that needs Describe on all topics");
    Findings {
        problems: Vec::from_iter(has_problems.then(|| omitted("problems"))),
        notes: Vec::from_iter((!hidden.is_empty()).then(|| omitted("topics"))),
        lacks_offsets: findings.lacks_offsets,
    }
}
