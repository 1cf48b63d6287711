//! The calls about restore points, of clients and of other brokers.

use ottla_metadata::restore::StoredTopic;
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_model::{MetadataOffset, TimestampMs};
use ottla_proto::backup::{captured_wire, point_wire, step};
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

use super::admin::deadline;
use super::call::caller;
use super::mirrors::count;
use crate::base::Listener;
use crate::service::backup::{self, capture, points, restore};
use crate::service::{Broker, BrokerCell};

type Create = Request<v1::CreateRestorePointRequest>;
type Created = Result<v1::CreateRestorePointResponse, ApiError>;

pub(super) fn answer<T>(result: Result<T, ApiError>) -> Result<Response<T>, Status> {
    result.map(Response::new).map_err(|error| to_status(&error))
}

pub(super) async fn capture(
    cell: &BrokerCell,
    it: v1::CaptureRequest,
) -> Result<v1::CaptureResponse, ApiError> {
    let taken = capture::take(
        cell.get()?,
        step(it.step())?,
        it.attempt,
        MetadataOffset(it.metadata_offset),
    );
    Ok(captured_wire(&taken.await?))
}

fn created(id: PointId) -> v1::CreateRestorePointResponse {
    v1::CreateRestorePointResponse {
        point: Some(point_wire(id)),
    }
}

pub(super) async fn create_here(cell: &BrokerCell, request: Create) -> Created {
    points::make_until(cell.get()?, deadline(&request))
        .await
        .map(created)
}

pub(super) async fn create(broker: &Broker, request: Create) -> Created {
    let caller = caller(&request, Listener::Client);
    points::request(broker, &caller, deadline(&request))
        .await
        .map(created)
}

fn topic_wire(StoredTopic { topic, partitions }: &StoredTopic) -> v1::BackupTopic {
    let partitions = partitions.iter().map(|it| v1::BackupPartition {
        partition: it.id.partition.0,
        start_offset: it.start.0,
        end_offset: it.end().0,
    });
    v1::BackupTopic {
        name: topic.name.to_string(),
        incomplete: topic.config.backup_gap().unwrap_or_default().to_owned(),
        partitions: partitions.collect(),
    }
}

pub(super) async fn describe(
    broker: &Broker,
    request: Request<v1::DescribeBackupRequest>,
) -> Result<v1::DescribeBackupResponse, ApiError> {
    let it = backup::describe(broker, &caller(&request, Listener::Client)).await?;
    Ok(v1::DescribeBackupResponse {
        cluster_id: it.cluster.to_string(),
        points: it.points.into_iter().map(point_wire).collect(),
        topics: it.topics.iter().map(topic_wire).collect(),
        restored_from: it.restore.map(|it| point_wire(it.source)),
        needs_source: it.needs_source,
        is_restoring: it.restore.is_some_and(|it| !it.is_complete),
        inherited_partitions: count(it.inherited_partitions),
    })
}

pub(super) async fn restore(
    broker: &Broker,
    request: Request<v1::RestoreClusterRequest>,
) -> Result<v1::RestoreClusterResponse, ApiError> {
    let (caller, deadline) = (caller(&request, Listener::Client), deadline(&request));
    let it = request.into_inner();
    let request = restore::Request {
        from: it.from,
        before: it.before_ms.map(TimestampMs),
        replication_factor_max: Some(it.max_replication_factor as usize).filter(|it| *it > 0),
        validate_only: it.validate_only,
    };
    let plan = restore::restore(broker, &caller, deadline, request).await?;
    Ok(v1::RestoreClusterResponse {
        point: Some(point_wire(plan.point)),
        topics: plan.topics.iter().map(topic_wire).collect(),
        groups: count(plan.groups.len()),
        users: count(plan.source.access.users().count()),
        acls: count(plan.source.access.rules.len()),
        problems: plan.problems,
        notes: plan.notes,
    })
}
