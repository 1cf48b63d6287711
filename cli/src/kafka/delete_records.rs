//! `kafka-delete-records`: deletes the records of partitions below given offsets.

use std::collections::BTreeSet;

use ottla_java::properties::read_text;
use ottla_model::{Offset, PartitionIndex};
use serde::Deserialize;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-delete-records",
    about: "delete the records of partitions below an offset; -1 deletes all",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        Flag::value(
            "offset-json-file",
            "FILE",
            r#"{"partitions": [{"topic": "t", "partition": 0, "offset": 1}]} (required)"#,
        ),
    ],
    abbreviates: false,
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct File {
    version: Option<u32>,
    partitions: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    topic: String,
    partition: i32,
    offset: i64,
}

fn parse(text: &str) -> Result<Vec<Entry>, String> {
    let file: File = serde_json::from_str(text)
        .map_err(|it| format!("The offset JSON file is invalid: {it}"))?;
    if let Some(version) = file.version.filter(|it| *it != 1) {
        return Err(format!("Not supported version field value {version}"));
    }
    let mut seen = BTreeSet::new();
    for Entry {
        topic,
        partition,
        offset,
    } in &file.partitions
    {
        if !seen.insert((topic, partition)) {
            return Err(format!(
                "Offset json file contains duplicate topic partitions: {topic}-{partition}"
            ));
        }
        if *offset < -1 {
            return Err(format!("The offset of {topic}-{partition} is below -1"));
        }
    }
    Ok(file.partitions)
}

/// As in Kafka, a partition's error is printed, and does not fail the tool.
pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let entries =
        parse(&read_text(given.required("offset-json-file")?)?).map_err(CommandError::usage)?;
    let admin = connection::of_admin(&given)?.connect().await?.admin();
    print_text("Executing records delete operation\nRecords delete operation completed:\n")?;
    for Entry {
        topic,
        partition,
        offset,
    } in entries
    {
        let wanted = vec![(
            PartitionIndex(partition),
            (offset >= 0).then_some(Offset(offset)),
        )];
        let outcome: String = match admin.delete_records(&topic, wanted).await {
            Ok(trimmed) => trimmed
                .iter()
                .map(|it| format!("low_watermark: {}", it.low_watermark))
                .collect(),
            Err(error) => format!("error: {error}"),
        };
        print_text(&format!("partition: {topic}-{partition}\t{outcome}\n"))?;
    }
    Ok(())
}
