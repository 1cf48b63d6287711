//! Single reads and writes of a partition of the source. Only the way back writes.

use bytes::Bytes;
use ottla_broker_base::Isolation;
use ottla_broker_core::mirror::refusal;
use ottla_kafka::messages::fetch::{FetchPartition, FetchRequest, FetchResponse, FetchTopic};
use ottla_kafka::messages::group_offsets::{
    CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest,
    OffsetFetchResponse,
};
use ottla_kafka::messages::groups::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_kafka::messages::produce::{
    ProducePartition, ProduceRequest, ProduceResponse, ProduceTopic,
};
use ottla_model::batch::joined;
use ottla_model::error::ApiError;
use ottla_model::{Offset, ProducerId};

use super::{At, Source, SourceError, check_code, code_name};

pub const READ_BYTES: usize = 4 << 20;

/// Batches, and their aborted transactions.
pub type Read = (Bytes, Vec<(ProducerId, Offset)>);

impl Source {
    pub async fn read(
        &self,
        at: At<'_>,
        from: Offset,
        isolation: Isolation,
    ) -> Result<Read, ApiError> {
        let max_bytes = i32::try_from(READ_BYTES).unwrap_or(i32::MAX);
        let partitions = vec![FetchPartition {
            partition: at.partition,
            current_leader_epoch: at.source.leader_epoch,
            fetch_offset: from.0,
            partition_max_bytes: max_bytes,
            ..FetchPartition::default()
        }];
        let request = FetchRequest {
            // Long enough for a read from tiered storage.
            max_wait_ms: 10_000,
            min_bytes: 1,
            max_bytes,
            isolation_level: i8::from(isolation == Isolation::Committed),
            topics: vec![FetchTopic {
                topic: at.topic.into(),
                partitions,
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        loop {
            let called = self.call(at.source.leader, 4..=12, &request).await;
            let (response, _): (FetchResponse, _) = called?;
            let result = response
                .topics
                .into_iter()
                .flat_map(|it| it.partitions)
                .next();
            match result.map(|it| (it.error_code, it)) {
                Some((0, it))
                    if !it.records.pieces.is_empty() || response.throttle_time_ms == 0 =>
                {
                    let aborted = it.aborted_transactions.iter().flatten();
                    let aborted =
                        aborted.map(|it| (ProducerId(it.producer_id), Offset(it.first_offset)));
                    return Ok((joined(it.records.pieces), aborted.collect()));
                }
                // The source holds its next response back until the quota allows it.
                Some((0, _)) | None if response.throttle_time_ms > 0 => {}
                other => {
                    let code = code_name(other.map_or(response.error_code, |(code, _)| code));
                    return Err(refusal(format!(
                        "cannot read the source at offset {from}: {code}"
                    )));
                }
            }
        }
    }

    /// Returns the batch's offset, once all in-sync replicas have the batch.
    pub async fn append(&self, at: At<'_>, records: Bytes) -> Result<Offset, SourceError> {
        let partitions = vec![ProducePartition {
            index: at.partition,
            records,
        }];
        let request = ProduceRequest {
            transactional_id: None,
            acks: -1,
            timeout_ms: 20_000,
            topics: vec![ProduceTopic {
                name: at.topic.into(),
                partitions,
                ..ProduceTopic::default()
            }],
        };
        let (response, _): (ProduceResponse, _) =
            self.call(at.source.leader, 3..=9, &request).await?;
        let result = response.topics.iter().flat_map(|it| &it.partitions).next();
        let (code, offset) = result.map_or((-1, -1), |it| (it.error_code, it.base_offset));
        check_code("Produce", code).map(|()| Offset(offset))
    }

    /// Returns false if the group has a later offset, which stays. Fails if the group has members.
    pub async fn commit_offset(
        &self,
        group: &str,
        at: At<'_>,
        offset: Offset,
    ) -> Result<bool, SourceError> {
        let request = FindCoordinatorRequest {
            key: group.into(),
            ..FindCoordinatorRequest::default()
        };
        let found: FindCoordinatorResponse = self.call_any(0..=3, &request).await?;
        check_code("FindCoordinator", found.error_code)?;
        let request = OffsetFetchRequest {
            group_id: group.into(),
            topics: None,
            ..OffsetFetchRequest::default()
        };
        let (known, _): (OffsetFetchResponse, _) =
            self.call(found.node_id, 2..=7, &request).await?;
        check_code("OffsetFetch", known.error_code)?;
        let mut known = known
            .topics
            .iter()
            .filter(|it| *it.name == *at.topic)
            .flat_map(|it| &it.partitions);
        if known.any(|it| it.partition_index == at.partition && it.committed_offset > offset.0) {
            return Ok(false);
        }
        let partitions = vec![CommitPartition {
            partition_index: at.partition,
            committed_offset: offset.0,
            ..CommitPartition::default()
        }];
        let request = OffsetCommitRequest {
            group_id: group.into(),
            topics: vec![CommitTopic {
                name: at.topic.into(),
                partitions,
                ..CommitTopic::default()
            }],
            ..OffsetCommitRequest::default()
        };
        let (response, _): (OffsetCommitResponse, _) =
            self.call(found.node_id, 2..=8, &request).await?;
        let result = response.topics.iter().flat_map(|it| &it.partitions).next();
        check_code("OffsetCommit", result.map_or(-1, |it| it.error_code)).map(|()| true)
    }
}
