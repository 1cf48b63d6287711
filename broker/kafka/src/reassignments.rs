//! `AlterPartitionReassignments` and `ListPartitionReassignments` (KIP-455).

use std::collections::BTreeSet;

use ottla_access::{Operation, Resource};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_service::admin::change;
use ottla_broker_service::lookup::{TopicRef, find};
use ottla_kafka::Text;
use ottla_kafka::messages::reassignments::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsResponse, OngoingPartition,
    OngoingTopic, ReassignedPartition, ReassignedPartitionResponse, ReassignedTopicResponse,
};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_model::admin::{AdminReply, AdminRequest, Chosen, Reassign};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};

use super::metadata::text;
use super::topics::deadline;

type Outcome = Result<(), ApiError>;

pub async fn alter(call: Call, request: AlterPartitionReassignmentsRequest) -> Answer {
    let image = call.broker.image.current();
    let keeps_factor = !request.allow_replication_factor_change;
    let topics = request.topics.iter();
    let wanted = topics.flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, it)));
    let wanted = wanted.map(|(topic, partition)| wish(&image, topic, partition, keeps_factor));
    let wanted: Vec<Result<Reassign, ApiError>> = wanted.collect();
    let valid = wanted.iter().filter_map(|it| it.as_ref().ok().cloned());
    let valid = AdminRequest::Reassign(valid.collect());
    let until = deadline(request.timeout_ms);
    let decided = change(&call.broker, &call.caller, until, valid).await;
    let decided = match decided {
        Ok(AdminReply::Reassigned(results)) => results,
        Ok(_) => Vec::new(),
        Err(refused) => {
            return call.answer(&AlterPartitionReassignmentsResponse {
                error_code: number(refused.error.code),
                error_message: message(&refused.error),
                ..AlterPartitionReassignmentsResponse::default()
            });
        }
    };
    let mut decided = decided.into_iter();
    let mut outcomes = wanted
        .into_iter()
        .map(|wanted| wanted.and_then(|_| decided.next().unwrap_or(Ok(()))));
    let responses = request.topics.iter().map(|topic| {
        let partitions = topic.partitions.iter().zip(&mut outcomes);
        ReassignedTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.map(response).collect(),
        }
    });
    call.answer(&AlterPartitionReassignmentsResponse {
        responses: responses.collect(),
        allow_replication_factor_change: request.allow_replication_factor_change,
        ..AlterPartitionReassignmentsResponse::default()
    })
}

fn wish(
    image: &MetadataImage,
    topic: &Text,
    partition: &ReassignedPartition,
    keeps_factor: bool,
) -> Result<Reassign, ApiError> {
    let at = partition_ref(TopicRef::Name(topic), partition.partition_index);
    let id = find(image, at)?;
    let replicas = partition.replicas.as_ref();
    let replicas: Option<Vec<NodeId>> = replicas.map(|it| it.iter().copied().map(NodeId).collect());
    let has = image.partition(id).map_or(0, |it| it.replica_count());
    if let Some(wanted) = replicas.as_ref().map(Vec::len)
        && keeps_factor
        && wanted != has
    {
        let message = format!("the partition has {has} replicas, not {wanted}");
        return Err(ApiError::new(ErrorCode::InvalidReplicationFactor, message));
    }
    // An empty list would cancel the reassignment on the way to the controller.
    if replicas.as_ref().is_some_and(Vec::is_empty) {
        let message = "the list of replicas is empty";
        return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
    }
    Ok(Reassign {
        id,
        replicas,
        chosen: Chosen::ByHand,
    })
}

fn response((partition, outcome): (&ReassignedPartition, Outcome)) -> ReassignedPartitionResponse {
    let error = outcome.err();
    ReassignedPartitionResponse {
        partition_index: partition.partition_index,
        error_code: error.as_ref().map_or(errors::NONE, |it| number(it.code)),
        error_message: error.as_ref().and_then(message),
    }
}

pub async fn list(call: Call, request: ListPartitionReassignmentsRequest) -> Answer {
    let permitted = call
        .broker
        .permit(&call.caller, Operation::Describe, Resource::cluster());
    if let Err(error) = permitted {
        return call.answer(&ListPartitionReassignmentsResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..ListPartitionReassignmentsResponse::default()
        });
    }
    let image = call.broker.image.current();
    let topics: Vec<OngoingTopic> = match &request.topics {
        None => image.topics.iter().map(|it| ongoing(it, None)).collect(),
        Some(asked) => {
            let found = asked.iter().filter_map(|asked| {
                let topic = image.topic_by_name(&asked.name)?;
                Some(ongoing(topic, Some(&asked.partition_indexes)))
            });
            found.collect()
        }
    };
    let topics = topics.into_iter().filter(|it| !it.partitions.is_empty());
    call.answer(&ListPartitionReassignmentsResponse {
        topics: topics.collect(),
        ..ListPartitionReassignmentsResponse::default()
    })
}

/// The partitions of a topic that are being reassigned: of these, or of all.
fn ongoing(topic: &TopicImage, asked: Option<&[i32]>) -> OngoingTopic {
    let asked: Option<BTreeSet<i32>> = asked.map(|it| it.iter().copied().collect());
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let partitions = topic.iter().filter(|(id, partition)| {
        let is_asked = asked.as_ref().is_none_or(|it| it.contains(&id.partition.0));
        is_asked && partition.is_reassigning()
    });
    let partitions = partitions.map(|(id, partition)| OngoingPartition {
        partition_index: id.partition.0,
        replicas: ids(&partition.replicas),
        adding_replicas: ids(&partition.adding),
        removing_replicas: ids(&partition.removing),
    });
    OngoingTopic {
        name: text(topic.name.as_str()),
        partitions: partitions.collect(),
    }
}
