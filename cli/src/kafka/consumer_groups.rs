//! `kafka-consumer-groups`: lists, describes and deletes consumer groups, and moves their offsets.

pub mod delete;
pub mod describe;
pub mod errors;
pub mod list;
pub mod plan_file;
pub mod reset;
mod scope;
pub mod table;
mod target;

use std::collections::BTreeSet;
use std::time::Duration;

use regex::Regex;

use self::describe::Shown;
use self::list::Filter;
use self::reset::Reset;
use self::scope::Topics;
use super::connection::{self, BOOTSTRAP, CONFIG_FILE};
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, print_text};

static SYNTAX: Syntax = Syntax {
    tool: "kafka-consumer-groups",
    about: "list, describe and delete consumer groups, and move their offsets",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        Flag::switch("list", "List the groups"),
        Flag::switch(
            "describe",
            "Show the offsets of groups, or what --members or --state ask for",
        ),
        Flag::switch("delete", "Delete groups without members"),
        Flag::switch(
            "reset-offsets",
            "Show at which offsets groups would continue; with --execute, move them there",
        ),
        Flag::switch(
            "delete-offsets",
            "Delete the offsets that a group has committed for --topic",
        ),
        Flag::value("validate-regex", "REGEX", "Check a regular expression"),
        Flag::value("group", "NAME", "The group; may be given several times").repeated(),
        Flag::switch("all-groups", "All groups"),
        Flag::switch("offsets", "With --describe: show the offsets (the default)"),
        Flag::switch("members", "With --describe: show the members"),
        Flag::maybe_value(
            "state",
            "STATE,…",
            "With --describe or --list: show the state; with --list, only groups in these",
        ),
        Flag::maybe_value(
            "type",
            "TYPE,…",
            "With --list: show the type; only groups of these: classic, consumer",
        ),
        Flag::switch("verbose", "With --describe: show more"),
        Flag::value(
            "topic",
            "TOPIC[:N,…]",
            "The topic, or some of its partitions; may be given several times",
        )
        .repeated(),
        Flag::switch("all-topics", "All topics for which the group has offsets"),
        Flag::switch("to-earliest", "Continue with the oldest record"),
        Flag::switch("to-latest", "Continue with the next record that is written"),
        Flag::switch(
            "to-current",
            "Continue where the group is; at the end where it has no offset",
        ),
        Flag::value("to-offset", "OFFSET", "Continue at this offset"),
        Flag::value(
            "shift-by",
            "N",
            "Continue N records later, or earlier if negative",
        ),
        Flag::value(
            "to-datetime",
            "TIME",
            "Continue at this time: 2026-01-31T12:00:00.000, in UTC or with an offset",
        ),
        Flag::value(
            "by-duration",
            "DURATION",
            "Continue this long ago: P7D, PT1H30M",
        ),
        Flag::value(
            "from-file",
            "FILE",
            "Continue at the offsets that --export has written",
        ),
        Flag::switch("dry-run", "Change nothing (the default)"),
        Flag::switch("execute", "Make the change"),
        Flag::switch("export", "Print the offsets as CSV"),
        Flag::value("timeout", "MS", "How long the cluster may take to answer"),
    ],
    abbreviates: false,
};

const ACTIONS: [&str; 6] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
    "validate-regex",
];

/// Flags, and the only actions that they go with.
const GO_WITH: &[(&str, &[&str])] = &[
    ("members", &["describe"]),
    ("verbose", &["describe"]),
    ("offsets", &["describe"]),
    ("state", &["describe", "list"]),
    ("type", &["list"]),
];

/// What the command line asks for.
#[derive(Debug)]
enum Action {
    List(Filter),
    Describe(Shown),
    Delete,
    Reset(Reset),
    DeleteOffsets(Topics),
    Validate(String),
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let action = check(&given)?;
    if let Action::Validate(regex) = action {
        return validate(&regex);
    }
    let config = config(&given)?;
    refusal_as_output("consumer", execute(&given, action, config).await)
}

/// As in Kafka, a tool for groups of this kind ends with 0 when the cluster refuses something.
pub fn refusal_as_output(kind: &str, outcome: CommandResult) -> CommandResult {
    match outcome {
        Err(error) if error.exit != Exit::Usage && !error.is_stdout_closed() => {
            output::note(&error);
            let reason = errors::reason(kind, &error);
            Ok(print_text(&format!(
                "\nError: Executing {kind} group command failed due to {reason}\n"
            ))?)
        }
        outcome => outcome,
    }
}

/// The one of a tool's actions that is given, if the flags for groups and topics go with it.
pub fn action(given: &Given, all: &[&'static str]) -> CommandResult<&'static str> {
    let mut actions = all.iter().copied().filter(|action| given.has(action));
    let (Some(action), None) = (actions.next(), actions.next()) else {
        return Err(CommandError::usage(format_args!(
            "Command must include exactly one action: --{}",
            all.join(", --")
        )));
    };
    for (flag, actions) in GO_WITH {
        if given.has(flag) && !actions.contains(&action) {
            return Err(CommandError::usage(format_args!(
                "Option(s) [{flag}] are unavailable given other options on the command line"
            )));
        }
    }
    if action != "validate-regex" {
        given.required(BOOTSTRAP.name())?;
    }
    let has_groups = given.has("group") || given.has("all-groups");
    if ["describe", "delete", "reset-offsets"].contains(&action) && !has_groups {
        return Err(CommandError::usage(format_args!(
            "Option [{action}] takes one of these options: [group], [all-groups]"
        )));
    }
    given.excludes("group", &["all-groups", "list"])?;
    given.excludes("topic", &["list", "describe"])?;
    Ok(action)
}

/// The action, if the flags go together.
fn check(given: &Given) -> CommandResult<Action> {
    Ok(match action(given, &ACTIONS)? {
        "list" => Action::List(Filter::of(given)?),
        "describe" => Action::Describe(Shown::of(given)?),
        "delete" if given.has("topic") => {
            return Err(CommandError::usage(
                "The consumer does not support topic-specific offset deletion from a consumer \
                 group.",
            ));
        }
        "delete" => Action::Delete,
        "reset-offsets" => Action::Reset(Reset::of(given)?),
        "delete-offsets" => Action::DeleteOffsets(delete::topics(given)?),
        _ => Action::Validate(given.text("validate-regex").unwrap_or_default().to_owned()),
    })
}

fn validate(regex: &str) -> CommandResult {
    let verdict = match Regex::new(regex) {
        Ok(_) => "valid".to_owned(),
        Err(error) => {
            let error = error.to_string();
            let reason = error.lines().last().unwrap_or_default();
            format!("invalid: {}", reason.trim_start_matches("error: "))
        }
    };
    Ok(print_text(&format!(
        "The regular expression `{regex}` is {verdict}.\n"
    ))?)
}

pub fn config(given: &Given) -> CommandResult<connection::Target> {
    let mut target = connection::of_admin(given)?;
    target.client.request_timeout = match given.number::<u64>("timeout")? {
        Some(0) => return Err(CommandError::usage("The timeout must be greater than 0")),
        Some(timeout) => Duration::from_millis(timeout),
        None => target.client.request_timeout,
    };
    Ok(target)
}

async fn execute(given: &Given, action: Action, config: connection::Target) -> CommandResult {
    let client = config.connect().await?;
    let groups = async || -> CommandResult<BTreeSet<String>> {
        if given.has("all-groups") {
            let all = list::of_consumers(&client).await?;
            return Ok(all.into_iter().map(|group| group.group).collect());
        }
        let named = given.texts("group").into_iter();
        Ok(named.map(str::to_owned).collect())
    };
    match action {
        Action::List(filter) => list::list(&client, &filter).await,
        Action::Describe(shown) => describe::describe(&client, groups().await?, shown).await,
        Action::Delete => delete::groups(&client, groups().await?).await,
        Action::Reset(reset) => reset.run(&client, groups().await?).await,
        Action::DeleteOffsets(topics) => {
            delete::offsets(&client, given.required("group")?, &topics).await
        }
        Action::Validate(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn checked(line: &str) -> CommandResult<Action> {
        let words = format!("--bootstrap-server b:1 {line}");
        let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
        check(&SYNTAX.read(&words)?)
    }

    #[test]
    fn flags_that_do_not_go_together_are_refused_before_anything_is_done() {
        for (line, said) in [
            ("--group g", "exactly one action: --list, --describe"),
            ("--list --delete", "exactly one action"),
            ("--describe", "Option [describe] takes one of these options"),
            ("--list --members", "Option(s) [members] are unavailable"),
            (
                "--delete --group g --type",
                "Option(s) [type] are unavailable",
            ),
            (
                "--list --group g",
                "\"[group]\" can't be used with option \"[list]\"",
            ),
            (
                "--delete --group g --all-groups",
                "with option \"[all-groups]\"",
            ),
            (
                "--delete --group g --topic t",
                "topic-specific offset deletion",
            ),
            ("--list --state Busy", "Invalid state list 'Busy'"),
            ("--list --type share", "Invalid types list 'share'"),
            (
                "--describe --group g --members --state",
                "takes at most one",
            ),
            (
                "--describe --group g --state Empty",
                "does not take a value",
            ),
            ("--delete-offsets --group g", "[group], [topic]"),
            (
                "--delete-offsets --group g --group h --topic t",
                "multiple arguments",
            ),
        ] {
            let refused = checked(line).unwrap_err();
            assert_eq!(refused.exit, Exit::Usage, "{line}");
            assert!(refused.to_string().contains(said), "{line}: {refused}");
        }
    }

    #[test]
    fn an_action_has_what_it_needs() {
        assert!(matches!(checked("--list --state"), Ok(Action::List(_))));
        assert!(matches!(
            checked("--delete --all-groups"),
            Ok(Action::Delete)
        ));
        let given = SYNTAX.read(&["--validate-regex".to_owned(), "a.*".to_owned()]);
        let action = check(&given.unwrap()).unwrap();
        assert!(matches!(action, Action::Validate(regex) if regex == "a.*"));
    }

    #[test]
    fn a_timeout_is_in_milliseconds() {
        let config = |line: &str| {
            let words = format!("--bootstrap-server b:1 --list {line}");
            let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
            config(&SYNTAX.read(&words).unwrap())
        };
        let timeout = config("--timeout 250").unwrap().client.request_timeout;
        assert_eq!(timeout, Duration::from_millis(250));
        assert!(config("--timeout 0").is_err());
        assert!(config("--timeout soon").is_err());
    }
}
