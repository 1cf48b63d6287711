//! Checks a node's configuration: each value, and values that depend on each other. The file's
//! values in, the checked configuration or the first problem out.

mod listeners;
mod security;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::thread::available_parallelism;
use std::time::Duration;

use ottla_broker::Machine;
use ottla_model::config::Scope;
use ottla_model::{NodeId, limits};
use ottla_platform::platform;
use ottla_tls::Files;
use tonic::metadata::AsciiMetadataValue;

use super::endpoint::Endpoint;
use super::file::{ConfigFile, RoleName};
use super::node_config::{
    Advertise, BrokerSettings, ControllerSettings, Limits, Listen, LogSettings, NodeConfig, Roles,
    TraceSettings, Voter,
};

/// A key, with its section, and what is wrong with its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub key: String,
    pub message: String,
}

fn problem<T>(key: impl Into<String>, message: impl Into<String>) -> Result<T, Problem> {
    Err(Problem {
        key: key.into(),
        message: message.into(),
    })
}

fn console(console: &super::file::ConsoleSection) -> Result<(), Problem> {
    if console.drills.as_deref() == Some(Path::new("")) {
        return problem("console.drills", "must not be empty; leave it out instead");
    }
    match console.base_path.as_deref().map(ottla_http::BasePath::new) {
        Some(Err(why)) => problem("console.base_path", why),
        _ => Ok(()),
    }
}

/// Checks the whole file. A broker with bootstrap servers need not list the controllers.
pub(super) fn check(file: &ConfigFile, has_bootstrap_servers: bool) -> Result<NodeConfig, Problem> {
    let id = node_id("node.id", file.node.id)?;
    let roles = roles(&file.node.roles)?;
    let Some(data_dir) = file.node.data_dir.clone() else {
        return problem(
            "node.data_dir",
            "is missing; name the directory where the node keeps its data",
        );
    };
    if data_dir.as_os_str().is_empty() {
        return problem("node.data_dir", "must not be empty");
    }
    let rack = file.node.rack.clone();
    if rack.as_deref() == Some("") {
        return problem("node.rack", "must not be empty; leave it out instead");
    }
    console(&file.console)?;
    let security = file.security.as_ref().map(security::check).transpose()?;
    let listeners = listeners::check(file, roles, security.as_ref())?;
    let listen = listen(file, roles, listeners[0].listen)?;
    let internal = file.advertise.internal.as_ref();
    let advertise = Advertise {
        client: listeners[0].advertise.clone(),
        internal: advertised("advertise.internal", internal, listen.internal, true)?,
    };
    let machine = machine(file)?;
    Ok(NodeConfig {
        id,
        roles,
        data_dir,
        rack,
        machine,
        advertise,
        listen,
        listeners,
        cluster: cluster_settings(file, roles)?,
        controllers: match file.controllers.is_empty() && has_bootstrap_servers {
            true => Vec::new(),
            false => voters(file, id, roles)?,
        },
        controller: controller(file)?,
        broker: broker(file, machine)?,
        log: log(file, machine)?,
        limits: client_limits(file)?,
        console: file.console.clone(),
        crl: file.tls.as_ref().and_then(|it| it.crl.clone()),
        allows_drills: file.drills.as_ref().is_some_and(|it| it.enabled),
        mirror_config_dir: file.mirrors.as_ref().map(|it| it.config_dir.clone()),
        tiered_storage: file.tiered_storage.clone(),
        traces: traces(file)?,
        security,
        kafka: None,
    })
}

/// What the file says of the machine, or else what the process may use of it.
fn machine(file: &ConfigFile) -> Result<Machine, Problem> {
    const CORES_MAX: usize = 1_024;
    let cores = match file.node.cores {
        Some(cores) => within("node.cores", cores, 1, CORES_MAX)?,
        None => available_parallelism().map_or(1, |it| it.get().min(CORES_MAX)),
    };
    let memory_bytes = match file.node.memory_bytes {
        Some(bytes) => within("node.memory_bytes", bytes, 64 << 20, 1 << 46)?,
        None => platform().memory_limit_bytes().unwrap_or(4 << 30),
    };
    Ok(Machine {
        cores,
        memory_bytes,
    })
}

fn node_id(key: &str, id: i32) -> Result<NodeId, Problem> {
    if id < 0 {
        return problem(key, format!("{id} is not a node id; use a number from 0"));
    }
    Ok(NodeId(id))
}

fn roles(names: &[RoleName]) -> Result<Roles, Problem> {
    let roles = Roles {
        controller: names.contains(&RoleName::Controller),
        broker: names.contains(&RoleName::Broker),
    };
    if !roles.controller && !roles.broker {
        return problem("node.roles", "must name \"controller\", \"broker\" or both");
    }
    Ok(roles)
}

fn listen_address(key: &str, text: &str) -> Result<SocketAddr, Problem> {
    match text.parse::<SocketAddr>() {
        Ok(address) if address.port() != 0 => Ok(address),
        _ => problem(
            key,
            format!("'{text}' is not an IP:port to listen on, such as 0.0.0.0:9092"),
        ),
    }
}

fn listen(file: &ConfigFile, roles: Roles, client: SocketAddr) -> Result<Listen, Problem> {
    let internal = listen_address("listen.internal", &file.listen.internal)?;
    let listen = Listen { client, internal };
    if roles.broker && listen.client == listen.internal {
        return problem(
            "listen.internal",
            format!(
                "must differ from listen.client ({}); clients and nodes use separate ports",
                listen.client
            ),
        );
    }
    Ok(listen)
}

fn advertised(
    key: &str,
    given: Option<&String>,
    bound: SocketAddr,
    told: bool,
) -> Result<Endpoint, Problem> {
    let Some(text) = given else {
        if told && bound.ip().is_unspecified() {
            return problem(
                key,
                format!(
                    "is missing; the node listens on every address ({bound}), so set the \
                         host:port at which others reach it"
                ),
            );
        }
        return Ok(Endpoint::from(bound));
    };
    let endpoint = endpoint(key, text)?;
    if endpoint.is_unspecified() {
        return problem(
            key,
            format!("nobody can connect to {endpoint}; name this host"),
        );
    }
    Ok(endpoint)
}

/// `[cluster]`. TOML reads a name with dots as nested tables, unless it is quoted.
fn cluster_settings(file: &ConfigFile, roles: Roles) -> Result<BTreeMap<String, String>, Problem> {
    if !roles.broker && !file.cluster.is_empty() {
        return problem("cluster", "counts only in the files of brokers");
    }
    let mut settings = BTreeMap::new();
    let mut left: Vec<_> = file
        .cluster
        .iter()
        .map(|(name, it)| (name.clone(), it))
        .collect();
    while let Some((name, value)) = left.pop() {
        if let Some(table) = value.as_table() {
            left.extend(
                table
                    .iter()
                    .map(|(part, it)| (format!("{name}.{part}"), it)),
            );
            continue;
        }
        let value = value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned);
        let checked = Scope::Cluster.check(&name, &value);
        let checked =
            checked.or_else(|error| problem(format!("cluster.{name}"), error.to_string()))?;
        settings.insert(name, checked.to_owned());
    }
    Ok(settings)
}

fn endpoint(key: &str, text: &str) -> Result<Endpoint, Problem> {
    text.parse()
        .or_else(|error: super::endpoint::EndpointError| problem(key, error.to_string()))
}

fn voters(file: &ConfigFile, id: NodeId, roles: Roles) -> Result<Vec<Voter>, Problem> {
    if file.controllers.is_empty() {
        return problem(
            "controllers",
            "is missing; list id and address of every controller as [[controllers]]",
        );
    }
    let mut voters: BTreeMap<NodeId, Endpoint> = BTreeMap::new();
    for (index, entry) in file.controllers.iter().enumerate() {
        let id_key = format!("controllers[{index}].id");
        let address_key = format!("controllers[{index}].address");
        let voter = node_id(&id_key, entry.id)?;
        let address = endpoint(&address_key, &entry.address)?;
        if address.is_unspecified() {
            return problem(
                address_key,
                format!("nobody can connect to {address}; name the host"),
            );
        }
        if let Some((other, _)) = voters.iter().find(|(_, taken)| **taken == address) {
            return problem(
                address_key,
                format!("{address} is also the address of controller {other}"),
            );
        }
        if voters.insert(voter, address).is_some() {
            return problem(id_key, format!("{voter} is listed twice; ids are unique"));
        }
    }
    match (roles.controller, voters.contains_key(&id)) {
        (true, false) => problem(
            "node.id",
            format!(
                "{id} has the role controller but is not in [[controllers]]; if the node is only a \
                 broker, set node.roles = [\"broker\"]"
            ),
        ),
        (false, true) => problem(
            "node.roles",
            format!("lacks \"controller\", although [[controllers]] lists node {id}"),
        ),
        _ => Ok(voters
            .into_iter()
            .map(|(id, address)| Voter { id, address })
            .collect()),
    }
}

/// A value that must lie within bounds.
fn within<T: PartialOrd + std::fmt::Display + Copy>(
    key: &str,
    value: T,
    min: T,
    max: T,
) -> Result<T, Problem> {
    if !(min..=max).contains(&value) {
        return problem(key, format!("{value} is out of range; use {min} to {max}"));
    }
    Ok(value)
}

/// A time that must lie within bounds, in milliseconds.
fn time(key: &str, value: u64, min: u64, max: u64) -> Result<Duration, Problem> {
    within(key, value, min, max).map(Duration::from_millis)
}

fn controller(file: &ConfigFile) -> Result<ControllerSettings, Problem> {
    let given = &file.controller;
    let heartbeat = time("controller.heartbeat_ms", given.heartbeat_ms, 10, 10_000)?;
    let key = "controller.election_timeout_ms";
    let [least, most] = given.election_timeout_ms.unwrap_or([400, 600]);
    if least >= most {
        return problem(
            key,
            format!(
                "the first ({least}) must be less than the second ({most}): each election timeout \
                 is a random time between them"
            ),
        );
    }
    let floor = given.heartbeat_ms * 2;
    if least < floor {
        return problem(
            key,
            format!("{least} is too short; use at least {floor}, twice controller.heartbeat_ms"),
        );
    }
    let session_key = "controller.session_timeout_ms";
    let session_timeout = time(session_key, given.session_timeout_ms, 100, 600_000)?;
    if given.session_timeout_ms < file.broker.beat_interval_ms.saturating_mul(2) {
        return problem(
            session_key,
            format!(
                "{} is too short; use at least twice broker.beat_interval_ms ({})",
                given.session_timeout_ms, file.broker.beat_interval_ms
            ),
        );
    }
    Ok(ControllerSettings {
        log_file_bytes: ottla_controller::LOG_FILE_BYTES,
        initial_level: ottla_metadata::LEVEL_NEWEST,
        heartbeat,
        election_timeout: time(key, least, 20, 60_000)?..=time(key, most, 20, 60_000)?,
        has_adaptive_timeouts: given.election_timeout_ms.is_none(),
        session_timeout,
        snapshot_interval_entries: within(
            "controller.snapshot_interval_entries",
            given.snapshot_interval_entries,
            100,
            10_000_000,
        )?,
    })
}

fn broker(file: &ConfigFile, machine: Machine) -> Result<BrokerSettings, Problem> {
    const DAY: u64 = 86_400_000;
    let given = &file.broker;
    Ok(BrokerSettings {
        beat_interval: time(
            "broker.beat_interval_ms",
            given.beat_interval_ms,
            10,
            60_000,
        )?,
        replica_lag_time_max: time(
            "broker.replica_lag_time_max_ms",
            given.replica_lag_time_max_ms,
            500,
            600_000,
        )?,
        threads: within(
            "broker.threads",
            given.threads.unwrap_or(machine.client_threads()),
            1,
            256,
        )?,
        producer_expiration: time(
            "broker.producer_expiration_ms",
            given.producer_expiration_ms,
            1_000,
            3_650 * DAY,
        )?,
        retention_check_interval: time(
            "broker.retention_check_interval_ms",
            given.retention_check_interval_ms,
            100,
            DAY,
        )?,
        compaction_check_interval: time(
            "broker.compaction_check_interval_ms",
            given.compaction_check_interval_ms,
            100,
            DAY,
        )?,
    })
}

fn log(file: &ConfigFile, machine: Machine) -> Result<LogSettings, Problem> {
    const GIB: u64 = 1 << 30;
    let given = &file.log;
    // With room for only one of the largest batches, a journal file would be mostly padding.
    let least = 2 * limits::ORDINARY_BATCH_BYTES_MAX as u64;
    let journal_file_bytes = within(
        "log.journal_file_bytes",
        given.journal_file_bytes,
        least,
        4 * GIB,
    )?;
    Ok(LogSettings {
        dirs: log_dirs(file)?,
        journal_file_bytes,
        checkpoint_bytes: within(
            "log.checkpoint_bytes",
            given.checkpoint_bytes,
            journal_file_bytes,
            1_024 * GIB,
        )?,
        extent_min_bytes: within("log.extent_min_bytes", given.extent_min_bytes, 0, GIB)?,
        tail_cache_bytes: within(
            "log.tail_cache_bytes",
            given.tail_cache_bytes.unwrap_or(machine.tail_cache_bytes()),
            limits::ORDINARY_BATCH_BYTES_MAX as u64,
            file.node.memory_bytes.unwrap_or(u64::MAX).min(1_024 * GIB),
        )?,
        disk_reserve_bytes: within(
            "log.disk_reserve_bytes",
            given.disk_reserve_bytes,
            0,
            1_024 * GIB,
        )?,
        erasure_deadline: time(
            "log.erasure_deadline_ms",
            given.erasure_deadline_ms,
            3_000,
            365 * 86_400_000,
        )?,
        scrub_bytes_per_second: within(
            "log.scrub_bytes_per_second",
            given.scrub_bytes_per_second,
            4_096,
            1_024 * GIB,
        )?,
        scrub_interval: time(
            "log.scrub_interval_ms",
            given.scrub_interval_ms,
            100,
            365 * 86_400_000,
        )?,
        compaction_bytes_per_second: within(
            "log.compaction_bytes_per_second",
            given
                .compaction_bytes_per_second
                .unwrap_or(machine.compaction_bytes_per_second()),
            64 << 10,
            1_024 * GIB,
        )?,
        compaction_memory_bytes: within(
            "log.compaction_memory_bytes",
            given.compaction_memory_bytes,
            64 << 10,
            16 * GIB,
        )?,
    })
}

fn log_dirs(file: &ConfigFile) -> Result<Vec<PathBuf>, Problem> {
    const KEY: &str = "log.dirs";
    let dirs = file.log.dirs.clone().unwrap_or_default();
    for (index, dir) in dirs.iter().enumerate() {
        if dir.as_os_str().is_empty() {
            return problem(KEY, "a path must not be empty");
        }
        if dirs[..index].contains(dir) {
            return problem(KEY, format!("{} is listed twice", dir.display()));
        }
        let mut others = dirs.iter().chain(&file.node.data_dir);
        if let Some(other) = others.find(|it| dir.starts_with(it.join("broker"))) {
            let (dir, other) = (dir.display(), other.display());
            return problem(KEY, format!("{dir} is among the broker's files in {other}"));
        }
    }
    Ok(dirs)
}

fn client_limits(file: &ConfigFile) -> Result<Limits, Problem> {
    let given = &file.limits;
    Ok(Limits {
        connections: within("limits.connections", given.connections, 1, 1_000_000)?,
        streams_per_connection: within(
            "limits.streams_per_connection",
            given.streams_per_connection,
            1,
            limits::STREAMS_PER_CONNECTION_MAX,
        )?,
        sasl_max_receive_bytes: within(
            "limits.sasl_max_receive_bytes",
            given.sasl_max_receive_bytes.unwrap_or(512 * 1024),
            1024,
            limits::CLIENT_MESSAGE_BYTES_MAX,
        )?,
    })
}

fn traces(file: &ConfigFile) -> Result<TraceSettings, Problem> {
    let key = "traces.endpoint";
    let collector = |text: &String| {
        let encrypted = text.strip_prefix("https://");
        let text = encrypted.map_or(text.as_str(), |it| it.trim_end_matches('/'));
        if let Some((scheme, rest)) = text.split_once("://") {
            let place = rest.trim_end_matches('/');
            let advice = match scheme {
                "http" => format!("write it without http://, as \"{place}\""),
                _ => "write host:port, or https://host:port for TLS".to_owned(),
            };
            return problem(key, format!("'{text}' is not host:port; {advice}"));
        }
        let collector = endpoint(key, text)?;
        if collector.is_unspecified() {
            return problem(
                key,
                format!("nobody can connect to {collector}; name the host"),
            );
        }
        Ok(collector)
    };
    let given = &file.traces;
    let is_tls = given.endpoint.iter().any(|it| it.starts_with("https://"));
    let files = Files {
        certificate: given.certificate.clone(),
        key: given.key.clone(),
        authorities: given.ca.clone(),
    };
    if !is_tls && files != Files::default() {
        return problem(key, "must begin with https:// if certificates are given");
    }
    let headers = given.headers.iter().flatten().map(|header| {
        let (name, value) = header.split_once('=')?;
        let mut value: AsciiMetadataValue = value.trim().parse().ok()?;
        value.set_sensitive(true);
        Some((name.trim().parse().ok()?, value))
    });
    let Some(headers) = headers.collect() else {
        return problem("traces.headers", "write each HTTP header as name=value");
    };
    Ok(TraceSettings {
        tls: is_tls.then_some(files),
        headers,
        endpoint: given.endpoint.as_ref().map(collector).transpose()?,
        sample_ratio: within("traces.sample_ratio", given.sample_ratio, 0.0, 1.0)?,
    })
}
