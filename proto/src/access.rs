//! Permissions, credentials and quotas on the wire. Only the format is checked here.

use bytes::Bytes;
use ottla_access::{
    AccessChange, Credential, Entity, EntityName, Host, Limit, LimitKey, Mechanism, Operation,
    Pattern, PatternKind, Permission, ResourceKind, Rule, Who,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use crate::v1;
use crate::v1::access_change::Change;

type Converted<T> = Result<T, ApiError>;

/// Reads a list of changes.
///
/// # Errors
/// If one has an unknown name or lacks a field. The error names its place.
pub fn changes(wire: Vec<v1::AccessChange>) -> Converted<Vec<AccessChange>> {
    let each = wire.into_iter().enumerate().map(|(index, wire)| {
        let read = change(wire);
        read.map_err(|error| {
            let field = error.field.clone().unwrap_or_default();
            error.in_field(format!("changes[{index}].{field}"))
        })
    });
    each.collect()
}

fn change(wire: v1::AccessChange) -> Converted<AccessChange> {
    Ok(match wire.change {
        Some(Change::AddRule(wire)) => AccessChange::AddRule(rule(wire)?),
        Some(Change::RemoveRule(wire)) => AccessChange::RemoveRule(rule(wire)?),
        Some(Change::Credential(wire)) => AccessChange::SetCredential {
            mechanism: named(&wire.mechanism, "mechanism", Mechanism::from_name)?,
            user: wire.user,
            credential: wire.credential.map(|it| Credential {
                salt: it.salt.into(),
                iterations: it.iterations,
                stored_key: it.stored_key.into(),
                server_key: it.server_key.into(),
            }),
        },
        Some(Change::Quota(wire)) => AccessChange::SetLimit {
            entity: entity(wire.entity)?,
            key: named(&wire.key, "key", LimitKey::from_name)?,
            limit: match wire.limit {
                Some(value) => Some(limit(value)?),
                None => None,
            },
        },
        None => return Err(invalid("change", "the change is empty")),
    })
}

/// The change for the active controller.
pub fn change_wire(change: &AccessChange) -> v1::AccessChange {
    let change = match change {
        AccessChange::AddRule(rule) => Change::AddRule(rule_wire(rule)),
        AccessChange::RemoveRule(rule) => Change::RemoveRule(rule_wire(rule)),
        AccessChange::SetCredential {
            user,
            mechanism,
            credential,
        } => Change::Credential(v1::CredentialChange {
            user: user.clone(),
            mechanism: mechanism.name().to_owned(),
            credential: credential.as_ref().map(|it| v1::StoredCredential {
                salt: Bytes::copy_from_slice(&it.salt),
                iterations: it.iterations,
                stored_key: Bytes::copy_from_slice(&it.stored_key),
                server_key: Bytes::copy_from_slice(&it.server_key),
            }),
        }),
        AccessChange::SetLimit { entity, key, limit } => {
            Change::Quota(quota_wire(entity, *key, *limit))
        }
        // Only the active controller makes one.
        AccessChange::SetSecret(_) => return v1::AccessChange::default(),
    };
    let change = Some(change);
    v1::AccessChange { change }
}

/// Reads a rule.
///
/// # Errors
/// If a name in it is unknown.
pub fn rule(wire: v1::AccessRule) -> Converted<Rule> {
    let or = |text: String, default: &str| match text.is_empty() {
        true => default.to_owned(),
        false => text,
    };
    let who = Who::parse_any(&wire.principal).ok_or_else(|| {
        let message = format!("'{}' is no principal: write User:NAME", wire.principal);
        invalid("principal", message)
    })?;
    let host = or(wire.host, "*");
    let host = Host::parse_any(&host).ok_or_else(|| {
        let message = format!("'{host}' is neither an IP address nor *");
        invalid("host", message)
    })?;
    let pattern = or(wire.pattern, PatternKind::Literal.name());
    Ok(Rule {
        pattern: Pattern {
            resource: named(&wire.resource, "resource", ResourceKind::from_name)?,
            kind: named(&pattern, "pattern", PatternKind::from_name)?,
            name: wire.name,
        },
        who,
        host,
        operation: named(&wire.operation, "operation", Operation::from_name)?,
        permission: named(&wire.permission, "permission", Permission::from_name)?,
    })
}

pub fn rule_wire(rule: &Rule) -> v1::AccessRule {
    v1::AccessRule {
        resource: rule.pattern.resource.name().to_owned(),
        name: rule.pattern.name.clone(),
        pattern: rule.pattern.kind.name().to_owned(),
        principal: rule.who.to_string(),
        host: rule.host.to_string(),
        operation: rule.operation.name().to_owned(),
        permission: rule.permission.name().to_owned(),
    }
}

pub fn quota_wire(entity: &Entity, key: LimitKey, limit: Option<Limit>) -> v1::QuotaChange {
    let wire = |name: &EntityName| {
        let name = match name {
            EntityName::Default => None,
            EntityName::Named(name) => Some(name.clone()),
        };
        Some(v1::QuotaName { name })
    };
    let (user, client_id, address) = match entity {
        Entity::User(user) => (wire(user), None, None),
        Entity::ClientId(client) => (None, wire(client), None),
        Entity::UserAndClientId(user, client) => (wire(user), wire(client), None),
        Entity::Address(address) => (None, None, wire(address)),
    };
    v1::QuotaChange {
        entity: Some(v1::QuotaEntity {
            user,
            client_id,
            address,
        }),
        key: key.name().to_owned(),
        limit: limit.map(Limit::value),
    }
}

fn entity(wire: Option<v1::QuotaEntity>) -> Converted<Entity> {
    let name = |wire: v1::QuotaName| wire.name.map_or(EntityName::Default, EntityName::Named);
    let wire = wire.unwrap_or_default();
    Ok(match (wire.user, wire.client_id, wire.address) {
        (Some(user), None, None) => Entity::User(name(user)),
        (None, Some(client), None) => Entity::ClientId(name(client)),
        (Some(user), Some(client), None) => Entity::UserAndClientId(name(user), name(client)),
        (None, None, Some(address)) => match address.name {
            None => Entity::Address(EntityName::Default),
            Some(text) => Entity::address(&text)
                .ok_or_else(|| invalid("entity", format!("'{text}' is not an IP address")))?,
        },
        _ => {
            let message = "a quota is for a user, a client id, both, or an address";
            return Err(invalid("entity", message));
        }
    })
}

fn limit(value: f64) -> Converted<Limit> {
    let message = || format!("a quota is a number above 0, not {value}");
    Limit::new(value).ok_or_else(|| invalid("limit", message()))
}

/// Reads a name of a fixed set.
///
/// # Errors
/// If the set does not have it.
pub fn named<T>(
    text: &str,
    field: &str,
    from_name: impl FnOnce(&str) -> Option<T>,
) -> Converted<T> {
    from_name(text).ok_or_else(|| invalid(field, format!("there is no {field} '{text}'")))
}

fn invalid(field: &str, message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message.into()).in_field(field)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(change: &AccessChange) {
        let again = changes(vec![change_wire(change)]).unwrap();
        assert_eq!(again, std::slice::from_ref(change));
    }

    #[test]
    fn every_change_means_the_same_after_the_wire() {
        let name = |text: &str| EntityName::Named(text.to_owned());
        for entity in [
            Entity::User(name("u")),
            Entity::ClientId(EntityName::Default),
            Entity::UserAndClientId(EntityName::Default, name("c")),
        ] {
            let key = LimitKey::ProducerByteRate;
            let limit = Limit::new(7.5);
            round_trip(&AccessChange::SetLimit { entity, key, limit });
        }
        let credential = Credential {
            salt: vec![1],
            iterations: 2,
            stored_key: vec![3],
            server_key: vec![4],
        };
        for credential in [None, Some(credential)] {
            round_trip(&AccessChange::SetCredential {
                user: "u".to_owned(),
                mechanism: Mechanism::ScramSha512,
                credential,
            });
        }
    }

    #[test]
    fn a_rule_may_leave_out_what_is_usual() {
        let wire = v1::AccessRule {
            resource: "topic".to_owned(),
            name: "t".to_owned(),
            principal: "User:u".to_owned(),
            operation: "read".to_owned(),
            permission: "allow".to_owned(),
            ..v1::AccessRule::default()
        };
        let read = rule(wire.clone()).unwrap();
        assert_eq!(read.to_string(), "allow User:u read on topic t");
        round_trip(&AccessChange::AddRule(read));
        let add = Some(Change::AddRule(v1::AccessRule {
            principal: "u".to_owned(),
            ..wire
        }));
        let error = changes(vec![v1::AccessChange { change: add }]).expect_err("no principal");
        assert_eq!(error.field.as_deref(), Some("changes[0].principal"));
    }
}
