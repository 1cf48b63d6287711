//! `ottla acl`: permissions of users.

use clap::{Args, Subcommand};
use ottla_access::{
    AccessChange, Host, Operation, Pattern, PatternKind, Permission, Resource, ResourceKind, Rule,
    Who,
};
use ottla_client::Client;
use ottla_client::v1::ExplainAccessRequest;
use ottla_model::ErrorCode;
use ottla_views::access::rules::{Explained, Listed, explain as ask, is_about, parse_who};
use serde::Serialize;

use crate::access;
use crate::args::RequestArgs;
use crate::exit::{CommandError, CommandResult, Exit};
use crate::output::{self, Table};
use crate::session;

/// Commands under `ottla acl`.
#[derive(Debug, Subcommand)]
pub enum AclCommand {
    /// List the ACLs, or those that apply to a user or a resource
    List(ListArgs),
    /// Create ACLs that allow or deny something
    ///
    /// `ottla acl add --allow User:bob --operation read --topic orders --group billing` lets bob
    /// read the topic as a member of the group. In a secured cluster, everything that no ACL
    /// allows is denied
    Add(AddArgs),
    /// Remove ACLs
    ///
    /// The options of `ottla acl add` name the ACLs to remove; what is left out matches every ACL
    Remove(RemoveArgs),
    /// Say whether somebody may do something, and which ACL decides
    Explain(ExplainArgs),
}

/// Resources.
#[derive(Debug, Default, Args)]
pub struct Resources {
    /// A topic; * for every topic. May be given several times, as the other resources
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    /// A consumer group; * for every group
    #[arg(long = "group", value_name = "GROUP")]
    groups: Vec<String>,
    /// A transactional id; * for every one
    #[arg(long = "transactional-id", value_name = "ID")]
    transactional_ids: Vec<String>,
    /// A subject of the schema registry; * for every one
    #[arg(long = "subject", value_name = "SUBJECT")]
    subjects: Vec<String>,
    /// The cluster itself
    #[arg(long)]
    cluster: bool,
}

/// Who, from where, and which resources.
#[derive(Debug, Default, Args)]
pub struct Named {
    /// Whom to allow it: User:NAME, or User:* for everybody
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_who)]
    allow: Vec<Who>,
    /// Whom to deny it, whatever other ACLs allow
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_who)]
    deny: Vec<Who>,
    /// Only from this IP address
    #[arg(long = "host", value_name = "ADDRESS", value_parser = host)]
    hosts: Vec<Host>,
    #[command(flatten)]
    resources: Resources,
    /// All topics whose names begin with this. May be given several times, as the other prefixes
    #[arg(long = "topic-prefix", value_name = "BEGINNING")]
    topic_prefixes: Vec<String>,
    /// All consumer groups whose names begin with this
    #[arg(long = "group-prefix", value_name = "BEGINNING")]
    group_prefixes: Vec<String>,
    /// All transactional ids that begin with this
    #[arg(long = "transactional-id-prefix", value_name = "BEGINNING")]
    transactional_id_prefixes: Vec<String>,
    /// All subjects of the schema registry that begin with this
    #[arg(long = "subject-prefix", value_name = "BEGINNING")]
    subject_prefixes: Vec<String>,
    /// All names are prefixes: --topic orders- stands for orders-eu, too
    #[arg(long)]
    prefixed: bool,
}

#[derive(Debug, Args)]
pub struct ListArgs {
    /// Only ACLs that apply to this principal
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_who)]
    principal: Option<Who>,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct AddArgs {
    #[command(flatten)]
    named: Named,
    /// What to allow or deny, such as read,write; all for everything
    #[arg(
        long = "operation",
        value_name = "OPERATION",
        required = true,
        value_delimiter = ',',
        value_parser = operation
    )]
    operations: Vec<Operation>,
    /// Also if you could not change ACLs any more afterwards
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct RemoveArgs {
    #[command(flatten)]
    named: Named,
    /// What the ACLs allow or deny
    #[arg(
        long = "operation",
        value_name = "OPERATION",
        value_delimiter = ',',
        value_parser = operation
    )]
    operations: Vec<Operation>,
    /// Also if you could not change ACLs any more afterwards
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    request: RequestArgs,
}

#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Who wants to do it; by default you
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_who)]
    principal: Option<Who>,
    /// The IP address that they call from
    #[arg(long, value_name = "ADDRESS", value_parser = host)]
    host: Option<Host>,
    /// What they want to do, such as read
    #[arg(long, value_parser = operation)]
    operation: Operation,
    #[command(flatten)]
    resources: Resources,
    #[command(flatten)]
    request: RequestArgs,
}

fn host(text: &str) -> Result<Host, String> {
    Host::parse(text).ok_or_else(|| "it is not an IP address".to_owned())
}

fn operation(text: &str) -> Result<Operation, String> {
    Operation::from_name(text).ok_or_else(|| {
        let known: Vec<&str> = Operation::ALL.iter().map(|it| it.name()).collect();
        format!("use {}", known.join(", "))
    })
}

/// The resources with these names: topics, groups, transactional ids and subjects.
fn named<'n>(names: [&'n [String]; 4]) -> impl Iterator<Item = Resource<'n>> {
    use ResourceKind::{Group, Subject, Topic, TransactionalId};
    let kinds = [Topic, Group, TransactionalId, Subject].into_iter();
    kinds.zip(names).flat_map(|(kind, names)| {
        let names = names.iter();
        names.map(move |name| Resource { kind, name })
    })
}

impl Resources {
    fn each(&self) -> impl Iterator<Item = Resource<'_>> {
        let named = named([
            &self.topics,
            &self.groups,
            &self.transactional_ids,
            &self.subjects,
        ]);
        named.chain(self.cluster.then(Resource::cluster))
    }
}

/// Refuses a topic that is meant as a pattern: no topic has such a name. Groups may have one.
fn check_name(pattern: &Pattern) -> CommandResult {
    let name = pattern.name.as_str();
    if pattern.resource != ResourceKind::Topic || name == Pattern::ANY || !name.contains('*') {
        return Ok(());
    }
    let beginning = name.split('*').next().unwrap_or_default();
    Err(CommandError::usage(format_args!(
        "no topic can be called {name}; `--topic-prefix {beginning}` stands for all topics whose \
         names begin like this"
    )))
}

impl Named {
    fn patterns(&self) -> Vec<Pattern> {
        let prefixes = named([
            &self.topic_prefixes,
            &self.group_prefixes,
            &self.transactional_id_prefixes,
            &self.subject_prefixes,
        ]);
        let prefixes = prefixes.map(|resource| (resource, PatternKind::Prefixed));
        let names = self.resources.each().map(|resource| {
            match self.prefixed && resource.kind != ResourceKind::Cluster {
                true => (resource, PatternKind::Prefixed),
                false => (resource, PatternKind::Literal),
            }
        });
        let pattern = |(resource, kind): (Resource<'_>, PatternKind)| Pattern {
            resource: resource.kind,
            kind,
            name: resource.name.to_owned(),
        };
        names.chain(prefixes).map(pattern).collect()
    }

    fn subjects(&self) -> Vec<(Permission, &Who)> {
        let allowed = self.allow.iter().map(|who| (Permission::Allow, who));
        let denied = self.deny.iter().map(|who| (Permission::Deny, who));
        allowed.chain(denied).collect()
    }

    /// The rules for every combination of what is named.
    fn rules(&self, operations: &[Operation]) -> CommandResult<Vec<Rule>> {
        let (patterns, subjects) = (self.patterns(), self.subjects());
        if subjects.is_empty() {
            return Err(CommandError::usage("name a user with --allow or --deny"));
        }
        if patterns.is_empty() {
            return Err(CommandError::usage(
                "name a resource with --topic, --group, --transactional-id, --subject or --cluster",
            ));
        }
        patterns.iter().try_for_each(check_name)?;
        let hosts = match self.hosts.as_slice() {
            [] => &[Host::Any],
            hosts => hosts,
        };
        let mut rules = Vec::new();
        for pattern in &patterns {
            for &(permission, who) in &subjects {
                for &operation in operations {
                    rules.extend(hosts.iter().cloned().map(|host| Rule {
                        pattern: pattern.clone(),
                        who: who.clone(),
                        host,
                        operation,
                        permission,
                    }));
                }
            }
        }
        for rule in &rules {
            rule.check().map_err(CommandError::usage)?;
        }
        Ok(rules)
    }

    /// Whether a rule is one of those that are named. What is not named matches every rule.
    fn includes(&self, operations: &[Operation], rule: &Rule) -> bool {
        let (patterns, subjects) = (self.patterns(), self.subjects());
        (patterns.is_empty() || patterns.contains(&rule.pattern))
            && (subjects.is_empty() || subjects.contains(&(rule.permission, &rule.who)))
            && (self.hosts.is_empty() || self.hosts.contains(&rule.host))
            && (operations.is_empty() || operations.contains(&rule.operation))
    }

    fn names_nothing(&self) -> bool {
        self.patterns().is_empty() && self.subjects().is_empty() && self.hosts.is_empty()
    }
}

/// Runs a command under `ottla acl`.
pub async fn run(command: AclCommand) -> CommandResult {
    match command {
        AclCommand::List(args) => list(args).await,
        AclCommand::Add(args) => add(args).await,
        AclCommand::Remove(args) => remove(args).await,
        AclCommand::Explain(args) => explain(args).await,
    }
}

async fn list(args: ListArgs) -> CommandResult {
    let client = session::open(&args.request).await?;
    let rules = access::rules(&client).await?;
    let listed = rules.iter().filter(|rule| applies(rule, &args));
    let listed: Vec<Listed> = listed.map(Listed::from).collect();
    let format = args.request.output.output;
    Ok(output::print(format, &listed, |rules| {
        let mut table = Table::new([
            "PRINCIPAL",
            "PERMISSION",
            "OPERATION",
            "RESOURCE",
            "NAME",
            "PATTERN",
            "HOST",
        ]);
        for rule in rules {
            table.row([
                rule.principal.clone(),
                rule.permission.to_owned(),
                rule.operation.to_owned(),
                rule.resource.to_owned(),
                rule.name.clone(),
                rule.pattern.to_owned(),
                rule.host.clone(),
            ]);
        }
        table.render()
    })?)
}

/// Whether a rule applies to the user and to one of the resources.
fn applies(rule: &Rule, args: &ListArgs) -> bool {
    let is_about_user = args
        .principal
        .as_ref()
        .is_none_or(|who| is_about(rule, who));
    let mut resources = args.resources.each().peekable();
    is_about_user
        && (resources.peek().is_none() || resources.any(|resource| rule.pattern.matches(resource)))
}

fn print(request: &RequestArgs, done: &str, rules: &[Rule]) -> CommandResult {
    let listed: Vec<Listed> = rules.iter().map(Listed::from).collect();
    let lines = |_: &Vec<Listed>| {
        rules
            .iter()
            .map(|rule| format!("{done}: {rule}\n"))
            .collect()
    };
    Ok(output::print(request.output.output, &listed, lines)?)
}

/// What is odd about a name that ends like a pattern, but is one: groups may have such names.
fn about_name(resource: Resource<'_>) -> Option<String> {
    let beginning = resource
        .name
        .strip_suffix('*')
        .filter(|it| !it.is_empty())?;
    let kind = resource.kind.name();
    Some(format!(
        "warning: {} is a single name; --{kind}-prefix {beginning} stands for all names that begin \
         like this",
        resource.name
    ))
}

async fn add(args: AddArgs) -> CommandResult {
    let rules = args.named.rules(&args.operations)?;
    for warning in args.named.resources.each().filter_map(about_name) {
        output::note(warning);
    }
    let client = session::open(&args.request).await?;
    access::add_acls(&client, &rules, args.force).await?;
    print(&args.request, "added", &rules)
}

async fn remove(args: RemoveArgs) -> CommandResult {
    if args.named.names_nothing() && args.operations.is_empty() {
        return Err(CommandError::usage(
            "say which ACLs, with the options of `ottla acl add`",
        ));
    }
    let client = session::open(&args.request).await?;
    let mut rules = access::rules(&client).await?;
    rules.retain(|rule| args.named.includes(&args.operations, rule));
    if rules.is_empty() {
        let reason = anyhow::anyhow!("there is no such ACL");
        return Err(CommandError::new(Exit::NotFound, reason).advised("`ottla acl list` shows all"));
    }
    let removals = rules.iter().cloned().map(AccessChange::RemoveRule);
    access::alter(&client, &removals.collect::<Vec<_>>(), args.force).await?;
    print(&args.request, "removed", &rules)
}

/// The answer about one resource.
#[derive(Debug, Serialize)]
struct Answer {
    resource: &'static str,
    name: String,
    #[serde(flatten)]
    explained: Explained,
}

async fn explain(args: ExplainArgs) -> CommandResult {
    let resources: Vec<Resource<'_>> = args.resources.each().collect();
    if resources.is_empty() {
        return Err(CommandError::usage(
            "name a resource with --topic, --group, --transactional-id, --subject or --cluster",
        ));
    }
    let client = session::open(&args.request).await?;
    let mut answers = Vec::with_capacity(resources.len());
    for resource in resources {
        answers.push(Answer {
            resource: resource.kind.name(),
            name: resource.name.to_owned(),
            explained: explain_one(&client, &args, resource).await?,
        });
    }
    let format = args.request.output.output;
    if let [answer] = answers.as_slice() {
        return Ok(output::print(format, &answer.explained, verdict)?);
    }
    Ok(output::print(format, &answers, |answers| {
        let lines = answers.iter().map(|it| {
            let verdict = verdict(&it.explained);
            format!("{} {}: {verdict}", it.resource, it.name)
        });
        lines.collect()
    })?)
}

async fn explain_one(
    client: &Client,
    args: &ExplainArgs,
    resource: Resource<'_>,
) -> CommandResult<Explained> {
    let question = ExplainAccessRequest {
        principal: args
            .principal
            .as_ref()
            .map_or_else(String::new, ToString::to_string),
        host: match args.host {
            Some(Host::One(address)) => address.to_string(),
            _ => String::new(),
        },
        operation: args.operation.name().to_owned(),
        resource: resource.kind.name().to_owned(),
        name: resource.name.to_owned(),
    };
    ask(client, question).await.map_err(|error| {
        let is_invalid = error.code() == Some(ErrorCode::InvalidRequest);
        let error = CommandError::from(error);
        match is_invalid {
            true => CommandError {
                exit: Exit::Usage,
                ..error
            },
            false => error,
        }
    })
}

fn verdict(explained: &Explained) -> String {
    let verdict = match explained.allowed {
        true => "allowed",
        false => "denied",
    };
    format!("{verdict}: {}\n", explained.reason)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Debug, Parser)]
    struct Line {
        #[command(subcommand)]
        command: AclCommand,
    }

    fn parse(line: &str) -> AclCommand {
        let words = ["acl"].into_iter().chain(line.split(' '));
        Line::try_parse_from(words).unwrap().command
    }

    fn added(line: &str) -> Result<Vec<String>, String> {
        let AclCommand::Add(args) = parse(&format!("add {line}")) else {
            panic!("it adds");
        };
        let rules = args.named.rules(&args.operations);
        let rules = rules.map_err(|error| error.to_string())?;
        Ok(rules.iter().map(ToString::to_string).collect())
    }

    #[test]
    fn the_usual_rules_are_short() {
        let line = "--allow User:bob --operation read --topic orders --group billing";
        let rules = [
            "allow User:bob read on topic orders",
            "allow User:bob read on group billing",
        ];
        assert_eq!(added(line).unwrap(), rules);
        let line = "--deny * --operation write,create --topic x- --prefixed --host 192.0.2.1";
        let rules = [
            "deny User:* write on every topic that begins with x- from 192.0.2.1",
            "deny User:* create on every topic that begins with x- from 192.0.2.1",
        ];
        assert_eq!(added(line).unwrap(), rules);
        assert_eq!(
            added("--allow ops --operation all --cluster --prefixed").unwrap(),
            ["allow User:ops all on the cluster"]
        );
        let line = "--allow bob --operation read --topic orders --group-prefix billing-";
        let rules = [
            "allow User:bob read on topic orders",
            "allow User:bob read on every group that begins with billing-",
        ];
        assert_eq!(added(line).unwrap(), rules);
        for (line, said) in [
            (
                "--allow bob --operation write --group g",
                "no operation write on a group",
            ),
            ("--allow bob --operation read", "name a resource"),
            ("--operation read --topic t", "name a user"),
            (
                "--allow bob --operation read --topic orders-*",
                "--topic-prefix orders-",
            ),
        ] {
            let refused = added(line).unwrap_err();
            assert!(refused.contains(said), "{line}: {refused}");
        }
    }

    #[test]
    fn rules_are_removed_by_what_is_named() {
        let includes = |line: &str, rule: &Rule| {
            let AclCommand::Remove(args) = parse(&format!("remove {line}")) else {
                panic!("it removes");
            };
            args.named.includes(&args.operations, rule)
        };
        let rule = Rule {
            pattern: Pattern {
                resource: ResourceKind::Topic,
                kind: PatternKind::Literal,
                name: "t".to_owned(),
            },
            who: Who::parse("User:bob").unwrap(),
            host: Host::Any,
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        for line in [
            "--allow bob",
            "--topic t",
            "--topic u --topic t --operation read",
        ] {
            assert!(includes(line, &rule), "{line}");
        }
        for line in [
            "--deny bob",
            "--topic t --prefixed",
            "--topic t --operation all",
            "--cluster",
        ] {
            assert!(!includes(line, &rule), "{line}");
        }
    }

    #[test]
    fn the_list_shows_what_applies_to_a_topic_or_a_user() {
        let rule = |name: &str, kind, who: &str| Rule {
            pattern: Pattern {
                resource: ResourceKind::Topic,
                kind,
                name: name.to_owned(),
            },
            who: Who::parse(who).unwrap(),
            host: Host::Any,
            operation: Operation::Read,
            permission: Permission::Allow,
        };
        let rules = [
            rule("orders", PatternKind::Literal, "User:bob"),
            rule("ord", PatternKind::Prefixed, "User:*"),
            rule("*", PatternKind::Literal, "User:anna"),
        ];
        let shown = |line: &str| {
            let AclCommand::List(args) = parse(line) else {
                panic!("it lists");
            };
            rules.each_ref().map(|rule| applies(rule, &args))
        };
        assert_eq!(shown("list --topic orders"), [true, true, true]);
        assert_eq!(shown("list --topic order"), [false, true, true]);
        assert_eq!(shown("list --principal bob"), [true, true, false]);
        assert_eq!(shown("list --cluster"), [false; 3]);
    }
}
