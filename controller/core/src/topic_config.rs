//! Changes the settings of topics, and applies the consequences to their partitions.

use std::collections::BTreeSet;

use ottla_metadata::{
    Cause, ConfigChanged, ConfigResource, PartitionChanged, TopicImage, overrides,
};
use ottla_model::admin::{AdminReply, AlterTopic};
use ottla_model::config::{Scope, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX;
use ottla_model::{ErrorCode, NodeId, TopicId};

use crate::draft::Draft;
use crate::election::elect_leaderless;
use crate::internal_topic;
use crate::settings::Changes;
use crate::tier;
use crate::topic::find_topic;

/// Changes a topic's settings.
pub(crate) fn alter_topic(
    draft: &mut Draft,
    gone: &BTreeSet<NodeId>,
    request: &AlterTopic,
) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    let topic = find_topic(image, &request.name)?;
    let unset = tier::keeping_tiering(image, topic, &request.unset);
    let changes = Changes::check(image, Scope::Topic, &request.set, &unset)?;
    let before = overrides(&topic.configs);
    let after = changes.applied_to(before.clone());
    internal_topic::check_config(topic, &after)?;
    let config = TopicConfig::inherit(&after, &image.cluster_overrides());
    let records = changes.records(&ConfigResource::Topic(topic.id), &before);
    let reconfiguration = Reconfiguration::of(records, [(topic, config)])?;
    if !request.validate_only {
        reconfiguration.write(draft, gone)?;
    }
    Ok(AdminReply::Done)
}

/// Changed settings with their consequences. Where the ISR is large enough under the new
/// `min.insync.replicas`, the ELR is emptied, before brokers learn that they may commit with
/// fewer; where unclean election becomes allowed, it happens at once.
pub(crate) struct Reconfiguration {
    changes: Vec<ConfigChanged>,
    emptied: Vec<PartitionChanged>,
    topics: BTreeSet<TopicId>,
}

impl Reconfiguration {
    /// `topics` are those that the changes concern, each with its settings afterwards.
    pub fn of<'a>(
        changes: Vec<ConfigChanged>,
        topics: impl IntoIterator<Item = (&'a TopicImage, TopicConfig)>,
    ) -> Result<Reconfiguration, ApiError> {
        let (mut emptied, mut changed) = (Vec::new(), BTreeSet::new());
        for (topic, config) in topics.into_iter().filter(|(it, new)| *it.config != *new) {
            tier::check_change(topic, &config)?;
            emptied.extend(emptied_elrs(topic, &config));
            changed.insert(topic.id);
        }
        let records = changes.len() + emptied.len();
        if records > METADATA_RECORDS_PER_REQUEST_MAX {
            let message = format!(
                "the change would take {records} metadata records, more than the \
                 {METADATA_RECORDS_PER_REQUEST_MAX} allowed at once; wait until the replicas are \
                 in sync"
            );
            return Err(ApiError::new(ErrorCode::PolicyViolation, message));
        }
        Ok(Reconfiguration {
            changes,
            emptied,
            topics: changed,
        })
    }

    pub fn write(self, draft: &mut Draft, gone: &BTreeSet<NodeId>) -> Result<(), ApiError> {
        let rest = METADATA_RECORDS_PER_REQUEST_MAX - self.changes.len() - self.emptied.len();
        for change in self.emptied {
            draft.push(change)?;
        }
        for change in self.changes {
            draft.push(change)?;
        }
        let leaderless = draft.image().leaderless_partitions();
        let leaderless: Vec<_> = leaderless
            .filter(|it| self.topics.contains(&it.topic))
            .collect();
        elect_leaderless(draft, gone, &leaderless, rest, Cause::Requested).map(drop)
    }
}

/// The partitions whose ISR is large enough under the new settings although they have an ELR.
fn emptied_elrs(topic: &TopicImage, config: &TopicConfig) -> Vec<PartitionChanged> {
    let partitions = topic.iter().filter(|(_, partition)| {
        let fewest = config.min_insync_replicas_for(partition.replica_count());
        !partition.elr.is_empty() && partition.isr.len() >= fewest
    });
    partitions
        .map(|(id, _)| PartitionChanged {
            elr: Some(Vec::new()),
            ..PartitionChanged::new(id, Cause::Requested)
        })
        .collect()
}
