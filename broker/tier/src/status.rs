//! How tiered storage is doing, for health and metrics. It is measured without the store.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_broker_core::tier::{Activity, LeaderLog, LostObject};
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
    /// For each partition led here that has lost objects: their number, and a warning.
    pub lost: Vec<(usize, String)>,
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

pub(super) fn describe_loss(log: &LeaderLog, lost: &[LostObject]) -> Option<(usize, String)> {
    let first = lost.iter().min_by_key(|it| it.offsets.start)?;
    let end = lost.iter().map(|it| it.offsets.end).max()?;
    let (topic, partition) = (&log.topic, log.id.partition);
    let more = match lost.len() - 1 {
        0 => String::new(),
        count => format!(", and so are those of {count} more objects below offset {end}"),
    };
    let text = format!(
        "{topic}-{partition}: offsets {} to {} are lost{more}: {}, and the disks lack its records; \
         put an intact copy back, or delete all earlier records with `ottla topic trim {topic} \
         --partition {partition} --before-offset {end}`",
        first.offsets.start,
        first.offsets.end.0 - 1,
        first.description
    );
    Some((lost.len(), text))
}

impl Tiering {
    /// Why this broker cannot write to its store, if that has lasted for some seconds.
    pub fn store_problem(&self) -> Option<String> {
        let (_, text) = self
            .status
            .lock()
            .errors
            .get(&(None, Activity::Check))?
            .clone();
        text.filter(|_| !self.bucket.is_writable())
    }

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
        } else if errors.len() < ERRORS_MAX || activity == Activity::Check {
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
        let lost = status
            .lost
            .iter()
            .take(ERRORS_MAX)
            .map(|(_, text)| text.clone());
        let mut problems = Vec::from_iter(lost.chain(errors.filter_map(|(_, text)| text.clone())));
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
