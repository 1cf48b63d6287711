//! Says what a mirror would copy, before anything is.

use std::collections::BTreeMap;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use ottla_access::Access;
use ottla_broker_base::Isolation;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::mirror::CopiedGroups;
use ottla_metadata::MetadataImage;
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::config::{MirrorConfig, TopicConfig};
use ottla_model::error::ApiError;

use super::survey::{self, Survey};
use super::topics::CHANGES_AT_ONCE;
use super::{Filters, Mirror, SAME_CLUSTER, borrowed, checked};
use crate::source::{OffsetQuery, Source, position};

const NEVER_COPIED: &str = "users and their passwords, and the settings of brokers and groups, \
                            are not copied; create the users again";

#[derive(Debug, Default)]
pub struct Checked {
    pub source_cluster: String,
    pub brokers: usize,
    pub topics: Vec<CheckedTopic>,
    pub groups: usize,
    pub acls: usize,
    pub quotas: usize,
    pub problems: Vec<String>,
    pub notes: Vec<String>,
}

#[derive(Debug)]
pub struct CheckedTopic {
    pub name: String,
    pub partitions: usize,
    pub records: Option<i64>,
    pub bytes: Option<i64>,
}

impl Mirror<'_> {
    pub fn check<'a>(
        &'a self,
        configs: &'a BTreeMap<String, String>,
    ) -> BoxFuture<'a, Result<Checked, ApiError>> {
        Box::pin(async move {
            let config = checked(&borrowed(configs))?;
            let source = self.source(&config, None);
            self.timely(self.check_source(&source, &config)).await
        })
    }

    /// Leaves out the topics that the controller would not create.
    async fn validate(&self, survey: &mut Survey, config: &MirrorConfig) {
        let (controllers, image) = (&self.mirrors.controllers, &self.mirrors.image);
        let mut calls = Vec::new();
        for (topic, is_due) in std::mem::take(&mut survey.followed) {
            let request = AdminRequest::CreateTopic(CreateTopic {
                validate_only: true,
                ..topic.creation(config.replication_factor)
            });
            let deciding = decide(controllers, image, self.deadline, None, request);
            calls.push(async move { ((topic, is_due), deciding.await) });
        }
        let mut decided = futures::stream::iter(calls).buffered(CHANGES_AT_ONCE);
        while let Some((topic, result)) = decided.next().await {
            match result.map_err(|it| format!("not copied: {}", it.error.message)) {
                Ok(_) => survey.followed.push(topic),
                Err(why) => survey.problems.add(topic.0.name.as_str(), why),
            }
        }
    }

    async fn check_source(
        &self,
        source: &Source,
        config: &MirrorConfig,
    ) -> Result<Checked, ApiError> {
        let (image, now) = (self.mirrors.image.current(), self.mirrors.clock.wall());
        let filters = Filters::of(config)?;
        let source_cluster = source.cluster_id().await?;
        if source_cluster == image.public_cluster_id() {
            return Ok(Checked {
                source_cluster,
                brokers: source.brokers().len(),
                problems: vec![SAME_CLUSTER.to_owned()],
                ..Checked::default()
            });
        }
        let mut survey = survey::topics(source, (&image, now), None, &filters).await?;
        self.validate(&mut survey, config).await;
        note_retention(&mut survey, &image, config);
        let mut notes = Vec::new();
        let sizes = source.sizes().await.unwrap_or_else(|error| {
            notes.push(format!("the sizes of topics are unknown: {error}"));
            BTreeMap::new()
        });
        let topics = measured(source, &mut survey, &sizes, config.start_timestamp).await;
        let query = OffsetQuery {
            groups: &filters.groups,
            topics: topics.iter().map(|it| it.name.as_str()).collect(),
            require_stable: false,
        };
        let groups = source.groups(&query).await;
        let (access, of_access) = survey::access(source, config, &Access::default()).await;
        let acls = access
            .rules
            .iter()
            .filter(|it| !it.is_write_fence())
            .count();
        notes.extend(survey.notes.sentences());
        notes.extend(of_access);
        if acls > 0 && image.access.rules.is_empty() {
            notes.push(
                "this cluster has no ACLs yet; in a secured cluster, the source's then decide what \
                 everybody but super users may do"
                    .to_owned(),
            );
        }
        if groups.share_groups > 0 {
            notes.push(format!(
                "share groups are not copied ({})",
                groups.share_groups
            ));
        }
        let hidden = CopiedGroups {
            may_lack_groups: source.may_hide_groups().await,
            ..CopiedGroups::default()
        };
        notes.extend(hidden.notes());
        notes.push(NEVER_COPIED.to_owned());
        let mut problems = survey.problems.sentences();
        if topics.is_empty() && problems.is_empty() {
            problems.push(survey::NONE_SELECTED.to_owned());
        }
        Ok(Checked {
            source_cluster,
            brokers: source.brokers().len(),
            groups: groups.groups.len(),
            acls,
            quotas: access.quotas.iter().count(),
            problems: [problems, groups.errors].concat(),
            notes,
            topics,
        })
    }
}

/// A mirror stops only after `delete.retention.min.ms`.
pub(super) fn tombstone_risk(topic: &TopicConfig, mirror: &MirrorConfig) -> Option<String> {
    let ms = topic.delete_retention_ms;
    let is_short = u128::from(ms.unsigned_abs()) < mirror.delete_retention_min.as_millis();
    (topic.cleanup.compact && is_short).then(|| {
        format!(
            "delete.retention.ms={ms}: a copy that is behind for longer can miss tombstones; \
             `ottla mirror verify` finds that"
        )
    })
}

/// Notes the compacted topics whose tombstones could go unnoticed.
fn note_retention(survey: &mut Survey, image: &MetadataImage, mirror: &MirrorConfig) {
    for (topic, _) in &survey.followed {
        let own = topic.set.iter().map(|(name, value)| (&**name, &**value));
        let config = TopicConfig::inherit(&own.collect(), &image.cluster_overrides());
        if let Some(note) = tombstone_risk(&config, mirror) {
            survey.notes.add(topic.name.as_str(), note);
        }
    }
}

/// The topics to copy, by name.
async fn measured(
    source: &Source,
    survey: &mut Survey,
    sizes: &BTreeMap<String, i64>,
    since: Option<i64>,
) -> Vec<CheckedTopic> {
    let names = survey.followed.iter().map(|(it, _)| it.name.as_str());
    let topics: Vec<_> = names
        .filter_map(|name| survey.source.get_key_value(name))
        .collect();
    let partitions: Vec<_> = topics.iter().flat_map(|(name, it)| it.each(name)).collect();
    let list = |time| source.offsets(&partitions, time, Isolation::Uncommitted);
    let (starts, ends) = (list(position::EARLIEST).await, list(position::LATEST).await);
    let at_since = match since {
        Some(time) => list(time).await,
        None => starts.clone(),
    };
    let mut ranges = starts.into_iter().zip(ends).zip(at_since);
    let each = topics.into_iter().map(|(name, topic)| {
        let (mut records, mut skipped) = (Some(0_i64), 0_i64);
        for (range, at_since) in ranges.by_ref().take(topic.partitions.len()) {
            records = match range {
                (Ok(Some(start)), Ok(Some(end))) => {
                    let first = match at_since {
                        Ok(found) if !survey.compacted.contains(name) => {
                            found.unwrap_or(end).min(end).max(start)
                        }
                        _ => start,
                    };
                    skipped = skipped.saturating_add(first - start);
                    records.map(|it| it.saturating_add(end - first))
                }
                (Err(error), _) | (_, Err(error)) if records.is_some() => {
                    survey
                        .problems
                        .add(name, format!("cannot be read now: {error}"));
                    None
                }
                _ => None,
            };
        }
        // The source tells only what is on its disks. Records are taken to have one size.
        let share = records
            .filter(|_| skipped > 0)
            .map_or(1.0, |it| it as f64 / (it as f64 + skipped as f64));
        let bytes = sizes.get(name).filter(|_| !survey.tiered.contains(name));
        CheckedTopic {
            name: name.clone(),
            partitions: topic.partitions.len(),
            records,
            bytes: bytes.map(|it| (*it as f64 * share) as i64),
        }
    });
    each.collect()
}
