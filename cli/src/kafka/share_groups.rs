//! `kafka-share-groups`: lists, describes and deletes share groups, and moves their start offsets.
//! What it has in common with `kafka-consumer-groups` is in that tool's modules.

mod describe;

use std::collections::BTreeSet;

use ottla_client::v1::GroupSummary;
use ottla_client::{Client, ClientError};
use ottla_views::groups::share;

use super::connection::{BOOTSTRAP, CONFIG_FILE};
use super::consumer_groups::describe::Shown;
use super::consumer_groups::errors::PACKAGE;
use super::consumer_groups::plan_file::Offsets;
use super::consumer_groups::reset::Reset;
use super::consumer_groups::table::{self, Column};
use super::consumer_groups::{action, config, delete, errors, list, refusal_as_output};
use super::flags::{Flag, Given, Syntax};
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-share-groups",
    about: "list, describe and delete share groups, and move their start offsets",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        Flag::switch("list", "List the share groups"),
        Flag::switch(
            "describe",
            "Show the start offsets, or --members or --state",
        ),
        Flag::switch("delete", "Delete share groups without members"),
        Flag::switch(
            "reset-offsets",
            "Move a group; needs --dry-run or --execute",
        ),
        Flag::switch("delete-offsets", "Delete what a group knows of --topic"),
        Flag::value("group", "NAME", "The group; may be given several times").repeated(),
        Flag::switch("all-groups", "All share groups"),
        Flag::switch("offsets", "With --describe: show the offsets (the default)"),
        Flag::switch("members", "With --describe: show the members"),
        Flag::maybe_value(
            "state",
            "STATE,…",
            "Show the state; with --list, only groups in these",
        ),
        Flag::switch("verbose", "With --describe: show more"),
        Flag::value("topic", "TOPIC[:N,…]", "A topic, or some of its partitions").repeated(),
        Flag::switch("all-topics", "All topics that the group has read"),
        Flag::switch("to-earliest", "Start with the oldest record"),
        Flag::switch("to-latest", "Start with the next record that is written"),
        Flag::switch(
            "to-current",
            "Start at the start offset; without one, at the end",
        ),
        Flag::value("to-offset", "OFFSET", "Start at this offset"),
        Flag::value("to-datetime", "TIME", "Start at 2026-01-31T12:00:00.000"),
        Flag::value("from-file", "FILE", "Start at the offsets of --export"),
        Flag::switch("dry-run", "Change nothing"),
        Flag::switch("execute", "Make the change"),
        Flag::switch("export", "Print the offsets as CSV"),
        Flag::value("timeout", "MS", "How long the cluster may take to answer"),
        Flag::refused("shift-by", "use --to-offset"),
        Flag::refused("by-duration", "use --to-datetime"),
        Flag::refused("type", "all groups of this tool are share groups"),
    ],
    abbreviates: false,
};

const ACTIONS: [&str; 5] = [
    "list",
    "describe",
    "delete",
    "reset-offsets",
    "delete-offsets",
];
const STATES: [&str; 3] = ["Stable", "Dead", "Empty"];

/// What the command line asks for.
#[derive(Debug)]
enum Action {
    /// With states, only the groups in these, and their state.
    List(Option<Vec<&'static str>>),
    Describe(Shown),
    Delete,
    Reset(Reset),
    DeleteOffsets,
}

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    let action = check(&given)?;
    let config = config(&given)?;
    let outcome = async { execute(&config.connect().await?, &given, action).await };
    refusal_as_output("share", outcome.await)
}

/// The action, if the flags go together.
fn check(given: &Given) -> CommandResult<Action> {
    Ok(match action(given, &ACTIONS)? {
        "list" => Action::List(list::list_of(given, "state", ("state", "states"), &STATES)?),
        "describe" => Action::Describe(Shown::of(given)?),
        "delete" => {
            given.excludes("delete", &["topic", "all-topics"])?;
            Action::Delete
        }
        "reset-offsets" => {
            if !given.has("dry-run") && !given.has("execute") {
                return Err(CommandError::usage(
                    "Option [reset-offsets] takes the option: [execute] or [dry-run]",
                ));
            }
            given.only("group")?;
            given.excludes("topic", &["all-topics", "from-file"])?;
            given.excludes("all-topics", &["from-file"])?;
            Action::Reset(Reset::of(given)?)
        }
        _ => delete::topics(given).map(|_| Action::DeleteOffsets)?,
    })
}

async fn execute(client: &Client, given: &Given, action: Action) -> CommandResult {
    let all = async || {
        let mut groups = client.groups().list().await?;
        groups.retain(|group| group.protocol == share::PROTOCOL);
        Ok::<_, ClientError>(groups)
    };
    let names: BTreeSet<String> = match given.has("all-groups") {
        true => all().await?.into_iter().map(|it| it.group).collect(),
        false => given
            .texts("group")
            .into_iter()
            .map(str::to_owned)
            .collect(),
    };
    match action {
        Action::List(states) => Ok(print_text(&listing(&all().await?, states))?),
        Action::Describe(shown) => describe::describe(client, names, shown).await,
        Action::Delete => delete_groups(client, names, &all().await?).await,
        Action::Reset(reset) => reset_offsets(client, given.required("group")?, &reset).await,
        Action::DeleteOffsets => {
            let topics = given.texts("topic").into_iter().map(str::to_owned);
            delete_offsets(client, given.required("group")?, topics.collect()).await
        }
    }
}

fn listing(groups: &[GroupSummary], states: Option<Vec<&str>>) -> String {
    let Some(states) = states else {
        return groups.iter().map(|it| format!("{}\n", it.group)).collect();
    };
    let groups = groups
        .iter()
        .filter(|it| states.contains(&it.state.as_str()));
    let rows: Vec<_> = groups
        .map(|it| vec![it.group.clone(), it.state.clone()])
        .collect();
    table::render(
        &[Column::growing("GROUP", 15), Column::last("STATE")],
        &rows,
    )
}

/// Deletes those of `names` that are share groups. One that fails does not stop the others.
async fn delete_groups(
    client: &Client,
    names: BTreeSet<String>,
    all: &[GroupSummary],
) -> CommandResult {
    let (mut deleted, mut failed) = (Vec::new(), Vec::new());
    for name in names {
        let outcome = match all.iter().find(|it| it.group == name) {
            None => Err(format!(
                "{PACKAGE}.GroupIdNotFoundException: Group '{name}' is not a share group."
            )),
            Some(group) if group.state != "Empty" => Err(format!(
                "{PACKAGE}.GroupNotEmptyException: Share group '{name}' is not EMPTY."
            )),
            Some(_) => {
                (client.groups().delete(&name).await).map_err(|it| errors::thrown(it.code(), it))
            }
        };
        match outcome {
            Ok(()) => deleted.push(name),
            Err(reason) => failed.push((name, reason)),
        }
    }
    Ok(print_text(&delete::deletion("share", &deleted, &failed))?)
}

async fn reset_offsets(client: &Client, group: &str, reset: &Reset) -> CommandResult {
    let found = share::find(client, group).await?.unwrap_or_default();
    if !found.members.is_empty() {
        // Unlike other refusals, this one ends Kafka's tool with 1.
        return Err(CommandError::usage(format_args!(
            "Share group '{group}' is not empty."
        )));
    }
    reset.check_groups(&BTreeSet::from([group.to_owned()]))?;
    let offsets = reset
        .plan(client, group, share::start_offsets(&found))
        .await?;
    let plan = Offsets::from_iter((!offsets.is_empty()).then(|| (group.to_owned(), offsets)));
    reset.finish(client, &plan, true).await
}

async fn delete_offsets(client: &Client, group: &str, topics: BTreeSet<String>) -> CommandResult {
    let topics = Vec::from_iter(topics);
    let deleted = client
        .groups()
        .delete_share_offsets(group, topics.clone())
        .await;
    let (heading, results) = match deleted {
        Ok(results) => {
            let results = results
                .into_iter()
                .map(|it| it.map_err(|error| error.message));
            (String::new(), results.collect())
        }
        Err(ClientError::Api(error)) => {
            let heading = format!("\nError: {}\n", error.message);
            (heading, vec![Err(error.message); topics.len()])
        }
        Err(error) => return Err(error.into()),
    };
    let rows = topics.into_iter().zip(results);
    let rows: Vec<_> = rows
        .map(|(topic, result)| vec![topic, delete::status(&result)])
        .collect();
    let columns = [Column::growing("TOPIC", 15), Column::last("STATUS")];
    Ok(print_text(&format!(
        "{heading}\n{}",
        table::render(&columns, &rows)
    ))?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::exit::Exit;

    #[test]
    fn flags_that_do_not_go_together_are_refused_before_anything_is_done() {
        let reset = "--reset-offsets --to-earliest --topic t";
        for (line, said) in [
            ("--group g", "exactly one action"),
            (
                "--list --state Assigning",
                "Valid states are: Stable, Dead, Empty",
            ),
            ("--delete --group g --all-topics", "[all-topics]"),
            ("--delete-offsets --group g", "[group], [topic]"),
            (&format!("{reset} --group g"), "[execute] or [dry-run]"),
            (&format!("{reset} --all-groups --execute"), "[group]"),
            (
                &format!("{reset} --group g --group h --execute"),
                "multiple arguments",
            ),
            (
                &format!("{reset} --group g --all-topics --execute"),
                "[all-topics]",
            ),
        ] {
            let words = format!("--bootstrap-server b:1 {line}");
            let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
            let refused = check(&SYNTAX.read(&words).unwrap()).unwrap_err();
            assert_eq!(refused.exit, Exit::Usage, "{line}");
            assert!(refused.to_string().contains(said), "{line}: {refused}");
        }
    }
}
