//! Admin requests and their replies on the wire, between clients and brokers and between brokers
//! and the active controller. Only the format is checked here; the controller checks the content.

use bytes::Bytes;
use ottla_model::admin::{
    AdminReply, AdminRequest, AlterBroker, AlterCluster, AlterGroup, AlterReplicationFactor,
    AlterTopic, Chosen, CreatePartitions, CreateTopic, DeleteTopic, DrainBroker, ElectLeaders,
    Elected, Election, Reassign, TopicCreated, UnregisterBroker, Upgraded,
};
use ottla_model::error::ApiError;
use ottla_model::name::TopicName;
use ottla_model::{ErrorCode, NodeId, PartitionIndex, TopicId, TopicIdPartition};

use crate::convert::topic_id;
use crate::v1;
use crate::v1::decide_request::Request as Ask;
use crate::v1::decide_response::Response as Answer;
use crate::{access, backup, drill, mirror, tier};

type Converted<T> = Result<T, ApiError>;

pub(crate) fn name(text: String) -> Converted<TopicName> {
    TopicName::new(text)
        .map_err(|error| ApiError::new(ErrorCode::InvalidTopic, error.to_string()).in_field("name"))
}

pub(crate) fn id_bytes(id: TopicId) -> Bytes {
    Bytes::copy_from_slice(id.as_bytes())
}

pub(crate) fn optional_id(id: &Bytes, field: &str) -> Converted<Option<TopicId>> {
    match id.is_empty() {
        true => Ok(None),
        false => topic_id(id, field).map(Some),
    }
}

pub(crate) fn configs(wire: Vec<v1::ConfigEntry>) -> Vec<(String, String)> {
    let pair = |v1::ConfigEntry { name, value }| (name, value);
    wire.into_iter().map(pair).collect()
}

pub(crate) fn config_entries(configs: &[(String, String)]) -> Vec<v1::ConfigEntry> {
    let entry = |(name, value): &(String, String)| v1::ConfigEntry {
        name: name.clone(),
        value: value.clone(),
    };
    configs.iter().map(entry).collect()
}

fn assignments(wire: Vec<v1::ReplicaAssignment>) -> Vec<Vec<NodeId>> {
    let nodes = |v1::ReplicaAssignment { replicas }| replicas.into_iter().map(NodeId).collect();
    wire.into_iter().map(nodes).collect()
}

fn replica_assignments(assignments: &[Vec<NodeId>]) -> Vec<v1::ReplicaAssignment> {
    let replicas = |nodes: &Vec<NodeId>| v1::ReplicaAssignment {
        replicas: nodes.iter().map(|node| node.0).collect(),
    };
    assignments.iter().map(replicas).collect()
}

fn create_topic(wire: v1::CreateTopicRequest) -> Converted<CreateTopic> {
    let v1::CreateTopicRequest {
        name: text,
        partitions,
        replication_factor,
        assignments: replicas,
        configs: entries,
        validate_only,
        request_id,
    } = wire;
    let too_many = |_| {
        let message = format!("the replication factor {replication_factor} is out of range");
        ApiError::new(ErrorCode::InvalidReplicationFactor, message).in_field("replication_factor")
    };
    let factor = i16::try_from(replication_factor).map_err(too_many)?;
    Ok(CreateTopic {
        name: name(text)?,
        partitions: Some(partitions).filter(|partitions| *partitions != 0),
        replication_factor: Some(factor).filter(|factor| *factor != 0),
        assignments: assignments(replicas),
        configs: configs(entries),
        validate_only,
        request_id: Some(request_id).filter(|id| *id != 0),
    })
}

fn alter_topic(wire: v1::AlterTopicRequest) -> Converted<AlterTopic> {
    let v1::AlterTopicRequest {
        name: text,
        set,
        unset,
        validate_only,
    } = wire;
    Ok(AlterTopic {
        name: name(text)?,
        set: configs(set),
        unset,
        validate_only,
    })
}

fn alter_cluster(wire: v1::AlterClusterRequest) -> AlterCluster {
    let v1::AlterClusterRequest {
        set,
        unset,
        validate_only,
    } = wire;
    AlterCluster {
        set: configs(set),
        unset,
        validate_only,
    }
}

fn alter_group(wire: v1::AlterGroupConfigsRequest) -> AlterGroup {
    AlterGroup {
        group: wire.group,
        set: configs(wire.set),
        unset: wire.unset,
        validate_only: wire.validate_only,
    }
}

fn create_partitions(wire: v1::CreatePartitionsRequest) -> Converted<CreatePartitions> {
    let v1::CreatePartitionsRequest {
        name: text,
        total,
        assignments: replicas,
        validate_only,
        repeated_from,
    } = wire;
    Ok(CreatePartitions {
        name: name(text)?,
        total,
        assignments: assignments(replicas),
        validate_only,
        repeated_from: Some(repeated_from).filter(|count| *count != 0),
    })
}

fn delete_topic(wire: v1::DeleteTopicRequest) -> Converted<DeleteTopic> {
    let v1::DeleteTopicRequest {
        name: text,
        topic_id: asked,
        repeated_for,
    } = wire;
    Ok(DeleteTopic {
        name: name(text)?,
        topic: optional_id(&asked, "topic_id")?,
        repeated_for: optional_id(&repeated_for, "repeated_for")?,
    })
}

fn unregister_broker(wire: v1::UnregisterBrokerRequest) -> UnregisterBroker {
    let v1::UnregisterBrokerRequest { broker_id, force } = wire;
    let broker = NodeId(broker_id);
    UnregisterBroker { broker, force }
}

fn drain_broker(wire: v1::DrainBrokerRequest) -> DrainBroker {
    let v1::DrainBrokerRequest { broker_id, undo } = wire;
    DrainBroker {
        broker: NodeId(broker_id),
        drains: !undo,
    }
}

fn elect_leaders(
    wire: v1::ElectLeadersRequest,
    find: impl Fn(&v1::TopicPartition) -> Converted<TopicIdPartition>,
) -> Converted<ElectLeaders> {
    let ids: Vec<_> = wire.partitions.iter().map(find).collect::<Converted<_>>()?;
    Ok(ElectLeaders {
        partitions: Some(ids).filter(|ids| !ids.is_empty()),
        unclean: wire.unclean,
    })
}

/// The response for a topic that was created under this name.
pub fn topic_created(created: &TopicCreated, name: String) -> v1::CreateTopicResponse {
    v1::CreateTopicResponse {
        topic_id: id_bytes(created.topic),
        name,
        partitions: created.partitions,
        replication_factor: created.replication_factor,
    }
}

/// The response for a topic that was deleted.
pub fn topic_deleted(topic: TopicId) -> v1::DeleteTopicResponse {
    v1::DeleteTopicResponse {
        topic_id: id_bytes(topic),
    }
}

/// Levels are small; a larger number is one that this version does not know.
fn level(wire: u32) -> u16 {
    u16::try_from(wire).unwrap_or(u16::MAX)
}

/// The result of an upgrade.
pub fn upgraded(upgraded: Upgraded) -> v1::UpgradeClusterResponse {
    v1::UpgradeClusterResponse {
        level_before: u32::from(upgraded.before),
        level: u32::from(upgraded.level),
        gains: upgraded.gains,
    }
}

fn alter_broker_wire(alter: &AlterBroker) -> Ask {
    Ask::AlterBrokerConfigs(v1::AlterBrokerConfigsRequest {
        broker_id: alter.broker.0,
        set: config_entries(&alter.set),
        unset: alter.unset.clone(),
        validate_only: alter.validate_only,
    })
}

fn replication_factor_wire(alter: &AlterReplicationFactor) -> Ask {
    Ask::AlterReplicationFactor(v1::AlterReplicationFactorRequest {
        name: alter.name.to_string(),
        replication_factor: alter.replication_factor,
    })
}

fn reassign(wire: v1::ReassignPartitionsRequest) -> Converted<Vec<Reassign>> {
    let partitions = wire.partitions.into_iter().map(|wire| {
        let topic = topic_id(&wire.topic_id, "partitions.topic_id")?;
        let replicas: Vec<NodeId> = wire.replicas.into_iter().map(NodeId).collect();
        Ok(Reassign {
            chosen: Chosen::by_hand(wire.unpin),
            id: TopicIdPartition::new(topic, PartitionIndex(wire.partition)),
            replicas: Some(replicas).filter(|replicas| !replicas.is_empty()),
        })
    });
    partitions.collect()
}

fn reassign_wire(request: &Reassign) -> v1::PartitionReassignment {
    let replicas = request.replicas.iter().flatten();
    v1::PartitionReassignment {
        topic_id: id_bytes(request.id.topic),
        unpin: request.chosen == Chosen::ByHandUnpinned,
        partition: request.id.partition.0,
        replicas: replicas.map(|node| node.0).collect(),
    }
}

/// The result for one partition of a request.
pub fn partition_result(result: Result<(), ApiError>) -> v1::AlterPartitionResult {
    match result {
        Ok(()) => v1::AlterPartitionResult::default(),
        Err(ApiError { code, message, .. }) => v1::AlterPartitionResult {
            error_code: i32::from(code.number()),
            message,
        },
    }
}

fn partition_by_id(id: TopicIdPartition) -> v1::TopicPartition {
    v1::TopicPartition {
        topic: String::new(),
        topic_id: id_bytes(id.topic),
        partition: id.partition.0,
    }
}

fn elect_wire(elect: &ElectLeaders) -> v1::ElectLeadersRequest {
    let partitions = elect.partitions.iter().flatten();
    v1::ElectLeadersRequest {
        partitions: partitions.map(|id| partition_by_id(*id)).collect(),
        unclean: elect.unclean,
    }
}

/// The results of elections. They name partitions by the ids of their topics.
pub fn elected(elected: &Elected) -> v1::ElectLeadersResponse {
    let result = |election: &Election| v1::ElectionResult {
        partition: Some(partition_by_id(election.id)),
        error: election.result.as_ref().err().map(v1::Error::from),
    };
    let results = |elections: &[Election]| v1::ElectionResults {
        partitions: elections.iter().map(result).collect(),
    };
    v1::ElectLeadersResponse {
        elected: elected.count,
        results: Some(results(&elected.partitions)),
    }
}

fn elected_from(wire: v1::ElectLeadersResponse) -> Converted<Elected> {
    let election = |wire: v1::ElectionResult| -> Converted<Election> {
        let partition = wire.partition.unwrap_or_default();
        let topic = topic_id(&partition.topic_id, "results.partition.topic_id")?;
        Ok(Election {
            id: TopicIdPartition::new(topic, PartitionIndex(partition.partition)),
            result: wire
                .error
                .map_or(Ok(()), |error| Err(ApiError::from(&error))),
        })
    };
    let results = wire.results.unwrap_or_default().partitions.into_iter();
    Ok(Elected {
        count: wire.elected,
        partitions: results.map(election).collect::<Converted<_>>()?,
    })
}

fn result_of(wire: v1::AlterPartitionResult) -> Result<(), ApiError> {
    if wire.error_code == 0 {
        return Ok(());
    }
    let code = i16::try_from(wire.error_code).ok();
    let code = code.and_then(ErrorCode::from_number);
    let code = code.unwrap_or(ErrorCode::UnknownServerError);
    Err(ApiError::new(code, wire.message))
}

fn create_topic_wire(create: &CreateTopic) -> v1::CreateTopicRequest {
    v1::CreateTopicRequest {
        name: create.name.to_string(),
        partitions: create.partitions.unwrap_or(0),
        replication_factor: create.replication_factor.map_or(0, i32::from),
        assignments: replica_assignments(&create.assignments),
        configs: config_entries(&create.configs),
        validate_only: create.validate_only,
        request_id: create.request_id.unwrap_or(0),
    }
}

/// Reads a request of a client, or one that a broker forwards. `find` resolves a partition that
/// the message may name by its topic's name.
///
/// # Errors
/// If the request is empty, a name, id or number is not valid, or `find` fails.
pub fn decode_request(
    wire: Option<Ask>,
    find: &dyn Fn(&v1::TopicPartition) -> Converted<TopicIdPartition>,
) -> Converted<AdminRequest> {
    let Some(wire) = wire else {
        let message = "the request is empty";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("request"));
    };
    Ok(match wire {
        Ask::CreateTopic(wire) => AdminRequest::CreateTopic(create_topic(wire)?),
        Ask::CreateInternalTopic(wire) => AdminRequest::CreateInternalTopic(name(wire.name)?),
        Ask::AlterTopic(wire) => AdminRequest::AlterTopic(alter_topic(wire)?),
        Ask::AlterBrokerConfigs(wire) => AdminRequest::AlterBroker(AlterBroker {
            broker: NodeId(wire.broker_id),
            set: configs(wire.set),
            unset: wire.unset,
            validate_only: wire.validate_only,
        }),
        Ask::AlterReplicationFactor(wire) => {
            AdminRequest::AlterReplicationFactor(AlterReplicationFactor {
                name: name(wire.name)?,
                replication_factor: wire.replication_factor,
            })
        }
        Ask::AlterCluster(wire) => AdminRequest::AlterCluster(alter_cluster(wire)),
        Ask::AlterGroupConfigs(wire) => AdminRequest::AlterGroup(alter_group(wire)),
        Ask::CreatePartitions(wire) => AdminRequest::CreatePartitions(create_partitions(wire)?),
        Ask::DeleteTopic(wire) => AdminRequest::DeleteTopic(delete_topic(wire)?),
        Ask::UnregisterBroker(wire) => AdminRequest::UnregisterBroker(unregister_broker(wire)),
        Ask::DrainBroker(wire) => AdminRequest::DrainBroker(drain_broker(wire)),
        Ask::UpgradeCluster(wire) => AdminRequest::Upgrade {
            validate_only: wire.validate_only,
        },
        Ask::AlterAccess(wire) => AdminRequest::AlterAccess(access::changes(wire.changes)?),
        Ask::ReassignPartitions(wire) => AdminRequest::Reassign(reassign(wire)?),
        Ask::DrillStep(wire) => AdminRequest::Drill(drill::decode(wire)?),
        Ask::TierChange(wire) => AdminRequest::Tier(tier::decode(&wire)?),
        Ask::BackupChange(wire) => AdminRequest::Backup(backup::decode(wire)?),
        Ask::MirrorChange(wire) => AdminRequest::Mirror(mirror::decode(wire)?),
        Ask::ElectLeaders(wire) => AdminRequest::ElectLeaders(elect_leaders(wire, find)?),
    })
}

/// The message for the active controller.
pub fn encode_request(request: &AdminRequest) -> Ask {
    match request {
        AdminRequest::CreateTopic(create) => Ask::CreateTopic(create_topic_wire(create)),
        AdminRequest::CreateInternalTopic(name) => {
            Ask::CreateInternalTopic(v1::CreateInternalTopicRequest {
                name: name.to_string(),
            })
        }
        AdminRequest::AlterTopic(alter) => Ask::AlterTopic(v1::AlterTopicRequest {
            name: alter.name.to_string(),
            set: config_entries(&alter.set),
            unset: alter.unset.clone(),
            validate_only: alter.validate_only,
        }),
        AdminRequest::AlterBroker(alter) => alter_broker_wire(alter),
        AdminRequest::AlterReplicationFactor(alter) => replication_factor_wire(alter),
        AdminRequest::AlterCluster(alter) => Ask::AlterCluster(v1::AlterClusterRequest {
            set: config_entries(&alter.set),
            unset: alter.unset.clone(),
            validate_only: alter.validate_only,
        }),
        AdminRequest::AlterGroup(alter) => Ask::AlterGroupConfigs(v1::AlterGroupConfigsRequest {
            group: alter.group.clone(),
            set: config_entries(&alter.set),
            unset: alter.unset.clone(),
            validate_only: alter.validate_only,
        }),
        AdminRequest::CreatePartitions(create) => {
            Ask::CreatePartitions(v1::CreatePartitionsRequest {
                name: create.name.to_string(),
                total: create.total,
                assignments: replica_assignments(&create.assignments),
                validate_only: create.validate_only,
                repeated_from: create.repeated_from.unwrap_or(0),
            })
        }
        AdminRequest::DeleteTopic(delete) => Ask::DeleteTopic(v1::DeleteTopicRequest {
            name: delete.name.to_string(),
            topic_id: delete.topic.map(id_bytes).unwrap_or_default(),
            repeated_for: delete.repeated_for.map(id_bytes).unwrap_or_default(),
        }),
        AdminRequest::UnregisterBroker(remove) => {
            Ask::UnregisterBroker(v1::UnregisterBrokerRequest {
                broker_id: remove.broker.0,
                force: remove.force,
            })
        }
        AdminRequest::DrainBroker(drain) => Ask::DrainBroker(v1::DrainBrokerRequest {
            broker_id: drain.broker.0,
            undo: !drain.drains,
        }),
        AdminRequest::Upgrade { validate_only } => {
            let validate_only = *validate_only;
            Ask::UpgradeCluster(v1::UpgradeClusterRequest { validate_only })
        }
        AdminRequest::AlterAccess(changes) => Ask::AlterAccess(v1::AlterAccessRequest {
            changes: changes.iter().map(access::change_wire).collect(),
            force: true,
        }),
        AdminRequest::Reassign(partitions) => {
            Ask::ReassignPartitions(v1::ReassignPartitionsRequest {
                partitions: partitions.iter().map(reassign_wire).collect(),
            })
        }
        AdminRequest::Drill(request) => Ask::DrillStep(drill::encode(request)),
        AdminRequest::Tier(request) => Ask::TierChange(tier::encode(request)),
        AdminRequest::Backup(request) => Ask::BackupChange(backup::encode(request)),
        AdminRequest::Mirror(request) => Ask::MirrorChange(mirror::encode(request)),
        AdminRequest::ElectLeaders(elect) => Ask::ElectLeaders(elect_wire(elect)),
    }
}

/// The controller's answer to a request. `None` if the reply is not one to this request.
pub fn encode_reply(request: &AdminRequest, reply: &AdminReply) -> Option<Answer> {
    use {AdminReply as Reply, AdminRequest as Request};
    Some(match (request, reply) {
        (
            Request::CreateTopic(CreateTopic { name, .. }) | Request::CreateInternalTopic(name),
            Reply::TopicCreated(created),
        ) => Answer::CreateTopic(topic_created(created, name.to_string())),
        (Request::AlterTopic(_), Reply::Done) => Answer::AlterTopic(v1::AlterTopicResponse {}),
        (
            Request::AlterCluster(_)
            | Request::AlterBroker(_)
            | Request::AlterReplicationFactor(_)
            | Request::AlterGroup(_)
            | Request::Mirror(_)
            | Request::Tier(_)
            | Request::Backup(_),
            Reply::Done,
        ) => Answer::AlterCluster(v1::AlterClusterResponse {}),
        (Request::CreatePartitions(_), Reply::Done) => {
            Answer::CreatePartitions(v1::CreatePartitionsResponse {})
        }
        (Request::DeleteTopic(_), Reply::TopicDeleted(topic)) => {
            Answer::DeleteTopic(topic_deleted(*topic))
        }
        (Request::UnregisterBroker(_), Reply::Done) => {
            Answer::UnregisterBroker(v1::UnregisterBrokerResponse {})
        }
        (Request::DrainBroker(_), Reply::Done) => Answer::DrainBroker(v1::DrainBrokerResponse {}),
        (Request::Upgrade { .. }, Reply::Upgraded(levels)) => {
            Answer::UpgradeCluster(upgraded(levels.clone()))
        }
        (Request::Drill(_), Reply::Done) => Answer::DrillStep(v1::DrillLeaseResponse {}),
        (Request::AlterAccess(_), Reply::Done) => Answer::AlterAccess(v1::AlterAccessResponse {}),
        (Request::Reassign(_), Reply::Reassigned(results)) => {
            let results = results.iter().cloned().map(partition_result).collect();
            Answer::ReassignPartitions(v1::ReassignPartitionsResponse { results })
        }
        (Request::ElectLeaders(_), Reply::Elected(results)) => {
            Answer::ElectLeaders(elected(results))
        }
        _ => return None,
    })
}

/// Reads the controller's answer.
///
/// # Errors
/// The controller's error, or one that says that the answer is none to an admin request.
pub fn decode_reply(answer: Option<Answer>) -> Converted<AdminReply> {
    Ok(match answer {
        Some(Answer::Error(error)) => return Err(ApiError::from(&error)),
        Some(Answer::CreateTopic(created)) => AdminReply::TopicCreated(TopicCreated {
            topic: topic_id(&created.topic_id, "topic_id")?,
            partitions: created.partitions,
            replication_factor: created.replication_factor,
        }),
        Some(Answer::DeleteTopic(deleted)) => {
            AdminReply::TopicDeleted(topic_id(&deleted.topic_id, "topic_id")?)
        }
        Some(Answer::ElectLeaders(answer)) => AdminReply::Elected(elected_from(answer)?),
        Some(Answer::ReassignPartitions(answer)) => {
            AdminReply::Reassigned(answer.results.into_iter().map(result_of).collect())
        }
        Some(Answer::UpgradeCluster(answer)) => AdminReply::Upgraded(Upgraded {
            before: level(answer.level_before),
            level: level(answer.level),
            gains: answer.gains,
        }),
        Some(
            Answer::AlterTopic(_)
            | Answer::AlterAccess(_)
            | Answer::AlterCluster(_)
            | Answer::CreatePartitions(_)
            | Answer::UnregisterBroker(_)
            | Answer::DrillStep(_)
            | Answer::DrainBroker(_),
        ) => AdminReply::Done,
        None => {
            let message = "the controller sent an empty response";
            return Err(ApiError::new(ErrorCode::UnknownServerError, message));
        }
    })
}

/// The reply to a request that must not be sent: an election in no partition. On the wire, an
/// empty list stands for all partitions.
pub fn reply_if_empty(request: &AdminRequest) -> Option<AdminReply> {
    let AdminRequest::ElectLeaders(elect) = request else {
        return None;
    };
    let is_empty = elect.partitions.as_ref().is_some_and(Vec::is_empty);
    is_empty.then(|| {
        AdminReply::Elected(Elected {
            count: 0,
            partitions: Vec::new(),
        })
    })
}

#[cfg(test)]
mod tests;
