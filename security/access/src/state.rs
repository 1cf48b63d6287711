//! All that the cluster stores about access, and its changes.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::credential::{Credential, Mechanism};
use crate::quota::{Entity, EntityName, Limit, LimitKey, Quotas};
use crate::rule::{InvalidRule, Rule};
use crate::rules::Rules;

/// The longest name of a user or a client, in bytes.
const NAME_BYTES_MAX: usize = 1_024;
/// The shortest and the longest salt, in bytes.
const SALT_BYTES: std::ops::RangeInclusive<usize> = 8..=128;

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AccessChange {
    AddRule(Rule),
    RemoveRule(Rule),
    /// Stores a credential, or with `None` removes it.
    SetCredential {
        user: String,
        mechanism: Mechanism,
        credential: Option<Credential>,
    },
    /// Sets a quota, or with `None` removes it.
    SetLimit {
        entity: Entity,
        key: LimitKey,
        limit: Option<Limit>,
    },
    /// Sets the cluster's secret.
    SetSecret(Vec<u8>),
}

/// Why a change is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidChange {
    #[error(transparent)]
    Rule(#[from] InvalidRule),
    #[error("the name of a user or client has 1 to {NAME_BYTES_MAX} bytes")]
    Name,
    #[error("the number of iterations is {is}; {mechanism} needs {least} to {most}")]
    Iterations {
        is: u32,
        mechanism: Mechanism,
        least: u32,
        most: u32,
    },
    #[error("the credential is malformed")]
    Credential,
    #[error("{0} cannot be set for this entity")]
    Limit(LimitKey),
    #[error("'{0}' is not an IP address")]
    Address(String),
}

impl AccessChange {
    /// Refuses a change that could never have an effect, or would lock a user out.
    pub fn check(&self) -> Result<(), InvalidChange> {
        match self {
            // A rule that is stored can be removed, whatever is valid today.
            AccessChange::RemoveRule(_) | AccessChange::SetSecret(_) => Ok(()),
            AccessChange::AddRule(rule) => Ok(rule.check()?),
            AccessChange::SetCredential {
                user,
                mechanism,
                credential,
            } => {
                check_name(user)?;
                let check = |credential: &Credential| check_credential(*mechanism, credential);
                credential.as_ref().map_or(Ok(()), check)
            }
            AccessChange::SetLimit { entity, key, .. } => {
                entity.names().try_for_each(check_name)?;
                if let Entity::Address(EntityName::Named(name)) = entity
                    && Entity::address(name).as_ref() != Some(entity)
                {
                    return Err(InvalidChange::Address(name.clone()));
                }
                let fits = entity.fits(*key);
                fits.then_some(()).ok_or(InvalidChange::Limit(*key))
            }
        }
    }
}

impl fmt::Display for AccessChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AccessChange::AddRule(rule) => write!(f, "add the ACL: {rule}"),
            AccessChange::RemoveRule(rule) => write!(f, "remove the ACL: {rule}"),
            AccessChange::SetCredential {
                user,
                mechanism,
                credential,
            } => {
                let verb = if credential.is_some() {
                    "set"
                } else {
                    "remove"
                };
                let user = user.escape_debug();
                write!(f, "{verb} the {mechanism} credential of user {user}")
            }
            AccessChange::SetLimit { entity, key, limit } => match limit {
                Some(limit) => write!(f, "set {key} of {entity} to {}", limit.value()),
                None => write!(f, "remove {key} of {entity}"),
            },
            AccessChange::SetSecret(_) => f.write_str("set the secret for unknown users"),
        }
    }
}

fn check_name(name: &str) -> Result<(), InvalidChange> {
    let fits = (1..=NAME_BYTES_MAX).contains(&name.len());
    fits.then_some(()).ok_or(InvalidChange::Name)
}

fn check_credential(mechanism: Mechanism, credential: &Credential) -> Result<(), InvalidChange> {
    let (least, most) = Mechanism::ITERATIONS.into_inner();
    if !Mechanism::ITERATIONS.contains(&credential.iterations) {
        return Err(InvalidChange::Iterations {
            is: credential.iterations,
            mechanism,
            least,
            most,
        });
    }
    let keys = [&credential.stored_key, &credential.server_key];
    let fits = SALT_BYTES.contains(&credential.salt.len())
        && keys.iter().all(|key| key.len() == mechanism.key_bytes());
    fits.then_some(()).ok_or(InvalidChange::Credential)
}

/// What the cluster stores about access.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Access {
    pub rules: Rules,
    pub quotas: Quotas,
    /// Random bytes from which the answers for users without a credential are made, so that nobody
    /// learns who has one. Empty before the first credential.
    pub secret: Vec<u8>,
    credentials: BTreeMap<Arc<str>, Arc<BTreeMap<Mechanism, Credential>>>,
}

impl Access {
    /// A number that changes with a user's password. `None` if the user has no password.
    pub fn password_version(&self, user: &str) -> Option<u64> {
        let credentials = Mechanism::ALL
            .iter()
            .filter_map(|it| self.credential(user, *it));
        let bytes = credentials.flat_map(|it| it.salt.iter().chain(&it.stored_key));
        bytes
            .map(|it| u64::from(*it))
            .reduce(|hash, it| hash.wrapping_mul(0x100_0000_01b3) ^ it)
    }

    pub fn is_empty(&self) -> bool {
        self.rules.is_empty() && self.quotas.is_empty() && self.credentials.is_empty()
    }

    /// The credential of a user.
    pub fn credential(&self, user: &str, mechanism: Mechanism) -> Option<&Credential> {
        self.credentials.get(user)?.get(&mechanism)
    }

    /// The users with credentials, ordered by name.
    pub fn users(&self) -> impl Iterator<Item = (&str, &BTreeMap<Mechanism, Credential>)> {
        self.credentials.iter().map(|(user, all)| (&**user, &**all))
    }

    /// Whether a change is made already.
    pub fn has(&self, change: &AccessChange) -> bool {
        match change {
            AccessChange::AddRule(rule) => self.rules.contains(rule),
            AccessChange::RemoveRule(rule) => !self.rules.contains(rule),
            AccessChange::SetCredential {
                user,
                mechanism,
                credential,
            } => self.credential(user, *mechanism) == credential.as_ref(),
            AccessChange::SetLimit { entity, key, limit } => {
                self.quotas.get(entity, *key) == *limit
            }
            AccessChange::SetSecret(secret) => self.secret == *secret,
        }
    }

    pub fn apply(&mut self, change: &AccessChange) {
        match change {
            AccessChange::AddRule(rule) => _ = self.rules.insert(rule.clone()),
            AccessChange::RemoveRule(rule) => _ = self.rules.remove(rule),
            AccessChange::SetCredential {
                user,
                mechanism,
                credential,
            } => self.set_credential(user, *mechanism, credential.as_ref()),
            AccessChange::SetLimit { entity, key, limit } => {
                self.quotas.set(entity.clone(), *key, *limit);
            }
            AccessChange::SetSecret(secret) => self.secret.clone_from(secret),
        }
    }

    fn set_credential(
        &mut self,
        user: &str,
        mechanism: Mechanism,
        credential: Option<&Credential>,
    ) {
        let all = Arc::make_mut(self.credentials.entry(user.into()).or_default());
        match credential {
            Some(credential) => _ = all.insert(mechanism, credential.clone()),
            None => _ = all.remove(&mechanism),
        }
        if all.is_empty() {
            self.credentials.remove(user);
        }
    }

    /// The changes that make this state of an empty one.
    pub fn changes(&self) -> impl Iterator<Item = AccessChange> {
        let rules = self.rules.iter().cloned().map(AccessChange::AddRule);
        let credentials = self.credentials.iter().flat_map(|(user, all)| {
            all.iter()
                .map(|(mechanism, credential)| AccessChange::SetCredential {
                    user: user.to_string(),
                    mechanism: *mechanism,
                    credential: Some(credential.clone()),
                })
        });
        let limits = self.quotas.iter().map(|(entity, key, limit)| {
            let (entity, limit) = (entity.clone(), Some(limit));
            AccessChange::SetLimit { entity, key, limit }
        });
        let has_secret = !self.secret.is_empty();
        let secret = has_secret.then(|| AccessChange::SetSecret(self.secret.clone()));
        rules.chain(credentials).chain(limits).chain(secret)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Host, Operation, Pattern, PatternKind, Permission, ResourceKind, Who};

    fn credential(iterations: u32) -> AccessChange {
        AccessChange::SetCredential {
            user: "u".to_owned(),
            mechanism: Mechanism::ScramSha256,
            credential: Some(Credential {
                salt: vec![1; 16],
                iterations,
                stored_key: vec![2; 32],
                server_key: vec![3; 32],
            }),
        }
    }

    #[test]
    fn a_change_does_not_copy_other_acls_and_users() {
        let acl = |name: &str| {
            AccessChange::AddRule(Rule {
                pattern: Pattern {
                    resource: ResourceKind::Topic,
                    kind: PatternKind::Literal,
                    name: name.to_owned(),
                },
                who: Who::Everybody,
                host: Host::Any,
                operation: Operation::Read,
                permission: Permission::Allow,
            })
        };
        let mut before = Access::default();
        before.apply(&acl("a"));
        before.apply(&credential(4_096));
        let mut after = before.clone();
        after.apply(&acl("b"));
        assert_eq!((before.rules.len(), after.rules.len()), (1, 2));
        let addresses = |it: &Access| {
            let (acl, user) = (it.rules.iter().next(), it.users().next());
            (&raw const *acl.unwrap(), &raw const *user.unwrap().1)
        };
        assert_eq!(addresses(&before), addresses(&after));
    }

    #[test]
    fn its_changes_make_the_same_state_again() {
        let rule = Rule {
            pattern: Pattern {
                resource: ResourceKind::Group,
                kind: PatternKind::Prefixed,
                name: "g".to_owned(),
            },
            who: Who::Everybody,
            host: Host::Any,
            operation: Operation::Read,
            permission: Permission::Deny,
        };
        let limit = |limit| AccessChange::SetLimit {
            entity: Entity::User(EntityName::Default),
            key: LimitKey::ProducerByteRate,
            limit,
        };
        let changes = [
            AccessChange::AddRule(rule.clone()),
            credential(4_096),
            limit(Limit::new(5.0)),
        ];
        let mut access = Access::default();
        for change in &changes {
            assert_eq!(change.check(), Ok(()));
            assert!(!access.has(change));
            access.apply(change);
            assert!(access.has(change));
        }
        let mut again = Access::default();
        access.changes().for_each(|change| again.apply(&change));
        assert_eq!(again, access);
        let gone = [
            AccessChange::RemoveRule(rule),
            limit(None),
            AccessChange::SetCredential {
                user: "u".to_owned(),
                mechanism: Mechanism::ScramSha256,
                credential: None,
            },
        ];
        gone.iter().for_each(|change| access.apply(change));
        assert!(access.is_empty());
    }

    #[test]
    fn weak_and_malformed_credentials_are_refused() {
        let weak = credential(4_095).check();
        assert!(matches!(weak, Err(InvalidChange::Iterations { .. })));
        let AccessChange::SetCredential {
            user, credential, ..
        } = credential(4_096)
        else {
            panic!("it is one");
        };
        let longer = AccessChange::SetCredential {
            user,
            mechanism: Mechanism::ScramSha512,
            credential,
        };
        assert_eq!(longer.check(), Err(InvalidChange::Credential));
    }
}
