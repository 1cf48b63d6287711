//! `kafka-cluster` and `kafka-broker-api-versions`, with which health checks ask a cluster.

use std::fmt::Write as _;

use ottla_model::NodeId;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE, OR_CONTROLLERS};
use super::controllers;
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static CLUSTER: Syntax = Syntax {
    tool: "kafka-cluster",
    about: "cluster-id, list-endpoints, or unregister --id ID",
    commands: &["cluster-id", "list-endpoints", "unregister"],
    flags: &[
        BOOTSTRAP.formerly(&["b"]),
        CONFIG_FILE.formerly(&["config", "c"]),
        OR_CONTROLLERS.formerly(&["C"]),
        Flag::value("id", "ID", "The broker to unregister").formerly(&["i"]),
        Flag::switch("include-fenced-brokers", "List fenced brokers, too"),
    ],
    abbreviates: true,
};

static API_VERSIONS: Syntax = Syntax {
    tool: "kafka-broker-api-versions",
    about: "Lists the brokers with the versions of Kafka's APIs that they serve",
    commands: &[],
    flags: &[BOOTSTRAP, CONFIG_FILE],
    abbreviates: true,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&CLUSTER, arguments)? else {
        return Ok(());
    };
    let [command] = &given.commands[..] else {
        return Err(CommandError::usage(format_args!(
            "name one command: {}",
            CLUSTER.about
        )));
    };
    if given.has(OR_CONTROLLERS.name()) {
        return of_controllers(&given, command).await;
    }
    let client = connection::of_admin(&given)?.connect().await?;
    let cluster = client.cluster();
    let text = match command.as_str() {
        "cluster-id" => format!("Cluster ID: {}\n", cluster.cluster_id),
        "unregister" => {
            let id = given.required("id")?.parse();
            let id = NodeId(id.map_err(|_| CommandError::usage("--id needs the id of a broker"))?);
            client.admin().unregister_broker(id, false).await?;
            format!("Broker {id} is no longer registered.\n")
        }
        _ => {
            let row = |[id, host, port, rack, state, kind]: [&str; 6]| {
                format!("{id:<10} {host:<15} {port:<10} {rack:<10} {state:<10} {kind}\n")
            };
            let mut text = row(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"]);
            let brokers = cluster.brokers.values();
            for broker in brokers.filter(|it| !it.fenced || given.has("include-fenced-brokers")) {
                let (host, port) = broker.endpoint.rsplit_once(':').unwrap_or_default();
                let state = if broker.fenced { "fenced" } else { "unfenced" };
                text += &row([
                    &broker.node_id.to_string(),
                    host,
                    port,
                    rack(&broker.rack),
                    state,
                    "broker",
                ]);
            }
            text
        }
    };
    Ok(print_text(&text)?)
}

async fn of_controllers(given: &Given, command: &str) -> CommandResult {
    if command == "unregister" {
        return Err(CommandError::usage("unregister needs --bootstrap-server"));
    }
    let cluster = controllers::describe_cluster(&mut controllers::connect(given).await?).await?;
    if command == "cluster-id" {
        return Ok(print_text(&format!(
            "Cluster ID: {}\n",
            cluster.cluster_id
        ))?);
    }
    let width = cluster
        .brokers
        .iter()
        .map(|it| it.host.len())
        .max()
        .unwrap_or(0);
    let row = |[id, host, port, rack, kind]: [&str; 5]| {
        format!("{id:<10} {host:<width$} {port:<10} {rack:<10} {kind:<15}\n")
    };
    let mut text = row(["ID", "HOST", "PORT", "RACK", "ENDPOINT_TYPE"]);
    for it in &cluster.brokers {
        text += &row([
            &it.broker_id.to_string(),
            &it.host,
            &it.port.to_string(),
            "null",
            "controller",
        ]);
    }
    Ok(print_text(&text)?)
}

fn rack(rack: &str) -> &str {
    if rack.is_empty() { "null" } else { rack }
}

/// A version of Ottla has one table of APIs, so this program knows that of its own version.
pub async fn api_versions(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&API_VERSIONS, arguments)? else {
        return Ok(());
    };
    let client = connection::of_admin(&given)?.connect().await?;
    let apis = ottla_node::kafka_apis().map(|(key, name, versions)| match versions.into_inner() {
        (first, last) if first == last => format!("\t{name}({key}): {last} [usable: {last}]"),
        (first, last) => format!("\t{name}({key}): {first} to {last} [usable: {last}]"),
    });
    let apis = apis.collect::<Vec<_>>().join(",\n");
    let mut text = String::new();
    for broker in client.cluster().brokers.values().filter(|it| !it.fenced) {
        let other = format!("\tversion {}; use the tool of that version", broker.version);
        let apis = if broker.version == env!("CARGO_PKG_VERSION") {
            &apis
        } else {
            &other
        };
        let (endpoint, id, rack) = (&broker.endpoint, broker.node_id, rack(&broker.rack));
        // Writing to a string cannot fail.
        let _ = writeln!(
            text,
            "{endpoint} (id: {id} rack: {rack} isFenced: false) -> (\n{apis}\n)"
        );
    }
    match text.is_empty() {
        true => Err(anyhow::anyhow!("no broker serves yet").into()),
        false => Ok(print_text(&text)?),
    }
}
