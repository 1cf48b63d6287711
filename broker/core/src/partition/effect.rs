//! Everything that a partition replica asks of its shell. Effects are carried out in their order.

use bytes::Bytes;
use ottla_model::{
    BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, PartitionEpoch, ProducerId, TimestampMs,
};

use super::input::{CommittedEnd, ReplyId};
use crate::producers::SequenceError;

/// One thing to do.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Append at the log's end, and pass [`super::Input::Flushed`] once it is on stable storage.
    /// Tickets increase over the life of a [`super::Partition`].
    Append {
        ticket: u64,
        batches: Bytes,
        /// What to write into the first batch on a leader; a follower takes bytes as they are.
        stamp: Option<Stamp>,
    },
    /// Remove the records at and above this offset.
    Truncate { to: Offset },
    /// The leader has other records at these offsets, although some of them are committed. Keep the
    /// log's files, report the loss, and start an empty replica. The core must get no further
    /// input.
    SetAside { from: Offset, to: Offset },
    /// Delete the whole log, and continue with an empty one at this offset.
    RestartAt { offset: Offset },
    /// Delete the records below this offset, and pass [`super::Input::Flushed`] once that is
    /// durable.
    AdvanceLogStart { ticket: u64, to: Offset },
    /// Store this with the log, for [`crate::producers::Producers::at_log_start`].
    StoreDeletedBatches { encoded: Bytes },
    /// Continue at this offset: the leader has no records between the log's end and there.
    SkipTo { offset: Offset },
    /// The log's start rose. A leader reports it to its followers with its next push.
    LogStartAdvanced { to: Offset },
    /// The answer to a trim: the lowest log start of the replicas that may be elected.
    TrimReply {
        reply: ReplyId,
        result: Result<Offset, ErrorCode>,
    },
    /// Read the producers from the log, as the effects before this one left it, and pass
    /// [`super::Input::ProducersReloaded`].
    ReloadProducers,
    Reply {
        reply: ReplyId,
        result: Result<ProduceAck, ProduceError>,
    },
    /// Consumers may read up to this offset. A leader reports it to its followers with its next
    /// push.
    HighWatermarkAdvanced { to: Offset },
    /// Ask the controller for this ISR, provided that the partition is still at this partition
    /// epoch. [`super::UNKNOWN_BROKER_EPOCH`] marks members whose registration the leader does not
    /// know.
    AlterPartition {
        leader_epoch: LeaderEpoch,
        partition_epoch: PartitionEpoch,
        isr: Vec<(NodeId, BrokerEpoch)>,
        /// The in-sync replicas have every record that this leader has acknowledged.
        completes_handover: bool,
    },
    /// The logs match up to `from`: push from there, or from the log's start if it is higher.
    StartFollower { follower: NodeId, from: Offset },
    /// The logs diverge: the follower truncates its log and reports its position again. An epoch of
    /// [`LeaderEpoch::NONE`] means that they have nothing in common.
    Diverged {
        follower: NodeId,
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    /// Send a follower the reason why it is not served.
    RefuseFollower { follower: NodeId, error: ErrorCode },
    /// Report this replica's position to the leader, if the stream to it is open.
    SendState {
        leader: NodeId,
        state: FollowerPosition,
    },
    /// Report to the leader how far this replica has synced its log.
    SendAck {
        leader: NodeId,
        leader_epoch: LeaderEpoch,
        durable_end: Offset,
        log_start: Offset,
    },
}

/// This replica's position: a [`super::FollowerState`] without the sender, which the shell knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FollowerPosition {
    pub leader_epoch: LeaderEpoch,
    pub log_end: Offset,
    pub durable_end: Offset,
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    pub committed: Option<CommittedEnd>,
}

/// What a leader writes into an accepted batch's header (`ottla_model::batch::stamp`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    pub base_offset: Offset,
    pub leader_epoch: LeaderEpoch,
    /// For topics with append time.
    pub append_time: Option<TimestampMs>,
}

/// The result of a write that reached the durability that its producer asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProduceAck {
    pub base_offset: Offset,
    pub log_append_time: Option<TimestampMs>,
    pub log_start: Offset,
    /// Whether the batch was in the log already, from an earlier attempt.
    pub duplicate: bool,
}

/// A write that was refused, or whose outcome is unknown.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{fault}")]
pub struct ProduceError {
    /// The code that clients get; always that of `fault`.
    pub code: ErrorCode,
    /// The partition's leader, as far as this replica knows.
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub fault: ProduceFault,
}

/// Why a write failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProduceFault {
    #[error("this broker is not a replica of the partition yet: its metadata is still on the way")]
    NotAssigned,
    #[error("this broker is not the leader of the partition")]
    NotLeader,
    #[error("the partition's leader changed before the batch was committed; it may be lost")]
    LeadershipLost,
    #[error(
        "the batch does not continue its producer's sequence here, and in-sync replica {follower} \
         does not follow this broker; the partition may have a new leader"
    )]
    LeadershipInDoubt { follower: NodeId },
    #[error("leader epoch {given} is outdated; the partition is at leader epoch {current}")]
    FencedLeaderEpoch {
        given: LeaderEpoch,
        current: LeaderEpoch,
    },
    #[error("this broker does not know leader epoch {given} yet; it is at leader epoch {current}")]
    UnknownLeaderEpoch {
        given: LeaderEpoch,
        current: LeaderEpoch,
    },
    #[error("the partition is reloading its producer state from the log; retry in a moment")]
    ProducersLoading,
    #[error("{waiting} writes to the partition are already waiting; retry after a pause")]
    TooManyWaiting { waiting: usize },
    #[error("the batch has {bytes} bytes, but max.message.bytes is {limit}")]
    TooLarge { bytes: usize, limit: usize },
    #[error(
        "the topic is a read-only mirror; produce to its source, or make it writable with \
         `ottla mirror promote`"
    )]
    ReadOnlyMirror,
    #[error("the topic is a mirror that is being promoted; retry in a moment")]
    MirrorSwitching,
    #[error("producers cannot write control batches")]
    ControlBatch,
    #[error("producer {producer} has no open transaction that the partition belongs to")]
    NotInTransaction { producer: ProducerId },
    #[error("producer {producer} has an open transaction, but the batch is not a part of it")]
    OutsideTransaction { producer: ProducerId },
    #[error(
        "the partition has too many open and aborted transactions; it takes new ones when its \
         older records are deleted"
    )]
    TooManyTransactions,
    #[error("the batch is marked as having append time, which only brokers may set")]
    AppendTimeClaimed,
    #[error("the batch has a delete horizon, which only compaction may set")]
    DeleteHorizonClaimed,
    #[error(
        "the partition has {have} in-sync replicas, but min.insync.replicas is {need}; nothing was written"
    )]
    NotEnoughReplicas { have: usize, need: usize },
    #[error(
        "the batch was written, but then the in-sync replicas fell to {have}, below min.insync.replicas ({need})"
    )]
    NotEnoughReplicasAfterAppend { have: usize, need: usize },
    #[error("the batch was written, but not all in-sync replicas acknowledged it in time")]
    TimedOut,
    #[error(transparent)]
    Sequence(#[from] SequenceError),
}

impl ProduceFault {
    /// The code on the wire. [`ErrorCode::outcome`] says which faults leave the outcome unknown.
    pub fn code(self) -> ErrorCode {
        match self {
            ProduceFault::NotAssigned => ErrorCode::UnknownTopicOrPartition,
            ProduceFault::NotLeader
            | ProduceFault::LeadershipLost
            | ProduceFault::LeadershipInDoubt { .. } => ErrorCode::NotLeaderOrFollower,
            ProduceFault::FencedLeaderEpoch { .. } => ErrorCode::FencedLeaderEpoch,
            ProduceFault::UnknownLeaderEpoch { .. } => ErrorCode::UnknownLeaderEpoch,
            ProduceFault::ProducersLoading | ProduceFault::MirrorSwitching => {
                ErrorCode::LeaderNotAvailable
            }
            ProduceFault::TooManyWaiting { .. } => ErrorCode::ThrottlingQuotaExceeded,
            ProduceFault::TooLarge { .. } => ErrorCode::MessageTooLarge,
            ProduceFault::ControlBatch | ProduceFault::DeleteHorizonClaimed => {
                ErrorCode::InvalidRecord
            }
            // A new leader epoch or a marker voided the confirmation. A retry asks the coordinator
            // again.
            ProduceFault::NotInTransaction { .. } => ErrorCode::ConcurrentTransactions,
            ProduceFault::OutsideTransaction { .. } => ErrorCode::InvalidTxnState,
            ProduceFault::TooManyTransactions | ProduceFault::ReadOnlyMirror => {
                ErrorCode::PolicyViolation
            }
            ProduceFault::AppendTimeClaimed => ErrorCode::InvalidTimestamp,
            ProduceFault::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
            ProduceFault::NotEnoughReplicasAfterAppend { .. } => {
                ErrorCode::NotEnoughReplicasAfterAppend
            }
            ProduceFault::TimedOut => ErrorCode::RequestTimedOut,
            ProduceFault::Sequence(error) => error.code(),
        }
    }
}
