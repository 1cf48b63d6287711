//! Stories of three brokers that each run the sync of one mirror.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use ottla_model::mirror::{Findings, MirrorState, Transition};
use ottla_model::{Instant, NodeId, Offset, TopicIdPartition};

use super::cluster::{CATCH_UP, LATENCY, ModelCluster, id, seconds, wall_ms};
use crate::mirror::MirrorSyncEffect as Effect;
use crate::mirror::MirrorSyncInput as Input;
use crate::mirror::{CopiedGroups, MirrorSync, MirrorSyncMetadata, SyncedTopics};

struct SyncCall {
    broker: NodeId,
    at: Instant,
    effect: Effect,
}

struct SyncStory {
    cluster: ModelCluster,
    brokers: BTreeMap<NodeId, MirrorSync>,
    eligible: Vec<NodeId>,
    source_topics: Vec<&'static str>,
    is_source_down: bool,
    /// What a group has committed here. At the source, it has read all records.
    group_offsets: BTreeMap<TopicIdPartition, Offset>,
    pending: VecDeque<SyncCall>,
    history: Vec<SyncCall>,
}

impl SyncStory {
    fn new(topics: &[&'static str]) -> SyncStory {
        let eligible = vec![NodeId(1), NodeId(2), NodeId(3)];
        let brokers = eligible.iter().map(|id| (*id, MirrorSync::new(*id)));
        let mut story = SyncStory {
            cluster: ModelCluster::new(topics),
            brokers: brokers.collect(),
            eligible,
            source_topics: topics.to_vec(),
            is_source_down: false,
            group_offsets: BTreeMap::new(),
            pending: VecDeque::new(),
            history: Vec::new(),
        };
        story.publish();
        story
    }

    fn feed(&mut self, broker: NodeId, input: Input) {
        let (at, mut effects) = (self.cluster.now, Vec::new());
        let sync = self.brokers.get_mut(&broker).unwrap();
        sync.step(at, input, &mut effects);
        for effect in effects {
            assert_eq!(Some(broker), self.syncer(), "{effect:?} out of turn");
            let call = |effect| SyncCall { broker, at, effect };
            self.history.push(call(effect.clone()));
            self.pending.push_back(call(effect));
        }
    }

    fn publish(&mut self) {
        let metadata = MirrorSyncMetadata {
            eligible_brokers: self.eligible.clone(),
            is_registered: true,
            mirror: self.cluster.view(),
        };
        for broker in 1..=3 {
            self.feed(NodeId(broker), Input::Metadata(metadata.clone()));
        }
    }

    fn syncer(&self) -> Option<NodeId> {
        let hash = ottla_model::checksum::crc32c(b"old") as usize;
        let index = hash.checked_rem(self.eligible.len())?;
        (!self.cluster.mirror.is_paused).then(|| self.eligible[index])
    }

    fn move_turn(&mut self) {
        let syncer = self.syncer();
        self.eligible = (1..=3)
            .map(NodeId)
            .filter(|id| Some(*id) != syncer)
            .collect();
        self.publish();
    }

    fn findings(&self) -> Findings {
        let mut findings = Findings::default();
        for sync in self.brokers.values() {
            let mirroring = self.cluster.mirror.topics_in(MirrorState::Mirroring);
            findings.add(sync.findings(mirroring.map(|topic| topic.id)));
        }
        findings
    }

    /// Answers the oldest call, or else ticks the broker with the next deadline.
    fn step(&mut self) {
        if let Some(call) = self.pending.pop_front() {
            self.cluster.advance_to(call.at + LATENCY);
            let before = self.cluster.view();
            let input = self.answer(call.at, call.effect);
            if self.cluster.view() != before {
                self.publish();
            }
            return self.feed(call.broker, input);
        }
        let brokers = self.brokers.iter();
        let deadlines = brokers.filter_map(|(id, sync)| Some((sync.next_deadline()?, *id)));
        match deadlines.min() {
            Some((deadline, broker)) => {
                self.cluster.advance_to(deadline);
                self.feed(broker, Input::Tick);
            }
            None => self.cluster.advance_to(self.cluster.now + seconds(1)),
        }
    }

    fn answer(&mut self, asked_at: Instant, effect: Effect) -> Input {
        match effect {
            Effect::SyncTopics { .. } if self.is_source_down => Input::TopicsSynced(SyncedTopics {
                findings: Findings::problem("the source is down".to_owned()),
                ..SyncedTopics::default()
            }),
            Effect::SyncTopics { .. } => {
                for name in &self.source_topics {
                    if !self.cluster.mirror.topics.contains_key(&id(name)) {
                        self.cluster.create_topic(name);
                    }
                }
                Input::TopicsSynced(SyncedTopics {
                    has_source_topics: true,
                    ..SyncedTopics::default()
                })
            }
            Effect::CopySchemas { .. } => Input::SchemasCopied(Ok(Findings::default())),
            Effect::GatherProgress => Input::ProgressGathered {
                progress: self.cluster.progress(asked_at),
                wall_ms: wall_ms(self.cluster.now),
            },
            Effect::RecordTransitions(transitions) => {
                self.cluster.apply(&transitions).unwrap();
                Input::TransitionsRecorded
            }
            Effect::CopyOffsets { .. } if self.is_source_down => {
                Input::OffsetsCopied(CopiedGroups {
                    errors: vec!["no coordinator".to_owned()],
                    ..CopiedGroups::default()
                })
            }
            Effect::CopyOffsets { topics, progress } => {
                let copies = progress.partitions.values();
                for copy in copies.filter(|copy| topics.contains(&copy.id.topic)) {
                    self.group_offsets.insert(copy.id, copy.end.unwrap());
                }
                Input::OffsetsCopied(CopiedGroups::default())
            }
        }
    }

    fn run_for(&mut self, duration: Duration) {
        let until = self.cluster.now + duration;
        let has_work = |story: &SyncStory| {
            let mut deadlines = story.brokers.values().filter_map(MirrorSync::next_deadline);
            !story.pending.is_empty() || deadlines.any(|deadline| deadline <= until)
        };
        while has_work(self) {
            self.step();
        }
        self.cluster.advance_to(until);
    }

    /// When the matching effects were returned, in milliseconds since the story began.
    fn times_ms(&self, matches: impl Fn(&Effect) -> bool) -> Vec<u64> {
        let calls = self.history.iter().filter(|call| matches(&call.effect));
        calls.map(|call| call.at.0 / 1_000_000 - 1_000).collect()
    }

    fn check_safety(&self) {
        let lacks_offsets = self.findings().lacks_offsets;
        for topic in self.cluster.mirror.topics.values() {
            let is_mirroring = topic.state() == MirrorState::Mirroring;
            for partition in topic.partitions() {
                let copy = &self.cluster.partitions[&partition];
                let offset = self.group_offsets.get(&partition).copied();
                assert!(offset <= Some(copy.end), "a group is beyond the copy");
                if is_mirroring && !lacks_offsets {
                    assert_eq!(offset, Some(copy.source_end), "settled too early");
                }
                let created_at = wall_ms(copy.elected_at.min(self.cluster.now));
                let known = copy.synced_at.map_or(created_at, wall_ms);
                assert!(topic.mirrored.synced_at <= known, "a checkpoint is too new");
            }
        }
    }
}

fn is_topics_round(effect: &Effect) -> bool {
    matches!(effect, Effect::SyncTopics { .. })
}

fn is_offsets_copy(effect: &Effect) -> bool {
    matches!(effect, Effect::CopyOffsets { .. })
}

fn is_transition(effect: &Effect) -> bool {
    matches!(effect, Effect::RecordTransitions(_))
}

/// Topic a is compacted, b is new at the source, c was resumed with loss, and the broker that began
/// to promote d is gone. Returns how many steps it took until all was done.
fn whole_story(change_before: Option<usize>, change: fn(&mut SyncStory)) -> usize {
    let mut story = SyncStory::new(&["a", "c", "d"]);
    story.source_topics.push("b");
    story.cluster.topic_mut("a").tombstone_limit = Some(seconds(60));
    story.cluster.mirrored_mut("c").accepts_loss = true;
    story.cluster.mirrored_mut("d").state = MirrorState::Promoting;
    story.publish();
    let began_at = story.cluster.now;
    for step in 0..1_000 {
        if change_before == Some(step) {
            change(&mut story);
        }
        story.step();
        story.check_safety();
        if story.cluster.state("d") == MirrorState::Promoting || story.findings().lacks_offsets {
            continue;
        }
        assert!(
            story.cluster.now.since(began_at) > seconds(130),
            "cancelled too early"
        );
        assert_eq!(story.group_offsets.len(), 8);
        assert!(!story.cluster.mirrored_mut("c").accepts_loss);
        let checkpoint = story.cluster.mirrored_mut("a").synced_at;
        assert!(wall_ms(story.cluster.now).0 - checkpoint.0 < 30_000);
        return step;
    }
    panic!("no end after a change before step {change_before:?}");
}

#[test]
fn the_sync_finishes_if_another_broker_takes_over_at_any_step() {
    for step in 0..whole_story(None, |_| {}) {
        whole_story(Some(step), SyncStory::move_turn);
    }
}

#[test]
fn the_sync_finishes_if_the_turn_goes_and_returns_at_any_step() {
    for step in 0..whole_story(None, |_| {}) {
        whole_story(Some(step), |story| {
            let eligible = story.eligible.clone();
            story.move_turn();
            story.eligible = eligible;
            story.publish();
        });
    }
}

#[test]
fn the_sync_finishes_if_partitions_get_new_leaders_at_any_step() {
    for step in 0..whole_story(None, |_| {}) {
        whole_story(Some(step), |story| story.cluster.elect_new_leaders());
    }
}

#[test]
fn a_topic_gets_its_offsets_when_it_has_caught_up_and_then_at_the_interval() {
    let mut story = SyncStory::new(&["a"]);
    story.run_for(CATCH_UP);
    assert!(story.findings().lacks_offsets);
    story.run_for(seconds(11));
    assert_eq!(story.findings(), Findings::default());
    assert_eq!(story.times_ms(is_offsets_copy), [10, 530, 5_540, 10_550]);
    assert_eq!(story.times_ms(is_topics_round), [0, 10_010]);
}

#[test]
fn a_source_that_is_down_is_a_problem_and_is_asked_every_two_seconds() {
    let mut story = SyncStory::new(&["a"]);
    story.is_source_down = true;
    story.run_for(seconds(5));
    let findings = story.findings();
    assert_eq!(
        findings.problems,
        [
            "the source is down",
            "cannot copy group offsets: no coordinator"
        ]
    );
    assert!(findings.lacks_offsets);
    assert_eq!(story.times_ms(is_topics_round), [0, 2_010, 4_020]);
    assert_eq!(story.times_ms(is_offsets_copy), [10, 2_030, 4_050]);
    story.is_source_down = false;
    story.run_for(seconds(2));
    assert_eq!(story.findings(), Findings::default());
}

#[test]
fn new_settings_start_the_rounds_at_once_and_the_schemas_from_the_start() {
    let mut story = SyncStory::new(&["a"]);
    story.run_for(seconds(11));
    story.cluster.mirror.config.subjects_exclude = "x".to_owned();
    story.publish();
    story.run_for(seconds(1));
    let copies =
        |from_start| story.times_ms(|effect| *effect == Effect::CopySchemas { from_start });
    assert_eq!(copies(true), [0, 11_000]);
    assert_eq!(copies(false), [10_010]);
    assert_eq!(story.times_ms(is_topics_round), [0, 10_010, 11_000]);
}

#[test]
fn a_paused_mirror_has_no_rounds_and_drops_the_results_of_those_under_way() {
    let mut story = SyncStory::new(&["a"]);
    story.is_source_down = true;
    story.cluster.mirror.is_paused = true;
    story.publish();
    story.run_for(seconds(60));
    assert_eq!(story.findings(), Findings::default());
    assert_eq!(story.history.len(), 3);
}

#[test]
fn a_process_that_was_replaced_does_not_sync() {
    let (mut sync, mut effects) = (MirrorSync::new(NodeId(1)), Vec::new());
    let metadata = MirrorSyncMetadata {
        eligible_brokers: vec![NodeId(1)],
        is_registered: false,
        mirror: ModelCluster::new(&["a"]).view(),
    };
    sync.step(Instant::ZERO, Input::Metadata(metadata), &mut effects);
    assert_eq!((effects, sync.next_deadline()), (Vec::new(), None));
}

#[test]
fn after_the_last_promotion_only_topics_are_watched() {
    let mut story = SyncStory::new(&["a"]);
    story.run_for(seconds(1));
    story
        .cluster
        .apply(&[(id("a"), Transition::FailOver)])
        .unwrap();
    story.publish();
    story.history.clear();
    story.run_for(seconds(30));
    let watches = Effect::SyncTopics {
        copies_acls_and_quotas: false,
    };
    assert_eq!(story.times_ms(|effect| *effect == watches).len(), 3);
    let copies = |effect: &Effect| *effect != watches && *effect != Effect::GatherProgress;
    assert_eq!(story.times_ms(copies), [0; 0]);
}

#[test]
fn only_a_compacted_topic_gets_checkpoints_four_times_in_its_tombstone_limit() {
    let mut story = SyncStory::new(&["a", "b"]);
    story.cluster.topic_mut("a").tombstone_limit = Some(seconds(60));
    story.publish();
    let created_at = wall_ms(story.cluster.now);
    story.run_for(seconds(60));
    assert_eq!(story.times_ms(is_transition).len(), 3);
    assert_eq!(story.cluster.mirrored_mut("b").synced_at, created_at);
}

#[test]
fn a_report_from_before_a_resume_does_not_end_its_accepted_loss() {
    let mut story = SyncStory::new(&["a"]);
    story.run_for(seconds(1));
    while story.pending.is_empty() {
        story.step();
    }
    assert_eq!(story.pending[0].effect, Effect::GatherProgress);
    story.cluster.mirrored_mut("a").accepts_loss = true;
    story.publish();
    story.run_for(seconds(1));
    assert!(story.cluster.mirrored_mut("a").accepts_loss);
}

#[test]
fn a_new_promotion_does_not_inherit_the_age_of_an_earlier_one() {
    let mut story = SyncStory::new(&["a"]);
    let eligible = story.eligible.clone();
    let record = |story: &mut SyncStory, transition| {
        story.cluster.apply(&[(id("a"), transition)]).unwrap();
        story.publish();
    };
    record(&mut story, Transition::BeginPromotion);
    story.run_for(seconds(10));
    story.move_turn();
    record(&mut story, Transition::CancelPromotion);
    story.run_for(seconds(200));
    record(&mut story, Transition::BeginPromotion);
    story.eligible = eligible;
    story.publish();
    story.run_for(seconds(120));
    assert_eq!(story.cluster.state("a"), MirrorState::Promoting);
}
