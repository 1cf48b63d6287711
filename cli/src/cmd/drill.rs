//! `ottla drill`: has nodes fail, and reports how long writes and reads were interrupted and
//! whether an acknowledged record was lost, duplicated or reordered.

use std::fs::{self, File};
use std::mem::ManuallyDrop;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use ottla_lab::dev::Shape;
use ottla_lab::drill::{
    self, Choice, DeployedDrill, DeployedOptions, DrillOptions, DrillPlan, Report,
};
use ottla_views::drills::Target;

use crate::args::{ConnectArgs, OutputArgs};
use crate::cmd::backup;
use crate::confirm::confirm;
use crate::exit::{CommandError, CommandResult};
use crate::{duration, output, session, signals};

/// The heading of the options that need `--bootstrap`.
const DEPLOYED: &str = "On a deployed cluster";
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Commands under `ottla drill`.
#[derive(Debug, Subcommand)]
pub enum DrillCommand {
    #[command(flatten)]
    Fault(FaultCommand),
    /// Restore a backup into a scratch cluster on this machine, and read all of its records
    ///
    /// Nothing is written to the object store. Exits with 3 if a part cannot be read
    Restore(backup::DrillArgs),
}

#[derive(Debug, Subcommand)]
pub enum FaultCommand {
    /// Kill the active controller
    Controller(DrillArgs),
    /// Kill the broker that leads the most partitions
    Broker(DrillArgs),
    /// Pause a broker for longer than the session timeout
    ///
    /// The other brokers take over. Then the broker continues, and must not acknowledge writes on
    /// its own
    Pause(DrillArgs),
    /// Cut a broker off from the other nodes, but not from its clients
    ///
    /// Without --bootstrap the drill starts a cluster of its own, because it forwards the
    /// connections between the nodes
    Isolate(DrillArgs),
    /// Add 500 ms to each disk sync of a broker, which must step aside and return
    SlowDisk(DrillArgs),
    /// Let the disk syncs of a broker hang; the broker must step aside and return
    HungDisk(DrillArgs),
    /// Add 500 ms to the round trips between a broker and the other nodes; the broker must step
    /// aside and return
    SlowLink(DrillArgs),
    /// Crash all brokers and controllers of a rack at once; needs --bootstrap
    Rack(DrillArgs),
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

impl FaultCommand {
    fn parts(self) -> (Target, DrillArgs) {
        match self {
            FaultCommand::Controller(args) => (Target::Controller, args),
            FaultCommand::Broker(args) => (Target::Broker, args),
            FaultCommand::Pause(args) => (Target::Pause, args),
            FaultCommand::Isolate(args) => (Target::Isolate, args),
            FaultCommand::SlowDisk(args) => (Target::SlowDisk, args),
            FaultCommand::HungDisk(args) => (Target::HungDisk, args),
            FaultCommand::SlowLink(args) => (Target::SlowLink, args),
            FaultCommand::Rack(args) => (Target::Rack, args),
            FaultCommand::FullDisk(args) => (Target::FullDisk, args),
            FaultCommand::Rolling(args) => (Target::Rolling, args),
            FaultCommand::AllNodes(args) => (Target::AllNodes, args),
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
    /// The client configuration, for a secured cluster: one at --bootstrap, or one in --data-dir
    /// that was not started with --secure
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
    /// Also write the report to this file: as self-contained HTML, or as JSON if the name ends
    /// with .json. May be repeated
    #[arg(long, value_name = "FILE")]
    report: Vec<PathBuf>,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    deployed: DeployedArgs,
}

#[derive(Debug, Args)]
#[command(next_help_heading = DEPLOYED)]
struct DeployedArgs {
    /// Drill the running cluster of these brokers. Its nodes need drills.enabled, and you need
    /// Alter on the cluster. OTTLA_BOOTSTRAP is ignored
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "HOST:PORT",
        value_parser = clap::builder::NonEmptyStringValueParser::new(),
        conflicts_with_all = ["data_dir", "combined"]
    )]
    bootstrap: Vec<String>,
    /// For a fault of one broker: the broker that fails in every round, instead
    /// of the one that leads the most partitions
    #[arg(long, value_name = "ID", requires = "bootstrap")]
    node: Option<i32>,
    /// For rack: the one that fails in every round, instead of that which leads the most partitions
    #[arg(long, value_name = "NAME", requires = "bootstrap")]
    rack: Option<String>,
    /// How long the fault lasts. By default, a pause or an isolation lasts 2 s more than the
    /// session timeout, and a fault of a disk or link 15 s; a bare number means seconds
    #[arg(long, value_parser = duration::parse, requires = "bootstrap")]
    duration: Option<Duration>,
    /// How long the cluster may take to be healthy after each fault; a bare number means seconds
    #[arg(long, default_value = "10m", value_name = "DURATION", value_parser = duration::parse)]
    healthy_timeout: Duration,
    /// Only check and show the plan
    #[arg(long, requires = "bootstrap")]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, requires = "bootstrap")]
    yes: bool,
}

impl DeployedArgs {
    fn named(&self, target: Target) -> CommandResult<Option<Choice>> {
        let flags = [
            (
                "--node",
                self.node.is_some(),
                target.has_duration() || target == Target::Broker,
            ),
            ("--rack", self.rack.is_some(), target == Target::Rack),
            ("--duration", self.duration.is_some(), target.has_duration()),
        ];
        if let Some((flag, ..)) = flags
            .iter()
            .find(|(_, is_set, applies)| *is_set && !applies)
        {
            let reason = format!("{flag} does not apply to `ottla drill {}`", target.name());
            return Err(CommandError::usage(reason));
        }
        let rack = self.rack.clone().map(Choice::Rack);
        Ok(self.node.map(Choice::Node).or(rack))
    }
}

/// Runs a drill.
pub async fn run(command: DrillCommand) -> CommandResult {
    let (target, args) = match command {
        DrillCommand::Fault(it) => it.parts(),
        DrillCommand::Restore(args) => return backup::drill(args).await,
    };
    args.report.iter().try_for_each(|it| check_writable(it))?;
    let report = match args.deployed.bootstrap.is_empty() {
        true => run_locally(target, &args).await?,
        false => {
            let drill = plan(target, &args).await?;
            if args.deployed.dry_run {
                return Ok(output::print(
                    args.output.output,
                    &drill.plan,
                    DrillPlan::text,
                )?);
            }
            run_deployed(drill, args.deployed.yes).await?
        }
    };
    let written = args.report.iter().try_for_each(|it| write(it, &report));
    output::print(args.output.output, &report, Report::text)?;
    written?;
    if report.passed() {
        Ok(())
    } else {
        Err(CommandError::condition_told("the drill failed"))
    }
}

fn write(file: &Path, report: &Report) -> anyhow::Result<()> {
    let text = match file
        .extension()
        .is_some_and(|it| it.eq_ignore_ascii_case("json"))
    {
        true => serde_json::to_string_pretty(report)? + "\n",
        false => report.html(),
    };
    fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}

/// Fails before any node does. Leaves the file as it is, or absent.
fn check_writable(file: &Path) -> CommandResult {
    let checked = match file.exists() {
        true => File::options().append(true).open(file).map(drop),
        false => File::create_new(file).and_then(|_| fs::remove_file(file)),
    };
    checked
        .map_err(|error| CommandError::usage(format!("cannot write {}: {error}", file.display())))
}

async fn plan(target: Target, args: &DrillArgs) -> CommandResult<DeployedDrill> {
    let options = DeployedOptions {
        target,
        times: args.times,
        slo: args.slo_ms.map(Duration::from_millis),
        rate: args.rate,
        named: args.deployed.named(target)?,
        duration: args.deployed.duration,
        healthy_timeout: args.deployed.healthy_timeout,
        progress: super::LAB.progress,
    };
    let connect = ConnectArgs {
        bootstrap: args.deployed.bootstrap.clone(),
        client_config: args.client_config.clone(),
    };
    let config = session::connect(&connect, REQUEST_TIMEOUT)
        .await?
        .config()
        .clone();
    Ok(DeployedDrill::plan(config, options).await?)
}

async fn run_deployed(drill: DeployedDrill, is_confirmed: bool) -> CommandResult<Report> {
    output::note(drill.plan.text().trim_end());
    if !is_confirmed {
        confirm("Run the drill?", "nodes of this cluster will fail")?;
    }
    let mut stop = signals::stop_or_quit()?;
    let is_interrupted = AtomicBool::new(false);
    let signals = async {
        let signal = stop.wait().await;
        is_interrupted.store(true, Ordering::Relaxed);
        output::note(format_args!(
            "{signal}: no further fault; the audit follows once the cluster is healthy. Repeat it \
             to exit at once"
        ));
        stop.wait().await
    };
    tokio::select! {
        report = drill.run(&is_interrupted) => Ok(report?),
        signal = signals => Err(anyhow::anyhow!(
            "stopped by {signal}; the fault and the drill's lease end by themselves"
        ).into()),
    }
}

/// The verdict on a scratch cluster must not be mistaken for one on the configured cluster.
fn refuse_other_cluster(args: &DrillArgs) -> CommandResult {
    let (Some(file), None) = (&args.client_config, &args.data_dir) else {
        return Ok(());
    };
    let brokers = session::client_settings(file)?.bootstrap.join(",");
    if brokers.is_empty() {
        return Ok(());
    }
    Err(CommandError::usage(format!(
        "the client configuration {} names a cluster, but without --bootstrap the drill starts a \
         scratch cluster. To drill that cluster, add --bootstrap {brokers}. For a scratch cluster, \
         omit --client-config and unset OTTLA_CLIENT_CONFIG",
        file.display()
    )))
}

async fn run_locally(target: Target, args: &DrillArgs) -> CommandResult<Report> {
    refuse_other_cluster(args)?;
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
        data_dir: args.data_dir.clone(),
        client_config: args.client_config.clone(),
        shape,
        rate: args.rate,
        callbacks: super::LAB,
    };
    let mut stop = signals::stop_or_quit()?;
    let mut running = ManuallyDrop::new(Box::pin(drill::run(&options)));
    tokio::select! {
        report = &mut *running => Ok(report?),
        signal = stop.wait() => {
            // Dropping the drill kills the processes of its own cluster and removes their files. In
            // a running cluster it starts what was killed, unless that stops as a whole.
            if signal != signals::QUIT {
                drop(ManuallyDrop::into_inner(running));
            }
            Err(anyhow::anyhow!("stopped by {signal}").into())
        }
    }
}
