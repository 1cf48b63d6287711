//! The cluster's past, as controllers tell it.

use ottla_broker_admin::shown::is_wanted;
use ottla_broker_admin::{Broker, Oversight};
use ottla_broker_cluster::history::Past;
use ottla_metadata::MetadataImage;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use tokio::time::Instant;

use super::view;

/// The most partitions of one response.
const PARTITIONS_MAX: usize = 100_000;

pub async fn cluster_at(
    broker: &Broker,
    overseen: &Oversight<'_>,
    listener: Option<&str>,
    deadline: Instant,
    request: v1::DescribeClusterAtRequest,
) -> Result<v1::DescribeClusterAtResponse, ApiError> {
    let v1::DescribeClusterAtRequest {
        timestamp_ms,
        topics,
    } = request;
    let past = overseen.metadata_at(deadline, timestamp_ms);
    let Past {
        image,
        changed_ms,
        active_controller,
    } = past.await?;
    let cluster = v1::ClusterView {
        active_controller_id: active_controller,
        topics: described(&image, &topics)?,
        ..view::cluster(broker, &image, listener)
    };
    Ok(v1::DescribeClusterAtResponse {
        cluster: Some(cluster),
        changed_ms,
    })
}

fn described(image: &MetadataImage, wanted: &[String]) -> Result<Vec<v1::TopicView>, ApiError> {
    let topics = image.topics.iter();
    let topics: Vec<_> = topics
        .filter(|topic| is_wanted(wanted, &topic.name))
        .collect();
    let partitions: usize = topics.iter().map(|topic| topic.partition_count()).sum();
    if partitions > PARTITIONS_MAX {
        let message = format!(
            "the topics had {partitions} partitions; name topics with {PARTITIONS_MAX} at most"
        );
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("topics"));
    }
    let topics = topics.into_iter();
    Ok(topics.map(|topic| view::topic(image, topic)).collect())
}
