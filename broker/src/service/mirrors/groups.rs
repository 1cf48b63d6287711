//! Copies the committed offsets of the source's groups to their coordinators here.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use ottla_broker_core::groups::{Groups, Name, NewOffset};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirrorState, MirroredGroup, OffsetSync};
use ottla_model::{ErrorCode, MetadataOffset, NodeId, PartitionIndex, TopicIdPartition};
use tokio::time::timeout;

use super::status::Progress;
use super::{Filters, some_of, state_of};
use crate::base::Caller;
use crate::cluster::source::{OffsetQuery, Source, SourceGroups};
use crate::coordinators::Machine as _;
use crate::service::{Broker, coordinator, groups};

/// The most offsets in one commit, and about the most in one request to a coordinator.
const OFFSETS_PER_COMMIT: usize = 1_000;
/// How many commits wait for their replicas at once.
const COMMITS_AT_ONCE: usize = 64;
/// How long a coordinator waits for the metadata that the offsets belong to.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) struct Request<'a> {
    pub config: &'a MirrorConfig,
    pub topics: &'a [&'a TopicImage],
    pub progress: &'a Progress,
    pub mode: OffsetSync,
}

/// What became of the groups with offsets in the topics.
#[derive(Debug, Default)]
pub struct Synced {
    pub groups: BTreeSet<String>,
    pub differing: BTreeSet<String>,
    /// They have members here, and were left alone.
    pub active_here: BTreeSet<String>,
    /// They have consumed further here.
    pub ahead_here: BTreeSet<String>,
    pub active_at_source: BTreeSet<String>,
    pub errors: Vec<String>,
}

impl Synced {
    pub(super) fn active_here(&self) -> Option<String> {
        let groups = some_of(self.active_here.iter().cloned().collect());
        let note = format!("offsets are not copied for groups with members here: {groups}");
        (!self.active_here.is_empty()).then_some(note)
    }
}

pub(super) async fn sync(
    broker: &Broker,
    source: &Source,
    image: &MetadataImage,
    request: Request<'_>,
) -> Synced {
    let mut synced = Synced::default();
    let read = async {
        let query = OffsetQuery {
            groups: &Filters::of(request.config)?.groups,
            topics: request.topics.iter().map(|it| it.name.as_str()).collect(),
            require_stable: request.mode == OffsetSync::Final,
        };
        // Lists the source's brokers anew.
        source.cluster_id().await?;
        Ok::<_, ApiError>(source.groups(&query).await)
    };
    let commits = match read.await {
        Ok(read) => limited(read, &request, &mut synced),
        Err(error) => {
            synced.errors.push(error.message);
            return synced;
        }
    };
    let outcomes = commit(broker, (request.mode, image.offset), &commits).await;
    for (group, outcome) in outcomes
        .map_err(|it| synced.errors.push(it.message))
        .unwrap_or_default()
    {
        match outcome {
            GroupOutcome::Synced => {}
            GroupOutcome::Ahead => _ = synced.ahead_here.insert(group),
            GroupOutcome::Differs => _ = synced.differing.insert(group),
            GroupOutcome::HasMembers => _ = synced.active_here.insert(group),
            GroupOutcome::Failed(code) => synced.errors.push(format!("group '{group}': {code}")),
        }
    }
    synced
}

/// Sends offsets to their coordinators. A group with many has several outcomes.
pub async fn commit(
    broker: &Broker,
    mode: (OffsetSync, MetadataOffset),
    groups: &[MirroredGroup],
) -> Result<Vec<(String, GroupOutcome)>, ApiError> {
    let caller = Caller::this_broker("mirror");
    let mut by_coordinator: BTreeMap<Option<NodeId>, Vec<MirroredGroup>> = BTreeMap::new();
    for MirroredGroup {
        group,
        offsets,
        is_share,
    } in groups
    {
        let id = coordinator::state_of(broker, &caller, Groups::TOPIC, group).await?;
        let leader = broker
            .image
            .current()
            .partition(id)
            .and_then(|it| it.leader);
        let commits = offsets.chunks(OFFSETS_PER_COMMIT).map(|it| MirroredGroup {
            group: group.clone(),
            offsets: it.to_vec(),
            is_share: *is_share,
        });
        by_coordinator.entry(leader).or_default().extend(commits);
    }
    let sends = by_coordinator
        .iter()
        .map(|(to, all)| send(broker, *to, mode, all));
    let outcomes = join_all(Vec::from_iter(sends)).await.into_iter().flatten();
    Ok(by_coordinator
        .into_values()
        .flatten()
        .map(|it| it.group)
        .zip(outcomes)
        .collect())
}

/// The offsets in the request's topics, none beyond its copy: a consumer would be out of range.
fn limited(read: SourceGroups, request: &Request<'_>, synced: &mut Synced) -> Vec<MirroredGroup> {
    let topics: BTreeMap<&str, _> = (request.topics.iter())
        .map(|it| (it.name.as_str(), it.id))
        .collect();
    synced.errors = read.errors;
    let mut commits = Vec::new();
    for group in read.groups {
        let offsets = group
            .offsets
            .into_iter()
            .filter_map(|(topic, index, offset, metadata)| {
                let id = TopicIdPartition::new(*topics.get(&*topic)?, PartitionIndex(index));
                let end = request.progress.partitions.get(&id)?.end?;
                Some((id, offset.min(end), metadata))
            });
        let offsets = Vec::from_iter(offsets);
        if !offsets.is_empty() {
            synced.groups.insert(group.name.clone());
            if group.has_members {
                synced.active_at_source.insert(group.name.clone());
            }
            let group = group.name;
            commits.push(MirroredGroup {
                group,
                offsets,
                is_share: false,
            });
        }
    }
    commits
}

/// One outcome for each commit.
async fn send(
    broker: &Broker,
    to: Option<NodeId>,
    (mode, metadata): (OffsetSync, MetadataOffset),
    mut commits: &[MirroredGroup],
) -> Vec<GroupOutcome> {
    let (image, mut outcomes) = (broker.image.current(), Vec::new());
    let coordinator = to.and_then(|id| image.broker(id));
    while !commits.is_empty() {
        let mut offsets = 0;
        let fitting = commits.iter().take_while(|it| {
            offsets += it.offsets.len();
            offsets <= OFFSETS_PER_COMMIT
        });
        let (some, rest) = commits.split_at(fitting.count());
        let taken = match coordinator {
            None => Err(ErrorCode::CoordinatorNotAvailable),
            Some(it) if it.broker == broker.config.node_id => {
                Ok(take(broker, mode, metadata, some).await)
            }
            Some(it) => {
                let peer = broker.peers.get(it, &Caller::this_broker("mirror"));
                let taken = peer.sync_mirror_offsets(mode, metadata, some).await;
                taken.map_err(|error| error.code)
            }
        };
        match taken {
            Ok(taken) => outcomes.extend(taken),
            Err(code) => {
                outcomes.extend(commits.iter().map(|_| GroupOutcome::Failed(code)));
                break;
            }
        }
        commits = rest;
    }
    outcomes
}

/// Takes offsets as their groups' coordinator. One outcome for each group.
pub async fn take(
    broker: &Broker,
    mode: OffsetSync,
    metadata: MetadataOffset,
    groups: &[MirroredGroup],
) -> Vec<GroupOutcome> {
    let known = timeout(METADATA_TIMEOUT, broker.image.wait_for(metadata));
    if known.await.is_err() {
        return vec![GroupOutcome::Failed(ErrorCode::RequestTimedOut); groups.len()];
    }
    let mut commits = Vec::new();
    for group in groups {
        let offsets = move |image: &MetadataImage| due(image, mode, group);
        let only_compares = mode == OffsetSync::Compare;
        commits.push(groups::take_mirrored(broker, group, only_compares, offsets));
    }
    let commits = futures::stream::iter(commits).buffered(COMMITS_AT_ONCE);
    commits.collect().await
}

/// The offsets whose topics are in the state that the sender has assumed.
fn due(image: &MetadataImage, mode: OffsetSync, group: &MirroredGroup) -> Vec<NewOffset> {
    let offsets = group.offsets.iter().filter_map(|(id, offset, metadata)| {
        let topic = image.topic(id.topic)?;
        let is_due = match mode {
            OffsetSync::Periodic => state_of(topic) == Some(MirrorState::Mirroring),
            OffsetSync::Final => state_of(topic) == Some(MirrorState::Promoting),
            OffsetSync::Compare => true,
            OffsetSync::Restore => image.backup.is_restoring(),
        };
        is_due.then(|| NewOffset {
            topic: Name::from(topic.name.as_str()),
            partition: id.partition.0,
            offset: offset.0,
            // Consumers would wait for a leader of the source's epoch.
            leader_epoch: -1,
            metadata: Name::from(metadata.as_str()),
        })
    });
    offsets.collect()
}
