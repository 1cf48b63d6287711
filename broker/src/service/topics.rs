//! Topics and their settings, and the changes of the cluster that clients request.

use std::borrow::Cow;
use std::time::Duration;

use futures::future::join_all;
use ottla_access::{Operation, Resource};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::{AdminReply, AdminRequest, CreateTopic};
use ottla_model::config::{CLUSTER_CONFIGS, ConfigKey, ConfigType, TOPIC_CONFIGS};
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

/// A setting of a topic or of the cluster, with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting<'t> {
    pub name: &'static str,
    /// Empty for a default that depends on the topic or the cluster.
    pub value: &'t str,
    /// Whether the value was set rather than being the default.
    pub is_set: bool,
    /// Empty if the default depends on the topic or the cluster.
    pub default: &'static str,
    pub kind: ConfigType,
    pub doc: &'static str,
}

/// All settings of a topic.
pub fn settings(topic: &TopicImage) -> impl Iterator<Item = Setting<'_>> {
    with_values(TOPIC_CONFIGS, |name| topic.configs.get(name))
}

/// Whether a caller may see the settings of a topic. Describe alone does not allow that.
pub fn shows_settings(broker: &Broker, caller: &Caller, topic: &str) -> bool {
    broker.permits(caller, Operation::DescribeConfigs, Resource::topic(topic))
}

/// All settings of the cluster.
pub fn cluster_settings(image: &MetadataImage) -> impl Iterator<Item = Setting<'_>> {
    with_values(CLUSTER_CONFIGS, |name| image.configs.get(name))
}

/// The settings of the cluster, for a caller who wants to know them.
pub fn configured_cluster<'i>(
    broker: &Broker,
    caller: &Caller,
    image: &'i MetadataImage,
) -> Result<impl Iterator<Item = Setting<'i>> + use<'i>, ApiError> {
    broker.permit(caller, Operation::DescribeConfigs, Resource::cluster())?;
    Ok(cluster_settings(image))
}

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

fn with_values<'t>(
    keys: &'static [ConfigKey],
    set: impl Fn(&str) -> Option<&'t String>,
) -> impl Iterator<Item = Setting<'t>> {
    keys.iter().map(move |key| {
        let set = set(key.name);
        Setting {
            name: key.name,
            value: set.map_or(key.default, String::as_str),
            is_set: set.is_some(),
            default: key.default,
            kind: key.config_type(),
            doc: key.doc,
        }
    })
}

impl<'t> Setting<'t> {
    /// The value in effect for a topic, also where the default depends on the topic.
    pub fn value_for(&self, topic: &TopicImage) -> Cow<'t, str> {
        match self.value.is_empty() {
            true => default_for(self.name, topic).into(),
            false => self.value.into(),
        }
    }

    /// The default for a topic.
    pub fn default_value_for(&self, topic: &TopicImage) -> Cow<'static, str> {
        match self.default.is_empty() {
            true => default_for(self.name, topic).into(),
            false => self.default.into(),
        }
    }
}

fn default_for(name: &str, topic: &TopicImage) -> String {
    let replicas = topic.partitions.front().map_or(1, |it| it.replicas.len());
    match name {
        "min.insync.replicas" => (replicas / 2 + 1).to_string(),
        _ => String::new(),
    }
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
fn permit_change(broker: &Broker, caller: &Caller, request: &AdminRequest) -> Result<(), ApiError> {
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
        AdminRequest::UnregisterBroker(_)
        | AdminRequest::DrainBroker(_)
        | AdminRequest::Upgrade { .. }
        | AdminRequest::ElectLeaders(_)
        | AdminRequest::Reassign(_) => (Operation::Alter, cluster),
        AdminRequest::AlterAccess(changes) => return permit_changes(broker, caller, changes),
    };
    broker.permit(caller, operation, resource)
}
