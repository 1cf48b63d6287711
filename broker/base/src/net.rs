//! The settings of connections between nodes.

use std::io;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use ottla_metadata::Endpoint;
use ottla_model::NodeId;
use ottla_model::limits::{
    H2_CONNECTION_WINDOW, H2_FRAME_SIZE, H2_INTERNAL_FRAME_SIZE, H2_STREAM_WINDOW,
};
use ottla_shell::Dialer;
use ottla_shell::transport::Transport;
use tonic::transport::{Channel, Uri};

const CONNECT_TIMEOUT: Duration = Duration::from_millis(1_000);
/// A host that disappears without closing its connection is detected within the sum of these two.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(2);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to a controller. It is opened when first used, and again after it broke.
pub fn control_channel(node: NodeId, endpoint: &Endpoint, dialer: &Dialer) -> Channel {
    channel(node, endpoint, dialer, H2_FRAME_SIZE)
}

/// The same to a broker, which serves it on a thread for replication.
pub fn data_channel(node: NodeId, endpoint: &Endpoint, dialer: &Dialer) -> Channel {
    channel(node, endpoint, dialer, H2_INTERNAL_FRAME_SIZE)
}

/// A connection to a node's internal port, after TLS and the login.
pub async fn connect(node: NodeId, endpoint: &Endpoint, dialer: &Dialer) -> io::Result<Transport> {
    dialer
        .dial(node, (&endpoint.host, endpoint.port), CONNECT_TIMEOUT)
        .await
}

fn channel(node: NodeId, endpoint: &Endpoint, dialer: &Dialer, frame_bytes: u32) -> Channel {
    let (place, dialer) = (endpoint.clone(), dialer.clone());
    let connector = tower::service_fn(move |_: Uri| {
        let (place, dialer) = (place.clone(), dialer.clone());
        async move { connect(node, &place, &dialer).await.map(TokioIo::new) }
    });
    let uri = format!("http://{endpoint}");
    let endpoint = Channel::from_shared(uri).unwrap_or_else(|_| {
        // A host that is not valid in a URI cannot be reached; calls then fail with the reason.
        Channel::from_static("http://invalid.invalid:1")
    });
    endpoint
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(H2_STREAM_WINDOW)
        .initial_connection_window_size(H2_CONNECTION_WINDOW)
        .max_frame_size(frame_bytes)
        .connect_with_connector_lazy(connector)
}
