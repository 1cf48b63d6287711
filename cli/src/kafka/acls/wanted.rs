//! Which rules the flags of `kafka-acls` stand for. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use ottla_access::{
    CLUSTER, Host, Operation, Pattern, PatternKind, Permission, ResourceKind, Rule, RuleFilter, Who,
};

use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;

/// A name as Kafka's tools print it: `transactional-id` is `TRANSACTIONAL_ID`.
pub fn kafka_name(name: &str) -> String {
    name.replace('-', "_").to_uppercase()
}

/// How the name of a resource matches patterns.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Matches {
    Patterns(PatternKind),
    /// Patterns of every type with this name.
    Any,
    /// Patterns that match a resource with this name.
    Name,
}

/// A resource that the flags name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Resource {
    kind: ResourceKind,
    name: String,
    matches: Matches,
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let matches = match self.matches {
            Matches::Patterns(kind) => kafka_name(kind.name()),
            Matches::Any => "ANY".to_owned(),
            Matches::Name => "MATCH".to_owned(),
        };
        let (kind, name) = (kafka_name(self.kind.name()), &self.name);
        write!(
            f,
            "ResourcePattern(resourceType={kind}, name={name}, patternType={matches})"
        )
    }
}

impl Resource {
    /// Whether a rule is about the resource.
    pub fn matches(&self, rule: &Rule) -> bool {
        let filter = RuleFilter {
            resource: Some(self.kind),
            name: Some(self.name.clone()),
            pattern: match self.matches {
                Matches::Patterns(kind) => Some(kind),
                Matches::Any | Matches::Name => None,
            },
            matching: self.matches == Matches::Name,
            ..RuleFilter::default()
        };
        filter.matches(rule)
    }

    /// The pattern of new rules.
    pub fn pattern(&self) -> CommandResult<Pattern> {
        match self.matches {
            Matches::Patterns(kind) => Ok(Pattern {
                resource: self.kind,
                kind,
                name: self.name.clone(),
            }),
            Matches::Any | Matches::Name => Err(CommandError::usage(
                "A '--resource-pattern-type' value of 'any' or 'match' is not valid when adding \
                 acls.",
            )),
        }
    }
}

/// A rule without its pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    who: Who,
    host: Host,
    operation: Operation,
    permission: Permission,
}

pub type Entries = BTreeSet<Entry>;

impl Entry {
    pub fn of(rule: &Rule) -> Entry {
        Entry {
            who: rule.who.clone(),
            host: rule.host.clone(),
            operation: rule.operation,
            permission: rule.permission,
        }
    }

    pub fn rule(&self, pattern: &Pattern) -> Rule {
        Rule {
            pattern: pattern.clone(),
            who: self.who.clone(),
            host: self.host.clone(),
            operation: self.operation,
            permission: self.permission,
        }
    }
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "(principal={}, host={}, operation={}, permissionType={})",
            self.who,
            self.host,
            kafka_name(self.operation.name()),
            kafka_name(self.permission.name())
        )
    }
}

/// What the flags ask for.
#[derive(Debug)]
pub struct Wanted {
    /// The rules of each resource. None means all rules of the resource.
    pub entries: BTreeMap<Resource, Entries>,
    /// Whose rules to list.
    pub principals: Vec<Who>,
}

impl Wanted {
    pub fn of(given: &Given) -> CommandResult<Wanted> {
        let principals = principals(given, "principal")?;
        let resources = resources(given)?;
        if given.has("list") {
            let entries = resources.into_iter().map(|it| (it, Entries::new()));
            let entries = entries.collect();
            return Ok(Wanted {
                entries,
                principals,
            });
        }
        if resources.is_empty() {
            return Err(CommandError::usage(
                "You must provide at least one resource: --topic <topic> or --cluster or --group \
                 <group> or --delegation-token <Delegation Token ID>",
            ));
        }
        let subjects = Subjects::of(given)?;
        let mut entries: BTreeMap<Resource, Entries> = BTreeMap::new();
        let is_role = given.has("producer") || given.has("consumer");
        for resource in resources {
            let operations = match is_role {
                true => of_roles(given, resource.kind),
                false => operations(given)?,
            };
            // A role needs nothing of some resources.
            if !operations.is_empty() {
                entries.insert(resource, subjects.entries(&operations));
            }
        }
        check_operations(&entries)?;
        Ok(Wanted {
            entries,
            principals,
        })
    }

    pub fn resources(&self) -> Vec<&Resource> {
        self.entries.keys().collect()
    }
}

/// What producers and consumers do with a kind of resource.
fn of_roles(given: &Given, kind: ResourceKind) -> Vec<Operation> {
    use Operation::*;
    let producer: &[Operation] = match kind {
        ResourceKind::Topic => &[Write, Describe, Create],
        ResourceKind::TransactionalId => &[Write, Describe],
        ResourceKind::Cluster if given.has("idempotent") => &[IdempotentWrite],
        _ => &[],
    };
    let consumer: &[Operation] = match kind {
        ResourceKind::Topic => &[Read, Describe],
        ResourceKind::Group => &[Read],
        _ => &[],
    };
    let producer = producer.iter().filter(|_| given.has("producer"));
    let consumer = consumer.iter().filter(|_| given.has("consumer"));
    producer.chain(consumer).copied().collect()
}

fn operations(given: &Given) -> CommandResult<Vec<Operation>> {
    let named = given.texts("operation");
    if named.is_empty() {
        return Ok(vec![Operation::All]);
    }
    let operation = |text: &str| {
        let known = Operation::from_name(text.trim());
        known.ok_or_else(|| CommandError::usage(format_args!("there is no operation '{text}'")))
    };
    named.into_iter().map(operation).collect()
}

fn check_operations(entries: &BTreeMap<Resource, Entries>) -> CommandResult {
    for (resource, entries) in entries {
        let known = resource.kind.operations();
        let is_known = |it: &Entry| it.operation == Operation::All || known.contains(&it.operation);
        if !entries.iter().all(is_known) {
            let known: Vec<String> = known.iter().map(|it| kafka_name(it.name())).collect();
            return Err(CommandError::usage(format_args!(
                "ResourceType {} only supports operations {}, ALL",
                kafka_name(resource.kind.name()),
                known.join(", ")
            )));
        }
    }
    Ok(())
}

fn resources(given: &Given) -> CommandResult<Vec<Resource>> {
    let matches = match given.text("resource-pattern-type").map(str::to_lowercase) {
        None => Matches::Patterns(PatternKind::Literal),
        Some(text) => match (PatternKind::from_name(&text), text.as_str()) {
            (Some(kind), _) => Matches::Patterns(kind),
            (None, "any") => Matches::Any,
            (None, "match") => Matches::Name,
            _ => {
                return Err(CommandError::usage(format_args!(
                    "Unknown resource-pattern-type: {text}"
                )));
            }
        },
    };
    let flags = [
        ("topic", ResourceKind::Topic),
        ("group", ResourceKind::Group),
        ("transactional-id", ResourceKind::TransactionalId),
        ("delegation-token", ResourceKind::DelegationToken),
        ("user-principal", ResourceKind::User),
    ];
    let named = flags.into_iter().flat_map(|(flag, kind)| {
        let names = given.texts(flag).into_iter();
        names.map(move |name| Resource {
            kind,
            name: name.trim().to_owned(),
            matches,
        })
    });
    let has_cluster = matches == Matches::Patterns(PatternKind::Literal)
        && (given.has("cluster") || given.has("idempotent"));
    let cluster = has_cluster.then(|| Resource {
        kind: ResourceKind::Cluster,
        name: CLUSTER.to_owned(),
        matches,
    });
    Ok(named.chain(cluster).collect())
}

fn principals(given: &Given, flag: &str) -> CommandResult<Vec<Who>> {
    let principal = |text: &str| {
        Who::parse(text.trim()).ok_or_else(|| {
            CommandError::usage(format_args!("'{text}' is no principal: write User:NAME"))
        })
    };
    given.texts(flag).into_iter().map(principal).collect()
}

fn hosts(given: &Given, flag: &str) -> CommandResult<Vec<Host>> {
    let named = given.texts(flag);
    if named.is_empty() {
        return Ok(vec![Host::Any]);
    }
    let host = |text: &str| {
        let known = Host::parse(text.trim());
        known.ok_or_else(|| {
            CommandError::usage(format_args!("'{text}' is neither an IP address nor *"))
        })
    };
    named.into_iter().map(host).collect()
}

/// Who is allowed and denied something, and from where.
struct Subjects {
    allowed: (Vec<Who>, Vec<Host>),
    denied: (Vec<Who>, Vec<Host>),
}

impl Subjects {
    fn of(given: &Given) -> CommandResult<Subjects> {
        let allowed = (
            principals(given, "allow-principal")?,
            hosts(given, "allow-host")?,
        );
        let denied = (
            principals(given, "deny-principal")?,
            hosts(given, "deny-host")?,
        );
        Ok(Subjects { allowed, denied })
    }

    fn entries(&self, operations: &[Operation]) -> Entries {
        let mut entries = Entries::new();
        for (permission, (principals, hosts)) in [
            (Permission::Allow, &self.allowed),
            (Permission::Deny, &self.denied),
        ] {
            for who in principals {
                for host in hosts {
                    entries.extend(operations.iter().map(|&operation| Entry {
                        who: who.clone(),
                        host: host.clone(),
                        operation,
                        permission,
                    }));
                }
            }
        }
        entries
    }
}
