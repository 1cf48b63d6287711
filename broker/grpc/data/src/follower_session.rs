//! What a leader does with the messages of one follower's stream, whichever protocol carries them.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use ottla_broker_admin::Broker;
use ottla_broker_core::partition::{CommittedEnd, FollowerAck, FollowerState, Input, Partition};
use ottla_broker_replicas::replication::{FollowerLink, StreamNumber};
use ottla_model::error::ApiError;
use ottla_model::{BrokerEpoch, ErrorCode, LeaderEpoch, NodeId, Offset, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::Peer;
use tonic::Status;

pub struct FollowerSession {
    broker: Arc<Broker>,
    link: Arc<FollowerLink>,
    epoch: BrokerEpoch,
    /// The partitions whose position the follower has reported.
    stated: BTreeSet<TopicIdPartition>,
}

impl FollowerSession {
    /// Checks the hello of the first message, and removes it from the message.
    pub fn begin(
        broker: &Arc<Broker>,
        peer: &Peer,
        number: StreamNumber,
        first: &mut v1::ReplicateRequest,
    ) -> Result<FollowerSession, Status> {
        let (follower, epoch) = greet(broker, first.hello.take()).map_err(|it| to_status(&it))?;
        peer.check(follower)?;
        Ok(FollowerSession {
            broker: Arc::clone(broker),
            link: Arc::new(FollowerLink::new(
                follower,
                number,
                Arc::clone(&broker.measures),
            )),
            epoch,
            stated: BTreeSet::new(),
        })
    }

    /// The messages for the follower, each in pieces. A message that was taken must be sent.
    pub fn messages(&self) -> impl Stream<Item = Vec<Bytes>> + Unpin + use<> {
        let (broker, link) = (Arc::clone(&self.broker), Arc::clone(&self.link));
        async_stream::stream! {
            loop {
                yield link.next_message(&broker.manager).await;
            }
        }
        .boxed()
    }

    /// Applies positions and acknowledgements. Nothing of a refused message is applied.
    pub fn apply(&mut self, message: v1::ReplicateRequest) -> Result<(), Status> {
        let stated = check(&message).and_then(|()| stated_here(&self.broker, &message));
        self.stated.extend(stated.map_err(|it| to_status(&it))?);
        hand_over(&self.broker, &self.link, self.epoch, message);
        Ok(())
    }

    /// Tells the replicas that the stream has ended.
    pub fn end(self, outcome: &Result<(), Status>) {
        if let Err(status) = outcome {
            let (follower, error) = (self.link.follower(), status.message());
            tracing::debug!(%follower, %error, "a follower's stream ended");
        }
        for replica in self
            .stated
            .iter()
            .filter_map(|it| self.broker.manager.get(*it))
        {
            replica.follower_gone(&self.link);
        }
    }
}

fn greet(
    broker: &Broker,
    hello: Option<v1::ReplicateHello>,
) -> Result<(NodeId, BrokerEpoch), ApiError> {
    let refuse = |code, message: String| Err(ApiError::new(code, message));
    let Some(hello) = hello else {
        return refuse(
            ErrorCode::InvalidRequest,
            "the first message of a replication stream must have a hello".to_owned(),
        );
    };
    let image = broker.image.current();
    let here = image
        .cluster_id
        .map(|id| id.to_string())
        .unwrap_or_default();
    if hello.cluster_id != here {
        return refuse(
            ErrorCode::InconsistentClusterId,
            format!(
                "this broker belongs to cluster {here}, not to {}",
                hello.cluster_id
            ),
        );
    }
    if hello.leader_id != broker.config.node_id.0 {
        return refuse(
            ErrorCode::InvalidRequest,
            format!(
                "this is broker {}, not {}",
                broker.config.node_id, hello.leader_id
            ),
        );
    }
    let follower = NodeId(hello.broker_id);
    if follower == broker.config.node_id || !image.brokers.contains_key(&follower) {
        return refuse(
            ErrorCode::BrokerIdNotRegistered,
            format!("broker {follower} is not registered as another broker of this cluster"),
        );
    }
    let known = image.brokers.get(&follower).map(|broker| broker.epoch);
    let epoch = BrokerEpoch(hello.broker_epoch);
    // A newer registration will be in this broker's metadata in a moment, and the follower retries.
    // To accept an unknown epoch would let any client displace the real follower.
    if known != Some(epoch) {
        return refuse(
            ErrorCode::StaleBrokerEpoch,
            format!("this broker does not know broker {follower} with broker epoch {epoch}"),
        );
    }
    Ok((follower, epoch))
}

/// Refuses a second hello.
fn check(message: &v1::ReplicateRequest) -> Result<(), ApiError> {
    match message.hello {
        None => Ok(()),
        Some(_) => Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "only the first message of a replication stream may have a hello",
        )
        .in_field("hello")),
    }
}

/// The partitions whose position a message reports and that have a replica here.
fn stated_here(
    broker: &Broker,
    message: &v1::ReplicateRequest,
) -> Result<Vec<TopicIdPartition>, ApiError> {
    let mut here = Vec::new();
    for state in &message.states {
        let id = topic_id_partition(&state.topic_id, state.partition, "states.topic_id")?;
        if broker.manager.get(id).is_some() {
            here.push(id);
        }
    }
    Ok(here)
}

fn hand_over(
    broker: &Broker,
    link: &Arc<FollowerLink>,
    broker_epoch: BrokerEpoch,
    message: v1::ReplicateRequest,
) {
    let follower = link.follower();
    link.received(message.received_bytes);
    for stop in message.stops {
        if let Ok(id) = topic_id_partition(&stop.topic_id, stop.partition, "stops") {
            link.stop(id);
            if let Some(replica) = broker.manager.get(id) {
                replica.follower_gone(link);
            }
        }
    }
    for state in message.states {
        let Ok(id) = topic_id_partition(&state.topic_id, state.partition, "states") else {
            continue;
        };
        let leader_epoch = LeaderEpoch(state.leader_epoch);
        let Some(replica) = broker.manager.get(id) else {
            link.refused(id, leader_epoch, ErrorCode::UnknownTopicOrPartition);
            continue;
        };
        // A stream replaces the follower's current one only if its leader epoch is the current one.
        // Otherwise it gets an error, and the current stream continues.
        if let Err(error) = replica.fetch_bounds(Some(leader_epoch)) {
            link.refused(id, replica.with_core(Partition::leader_epoch), error);
            continue;
        }
        replica.follower_state(
            link,
            FollowerState {
                follower,
                broker_epoch,
                leader_epoch,
                log_end: Offset(state.log_end),
                durable_end: Offset(state.durable_end),
                last_epoch: LeaderEpoch(state.last_epoch),
                log_start: Offset(state.log_start_offset),
                committed: state.committed.map(|it| CommittedEnd {
                    epoch: LeaderEpoch(it.epoch),
                    offset: Offset(it.end_offset),
                }),
            },
        );
    }
    for ack in message.acks {
        let Ok(id) = topic_id_partition(&ack.topic_id, ack.partition, "acks") else {
            continue;
        };
        let producers = &broker.manager.producer_latency;
        link.synced(id, Offset(ack.durable_end), producers);
        if let Some(replica) = broker.manager.get(id) {
            replica.step(Input::FollowerAck(FollowerAck {
                follower,
                broker_epoch,
                leader_epoch: LeaderEpoch(ack.leader_epoch),
                durable_end: Offset(ack.durable_end),
                log_start: Offset(ack.log_start_offset),
                compacted_to: Offset(ack.compacted_offset),
            }));
        }
    }
}
