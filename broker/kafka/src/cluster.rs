//! Descriptions of the cluster and its brokers, and `UnregisterBroker`.

use std::time::Duration;

use ottla_access::Resource;
use ottla_broker_cluster::quorum::Quorum;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_service::admin::change;
use ottla_broker_service::lookup::TopicRef;
use ottla_broker_service::producers::active_producers;
use ottla_kafka::messages::cluster::{
    ActiveProducer, DescribeClusterRequest, DescribeClusterResponse, DescribeProducersRequest,
    DescribeProducersResponse, DescribeQuorumRequest, DescribeQuorumResponse, DescribedBroker,
    ProducersPartition, ProducersTopicResponse, QuorumListener, QuorumNode,
    QuorumPartitionResponse, QuorumReplica, QuorumTopicResponse, UnregisterBrokerRequest,
    UnregisterBrokerResponse,
};
use ottla_kafka::{Id, Text};
use ottla_model::NodeId;
use ottla_model::admin::{AdminRequest, UnregisterBroker};
use ottla_model::error::ApiError;
use tokio::time::Instant;

use super::allowed::operations;
use super::metadata::{cluster_id, controller, text};

const PATIENCE: Duration = Duration::from_secs(10);
/// The topic by which Kafka's tools ask for the metadata log.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// Kafka's numbers for the kinds of endpoints, and for the refusals of the wrong kind.
const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;
const MISMATCHED_ENDPOINT_TYPE: i16 = 114;
const UNSUPPORTED_ENDPOINT_TYPE: i16 = 115;

pub async fn describe(call: Call, request: DescribeClusterRequest) -> Answer {
    let refusal = match request.endpoint_type {
        BROKERS => None,
        CONTROLLERS => Some((
            MISMATCHED_ENDPOINT_TYPE,
            "this is a broker; use --bootstrap-server",
        )),
        _ => Some((UNSUPPORTED_ENDPOINT_TYPE, "there is no such endpoint type")),
    };
    if let Some((error_code, why)) = refusal {
        return call.answer(&DescribeClusterResponse {
            error_code,
            error_message: Some(text(why)),
            ..DescribeClusterResponse::default()
        });
    }
    let image = call.broker.image.current();
    let listed = image.brokers.values();
    let listed = listed.filter(|broker| request.include_fenced_brokers || !broker.fenced);
    let brokers = listed.filter_map(|broker| {
        let endpoint = broker.endpoint(call.caller.listener_name())?;
        Some(DescribedBroker {
            broker_id: broker.broker.0,
            host: text(&endpoint.host),
            port: i32::from(endpoint.port),
            rack: broker.rack.as_deref().map(text),
            is_fenced: broker.fenced,
        })
    });
    call.answer(&DescribeClusterResponse {
        cluster_id: cluster_id(&image),
        controller_id: controller(&call, &image),
        brokers: brokers.collect(),
        cluster_authorized_operations: operations(
            &call,
            Resource::cluster(),
            request.include_cluster_authorized_operations,
        ),
        ..DescribeClusterResponse::default()
    })
}

pub async fn quorum(call: Call, _request: DescribeQuorumRequest) -> Answer {
    let described = match call.broker.oversee(&call.caller) {
        Ok(overseen) => overseen.quorum(Instant::now() + PATIENCE).await,
        Err(denied) => Err(denied),
    };
    call.answer(&describe_quorum(described, call.broker.clock.wall().0))
}

pub fn describe_quorum(quorum: Result<Quorum, ApiError>, now_ms: i64) -> DescribeQuorumResponse {
    match quorum {
        Ok(quorum) => described_quorum(&quorum, now_ms),
        Err(error) => DescribeQuorumResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..DescribeQuorumResponse::default()
        },
    }
}

/// `DescribeCluster` at a controller listener.
pub fn describe_controllers(
    request: &DescribeClusterRequest,
    quorum: Result<Quorum, ApiError>,
) -> DescribeClusterResponse {
    let mut response = DescribeClusterResponse {
        endpoint_type: CONTROLLERS,
        ..DescribeClusterResponse::default()
    };
    match quorum {
        _ if request.endpoint_type != CONTROLLERS => {
            response.error_code = MISMATCHED_ENDPOINT_TYPE;
            response.error_message = Some(text("this is a controller; use --bootstrap-controller"));
        }
        Err(error) => {
            (response.error_code, response.error_message) = (number(error.code), message(&error))
        }
        Ok(quorum) => {
            let controllers = quorum.voters.iter().map(|it| DescribedBroker {
                broker_id: it.node,
                host: text(&it.host),
                port: it.port.into(),
                ..DescribedBroker::default()
            });
            response.brokers = controllers.collect();
            response.cluster_id = text(&quorum.cluster_id);
            response.controller_id = quorum.leader.unwrap_or(-1);
        }
    }
    response
}

fn described_quorum(quorum: &Quorum, now_ms: i64) -> DescribeQuorumResponse {
    let replica = |replica: &ottla_broker_cluster::quorum::QuorumReplica| {
        let heard = replica.silent_ms.map_or(-1, |silent| now_ms - silent);
        QuorumReplica {
            replica_id: replica.node,
            replica_directory_id: Id(*replica.directory.as_bytes()),
            log_end_offset: replica.log_end,
            last_fetch_timestamp: heard,
            last_caught_up_timestamp: heard,
        }
    };
    let partition = QuorumPartitionResponse {
        leader_id: quorum.leader.unwrap_or(-1),
        leader_epoch: i32::try_from(quorum.leader_epoch).unwrap_or(i32::MAX),
        high_watermark: quorum.high_watermark,
        current_voters: quorum.voters.iter().map(replica).collect(),
        observers: quorum.observers.iter().map(replica).collect(),
        ..QuorumPartitionResponse::default()
    };
    let all = quorum.voters.iter().chain(&quorum.observers);
    let nodes = all.map(|replica| QuorumNode {
        node_id: replica.node,
        listeners: vec![QuorumListener {
            name: Text::from_static("CONTROLLER"),
            host: text(&replica.host),
            port: replica.port,
        }],
    });
    DescribeQuorumResponse {
        topics: vec![QuorumTopicResponse {
            topic_name: Text::from_static(METADATA_TOPIC),
            partitions: vec![partition],
        }],
        nodes: nodes.collect(),
        ..DescribeQuorumResponse::default()
    }
}

pub async fn producers(call: Call, request: DescribeProducersRequest) -> Answer {
    let topics = request.topics.iter().map(|topic| {
        let partitions = topic.partition_indexes.iter().map(|index| {
            let at = partition_ref(TopicRef::Name(&topic.name), *index);
            let partition = ProducersPartition {
                partition_index: *index,
                ..ProducersPartition::default()
            };
            match active_producers(&call.broker, &call.caller, at) {
                Ok(producers) => ProducersPartition {
                    active_producers: producers
                        .into_iter()
                        .map(|producer| ActiveProducer {
                            producer_id: producer.id.0,
                            producer_epoch: i32::from(producer.epoch.0),
                            last_sequence: producer.last_sequence,
                            last_timestamp: producer.last_timestamp.0,
                            coordinator_epoch: -1,
                            current_txn_start_offset: producer
                                .transaction_start
                                .map_or(-1, |offset| offset.0),
                        })
                        .collect(),
                    ..partition
                },
                Err(refused) => ProducersPartition {
                    error_code: number(refused.error.code),
                    error_message: message(&refused.error),
                    ..partition
                },
            }
        });
        ProducersTopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
        }
    });
    let topics = topics.collect();
    call.answer(&DescribeProducersResponse {
        topics,
        ..DescribeProducersResponse::default()
    })
}

pub async fn unregister(call: Call, request: UnregisterBrokerRequest) -> Answer {
    let wanted = AdminRequest::UnregisterBroker(UnregisterBroker {
        broker: NodeId(request.broker_id),
        force: false,
    });
    let until = Instant::now() + PATIENCE;
    let changed = change(&call.broker, &call.caller, until, wanted).await;
    let error = changed.err().map(|refused| refused.error);
    call.answer(&UnregisterBrokerResponse {
        error_code: error
            .as_ref()
            .map_or(errors::NONE, |error| number(error.code)),
        error_message: error.as_ref().and_then(message),
        ..UnregisterBrokerResponse::default()
    })
}
