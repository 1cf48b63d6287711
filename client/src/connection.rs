//! The connections of a client. Each endpoint has one for calls and one for bulk data, opened on
//! first use. A channel reconnects on its next use; callers decide when that is.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use http::{HeaderValue, Request, Response, header};
use ottla_model::limits::{
    FETCH_MESSAGE_BYTES_MAX, H2_CONNECTION_WINDOW, H2_FRAME_SIZE, H2_STREAM_WINDOW,
    INTERNAL_MESSAGE_BYTES_MAX,
};
use ottla_proto::v1::admin_service_client::AdminServiceClient;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::share_service_client::ShareServiceClient;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use ottla_tls::ClientTls;
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::transport::{Channel, Endpoint};
use tower::Service;

use crate::config::ClientConfig;
use crate::encryption::{self, Socket};
use crate::error::ClientError;
use crate::failure::Failure;
use crate::security::Proxy;

/// How many endpoints' channels are kept. Beyond that the collection is cleared, so that brokers
/// that keep changing their addresses do not make it grow. Open streams keep their channel.
const ENDPOINTS_MAX: usize = 4_096;

/// What a connection carries. Bulk data has its own connection, so that calls never queue behind
/// it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Purpose {
    Calls,
    Data,
}

/// A connection to one broker, for the services in [`v1`](crate::v1). Opened on first use, and
/// again after it broke. Every call carries the client's credentials.
#[derive(Debug, Clone)]
pub struct Connection {
    channel: Channel,
    authorization: Option<HeaderValue>,
    client_address: Option<HeaderValue>,
}

impl Service<Request<Body>> for Connection {
    type Response = Response<Body>;
    type Error = tonic::transport::Error;
    type Future = <Channel as Service<Request<Body>>>::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: Request<Body>) -> Self::Future {
        if let Some(authorization) = &self.authorization {
            let headers = request.headers_mut();
            headers.insert(header::AUTHORIZATION, authorization.clone());
        }
        if let Some(address) = &self.client_address {
            let headers = request.headers_mut();
            headers.insert(ottla_proto::CLIENT_ADDRESS_HEADER, address.clone());
        }
        self.channel.call(request)
    }
}

#[derive(Debug)]
pub(crate) struct Connections {
    config: ClientConfig,
    tls: Option<Arc<ClientTls>>,
    authorization: Option<HeaderValue>,
    client_address: Option<HeaderValue>,
    channels: Mutex<HashMap<(String, Purpose), Channel>>,
    /// Addresses that belong to another cluster, and the error for using them. Bounded: only
    /// addresses that the metadata watch tries are added.
    refused: Mutex<BTreeMap<String, Failure>>,
}

impl Connections {
    /// Reads the certificates that the configuration names.
    pub(crate) fn new(config: ClientConfig, proxy: Proxy) -> Result<Connections, ClientError> {
        let security = &config.security;
        let load = |files| ClientTls::load_trusting(files, proxy.extra_ca, proxy.host_names);
        let tls = security.files().map(load).transpose();
        let tls = tls.map_err(|error| ClientError::Config(error.to_string()))?;
        let authorization = security.credentials.as_ref().map(|it| it.header());
        Ok(Connections {
            tls: tls.map(Arc::new),
            authorization: authorization.transpose()?,
            client_address: proxy
                .client_address
                .and_then(|it| it.to_string().parse().ok()),
            config,
            channels: Mutex::new(HashMap::new()),
            refused: Mutex::default(),
        })
    }

    /// Fails every use of this address with `failure`, until [`Connections::allow_all`].
    pub(crate) fn refuse(&self, endpoint: &str, failure: Failure) {
        self.refused.lock().insert(endpoint.to_owned(), failure);
    }

    /// Allows all addresses again: a broker of the cluster was found.
    pub(crate) fn allow_all(&self) {
        self.refused.lock().clear();
    }

    pub(crate) fn admin(&self, endpoint: &str) -> Result<AdminServiceClient<Connection>, Failure> {
        let channel = self.channel(endpoint, Purpose::Calls)?;
        Ok(AdminServiceClient::new(channel).max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX))
    }

    pub(crate) fn cluster(
        &self,
        endpoint: &str,
    ) -> Result<ClusterServiceClient<Connection>, Failure> {
        self.check(endpoint)?;
        self.any_cluster(endpoint)
    }

    /// A client for an address of any cluster, to find out which one it belongs to. The metadata of
    /// a large cluster are large, hence the higher limit.
    pub(crate) fn any_cluster(
        &self,
        endpoint: &str,
    ) -> Result<ClusterServiceClient<Connection>, Failure> {
        let channel = self.open(endpoint, Purpose::Calls)?;
        Ok(
            ClusterServiceClient::new(channel)
                .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX),
        )
    }

    pub(crate) fn groups(&self, endpoint: &str) -> Result<GroupServiceClient<Connection>, Failure> {
        let channel = self.channel(endpoint, Purpose::Calls)?;
        Ok(GroupServiceClient::new(channel).max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX))
    }

    pub(crate) fn share(&self, endpoint: &str) -> Result<ShareServiceClient<Connection>, Failure> {
        let channel = self.channel(endpoint, Purpose::Calls)?;
        Ok(ShareServiceClient::new(channel).max_decoding_message_size(FETCH_MESSAGE_BYTES_MAX))
    }

    pub(crate) fn transactions(
        &self,
        endpoint: &str,
    ) -> Result<TransactionServiceClient<Connection>, Failure> {
        let channel = self.channel(endpoint, Purpose::Calls)?;
        Ok(TransactionServiceClient::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX))
    }

    /// For single calls of the log service.
    pub(crate) fn log(&self, endpoint: &str) -> Result<LogServiceClient<Connection>, Failure> {
        let channel = self.channel(endpoint, Purpose::Calls)?;
        Ok(LogServiceClient::new(channel).max_decoding_message_size(FETCH_MESSAGE_BYTES_MAX))
    }

    /// For the produce and fetch streams.
    pub(crate) fn data(&self, endpoint: &str) -> Result<Connection, Failure> {
        self.channel(endpoint, Purpose::Data)
    }

    pub(crate) async fn kafka_socket(&self, endpoint: &str) -> io::Result<Box<dyn Socket>> {
        let checked = self.config.security.check(endpoint);
        checked.map_err(io::Error::other)?;
        let connecting = encryption::socket(endpoint, self.tls.as_deref());
        tokio::time::timeout(self.config.connect_timeout, connecting).await?
    }

    pub(crate) fn config(&self) -> &ClientConfig {
        &self.config
    }

    fn check(&self, endpoint: &str) -> Result<(), Failure> {
        match self.refused.lock().get(endpoint) {
            Some(failure) => Err(failure.clone()),
            None => Ok(()),
        }
    }

    /// For calls of any service.
    pub(crate) fn calls(&self, endpoint: &str) -> Result<Connection, Failure> {
        self.channel(endpoint, Purpose::Calls)
    }

    fn channel(&self, endpoint: &str, purpose: Purpose) -> Result<Connection, Failure> {
        self.check(endpoint)?;
        self.open(endpoint, purpose)
    }

    fn open(&self, endpoint: &str, purpose: Purpose) -> Result<Connection, Failure> {
        let checked = self.config.security.check(endpoint);
        checked.map_err(Failure::NotConnected)?;
        Ok(Connection {
            channel: self.open_channel(endpoint, purpose)?,
            authorization: self.authorization.clone(),
            client_address: self.client_address.clone(),
        })
    }

    fn open_channel(&self, endpoint: &str, purpose: Purpose) -> Result<Channel, Failure> {
        let mut channels = self.channels.lock();
        let key = (endpoint.to_owned(), purpose);
        if let Some(channel) = channels.get(&key) {
            return Ok(channel.clone());
        }
        let channel = open_lazily(endpoint, &self.config, self.tls.as_ref())?;
        if channels.len() >= 2 * ENDPOINTS_MAX {
            channels.clear();
        }
        channels.insert(key, channel.clone());
        Ok(channel)
    }
}

fn open_lazily(
    place: &str,
    config: &ClientConfig,
    tls: Option<&Arc<ClientTls>>,
) -> Result<Channel, Failure> {
    let unusable = |error: tonic::transport::Error| {
        Failure::NotConnected(format!("'{place}' is not a valid address: {error}"))
    };
    // Brokers log the client id, and count connections by library and version.
    let version = env!("CARGO_PKG_VERSION");
    let agent = format!("{} ottla-client/{version}", config.client_id);
    let agent = http::HeaderValue::from_bytes(agent.as_bytes()).map_err(|_| {
        let id = &config.client_id;
        Failure::NotConnected(format!("the client id {id:?} has a control character"))
    })?;
    let endpoint = Endpoint::from_shared(format!("http://{place}"))
        .and_then(|endpoint| endpoint.user_agent(agent))
        .map_err(unusable)?;
    let endpoint = endpoint
        .connect_timeout(config.connect_timeout)
        .tcp_nodelay(true)
        .tcp_keepalive(Some(Duration::from_secs(10)))
        .initial_stream_window_size(H2_STREAM_WINDOW)
        .initial_connection_window_size(H2_CONNECTION_WINDOW)
        .max_frame_size(H2_FRAME_SIZE)
        .http2_keep_alive_interval(config.keepalive_interval)
        .keep_alive_timeout(config.keepalive_timeout)
        .keep_alive_while_idle(true);
    Ok(match tls {
        Some(tls) => encryption::channel(&endpoint, place, tls, config.connect_timeout),
        None => endpoint.connect_lazy(),
    })
}
