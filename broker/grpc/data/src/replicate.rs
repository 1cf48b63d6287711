//! Accepts the streams of plain frames, and serves those of followers.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_cluster::frames::{self, FrameReader};
use ottla_broker_replicas::replication::StreamNumber;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::status::to_status;
use ottla_shell::link::Link;
use ottla_shell::listener::{Accepted, ServeFollower};
use ottla_shell::tasks::Task;
use ottla_shell::{Connection, FORWARDING_PREFACE, Peer};
use tokio::io::AsyncReadExt as _;
use tokio::time::timeout;
use tonic::Status;

use super::follower_session::FollowerSession;
use super::forwarded;

/// How long the first message may take.
const HELLO_TIMEOUT: Duration = Duration::from_secs(5);
const HELLO_BYTES_MAX: usize = 1024;
/// How long a broker may send nothing, not even a heartbeat.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(15);

pub fn serve_followers(cell: BrokerCell) -> ServeFollower {
    Arc::new(move |stream| drop(Task::request(serve(cell.clone(), stream)).start()))
}

async fn hello<T>(first: impl Future<Output = Result<T, Status>>) -> Result<T, Status> {
    let late = |_| Status::deadline_exceeded("timed out waiting for the follower's hello");
    timeout(HELLO_TIMEOUT, first).await.map_err(late)?
}

/// The broker, if this connection may carry records.
fn admit(cell: &BrokerCell, connection: &Connection) -> Result<Arc<Broker>, Status> {
    if connection.link() == Some(Link::Controller) {
        return Err(Status::permission_denied(
            "the controller listener does not carry replication",
        ));
    }
    cell.get().cloned().map_err(|it| to_status(&it))
}

async fn serve(cell: BrokerCell, stream: Accepted) {
    let (connection, number) = (stream.connection().clone(), StreamNumber::next());
    let (mut read, mut write) = tokio::io::split(stream);
    // The listener has seen the preface.
    let mut preface = *FORWARDING_PREFACE;
    if read.read_exact(&mut preface).await.is_err() {
        return;
    }
    let mut requests = FrameReader::new(read, SILENCE_TIMEOUT);
    if preface == *FORWARDING_PREFACE {
        return match admit(&cell, &connection) {
            Ok(broker) => drop(forwarded::serve(broker, connection, requests, write).await),
            Err(status) => drop(timeout(HELLO_TIMEOUT, frames::refuse(&mut write, &status)).await),
        };
    }
    let begun = hello(async {
        let (mut first, _) = requests.next(HELLO_BYTES_MAX).await?;
        let broker = &admit(&cell, &connection)?;
        let session = FollowerSession::begin(broker, &Peer::at(&connection), number, &mut first)?;
        Ok((session, first))
    });
    let (mut session, mut request) = match begun.await {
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
