//! The whole cluster in one thread, from one seed: real nodes on simulated time, network and disks,
//! under workloads and faults that the seed chooses. `docs/testing.md` is its manual.

mod batch;
mod check;
mod clients;
mod coverage;
mod durability;
mod faults;
mod heal;
mod liveness;
mod plan;
mod replicas;
mod restore_points;
mod run;
mod watchdog;
mod world;

use std::num::NonZeroUsize;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Args, Parser, value_parser};
use tracing_subscriber::filter::{LevelFilter, Targets};

use batch::Batch;
use plan::{Plan, Workload};

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Simulates a whole cluster. The same seed gives the same run.
#[derive(Debug, Parser)]
enum Command {
    /// Runs many seeds, and fails if one of them finds a violation.
    Run(RunArgs),
    /// Runs one seed, and prints its faults and the logs of its nodes.
    Replay {
        seed: u64,
        /// Changes to the filter `ottla=info`, as in RUST_LOG. `ottla_sim=trace` shows the requests
        /// of the clients.
        #[arg(long)]
        log: Option<Targets>,
    },
    /// Prints the outcome of one seed as JSON.
    #[command(hide = true)]
    Outcome { seed: u64 },
}

#[derive(Debug, Args)]
struct RunArgs {
    /// The seeds to run. Without any, consecutive ones from --from.
    seeds: Vec<u64>,
    /// The first seed. By default a random one.
    #[arg(long, conflicts_with = "seeds", value_parser = value_parser!(u64).range(..1 << 63))]
    from: Option<u64>,
    /// How many seeds to run.
    #[arg(long, default_value_t = 100, conflicts_with = "seeds", value_parser = value_parser!(u64).range(1..1 << 63))]
    count: u64,
    /// Skips the seeds that lack this workload; they do not count.
    #[arg(long, conflicts_with = "seeds")]
    workload: Option<Workload>,
    /// Skips the seeds that have none of these faults; they do not count.
    #[arg(long, conflicts_with = "seeds", value_delimiter = ',')]
    fault: Vec<faults::Fault>,
    /// Skips the seeds without a liveness phase; they do not count.
    #[arg(long, conflicts_with = "seeds")]
    liveness: bool,
    /// Begins no seed after so many seconds.
    #[arg(long, value_parser = value_parser!(u64).range(1..))]
    seconds: Option<u64>,
    /// How many seeds run at a time. By default one for each core.
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// Runs each seed twice, and fails if the traces differ.
    #[arg(long)]
    twice: bool,
    /// Goes on after a violation.
    #[arg(long)]
    keep_going: bool,
    /// Prints how often each fault, workload, error code and message occurred.
    #[arg(long)]
    counters: bool,
    /// Fails if a fault, a workload or a rare path was not reached. For thousands of seeds.
    #[arg(long)]
    coverage: bool,
}

fn main() -> ExitCode {
    let command = Command::parse();
    if !cfg!(target_os = "linux") {
        eprintln!("error: the simulation replaces functions of Linux's libc, and runs only there");
        return ExitCode::from(2);
    }
    world::os::end_on_closed_pipe();
    let is_ok = match command {
        Command::Run(args) => run_batch(args),
        Command::Replay { seed, log } => {
            let outcome = run::simulate(seed, Some(with_default(log)));
            println!("seed {seed}, {}", outcome.verdict());
            outcome.violation.is_none()
        }
        Command::Outcome { seed } => {
            batch::end_with_parent();
            serde_json::to_writer(std::io::stdout(), &run::simulate(seed, None)).is_ok()
        }
    };
    if is_ok {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    }
}

fn with_default(changes: Option<Targets>) -> Targets {
    let changes = changes.unwrap_or_default();
    let level = changes.default_level();
    let usual = Targets::new().with_target("ottla", level.unwrap_or(LevelFilter::INFO));
    usual
        .with_default(level.unwrap_or(LevelFilter::OFF))
        .with_targets(changes)
}

fn is_wanted(seed: u64, args: &RunArgs) -> bool {
    world::dice::seed(seed);
    let plan = Plan::draw();
    let has_fault = args.fault.iter().any(|fault| plan.faults.contains(fault));
    args.workload.is_none_or(|it| plan.has(it))
        && (has_fault || args.fault.is_empty())
        && (plan.checks_liveness || !args.liveness)
}

fn run_batch(args: RunArgs) -> bool {
    let jobs = args.jobs.or(std::thread::available_parallelism().ok());
    let batch = Batch {
        jobs: jobs.map_or(1, NonZeroUsize::get),
        duration: args.seconds.map(Duration::from_secs),
        is_run_twice: args.twice,
        keeps_going: args.keep_going,
    };
    let summary = if args.seeds.is_empty() {
        let from = args.from.unwrap_or_else(|| rand::random_range(0..1 << 48));
        println!("seeds from {from}");
        let seeds = (from..).filter(|seed| is_wanted(*seed, &args));
        batch.run(seeds.take(usize::try_from(args.count).unwrap_or(usize::MAX)))
    } else {
        batch.run(args.seeds.into_iter())
    };
    if args.counters {
        println!("{:>7} {:>10}", "SEEDS", "TIMES");
        for (name, (seeds, times)) in &summary.counters {
            println!("{seeds:>7} {times:>10}  {name}");
        }
    }
    let mut missed = coverage::missed(&summary.counters.keys().collect::<Vec<_>>());
    missed.retain(|_| args.coverage);
    missed.iter().for_each(|it| println!("not reached: {it}"));
    println!(
        "{} seeds, {} failed; {} s simulated, {:.1} times as fast as real time on each core",
        summary.seeds,
        summary.failed.len(),
        summary.simulated.as_secs(),
        summary.simulated.as_secs_f64() / summary.real.as_secs_f64()
    );
    summary.seeds > 0 && summary.failed.is_empty() && missed.is_empty()
}
