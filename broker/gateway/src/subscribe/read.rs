//! Reads once: what the partitions have now, or else the first records that arrive.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_access::{Operation, Resource};
use ottla_broker_base::Caller;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_core::gateway::Start;
use ottla_broker_service::DataPlane;
use ottla_model::batch::EncodedRecord;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, PartitionIndex, TopicId};
use tokio::time::{Instant, timeout_at};

use super::decode::memory_of;
use super::reader::{MAX_WAIT, READ_BYTES};
use super::{POLL_RECORDS, Subscribe, subscribe};

const RECORDS_MAX: usize = 10_000;
const WAIT_MAX: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct ReadResult {
    pub topic: Option<TopicId>,
    pub records: Vec<(PartitionIndex, EncodedRecord)>,
    pub positions: BTreeMap<PartitionIndex, Offset>,
    bytes: usize,
    records_max: usize,
}

/// Also returns the reservation of the result's memory.
pub async fn read(
    broker: &Arc<DataPlane>,
    caller: &Caller,
    request: Subscribe,
    max_wait: Duration,
    timeout: Duration,
) -> Result<(ReadResult, Unread), ApiError> {
    broker.permit(caller, Operation::Read, Resource::topic(&request.topic))?;
    let began = Instant::now();
    let most = request.max_records.unwrap_or(POLL_RECORDS).min(RECORDS_MAX);
    let mut result = ReadResult {
        positions: request.positions.clone(),
        records_max: most,
        ..ReadResult::default()
    };
    let stored = Subscribe {
        until_end: true,
        ..request.clone()
    };
    if !result
        .collect(broker, caller, stored, began + timeout)
        .await?
    {
        let message = "a partition has no leader, its leader is slow, or the quota is used up";
        return Err(ApiError::new(ErrorCode::RequestTimedOut, message));
    }
    if result.records.is_empty() && !max_wait.is_zero() {
        let next = Subscribe {
            topic_id: result.topic,
            positions: result.positions.clone(),
            // Only a partition that was added meanwhile has no position.
            start: Start::Earliest,
            // The first record at any leader ends the wait.
            max_records: None,
            ..request
        };
        result
            .collect(
                broker,
                caller,
                next,
                began + max_wait.min(timeout).min(WAIT_MAX),
            )
            .await?;
    }
    let budget = CallBudget::of_call(&broker.unread, caller.connection.as_ref());
    let mut unread = budget.reserve_oversized(result.bytes).await?;
    unread.answer(result.bytes);
    Ok((result, unread))
}

impl ReadResult {
    /// Returns false if the deadline has passed without a record. An error behind records recurs
    /// in the next call.
    async fn collect(
        &mut self,
        broker: &Arc<DataPlane>,
        caller: &Caller,
        request: Subscribe,
        mut deadline: Instant,
    ) -> Result<bool, ApiError> {
        let linger = if request.until_end {
            MAX_WAIT
        } else {
            Duration::ZERO
        };
        let subscribed = subscribe(broker, caller, request).await?;
        self.topic = Some(subscribed.topic);
        let (mut answers, most) = (subscribed.answers, self.records_max);
        while self.records.len() < most && self.bytes < READ_BYTES {
            let mut read = match timeout_at(deadline, answers.recv()).await {
                Ok(Some(Ok(read))) => read,
                Ok(Some(Err(error))) if self.records.is_empty() => return Err(error),
                Ok(_) => break,
                Err(_) => return Ok(!self.records.is_empty()),
            };
            read.truncate(most - self.records.len());
            if !read.records.is_empty() {
                deadline = deadline.min(Instant::now() + linger);
            }
            self.positions.insert(read.partition, read.next);
            self.bytes += read.records.iter().map(memory_of).sum::<usize>();
            self.records
                .extend(read.records.into_iter().map(|it| (read.partition, it)));
        }
        Ok(true)
    }
}
