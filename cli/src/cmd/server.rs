//! `ottla server`: runs a node until a signal stops it, checks its configuration, or checks whether
//! it serves.

mod health;
pub mod kafka;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use clap::{Args, Subcommand};
use ottla_lab::drill;
use ottla_node::config::{
    LogSettings, NodeConfig, Outcome, Overrides, SecuritySettings, TraceSettings,
};
use ottla_node::{Crash, Departure, Hooks, Node, check_files, described_listeners};
use serde::Serialize;
use serde_json::{Value, json};
use tracing::info;

use crate::args::OutputArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, OutputFormat};
use crate::{logging, parent, signals};

/// Where the image looks for a file.
const IMAGE_FILE: &str = "/etc/ottla/ottla.toml";
/// The exit code of a node that a drill crashes: `EX_TEMPFAIL`. Supervisors restart it.
const DRILL_EXIT_CODE: i32 = 75;

/// Options of `ottla server`.
#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub struct ServerArgs {
    #[command(subcommand)]
    command: Option<ServerCommand>,
    #[command(flatten)]
    node: NodeArgs,
    /// End together with this process, which must be the parent
    #[arg(long, value_name = "PID", hide = true)]
    die_with_parent: Option<i32>,
}

/// Commands under `ottla server`.
#[derive(Debug, Subcommand)]
enum ServerCommand {
    /// Check a configuration file and print all settings in effect
    CheckConfig(CheckArgs),
    /// Check whether the node of a configuration file serves; exits with 3 if it does not
    ///
    /// Asks only this node, on this machine, at the ports on which it listens. For health checks of
    /// containers and readiness probes. `ottla cluster health` checks the whole cluster
    Health(health::HealthArgs),
}

#[derive(Debug, Args)]
struct CheckArgs {
    #[command(flatten)]
    node: NodeArgs,
    #[command(flatten)]
    output: OutputArgs,
}

#[derive(Debug, Args)]
struct NodeArgs {
    /// The node's configuration file: TOML, or Kafka's if its name ends in .properties. Without
    /// one, the variables of Kafka's images (KAFKA_*) configure the node
    #[arg(short, long, env = "OTTLA_CONFIG", value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's data directory; overrides the file
    #[arg(long, env = "OTTLA_DATA_DIR", value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// A setting of Kafka's; overrides server.properties and variables
    #[arg(long = "override", value_name = "NAME=VALUE")]
    overrides: Vec<String>,
    /// In an image, the file need not exist, and a node without any configuration runs alone
    #[arg(long, env = "OTTLA_IN_IMAGE", hide = true)]
    in_image: bool,
}

impl NodeArgs {
    fn load(&self) -> CommandResult<NodeConfig> {
        let overrides = Overrides {
            data_dir: self.data_dir.clone(),
        };
        let usage = |error| CommandError::new(Exit::Usage, error);
        let is_missing = |it: &Path| self.in_image && it == Path::new(IMAGE_FILE) && !it.exists();
        let file = self.config.as_deref().filter(|it| !is_missing(it));
        if let Some(toml) = file.filter(|it| {
            it.extension()
                .is_none_or(|it| !it.eq_ignore_ascii_case("properties"))
        }) {
            if !self.overrides.is_empty() {
                return Err(CommandError::usage(
                    "--override is for Kafka's configuration, whose file ends in .properties",
                ));
            }
            return NodeConfig::load(toml, overrides).map_err(usage);
        }
        let sources = kafka::sources(file, self.in_image, &self.overrides);
        let config = NodeConfig::from_kafka(&sources, overrides).map_err(usage)?;
        let mut outcomes = config.kafka.iter().flat_map(|it| it.report.values());
        match self.in_image || file.is_some() || outcomes.any(|it| matches!(it, Outcome::Taken(_)))
        {
            true => Ok(config),
            false => Err(CommandError::usage(
                "--config <FILE> is missing, and no KAFKA_* variable configures the node",
            )),
        }
    }
}

/// Runs a node, or a command under `ottla server`.
pub async fn run(args: ServerArgs) -> CommandResult {
    match args.command {
        Some(ServerCommand::CheckConfig(check)) => {
            return check_config(&check.node.load()?, check.output.output);
        }
        Some(ServerCommand::Health(args)) => return health::run(args).await,
        None => {}
    }
    if let Some(pid) = args.die_with_parent {
        parent::die_with(pid)?;
    }
    serve(args.node.load()?).await
}

/// What this program offers the nodes that run in it.
pub fn hooks() -> Hooks {
    Hooks {
        log_filter: Some(Arc::new(logging::ProcessFilter)),
        follow_full_disk: Some(|cluster, node, tell| {
            Box::pin(drill::follow_full_disk(cluster, node, tell))
        }),
        console_drills: Some(drill::of_cluster),
        crash: None,
        // Without its own path, the program is looked for in PATH.
        schema_worker: Some(
            ottla_platform::platform()
                .own_program()
                .unwrap_or_else(|_| "ottla".into()),
        ),
    }
}

async fn serve(config: NodeConfig) -> CommandResult {
    let mut stop = signals::stop_or_quit()?;
    let (id, from_kafka) = (config.id, config.kafka.clone());
    from_kafka.iter().for_each(kafka::log);
    let crash = Crash(Arc::new(|| std::process::exit(DRILL_EXIT_CODE)));
    let hooks = Hooks {
        crash: Some(crash),
        ..hooks()
    };
    let node = tokio::select! {
        started = Node::start(config, hooks) => started?,
        signal = stop.wait() => {
            info!(%id, signal, "stopped before the node had started");
            return Ok(());
        }
    };
    info!(%id, "node started; it serves once it has joined the cluster");
    let failed = node.wait_failed();
    let mut departure = Departure::FromTheCluster;
    let announce = async {
        if let Some(from_kafka) = &from_kafka {
            kafka::announce(&node, id.0, from_kafka).await;
        }
        std::future::pending().await
    };
    tokio::select! {
        () = announce => {}
        reason = failed => {
            // A node that fails does not move its leaders. The others take over as soon as its
            // connections close.
            return Err(anyhow::anyhow!("node {id} failed: {reason}").into());
        }
        signal = stop.wait() => {
            info!(%id, signal, "stopping");
            logging::nodes_stop();
            if signal == signals::QUIT {
                departure = Departure::WithTheCluster;
            }
        }
    }
    tokio::select! {
        () = node.shutdown(departure) => {}
        signal = stop.wait() => {
            return Err(anyhow::anyhow!("stopped at once by a second {signal}").into());
        }
    }
    info!(%id, "stopped");
    Ok(())
}

/// All settings in effect, by key.
fn settings(config: &NodeConfig) -> Vec<(&'static str, Value)> {
    let mut settings = all_settings(config);
    let sasl_bytes = config.limits.sasl_max_receive_bytes;
    settings.push(("limits.sasl_max_receive_bytes", sasl_bytes.into()));
    settings.push(("drills.enabled", config.allows_drills.into()));
    settings.extend(trace_settings(&config.traces));
    settings.extend(config.security.iter().flat_map(security_settings));
    settings.extend(policy_settings(config));
    if let Some(links) = config.links() {
        settings.push((
            "links.controller",
            links.controller.protocol().name().into(),
        ));
        settings.extend(
            config
                .roles
                .broker
                .then(|| ("links.inter_broker", links.broker.protocol().name().into())),
        );
    }
    if config.roles.broker && (config.listeners.len() > 1 || config.kafka.is_some()) {
        settings.extend(
            described_listeners(config)
                .into_iter()
                .map(|(key, it)| (key, it.into())),
        );
    }
    let of_cluster = config
        .cluster
        .iter()
        .map(|(name, value)| format!("{name}={value}"));
    settings.extend((!config.cluster.is_empty()).then(|| ("cluster", of_cluster.collect())));
    settings.retain(|(key, _)| config.roles.broker || !is_for_brokers_only(key));
    settings
}

fn all_settings(config: &NodeConfig) -> Vec<(&'static str, Value)> {
    let store = config.tiered_storage.as_ref().map(|it| &*it.url);
    let election = &config.controller.election_timeout;
    let voters = config.controllers.iter();
    let voters = voters.map(|voter| format!("{}@{}", voter.id, voter.address));
    let mut settings = vec![
        ("node.id", config.id.0.into()),
        ("node.roles", config.roles.to_string().into()),
        ("node.data_dir", config.data_dir.to_string_lossy().into()),
        ("node.rack", config.rack.clone().into()),
        ("tiered_storage.url", store.into()),
        ("node.cores", config.machine.cores.into()),
        ("node.memory_bytes", config.machine.memory_bytes.into()),
        ("listen.client", config.listen.client.to_string().into()),
        ("listen.internal", config.listen.internal.to_string().into()),
        (
            "advertise.client",
            config.advertise.client.to_string().into(),
        ),
        (
            "advertise.internal",
            config.advertise.internal.to_string().into(),
        ),
        ("controllers", voters.collect()),
        (
            "controller.heartbeat_ms",
            millis(config.controller.heartbeat),
        ),
        (
            "controller.election_timeout_ms",
            vec![millis(*election.start()), millis(*election.end())].into(),
        ),
        (
            "controller.session_timeout_ms",
            millis(config.controller.session_timeout),
        ),
        (
            "controller.snapshot_interval_entries",
            config.controller.snapshot_interval_entries.into(),
        ),
        (
            "broker.beat_interval_ms",
            millis(config.broker.beat_interval),
        ),
        (
            "broker.replica_lag_time_max_ms",
            millis(config.broker.replica_lag_time_max),
        ),
        ("broker.threads", config.broker.threads.into()),
        (
            "broker.producer_expiration_ms",
            millis(config.broker.producer_expiration),
        ),
        (
            "broker.retention_check_interval_ms",
            millis(config.broker.retention_check_interval),
        ),
        (
            "broker.compaction_check_interval_ms",
            millis(config.broker.compaction_check_interval),
        ),
        ("limits.connections", config.limits.connections.into()),
        (
            "limits.streams_per_connection",
            config.limits.streams_per_connection.into(),
        ),
    ];
    settings.extend(log_settings(&config.log));
    settings
}

/// Whether only brokers use a setting. Controllers use `broker.beat_interval_ms`: they tell brokers
/// how often to send heartbeats.
fn is_for_brokers_only(key: &str) -> bool {
    let of_machine = ["node.cores", "node.memory_bytes"].contains(&key);
    let one = of_machine || ["listen.client", "advertise.client"].contains(&key);
    let section = ["broker.", "log.", "limits.", "tiered_storage.", "traces."];
    one || (key != "broker.beat_interval_ms" && section.iter().any(|it| key.starts_with(it)))
}

fn log_settings(log: &LogSettings) -> [(&'static str, Value); 11] {
    let dirs = log.dirs.iter().map(|it| it.display().to_string());
    [
        ("log.dirs", dirs.collect()),
        ("log.journal_file_bytes", log.journal_file_bytes.into()),
        ("log.checkpoint_bytes", log.checkpoint_bytes.into()),
        ("log.extent_min_bytes", log.extent_min_bytes.into()),
        ("log.tail_cache_bytes", log.tail_cache_bytes.into()),
        ("log.disk_reserve_bytes", log.disk_reserve_bytes.into()),
        ("log.erasure_deadline_ms", millis(log.erasure_deadline)),
        (
            "log.scrub_bytes_per_second",
            log.scrub_bytes_per_second.into(),
        ),
        ("log.scrub_interval_ms", millis(log.scrub_interval)),
        (
            "log.compaction_bytes_per_second",
            log.compaction_bytes_per_second.into(),
        ),
        (
            "log.compaction_memory_bytes",
            log.compaction_memory_bytes.into(),
        ),
    ]
}

fn trace_settings(traces: &TraceSettings) -> [(&'static str, Value); 2] {
    let scheme = if traces.tls.is_some() { "https://" } else { "" };
    let collector = traces.endpoint.as_ref().map(|it| format!("{scheme}{it}"));
    [
        ("traces.endpoint", collector.into()),
        ("traces.sample_ratio", traces.sample_ratio.into()),
    ]
}

/// What the node enforces, from whichever source it comes.
fn policy_settings(config: &NodeConfig) -> [(&'static str, Value); 4] {
    let policy = config.acl_policy();
    let acls = match (policy.enforces_acls(), policy.only_reports) {
        (true, _) => "enforced",
        (false, true) => "only logged",
        (false, false) => "not enforced",
    };
    [
        ("security.acls", acls.into()),
        (
            "security.super_users",
            policy.super_users.iter().map(ToString::to_string).collect(),
        ),
        (
            "security.open_without_rules",
            policy.opens_resources_without_rules.into(),
        ),
        (
            "tls.crl",
            config
                .crl
                .as_ref()
                .map(|it| it.display().to_string())
                .into(),
        ),
    ]
}

fn security_settings(security: &SecuritySettings) -> [(&'static str, Value); 10] {
    let file = |file: &Option<PathBuf>| {
        let shown = file.as_ref().map(|file| file.display().to_string());
        Value::from(shown)
    };
    let clients = &security.clients;
    let mapping = security.principal_mapping.as_ref().map(ToString::to_string);
    [
        ("security.mode", json!(security.mode)),
        ("security.certificate", file(&security.nodes.certificate)),
        ("security.key", file(&security.nodes.key)),
        ("security.authorities", file(&security.nodes.authorities)),
        ("security.client_certificate", file(&clients.certificate)),
        (
            "security.client_certificate_ca",
            file(&security.client_certificate_ca),
        ),
        ("security.client_tls", json!(security.client_tls)),
        (
            "security.anonymous_clients",
            security.anonymous_clients.into(),
        ),
        ("security.principal_mapping_rules", mapping.into()),
        (
            "security.tokens.issuer",
            security.tokens.as_ref().map(|it| it.issuer.clone()).into(),
        ),
    ]
}

fn millis(duration: std::time::Duration) -> Value {
    u64::try_from(duration.as_millis())
        .unwrap_or(u64::MAX)
        .into()
}

/// The output of `check-config`: all settings in effect, by key.
#[derive(Debug, Serialize)]
struct Checked {
    ok: bool,
    settings: BTreeMap<&'static str, Value>,
    /// What became of each setting of Kafka's.
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka: Option<BTreeMap<String, Outcome>>,
}

/// A setting's value as text: a list separated by commas, a missing value as a dash.
fn value_text(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(values) => {
            let texts: Vec<String> = values.iter().map(value_text).collect();
            texts.join(", ")
        }
        other => other.to_string(),
    }
}

fn check_config(config: &NodeConfig, format: OutputFormat) -> CommandResult {
    let warn = |warning| output::note(format_args!("warning: {warning}"));
    check_files(config, warn).map_err(CommandError::usage)?;
    let settings = settings(config);
    let checked = Checked {
        ok: true,
        settings: settings.iter().cloned().collect(),
        kafka: config.kafka.as_ref().map(|it| it.report.clone()),
    };
    output::print(format, &checked, |_| {
        let mut text = String::from("ok\n");
        for (key, value) in &settings {
            text.push_str(&format!("{key:<38}{}\n", value_text(value)));
        }
        text.extend(config.kafka.as_ref().map(kafka::report));
        text
    })?;
    for warning in config.kafka.iter().flat_map(|it| &it.warnings) {
        output::note(format_args!("warning: {warning}"));
    }
    if !config.controllers.is_empty() && config.controllers.len().is_multiple_of(2) {
        output::note(format_args!(
            "note: {} controllers tolerate no more failures than {}; use 3 or 5",
            config.controllers.len(),
            config.controllers.len() - 1
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn check_config_takes_output_as_every_command_does() {
        let line = "ottla server check-config --config f.toml --output json";
        assert!(Cli::try_parse_from(line.split(' ')).is_ok());
    }

    #[test]
    fn settings_are_numbers_for_programs_and_text_for_people() {
        let text = "controllers = [{ id = 1, address = \"127.0.0.1:19093\" }]\n\
                    [node]\nid = 1\nroles = [\"controller\", \"broker\"]\ndata_dir = \"d\"\n\
                    [listen]\nclient = \"127.0.0.1:19092\"\ninternal = \"127.0.0.1:19093\"\n";
        let config = NodeConfig::parse(Path::new("f"), text, Overrides::default()).unwrap();
        let settings: BTreeMap<_, _> = settings(&config).into_iter().collect();
        assert_eq!(settings["node.id"], 1);
        assert!(settings["broker.beat_interval_ms"].is_u64());
        assert_eq!(value_text(&settings["node.rack"]), "-");
        assert_eq!(value_text(&settings["controllers"]), "1@127.0.0.1:19093");
    }

    #[test]
    fn a_controller_is_not_told_what_only_brokers_have() {
        let text = "controllers = [{ id = 1, address = \"127.0.0.1:19093\" }]\n\
                    [node]\nid = 1\nroles = [\"controller\"]\ndata_dir = \"d\"\n\
                    [listen]\ninternal = \"127.0.0.1:19093\"\n";
        let config = NodeConfig::parse(Path::new("f"), text, Overrides::default()).unwrap();
        let keys: Vec<_> = settings(&config).into_iter().map(|(key, _)| key).collect();
        let expected = [
            "node.id",
            "node.roles",
            "node.data_dir",
            "node.rack",
            "listen.internal",
            "advertise.internal",
            "controllers",
            "controller.heartbeat_ms",
            "controller.election_timeout_ms",
            "controller.session_timeout_ms",
            "controller.snapshot_interval_entries",
            "broker.beat_interval_ms",
            "drills.enabled",
            "security.acls",
            "security.super_users",
            "security.open_without_rules",
            "tls.crl",
        ];
        assert_eq!(keys, expected);
    }
}
