//! `kafka-console-consumer`: prints the records of a topic. Without `--group`, it reads all
//! partitions and commits nothing.

pub mod message;

use std::time::Duration;

use ottla_client::{Client, StartPosition};
use ottla_views::position::{Position, Span, Spans};

use self::message::Message;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Given, Syntax};
use super::properties::Properties;
use crate::cmd::consume::member::{self, Membership};
use crate::cmd::consume::{self, Format, Wanted};
use crate::exit::{CommandError, CommandResult};
use crate::output;

pub const MAX_MESSAGES: Flag = Flag::value("max-messages", "N", "Stop after this many records");
pub const TIMEOUT_MS: Flag = Flag::value(
    "timeout-ms",
    "MS",
    "Stop when no record has arrived for this long",
);

static SYNTAX: Syntax = Syntax {
    tool: "kafka-console-consumer",
    about: "print the records of a topic until Ctrl-C",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE.formerly(&["consumer.config"]),
        Flag::value("command-property", "KEY=VALUE", "A setting of the client")
            .formerly(&["consumer-property"])
            .repeated(),
        Flag::value("topic", "NAME", "The topic (required)"),
        Flag::refused("include", "name one topic with --topic"),
        Flag::refused("whitelist", "name one topic with --topic"),
        Flag::value(
            "group",
            "NAME",
            "Read as a member of this consumer group; by default without a group",
        ),
        Flag::value("partition", "N", "Read only this partition"),
        Flag::value(
            "offset",
            "OFFSET",
            "With --partition: where to start; a number, earliest or latest (the default)",
        ),
        Flag::switch(
            "from-beginning",
            "Start with the oldest record, not with new ones",
        ),
        MAX_MESSAGES,
        TIMEOUT_MS,
        message::FORMATTER,
        message::FORMATTER_PROPERTY,
        message::FORMATTER_CONFIG,
        message::KEY_DESERIALIZER,
        message::VALUE_DESERIALIZER,
        Flag::switch(
            "skip-message-on-error",
            "Continue after a record of another type",
        ),
        Flag::value(
            "isolation-level",
            "LEVEL",
            "read_committed to leave out the records of aborted transactions and wait for open \
             ones, or read_uncommitted",
        ),
        Flag::refused("enable-systest-events", "it is only for the tests of Kafka"),
    ],
    abbreviates: false,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let Settings {
        config,
        is_earliest,
        read_committed,
        group,
    } = client_settings(&given)?;
    let mut wanted = wanted(&given, is_earliest)?;
    wanted.read_committed = read_committed;
    let message = Message::of(&given)?;
    let client = config.connect().await?;
    let skips = given.has("skip-message-on-error");
    let format = format(&client, message, skips, &wanted.topic).await?;
    if let Some(group) = group {
        let (printed, outcome) =
            member::run(&client, membership(group, wanted), format.into()).await;
        processed(printed);
        return outcome;
    }
    let mut stop = crate::signals::stop()?;
    let mut reading = consume::open(&client, wanted, format.into()).await?;
    let outcome = tokio::select! {
        outcome = output::while_read(reading.run()) => outcome,
        signal = stop.wait() => {
            processed(reading.printed);
            super::end_by(signal)
        }
    };
    processed(reading.printed);
    outcome
}

pub fn processed(count: u64) {
    output::note(format_args!("Processed a total of {count} messages"));
}

/// What to read as a member of a group.
fn membership(group: String, wanted: Wanted) -> Membership {
    let is_earliest = matches!(&wanted.spans, Spans::All(span) if span.from == Position::Earliest);
    Membership {
        group,
        topic: wanted.topic,
        start: match is_earliest {
            true => StartPosition::Earliest,
            false => StartPosition::Latest,
        },
        max_messages: wanted.max_messages,
        timeout: wanted.timeout,
        read_committed: wanted.read_committed,
        reports: false,
    }
}

/// What the settings of a client ask for.
struct Settings {
    /// How to reach the cluster.
    config: connection::Target,
    /// Whether to begin with the oldest record.
    is_earliest: bool,
    read_committed: bool,
    group: Option<String>,
}

fn client_settings(given: &Given) -> CommandResult<Settings> {
    let mut properties = Properties::of_client(given, Some("command-property"))?;
    let config = connection::take(given, &mut properties)?;
    let group = properties.take("group.id");
    let group = given.text("group").map(str::to_owned).or(group);
    if group.is_some() && given.has("partition") {
        return Err(CommandError::usage(
            "Options group and partition cannot be specified together.",
        ));
    }
    let reset = properties.take("auto.offset.reset");
    let is_earliest = match reset.as_deref() {
        None => false,
        Some("earliest") => true,
        Some("latest") if !given.has("from-beginning") => false,
        Some("latest") => {
            return Err(CommandError::usage(
                "Can't simultaneously specify --from-beginning and 'auto.offset.reset=latest', \
                 please remove one option",
            ));
        }
        Some(other) => {
            return Err(CommandError::usage(format_args!(
                "auto.offset.reset cannot be '{other}'; use earliest or latest"
            )));
        }
    };
    // A member always commits what it printed.
    properties.take("enable.auto.commit");
    let level = properties.take("isolation.level");
    let levels = [level.as_deref(), given.text("isolation-level")];
    let read_committed = levels.into_iter().flatten().next_back() == Some("read_committed");
    let unknown = |level: &&str| !["read_committed", "read_uncommitted"].contains(level);
    if let Some(level) = levels.into_iter().flatten().find(unknown) {
        return Err(CommandError::usage(format_args!(
            "the isolation level cannot be '{level}'; use read_committed or read_uncommitted"
        )));
    }
    properties.ignore_rest();
    Ok(Settings {
        config,
        is_earliest,
        read_committed,
        group,
    })
}

/// What to read.
fn wanted(given: &Given, is_earliest: bool) -> CommandResult<Wanted> {
    let partition = given.number::<i32>("partition")?;
    let refuse = |reason: &str| Err(CommandError::usage(reason));
    let topic = given.required("topic")?.to_owned();
    if given.has("offset") && partition.is_none() {
        return refuse("The partition is required when offset is specified.");
    }
    if given.has("offset") && given.has("from-beginning") {
        return refuse("Options from-beginning and offset cannot be specified together.");
    }
    if partition.is_some_and(|partition| partition < 0) {
        return refuse("the partition cannot be negative");
    }
    let from = match given.text("offset").map(str::to_lowercase).as_deref() {
        None if is_earliest || given.has("from-beginning") => Position::Earliest,
        None | Some("latest") => Position::Latest,
        Some("earliest") => Position::Earliest,
        Some(text) => match text.parse() {
            Ok(offset) if offset >= 0 => Position::Offset(offset),
            _ => {
                return refuse(&format!(
                    "The provided offset value '{text}' is incorrect. Valid values are \
                     'earliest', 'latest', or a non-negative long."
                ));
            }
        },
    };
    let (max_messages, timeout) = limits(given)?;
    Ok(Wanted {
        topic,
        partitions: partition.into_iter().collect(),
        spans: Spans::All(Span { from, to: None }),
        max_messages,
        timeout,
        read_committed: false,
    })
}

/// After how many records, and after how long without one, to stop. Negative means never.
pub fn limits(given: &Given) -> CommandResult<(Option<u64>, Option<Duration>)> {
    let limit = |flag| {
        CommandResult::Ok(
            given
                .number::<i64>(flag)?
                .and_then(|it| u64::try_from(it).ok()),
        )
    };
    let timeout = limit("timeout-ms")?.map(Duration::from_millis);
    Ok((limit("max-messages")?, timeout))
}

/// How to print the records of this topic. With `skips`, one of another type is left out.
pub async fn format(
    client: &Client,
    mut message: Message,
    skips: bool,
    topic: &str,
) -> CommandResult<Format> {
    if message.has_timestamp() {
        let described = client.admin().describe_topic(topic).await?;
        let mut configs = described.configs.into_iter();
        let kind = configs.find(|config| config.name == "message.timestamp.type");
        message.set_timestamp_type(kind.map_or("CreateTime".to_owned(), |it| it.value));
    }
    Ok(Box::new(move |record, text| {
        let length = text.len();
        match message.write(record, text) {
            Err(error) if skips => {
                text.truncate(length);
                output::note(format_args!("skipped a record: {error}"));
                Ok(())
            }
            outcome => outcome,
        }
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn given(line: &str) -> CommandResult<Given> {
        let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        SYNTAX.read(&words)
    }

    fn asked(line: &str) -> Result<Wanted, String> {
        let read = || {
            let given = given(&format!("--bootstrap-server b:1 {line}"))?;
            let settings = client_settings(&given)?;
            wanted(&given, settings.is_earliest)
        };
        read().map_err(|error: CommandError| error.to_string())
    }

    #[test]
    fn where_to_start_comes_from_flags_or_settings() {
        let from = |line: &str| match asked(&format!("--topic t {line}")).unwrap().spans {
            Spans::All(span) => span.from,
            each => panic!("{each:?}"),
        };
        assert_eq!(from(""), Position::Latest);
        assert_eq!(from("--from-beginning"), Position::Earliest);
        assert_eq!(from("--partition 0 --offset 4"), Position::Offset(4));
        assert_eq!(from("--partition 0 --offset Earliest"), Position::Earliest);
        let setting = "--consumer-property auto.offset.reset=earliest";
        assert_eq!(from(setting), Position::Earliest);
        let limits = asked("--topic t --max-messages -1 --timeout-ms 500").unwrap();
        assert_eq!(limits.max_messages, None);
        assert_eq!(limits.timeout, Some(Duration::from_millis(500)));
    }

    #[test]
    fn what_cannot_be_followed_is_refused() {
        for (line, said) in [
            ("", "Missing required argument \"[topic]\""),
            (
                "--topic t --group g --partition 0",
                "Options group and partition cannot be specified together",
            ),
            ("--topic t --offset 4", "The partition is required"),
            (
                "--topic t --partition 0 --offset -4",
                "The provided offset value '-4'",
            ),
            (
                "--topic t --partition 0 --offset 4 --from-beginning",
                "cannot be specified together",
            ),
            (
                "--topic t --from-beginning --command-property auto.offset.reset=latest",
                "Can't simultaneously specify",
            ),
            ("--topic t --isolation-level none", "the isolation level"),
            (
                "--topic t --command-property security.protocol=TLS",
                "security.protocol cannot be 'TLS'",
            ),
        ] {
            let refused = asked(line).unwrap_err();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }

    #[test]
    fn a_file_may_have_trailing_blanks_and_settings_of_other_clients() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let text = "acks=all\nsecurity.protocol=PLAINTEXT \nauto.offset.reset=earliest\t\n";
        std::fs::write(&file, text).unwrap();
        let path = file.path().display();
        let given = given(&format!("--bootstrap-server b:1 --command-config {path}")).unwrap();
        assert!(client_settings(&given).unwrap().is_earliest);
    }
}
