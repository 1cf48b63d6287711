//! Carries out a [`Membership`]: sends its heartbeats while the subscription reads.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use ottla_broker_core::gateway::{
    ACK_POLL_MAX, AckToken, HeartbeatReply, Membership, NextHeartbeat, Start, SubscriberId, Wait,
};
use ottla_broker_core::groups::{LEAVES, is_group_id};
use ottla_broker_service::DataPlane;
use ottla_metadata::{LEVEL_WHOLE_GRPC, TopicImage};
use ottla_model::config::GroupConfig;
use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex};
use ottla_shell::env;
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::{Records, Subscribe, Subscription};
use crate::coordinator::{CoordinatorCall, SubscriberHeartbeat};
use crate::invalid;
use crate::retry::active_epoch;

/// Kafka's default of `max.poll.interval.ms`.
const ACK_TIMEOUT: Duration = Duration::from_secs(300);
/// The coordinator waits so much longer for a revocation than the member does.
const REBALANCE_MARGIN: Duration = Duration::from_secs(5);
/// How long a commit of progress may delay the next heartbeat.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);

/// The right to deliver. The readers of a member's leaders get it in the order in which they ask.
pub type Turn<'a> = tokio::sync::MutexGuard<'a, ()>;

pub struct GroupMember {
    /// The heartbeat with which the member joins.
    join: SubscriberHeartbeat,
    core: Mutex<Membership>,
    turn: tokio::sync::Mutex<()>,
    delivered: Notify,
    /// Notified when a response has to wait long.
    stalled: Notify,
    heartbeat_answered: Notify,
}

impl GroupMember {
    pub fn new(
        broker: &DataPlane,
        topic: &TopicImage,
        group: &str,
        request: &Subscribe,
    ) -> Result<GroupMember, ApiError> {
        let excluded = [
            ("partitions", !request.partitions.is_empty()),
            ("positions", !request.positions.is_empty()),
            ("offset", matches!(request.start, Start::Offset(_))),
            ("until_end", request.until_end),
            ("max_records", request.max_records.is_some()),
        ];
        if let Some((field, _)) = excluded.iter().find(|it| it.1) {
            return Err(invalid(
                field,
                format!("`{field}` cannot be used with a group"),
            ));
        }
        if !is_group_id(group) {
            return Err(invalid("group", "a group id has at most 32767 bytes"));
        }
        let ack_timeout = request.ack_timeout.unwrap_or(ACK_TIMEOUT);
        let join = SubscriberHeartbeat {
            group: group.to_owned(),
            member: SubscriberId {
                broker: broker.config.node_id,
                broker_epoch: active_epoch(broker)?,
                random: env::random(),
            },
            epoch: 0,
            topic: request.topic.clone(),
            topic_id: topic.id,
            owned: [].into(),
            rebalance_timeout_ms: i32::try_from((ack_timeout + REBALANCE_MARGIN).as_millis())
                .unwrap_or(i32::MAX),
            removal: None,
        };
        let core = Membership::new(
            request.start,
            topic.partition_count() as i32,
            request.response_records(),
            ack_timeout,
        );
        Ok(GroupMember {
            join,
            core: Mutex::new(core),
            turn: tokio::sync::Mutex::new(()),
            delivered: Notify::new(),
            stalled: Notify::new(),
            heartbeat_answered: Notify::new(),
        })
    }

    fn config(&self, subscription: &Subscription) -> GroupConfig {
        subscription
            .broker
            .image
            .current()
            .group_config(&self.join.group)
    }

    /// The join is never dropped half way: it could reach the coordinator after the leave.
    pub async fn run(&self, subscription: &Subscription) -> Result<(), ApiError> {
        let mut next = self.heartbeat(subscription).await?;
        let heartbeats = async {
            loop {
                self.wait(subscription, next).await;
                next = self.heartbeat(subscription).await?;
                self.commit_progress(subscription).await;
            }
        };
        tokio::select! {
            biased;
            result = heartbeats => result,
            result = subscription.read() => result,
        }
    }

    async fn send(
        &self,
        subscription: &Subscription,
        heartbeat: SubscriberHeartbeat,
    ) -> Result<HeartbeatReply, ApiError> {
        let timeout = self.config(subscription).session_timeout;
        CoordinatorCall::Heartbeat(heartbeat)
            .send_with_retries(&subscription.broker, &subscription.caller, timeout)
            .await
    }

    async fn heartbeat(&self, subscription: &Subscription) -> Result<NextHeartbeat, ApiError> {
        let heartbeat = {
            let core = self.core.lock();
            SubscriberHeartbeat {
                epoch: core.epoch,
                owned: core.owned(),
                ..self.join.clone()
            }
        };
        let reply = self.send(subscription, heartbeat).await?;
        let mut cursors = subscription.cursors.lock();
        let before = cursors.clone();
        let next =
            self.core
                .lock()
                .on_heartbeat(subscription.broker.clock.now(), &reply, &mut cursors);
        if *cursors != before {
            subscription.reassigned.notify_one();
        }
        drop(cursors);
        subscription.update_status();
        self.heartbeat_answered.notify_waiters();
        next
    }

    /// Coordinators of an earlier version would let a late commit undo a transaction's offset.
    async fn commit_progress(&self, subscription: &Subscription) {
        let Subscription { broker, caller, .. } = subscription;
        let progress = self.core.lock().progress_to_commit(broker.clock.now());
        if progress.is_empty() || broker.image.current().level() < LEVEL_WHOLE_GRPC {
            return;
        }
        let token = |(partition, next)| self.token(subscription, partition, next);
        let commit = CoordinatorCall::Commit {
            tokens: progress.into_iter().map(token).collect(),
            transaction: None,
        };
        // What has failed is due again after a later heartbeat.
        let _ = timeout(PROGRESS_TIMEOUT, commit.send::<()>(broker, caller)).await;
    }

    async fn wait(&self, subscription: &Subscription, next: NextHeartbeat) {
        if let NextHeartbeat::After(pause) = next {
            return sleep(pause).await;
        }
        if next == NextHeartbeat::OnChange {
            let call = CoordinatorCall::WaitForChange {
                group: self.join.group.clone(),
                member: self.join.member,
            };
            let changed = call.send::<()>(&subscription.broker, &subscription.caller);
            tokio::select! {
                biased;
                () = self.delivered.notified() => {}
                // The heartbeat deals with any error.
                _ = timeout(self.config(subscription).heartbeat_interval, changed) => return,
            }
        }
        let _ = timeout(ACK_POLL_MAX, self.stalled.notified()).await;
    }

    pub fn has_joined(&self) -> bool {
        self.core.lock().epoch > 0
    }

    pub fn owned(&self) -> BTreeSet<PartitionIndex> {
        self.core.lock().owned()
    }

    pub async fn leave(&self, subscription: &Subscription, removal: Option<String>) {
        let leave = SubscriberHeartbeat {
            epoch: LEAVES,
            removal,
            ..self.join.clone()
        };
        if let Err(error) = self.send(subscription, leave).await {
            tracing::debug!(%error, group = self.join.group, "a subscriber could not leave");
        }
    }

    /// Also waits until the subscriber can take a response.
    pub async fn take_turn(&self, subscription: &Subscription) -> Turn<'_> {
        let turn = self.turn.lock().await;
        self.wait_for_window(subscription).await;
        turn
    }

    pub async fn wait_for_window(&self, subscription: &Subscription) {
        loop {
            let answered = pin!(self.heartbeat_answered.notified());
            let wait = self.core.lock().wait(subscription.broker.clock.now());
            if wait.is_long() {
                self.stalled.notify_one();
            }
            match wait {
                Wait::No => return,
                Wait::For(time) => _ = timeout(time, answered).await,
                Wait::ForAcknowledgement => answered.await,
            }
        }
    }

    fn token(
        &self,
        subscription: &Subscription,
        partition: PartitionIndex,
        next: Offset,
    ) -> AckToken {
        let names_id = subscription.broker.image.current().level() >= LEVEL_WHOLE_GRPC;
        let epoch = self
            .core
            .lock()
            .epoch_of(partition)
            .expect("only owned partitions are read");
        AckToken {
            member: self.join.member,
            epoch,
            topic: self.join.topic.clone(),
            topic_id: names_id.then_some(self.join.topic_id),
            partition,
            next,
            group: self.join.group.clone(),
        }
    }

    pub fn on_delivered(&self, subscription: &Subscription, records: &Records) -> AckToken {
        let (now, count) = (subscription.broker.clock.now(), records.records.len());
        (self.core.lock()).on_delivered(now, records.partition, records.next, count);
        self.delivered.notify_one();
        self.token(subscription, records.partition, records.next)
    }

    pub fn on_passed(&self, partition: PartitionIndex, next: Offset) {
        self.core.lock().on_passed(partition, next);
    }

    pub async fn commit_start(
        &self,
        subscription: &Subscription,
        partition: PartitionIndex,
        start: Offset,
    ) -> Result<(), ApiError> {
        let commit = CoordinatorCall::Commit {
            tokens: vec![self.token(subscription, partition, start)],
            transaction: None,
        };
        let timeout = self.config(subscription).session_timeout;
        commit
            .send_with_retries(&subscription.broker, &subscription.caller, timeout)
            .await
    }
}
