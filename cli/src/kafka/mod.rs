//! Kafka's command-line tools, with their names, flags and output, for an Ottla cluster.
//!
//! The program is a tool if it is called by its name (`kafka-topics` or `kafka-topics.sh`), or as
//! `ottla kafka-topics`. Each tool has a file, which begins with the table of its flags. Messages
//! that scripts may look for have Kafka's wording.

mod acls;
mod cluster;
mod configs;
mod connection;
mod console_consumer;
mod console_producer;
mod console_share_consumer;
mod consumer_groups;
mod consumer_perf;
mod controllers;
mod delete_records;
mod dump_log;
mod features;
mod flags;
mod get_offsets;
mod include;
mod install;
mod leader_election;
mod log_dirs;
mod metadata_quorum;
mod names;
mod producer_perf;
mod properties;
mod reassign_partitions;
mod security;
mod server_stop;
mod share_groups;
mod storage;
mod topics;
mod transactions;
mod wire;

use clap::{Args, Subcommand};

pub use self::install::{InstallArgs, install};
pub use self::names::as_command;

use self::flags::{Given, Syntax};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, print_text};

/// The tools, as commands of `ottla`.
#[derive(Debug, Subcommand)]
pub enum Tool {
    /// Kafka's tool for topics
    #[command(name = "kafka-topics")]
    Topics(Line),
    /// Kafka's tool that writes records
    #[command(name = "kafka-console-producer")]
    ConsoleProducer(Line),
    /// Kafka's tool that prints records
    #[command(name = "kafka-console-consumer")]
    ConsoleConsumer(Line),
    /// Kafka's tool that prints records as a member of a share group
    #[command(name = "kafka-console-share-consumer")]
    ConsoleShareConsumer(Line),
    /// Kafka's tool for permissions
    #[command(name = "kafka-acls")]
    Acls(Line),
    /// Kafka's tool for settings
    #[command(name = "kafka-configs")]
    Configs(Line),
    /// Kafka's tool for offsets
    #[command(name = "kafka-get-offsets")]
    GetOffsets(Line),
    /// Kafka's tool for consumer groups
    #[command(name = "kafka-consumer-groups")]
    ConsumerGroups(Line),
    /// Kafka's tool for share groups
    #[command(name = "kafka-share-groups")]
    ShareGroups(Line),
    /// Kafka's tool for the controllers' quorum
    #[command(name = "kafka-metadata-quorum")]
    MetadataQuorum(Line),
    /// Kafka's tool that moves partitions
    #[command(name = "kafka-reassign-partitions")]
    ReassignPartitions(Line),
    /// Kafka's tool for elections
    #[command(name = "kafka-leader-election")]
    LeaderElection(Line),
    /// Kafka's tool for the cluster's id and brokers
    #[command(name = "kafka-cluster")]
    Cluster(Line),
    /// Kafka's tool that lists the versions of APIs
    #[command(name = "kafka-broker-api-versions")]
    BrokerApiVersions(Line),
    /// Kafka's tool that formats directories
    #[command(name = "kafka-storage")]
    Storage(Line),
    /// Kafka's tool for log directories
    #[command(name = "kafka-log-dirs")]
    LogDirs(Line),
    /// Kafka's tool that deletes records
    #[command(name = "kafka-delete-records")]
    DeleteRecords(Line),
    /// Kafka's tool for transactions
    #[command(name = "kafka-transactions")]
    Transactions(Line),
    /// Kafka's tool for feature levels
    #[command(name = "kafka-features")]
    Features(Line),
    /// Kafka's tool that prints segment files
    #[command(name = "kafka-dump-log")]
    DumpLog(Line),
    /// Kafka's tool that stops servers
    #[command(name = "kafka-server-stop")]
    ServerStop(Line),
    /// Kafka's tool that measures a producer
    #[command(name = "kafka-producer-perf-test")]
    ProducerPerfTest(Line),
    /// Kafka's tool that measures a consumer
    #[command(name = "kafka-consumer-perf-test")]
    ConsumerPerfTest(Line),
}

/// The command line of a tool, which reads it itself.
#[derive(Debug, Args)]
#[command(hide = true, disable_help_flag = true, disable_version_flag = true)]
pub struct Line {
    /// The flags of Kafka's tool; --help lists them
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    arguments: Vec<String>,
}

/// Runs a tool. As in Kafka, every failure ends it with 1 and is told without a prefix.
pub async fn run(tool: Tool) -> CommandResult {
    let outcome = match tool {
        Tool::Topics(line) => topics::run(&line.arguments).await,
        Tool::ConsoleProducer(line) => console_producer::run(&line.arguments).await,
        Tool::ConsoleConsumer(line) => console_consumer::run(&line.arguments).await,
        Tool::ConsoleShareConsumer(line) => console_share_consumer::run(&line.arguments).await,
        Tool::Acls(line) => acls::run(&line.arguments).await,
        Tool::Configs(line) => configs::run(&line.arguments).await,
        Tool::GetOffsets(line) => get_offsets::run(&line.arguments).await,
        Tool::ConsumerGroups(line) => consumer_groups::run(&line.arguments).await,
        Tool::ShareGroups(line) => share_groups::run(&line.arguments).await,
        Tool::MetadataQuorum(line) => metadata_quorum::run(&line.arguments).await,
        Tool::ReassignPartitions(line) => reassign_partitions::run(&line.arguments).await,
        Tool::Cluster(line) => cluster::run(&line.arguments).await,
        Tool::BrokerApiVersions(line) => cluster::api_versions(&line.arguments).await,
        Tool::LogDirs(line) => log_dirs::run(&line.arguments).await,
        Tool::DeleteRecords(line) => delete_records::run(&line.arguments).await,
        Tool::Transactions(line) => transactions::run(&line.arguments).await,
        Tool::Features(line) => features::run(&line.arguments).await,
        Tool::DumpLog(line) => dump_log::run(&line.arguments),
        Tool::ServerStop(line) => server_stop::run(&line.arguments),
        Tool::ProducerPerfTest(line) => producer_perf::run(&line.arguments).await,
        Tool::ConsumerPerfTest(line) => consumer_perf::run(&line.arguments).await,
        Tool::Storage(line) => storage::run(&line.arguments),
        Tool::LeaderElection(line) => leader_election::run(&line.arguments).await,
    };
    outcome.map_err(|error| {
        if !error.told && !error.is_stdout_closed() {
            output::note(&error);
        }
        CommandError {
            exit: Exit::Failure,
            told: true,
            ..error
        }
    })
}

/// Reads the command line of a tool. `None` if it only asked for help or for the version.
fn read(syntax: &'static Syntax, arguments: &[String]) -> CommandResult<Option<Given>> {
    if arguments.is_empty() {
        output::note(syntax.help().trim_end());
        return Err(CommandError {
            told: true,
            ..CommandError::usage("there are no arguments")
        });
    }
    let given = syntax.read(arguments)?;
    if given.has("help") {
        print_text(&syntax.help())?;
        return Ok(None);
    }
    if given.has("version") {
        print_text(concat!("ottla ", env!("CARGO_PKG_VERSION"), "\n"))?;
        return Ok(None);
    }
    Ok(Some(given))
}

/// Ends the process as a signal ends Kafka's tools: with 128 and the signal's number.
fn end_by(signal: &str) -> ! {
    std::process::exit(match signal {
        "SIGINT" => 130,
        _ => 143,
    })
}
