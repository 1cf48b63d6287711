//! The calls to the coordinators of publishers and groups. The coordinator checks the ACLs.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_access::{Operation, Resource, ResourceKind};
use ottla_broker_base::Caller;
use ottla_broker_cluster::router::{Place, leader_of};
use ottla_broker_coordinators::Coordinator;
use ottla_broker_coordinators::Machine as _;
use ottla_broker_core::gateway::{
    AckToken, CreatePublisher, HeartbeatReply, LeaseRequest, PublishReport, PublisherId,
    SubscriberId,
};
use ottla_broker_core::groups::{Beat, Groups, LEAVES, Name, ReplyId};
use ottla_broker_core::transactions::{Context, Effects, Producer, Reply, Transactions};
use ottla_broker_service::coordinator::{refuse_while_restoring, state_of};
use ottla_broker_service::{DataPlane, groups, transactions};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, PartitionIndex, TopicId};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::ack::{self, group_error};
use crate::retry::{Retry, while_led_by};

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum CoordinatorCall {
    CreatePublisher(CreatePublisher),
    /// Its reply is an `Option<Lease>`.
    Lease(LeaseRequest),
    /// Its reply is a `PublishReply`.
    Report(PublishReport),
    /// Its reply is a `HeartbeatReply`.
    Heartbeat(SubscriberHeartbeat),
    /// Returns when the member's next heartbeat is due.
    WaitForChange {
        group: String,
        member: SubscriberId,
    },
    /// The tokens are of one member. There is at least one.
    Commit {
        tokens: Vec<AckToken>,
        transaction: Option<(String, Producer)>,
    },
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct SubscriberHeartbeat {
    pub group: String,
    pub member: SubscriberId,
    pub epoch: i32,
    pub topic: String,
    pub topic_id: TopicId,
    pub owned: BTreeSet<PartitionIndex>,
    pub rebalance_timeout_ms: i32,
    /// In the leave of a member whose stream has failed.
    pub removal: Option<String>,
}

impl CoordinatorCall {
    /// The internal topic, and the name that selects its partition.
    fn key(&self) -> (&'static str, &str) {
        match self {
            Self::CreatePublisher(CreatePublisher { id, .. })
            | Self::Lease(LeaseRequest { id, .. })
            | Self::Report(PublishReport { id, .. }) => (Coordinator::TOPIC, id.name()),
            Self::Heartbeat(SubscriberHeartbeat { group, .. })
            | Self::WaitForChange { group, .. } => (Groups::TOPIC, group),
            Self::Commit { tokens, .. } => (Groups::TOPIC, &tokens[0].group),
        }
    }

    /// Makes one attempt. The caller limits the wait.
    pub async fn send<T: DeserializeOwned>(
        &self,
        broker: &DataPlane,
        caller: &Caller,
    ) -> Result<T, ApiError> {
        from_json(&self.route(broker, caller).await?)
    }

    pub async fn send_with_retries<T: DeserializeOwned>(
        &self,
        broker: &DataPlane,
        caller: &Caller,
        timeout: Duration,
    ) -> Result<T, ApiError> {
        let mut retry = Retry::new(timeout);
        loop {
            if let Some(reply) = retry.attempt(self.route(broker, caller)).await? {
                return from_json(&reply);
            }
        }
    }

    fn route<'a>(
        &'a self,
        broker: &'a DataPlane,
        caller: &'a Caller,
    ) -> BoxFuture<'a, Result<Bytes, ApiError>> {
        Box::pin(async move {
            refuse_while_restoring(broker)?;
            let (topic, name) = self.key();
            let partition = state_of(broker, caller, topic, name).await?;
            let leader = leader_of(&broker.image.current(), partition);
            match broker.router.to_coordinator(leader, caller)? {
                Place::Here => self.serve(broker, caller).await,
                Place::At(peer) => {
                    while_led_by(
                        broker,
                        leader,
                        partition,
                        peer.call_coordinator(to_json(self)?),
                    )
                    .await
                }
            }
        })
    }

    async fn serve(&self, broker: &DataPlane, caller: &Caller) -> Result<Bytes, ApiError> {
        let user = user_of(caller);
        let reply = match self {
            Self::CreatePublisher(create) => {
                ask(
                    broker,
                    caller,
                    &create.id,
                    |core, context, reply, effects| {
                        core.create_publisher(context, reply, user, create, effects)
                    },
                )
                .await?
            }
            Self::Lease(request) => {
                ask(
                    broker,
                    caller,
                    &request.id,
                    |core, context, reply, effects| {
                        core.grant_lease(context, reply, user, request, effects)
                    },
                )
                .await?
            }
            Self::Report(report) => {
                ask(
                    broker,
                    caller,
                    &report.id,
                    |core, context, reply, effects| {
                        core.take_publish_report(context, reply, user, report, effects)
                    },
                )
                .await?
            }
            Self::Heartbeat(it) => return to_json(&heartbeat(broker, caller, it).await?),
            Self::WaitForChange { group, member } => {
                wait_for_change(broker, group, &member.to_string()).await;
                return to_json(&());
            }
            Self::Commit {
                tokens,
                transaction,
            } => {
                ack::commit(broker, caller, tokens, transaction.as_ref()).await?;
                return to_json(&());
            }
        };
        match reply {
            Reply::Initialized(Err(refusal)) => Err(refusal.into()),
            Reply::Initialized(Ok(_)) => to_json(&()),
            Reply::Published(reply) => to_json(&reply?),
            Reply::Leased(lease) => to_json(&lease?),
            _ => Err(transactions::unexpected()),
        }
    }
}

/// Asks the publisher's coordinator on this broker.
async fn ask(
    broker: &DataPlane,
    caller: &Caller,
    id: &PublisherId,
    request: impl Fn(&mut Transactions, &Context, ReplyId, &mut Effects),
) -> Result<Reply, ApiError> {
    permit_publisher(broker, caller, id)?;
    transactions::ask(&broker.transactions, id.name(), request).await
}

/// Serves the call of another broker.
pub fn forwarded<'a>(
    broker: &'a DataPlane,
    caller: &'a Caller,
    call: &'a [u8],
) -> BoxFuture<'a, Result<Bytes, ApiError>> {
    Box::pin(async move {
        from_json::<CoordinatorCall>(call)?
            .serve(broker, caller)
            .await
    })
}

fn to_json(value: &impl Serialize) -> Result<Bytes, ApiError> {
    serde_json::to_vec(value)
        .map(Bytes::from)
        .map_err(|it| unreadable(&it))
}

fn from_json<T: DeserializeOwned>(json: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(json).map_err(|it| unreadable(&it))
}

fn unreadable(error: &serde_json::Error) -> ApiError {
    ApiError::new(
        ErrorCode::UnsupportedVersion,
        format!("a message between brokers is malformed: {error}"),
    )
}

/// The owner of the caller's publishers.
pub(crate) fn user_of(caller: &Caller) -> &str {
    caller.principal.as_ref().map_or("", |it| it.name())
}

pub(crate) fn permit_publisher(
    broker: &DataPlane,
    caller: &Caller,
    id: &PublisherId,
) -> Result<(), ApiError> {
    match &id.transactional_id {
        Some(id) => transactions::permit_write(broker, caller, id),
        None => broker.permit_any(caller, Operation::Write, ResourceKind::Topic),
    }
}

/// The assignment and the offsets come from one step of the coordinator.
async fn heartbeat(
    broker: &DataPlane,
    caller: &Caller,
    request: &SubscriberHeartbeat,
) -> Result<HeartbeatReply, ApiError> {
    let (group, topic) = (Name::from(&*request.group), Name::from(&*request.topic));
    // A member leaves also after its user has lost the ACLs.
    if request.epoch != LEAVES {
        broker.groups.permit_use(caller, &group)?;
        broker.permit(caller, Operation::Read, Resource::topic(&topic))?;
    }
    let owned = (
        request.topic_id,
        request.owned.iter().map(|it| it.0).collect(),
    );
    let heartbeat = Beat {
        group: group.clone(),
        member: request.member.to_string().into(),
        epoch: request.epoch,
        instance: None,
        rack: None,
        client: groups::client_name(caller),
        rebalance_timeout_ms: Some(request.rebalance_timeout_ms),
        topics: Some([topic.clone()].into()),
        regex: None,
        assignor: None,
        owned: Some(
            (!request.owned.is_empty())
                .then_some(owned)
                .into_iter()
                .collect(),
        ),
        classic: None,
        removal: request.removal.clone(),
    };
    let decided = groups::decided(
        &broker.groups,
        caller,
        &group,
        |groups, context, effects| {
            groups.beat(context, &heartbeat, effects).map(|result| {
                let assigned = result
                    .assignment
                    .and_then(|mut it| it.remove(&request.topic_id));
                let assigned = assigned.into_iter().flatten().map(PartitionIndex).collect();
                groups.heartbeat_reply(&group, &topic, result.epoch, assigned, &request.owned)
            })
        },
    );
    let decided = decided
        .await
        .map_err(|code| group_error(&group, code, code.name()))?;
    decided.map_err(|(code, reason)| group_error(&group, code, &reason))
}

async fn wait_for_change(broker: &DataPlane, group: &str, member: &str) {
    let Some(mut changes) = groups::changes(&broker.groups, group) else {
        return;
    };
    let changed = async {
        while !groups::has_news(&broker.groups, group, member) && changes.changed().await.is_ok() {}
    };
    let interval = broker
        .image
        .current()
        .group_config(group)
        .heartbeat_interval;
    let _ = tokio::time::timeout(interval, changed).await;
}
