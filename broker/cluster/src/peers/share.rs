//! Calls to other brokers about share groups, and their values on the wire.

use std::ops::Range;
use std::time::Duration;

use futures::future::BoxFuture;
use ottla_broker_core::groups::{Name, StateCall, StateReply};
use ottla_broker_core::share::{AckType, Acknowledgement, Cause, Progress, SessionKey, Unfinished};
use ottla_model::batch::Record;
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_MESSAGE_BYTES_MAX, INTERNAL_MESSAGE_BYTES_MAX};
use ottla_model::{ErrorCode, LeaderEpoch, Offset, PartitionIndex, TimestampMs, TopicIdPartition};
use ottla_proto::v1;
use ottla_proto::v1::in_flight_records::State;
use ottla_proto::v1::share_peer_service_client::SharePeerServiceClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{Peer, partition_id};

/// How long a leader waits for the coordinator before it gives a client an error.
pub const STORE_TIMEOUT: Duration = Duration::from_secs(8);
/// For calls that wait for at most one write. They are repeated, perhaps at another broker.
const SHORT_TIMEOUT: Duration = Duration::from_secs(3);

/// A record that is locked for a member.
#[derive(Debug)]
pub struct Delivery {
    pub topic: Name,
    pub partition: PartitionIndex,
    pub record: Record,
    pub delivery_count: i16,
}

/// What a member wants of the partitions of one leader.
#[derive(Debug)]
pub struct Wanted {
    pub partitions: Vec<TopicIdPartition>,
    /// With 0, it only waits until there are records.
    pub max_records: u32,
    pub max_bytes: u32,
    pub max_wait: Duration,
}

pub type Acknowledgements = Vec<(TopicIdPartition, Vec<Acknowledgement>)>;

/// Unfinished records, for people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct InFlight {
    pub offsets: Range<Offset>,
    pub delivery_count: i16,
    pub is_archiving: bool,
    /// Who holds them, and since when.
    pub holder: Option<(Name, TimestampMs)>,
    /// Until the lock or the back-off ends.
    pub remaining: Duration,
}

/// What its leader knows of a share partition.
#[derive(Debug, Clone, Default)]
pub struct Inspected {
    pub end: Option<Offset>,
    /// `None` if nobody reads the partition.
    pub in_flight: Option<Vec<InFlight>>,
    pub dead_letter_error: Option<String>,
}

pub fn progress_wire(progress: Progress) -> v1::ShareProgress {
    let unfinished = progress
        .unfinished
        .into_iter()
        .map(|it| v1::share_progress::Unfinished {
            first_offset: it.offsets.start.0,
            end_offset: it.offsets.end.0,
            delivery_count: it.delivery_count.into(),
            state: Cause::number(it.archiving).into(),
        });
    v1::ShareProgress {
        next_offset: progress.next.0,
        log_epoch: progress.log_epoch.0,
        unfinished: unfinished.collect(),
    }
}

pub fn progress(wire: v1::ShareProgress) -> Progress {
    let unfinished = wire.unfinished.into_iter().map(|it| Unfinished {
        offsets: Offset(it.first_offset)..Offset(it.end_offset),
        delivery_count: it.delivery_count as i16,
        archiving: Cause::from_number(it.state as i8),
    });
    Progress {
        next: Offset(wire.next_offset),
        log_epoch: LeaderEpoch(wire.log_epoch),
        unfinished: unfinished.collect(),
    }
}

pub fn ack_type(wire: v1::AcknowledgeType) -> Option<AckType> {
    let all = [
        AckType::Accept,
        AckType::Release,
        AckType::Reject,
        AckType::Renew,
    ];
    all.into_iter().find(|it| *it as i32 == wire as i32)
}

pub fn in_flight_wire(it: InFlight) -> v1::InFlightRecords {
    let state = match (&it.holder, it.is_archiving) {
        (Some(_), _) => State::Acquired,
        (None, true) => State::Archiving,
        (None, false) => State::Available,
    };
    let (member, at) = it.holder.unwrap_or_default();
    v1::InFlightRecords {
        first_offset: it.offsets.start.0,
        last_offset: it.offsets.end.0 - 1,
        state: state.into(),
        delivery_count: it.delivery_count.into(),
        member: member.to_string(),
        acquired_at_ms: at.0,
        remaining_ms: it.remaining.as_millis() as i64,
    }
}

fn in_flight(it: v1::InFlightRecords) -> InFlight {
    InFlight {
        offsets: Offset(it.first_offset)..Offset(it.last_offset + 1),
        delivery_count: it.delivery_count as i16,
        is_archiving: it.state() == State::Archiving,
        holder: (it.state() == State::Acquired)
            .then(|| (it.member.into(), TimestampMs(it.acquired_at_ms))),
        remaining: Duration::from_millis(it.remaining_ms.unsigned_abs()),
    }
}

fn delivery(wire: v1::Delivery) -> Delivery {
    let it = wire.record.unwrap_or_default();
    Delivery {
        topic: wire.topic.into(),
        partition: PartitionIndex(it.partition),
        record: it.into(),
        delivery_count: wire.delivery_count as i16,
    }
}

impl Peer {
    async fn share<Q, A, F>(
        &self,
        limit: Duration,
        message: Q,
        call: impl FnOnce(SharePeerServiceClient<Channel>, Request<Q>) -> F,
    ) -> Result<A, ApiError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let client = SharePeerServiceClient::new(self.channel.clone())
            .max_decoding_message_size(FETCH_MESSAGE_BYTES_MAX.max(INTERNAL_MESSAGE_BYTES_MAX));
        let response = timeout(limit, call(client, self.request(message))).await;
        let response = response.map_err(|_| self.late())?;
        response
            .map(Response::into_inner)
            .map_err(|it| self.failed(&it))
    }

    pub fn sync_share_state<'a>(
        &'a self,
        group: &'a str,
        calls: Vec<StateCall>,
    ) -> BoxFuture<'a, Result<Vec<StateReply>, ApiError>> {
        Box::pin(async move {
            let calls = calls
                .into_iter()
                .map(|it| v1::sync_share_state_request::Call {
                    partition: Some(v1::PartitionId {
                        leader_epoch: it.stamp.leader_epoch.0,
                        ..partition_id(&it.id)
                    }),
                    serial: it.stamp.serial,
                    state_epoch: it.write.as_ref().map_or(0, |it| it.0),
                    progress: it.write.map(|it| progress_wire(it.1)),
                });
            let request = v1::SyncShareStateRequest {
                group: group.to_owned(),
                calls: calls.collect(),
            };
            let response = self.share(SHORT_TIMEOUT, request, async |mut client, it| {
                client.sync_share_state(it).await
            });
            let replies = response
                .await?
                .results
                .into_iter()
                .map(|it| match it.error_code {
                    0 => Ok((it.state_epoch, it.progress.map(progress))),
                    code => Err(ErrorCode::from_number(code as i16)
                        .unwrap_or(ErrorCode::UnknownServerError)),
                });
            Ok(replies.collect())
        })
    }

    pub fn share_heartbeat<'a>(
        &'a self,
        key: &'a SessionKey,
        topics: &'a [Name],
    ) -> BoxFuture<'a, Result<(), ApiError>> {
        Box::pin(async move {
            let request = v1::SendShareHeartbeatRequest {
                group: key.group.to_string(),
                member: key.member.to_string(),
                topics: topics.iter().map(Name::to_string).collect(),
            };
            let response = self.share(SHORT_TIMEOUT, request, async |mut client, it| {
                client.send_share_heartbeat(it).await
            });
            response.await.map(drop)
        })
    }

    pub fn acquire_records<'a>(
        &'a self,
        key: &'a SessionKey,
        wanted: &'a Wanted,
    ) -> BoxFuture<'a, Result<Vec<Delivery>, ApiError>> {
        Box::pin(async move {
            let request = v1::AcquireRecordsRequest {
                group: key.group.to_string(),
                member: key.member.to_string(),
                partitions: wanted.partitions.iter().map(partition_id).collect(),
                max_records: wanted.max_records,
                max_bytes: wanted.max_bytes,
                max_wait_ms: u32::try_from(wanted.max_wait.as_millis()).unwrap_or(u32::MAX),
            };
            let limit = wanted.max_wait + STORE_TIMEOUT + SHORT_TIMEOUT;
            let response = self.share(limit, request, async |mut client, it| {
                client.acquire_records(it).await
            });
            Ok(response
                .await?
                .deliveries
                .into_iter()
                .map(delivery)
                .collect())
        })
    }

    /// Without acknowledgements, it releases all that the member holds there.
    pub fn acknowledge_records<'a>(
        &'a self,
        key: &'a SessionKey,
        all: &'a Acknowledgements,
    ) -> BoxFuture<'a, Result<Vec<Result<(), ApiError>>, ApiError>> {
        Box::pin(async move {
            use v1::acknowledge_records_request::{Partition, Range};
            let range = |it: &Acknowledgement| Range {
                first_offset: it.offsets.start.0,
                end_offset: it.offsets.end.0,
                r#type: it.kind as i32,
            };
            let partitions = all.iter().map(|(id, ranges)| Partition {
                partition: Some(partition_id(id)),
                ranges: ranges.iter().map(range).collect(),
            });
            let request = v1::AcknowledgeRecordsRequest {
                group: key.group.to_string(),
                member: key.member.to_string(),
                partitions: partitions.collect(),
            };
            let limit = SHORT_TIMEOUT
                + if all.is_empty() {
                    Duration::ZERO
                } else {
                    STORE_TIMEOUT
                };
            let response = self.share(limit, request, async |mut client, it| {
                client.acknowledge_records(it).await
            });
            let results = response.await?.results.into_iter();
            Ok(results
                .map(|it| it.error.map_or(Ok(()), |it| Err(ApiError::from(&it))))
                .collect())
        })
    }

    pub async fn inspect_share(
        &self,
        group: &str,
        ids: &[TopicIdPartition],
    ) -> Result<Vec<Inspected>, ApiError> {
        let request = v1::InspectShareRequest {
            group: group.to_owned(),
            partitions: ids.iter().map(partition_id).collect(),
        };
        let response = self.share(SHORT_TIMEOUT, request, async |mut client, it| {
            client.inspect_share(it).await
        });
        let inspected = response.await?.partitions.into_iter().map(|it| Inspected {
            end: it.end_offset.map(Offset),
            in_flight: it
                .is_loaded
                .then(|| it.in_flight.into_iter().map(in_flight).collect()),
            dead_letter_error: Some(it.dead_letter_error).filter(|it| !it.is_empty()),
        });
        Ok(inspected.collect())
    }
}
