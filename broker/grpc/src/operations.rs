//! `OperationsService`: grows, shrinks, upgrades and monitors a running cluster.

use bytes::Bytes;
use ottla_broker_admin::reassignments::{Moving, moving};
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::call::answer;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::call::deadline;
use ottla_broker_grpc_data::named;
use ottla_broker_service::admin::change as decide_change;
use ottla_broker_service::lookup::find;
use ottla_metadata::MetadataImage;
use ottla_model::NodeId;
use ottla_model::admin::{AdminReply, AdminRequest, Chosen, Reassign};
use ottla_model::error::ApiError;
use ottla_proto::handlers::OperationsService;
use ottla_proto::status::to_status;
use ottla_proto::{admin, v1};
use tonic::{Request, Response, Status};

use super::admin::{refusal, unexpected};
use super::{backup, timeseries};

/// The service over one broker.
#[derive(Clone)]
pub struct OperationsRpc(pub BrokerCell);

impl OperationsRpc {
    fn broker(&self) -> Result<&Broker, Status> {
        let broker = self.0.get().map_err(|error| to_status(&error))?;
        Ok(broker)
    }
}

impl OperationsService for OperationsRpc {
    async fn check_stop(
        &self,
        request: Request<v1::CheckStopRequest>,
    ) -> Result<Response<v1::CheckStopResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let overseen = self.broker()?.oversee(&caller);
        let overseen = overseen.map_err(|error| to_status(&error))?;
        let deadline = deadline(&request);
        let checked = overseen.check_stop(deadline, request.into_inner()).await;
        checked
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn describe_backup(
        &self,
        request: Request<v1::DescribeBackupRequest>,
    ) -> Result<Response<v1::DescribeBackupResponse>, Status> {
        answer(backup::describe(self.broker()?, request).await)
    }

    async fn create_restore_point(
        &self,
        request: Request<v1::CreateRestorePointRequest>,
    ) -> Result<Response<v1::CreateRestorePointResponse>, Status> {
        answer(backup::create(self.broker()?, request).await)
    }

    async fn restore_cluster(
        &self,
        request: Request<v1::RestoreClusterRequest>,
    ) -> Result<Response<v1::RestoreClusterResponse>, Status> {
        answer(backup::restore(self.broker()?, request).await)
    }

    async fn restore_topic(
        &self,
        request: Request<v1::RestoreTopicRequest>,
    ) -> Result<Response<v1::RestoreTopicResponse>, Status> {
        answer(backup::restore_topic(self.broker()?, request).await)
    }

    async fn claim_object_store(
        &self,
        request: Request<v1::ClaimObjectStoreRequest>,
    ) -> Result<Response<v1::ClaimObjectStoreResponse>, Status> {
        answer(backup::claim_store(self.broker()?, request).await)
    }

    async fn plan_reassignment(
        &self,
        request: Request<v1::PlanReassignmentRequest>,
    ) -> Result<Response<v1::PlanReassignmentResponse>, Status> {
        let caller = caller(&request, Listener::Client);
        let overseen = self.broker()?.oversee(&caller);
        let overseen = overseen.map_err(|error| to_status(&error))?;
        let deadline = deadline(&request);
        let planned = overseen.plan_reassignment(deadline, request.into_inner());
        let planned = planned.await;
        planned
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn alter_reassignments(
        &self,
        request: Request<v1::AlterReassignmentsRequest>,
    ) -> Result<Response<v1::AlterReassignmentsResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let deadline = deadline(&request);
        let image = broker.image.current();
        let chosen = Chosen::by_hand(request.get_ref().unpin);
        let wanted = request.into_inner().partitions;
        let wanted: Vec<_> = wanted
            .iter()
            .map(|wire| reassign(&image, wire, chosen))
            .collect();
        let valid = wanted.iter().filter_map(|it| it.as_ref().ok().cloned());
        let valid = AdminRequest::Reassign(valid.collect());
        let decided = decide_change(broker, &caller, deadline, valid).await;
        let AdminReply::Reassigned(decided) = decided.map_err(|refused| refusal(&refused))? else {
            return Err(unexpected());
        };
        let mut decided = decided.into_iter();
        let results = wanted.into_iter().map(|wanted| {
            let result = wanted.and_then(|_| decided.next().unwrap_or(Ok(())));
            let error = result.err().map(|error| v1::Error::from(&error));
            v1::ReassignmentResult { error }
        });
        Ok(Response::new(v1::AlterReassignmentsResponse {
            results: results.collect(),
        }))
    }

    async fn list_reassignments(
        &self,
        request: Request<v1::ListReassignmentsRequest>,
    ) -> Result<Response<v1::ListReassignmentsResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        broker.oversee(&caller).map_err(|error| to_status(&error))?;
        let partitions = moving(broker).await.into_iter().map(ongoing);
        Ok(Response::new(v1::ListReassignmentsResponse {
            partitions: partitions.collect(),
        }))
    }

    async fn upgrade_cluster(
        &self,
        request: Request<v1::UpgradeClusterRequest>,
    ) -> Result<Response<v1::UpgradeClusterResponse>, Status> {
        let broker = self.broker()?;
        let caller = caller(&request, Listener::Client);
        let deadline = deadline(&request);
        let validate_only = request.get_ref().validate_only;
        let change = AdminRequest::Upgrade { validate_only };
        let changed = decide_change(broker, &caller, deadline, change).await;
        match changed.map_err(|refused| refusal(&refused))? {
            AdminReply::Upgraded(upgraded) => Ok(Response::new(admin::upgraded(upgraded))),
            _ => Err(unexpected()),
        }
    }

    async fn describe_time_series(
        &self,
        request: Request<v1::DescribeTimeSeriesRequest>,
    ) -> Result<Response<v1::DescribeTimeSeriesResponse>, Status> {
        let broker = self.0.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, Listener::Client);
        let described = timeseries::describe(broker, caller, request.into_inner()).await;
        described
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }
}

fn reassign(
    image: &MetadataImage,
    wire: &v1::Reassignment,
    chosen: Chosen,
) -> Result<Reassign, ApiError> {
    let partition = wire.partition.clone().unwrap_or_default();
    let id = find(image, named::partition_ref(&partition));
    let replicas: Vec<NodeId> = wire.replicas.iter().copied().map(NodeId).collect();
    Ok(Reassign {
        chosen,
        id: id.map_err(|error| error.in_field("partitions"))?,
        replicas: Some(replicas).filter(|replicas| !replicas.is_empty()),
    })
}

fn ongoing(moving: Moving) -> v1::OngoingReassignment {
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    v1::OngoingReassignment {
        partition: Some(v1::TopicPartition {
            topic: moving.topic,
            topic_id: Bytes::copy_from_slice(moving.id.topic.as_bytes()),
            partition: moving.id.partition.0,
        }),
        replicas: ids(&moving.replicas),
        adding: ids(&moving.adding),
        removing: ids(&moving.removing),
        bytes: moving.progress.map(|(all, _)| all),
        bytes_copied: moving.progress.map(|(_, copied)| copied),
    }
}
