//! Decides when a broker attempts a restore point, for how long, and when it tries again. Every
//! broker has one maker for the schedule, and one for each request. They take turns through a lock.
//!
//! An attempt that times out is dropped in whatever phase it is: the brokers end their pauses and
//! give up their cuts by themselves.

use std::mem;
use std::time::Duration;

use ottla_model::backup::{BackupRequest, PointId};
use ottla_model::error::ApiError;
use ottla_model::{Backoff, Instant};

use super::attempt::PointAttempt;
use super::points::point_age;
use super::{BackupStatus, PointAge, PointEffect, PointInput, refusal};

const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// After so many failed attempts, a partition without a leader is not just in an election.
const ATTEMPTS_WITH_ALL_PARTITIONS: u32 = 5;
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// A scheduled attempt may take as long as a point may be old, and at least so long.
const ATTEMPT_TIMEOUT_MIN: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub struct RestorePointMaker {
    trigger: PointTrigger,
    phase: MakerPhase,
    backoff: Backoff,
}

#[derive(Debug, Clone, Copy)]
enum PointTrigger {
    /// With the limit of a point's age at the last check, if the cluster needed points then.
    Schedule {
        age_limit: Option<Duration>,
    },
    Request {
        deadline: Instant,
        may_retry: bool,
    },
}

#[derive(Debug, Default)]
enum MakerPhase {
    Waiting {
        until: Instant,
    },
    AwaitingLock,
    Attempting {
        attempt: PointAttempt,
        deadline: Instant,
    },
    /// The cluster needs no points any more, and the last point has expired. The points are deleted
    /// before the metadata frees their objects, so that no point in the store lacks objects.
    DeletingLastPoints(PointId),
    ForgettingLastPoints,
    /// The request has its reply.
    #[default]
    Finished,
}

impl RestorePointMaker {
    /// Makes a point whenever the newest has reached half of its permitted age. Never finishes.
    pub fn for_schedule(now: Instant) -> RestorePointMaker {
        RestorePointMaker {
            trigger: PointTrigger::Schedule { age_limit: None },
            phase: MakerPhase::Waiting {
                until: now + CHECK_INTERVAL,
            },
            backoff: Backoff::new(2 * CHECK_INTERVAL, BACKOFF_MAX),
        }
    }

    /// Makes one point, from the first tick on. A read-only store is not worth a retry.
    pub fn for_request(now: Instant, deadline: Instant, is_read_only: bool) -> RestorePointMaker {
        RestorePointMaker {
            trigger: PointTrigger::Request {
                deadline,
                may_retry: !is_read_only,
            },
            phase: MakerPhase::Waiting { until: now },
            backoff: Backoff::new(CHECK_INTERVAL, BACKOFF_MAX),
        }
    }

    pub fn step(&mut self, now: Instant, input: PointInput, effects: &mut Vec<PointEffect>) {
        let is_late = self.timeout().is_some_and(|deadline| deadline <= now);
        self.phase = match (mem::take(&mut self.phase), input) {
            (_, PointInput::Tick) if is_late => self.on_timeout(now, effects),
            (MakerPhase::Waiting { until }, PointInput::Tick) if until <= now => {
                effects.push(PointEffect::AcquireLock);
                MakerPhase::AwaitingLock
            }
            (MakerPhase::AwaitingLock, PointInput::LockAcquired(status)) => {
                self.on_lock(now, &status, effects)
            }
            (
                MakerPhase::Attempting {
                    mut attempt,
                    deadline,
                },
                input,
            ) => {
                attempt.step(now, input, effects);
                match attempt.outcome() {
                    Some(outcome) => self.end_attempt(now, outcome, effects),
                    None => MakerPhase::Attempting { attempt, deadline },
                }
            }
            (phase, PointInput::Tick) => phase,
            (MakerPhase::DeletingLastPoints(last_begun), PointInput::Done) => {
                let kept = None;
                effects.push(PointEffect::Commit(BackupRequest::KeepPoints {
                    last_begun,
                    kept,
                }));
                MakerPhase::ForgettingLastPoints
            }
            (MakerPhase::DeletingLastPoints(_) | MakerPhase::ForgettingLastPoints, input) => {
                self.end_check(now, input.into_result(), effects)
            }
            (phase, input) => panic!("{phase:?} does not await {input:?}"),
        };
        self.check_invariants();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        let own = match &self.phase {
            MakerPhase::Waiting { until } => Some(*until),
            MakerPhase::Attempting { attempt, .. } => attempt.next_deadline(),
            _ => None,
        };
        own.into_iter().chain(self.timeout()).min()
    }

    /// The schedule never ends, and a request only makes a point, within its deadline.
    pub fn check_invariants(&self) {
        match (self.trigger, &self.phase) {
            (PointTrigger::Schedule { .. }, MakerPhase::Finished) => panic!("the schedule ended"),
            (
                PointTrigger::Request { .. },
                MakerPhase::DeletingLastPoints(_) | MakerPhase::ForgettingLastPoints,
            ) => panic!("a request deletes all points"),
            (PointTrigger::Request { deadline, .. }, MakerPhase::Waiting { until }) => {
                assert!(
                    self.backoff.attempts() == 0 || *until < deadline,
                    "a retry is too late"
                );
            }
            (_, MakerPhase::Attempting { attempt, .. }) => {
                assert_eq!(attempt.outcome(), None, "the lock outlives its attempt");
            }
            _ => {}
        }
    }

    /// When the work under way is given up.
    fn timeout(&self) -> Option<Instant> {
        match (&self.phase, self.trigger) {
            (MakerPhase::Attempting { deadline, .. }, _) => Some(*deadline),
            (MakerPhase::AwaitingLock, PointTrigger::Request { deadline, .. }) => Some(deadline),
            _ => None,
        }
    }

    fn on_lock(
        &mut self,
        now: Instant,
        status: &BackupStatus,
        effects: &mut Vec<PointEffect>,
    ) -> MakerPhase {
        let deadline = match &mut self.trigger {
            PointTrigger::Request { deadline, .. } => *deadline,
            PointTrigger::Schedule { age_limit } => {
                *age_limit = status.age.map(|age| age.limit);
                let is_due = |PointAge { age, limit }| age >= limit / 2;
                match status.age {
                    _ if !status.is_first_broker => return self.end_check(now, Ok(()), effects),
                    Some(age) if is_due(age) || status.needs_first_own_point => {
                        now + age.limit.max(ATTEMPT_TIMEOUT_MIN)
                    }
                    Some(_) => return self.end_check(now, Ok(()), effects),
                    None => return self.expire_last_points(now, status, effects),
                }
            }
        };
        let skips_offline = self.backoff.attempts() >= ATTEMPTS_WITH_ALL_PARTITIONS;
        let attempt = PointAttempt::begin(status.random, status.wall_time, skips_offline, effects);
        MakerPhase::Attempting { attempt, deadline }
    }

    /// Once no further points are due, all points expire with the last.
    fn expire_last_points(
        &mut self,
        now: Instant,
        status: &BackupStatus,
        effects: &mut Vec<PointEffect>,
    ) -> MakerPhase {
        let is_expired = |id| point_age(id, status.wall_time) >= status.point_retention;
        match status.last_begun {
            Some(last) if status.is_registered && is_expired(last) => {
                let before = last.offset.next();
                effects.push(PointEffect::DeletePoints { before });
                MakerPhase::DeletingLastPoints(last)
            }
            _ => self.end_check(now, Ok(()), effects),
        }
    }

    fn on_timeout(&mut self, now: Instant, effects: &mut Vec<PointEffect>) -> MakerPhase {
        let error = refusal("timed out waiting for uploads to the object store");
        self.end_attempt(now, Err(error), effects)
    }

    fn end_attempt(
        &mut self,
        now: Instant,
        outcome: Result<PointId, ApiError>,
        effects: &mut Vec<PointEffect>,
    ) -> MakerPhase {
        let PointTrigger::Request {
            deadline,
            may_retry,
        } = self.trigger
        else {
            return self.end_check(now, outcome.map(drop), effects);
        };
        effects.push(PointEffect::ReleaseLock);
        if outcome.is_err() && may_retry {
            // A retry needs as much time as it has waited.
            let wait = self.backoff.on_failure();
            if now + 2 * wait < deadline {
                return MakerPhase::Waiting { until: now + wait };
            }
        }
        let reply = outcome.map_err(|error| refusal(error.message));
        effects.push(PointEffect::Reply(reply));
        MakerPhase::Finished
    }

    /// Ends a check of the schedule. Several retries fit into the permitted age of a point.
    fn end_check(
        &mut self,
        now: Instant,
        result: Result<(), ApiError>,
        effects: &mut Vec<PointEffect>,
    ) -> MakerPhase {
        let wait_max = match self.trigger {
            PointTrigger::Schedule {
                age_limit: Some(limit),
            } => (limit / 4).max(CHECK_INTERVAL),
            _ => BACKOFF_MAX,
        };
        let wait = match result {
            Ok(()) => {
                self.backoff.on_success();
                CHECK_INTERVAL
            }
            Err(_) => self.backoff.on_failure().min(wait_max),
        };
        effects.extend([PointEffect::ReportCheck(result), PointEffect::ReleaseLock]);
        MakerPhase::Waiting { until: now + wait }
    }
}
