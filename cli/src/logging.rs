//! The log on standard error: which events are written, and which are left out while the process
//! stops.

use std::io::IsTerminal as _;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};

use tracing::Level;
use tracing_subscriber::filter::dynamic_filter_fn;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer as _, Registry, fmt, reload};

use crate::exit::{CommandError, CommandResult};

/// The default filters of a server and of all other commands.
pub const OF_A_SERVER: &str = "info,openraft=error,sled=warn";
/// `ottla dev` says once that its cluster is unsecured, in place of each of its nodes.
pub const OF_A_COMMAND: &str =
    "warn,openraft=error,sled=error,ottla_node::node::security::unsecured=off";

/// Modules that log peers that do not answer. While this process stops, that is expected.
const TELL_OF_PEERS: [&str; 3] = [
    "openraft",
    "ottla_broker_replicas::isr",
    "ottla_controller::active::worker",
];

/// The form of each line.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum LogFormat {
    /// For people
    #[default]
    Text,
    /// A JSON object for programs
    Json,
}

/// The way to the filter of the process.
static FILTER: OnceLock<reload::Handle<EnvFilter, Registry>> = OnceLock::new();

/// What is logged now.
fn filter() -> String {
    let current = FILTER
        .get()
        .and_then(|filter| filter.with_current(ToString::to_string).ok());
    current.unwrap_or_default()
}

/// Logs according to another filter from now on.
fn set_filter(text: &str) -> Result<(), String> {
    let text = crate::args::log_filter(text)?;
    let filter = EnvFilter::try_new(text).map_err(|error| error.to_string())?;
    let handle = FILTER.get().ok_or("this process has no log")?;
    handle.reload(filter).map_err(|error| error.to_string())
}

/// The filter of this process, for the broker's loggers.
#[derive(Debug)]
pub struct ProcessFilter;

impl ottla_node::LogFilter for ProcessFilter {
    fn get(&self) -> String {
        filter()
    }

    fn set(&self, filter: &str) -> Result<(), String> {
        set_filter(filter)?;
        tracing::warn!(filter, "what is logged was changed");
        Ok(())
    }
}

/// Whether the nodes of this process are stopping.
static STOPPING: AtomicBool = AtomicBool::new(false);

/// From now on, peers that cannot be reached are logged at debug level only.
pub fn nodes_stop() {
    STOPPING.store(true, Ordering::Relaxed);
}

/// Starts to log to standard error. The filter is `level`, else `RUST_LOG`, else `default`.
pub fn init(level: Option<&str>, default: &str, format: LogFormat) -> CommandResult {
    let filter = match level {
        Some(level) => EnvFilter::try_new(level)
            .map_err(|error| CommandError::usage(format_args!("--log-level {level}: {error}")))?,
        None => EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new(default)),
    };
    let stderr = std::io::stderr;
    let of_use = dynamic_filter_fn(|event, _| {
        !STOPPING.load(Ordering::Relaxed) || is_news_while_stopping(event.target(), *event.level())
    });
    let lines = fmt::layer()
        .with_writer(stderr)
        // A line that cannot be written, as on a full disk, is dropped. Reporting that on the same
        // standard error would panic.
        .log_internal_errors(false)
        .with_ansi(stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none());
    let lines = match format {
        LogFormat::Text => lines.boxed(),
        LogFormat::Json => lines.json().with_ansi(false).flatten_event(true).boxed(),
    };
    let (filter, handle) = reload::Layer::new(filter);
    // The process has one log.
    let _ = FILTER.set(handle);
    tracing_subscriber::registry()
        .with(filter)
        .with(lines.with_filter(of_use))
        .init();
    Ok(())
}

fn is_news_while_stopping(target: &str, level: Level) -> bool {
    let of_peers = TELL_OF_PEERS.iter().any(|module| {
        let rest = target.strip_prefix(module);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with("::"))
    });
    // Debug output is never filtered.
    !of_peers || level >= Level::DEBUG
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stopping_process_complains_of_its_disks_and_not_of_its_peers() {
        let told = is_news_while_stopping;
        assert!(!told("openraft", Level::ERROR));
        assert!(!told("openraft::core::heartbeat::worker", Level::WARN));
        assert!(!told("ottla_broker_replicas::isr", Level::WARN));
        assert!(told("openraft::core", Level::DEBUG));
        assert!(told("ottla_broker::node", Level::WARN));
        assert!(told("openraft_elsewhere", Level::WARN));
    }
}
