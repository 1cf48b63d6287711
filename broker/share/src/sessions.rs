//! Fetches and acknowledgements within a share session, as Kafka's clients send them.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{join, join_all};
use ottla_access::{LimitKey, Operation, Resource};
use ottla_broker_core::groups::is_group_id;
use ottla_broker_core::share::{
    Acknowledgement, Acquired, CLOSES_SESSION, OPENS_SESSION, SessionKey, SessionUpdate,
};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicIdPartition};

use super::acknowledge::{Applied, apply, release_all};
pub use super::acquire::Limits;
use ottla_broker_base::Caller;
use ottla_broker_base::memory::{CallBudget, Unread};
use ottla_broker_service::lookup::PartitionError;

use super::acquire::{Leases, acquire};
use crate::ShareGroups;

/// As in Kafka.
const MEMBER_ID_CHARS_MAX: usize = 36;

pub struct Request {
    pub key: SessionKey,
    pub epoch: i32,
    /// Each partition with its acknowledgements, or with what is wrong about them. A fetch adds
    /// them to the session.
    pub partitions: Vec<(TopicIdPartition, Result<Vec<Acknowledgement>, ApiError>)>,
    pub forgotten: Vec<TopicIdPartition>,
    pub is_fetch: bool,
}

/// A request whose acknowledgements are applied, so that the next one can follow.
#[must_use]
pub struct Begun {
    key: SessionKey,
    partitions: Vec<TopicIdPartition>,
    applied: Vec<(TopicIdPartition, Applied)>,
}

/// The result for one partition.
#[derive(Debug, Default)]
pub struct Part {
    pub error: Option<PartitionError>,
    pub acknowledge_error: Option<PartitionError>,
    /// Whole batches; only the acquired offsets count.
    pub batches: Vec<Bytes>,
    pub acquired: Vec<Acquired>,
}

pub struct Response {
    pub parts: BTreeMap<TopicIdPartition, Part>,
    pub lock_duration: Duration,
    pub unread: Option<Unread>,
    /// How long the client has to pause before its next request, because of its quota.
    pub pause: Duration,
}

fn connection(caller: &Caller) -> u64 {
    caller
        .connection
        .as_ref()
        .map_or(0, |it| it.downgrade().id() as u64)
}

/// Checks a request against its session. A refused one changes nothing.
pub fn begin(shares: &ShareGroups, caller: &Caller, request: Request) -> Result<Begun, ApiError> {
    let Request {
        key,
        epoch,
        partitions,
        forgotten,
        is_fetch,
    } = request;
    shares.permit(caller, Operation::Read, Resource::group(&key.group))?;
    let has_acknowledgements = partitions
        .iter()
        .any(|(_, it)| !it.as_ref().is_ok_and(Vec::is_empty));
    let invalid = |message| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    if !(1..=MEMBER_ID_CHARS_MAX).contains(&key.member.chars().count()) || !is_group_id(&key.group)
    {
        return invalid(
            "a member id must have 1 to 36 characters, and a group id 1 to 32767 bytes",
        );
    }
    if epoch == OPENS_SESSION && is_fetch && has_acknowledgements {
        return invalid("the request that opens a share session cannot acknowledge records");
    }
    let added = Vec::from_iter(partitions.iter().map(|it| it.0).filter(|_| is_fetch));
    let update = SessionUpdate {
        connection: connection(caller),
        epoch,
        added: &added,
        forgotten: &forgotten,
    };
    let sessions_max = shares.image.current().cluster_config().share_sessions_max;
    let updated = match epoch == OPENS_SESSION && !is_fetch {
        true => Err(ErrorCode::InvalidShareSessionEpoch),
        false => shares.sessions.lock().update(&key, &update, sessions_max),
    };
    let in_session = updated.map_err(|code| {
        let message = match code {
            ErrorCode::ShareSessionLimitReached => format!("this broker or this connection has no room for a share session; group.share.max.share.sessions is {sessions_max}"),
            ErrorCode::ShareSessionNotFound => "the member has no share session here".to_owned(),
            _ => format!("the share session does not expect the epoch {epoch}"),
        };
        ApiError::new(code, message)
    })?;
    for id in forgotten
        .iter()
        .chain(added.iter().filter(|_| epoch == OPENS_SESSION))
    {
        shares
            .known(&key.group, *id)
            .map(|it| it.serve(|core, _| core.forget(&key.member)));
    }
    let acknowledged = partitions.into_iter().filter(|_| has_acknowledgements);
    let applied = Vec::from_iter(acknowledged.map(|(id, all)| match all {
        Ok(all) => (id, apply(shares, caller, &key, id, &all)),
        Err(error) => (id, Applied(Err(error.into()))),
    }));
    if epoch == CLOSES_SESSION {
        release_all(shares, &key);
    }
    Ok(Begun {
        key,
        partitions: in_session.iter().copied().filter(|_| is_fetch).collect(),
        applied,
    })
}

impl Begun {
    /// Fetches within the limits, if there are any, and waits until everything is stored.
    pub async fn finish(
        self,
        shares: &ShareGroups,
        caller: &Caller,
        limits: Option<&Limits>,
        budget: &CallBudget,
    ) -> Result<Response, ApiError> {
        let key = &self.key;
        let is_open = || shares.sessions.lock().is_open(key, connection(caller));
        let found = match limits.filter(|_| !self.partitions.is_empty()) {
            Some(limits) => {
                acquire(
                    shares,
                    caller,
                    key,
                    self.partitions,
                    limits,
                    budget,
                    is_open,
                )
                .await?
            }
            None => Leases::default(),
        };
        let delivered = found.leases.into_iter().map(|mut lease| async move {
            let part = match lease.deliver(shares).await {
                Ok(acquired) => Part {
                    acquired,
                    batches: std::mem::take(&mut lease.batches),
                    ..Part::default()
                },
                Err(error) => Part {
                    error: Some(error),
                    ..Part::default()
                },
            };
            (lease.leader.id(), part)
        });
        let acknowledged = self
            .applied
            .into_iter()
            .map(|(id, it)| async move { (id, it.outcome(shares).await) });
        let (delivered, acknowledged) = join(join_all(delivered), join_all(acknowledged)).await;
        let mut parts = BTreeMap::from_iter(delivered);
        for (id, error) in found.errors {
            parts.entry(id).or_default().error = Some(error);
        }
        for (id, outcome) in acknowledged {
            parts.entry(id).or_default().acknowledge_error = outcome.err();
        }
        Ok(Response {
            parts,
            lock_duration: shares.share_config(&key.group).lock_duration,
            unread: found.unread,
            pause: shares.count_use(caller, LimitKey::ConsumerByteRate, found.bytes as f64),
        })
    }
}

/// Ends the sessions of a connection that is closed, and releases their records.
pub fn disconnect(shares: &ShareGroups, caller: &Caller) {
    let ended = shares.sessions.lock().disconnect(connection(caller));
    ended.iter().for_each(|key| release_all(shares, key));
}
