//! Everything that can happen to a partition replica.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::batch::BatchHeader;
use ottla_model::config::TimestampType;
use ottla_model::tier::Tier;
use ottla_model::{
    BrokerEpoch, ErrorCode, Instant, LeaderEpoch, NodeId, Offset, PartitionEpoch, TimestampMs,
    TopicIdPartition,
};

use crate::producers::Producers;

/// What a replica is told once, when it is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSetup {
    /// The node this replica is on.
    pub local: NodeId,
    pub id: TopicIdPartition,
    /// How long a follower may lag before it leaves the ISR (`replica.lag.time.max.ms`).
    pub replica_lag_time_max: Duration,
    /// How long a silent producer is remembered (`producer.id.expiration.ms`).
    pub producer_expiration_ms: i64,
}

/// The log as recovery left it. All of it is durable.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LogState {
    pub log_start: Offset,
    pub log_end: Offset,
    /// Each leader epoch found in the log, with the offset of its first record.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// What [`Producers::observe`] gathered from the log's batches.
    pub producers: Producers,
}

/// One thing that happened.
#[derive(Debug, Clone, PartialEq)]
pub enum Input {
    /// The partition as a metadata image has it. An assignment with a lower partition epoch than
    /// the current one is ignored. A node that restarted must not pass an image from before its
    /// current registration: under an earlier leadership of its own, its log could lack records
    /// that it has already pushed.
    Assignment(Assignment),
    Produce(Produce),
    /// Has no effect unless [`super::Partition::check_mirrored`] accepts it.
    Mirrored(Mirrored),
    /// Everything appended up to this ticket is on stable storage here.
    Flushed {
        ticket: u64,
    },
    /// A follower reports its position.
    FollowerState(FollowerState),
    FollowerAck(FollowerAck),
    /// A follower's stream closed, and the follower has no newer one.
    FollowerGone {
        follower: NodeId,
    },
    /// The stream to this broker is open. Passed to each partition that may follow it.
    LeaderConnected {
        leader: NodeId,
    },
    LeaderDisconnected {
        leader: NodeId,
    },
    LeaderData(LeaderData),
    /// What the leader has stored with [`super::Effect::StoreDeletedBatches`]. Precedes the input
    /// that names the leader's log start.
    LeaderDeletedBatches {
        leader_epoch: LeaderEpoch,
        encoded: Bytes,
    },
    /// The leader's answer to a reported position: the logs diverge. Holds the largest epoch, up to
    /// the reported one, that the leader knows, and the offset at which it ends in the leader's
    /// log. If it knows none: [`LeaderEpoch::NONE`] and its log start.
    LeaderDiverged {
        leader_epoch: LeaderEpoch,
        epoch: LeaderEpoch,
        end_offset: Offset,
    },
    /// The leader's answer to a reported position: it does not serve this follower now. Holds the
    /// leader epoch of the *other* side, which may be lower or higher than ours.
    LeaderRefused {
        leader_epoch: LeaderEpoch,
        error: ErrorCode,
    },
    /// The controller's answer to `AlterPartition`. Every request gets one: if the controller does
    /// not answer in time, the shell passes `RequestTimedOut` or `NetworkException`.
    AlterPartitionResult {
        /// The partition epoch that the request carried.
        partition_epoch: PartitionEpoch,
        result: Result<(), ErrorCode>,
    },
    /// Retention no longer keeps the records below `from`. The log's start rises to the high
    /// watermark at most.
    Retain {
        from: Offset,
    },
    Trim(Trim),
    /// The answer to [`super::Effect::ReloadProducers`].
    ProducersReloaded(Producers),
    /// The producer state that was uploaded with the records below `end`.
    TieredProducers {
        end: Offset,
        producers: Producers,
    },
    /// Time passed. Due at [`super::Partition::next_deadline`]; has no effect at other times.
    Tick {
        wall_ms: TimestampMs,
    },
}

/// The state of a partition in the metadata.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Assignment {
    pub leader: Option<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    /// In assignment order, the preferred leader first.
    pub replicas: Vec<NodeId>,
    pub isr: Vec<NodeId>,
    /// The leader is about to be replaced by a planned move.
    pub is_handing_over: bool,
    /// `min.insync.replicas`, at most the number of replicas.
    pub min_insync_replicas: usize,
    /// The replicas that are neither fenced nor shutting down, each with its registration.
    pub eligible: BTreeMap<NodeId, BrokerEpoch>,
    pub max_message_bytes: usize,
    pub timestamp_type: TimestampType,
    pub writes: Writes,
    /// What the object store has of the partition.
    pub tier: Option<Arc<Tier>>,
    /// Committed records of earlier leader epochs may be truncated: an unclean election has given
    /// them up.
    pub accepts_loss_before: LeaderEpoch,
    /// The metadata is from before this broker restarted, and may be older than what the broker
    /// knew then. The partition may have another leader and a larger ISR by now.
    pub is_from_earlier_run: bool,
}

/// Where a partition's records come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Writes {
    Producers,
    /// From a mirror's source.
    Mirror,
    /// The same, while it is about to accept producers.
    Switching,
}

/// Batches of a mirror's source, which continue the log without a gap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mirrored {
    /// The headers of `batches`: at least one, and all with the leader's epoch.
    pub headers: Vec<BatchHeader>,
    pub batches: Bytes,
}

/// Identifies a produce request to the shell, which waits for its result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ReplyId(pub u64);

/// What a producer waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Acks {
    /// `acks=0`: nothing.
    None,
    /// `acks=1`: the record is on the leader's stable storage.
    Leader,
    /// `acks=all`: the record is committed.
    All,
}

/// One batch to be written.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Produce {
    pub reply: ReplyId,
    pub acks: Acks,
    /// The time at which the producer stops waiting.
    pub deadline: Instant,
    /// The broker's clock, for topics with append time.
    pub wall_ms: TimestampMs,
    /// The leader epoch that the producer knows, if it sent one.
    pub expected_leader_epoch: Option<LeaderEpoch>,
    pub writer: Writer,
    /// The header of `batch`, which the shell has validated.
    pub header: BatchHeader,
    pub batch: Bytes,
}

/// Who writes a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Writer {
    /// A producer.
    Producer { confirmed: Option<Confirmed> },
    /// The coordinator of a group, which commits offsets with a producer's transaction. They have
    /// no sequence.
    Group { confirmed: Option<Confirmed> },
    /// The coordinator, which ends the transaction with this number.
    Coordinator { transaction: i64 },
}

/// The coordinator of a transaction has confirmed that the partition belongs to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Confirmed {
    /// From [`super::Partition::begin_confirmation`].
    pub ticket: u64,
    /// The number of the transaction.
    pub transaction: i64,
    /// The producer has an epoch for each transaction, so its sequences begin at zero.
    pub begins_at_zero: bool,
}

impl Writer {
    /// A producer without a transaction, or in the middle of one.
    pub const PLAIN: Writer = Writer::Producer { confirmed: None };
}

/// A request to delete the records below an offset (KIP-107).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trim {
    pub reply: ReplyId,
    /// Records below it are deleted; `None` stands for the high watermark.
    pub to: Option<Offset>,
    /// The leader epoch that the caller knows, if it sent one.
    pub expected_leader_epoch: Option<LeaderEpoch>,
    /// The time at which the caller stops waiting.
    pub deadline: Instant,
}

/// A follower's position, as it reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerState {
    pub follower: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: LeaderEpoch,
    pub log_end: Offset,
    pub durable_end: Offset,
    /// The epoch of the last record, [`LeaderEpoch::NONE`] for a log that never held one.
    pub last_epoch: LeaderEpoch,
    /// Where its log starts, durably.
    pub log_start: Offset,
    pub committed: Option<CommittedEnd>,
}

/// A high watermark, and the leader epoch of the record before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommittedEnd {
    pub epoch: LeaderEpoch,
    pub offset: Offset,
}

/// How far a follower has synced its log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FollowerAck {
    pub follower: NodeId,
    pub broker_epoch: BrokerEpoch,
    pub leader_epoch: LeaderEpoch,
    pub durable_end: Offset,
    /// Where its log starts, durably.
    pub log_start: Offset,
    /// It has compacted its log below this offset.
    pub compacted_to: Offset,
}

/// What a leader pushes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeaderData {
    pub leader_epoch: LeaderEpoch,
    /// The batches are all that the leader holds from `from` up to `to`. The first may begin before
    /// `from`, and the last ends at `to`.
    pub from: Offset,
    pub to: Offset,
    /// The headers of `batches`, validated. None if there are none in the range.
    pub headers: Vec<BatchHeader>,
    pub batches: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// All replicas have compacted their logs below this offset.
    pub compacted_to: Offset,
    /// The leader's log may lack tombstones below this offset.
    pub tombstones_removed_to: Offset,
}
