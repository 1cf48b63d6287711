//! `ShareService`: share groups.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_access::LimitKey;
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::memory::CallBudget;
use ottla_broker_base::{Caller, Listener};
use ottla_broker_cluster::peers::share::{Delivery, ack_type, in_flight_wire};
use ottla_broker_core::groups::Name;
use ottla_broker_core::share::SessionKey;
use ottla_broker_share::coordinator::{self, explain_offset_error};
use ottla_broker_share::receive::{self, Receive};
use ottla_model::batch::Record;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex};
use ottla_proto::handlers::ShareService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tonic::{Request, Response, Status};

use super::call::{caller, time_left};
use super::group_views::description;
use super::held_body::Held;

const RECORDS_DEFAULT: u32 = 100;
const RECORDS_MAX: u32 = 10_000;
const BYTES_DEFAULT: u32 = 1 << 20;
/// Most gRPC clients take messages of up to 4 MiB.
const BYTES_MAX: u32 = 3 << 20;
const WAIT_MAX: Duration = Duration::from_secs(30);
/// How long before a call's deadline its wait ends. Records that are locked later would be lost
/// with the response, until their locks expire.
const DEADLINE_MARGIN: Duration = Duration::from_millis(500);

type Reply<T> = Result<Response<T>, Status>;

#[derive(Clone)]
pub struct ShareRpc(pub BrokerCell);

pub(super) fn key(group: &str, member: &str) -> SessionKey {
    SessionKey {
        group: group.into(),
        member: member.into(),
    }
}

pub(super) fn names(texts: &[String]) -> Vec<Name> {
    texts.iter().map(|it| it.as_str().into()).collect()
}

pub(super) fn delivery_wire(it: Delivery) -> v1::Delivery {
    v1::Delivery {
        topic: it.topic.to_string(),
        record: Some(record_wire(it.partition, it.record)),
        delivery_count: it.delivery_count.into(),
    }
}

fn record_wire(partition: PartitionIndex, record: Record) -> v1::SubscribedRecord {
    let text = |bytes: &Option<Bytes>| Some(str::from_utf8(bytes.as_ref()?).ok()?.to_owned());
    let (key, value) = (text(&record.key), text(&record.value));
    let headers = record.headers.into_iter().map(|header| {
        let value = text(&header.value);
        v1::PlainHeader {
            key: header.key,
            null_value: header.value.is_none(),
            value_bytes: header.value.filter(|_| value.is_none()),
            value: value.unwrap_or_default(),
        }
    });
    v1::SubscribedRecord {
        partition: partition.0,
        offset: record.offset.0,
        timestamp_ms: record.timestamp.0,
        key_bytes: record.key.filter(|_| key.is_none()),
        key,
        value_bytes: record.value.filter(|_| value.is_none()),
        value,
        headers: headers.collect(),
    }
}

/// Runs a call for its caller.
pub(super) async fn serve<Q, A>(
    cell: &BrokerCell,
    listener: Listener,
    request: Request<Q>,
    call: impl AsyncFnOnce(&Arc<Broker>, &Caller, Q) -> Result<A, ApiError>,
) -> Reply<A> {
    let (broker, caller) = (
        cell.get().map_err(|it| to_status(&it))?,
        caller(&request, listener),
    );
    call(broker, &caller, request.into_inner())
        .await
        .map(Response::new)
        .map_err(|it| to_status(&it))
}

fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message).in_field(field)
}

fn failure(topic: &str, partition: i32, error: &ApiError) -> v1::PartitionFailure {
    v1::PartitionFailure {
        topic: topic.to_owned(),
        partition,
        error: Some(error.into()),
    }
}

fn failures<'a>(
    parts: impl Iterator<Item = (&'a Name, i32)>,
    results: Vec<Result<(), ErrorCode>>,
) -> Vec<v1::PartitionFailure> {
    let failed = parts
        .zip(results)
        .filter_map(|(part, result)| Some((part, result.err()?)));
    failed
        .map(|((topic, index), code)| {
            failure(
                topic,
                index,
                &ApiError::new(code, explain_offset_error(code)),
            )
        })
        .collect()
}

async fn receive(
    broker: &Broker,
    caller: &Caller,
    it: v1::ReceiveRequest,
    (time_left, held): (Duration, &Held),
) -> Result<v1::ReceiveResponse, ApiError> {
    if it.max_records > RECORDS_MAX {
        return Err(invalid(
            "max_records",
            format!("max_records can be at most {RECORDS_MAX}"),
        ));
    }
    let wait_end =
        tokio::time::Instant::now() + time_left.saturating_sub(DEADLINE_MARGIN).max(time_left / 2);
    let paused = broker.pause_or_refuse(caller, LimitKey::ConsumerByteRate, time_left / 2);
    if paused.await.is_err() {
        // A worker over its quota gets no records, however short its deadlines are.
        return Ok(v1::ReceiveResponse::default());
    }
    let max_wait = Duration::from_millis(it.max_wait_ms.into()).min(WAIT_MAX);
    let request = Receive {
        key: key(&it.group, &it.member),
        topics: names(&it.topics),
        max_records: if it.max_records == 0 {
            RECORDS_DEFAULT
        } else {
            it.max_records
        },
        max_bytes: if it.max_bytes == 0 {
            BYTES_DEFAULT
        } else {
            it.max_bytes.min(BYTES_MAX)
        },
        max_wait: max_wait.min(wait_end.saturating_duration_since(tokio::time::Instant::now())),
    };
    let budget = CallBudget::of_call(&broker.unread, caller.connection.as_ref());
    let received = Box::pin(receive::receive(&broker.shares, caller, &request, &budget)).await?;
    received.unread.into_iter().for_each(|it| held.hold(it));
    Ok(v1::ReceiveResponse {
        deliveries: received.deliveries.into_iter().map(delivery_wire).collect(),
        lock_duration_ms: received.lock_duration.as_millis() as u32,
    })
}

async fn acknowledge(
    broker: &Broker,
    caller: &Caller,
    it: v1::AcknowledgeRequest,
) -> Result<v1::AcknowledgeResponse, ApiError> {
    if it.acknowledgements.len() > RECORDS_MAX as usize {
        return Err(invalid(
            "acknowledgements",
            format!("a call can have at most {RECORDS_MAX} acknowledgements"),
        ));
    }
    let mut all = BTreeMap::<_, Vec<_>>::new();
    for (at, one) in it.acknowledgements.iter().enumerate() {
        let kind = ack_type(one.r#type()).ok_or_else(|| {
            invalid(
                &format!("acknowledgements[{at}].type"),
                "an acknowledgement needs a type",
            )
        })?;
        all.entry((one.topic.as_str().into(), one.partition))
            .or_default()
            .push((one.offset, kind));
    }
    let failed =
        receive::acknowledge(&broker.shares, caller, &key(&it.group, &it.member), all).await?;
    Ok(v1::AcknowledgeResponse {
        failures: failed
            .iter()
            .map(|(topic, index, error)| failure(topic, *index, error))
            .collect(),
    })
}

async fn describe(
    broker: &Broker,
    caller: &Caller,
    group: Name,
) -> Result<v1::DescribeShareGroupResponse, ApiError> {
    let (mut found, image) = (
        coordinator::describe(&broker.shares, caller, &group)?,
        broker.image.current(),
    );
    let offsets = coordinator::offsets(&broker.shares, caller, &group)
        .await?
        .unwrap_or_default();
    for member in &mut found.members {
        member
            .assigned
            .retain(|topic, _| offsets.keys().any(|it| it.topic == *topic));
        member.target.clear();
    }
    let partitions = offsets.into_iter().map(|(id, it)| v1::SharePartition {
        topic: it.state.topic.to_string(),
        partition: id.partition.0,
        start_offset: it.state.progress.map(|it| it.start().0),
        leader_epoch: it.state.stamp.leader_epoch.0,
        lag: it.lag,
        in_flight: it.in_flight.into_iter().map(in_flight_wire).collect(),
        dead_letter_error: it.dead_letter_error.unwrap_or_default(),
    });
    let mut partitions = Vec::from_iter(partitions);
    partitions.sort_by(|a, b| a.topic.cmp(&b.topic));
    let v1::DescribeGroupResponse {
        summary,
        epoch,
        members,
        history,
        ..
    } = description(&image, found);
    Ok(v1::DescribeShareGroupResponse {
        summary,
        epoch,
        members,
        partitions,
        history,
    })
}

impl ShareService for ShareRpc {
    async fn receive(&self, request: Request<v1::ReceiveRequest>) -> Reply<v1::ReceiveResponse> {
        let (time_left, held) = (time_left(&request, 2 * WAIT_MAX), Held::default());
        let call = async |broker: &Arc<Broker>, caller: &Caller, it| {
            receive(broker, caller, it, (time_left, &held)).await
        };
        let mut response = serve(&self.0, Listener::Client, request, call).await?;
        held.until_sent(&mut response);
        Ok(response)
    }

    async fn acknowledge(
        &self,
        request: Request<v1::AcknowledgeRequest>,
    ) -> Reply<v1::AcknowledgeResponse> {
        serve(
            &self.0,
            Listener::Client,
            request,
            async |broker, caller, it| acknowledge(broker, caller, it).await,
        )
        .await
    }

    async fn leave_share_group(
        &self,
        request: Request<v1::LeaveShareGroupRequest>,
    ) -> Reply<v1::LeaveShareGroupResponse> {
        serve(
            &self.0,
            Listener::Client,
            request,
            async |broker, caller, it| {
                receive::leave(&broker.shares, caller, &key(&it.group, &it.member)).await?;
                Ok(v1::LeaveShareGroupResponse {})
            },
        )
        .await
    }

    async fn describe_share_group(
        &self,
        request: Request<v1::DescribeShareGroupRequest>,
    ) -> Reply<v1::DescribeShareGroupResponse> {
        serve(
            &self.0,
            Listener::Client,
            request,
            async |broker, caller, it| describe(broker, caller, it.group.into()).await,
        )
        .await
    }

    async fn alter_share_offsets(
        &self,
        request: Request<v1::AlterShareOffsetsRequest>,
    ) -> Reply<v1::AlterShareOffsetsResponse> {
        serve(
            &self.0,
            Listener::Client,
            request,
            async |broker, caller, it| {
                let offsets = Vec::from_iter(
                    it.offsets
                        .into_iter()
                        .map(|it| (Name::from(it.topic), it.partition, it.offset)),
                );
                let results =
                    coordinator::alter_offsets(&broker.shares, caller, &it.group.into(), &offsets)
                        .await?;
                Ok(v1::AlterShareOffsetsResponse {
                    failures: failures(offsets.iter().map(|it| (&it.0, it.1)), results),
                })
            },
        )
        .await
    }

    async fn delete_share_offsets(
        &self,
        request: Request<v1::DeleteShareOffsetsRequest>,
    ) -> Reply<v1::DeleteShareOffsetsResponse> {
        serve(
            &self.0,
            Listener::Client,
            request,
            async |broker, caller, it| {
                let topics = names(&it.topics);
                let results =
                    coordinator::delete_offsets(&broker.shares, caller, &it.group.into(), &topics)
                        .await?;
                Ok(v1::DeleteShareOffsetsResponse {
                    failures: failures(topics.iter().map(|it| (it, -1)), results),
                })
            },
        )
        .await
    }
}
