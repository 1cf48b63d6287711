//! Connections of Kafka's protocol, with the TLS and the credentials of a gRPC client.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use bytes::Bytes;
use ottla_access::Mechanism;
use ottla_auth::{Login, Secret};
use ottla_client::{Client, Credentials, Socket};
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};
use ottla_kafka::messages::sasl::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use ottla_kafka::{Message, Reader, RequestHeader, Text};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

/// As Kafka's `request.timeout.ms`.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// Opens connections and logs in.
pub struct Dialer {
    client: Client,
    login: Option<Login>,
}

impl Dialer {
    /// Finds the SASL mechanism, if any, that the broker at `address` accepts.
    pub async fn new(client: &Client, address: &str) -> anyhow::Result<Dialer> {
        let credentials = client.config().security.credentials.as_ref();
        let logins = credentials.map(logins).unwrap_or_default();
        let mut refusals = Vec::new();
        for login in logins.into_iter().map(Some).chain([None]) {
            let name = login.as_ref().map_or("no SASL", |it| it.mechanism().name());
            let client = client.clone();
            let dialer = Dialer { client, login };
            match dialer.check(address).await {
                Ok(()) => return Ok(dialer),
                Err(error) => refusals.push(format!("{name}: {error:#}")),
            }
        }
        bail!("{}", refusals.join("; "))
    }

    async fn check(&self, address: &str) -> anyhow::Result<()> {
        let request = MetadataRequest {
            topics: Some(Vec::new()),
            ..MetadataRequest::default()
        };
        let mut connection = self.open(address).await?;
        let _: MetadataResponse = connection.call(12, &request).await?;
        Ok(())
    }

    pub async fn open(&self, address: &str) -> anyhow::Result<Connection> {
        let mut connection = Connection {
            socket: self.client.kafka_socket(address).await?,
            client_id: Text::from(self.client.config().client_id.as_str()),
            correlation_id: 0,
        };
        if let Some(login) = &self.login {
            connection.log_in(login.clone()).await?;
        }
        Ok(connection)
    }
}

/// PLAIN is first: it works with any stored credential, and gRPC sends the password as well.
fn logins(credentials: &Credentials) -> Vec<Login> {
    match credentials {
        Credentials::Password { user, password } => {
            let scram = |mechanism| Login::Scram {
                mechanism,
                user: user.clone(),
                password: Secret::new(password.as_str()),
            };
            let plain = Login::Plain {
                user: user.clone(),
                password: Secret::new(password.as_str()),
            };
            vec![
                plain,
                scram(Mechanism::ScramSha512),
                scram(Mechanism::ScramSha256),
            ]
        }
        Credentials::Token(token) => vec![Login::Bearer(Secret::new(token.as_str()))],
        Credentials::WithoutTls(inner) => logins(inner),
        _ => Vec::new(),
    }
}

/// Has one request in flight. Must be dropped after an error or a cancelled call.
pub struct Connection {
    socket: Box<dyn Socket>,
    client_id: Text,
    correlation_id: i32,
}

impl Connection {
    pub async fn call<Q: Message, R: Message>(
        &mut self,
        version: i16,
        request: &Q,
    ) -> anyhow::Result<R> {
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            api_key: Q::KEY,
            api_version: version,
            correlation_id: self.correlation_id,
            client_id: Some(self.client_id.clone()),
        };
        let mut writer = header.write(version >= Q::FLEXIBLE_FROM);
        request.encode(&mut writer, version);
        let exchanged = timeout(REQUEST_TIMEOUT, self.exchange(writer.frame().concat())).await;
        let frame = exchanged.context("the request timed out")??;
        let id = self.correlation_id.to_be_bytes();
        let header_bytes = id.len() + usize::from(version >= R::FLEXIBLE_FROM);
        ensure!(
            frame.starts_with(&id) && frame.len() >= header_bytes,
            "the response has another correlation id"
        );
        Ok(R::decode(
            Reader::new(frame.slice(header_bytes..)),
            version,
        )?)
    }

    async fn exchange(&mut self, request: Vec<u8>) -> anyhow::Result<Bytes> {
        self.socket.write_all(&request).await?;
        self.socket.flush().await?;
        let length = usize::try_from(self.socket.read_u32().await?)?;
        ensure!(
            length <= RESPONSE_BYTES_MAX,
            "the response has {length} bytes"
        );
        let mut frame = vec![0; length];
        self.socket.read_exact(&mut frame).await?;
        Ok(frame.into())
    }

    async fn log_in(&mut self, login: Login) -> anyhow::Result<()> {
        let mechanism = Text::from_static(login.mechanism().name());
        let offered: SaslHandshakeResponse =
            self.call(1, &SaslHandshakeRequest { mechanism }).await?;
        ensure!(offered.error_code == 0, "the mechanism is not enabled");
        let (mut sasl, first) = ottla_auth::Client::begin(login, rand::random())?;
        let mut next = Some(first);
        while let Some(message) = next {
            let auth_bytes = message.into();
            let response: SaslAuthenticateResponse = self
                .call(1, &SaslAuthenticateRequest { auth_bytes })
                .await?;
            let refusal = response.error_message.unwrap_or_default();
            ensure!(response.error_code == 0, "{refusal}");
            next = sasl.step(&response.auth_bytes)?;
        }
        Ok(())
    }
}
