//! Converts the calls of restore points and restores.

use ottla_model::backup::{
    BackupRequest, CaptureStep, Captured, KeptPoints, OwnerToken, PointId, Restore, RestoredTopic,
    StoreOwnership,
};
use ottla_model::error::ApiError;
use ottla_model::name::TopicName;
use ottla_model::{LeaderEpoch, ProducerId, TimestampMs};

use crate::admin::{config_entries, configs, id_bytes};
use crate::convert::{topic_id, topic_id_partition};
use crate::mirror::{all, group, group_wire, missing};
use crate::v1::backup_change_request::{self as wire, Change};
use crate::v1::capture_request::Step;
use crate::{tier, v1};

const STEPS: [(CaptureStep, Step); 6] = [
    (CaptureStep::Check, Step::Check),
    (CaptureStep::PauseCommits, Step::PauseCommits),
    (CaptureStep::ReadOffsets, Step::ReadOffsets),
    (CaptureStep::CutLogs, Step::CutLogs),
    (CaptureStep::ResumeCommits, Step::ResumeCommits),
    (CaptureStep::Upload, Step::Upload),
];

pub(crate) fn encode(request: &BackupRequest) -> v1::BackupChangeRequest {
    let change = Some(match request {
        BackupRequest::BeginPoint(time) => Change::BeginPointMs(time.0),
        BackupRequest::KeepPoints { last_begun, kept } => Change::Keep(wire::Keep {
            last_begun: last_begun.to_string(),
            kept: kept.map_or(Vec::new(), |it| {
                vec![it.oldest.to_string(), it.newest.to_string()]
            }),
        }),
        BackupRequest::Restore(it) => Change::Restore(wire::Restore {
            source: it.source.to_string(),
            first_producer_id: it.first_producer_id.0,
            is_complete: it.is_complete,
        }),
        BackupRequest::RestoreTopic(it) => Change::Topic(topic_wire(it)),
        BackupRequest::RestoreSingleTopic {
            point,
            topic,
            validate_only,
        } => Change::SingleTopic(wire::SingleTopic {
            point: point.to_string(),
            topic: Some(topic_wire(topic)),
            validate_only: *validate_only,
        }),
        BackupRequest::IssueToken(it) => Change::Token(wire::Token {
            issued: it.issued.to_string(),
            seen: it.seen.map(|it| it.to_string()),
        }),
    });
    v1::BackupChangeRequest { change }
}

pub(crate) fn decode(wire: v1::BackupChangeRequest) -> Result<BackupRequest, ApiError> {
    Ok(match wire.change.ok_or_else(|| missing("change"))? {
        Change::BeginPointMs(time) => BackupRequest::BeginPoint(TimestampMs(time)),
        Change::Keep(it) => BackupRequest::KeepPoints {
            last_begun: point(&it.last_begun)?,
            kept: match all(it.kept, |it| point(&it))?[..] {
                [] => None,
                [oldest, newest] => Some(KeptPoints { oldest, newest }),
                _ => return Err(missing("kept")),
            },
        },
        Change::Restore(it) => BackupRequest::Restore(Restore {
            source: point(&it.source)?,
            first_producer_id: ProducerId(it.first_producer_id),
            is_complete: it.is_complete,
        }),
        Change::Topic(it) => BackupRequest::RestoreTopic(topic(it)?),
        Change::SingleTopic(it) => BackupRequest::RestoreSingleTopic {
            point: point(&it.point)?,
            topic: topic(it.topic.ok_or_else(|| missing("topic"))?)?,
            validate_only: it.validate_only,
        },
        Change::Token(it) => {
            let token = |text: String| OwnerToken::parse(&text).ok_or_else(|| missing("token"));
            BackupRequest::IssueToken(StoreOwnership {
                issued: token(it.issued)?,
                seen: it.seen.map(token).transpose()?,
            })
        }
    })
}

fn topic_wire(it: &RestoredTopic) -> wire::Topic {
    wire::Topic {
        topic_id: id_bytes(it.id),
        name: it.name.to_string(),
        configs: config_entries(&it.configs),
        replication_factor: it.replication_factor as u32,
        partitions: it.partitions.iter().map(tier::change_wire).collect(),
    }
}

fn topic(it: wire::Topic) -> Result<RestoredTopic, ApiError> {
    Ok(RestoredTopic {
        id: topic_id(&it.topic_id, "topic_id")?,
        name: TopicName::new(it.name).map_err(|_| missing("name"))?,
        configs: configs(it.configs),
        replication_factor: it.replication_factor as usize,
        partitions: all(it.partitions, |it| tier::change(&it))?,
    })
}

/// # Errors
/// If the text is no id of a restore point.
pub fn point(id: &str) -> Result<PointId, ApiError> {
    PointId::parse(id).ok_or_else(|| missing("point"))
}

pub fn point_wire(id: PointId) -> v1::RestorePoint {
    v1::RestorePoint {
        id: id.to_string(),
        cluster_id: id.cluster.to_string(),
        time_ms: id.time.0,
    }
}

pub fn step_wire(step: CaptureStep) -> Step {
    let found = STEPS.iter().find(|it| it.0 == step);
    found.map_or(Step::Unspecified, |it| it.1)
}

/// # Errors
/// If the step is unknown.
pub fn step(wire: Step) -> Result<CaptureStep, ApiError> {
    let found = STEPS.iter().find(|it| it.1 == wire);
    found.map(|it| it.0).ok_or_else(|| missing("step"))
}

pub fn captured_wire(captured: &Captured) -> v1::CaptureResponse {
    let led = captured.led.iter().map(|(id, epoch)| v1::PartitionId {
        topic_id: id_bytes(id.topic),
        partition: id.partition.0,
        leader_epoch: epoch.0,
    });
    v1::CaptureResponse {
        led: led.collect(),
        groups: captured.groups.iter().map(group_wire).collect(),
        partitions: captured.partitions.iter().map(tier::change_wire).collect(),
        is_pending: captured.is_pending,
    }
}

/// # Errors
/// If an id is invalid.
pub fn captured(wire: v1::CaptureResponse) -> Result<Captured, ApiError> {
    Ok(Captured {
        led: all(wire.led, |it| {
            let id = topic_id_partition(&it.topic_id, it.partition, "topic_id")?;
            Ok((id, LeaderEpoch(it.leader_epoch)))
        })?,
        groups: all(wire.groups, group)?,
        partitions: all(wire.partitions, |it| tier::change(&it))?,
        is_pending: wire.is_pending,
    })
}
