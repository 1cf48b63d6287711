//! `ottla-operator`: runs Ottla clusters on Kubernetes.

mod authority;
mod cluster;
mod drill;
mod kubernetes;
mod listener;
mod members;
mod named_listeners;
mod names;
mod objects;
mod observed;
mod plan;
mod quorum;
mod reconcile;
mod resources;
mod rights;
mod run;
mod settings;
mod size;
mod upgrade;

use clap::{Parser, Subcommand};
use tracing_subscriber::EnvFilter;

/// Runs Ottla clusters on Kubernetes
#[derive(Debug, Parser)]
#[command(version)]
struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the operator until a signal stops it
    Run(run::RunArgs),
    /// Print the definitions of the custom resources
    Crds,
}

fn main() -> anyhow::Result<()> {
    match Args::parse().command {
        Command::Run(args) => {
            let filter = EnvFilter::try_from_default_env();
            let filter = filter.unwrap_or_else(|_| EnvFilter::new("info,kube_runtime=warn"));
            tracing_subscriber::fmt()
                .with_env_filter(filter)
                .with_writer(std::io::stderr)
                .init();
            let runtime = tokio::runtime::Runtime::new()?;
            runtime.block_on(run::run(args))
        }
        Command::Crds => {
            print!("{}", resources::definitions_text()?);
            Ok(())
        }
    }
}
