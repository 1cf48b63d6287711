//! One mirrored partition in one leader epoch: its copier, and who fetches it.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_core::mirror::{Copier, LocalCopy, Meter, StopReason};
use ottla_broker_core::partition::{Input, Mirrored};
use ottla_broker_replicas::replica::Replica;
use ottla_model::mirror::PartitionProgress;
use ottla_model::{Backoff, Instant, LeaderEpoch, Offset, TopicId};
use parking_lot::Mutex;

use crate::source::{SourceError, SourcePartition};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));

pub(super) struct Copy {
    pub replica: Arc<Replica>,
    pub topic: String,
    pub source_id: Option<TopicId>,
    pub epoch: LeaderEpoch,
    pub state: Mutex<State>,
}

pub(super) struct State {
    pub copier: Copier,
    pub meter: Meter,
    /// Whether the topic is to be fetched.
    pub is_active: bool,
    /// The leader at the source, whose fetcher has this copy.
    pub source: Option<SourcePartition>,
    /// Changes whenever a response under way becomes outdated.
    pub ticket: u64,
    /// When the leader is looked for next, while there is none.
    pub retry_at: Option<Instant>,
    /// Why the topic is to be stopped.
    pub stop: Option<String>,
    /// Where the last append began, and when.
    pub last_append: Option<(Offset, Instant)>,
    error: Option<String>,
    backoff: Backoff,
    since: Option<Instant>,
}

impl Default for State {
    fn default() -> State {
        State {
            copier: Copier::default(),
            meter: Meter::default(),
            is_active: false,
            source: None,
            ticket: 0,
            retry_at: None,
            stop: None,
            last_append: None,
            error: None,
            backoff: RETRY_BACKOFF,
            since: None,
        }
    }
}

impl State {
    /// Starts anew, or ends fetching. What the source last said is kept for the status.
    pub fn set_active(&mut self, now: Instant, is_active: bool) {
        self.since.get_or_insert(now);
        if std::mem::replace(&mut self.is_active, is_active) != is_active {
            self.copier.restart();
            (self.source, self.stop, self.error) = (None, None, None);
            (self.retry_at, self.backoff) = (None, RETRY_BACKOFF);
            self.ticket += 1;
        }
    }

    pub fn assign(&mut self, source: SourcePartition) {
        if self.source != Some(source) {
            (self.source, self.retry_at) = (Some(source), None);
            self.ticket += 1;
        }
    }

    pub fn succeeded(&mut self) {
        self.error = None;
        self.backoff.on_success();
    }

    /// Takes the copy from its fetcher until the source's metadata is read again.
    pub fn failed(&mut self, now: Instant, error: String) {
        self.retry_at = Some(now + self.backoff.on_failure());
        (self.source, self.error) = (None, Some(error));
        self.ticket += 1;
    }

    /// The same, and stops the topic if such reasons persist.
    pub fn suspect(&mut self, now: Instant, reason: &StopReason) {
        if self.copier.is_confirmed(now) {
            self.stop = Some(reason.to_string());
        }
        self.failed(now, reason.to_string());
    }

    pub fn source_failed(&mut self, now: Instant, error: &SourceError) {
        match error {
            SourceError::OtherCluster { .. } => {
                self.suspect(now, &StopReason::OtherCluster(error.to_string()));
            }
            _ => self.failed(now, format!("the source: {error}")),
        }
    }
}

impl Copy {
    pub fn local(&self) -> LocalCopy {
        self.replica.with_core(|core| LocalCopy {
            start: core.log_start(),
            high_watermark: core.high_watermark(),
            end: core.log_end(),
            epoch: self.epoch,
        })
    }

    /// Returns false if the log has refused the batches.
    pub fn append(&self, state: &mut State, now: Instant, mirrored: Mirrored) -> bool {
        let from = mirrored.headers.first().map(|it| it.base_offset);
        let admitted = self.replica.dir().admit(mirrored.batches.len());
        let appended = admitted.map_err(|error| error.message).and_then(|()| {
            let appended = self.replica.append_mirrored(mirrored);
            appended.map_err(|fault| fault.to_string())
        });
        match appended {
            Ok(()) => state.last_append = from.map(|from| (from, now)),
            Err(error) => {
                state.copier.forget_position();
                state.failed(now, error);
                return false;
            }
        }
        true
    }

    /// Deletes what the source has deleted, as far as it is committed here.
    pub fn follow_start(&self, state: &State) {
        let (from, local) = (state.copier.wanted_start(), self.local());
        if from.min(local.high_watermark) > local.start {
            self.replica.step(Input::Retain { from });
        }
    }

    /// With how long it has been behind, as far as this broker knows.
    pub fn progress(&self, now: Instant) -> (PartitionProgress, Duration) {
        let (end, open) = self.replica.with_core(|core| {
            let open = core.producers().map(|it| it.in_transaction().len());
            (core.latest_offset().ok(), open.unwrap_or(0))
        });
        let log_start = self.local().start;
        let mut state = self.state.lock();
        state.copier.note_committed(end.unwrap_or_default());
        let synced_at = state.copier.synced_at();
        let mut progress = PartitionProgress {
            end,
            source_end: state.copier.source_end(),
            start: Some(log_start.max(state.copier.wanted_start())),
            synced_age: synced_at.map(|at| now.since(at)),
            has_caught_up: state.copier.has_caught_up(),
            open_transactions: open,
            error: state.error.clone(),
            ..PartitionProgress::new(self.replica.id)
        };
        if state.source.is_some() {
            let rates = state.meter.rates(now, progress.lag().unwrap_or(0));
            (progress.gain_per_second, progress.bytes_per_second) = rates;
        }
        let behind_since = synced_at.or(state.since).unwrap_or(now);
        (progress, now.since(behind_since))
    }
}
