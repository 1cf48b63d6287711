//! `DescribeConfigs` and `ListConfigResources`.

use ottla_access::Operation;
use ottla_broker_admin::settings;
use ottla_broker_admin::topics::permitted;
use ottla_broker_base::config::BrokerConfig;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_service::lookup::TopicRef;
use ottla_kafka::Text;
use ottla_kafka::messages::configs::{
    ConfigSynonym, DescribeConfigsRequest, DescribeConfigsResponse, DescribedConfig,
    DescribedConfigs, DescribedResource, ListConfigResourcesRequest, ListConfigResourcesResponse,
    ListedResource,
};
use ottla_metadata::MetadataImage;
use ottla_model::ErrorCode;
use ottla_model::config::{ConfigType, Scope, Setting, with_own_settings};
use ottla_model::error::ApiError;

use super::loggers;
use super::metadata::{missing, text};

/// Kafka's numbers for what settings belong to.
pub mod resource {
    pub const TOPIC: i8 = 2;
    pub const BROKER: i8 = 4;
    pub const BROKER_LOGGER: i8 = 8;
    pub const CLIENT_METRICS: i8 = 16;
    pub const GROUP: i8 = 32;
}

/// Kafka's number for a value from a broker's file.
const FROM_FILE: i8 = 4;
const DEFAULT: i8 = 5;

/// Kafka's number for where a value comes from.
pub fn source(image: &MetadataImage, name: &str, source: Option<Scope>) -> i8 {
    match source {
        Some(Scope::Topic) => 1,
        Some(Scope::Broker) => 2,
        Some(Scope::Cluster) if image.configs.contains_key(name) => 3,
        Some(Scope::Cluster) => FROM_FILE,
        None | Some(Scope::Mirror) => DEFAULT,
        Some(Scope::Group) => 8,
    }
}

/// The same for the value in effect.
pub fn source_of(image: &MetadataImage, setting: &Setting) -> i8 {
    let name = setting.synonyms.first().map_or("", |it| it.name);
    source(image, name, setting.source)
}

/// The value of a setting as Kafka prints it.
pub fn value(setting: &Setting) -> Option<Text> {
    setting.key.printed(&setting.value).as_deref().map(text)
}

/// Kafka's number for a type of settings.
fn number_of(kind: ConfigType) -> i8 {
    match kind {
        ConfigType::Boolean => 1,
        ConfigType::Text => 2,
        ConfigType::Int => 3,
        ConfigType::Long => 5,
        ConfigType::Double => 6,
        ConfigType::List => 7,
    }
}

pub async fn describe(call: Call, request: DescribeConfigsRequest) -> Answer {
    let results = request.resources.iter().map(|wanted| {
        let (configs, error) = match describe_one(&call, &request, wanted) {
            Ok(configs) => (configs, None),
            Err(error) => (Vec::new(), Some(error)),
        };
        DescribedConfigs {
            error_code: errors::of(error.as_ref()),
            error_message: error.as_ref().and_then(message),
            resource_type: wanted.resource_type,
            resource_name: wanted.resource_name.clone(),
            configs,
        }
    });
    let results = results.collect();
    call.answer(&DescribeConfigsResponse {
        results,
        ..DescribeConfigsResponse::default()
    })
}

fn describe_one(
    call: &Call,
    request: &DescribeConfigsRequest,
    wanted: &DescribedResource,
) -> Result<Vec<DescribedConfig>, ApiError> {
    let (broker, caller, name) = (&call.broker, &call.caller, &*wanted.resource_name);
    let invalid = |message: String| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let (image, mut of_node) = (broker.image.current(), Vec::new());
    let settings = match wanted.resource_type {
        resource::TOPIC => {
            let named = TopicRef::Name(name);
            let topic = permitted(broker, caller, Operation::DescribeConfigs, &image, named);
            settings::of_topic(&image, topic.map_err(|error| missing(named, error))?)
        }
        resource::GROUP => match settings::of_group(broker, caller, name)? {
            _ if name.is_empty() => return invalid("the group id must not be empty".to_owned()),
            settings => settings,
        },
        resource::BROKER => {
            let mut settings = settings::of_cluster(broker, caller)?;
            let own = broker.config.node_id.to_string();
            match name {
                // The defaults of all brokers are those that were set.
                "" => {
                    settings.retain(|it| image.configs.contains_key(it.key.name));
                    settings.iter_mut().for_each(|it| it.synonyms.truncate(1));
                }
                _ if name == own => {
                    of_node = describe_node(request, &broker.config);
                    with_own_settings(
                        &mut settings,
                        settings::of_broker(broker, caller, broker.config.node_id)?,
                    );
                }
                _ => {
                    return invalid(format!(
                        "this is broker {own}, not '{name}'; ask that broker"
                    ));
                }
            }
            settings
        }
        resource::BROKER_LOGGER => {
            of_node = loggers::describe(call, name)?;
            Vec::new()
        }
        other => {
            settings::permit_cluster(broker, caller)?;
            return Err(unsupported(other));
        }
    };
    // As in Kafka, an empty list means all.
    let keys = wanted.configuration_keys.as_deref().unwrap_or_default();
    let all = settings
        .iter()
        .map(|it| described(&image, request, it))
        .chain(of_node);
    Ok(all
        .filter(|it| keys.is_empty() || keys.contains(&it.name))
        .collect())
}

pub fn unsupported(resource_type: i8) -> ApiError {
    let message = match resource_type {
        resource::BROKER_LOGGER => "loggers are changed with IncrementalAlterConfigs".to_owned(),
        resource::CLIENT_METRICS => "Ottla collects no metrics of clients".to_owned(),
        other => format!("there is no resource type {other}"),
    };
    ApiError::new(ErrorCode::InvalidRequest, message)
}

/// What clients read of the settings in a node's file, under Kafka's names.
fn describe_node(request: &DescribeConfigsRequest, config: &BrokerConfig) -> Vec<DescribedConfig> {
    use ConfigType::{Int, List, Long};
    let shown = |value: &dyn ToString| Some(Text::from(value.to_string()));
    let log_dirs = Vec::from_iter(
        config
            .described_log_dirs()
            .iter()
            .map(|it| it.display().to_string()),
    );
    let settings = [
        ("broker.id", shown(&config.node_id), Int),
        (
            "broker.rack",
            config.rack.as_deref().map(text),
            ConfigType::Text,
        ),
        (
            "log.cleaner.backoff.ms",
            shown(&config.compaction_check_interval.as_millis()),
            Long,
        ),
        ("log.dirs", shown(&log_dirs.join(",")), List),
        (
            "log.retention.check.interval.ms",
            shown(&config.retention_check_interval.as_millis()),
            Long,
        ),
        ("node.id", shown(&config.node_id), Int),
        ("process.roles", shown(&config.roles.join(",")), List),
        (
            "producer.id.expiration.ms",
            shown(&config.producer_expiration_ms),
            Long,
        ),
        (
            "replica.lag.time.max.ms",
            shown(&config.replica_lag_time_max.as_millis()),
            Long,
        ),
    ];
    let listeners = config.described_listeners.iter();
    let listeners = listeners.map(|(name, value)| (*name, shown(value), List));
    let described = settings
        .into_iter()
        .chain(listeners)
        .map(|(name, value, kind)| {
            let synonym = (request.include_synonyms && value.is_some()).then(|| ConfigSynonym {
                name: text(name),
                value: value.clone(),
                source: FROM_FILE,
            });
            DescribedConfig {
                name: text(name),
                read_only: true,
                config_source: value.as_ref().map_or(DEFAULT, |_| FROM_FILE),
                value,
                synonyms: Vec::from_iter(synonym),
                config_type: number_of(kind),
                ..DescribedConfig::default()
            }
        });
    described.collect()
}

fn described(
    image: &MetadataImage,
    request: &DescribeConfigsRequest,
    setting: &Setting,
) -> DescribedConfig {
    let synonyms = setting.synonyms.iter().filter(|_| request.include_synonyms);
    let synonyms = synonyms.map(|synonym| ConfigSynonym {
        name: text(synonym.name),
        value: Some(text(&synonym.value)),
        source: source(image, synonym.name, synonym.source),
    });
    let documentation = || text(&setting.key.documentation());
    DescribedConfig {
        name: text(setting.key.name),
        value: value(setting),
        config_source: source_of(image, setting),
        synonyms: synonyms.collect(),
        config_type: number_of(setting.key.config_type()),
        documentation: request.include_documentation.then(documentation),
        ..DescribedConfig::default()
    }
}

pub async fn list(call: Call, request: ListConfigResourcesRequest) -> Answer {
    let (config_resources, error_code) = match listed(&call, &request.resource_types) {
        Ok(resources) => (resources, errors::NONE),
        Err(code) => (Vec::new(), number(code)),
    };
    call.answer(&ListConfigResourcesResponse {
        error_code,
        config_resources,
        ..ListConfigResourcesResponse::default()
    })
}

fn listed(call: &Call, types: &[i8]) -> Result<Vec<ListedResource>, ErrorCode> {
    use resource::{BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP, TOPIC};
    settings::permit_cluster(&call.broker, &call.caller).map_err(|error| error.code)?;
    if !types
        .iter()
        .all(|it| [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP].contains(it))
    {
        return Err(ErrorCode::UnsupportedVersion);
    }
    let image = call.broker.image.current();
    let topics = image
        .topics
        .iter()
        .map(|it| (TOPIC, text(it.name.as_str())));
    let brokers = image
        .brokers
        .keys()
        .flat_map(|it| [BROKER, BROKER_LOGGER].map(|kind| (kind, text(&it.to_string()))));
    let groups = image.group_configs.keys().map(|it| (GROUP, text(it)));
    // Version 0 lists only subscriptions to client metrics.
    let is_wanted = |kind| call.version > 0 && (types.is_empty() || types.contains(&kind));
    let wanted = topics
        .chain(brokers)
        .chain(groups)
        .filter(|it| is_wanted(it.0));
    let listed = wanted.map(|(resource_type, resource_name)| ListedResource {
        resource_name,
        resource_type,
    });
    Ok(listed.collect())
}
