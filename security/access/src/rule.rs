//! One rule: it allows or denies somebody an operation on the resources of a pattern.

use std::fmt;
use std::net::IpAddr;

use crate::numbers::numbered;
use crate::principal::Principal;
use crate::resource::{CLUSTER, Operation, Pattern, PatternKind, Resource, ResourceKind};

/// The longest name in a rule, in bytes.
const NAME_BYTES_MAX: usize = 1_024;

numbered! {
    /// Whether a rule allows or denies.
    Permission {
        Deny = 2 "deny",
        Allow = 3 "allow",
    }
}

/// Whom a rule is about.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Who {
    Everybody,
    One(Principal),
    /// A principal of another type, such as `Group:staff`. It matches nobody.
    Foreign(String),
}

impl Who {
    /// Reads `User:NAME` or `User:*`.
    pub fn parse(text: &str) -> Option<Who> {
        let principal = Principal::parse(text)?;
        Some(match principal.name() {
            "*" => Who::Everybody,
            _ => Who::One(principal),
        })
    }

    /// Reads any `TYPE:NAME`, as Kafka does.
    pub fn parse_any(text: &str) -> Option<Who> {
        let is_foreign = text.contains(':') && !text.starts_with(Principal::PREFIX);
        Who::parse(text).or_else(|| is_foreign.then(|| Who::Foreign(text.to_owned())))
    }

    pub fn includes(&self, principal: &Principal) -> bool {
        match self {
            Who::Everybody => true,
            Who::Foreign(_) => false,
            Who::One(one) => one == principal,
        }
    }
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Everybody => write!(f, "{}*", Principal::PREFIX),
            Who::One(one) => one.fmt(f),
            Who::Foreign(text) => text.fmt(f),
        }
    }
}

/// From where a rule holds.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Host {
    Any,
    One(IpAddr),
    /// As in Kafka, a host name matches no client.
    Name(String),
}

impl Host {
    /// Reads an address or `*`.
    pub fn parse(text: &str) -> Option<Host> {
        match text {
            "*" => Some(Host::Any),
            _ => text
                .parse()
                .ok()
                .map(|it: IpAddr| Host::One(it.to_canonical())),
        }
    }

    /// Also reads a host name. A range of addresses is none.
    pub fn parse_any(text: &str) -> Option<Host> {
        let is_name = (1..=NAME_BYTES_MAX).contains(&text.len()) && !text.contains('/');
        Host::parse(text).or_else(|| is_name.then(|| Host::Name(text.to_owned())))
    }

    fn includes(&self, address: Option<IpAddr>) -> bool {
        match self {
            Host::Any => true,
            Host::Name(_) => false,
            Host::One(one) => address.is_some_and(|address| address.to_canonical() == *one),
        }
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Any => f.write_str("*"),
            Host::One(one) => one.fmt(f),
            Host::Name(name) => name.fmt(f),
        }
    }
}

/// A rule.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Rule {
    pub pattern: Pattern,
    pub who: Who,
    pub host: Host,
    pub operation: Operation,
    pub permission: Permission,
}

/// Why a rule is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidRule {
    #[error("the name of the resource is empty")]
    NoName,
    #[error("a name is longer than {NAME_BYTES_MAX} bytes")]
    LongName,
    #[error("the cluster's name as a resource is '{CLUSTER}'")]
    ClusterName,
    #[error("'{0}' is no principal: write User:NAME")]
    Principal(String),
    #[error("'{0}' is neither an IP address nor *")]
    Host(String),
    #[error("there is no operation {operation} on a {resource}")]
    Operation {
        operation: Operation,
        resource: ResourceKind,
    },
}

impl Rule {
    /// Refuses a rule that could never decide anything.
    pub fn check(&self) -> Result<(), InvalidRule> {
        self.check_names()?;
        let (operation, resource) = (self.operation, self.pattern.resource);
        match (&self.who, &self.host) {
            (Who::Foreign(text), _) => Err(InvalidRule::Principal(text.clone())),
            (_, Host::Name(name)) => Err(InvalidRule::Host(name.clone())),
            _ if operation == Operation::All || resource.operations().contains(&operation) => {
                Ok(())
            }
            _ => Err(InvalidRule::Operation {
                operation,
                resource,
            }),
        }
    }

    /// Refuses only what cannot be stored. Kafka's clients may create ACLs that never match.
    pub fn check_names(&self) -> Result<(), InvalidRule> {
        let Pattern {
            resource,
            kind,
            name,
        } = &self.pattern;
        let who_bytes = match &self.who {
            Who::Everybody => 0,
            Who::Foreign(text) => text.len(),
            Who::One(principal) => principal.name().len(),
        };
        if name.is_empty() {
            return Err(InvalidRule::NoName);
        }
        if name.len().max(who_bytes) > NAME_BYTES_MAX {
            return Err(InvalidRule::LongName);
        }
        let is_cluster = *resource == ResourceKind::Cluster;
        let fits_cluster =
            *kind == PatternKind::Literal && [CLUSTER, Pattern::ANY].contains(&&**name);
        if is_cluster && !fits_cluster {
            return Err(InvalidRule::ClusterName);
        }
        Ok(())
    }

    /// Whether the rule is about this principal and address.
    pub fn concerns(&self, principal: &Principal, address: Option<IpAddr>) -> bool {
        self.who.includes(principal) && self.host.includes(address)
    }

    /// Whether the rule decides about an operation. A rule that allows an operation allows those
    /// that it implies; a rule that denies one denies no other.
    pub fn covers(&self, operation: Operation) -> bool {
        use Operation::*;
        if self.operation == All || self.operation == operation {
            return true;
        }
        self.permission == Permission::Allow
            && match operation {
                Describe => matches!(self.operation, Read | Write | Delete | Alter),
                DescribeConfigs => self.operation == AlterConfigs,
                _ => false,
            }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rule {
            pattern,
            who,
            operation,
            permission,
            ..
        } = self;
        write!(f, "{permission} {who} {operation} on {pattern}")?;
        match &self.host {
            Host::Any => Ok(()),
            host => write!(f, " from {host}"),
        }
    }
}

/// Which rules somebody wants to see or delete. Absent fields match everything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct RuleFilter {
    pub resource: Option<ResourceKind>,
    /// The name in the pattern, or with `matching` the name of a resource.
    pub name: Option<String>,
    pub pattern: Option<PatternKind>,
    /// Every pattern that matches the resource with this name, instead of patterns with the name.
    pub matching: bool,
    pub who: Option<Who>,
    pub host: Option<Host>,
    pub operation: Option<Operation>,
    pub permission: Option<Permission>,
}

impl RuleFilter {
    pub fn matches(&self, rule: &Rule) -> bool {
        fn fits<T: PartialEq>(wanted: &Option<T>, is: &T) -> bool {
            wanted.as_ref().is_none_or(|wanted| wanted == is)
        }
        let name_fits = match &self.name {
            Some(name) if self.matching => rule.pattern.matches(Resource {
                kind: rule.pattern.resource,
                name,
            }),
            name => fits(name, &rule.pattern.name),
        };
        name_fits
            && fits(&self.resource, &rule.pattern.resource)
            && fits(&self.pattern, &rule.pattern.kind)
            && fits(&self.who, &rule.who)
            && fits(&self.host, &rule.host)
            && fits(&self.operation, &rule.operation)
            && fits(&self.permission, &rule.permission)
    }
}
