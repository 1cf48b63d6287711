//! Raft calls to other controllers: appends over a pipelined stream, votes, and snapshots in parts.
//! Every call names its sender and receiver, and has a deadline.

mod keep_connected;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use openraft::base::{BoxFuture, BoxStream};
use openraft::errors::{
    NetworkError, RPCError, ReplicationClosed, StreamingError, Timeout, Unreachable,
};
use openraft::network::{Backoff, RPCOption, RPCTypes, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{
    AppendEntriesRequest, SnapshotResponse, TransferLeaderRequest, TransferLeaderResponse,
};
use openraft::{OptionalSend, alias::VoteOf};
use ottla_controller_core::raft::Input;
use ottla_metadata::Endpoint;
use ottla_model::NodeId;
use ottla_model::checksum::crc32c;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::v1;
use ottla_proto::v1::raft_service_client::RaftServiceClient;
use ottla_shell::Dialer;
use tokio::time::Instant;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::address_book::{AddressBook, Listed};
use super::elections::Elections;
use super::guard::Guard;
use super::lent_stream::lend;
use super::types::{
    AppendRequest, AppendResult, LogId, Snapshot, TypeConfig, VoteRequest, VoteResponse, VoterNode,
    node_id, raft_id,
};
use super::wire::{
    AppendResponseBody, PreVoteBody, SnapshotHead, VoteBody, decode, encode, millis,
};
use crate::connection::channel;

/// How long the response to an append, a heartbeat or a vote request may take. It may wait for
/// several syncs, and a slow response still counts. After a timeout entries are sent again, so a
/// follower that needs longer for them never catches up.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a greeting may take, with the connection that it opens.
pub const GREET_TIMEOUT: Duration = Duration::from_secs(3);
/// The size of one part of a snapshot, in bytes.
const SNAPSHOT_PART_BYTES: usize = 1024 * 1024;
/// How long one part of a snapshot may take.
const SNAPSHOT_PART_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the receiver may take to install a whole snapshot.
const SNAPSHOT_INSTALL_TIMEOUT: Duration = Duration::from_secs(60);

type Failure = RPCError<TypeConfig>;

/// The other controllers, and how they are called.
#[derive(Clone)]
pub struct Peers {
    guard: Arc<Guard>,
    book: Arc<AddressBook>,
    elections: Elections,
}

impl Peers {
    pub fn new(
        guard: Arc<Guard>,
        configured: BTreeMap<NodeId, Endpoint>,
        dialer: Dialer,
        elections: &Elections,
    ) -> Peers {
        Peers {
            guard,
            book: Arc::new(AddressBook::new(configured, dialer)),
            elections: elections.clone(),
        }
    }

    /// How this node connects to others.
    pub fn dialer(&self) -> &Dialer {
        self.book.dialer()
    }

    /// Follows what the log says of the quorum.
    pub fn follow(&self, listed: Listed) {
        let me = self.guard.identity().node_id;
        self.guard
            .set_removed(listed.is_removed(me) && !listed.voters.contains(&me));
        self.book.follow(listed);
    }

    /// Where a controller's internal port is reached.
    pub fn endpoint(&self, id: NodeId) -> Option<Endpoint> {
        self.book.way(id).map(|way| way.endpoint)
    }

    /// Every controller but this one that is in the quorum, or may come to it.
    pub fn others(&self) -> impl Iterator<Item = NodeId> + use<> {
        let me = self.guard.identity().node_id;
        self.book.ids().into_iter().filter(move |id| *id != me)
    }

    /// The voters but this one, by the latest membership.
    pub fn voters(&self) -> BTreeSet<NodeId> {
        let mut voters = self.book.voters();
        voters.remove(&self.guard.identity().node_id);
        voters
    }

    /// Whether a controller is to leave the quorum, or has left it.
    pub fn is_removed(&self, id: NodeId) -> bool {
        self.book.is_removed(id)
    }

    /// Asks a controller for its identity.
    pub async fn greet(&self, to: NodeId, ttl: Duration) -> Result<v1::GreetResponse, Status> {
        self.greet_with(self.guard.envelope(to), to, ttl).await
    }

    /// Asks a controller for its identity, whatever its directory.
    pub async fn greet_any(&self, to: NodeId, ttl: Duration) -> Result<v1::GreetResponse, Status> {
        self.greet_with(self.guard.envelope_to_any(to), to, ttl)
            .await
    }

    async fn greet_with(
        &self,
        envelope: v1::RaftEnvelope,
        to: NodeId,
        ttl: Duration,
    ) -> Result<v1::GreetResponse, Status> {
        let Some(way) = self.book.way(to) else {
            return Err(Status::not_found(format!("controller {to} is not known")));
        };
        let answer = greet_over(way.urgent, Some(envelope), ttl).await;
        let answer = answer.inspect_err(|status| self.guard.on_refusal(status))?;
        if answer.node_id != to.0 {
            return Err(Status::failed_precondition(format!(
                "controller {} responded at the address of controller {to}",
                answer.node_id
            )));
        }
        Ok(answer)
    }

    /// Asks whichever controller answers at an endpoint for its identity.
    pub async fn greet_at(
        &self,
        to: NodeId,
        endpoint: &Endpoint,
        ttl: Duration,
    ) -> Result<v1::GreetResponse, Status> {
        let channel = channel(to, endpoint, self.dialer(), Arc::default());
        // A quorum refuses the envelope of a controller that it does not list.
        let envelope = (to != ottla_shell::ANY_NODE).then(|| self.guard.envelope_to_any(to));
        greet_over(channel, envelope, ttl).await
    }

    /// Asks a controller whether it also finds that the active controller's process ended, and
    /// would vote for this node.
    pub async fn ask_leader_gone(
        &self,
        to: NodeId,
        leader: NodeId,
        term: u64,
        last_log_id: Option<LogId>,
    ) -> Result<bool, Status> {
        let ask = PreVoteBody::LeaderGone {
            leader: raft_id(leader),
            term,
            last_log_id,
        };
        decode(&self.pre_vote(to, &ask).await?)
    }

    /// Asks a controller whether it would grant this vote.
    pub async fn ask_pre_vote(
        &self,
        to: NodeId,
        vote: VoteRequest,
    ) -> Result<VoteResponse, Status> {
        decode(&self.pre_vote(to, &PreVoteBody::Vote(vote.into())).await?)
    }

    async fn pre_vote(&self, to: NodeId, ask: &PreVoteBody) -> Result<Bytes, Status> {
        let Some(way) = self.book.way(to) else {
            return Err(Status::not_found(format!("controller {to} is not known")));
        };
        let mut peer = self.peer(to, way.urgent);
        let message = v1::PreVoteRequest {
            envelope: peer.envelope(),
            body: encode(ask)?,
        };
        let asked = peer.client.pre_vote(with_ttl(message, CALL_TIMEOUT));
        let answer = within(CALL_TIMEOUT, asked).await;
        let answer = answer.inspect_err(|status| self.guard.on_refusal(status))?;
        Ok(answer.body)
    }

    fn peer(&self, target: NodeId, channel: Channel) -> Peer {
        let client = RaftServiceClient::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        Peer {
            guard: Arc::clone(&self.guard),
            elections: self.elections.clone(),
            target,
            client,
        }
    }

    fn network(&self, target: u64, node: &VoterNode, is_urgent: bool) -> PeerNetwork {
        PeerNetwork {
            peers: self.clone(),
            target: node_id(target),
            listed: Endpoint::new(node.host.clone(), node.port),
            is_urgent,
        }
    }
}

impl RaftNetworkFactory<TypeConfig> for Peers {
    type Network = PeerNetwork;

    async fn new_client(&mut self, target: u64, node: &VoterNode) -> PeerNetwork {
        self.network(target, node, false)
    }

    async fn new_heartbeat_client(&mut self, target: u64, node: &VoterNode) -> PeerNetwork {
        self.network(target, node, true)
    }
}

/// The calls to one peer, wherever it is at the moment.
pub struct PeerNetwork {
    peers: Peers,
    target: NodeId,
    /// Where the membership says that it is.
    listed: Endpoint,
    is_urgent: bool,
}

impl PeerNetwork {
    fn peer(&self) -> Peer {
        let way = self.peers.book.way_to_member(self.target, &self.listed);
        let channel = match self.is_urgent {
            true => way.urgent,
            false => way.bulk,
        };
        self.peers.peer(self.target, channel)
    }

    /// The peer, for a vote request. While a new directory catches up, its log lists this node as a
    /// voter with the old directory, so it must not stand for election. Neither must a controller
    /// that was removed.
    fn candidate_to(&self) -> Result<Peer, Failure> {
        let peer = self.peer();
        if peer.guard.is_barred() {
            return Err(RPCError::Unreachable(Unreachable::from_string(
                "this directory is not registered as a voter",
            )));
        }
        Ok(peer)
    }
}

#[derive(Clone)]
struct Peer {
    guard: Arc<Guard>,
    elections: Elections,
    target: NodeId,
    client: RaftServiceClient<Channel>,
}

impl Peer {
    fn envelope(&self) -> Option<v1::RaftEnvelope> {
        Some(self.guard.envelope(self.target))
    }

    fn failed(&self, status: Status, action: RPCTypes, ttl: Duration) -> Failure {
        self.guard.on_refusal(&status);
        if status.code() == tonic::Code::DeadlineExceeded {
            return RPCError::Timeout(Timeout {
                action,
                id: raft_id(self.guard.identity().node_id),
                target: raft_id(self.target),
                timeout: ttl,
            });
        }
        RPCError::Unreachable(unreachable(status))
    }

    /// Opens an append stream. The requests go out as they come; each answer must follow within
    /// the deadline as long as one is owed.
    async fn append_stream(
        &self,
        mut requests: impl Stream<Item = AppendRequest> + Send + Unpin + 'static,
        is_heartbeat: bool,
    ) -> Result<BoxStream<'static, Result<AppendResult, Failure>>, Failure> {
        let (ttl, follower) = (CALL_TIMEOUT, self.target);
        // openraft delays the first request while it backs off, so the deadline starts after it.
        let Some(first) = requests.next().await else {
            return Ok(futures::stream::empty().boxed());
        };
        let (lender, requests) = lend(requests);
        let requests = futures::stream::iter([first]).chain(requests);
        let owed = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&owed);
        let (mut envelope, elections) = (self.envelope(), self.elections.clone());
        let outgoing = requests.filter_map(move |request| {
            counted.fetch_add(1, Ordering::Relaxed);
            let delays = elections.timeouts(|it, now| it.report_to(now, follower));
            let message = encode(&request).map(|body| v1::AppendRequest {
                envelope: envelope.take(),
                round_trip_ms: millis(delays.round_trip),
                sync_ms: millis(delays.sync),
                body,
            });
            // A request of our own types always has an encoding; without one, the stream ends in
            // a deadline.
            futures::future::ready(message.ok())
        });
        let (mut client, began) = (self.client.clone(), Instant::now());
        let answers = within(ttl, client.append(Request::new(outgoing))).await;
        let action = RPCTypes::AppendEntries;
        let mut answers = answers.map_err(|status| self.failed(status, action, ttl))?;
        if is_heartbeat {
            // The response's headers do not wait for the follower's disk.
            let took = began.elapsed();
            self.elections.note(Input::RoundTrip { follower, took });
        }
        let peer = self.clone();
        let results = async_stream::stream! {
            let _until_the_call_ends = lender;
            while let Some(next) = next_response(&mut answers, &owed).await {
                owed.fetch_sub(1, Ordering::Relaxed);
                if let Ok(answer) = &next {
                    let sync = Duration::from_millis(answer.sync_ms.into());
                    peer.elections.note(Input::FollowerSync { follower, sync });
                }
                let decoded = next.and_then(|answer| decode::<AppendResponseBody>(&answer.body));
                let decoded = decoded.map(|body| body.map_err(Into::into));
                let failed = decoded.is_err();
                yield decoded.map_err(|status| peer.failed(status, action, ttl));
                if failed {
                    break;
                }
            }
        };
        Ok(results.boxed())
    }
}

/// The next response of an append stream. `owed` counts the requests without a response.
///
/// A stream that ends while a response is owed has failed. After an end without an error, openraft
/// may repeat an earlier request, whose entries it has purged since.
async fn next_response(
    responses: &mut (impl Stream<Item = Result<v1::AppendResponse, Status>> + Unpin),
    owed: &AtomicUsize,
) -> Option<Result<v1::AppendResponse, Status>> {
    loop {
        let next = tokio::time::timeout(CALL_TIMEOUT, responses.next()).await;
        let failure = match (next, owed.load(Ordering::Relaxed)) {
            (Ok(Some(response)), _) => return Some(response),
            (Ok(None), 0) => return None,
            (Ok(None), _) => Status::unavailable("an append stream ended without a response"),
            (Err(_), 0) => continue,
            (Err(_), _) => Status::deadline_exceeded("no response to an append"),
        };
        return Some(Err(failure));
    }
}

impl RaftNetworkV2<TypeConfig> for PeerNetwork {
    type SnapshotData = Bytes;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<AppendResult, Failure> {
        let requests = futures::stream::iter([rpc]);
        let mut answers = self.peer().append_stream(requests, self.is_urgent).await?;
        match answers.next().await {
            Some(answer) => answer,
            None => Err(RPCError::Network(NetworkError::from_string(
                "an append stream ended without a response",
            ))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, Failure>>, Failure>>
    where
        S: Stream<Item = AppendEntriesRequest<TypeConfig>> + OptionalSend + Unpin + 'static,
    {
        Box::pin(async move {
            let results = self.peer().append_stream(input, self.is_urgent).await?;
            let results: BoxStream<'s, _> = results;
            Ok(results)
        })
    }

    async fn vote(
        &mut self,
        rpc: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, Failure> {
        let (peer, ttl) = (self.candidate_to()?, CALL_TIMEOUT);
        let failed = |status| peer.failed(status, RPCTypes::Vote, ttl);
        let message = v1::VoteRequest {
            envelope: peer.envelope(),
            body: encode(&VoteBody::from(rpc)).map_err(&failed)?,
        };
        let mut client = peer.client.clone();
        let answer = within(ttl, client.vote(with_ttl(message, ttl))).await;
        let decoded = answer.and_then(|answer| decode(&answer.body));
        decoded.map_err(failed)
    }

    async fn full_snapshot(
        &mut self,
        vote: VoteOf<TypeConfig>,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + OptionalSend + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        let peer = self.peer();
        let ttl = SNAPSHOT_INSTALL_TIMEOUT;
        let failed = |status| peer.failed(status, RPCTypes::InstallSnapshot, ttl);
        let head = SnapshotHead {
            vote,
            meta: snapshot.meta,
            bytes: snapshot.snapshot.len() as u64,
        };
        let head = encode(&head).map_err(&failed)?;
        let (sender, receiver) = tokio::sync::mpsc::channel(2);
        let parts = send_parts(sender, peer.envelope(), head, snapshot.snapshot);
        let mut client = peer.client.clone();
        let messages = tokio_stream::wrappers::ReceiverStream::new(receiver);
        let answer = async {
            let sent = client.install_snapshot(Request::new(messages));
            let (stalled, answer) = tokio::join!(parts, within(ttl, sent));
            stalled.and(answer)
        };
        tokio::select! {
            closed = cancel => Err(StreamingError::Closed(closed)),
            answer = answer => {
                let decoded = answer.and_then(|answer| decode(&answer.body));
                Ok(decoded.map_err(failed)?)
            }
        }
    }

    async fn transfer_leader(
        &mut self,
        req: TransferLeaderRequest<TypeConfig>,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse<TypeConfig>, Failure> {
        let (peer, ttl) = (self.peer(), CALL_TIMEOUT);
        let failed = |status| peer.failed(status, RPCTypes::TransferLeader, ttl);
        let message = v1::TransferLeaderRequest {
            envelope: peer.envelope(),
            body: encode(&req).map_err(&failed)?,
        };
        let mut client = peer.client.clone();
        let answer = within(ttl, client.transfer_leader(with_ttl(message, ttl))).await;
        answer.map_err(failed)?;
        Ok(Ok(()))
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(Duration::from_millis(100))))
    }
}

/// Sends the parts of a snapshot, each with its own timeout.
async fn send_parts(
    sender: tokio::sync::mpsc::Sender<v1::InstallSnapshotRequest>,
    mut envelope: Option<v1::RaftEnvelope>,
    mut head: Bytes,
    snapshot: Bytes,
) -> Result<(), Status> {
    let mut rest = snapshot;
    loop {
        let part = rest.split_to(rest.len().min(SNAPSHOT_PART_BYTES));
        let message = v1::InstallSnapshotRequest {
            envelope: envelope.take(),
            head: std::mem::take(&mut head),
            crc: crc32c(&part),
            part,
        };
        let sent = tokio::time::timeout(SNAPSHOT_PART_TIMEOUT, sender.send(message)).await;
        match sent {
            Ok(Ok(())) if !rest.is_empty() => {}
            // A call that ended early has its own answer.
            Ok(_) => return Ok(()),
            Err(_) => {
                return Err(Status::deadline_exceeded(
                    "timed out sending a part of a snapshot",
                ));
            }
        }
    }
}

async fn greet_over(
    channel: Channel,
    envelope: Option<v1::RaftEnvelope>,
    ttl: Duration,
) -> Result<v1::GreetResponse, Status> {
    let message = v1::GreetRequest { envelope };
    let mut client = RaftServiceClient::new(channel);
    within(ttl, client.greet(with_ttl(message, ttl))).await
}

/// Ends a call at its deadline, and takes its answer's message.
async fn within<T>(
    ttl: Duration,
    call: impl Future<Output = Result<tonic::Response<T>, Status>>,
) -> Result<T, Status> {
    match tokio::time::timeout(ttl, call).await {
        Ok(answer) => answer.map(tonic::Response::into_inner),
        Err(_) => Err(Status::deadline_exceeded("the call timed out")),
    }
}

/// Sends the deadline to the receiver too.
fn with_ttl<T>(message: T, ttl: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(ttl);
    request
}

fn unreachable(status: Status) -> Unreachable<TypeConfig> {
    Unreachable::from_string(status)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_log::{Disk, SimDisk};
    use ottla_model::DirectoryId;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::super::types::Vote;
    use super::*;
    use crate::identity::Identity;

    fn peers() -> Peers {
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::new());
        let dir = Path::new("/controller");
        disk.create_dir_all(dir).unwrap();
        let identity = Identity::open(disk, dir, NodeId(1), DirectoryId::from_random(1)).unwrap();
        let guard = Guard::new(Arc::new(identity), Arc::new(|error| panic!("{error}")));
        let elections = Elections::new(NodeId(1), Default::default());
        Peers::new(
            Arc::new(guard),
            BTreeMap::new(),
            Dialer::default(),
            &elections,
        )
    }

    #[tokio::test]
    async fn a_stream_that_ends_before_its_last_response_has_failed() {
        let mut ended = futures::stream::empty();
        let owing = next_response(&mut ended, &AtomicUsize::new(1)).await;
        assert_eq!(owing.unwrap().unwrap_err().code(), tonic::Code::Unavailable);
        assert!(
            next_response(&mut ended, &AtomicUsize::new(0))
                .await
                .is_none()
        );
    }

    #[tokio::test]
    async fn an_append_may_take_much_longer_than_a_heartbeat_but_times_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let node = VoterNode {
            directory: [2; 16],
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
        };
        let mut network = peers().new_client(2, &node).await;
        let requests = futures::stream::iter([AppendRequest {
            vote: Vote::new_committed(1, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }]);
        // openraft passes its heartbeat interval.
        let option = RPCOption::new(Duration::from_millis(100));
        let began = Instant::now();
        let silent_peer = async {
            let (mut peer, _) = listener.accept().await.unwrap();
            peer.read_u8().await.unwrap();
            tokio::time::pause();
            peer
        };
        let (result, _peer) = tokio::join!(network.stream_append(requests, option), silent_peer);
        assert!(matches!(result, Err(RPCError::Timeout(_))));
        assert!(began.elapsed() >= Duration::from_secs(5));
    }
}
