//! The task that steps a mirror's [`MirrorSync`](ottla_broker_core::mirror::MirrorSync), and
//! carries out its effects side by side.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use ottla_broker_core::mirror::{MirrorSyncEffect, MirrorSyncInput, MirrorSyncMetadata};
use ottla_metadata::MetadataImage;
use ottla_model::mirror::{MirrorChange, OffsetSync};
use ottla_schema_rest::Copier;
use tokio::sync::Mutex;
use tokio::time::{Instant, sleep_until};

use crate::links::RunningMirror;
use crate::status::gather;
use crate::topics::TopicSync;
use crate::view::view_of;
use crate::{Mirrors, groups, schemas, wait_for_deadline};

/// Each reading of the metadata walks all topics of the mirror. So changes gather for this long for
/// each topic, and a large mirror takes only a small share of its thread.
const METADATA_PAUSE_PER_TOPIC: Duration = Duration::from_micros(10);

/// Runs for the life of the link.
pub async fn run(mirrors: Arc<Mirrors>, running: Arc<RunningMirror>) {
    let calls = SyncCalls {
        mirrors: &mirrors,
        running: &running,
        schema_copier: Mutex::default(),
    };
    let (mut effects, mut under_way) = (Vec::new(), FuturesUnordered::new());
    let mut applied = mirrors.image.applied();
    let (mut image, mut read_at) = (mirrors.image.current(), Instant::now());
    let mut input = calls.metadata(&image);
    loop {
        let deadline = {
            let mut sync = running.sync.lock();
            sync.step(mirrors.clock.now(), input, &mut effects);
            sync.next_deadline()
        };
        for effect in effects.drain(..) {
            under_way.push(calls.carry_out(Arc::clone(&image), effect));
        }
        let topics = image
            .mirror(&running.link.name)
            .map_or(0, |mirror| mirror.topics.len());
        let next_read_at = read_at + METADATA_PAUSE_PER_TOPIC * topics as u32;
        let changed = async {
            sleep_until(next_read_at).await;
            applied.changed().await
        };
        let next = tokio::select! {
            biased;
            Some(answer) = under_way.next() => Some(answer),
            Ok(()) = changed => None,
            () = wait_for_deadline(mirrors.clock, deadline) => Some(MirrorSyncInput::Tick),
        };
        input = next.unwrap_or_else(|| {
            (image, read_at) = (mirrors.image.current(), Instant::now());
            calls.metadata(&image)
        });
    }
}

struct SyncCalls<'a> {
    mirrors: &'a Mirrors,
    running: &'a RunningMirror,
    /// Remembers which schemas were copied.
    schema_copier: Mutex<Copier>,
}

impl SyncCalls<'_> {
    fn metadata(&self, image: &MetadataImage) -> MirrorSyncInput {
        let config = &self.mirrors.config;
        let eligible = image.brokers.values().filter(|broker| broker.is_eligible());
        MirrorSyncInput::Metadata(MirrorSyncMetadata {
            eligible_brokers: eligible.map(|broker| broker.broker).collect(),
            is_registered: image.is_registered(config.node_id, config.incarnation),
            mirror: view_of(image, &self.running.link.name),
        })
    }

    /// `image` is the metadata that the core has decided on.
    async fn carry_out(
        &self,
        image: Arc<MetadataImage>,
        effect: MirrorSyncEffect,
    ) -> MirrorSyncInput {
        let (mirrors, link) = (self.mirrors, &self.running.link);
        let (name, source) = (link.name.as_str(), &link.source);
        let mirror = image.mirror(name);
        let mirror = mirror.expect("the core starts no round for a deleted mirror");
        let topic_sync = TopicSync {
            mirrors,
            source,
            image: &image,
            name,
            mirror,
        };
        match effect {
            MirrorSyncEffect::SyncTopics {
                copies_acls_and_quotas,
            } => MirrorSyncInput::TopicsSynced(
                topic_sync.sync_and_watch(copies_acls_and_quotas).await,
            ),
            MirrorSyncEffect::CopySchemas { from_start } => {
                let mut copier = self.schema_copier.lock().await;
                if from_start {
                    *copier = Copier::default();
                }
                let copied = schemas::sync(mirrors, source, &mirror.config, &mut copier).await;
                MirrorSyncInput::SchemasCopied(copied)
            }
            MirrorSyncEffect::GatherProgress => {
                let progress = gather(mirrors, &image, name).await;
                let wall_ms = mirrors.clock.wall();
                MirrorSyncInput::ProgressGathered { progress, wall_ms }
            }
            MirrorSyncEffect::RecordTransitions(transitions) => {
                if let Err(error) = topic_sync
                    .change(MirrorChange::Transition(transitions))
                    .await
                {
                    tracing::debug!(mirror = name, %error, "cannot record a mirror's progress");
                }
                MirrorSyncInput::TransitionsRecorded
            }
            MirrorSyncEffect::CopyOffsets { topics, progress } => {
                let request = groups::Request {
                    config: &mirror.config,
                    topics: &topics,
                    progress: &progress,
                    mode: OffsetSync::Periodic,
                };
                MirrorSyncInput::OffsetsCopied(groups::sync(mirrors, source, &image, request).await)
            }
        }
    }
}
