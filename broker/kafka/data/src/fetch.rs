//! `Fetch`.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_broker_base::Isolation;
use ottla_broker_service::fetch::{Fetch, FetchPart, FetchedPart, FileBatches, fetch_with_files};
use ottla_broker_service::offsets::end_of_epoch;
use ottla_kafka::Records;
use ottla_kafka::messages::fetch::{
    AbortedTransaction, EpochEndOffset, FetchPartition, FetchPartitionResponse, FetchRequest,
    FetchResponse, FetchTopicResponse,
};
use ottla_model::batch::next_batch;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, LeaderEpoch, Offset};

use super::call::{Answer, Call};
use super::errors::{self, Leaders, number};
use super::names::{partition_ref, topic_ref};
use super::retriable::Expects;
use super::sessions::{Key, Plan};

pub async fn answer(call: Call, request: FetchRequest) -> Answer {
    let plan = match call.session.plan(&request) {
        Ok(plan) => plan,
        Err(error_code) => {
            return call.answer(&FetchResponse {
                error_code,
                ..FetchResponse::default()
            });
        }
    };
    let bytes = |limit: i32| usize::try_from(limit).unwrap_or(0);
    let diverged: Vec<_> = plan
        .parts
        .iter()
        .map(|(key, it)| divergence(&call, key, it))
        .collect();
    let parts = plan.parts.iter().map(|(key, wanted)| FetchPart {
        is_strict: true,
        at: partition_ref(topic_ref(key.id, &key.topic), key.partition),
        offset: Offset(wanted.fetch_offset),
        max_bytes: bytes(wanted.partition_max_bytes),
        leader_epoch: leader_epoch(wanted.current_leader_epoch),
    });
    let wanted = Fetch {
        max_wait: match diverged.iter().all(Option::is_none) {
            true => Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
            false => Duration::ZERO,
        },
        min_bytes: bytes(request.min_bytes),
        max_bytes: bytes(request.max_bytes),
        isolation: Isolation::new(request.isolation_level == 1),
        rack: Some(&*request.rack_id).filter(|rack| !rack.is_empty()),
        parts: parts.collect(),
        trace: None,
    };
    let fetched = match fetch_with_files(&call.broker, &call.caller, &wanted, &call.budget).await {
        Ok(fetched) => fetched,
        Err(error) => return refused(&call, &plan, &error),
    };
    call.toll.pause(fetched.pause);
    let (response, files) = respond(
        &call,
        &plan,
        wanted.isolation,
        fetched.parts.into_iter().zip(diverged),
        fetched.files,
    );
    match call.answer(&response) {
        Answer::Send { pieces, .. } => Answer::Send {
            pieces,
            files,
            unread: Some(fetched.unread),
            trace: None,
        },
        other => other,
    }
}

/// The response for a client whose last record is not in this log (KIP-595).
fn divergence(call: &Call, key: &Key, wanted: &FetchPartition) -> Option<FetchPartitionResponse> {
    let last = leader_epoch(wanted.last_fetched_epoch)?;
    let at = partition_ref(topic_ref(key.id, &key.topic), key.partition);
    let current = leader_epoch(wanted.current_leader_epoch);
    let response = FetchPartitionResponse {
        partition_index: key.partition,
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
        aborted_transactions: None,
        ..FetchPartitionResponse::default()
    };
    // The fetch itself reports what else is wrong.
    match end_of_epoch(&call.broker, &call.caller, at, current, last).ok()? {
        None => Some(FetchPartitionResponse {
            error_code: number(ErrorCode::OffsetOutOfRange),
            ..response
        }),
        Some((epoch, end)) if epoch < last || end.0 < wanted.fetch_offset => {
            Some(FetchPartitionResponse {
                diverging_epoch: EpochEndOffset {
                    epoch: epoch.0,
                    end_offset: end.0,
                },
                ..response
            })
        }
        Some(_) => None,
    }
}

/// The epoch that a client knows; -1 stands for none.
pub fn leader_epoch(wire: i32) -> Option<LeaderEpoch> {
    (wire >= 0).then_some(LeaderEpoch(wire))
}

/// The answer if the whole request was refused.
fn refused(call: &Call, plan: &Plan, error: &ApiError) -> Answer {
    call.answer(&FetchResponse {
        error_code: match call.version {
            // Older versions have errors of partitions only.
            ..7 => errors::NONE,
            _ => number(error.code),
        },
        session_id: plan.session_id,
        ..FetchResponse::default()
    })
}

fn respond(
    call: &Call,
    plan: &Plan,
    isolation: Isolation,
    parts: impl Iterator<Item = (FetchedPart, Option<FetchPartitionResponse>)>,
    mut files: BTreeMap<usize, FileBatches>,
) -> (FetchResponse, Vec<FileBatches>) {
    let mut sent = Vec::new();
    let mut leaders = Leaders::for_client(&call.caller);
    let mut topics: Vec<FetchTopicResponse> = Vec::new();
    for (index, ((key, _), (part, diverged))) in plan.parts.iter().zip(parts).enumerate() {
        let file = files.remove(&index);
        let is_news = is_news(call, key, &part, file.is_some());
        let response = match (diverged, &part.readable) {
            (Some(diverged), Some(readable)) if diverged.error_code == errors::NONE => {
                FetchPartitionResponse {
                    high_watermark: readable.end.0,
                    last_stable_offset: part.stable.unwrap_or(readable.end).0,
                    log_start_offset: readable.start.0,
                    ..diverged
                }
            }
            (Some(diverged), Some(_)) => diverged,
            _ if !is_news && plan.is_incremental => continue,
            _ => {
                let mut response = partition(key, part, isolation, &mut leaders);
                response.records.file_bytes = file.as_ref().map_or(0, FileBatches::bytes);
                sent.extend(file);
                response
            }
        };
        match topics.last_mut() {
            Some(last) if last.topic == key.topic && last.topic_id == key.id => {
                last.partitions.push(response);
            }
            _ => topics.push(FetchTopicResponse {
                topic: key.topic.clone(),
                topic_id: key.id,
                partitions: vec![response],
            }),
        }
    }
    let response = FetchResponse {
        session_id: plan.session_id,
        topics,
        node_endpoints: leaders.endpoints(),
        ..FetchResponse::default()
    };
    (response, sent)
}

/// Whether the client does not know yet what a result says.
fn is_news(call: &Call, key: &Key, part: &FetchedPart, has_file: bool) -> bool {
    match (&part.error, &part.readable) {
        (None, Some(readable)) if part.nearer.is_none() => {
            let has_records = has_file || !part.batches.is_empty();
            call.session
                .tell(key, readable.start, readable.end, has_records)
        }
        _ => {
            call.session.failed(key);
            true
        }
    }
}

fn partition(
    key: &Key,
    part: FetchedPart,
    isolation: Isolation,
    leaders: &mut Leaders<'_>,
) -> FetchPartitionResponse {
    let error = part.error.as_ref();
    let readable = part.readable.filter(|_| error.is_none());
    let (start, end) = readable.map_or((-1, -1), |readable| (readable.start.0, readable.end.0));
    // Where Kafka has an empty list, and not null.
    let has_list = match error.map(|it| it.error.code) {
        None => isolation == Isolation::Committed,
        Some(code) => matches!(
            code,
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::UnknownTopicId
                | ErrorCode::TopicAuthorizationFailed
        ),
    };
    FetchPartitionResponse {
        partition_index: key.partition,
        error_code: error.map_or(errors::NONE, |refused| {
            Expects::Fetch.number(refused.error.code)
        }),
        high_watermark: end,
        last_stable_offset: part
            .stable
            .filter(|_| error.is_none())
            .map_or(end, |stable| stable.0),
        aborted_transactions: has_list.then(|| {
            let aborted = part.aborted.iter().map(|it| AbortedTransaction {
                producer_id: it.producer.0,
                first_offset: it.first.0,
            });
            aborted.collect()
        }),
        log_start_offset: start,
        current_leader: error.map(|refused| leaders.of(refused)).unwrap_or_default(),
        preferred_read_replica: part.nearer.map_or(-1, |nearer| nearer.0),
        records: Records::from(without_empty_batches(part.batches)),
        ..FetchPartitionResponse::default()
    }
}

/// Leaves gaps for batches without records, as Kafka's compaction does: kafka-go panics at two in a
/// row. The last batch stays, because it tells the consumer where to continue.
fn without_empty_batches(pieces: Vec<Bytes>) -> Vec<Bytes> {
    let mut kept = Vec::with_capacity(pieces.len());
    let mut left: usize = pieces.iter().map(Bytes::len).sum();
    for mut piece in pieces {
        let mut at = 0;
        while let Ok((header, ..)) = next_batch(&piece[at..]) {
            left -= header.size;
            if header.record_count == 0 && left > 0 {
                kept.push(piece.slice(..at));
                (piece, at) = (piece.slice(at + header.size..), 0);
            } else {
                at += header.size;
            }
        }
        kept.push(piece);
    }
    kept.retain(|piece| !piece.is_empty());
    kept
}

#[cfg(test)]
mod tests {
    use ottla_model::batch::{BatchBuilder, NewRecord, empty_batches};
    use ottla_model::compression::Compression;

    use super::*;

    #[test]
    fn only_the_last_batch_of_a_response_may_be_empty() {
        let mut builder = BatchBuilder::new(Compression::None);
        builder.push(&NewRecord::default()).unwrap();
        let full = builder.build().unwrap().to_vec();
        let empty = |at| empty_batches(Offset(at), Offset(at + 1), LeaderEpoch(0));
        let pieces = vec![
            [empty(0), full.clone(), empty(2), empty(3)].concat().into(),
            [full.clone(), empty(5), empty(6)].concat().into(),
        ];
        assert_eq!(
            without_empty_batches(pieces),
            [full.clone(), full, empty(6)]
        );
    }
}
