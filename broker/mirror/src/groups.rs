//! Copies the committed offsets of the source's groups to their coordinators here.

use std::collections::{BTreeMap, BTreeSet};

use futures::StreamExt as _;
use ottla_broker_service::offset_import;
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup, OffsetSync};
use ottla_model::{PartitionIndex, TopicIdPartition};

use super::status::Progress;
use super::{Filters, some_of};
use crate::Mirrors;
use crate::source::{OffsetQuery, Source, SourceGroups};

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
    broker: &Mirrors,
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
    let outcomes =
        offset_import::commit(&broker.groups, request.mode, image.offset, &commits).await;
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
