//! `SharePeerService`: share groups between brokers.

use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_cluster::peers::share::{
    Acknowledgements, Wanted, ack_type, in_flight_wire, progress, progress_wire,
};
use ottla_broker_core::groups::StateCall;
use ottla_broker_core::share::{Acknowledgement, WriteStamp};
use ottla_broker_share::{coordinator, receive};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, Offset, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::handlers::SharePeerService;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

use super::share::{delivery_wire, key, names, serve};

type Reply<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub struct SharePeerRpc(pub BrokerCell);

fn id(wire: &v1::PartitionId) -> Result<TopicIdPartition, ApiError> {
    topic_id_partition(&wire.topic_id, wire.partition, "topic_id")
}

fn ids(wire: &[v1::PartitionId]) -> Result<Vec<TopicIdPartition>, ApiError> {
    wire.iter().map(id).collect()
}

fn state_call(wire: v1::sync_share_state_request::Call) -> Result<StateCall, ApiError> {
    let partition = wire.partition.unwrap_or_default();
    Ok(StateCall {
        id: id(&partition)?,
        stamp: WriteStamp {
            leader_epoch: LeaderEpoch(partition.leader_epoch),
            serial: wire.serial,
        },
        write: wire.progress.map(|it| (wire.state_epoch, progress(it))),
    })
}

fn acknowledgements(
    wire: Vec<v1::acknowledge_records_request::Partition>,
) -> Result<Acknowledgements, ApiError> {
    let range = |it: &v1::acknowledge_records_request::Range| {
        let kind = ack_type(it.r#type())
            .ok_or_else(|| ApiError::new(ErrorCode::InvalidRequest, "unknown type"))?;
        Ok(Acknowledgement {
            offsets: Offset(it.first_offset)..Offset(it.end_offset),
            kind,
        })
    };
    let each = wire.into_iter().map(|it| {
        Ok((
            id(&it.partition.unwrap_or_default())?,
            it.ranges
                .iter()
                .map(range)
                .collect::<Result<_, ApiError>>()?,
        ))
    });
    each.collect()
}

impl SharePeerService for SharePeerRpc {
    async fn sync_share_state(
        &self,
        request: Request<v1::SyncShareStateRequest>,
    ) -> Reply<v1::SyncShareStateResponse> {
        serve(
            &self.0,
            Listener::Internal,
            request,
            async |broker, _, it| {
                let calls = it
                    .calls
                    .into_iter()
                    .map(state_call)
                    .collect::<Result<_, _>>()?;
                let replies =
                    coordinator::sync_state_here(&broker.shares, &it.group.into(), calls).await?;
                let results = replies.into_iter().map(|reply| {
                    let error_code = reply.as_ref().err().map_or(0, |it| it.number().into());
                    let (state_epoch, read) = reply.unwrap_or_default();
                    v1::sync_share_state_response::Result {
                        error_code,
                        state_epoch,
                        progress: read.map(progress_wire),
                    }
                });
                Ok(v1::SyncShareStateResponse {
                    results: results.collect(),
                })
            },
        )
        .await
    }

    async fn send_share_heartbeat(
        &self,
        request: Request<v1::SendShareHeartbeatRequest>,
    ) -> Reply<v1::SendShareHeartbeatResponse> {
        serve(
            &self.0,
            Listener::Internal,
            request,
            async |broker, caller, it| {
                receive::heartbeat_here(
                    &broker.shares,
                    caller,
                    &key(&it.group, &it.member),
                    &names(&it.topics),
                )
                .await?;
                Ok(v1::SendShareHeartbeatResponse {})
            },
        )
        .await
    }

    async fn acquire_records(
        &self,
        request: Request<v1::AcquireRecordsRequest>,
    ) -> Reply<v1::AcquireRecordsResponse> {
        serve(
            &self.0,
            Listener::Internal,
            request,
            async |broker, caller, it| {
                let wanted = Wanted {
                    partitions: ids(&it.partitions)?,
                    max_records: it.max_records,
                    max_bytes: it.max_bytes,
                    max_wait: Duration::from_millis(it.max_wait_ms.into()),
                };
                let deliveries = receive::acquire_here(
                    &broker.shares,
                    caller,
                    &key(&it.group, &it.member),
                    wanted,
                )
                .await?;
                Ok(v1::AcquireRecordsResponse {
                    deliveries: deliveries.into_iter().map(delivery_wire).collect(),
                })
            },
        )
        .await
    }

    async fn acknowledge_records(
        &self,
        request: Request<v1::AcknowledgeRecordsRequest>,
    ) -> Reply<v1::AcknowledgeRecordsResponse> {
        serve(
            &self.0,
            Listener::Internal,
            request,
            async |broker, caller, it| {
                let all = acknowledgements(it.partitions)?;
                let results = receive::acknowledge_here(
                    &broker.shares,
                    caller,
                    &key(&it.group, &it.member),
                    &all,
                )
                .await;
                let results = results
                    .iter()
                    .map(|it| v1::acknowledge_records_response::Result {
                        error: it.as_ref().err().map(Into::into),
                    });
                Ok(v1::AcknowledgeRecordsResponse {
                    results: results.collect(),
                })
            },
        )
        .await
    }

    async fn inspect_share(
        &self,
        request: Request<v1::InspectShareRequest>,
    ) -> Reply<v1::InspectShareResponse> {
        serve(
            &self.0,
            Listener::Internal,
            request,
            async |broker, _, it| {
                let inspected =
                    coordinator::inspect(&broker.shares, &it.group, &ids(&it.partitions)?);
                let partitions =
                    inspected
                        .into_iter()
                        .map(|it| v1::inspect_share_response::Partition {
                            end_offset: it.end.map(|it| it.0),
                            is_loaded: it.in_flight.is_some(),
                            in_flight: it
                                .in_flight
                                .into_iter()
                                .flatten()
                                .map(in_flight_wire)
                                .collect(),
                            dead_letter_error: it.dead_letter_error.unwrap_or_default(),
                        });
                Ok(v1::InspectShareResponse {
                    partitions: partitions.collect(),
                })
            },
        )
        .await
    }
}
