//! The broker's metrics over the last 24 hours, as far as a caller may see them.

mod disk_scan;
mod sampler;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::blocking::read_blocking;
use ottla_broker_core::timeseries::{
    LATENCY_BUCKETS, MarkKind, Metric, RETENTION, Reading, Selection, Subject, TimeSeries,
};
use ottla_broker_service::groups::{self, may_describe_topic};
use ottla_broker_service::lookup::{self, TopicRef};
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Instant, TopicId};
use ottla_shell::Clock;
use ottla_shell::metrics::Histogram;
use parking_lot::Mutex;

use super::Broker;
pub use sampler::run;

/// The series of a broker, with their clock.
pub struct Recorder {
    clock: Clock,
    /// The wall-clock time at the start of `clock`. It aligns the steps of all brokers; later
    /// jumps of the wall clock have no effect.
    origin: Duration,
    series: Mutex<TimeSeries>,
}

impl Recorder {
    pub fn new(clock: Clock) -> Recorder {
        let wall = Duration::from_millis(clock.wall().0.unsigned_abs());
        let origin = wall.saturating_sub(clock.now().since(Instant::ZERO));
        let mut bounds_ms = [f32::INFINITY; LATENCY_BUCKETS];
        for (bound, (seconds, _)) in bounds_ms.iter_mut().zip(Histogram::default().buckets()) {
            *bound = (seconds * 1e3) as f32;
        }
        Recorder {
            clock,
            origin,
            series: Mutex::new(TimeSeries::new(origin, bounds_ms)),
        }
    }

    fn now(&self) -> Duration {
        self.origin + self.clock.now().since(Instant::ZERO)
    }
}

/// What series are about.
#[derive(Debug, Clone)]
pub enum Scope {
    All,
    Topic(String),
    Group(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedMark {
    pub step: usize,
    pub kind: MarkKind,
    pub names: Vec<String>,
    pub has_more: bool,
}

/// Series over the same steps, the oldest first.
#[derive(Debug)]
pub struct Described {
    pub step: Duration,
    /// How long ago the last step began.
    pub newest_age: Duration,
    pub sampled: Vec<bool>,
    pub values: BTreeMap<Metric, Vec<Option<f64>>>,
    pub marks: Vec<NamedMark>,
    /// Whether series of the scope are missing because of a limit.
    pub drops_topics: bool,
    pub drops_groups: bool,
}

/// The series of a scope. Only topics and groups count that the caller may describe.
pub async fn describe(
    broker: &Arc<Broker>,
    caller: Caller,
    scope: Scope,
    range: Duration,
) -> Result<Described, ApiError> {
    if range.is_zero() || range > RETENTION {
        let message = format!("the range must be 1 to {} seconds", RETENTION.as_secs());
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("range_seconds"));
    }
    let image = broker.image.current();
    let (topic, group) = match scope {
        Scope::All => (None, None),
        Scope::Topic(name) => {
            broker.permit(&caller, Operation::Describe, Resource::topic(&name))?;
            (Some(lookup::topic(&image, TopicRef::Name(&name))?.id), None)
        }
        Scope::Group(name) => {
            broker.permit(&caller, Operation::Describe, Resource::group(&name))?;
            (None, Some(name))
        }
    };
    let broker = Arc::clone(broker);
    // It may add up thousands of series.
    read_blocking(move || read(&broker, &caller, &image, topic, group.as_deref(), range)).await
}

fn read(
    broker: &Broker,
    caller: &Caller,
    image: &MetadataImage,
    topic: Option<TopicId>,
    group: Option<&str>,
    range: Duration,
) -> Described {
    let is_all = topic.is_none() && group.is_none();
    let sees_all = broker.sees_all_topics(caller);
    let counts = |id: TopicId| match (topic, image.topic(id)) {
        (Some(topic), _) => id == topic,
        (None, Some(it)) => sees_all || may_describe_topic(broker, caller, it.name.as_str()),
        (None, None) => false,
    };
    let is_internal = |id| image.topic(id).is_some_and(|it| it.name.is_internal());
    let series = broker.recorder.series.lock();
    let reading = series.read(&Selection {
        range,
        uses_total: is_all && sees_all,
        traffic_of: &|id| group.is_none() && counts(id) && !(is_all && is_internal(id)),
        lag_of: &|name| match group {
            Some(group) => **name == *group,
            None => broker.permits(caller, Operation::Describe, Resource::group(name)),
        },
        lag_in: &counts,
    });
    let is_here = |id| {
        let mut partitions = image.topic(id).into_iter().flat_map(|it| it.iter());
        partitions.any(|(_, it)| it.replicas.contains(&broker.config.node_id))
    };
    let lacks_topic = match topic {
        Some(id) => !series.has_topic(id) && is_here(id),
        None => is_all && !sees_all,
    };
    let lacks_group = |name| !series.has_group(name) && groups::shard(&broker.groups, name).is_ok();
    Described {
        marks: named_marks(image, &reading),
        step: reading.step,
        newest_age: broker.recorder.now().saturating_sub(reading.newest),
        sampled: reading.sampled,
        values: reading.values,
        drops_topics: series.is_full_of_topics() && lacks_topic,
        drops_groups: series.drops_groups() && group.is_none_or(lacks_group),
    }
}

fn named_marks(image: &MetadataImage, reading: &Reading) -> Vec<NamedMark> {
    let name = |subject: &Subject| match subject {
        Subject::Topic(id) => Some(image.topic(*id)?.name.to_string()),
        Subject::Group(name) => Some(name.to_string()),
    };
    let marks = reading.marks.iter().map(|((step, kind), mark)| NamedMark {
        step: *step,
        kind: *kind,
        names: mark.subjects.iter().filter_map(name).collect(),
        has_more: mark.has_more,
    });
    marks.collect()
}

#[cfg(test)]
mod tests;
