//! Brings a mirror's topics, their settings, and the ACLs and quotas up to date with the source.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::BoxFuture;
use ottla_broker_cluster::decisions::decide;
use ottla_broker_core::mirror::{SyncedTopics, some_of};
use ottla_metadata::{MetadataImage, MirrorImage};
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::limits::METADATA_RECORDS_PER_REQUEST_MAX as RECORDS_MAX;
use ottla_model::mirror::{Findings, MirrorChange, MirrorRequest};
use tokio::time::Instant;

use crate::source::{Source, SourceTopic};
use crate::{Filters, Mirrors, survey, writable_ends};

const CHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// How many topics are created or changed at once.
pub const CHANGES_AT_ONCE: usize = 32;

/// Compares one metadata image with the source.
pub struct TopicSync<'a> {
    pub mirrors: &'a Mirrors,
    pub source: &'a Source,
    pub image: &'a MetadataImage,
    pub name: &'a str,
    pub mirror: &'a MirrorImage,
}

impl TopicSync<'_> {
    /// Has the controller decide a change that no client has asked for.
    pub async fn change(&self, change: MirrorChange) -> Result<(), ApiError> {
        let name = self.name.to_owned();
        let request = AdminRequest::Mirror(MirrorRequest { name, change });
        let (mirrors, deadline) = (self.mirrors, Instant::now() + CHANGE_TIMEOUT);
        let decided = decide(
            &mirrors.controllers,
            &mirrors.image,
            deadline,
            None,
            request,
        )
        .await;
        decided.map(drop).map_err(|refused| refused.error)
    }

    /// Returns what does not carry over, and the source's topics.
    pub fn sync(
        &self,
        copies_acls_and_quotas: bool,
    ) -> BoxFuture<'_, (Findings, BTreeMap<String, SourceTopic>)> {
        Box::pin(async move {
            let (source, image, mirror) = (self.source, self.image, self.mirror);
            let surveyed = async {
                let (filters, now) = (Filters::of(&mirror.config)?, self.mirrors.clock.wall());
                Ok::<_, ApiError>(
                    survey::topics(source, (image, now), Some(mirror), &filters).await?,
                )
            };
            let mut survey = match surveyed.await {
                Ok(survey) => survey,
                Err(error) => return (Findings::problem(error.message), BTreeMap::new()),
            };
            // Before the topics, so that a new topic is never without its ACLs.
            let notes = match copies_acls_and_quotas {
                true => self.copy_acls_and_quotas().await,
                false => Vec::new(),
            };
            let is_empty = survey.followed.is_empty()
                && mirror.topics.is_empty()
                && mirror.released.is_empty();
            let mut changes = Vec::new();
            for (topic, _) in survey.followed.into_iter().filter(|(_, is_due)| *is_due) {
                let topic_name = topic.name.clone();
                let changing = self.change(MirrorChange::Follow(topic));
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
        })
    }

    /// Also lists the source's ends of writable topics, to notice producers that were left behind.
    pub async fn sync_and_watch(&self, copies_acls_and_quotas: bool) -> SyncedTopics {
        let (mut findings, source_topics) = self.sync(copies_acls_and_quotas).await;
        let ends = writable_ends::list(self.source, self.image, self.mirror, &source_topics).await;
        findings.notes.extend(ends.note);
        SyncedTopics {
            findings,
            has_source_topics: !source_topics.is_empty(),
            source_ends: ends.offsets,
        }
    }

    /// Returns what does not carry over.
    async fn copy_acls_and_quotas(&self) -> Vec<String> {
        let (image, mirror) = (self.image, self.mirror);
        let (access, mut notes) = survey::access(self.source, &mirror.config, &mirror.copied).await;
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
            if let Err(error) = self
                .change(MirrorChange::CopyAccess(changes.to_vec()))
                .await
            {
                notes.push(format!("cannot copy ACLs and quotas: {}", error.message));
                break;
            }
        }
        notes
    }
}
