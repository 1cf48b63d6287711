//! `kafka-topics`: creates, lists, describes, alters and deletes topics.

mod describe;

use futures::future::join_all;
use ottla_client::{ClientError, NewTopic};
use ottla_model::ErrorCode;

use self::describe::Shown;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Given, Syntax};
use super::include::{self, Include};
use crate::cmd::topic::replica_assignment;
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;
use crate::session;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-topics",
    about: "create, list, describe, alter and delete topics",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        Flag::refused("zookeeper", "name brokers with --bootstrap-server"),
        CONFIG_FILE,
        Flag::switch("create", "Create a topic"),
        Flag::switch("list", "List topics"),
        Flag::switch("describe", "Show the partitions and settings of topics"),
        Flag::switch("alter", "Add partitions to topics"),
        Flag::switch("delete", "Delete topics"),
        Flag::value(
            "topic",
            "NAME",
            "The topic; except with --create, a regular expression",
        ),
        Flag::value("topic-id", "ID", "The id of the topic to describe"),
        Flag::value("partitions", "N", "The number of partitions"),
        Flag::value("replication-factor", "N", "The replicas of each partition"),
        Flag::value(
            "replica-assignment",
            "BROKERS",
            "The brokers of each partition, as 1:2,2:3",
        ),
        Flag::value("config", "NAME=VALUE", "A setting of the new topic").repeated(),
        Flag::refused("delete-config", "use kafka-configs --alter --delete-config"),
        Flag::switch("if-exists", "Succeed if the topic does not exist"),
        Flag::switch("if-not-exists", "Succeed if the topic exists"),
        Flag::switch("exclude-internal", "Leave out internal topics"),
        Flag::switch(
            "under-replicated-partitions",
            "Show only partitions with replicas that are not in sync",
        ),
        Flag::switch(
            "unavailable-partitions",
            "Show only partitions without a leader",
        ),
        Flag::switch(
            "under-min-isr-partitions",
            "Show only partitions with too few in-sync replicas for writes",
        ),
        Flag::switch(
            "at-min-isr-partitions",
            "Show only partitions with just enough in-sync replicas",
        ),
        Flag::switch(
            "topics-with-overrides",
            "Show only topics with settings of their own",
        ),
        Flag::refused(
            "partition-size-limit-per-response",
            "leave it out; the size of responses is limited without it",
        ),
    ],
    abbreviates: false,
};

const ACTIONS: [&str; 5] = ["list", "describe", "create", "alter", "delete"];

/// Flags, and the only actions that they go with.
const GO_WITH: &[(&str, &[&str])] = &[
    ("config", &["create"]),
    ("partitions", &["alter", "create"]),
    ("replication-factor", &["create"]),
    ("replica-assignment", &["create"]),
    ("under-replicated-partitions", &["describe"]),
    ("unavailable-partitions", &["describe"]),
    ("under-min-isr-partitions", &["describe"]),
    ("at-min-isr-partitions", &["describe"]),
    ("topics-with-overrides", &["describe"]),
    ("if-exists", &["alter", "delete", "describe"]),
    ("if-not-exists", &["create"]),
    ("exclude-internal", &["list", "describe"]),
];

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let action = check(&given)?;
    let config = connection::of_admin(&given)?;
    match execute(&given, action, config).await {
        Err(error) if !error.is_stdout_closed() => {
            print_text(&format!("Error while executing topic command : {error}\n"))?;
            Err(CommandError {
                told: true,
                ..error
            })
        }
        outcome => outcome,
    }
}

/// The action, if the flags go together.
fn check(given: &Given) -> CommandResult<&'static str> {
    let mut actions = ACTIONS.into_iter().filter(|action| given.has(action));
    let (Some(action), None) = (actions.next(), actions.next()) else {
        return Err(CommandError::usage(
            "Command must include exactly one action: --list, --describe, --create, --alter or \
             --delete",
        ));
    };
    if !given.has(BOOTSTRAP.name()) {
        return Err(CommandError::usage("--bootstrap-server must be specified"));
    }
    if !["list", "describe"].contains(&action) {
        given.required("topic")?;
    }
    if action == "alter" {
        given.required("partitions")?;
    }
    for (flag, actions) in GO_WITH {
        if !actions.contains(&action) {
            given.excludes(flag, &[action])?;
        }
    }
    given.excludes("replica-assignment", &["partitions", "replication-factor"])?;
    given.excludes("topics-with-overrides", &describe::PARTITION_FILTERS)?;
    // Numbers are checked before anything is done.
    given.number::<i32>("partitions")?;
    given.number::<i32>("replication-factor")?;
    Ok(action)
}

async fn execute(given: &Given, action: &str, config: connection::Target) -> CommandResult {
    if action == "create" {
        return create(given, config).await;
    }
    let include = given.text("topic").map(Include::new).transpose()?;
    let client = config.connect().await?;
    let cluster = client.cluster();
    let mut topics = include::topics(&cluster, include.as_ref(), given.has("exclude-internal"));
    if action == "list" {
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        return Ok(print_text(&format!("{}\n", names.join("\n")))?);
    }
    let mut wanted = ("Topic", given.text("topic"));
    if let Some(id) = given.text("topic-id").filter(|_| action == "describe") {
        let all = include::topics(&cluster, None, given.has("exclude-internal"));
        topics = all
            .into_iter()
            .filter(|it| it.id.to_string() == id)
            .collect();
        wanted = ("TopicId", Some(id));
    }
    if let (true, (kind, Some(name))) = (topics.is_empty(), wanted)
        && !given.has("if-exists")
    {
        let reason = format!("{kind} '{name}' does not exist as expected");
        return Err(anyhow::Error::msg(reason).into());
    }
    let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
    let admin = client.admin();
    let changed = match action {
        "describe" => return describe::describe(&client, &names, &Shown::of(given)).await,
        "delete" => join_all(names.iter().map(|name| admin.delete_topic(name))).await,
        _ => {
            let total = given.number("partitions")?.unwrap_or_default();
            join_all(
                names
                    .iter()
                    .map(|name| admin.create_partitions(name, total)),
            )
            .await
        }
    };
    match changed.into_iter().find_map(Result::err) {
        Some(error) => Err(session::refused(&client, error).await),
        None => Ok(()),
    }
}

async fn create(given: &Given, config: connection::Target) -> CommandResult {
    let topic = new_topic(given)?;
    let name = topic.name.clone();
    if name.contains(['.', '_']) {
        print_text(
            "WARNING: Due to limitations in metric names, topics with a period ('.') or \
             underscore ('_') could collide. To avoid issues it is best to use either, but not \
             both.\n",
        )?;
    }
    let client = config.connect().await?;
    match client.admin().create_topic(topic).await {
        Ok(_) => Ok(print_text(&format!("Created topic {name}.\n"))?),
        Err(error) if given.has("if-not-exists") && exists_already(&error) => Ok(()),
        Err(error) => Err(session::refused(&client, error).await),
    }
}

fn exists_already(error: &ClientError) -> bool {
    error.code() == Some(ErrorCode::TopicAlreadyExists)
}

/// The topic to create.
fn new_topic(given: &Given) -> CommandResult<NewTopic> {
    let refuse = |reason: String| Err(CommandError::usage(reason));
    let partitions = given.number::<i32>("partitions")?;
    if partitions.is_some_and(|count| count < 1) {
        return refuse("The partitions must be greater than 0".to_owned());
    }
    let factor = match given.number::<i32>("replication-factor")? {
        None => None,
        Some(factor) => match i16::try_from(factor) {
            Ok(factor) if factor > 0 => Some(factor),
            _ => {
                let most = i16::MAX;
                return refuse(format!(
                    "The replication factor must be between 1 and {most} inclusive"
                ));
            }
        },
    };
    let assignment = given.text("replica-assignment").map(replica_assignment);
    let assignment = assignment.transpose().map_err(CommandError::usage)?;
    let configs = given.texts("config").into_iter().map(setting);
    Ok(NewTopic {
        partitions,
        replication_factor: factor,
        assignments: assignment.map(|it| it.0).unwrap_or_default(),
        configs: configs.collect::<CommandResult<_>>()?,
        ..NewTopic::new(given.required("topic")?)
    })
}

/// Parses `name=value`, with exactly one equals sign.
fn setting(text: &str) -> CommandResult<(String, String)> {
    let parts: Vec<&str> = text.split('=').map(str::trim).collect();
    match parts[..] {
        [name, value] if !value.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err(CommandError::usage(
            "requirement failed: Invalid topic config: all configs to be added must be in the \
             format \"key=val\".",
        )),
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::NodeId;

    use super::*;

    fn given(line: &str) -> Given {
        let words = line.split_whitespace().map(str::to_owned);
        SYNTAX.read(&words.collect::<Vec<_>>()).unwrap()
    }

    #[test]
    fn flags_that_do_not_go_together_are_refused() {
        for (line, said) in [
            ("--topic t", "exactly one action"),
            ("--list --create", "exactly one action"),
            ("--list", "--bootstrap-server must be specified"),
            (
                "--bootstrap-server b --create",
                "Missing required argument \"[topic]\"",
            ),
            (
                "--bootstrap-server b --alter --topic t",
                "Missing required argument \"[partitions]\"",
            ),
            (
                "--bootstrap-server b --list --partitions 1",
                "Option \"[partitions]\" can't be used with option \"[list]\"",
            ),
            (
                "--bootstrap-server b --create --topic t --partitions x",
                "Cannot parse argument 'x' of option partitions",
            ),
            (
                "--bootstrap-server b --create --topic t --replica-assignment 1 --partitions 1",
                "Option \"[replica-assignment]\" can't be used with option \"[partitions]\"",
            ),
        ] {
            let refused = check(&given(line)).unwrap_err().to_string();
            assert!(refused.contains(said), "{line}: {refused}");
        }
        let line = "--bootstrap-server b --describe --if-exists --topic t";
        assert_eq!(check(&given(line)).unwrap(), "describe");
    }

    #[test]
    fn a_new_topic_is_what_the_flags_say() {
        let line = "--create --topic t --partitions 2 --replication-factor 1 --config a=1";
        let topic = new_topic(&given(line)).unwrap();
        assert_eq!(
            (topic.partitions, topic.replication_factor),
            (Some(2), Some(1))
        );
        assert_eq!(topic.configs, [("a".to_owned(), "1".to_owned())]);
        let placed = new_topic(&given("--topic t --replica-assignment 1:2,2:1")).unwrap();
        assert_eq!(placed.assignments[1], [NodeId(2), NodeId(1)]);
        for (line, said) in [
            ("--partitions 0", "must be greater than 0"),
            (
                "--replication-factor 40000",
                "between 1 and 32767 inclusive",
            ),
            ("--config a", "\"key=val\""),
            ("--config a=b=c", "\"key=val\""),
        ] {
            let refused = new_topic(&given(line)).unwrap_err().to_string();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }
}
