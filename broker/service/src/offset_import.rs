//! Hands the group offsets of a mirror's source or of a restore point to their coordinators.

use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::future::join_all;
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::{Place, by_leader};
use ottla_broker_coordinators::Machine as _;
use ottla_broker_core::groups::{Groups, Name, NewOffset};
use ottla_broker_core::mirror::takes_offset;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup, OffsetSync};
use ottla_model::{ErrorCode, MetadataOffset, NodeId};
use tokio::time::timeout;

use super::coordinator::state_of;
use super::groups::{self, GroupCoordinator};

/// The most offsets in one commit, and about the most in one request to a coordinator.
const OFFSETS_PER_COMMIT: usize = 1_000;
/// How many commits wait for their replicas at once.
const COMMITS_AT_ONCE: usize = 64;
/// How long a coordinator waits for the metadata that the offsets belong to.
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends offsets to their coordinators, which wait until they have the metadata at `metadata`. A
/// group with many offsets has several outcomes.
pub fn commit<'a>(
    coordinator: &'a GroupCoordinator,
    mode: OffsetSync,
    metadata: MetadataOffset,
    groups: &'a [MirroredGroup],
) -> BoxFuture<'a, Result<Vec<(String, GroupOutcome)>, ApiError>> {
    Box::pin(async move {
        let (caller, mut located) = (Caller::this_broker("mirror"), Vec::new());
        for whole in groups {
            let state = state_of(coordinator, &caller, Groups::TOPIC, &whole.group).await?;
            for offsets in whole.offsets.chunks(OFFSETS_PER_COMMIT) {
                let commit = MirroredGroup {
                    group: whole.group.clone(),
                    offsets: offsets.to_vec(),
                    is_share: whole.is_share,
                };
                located.push((state, commit));
            }
        }
        let mut sends = Vec::new();
        for (to, located) in by_leader(&coordinator.image.current(), located, |(state, _)| *state) {
            let commits = located.into_iter().map(|(_, commit)| commit).collect();
            sends.push(send(coordinator, to, mode, metadata, commits));
        }
        Ok(join_all(sends).await.into_iter().flatten().collect())
    })
}

/// Returns the group and the outcome of each commit.
async fn send(
    coordinator: &GroupCoordinator,
    to: Option<NodeId>,
    mode: OffsetSync,
    metadata: MetadataOffset,
    all: Vec<MirroredGroup>,
) -> Vec<(String, GroupOutcome)> {
    let (caller, mut outcomes) = (Caller::this_broker("mirror"), Vec::new());
    let mut commits = all.as_slice();
    while !commits.is_empty() {
        let mut offsets = 0;
        let fitting = commits.iter().take_while(|commit| {
            offsets += commit.offsets.len();
            offsets <= OFFSETS_PER_COMMIT
        });
        let (some, rest) = commits.split_at(fitting.count());
        let taken = match coordinator.router.to_coordinator(to, &caller) {
            Ok(Place::Here) => Ok(take(coordinator, mode, metadata, some).await),
            Ok(Place::At(peer)) => peer.sync_mirror_offsets(mode, metadata, some).await,
            Err(error) => Err(error),
        };
        match taken {
            Ok(taken) => outcomes.extend(taken),
            Err(error) => {
                outcomes.extend(commits.iter().map(|_| GroupOutcome::Failed(error.code)));
                break;
            }
        }
        commits = rest;
    }
    let groups = all.into_iter().map(|commit| commit.group);
    groups.zip(outcomes).collect()
}

/// Takes offsets as their groups' coordinator. One outcome for each group.
pub async fn take(
    coordinator: &GroupCoordinator,
    mode: OffsetSync,
    metadata: MetadataOffset,
    groups: &[MirroredGroup],
) -> Vec<GroupOutcome> {
    let known = timeout(METADATA_TIMEOUT, coordinator.image.wait_for(metadata));
    if known.await.is_err() {
        return vec![GroupOutcome::Failed(ErrorCode::RequestTimedOut); groups.len()];
    }
    let mut commits = Vec::new();
    for group in groups {
        let offsets = move |image: &MetadataImage| due(image, mode, group);
        let only_compares = mode == OffsetSync::Compare;
        commits.push(groups::take_mirrored(
            coordinator,
            group,
            only_compares,
            offsets,
        ));
    }
    let commits = futures::stream::iter(commits).buffered(COMMITS_AT_ONCE);
    commits.collect().await
}

/// The offsets whose topics are in the state that the sender has assumed.
fn due(
    image: &MetadataImage,
    mode: OffsetSync,
    group: &MirroredGroup,
) -> Result<Vec<NewOffset>, ErrorCode> {
    let mut offsets = Vec::new();
    for (id, offset, metadata) in &group.offsets {
        let Some(topic) = image.topic(id.topic) else {
            continue;
        };
        let state = topic.mirrored.as_ref().map(|mirrored| mirrored.state);
        if takes_offset(mode, state, image.backup.is_restoring())? {
            offsets.push(NewOffset {
                topic: Name::from(topic.name.as_str()),
                partition: id.partition.0,
                offset: offset.0,
                // Consumers would wait for a leader of the source's epoch.
                leader_epoch: -1,
                metadata: Name::from(metadata.as_str()),
            });
        }
    }
    Ok(offsets)
}
