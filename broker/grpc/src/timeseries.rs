//! `DescribeTimeSeries`: the broker's metrics over time, as messages.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::Broker;
use ottla_broker_admin::timeseries::{self, Scope};
use ottla_broker_base::Caller;
use ottla_broker_core::timeseries::{MarkKind, Metric};
use ottla_model::error::ApiError;
use ottla_proto::v1::{self, describe_time_series_request};

pub async fn describe(
    broker: &Arc<Broker>,
    caller: Caller,
    request: v1::DescribeTimeSeriesRequest,
) -> Result<v1::DescribeTimeSeriesResponse, ApiError> {
    let scope = match request.scope {
        None => Scope::All,
        Some(describe_time_series_request::Scope::Topic(name)) => Scope::Topic(name),
        Some(describe_time_series_request::Scope::Group(name)) => Scope::Group(name),
    };
    let range = Duration::from_secs(request.range_seconds.into());
    let described = timeseries::describe(broker, caller, scope, range).await?;
    let series = described.values.into_iter().map(|(of, values)| {
        let values = values.into_iter().map(|it| it.unwrap_or(f64::NAN));
        v1::TimeSeries {
            metric: metric(of).into(),
            values: values.collect(),
            is_maximum: of.is_maximum(),
        }
    });
    let marks = described.marks.into_iter().map(|mark| v1::TimeSeriesMark {
        step: mark.step as u32,
        kind: kind(mark.kind).into(),
        names: mark.names,
        has_more_names: mark.has_more,
    });
    Ok(v1::DescribeTimeSeriesResponse {
        step_ms: described.step.as_millis() as u32,
        newest_age_ms: described.newest_age.as_millis() as u64,
        sampled: described.sampled,
        series: series.collect(),
        marks: marks.collect(),
        drops_topics: described.drops_topics,
        drops_groups: described.drops_groups,
    })
}

fn metric(metric: Metric) -> v1::TimeSeriesMetric {
    use v1::TimeSeriesMetric as Wire;
    match metric {
        Metric::RecordsIn => Wire::RecordsIn,
        Metric::BytesIn => Wire::BytesIn,
        Metric::BytesOut => Wire::BytesOut,
        Metric::ProduceRequests => Wire::ProduceRequests,
        Metric::ProduceMicros => Wire::ProduceMicros,
        Metric::ProduceP99Ms => Wire::ProduceP99Ms,
        Metric::DiskBytes => Wire::DiskBytes,
        Metric::LagRecords => Wire::LagRecords,
        Metric::LagSeconds => Wire::LagSeconds,
        Metric::RecordsCommitted => Wire::RecordsCommitted,
    }
}

fn kind(kind: MarkKind) -> v1::TimeSeriesMarkKind {
    match kind {
        MarkKind::LeaderElection => v1::TimeSeriesMarkKind::LeaderElection,
        MarkKind::Reassignment => v1::TimeSeriesMarkKind::Reassignment,
        MarkKind::Rebalance => v1::TimeSeriesMarkKind::Rebalance,
    }
}
