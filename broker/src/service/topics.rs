//! Topics, and the changes of the cluster that clients request.

use std::time::Duration;

use futures::future::join_all;
use ottla_access::{Operation, Resource};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::{AdminReply, AdminRequest, CreateTopic};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicName};
use tokio::time::Instant;

use super::Broker;
use super::access::permit_changes;
use super::audit::{audit, change_in_words};
use super::lookup::{TopicRef, topic};
use crate::base::Caller;
use crate::cluster::decisions::{Refused, decide};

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

/// Has the active controller decide a change, and waits until this broker has applied it.
pub async fn change(
    broker: &Broker,
    caller: &Caller,
    deadline: Instant,
    request: AdminRequest,
) -> Result<AdminReply, Refused> {
    tracing::debug!(%caller, ?request, "a change of the cluster is requested");
    permit_change(broker, caller, &request)?;
    change_permitted(broker, caller, deadline, request).await
}

/// Like [`change`], for a caller whose permissions were checked.
pub async fn change_permitted(
    broker: &Broker,
    caller: &Caller,
    deadline: Instant,
    request: AdminRequest,
) -> Result<AdminReply, Refused> {
    let name = match &request {
        AdminRequest::DeleteTopic(delete) => Some(&delete.name),
        AdminRequest::CreatePartitions(create) => Some(&create.name),
        _ => None,
    };
    if let Some(name) = name.filter(|name| name.is_internal()) {
        let message = format!("{name} is an internal topic and cannot be changed so");
        return Err(ApiError::new(ErrorCode::InvalidTopic, message)
            .in_field("name")
            .into());
    }
    let admitted = broker.admit_change(caller, &request)?;
    let change = change_in_words(&request);
    let author = caller.principal.as_ref();
    let decided = decide(
        &broker.controllers,
        &broker.image,
        deadline,
        author,
        request,
    )
    .await;
    match &decided {
        Err(_) => broker.not_changed(caller, admitted),
        Ok(_) => {
            if let Some(change) = change {
                audit!(caller, change, "changed");
            }
        }
    }
    decided
}

/// Refuses a caller that may not make a change.
pub fn permit_change(
    broker: &Broker,
    caller: &Caller,
    request: &AdminRequest,
) -> Result<(), ApiError> {
    let cluster = Resource::cluster();
    let (operation, resource) = match request {
        // Whoever may create topics in the cluster may create each, and whoever may create this one
        // needs no more.
        AdminRequest::CreateTopic(create) => {
            let topic = Resource::topic(create.name.as_str());
            match broker.permits(caller, Operation::Create, cluster) {
                true => (Operation::Create, cluster),
                false => (Operation::Create, topic),
            }
        }
        // The broker needs it for its own records, whoever uses a group first.
        AdminRequest::CreateInternalTopic(_) => return Ok(()),
        AdminRequest::AlterTopic(alter) => {
            let topic = Resource::topic(alter.name.as_str());
            (Operation::AlterConfigs, topic)
        }
        AdminRequest::CreatePartitions(create) => {
            (Operation::Alter, Resource::topic(create.name.as_str()))
        }
        AdminRequest::DeleteTopic(delete) => {
            (Operation::Delete, Resource::topic(delete.name.as_str()))
        }
        AdminRequest::AlterCluster(_) => (Operation::AlterConfigs, cluster),
        AdminRequest::AlterGroup(alter) => (Operation::AlterConfigs, Resource::group(&alter.group)),
        AdminRequest::UnregisterBroker(_)
        | AdminRequest::DrainBroker(_)
        | AdminRequest::Upgrade { .. }
        | AdminRequest::ElectLeaders(_)
        | AdminRequest::Reassign(_) => (Operation::Alter, cluster),
        AdminRequest::AlterAccess(changes) => return permit_changes(broker, caller, changes),
    };
    broker.permit(caller, operation, resource)
}
