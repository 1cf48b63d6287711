//! How a leader gets its state. It reads the stored progress, which fences earlier leaders. Without
//! any, it applies `share.auto.offset.reset`. Then it cuts off what the log no longer has. After a
//! failure, the load begins again with the read.

use ottla_model::config::OffsetReset;
use ottla_model::{ErrorCode, Instant, LeaderEpoch, Offset, TimestampMs};

use super::{LeaderEffects, LeaderWarning, Phase, RETRY_BACKOFF, Serving, SharePartitionLeader};
use crate::groups::{StateCall, StateReply};
use crate::partition::Partition;
use crate::share::{Now, Progress, SharePartition};

/// One is under way at a time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadRequest {
    ReadState(StateCall),
    FindOffset(StartPosition),
    /// See [`valid_log_end`].
    FindValidEnd {
        log_epoch: LeaderEpoch,
    },
    /// The next [`super::LeaderInput::Load`] is due then.
    RetryAt(Instant),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadAnswer {
    State(StateReply),
    /// `None` if the log has no record at the position.
    Offset(Option<Offset>),
    ValidEnd(Offset),
    /// The coordinator or the log has not answered.
    Failed,
}

/// Where a group without progress begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartPosition {
    Earliest,
    Latest,
    Time(TimestampMs),
}

#[derive(Debug)]
pub(super) enum LoadPhase {
    Waiting,
    ReadingState,
    /// The search by time needs the log's end first, so that no record slips in between.
    FindingEnd {
        state_epoch: i64,
        since: TimestampMs,
    },
    FindingStart {
        state_epoch: i64,
        fallback: Option<Offset>,
    },
    Validating {
        state_epoch: i64,
        progress: Progress,
    },
}

/// Up to where the log still has the offsets that a leader of `log_epoch` delivered. `None` while
/// the replica cannot tell.
pub fn valid_log_end(
    replica: &Partition,
    leader_epoch: LeaderEpoch,
    log_epoch: LeaderEpoch,
) -> Option<Offset> {
    let log_end = replica.fetch_bounds(Some(leader_epoch)).ok()?.log_end;
    let of_epoch = replica
        .end_offset_for_epoch(log_epoch)
        .filter(|_| log_epoch.0 >= 0);
    (!replica.is_behind_earlier_run()).then(|| of_epoch.map_or(log_end, |(_, end)| end))
}

impl SharePartitionLeader {
    pub(super) fn begin_load(&mut self, serial: i64, effects: &mut LeaderEffects) {
        if matches!(self.phase, Phase::Loading(LoadPhase::Waiting)) {
            self.phase = Phase::Loading(LoadPhase::ReadingState);
            effects.load = Some(LoadRequest::ReadState(StateCall {
                id: self.id,
                stamp: self.stamp(serial),
                write: None,
            }));
        }
    }

    pub(super) fn on_load_answer(
        &mut self,
        now: Now<'_>,
        answer: LoadAnswer,
        effects: &mut LeaderEffects,
    ) {
        let Phase::Loading(phase) = &mut self.phase else {
            return;
        };
        let retry = (
            LoadPhase::Waiting,
            LoadRequest::RetryAt(now.time + RETRY_BACKOFF),
        );
        let (next, request) = match (&*phase, answer) {
            (LoadPhase::ReadingState, LoadAnswer::State(Err(code))) => {
                let reason = match code {
                    // The coordinator has no state for the partition.
                    ErrorCode::FencedStateEpoch => ErrorCode::UnknownTopicOrPartition,
                    _ => ErrorCode::NotLeaderOrFollower,
                };
                return self.end(reason, effects);
            }
            (LoadPhase::ReadingState, LoadAnswer::State(Ok((state_epoch, stored)))) => match stored
            {
                Some(progress) => validate(state_epoch, progress),
                None => reset(now, state_epoch),
            },
            (&LoadPhase::FindingEnd { state_epoch, since }, LoadAnswer::Offset(end)) => {
                find_start(state_epoch, StartPosition::Time(since), end)
            }
            (
                &LoadPhase::FindingStart {
                    state_epoch,
                    fallback,
                },
                LoadAnswer::Offset(found),
            ) => found
                .or(fallback)
                .map_or(retry, |start| validate(state_epoch, Progress::at(start))),
            (
                LoadPhase::Validating {
                    state_epoch,
                    progress,
                },
                LoadAnswer::ValidEnd(end),
            ) => {
                let (from, to) = (progress.next, end);
                effects.warning = (to < from).then_some(LeaderWarning::Rewound { from, to });
                effects.note_failed_records(now.config);
                effects.wakes_members = true;
                let partition = SharePartition::load(now, progress, end);
                self.phase = Phase::Serving(Serving::new(partition, *state_epoch));
                return;
            }
            _ => retry,
        };
        *phase = next;
        effects.load = Some(request);
    }
}

fn reset(now: Now<'_>, state_epoch: i64) -> (LoadPhase, LoadRequest) {
    match now.config.offset_reset {
        OffsetReset::Earliest => find_start(state_epoch, StartPosition::Earliest, None),
        OffsetReset::Latest => find_start(state_epoch, StartPosition::Latest, None),
        OffsetReset::ByDuration(age) => {
            let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
            let since = TimestampMs(now.wall.0.saturating_sub(age_ms).max(0));
            let phase = LoadPhase::FindingEnd { state_epoch, since };
            (phase, LoadRequest::FindOffset(StartPosition::Latest))
        }
    }
}

fn find_start(
    state_epoch: i64,
    position: StartPosition,
    fallback: Option<Offset>,
) -> (LoadPhase, LoadRequest) {
    let phase = LoadPhase::FindingStart {
        state_epoch,
        fallback,
    };
    (phase, LoadRequest::FindOffset(position))
}

fn validate(state_epoch: i64, progress: Progress) -> (LoadPhase, LoadRequest) {
    let log_epoch = progress.log_epoch;
    let phase = LoadPhase::Validating {
        state_epoch,
        progress,
    };
    (phase, LoadRequest::FindValidEnd { log_epoch })
}
