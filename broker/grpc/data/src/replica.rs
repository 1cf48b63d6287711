//! `ReplicaService`: the streams of followers, and the probe that distinguishes a process that
//! ended from a network fault.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use ottla_broker_admin::{Broker, BrokerCell, reassignments};
use ottla_broker_base::Listener;
use ottla_broker_cluster::peers::{Ended, partition_id, partitions};
use ottla_broker_core::partition::{FollowerAck, FollowerState, Input, Partition};
use ottla_broker_core::transactions::{Add, Version};
use ottla_broker_mirror::{commits, status};
use ottla_broker_replicas::replication::{FollowerLink, StreamNumber};
use ottla_broker_service::{markers, offset_import, transactions};
use ottla_model::batch::{Ending, Marker};
use ottla_model::error::ApiError;
use ottla_model::{
    BrokerEpoch, DirectoryId, ErrorCode, IncarnationId, LeaderEpoch, NodeId, Offset,
    TopicIdPartition,
};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::handlers::ReplicaService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_shell::Peer;
use ottla_shell::tasks::Task;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::call::{answer, caller};
use super::held_body::Encoded;
use super::{named, peer_calls};

/// How many messages are prepared before the connection needs them.
const MESSAGES_AHEAD: usize = 4;

/// How long the first message may take.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);

/// The answer to a probe. It is known before the broker has recovered.
#[derive(Debug, Clone)]
pub struct ProbeIdentity {
    pub node_id: NodeId,
    /// `None` on a node that is not a broker.
    pub incarnation: Option<IncarnationId>,
    pub directory: DirectoryId,
    pub roles: Vec<String>,
}

fn ended(wire: &v1::TransactionMarker) -> Result<Ended, ApiError> {
    let producer = named::producer(wire.producer_id, wire.producer_epoch)?;
    Ok(Ended {
        marker: Marker {
            producer_id: producer.id,
            producer_epoch: producer.epoch,
            ending: match wire.committed {
                true => Ending::Committed,
                false => Ending::Aborted,
            },
            coordinator_epoch: wire.coordinator_epoch,
        },
        transaction: wire.transaction,
        partitions: wire
            .partitions
            .iter()
            .map(at_leader)
            .collect::<Result<_, _>>()?,
    })
}

fn at_leader(wire: &v1::PartitionId) -> Result<(TopicIdPartition, LeaderEpoch), ApiError> {
    let id = topic_id_partition(&wire.topic_id, wire.partition, "partitions.topic_id")?;
    Ok((id, LeaderEpoch(wire.leader_epoch)))
}

/// The service over one broker.
#[derive(Clone)]
pub struct ReplicaRpc {
    pub cell: BrokerCell,
    pub identity: ProbeIdentity,
}

impl ReplicaService for ReplicaRpc {
    type ReplicateStream = tokio_stream::Empty<Result<v1::ReplicateResponse, Status>>;

    async fn replicate(
        &self,
        request: Request<Streaming<v1::ReplicateRequest>>,
    ) -> Result<Response<Self::ReplicateStream>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?.clone();
        let number = StreamNumber::next();
        let peer = Peer::of(&request);
        let mut requests = request.into_inner();
        let first = timeout(HELLO_TIMEOUT, requests.message()).await;
        let first = first.map_err(|_| {
            Status::deadline_exceeded("timed out waiting for the follower's hello")
        })??;
        let mut first = first.unwrap_or_default();
        let greeted = greet(&broker, first.hello.take());
        let (follower, epoch) = greeted.map_err(|error| to_status(&error))?;
        peer.check(follower)?;
        let link = Arc::new(FollowerLink::new(
            follower,
            number,
            Arc::clone(&broker.measures),
        ));
        let (sender, receiver) = mpsc::channel(MESSAGES_AHEAD);
        Task::request(push(Arc::clone(&broker), Arc::clone(&link), sender.clone())).start();
        // The other fields of the first message are processed like those of later ones.
        let said = futures::stream::iter([Ok(first)]).chain(requests);
        Task::request(take_in(broker, link, epoch, said, sender)).start();
        let mut response = Response::new(tokio_stream::empty());
        Encoded::instead_of(&mut response, in_pieces(receiver));
        Ok(response)
    }

    async fn join_transaction(
        &self,
        request: Request<v1::JoinTransactionRequest>,
    ) -> Result<Response<v1::JoinTransactionResponse>, Status> {
        let refused = |error: ApiError| to_status(&error);
        let broker = self.cell.get().map_err(refused)?;
        let caller = caller(&request, Listener::Internal);
        let message = request.into_inner();
        let add = Add {
            id: message.transactional_id.as_str().into(),
            producer: named::producer(message.producer_id, message.producer_epoch)
                .map_err(refused)?,
            partitions: partitions(&message.partitions).map_err(refused)?,
            verify_only: !message.add,
            version: match message.add {
                true => Version::Two,
                false => Version::One,
            },
        };
        let added = transactions::add(&broker.transactions, &caller, &add).await;
        let added = added.map_err(refused)?;
        Ok(Response::new(v1::JoinTransactionResponse {
            missing: added.missing.iter().map(partition_id).collect(),
            transaction: added.number.0,
        }))
    }

    async fn write_markers(
        &self,
        request: Request<v1::WriteMarkersRequest>,
    ) -> Result<Response<v1::WriteMarkersResponse>, Status> {
        let refused = |error: ApiError| to_status(&error);
        let broker = self.cell.get().map_err(refused)?;
        let wire = request.into_inner().markers;
        let ended = wire.iter().map(ended).collect::<Result<Vec<_>, _>>();
        let written = markers::write(broker, &ended.map_err(refused)?).await;
        let results = written.iter().map(|partitions| v1::MarkerResult {
            done: partitions.iter().map(partition_id).collect(),
        });
        Ok(Response::new(v1::WriteMarkersResponse {
            results: results.collect(),
        }))
    }

    async fn list_sizes(
        &self,
        request: Request<v1::ListSizesRequest>,
    ) -> Result<Response<v1::ListSizesResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let sizes = reassignments::sizes(broker, request.get_ref().only_moving);
        let replicas = sizes.into_iter().map(|(id, bytes)| v1::ReplicaSize {
            topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
            partition: id.partition.0,
            bytes,
        });
        Ok(Response::new(v1::ListSizesResponse {
            replicas: replicas.collect(),
        }))
    }

    async fn report_mirror(
        &self,
        request: Request<v1::ReportMirrorRequest>,
    ) -> Result<Response<v1::ReportMirrorResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let request = request.into_inner();
        let metadata = ottla_model::MetadataOffset(request.metadata_offset);
        let report = status::report(&broker.mirrors, &request.name, metadata).await;
        Ok(Response::new(ottla_proto::mirror::report_wire(report)))
    }

    async fn sync_mirror_commits(
        &self,
        request: Request<v1::SyncMirrorCommitsRequest>,
    ) -> Result<Response<v1::SyncMirrorCommitsResponse>, Status> {
        let taking = async {
            let commits = ottla_proto::mirror::commits(request.into_inner())?;
            commits::take(&self.cell.get()?.mirrors, &commits).await
        };
        taking.await.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::SyncMirrorCommitsResponse {}))
    }

    async fn sync_mirror_offsets(
        &self,
        request: Request<v1::SyncMirrorOffsetsRequest>,
    ) -> Result<Response<v1::SyncMirrorOffsetsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let read = ottla_proto::mirror::offsets(request.into_inner());
        let (mode, metadata, groups) = read.map_err(|error| to_status(&error))?;
        let outcomes = offset_import::take(&broker.groups, mode, metadata, &groups).await;
        let groups = outcomes.into_iter().map(ottla_proto::mirror::outcome_wire);
        Ok(Response::new(v1::SyncMirrorOffsetsResponse {
            groups: groups.collect(),
        }))
    }

    async fn capture(
        &self,
        request: Request<v1::CaptureRequest>,
    ) -> Result<Response<v1::CaptureResponse>, Status> {
        answer(peer_calls::capture(&self.cell, request.into_inner()).await)
    }

    async fn forward_restore_point(
        &self,
        request: Request<v1::CreateRestorePointRequest>,
    ) -> Result<Response<v1::CreateRestorePointResponse>, Status> {
        answer(peer_calls::create_restore_point(&self.cell, request).await)
    }

    async fn forward_schema_request(
        &self,
        request: Request<v1::ForwardSchemaRequestRequest>,
    ) -> Result<Response<v1::ForwardSchemaRequestResponse>, Status> {
        answer(peer_calls::schema_request(&self.cell, request).await)
    }

    async fn call_coordinator(
        &self,
        request: Request<v1::CallCoordinatorRequest>,
    ) -> Result<Response<v1::CallCoordinatorResponse>, Status> {
        answer(peer_calls::call_coordinator(&self.cell, request).await)
    }

    async fn probe(
        &self,
        _request: Request<v1::ProbeRequest>,
    ) -> Result<Response<v1::ProbeResponse>, Status> {
        let broker = self.cell.ready();
        let cluster_id = broker
            .and_then(|broker| broker.image.current().cluster_id)
            .map(|id| id.to_string())
            .unwrap_or_default();
        let incarnation = self.identity.incarnation;
        Ok(Response::new(v1::ProbeResponse {
            cluster_id,
            node_id: self.identity.node_id.0,
            incarnation_id: incarnation
                .map(|id| Bytes::copy_from_slice(id.as_bytes()))
                .unwrap_or_default(),
            roles: self.identity.roles.clone(),
            state: if broker.is_some() {
                "serving"
            } else {
                "starting"
            }
            .to_owned(),
        }))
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

/// A message to a follower, in pieces, or what ends its stream.
type Outgoing = Result<Vec<Bytes>, Status>;

fn in_pieces(messages: mpsc::Receiver<Outgoing>) -> impl Stream<Item = Result<Bytes, Status>> {
    let pieces = |message: Outgoing| match message {
        Ok(pieces) => pieces.into_iter().map(Ok).collect(),
        Err(status) => vec![Err(status)],
    };
    let messages = ReceiverStream::new(messages);
    messages.flat_map(move |message| futures::stream::iter(pieces(message)))
}

/// Sends messages until the follower's stream ends.
async fn push(broker: Arc<Broker>, link: Arc<FollowerLink>, sender: mpsc::Sender<Outgoing>) {
    loop {
        // Reserves a place before it reads, because data that was read must be sent.
        let place = tokio::select! {
            place = sender.reserve() => place,
            () = sender.closed() => return,
        };
        let Ok(place) = place else { return };
        tokio::select! {
            message = link.next_message(&broker.manager) => place.send(Ok(message)),
            () = sender.closed() => return,
        }
    }
}

/// Processes a follower's positions and acknowledgements until its stream ends.
async fn take_in(
    broker: Arc<Broker>,
    link: Arc<FollowerLink>,
    epoch: BrokerEpoch,
    mut requests: impl Stream<Item = Result<v1::ReplicateRequest, Status>> + Unpin,
    sender: mpsc::Sender<Outgoing>,
) {
    let mut stated = std::collections::BTreeSet::new();
    let ended = loop {
        let message = tokio::select! {
            message = requests.next() => message.transpose(),
            () = sender.closed() => break None,
        };
        match message {
            Ok(Some(message)) => {
                match check(&message).and_then(|()| stated_here(&broker, &message)) {
                    Ok(ids) => stated.extend(ids),
                    Err(error) => {
                        // The stream ends with the error, and nothing of the message was applied.
                        let _ = sender.send(Err(to_status(&error))).await;
                        break None;
                    }
                }
                hand_over(&broker, &link, epoch, message);
            }
            Ok(None) => break None,
            Err(status) => break Some(status),
        }
    };
    if let Some(status) = ended {
        tracing::debug!(follower = %link.follower(), error = %status.message(), "a follower's stream ended");
    }
    for id in stated {
        if let Some(replica) = broker.manager.get(id) {
            replica.follower_gone(&link);
        }
    }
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
