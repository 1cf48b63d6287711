//! Streams groups: heartbeats, the internal topics that they create, and descriptions.

use std::time::Duration;

use futures::future::join_all;
use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_coordinators::ImageTopics;
use ottla_broker_core::groups::streams::{
    Description, Heartbeat, InternalTopic, Response, StatusCode,
};
use ottla_broker_service::GroupCoordinator;
use ottla_broker_service::admin::{change_permitted, permit_change};
use ottla_broker_service::groups::{decided, may_describe_topic, shard};
use ottla_model::admin::{AdminRequest, CreateTopic};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicName};
use tokio::time::Instant;

/// How long a heartbeat waits for its internal topics. The next one tries again.
const CREATION_TIMEOUT: Duration = Duration::from_secs(3);
const CREATED_AT_ONCE_MAX: usize = 100;

/// Takes the heartbeat of a member, and creates the internal topics that its group lacks.
pub async fn heartbeat(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    heartbeat: &Heartbeat,
) -> Result<Response, ApiError> {
    coordinator.permit_use(caller, &heartbeat.group)?;
    for topic in heartbeat.topology.iter().flat_map(|it| it.topics()) {
        coordinator.permit(caller, Operation::Describe, Resource::topic(topic))?;
    }
    let taken = decided(
        coordinator,
        caller,
        &heartbeat.group,
        |groups, context, effects| groups.streams_heartbeat(context, heartbeat, effects),
    );
    let taken = taken.await.map_err(|code| ApiError::new(code, ""))?;
    let mut response = taken.map_err(|(code, message)| ApiError::new(code, message))?;
    if let Err(error) = create(coordinator, caller, &response.missing_topics).await {
        let mut statuses = response.statuses.iter_mut();
        if let Some(status) = statuses.find(|it| it.code == StatusCode::MissingInternalTopics) {
            status.detail += &format!("; they cannot be created: {}", error.message);
        }
    }
    Ok(response)
}

/// Creates none of the topics unless the caller may create all.
async fn create(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    topics: &[InternalTopic],
) -> Result<(), ApiError> {
    let mut requests = Vec::new();
    for topic in topics {
        let name = TopicName::new(&*topic.name);
        let configs = topic.configs.iter();
        let request = AdminRequest::CreateTopic(CreateTopic {
            name: name.map_err(|it| ApiError::new(ErrorCode::InvalidTopic, it.to_string()))?,
            partitions: Some(topic.partitions),
            replication_factor: Some(topic.replication_factor).filter(|it| *it > 0),
            assignments: Vec::new(),
            configs: configs
                .map(|(key, it)| (key.to_string(), it.to_string()))
                .collect(),
            validate_only: false,
            request_id: None,
        });
        permit_change(coordinator, caller, &request)?;
        requests.push(request);
    }
    let deadline = Instant::now() + CREATION_TIMEOUT;
    let requests = requests.into_iter().take(CREATED_AT_ONCE_MAX);
    let created =
        join_all(requests.map(|it| change_permitted(coordinator, caller, deadline, it))).await;
    // Several members may ask at once.
    let mut errors = created.into_iter().filter_map(|it| Some(it.err()?.error));
    errors
        .find(|it| it.code != ErrorCode::TopicAlreadyExists)
        .map_or(Ok(()), Err)
}

/// A group with its topology and tasks, for a caller that may describe all its topics.
pub fn describe(
    coordinator: &GroupCoordinator,
    caller: &Caller,
    group: &str,
) -> Result<Description, ApiError> {
    coordinator.permit(caller, Operation::Describe, Resource::group(group))?;
    if group.is_empty() {
        return Err(ApiError::new(
            ErrorCode::InvalidGroupId,
            "the group id is empty",
        ));
    }
    let image = coordinator.image.current();
    let topics = ImageTopics::all(&image);
    let found =
        shard(coordinator, group).and_then(|it| it.look(|it| it.describe_streams(group, &topics)));
    let Some(found) = found.map_err(|code| ApiError::new(code, ""))? else {
        let message = format!("there is no streams group {group}");
        return Err(ApiError::new(ErrorCode::GroupIdNotFound, message));
    };
    if !found
        .topology
        .topics()
        .all(|it| may_describe_topic(coordinator, caller, it))
    {
        let message = "the group uses topics that the caller may not describe";
        return Err(ApiError::new(ErrorCode::TopicAuthorizationFailed, message));
    }
    Ok(found)
}
