//! `CreateTopics`, `DeleteTopics` and `CreatePartitions`.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_access::{LimitKey, Operation};
use ottla_broker_admin::settings;
use ottla_broker_admin::topics::permitted;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_kafka_data::names::{id, topic_ref};
use ottla_broker_service::admin::{change, permit_change};
use ottla_kafka::Text;
use ottla_kafka::messages::topics::{
    CreatableTopic, CreatePartitionsRequest, CreatePartitionsResponse, CreateTopicsRequest,
    CreateTopicsResponse, CreatedConfig, CreatedTopic, DeletableTopic, DeleteTopicsRequest,
    DeleteTopicsResponse, DeletedTopic, GrownTopic, GrownTopicResponse,
};
use ottla_model::admin::{
    AdminReply, AdminRequest, CreatePartitions, CreateTopic, DeleteTopic, TopicCreated,
};
use ottla_model::config::Overrides;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId, TopicName};
use tokio::time::Instant;

use super::configs;
use super::metadata::text;

/// The longest time that a change may take.
const PATIENCE_MAX: Duration = Duration::from_secs(120);

/// When a change must be done, by the timeout of its request.
pub fn deadline(timeout_ms: i32) -> Instant {
    let patience = Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0));
    Instant::now() + patience.min(PATIENCE_MAX)
}

fn name(text: &str) -> Result<TopicName, ApiError> {
    TopicName::new(text).map_err(|error| ApiError::new(ErrorCode::InvalidTopic, error.to_string()))
}

fn nodes(ids: &[i32]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

pub async fn changed(
    call: &Call,
    until: Instant,
    request: AdminRequest,
) -> Result<AdminReply, ApiError> {
    loop {
        let changed = change(&call.broker, &call.caller, until, request.clone()).await;
        let error = match changed {
            Ok(reply) => return Ok(reply),
            Err(refused) => refused.error,
        };
        let key = LimitKey::ControllerMutationRate;
        let pause = call.broker.pause_of(&call.caller, key);
        if error.code != ErrorCode::ThrottlingQuotaExceeded || pause.is_zero() {
            return Err(error);
        }
        if knows_throttling(&request, call.version) {
            call.toll.pause(pause);
            return Err(error);
        }
        if Instant::now() + pause >= until {
            return Err(ApiError::new(ErrorCode::RequestTimedOut, error.message));
        }
        tokio::time::sleep(pause).await;
    }
}

/// Whether a client knows that a change may be refused because of its quota (KIP-599). Others wait.
fn knows_throttling(request: &AdminRequest, version: i16) -> bool {
    match request {
        AdminRequest::CreateTopic(_) => version >= 6,
        AdminRequest::DeleteTopic(_) => version >= 5,
        AdminRequest::CreatePartitions(_) => version >= 3,
        _ => true,
    }
}

pub async fn create(call: Call, request: CreateTopicsRequest) -> Answer {
    let until = deadline(request.timeout_ms);
    let mut topics = Vec::with_capacity(request.topics.len());
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for wanted in &request.topics {
        *counts.entry(&wanted.name).or_default() += 1;
    }
    for wanted in &request.topics {
        let created = match counts.remove(&*wanted.name) {
            None => continue,
            Some(1) => create_one(&call, until, request.validate_only, wanted).await,
            Some(_) => Err(ApiError::new(
                ErrorCode::InvalidRequest,
                "the topic is given twice",
            )),
        };
        topics.push(match created {
            Ok(created) => created,
            Err(error) => CreatedTopic {
                name: wanted.name.clone(),
                error_code: number(error.code),
                error_message: message(&error),
                configs: Some(Vec::new()),
                ..CreatedTopic::default()
            },
        });
    }
    call.answer(&CreateTopicsResponse {
        topics,
        ..CreateTopicsResponse::default()
    })
}

async fn create_one(
    call: &Call,
    until: Instant,
    validate_only: bool,
    wanted: &CreatableTopic,
) -> Result<CreatedTopic, ApiError> {
    if &*wanted.name == super::cluster::METADATA_TOPIC {
        return Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "that is the name of the metadata log",
        ));
    }
    let mut assignments: Vec<_> = wanted.assignments.iter().collect();
    assignments.sort_by_key(|assignment| assignment.partition_index);
    let in_order = (0..).zip(&assignments);
    if let Some((index, _)) = in_order
        .into_iter()
        .find(|(n, it)| it.partition_index != *n)
    {
        let message = format!("the assignment of partition {index} is missing or is given twice");
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    let configs = own_configs(wanted).into_iter();
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let request = CreateTopic {
        name: name(&wanted.name)?,
        // -1 stands for the default, and is required beside assignments.
        partitions: (wanted.num_partitions != -1).then_some(wanted.num_partitions),
        replication_factor: (wanted.replication_factor != -1).then_some(wanted.replication_factor),
        assignments: assignments.iter().map(|it| nodes(&it.broker_ids)).collect(),
        configs: configs.collect(),
        validate_only,
        request_id: None,
    };
    let request = AdminRequest::CreateTopic(request);
    if let Err(error) = check_not_zero(wanted) {
        permit_change(&call.broker, &call.caller, &request)?;
        return Err(error);
    }
    let reply = changed(call, until, request).await?;
    let AdminReply::TopicCreated(created) = reply else {
        let message = "unexpected response type from the controller";
        return Err(ApiError::new(ErrorCode::UnknownServerError, message));
    };
    Ok(described(call, wanted, &created))
}

/// On the way to the controller, 0 would stand for the default.
fn check_not_zero(wanted: &CreatableTopic) -> Result<(), ApiError> {
    let (code, what) = match (wanted.num_partitions, wanted.replication_factor) {
        _ if !wanted.assignments.is_empty() => return Ok(()),
        (_, 0) => (ErrorCode::InvalidReplicationFactor, "replication factor"),
        (0, _) => (ErrorCode::InvalidPartitions, "number of partitions"),
        _ => return Ok(()),
    };
    Err(ApiError::new(
        code,
        format!("the {what} must be at least 1"),
    ))
}

/// Of a setting that is given twice, the last value counts.
fn own_configs(wanted: &CreatableTopic) -> Overrides<'_> {
    let configs = wanted.configs.iter();
    configs
        .filter_map(|it| Some((&*it.name, it.value.as_deref()?)))
        .collect()
}

fn described(call: &Call, wanted: &CreatableTopic, created: &TopicCreated) -> CreatedTopic {
    let image = call.broker.image.current();
    let is_shown = settings::are_shown(&call.broker, &call.caller, &wanted.name);
    let replicas = usize::try_from(created.replication_factor).unwrap_or(1);
    let own = own_configs(wanted);
    let configs = settings::of_new_topic(&image, &own, replicas);
    let configs = configs
        .iter()
        .filter(|_| is_shown)
        .map(|setting| CreatedConfig {
            name: text(setting.key.name),
            // Kafka repeats a value as it was given.
            value: (own.get(setting.key.name).map(|it| text(it)))
                .or_else(|| configs::value(setting)),
            config_source: configs::source_of(&image, setting),
            ..CreatedConfig::default()
        });
    CreatedTopic {
        name: wanted.name.clone(),
        topic_id: id(created.topic),
        num_partitions: if is_shown { created.partitions } else { -1 },
        replication_factor: match is_shown {
            true => i16::try_from(created.replication_factor).unwrap_or(i16::MAX),
            false => -1,
        },
        configs: Some(configs.collect()),
        topic_config_error_code: match is_shown {
            true => errors::NONE,
            false => number(ErrorCode::TopicAuthorizationFailed),
        },
        ..CreatedTopic::default()
    }
}

pub async fn delete(call: Call, request: DeleteTopicsRequest) -> Answer {
    let until = deadline(request.timeout_ms);
    let by_name = |name: &Text| DeletableTopic {
        name: Some(name.clone()),
        ..DeletableTopic::default()
    };
    let names = request.topic_names.iter().map(by_name);
    let wanted: Vec<_> = request.topics.iter().cloned().chain(names).collect();
    let mut responses = Vec::with_capacity(wanted.len());
    for wanted in wanted {
        let deleted = delete_one(&call, until, &wanted).await;
        let response = DeletedTopic {
            name: wanted.name.clone(),
            topic_id: wanted.topic_id,
            ..DeletedTopic::default()
        };
        responses.push(match deleted {
            Ok(deleted) => deleted,
            Err(error) => DeletedTopic {
                error_code: number(error.code),
                error_message: message(&error),
                ..response
            },
        });
    }
    call.answer(&DeleteTopicsResponse {
        responses,
        ..DeleteTopicsResponse::default()
    })
}

async fn delete_one(
    call: &Call,
    until: Instant,
    wanted: &DeletableTopic,
) -> Result<DeletedTopic, ApiError> {
    let image = call.broker.image.current();
    let named = topic_ref(wanted.topic_id, wanted.name.as_deref().unwrap_or_default());
    let known = permitted(
        &call.broker,
        &call.caller,
        Operation::Describe,
        &image,
        named,
    )?;
    let request = DeleteTopic {
        name: known.name.clone(),
        // Only if the client named the id, or else another topic of that name is meant, too.
        topic: (!wanted.topic_id.is_none()).then_some(known.id),
        repeated_for: None,
    };
    changed(call, until, AdminRequest::DeleteTopic(request)).await?;
    Ok(DeletedTopic {
        name: Some(text(known.name.as_str())),
        topic_id: id(known.id),
        ..DeletedTopic::default()
    })
}

pub async fn grow(call: Call, request: CreatePartitionsRequest) -> Answer {
    let until = deadline(request.timeout_ms);
    let mut results = Vec::with_capacity(request.topics.len());
    for wanted in &request.topics {
        let grown = grow_one(&call, until, request.validate_only, wanted).await;
        let error = grown.err();
        results.push(GrownTopicResponse {
            name: wanted.name.clone(),
            error_code: error
                .as_ref()
                .map_or(errors::NONE, |error| number(error.code)),
            error_message: error.as_ref().and_then(message),
        });
    }
    call.answer(&CreatePartitionsResponse {
        results,
        ..CreatePartitionsResponse::default()
    })
}

async fn grow_one(
    call: &Call,
    until: Instant,
    validate_only: bool,
    wanted: &GrownTopic,
) -> Result<(), ApiError> {
    let assignments = wanted.assignments.iter().flatten();
    let request = CreatePartitions {
        name: name(&wanted.name)?,
        total: wanted.count,
        assignments: assignments.map(|it| nodes(&it.broker_ids)).collect(),
        validate_only,
        repeated_from: None,
    };
    let grown = changed(call, until, AdminRequest::CreatePartitions(request)).await;
    grown.map(|_| ())
}
