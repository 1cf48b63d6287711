//! Steps a [`Promotion`] for one caller, and makes its calls, one at a time.

use std::future::pending;
use std::sync::Arc;

use futures::future::BoxFuture;
use ottla_access::{Permission, Resource};
use ottla_broker_base::Isolation;
use ottla_broker_coordinators::{Coordinator, Machine as _};
use ottla_broker_core::groups::Groups;
use ottla_broker_core::mirror::{
    MirrorTopicView, PromotedTopics, Promotion, PromotionCall, PromotionEffect, PromotionInput,
    PromotionKind, PromotionReply, PromotionRequest, SourceEnd, SourceEnds, refusal,
};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::ErrorCode;
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, OffsetSync};
use ottla_schema_rest::Copier;
use ottla_shell::tasks::Task;
use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::check::tombstone_risk;
use crate::source::{Source, SourceCoordinators, position};
use crate::status::{TopicStatus, gather};
use crate::survey::TopicNotes;
use crate::topics::TopicSync;
use crate::view::view_of;
use crate::{Mirror, commits, find, groups, schemas, wait_for_deadline};

/// The answer to a promotion or a failover.
#[derive(Debug)]
pub struct Switched {
    pub topics: Vec<TopicStatus>,
    pub groups: usize,
    pub warnings: Vec<String>,
}

impl Mirror<'_> {
    /// Promotes these topics, or with no names all read-only topics. Goes on if the caller is gone,
    /// so that no topic stays in between.
    pub fn promote(&self, names: Vec<String>) -> BoxFuture<'_, Result<Switched, ApiError>> {
        Box::pin(async move {
            let (mirrors, caller) = (Arc::clone(self.mirrors), self.caller.clone());
            let (name, deadline) = (self.name.to_owned(), self.deadline);
            let promoting = Task::finite("mirror-promotion", async move {
                let mirror = Mirror {
                    mirrors: &mirrors,
                    caller: &caller,
                    deadline,
                    name: &name,
                };
                mirror.run_promotion(PromotionKind::Lossless, names).await
            });
            let stopping = |_| ApiError::new(ErrorCode::NodeShuttingDown, "the broker is stopping");
            promoting.start().await.map_err(stopping)?
        })
    }

    /// Makes these topics writable as they are, or with no names all read-only topics.
    pub fn fail_over(&self, names: &[String]) -> BoxFuture<'_, Result<Switched, ApiError>> {
        self.run_promotion(PromotionKind::Failover, names.to_vec())
    }

    fn run_promotion(
        &self,
        kind: PromotionKind,
        topics: Vec<String>,
    ) -> BoxFuture<'_, Result<Switched, ApiError>> {
        Box::pin(async move {
            let clock = self.mirrors.clock;
            let mut call_image = self.mirrors.image.current();
            let mirror = Arc::clone(find(&call_image, self.name)?);
            let cluster_id = mirror.definition.source_cluster.clone();
            let calls = PromotionCalls {
                mirror: self,
                config: &mirror.config,
                source: self.source(&mirror.config, Some(cluster_id)),
                coordinators: Mutex::default(),
            };
            let mut promotion = Promotion::new(PromotionRequest {
                kind,
                mirror: self.name.to_owned(),
                topics,
                deadline: clock.now() + self.deadline.saturating_duration_since(Instant::now()),
            });
            let mut call: BoxFuture<'_, PromotionReply> = Box::pin(pending());
            let (mut input, mut effects) = (PromotionInput::Tick, Vec::new());
            loop {
                let (image, now) = (self.mirrors.image.current(), clock.now());
                let metadata = PromotionInput::Metadata(view_of(&image, self.name));
                promotion.step(now, metadata, &mut effects);
                promotion.step(now, input, &mut effects);
                for effect in effects.drain(..) {
                    match effect {
                        PromotionEffect::Call(next) => {
                            call_image = Arc::clone(&image);
                            call = Box::pin(calls.make(Arc::clone(&image), next));
                        }
                        PromotionEffect::Audit(change) => self.audit(format_args!("{change}")),
                        PromotionEffect::Finish(result) => {
                            return self.switched(&call_image, result?);
                        }
                    }
                }
                let deadline = promotion.next_deadline();
                input = tokio::select! {
                    biased;
                    reply = &mut call => PromotionInput::Reply(reply),
                    () = wait_for_deadline(clock, deadline) => PromotionInput::Tick,
                };
                if matches!(input, PromotionInput::Reply(_)) {
                    call = Box::pin(pending());
                }
            }
        })
    }

    /// `image` is the metadata with which the leaders were asked for their progress.
    fn switched(
        &self,
        image: &MetadataImage,
        promoted: PromotedTopics,
    ) -> Result<Switched, ApiError> {
        let mirror = find(image, self.name)?;
        let topics = promoted
            .names
            .iter()
            .filter_map(|name| image.topic_by_name(name));
        let mut notes = TopicNotes::default();
        for topic in topics.clone() {
            for note in known_risks(image, &mirror.config, topic) {
                notes.add(topic.name.as_str(), note);
            }
        }
        let topics = topics.filter_map(|topic| TopicStatus::of(mirror, topic, &promoted.progress));
        Ok(Switched {
            topics: topics.collect(),
            groups: promoted.groups,
            warnings: [promoted.warnings, notes.sentences()].concat(),
        })
    }
}

/// How a topic that has become writable may differ from its source, or lack a backup.
fn known_risks(image: &MetadataImage, mirror: &MirrorConfig, topic: &TopicImage) -> Vec<String> {
    let has_lost = topic
        .mirrored
        .as_ref()
        .is_some_and(|it| it.has_accepted_loss);
    let lost =
        "it was resumed with --accept-loss, so it may lack records, and deleted keys may stay";
    let gap = topic
        .backup_gap()
        .filter(|_| !image.tiers.is_empty() && !topic.is_excluded_from_backup());
    let risks = [
        has_lost.then(|| lost.to_owned()),
        tombstone_risk(&topic.config, mirror),
        gap.map(|why| format!("it is in no backup: {why}")),
    ];
    risks.into_iter().flatten().collect()
}

struct PromotionCalls<'a> {
    mirror: &'a Mirror<'a>,
    config: &'a MirrorConfig,
    source: Source,
    /// The source's coordinators as they were found last.
    coordinators: Mutex<SourceCoordinators>,
}

impl PromotionCalls<'_> {
    /// `image` is the metadata that the core has decided on.
    async fn make(&self, image: Arc<MetadataImage>, call: PromotionCall) -> PromotionReply {
        use PromotionReply as Reply;
        let (mirrors, name) = (&**self.mirror.mirrors, self.mirror.name);
        let (source, config) = (&self.source, self.config);
        match call {
            PromotionCall::SyncTopics {
                copies_acls_and_quotas,
            } => Reply::TopicsSynced(self.sync_topics(&image, copies_acls_and_quotas).await),
            PromotionCall::RecordTransition {
                topics,
                transition,
                deadline,
            } => {
                let deadline = mirrors.clock.at(deadline);
                let mirror = Mirror {
                    deadline,
                    ..*self.mirror
                };
                Reply::TransitionRecorded(mirror.record_transition(topics, transition).await)
            }
            PromotionCall::ListSourceEnds(topics) => {
                Reply::SourceEndsListed(source_ends(source, &topics).await)
            }
            PromotionCall::GatherProgress => {
                Reply::ProgressGathered(gather(mirrors, &image, name).await)
            }
            PromotionCall::FindCoordinators => {
                Reply::CoordinatorsFound(self.find_coordinators().await)
            }
            PromotionCall::CopyOffsets { topics, progress } => {
                let request = groups::Request {
                    config,
                    topics: &topics,
                    progress: &progress,
                    mode: OffsetSync::Final,
                };
                Reply::OffsetsCopied(groups::sync(mirrors, source, &image, request).await)
            }
            PromotionCall::CopyTransactionalIds => Reply::TransactionalIdsCopied(
                commits::sync(mirrors, source, config.commits_max).await,
            ),
            PromotionCall::ConfirmCoordinators => {
                let coordinators = self.coordinators.lock().await;
                let confirmed = source.confirm_coordinators(&coordinators).await;
                Reply::CoordinatorsConfirmed(confirmed.map_err(ApiError::from))
            }
            PromotionCall::CopySchemas => {
                let mut copier = Copier::default();
                Reply::SchemasCopied(schemas::sync(mirrors, source, config, &mut copier).await)
            }
            PromotionCall::ListDenyAcls(topics) => {
                Reply::DenyAclsListed(deny_acls(&image, name, &topics))
            }
        }
    }

    async fn sync_topics(&self, image: &MetadataImage, copies_acls_and_quotas: bool) -> Findings {
        let Some(mirror) = image.mirror(self.mirror.name) else {
            return Findings::default();
        };
        let topic_sync = TopicSync {
            mirrors: self.mirror.mirrors,
            source: &self.source,
            image,
            name: self.mirror.name,
            mirror,
        };
        topic_sync.sync(copies_acls_and_quotas).await.0
    }

    /// Returns why not all coordinators can be checked, if that is so.
    async fn find_coordinators(&self) -> Result<Option<String>, ApiError> {
        let found = self
            .source
            .coordinators(&[Groups::TOPIC, Coordinator::TOPIC]);
        let found = found.await?;
        let unchecked = found.unchecked.clone();
        *self.coordinators.lock().await = found;
        Ok(unchecked)
    }
}

/// The copied ACLs that deny access to one of these topics.
fn deny_acls(image: &MetadataImage, mirror: &str, topics: &[MirrorTopicView]) -> Vec<String> {
    let Some(mirror) = image.mirror(mirror) else {
        return Vec::new();
    };
    let denying = mirror.copied.rules.iter().filter(|acl| {
        let mut resources = topics
            .iter()
            .map(|topic| Resource::topic(topic.name.as_str()));
        acl.permission == Permission::Deny && resources.any(|topic| acl.pattern.matches(topic))
    });
    denying.map(ToString::to_string).collect()
}

/// Where the source's partitions end, if it has the same topics with as many partitions.
async fn source_ends(source: &Source, topics: &[MirrorTopicView]) -> Result<SourceEnds, ApiError> {
    let names = topics.iter().map(|topic| topic.name.to_string()).collect();
    let found = source.metadata(Some(names)).await?;
    let (mut ids, mut partitions) = (Vec::new(), Vec::new());
    for local in topics {
        let (name, pinned_id) = (local.name.as_str(), local.mirrored.source_id);
        let count = local.partition_count;
        let topic = match found.get(name) {
            Some(it) if it.exists(name, pinned_id)? && it.partitions.len() == count => it,
            _ => {
                return Err(refusal(format!(
                    "the source's topic {name} is gone, was created again, or has other partitions"
                )));
            }
        };
        ids.extend(local.partitions());
        partitions.extend(topic.each(name));
    }
    let list = |isolation| source.offsets(&partitions, position::LATEST, isolation);
    let high_watermarks = list(Isolation::Uncommitted).await;
    let stable_offsets = list(Isolation::Committed).await;
    let mut ends = Vec::new();
    for ((id, high_watermark), last_stable) in
        ids.into_iter().zip(high_watermarks).zip(stable_offsets)
    {
        let Some((high_watermark, last_stable)) = high_watermark?.zip(last_stable?) else {
            return Err(refusal("the source lists no end".to_owned()));
        };
        ends.push((
            id,
            SourceEnd {
                high_watermark,
                last_stable,
            },
        ));
    }
    Ok(ends)
}
