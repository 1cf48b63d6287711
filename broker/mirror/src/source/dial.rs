//! Connects to a broker of the source, as its `client.properties` say. The file is read for each
//! connection, so that secrets can be rotated; they never leave this broker otherwise.

use std::fmt;
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ottla_auth::{Login, Secret};
use ottla_java::Stores;
use ottla_java::client::{ClientSecurity, SaslLogin, resolve};
use ottla_java::properties::read_file;
use ottla_kafka::messages::metadata::{MetadataRequest, MetadataResponse};
use ottla_kafka_client::{CallError, Connection};
use ottla_model::config::MirrorConfig;
use ottla_model::limits::BATCH_BYTES_MAX;
use ottla_shell::env;
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::SourceError;
use super::registry::RegistryProperties;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Room for one batch beyond the limit, which stops its topic with a reason.
const RESPONSE_BYTES_MAX: usize = 2 * BATCH_BYTES_MAX;
const CLIENT_ID: &str = "ottla-mirror";

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Address {
    pub host: String,
    pub port: u16,
}

impl Address {
    /// Reads `host:port`. As in Kafka, a protocol may come first.
    fn parse(text: &str) -> Result<Address, SourceError> {
        let place = text.split_once("://").map_or(text, |(_, place)| place);
        let parts = place.rsplit_once(':').and_then(|(host, port)| {
            let (host, port) = (host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?);
            (!host.is_empty()).then_some(Address { host, port })
        });
        parts.ok_or_else(|| failed(format_args!("bootstrap.servers: '{text}' is not host:port")))
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

pub(super) fn failed(reason: impl fmt::Display) -> SourceError {
    SourceError::Failed(reason.to_string())
}

/// An authenticated connection.
pub(super) struct Open {
    pub connection: Connection,
    /// When a new connection takes over, well before the login expires.
    renew_at: Option<Instant>,
}

impl Open {
    pub fn is_expiring(&self) -> bool {
        self.renew_at.is_some_and(|at| Instant::now() >= at)
    }
}

/// What a `client.properties` says.
#[derive(Default)]
pub(super) struct Properties {
    bootstrap: Vec<String>,
    client_id: Option<String>,
    pub tls: Option<ClientConfig>,
    pub login: Option<Login>,
    pub registry: RegistryProperties,
}

impl Properties {
    /// Blocks.
    fn read(path: &Path) -> anyhow::Result<Properties> {
        let mut values = read_file(&path.to_string_lossy())?;
        resolve(&mut values)?;
        // A relative path would otherwise depend on where the broker was started.
        for (name, value) in &mut values {
            if let Some(home) = path.parent().filter(|_| name.ends_with("store.location")) {
                *value = home.join(&*value).to_string_lossy().into_owned();
            }
        }
        let ClientSecurity { stores, login } = ClientSecurity::take(&mut values)?;
        let bootstrap = values.remove("bootstrap.servers").unwrap_or_default();
        let bootstrap = bootstrap
            .split(',')
            .map(str::trim)
            .filter(|it| !it.is_empty());
        Ok(Properties {
            bootstrap: bootstrap.map(str::to_owned).collect(),
            client_id: values.remove("client.id"),
            tls: stores.map(tls).transpose()?,
            registry: RegistryProperties::of(&values)?,
            login: login.map(sasl),
        })
    }
}

pub(super) fn tls(stores: Stores) -> anyhow::Result<ClientConfig> {
    let names = stores.host_names();
    let mut files = stores.files(|warning| tracing::debug!(warning))?;
    files.authorities = files.authorities.or_else(ottla_tls::public_authorities);
    Ok(ottla_tls::kafka_client(&files, names)?)
}

fn sasl(login: SaslLogin) -> Login {
    Login::with_password(&login.mechanism, login.user, Secret::new(login.password))
}

/// The file with this name in `dir`. A client must not have the broker read any other.
fn within(dir: &Path, name: &str) -> Result<PathBuf, SourceError> {
    let dir = std::path::absolute(dir).map_err(failed)?;
    let path = dir.join(name);
    let is_plain = |part| matches!(part, Component::Normal(_) | Component::CurDir);
    match path
        .strip_prefix(&dir)
        .is_ok_and(|it| it.components().all(is_plain))
    {
        true => Ok(path),
        false => Err(failed(format_args!(
            "{name} is outside of {}, the broker's mirrors.config_dir; put the file there on \
             every broker",
            dir.display()
        ))),
    }
}

#[derive(Clone)]
pub(super) struct Dialer {
    bootstrap: Vec<String>,
    file: String,
    dir: PathBuf,
}

impl Dialer {
    pub fn new(config: &MirrorConfig, dir: &Path) -> Dialer {
        Dialer {
            bootstrap: config.bootstrap.clone(),
            file: config.config_file.clone(),
            dir: dir.to_owned(),
        }
    }

    pub fn is_for(&self, config: &MirrorConfig) -> bool {
        self.bootstrap == config.bootstrap && self.file == config.config_file
    }

    pub async fn properties(&self) -> Result<Properties, SourceError> {
        if self.file.is_empty() {
            return Ok(Properties::default());
        }
        let path = within(&self.dir, &self.file)?;
        let read = env::spawn_blocking(move || Properties::read(&path)).await;
        read.map_err(failed)?.map_err(|error| {
            failed(format_args!(
                "{error:#} (every broker reads source.config.file from its mirrors.config_dir)"
            ))
        })
    }

    /// The file's brokers come first, so that it can bind its credentials to them.
    pub async fn bootstrap(&self) -> Result<Vec<Address>, SourceError> {
        let of_file = self.properties().await?.bootstrap;
        let given = [&of_file, &self.bootstrap].into_iter();
        let mut given = given.filter(|it| !it.is_empty());
        let given = given
            .next()
            .ok_or_else(|| failed("bootstrap.servers is not set"))?;
        given.iter().map(|it| Address::parse(it)).collect()
    }

    /// Returns the connection, and the broker's metadata without topics.
    pub async fn open(&self, address: &Address) -> Result<(Open, MetadataResponse), SourceError> {
        let properties = self.properties().await?;
        let opened = timeout(CONNECT_TIMEOUT, open(address, properties)).await;
        let opened = opened.unwrap_or_else(|_| Err("the connection timed out".to_owned()));
        opened.map_err(|reason| failed(format_args!("{address}: {reason}")))
    }
}

async fn open(to: &Address, properties: Properties) -> Result<(Open, MetadataResponse), String> {
    let socket = env::connect(&to.host, to.port).await;
    let socket = socket.map_err(|error| error.to_string())?;
    let client_id = properties.client_id.as_deref().unwrap_or(CLIENT_ID);
    let hinted = |hint: &'static str| {
        move |error| match error {
            CallError::Io(_) | CallError::NotKafka => format!("{error}; {hint}"),
            CallError::Unsupported(_) => format!("{hint} ({error})"),
            other => other.to_string(),
        }
    };
    let mut connection = match properties.tls {
        None => (Connection::open(socket, client_id, RESPONSE_BYTES_MAX).await).map_err(hinted(
            "for TLS, give a client.properties with security.protocol",
        ))?,
        Some(tls) => {
            let name = ServerName::try_from(to.host.clone()).map_err(|it| it.to_string())?;
            let socket = TlsConnector::from(Arc::new(tls))
                .connect(name, socket)
                .await;
            let socket = socket.map_err(|error| {
                format!(
                    "the TLS handshake failed: {error}; check security.protocol, \
                     ssl.truststore.location and ssl.endpoint.identification.algorithm"
                )
            })?;
            (Connection::open(socket, client_id, RESPONSE_BYTES_MAX).await).map_err(hinted(
                "if the listener has mTLS, check ssl.keystore.location",
            ))?
        }
    };
    let (began, mut lifetime) = (Instant::now(), None);
    if let Some(login) = properties.login {
        let logged_in = connection.log_in(login, env::random()).await;
        lifetime = logged_in.map_err(hinted("check that the listener has SASL"))?;
    }
    let request = MetadataRequest {
        topics: Some(Vec::new()),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    let metadata = async {
        let version = connection.version::<MetadataRequest>(4..=12)?;
        connection.call(version, &request).await
    };
    let metadata = metadata.await;
    let metadata = metadata.map_err(hinted(
        "check that this is a broker's listener; for TLS or SASL, give a client.properties",
    ))?;
    let renew_at = lifetime.and_then(|it| began.checked_add(it / 2));
    Ok((
        Open {
            connection,
            renew_at,
        },
        metadata,
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_files_of_the_configured_directory_can_be_named() {
        let of = |name| within(Path::new("/etc/mirrors"), name).ok();
        let file = Some(PathBuf::from("/etc/mirrors/a/b"));
        assert_eq!(
            [of("a/b"), of("./a/b"), of("/etc/mirrors/a/b")],
            [(); 3].map(|()| file.clone())
        );
        for outside in [
            "../b",
            "a/../../b",
            "/etc/b",
            "/etc/mirrors2/b",
            "/etc/mirrors/../b",
        ] {
            assert_eq!(of(outside), None, "{outside}");
        }
    }

    #[test]
    fn addresses_are_read_as_kafkas_clients_do() {
        let of = |text| Address::parse(text).ok().map(|it| it.to_string());
        assert_eq!(of("SASL_SSL://b1:9093").as_deref(), Some("b1:9093"));
        assert_eq!(of("[::1]:9092").as_deref(), Some("[::1]:9092"));
        assert_eq!([of("b1"), of(":1"), of("b1:70000")], [None, None, None]);
    }
}
