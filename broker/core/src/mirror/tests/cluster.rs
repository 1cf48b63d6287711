//! A model of what surrounds a sync and a promotion: the controller's topic states, the leaders'
//! copies, and the source. Every topic has two partitions.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{MirrorState, MirroredTopic, PartitionProgress, Transition};
use ottla_model::{Instant, Offset, TimestampMs, TopicId, TopicIdPartition, TopicName};

use crate::mirror::{MirrorProgress, MirrorTopicView, MirrorView, refusal};

/// How long a call takes.
pub const LATENCY: Duration = Duration::from_millis(10);
/// How long a partition has no leader.
pub const ELECTION: Duration = Duration::from_millis(200);
/// How long a leader takes to fetch what its copy lacks.
pub const CATCH_UP: Duration = Duration::from_millis(400);

pub fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

pub fn id(name: &str) -> TopicId {
    TopicId::from_bytes([name.as_bytes()[0]; 16])
}

pub fn wall_ms(at: Instant) -> TimestampMs {
    TimestampMs(1_000_000 + (at.0 / 1_000_000) as i64)
}

pub struct ModelPartition {
    pub end: Offset,
    pub source_end: Offset,
    pub elected_at: Instant,
    /// From this time on, the leader has all that the source has.
    pub in_sync_from: Instant,
    /// When the copy last had all that the source had.
    pub synced_at: Option<Instant>,
}

pub struct ModelCluster {
    pub now: Instant,
    pub mirror: MirrorView,
    pub partitions: BTreeMap<TopicIdPartition, ModelPartition>,
}

impl ModelCluster {
    pub fn new(topics: &[&str]) -> ModelCluster {
        let mut cluster = ModelCluster {
            now: Instant::ZERO + seconds(1),
            mirror: MirrorView {
                name: "old".to_owned(),
                is_paused: false,
                config: MirrorConfig::default(),
                topics: BTreeMap::new(),
                has_released_topics: false,
            },
            partitions: BTreeMap::new(),
        };
        topics.iter().for_each(|name| cluster.create_topic(name));
        cluster
    }

    /// The source has 100 records in each partition, and the copy none yet.
    pub fn create_topic(&mut self, name: &str) {
        let topic = MirrorTopicView {
            id: id(name),
            name: TopicName::new(name).unwrap(),
            partition_count: 2,
            mirrored: Arc::new(MirroredTopic {
                has_accepted_loss: false,
                mirror: self.mirror.name.clone(),
                source_id: None,
                state: MirrorState::Mirroring,
                reason: String::new(),
                synced_at: wall_ms(self.now),
                accepts_loss: false,
            }),
            tombstone_limit: None,
        };
        for partition in topic.partitions() {
            let copy = ModelPartition {
                end: Offset::ZERO,
                source_end: Offset(100),
                elected_at: self.now,
                in_sync_from: self.now + CATCH_UP,
                synced_at: None,
            };
            self.partitions.insert(partition, copy);
        }
        self.mirror.topics.insert(topic.id, topic);
    }

    pub fn view(&self) -> Option<Arc<MirrorView>> {
        Some(Arc::new(self.mirror.clone()))
    }

    pub fn state(&self, name: &str) -> MirrorState {
        self.mirror.topics[&id(name)].state()
    }

    pub fn topic_mut(&mut self, name: &str) -> &mut MirrorTopicView {
        self.mirror.topics.get_mut(&id(name)).unwrap()
    }

    pub fn mirrored_mut(&mut self, name: &str) -> &mut MirroredTopic {
        Arc::make_mut(&mut self.topic_mut(name).mirrored)
    }

    pub fn advance_to(&mut self, at: Instant) {
        self.now = self.now.max(at);
        for (partition, copy) in &mut self.partitions {
            let state = self.mirror.topics[&partition.topic].state();
            if state.is_fetching() && self.now >= copy.in_sync_from {
                copy.end = copy.source_end;
                copy.synced_at = Some(self.now);
            }
        }
    }

    /// The new leaders keep the copies, and must compare them with the source again.
    pub fn elect_new_leaders(&mut self) {
        for copy in self.partitions.values_mut() {
            copy.elected_at = self.now + ELECTION;
            copy.in_sync_from = copy.in_sync_from.max(copy.elected_at + CATCH_UP);
        }
    }

    /// Appends a record to every partition of the source.
    pub fn produce_at_source(&mut self) {
        for copy in self.partitions.values_mut() {
            copy.source_end += 1;
        }
    }

    pub fn progress(&self, asked_at: Instant) -> MirrorProgress {
        let reporting = self
            .partitions
            .iter()
            .filter(|(_, copy)| self.now >= copy.elected_at);
        let partitions = reporting.map(|(partition, copy)| {
            let is_writable = self.mirror.topics[&partition.topic].state().is_writable();
            let synced_at = copy
                .synced_at
                .filter(|at| *at >= copy.elected_at && !is_writable);
            let progress = PartitionProgress {
                end: Some(copy.end),
                source_end: (!is_writable).then_some(copy.source_end),
                synced_age: synced_at.map(|at| self.now.since(at)),
                has_caught_up: synced_at.is_some(),
                ..PartitionProgress::new(*partition)
            };
            (*partition, progress)
        });
        MirrorProgress {
            asked_at,
            partitions: partitions.collect(),
            ..MirrorProgress::default()
        }
    }

    /// The controller's rules: all transitions or none, and late ones change nothing.
    pub fn apply(&mut self, transitions: &[(TopicId, Transition)]) -> Result<(), ApiError> {
        use MirrorState::{FailedOver, Mirroring, Promoted, Promoting};
        let mut after = self.mirror.clone();
        for (id, transition) in transitions {
            let topic = after.topics.get_mut(id).unwrap();
            let mirrored = Arc::make_mut(&mut topic.mirrored);
            mirrored.state = match (transition, mirrored.state) {
                (Transition::Synced(at), Mirroring) => {
                    mirrored.synced_at = mirrored.synced_at.max(*at);
                    mirrored.accepts_loss = false;
                    Mirroring
                }
                (Transition::BeginPromotion, Mirroring | Promoting) => Promoting,
                (Transition::CancelPromotion, Promoting) => Mirroring,
                (Transition::Promote, Promoting | Promoted) => Promoted,
                (Transition::FailOver, state) if !state.is_writable() => FailedOver,
                (
                    Transition::Synced(_) | Transition::CancelPromotion | Transition::FailOver,
                    state,
                ) => state,
                (_, state) => return Err(refusal(format!("topic {} is {state}", topic.name))),
            };
            after.has_released_topics |= mirrored.state.is_writable();
        }
        self.mirror = after;
        Ok(())
    }
}
