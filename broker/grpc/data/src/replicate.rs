//! Serves the stream of a follower: in plain frames from feature level 4, and over gRPC before.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::{Stream, StreamExt as _, stream};
use ottla_broker_admin::BrokerCell;
use ottla_broker_replicas::replication::frames::{self, FrameReader};
use ottla_broker_replicas::replication::{StreamNumber, join_small_pieces};
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::status::to_status;
use ottla_proto::v1::ReplicateRequest;
use ottla_shell::link::Link;
use ottla_shell::listener::{Accepted, ServeFollower};
use ottla_shell::tasks::Task;
use ottla_shell::{Peer, REPLICATION_PREFACE};
use tokio::io::AsyncReadExt as _;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Status, Streaming};

use super::follower_session::FollowerSession;

/// How many messages are prepared before a gRPC connection needs them.
const MESSAGES_AHEAD: usize = 4;
/// How long the first message may take.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const HELLO_BYTES_MAX: usize = 1024;
/// How long a follower may send nothing, not even a heartbeat.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn serve_followers(cell: BrokerCell) -> ServeFollower {
    Arc::new(move |stream| drop(Task::request(in_frames(cell.clone(), stream)).start()))
}

async fn hello<T>(first: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("timed out waiting for the follower's hello");
    timeout(HELLO_TIMEOUT, first).await.map_err(late)?
}

async fn in_frames(cell: BrokerCell, stream: Accepted) {
    let (connection, number) = (stream.connection().clone(), StreamNumber::next());
    let (mut read, mut write) = tokio::io::split(stream);
    let begun = hello(async {
        read.read_exact(&mut [0; REPLICATION_PREFACE.len()]).await?;
        let mut requests = FrameReader::new(read, SILENCE_TIMEOUT);
        let (mut first, _) = requests.next(HELLO_BYTES_MAX).await?;
        if connection.link() == Some(Link::Controller) {
            return Err(Status::permission_denied(
                "the controller listener does not carry replication",
            ));
        }
        let broker = cell.get().map_err(|it| to_status(&it))?;
        let session = FollowerSession::begin(broker, &Peer::at(&connection), number, &mut first)?;
        Ok((session, requests, first))
    });
    let (mut session, mut requests, mut request) = match begun.await {
        Ok(begun) => begun,
        Err(status) => {
            return drop(timeout(HELLO_TIMEOUT, frames::refuse(&mut write, &status)).await);
        }
    };
    let sending = frames::send_all(write, session.messages());
    let receiving = async {
        loop {
            session.apply(request)?;
            (request, _) = requests.next(INTERNAL_MESSAGE_BYTES_MAX).await?;
        }
    };
    let outcome = frames::exchange(receiving, sending).await;
    session.end(&outcome);
}

/// The body of the response to `Replicate`.
pub(super) async fn over_grpc(
    cell: &BrokerCell,
    request: Request<Streaming<ReplicateRequest>>,
) -> Result<impl Stream<Item = Result<Bytes, Status>> + use<>, Status> {
    let broker = cell.get().map_err(|it| to_status(&it))?;
    let (peer, number) = (Peer::of(&request), StreamNumber::next());
    let mut requests = request.into_inner();
    let mut first = hello(requests.message()).await?.unwrap_or_default();
    let mut session = FollowerSession::begin(broker, &peer, number, &mut first)?;
    let (sender, receiver) = mpsc::channel(MESSAGES_AHEAD);
    let (mut messages, pushed) = (session.messages(), sender.clone());
    Task::request(async move {
        while let Ok(place) = pushed.reserve().await {
            tokio::select! {
                Some(pieces) = messages.next() => place.send(Ok(pieces)),
                () = pushed.closed() => return,
            }
        }
    })
    .start();
    Task::request(async move {
        let receiving = async {
            session.apply(first)?;
            while let Some(request) = requests.message().await? {
                session.apply(request)?;
            }
            Ok(())
        };
        let outcome = tokio::select! {
            outcome = receiving => outcome,
            () = sender.closed() => Ok(()),
        };
        session.end(&outcome);
        if let Err(status) = outcome {
            // The follower may be gone.
            let _ = sender.send(Err(status)).await;
        }
    })
    .start();
    Ok(ReceiverStream::new(receiver).flat_map(|message| {
        stream::iter(match message {
            Ok(pieces) => join_small_pieces(&pieces).map(Ok).collect(),
            Err(status) => vec![Err(status)],
        })
    }))
}
