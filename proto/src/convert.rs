//! Conversions between the wire and the model. They check the format of values, not whether a
//! request is allowed.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_model::batch::{Header, Record};
use ottla_model::error::ApiError;
use ottla_model::replicas::is_under_replicated;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TimestampMs, TopicId, TopicIdPartition};

use crate::v1;

/// The topic id in a field of sixteen bytes.
pub fn topic_id(bytes: &[u8], field: &str) -> Result<TopicId, ApiError> {
    TopicId::from_slice(bytes).ok_or_else(|| {
        let message = format!("a topic id has 16 bytes, not {}", bytes.len());
        ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
    })
}

/// The partition with this topic id and index. `field` is the path of the id.
pub fn topic_id_partition(
    id: &[u8],
    partition: i32,
    field: &str,
) -> Result<TopicIdPartition, ApiError> {
    Ok(TopicIdPartition::new(
        topic_id(id, field)?,
        PartitionIndex(partition),
    ))
}

/// An endpoint as `host:port`, with IPv6 addresses in brackets.
pub fn endpoint_text(endpoint: &v1::Endpoint) -> String {
    if endpoint.host.contains(':') {
        format!("[{}]:{}", endpoint.host, endpoint.port)
    } else {
        format!("{}:{}", endpoint.host, endpoint.port)
    }
}

/// From the expiry of each file, in seconds since 1970.
pub fn certificate_views(expiries: &BTreeMap<PathBuf, i64>) -> Vec<v1::CertificateView> {
    let views = expiries.iter().map(|(file, at)| v1::CertificateView {
        file: file.display().to_string(),
        expires_ms: at.saturating_mul(1_000),
    });
    views.collect()
}

impl From<v1::SubscribedRecord> for Record {
    fn from(it: v1::SubscribedRecord) -> Record {
        let header = |it: v1::PlainHeader| Header {
            key: it.key,
            value: (!it.null_value).then(|| it.value_bytes.unwrap_or(it.value.into())),
        };
        Record {
            offset: Offset(it.offset),
            timestamp: TimestampMs(it.timestamp_ms),
            key: it.key_bytes.or(it.key.map(Into::into)),
            value: it.value_bytes.or(it.value.map(Into::into)),
            headers: it.headers.into_iter().map(header).collect(),
        }
    }
}

impl v1::PartitionView {
    /// Whether a replica is not in sync. Those that a reassignment adds do not count.
    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(&self.replicas, &self.isr, &self.adding)
    }
}
