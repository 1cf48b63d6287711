//! The decision whether somebody may do something, with its reason.

use std::collections::BTreeSet;
use std::fmt;
use std::net::IpAddr;

use crate::principal::Principal;
use crate::resource::{Operation, Pattern, PatternKind, Resource, ResourceKind};
use crate::rule::{Permission, Rule};
use crate::rules::Rules;

/// What decides where no rule does.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Policy {
    /// They may do everything.
    pub super_users: BTreeSet<Principal>,
    /// Whether everything is denied while the cluster has no rule at all.
    pub is_closed: bool,
    /// Whether everybody may do everything, whatever the rules say.
    pub ignores_rules: bool,
    /// Whether what the rules deny is allowed and only reported.
    pub only_reports: bool,
    /// Whether a resource without a rule is open to everybody (`allow.everyone.if.no.acl.found`).
    pub opens_resources_without_rules: bool,
}

impl Policy {
    /// Whether ACLs can refuse a request.
    pub fn enforces_acls(&self) -> bool {
        self.is_closed && !self.ignores_rules && !self.only_reports
    }
}

/// Who asks, and from where.
#[derive(Debug, Clone, Copy)]
pub struct Asker<'a> {
    pub principal: &'a Principal,
    pub address: Option<IpAddr>,
}

/// What decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Because {
    SuperUser,
    Rule(Rule),
    /// The cluster is open: it has no rule, or rules have no effect there.
    Open,
    /// The resource has no rule, and such resources are open.
    ResourceWithoutRules,
    /// No rule allows it.
    NoRule,
}

/// Whether somebody may do something, and what decided.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decision {
    pub is_allowed: bool,
    pub because: Because,
}

impl Decision {
    const fn allow(because: Because) -> Decision {
        Decision {
            is_allowed: true,
            because,
        }
    }
}

impl fmt::Display for Because {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Because::SuperUser => f.write_str("a super user may do everything"),
            Because::Rule(rule) => write!(f, "ACL: {rule}"),
            Because::Open => {
                f.write_str("the cluster is unsecured, so everybody may do everything")
            }
            Because::ResourceWithoutRules => {
                f.write_str("no ACL is about this resource, and everybody may use such resources")
            }
            Because::NoRule => f.write_str("no ACL allows it"),
        }
    }
}

impl Rules {
    /// Decides as Kafka does: super users may do everything, a rule that denies wins over those
    /// that allow, and what no rule allows is denied.
    pub fn decide(
        &self,
        policy: &Policy,
        asker: Asker<'_>,
        operation: Operation,
        resource: Resource<'_>,
    ) -> Decision {
        if let Some(because) = self.without_rules(policy, asker) {
            return Decision::allow(because);
        }
        let mut has_rules = false;
        let mut allowing = None;
        for rule in self.about(resource) {
            has_rules = true;
            if !rule.covers(operation) || !rule.concerns(asker.principal, asker.address) {
                continue;
            }
            match rule.permission {
                Permission::Deny => {
                    return Decision {
                        is_allowed: false,
                        because: Because::Rule(rule.clone()),
                    };
                }
                Permission::Allow => allowing = allowing.or(Some(rule)),
            }
        }
        match allowing {
            Some(rule) => Decision::allow(Because::Rule(rule.clone())),
            None if !has_rules && policy.opens_resources_without_rules => {
                Decision::allow(Because::ResourceWithoutRules)
            }
            None => Decision {
                is_allowed: false,
                because: Because::NoRule,
            },
        }
    }

    /// Whether somebody may use an operation on at least one resource of a kind, whatever its name.
    pub fn decides_for_any(
        &self,
        policy: &Policy,
        asker: Asker<'_>,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        if self.without_rules(policy, asker).is_some() {
            return true;
        }
        let concerned = |rule: &&Rule| {
            let is_about = [operation, Operation::All].contains(&rule.operation);
            is_about && rule.concerns(asker.principal, asker.address)
        };
        let of_kind: Vec<&Rule> = self.of_kind(kind).filter(concerned).collect();
        let (denying, allowing): (Vec<&Rule>, Vec<&Rule>) = of_kind
            .into_iter()
            .partition(|rule| rule.permission == Permission::Deny);
        // A pattern that allows counts unless one that denies includes all its names.
        let is_open = |allow: &&Rule| !denying.iter().any(|deny| includes(deny, allow));
        allowing.iter().any(is_open) || policy.opens_resources_without_rules && denying.is_empty()
    }

    /// Whether somebody may use an operation on every resource of a kind. May be wrong only for
    /// somebody whom many rules together allow everything.
    pub fn decides_for_all(
        &self,
        policy: &Policy,
        asker: Asker<'_>,
        operation: Operation,
        kind: ResourceKind,
    ) -> bool {
        if self.without_rules(policy, asker).is_some() {
            return true;
        }
        let concerned =
            |rule: &&Rule| rule.covers(operation) && rule.concerns(asker.principal, asker.address);
        let mut allows = false;
        for rule in self.of_kind(kind).filter(concerned) {
            let is_for_all =
                rule.pattern.kind == PatternKind::Literal && rule.pattern.name == Pattern::ANY;
            match rule.permission {
                Permission::Deny => return false,
                Permission::Allow => allows |= is_for_all,
            }
        }
        allows
    }

    /// Who may do everything, whatever the rules say.
    fn without_rules(&self, policy: &Policy, asker: Asker<'_>) -> Option<Because> {
        if policy.super_users.contains(asker.principal) {
            return Some(Because::SuperUser);
        }
        let is_open = policy.ignores_rules || self.is_empty() && !policy.is_closed;
        is_open.then_some(Because::Open)
    }
}

/// Whether a rule's pattern matches every name that another rule's pattern matches.
fn includes(outer: &Rule, inner: &Rule) -> bool {
    let (outer, inner) = (&outer.pattern, &inner.pattern);
    match outer.kind {
        PatternKind::Literal if outer.name == Pattern::ANY => true,
        PatternKind::Literal => inner.kind == PatternKind::Literal && inner.name == outer.name,
        PatternKind::Prefixed => {
            let is_any = inner.kind == PatternKind::Literal && inner.name == Pattern::ANY;
            !is_any && inner.name.starts_with(&outer.name)
        }
    }
}
