//! A member's place in its group. A task keeps a stream to the group's coordinator: it says what
//! the member has, and learns what it is to have. When the coordinator moves, it goes on with the
//! next one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_model::Backoff;
use ottla_model::ErrorCode;
use ottla_proto::v1;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tokio_stream::wrappers::ReceiverStream;

use super::coordinator;
use crate::client::Client;
use crate::cluster::endpoints;
use crate::error::ClientError;
use crate::failure::Failure;

/// Partitions by the name of their topic. No set is empty.
pub(crate) type Owned = BTreeMap<String, BTreeSet<i32>>;

/// How long the coordinator may take to take the member's leave.
const FAREWELL: Duration = Duration::from_secs(2);
/// The epoch by which a member leaves.
const LEAVES: i32 = -1;

/// What the member is to have.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Assigned {
    pub epoch: i32,
    pub partitions: Owned,
    /// How often the group has removed the member, which then has lost its partitions.
    pub removals: u64,
    /// Why the member cannot belong to the group.
    pub failure: Option<ClientError>,
}

/// What a member says of itself when it joins.
#[derive(Debug, Clone)]
pub(crate) struct Member {
    pub group: String,
    pub id: String,
    pub topics: Vec<String>,
    /// Empty without one.
    pub regex: String,
    pub instance: String,
}

/// Why a stream ended.
enum End {
    Left,
    /// The group does not know the member any more. It joins again, and has nothing.
    Removed,
    Failed(Failure),
}

impl From<Failure> for End {
    fn from(failure: Failure) -> End {
        match failure {
            Failure::Refused(error)
                if matches!(
                    error.code,
                    ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch
                ) =>
            {
                End::Removed
            }
            other => End::Failed(other),
        }
    }
}

/// The task of one member.
pub(crate) struct Membership {
    pub client: Client,
    pub member: Member,
    pub assigned: watch::Sender<Assigned>,
    /// What the member has. When it is closed, the member leaves.
    pub owned: watch::Receiver<Owned>,
}

impl Membership {
    pub async fn run(mut self) {
        let config = self.client.config();
        let mut backoff = Backoff::new(config.reconnect_backoff_min, config.reconnect_backoff_max);
        loop {
            let before = self.assigned.borrow().epoch;
            match self.belong().await {
                End::Left => return,
                End::Removed => {
                    self.assigned.send_modify(|assigned| {
                        *assigned = Assigned {
                            removals: assigned.removals + 1,
                            ..Assigned::default()
                        };
                    });
                }
                End::Failed(Failure::Refused(error)) if !error.code.is_retriable() => {
                    self.assigned
                        .send_modify(|assigned| assigned.failure = Some(error.into()));
                    return;
                }
                End::Failed(failure) => {
                    tracing::debug!(group = %self.member.group, reason = %failure.reason(), "lost the group's coordinator");
                }
            }
            if self.owned.has_changed().is_err() {
                return;
            }
            if self.assigned.borrow().epoch != before {
                backoff.on_success();
            }
            sleep(backoff.on_failure()).await;
        }
    }

    async fn find(&self) -> Result<String, Failure> {
        let mut last = Failure::NotConnected("no broker is known".to_owned());
        let known = endpoints(&self.client.cluster(), &self.client.config().bootstrap);
        for endpoint in known {
            let find = coordinator(self.client.connections(), &endpoint, &self.member.group);
            match timeout(self.client.config().connect_timeout, find).await {
                Ok(Ok(found)) => return Ok(found),
                Ok(Err(failure)) => last = failure,
                Err(_) => last = Failure::Broken(format!("{endpoint} did not answer in time")),
            }
        }
        Err(last)
    }

    fn request(&self, epoch: i32) -> v1::JoinGroupRequest {
        let owned = self.owned.borrow();
        let owned = owned.iter().map(|(topic, partitions)| v1::TopicPartitions {
            topic_id: bytes::Bytes::new(),
            topic: topic.clone(),
            partitions: partitions.iter().copied().collect(),
        });
        v1::JoinGroupRequest {
            group: self.member.group.clone(),
            member: self.member.id.clone(),
            epoch,
            topics: self.member.topics.clone(),
            regex: self.member.regex.clone(),
            instance: self.member.instance.clone(),
            owned: owned.collect(),
            ..v1::JoinGroupRequest::default()
        }
    }

    /// Belongs to the group over one stream.
    async fn belong(&mut self) -> End {
        match self.converse().await {
            Ok(()) => End::Left,
            Err(end) => end,
        }
    }

    async fn converse(&mut self) -> Result<(), End> {
        let endpoint = self.find().await?;
        let mut client = self.client.connections().groups(&endpoint)?;
        let (requests, stream) = mpsc::channel(4);
        let first = self.request(self.assigned.borrow().epoch);
        // The channel is empty.
        let _ = requests.send(first).await;
        let classify = |status: tonic::Status| End::from(Failure::classify(&status));
        let opened = client.join_group(ReceiverStream::new(stream)).await;
        let mut responses = opened.map_err(classify)?.into_inner();
        let broken = || Failure::Broken("the coordinator closed the stream".to_owned());
        let mut next = Instant::now() + FAREWELL;
        loop {
            tokio::select! {
                response = responses.message() => {
                    let response = response.map_err(classify)?.ok_or_else(broken)?;
                    let interval = Duration::from_millis(u64::from(response.heartbeat_interval_ms));
                    next = Instant::now() + interval.max(Duration::from_millis(100));
                    self.learn(response);
                    continue;
                }
                changed = self.owned.changed() => if changed.is_err() {
                    let _ = requests.send(self.request(LEAVES)).await;
                    // The coordinator ends the stream when the member is removed.
                    let ended = async { while let Ok(Some(_)) = responses.message().await {} };
                    let _ = timeout(FAREWELL, ended).await;
                    return Ok(());
                },
                () = sleep_until(next) => {}
            }
            next = Instant::now() + FAREWELL;
            let request = self.request(self.assigned.borrow().epoch);
            requests.send(request).await.map_err(|_| broken())?;
        }
    }

    fn learn(&self, response: v1::JoinGroupResponse) {
        let mut partitions = Owned::new();
        for topic in response.assignment {
            partitions
                .entry(topic.topic)
                .or_default()
                .extend(topic.partitions);
        }
        let epoch = response.epoch;
        self.assigned.send_if_modified(|assigned| {
            let is_new = assigned.epoch != epoch || assigned.partitions != partitions;
            *assigned = Assigned {
                epoch,
                partitions,
                removals: assigned.removals,
                failure: None,
            };
            is_new
        });
    }
}
