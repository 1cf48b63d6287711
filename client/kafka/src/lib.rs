//! A client's connection in Kafka's protocol, for drills and mirrors: framing, API versions and
//! SASL. It opens no socket, and knows neither leaders nor retries.

use std::collections::BTreeMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use ottla_auth::{Login, LoginError};
use ottla_kafka::messages::api_versions::{ApiVersionsRequest, ApiVersionsResponse};
use ottla_kafka::messages::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_kafka::{DecodeError, Message, Reader, RequestHeader, Text};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::time::timeout;

/// As Kafka's `request.timeout.ms`.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The most bytes that are reserved before they have arrived.
const RESERVED_BYTES_MAX: usize = 16 << 20;

/// A connection, with TLS or without.
pub trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

#[derive(Debug, thiserror::Error)]
pub enum CallError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the request timed out")]
    TimedOut,
    #[error("the response has {0} bytes, more than is allowed")]
    TooLarge(usize),
    #[error("the response is not one of Kafka's protocol")]
    NotKafka,
    #[error("the response is malformed ({0:?})")]
    Malformed(#[from] DecodeError),
    #[error("the broker has no usable version of the API with key {0}")]
    Unsupported(i16),
    #[error("SASL authentication failed: {0}")]
    Refused(String),
    #[error("SASL authentication failed: {0}")]
    Login(#[from] LoginError),
}

/// Has one request in flight. Must be dropped after an error or a cancelled call.
pub struct Connection {
    socket: Box<dyn Socket>,
    client_id: Text,
    response_bytes_max: usize,
    correlation_id: i32,
    versions: BTreeMap<i16, RangeInclusive<i16>>,
}

impl Connection {
    /// Asks the broker for its API versions.
    pub async fn open(
        socket: impl Socket + 'static,
        client_id: &str,
        response_bytes_max: usize,
    ) -> Result<Connection, CallError> {
        let mut connection = Connection {
            socket: Box::new(socket),
            client_id: Text::from(client_id),
            response_bytes_max: 1 << 16,
            correlation_id: 0,
            versions: BTreeMap::new(),
        };
        let response = connection.call(0, &ApiVersionsRequest::default()).await;
        let response: ApiVersionsResponse = response.map_err(|error| match error {
            CallError::TooLarge(_) => CallError::NotKafka,
            other => other,
        })?;
        let apis = response.api_keys.iter();
        let apis = apis.map(|it| (it.api_key, it.min_version..=it.max_version));
        connection.versions = apis.collect();
        connection.response_bytes_max = response_bytes_max;
        Ok(connection)
    }

    /// The newest of these versions of an API that the broker has.
    pub fn version<Q: Message>(&self, ours: RangeInclusive<i16>) -> Result<i16, CallError> {
        let theirs = self.versions.get(&Q::KEY);
        let newest = ours
            .rev()
            .find(|it| theirs.is_some_and(|all| all.contains(it)));
        newest.ok_or(CallError::Unsupported(Q::KEY))
    }

    pub async fn call<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> Result<R, CallError> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: Q::KEY,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        let mut writer = header.write(version >= Q::FLEXIBLE_FROM);
        request.encode(&mut writer, version);
        let frame = self.exchange(writer.frame().concat()).await?;
        let id = self.correlation_id.to_be_bytes();
        let has_tags = version >= R::FLEXIBLE_FROM && R::KEY != ApiVersionsResponse::KEY;
        let header_bytes = id.len() + usize::from(has_tags);
        if !frame.starts_with(&id) || frame.len() < header_bytes {
            return Err(CallError::NotKafka);
        }
        let body = Reader::new(frame.slice(header_bytes..));
        Ok(R::decode(body, version)?)
    }

    /// The timeout begins again with each part of the response, so a slow link is no error.
    async fn exchange(&mut self, request: Vec<u8>) -> Result<Bytes, CallError> {
        let socket = &mut self.socket;
        let length = timely(async {
            socket.write_all(&request).await?;
            socket.flush().await?;
            socket.read_u32().await
        });
        let length = length.await? as usize;
        if length > self.response_bytes_max {
            return Err(CallError::TooLarge(length));
        }
        let mut frame = BytesMut::with_capacity(length.min(RESERVED_BYTES_MAX));
        let mut rest = socket.take(length as u64);
        while frame.len() < length {
            if timely(rest.read_buf(&mut frame)).await? == 0 {
                return Err(io::Error::from(io::ErrorKind::UnexpectedEof).into());
            }
        }
        Ok(frame.freeze())
    }

    /// Authenticates. Returns how long the broker accepts the login, if there is a limit.
    pub async fn log_in(
        &mut self,
        login: Login,
        nonce: [u8; ottla_auth::NONCE_RANDOM_BYTES],
    ) -> Result<Option<Duration>, CallError> {
        let name = login.mechanism().name();
        let mechanism = Text::from_static(name);
        let offered: SaslHandshakeResponse =
            self.call(1, &SaslHandshakeRequest { mechanism }).await?;
        if offered.error_code != 0 {
            let offered: Vec<&str> = offered.mechanisms.iter().map(|it| &**it).collect();
            let offered = offered.join(", ");
            let reason = format!("{name} is not enabled; the listener offers [{offered}]");
            return Err(CallError::Refused(reason));
        }
        let version = self.version::<SaslAuthenticateRequest>(0..=1)?;
        let (mut sasl, first) = ottla_auth::Client::begin(login, nonce)?;
        let (mut next, mut lifetime_ms) = (Some(first), 0);
        while let Some(message) = next {
            let auth_bytes = message.into();
            let request = SaslAuthenticateRequest { auth_bytes };
            let response: SaslAuthenticateResponse = self.call(version, &request).await?;
            if response.error_code != 0 {
                let reason = response.error_message.unwrap_or_default();
                return Err(CallError::Refused(reason.to_string()));
            }
            lifetime_ms = response.session_lifetime_ms;
            next = sasl.step(&response.auth_bytes)?;
        }
        Ok((lifetime_ms > 0).then(|| Duration::from_millis(lifetime_ms.unsigned_abs())))
    }
}

async fn timely<T>(io: impl Future<Output = io::Result<T>>) -> Result<T, CallError> {
    let done = timeout(REQUEST_TIMEOUT, io).await;
    Ok(done.map_err(|_| CallError::TimedOut)??)
}
