//! `kafka-console-share-consumer`: takes and prints the records of a topic as a member of a share
//! group.

use ottla_client::AcknowledgeType;

use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::console_consumer::message::{self, Message};
use super::console_consumer::{MAX_MESSAGES, TIMEOUT_MS, format, limits, processed};
use super::flags::{Flag, Given, Syntax};
use super::properties::Properties;
use crate::cmd::consume::share::{self, End, Worker};
use crate::exit::{CommandError, CommandResult};
use crate::output;

const DEFAULT_GROUP: &str = "console-share-consumer";

static SYNTAX: Syntax = Syntax {
    tool: "kafka-console-share-consumer",
    about: "take and print the records of a topic as a member of a share group, until Ctrl-C",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE.formerly(&["consumer-config"]),
        Flag::value("command-property", "KEY=VALUE", "A setting of the client")
            .formerly(&["consumer-property"])
            .repeated(),
        Flag::value("topic", "NAME", "The topic (required)"),
        Flag::value(
            "group",
            "NAME",
            "The share group; by default console-share-consumer",
        ),
        MAX_MESSAGES,
        TIMEOUT_MS,
        Flag::switch("reject", "Reject the records instead of accepting them"),
        Flag::switch("release", "Release the records instead of accepting them"),
        Flag::switch(
            "reject-message-on-error",
            "Reject a record of another type, and continue",
        ),
        message::FORMATTER,
        message::FORMATTER_PROPERTY,
        message::FORMATTER_CONFIG,
        message::KEY_DESERIALIZER,
        message::VALUE_DESERIALIZER,
        Flag::refused("enable-systest-events", "it is only for the tests of Kafka"),
    ],
    abbreviates: false,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let (config, worker) = settings(&given)?;
    let message = Message::of(&given)?;
    let client = config.connect().await?;
    let format = format(&client, message, false, &worker.topic).await?;
    let (taken, end) = share::run(&client, &worker, format.into()).await;
    if let Ok(End::Idle(timeout)) = end {
        output::note(format_args!(
            "no record arrived for {}",
            crate::duration::show(timeout)
        ));
    }
    processed(taken);
    match end? {
        End::Signal(signal) => super::end_by(signal),
        End::Enough | End::Idle(_) => Ok(()),
    }
}

fn settings(given: &Given) -> CommandResult<(connection::Target, Worker)> {
    let topic = given.required("topic")?.to_owned();
    let acknowledgement = match (given.has("reject"), given.has("release")) {
        (false, false) => AcknowledgeType::Accept,
        (true, false) => AcknowledgeType::Reject,
        (false, true) => AcknowledgeType::Release,
        (true, true) => {
            return Err(CommandError::usage(
                "At most one of --reject and --release may be specified.",
            ));
        }
    };
    let mut properties = Properties::of_client(given, Some("command-property"))?;
    let config = connection::take(given, &mut properties)?;
    let group = match (given.text("group"), properties.take("group.id")) {
        (Some(flag), Some(property)) if flag != property => {
            return Err(CommandError::usage(format_args!(
                "The group ids do not match: --group is '{flag}', and group.id is '{property}'"
            )));
        }
        (flag, property) => property.unwrap_or_else(|| flag.unwrap_or(DEFAULT_GROUP).to_owned()),
    };
    // The tool acknowledges each record itself.
    properties.take("share.acknowledgement.mode");
    properties.ignore_rest();
    let (max_messages, timeout) = limits(given)?;
    let worker = Worker {
        group,
        topic,
        max_messages,
        timeout,
        acknowledgement,
        rejects_on_error: given.has("reject-message-on-error"),
    };
    Ok((config, worker))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(line: &str) -> Result<String, String> {
        let words = format!("--bootstrap-server b:1 --topic t {line}");
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        let read = settings(&SYNTAX.read(&words).unwrap());
        read.map(|(_, it)| it.group).map_err(|it| it.to_string())
    }

    #[test]
    fn the_group_is_named_once_and_records_have_one_fate() {
        assert_eq!(group("").unwrap(), DEFAULT_GROUP);
        assert_eq!(
            group("--group g --command-property group.id=g").unwrap(),
            "g"
        );
        let differs = group("--group g --command-property group.id=h");
        assert!(differs.unwrap_err().contains("do not match"));
        assert!(
            group("--reject --release")
                .unwrap_err()
                .contains("At most one")
        );
    }
}
