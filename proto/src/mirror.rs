//! The changes of mirrors, their progress and the offsets of their groups, between nodes.

use std::time::Duration;

use ottla_model::error::ApiError;
use ottla_model::mirror::{
    Findings, FollowedTopic, GroupOutcome, MirrorChange, MirrorReport, MirrorRequest,
    MirroredCommit, MirroredGroup, OffsetSync, PartitionProgress, Transition,
};
use ottla_model::{
    ErrorCode, MetadataOffset, Offset, ProducerEpoch, ProducerId, TimestampMs, TopicId,
};

use crate::admin::{config_entries, configs, id_bytes, name, optional_id};
use crate::convert::{topic_id, topic_id_partition};
use crate::v1::mirror_change_request::{Change, Create, Follow, Settings, Transitions};
use crate::v1::mirror_transition::Step;
use crate::v1::sync_mirror_commits_request::Commit;
use crate::v1::sync_mirror_offsets_request::{self as offsets, Mode};
use crate::v1::sync_mirror_offsets_response::Outcome;
use crate::{access, v1};

type Converted<T> = Result<T, ApiError>;

pub(crate) fn missing(field: &str) -> ApiError {
    let message = format!("the {field} is missing or unknown");
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

pub(crate) fn all<A, B>(wire: Vec<A>, read: impl Fn(A) -> Converted<B>) -> Converted<Vec<B>> {
    wire.into_iter().map(read).collect()
}

pub(crate) fn decode(wire: v1::MirrorChangeRequest) -> Converted<MirrorRequest> {
    let change = match wire.change.ok_or_else(|| missing("change"))? {
        Change::Create(it) => MirrorChange::Create {
            source_cluster: it.source_cluster_id,
            configs: configs(it.configs),
        },
        Change::Alter(Settings { set, unset }) => {
            let set = configs(set);
            MirrorChange::Alter { set, unset }
        }
        Change::Delete(_) => MirrorChange::Delete,
        Change::SetPaused(is_paused) => MirrorChange::SetPaused(is_paused),
        Change::Follow(it) => {
            let Settings { set, unset } = it.settings.unwrap_or_default();
            MirrorChange::Follow(FollowedTopic {
                name: name(it.topic)?,
                source_id: optional_id(&it.source_id, "source_id")?,
                partitions: it.partitions,
                set: configs(set),
                unset,
                now: TimestampMs(it.now_ms),
            })
        }
        Change::CopyAccess(it) => MirrorChange::CopyAccess(access::changes(it.changes)?),
        Change::Transitions(it) => MirrorChange::Transition(all(it.topics, transition)?),
    };
    let name = wire.name;
    Ok(MirrorRequest { name, change })
}

fn transition(wire: v1::MirrorTransition) -> Converted<(TopicId, Transition)> {
    let step = match wire.step.ok_or_else(|| missing("step"))? {
        Step::Pause(_) => Transition::Pause,
        Step::ResumeAcceptingLoss(accepts_loss) => Transition::Resume { accepts_loss },
        Step::StopReason(reason) => Transition::Stop(reason),
        Step::SyncedAtMs(at) => Transition::Synced(TimestampMs(at)),
        Step::BeginPromotion(_) => Transition::BeginPromotion,
        Step::CancelPromotion(_) => Transition::CancelPromotion,
        Step::Promote(_) => Transition::Promote,
        Step::FailOver(_) => Transition::FailOver,
    };
    Ok((topic_id(&wire.topic_id, "topic_id")?, step))
}

pub(crate) fn encode(request: &MirrorRequest) -> v1::MirrorChangeRequest {
    let settings = |set: &[(String, String)], unset: &[String]| Settings {
        set: config_entries(set),
        unset: unset.to_vec(),
    };
    let change = match &request.change {
        MirrorChange::Create {
            source_cluster,
            configs,
        } => Change::Create(Create {
            source_cluster_id: source_cluster.clone(),
            configs: config_entries(configs),
        }),
        MirrorChange::Alter { set, unset } => Change::Alter(settings(set, unset)),
        MirrorChange::Delete => Change::Delete(true),
        MirrorChange::SetPaused(is_paused) => Change::SetPaused(*is_paused),
        MirrorChange::Follow(it) => Change::Follow(Follow {
            topic: it.name.to_string(),
            source_id: it.source_id.map(id_bytes).unwrap_or_default(),
            partitions: it.partitions,
            settings: Some(settings(&it.set, &it.unset)),
            now_ms: it.now.0,
        }),
        MirrorChange::CopyAccess(changes) => Change::CopyAccess(v1::AlterAccessRequest {
            changes: changes.iter().map(access::change_wire).collect(),
            force: true,
        }),
        MirrorChange::Transition(steps) => Change::Transitions(Transitions {
            topics: steps.iter().map(transition_wire).collect(),
        }),
    };
    v1::MirrorChangeRequest {
        name: request.name.clone(),
        change: Some(change),
    }
}

fn transition_wire((topic, step): &(TopicId, Transition)) -> v1::MirrorTransition {
    let step = match step {
        Transition::Pause => Step::Pause(true),
        Transition::Resume { accepts_loss } => Step::ResumeAcceptingLoss(*accepts_loss),
        Transition::Stop(reason) => Step::StopReason(reason.clone()),
        Transition::Synced(at) => Step::SyncedAtMs(at.0),
        Transition::BeginPromotion => Step::BeginPromotion(true),
        Transition::CancelPromotion => Step::CancelPromotion(true),
        Transition::Promote => Step::Promote(true),
        Transition::FailOver => Step::FailOver(true),
    };
    v1::MirrorTransition {
        topic_id: id_bytes(*topic),
        step: Some(step),
    }
}

fn progress_wire(it: PartitionProgress) -> v1::MirrorProgress {
    v1::MirrorProgress {
        topic_id: id_bytes(it.id.topic),
        partition: it.id.partition.0,
        end: it.end.map(|it| it.0),
        source_end: it.source_end.map(|it| it.0),
        start: it.start.map(|it| it.0),
        complete_to: it.complete_to.map(|it| it.0),
        synced_age_ms: it.synced_age.map(|it| it.as_millis() as u64),
        has_caught_up: it.has_caught_up,
        gain_per_second: it.gain_per_second,
        bytes_per_second: it.bytes_per_second,
        open_transactions: it.open_transactions as u64,
        error: it.error,
    }
}

fn progress(wire: v1::MirrorProgress) -> Converted<PartitionProgress> {
    Ok(PartitionProgress {
        id: topic_id_partition(&wire.topic_id, wire.partition, "topic_id")?,
        end: wire.end.map(Offset),
        source_end: wire.source_end.map(Offset),
        start: wire.start.map(Offset),
        complete_to: wire.complete_to.map(Offset),
        synced_age: wire.synced_age_ms.map(Duration::from_millis),
        has_caught_up: wire.has_caught_up,
        gain_per_second: wire.gain_per_second,
        bytes_per_second: wire.bytes_per_second,
        open_transactions: usize::try_from(wire.open_transactions).unwrap_or(usize::MAX),
        error: wire.error,
    })
}

pub fn report_wire(report: MirrorReport) -> v1::ReportMirrorResponse {
    let ends = report.source_ends.into_iter().map(|(id, end)| {
        progress_wire(PartitionProgress {
            source_end: Some(end),
            ..PartitionProgress::new(id)
        })
    });
    v1::ReportMirrorResponse {
        partitions: report.partitions.into_iter().map(progress_wire).collect(),
        notes: report.findings.notes,
        problems: report.findings.problems,
        lacks_offsets: report.findings.lacks_offsets,
        source_ends: ends.collect(),
    }
}

/// # Errors
/// If a topic id is invalid.
pub fn report(wire: v1::ReportMirrorResponse) -> Converted<MirrorReport> {
    let ends = all(wire.source_ends, progress)?.into_iter();
    Ok(MirrorReport {
        partitions: all(wire.partitions, progress)?,
        findings: Findings {
            problems: wire.problems,
            notes: wire.notes,
            lacks_offsets: wire.lacks_offsets,
        },
        source_ends: ends
            .filter_map(|it| Some((it.id, it.source_end?)))
            .collect(),
    })
}

pub fn offsets_wire(
    mode: OffsetSync,
    metadata: MetadataOffset,
    groups: &[MirroredGroup],
) -> v1::SyncMirrorOffsetsRequest {
    v1::SyncMirrorOffsetsRequest {
        mode: i32::from(match mode {
            OffsetSync::Periodic => Mode::Periodic,
            OffsetSync::Final => Mode::Final,
            OffsetSync::Compare => Mode::Compare,
            OffsetSync::Restore => Mode::Restore,
        }),
        metadata_offset: metadata.0,
        groups: groups.iter().map(group_wire).collect(),
    }
}

/// # Errors
/// If the mode is unknown, or a topic id is invalid.
pub fn offsets(
    wire: v1::SyncMirrorOffsetsRequest,
) -> Converted<(OffsetSync, MetadataOffset, Vec<MirroredGroup>)> {
    let mode = match wire.mode() {
        Mode::Unspecified => return Err(missing("mode")),
        Mode::Periodic => OffsetSync::Periodic,
        Mode::Final => OffsetSync::Final,
        Mode::Compare => OffsetSync::Compare,
        Mode::Restore => OffsetSync::Restore,
    };
    let groups = all(wire.groups, group)?;
    Ok((mode, MetadataOffset(wire.metadata_offset), groups))
}

pub(crate) fn group_wire(group: &MirroredGroup) -> offsets::Group {
    let each = group.offsets.iter();
    let each = each.map(|(id, offset, metadata)| offsets::Offset {
        topic_id: id_bytes(id.topic),
        partition: id.partition.0,
        offset: offset.0,
        metadata: metadata.clone(),
    });
    offsets::Group {
        group: group.group.clone(),
        offsets: each.collect(),
        is_share: group.is_share,
    }
}

pub(crate) fn group(
    offsets::Group {
        group,
        offsets,
        is_share,
    }: offsets::Group,
) -> Converted<MirroredGroup> {
    let offsets = all(offsets, |it| {
        let id = topic_id_partition(&it.topic_id, it.partition, "topic_id")?;
        Ok((id, Offset(it.offset), it.metadata))
    })?;
    Ok(MirroredGroup {
        group,
        offsets,
        is_share,
    })
}

pub fn outcome_wire(outcome: GroupOutcome) -> Outcome {
    Outcome {
        differs: outcome == GroupOutcome::Differs,
        has_members: outcome == GroupOutcome::HasMembers,
        is_ahead: outcome == GroupOutcome::Ahead,
        error_code: match outcome {
            GroupOutcome::Failed(code) => code.number().into(),
            _ => 0,
        },
    }
}

pub fn outcome(wire: Outcome) -> GroupOutcome {
    let code = i16::try_from(wire.error_code).ok();
    match wire.error_code {
        0 if wire.differs => GroupOutcome::Differs,
        0 if wire.has_members => GroupOutcome::HasMembers,
        0 if wire.is_ahead => GroupOutcome::Ahead,
        0 => GroupOutcome::Synced,
        _ => GroupOutcome::Failed(
            code.and_then(ErrorCode::from_number)
                .unwrap_or(ErrorCode::UnknownServerError),
        ),
    }
}

pub fn commits_wire(commits: &[MirroredCommit]) -> v1::SyncMirrorCommitsRequest {
    let commits = commits.iter().map(|it| Commit {
        transactional_id: it.transactional_id.clone(),
        producer_id: it.producer_id.0,
        producer_epoch: it.producer_epoch.0.into(),
    });
    v1::SyncMirrorCommitsRequest {
        commits: commits.collect(),
    }
}

/// # Errors
/// If an epoch is out of range.
pub fn commits(wire: v1::SyncMirrorCommitsRequest) -> Converted<Vec<MirroredCommit>> {
    all(wire.commits, |it| {
        let epoch = i16::try_from(it.producer_epoch).map_err(|_| missing("producer_epoch"))?;
        Ok(MirroredCommit {
            transactional_id: it.transactional_id,
            producer_id: ProducerId(it.producer_id),
            producer_epoch: ProducerEpoch(epoch),
        })
    })
}
