//! `kafka-log-dirs`: the size of each replica in each log directory.

use ottla_kafka::messages::cluster::{DescribeLogDirsRequest, DescribeLogDirsResponse, LogDir};
use ottla_model::NodeId;
use serde_json::{Value, json};

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Syntax};
use super::wire::{Node, check};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-log-dirs",
    about: "describe the log directories of brokers, as JSON",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        Flag::switch("describe", "Describe the directories (required)"),
        Flag::value("broker-list", "ID[,…]", "Only these brokers"),
        Flag::value("topic-list", "NAME[,…]", "Only these topics"),
    ],
    abbreviates: false,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    if !given.has("describe") {
        given.required("describe")?;
    }
    let listed = |flag| {
        given
            .text(flag)
            .unwrap_or_default()
            .split(',')
            .filter(|it| !it.is_empty())
    };
    let target = connection::of_admin(&given)?;
    let cluster = target.connect().await?.cluster();
    let find = |id: &str| {
        id.parse()
            .ok()
            .and_then(|it| cluster.brokers.get(&NodeId(it)))
            .ok_or_else(|| {
                CommandError::usage(format_args!(
                    "ERROR: The given brokers do not exist from --broker-list: {id}"
                ))
            })
    };
    let mut brokers = listed("broker-list")
        .map(find)
        .collect::<CommandResult<Vec<_>>>()?;
    if brokers.is_empty() {
        brokers.extend(cluster.brokers.values().filter(|it| !it.fenced));
    }
    print_text("Querying brokers for log directories information\n")?;
    let (topics, mut described) = (Vec::from_iter(listed("topic-list")), Vec::new());
    for broker in &brokers {
        let response: DescribeLogDirsResponse = Node::at(&target, &broker.endpoint)
            .await?
            .call(4, &DescribeLogDirsRequest { topics: None })
            .await?;
        check(response.error_code, None)?;
        let dirs = Vec::from_iter(response.results.iter().map(|it| directory(it, &topics)));
        described.push(json!({"broker": broker.node_id.0, "logDirs": dirs}));
    }
    let ids = Vec::from_iter(brokers.iter().map(|it| it.node_id.to_string())).join(",");
    let all = json!({"brokers": described, "version": 1});
    Ok(print_text(&format!(
        "Received log directory information from brokers {ids}\n{all}\n"
    ))?)
}

fn directory(dir: &LogDir, topics: &[&str]) -> Value {
    let mut partitions = Vec::new();
    for topic in dir
        .topics
        .iter()
        .filter(|it| topics.is_empty() || topics.contains(&&*it.name))
    {
        partitions.extend(topic.partitions.iter().map(|it| {
            json!({
                "partition": format!("{}-{}", topic.name, it.partition_index),
                "size": it.partition_size,
                "offsetLag": it.offset_lag,
                "isFuture": it.is_future_key,
            })
        }));
    }
    let error =
        (dir.error_code != 0).then_some("org.apache.kafka.common.errors.KafkaStorageException");
    json!({"partitions": partitions, "error": error, "logDir": &*dir.log_dir})
}
