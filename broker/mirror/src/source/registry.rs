//! Connects to the schema registry of a mirror's source.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use ottla_auth::Login;
use ottla_java::Stores;
use ottla_model::name::SCHEMAS_TOPIC;
use ottla_schema_rest::{Client, Http, Socket, Url};
use ottla_shell::env;
use tokio_rustls::TlsConnector;
use tokio_rustls::rustls::ClientConfig;
use tokio_rustls::rustls::pki_types::ServerName;

use super::dial::{failed, tls};
use super::{Source, SourceError};

/// What a `client.properties` says of the registry, in the names of Confluent's serializers.
#[derive(Default)]
pub(super) struct RegistryProperties {
    url: Option<Url>,
    authorization: Option<String>,
    tls: Option<ClientConfig>,
}

impl RegistryProperties {
    /// Blocks.
    pub fn of(values: &BTreeMap<String, String>) -> anyhow::Result<RegistryProperties> {
        let own = values.iter().filter_map(|(name, it)| {
            Some((
                name.strip_prefix("schema.registry.")?.to_owned(),
                it.clone(),
            ))
        });
        let mut own: BTreeMap<_, _> = own.collect();
        let Some(url) = own.get("url") else {
            return Ok(RegistryProperties::default());
        };
        let url = Url::parse(url).map_err(anyhow::Error::msg)?;
        let get = |name: &str| own.get(name).or(values.get(name));
        let token = get("bearer.auth.token").map(|it| format!("Bearer {it}"));
        Ok(RegistryProperties {
            authorization: get("basic.auth.user.info")
                .map(|it| Http::basic(it))
                .or(token),
            tls: url
                .is_tls
                .then(|| tls(Stores::take(&mut own)))
                .transpose()?,
            url: Some(url),
        })
    }
}

impl Source {
    /// The registry that the file names, or else `url`, or else the source's own; `None` if it has
    /// none. Credentials go only to what the file names.
    pub async fn registry(&self, url: &str) -> Result<Option<Client>, SourceError> {
        let properties = self.dialer.properties().await?;
        let (url, authorization, tls) = match properties.registry {
            RegistryProperties {
                url: Some(url),
                authorization,
                tls,
            } => (url, authorization, tls),
            _ if !url.is_empty() => {
                let url = Url::parse(url).map_err(failed)?;
                let public = || tls(Stores::take(&mut BTreeMap::new()));
                let tls = match url.is_tls {
                    true => Some(
                        env::spawn_blocking(public)
                            .await
                            .map_err(failed)?
                            .map_err(failed)?,
                    ),
                    false => None,
                };
                (url, None, tls)
            }
            _ => {
                let topics = self.metadata(Some(vec![SCHEMAS_TOPIC.to_owned()])).await?;
                let has_registry = topics.get(SCHEMAS_TOPIC).is_some_and(|it| it.is_internal);
                let Some(broker) = self.in_turn().pop().filter(|_| has_registry) else {
                    return Ok(None);
                };
                let is_tls = properties.tls.is_some();
                let authorization = match properties.login {
                    Some(Login::Scram { .. }) if !is_tls => {
                        return Err(failed(
                            "without TLS, a SCRAM password is not sent to the schema registry",
                        ));
                    }
                    Some(Login::Plain { user, password } | Login::Scram { user, password, .. }) => {
                        Some(Http::basic(&format!("{user}:{}", password.expose())))
                    }
                    _ => None,
                };
                (
                    Url {
                        is_tls,
                        host: broker.host,
                        port: broker.port,
                        path: String::new(),
                    },
                    authorization,
                    properties.tls,
                )
            }
        };
        let tls = tls.map(|it| TlsConnector::from(Arc::new(it)));
        let http = Http::new(
            url,
            authorization,
            Box::new(move |url| Box::pin(connect(url, tls.clone()))),
        );
        Ok(Some(Client(Arc::new(http))))
    }
}

async fn connect(url: Url, tls: Option<TlsConnector>) -> io::Result<Box<dyn Socket>> {
    let socket = env::connect(&url.host, url.port).await?;
    let Some(tls) = tls else {
        return Ok(Box::new(socket));
    };
    let name = ServerName::try_from(url.host).map_err(io::Error::other)?;
    Ok(Box::new(tls.connect(name, socket).await?))
}
