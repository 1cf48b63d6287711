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

/// How long a connection attempt may take.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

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
        .http2_keep_alive_interval(Duration::from_secs(10))
        .keep_alive_timeout(Duration::from_secs(5))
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
