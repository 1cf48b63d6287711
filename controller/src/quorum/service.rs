//! The Raft service for other controllers. It runs on the threads of the internal port and passes
//! the requests to the Raft thread.

use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures::stream::BoxStream;
use futures::{Stream, StreamExt as _};
use openraft::async_runtime::WatchReceiver as _;
use openraft::raft::AppendError;
use ottla_controller_core::raft::{Input, PeerDelays, PreVote};
use ottla_model::NodeId;
use ottla_model::checksum::crc32c;
use ottla_proto::handlers::RaftService;
use ottla_proto::v1;
use ottla_shell::Peer;
use ottla_shell::tasks::Task;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

use super::last_leader::LastLeader;
use super::member::Member;
use super::types::{AppendRequest, LogId, Snapshot, TransferLeaderRequest, VoteResponse, node_id};
use super::wire::{
    AppendResponseBody, PreVoteBody, SnapshotHead, VoteBody, check_vote, decode, encode, millis,
};

/// Answers of one append stream that wait for the network.
const ANSWERS_MAX: usize = 64;
/// The largest snapshot that is accepted, in bytes.
const SNAPSHOT_BYTES_MAX: u64 = 4 << 30;

/// The service.
#[derive(Clone)]
pub struct RaftHandler {
    member: Member,
    /// The consensus' own thread.
    runtime: tokio::runtime::Handle,
    last_leader: LastLeader,
}

impl RaftHandler {
    /// To be called on the consensus' own thread.
    pub fn new(member: Member, last_leader: LastLeader) -> RaftHandler {
        RaftHandler {
            member,
            runtime: tokio::runtime::Handle::current(),
            last_leader,
        }
    }

    /// The last leader that this node heard.
    pub fn last_leader(&self) -> &LastLeader {
        &self.last_leader
    }

    /// The controller that makes a call.
    fn sender(&self, peer: &Peer, envelope: Option<&v1::RaftEnvelope>) -> Result<NodeId, Status> {
        let from = self.member.guard.check(envelope)?;
        peer.check(from)?;
        Ok(from)
    }

    /// Whether this node also finds that the leader's process ended, and the candidate's log is
    /// long enough for its vote.
    async fn would_replace(
        &self,
        candidate: NodeId,
        leader: NodeId,
        term: u64,
        last_log_id: Option<LogId>,
    ) -> bool {
        let (member, status) = (&self.member, *self.member.status.borrow());
        let same = status.term <= term && status.leader.is_none_or(|own| own == leader);
        if member.guard.is_barred() || status.is_leader || !same {
            return false;
        }
        // A node that follows no leader has no lease to give up.
        let is_dead = status.leader.is_none()
            || member.elections.is_known_dead(leader)
            || member.probe_leader(leader, status.term).await;
        is_dead && self.grant_pre_vote(candidate, last_log_id)
    }

    fn would_vote(&self, candidate: NodeId, request: &VoteBody) -> VoteResponse {
        let own = self.member.raft.metrics().borrow_watched().vote;
        let is_granted = request.vote >= own && self.grant_pre_vote(candidate, request.last_log_id);
        VoteResponse::new(own, self.member.store.last_log_id(), is_granted)
    }

    fn grant_pre_vote(&self, candidate: NodeId, last_log_id: Option<LogId>) -> bool {
        self.member.elections.grant_pre_vote(PreVote {
            candidate,
            log: last_log_id.cmp(&self.member.store.last_log_id()),
            holds_lease: self.member.holds_lease() == Some(true),
        })
    }
}

fn stopped(error: impl std::fmt::Display) -> Status {
    Status::unavailable(format!("Raft is not running: {error}"))
}

/// An append request of this controller.
fn append_request(from: NodeId, body: &[u8]) -> Result<AppendRequest, Status> {
    let request: AppendRequest = decode(body)?;
    check_vote(&request.vote, from)?;
    Ok(request)
}

/// The requests of an append stream, until it ends or one cannot be read. `reported` gets the
/// delays that the leader sent last.
fn requests(
    from: NodeId,
    messages: impl Stream<Item = Result<v1::AppendRequest, Status>> + Send + 'static,
    last_leader: LastLeader,
    reported: Arc<Mutex<PeerDelays>>,
) -> impl Stream<Item = AppendRequest> + Send + 'static {
    messages.scan((), move |(), message| {
        let request = message.and_then(|message| {
            let request = append_request(from, &message.body)?;
            last_leader.note_heard(from, request.vote.leader_id.term);
            *reported.lock() = PeerDelays {
                round_trip: Duration::from_millis(message.round_trip_ms.into()),
                sync: Duration::from_millis(message.sync_ms.into()),
            };
            Ok(request)
        });
        let request = request
            .inspect_err(|status| tracing::debug!(%status, "an append stream ended"))
            .ok();
        futures::future::ready(request)
    })
}

impl RaftService for RaftHandler {
    type AppendStream = BoxStream<'static, Result<v1::AppendResponse, Status>>;

    async fn append(
        &self,
        request: Request<Streaming<v1::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        let peer = Peer::of(&request);
        let mut messages = request.into_inner();
        let Some(first) = messages.message().await? else {
            return Ok(Response::new(futures::stream::empty().boxed()));
        };
        let from = self.sender(&peer, first.envelope.as_ref())?;
        let mut is_heartbeat = append_request(from, &first.body)?.entries.is_empty();
        let (sender, receiver) = mpsc::channel(ANSWERS_MAX);
        let (raft, elections) = (self.member.raft.clone(), self.member.elections.clone());
        let messages = futures::stream::iter([Ok(first)]).chain(messages);
        let reported = Arc::<Mutex<PeerDelays>>::default();
        let last_leader = self.last_leader.clone();
        let requests = requests(from, messages, last_leader, Arc::clone(&reported));
        Task::request(async move {
            let answers = raft.stream_append(requests);
            futures::pin_mut!(answers);
            while let Some(answer) = answers.next().await {
                // openraft acknowledges a heartbeat while earlier entries wait for their sync. A
                // controller whose disk hangs must not count as a working voter.
                if std::mem::take(&mut is_heartbeat) && matches!(answer, Ok(Ok(_))) {
                    tokio::select! {
                        () = elections.wait_for_writes() => {}
                        () = sender.closed() => break,
                    }
                }
                if matches!(answer, Ok(Ok(_) | Err(AppendError::Conflict { .. }))) {
                    let (leader, delays) = (from, *reported.lock());
                    elections.note(Input::LeaderHeard { leader, delays });
                }
                let sync_ms = millis(elections.timeouts(|it, now| it.report_to(now, from)).sync);
                let answer = answer.map_err(stopped).and_then(|answer| {
                    let body: AppendResponseBody = answer.map_err(Into::into);
                    encode(&body)
                });
                let answer = answer.map(|body| v1::AppendResponse { sync_ms, body });
                if sender.send(answer).await.is_err() {
                    break;
                }
            }
        })
        .start_on(&self.runtime);
        Ok(Response::new(ReceiverStream::new(receiver).boxed()))
    }

    async fn vote(
        &self,
        request: Request<v1::VoteRequest>,
    ) -> Result<Response<v1::VoteResponse>, Status> {
        let peer = Peer::of(&request);
        let message = request.into_inner();
        let from = self.sender(&peer, message.envelope.as_ref())?;
        let vote: VoteBody = decode(&message.body)?;
        check_vote(&vote.vote, from)?;
        let answer = self.member.vote(vote.vote, vote.last_log_id).await;
        let body = encode(&answer.map_err(stopped)?)?;
        Ok(Response::new(v1::VoteResponse { body }))
    }

    async fn pre_vote(
        &self,
        request: Request<v1::PreVoteRequest>,
    ) -> Result<Response<v1::PreVoteResponse>, Status> {
        let peer = Peer::of(&request);
        let message = request.into_inner();
        let from = self.sender(&peer, message.envelope.as_ref())?;
        let body = match decode(&message.body)? {
            PreVoteBody::Vote(vote) => {
                check_vote(&vote.vote, from)?;
                encode(&self.would_vote(from, &vote))?
            }
            PreVoteBody::LeaderGone {
                leader,
                term,
                last_log_id,
            } => encode(
                &self
                    .would_replace(from, node_id(leader), term, last_log_id)
                    .await,
            )?,
        };
        Ok(Response::new(v1::PreVoteResponse { body }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<v1::InstallSnapshotRequest>>,
    ) -> Result<Response<v1::InstallSnapshotResponse>, Status> {
        let peer = Peer::of(&request);
        let mut messages = request.into_inner();
        let Some(first) = messages.message().await? else {
            return Err(Status::invalid_argument("the snapshot has no parts"));
        };
        let from = self.sender(&peer, first.envelope.as_ref())?;
        let head: SnapshotHead = decode(&first.head)?;
        check_vote(&head.vote, from)?;
        let image = receive_parts(&head, first, messages).await?;
        let snapshot = Snapshot {
            meta: head.meta,
            snapshot: image,
        };
        let (raft, vote) = (self.member.raft.clone(), head.vote);
        let write = self.member.elections.begin_write();
        let installing = Task::request(async move {
            let _until_it_is_synced = write;
            raft.install_full_snapshot(vote, snapshot).await
        })
        .start_on(&self.runtime);
        let answer = installing.await.map_err(stopped)?.map_err(stopped)?;
        let body = encode(&answer)?;
        Ok(Response::new(v1::InstallSnapshotResponse { body }))
    }

    async fn transfer_leader(
        &self,
        request: Request<v1::TransferLeaderRequest>,
    ) -> Result<Response<v1::TransferLeaderResponse>, Status> {
        let peer = Peer::of(&request);
        let message = request.into_inner();
        let from = self.sender(&peer, message.envelope.as_ref())?;
        let transfer: TransferLeaderRequest = decode(&message.body)?;
        check_vote(transfer.from_leader(), from)?;
        let term = transfer.from_leader().leader_id.term;
        self.last_leader.note_hand_over(term);
        let handled = self.member.raft.handle_transfer_leader(transfer).await;
        handled
            .map_err(stopped)?
            .map_err(|error| Status::failed_precondition(error.to_string()))?;
        Ok(Response::new(v1::TransferLeaderResponse {}))
    }

    async fn greet(
        &self,
        request: Request<v1::GreetRequest>,
    ) -> Result<Response<v1::GreetResponse>, Status> {
        self.member
            .guard
            .check_greeting(request.into_inner().envelope.as_ref())?;
        let identity = self.member.guard.identity();
        Ok(Response::new(v1::GreetResponse {
            node_id: identity.node_id.0,
            directory_id: identity.directory_id.as_bytes().to_vec().into(),
            cluster_id: identity
                .cluster_id()
                .map_or(String::new(), |id| id.to_string()),
            has_state: !self.member.store.is_empty() || self.member.status.borrow().has_members,
            lost_state: identity.lost_state,
            configured_cluster_id: self.member.bootstrap.cluster_id.clone(),
            is_standalone: self.member.bootstrap.mode
                == ottla_controller_core::bootstrap::Mode::Standalone,
            version: env!("CARGO_PKG_VERSION").to_owned(),
        }))
    }
}

/// Receives the parts of a snapshot and checks them.
async fn receive_parts(
    head: &SnapshotHead,
    first: v1::InstallSnapshotRequest,
    mut messages: Streaming<v1::InstallSnapshotRequest>,
) -> Result<Bytes, Status> {
    if head.bytes > SNAPSHOT_BYTES_MAX {
        let bytes = head.bytes;
        return Err(Status::resource_exhausted(format!(
            "the snapshot has {bytes} bytes; the maximum is {SNAPSHOT_BYTES_MAX}"
        )));
    }
    let mut image = BytesMut::new();
    let mut next = Some(first);
    while let Some(message) = next {
        if crc32c(&message.part) != message.crc {
            return Err(Status::data_loss(
                "the checksum of a snapshot part does not match",
            ));
        }
        image.extend_from_slice(&message.part);
        if image.len() as u64 > head.bytes {
            return Err(Status::invalid_argument(
                "the snapshot is longer than announced",
            ));
        }
        next = messages.message().await?;
    }
    if image.len() as u64 != head.bytes {
        return Err(Status::data_loss("the snapshot is shorter than announced"));
    }
    Ok(image.freeze())
}
