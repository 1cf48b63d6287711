//! The topics that a caller may see or use, and their creation on first use.

use std::time::Duration;

use futures::future::join_all;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_service::admin::change;
use ottla_broker_service::lookup::{TopicRef, topic};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicName};
use tokio::time::Instant;

use super::Broker;

/// How long the creation of a topic on its first use may take. The client asks again later.
const CREATION_PATIENCE: Duration = Duration::from_secs(5);
/// The most topics that one request creates on their first use.
const CREATED_AT_ONCE_MAX: usize = 100;

/// The topics that a caller may know of.
pub fn seen<'i>(
    broker: &Broker,
    caller: &Caller,
    image: &'i MetadataImage,
) -> impl Iterator<Item = &'i TopicImage> {
    let sees_all = broker.sees_all_topics(caller);
    image.topics.iter().filter(move |topic| {
        let topic = Resource::topic(topic.name.as_str());
        sees_all || broker.permits(caller, Operation::Describe, topic)
    })
}

/// Finds a topic for a caller that may do this with it.
pub fn permitted<'i>(
    broker: &Broker,
    caller: &Caller,
    operation: Operation,
    image: &'i MetadataImage,
    named: TopicRef<'_>,
) -> Result<&'i TopicImage, ApiError> {
    broker.permit_topic(caller, operation, named)?;
    topic(image, named)
}

/// Creates the topics of these names that do not exist, if the cluster has
/// `auto.create.topics.enable`. A failure is logged; the caller finds the topic missing.
pub async fn create_missing(broker: &Broker, caller: &Caller, names: impl Iterator<Item = &str>) {
    let image = broker.image.current();
    if !image.cluster_config().auto_create_topics {
        return;
    }
    let deadline = Instant::now() + CREATION_PATIENCE;
    let missing = names.filter(|name| image.topic_by_name(name).is_none());
    let valid = missing
        .filter_map(|name| TopicName::new(name).ok())
        .filter(|name| !name.is_internal());
    let creations = valid.take(CREATED_AT_ONCE_MAX).map(async |name| {
        let create = AdminRequest::CreateTopic(CreateTopic {
            name: name.clone(),
            partitions: None,
            replication_factor: None,
            assignments: Vec::new(),
            configs: Vec::new(),
            validate_only: false,
            request_id: None,
        });
        match change(broker, caller, deadline, create).await {
            Ok(_) => tracing::info!(topic = %name, %caller, "topic created on its first use"),
            Err(refused) if refused.error.code == ErrorCode::TopicAlreadyExists => {}
            Err(refused) => {
                tracing::warn!(topic = %name, %caller, error = %refused.error, "cannot create a topic on its first use");
            }
        }
    });
    join_all(creations).await;
}
