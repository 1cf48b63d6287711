//! How tiered storage is doing, for health and metrics. It is measured without the store.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_broker_core::tier::Activity;
use ottla_model::error::ApiError;
use ottla_model::units::{show_bytes_about, show_duration};
use ottla_model::{Instant, TopicIdPartition};

use super::Tiering;

/// Health warns of uploads that are due for longer.
const LAG_WARNING: Duration = Duration::from_secs(30);
/// How long health shows an error.
const ERROR_SHOWN: Duration = Duration::from_secs(60);
/// The most errors that are shown, and logged in an interval.
const ERRORS_MAX: usize = 8;
const YEAR: Duration = Duration::from_secs(365 * 86_400);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub struct Status {
    /// Of all replicas here.
    pub backlog_bytes: u64,
    /// Of the partitions led here.
    pub remote_bytes: u64,
    /// For how long the oldest upload has been due.
    pub lag: Duration,
    /// Until the first log directory is full, if the backlog keeps growing.
    pub(super) disk_time_left: Option<Duration>,
    /// When each was logged, with its text until it is resolved.
    errors: BTreeMap<(Option<TopicIdPartition>, Activity), (Instant, Option<String>)>,
}

impl Status {
    /// At most a year.
    pub fn disk_lasts(&self) -> Duration {
        self.disk_time_left.map_or(YEAR, |it| it.min(YEAR))
    }
}

impl Tiering {
    pub(super) fn report(
        &self,
        activity: Activity,
        id: Option<TopicIdPartition>,
        error: &ApiError,
    ) {
        let image = self.image.current();
        let name = id.and_then(|id| {
            Some(format!(
                "{}-{}: ",
                image.topic(id.topic)?.name,
                id.partition
            ))
        });
        let error = name.unwrap_or_default() + &error.message;
        let (errors, now) = (&mut self.status.lock().errors, self.clock.now());
        let is_recent = |at: Instant| now.since(at) < LOG_INTERVAL;
        if errors.len() >= ERRORS_MAX {
            errors.retain(|_, (at, _)| is_recent(*at));
        }
        if let Some((_, text)) = errors.get_mut(&(id, activity)).filter(|it| is_recent(it.0)) {
            *text = Some(error);
        } else if errors.len() < ERRORS_MAX {
            tracing::warn!(?activity, error, "tiered storage failed, and is retried");
            errors.insert((id, activity), (now, Some(error)));
        }
    }

    pub(super) fn resolve(&self, activity: Activity, id: Option<TopicIdPartition>) {
        if let Some((_, text)) = self.status.lock().errors.get_mut(&(id, activity)) {
            *text = None;
        }
    }

    /// In sentences for people.
    pub fn problems(&self) -> Vec<String> {
        let (status, now) = (self.status.lock(), self.clock.now());
        let errors = status
            .errors
            .values()
            .filter(|(at, _)| now.since(*at) < ERROR_SHOWN);
        let mut problems = Vec::from_iter(errors.filter_map(|(_, text)| text.clone()));
        problems.dedup();
        if status.lag > LAG_WARNING || (status.lag.as_secs() > 0 && !problems.is_empty()) {
            let lag = show_duration(Duration::from_secs(status.lag.as_secs()));
            let bytes = show_bytes_about(status.backlog_bytes);
            let left = match status.disk_lasts() {
                YEAR => "more than a year".to_owned(),
                left => show_duration(Duration::from_secs(left.as_secs())),
            };
            let text = format!("uploads are {lag} and {bytes} behind; the disk lasts {left}");
            problems.insert(0, text);
        }
        problems
    }
}
