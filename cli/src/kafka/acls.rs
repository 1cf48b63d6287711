//! `kafka-acls`: lists, adds and removes permissions.

mod wanted;

use std::collections::BTreeMap;
use std::io::{self, BufRead as _};

use ottla_access::{AccessChange, Pattern, Rule};
use ottla_client::Client;

use self::wanted::{Entries, Entry, Wanted, kafka_name};
use super::connection::{self, BOOTSTRAP, CONFIG_FILE, CONTROLLERS};
use super::flags::{Flag, Given, Syntax};
use crate::access;
use crate::exit::{CommandError, CommandResult};
use crate::output::print_text;

static SYNTAX: Syntax = Syntax {
    tool: "kafka-acls",
    about: "list, add and remove permissions",
    commands: &[],
    flags: &[
        BOOTSTRAP,
        CONFIG_FILE,
        CONTROLLERS,
        Flag::switch(
            "list",
            "List rules, of all resources or of those that are named",
        ),
        Flag::switch("add", "Add rules"),
        Flag::switch("remove", "Remove rules"),
        Flag::value("topic", "TOPIC", "A topic; * for every topic").repeated(),
        Flag::value("group", "GROUP", "A consumer group; * for every group").repeated(),
        Flag::value(
            "transactional-id",
            "ID",
            "A transactional id; * for every one",
        )
        .repeated(),
        Flag::value("delegation-token", "TOKEN", "A delegation token").repeated(),
        Flag::value("user-principal", "PRINCIPAL", "A user as a resource").repeated(),
        Flag::switch("cluster", "The cluster"),
        Flag::value(
            "resource-pattern-type",
            "TYPE",
            "literal (default), prefixed, or to list and remove: any, match",
        ),
        Flag::value(
            "operation",
            "OPERATION",
            "What to allow or deny (default: All)",
        )
        .repeated(),
        Flag::value("allow-principal", "User:NAME", "Whom to allow it").repeated(),
        Flag::value("deny-principal", "User:NAME", "Whom to deny it").repeated(),
        Flag::value(
            "allow-host",
            "ADDRESS",
            "From where it is allowed (default: *)",
        )
        .repeated(),
        Flag::value(
            "deny-host",
            "ADDRESS",
            "From where it is denied (default: *)",
        )
        .repeated(),
        Flag::value(
            "principal",
            "User:NAME",
            "With --list: only rules of this user",
        )
        .repeated(),
        Flag::switch("producer", "Allow what producers need on the topics"),
        Flag::switch(
            "consumer",
            "Allow what consumers need on the topics and the groups",
        ),
        Flag::switch("idempotent", "With --producer: allow idempotence, too"),
        Flag::switch(
            "force",
            "Ask nothing, and make changes that take the right to change permissions from you",
        ),
    ],
    abbreviates: false,
};

pub async fn run(arguments: &[String]) -> CommandResult {
    let Some(given) = super::read(&SYNTAX, arguments)? else {
        return Ok(());
    };
    check(&given)?;
    let wanted = Wanted::of(&given)?;
    let config = connection::of_admin(&given)?;
    let client = config.connect().await?;
    let outcome = match () {
        () if given.has("list") => list(&client, &wanted).await,
        () if given.has("add") => add(&client, &wanted, given.has("force")).await,
        () => remove(&client, &wanted, given.has("force")).await,
    };
    outcome.map_err(|error| error.context("Error while executing ACL command"))
}

/// Refuses flags that do not go together, as Kafka's tool does.
fn check(given: &Given) -> CommandResult {
    let refuse = |message: &str| Err(CommandError::usage(message));
    let actions = ["add", "remove", "list"];
    if actions.iter().filter(|action| given.has(action)).count() != 1 {
        return refuse("Command must include exactly one action: --list, --add, --remove. ");
    }
    let subjects = [
        "allow-host",
        "allow-principal",
        "deny-host",
        "deny-principal",
    ];
    given.excludes("list", &["producer", "consumer"])?;
    given.excludes("list", &subjects)?;
    for role in ["producer", "consumer"] {
        given.excludes(role, &["operation", "deny-principal", "deny-host"])?;
    }
    if given.has("principal") && !given.has("list") {
        return refuse("The --principal option is only available if --list is set");
    }
    if given.has("producer") && !given.has("topic") {
        return refuse("With --producer you must specify a --topic");
    }
    if given.has("idempotent") && !given.has("producer") {
        return refuse("The --idempotent option is only available if --producer is set");
    }
    let is_complete = given.has("topic") && given.has("group");
    let has_others = given.has("cluster") || given.has("transactional-id");
    if given.has("consumer") && (!is_complete || !given.has("producer") && has_others) {
        return refuse(
            "With --consumer you must specify a --topic and a --group and no --cluster or \
             --transactional-id option should be specified.",
        );
    }
    Ok(())
}

async fn list(client: &Client, wanted: &Wanted) -> CommandResult {
    let mut rules = access::rules(client).await?;
    let resources = wanted.resources();
    rules.retain(|rule| rule.pattern.resource.is_in_kafka());
    rules.retain(|rule| {
        resources.is_empty() || resources.iter().any(|resource| resource.matches(rule))
    });
    if wanted.principals.is_empty() {
        return Ok(print_text(&current(rules.iter()))?);
    }
    for principal in &wanted.principals {
        let own = rules.iter().filter(|rule| rule.who == *principal);
        let text = format!("ACLs for principal `{principal}`\n{}", current(own));
        print_text(&text)?;
    }
    Ok(())
}

/// Rules by their pattern, in the words of Kafka's tool.
fn current<'a>(rules: impl Iterator<Item = &'a Rule>) -> String {
    let mut by_pattern: BTreeMap<&Pattern, Entries> = BTreeMap::new();
    for rule in rules {
        let entries = by_pattern.entry(&rule.pattern).or_default();
        entries.insert(Entry::of(rule));
    }
    let text = |(pattern, entries): (&Pattern, &Entries)| {
        let resource = format!(
            "ResourcePattern(resourceType={}, name={}, patternType={})",
            kafka_name(pattern.resource.name()),
            pattern.name,
            kafka_name(pattern.kind.name())
        );
        format!(
            "Current ACLs for resource `{resource}`: \n {} \n\n",
            lines(entries)
        )
    };
    by_pattern
        .iter()
        .map(|(pattern, entries)| text((*pattern, entries)))
        .collect()
}

fn lines(entries: &Entries) -> String {
    let lines: Vec<String> = entries.iter().map(|entry| format!("\t{entry}")).collect();
    lines.join("\n")
}

async fn add(client: &Client, wanted: &Wanted, force: bool) -> CommandResult {
    let mut acls = Vec::new();
    let mut text = String::new();
    for (resource, entries) in &wanted.entries {
        if entries.is_empty() {
            return Err(CommandError::usage(
                "You must specify one of: --allow-principal, --deny-principal when trying to add \
                 ACLs.",
            ));
        }
        let pattern = resource.pattern()?;
        text += &format!(
            "Adding ACLs for resource `{resource}`: \n {} \n\n",
            lines(entries)
        );
        acls.extend(entries.iter().map(|entry| entry.rule(&pattern)));
    }
    print_text(&text)?;
    access::add_acls(client, &acls, force).await
}

async fn remove(client: &Client, wanted: &Wanted, force: bool) -> CommandResult {
    let rules = access::rules(client).await?;
    for (resource, entries) in &wanted.entries {
        let question = match entries.is_empty() {
            true => format!("delete all ACLs for resource filter `{resource}`?"),
            false => format!(
                "remove ACLs: \n {} \n from resource filter `{resource}`?",
                lines(entries)
            ),
        };
        if !force && !confirms(&format!("Are you sure you want to {question} (y/n)\n"))? {
            continue;
        }
        let is_meant = |rule: &&Rule| {
            resource.matches(rule) && (entries.is_empty() || entries.contains(&Entry::of(rule)))
        };
        let removals = rules.iter().filter(is_meant).cloned();
        let removals: Vec<_> = removals.map(AccessChange::RemoveRule).collect();
        access::alter(client, &removals, force).await?;
    }
    Ok(())
}

fn confirms(question: &str) -> CommandResult<bool> {
    print_text(question)?;
    let mut answer = String::new();
    io::stdin().lock().read_line(&mut answer)?;
    Ok(answer
        .trim_end_matches(['\r', '\n'])
        .eq_ignore_ascii_case("y"))
}

#[cfg(test)]
mod tests;
