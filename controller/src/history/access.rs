//! Changes of permissions, credentials and quotas in the history. No key of a credential is in it.

use ottla_access::{Access, AccessChange, Limit};
use ottla_proto::v1::SettingChange;

/// The name under which rules are shown.
pub const RULE: &str = "rule";

/// What a change changed.
pub fn setting(before: &Access, change: &AccessChange) -> SettingChange {
    match change {
        AccessChange::SetSecret(_) => SettingChange {
            name: "the secret for unknown users".to_owned(),
            before: None,
            after: Some("a random value".to_owned()),
        },
        AccessChange::AddRule(rule) => SettingChange {
            name: RULE.to_owned(),
            before: None,
            after: Some(rule.to_string()),
        },
        AccessChange::RemoveRule(rule) => SettingChange {
            name: RULE.to_owned(),
            before: Some(rule.to_string()),
            after: None,
        },
        AccessChange::SetCredential {
            user,
            mechanism,
            credential,
        } => {
            let text = |iterations| format!("a password with {iterations} iterations");
            let known = before.credential(user, *mechanism);
            SettingChange {
                name: format!("the {mechanism} credential of user {user}"),
                before: known.map(|it| text(it.iterations)),
                after: credential.as_ref().map(|it| text(it.iterations)),
            }
        }
        AccessChange::SetLimit { entity, key, limit } => {
            let text = |limit: Limit| limit.value().to_string();
            SettingChange {
                name: format!("{key} of {entity}"),
                before: before.quotas.get(entity, *key).map(text),
                after: limit.map(text),
            }
        }
    }
}

/// The sentence of a change.
pub fn sentence(name: &str, before: Option<String>, after: Option<String>) -> String {
    match (before, after) {
        (None, Some(rule)) if name == RULE => format!("an ACL was added: {rule}"),
        (Some(rule), None) if name == RULE => format!("an ACL was removed: {rule}"),
        (Some(before), Some(after)) => format!("{name} was changed from {before} to {after}"),
        (None, Some(after)) => format!("{name} was set to {after}"),
        (Some(before), None) => format!("{name} was removed; it was {before}"),
        (None, None) => format!("{name} was removed"),
    }
}
