//! Connections to the internal ports of other nodes. A closed connection is signalled, because it
//! is the first sign of a process that ended.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use ottla_metadata::Endpoint;
use ottla_model::{NodeId, limits};
use ottla_shell::{Dialer, HeldStream, env};
use tokio::sync::Notify;
use tonic::transport::{Channel, Uri};

/// How long a connection attempt may take. With TLS it needs two round trips.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(10);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// A channel that connects when it is first used, and again after it was closed. `closed` is
/// notified whenever a connection of it ends.
pub fn channel(node: NodeId, endpoint: &Endpoint, dialer: &Dialer, closed: Arc<Notify>) -> Channel {
    let (endpoint, dialer) = (endpoint.clone(), dialer.clone());
    let connector = tower::service_fn(move |_: Uri| {
        let (endpoint, dialer, closed) = (endpoint.clone(), dialer.clone(), Arc::clone(&closed));
        async move {
            let address = (endpoint.host.as_str(), endpoint.port);
            let stream = dialer.dial(node, address, CONNECT_TIMEOUT).await?;
            let watched = HeldStream::new(stream, NotifyOnDrop(closed));
            Ok::<_, io::Error>(TokioIo::new(watched))
        }
    });
    // The connector has the real address. This one appears only in request headers.
    Channel::builder(Uri::from_static("http://controller.internal"))
        .initial_stream_window_size(limits::H2_STREAM_WINDOW)
        .initial_connection_window_size(limits::H2_CONNECTION_WINDOW)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        // A connection whose calls all time out is idle in between.
        .keep_alive_while_idle(true)
        .connect_with_connector_lazy(connector)
}

/// Whether the host refuses the connection: it is up, and no process listens on the port. A timeout
/// or an unreachable host proves nothing.
pub async fn is_refused(endpoint: &Endpoint, timeout: Duration) -> bool {
    let connecting = env::connect(&endpoint.host, endpoint.port);
    let connected = tokio::time::timeout(timeout, connecting).await;
    matches!(connected, Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused)
}

struct NotifyOnDrop(Arc<Notify>);

impl Drop for NotifyOnDrop {
    fn drop(&mut self) {
        self.0.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use ottla_proto::v1::GreetRequest;
    use ottla_proto::v1::raft_service_client::RaftServiceClient;
    use tokio::io::AsyncReadExt as _;
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn a_connection_to_a_silent_peer_is_closed_though_its_calls_have_timed_out() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let endpoint = Endpoint::new("127.0.0.1", listener.local_addr().unwrap().port());
        let closed = Arc::<Notify>::default();
        let channel = channel(
            NodeId(1),
            &endpoint,
            &Dialer::default(),
            Arc::clone(&closed),
        );
        let mut client = RaftServiceClient::new(channel);
        let accept = async {
            let (mut peer, _) = listener.accept().await.unwrap();
            peer.read_u8().await.unwrap();
            peer
        };
        let _silent = tokio::select! {
            response = client.greet(GreetRequest::default()) => panic!("{response:?}"),
            peer = accept => peer,
        };
        tokio::time::pause();
        let limit = 2 * (KEEP_ALIVE_INTERVAL + KEEP_ALIVE_TIMEOUT);
        let waited = tokio::time::timeout(limit, closed.notified()).await;
        waited.expect("the connection stays open");
    }
}
