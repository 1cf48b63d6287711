//! A permission, a credential or a quota changed.

use ottla_access::{
    AccessChange, Credential, Entity, EntityName, Host, Limit, LimitKey, Mechanism, Operation,
    Pattern, PatternKind, Permission, ResourceKind, Rule, Who,
};

use super::RecordError;
use super::wire::{WireRecord, bad};

/// A permission, a credential or a quota changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AccessChanged(pub AccessChange);

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Wire {
    #[prost(oneof = "Change", tags = "1, 2, 3, 4, 5")]
    change: Option<Change>,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Change {
    #[prost(message, tag = "1")]
    Added(RuleWire),
    #[prost(message, tag = "2")]
    Removed(RuleWire),
    #[prost(message, tag = "3")]
    Credential(CredentialWire),
    #[prost(message, tag = "4")]
    Limit(LimitWire),
    #[prost(bytes = "vec", tag = "5")]
    Secret(Vec<u8>),
}

#[derive(Clone, PartialEq, prost::Message)]
struct RuleWire {
    #[prost(uint32, tag = "1")]
    resource: u32,
    #[prost(uint32, tag = "2")]
    pattern: u32,
    #[prost(string, tag = "3")]
    name: String,
    #[prost(string, tag = "4")]
    who: String,
    #[prost(string, tag = "5")]
    host: String,
    #[prost(uint32, tag = "6")]
    operation: u32,
    #[prost(uint32, tag = "7")]
    permission: u32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct CredentialWire {
    #[prost(string, tag = "1")]
    user: String,
    #[prost(uint32, tag = "2")]
    mechanism: u32,
    /// Absent for a credential that was removed.
    #[prost(message, optional, tag = "3")]
    stored: Option<StoredWire>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct StoredWire {
    #[prost(bytes = "vec", tag = "1")]
    salt: Vec<u8>,
    #[prost(uint32, tag = "2")]
    iterations: u32,
    #[prost(bytes = "vec", tag = "3")]
    stored_key: Vec<u8>,
    #[prost(bytes = "vec", tag = "4")]
    server_key: Vec<u8>,
}

/// An entity has the fields that it consists of. A field without a name is the default.
#[derive(Clone, PartialEq, prost::Message)]
struct LimitWire {
    #[prost(message, optional, tag = "1")]
    user: Option<NameWire>,
    #[prost(message, optional, tag = "2")]
    client_id: Option<NameWire>,
    #[prost(message, optional, tag = "3")]
    address: Option<NameWire>,
    #[prost(uint32, tag = "4")]
    key: u32,
    /// Absent for a quota that was removed.
    #[prost(double, optional, tag = "5")]
    limit: Option<f64>,
}

#[derive(Clone, PartialEq, prost::Message)]
struct NameWire {
    #[prost(string, optional, tag = "1")]
    name: Option<String>,
}

impl WireRecord for AccessChanged {
    const ID: u32 = 14;
    const VERSION: u32 = 0;
    type Wire = Wire;

    fn to_wire(&self) -> Wire {
        let change = match &self.0 {
            AccessChange::AddRule(rule) => Change::Added(rule_wire(rule)),
            AccessChange::RemoveRule(rule) => Change::Removed(rule_wire(rule)),
            AccessChange::SetCredential {
                user,
                mechanism,
                credential,
            } => Change::Credential(CredentialWire {
                user: user.clone(),
                mechanism: u32::from(mechanism.number()),
                stored: credential.as_ref().map(|it| StoredWire {
                    salt: it.salt.clone(),
                    iterations: it.iterations,
                    stored_key: it.stored_key.clone(),
                    server_key: it.server_key.clone(),
                }),
            }),
            AccessChange::SetLimit { entity, key, limit } => {
                Change::Limit(limit_wire(entity, *key, *limit))
            }
            AccessChange::SetSecret(secret) => Change::Secret(secret.clone()),
        };
        let change = Some(change);
        Wire { change }
    }

    fn from_wire(_version: u32, wire: Wire) -> Result<AccessChanged, RecordError> {
        let change = match wire.change.ok_or_else(|| bad(Self::ID, "change"))? {
            Change::Added(wire) => AccessChange::AddRule(rule(wire)?),
            Change::Removed(wire) => AccessChange::RemoveRule(rule(wire)?),
            Change::Credential(wire) => AccessChange::SetCredential {
                user: wire.user,
                mechanism: numbered("mechanism", wire.mechanism, Mechanism::from_number)?,
                credential: wire.stored.map(|it| Credential {
                    salt: it.salt,
                    iterations: it.iterations,
                    stored_key: it.stored_key,
                    server_key: it.server_key,
                }),
            },
            Change::Limit(wire) => limit(wire)?,
            Change::Secret(secret) => AccessChange::SetSecret(secret),
        };
        Ok(AccessChanged(change))
    }
}

fn numbered<T>(
    field: &'static str,
    number: u32,
    from_number: impl Fn(u8) -> Option<T>,
) -> Result<T, RecordError> {
    let value = u8::try_from(number).ok().and_then(from_number);
    value.ok_or_else(|| bad(AccessChanged::ID, field))
}

fn rule_wire(rule: &Rule) -> RuleWire {
    RuleWire {
        resource: u32::from(rule.pattern.resource.number()),
        pattern: u32::from(rule.pattern.kind.number()),
        name: rule.pattern.name.clone(),
        who: rule.who.to_string(),
        host: rule.host.to_string(),
        operation: u32::from(rule.operation.number()),
        permission: u32::from(rule.permission.number()),
    }
}

fn rule(wire: RuleWire) -> Result<Rule, RecordError> {
    let field = |field| bad(AccessChanged::ID, field);
    Ok(Rule {
        pattern: Pattern {
            resource: numbered("resource", wire.resource, ResourceKind::from_number)?,
            kind: numbered("pattern", wire.pattern, PatternKind::from_number)?,
            name: wire.name,
        },
        who: Who::parse_any(&wire.who).ok_or_else(|| field("who"))?,
        host: Host::parse_any(&wire.host).ok_or_else(|| field("host"))?,
        operation: numbered("operation", wire.operation, Operation::from_number)?,
        permission: numbered("permission", wire.permission, Permission::from_number)?,
    })
}

fn limit_wire(entity: &Entity, key: LimitKey, limit: Option<Limit>) -> LimitWire {
    let wire = |name: &EntityName| {
        let name = match name {
            EntityName::Default => None,
            EntityName::Named(name) => Some(name.clone()),
        };
        Some(NameWire { name })
    };
    let (user, client_id, address) = match entity {
        Entity::User(user) => (wire(user), None, None),
        Entity::ClientId(client) => (None, wire(client), None),
        Entity::UserAndClientId(user, client) => (wire(user), wire(client), None),
        Entity::Address(address) => (None, None, wire(address)),
    };
    LimitWire {
        user,
        client_id,
        address,
        key: u32::from(key.number()),
        limit: limit.map(Limit::value),
    }
}

fn limit(wire: LimitWire) -> Result<AccessChange, RecordError> {
    let field = |field| bad(AccessChanged::ID, field);
    let name = |wire: NameWire| wire.name.map_or(EntityName::Default, EntityName::Named);
    let entity = match (wire.user, wire.client_id, wire.address) {
        (Some(user), None, None) => Entity::User(name(user)),
        (None, Some(client), None) => Entity::ClientId(name(client)),
        (Some(user), Some(client), None) => Entity::UserAndClientId(name(user), name(client)),
        (None, None, Some(address)) => Entity::Address(name(address)),
        _ => return Err(field("entity")),
    };
    let limit = match wire.limit {
        Some(value) => Some(Limit::new(value).ok_or_else(|| field("limit"))?),
        None => None,
    };
    let key = numbered("key", wire.key, LimitKey::from_number)?;
    Ok(AccessChange::SetLimit { entity, key, limit })
}
