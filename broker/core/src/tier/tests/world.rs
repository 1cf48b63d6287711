//! A model of one partition: its controller, an object store, and two brokers with a round and a
//! rewrite each. One step carries out one effect, so that the effects of both brokers interleave.

mod store;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_model::backup::{Backup, KeptPoints, PointId};
use ottla_model::batch::empty_batches;
use ottla_model::config::TopicConfig;
use ottla_model::error::ApiError;
use ottla_model::tier::{ManifestRef, ObjectId, Tier, TierChange};
use ottla_model::{
    ClusterId, ErrorCode, Instant, LeaderEpoch, MetadataOffset, Offset, PartitionIndex, ProducerId,
    TimestampMs, TopicId, TopicIdPartition, TopicName,
};

pub use self::store::Object;
use crate::tier::*;

const PARTITION: TopicIdPartition = TopicIdPartition {
    topic: TopicId::ZERO,
    partition: PartitionIndex(0),
};
pub const SEGMENT_RECORDS: i64 = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The old leader learns of the change at once.
    LeaderChange,
    /// The old leader goes on, and believes to lead until the end of the chapter.
    UnnoticedLeaderChange,
    /// The next request fails without an effect.
    Refusal,
    /// The next request has its effect, and its answer is lost.
    LostAnswer,
}

/// The shell of one machine.
#[derive(Default)]
struct Shell {
    effects: VecDeque<TierEffect>,
    read: Option<Segment>,
    /// They finish in reverse order, when nothing else is left to do.
    uploads: Vec<Segment>,
}

#[derive(Default)]
struct Broker {
    round: TierRound,
    rewrite: TierRewrite,
    timer: UploadTimer,
    /// Of the round, and of the rewrite.
    shells: [Shell; 2],
    write_permit: Option<usize>,
    /// What a leader that is cut off still believes.
    stale: Option<(LeaderEpoch, Option<Tier>)>,
}

pub struct World {
    pub now: Instant,
    pub steps: usize,
    pub cluster: ClusterId,
    pub config: Arc<TopicConfig>,
    pub log_end: Offset,
    pub local_start: Offset,
    /// Objects that the store has lost by itself.
    pub lost: BTreeMap<ObjectId, Object>,
    /// The segments that a manifest may list, as their indexes describe them.
    labelled: Vec<Entry>,
    pub has_suspect_object: bool,
    /// The records of an open transaction at the end of the log.
    pub open_records: i64,
    pub tier: Option<Tier>,
    pub store: BTreeMap<ObjectId, Object>,
    pub may_write: bool,
    /// Requests fail while this holds for them.
    pub fails: fn(&TierEffect) -> bool,
    /// The table of keys is full at this offset.
    pub keys_fit_to: Offset,
    /// The effects that were carried out, with their times.
    pub history: Vec<(Instant, TierEffect)>,
    pub point: Option<TierChange>,
    fault: Option<(usize, Fault)>,
    epoch: LeaderEpoch,
    metadata_offset: i64,
    backup: Backup,
    tier_at_point: Option<Tier>,
    cut: Option<Arc<Cut>>,
    brokers: [Broker; 2],
    random: u64,
}

pub fn config(settings: &[(&str, &str)]) -> Arc<TopicConfig> {
    Arc::new(TopicConfig::resolve(
        [("remote.storage.enable", "true")]
            .into_iter()
            .chain(settings.iter().copied()),
    ))
}

/// Runs a story without a fault, and then once for each step with the fault before that step.
pub fn with_fault_at_every_step(fault: Fault, story: fn(&mut World)) {
    let mut world = World::new();
    story(&mut world);
    assert!(world.steps > 50, "{} steps", world.steps);
    for step in 0..world.steps {
        let mut world = World::new();
        world.fault = Some((step, fault));
        println!("{fault:?} before step {step}");
        story(&mut world);
    }
}

impl World {
    pub fn new() -> World {
        World {
            now: Instant::ZERO,
            steps: 0,
            cluster: ClusterId::ZERO,
            config: config(&[]),
            log_end: Offset(0),
            local_start: Offset::ZERO,
            lost: BTreeMap::new(),
            labelled: Vec::new(),
            has_suspect_object: false,
            open_records: 0,
            tier: None,
            store: BTreeMap::new(),
            may_write: true,
            fails: |_| false,
            keys_fit_to: Offset(i64::MAX),
            history: Vec::new(),
            point: None,
            fault: None,
            epoch: LeaderEpoch(0),
            metadata_offset: 1,
            backup: Backup::default(),
            tier_at_point: None,
            cut: None,
            brokers: Default::default(),
            random: 0,
        }
    }

    pub fn tier(&self) -> Tier {
        self.tier.unwrap()
    }

    pub fn count(&self, is_counted: fn(&TierEffect) -> bool) -> usize {
        self.times_of(is_counted).len()
    }

    pub fn times_of(&self, is_wanted: fn(&TierEffect) -> bool) -> Vec<Instant> {
        let wanted = self.history.iter().filter(|(_, effect)| is_wanted(effect));
        wanted.map(|(at, _)| *at).collect()
    }

    /// Ends a chapter: checks until neither the metadata nor the store changes any more.
    pub fn settle(&mut self) {
        let (mut quiet_checks, began) = (0, self.now);
        while quiet_checks < 4 {
            let before = (self.tier, self.store.len(), self.cut.is_some());
            self.check_after(Duration::from_secs(20));
            let is_quiet = before == (self.tier, self.store.len(), self.cut.is_some());
            quiet_checks = if is_quiet { quiet_checks + 1 } else { 0 };
            if self.now.since(began) > Duration::from_secs(100) {
                self.brokers
                    .iter_mut()
                    .for_each(|broker| broker.stale = None);
            }
            assert!(self.now.since(began).as_secs() < 2_000, "no end");
        }
    }

    /// Lets time pass, checks the replicas, and runs what that starts to its end.
    pub fn check_after(&mut self, wait: Duration) {
        self.now = self.now + wait;
        (0..2).for_each(|broker| self.check(broker));
        loop {
            let machines = [(0, 0), (0, 1), (1, 0), (1, 1)].into_iter();
            if machines
                .filter(|(broker, machine)| self.step(*broker, *machine))
                .count()
                > 0
            {
                continue;
            }
            let deadlines = self
                .brokers
                .iter()
                .filter_map(|broker| broker.rewrite.next_deadline());
            let Some(deadline) = deadlines.min() else {
                break;
            };
            self.now = self.now.max(deadline);
            (0..2).for_each(|broker| self.deliver(broker, 1, TierEvent::Tick));
        }
        for broker in &self.brokers {
            assert!(broker.round.is_idle() && broker.rewrite.is_idle());
            assert_eq!(broker.write_permit, None);
        }
    }

    pub fn make_point(&mut self) {
        self.begin_point();
        let kept = |oldest| KeptPoints {
            oldest,
            newest: oldest,
        };
        self.backup.kept = self.backup.last_begun.map(kept);
    }

    /// Cuts the log until a leader has uploaded its cut.
    pub fn begin_point(&mut self) {
        while self.point.is_none() && self.count(|it| matches!(it, TierEffect::AbandonCut(_))) == 0
        {
            let id = PointId {
                cluster: self.cluster,
                offset: MetadataOffset(self.metadata_offset),
                time: TimestampMs(0),
            };
            self.backup.last_begun = Some(id);
            self.tier_at_point = self.tier;
            self.cut = Some(Arc::new(Cut {
                leader_epoch: self.epoch,
                stable: self.log_end + -self.open_records,
                end: self.log_end,
                aborted: Vec::new(),
                markers: empty_batches(self.log_end, self.log_end.next(), self.epoch).into(),
            }));
            self.settle();
        }
    }

    /// The offsets that the leader reports as lost.
    pub fn lost_offsets(&self) -> Vec<(i64, i64)> {
        let lost = self.brokers[self.epoch.0 as usize % 2].round.lost_objects();
        lost.iter()
            .map(|it| (it.offsets.start.0, it.offsets.end.0))
            .collect()
    }

    pub fn expire_point(&mut self) {
        (self.point, self.backup) = (None, Backup::default());
    }

    fn belief(&self, broker: usize) -> (LeaderEpoch, Option<Tier>) {
        self.brokers[broker]
            .stale
            .unwrap_or((self.epoch, self.tier))
    }

    fn check(&mut self, broker: usize) {
        let (leader_epoch, tier) = self.belief(broker);
        let mut log = (leader_epoch.0 as usize % 2 == broker).then(|| LeaderLog {
            id: PARTITION,
            topic: TopicName::new("t").unwrap(),
            leader_epoch,
            local_start: self.local_start,
            high_watermark: self.log_end,
            tier,
            plan: UploadPlan {
                backlog: Backlog::default(),
                limit: self.log_end + -self.open_records,
                urgent: Offset(0),
                object_bytes: 250,
            },
            config: Arc::clone(&self.config),
            cut: None,
            expired_locally: Offset(0),
        });
        let uploaded_to = tier.map_or(Offset(0), |tier| tier.end);
        let is_begun = true;
        let pending = self.cut.clone().map(|cut| PendingCut { cut, is_begun });
        let timer = &mut self.brokers[broker].timer;
        timer.plan(self.now, log.as_mut(), uploaded_to, pending, Duration::ZERO);
        let log = log.map(Arc::new);
        (0..2).for_each(|machine| self.deliver(broker, machine, TierEvent::Check(log.clone())));
    }

    fn deliver(&mut self, broker: usize, machine: usize, event: TierEvent) {
        let (leader_epoch, tier) = self.belief(broker);
        self.random += 1_000;
        let view = TierView {
            wall_time: TimestampMs(self.now.since(Instant::ZERO).as_millis() as i64),
            random: self.random,
            cluster: self.cluster,
            leader_epoch,
            tier,
            wanted_producers: None,
            config: Some(Arc::clone(&self.config)),
            may_write: self.may_write,
            upload_interval: Duration::from_secs(60),
            audit_interval: Duration::from_secs(86_400),
            has_suspect_object: self.has_suspect_object,
            delete_delay: Duration::from_secs(1),
            backup: self.backup,
            tier_in_metadata: tier,
            tier_at_oldest_point: self.tier_at_point,
        };
        let (broker, mut effects) = (&mut self.brokers[broker], Vec::new());
        match machine {
            0 => (broker.round).step(self.now, TierInput { view, event }, &mut effects),
            _ => (broker.rewrite).step(self.now, TierInput { view, event }, &mut effects),
        }
        broker.shells[machine].effects.extend(effects);
    }

    /// False if the machine waits.
    fn step(&mut self, broker: usize, machine: usize) -> bool {
        let Broker {
            shells,
            write_permit,
            ..
        } = &mut self.brokers[broker];
        let shell = &mut shells[machine];
        let event = match shell.effects.front() {
            Some(TierEffect::Acquire(TierPermit::Write)) if write_permit.is_some() => return false,
            Some(_) => {
                let effect = shell.effects.pop_front().unwrap();
                self.history.push((self.now, effect.clone()));
                self.carry_out(broker, machine, effect)
            }
            None => {
                let Some(Segment { entry, .. }) = shell.uploads.pop() else {
                    return false;
                };
                let (id, effect) = (entry.id, TierEffect::UploadSegment);
                let result = self.request(&effect, |world| {
                    world.store.insert(id, Object::Segment);
                    Ok(())
                });
                Some(TierEvent::SegmentUploaded { id, result })
            }
        };
        event
            .into_iter()
            .for_each(|event| self.deliver(broker, machine, event));
        true
    }

    fn carry_out(
        &mut self,
        broker: usize,
        machine: usize,
        effect: TierEffect,
    ) -> Option<TierEvent> {
        let Broker {
            shells,
            write_permit,
            ..
        } = &mut self.brokers[broker];
        let shell = &mut shells[machine];
        match effect {
            TierEffect::Acquire(TierPermit::Write) => *write_permit = Some(machine),
            TierEffect::Acquire(_) | TierEffect::TryAcquireSweep => {}
            TierEffect::Release(TierPermit::Write) => {
                assert_eq!(write_permit.take(), Some(machine));
                return None;
            }
            TierEffect::UploadSegment => {
                shell.uploads.push(shell.read.take().unwrap());
                return None;
            }
            TierEffect::CompleteCut { cut, change } => {
                if self
                    .cut
                    .take_if(|pending| Arc::ptr_eq(pending, &cut))
                    .is_some()
                {
                    self.point = Some(change);
                    self.check_safety();
                }
                return None;
            }
            TierEffect::AbandonCut(_) => {
                self.cut = None;
                return None;
            }
            TierEffect::ObjectsRepaired(_)
            | TierEffect::Release(_)
            | TierEffect::CreateCleaner(_)
            | TierEffect::ObjectsCompacted { .. }
            | TierEffect::InheritedObjectsCopied
            | TierEffect::ReportError { .. }
            | TierEffect::ClearError(_) => return None,
            request => {
                if matches!(request, TierEffect::UploadManifest { .. }) {
                    assert_eq!(*write_permit, Some(machine));
                }
                let answer = self.request(&request, |world| world.answer(request.clone()));
                if let Ok(TierEvent::SegmentRead(segment)) = answer {
                    self.brokers[broker].shells[machine].read = Some(segment);
                }
                return Some(answer.unwrap_or_else(TierEvent::Failed));
            }
        }
        Some(TierEvent::Done)
    }
}
