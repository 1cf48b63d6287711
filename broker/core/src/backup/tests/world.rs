//! A model of a cluster: its controller, its restore points, and two brokers. Partitions 0 and 1
//! have records, 2 has the transactions' coordinator, and 3 has the groups' coordinator.

mod brokers;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_model::backup::{Backup, BackupRequest, CaptureStep, Captured, PointId};
use ottla_model::error::ApiError;
use ottla_model::mirror::MirroredGroup;
use ottla_model::tier::TierChange;
use ottla_model::{
    ClusterId, ErrorCode, Instant, LeaderEpoch, MetadataOffset, NodeId, Offset, PartitionIndex,
    TimestampMs, TopicId, TopicIdPartition, TopicName,
};

use crate::backup::*;
use crate::tier::Cut;

pub const PARTITIONS: usize = 4;
const TRANSACTIONS: usize = 2;
const GROUPS: usize = 3;
const RETENTION: Duration = Duration::from_secs(45);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    LeaderChange(usize),
    /// The old leader believes to lead for another second.
    UnnoticedLeaderChange(usize),
    /// The other broker becomes the first active broker. The attempt under way goes on.
    MakerChange,
    /// The next request fails without an effect.
    Refusal,
    /// The next request has its effect, and its answer is lost.
    LostAnswer,
    /// The next request arrives after the brokers have ended their pauses.
    Delay,
}

#[derive(Default)]
struct Broker {
    maker: Option<RestorePointMaker>,
    effects: VecDeque<PointEffect>,
    /// The attempt for which the coordinator is paused, its epoch, and the pause.
    pause: Option<(u64, LeaderEpoch, CommitPause)>,
    cuts: LogCuts,
}

/// What the brokers did for one attempt, whatever they have answered.
#[derive(Default)]
struct Evidence {
    /// The leader epochs in which offsets were read and logs were cut.
    epochs: Vec<(usize, LeaderEpoch)>,
    was_unpaused: bool,
    /// The leader epochs when the point began.
    snapshot: [LeaderEpoch; PARTITIONS],
}

pub struct World {
    pub now: Instant,
    pub steps: usize,
    pub fault: Option<(usize, Fault)>,
    /// Requests fail while this holds for them.
    pub fails: fn(&PointEffect) -> bool,
    pub are_uploads_stuck: bool,
    pub age_limit: Option<Duration>,
    pub backup: Backup,
    pub points: BTreeSet<PointId>,
    pub reply: Option<Result<PointId, ApiError>>,
    pub history: Vec<(Instant, PointEffect)>,
    /// The leader of a partition follows from its index and its epoch.
    epochs: [LeaderEpoch; PARTITIONS],
    /// A partition whose previous leader goes on until some time.
    stale_leader: Option<(usize, Instant)>,
    first_broker: usize,
    brokers: [Broker; 2],
    /// By the broker that makes the attempt.
    evidence: [Evidence; 2],
    metadata_offset: i64,
}

pub fn partition(index: usize) -> TopicIdPartition {
    TopicIdPartition {
        topic: TopicId::ZERO,
        partition: PartitionIndex(index as i32),
    }
}

pub fn cut(leader_epoch: LeaderEpoch) -> Arc<Cut> {
    Arc::new(Cut {
        leader_epoch,
        stable: Offset(0),
        end: Offset(0),
        aborted: Vec::new(),
        markers: Default::default(),
    })
}

impl World {
    pub fn on_schedule() -> World {
        let broker = || Broker {
            maker: Some(RestorePointMaker::for_schedule(Instant::ZERO)),
            ..Broker::default()
        };
        World {
            now: Instant::ZERO,
            steps: 0,
            fault: None,
            fails: |_| false,
            are_uploads_stuck: false,
            age_limit: Some(Duration::from_secs(60)),
            backup: Backup::default(),
            points: BTreeSet::new(),
            reply: None,
            history: Vec::new(),
            epochs: [LeaderEpoch(0); PARTITIONS],
            stale_leader: None,
            first_broker: 0,
            brokers: [broker(), broker()],
            evidence: Default::default(),
            metadata_offset: 0,
        }
    }

    pub fn on_request(timeout: Duration) -> World {
        let (mut world, now) = (World::on_schedule(), Instant::ZERO);
        world.brokers = Default::default();
        world.brokers[0].maker = Some(RestorePointMaker::for_request(now, now + timeout, false));
        world
    }

    pub fn count(&self, is_counted: fn(&PointEffect) -> bool) -> usize {
        self.times_of(is_counted).len()
    }

    pub fn times_of(&self, is_wanted: fn(&PointEffect) -> bool) -> Vec<Instant> {
        let wanted = self.history.iter().filter(|(_, effect)| is_wanted(effect));
        wanted.map(|(at, _)| *at).collect()
    }

    pub fn age_of(&self, point: PointId) -> Duration {
        Duration::from_millis((self.wall_time().0 - point.time.0) as u64)
    }

    pub fn are_commits_resumed(&self) -> bool {
        self.brokers.iter().all(|broker| broker.pause.is_none())
    }

    pub fn run_for(&mut self, duration: Duration) {
        let end = self.now + duration;
        loop {
            let is_busy = (0..2).filter(|broker| self.carry_out_next(*broker)).count() > 0;
            let makers = self
                .brokers
                .iter()
                .filter_map(|broker| broker.maker.as_ref());
            match makers.filter_map(RestorePointMaker::next_deadline).min() {
                Some(deadline) if deadline <= self.now => {}
                _ if is_busy => continue,
                Some(deadline) if deadline <= end => self.pass_time(deadline.since(self.now)),
                _ => return,
            }
            (0..2).for_each(|broker| self.deliver(broker, PointInput::Tick));
        }
    }

    fn wall_time(&self) -> TimestampMs {
        TimestampMs(self.now.since(Instant::ZERO).as_millis() as i64)
    }

    fn pass_time(&mut self, duration: Duration) {
        self.now = self.now + duration;
        for broker in &mut self.brokers {
            let mut effects = Vec::new();
            if let Some((_, _, pause)) = &mut broker.pause {
                pause.step(self.now, PauseInput::Tick, &mut effects);
            }
            broker
                .pause
                .take_if(|_| effects == [PauseEffect::ResumeCommits]);
        }
    }

    fn deliver(&mut self, broker: usize, input: PointInput) {
        let (broker, mut effects) = (&mut self.brokers[broker], Vec::new());
        if let Some(maker) = &mut broker.maker {
            maker.step(self.now, input, &mut effects);
        }
        if effects.contains(&PointEffect::ReleaseLock) {
            broker.effects.clear();
        }
        broker.effects.extend(effects);
    }

    fn carry_out_next(&mut self, maker: usize) -> bool {
        let Some(effect) = self.brokers[maker].effects.pop_front() else {
            return false;
        };
        self.history.push((self.now, effect.clone()));
        let input = match effect {
            PointEffect::AcquireLock => PointInput::LockAcquired(self.status(maker)),
            PointEffect::ReadCluster => {
                self.evidence[maker] = Evidence::default();
                PointInput::Metadata(self.metadata())
            }
            PointEffect::SnapshotMetadata => {
                self.evidence[maker].snapshot = self.epochs;
                PointInput::Metadata(self.metadata())
            }
            PointEffect::Reply(reply) => {
                assert_eq!(self.reply.replace(reply), None);
                return true;
            }
            PointEffect::ReleaseLock
            | PointEffect::PointMade(_)
            | PointEffect::PruningFailed(_)
            | PointEffect::ReportCheck(_) => return true,
            PointEffect::Capture {
                broker,
                step,
                attempt,
                ..
            } => {
                let take = |world: &mut World| world.take_step(maker, broker, step, attempt);
                let result = self.request(&effect, take);
                PointInput::Captured { broker, result }
            }
            _ => {
                let answer = self.request(&effect, |world| world.answer(maker, &effect));
                answer.unwrap_or_else(PointInput::Failed)
            }
        };
        self.deliver(maker, input);
        true
    }

    /// One step of the story: a request to a broker, the store or the controller.
    fn request<T>(
        &mut self,
        effect: &PointEffect,
        answer: impl FnOnce(&mut World) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let fault = self.fault.take_if(|(step, _)| *step == self.steps);
        let fault = fault.map(|(_, fault)| fault);
        self.steps += 1;
        self.pass_time(Duration::from_millis(10));
        match fault {
            Some(Fault::LeaderChange(index)) => {
                self.epochs[index] = self.epochs[index].next();
                for broker in &mut self.brokers {
                    broker.pause.take_if(|_| index == TRANSACTIONS);
                }
            }
            Some(Fault::UnnoticedLeaderChange(index)) => {
                self.epochs[index] = self.epochs[index].next();
                self.stale_leader = Some((index, self.now + Duration::from_secs(1)));
            }
            Some(Fault::MakerChange) => self.first_broker = 1,
            Some(Fault::Delay) => self.pass_time(Duration::from_millis(2_500)),
            _ => {}
        }
        let error = || ApiError::new(ErrorCode::StorageError, "away");
        if fault == Some(Fault::Refusal) || (self.fails)(effect) {
            return Err(error());
        }
        let answer = answer(self);
        if let Some(kept) = self
            .backup
            .kept
            .filter(|kept| self.age_of(kept.newest) < RETENTION)
        {
            assert!(self.points.contains(&kept.oldest), "{kept:?}");
            assert!(self.points.contains(&kept.newest), "{kept:?}");
        }
        match fault {
            Some(Fault::LostAnswer) => Err(error()),
            _ => answer,
        }
    }

    fn status(&self, broker: usize) -> BackupStatus {
        let age = self.backup.kept.map(|kept| self.age_of(kept.newest));
        BackupStatus {
            wall_time: self.wall_time(),
            random: self.history.len() as u64,
            is_first_broker: broker == self.first_broker,
            is_registered: true,
            age: self.age_limit.map(|limit| PointAge {
                age: age.unwrap_or(limit),
                limit,
            }),
            needs_first_own_point: false,
            last_begun: self.backup.last_begun,
            point_retention: RETENTION,
        }
    }

    fn metadata(&self) -> PointMetadata {
        let describe = |index| PointPartition {
            id: partition(index),
            topic: TopicName::new("t").unwrap(),
            has_leader: true,
            leader_epoch: self.epochs[index],
        };
        PointMetadata {
            backup: self.backup,
            point_retention: RETENTION,
            active_brokers: vec![NodeId(0), NodeId(1)],
            partitions: (0..PARTITIONS).map(describe).collect(),
        }
    }

    fn answer(&mut self, maker: usize, effect: &PointEffect) -> Result<PointInput, ApiError> {
        match effect {
            PointEffect::ListPoints => return Ok(PointInput::PointsListed(self.points.clone())),
            PointEffect::Commit(BackupRequest::BeginPoint(time)) => {
                self.metadata_offset += 1;
                self.backup.last_begun = Some(PointId {
                    cluster: ClusterId::ZERO,
                    offset: MetadataOffset(self.metadata_offset),
                    time: *time,
                });
            }
            PointEffect::Commit(BackupRequest::KeepPoints { last_begun, kept }) => {
                if self.backup.last_begun != Some(*last_begun) {
                    return Err(refusal("the restore points have changed meanwhile"));
                }
                self.backup.kept = *kept;
                self.backup.last_begun = kept.and(self.backup.last_begun);
            }
            PointEffect::SaveSchemas(_) => {}
            PointEffect::WritePoint { id, captured } => {
                self.evidence[maker].check(captured);
                self.points.insert(*id);
            }
            PointEffect::DeletePoints { before } => self.points.retain(|id| id.offset >= *before),
            other => panic!("{other:?}"),
        }
        Ok(PointInput::Done)
    }
}

impl Evidence {
    fn check(&self, point: &Captured) {
        assert!(!self.was_unpaused, "a transaction may be committed in part");
        for (index, epoch) in &self.epochs {
            assert_eq!(
                *epoch, self.snapshot[*index],
                "partition {index} had another leader"
            );
        }
        let partitions = BTreeSet::from_iter(point.partitions.iter().map(|change| change.id));
        assert_eq!(partitions, BTreeSet::from([0, 1].map(partition)));
        assert_eq!((point.partitions.len(), point.groups.len()), (2, 1));
    }
}
