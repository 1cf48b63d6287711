//! Carries out a [`Pipeline`]: opens calls, appends at the leaders, and finishes the calls.

mod direct;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use ottla_access::LimitKey;
use ottla_broker_base::{Caller, TraceContext};
use ottla_broker_cluster::router::by_leader;
use ottla_broker_core::gateway::{
    AppendResults, BatchPlace, CallState, CreatePublisher, Pipeline, PublishCall, PublishReply,
    PublishReport, PublisherId,
};
use ottla_broker_core::partition::Acks;
use ottla_broker_service::DataPlane;
use ottla_broker_service::append::{AppendOptions, append_all};
use ottla_model::error::ApiError;
use ottla_model::{NodeId, Offset};
use ottla_shell::env;
use tokio::sync::mpsc;

use super::content::PARTLY_STORED;
use super::{AdmittedCall, NumberedCall, RecordPositions};
use crate::coordinator::{CoordinatorCall, permit_publisher};
use crate::invalid;
use crate::retry::{Retry, are_leaders_confirmed, while_led_by};

/// With so many bytes of calls, a stream takes no further call.
const PIPELINE_BYTES: usize = 12 << 20;
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// A transaction that times out begins again, and leaves aborted records each time.
const TRANSACTION_TIMEOUT_MS_MIN: i32 = 1_000;

pub async fn create_publisher(
    broker: &DataPlane,
    caller: &Caller,
    transactional_id: Option<String>,
    transaction_timeout_ms: Option<i32>,
    timeout: Duration,
) -> Result<PublisherId, ApiError> {
    let id = PublisherId::new(env::random(), transactional_id);
    permit_publisher(broker, caller, &id)?;
    if transaction_timeout_ms.is_some_and(|it| it < TRANSACTION_TIMEOUT_MS_MIN) {
        return Err(invalid(
            "transaction_timeout_ms",
            format!("the transaction timeout must be at least {TRANSACTION_TIMEOUT_MS_MIN} ms"),
        ));
    }
    let default_ms = TRANSACTION_TIMEOUT_MS.min(
        broker
            .image
            .current()
            .cluster_config()
            .transaction_timeout_max_ms,
    );
    let create = CreatePublisher {
        id: id.clone(),
        transaction_timeout_ms: transaction_timeout_ms.unwrap_or(default_ms),
    };
    let () = CoordinatorCall::CreatePublisher(create)
        .send_with_retries(broker, caller, timeout)
        .await?;
    Ok(id)
}

pub struct PublishedCall {
    pub sequence: u64,
    pub writes: Vec<RecordPositions>,
}

/// Serves the calls of one publisher.
pub struct Publisher {
    broker: Arc<DataPlane>,
    caller: Caller,
    trace: Option<TraceContext>,
    /// How long the broker retries without finishing a call.
    timeout: Duration,
    pipeline: Pipeline,
    /// The content of the pipeline's calls.
    contents: VecDeque<AdmittedCall>,
}

impl Publisher {
    pub fn new(
        broker: Arc<DataPlane>,
        caller: Caller,
        trace: Option<TraceContext>,
        timeout: Duration,
    ) -> Publisher {
        Publisher {
            broker,
            caller,
            trace,
            timeout,
            pipeline: Pipeline::default(),
            contents: VecDeque::new(),
        }
    }

    pub async fn publish(mut self, call: NumberedCall) -> Result<PublishedCall, ApiError> {
        self.broker
            .pause_or_refuse(&self.caller, LimitKey::ProducerByteRate, self.timeout / 2)
            .await?;
        self.push(call.admit(&self.broker, &self.caller).await?);
        let mut results = self.serve(mpsc::channel(1).1);
        results.next().await.expect("each call has a result")
    }

    /// The results of the calls, in their order, up to the first error. All calls must have the
    /// same publisher.
    pub fn serve(
        mut self,
        mut calls: mpsc::Receiver<AdmittedCall>,
    ) -> BoxStream<'static, Result<PublishedCall, ApiError>> {
        Box::pin(async_stream::try_stream! {
            let mut retry = Retry::new(self.timeout);
            loop {
                if self.contents.is_empty() {
                    let Some(call) = calls.recv().await else { break };
                    self.keep_quota().await;
                    self.push(call);
                    retry = Retry::new(self.timeout);
                }
                while self.has_room() && let Ok(call) = calls.try_recv() {
                    self.push(call);
                }
                let Some(finished) = retry.attempt(self.advance()).await? else { continue };
                for call in finished {
                    yield self.finish(&call)?;
                    retry = Retry::new(self.timeout);
                }
                retry.attempt(self.append()).await?;
            }
        })
    }

    fn quota_pause(&self) -> Duration {
        self.broker
            .pause_of(&self.caller, LimitKey::ProducerByteRate)
    }

    async fn keep_quota(&self) {
        let pause = self.quota_pause();
        if !pause.is_zero() {
            tokio::time::sleep(pause).await;
        }
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.contents.iter().map(|it| it.memory.bytes()).sum();
        !self.pipeline.is_full() && bytes < PIPELINE_BYTES && self.quota_pause().is_zero()
    }

    fn push(&mut self, call: AdmittedCall) {
        self.pipeline.push(call.propose());
        self.contents.push_back(call);
    }

    fn finish(&mut self, call: &PublishCall) -> Result<PublishedCall, ApiError> {
        let content = self
            .contents
            .pop_front()
            .expect("each call has its content");
        let is_partial = call.batches.iter().any(|it| it.base_offset.is_some());
        match &call.state {
            CallState::Refused(error) if is_partial => Err(ApiError {
                message: format!("{}{PARTLY_STORED}", error.message),
                ..error.clone()
            }),
            CallState::Refused(error) | CallState::Failed(error) => Err(error.clone()),
            CallState::Open | CallState::Stored => Ok(PublishedCall {
                sequence: call.sequence,
                writes: content.positions(&self.broker.image.current(), call)?,
            }),
        }
    }

    /// Opens calls, and returns those that have finished.
    async fn advance(&mut self) -> Result<Vec<PublishCall>, ApiError> {
        if !self.pipeline.has_round() {
            self.open_directly().await?;
        }
        match self.pipeline.has_direct_round() {
            true => Ok(self.pipeline.take_finished()),
            false => self.report().await,
        }
    }

    async fn report(&mut self) -> Result<Vec<PublishCall>, ApiError> {
        let report = PublishReport {
            id: self.contents[0].id.clone(),
            calls: self.pipeline.report(),
            producer_expiration_ms: self.broker.config.producer_expiration_ms,
        };
        let reply: PublishReply = CoordinatorCall::Report(report)
            .send(&self.broker, &self.caller)
            .await?;
        for (content, call) in self
            .contents
            .iter_mut()
            .zip(&reply.calls)
            .filter(|it| it.1.error().is_none())
        {
            content.adopt(call, self.broker.image.current().level())?;
        }
        Ok(self.pipeline.on_reply(reply))
    }

    /// Offsets come first, so that a member that has lost its partition writes no record.
    async fn append(&mut self) -> Result<(), ApiError> {
        if let Some(producer) = self.pipeline.first_open()
            && !self.contents[0].tokens.is_empty()
        {
            let AdmittedCall { id, tokens, .. } = &self.contents[0];
            let commit = CoordinatorCall::Commit {
                tokens: tokens.clone(),
                transaction: Some((id.name().to_owned(), producer)),
            };
            self.pipeline
                .on_offsets_added(commit.send(&self.broker, &self.caller).await)?;
        }
        loop {
            let asked_in = self.broker.image.current();
            let leaders = by_leader(&asked_in, self.pipeline.next_batches(), |it| it.partition);
            if leaders.is_empty() {
                return Ok(());
            }
            let replies = join_all(
                leaders
                    .iter()
                    .map(|(leader, places)| self.append_at(*leader, places)),
            )
            .await;
            let (image, mut results) = (self.broker.image.current(), Vec::new());
            for (places, reply) in leaders.into_values().zip(replies) {
                let offsets = reply.unwrap_or_else(|error| vec![Err(error); places.len()]);
                for (place, offset) in places.into_iter().zip(offsets) {
                    results.push((
                        place,
                        offset.map_err(|it| self.contents[place.call].explain(&image, place, it)),
                    ));
                }
            }
            let mut results = AppendResults::new(results);
            let gaps = results.sequence_gaps();
            if !gaps.is_empty() && !are_leaders_confirmed(&self.broker, &asked_in, &gaps).await {
                results.on_leaders_unconfirmed();
            }
            self.pipeline.on_appended(results)?;
        }
    }

    async fn append_at(
        &self,
        leader: Option<NodeId>,
        places: &[BatchPlace],
    ) -> Result<Vec<Result<Offset, ApiError>>, ApiError> {
        let Publisher { broker, caller, .. } = self;
        let (at, now, mut batches) = (
            broker.router.to_broker(leader, caller)?,
            broker.clock.wall(),
            Vec::new(),
        );
        for place in places {
            batches.push((
                place.partition,
                self.contents[place.call].build(self.pipeline.call(place.call), *place, now)?,
            ));
        }
        let options = AppendOptions {
            acks: Acks::All,
            timeout: self.timeout,
            transactional_id: self.contents[0].id.transactional_id.as_deref(),
            trace: self.trace,
        };
        while_led_by(
            broker,
            leader,
            places[0].partition,
            append_all(broker, caller, options, at, batches),
        )
        .await
    }
}

#[cfg(test)]
mod tests;
