//! Serves the stream of a follower, in plain frames.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::BrokerCell;
use ottla_broker_replicas::replication::StreamNumber;
use ottla_broker_replicas::replication::frames::{self, FrameReader};
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::status::to_status;
use ottla_shell::link::Link;
use ottla_shell::listener::{Accepted, ServeFollower};
use ottla_shell::tasks::Task;
use ottla_shell::{Peer, REPLICATION_PREFACE};
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::Status;

use super::follower_session::FollowerSession;

/// How long the first message may take.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const HELLO_BYTES_MAX: usize = 1024;
/// How long a follower may send nothing, not even a heartbeat.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn serve_followers(cell: BrokerCell) -> ServeFollower {
    Arc::new(move |stream| drop(Task::request(serve(cell.clone(), stream)).start()))
}

async fn hello<T>(first: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("timed out waiting for the follower's hello");
    timeout(HELLO_TIMEOUT, first).await.map_err(late)?
}

async fn serve(cell: BrokerCell, stream: Accepted) {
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
