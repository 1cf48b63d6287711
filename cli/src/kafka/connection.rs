//! The flags by which every tool finds its cluster, and the settings of Kafka's clients that apply
//! to a connection.

use std::time::Duration;

use ottla_auth::Login;
use ottla_client::{Client, ClientConfig, ClientError, Proxy};
use ottla_tls::HostNames;

use super::flags::{Flag, Given};
use super::properties::Properties;
use super::security;
use crate::exit::CommandResult;

pub const BOOTSTRAP: Flag = Flag::value(
    "bootstrap-server",
    "HOST:PORT[,…]",
    "The brokers to connect to first (required)",
);
pub const CONTROLLERS: Flag = Flag::refused(
    "bootstrap-controller",
    "name brokers with --bootstrap-server",
);
/// For the tools that a controller listener serves.
pub const OR_CONTROLLERS: Flag = Flag::value(
    "bootstrap-controller",
    "HOST:PORT[,…]",
    "The controllers to connect to, in place of brokers",
);
pub const CONFIG_FILE: Flag = Flag::value(
    "command-config",
    "FILE",
    "A file with settings of the client, as key=value",
);

/// How long a call may take, unless a setting says otherwise.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How to reach the cluster.
pub struct Target {
    pub client: ClientConfig,
    pub host_names: HostNames,
    /// The SASL login, for Kafka's protocol.
    pub login: Option<Login>,
}

impl Target {
    pub async fn connect(&self) -> Result<Client, ClientError> {
        let proxy = Proxy {
            host_names: self.host_names,
            ..Proxy::default()
        };
        Client::connect_as_proxy(self.client.clone(), proxy).await
    }
}

/// Like [`of_admin`], for a tool with [`OR_CONTROLLERS`].
pub fn of_any_node(given: &Given) -> CommandResult<Target> {
    given.excludes(BOOTSTRAP.name(), &[OR_CONTROLLERS.name()])?;
    let bootstrap = given
        .text(OR_CONTROLLERS.name())
        .map_or_else(|| given.required(BOOTSTRAP.name()), Ok)?;
    // The file may be a controller's whole configuration, so other settings get no warning.
    at(bootstrap, given, &mut Properties::of_client(given, None)?)
}

/// How to reach the cluster, by the flags and settings of a tool that only sends requests.
pub fn of_admin(given: &Given) -> CommandResult<Target> {
    let mut properties = Properties::of_client(given, None)?;
    let config = take(given, &mut properties)?;
    properties.ignore_rest();
    Ok(config)
}

/// How to reach the cluster. Takes the settings that say so.
pub fn take(given: &Given, properties: &mut Properties) -> CommandResult<Target> {
    at(given.required(BOOTSTRAP.name())?, given, properties)
}

/// Like [`take`], with these first addresses.
pub fn at(bootstrap: &str, given: &Given, properties: &mut Properties) -> CommandResult<Target> {
    // The flag takes precedence.
    properties.take("bootstrap.servers");
    let security::Secured {
        security,
        host_names,
        login,
    } = security::take(properties)?;
    let timeout = properties.take_number("request.timeout.ms")?;
    let timeout = properties
        .take_number("default.api.timeout.ms")?
        .or(timeout);
    let client_id = properties.take("client.id");
    let client = ClientConfig {
        client_id: client_id.unwrap_or_else(|| given.tool().to_owned()),
        request_timeout: timeout.map_or(REQUEST_TIMEOUT, Duration::from_millis),
        security,
        ..ClientConfig::new([bootstrap])
    };
    Ok(Target {
        client,
        host_names,
        login,
    })
}
