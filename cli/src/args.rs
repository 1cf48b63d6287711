//! The command line: its commands, and the options that they share.

use std::error::Error as _;
use std::num::{IntErrorKind, ParseIntError};
use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::error::ErrorKind;
use clap::{Args, CommandFactory as _, Parser, Subcommand};
use ottla_model::limits::ORDINARY_BATCH_BYTES_MAX;
use ottla_model::units;
use ottla_model::units::{parse_bytes, show_bytes};
use ottla_views::nearest::nearest;

use crate::cmd::{
    acl, bench, broker, certs, client, cluster, completion, consume, dev, drill, explain, group,
    log, metadata, mirror, produce, quorum, quota, reassign, schema, server, topic, txn, user,
};
use crate::duration;
use crate::kafka;
use crate::logging::LogFormat;
use crate::output::OutputFormat;

/// The levels of `--log-level`.
const LOG_LEVELS: [&str; 6] = ["off", "error", "warn", "info", "debug", "trace"];

/// A durable, replicated event-streaming cluster and its tools.
#[derive(Debug, Parser)]
#[command(
    name = "ottla",
    version,
    propagate_version = true,
    arg_required_else_help = true,
    after_help = units::HELP
)]
pub struct Cli {
    /// What to log to standard error: off, error, warn, info, debug, trace, or a filter such as
    /// `ottla_broker=debug`. By default the value of RUST_LOG, else info for a server and warn for
    /// other commands
    #[arg(
        long,
        global = true,
        value_name = "LEVEL",
        value_parser = log_filter,
        display_order = 900
    )]
    pub log_level: Option<String>,
    /// The form of each line of the log
    #[arg(
        long,
        global = true,
        value_enum,
        default_value_t,
        env = "OTTLA_LOG_FORMAT",
        hide_default_value = true,
        display_order = 901
    )]
    pub log_format: LogFormat,
    #[command(subcommand)]
    pub command: Command,
}

/// The commands.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Run a cluster on this machine
    ///
    /// Its nodes share the machine, so their defaults are smaller than those of a server:
    /// log.journal_file_bytes is 32 MiB, log.checkpoint_bytes 128 MiB, log.tail_cache_bytes 16 MiB,
    /// and log.disk_reserve_bytes 192 MiB for each broker, at least 512 MiB. With --data-dir these
    /// settings are in DIR/node-N/ottla.toml and can be changed there
    Dev(dev::DevArgs),
    /// Run a node
    Server(server::ServerArgs),
    /// Create, inspect, change and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Write records from standard input to a topic
    Produce(produce::ProduceArgs),
    /// Read a topic's records to standard output
    Consume(consume::ConsumeArgs),
    /// Inspect, drain and decommission brokers
    #[command(subcommand)]
    Broker(broker::BrokerCommand),
    /// Reassign partitions: move their replicas between brokers
    #[command(subcommand)]
    Partition(reassign::PartitionCommand),
    /// List the clients that are connected
    #[command(subcommand)]
    Client(client::ClientCommand),
    /// List, add, remove and explain ACLs
    #[command(subcommand)]
    Acl(acl::AclCommand),
    /// List, add and remove users that log in with a password (SASL/SCRAM and PLAIN)
    #[command(subcommand)]
    User(user::UserCommand),
    /// List, set and remove quotas, which throttle clients
    #[command(subcommand)]
    Quota(quota::QuotaCommand),
    /// Manage consumer groups and share groups, and redrive dead letters
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::TransactionCommand),
    /// Register, inspect, compare and import the schemas of the schema registry
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Copy topics from Kafka or another Ottla cluster with their offsets, and switch over
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// Inspect and change the controller quorum
    #[command(subcommand)]
    Quorum(quorum::QuorumCommand),
    /// Describe the cluster and check its health
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// Show what happened to a partition, a topic, a broker or the controllers, and why
    #[command(subcommand)]
    Explain(explain::ExplainCommand),
    /// Show what happened in the cluster, or the cluster as it was
    #[command(subcommand)]
    Metadata(metadata::MetadataCommand),
    /// Have nodes fail on purpose and measure the failover
    #[command(subcommand)]
    Drill(drill::DrillCommand),
    /// Measure the throughput and the latency of a cluster
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Make a CA, and TLS and mTLS certificates for a cluster's nodes and users
    #[command(subcommand)]
    Certs(certs::CertsCommand),
    /// Inspect the data files of a broker, or export their records
    #[command(subcommand)]
    Log(log::LogCommand),
    /// Print a completion script for a shell
    Completion(completion::CompletionArgs),
    /// Link the names of Kafka's command-line tools to this program
    ///
    /// Called as kafka-topics, kafka-console-producer, kafka-console-consumer, kafka-configs,
    /// kafka-acls, kafka-get-offsets, kafka-consumer-groups, kafka-share-groups or another of them,
    /// with or without .sh, it takes the flags of that tool. `ottla kafka-topics` does the same
    /// without a link. Files that are no links of Ottla are never replaced
    InstallKafkaTools(kafka::InstallArgs),
    #[command(flatten)]
    Kafka(kafka::Tool),
}

/// Selects the cluster.
#[derive(Debug, Clone, Args)]
pub struct ConnectArgs {
    /// Brokers to connect to first, host:port[,host:port…]; the others are found through them. By
    /// default those of the client configuration, else 127.0.0.1:9092
    #[arg(
        long,
        env = "OTTLA_BOOTSTRAP",
        value_delimiter = ',',
        value_name = "HOST:PORT"
    )]
    pub bootstrap: Vec<String>,
    /// The client configuration: a file with brokers, certificates, and who you are
    #[arg(long, env = "OTTLA_CLIENT_CONFIG", value_name = "FILE")]
    pub client_config: Option<PathBuf>,
}

/// Selects the output format.
#[derive(Debug, Clone, Copy, Args)]
pub struct OutputArgs {
    /// The format of results on standard output
    #[arg(short, long, value_enum, default_value = "table")]
    pub output: OutputFormat,
}

/// The options of commands that send requests to a cluster.
#[derive(Debug, Clone, Args)]
pub struct RequestArgs {
    #[command(flatten)]
    pub connect: ConnectArgs,
    #[command(flatten)]
    pub output: OutputArgs,
    /// How long to wait for the cluster's response, such as 500ms, 10s or 5m; a bare number means
    /// seconds
    #[arg(long, default_value = "30s", value_name = "DURATION", value_parser = duration::parse)]
    pub timeout: Duration,
}

/// A `name=value` pair.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyValue {
    pub key: String,
    pub value: String,
}

/// Parses `name=value`; the value may be empty and may hold further equals signs.
pub fn key_value(text: &str) -> Result<KeyValue, String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok(KeyValue {
            key: key.to_owned(),
            value: value.to_owned(),
        }),
        _ => Err(format!("'{text}' is not of the form name=value")),
    }
}

/// Parses `name=value` for a topic's setting. Blanks around the commas of `cleanup.policy` are left
/// out. A setting in milliseconds or bytes may have a unit; a bare number counts milliseconds or
/// bytes, as in Kafka.
pub fn topic_setting(text: &str) -> Result<KeyValue, String> {
    let KeyValue { key, value } = key_value(text)?;
    let value = ottla_views::topics::typed_setting(&key, &value)?;
    Ok(KeyValue { key, value })
}

/// Checks the filter for log lines. A single word must be a level or a module of this program: any
/// other word would match nothing and so turn logging off.
pub fn log_filter(text: &str) -> Result<String, String> {
    const PARTS: [&str; 8] = [
        "ottla", "openraft", "sled", "tonic", "h2", "hyper", "tower", "tokio",
    ];
    let is_known = |word: &str| {
        word.is_empty()
            || word.contains(['=', '['])
            || matches!(word.as_bytes(), [b'0'..=b'5'])
            || LOG_LEVELS
                .iter()
                .any(|level| level.eq_ignore_ascii_case(word))
            || PARTS.iter().any(|part| word.starts_with(part))
    };
    let Some(unknown) = text.split(',').map(str::trim).find(|word| !is_known(word)) else {
        return Ok(text.to_owned());
    };
    let hint = match nearest(&unknown.to_lowercase(), LOG_LEVELS) {
        Some(meant) => format!("did you mean {meant}?"),
        None => format!(
            "use {}, or a filter such as ottla_broker=debug",
            LOG_LEVELS.join(", ")
        ),
    };
    Err(format!("'{unknown}' is not a log level; {hint}"))
}

/// Parses the size of a batch, or of a value that must fit into one.
pub fn batch_bytes(text: &str) -> Result<usize, String> {
    let bytes = parse_bytes(text).map_err(|error| error.to_string())?;
    let fitting = usize::try_from(bytes).ok();
    let fitting = fitting.filter(|bytes| *bytes <= ORDINARY_BATCH_BYTES_MAX);
    fitting.ok_or_else(|| {
        let most = show_bytes(ORDINARY_BATCH_BYTES_MAX as u64);
        format!("{} exceeds the largest batch, {most}", show_bytes(bytes))
    })
}

/// The error for a command line in which a number is invalid, without the words of Rust's parser.
pub fn number_refused(error: &clap::Error) -> Option<String> {
    let cause: &ParseIntError = error.source()?.downcast_ref()?;
    let words = match cause.kind() {
        IntErrorKind::PosOverflow => "the number is too large",
        IntErrorKind::NegOverflow => "the number is too small",
        _ => "it is not a whole number",
    };
    let text = error.render().to_string();
    Some(text.replace(&cause.to_string(), words))
}

/// The error for a missing argument, from the command line alone. The usage text of the original
/// error would list options that the environment sets as if they were required.
pub fn missing_as_typed(error: &clap::Error) -> Option<clap::Error> {
    if error.kind() != ErrorKind::MissingRequiredArgument {
        return None;
    }
    without_connection_env(Cli::command())
        .try_get_matches()
        .err()
}

fn without_connection_env(command: clap::Command) -> clap::Command {
    let typed = |arg: clap::Arg| match arg.get_id().as_str() {
        "bootstrap" | "client_config" => arg.env(None),
        _ => arg,
    };
    command
        .mut_args(typed)
        .mut_subcommands(without_connection_env)
}

/// Parses a positive count. Zero is refused because it requests the default on the wire, which is
/// what omitting the option is for.
pub fn at_least_one<T: FromStr + PartialOrd + From<u8>>(text: &str) -> Result<T, String> {
    let count = text.parse().ok().filter(|count: &T| *count >= T::from(1));
    count.ok_or_else(|| {
        "it must be a whole number, at least 1; omit the option for the default".to_owned()
    })
}

/// Parses a positive count that may be large, such as 5000, 10k or 1M.
pub fn many(text: &str) -> Result<u64, String> {
    match units::parse_count(text) {
        Ok(0) => Err("it must be at least 1".to_owned()),
        Ok(count) => Ok(count),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::any::TypeId;

    use super::*;

    /// Every option of every command.
    fn all_options(command: &clap::Command) -> Vec<(String, clap::Arg)> {
        let own = command.get_arguments();
        let own = own.map(|arg| (format!("{} {arg}", command.get_name()), arg.clone()));
        let below = command.get_subcommands().flat_map(all_options);
        own.chain(below).collect()
    }

    #[test]
    fn a_batch_has_a_size_with_a_unit_and_a_limit() {
        assert_eq!(batch_bytes("2MiB"), Ok(2 << 20));
        assert_eq!(batch_bytes("2 mib"), Ok(2 << 20));
        assert_eq!(batch_bytes("16384"), Ok(16_384));
        let refused = batch_bytes("1GiB").unwrap_err();
        assert_eq!(refused, "1 GiB exceeds the largest batch, 8 MiB");
        assert!(batch_bytes("large").unwrap_err().contains("not a size"));
    }

    #[test]
    fn every_option_that_takes_a_duration_says_what_a_bare_number_means() {
        let mut command = Cli::command();
        command.build();
        let durations: Vec<_> = all_options(&command)
            .into_iter()
            .filter(|(_, arg)| arg.get_value_parser().type_id() == TypeId::of::<Duration>())
            .collect();
        assert!(durations.len() > 3, "{}", durations.len());
        for (name, arg) in durations {
            let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
            assert!(
                help.contains("a bare number means seconds"),
                "{name}: {help}"
            );
        }
    }

    #[test]
    fn every_argument_is_described() {
        let mut command = Cli::command();
        command.build();
        let options = all_options(&command).into_iter();
        let silent = options.filter(|(_, arg)| arg.get_help().is_none());
        // Of the command `help`, which clap adds.
        let silent: Vec<_> = silent
            .filter(|(_, arg)| arg.get_id() != "subcommand")
            .collect();
        let silent: Vec<_> = silent.iter().map(|(name, _)| name).collect();
        assert!(silent.is_empty(), "{silent:?}");
    }

    #[test]
    fn a_count_of_zero_is_refused_rather_than_taken_for_the_default() {
        for line in [
            "topic create t --partitions 0",
            "topic create t --partitions -1",
            "topic create t --replication-factor 0",
            "topic create t --replication-factor x",
            "topic alter t --partitions 0",
        ] {
            let words = ["ottla"].into_iter().chain(line.split(' '));
            let error = Cli::try_parse_from(words).expect_err(line);
            assert!(
                matches!(
                    error.kind(),
                    ErrorKind::ValueValidation | ErrorKind::UnknownArgument
                ),
                "{line}: {error}"
            );
        }
        let good = "ottla topic create t --partitions 1 --replication-factor 1";
        assert!(Cli::try_parse_from(good.split(' ')).is_ok());
    }

    #[test]
    fn the_command_line_is_consistent() {
        Cli::command().debug_assert();
    }

    #[test]
    fn an_invalid_number_is_reported_in_plain_words() {
        for (line, words) in [
            ("consume t -n x", "it is not a whole number"),
            ("topic trim t --before-offset x", "it is not a whole number"),
            ("dev --nodes x", "it is not a whole number"),
            (
                "consume t -n 99999999999999999999",
                "the number is too large",
            ),
        ] {
            let line = ["ottla"].into_iter().chain(line.split(' '));
            let error = Cli::try_parse_from(line).unwrap_err();
            let text = number_refused(&error).unwrap();
            assert!(text.contains(words) && !text.contains("digit"), "{text}");
        }
        let other = Cli::try_parse_from(["ottla", "none"]).unwrap_err();
        assert_eq!(number_refused(&other), None);
    }

    #[test]
    fn a_trim_before_a_negative_offset_says_how_to_drop_everything() {
        let line = "ottla topic trim t --before-offset -1";
        let error = Cli::try_parse_from(line.split(' ')).unwrap_err();
        let text = error.to_string();
        assert!(
            text.contains("begin at 0") && text.contains("--all"),
            "{text}"
        );
    }

    #[test]
    fn settings_take_values_with_units_and_say_what_is_wrong_with_one() {
        let value = |text: &str| topic_setting(text).map(|pair| pair.value);
        assert_eq!(value("retention.ms=1w").as_deref(), Ok("604800000"));
        assert_eq!(value("segment.bytes=64mib").as_deref(), Ok("67108864"));
        assert_eq!(value("retention.ms=-1").as_deref(), Ok("-1"));
        let both = value("cleanup.policy= compact, delete");
        assert_eq!(both.as_deref(), Ok("compact,delete"));
        let refused = value("retention.ms=soon").unwrap_err();
        assert!(
            refused.starts_with("retention.ms: 'soon' is not a duration"),
            "{refused}"
        );
    }

    #[test]
    fn an_unknown_log_level_is_refused() {
        for good in [
            "debug",
            "INFO",
            "3",
            "warn,ottla_broker=debug",
            "ottla_broker",
            "openraft",
            "[span]=info",
        ] {
            assert_eq!(log_filter(good).as_deref(), Ok(good));
        }
        let refused = log_filter("zap").unwrap_err();
        assert!(refused.contains("off, error, warn"), "{refused}");
        let refused = log_filter("warn,Debgu").unwrap_err();
        assert!(refused.contains("did you mean debug?"), "{refused}");
    }

    #[test]
    fn a_large_count_may_be_typed_in_thousands_or_millions() {
        assert_eq!(many("10k"), Ok(10_000));
        assert_eq!(many("1M"), Ok(1_000_000));
        assert!(many("0").unwrap_err().contains("at least 1"));
        assert!(many("x").unwrap_err().contains("not a count"));
    }

    #[test]
    fn pairs_split_at_the_first_equals_sign() {
        let pair = key_value("a=b=c").unwrap();
        assert_eq!((pair.key.as_str(), pair.value.as_str()), ("a", "b=c"));
        assert!(key_value("=b").is_err());
        assert!(key_value("a").is_err());
    }
}
