//! `ShareFetch` and `ShareAcknowledge`.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::FutureExt as _;
use ottla_broker_core::share::{SessionKey, checked_ranges};
use ottla_broker_service::lookup::PartitionError;
use ottla_broker_share::sessions::{Begun, Limits, Part, Request, Response, begin};
use ottla_kafka::messages::LeaderIdAndEpoch;
use ottla_kafka::messages::share_groups::{
    AcknowledgedPartition, AcknowledgedTopic, AcknowledgementBatch, AcquiredRecords,
    FetchedSharePartition, FetchedShareTopic, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
    ShareFetchRequest, ShareFetchResponse, ShareTopic,
};
use ottla_kafka::{Id, Records, Text};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex, TopicId, TopicIdPartition};
use tokio::time::sleep;

use super::call::{Answer, Answering, Call};
use super::errors::{self, Leaders, message, number};
use super::names::id;
use super::retriable::Expects;

/// The longest that a client without a session is kept from asking again.
const REFUSAL_DELAY_MAX: Duration = Duration::from_secs(5);

fn partition(topic: Id, index: i32) -> TopicIdPartition {
    TopicIdPartition::new(TopicId::from_bytes(topic.0), PartitionIndex(index))
}

fn request(
    [group, member]: [&Option<Text>; 2],
    epoch: i32,
    topics: &[ShareTopic],
    may_renew: bool,
) -> Request {
    let name = |it: &Option<Text>| it.as_deref().unwrap_or_default().into();
    let mut batches = BTreeMap::<_, Vec<&AcknowledgementBatch>>::new();
    for topic in topics {
        for it in &topic.partitions {
            batches
                .entry(partition(topic.topic_id, it.partition_index))
                .or_default()
                .extend(&it.acknowledgement_batches);
        }
    }
    let partitions = batches.into_iter().map(|(id, batches)| {
        let batches = batches
            .into_iter()
            .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
        (id, checked_ranges(batches, may_renew))
    });
    Request {
        key: SessionKey {
            group: name(group),
            member: name(member),
        },
        epoch,
        partitions: partitions.collect(),
        forgotten: Vec::new(),
        is_fetch: false,
    }
}

/// `None` for a request that only renews locks.
fn limits(it: &ShareFetchRequest) -> Result<Option<Limits>, ApiError> {
    let size = |it: i32| usize::try_from(it).unwrap_or(0);
    match (it.is_renew_ack, it.share_acquire_mode) {
        (true, _) if [it.max_bytes, it.min_bytes, it.max_records, it.max_wait_ms] == [0; 4] => {
            Ok(None)
        }
        (true, _) => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "a fetch that renews locks must have limits and a wait of 0",
        )),
        (false, 0 | 1) if it.max_records <= 0 => Ok(None),
        (false, mode @ (0 | 1)) => Ok(Some(Limits {
            max_wait: Duration::from_millis(size(it.max_wait_ms) as u64),
            min_bytes: size(it.min_bytes),
            max_bytes: size(it.max_bytes),
            max_records: it.max_records.into(),
            is_strict: mode == 1,
        })),
        (false, mode) => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            format!("there is no acquire mode {mode}"),
        )),
    }
}

async fn finish(
    call: &Call,
    begun: Result<(Begun, Option<Limits>), ApiError>,
) -> Result<Response, ApiError> {
    let (begun, limits) = begun?;
    begun
        .finish(
            &call.broker.shares,
            &call.caller,
            limits.as_ref(),
            &call.budget,
        )
        .await
}

fn by_topic<P>(
    parts: BTreeMap<TopicIdPartition, Part>,
    mut wire: impl FnMut(i32, Part) -> P,
) -> impl Iterator<Item = (Id, Vec<P>)> {
    let mut topics = BTreeMap::<_, Vec<P>>::new();
    for (at, part) in parts {
        topics
            .entry(id(at.topic))
            .or_default()
            .push(wire(at.partition.0, part));
    }
    topics.into_iter()
}

/// Kafka has zeros where it names no leader.
fn leader(leaders: &mut Leaders<'_>, error: Option<&PartitionError>) -> LeaderIdAndEpoch {
    let is_about_leader = |it: &&PartitionError| {
        Expects::Fetch.code(it.error.code) == ErrorCode::NotLeaderOrFollower || it.leader.is_some()
    };
    let named = error.filter(is_about_leader).map(|it| leaders.of(it));
    named.unwrap_or(LeaderIdAndEpoch {
        leader_id: 0,
        leader_epoch: 0,
    })
}

fn lock_timeout_ms(response: &Response) -> i32 {
    i32::try_from(response.lock_duration.as_millis()).unwrap_or(i32::MAX)
}

pub async fn fetch(call: Call, wire: ShareFetchRequest) -> Answering {
    let forgotten = wire.forgotten_topics.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|it| partition(topic.topic_id, *it))
    });
    let request = Request {
        forgotten: forgotten.collect(),
        is_fetch: true,
        ..request(
            [&wire.group_id, &wire.member_id],
            wire.share_session_epoch,
            &wire.topics,
            wire.is_renew_ack,
        )
    };
    let begun = limits(&wire)
        .and_then(|limits| Ok((begin(&call.broker.shares, &call.caller, request)?, limits)));
    let max_wait = Duration::from_millis(u64::try_from(wire.max_wait_ms).unwrap_or(0));
    let answering = async move {
        match finish(&call, begun).await {
            Ok(response) => fetched(&call, response),
            Err(error) => {
                if error.code == ErrorCode::ShareSessionLimitReached {
                    sleep(max_wait.min(REFUSAL_DELAY_MAX)).await;
                }
                call.answer(&ShareFetchResponse {
                    error_code: number(error.code),
                    error_message: message(&error),
                    ..ShareFetchResponse::default()
                })
            }
        }
    };
    answering.boxed()
}

fn fetched(call: &Call, response: Response) -> Answer {
    call.toll.pause(response.pause);
    let (mut leaders, acquisition_lock_timeout_ms) = (
        Leaders::for_client(&call.caller),
        lock_timeout_ms(&response),
    );
    let topics = by_topic(response.parts, |partition_index, part| {
        let acquired = part.acquired.iter().map(|it| AcquiredRecords {
            first_offset: it.offsets.start.0,
            last_offset: it.offsets.end.0 - 1,
            delivery_count: it.delivery_count,
        });
        let (error, acknowledge_error) = (part.error.as_ref(), part.acknowledge_error.as_ref());
        FetchedSharePartition {
            partition_index,
            error_code: error.map_or(errors::NONE, |it| match it.error.code {
                // The client asks again, and the new state is loaded.
                ErrorCode::FencedStateEpoch => number(ErrorCode::NotLeaderOrFollower),
                code => Expects::Fetch.number(code),
            }),
            error_message: error.and_then(|it| message(&it.error)),
            acknowledge_error_code: errors::of(acknowledge_error.map(|it| &it.error)),
            acknowledge_error_message: acknowledge_error.and_then(|it| message(&it.error)),
            current_leader: leader(&mut leaders, error),
            acquired_records: acquired.collect(),
            records: Records::from(part.batches),
        }
    });
    let responses = topics
        .map(|(topic_id, partitions)| FetchedShareTopic {
            topic_id,
            partitions,
        })
        .collect();
    let wire = ShareFetchResponse {
        acquisition_lock_timeout_ms,
        responses,
        node_endpoints: leaders.endpoints(),
        ..ShareFetchResponse::default()
    };
    match call.answer(&wire) {
        Answer::Send { pieces, .. } => Answer::Send {
            pieces,
            unread: response.unread,
            trace: None,
            files: Vec::new(),
        },
        other => other,
    }
}

pub async fn acknowledge(call: Call, wire: ShareAcknowledgeRequest) -> Answering {
    let request = request(
        [&wire.group_id, &wire.member_id],
        wire.share_session_epoch,
        &wire.topics,
        wire.is_renew_ack,
    );
    let begun = begin(&call.broker.shares, &call.caller, request).map(|it| (it, None));
    let answering = async move {
        call.answer(&match finish(&call, begun).await {
            Ok(response) => acknowledged(&call, response),
            Err(error) => ShareAcknowledgeResponse {
                error_code: number(error.code),
                error_message: message(&error),
                ..ShareAcknowledgeResponse::default()
            },
        })
    };
    answering.boxed()
}

fn acknowledged(call: &Call, response: Response) -> ShareAcknowledgeResponse {
    let (mut leaders, acquisition_lock_timeout_ms) = (
        Leaders::for_client(&call.caller),
        lock_timeout_ms(&response),
    );
    let topics = by_topic(response.parts, |partition_index, part| {
        let error = part.acknowledge_error.as_ref();
        AcknowledgedPartition {
            partition_index,
            error_code: errors::of(error.map(|it| &it.error)),
            error_message: error.and_then(|it| message(&it.error)),
            current_leader: leader(&mut leaders, error),
        }
    });
    let responses = topics
        .map(|(topic_id, partitions)| AcknowledgedTopic {
            topic_id,
            partitions,
        })
        .collect();
    ShareAcknowledgeResponse {
        acquisition_lock_timeout_ms,
        responses,
        node_endpoints: leaders.endpoints(),
        ..ShareAcknowledgeResponse::default()
    }
}
