//! The `ottla` binary: parses the command line, sets up logging and the runtime, runs one command,
//! and turns its outcome into one line and an exit code.

mod access;
mod args;
mod build_kind;
mod client_file;
mod cmd;
mod confirm;
mod duration;
mod exit;
mod format;
mod groups;
mod kafka;
mod logging;
mod output;
mod parent;
mod password;
mod session;
mod signals;

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Parser;
use ottla_node::env::worker;

use crate::args::{Cli, Command};
use crate::exit::{CommandResult, Exit};

/// Batches are allocated by one thread and freed by another, which is slow in the C library.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    if std::env::args_os()
        .nth(1)
        .is_some_and(|it| it == worker::ARGUMENT)
    {
        return schema_worker();
    }
    let cli = match Cli::try_parse_from(kafka::as_command(std::env::args_os())) {
        Ok(cli) => cli,
        Err(error) => return refuse(&error),
    };
    match prepare_and_run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) if error.is_stdout_closed() => ExitCode::SUCCESS,
        Err(error) => {
            // Held until the exit, so that no other thread logs after the error.
            let _stderr = std::io::stderr().lock();
            if !error.told {
                output::note(format_args!("error: {error}"));
            }
            std::process::exit(error.exit as i32)
        }
    }
}

/// Serves the broker that has started this process.
fn schema_worker() -> ExitCode {
    let arguments = std::env::args_os()
        .skip(2)
        .map(|it| it.to_string_lossy().into_owned());
    let mut schemas = ottla_schema::worker::Worker::default();
    let answer = |job: &[u8], records: &[u8]| schemas.answer(job, records);
    match worker::serve(&Vec::from_iter(arguments), answer) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            output::note(format_args!("error: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Prints clap's message, which may be help or a version. An invalid number is explained in words.
fn refuse(error: &clap::Error) -> ExitCode {
    let again = args::missing_as_typed(error);
    let error = again.as_ref().unwrap_or(error);
    match args::number_refused(error) {
        Some(text) => output::note(text.trim_end()),
        // A closed standard output is no error.
        None => drop(error.print()),
    }
    ExitCode::from(u8::try_from(error.exit_code()).unwrap_or(Exit::Usage as u8))
}

fn prepare_and_run(cli: Cli) -> CommandResult {
    let default = match cli.command {
        Command::Server(_) => logging::OF_A_SERVER,
        _ => logging::OF_A_COMMAND,
    };
    logging::init(cli.log_level.as_deref(), default, cli.log_format)?;
    // One busy connection has more throughput on a single thread than on a work-stealing pool.
    // Nodes have threads of their own.
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .context("cannot start the runtime")?;
    let outcome = runtime.block_on(run(cli.command));
    // A blocked read of standard input must not keep the process alive.
    runtime.shutdown_background();
    outcome
}

async fn run(command: Command) -> CommandResult {
    match command {
        Command::Dev(args) => cmd::dev::run(args).await,
        Command::Server(args) => cmd::server::run(args).await,
        Command::Topic(command) => cmd::topic::run(command).await,
        Command::Produce(args) => cmd::produce::run(args).await,
        Command::Consume(args) => cmd::consume::run(args).await,
        Command::Broker(command) => cmd::broker::run(command).await,
        Command::Partition(command) => cmd::reassign::run(command).await,
        Command::Client(command) => cmd::client::run(command).await,
        Command::Acl(command) => cmd::acl::run(command).await,
        Command::User(command) => cmd::user::run(command).await,
        Command::Quota(command) => cmd::quota::run(command).await,
        Command::Group(command) => cmd::group::run(command).await,
        Command::Txn(command) => cmd::txn::run(command).await,
        Command::Schema(command) => cmd::schema::run(command).await,
        Command::Mirror(command) => cmd::mirror::run(command).await,
        Command::Quorum(command) => cmd::quorum::run(command).await,
        Command::Cluster(command) => cmd::cluster::run(command).await,
        Command::Explain(command) => cmd::explain::run(command).await,
        Command::Metadata(command) => cmd::metadata::run(command).await,
        Command::Drill(command) => cmd::drill::run(command).await,
        Command::Bench(command) => cmd::bench::run(command).await,
        Command::Certs(command) => cmd::certs::run(&command),
        Command::Log(command) => cmd::log::run(&command).await,
        Command::Completion(args) => cmd::completion::run(&args),
        Command::InstallKafkaTools(args) => kafka::install(&args),
        Command::Kafka(tool) => kafka::run(tool).await,
    }
}
