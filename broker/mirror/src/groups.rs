//! Copies the committed offsets of the source's groups to their coordinators here.

use std::collections::BTreeMap;

use futures::future::BoxFuture;
use ottla_broker_core::mirror::{CopiedGroups, MirrorProgress};
use ottla_broker_service::offset_import;
use ottla_metadata::MetadataImage;
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{GroupOutcome, MirroredGroup, OffsetSync};
use ottla_model::{PartitionIndex, TopicId, TopicIdPartition};

use crate::source::{OffsetQuery, Source, SourceGroups};
use crate::{Filters, Mirrors};

pub(super) struct Request<'a> {
    pub config: &'a MirrorConfig,
    pub topics: &'a [TopicId],
    pub progress: &'a MirrorProgress,
    pub mode: OffsetSync,
}

pub(super) fn sync<'a>(
    mirrors: &'a Mirrors,
    source: &'a Source,
    image: &'a MetadataImage,
    request: Request<'a>,
) -> BoxFuture<'a, CopiedGroups> {
    Box::pin(async move {
        let mut copied = CopiedGroups::default();
        let topics = request.topics.iter().filter_map(|id| image.topic(*id));
        let topics: BTreeMap<&str, _> = topics
            .map(|topic| (topic.name.as_str(), topic.id))
            .collect();
        let read = async {
            let query = OffsetQuery {
                groups: &Filters::of(request.config)?.groups,
                topics: topics.keys().copied().collect(),
                require_stable: request.mode == OffsetSync::Final,
            };
            // Lists the source's brokers anew.
            source.cluster_id().await?;
            Ok::<_, ApiError>(source.groups(&query).await)
        };
        let commits = match read.await {
            Ok(read) => limited(read, &topics, &request, &mut copied),
            Err(error) => {
                copied.errors.push(error.message);
                return copied;
            }
        };
        copied.may_lack_groups =
            request.mode != OffsetSync::Periodic && source.may_hide_groups().await;
        let outcomes =
            offset_import::commit(&mirrors.groups, request.mode, image.offset, &commits).await;
        for (group, outcome) in outcomes
            .map_err(|it| copied.errors.push(it.message))
            .unwrap_or_default()
        {
            match outcome {
                GroupOutcome::Synced => {}
                GroupOutcome::Ahead => _ = copied.ahead_here.insert(group),
                GroupOutcome::Differs => _ = copied.differing.insert(group),
                GroupOutcome::HasMembers => _ = copied.active_here.insert(group),
                GroupOutcome::Failed(code) => {
                    copied.errors.push(format!("group '{group}': {code}"))
                }
            }
        }
        copied
    })
}

/// The offsets in these topics, none outside its copy: a consumer would be out of range.
fn limited(
    read: SourceGroups,
    topics: &BTreeMap<&str, TopicId>,
    request: &Request<'_>,
    copied: &mut CopiedGroups,
) -> Vec<MirroredGroup> {
    copied.errors = read.errors;
    let mut commits = Vec::new();
    for group in read.groups {
        let offsets = group
            .offsets
            .into_iter()
            .filter_map(|(topic, index, offset, metadata)| {
                let id = TopicIdPartition::new(*topics.get(&*topic)?, PartitionIndex(index));
                let copy = request.progress.partitions.get(&id)?;
                let skips_old = request.config.start_timestamp.is_some();
                Some((
                    id,
                    copied.offset_in_copy(&group.name, offset, copy, skips_old)?,
                    metadata,
                ))
            });
        let offsets = Vec::from_iter(offsets);
        if !offsets.is_empty() {
            copied.groups.insert(group.name.clone());
            if group.has_members {
                copied.active_at_source.insert(group.name.clone());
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
