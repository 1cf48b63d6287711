//! What permissions are about: resources, patterns of their names, and operations.

use std::fmt;

use crate::numbers::numbered;

/// The name of the cluster as a resource.
pub const CLUSTER: &str = "kafka-cluster";

numbered! {
    /// A kind of resource.
    ResourceKind {
        Topic = 2 "topic",
        Group = 3 "group",
        Cluster = 4 "cluster",
        TransactionalId = 5 "transactional-id",
        DelegationToken = 6 "delegation-token",
        User = 7 "user",
        /// Of the schema registry. Its number is outside of Kafka's.
        Subject = 101 "subject",
    }
}

numbered! {
    /// How a pattern matches names.
    PatternKind {
        /// The name itself; `*` matches every name.
        Literal = 3 "literal",
        /// Every name that begins with the pattern.
        Prefixed = 4 "prefixed",
    }
}

numbered! {
    /// What somebody does with a resource.
    Operation {
        /// Every operation. Only in rules.
        All = 2 "all",
        Read = 3 "read",
        Write = 4 "write",
        Create = 5 "create",
        Delete = 6 "delete",
        Alter = 7 "alter",
        Describe = 8 "describe",
        ClusterAction = 9 "cluster-action",
        DescribeConfigs = 10 "describe-configs",
        AlterConfigs = 11 "alter-configs",
        IdempotentWrite = 12 "idempotent-write",
        CreateTokens = 13 "create-tokens",
        DescribeTokens = 14 "describe-tokens",
        TwoPhaseCommit = 15 "two-phase-commit",
    }
}

impl ResourceKind {
    /// Whether Kafka's clients know the kind. They fail on others.
    pub fn is_in_kafka(self) -> bool {
        self != ResourceKind::Subject
    }

    /// The operations that exist for this kind, in the order of their numbers.
    pub fn operations(self) -> &'static [Operation] {
        use Operation::*;
        match self {
            ResourceKind::Topic => &[
                Read,
                Write,
                Create,
                Delete,
                Alter,
                Describe,
                DescribeConfigs,
                AlterConfigs,
            ],
            ResourceKind::Group => &[Read, Delete, Describe, DescribeConfigs, AlterConfigs],
            ResourceKind::Cluster => &[
                Create,
                Alter,
                Describe,
                ClusterAction,
                DescribeConfigs,
                AlterConfigs,
                IdempotentWrite,
            ],
            ResourceKind::TransactionalId => &[Write, Describe, TwoPhaseCommit],
            ResourceKind::DelegationToken => &[Describe],
            ResourceKind::User => &[CreateTokens, DescribeTokens],
            ResourceKind::Subject => {
                &[Read, Write, Delete, Describe, DescribeConfigs, AlterConfigs]
            }
        }
    }
}

/// A resource that somebody wants to use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Resource<'a> {
    pub kind: ResourceKind,
    pub name: &'a str,
}

impl Resource<'_> {
    /// The cluster itself.
    pub const fn cluster() -> Resource<'static> {
        Resource {
            kind: ResourceKind::Cluster,
            name: CLUSTER,
        }
    }
}

impl<'a> Resource<'a> {
    pub const fn topic(name: &'a str) -> Resource<'a> {
        let kind = ResourceKind::Topic;
        Resource { kind, name }
    }

    pub const fn subject(name: &'a str) -> Resource<'a> {
        let kind = ResourceKind::Subject;
        Resource { kind, name }
    }

    pub const fn group(name: &'a str) -> Resource<'a> {
        let kind = ResourceKind::Group;
        Resource { kind, name }
    }
}

/// The resources that a rule is about.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Pattern {
    pub resource: ResourceKind,
    pub kind: PatternKind,
    pub name: String,
}

impl Pattern {
    /// The literal name that matches every resource of a kind.
    pub const ANY: &str = "*";

    /// Whether the pattern matches a resource.
    pub fn matches(&self, resource: Resource<'_>) -> bool {
        self.resource == resource.kind
            && match self.kind {
                PatternKind::Literal => self.name == Pattern::ANY || self.name == resource.name,
                PatternKind::Prefixed => resource.name.starts_with(&self.name),
            }
    }
}

impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Pattern {
            resource,
            kind,
            name,
        } = self;
        match (resource, kind) {
            (ResourceKind::Cluster, _) => f.write_str("the cluster"),
            (_, PatternKind::Literal) if name == Pattern::ANY => write!(f, "every {resource}"),
            (_, PatternKind::Literal) => write!(f, "{resource} {name}"),
            (_, PatternKind::Prefixed) => write!(f, "every {resource} that begins with {name}"),
        }
    }
}
