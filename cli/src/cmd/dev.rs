//! `ottla dev`: a cluster on this machine, until Ctrl-C.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use ottla_client::{Client, ClientError};
use ottla_lab::dev::{DevCluster, DevOptions, Manifest, Place, Ready, Shape};
use serde::Serialize;

use crate::args::OutputArgs;
use crate::duration;
use crate::exit::{CommandError, CommandResult};
use crate::output::{self, Table};
use crate::{logging, signals};

/// The address that clients use when none is given.
const DEFAULT_BOOTSTRAP: &str = "127.0.0.1:9092";

/// The cluster setting by which Kafka clients create topics.
const CREATION: &str = "auto.create.topics.enable";
const CREATION_PATIENCE: Duration = Duration::from_secs(5);

/// Options of `ottla dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Number of nodes that are both controller and broker; 3 by default
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=64))]
    nodes: Option<u16>,
    /// Number of nodes that are controllers only
    #[arg(
        long,
        value_parser = clap::value_parser!(u16).range(1..=9),
        requires = "brokers",
        conflicts_with = "nodes"
    )]
    controllers: Option<u16>,
    /// Number of nodes that are brokers only
    #[arg(
        long,
        value_parser = clap::value_parser!(u16).range(1..=64),
        requires = "controllers",
        conflicts_with = "nodes"
    )]
    brokers: Option<u16>,
    /// Keep the cluster's data in this directory, and start the cluster that is in it. Without it,
    /// all data is removed at the end
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Run each node as a separate process, which can be killed alone
    #[arg(long)]
    processes: bool,
    /// Secure a new cluster: its connections use TLS, and clients need a certificate (mTLS) or a
    /// password. The certificates are kept with the cluster
    #[arg(long)]
    secure: bool,
    /// First port of a new cluster; each node uses two. By default ports from 9092 on, or any free
    /// ports if one of them is in use. A cluster in --data-dir keeps its ports
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    base_port: Option<u16>,
    /// How long the cluster may take to become healthy, such as 30s or 2m; a bare number means
    /// seconds
    #[arg(long, default_value = "60s", value_name = "DURATION", value_parser = duration::parse)]
    timeout: Duration,
    #[command(flatten)]
    output: OutputArgs,
}

impl DevArgs {
    fn options(&self) -> DevOptions {
        let combined = self.nodes.map(|nodes| Shape::Combined { nodes });
        let isolated = self.controllers.zip(self.brokers);
        let isolated = isolated.map(|(controllers, brokers)| Shape::Isolated {
            controllers,
            brokers,
        });
        DevOptions {
            store: None,
            shape: combined.or(isolated),
            base_port: self.base_port,
            place: self
                .data_dir
                .clone()
                .map_or(Place::Temporary, Place::Directory),
            processes: self.processes,
            secure: self.secure,
            relays: BTreeMap::new(),
            allows_drills: false,
            hooks: super::server::hooks(),
            callbacks: super::LAB,
        }
    }
}

/// Starts a cluster and runs it until a signal stops it.
pub async fn run(args: DevArgs) -> CommandResult {
    let mut stop = signals::stop()?;
    let mut cluster = tokio::select! {
        cluster = DevCluster::start(args.options()) => cluster?,
        _ = stop.wait() => return Ok(()),
    };
    let ready = tokio::select! {
        ready = cluster.wait_ready(args.timeout) => ready.map(Some),
        _ = stop.wait() => Ok(None),
    };
    let outcome = match ready {
        Ok(Some(Ready { client, warnings })) => {
            let creation = topic_creation(&client).await;
            // A node that stops would wait for the client's connection to close.
            drop(client);
            for warning in warnings {
                output::note(format_args!("warning: {warning}"));
            }
            if cluster.manifest().client_config.is_none() {
                output::note(
                    "the cluster is unsecured: everybody who reaches its ports may do everything",
                );
            }
            if let Some(elsewhere) = cluster.elsewhere() {
                output::note(elsewhere);
            }
            if let Some(warning) = few_controllers(cluster.manifest().controllers()) {
                output::note(warning);
            }
            let told = tell(&args, cluster.manifest(), creation);
            match told {
                Ok(()) => until_stopped(&mut cluster, &mut stop).await,
                Err(error) => Err(error),
            }
        }
        Ok(None) => Ok(()),
        Err(error) => Err(error.into()),
    };
    logging::nodes_stop();
    output::note("stopping");
    tokio::select! {
        () = cluster.stop() => {}
        signal = stop.wait() => {
            return Err(anyhow::anyhow!("stopped at once by a second {signal}").into());
        }
    }
    if let Some(kept) = kept(&args) {
        output::note(kept);
    }
    outcome
}

async fn until_stopped(cluster: &mut DevCluster, stop: &mut signals::StopSignals) -> CommandResult {
    let mut running = cluster.manifest().nodes.len();
    loop {
        let ended = tokio::select! {
            _ = stop.wait() => return Ok(()),
            ended = cluster.wait_ended() => ended,
        };
        if cluster.drill().is_some() {
            let id = ended.id;
            output::note(format_args!(
                "a drill killed node {id}, and starts it again"
            ));
            continue;
        }
        running = running.saturating_sub(1);
        output::note(format_args!("node {} ended: {}", ended.id, ended.reason));
        let node = cluster.manifest().node(ended.id);
        match node.filter(|_| cluster.has_processes()) {
            Some(node) => output::note(format_args!(
                "  start it again: ottla server --config {}",
                node.config.display()
            )),
            None if running == 0 => {
                return Err(CommandError::from(anyhow::anyhow!("every node has ended")));
            }
            None => {}
        }
    }
}

#[derive(Debug, Serialize)]
struct Started<'a> {
    bootstrap: String,
    #[serde(flatten)]
    manifest: &'a Manifest,
}

/// Lets Kafka clients create topics by using them, as programs in development expect, unless the
/// cluster has the setting already. Returns what to say of it.
async fn topic_creation(client: &Client) -> Option<String> {
    let set = async {
        let known = client.admin().cluster_configs().await?;
        let known = known.into_iter().find(|config| config.name == CREATION);
        if known.as_ref().is_none_or(|config| !config.is_set) {
            let on = vec![(CREATION.to_owned(), "true".to_owned())];
            client.admin().alter_cluster(on, Vec::new()).await?;
            return Ok(true);
        }
        Ok::<_, ClientError>(known.is_some_and(|config| config.value == "true"))
    };
    match tokio::time::timeout(CREATION_PATIENCE, set).await {
        Ok(Ok(true)) => Some(format!(
            "Kafka clients use the same addresses, and create topics by using them ({CREATION})."
        )),
        Ok(Ok(false)) => None,
        Ok(Err(error)) => Some(format!("warning: {CREATION} could not be set: {error}")),
        Err(_) => Some(format!("warning: {CREATION} could not be set in time")),
    }
}

fn tell(args: &DevArgs, manifest: &Manifest, creation: Option<String>) -> CommandResult {
    let started = Started {
        bootstrap: manifest.bootstrap().join(","),
        manifest,
    };
    output::print(args.output.output, &started, |started| {
        table(started.manifest)
    })?;
    output::note(what_to_try(manifest));
    if let Some(creation) = creation {
        output::note(creation);
    }
    if let Some(properties) = properties_of_kafka(manifest) {
        output::note(format_args!(
            "Their properties are in {}",
            properties.display()
        ));
    }
    crate::build_kind::note_if_unoptimised();
    output::note("Ctrl-C stops the cluster.");
    Ok(())
}

/// A warning for a cluster of two controllers, both of which are needed for a majority.
fn few_controllers(controllers: usize) -> Option<&'static str> {
    (controllers == 2).then_some(
        "warning: with two controllers, metadata cannot change when either of them is down; three \
         tolerate the failure of one",
    )
}

/// Commands to paste. They name every broker, so that they work when one is down.
fn what_to_try(manifest: &Manifest) -> String {
    let bootstrap = manifest.bootstrap();
    let export = match (&manifest.client_config, bootstrap.as_slice()) {
        (Some(file), _) => {
            let file = output::shell_word(file);
            format!("  export OTTLA_CLIENT_CONFIG={file}\n")
        }
        (None, [only]) if only == DEFAULT_BOOTSTRAP => String::new(),
        (None, all) => format!("  export OTTLA_BOOTSTRAP={}\n", all.join(",")),
    };
    let scheme = match manifest.client_config {
        Some(_) => "https",
        None => "http",
    };
    let console = bootstrap.first().map_or(DEFAULT_BOOTSTRAP, String::as_str);
    format!(
        "\nTry:\n{export}  ottla topic create hello --partitions 3\n  \
         echo world | ottla produce hello\n  \
         ottla consume hello --from-beginning\n\nThe console: {scheme}://{console}/"
    )
}

/// The file for Kafka's clients, if they need one.
fn properties_of_kafka(manifest: &Manifest) -> Option<PathBuf> {
    let file = manifest.client_config.as_ref()?;
    Some(file.with_file_name("client.properties"))
}

/// Says where the cluster's data is kept and how to start it again.
fn kept(args: &DevArgs) -> Option<String> {
    let directory = args.data_dir.as_ref()?.display();
    let processes = if args.processes { " --processes" } else { "" };
    Some(format!(
        "the data is kept in {directory}; start the cluster again: \
         ottla dev{processes} --data-dir {directory}"
    ))
}

fn table(manifest: &Manifest) -> String {
    let mut table = Table::new(["NODE", "ROLES", "STATUS", "PID", "CLIENT", "INTERNAL"]);
    for node in &manifest.nodes {
        table.row([
            node.id.to_string(),
            node.roles_text().to_owned(),
            "serving".to_owned(),
            output::or_dash(node.pid),
            output::or_dash(node.client.as_ref()),
            node.internal.to_string(),
        ]);
    }
    table.render()
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ottla_lab::dev::{ManifestNode, config_file, describe};
    use ottla_node::config::{Endpoint, RoleName};

    use super::*;

    #[test]
    fn the_sizes_of_a_nodes_log_are_told_where_people_look() {
        let manifest = describe(
            Shape::Combined { nodes: 1 },
            &[(9092, 9093)],
            Path::new("d"),
        );
        let log = config_file(&manifest, &manifest.nodes[0]).log;
        let page = concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/settings.md");
        let page = std::fs::read_to_string(page).unwrap().replace('`', "");
        let program = <crate::args::Cli as clap::CommandFactory>::command();
        let dev = program.find_subcommand("dev").unwrap();
        let help = dev
            .get_long_about()
            .unwrap()
            .to_string()
            .replace(" is ", " ");
        for (key, bytes) in [
            ("journal_file_bytes", log.journal_file_bytes),
            ("checkpoint_bytes", log.checkpoint_bytes),
            ("tail_cache_bytes", log.tail_cache_bytes.unwrap()),
        ] {
            let said = format!("log.{key} {} MiB", bytes >> 20);
            assert!(
                page.contains(&said) && help.contains(&said),
                "{said}: {help}"
            );
        }
    }

    #[test]
    fn two_controllers_are_worth_a_warning() {
        assert!(few_controllers(2).is_some());
        assert_eq!([1, 3].map(few_controllers), [None, None]);
    }

    #[test]
    fn whoever_keeps_a_cluster_is_told_how_to_start_it_again() {
        let line = |line: &str| <crate::args::Cli as clap::Parser>::parse_from(line.split(' '));
        let told = |text: &str| match line(text).command {
            crate::args::Command::Dev(args) => kept(&args),
            other => panic!("{other:?}"),
        };
        assert_eq!(told("ottla dev --nodes 1"), None);
        let text = told("ottla dev --processes --nodes 1 --data-dir d").unwrap();
        assert!(
            text.contains("ottla dev --processes --data-dir d"),
            "{text}"
        );
    }

    #[test]
    fn what_is_pasted_names_every_broker() {
        let cluster = |ports: &[u16]| {
            let node = |(id, port): (i32, &u16)| ManifestNode {
                id,
                roles: vec![RoleName::Broker],
                pid: None,
                client: Some(Endpoint::loopback(*port)),
                internal: Endpoint::loopback(1),
                relay: None,
                config: PathBuf::new(),
                data_dir: PathBuf::new(),
                log: PathBuf::new(),
            };
            Manifest::new((1..).zip(ports).map(node).collect())
        };
        let mut three = cluster(&[9092, 9094, 9096]);
        let text = what_to_try(&three);
        let export = "export OTTLA_BOOTSTRAP=127.0.0.1:9092,127.0.0.1:9094,127.0.0.1:9096\n";
        assert!(text.contains(export), "{text}");
        assert!(!what_to_try(&cluster(&[9092])).contains("export"));
        let other = what_to_try(&cluster(&[9094]));
        assert!(other.contains("export OTTLA_BOOTSTRAP=127.0.0.1:9094\n"));
        three.client_config = Some("/my dir/client.toml".into());
        let closed = what_to_try(&three);
        let export = "export OTTLA_CLIENT_CONFIG='/my dir/client.toml'\n";
        assert!(closed.contains(export), "{closed}");
        assert!(!closed.contains("OTTLA_BOOTSTRAP"), "{closed}");
    }
}
