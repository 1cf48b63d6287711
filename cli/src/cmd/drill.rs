//! `ottla drill`: has nodes fail, and reports how long writes and reads were interrupted and
//! whether an acknowledged record was lost, duplicated or reordered.

use std::mem::ManuallyDrop;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use ottla_lab::dev::Shape;
use ottla_lab::drill::{self, DrillOptions, Report};
use ottla_views::drills::Target;

use crate::args::OutputArgs;
use crate::exit::{CommandError, CommandResult};
use crate::{output, signals};

/// Commands under `ottla drill`.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    /// Kill the active controller
    Controller(DrillArgs),
    /// Kill the broker that leads the most partitions
    Broker(DrillArgs),
    /// Pause a broker's process for longer than its session lasts
    ///
    /// The other brokers take over. Then the process continues, and must not acknowledge writes on
    /// its own
    Pause(DrillArgs),
    /// Cut a broker off from the other nodes, but not from its clients
    ///
    /// The drill starts a cluster of its own, because it forwards the connections between the nodes
    Isolate(DrillArgs),
    /// Let the disk of a broker count as full
    ///
    /// Nothing is written to the disk. Writes to the broker are refused, and reads go on. Then
    /// there is space again
    FullDisk(DrillArgs),
    /// Restart all nodes in order, each when the others are healthy, and the active controller last
    ///
    /// Fails if a client gets an error
    Rolling(DrillArgs),
    /// Kill all nodes at once, and start them again
    AllNodes(DrillArgs),
}

impl DrillCommand {
    fn parts(self) -> (Target, DrillArgs) {
        match self {
            DrillCommand::Controller(args) => (Target::Controller, args),
            DrillCommand::Broker(args) => (Target::Broker, args),
            DrillCommand::Pause(args) => (Target::Pause, args),
            DrillCommand::Isolate(args) => (Target::Isolate, args),
            DrillCommand::FullDisk(args) => (Target::FullDisk, args),
            DrillCommand::Rolling(args) => (Target::Rolling, args),
            DrillCommand::AllNodes(args) => (Target::AllNodes, args),
        }
    }
}

#[derive(Debug, Args)]
pub struct DrillArgs {
    /// How many rounds
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    times: u32,
    /// The objective in milliseconds: until every affected partition acknowledges writes again or,
    /// if none is affected, until a new controller is active; for rolling restarts, the longest
    /// pause of a writer. Exits with 3 if a round takes longer
    #[arg(long, value_name = "MS")]
    slo_ms: Option<u64>,
    /// The directory of a cluster that `ottla dev --processes --data-dir` runs; without it the
    /// drill starts one of three controllers and three brokers, and removes it afterwards
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// The client configuration, if the cluster in --data-dir is closed and was not started with
    /// --secure
    #[arg(long, env = "OTTLA_CLIENT_CONFIG", value_name = "FILE")]
    client_config: Option<PathBuf>,
    /// Start three nodes that are both controller and broker, so that both die at once
    #[arg(long, conflicts_with = "data_dir")]
    combined: bool,
    /// How many records are written per second
    #[arg(
        long,
        default_value_t = 2_000,
        value_name = "RECORDS",
        value_parser = clap::value_parser!(u32).range(12..=1_000_000)
    )]
    rate: u32,
    #[command(flatten)]
    output: OutputArgs,
}

/// Runs a drill.
pub async fn run(command: DrillCommand) -> CommandResult {
    let (target, args) = command.parts();
    let shape = if args.combined {
        Shape::Combined { nodes: 3 }
    } else {
        Shape::Isolated {
            controllers: 3,
            brokers: 3,
        }
    };
    let options = DrillOptions {
        target,
        times: args.times,
        slo: args.slo_ms.map(Duration::from_millis),
        data_dir: args.data_dir,
        client_config: args.client_config,
        shape,
        rate: args.rate,
        callbacks: super::LAB,
    };
    let mut stop = signals::stop_or_quit()?;
    let mut running = ManuallyDrop::new(Box::pin(drill::run(&options)));
    let report = tokio::select! {
        report = &mut *running => report?,
        signal = stop.wait() => {
            // Dropping the drill kills the processes of its own cluster and removes their files. In
            // a running cluster it starts what was killed, unless that stops as a whole.
            if signal != signals::QUIT {
                drop(ManuallyDrop::into_inner(running));
            }
            return Err(anyhow::anyhow!("stopped by {signal}").into());
        }
    };
    output::print(args.output.output, &report, Report::text)?;
    if report.passed() {
        Ok(())
    } else {
        Err(CommandError::condition_told("the drill failed"))
    }
}
