//! Waits out transient errors, and stale metadata.

use std::time::Duration;

use ottla_broker_cluster::decisions::catch_up;
use ottla_broker_cluster::router::leader_of;
use ottla_broker_core::gateway::is_transient;
use ottla_broker_service::BrokerContext;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{Backoff, BrokerEpoch, ErrorCode, NodeId, TopicIdPartition};
use tokio::time::{Instant, sleep, timeout, timeout_at};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(200));
/// How long a topic that was created through another broker may take to arrive here.
const NEW_TOPIC_TIMEOUT: Duration = Duration::from_millis(500);
/// How long the controllers may take to confirm a leader.
const CONFIRMATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The attempts of one call.
pub struct Retry {
    deadline: Instant,
    backoff: Backoff,
}

impl Retry {
    pub fn new(timeout: Duration) -> Retry {
        Retry {
            deadline: Instant::now() + timeout,
            backoff: BACKOFF,
        }
    }

    /// Returns `None` after a transient error and a pause, while there is time for another attempt.
    pub async fn attempt<T>(
        &mut self,
        attempt: impl Future<Output = Result<T, ApiError>>,
    ) -> Result<Option<T>, ApiError> {
        let error = match timeout_at(self.deadline, attempt).await {
            Ok(Ok(result)) => return Ok(Some(result)),
            Ok(Err(error)) => error,
            Err(_) => ApiError::new(
                ErrorCode::RequestTimedOut,
                "a leader or a coordinator did not respond in time",
            ),
        };
        let pause = self.backoff.on_failure();
        if !is_transient(&error) || Instant::now() + pause >= self.deadline {
            return Err(error);
        }
        sleep(pause).await;
        Ok(None)
    }
}

pub async fn wait_for_metadata(broker: &BrokerContext, holds: impl Fn(&MetadataImage) -> bool) {
    let mut applied = broker.image.applied();
    while !holds(&broker.image.current()) && applied.changed().await.is_ok() {}
}

/// Gives up a call when its leader is replaced. A silent leader would hold it until the timeout.
pub async fn while_led_by<T>(
    broker: &BrokerContext,
    leader: Option<NodeId>,
    partition: TopicIdPartition,
    call: impl Future<Output = Result<T, ApiError>>,
) -> Result<T, ApiError> {
    tokio::select! {
        biased;
        result = call => result,
        () = wait_for_metadata(broker, |image| leader_of(image, partition) != leader) => {
            Err(ApiError::new(ErrorCode::NotLeaderOrFollower, "the leader has changed"))
        }
    }
}

/// Whether the controllers confirm that the partitions still have their leaders of `asked_in`.
/// A leader that was replaced may not know that yet, and lacks the newest records.
pub async fn are_leaders_confirmed(
    broker: &BrokerContext,
    asked_in: &MetadataImage,
    partitions: &[TopicIdPartition],
) -> bool {
    if broker.image.current().brokers.len() <= 1 {
        return true;
    }
    let deadline = Instant::now() + CONFIRMATION_TIMEOUT;
    let caught_up = catch_up(&broker.controllers, &broker.image, deadline).await;
    let current = broker.image.current();
    let epoch_in = |image: &MetadataImage, id| image.partition(id).map(|it| it.leader_epoch);
    let is_unchanged = |id: &TopicIdPartition| epoch_in(&current, *id) == epoch_in(asked_in, *id);
    caught_up.is_ok() && partitions.iter().all(is_unchanged)
}

/// The epoch of this broker's registration, unless its metadata may be stale.
pub fn active_epoch(broker: &BrokerContext) -> Result<BrokerEpoch, ApiError> {
    let image = broker.image.current();
    let own = image
        .broker(broker.config.node_id)
        .filter(|it| !it.fenced && it.incarnation == broker.config.incarnation);
    let message = "this broker is starting, stopping or fenced; try again at any broker";
    own.map(|it| it.epoch)
        .ok_or_else(|| ApiError::new(ErrorCode::CoordinatorNotAvailable, message))
}

/// Succeeds if the topics are known, or can be reported as unknown.
pub async fn wait_for_topics(broker: &BrokerContext, names: &[&str]) -> Result<(), ApiError> {
    let known = wait_for_metadata(broker, |image| {
        names.iter().all(|it| image.topic_by_name(it).is_some())
    });
    timeout(NEW_TOPIC_TIMEOUT, known)
        .await
        .or_else(|_| active_epoch(broker).map(drop))
}
