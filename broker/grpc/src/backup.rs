//! The calls about restore points that clients make.

use ottla_broker_admin::Broker;
use ottla_broker_backup as backup;
use ottla_broker_backup::{points, restore, topic_restore};
use ottla_broker_base::Listener;
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::call::deadline;
use ottla_metadata::restore::StoredTopic;
use ottla_model::TimestampMs;
use ottla_model::backup::PointId;
use ottla_model::error::ApiError;
use ottla_proto::backup::point_wire;
use ottla_proto::v1;
use tonic::Request;

use super::mirrors::count;

type Create = Request<v1::CreateRestorePointRequest>;
type Created = Result<v1::CreateRestorePointResponse, ApiError>;

fn created(id: PointId) -> v1::CreateRestorePointResponse {
    v1::CreateRestorePointResponse {
        point: Some(point_wire(id)),
    }
}

pub(super) async fn create(broker: &Broker, request: Create) -> Created {
    let caller = caller(&request, Listener::Client);
    points::request(&broker.backups, &caller, deadline(&request))
        .await
        .map(created)
}

fn topic_wire(stored: &StoredTopic) -> v1::BackupTopic {
    let StoredTopic {
        topic, partitions, ..
    } = stored;
    let partitions = partitions.iter().map(|it| v1::BackupPartition {
        partition: it.id.partition.0,
        start_offset: it.start.0,
        end_offset: it.end().0,
    });
    v1::BackupTopic {
        name: topic.name.to_string(),
        incomplete: stored.incomplete.clone().unwrap_or_default(),
        is_excluded: topic.is_excluded_from_backup(),
        awaits_point: stored.awaits_point,
        partitions: partitions.collect(),
    }
}

pub(super) async fn describe(
    broker: &Broker,
    request: Request<v1::DescribeBackupRequest>,
) -> Result<v1::DescribeBackupResponse, ApiError> {
    let it = backup::describe(&broker.backups, &caller(&request, Listener::Client)).await?;
    Ok(v1::DescribeBackupResponse {
        cluster_id: it.cluster.to_string(),
        points: it.points.into_iter().map(point_wire).collect(),
        topics: it.topics.iter().map(topic_wire).collect(),
        restored_from: it.restore.map(|it| point_wire(it.source)),
        needs_source: it.needs_source,
        problems: it.problems,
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
    let plan = restore::restore(&broker.backups, &caller, deadline, request).await?;
    Ok(v1::RestoreClusterResponse {
        point: Some(point_wire(plan.point)),
        topics: plan.topics.iter().map(topic_wire).collect(),
        groups: count(plan.groups.len()),
        users: count(plan.source.access.users().count()),
        acls: count(plan.source.access.rules.len()),
        problems: plan.problems,
        notes: plan.notes,
        was_complete: plan.was_complete,
    })
}

pub(super) async fn restore_topic(
    broker: &Broker,
    request: Request<v1::RestoreTopicRequest>,
) -> Result<v1::RestoreTopicResponse, ApiError> {
    let (caller, it) = (caller(&request, Listener::Client), request.into_inner());
    let name = if it.new_name.is_empty() {
        it.topic.clone()
    } else {
        it.new_name
    };
    let request = topic_restore::TopicRestoreRequest {
        topic: it.topic,
        new_name: name.clone(),
        configs: it.configs.into_iter().collect(),
        allows_incomplete: it.allow_incomplete,
        request_id: it.request_id,
        point: restore::Request {
            from: it.from,
            before: it.before_ms.map(TimestampMs),
            replication_factor_max: Some(it.max_replication_factor as usize).filter(|it| *it > 0),
            validate_only: it.validate_only,
        },
    };
    let plan = topic_restore::restore_topic(&broker.backups, &caller, request).await?;
    let offsets = plan.groups.iter().flat_map(|group| {
        group
            .offsets
            .iter()
            .map(|(id, offset, metadata)| v1::RestoredOffset {
                group: group.group.clone(),
                partition: id.partition.0,
                offset: offset.0,
                metadata: metadata.clone(),
            })
    });
    Ok(v1::RestoreTopicResponse {
        point: Some(point_wire(plan.point)),
        topic: plan.topics.first().map(|it| v1::BackupTopic {
            name,
            ..topic_wire(it)
        }),
        group_offsets: offsets.collect(),
        notes: plan.notes,
    })
}

pub(super) async fn claim_store(
    broker: &Broker,
    request: Request<v1::ClaimObjectStoreRequest>,
) -> Result<v1::ClaimObjectStoreResponse, ApiError> {
    points::claim_store(&broker.backups, &caller(&request, Listener::Client)).await?;
    Ok(v1::ClaimObjectStoreResponse {})
}
