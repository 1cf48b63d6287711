//! `AlterConfigs` and `IncrementalAlterConfigs`.

use std::collections::BTreeSet;

use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message};
use ottla_broker_service::admin::change;
use ottla_kafka::Text;
use ottla_kafka::messages::configs::{
    AlterConfigsRequest, AlterConfigsResponse, AlteredResourceResponse,
    IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse, IncrementalConfig,
};
use ottla_metadata::{MetadataImage, overrides};
use ottla_model::admin::{AdminRequest, AlterBroker, AlterCluster, AlterGroup, AlterTopic};
use ottla_model::config::{ConfigType, Overrides, Scope};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicName};
use tokio::time::{Duration, Instant};

use super::configs::{resource, unsupported};
use super::{loggers, operation};

/// How long a change of settings may take. Its request has no timeout.
const TIMEOUT: Duration = Duration::from_secs(30);

/// A resource's type and name.
type Named<'a> = (i8, &'a Text);

/// A change of settings, for one resource.
#[derive(Default)]
struct Change {
    set: Vec<(String, String)>,
    unset: Vec<String>,
}

fn invalid(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// The scope of a resource's settings, and those that are set.
fn current<'i>(
    image: &'i MetadataImage,
    (kind, name): Named<'_>,
) -> Result<(Scope, Overrides<'i>), ApiError> {
    match kind {
        resource::TOPIC => {
            let own = image.topic_by_name(name).map(|it| overrides(&it.configs));
            Ok((Scope::Topic, own.unwrap_or_default()))
        }
        resource::GROUP => Ok((Scope::Group, image.group_overrides(name))),
        resource::BROKER if !name.is_empty() => {
            Ok((Scope::Broker, image.broker_overrides(broker_id(name)?)))
        }
        resource::BROKER => Ok((Scope::Cluster, overrides(&image.configs))),
        other => Err(unsupported(other)),
    }
}

fn broker_id(name: &str) -> Result<NodeId, ApiError> {
    name.parse()
        .map(NodeId)
        .map_err(|_| invalid(format!("'{name}' is no broker id")))
}

fn request(
    scope: Scope,
    name: &str,
    Change { set, mut unset }: Change,
    validate_only: bool,
) -> Result<AdminRequest, ApiError> {
    // As in Kafka, a setting that does not exist is at its default already.
    unset.retain(|it| scope.key(it).is_ok());
    Ok(match scope {
        Scope::Topic => AdminRequest::AlterTopic(AlterTopic {
            name: TopicName::new(name)
                .map_err(|error| ApiError::new(ErrorCode::InvalidTopic, error.to_string()))?,
            set,
            unset,
            validate_only,
        }),
        Scope::Group => AdminRequest::AlterGroup(AlterGroup {
            group: name.to_owned(),
            set,
            unset,
            validate_only,
        }),
        Scope::Cluster => AdminRequest::AlterCluster(AlterCluster {
            set,
            unset,
            validate_only,
        }),
        Scope::Broker => AdminRequest::AlterBroker(AlterBroker {
            broker: broker_id(name)?,
            set,
            unset,
            validate_only,
        }),
        Scope::Mirror => return Err(invalid("Kafka's protocol has no settings of mirrors")),
    })
}

/// Changes one resource. `make` is given the scope, the resource's own values and the cluster's.
async fn apply(
    call: &Call,
    named: Named<'_>,
    validate_only: bool,
    make: impl FnOnce(Scope, &Overrides<'_>, &Overrides<'_>) -> Result<Change, ApiError>,
) -> AlteredResourceResponse {
    let altered = async {
        let image = call.broker.image.current();
        let (scope, own) = current(&image, named)?;
        let wanted = make(scope, &own, &image.cluster_overrides())?;
        let mut values = wanted.set.iter();
        let invalid_value = values.find_map(|(name, value)| scope.check(name, value).err());
        let request = request(scope, named.1, wanted, validate_only)?;
        let changed = change(
            &call.broker,
            &call.caller,
            Instant::now() + TIMEOUT,
            request,
        );
        // Kafka checks values before topics, and has another code for those of brokers.
        changed
            .await
            .map_err(|refused| match (refused.error.code, invalid_value) {
                (ErrorCode::UnknownTopicOrPartition, Some(it)) => {
                    ApiError::new(ErrorCode::InvalidConfig, it.to_string())
                }
                (ErrorCode::InvalidConfig, _) if named.0 == resource::BROKER => {
                    invalid(refused.error.message)
                }
                _ => refused.error,
            })
    };
    response(named, altered.await.err())
}

fn response(named: Named<'_>, error: Option<ApiError>) -> AlteredResourceResponse {
    AlteredResourceResponse {
        error_code: errors::of(error.as_ref()),
        error_message: error.as_ref().and_then(message),
        resource_type: named.0,
        resource_name: named.1.clone(),
    }
}

fn check_distinct<'a>(mut names: impl Iterator<Item = &'a Text>) -> Result<(), ApiError> {
    let mut seen = BTreeSet::new();
    match names.find(|name| !seen.insert(&***name)) {
        Some(name) => Err(invalid(format!("the setting {name} is given twice"))),
        None => Ok(()),
    }
}

/// Replaces all settings of a resource.
pub async fn alter(call: Call, request: AlterConfigsRequest) -> Answer {
    let mut responses = Vec::with_capacity(request.resources.len());
    for wanted in &request.resources {
        let make = |_, own: &Overrides<'_>, _: &Overrides<'_>| {
            check_distinct(wanted.configs.iter().map(|it| &it.name))?;
            let set = wanted.configs.iter().filter_map(|config| {
                Some((config.name.to_string(), config.value.as_ref()?.to_string()))
            });
            let set: Vec<_> = set.collect();
            let unset = own
                .keys()
                .filter(|name| set.iter().all(|(kept, _)| kept != *name));
            let unset = unset.map(ToString::to_string).collect();
            Ok(Change { set, unset })
        };
        let named = (wanted.resource_type, &wanted.resource_name);
        responses.push(apply(&call, named, request.validate_only, make).await);
    }
    call.answer(&AlterConfigsResponse {
        responses,
        ..AlterConfigsResponse::default()
    })
}

pub async fn alter_incrementally(call: Call, request: IncrementalAlterConfigsRequest) -> Answer {
    let mut responses = Vec::with_capacity(request.resources.len());
    for wanted in &request.resources {
        let make = |scope, own: &Overrides<'_>, cluster: &Overrides<'_>| {
            check_distinct(wanted.configs.iter().map(|it| &it.name))?;
            let mut change = Change::default();
            for config in &wanted.configs {
                let name = config.name.to_string();
                match value_after(config, || listed(scope, &name, own, cluster))? {
                    Some(value) => change.set.push((name, value)),
                    None => change.unset.push(name),
                }
            }
            Ok(change)
        };
        let named = (wanted.resource_type, &wanted.resource_name);
        responses.push(match wanted.resource_type {
            resource::BROKER_LOGGER => {
                let altered =
                    loggers::alter(&call, named.1, &wanted.configs, request.validate_only);
                response(named, altered.err())
            }
            _ => apply(&call, named, request.validate_only, make).await,
        });
    }
    call.answer(&IncrementalAlterConfigsResponse {
        responses,
        ..IncrementalAlterConfigsResponse::default()
    })
}

/// The value in effect of a setting that is a list.
fn listed(
    scope: Scope,
    name: &str,
    own: &Overrides<'_>,
    cluster: &Overrides<'_>,
) -> Result<String, ApiError> {
    let mut settings = scope.describe(own, cluster).into_iter();
    let list = settings.find(|it| it.key.name == name && it.key.config_type() == ConfigType::List);
    list.map(|it| it.value).ok_or_else(|| {
        let message = format!("the {scope} setting {name} is no list");
        ApiError::new(ErrorCode::InvalidConfig, message)
    })
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}

/// The value of a setting after a change; `None` means its default.
fn value_after(
    config: &IncrementalConfig,
    listed: impl FnOnce() -> Result<String, ApiError>,
) -> Result<Option<String>, ApiError> {
    let value = match (config.config_operation, config.value.as_deref()) {
        (operation::DELETE, _) => return Ok(None),
        (_, None) => return Err(invalid(format!("the setting {} has no value", config.name))),
        (operation::SET, Some(value)) => return Ok(Some(value.to_owned())),
        (operation::APPEND | operation::SUBTRACT, Some(value)) => value,
        (other, _) => {
            return Err(invalid(format!(
                "there is no change of settings with the number {other}"
            )));
        }
    };
    let before = listed()?;
    let after: Vec<_> = if config.config_operation == operation::APPEND {
        let mut seen = BTreeSet::new();
        entries(&before)
            .chain(entries(value))
            .filter(|it| seen.insert(*it))
            .collect()
    } else {
        let removed: BTreeSet<_> = entries(value).collect();
        entries(&before)
            .filter(|it| !removed.contains(it))
            .collect()
    };
    Ok(Some(after.join(",")))
}
