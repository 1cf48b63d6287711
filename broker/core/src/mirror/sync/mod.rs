//! Decides when a mirror's topics, settings, ACLs, quotas, schemas and group offsets follow its
//! source. Every broker runs a [`MirrorSync`] for each mirror, and the metadata gives one broker
//! the turn. Two brokers at once do no harm: the controller and the coordinators check every change
//! against the state of its topic.
//!
//! The rounds for topics, schemas and offsets run side by side, so that a slow schema registry
//! delays no offsets. Invariants: at most one round of each kind runs; a broker without the turn
//! starts no round and reports nothing; a round that is due has started.

mod offsets;
mod timer;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_model::checksum::crc32c;
use ottla_model::config::MirrorConfig;
use ottla_model::error::ApiError;
use ottla_model::mirror::{Findings, MirrorState, Transition};
use ottla_model::{Instant, NodeId, Offset, TimestampMs, TopicId, TopicIdPartition};

use super::{CopiedGroups, MirrorProgress, MirrorView};
use offsets::OffsetsRound;
use timer::RoundTimer;

/// The longest pause after a round that has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// What a sync needs of the cluster's metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MirrorSyncMetadata {
    /// The brokers that are neither fenced nor shutting down, in order of id.
    pub eligible_brokers: Vec<NodeId>,
    /// Whether this broker's registration is that of this process.
    pub is_registered: bool,
    /// `None` if the mirror is deleted.
    pub mirror: Option<Arc<MirrorView>>,
}

/// The result of [`MirrorSyncEffect::SyncTopics`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SyncedTopics {
    pub findings: Findings,
    /// False if the source could not be read, or has no topics.
    pub has_source_topics: bool,
    /// Where the source's partitions of writable topics end.
    pub source_ends: Vec<(TopicIdPartition, Offset)>,
}

#[derive(Debug, Clone, PartialEq)]
pub enum MirrorSyncInput {
    Metadata(MirrorSyncMetadata),
    TopicsSynced(SyncedTopics),
    SchemasCopied(Result<Findings, ApiError>),
    ProgressGathered {
        progress: MirrorProgress,
        wall_ms: TimestampMs,
    },
    /// Also after a failure: the next round finds the same transitions again.
    TransitionsRecorded,
    OffsetsCopied(CopiedGroups),
    Tick,
}

/// The shell carries out each effect with the metadata of the last [`MirrorSyncInput::Metadata`],
/// and answers it with exactly one input.
#[derive(Debug, Clone, PartialEq)]
pub enum MirrorSyncEffect {
    /// Bring topics and their settings up to date, and list the source's ends of writable topics.
    SyncTopics { copies_acls_and_quotas: bool },
    /// Copy the new schemas, or with `from_start` all schemas.
    CopySchemas { from_start: bool },
    /// Ask all brokers how far their partitions are.
    GatherProgress,
    /// Send these transitions to the controller in one request.
    RecordTransitions(Vec<(TopicId, Transition)>),
    /// Copy the groups' offsets in these topics, none beyond the end that `progress` reports.
    CopyOffsets {
        topics: Vec<TopicId>,
        progress: MirrorProgress,
    },
}

/// What a broker knows while it syncs the mirror.
#[derive(Debug)]
struct SyncTurn {
    mirror: Arc<MirrorView>,
    topic_findings: Findings,
    group_findings: Findings,
    schema_findings: Findings,
    source_ends: Vec<(TopicIdPartition, Offset)>,
    /// The topics whose group offsets were copied after the topic had caught up.
    settled: BTreeSet<TopicId>,
    /// When the last copy of group offsets began.
    offsets_copied_at: Option<Instant>,
}

impl SyncTurn {
    fn new(mirror: Arc<MirrorView>) -> SyncTurn {
        SyncTurn {
            mirror,
            topic_findings: Findings::default(),
            group_findings: Findings::default(),
            schema_findings: Findings::default(),
            source_ends: Vec::new(),
            settled: BTreeSet::new(),
            offsets_copied_at: None,
        }
    }

    fn findings(&self, mut mirroring: impl Iterator<Item = TopicId>) -> Findings {
        let mut findings = self.topic_findings.clone();
        findings.add(self.group_findings.clone());
        findings.add(self.schema_findings.clone());
        findings.lacks_offsets = mirroring.any(|topic| !self.settled.contains(&topic));
        findings
    }
}

/// The state machine of one mirror's sync on one broker.
#[derive(Debug)]
pub struct MirrorSync {
    broker: NodeId,
    /// `None` unless this broker syncs the mirror.
    turn: Option<SyncTurn>,
    topics_timer: RoundTimer,
    schemas_timer: RoundTimer,
    offsets_timer: RoundTimer,
    offsets_round: Option<OffsetsRound>,
    /// The settings of the last copy of schemas.
    schemas_config: Option<MirrorConfig>,
    /// When a round first saw each topic that is being promoted.
    promoting_since: BTreeMap<TopicId, Instant>,
    last_step: Instant,
}

impl MirrorSync {
    pub fn new(broker: NodeId) -> MirrorSync {
        MirrorSync {
            broker,
            turn: None,
            topics_timer: RoundTimer::DUE,
            schemas_timer: RoundTimer::DUE,
            offsets_timer: RoundTimer::DUE,
            offsets_round: None,
            schemas_config: None,
            promoting_since: BTreeMap::new(),
            last_step: Instant::ZERO,
        }
    }

    /// Takes one input and appends the resulting effects to `effects`.
    pub fn step(
        &mut self,
        now: Instant,
        input: MirrorSyncInput,
        effects: &mut Vec<MirrorSyncEffect>,
    ) {
        self.last_step = now;
        match input {
            MirrorSyncInput::Metadata(metadata) => self.on_metadata(metadata),
            MirrorSyncInput::TopicsSynced(synced) => self.on_topics_synced(now, synced),
            MirrorSyncInput::SchemasCopied(copied) => self.on_schemas_copied(now, copied),
            MirrorSyncInput::ProgressGathered { progress, wall_ms } => {
                self.on_progress(now, progress, wall_ms, effects);
            }
            MirrorSyncInput::TransitionsRecorded => self.on_transitions_recorded(now, effects),
            MirrorSyncInput::OffsetsCopied(copied) => self.on_offsets_copied(now, &copied),
            MirrorSyncInput::Tick => {}
        }
        self.start_due_rounds(now, effects);
        self.check_invariants();
    }

    /// The time of the next tick, if there is no other input before.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.turn.as_ref()?;
        self.timers().into_iter().filter_map(RoundTimer::due).min()
    }

    /// What the last rounds have found. The caller names the topics that are mirroring, because its
    /// metadata may be newer than the last input.
    pub fn findings(&self, mirroring: impl Iterator<Item = TopicId>) -> Findings {
        let turn = self.turn.as_ref();
        turn.map(|turn| turn.findings(mirroring))
            .unwrap_or_default()
    }

    /// Where the source's partitions of writable topics end. Records beyond the barrier come from
    /// producers that were left behind.
    pub fn source_ends(&self) -> &[(TopicIdPartition, Offset)] {
        self.turn.as_ref().map_or(&[], |turn| &turn.source_ends)
    }

    /// Asserts the invariants that hold between any two steps.
    pub fn check_invariants(&self) {
        for timer in self.timers() {
            assert!(
                self.turn.is_some() || !timer.is_current(),
                "a round counts although broker {} does not sync the mirror",
                self.broker
            );
        }
        assert!(
            self.turn.as_ref().is_none_or(|turn| !turn.mirror.is_paused),
            "a paused mirror is synced"
        );
        assert_eq!(
            self.offsets_round.is_some(),
            self.offsets_timer.due().is_none(),
            "the offsets round and its timer disagree on whether the round runs"
        );
        let deadline = self.next_deadline();
        assert!(
            deadline.is_none_or(|due| due > self.last_step),
            "a round that was due at {deadline:?} has not started at {:?}",
            self.last_step
        );
        if let Some(round) = &self.offsets_round {
            round.check_invariants();
        }
        if cfg!(debug_assertions)
            && let Some(turn) = &self.turn
        {
            for id in self.promoting_since.keys() {
                let state = turn.mirror.topics.get(id).map(|topic| topic.state());
                assert_eq!(
                    state,
                    Some(MirrorState::Promoting),
                    "topic {id} has a promotion timeout"
                );
            }
        }
    }

    fn timers(&self) -> [RoundTimer; 3] {
        [self.topics_timer, self.schemas_timer, self.offsets_timer]
    }

    fn timers_mut(&mut self) -> [&mut RoundTimer; 3] {
        [
            &mut self.topics_timer,
            &mut self.schemas_timer,
            &mut self.offsets_timer,
        ]
    }

    fn on_metadata(&mut self, metadata: MirrorSyncMetadata) {
        // Also without the turn: the topic's next promotion must get the whole timeout.
        self.promoting_since.retain(|id, _| {
            let topic = metadata
                .mirror
                .as_ref()
                .and_then(|mirror| mirror.topics.get(id));
            topic.is_some_and(|topic| topic.state() == MirrorState::Promoting)
        });
        let mirror = metadata.mirror.filter(|mirror| {
            let chosen = syncing_broker(&mirror.name, &metadata.eligible_brokers);
            chosen == Some(self.broker) && metadata.is_registered && !mirror.is_paused
        });
        match (&mut self.turn, mirror) {
            (None, None) => {}
            (None, Some(mirror)) => self.turn = Some(SyncTurn::new(mirror)),
            (Some(_), None) => {
                self.turn = None;
                self.timers_mut()
                    .into_iter()
                    .for_each(RoundTimer::on_turn_lost);
            }
            (Some(turn), Some(mirror)) => {
                let is_changed = turn.mirror.config != mirror.config
                    || turn.mirror.topics.len() != mirror.topics.len();
                turn.mirror = mirror;
                if is_changed {
                    self.timers_mut().into_iter().for_each(RoundTimer::hurry);
                }
            }
        }
    }

    fn start_due_rounds(&mut self, now: Instant, effects: &mut Vec<MirrorSyncEffect>) {
        let Some(turn) = &mut self.turn else { return };
        let mirror = &turn.mirror;
        if self.topics_timer.maybe_start(now) {
            effects.push(MirrorSyncEffect::SyncTopics {
                copies_acls_and_quotas: !mirror.is_fully_released(),
            });
        }
        if self.schemas_timer.maybe_start(now) {
            if mirror.is_fully_released() {
                turn.schema_findings = Findings::default();
                self.schemas_timer
                    .finish(now, mirror.config.schemas_interval);
            } else {
                let before = self.schemas_config.replace(mirror.config.clone());
                let from_start = before.as_ref() != Some(&mirror.config);
                effects.push(MirrorSyncEffect::CopySchemas { from_start });
            }
        }
        if self.offsets_timer.maybe_start(now) {
            self.offsets_round = Some(OffsetsRound::new(Arc::clone(mirror)));
            effects.push(MirrorSyncEffect::GatherProgress);
        }
    }

    fn on_topics_synced(&mut self, now: Instant, synced: SyncedTopics) {
        let Some(turn) = self
            .turn
            .as_mut()
            .filter(|_| self.topics_timer.is_current())
        else {
            return self.topics_timer.finish(now, Duration::ZERO);
        };
        turn.topic_findings = synced.findings;
        turn.source_ends = synced.source_ends;
        let interval = turn.mirror.config.refresh_interval;
        let pause = match synced.has_source_topics {
            true => interval,
            false => interval.min(RETRY_PAUSE),
        };
        self.topics_timer.finish(now, pause);
    }

    fn on_schemas_copied(&mut self, now: Instant, copied: Result<Findings, ApiError>) {
        let Some(turn) = self
            .turn
            .as_mut()
            .filter(|_| self.schemas_timer.is_current())
        else {
            return self.schemas_timer.finish(now, Duration::ZERO);
        };
        turn.schema_findings = copied.unwrap_or_else(|error| Findings::problem(error.message));
        self.schemas_timer
            .finish(now, turn.mirror.config.schemas_interval);
    }
}

/// The broker whose turn it is. Brokers of all versions must choose the same.
fn syncing_broker(mirror: &str, eligible_brokers: &[NodeId]) -> Option<NodeId> {
    let index = (crc32c(mirror.as_bytes()) as usize).checked_rem(eligible_brokers.len())?;
    Some(eligible_brokers[index])
}
