//! Converts between wire messages and the core's requests and replies. Checks the format only; the
//! core checks the content.

use std::collections::{BTreeMap, HashMap};

use ottla_controller_core::{
    AlterPartition, AlterPartitions, RegisterBroker, Reply, ReportDamage, Request,
};
use ottla_metadata::{Endpoint, MetadataImage};
use ottla_model::admin::AdminRequest;
use ottla_model::error::ApiError;
use ottla_model::limits::{LISTENERS_MAX, NODE_TEXT_BYTES_MAX};
use ottla_model::{
    BrokerEpoch, ClusterId, DirectoryId, ErrorCode, IncarnationId, LeaderEpoch, NodeId,
    PartitionEpoch, PartitionIndex, TopicIdPartition,
};
use ottla_proto::admin::{self, partition_result};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use ottla_proto::v1::decide_response::Response as Answer;

type Converted<T> = Result<T, ApiError>;

fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

fn unexpected(reply: &Reply) -> ApiError {
    let message = format!("unexpected reply type from the controller: {reply:?}");
    ApiError::new(ErrorCode::UnknownServerError, message)
}

pub fn endpoint(wire: Option<v1::Endpoint>, field: &str) -> Converted<Endpoint> {
    let v1::Endpoint { host, port } =
        wire.ok_or_else(|| invalid(field, format!("{field} is missing")))?;
    let port = u16::try_from(port).ok().filter(|port| *port > 0);
    match port {
        Some(port) if !host.is_empty() => Ok(Endpoint {
            host: short(host, field)?,
            port,
        }),
        _ => Err(invalid(field, format!("{field} needs a host and a port"))),
    }
}

fn named_endpoints(wire: HashMap<String, v1::Endpoint>) -> Converted<BTreeMap<String, Endpoint>> {
    if wire.len() > LISTENERS_MAX {
        return Err(invalid(
            "listeners",
            format!("a broker has at most {LISTENERS_MAX} listeners"),
        ));
    }
    let named = |(name, it)| Ok((short(name, "listeners")?, endpoint(Some(it), "listeners")?));
    wire.into_iter().map(named).collect()
}

/// Limits the length of a text that is stored in the metadata and sent to clients.
fn short(text: String, field: &str) -> Converted<String> {
    if text.len() > NODE_TEXT_BYTES_MAX {
        let length = text.len();
        let message = format!("{field} has {length} bytes; the maximum is {NODE_TEXT_BYTES_MAX}");
        return Err(invalid(field, message));
    }
    Ok(text)
}

pub fn endpoint_to_wire(endpoint: &Endpoint) -> v1::Endpoint {
    v1::Endpoint {
        host: endpoint.host.clone(),
        port: u32::from(endpoint.port),
    }
}

/// A broker's registration. A broker with an empty directory names no cluster, and joins ours.
pub fn registration(
    wire: v1::BrokerRegistration,
    ours: Option<ClusterId>,
) -> Converted<RegisterBroker> {
    let v1::BrokerRegistration {
        cluster_id,
        broker_id,
        incarnation_id,
        directory_id,
        client_endpoint,
        internal_endpoint,
        rack,
        version,
        previous_broker_epoch,
        last_broker_epoch,
        listeners,
        static_configs,
        configured_cluster_id: _,
    } = wire;
    let not_founded = || {
        let message = "the cluster is not bootstrapped yet; try again later";
        ApiError::new(ErrorCode::NodeStarting, message)
    };
    let cluster_id = if cluster_id.is_empty() {
        ours.ok_or_else(not_founded)?
    } else {
        let parsed = cluster_id.parse::<ClusterId>();
        parsed.map_err(|error| invalid("cluster_id", error.to_string()))?
    };
    if broker_id < 0 {
        return Err(invalid(
            "broker_id",
            format!("{broker_id} is not a valid broker id: it is negative"),
        ));
    }
    let sixteen = |field| invalid(field, format!("{field} must have 16 bytes"));
    Ok(RegisterBroker {
        cluster_id,
        broker: NodeId(broker_id),
        incarnation: IncarnationId::from_slice(&incarnation_id)
            .ok_or_else(|| sixteen("incarnation_id"))?,
        directory: DirectoryId::from_slice(&directory_id).ok_or_else(|| sixteen("directory_id"))?,
        client_endpoint: endpoint(client_endpoint, "client_endpoint")?,
        internal_endpoint: endpoint(internal_endpoint, "internal_endpoint")?,
        rack: Some(short(rack, "rack")?).filter(|rack| !rack.is_empty()),
        version: short(version, "version")?,
        listeners: named_endpoints(listeners)?,
        static_configs: static_configs.into_iter().collect(),
        previous_broker_epoch: previous_broker_epoch.map(BrokerEpoch),
        last_broker_epoch: last_broker_epoch.map(BrokerEpoch),
    })
}

pub fn alter_partitions(wire: v1::AlterPartitionsRequest) -> Converted<Request> {
    let v1::AlterPartitionsRequest {
        broker_id,
        broker_epoch,
        partitions,
    } = wire;
    let change = |wire: v1::AlterPartition| {
        let v1::AlterPartition {
            topic_id,
            partition,
            leader_epoch,
            partition_epoch,
            isr,
            completes_handover,
        } = wire;
        let isr = isr
            .into_iter()
            .map(|member| (NodeId(member.broker_id), BrokerEpoch(member.broker_epoch)));
        Ok(AlterPartition {
            id: topic_id_partition(&topic_id, partition, "partitions.topic_id")?,
            leader_epoch: LeaderEpoch(leader_epoch),
            partition_epoch: PartitionEpoch(partition_epoch),
            isr: isr.collect(),
            completes_handover,
        })
    };
    let changes = partitions.into_iter().map(change);
    Ok(Request::AlterPartitions(AlterPartitions {
        broker: NodeId(broker_id),
        broker_epoch: BrokerEpoch(broker_epoch),
        changes: changes.collect::<Converted<_>>()?,
    }))
}

pub fn report_damage(wire: v1::ReportDamageRequest) -> Converted<Request> {
    let v1::ReportDamageRequest {
        broker_id,
        offline,
        broker_epoch,
        all,
        partitions,
    } = wire;
    let id = |wire: v1::DamagedPartition| {
        topic_id_partition(&wire.topic_id, wire.partition, "partitions.topic_id")
    };
    let partitions: Vec<_> = partitions.into_iter().map(id).collect::<Converted<_>>()?;
    if all != partitions.is_empty() {
        let message = "a corruption report must either list partitions or set `all`";
        return Err(ApiError::new(ErrorCode::InvalidRequest, message).in_field("partitions"));
    }
    Ok(Request::ReportDamage(ReportDamage {
        broker: NodeId(broker_id),
        broker_epoch: BrokerEpoch(broker_epoch),
        partitions: (!all).then_some(partitions),
        is_offline: offline,
    }))
}

pub fn partitions_altered(reply: Reply) -> Converted<v1::AlterPartitionsResponse> {
    let Reply::PartitionsAltered(results) = reply else {
        return Err(unexpected(&reply));
    };
    let results = results.into_iter().map(partition_result).collect();
    Ok(v1::AlterPartitionsResponse { results })
}

pub fn allocate_producer_ids(wire: v1::AllocateProducerIdsRequest) -> Request {
    let v1::AllocateProducerIdsRequest {
        broker_id,
        broker_epoch,
    } = wire;
    Request::AllocateProducerIds {
        broker: NodeId(broker_id),
        broker_epoch: BrokerEpoch(broker_epoch),
    }
}

pub fn producer_ids(reply: Reply) -> Converted<v1::AllocateProducerIdsResponse> {
    match reply {
        Reply::ProducerIds { first, count } => Ok(v1::AllocateProducerIdsResponse {
            first_producer_id: first.0,
            count,
        }),
        other => Err(unexpected(&other)),
    }
}

/// A partition may be named by the topic's name; `image` knows its id.
pub fn partition(wire: &v1::TopicPartition, image: &MetadataImage) -> Converted<TopicIdPartition> {
    let v1::TopicPartition {
        topic,
        topic_id: id,
        partition,
    } = wire;
    if !id.is_empty() {
        return topic_id_partition(id, *partition, "partitions.topic_id");
    }
    let known = image.topic_by_name(topic).ok_or_else(|| {
        let message = format!("topic {topic} does not exist");
        ApiError::new(ErrorCode::UnknownTopicOrPartition, message).in_field("partitions.topic")
    })?;
    Ok(TopicIdPartition::new(known.id, PartitionIndex(*partition)))
}

pub fn admin_answer(request: &AdminRequest, reply: &Reply) -> Converted<Answer> {
    let answer = match reply {
        Reply::Admin(reply) => admin::encode_reply(request, reply),
        _ => None,
    };
    answer.ok_or_else(|| unexpected(reply))
}

/// Checks for a reply without content.
pub fn done(reply: Reply) -> Converted<()> {
    match reply {
        Reply::Done => Ok(()),
        other => Err(unexpected(&other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wire() -> v1::BrokerRegistration {
        let endpoint = || {
            Some(v1::Endpoint {
                host: "broker-4".to_owned(),
                port: 9093,
            })
        };
        v1::BrokerRegistration {
            broker_id: 4,
            incarnation_id: vec![1; 16].into(),
            directory_id: vec![2; 16].into(),
            client_endpoint: endpoint(),
            listeners: Default::default(),
            static_configs: Default::default(),
            internal_endpoint: endpoint(),
            ..v1::BrokerRegistration::default()
        }
    }

    #[test]
    fn a_registration_that_everybody_would_have_to_keep_is_refused() {
        let ours = Some(ClusterId::from_random(1));
        assert!(registration(wire(), ours).is_ok());
        let refused = |change: fn(&mut v1::BrokerRegistration)| {
            let mut wire = wire();
            change(&mut wire);
            registration(wire, ours).unwrap_err().field
        };
        assert_eq!(
            refused(|wire| wire.broker_id = -5).as_deref(),
            Some("broker_id")
        );
        assert_eq!(
            refused(|wire| wire.rack = "r".repeat(256)).as_deref(),
            Some("rack")
        );
        assert_eq!(
            refused(|wire| wire.version = "1".repeat(256)).as_deref(),
            Some("version")
        );
        let long_host = refused(|wire| {
            wire.client_endpoint = Some(v1::Endpoint {
                host: "h".repeat(256),
                port: 1,
            });
        });
        assert_eq!(long_host.as_deref(), Some("client_endpoint"));
    }
}
