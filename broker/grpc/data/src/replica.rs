//! `ReplicaService`: calls of other brokers, and the probe that distinguishes a process that
//! ended from a network fault.

use bytes::Bytes;
use ottla_broker_admin::{BrokerCell, reassignments};
use ottla_broker_base::Listener;
use ottla_broker_cluster::peers::{Ended, partition_id, partitions};
use ottla_broker_core::transactions::{Add, Version};
use ottla_broker_mirror::{commits, status};
use ottla_broker_service::{markers, offset_import, transactions};
use ottla_model::batch::{Ending, Marker};
use ottla_model::error::ApiError;
use ottla_model::{DirectoryId, IncarnationId, LeaderEpoch, NodeId, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::handlers::ReplicaService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

use super::call::{answer, caller};
use super::{log_copies, named, peer_calls};

/// The answer to a probe. It is known before the broker has recovered.
#[derive(Debug, Clone)]
pub struct ProbeIdentity {
    pub node_id: NodeId,
    /// `None` on a node that is not a broker.
    pub incarnation: Option<IncarnationId>,
    pub directory: DirectoryId,
    pub roles: Vec<String>,
}

fn ended(wire: &v1::TransactionMarker) -> Result<Ended, ApiError> {
    let producer = named::producer(wire.producer_id, wire.producer_epoch)?;
    Ok(Ended {
        marker: Marker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ending: match wire.committed {
                true => Ending::Committed,
                false => Ending::Aborted,
            },
            coordinator_epoch: wire.coordinator_epoch,
        },
        transaction: wire.transaction,
        partitions: wire
            .partitions
            .iter()
            .map(at_leader)
            .collect::<Result<_, _>>()?,
    })
}

fn at_leader(wire: &v1::PartitionId) -> Result<(TopicIdPartition, LeaderEpoch), ApiError> {
    let id = topic_id_partition(&wire.topic_id, wire.partition, "partitions.topic_id")?;
    Ok((id, LeaderEpoch(wire.leader_epoch)))
}

/// The service over one broker.
#[derive(Clone)]
pub struct ReplicaRpc {
    pub cell: BrokerCell,
    pub identity: ProbeIdentity,
}

impl ReplicaService for ReplicaRpc {
    async fn join_transaction(
        &self,
        request: Request<v1::JoinTransactionRequest>,
    ) -> Result<Response<v1::JoinTransactionResponse>, Status> {
        let refused = |error: ApiError| to_status(&error);
        let broker = self.cell.get().map_err(refused)?;
        let caller = caller(&request, Listener::Internal);
        let message = request.into_inner();
        let add = Add {
            id: message.transactional_id.as_str().into(),
            producer: named::producer(message.producer_id, message.producer_epoch)
                .map_err(refused)?,
            partitions: partitions(&message.partitions).map_err(refused)?,
            verify_only: !message.add,
            version: match message.add {
                true => Version::Two,
                false => Version::One,
            },
        };
        let added = transactions::add(&broker.transactions, &caller, &add).await;
        let added = added.map_err(refused)?;
        Ok(Response::new(v1::JoinTransactionResponse {
            missing: added.missing.iter().map(partition_id).collect(),
            transaction: added.number.0,
        }))
    }

    async fn write_markers(
        &self,
        request: Request<v1::WriteMarkersRequest>,
    ) -> Result<Response<v1::WriteMarkersResponse>, Status> {
        let refused = |error: ApiError| to_status(&error);
        let broker = self.cell.get().map_err(refused)?;
        let wire = request.into_inner().markers;
        let ended = wire.iter().map(ended).collect::<Result<Vec<_>, _>>();
        let written = markers::write(broker, &ended.map_err(refused)?).await;
        let results = written.iter().map(|partitions| v1::MarkerResult {
            done: partitions.iter().map(partition_id).collect(),
        });
        Ok(Response::new(v1::WriteMarkersResponse {
            results: results.collect(),
        }))
    }

    async fn list_log_ends(
        &self,
        request: Request<v1::ListLogEndsRequest>,
    ) -> Result<Response<v1::ListLogEndsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        answer(log_copies::list_log_ends(broker, request.into_inner()).await)
    }

    async fn read_intact(
        &self,
        request: Request<v1::ReadIntactRequest>,
    ) -> Result<Response<v1::ReadIntactResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        answer(log_copies::read_intact(broker, request.into_inner()).await)
    }

    async fn list_sizes(
        &self,
        request: Request<v1::ListSizesRequest>,
    ) -> Result<Response<v1::ListSizesResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let sizes = reassignments::sizes(broker, request.get_ref().only_moving);
        let replicas = sizes.into_iter().map(|(id, bytes)| v1::ReplicaSize {
            topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
            partition: id.partition.0,
            bytes,
        });
        Ok(Response::new(v1::ListSizesResponse {
            replicas: replicas.collect(),
        }))
    }

    async fn report_mirror(
        &self,
        request: Request<v1::ReportMirrorRequest>,
    ) -> Result<Response<v1::ReportMirrorResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let request = request.into_inner();
        let metadata = ottla_model::MetadataOffset(request.metadata_offset);
        let report = status::report(&broker.mirrors, &request.name, metadata).await;
        Ok(Response::new(ottla_proto::mirror::report_wire(report)))
    }

    async fn sync_mirror_commits(
        &self,
        request: Request<v1::SyncMirrorCommitsRequest>,
    ) -> Result<Response<v1::SyncMirrorCommitsResponse>, Status> {
        let taking = async {
            let commits = ottla_proto::mirror::commits(request.into_inner())?;
            commits::take(&self.cell.get()?.mirrors, &commits).await
        };
        taking.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::SyncMirrorCommitsResponse {}))
    }

    async fn sync_mirror_offsets(
        &self,
        request: Request<v1::SyncMirrorOffsetsRequest>,
    ) -> Result<Response<v1::SyncMirrorOffsetsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let read = ottla_proto::mirror::offsets(request.into_inner());
        let (mode, metadata, groups) = read.map_err(|error| to_status(&error))?;
        let outcomes = offset_import::take(&broker.groups, mode, metadata, &groups).await;
        let groups = outcomes.into_iter().map(ottla_proto::mirror::outcome_wire);
        Ok(Response::new(v1::SyncMirrorOffsetsResponse {
            groups: groups.collect(),
        }))
    }

    async fn capture(
        &self,
        request: Request<v1::CaptureRequest>,
    ) -> Result<Response<v1::CaptureResponse>, Status> {
        answer(peer_calls::capture(&self.cell, request.into_inner()).await)
    }

    async fn forward_restore_point(
        &self,
        request: Request<v1::CreateRestorePointRequest>,
    ) -> Result<Response<v1::CreateRestorePointResponse>, Status> {
        answer(peer_calls::create_restore_point(&self.cell, request).await)
    }

    async fn forward_schema_request(
        &self,
        request: Request<v1::ForwardSchemaRequestRequest>,
    ) -> Result<Response<v1::ForwardSchemaRequestResponse>, Status> {
        answer(peer_calls::schema_request(&self.cell, request).await)
    }

    async fn call_coordinator(
        &self,
        request: Request<v1::CallCoordinatorRequest>,
    ) -> Result<Response<v1::CallCoordinatorResponse>, Status> {
        answer(peer_calls::call_coordinator(&self.cell, request).await)
    }

    async fn probe(
        &self,
        _request: Request<v1::ProbeRequest>,
    ) -> Result<Response<v1::ProbeResponse>, Status> {
        let broker = self.cell.ready();
        let cluster_id = broker
            .and_then(|broker| broker.image.current().cluster_id)
            .map(|id| id.to_string())
            .unwrap_or_default();
        let incarnation = self.identity.incarnation;
        Ok(Response::new(v1::ProbeResponse {
            cluster_id,
            node_id: self.identity.node_id.0,
            incarnation_id: incarnation
                .map(|id| Bytes::copy_from_slice(id.as_bytes()))
                .unwrap_or_default(),
            roles: self.identity.roles.clone(),
            state: if broker.is_some() {
                "serving"
            } else {
                "starting"
            }
            .to_owned(),
        }))
    }
}
