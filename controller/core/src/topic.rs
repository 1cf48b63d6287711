//! Creates and deletes topics, and adds partitions.
//!
//! A caller repeats a request when it gets no response. The repeated request carries an identity,
//! so that it succeeds if the first attempt took effect, even if another controller is active by
//! then.

use ottla_metadata::{
    ConfigChanged, ConfigResource, MetadataImage, PartitionCreated, TopicCreated, TopicDeleted,
    TopicImage,
};
use ottla_model::admin::{self, AdminReply, CreatePartitions, CreateTopic, DeleteTopic};
use ottla_model::config::{Scope, TopicConfig};
use ottla_model::error::ApiError;
use ottla_model::limits::{
    METADATA_RECORDS_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX, REPLICATION_FACTOR_MAX,
};
use ottla_model::name::TopicName;
use ottla_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicIdPartition};

use crate::draft::Draft;
use crate::placement::{place, usable_brokers};
use crate::settings::Changes;
use crate::tier;

#[cfg(test)]
mod tests;

/// Creates a topic, or with `validate_only` says what would be created.
pub(crate) fn create_topic(
    draft: &mut Draft,
    random: u128,
    request: CreateTopic,
) -> Result<AdminReply, ApiError> {
    if let Some(reply) = created_before(draft.image(), &request) {
        return Ok(reply);
    }
    check_name(draft.image(), &request.name)?;
    let configs = Changes::check(draft.image(), Scope::Topic, &request.configs, &[])?;
    let (own, cluster) = (
        configs.values().collect(),
        draft.image().cluster_overrides(),
    );
    tier::check_new(&TopicConfig::inherit(&own, &cluster))?;
    let assignments = assignments_of(draft.image(), random, &request)?;
    check_record_count(1 + request.configs.len() + assignments.len())?;
    let topic = match request.request_id {
        Some(request_id) => TopicId::for_request(request_id, random as u64),
        None => TopicId::from_random(random),
    };
    let reply = AdminReply::TopicCreated(admin::TopicCreated {
        topic,
        partitions: i32::try_from(assignments.len()).unwrap_or(i32::MAX),
        replication_factor: i32::try_from(assignments[0].len()).unwrap_or(i32::MAX),
    });
    if !request.validate_only {
        write_topic(draft, topic, request.name, configs.values(), Vec::new())?;
        push_partitions(
            draft,
            topic,
            0,
            assignments,
            !request.assignments.is_empty(),
        )?;
    }
    Ok(reply)
}

/// Writes the records of a new topic.
pub(crate) fn write_topic<'a>(
    draft: &mut Draft,
    topic: TopicId,
    name: TopicName,
    configs: impl IntoIterator<Item = (&'a str, &'a str)>,
    assignments: Vec<Vec<NodeId>>,
) -> Result<(), ApiError> {
    draft.push(TopicCreated { topic, name })?;
    for (name, value) in configs {
        draft.push(ConfigChanged {
            resource: ConfigResource::Topic(topic),
            name: name.to_owned(),
            value: Some(value.to_owned()),
        })?;
    }
    push_partitions(draft, topic, 0, assignments, false)
}

/// The answer to a repeated request whose first attempt created the topic.
fn created_before(image: &MetadataImage, request: &CreateTopic) -> Option<AdminReply> {
    let topic = image.topic_by_name(request.name.as_str())?;
    let replicas = topic.partitions.front().map_or(0, |it| it.replicas.len());
    topic.id.is_for_request(request.request_id?).then(|| {
        AdminReply::TopicCreated(admin::TopicCreated {
            topic: topic.id,
            partitions: i32::try_from(topic.partition_count()).unwrap_or(i32::MAX),
            replication_factor: i32::try_from(replicas).unwrap_or(i32::MAX),
        })
    })
}

/// Gives a topic more partitions.
pub(crate) fn create_partitions(
    draft: &mut Draft,
    random: u128,
    request: CreatePartitions,
) -> Result<AdminReply, ApiError> {
    let image = draft.image();
    let topic = find_topic(image, &request.name)?;
    let (id, present) = (topic.id, topic.partition_count());
    let total = check_partition_count(request.total).map_err(|error| error.in_field("total"))?;
    let before = request.repeated_from.map(usize::try_from);
    if total <= present && before.is_some_and(|before| before.is_ok_and(|it| it < total)) {
        return Ok(AdminReply::Done);
    }
    if total <= present {
        let message = format!(
            "topic {} has {present} partitions; the number can only be increased, not set to \
             {total}",
            request.name
        );
        return Err(ApiError::new(ErrorCode::InvalidPartitions, message).in_field("total"));
    }
    let count = total - present;
    check_record_count(count)?;
    let replication_factor = topic.partitions.front().map_or(1, |p| p.replicas.len());
    let is_by_hand = !request.assignments.is_empty();
    let assignments = if !is_by_hand {
        check_replication_factor(image, replication_factor)?;
        check_uncordoned(image, replication_factor)?;
        place(image, Some(topic), count, replication_factor, seed(random))
    } else if request.assignments.len() == count {
        check_assignments(image, &request.assignments, Some(replication_factor))?;
        request.assignments
    } else {
        let given = request.assignments.len();
        let message = format!("{count} partitions are to be added, but {given} are assigned");
        let error = ApiError::new(ErrorCode::InvalidReplicaAssignment, message);
        return Err(error.in_field("assignments"));
    };
    if !request.validate_only {
        push_partitions(draft, id, present, assignments, is_by_hand)?;
    }
    Ok(AdminReply::Done)
}

/// Deletes a topic with everything in it.
pub(crate) fn delete_topic(
    draft: &mut Draft,
    request: DeleteTopic,
) -> Result<AdminReply, ApiError> {
    if let Some(topic) = request.repeated_for {
        let current = draft.image().topic_by_name(request.name.as_str());
        if current.is_none_or(|current| current.id != topic) {
            return Ok(AdminReply::TopicDeleted(topic));
        }
    }
    if !draft.image().cluster_config().deletes_topics {
        let message = "topics cannot be deleted: the cluster has delete.topic.enable=false";
        return Err(ApiError::new(ErrorCode::TopicDeletionDisabled, message));
    }
    let topic = find_topic(draft.image(), &request.name)?.id;
    if let Some(asked) = request.topic.filter(|asked| *asked != topic) {
        let name = request.name;
        let message =
            format!("topic {name} has id {topic}, not {asked}: it was deleted and created again");
        return Err(ApiError::new(ErrorCode::InconsistentTopicId, message).in_field("topic"));
    }
    draft.push(TopicDeleted { topic })?;
    Ok(AdminReply::TopicDeleted(topic))
}

/// The topic of this name.
pub(crate) fn find_topic<'a>(
    image: &'a MetadataImage,
    name: &TopicName,
) -> Result<&'a TopicImage, ApiError> {
    image.topic_by_name(name.as_str()).ok_or_else(|| {
        let message = format!("topic {name} does not exist");
        ApiError::new(ErrorCode::UnknownTopicOrPartition, message).in_field("name")
    })
}

pub(crate) fn check_name(image: &MetadataImage, name: &TopicName) -> Result<(), ApiError> {
    if let Err(reserved) = name.check_not_reserved() {
        let message = format!("topic {name} cannot be created: {reserved}");
        return Err(ApiError::new(ErrorCode::InvalidTopic, message).in_field("name"));
    }
    let Some(taken) = image.topics.colliding_with(name) else {
        return Ok(());
    };
    let error = if taken.name == *name {
        let message = format!("topic {name} already exists, with id {}", taken.id);
        ApiError::new(ErrorCode::TopicAlreadyExists, message)
    } else {
        let message = format!(
            "topic name {name} collides with topic {}: '.' and '_' are equivalent in metric names",
            taken.name
        );
        ApiError::new(ErrorCode::InvalidTopic, message)
    };
    Err(error.in_field("name"))
}

fn assignments_of(
    image: &MetadataImage,
    random: u128,
    request: &CreateTopic,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    if request.assignments.is_empty() {
        let defaults = image.cluster_config();
        let partitions = request.partitions.unwrap_or(defaults.partitions);
        let partitions = check_partition_count(partitions).map_err(|e| e.in_field("partitions"))?;
        check_record_count(partitions)?;
        // Of those that are registered, not of those that are up: a topic created during an outage
        // is to be worth as much as any other once it is over.
        let registered = image.brokers.len();
        let factor = match request.replication_factor {
            Some(asked) => usize::try_from(asked).unwrap_or(0),
            None => defaults.replication_factor_for(registered),
        };
        check_replication_factor(image, factor)?;
        check_uncordoned(image, factor)?;
        return Ok(place(image, None, partitions, factor, seed(random)));
    }
    check_record_count(request.assignments.len())?;
    check_assignments(image, &request.assignments, None)?;
    let (partitions, factor) = (request.assignments.len(), request.assignments[0].len());
    let agrees = |asked: i64, assigned: usize| i64::try_from(assigned) == Ok(asked);
    let fault = match (request.partitions, request.replication_factor) {
        (Some(asked), _) if !agrees(i64::from(asked), partitions) => "partitions",
        (_, Some(asked)) if !agrees(i64::from(asked), factor) => "replication_factor",
        _ => return Ok(request.assignments.clone()),
    };
    let message = format!(
        "{fault} contradicts the assignments, which have {partitions} partitions with {factor} \
         replicas each; omit it"
    );
    Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field(fault))
}

fn check_partition_count(count: i32) -> Result<usize, ApiError> {
    match usize::try_from(count) {
        Ok(count) if (1..=PARTITIONS_PER_TOPIC_MAX).contains(&count) => Ok(count),
        _ => {
            let most = PARTITIONS_PER_TOPIC_MAX;
            let message =
                format!("the number of partitions must be between 1 and {most}, not {count}");
            Err(ApiError::new(ErrorCode::InvalidPartitions, message))
        }
    }
}

pub(crate) fn check_record_count(count: usize) -> Result<(), ApiError> {
    let most = METADATA_RECORDS_PER_REQUEST_MAX;
    if count <= most {
        return Ok(());
    }
    let message = format!(
        "the request needs {count} metadata records; the maximum is {most}; add the partitions in \
         several steps"
    );
    Err(ApiError::new(ErrorCode::PolicyViolation, message).in_field("partitions"))
}

pub(crate) fn check_replication_factor(
    image: &MetadataImage,
    factor: usize,
) -> Result<(), ApiError> {
    let (usable, registered) = (usable_brokers(image).len(), image.brokers.len());
    let (most, majority) = (REPLICATION_FACTOR_MAX, factor / 2 + 1);
    let message = match factor {
        0 => "the replication factor must be at least 1".to_owned(),
        _ if factor > most => {
            format!("the replication factor is {factor}; the maximum is {most}")
        }
        _ if factor > registered => {
            let are = if registered == 1 {
                "broker is"
            } else {
                "brokers are"
            };
            format!("the replication factor is {factor}, but only {registered} {are} registered")
        }
        _ if usable < majority => format!(
            "the replication factor is {factor}, but only {usable} of {registered} registered \
             brokers are available (the others are fenced or shutting down), and at least \
             {majority} are needed to write to the topic; start them, or use a smaller \
             replication factor"
        ),
        _ => return Ok(()),
    };
    let error = ApiError::new(ErrorCode::InvalidReplicationFactor, message);
    Err(error.in_field("replication_factor"))
}

fn check_uncordoned(image: &MetadataImage, factor: usize) -> Result<(), ApiError> {
    let open = image
        .brokers
        .keys()
        .filter(|it| !image.is_cordoned(**it))
        .count();
    if factor <= open {
        return Ok(());
    }
    let message = format!(
        "the replication factor is {factor}, but only {open} brokers have a log directory that \
         is not cordoned (cordoned.log.dirs)"
    );
    Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message))
}

/// Why these brokers cannot all get a new replica.
pub(crate) fn cordon_fault(image: &MetadataImage, added: &[NodeId]) -> Option<String> {
    let broker = added.iter().find(|it| image.is_cordoned(**it))?;
    Some(format!(
        "all log directories of broker {broker} are cordoned"
    ))
}

/// Checks replicas that the caller chose.
fn check_assignments(
    image: &MetadataImage,
    assignments: &[Vec<NodeId>],
    factor: Option<usize>,
) -> Result<(), ApiError> {
    let factor = factor.unwrap_or_else(|| assignments.first().map_or(0, Vec::len));
    for (at, replicas) in assignments.iter().enumerate() {
        let fault =
            assignment_fault(image, replicas, factor).or_else(|| cordon_fault(image, replicas));
        if let Some(fault) = fault {
            let message = format!("invalid replica assignment {}: {fault}", listed(replicas));
            let error = ApiError::new(ErrorCode::InvalidReplicaAssignment, message);
            return Err(error.in_field(format!("assignments[{at}]")));
        }
    }
    Ok(())
}

/// The brokers as a user writes them.
fn listed(replicas: &[NodeId]) -> String {
    let names: Vec<String> = replicas.iter().map(ToString::to_string).collect();
    match names.is_empty() {
        true => "[]".to_owned(),
        false => names.join(","),
    }
}

/// Why a partition cannot have these replicas.
pub(crate) fn assignment_fault(
    image: &MetadataImage,
    replicas: &[NodeId],
    factor: usize,
) -> Option<String> {
    let repeated = |(at, node): (usize, &NodeId)| replicas[..at].contains(node);
    let unknown = replicas.iter().find(|node| image.broker(**node).is_none());
    match unknown {
        _ if replicas.is_empty() => Some("it is empty".to_owned()),
        _ if replicas.len() > REPLICATION_FACTOR_MAX => Some(format!(
            "it has {} replicas; the maximum is {REPLICATION_FACTOR_MAX}",
            replicas.len()
        )),
        _ if replicas.len() != factor => Some(format!(
            "it has {} replicas, the other partitions have {factor}",
            replicas.len()
        )),
        _ if replicas.iter().enumerate().any(repeated) => {
            Some("a broker is listed twice".to_owned())
        }
        Some(broker) => Some(format!("broker {broker} is not registered")),
        None if !replicas.iter().any(|node| image.is_eligible(*node)) => {
            Some("every broker in it is fenced or shutting down".to_owned())
        }
        None => None,
    }
}

fn push_partitions(
    draft: &mut Draft,
    topic: TopicId,
    first: usize,
    assignments: Vec<Vec<NodeId>>,
    is_pinned: bool,
) -> Result<(), ApiError> {
    for (at, replicas) in assignments.into_iter().enumerate() {
        let index = PartitionIndex(i32::try_from(first + at).unwrap_or(i32::MAX));
        let created = new_partition(draft.image(), TopicIdPartition::new(topic, index), replicas)?;
        draft.push(PartitionCreated {
            is_pinned,
            ..created
        })?;
    }
    Ok(())
}

pub(crate) fn new_partition(
    image: &MetadataImage,
    id: TopicIdPartition,
    replicas: Vec<NodeId>,
) -> Result<PartitionCreated, ApiError> {
    let eligible = |node: &NodeId| image.is_eligible(*node);
    let isr: Vec<NodeId> = replicas.iter().copied().filter(eligible).collect();
    let Some(leader) = isr.first().copied() else {
        let message = format!("none of the brokers {} can lead", listed(&replicas));
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    };
    Ok(PartitionCreated {
        topic: id.topic,
        partition: id.partition,
        replicas,
        isr,
        leader,
        is_pinned: false,
    })
}

pub(crate) fn seed(random: u128) -> u64 {
    (random ^ (random >> 64)) as u64
}
