//! Who may do what, and how much: permissions with Apache Kafka's meaning, quotas with its
//! precedence, and stored credentials. Pure: the cluster's rules and a question in, a decision out.

mod credential;
mod decision;
mod lock_out;
mod meter;
mod mirrored;
mod numbers;
mod principal;
mod quota;
mod resource;
mod rule;
mod rules;
mod state;

#[cfg(test)]
mod properties;

pub use credential::{Credential, Mechanism};
pub use decision::{Asker, Because, Decision, Policy};
pub use lock_out::LockOut;
pub use meter::{Meter, PAUSE_MAX};
pub use principal::Principal;
pub use quota::{Entity, EntityName, Limit, LimitKey, Payer, Quotas};
pub use resource::{CLUSTER, Operation, Pattern, PatternKind, Resource, ResourceKind};
pub use rule::{Host, InvalidRule, Permission, Rule, RuleFilter, Who};
pub use rules::Rules;
pub use state::{Access, AccessChange, InvalidChange};
