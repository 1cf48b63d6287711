//! The flags by which every tool finds its cluster, and the settings of Kafka's clients that apply
//! to a connection.

use std::time::Duration;

use ottla_client::ClientConfig;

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
pub const CONFIG_FILE: Flag = Flag::value(
    "command-config",
    "FILE",
    "A file with settings of the client, as key=value",
);

/// How long a call may take, unless a setting says otherwise.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How to reach the cluster, by the flags and settings of a tool that only sends requests.
pub fn of_admin(given: &Given) -> CommandResult<ClientConfig> {
    let mut properties = Properties::of_client(given, None)?;
    let config = take(given, &mut properties)?;
    properties.ignore_rest();
    Ok(config)
}

/// How to reach the cluster. Takes the settings that say so.
pub fn take(given: &Given, properties: &mut Properties) -> CommandResult<ClientConfig> {
    let bootstrap = given.required(BOOTSTRAP.name())?;
    // The flag takes precedence.
    properties.take("bootstrap.servers");
    let security = security::take(properties)?;
    let timeout = properties.take_number("request.timeout.ms")?;
    let timeout = properties
        .take_number("default.api.timeout.ms")?
        .or(timeout);
    let client_id = properties.take("client.id");
    Ok(ClientConfig {
        client_id: client_id.unwrap_or_else(|| given.tool().to_owned()),
        request_timeout: timeout.map_or(REQUEST_TIMEOUT, Duration::from_millis),
        security,
        ..ClientConfig::new([bootstrap])
    })
}
