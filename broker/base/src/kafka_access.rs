//! Reads ACLs and quotas in Kafka's protocol: those that clients send, and those of a mirror's
//! source.

use ottla_access::{
    Entity, EntityName, Host, Limit, LimitKey, Operation, Pattern, PatternKind, Permission,
    ResourceKind, Rule, Who,
};
use ottla_kafka::messages::acls::CreatableAcl;
use ottla_kafka::messages::quotas::QuotaEntity;
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

/// Kafka's names for the parts of an entity.
pub const USER: &str = "user";
pub const CLIENT_ID: &str = "client-id";
pub const ADDRESS: &str = "ip";

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

pub fn known<T>(number: i8, what: &str, from: fn(u8) -> Option<T>) -> Result<T, ApiError> {
    let known = u8::try_from(number).ok().and_then(from);
    known.ok_or_else(|| invalid(format!("there is no {what} with the number {number}")))
}

pub fn resource_kind(number: u8) -> Option<ResourceKind> {
    ResourceKind::from_number(number).filter(|it| it.is_in_kafka())
}

pub fn rule(wire: &CreatableAcl) -> Result<Rule, ApiError> {
    let who = Who::parse_any(&wire.principal);
    let host = Host::parse_any(&wire.host);
    Ok(Rule {
        pattern: Pattern {
            resource: known(wire.resource_type, "resource type", resource_kind)?,
            kind: known(
                wire.resource_pattern_type,
                "pattern type for an ACL",
                PatternKind::from_number,
            )?,
            name: wire.resource_name.to_string(),
        },
        who: who.ok_or_else(|| {
            invalid(format!(
                "'{}' is no principal: write User:NAME",
                wire.principal
            ))
        })?,
        host: host
            .ok_or_else(|| invalid(format!("'{}' is neither an IP address nor *", wire.host)))?,
        operation: known(wire.operation, "operation", Operation::from_number)?,
        permission: known(wire.permission_type, "permission", Permission::from_number)?,
    })
}

pub fn unknown_kind(kind: &str) -> ApiError {
    let message = format!("a quota is for '{USER}', '{CLIENT_ID}' or '{ADDRESS}', not '{kind}'");
    invalid(message)
}

pub fn entity(parts: &[QuotaEntity]) -> Result<Entity, ApiError> {
    let (mut user, mut client_id, mut address) = (None, None, None);
    for QuotaEntity {
        entity_type,
        entity_name,
    } in parts
    {
        let place = match &**entity_type {
            USER => &mut user,
            CLIENT_ID => &mut client_id,
            ADDRESS => &mut address,
            other => return Err(unknown_kind(other)),
        };
        let name = match entity_name {
            None => EntityName::Default,
            Some(name) => EntityName::Named(name.to_string()),
        };
        if place.replace(name).is_some() {
            return Err(invalid(format!("the entity names '{entity_type}' twice")));
        }
    }
    match (user, client_id, address) {
        (Some(user), None, None) => Ok(Entity::User(user)),
        (None, Some(client), None) => Ok(Entity::ClientId(client)),
        (Some(user), Some(client), None) => Ok(Entity::UserAndClientId(user, client)),
        (None, None, Some(EntityName::Default)) => Ok(Entity::Address(EntityName::Default)),
        (None, None, Some(EntityName::Named(text))) => {
            Entity::address(&text).ok_or_else(|| invalid(format!("'{text}' is not an IP address")))
        }
        _ => {
            let message = "a quota is for a user, a client id, both, or an address";
            Err(invalid(message.to_owned()))
        }
    }
}

pub fn limit_key(name: &str) -> Result<LimitKey, ApiError> {
    let key = LimitKey::ALL.iter().copied().find(|key| key.name() == name);
    key.ok_or_else(|| invalid(format!("there is no quota '{name}'")))
}

pub fn limit(key: LimitKey, value: f64) -> Result<Limit, ApiError> {
    Limit::new(value).ok_or_else(|| invalid(format!("{key} is a number above 0, not {value}")))
}
