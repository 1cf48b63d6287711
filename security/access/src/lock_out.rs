//! Whether a change would take the power to change permissions from whoever makes it.

use std::collections::BTreeSet;

use crate::decision::{Asker, Policy};
use crate::principal::Principal;
use crate::resource::{Operation, Resource, ResourceKind};
use crate::rule::Rule;
use crate::rules::Rules;
use crate::state::{Access, AccessChange};

/// Why somebody could not change permissions any more.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LockOut {
    #[error(
        "{0} could not change permissions after this change; first allow it to alter the cluster, \
         or make it a super user"
    )]
    Rules(Principal),
    #[error("{0} could not log in with a password after this change")]
    Credentials(Principal),
}

impl Access {
    /// How somebody who may change permissions would lose that by changes of their own.
    pub fn lock_out(
        &self,
        policy: &Policy,
        asker: Asker<'_>,
        changes: &[AccessChange],
    ) -> Option<LockOut> {
        let own = asker.principal;
        let has_credentials = self.users().any(|(user, _)| user == own.name());
        if has_credentials && !self.keeps_credentials(own.name(), changes) {
            return Some(LockOut::Credentials(own.clone()));
        }
        let may_alter = |rules: &Rules| {
            let decision = rules.decide(policy, asker, Operation::Alter, Resource::cluster());
            decision.is_allowed
        };
        let loses = may_alter(&self.rules) && !may_alter(&self.rules_that_matter(changes));
        loses.then(|| LockOut::Rules(own.clone()))
    }

    fn keeps_credentials(&self, user: &str, changes: &[AccessChange]) -> bool {
        let known = self.users().find(|(name, _)| *name == user);
        let known = known.into_iter().flat_map(|(_, all)| all.keys().copied());
        let mut kept: BTreeSet<_> = known.collect();
        for change in changes {
            match change {
                AccessChange::SetCredential {
                    user: changed,
                    mechanism,
                    credential,
                } if changed == user => match credential {
                    Some(_) => _ = kept.insert(*mechanism),
                    None => _ = kept.remove(mechanism),
                },
                _ => {}
            }
        }
        !kept.is_empty()
    }

    /// The rules about the cluster after changes. One about something else stands for all others,
    /// because a cluster without any rule may be open.
    fn rules_that_matter(&self, changes: &[AccessChange]) -> Rules {
        let removed = changes.iter().filter_map(|change| match change {
            AccessChange::RemoveRule(rule) => Some(rule),
            _ => None,
        });
        let removed: BTreeSet<&Rule> = removed.collect();
        let is_kept = |rule: &&Rule| {
            rule.pattern.resource != ResourceKind::Cluster && !removed.contains(rule)
        };
        let other = self.rules.iter().find(is_kept);
        let about_cluster = self.rules.of_kind(ResourceKind::Cluster);
        let mut rules: Rules = about_cluster.chain(other).cloned().collect();
        for change in changes {
            match change {
                AccessChange::AddRule(rule) => _ = rules.insert(rule.clone()),
                AccessChange::RemoveRule(rule) => _ = rules.remove(rule),
                _ => {}
            }
        }
        rules
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Credential, Host, Mechanism, Pattern, PatternKind, Permission, Who};

    fn rule(who: &str, operation: Operation, resource: Resource<'_>) -> Rule {
        Rule {
            pattern: Pattern {
                resource: resource.kind,
                kind: PatternKind::Literal,
                name: resource.name.to_owned(),
            },
            who: Who::parse(who).unwrap(),
            host: Host::Any,
            operation,
            permission: Permission::Allow,
        }
    }

    fn locks_out(access: &Access, user: &str, changes: &[AccessChange]) -> bool {
        let super_users = [Principal::user("root")].into();
        let policy = Policy {
            super_users,
            ..Policy::default()
        };
        let principal = Principal::user(user);
        let asker = Asker {
            principal: &principal,
            address: None,
        };
        access.lock_out(&policy, asker, changes).is_some()
    }

    #[test]
    fn the_first_rules_of_an_open_cluster_must_include_whoever_makes_them() {
        let open = Access::default();
        let reads = AccessChange::AddRule(rule("User:bob", Operation::Read, Resource::topic("t")));
        let alters = |who| AccessChange::AddRule(rule(who, Operation::Alter, Resource::cluster()));
        assert!(locks_out(&open, "anna", std::slice::from_ref(&reads)));
        assert!(locks_out(&open, "anna", &[alters("User:bob")]));
        assert!(!locks_out(
            &open,
            "anna",
            &[reads.clone(), alters("User:anna")]
        ));
        assert!(!locks_out(&open, "root", &[reads]));
    }

    #[test]
    fn the_last_own_rule_stays_unless_the_cluster_becomes_open() {
        let own = rule("User:anna", Operation::All, Resource::cluster());
        let other = rule("User:bob", Operation::Read, Resource::topic("t"));
        let removal = |rule: &Rule| AccessChange::RemoveRule(rule.clone());
        let mut access = Access::default();
        access.apply(&AccessChange::AddRule(own.clone()));
        assert!(!locks_out(&access, "anna", &[removal(&own)]));
        access.apply(&AccessChange::AddRule(other.clone()));
        assert!(locks_out(&access, "anna", &[removal(&own)]));
        assert!(!locks_out(
            &access,
            "anna",
            &[removal(&other), removal(&own)]
        ));
        let deny = AccessChange::AddRule(Rule {
            permission: Permission::Deny,
            ..rule("User:*", Operation::Alter, Resource::cluster())
        });
        assert!(locks_out(&access, "anna", &[deny]));
    }

    #[test]
    fn the_last_own_password_stays_even_for_a_super_user() {
        let set = |mechanism, credential| AccessChange::SetCredential {
            user: "root".to_owned(),
            mechanism,
            credential,
        };
        let credential = Credential {
            salt: Vec::new(),
            iterations: 0,
            stored_key: Vec::new(),
            server_key: Vec::new(),
        };
        let (short, long) = (Mechanism::ScramSha256, Mechanism::ScramSha512);
        let mut access = Access::default();
        assert!(!locks_out(&access, "root", &[set(short, None)]));
        access.apply(&set(short, Some(credential.clone())));
        assert!(locks_out(&access, "root", &[set(short, None)]));
        assert!(!locks_out(&access, "anna", &[set(short, None)]));
        let moved = [set(short, None), set(long, Some(credential))];
        assert!(!locks_out(&access, "root", &moved));
    }
}
