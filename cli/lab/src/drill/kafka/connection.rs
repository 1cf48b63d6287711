//! Connections of Kafka's protocol, with the TLS and the credentials of a gRPC client.

use anyhow::bail;
use ottla_access::Mechanism;
use ottla_auth::{Login, Secret};
use ottla_client::{Client, Credentials};
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};
pub use ottla_kafka_client::{Connection, REQUEST_TIMEOUT};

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
        let socket = self.client.kafka_socket(address).await?;
        let client_id = &self.client.config().client_id;
        let mut connection = Connection::open(socket, client_id, RESPONSE_BYTES_MAX).await?;
        if let Some(login) = &self.login {
            connection.log_in(login.clone(), rand::random()).await?;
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
