//! The latencies that nodes report, on the wire.

use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::latency::{Latency, Measurement, Resource, ResourceKind};
use ottla_model::{ErrorCode, TopicIdPartition};

use crate::convert::topic_id_partition;
use crate::drill::millis;
use crate::v1::report_latency_request as wire;

pub fn encode(measurement: &Measurement) -> wire::Measurement {
    let partition = |id: &TopicIdPartition| wire::Partition {
        topic_id: id.topic.as_bytes().to_vec().into(),
        partition: id.partition.0,
    };
    wire::Measurement {
        kind: measurement.resource.kind as u32,
        path: measurement.resource.path.clone(),
        sustained_ms: millis(measurement.latency.sustained),
        peak_ms: millis(measurement.latency.peak),
        partitions: measurement.partitions.iter().map(partition).collect(),
    }
}

/// # Errors
/// If the kind is unknown, or a topic id is malformed.
pub fn decode(wire: wire::Measurement) -> Result<Measurement, ApiError> {
    let Some(kind) = ResourceKind::from_number(wire.kind) else {
        let message = format!("the kind {} of a measurement is unknown", wire.kind);
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("kind"));
    };
    let (path, partitions) = (wire.path, wire.partitions.iter());
    let partitions =
        partitions.map(|it| topic_id_partition(&it.topic_id, it.partition, "topic_id"));
    Ok(Measurement {
        resource: Resource { kind, path },
        latency: Latency {
            sustained: Duration::from_millis(wire.sustained_ms.into()),
            peak: Duration::from_millis(wire.peak_ms.into()),
        },
        partitions: partitions.collect::<Result<_, _>>()?,
    })
}
