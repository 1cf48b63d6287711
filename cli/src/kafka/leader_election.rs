//! `kafka-leader-election`: gives leadership back to preferred replicas, or to any living replica
//! where there is no leader.

use std::collections::BTreeSet;

use ottla_client::{Client, ClientError};
use ottla_model::{ErrorCode, PartitionIndex};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Given, Syntax};
use super::reassign_partitions::read_file;
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-leader-election",
    about: "elect the leaders of partitions",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE.formerly(&["admin.config"]),
        Flag::value(
            "election-type",
            "TYPE",
            "preferred: the first replica of each partition is to lead; unclean: any living \
             replica is to lead a partition without a leader, although records may be lost \
             (required)",
        ),
        Flag::value("topic", "NAME", "The topic, with --partition"),
        Flag::value("partition", "N", "The partition of the topic"),
        Flag::switch("all-topic-partitions", "All partitions that need a leader"),
        Flag::value(
            "path-to-json-file",
            "FILE",
            "The partitions, as {\"partitions\":[{\"topic\":\"t\",\"partition\":0}]}",
        ),
    ],
    abbreviates: true,
};

/// The flags of which one says what is elected.
const WHICH: [&str; 3] = ["topic", "all-topic-partitions", "path-to-json-file"];

type At = (String, i32);

/// What to elect.
#[derive(Debug, PartialEq, Eq)]
struct Wanted {
    unclean: bool,
    /// `None` means all.
    partitions: Option<BTreeSet<At>>,
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let wanted = check(&given)?;
    let client = connection::of_admin(&given)?.connect().await?;
    elect(&client, wanted).await
}

fn check(given: &Given) -> CommandResult<Wanted> {
    let required = [BOOTSTRAP.name(), "election-type"];
    let absent: Vec<_> = required.into_iter().filter(|it| !given.has(it)).collect();
    if !absent.is_empty() {
        return Err(missing(&absent));
    }
    let kind = given.required("election-type")?;
    let unclean = match kind.to_ascii_lowercase().as_str() {
        "preferred" => false,
        "unclean" => true,
        _ => {
            return Err(CommandError::usage(format_args!(
                "Cannot parse argument '{kind}' of option election-type"
            )));
        }
    };
    if WHICH.iter().filter(|flag| given.has(flag)).count() != 1 {
        return Err(CommandError::usage(format_args!(
            "One and only one of the following options is required: {}",
            WHICH.join(", ")
        )));
    }
    let partition = given.number("partition")?;
    let partitions = match (given.text("topic"), partition) {
        (Some(topic), Some(partition)) => Some(BTreeSet::from([(topic.to_owned(), partition)])),
        (Some(_), None) => return Err(missing(&["partition"])),
        (None, Some(_)) => {
            return Err(CommandError::usage(
                "Option partition is only allowed if topic is used",
            ));
        }
        (None, None) => {
            let file = given.text("path-to-json-file");
            file.map(|path| parse(&read_file(path)?)).transpose()?
        }
    };
    Ok(Wanted {
        unclean,
        partitions,
    })
}

fn missing(flags: &[&str]) -> CommandError {
    let flags = flags.join(", ");
    CommandError::usage(format_args!("Missing required option(s): {flags}"))
}

/// The partitions that a file names.
fn parse(text: &str) -> CommandResult<BTreeSet<At>> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct File {
        /// The format has only one.
        #[serde(rename = "version")]
        _version: Option<u32>,
        partitions: Option<Vec<Entry>>,
    }
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Entry {
        topic: String,
        partition: i32,
        /// After a reassignment, its plan serves as the list of partitions.
        #[serde(rename = "replicas")]
        _replicas: Option<IgnoredAny>,
        #[serde(rename = "log_dirs")]
        _log_dirs: Option<IgnoredAny>,
    }
    let file: File = serde_json::from_str(text).map_err(|error| {
        CommandError::usage(format_args!("Replica election data is not valid: {error}"))
    })?;
    let missing = "Replica election data is missing \"partitions\" field";
    let entries = file
        .partitions
        .ok_or_else(|| CommandError::usage(missing))?;
    let mut partitions = BTreeSet::new();
    for Entry {
        topic, partition, ..
    } in entries
    {
        let name = format!("{topic}-{partition}");
        if !partitions.insert((topic, partition)) {
            return Err(CommandError::usage(format_args!(
                "Replica election data contains duplicate partitions: [{name}]"
            )));
        }
    }
    Ok(partitions)
}

async fn elect(client: &Client, wanted: Wanted) -> CommandResult {
    let kind = match wanted.unclean {
        true => "UNCLEAN",
        false => "PREFERRED",
    };
    let cluster = client.cluster();
    let exists = |(topic, partition): &At| {
        let topic = cluster.topic(topic);
        topic.is_some_and(|it| it.partition(PartitionIndex(*partition)).is_some())
    };
    let named = wanted.partitions.iter().flatten().cloned();
    let (known, unknown): (Vec<At>, Vec<At>) = named.partition(exists);
    // The empty list would mean all.
    let results = match wanted.partitions.is_some() && known.is_empty() {
        true => Vec::new(),
        false => {
            let known = known.into_iter();
            let known = known.map(|(topic, partition)| (topic, PartitionIndex(partition)));
            let elected = client.admin().elect(known.collect(), wanted.unclean).await;
            elected.map_err(explained)?
        }
    };
    let (mut done, mut needless) = (Vec::new(), Vec::new());
    let missing = |(topic, partition): At| {
        let reason = match cluster.topic(&topic) {
            None => format!("there is no topic '{topic}'"),
            Some(known) => format!(
                "topic '{topic}' has no partition {partition}; it has {} partitions, counted \
                 from 0",
                known.partition_count()
            ),
        };
        (format!("{topic}-{partition}"), reason)
    };
    let mut failed: Vec<(String, String)> = unknown.into_iter().map(missing).collect();
    for result in results {
        let partition = result.partition.unwrap_or_default();
        let name = format!("{}-{}", partition.topic, partition.partition);
        match result.error {
            None => done.push(name),
            Some(error) if error.code == i32::from(ErrorCode::ElectionNotNeeded.number()) => {
                needless.push(name);
            }
            Some(error) => failed.push((name, error.message)),
        }
    }
    let mut text = String::new();
    if !done.is_empty() {
        let done = done.join(", ");
        text += &format!("Successfully completed leader election ({kind}) for partitions {done}\n");
    }
    if !needless.is_empty() {
        let needless = needless.join(", ");
        text += &format!("Valid replica already elected for partitions {needless}\n");
    }
    for (name, reason) in &failed {
        text +=
            &format!("Error completing leader election ({kind}) for partition: {name}: {reason}\n");
    }
    print_text(&text)?;
    match failed.len() {
        0 => Ok(()),
        count => Err(anyhow::anyhow!("{count} replica(s) could not be elected").into()),
    }
}

/// The error of a request that failed as a whole. What scripts may look for is on standard output,
/// as with Kafka's tool.
fn explained(error: ClientError) -> CommandError {
    let text = match error.code() {
        Some(ErrorCode::ClusterAuthorizationFailed) => "Not authorized to perform leader election",
        Some(ErrorCode::RequestTimedOut) => "Timeout waiting for election results",
        _ if matches!(error, ClientError::TimedOut { .. }) => {
            "Timeout waiting for election results"
        }
        _ => return error.into(),
    };
    match print_text(&format!("{text}\n")) {
        Ok(()) => CommandError::from(error).context(text),
        Err(closed) => closed.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(line: &str) -> Result<Wanted, String> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        let given = SYNTAX.read(&words).map_err(|error| error.to_string())?;
        check(&given).map_err(|error| error.to_string())
    }

    #[test]
    fn the_flags_say_what_is_elected() {
        let line = "--bootstrap-server b --election-type";
        let wanted = checked(&format!("{line} unclean --topic t --partition 3")).unwrap();
        let partitions = Some(BTreeSet::from([("t".to_owned(), 3)]));
        let unclean = true;
        assert_eq!(
            wanted,
            Wanted {
                unclean,
                partitions
            }
        );
        let all = checked(&format!("{line} PREFERRED --all-topic-partitions")).unwrap();
        assert_eq!((all.unclean, all.partitions), (false, None));
        for (rest, said) in [
            ("prefered --topic t", "Cannot parse argument 'prefered'"),
            ("preferred", "One and only one of"),
            (
                "preferred --topic t --all-topic-partitions",
                "One and only one of",
            ),
            (
                "preferred --topic t",
                "Missing required option(s): partition",
            ),
            (
                "preferred --all-topic-partitions --partition 1",
                "only allowed if topic is used",
            ),
        ] {
            let refused = checked(&format!("{line} {rest}")).unwrap_err();
            assert!(refused.contains(said), "{rest}: {refused}");
        }
        let missing = checked("--topic t").unwrap_err();
        assert_eq!(
            missing,
            "Missing required option(s): bootstrap-server, election-type"
        );
    }

    #[test]
    fn a_file_names_each_partition_once() {
        let one = "{\"topic\":\"t\",\"partition\":1}";
        let read = |text: String| parse(&text).map_err(|error| error.to_string());
        let partitions = read(format!("{{\"partitions\":[{one}]}}"));
        assert_eq!(partitions, Ok(BTreeSet::from([("t".to_owned(), 1)])));
        let moved = one.replace('}', ",\"replicas\":[2],\"log_dirs\":[\"any\"]}");
        let plan = read(format!("{{\"version\":1,\"partitions\":[{moved}]}}"));
        assert_eq!(plan, partitions);
        let twice = read(format!("{{\"partitions\":[{one},{one}]}}")).unwrap_err();
        assert!(twice.ends_with("duplicate partitions: [t-1]"), "{twice}");
        assert!(read("{}".to_owned()).unwrap_err().contains("is missing"));
        assert!(read("{".to_owned()).unwrap_err().contains("not valid"));
    }
}
