//! Quotas, and which one holds for a client, with Kafka's precedence.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;

use crate::numbers::numbered;

numbered! {
    /// What is limited. The names are Kafka's.
    LimitKey {
        /// Bytes a second.
        ProducerByteRate = 1 "producer_byte_rate",
        /// Bytes a second.
        ConsumerByteRate = 2 "consumer_byte_rate",
        /// Percent of one thread.
        RequestPercentage = 3 "request_percentage",
        /// Partitions created or deleted a second.
        ControllerMutationRate = 4 "controller_mutation_rate",
        /// Connections opened a second.
        ConnectionCreationRate = 5 "connection_creation_rate",
    }
}

/// A limit: a finite number above zero.
#[derive(Debug, Clone, Copy, PartialEq, PartialOrd)]
pub struct Limit(f64);

/// A limit is never NaN.
impl Eq for Limit {}

impl Limit {
    pub fn new(value: f64) -> Option<Limit> {
        (value.is_finite() && value > 0.0).then_some(Limit(value))
    }

    pub const fn value(self) -> f64 {
        self.0
    }
}

/// The name of a user, client id or address that a quota is for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum EntityName {
    /// Every one without a quota of its own.
    Default,
    Named(String),
}

/// Whom a quota is for.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Entity {
    User(EntityName),
    ClientId(EntityName),
    UserAndClientId(EntityName, EntityName),
    Address(EntityName),
}

impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let one = |what: &str, name: &EntityName| match name {
            EntityName::Default => format!("each other {what}"),
            EntityName::Named(name) => format!("{what} {name}"),
        };
        match self {
            Entity::User(user) => f.write_str(&one("user", user)),
            Entity::ClientId(client) => f.write_str(&one("client id", client)),
            Entity::UserAndClientId(user, client) => {
                let (user, client) = (one("user", user), one("client id", client));
                write!(f, "{client} of {user}")
            }
            Entity::Address(address) => f.write_str(&one("address", address)),
        }
    }
}

impl Entity {
    /// The connections from an address. `None` if the text is no IP address.
    pub fn address(text: &str) -> Option<Entity> {
        let address: IpAddr = text.parse().ok()?;
        let name = address.to_canonical().to_string();
        Some(Entity::Address(EntityName::Named(name)))
    }

    /// The names in it, without defaults.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        let (first, second) = match self {
            Entity::User(name) | Entity::ClientId(name) | Entity::Address(name) => (name, None),
            Entity::UserAndClientId(user, client) => (user, Some(client)),
        };
        let names = std::iter::once(first).chain(second);
        names.filter_map(|name| match name {
            EntityName::Named(name) => Some(&**name),
            EntityName::Default => None,
        })
    }

    /// Whether a quota of this entity can limit that.
    pub fn fits(&self, key: LimitKey) -> bool {
        let is_of_address = matches!(self, Entity::Address(_));
        is_of_address == (key == LimitKey::ConnectionCreationRate)
    }
}

/// Whose consumption counts together, against one limit.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Payer {
    User(String),
    ClientId(String),
    UserAndClientId(String, String),
    Address(IpAddr),
}

/// All quotas of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Quotas(BTreeMap<Entity, BTreeMap<LimitKey, Limit>>);

impl Quotas {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Sets a limit, or with `None` removes it.
    pub fn set(&mut self, entity: Entity, key: LimitKey, limit: Option<Limit>) {
        let limits = self.0.entry(entity.clone()).or_default();
        match limit {
            Some(limit) => _ = limits.insert(key, limit),
            None => _ = limits.remove(&key),
        }
        if limits.is_empty() {
            self.0.remove(&entity);
        }
    }

    pub fn get(&self, entity: &Entity, key: LimitKey) -> Option<Limit> {
        self.0.get(entity)?.get(&key).copied()
    }

    /// All limits, ordered by entity.
    pub fn iter(&self) -> impl Iterator<Item = (&Entity, LimitKey, Limit)> {
        let each = |(entity, limits)| {
            let limits: &BTreeMap<LimitKey, Limit> = limits;
            limits
                .iter()
                .map(move |(key, limit)| (entity, *key, *limit))
        };
        self.0.iter().flat_map(each)
    }

    /// The limit that holds for a client, and whose consumption counts against it. The most
    /// specific quota that has the key holds.
    pub fn of_client(&self, user: &str, client_id: &str, key: LimitKey) -> Option<(Payer, Limit)> {
        if self.0.is_empty() {
            return None;
        }
        let named = |name: &str| EntityName::Named(name.to_owned());
        let both = || Payer::UserAndClientId(user.to_owned(), client_id.to_owned());
        let one = || Payer::User(user.to_owned());
        let client = || Payer::ClientId(client_id.to_owned());
        let candidates = [
            (
                Entity::UserAndClientId(named(user), named(client_id)),
                both(),
            ),
            (
                Entity::UserAndClientId(named(user), EntityName::Default),
                both(),
            ),
            (Entity::User(named(user)), one()),
            (
                Entity::UserAndClientId(EntityName::Default, named(client_id)),
                both(),
            ),
            (
                Entity::UserAndClientId(EntityName::Default, EntityName::Default),
                both(),
            ),
            (Entity::User(EntityName::Default), one()),
            (Entity::ClientId(named(client_id)), client()),
            (Entity::ClientId(EntityName::Default), client()),
        ];
        let found = candidates.into_iter();
        let mut found = found.filter_map(|(entity, payer)| Some((payer, self.get(&entity, key)?)));
        found.next()
    }

    /// The limit that holds for connections from an address.
    pub fn of_address(&self, address: IpAddr) -> Option<(Payer, Limit)> {
        let key = LimitKey::ConnectionCreationRate;
        let address = address.to_canonical();
        let own = Entity::Address(EntityName::Named(address.to_string()));
        let limit = self.get(&own, key);
        let limit = limit.or_else(|| self.get(&Entity::Address(EntityName::Default), key));
        limit.map(|limit| (Payer::Address(address), limit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_quota_holds() {
        use EntityName::{Default, Named};
        let named = |name: &str| Named(name.to_owned());
        let key = LimitKey::ProducerByteRate;
        let order = [
            Entity::ClientId(Default),
            Entity::ClientId(named("c")),
            Entity::User(Default),
            Entity::UserAndClientId(Default, Default),
            Entity::UserAndClientId(Default, named("c")),
            Entity::User(named("u")),
            Entity::UserAndClientId(named("u"), Default),
            Entity::UserAndClientId(named("u"), named("c")),
        ];
        let mut quotas = Quotas::default();
        for (index, entity) in order.iter().enumerate() {
            let limit = Limit::new(1.0 + index as f64);
            quotas.set(entity.clone(), key, limit);
            let holds = quotas.of_client("u", "c", key).map(|(_, limit)| limit);
            assert_eq!(holds, limit, "{entity:?}");
            let other = quotas.of_client("u", "c", LimitKey::ConsumerByteRate);
            assert_eq!(other, None);
        }
        for entity in order {
            quotas.set(entity, key, None);
        }
        assert!(quotas.is_empty());
    }

    #[test]
    fn clients_share_the_quota_of_their_user() {
        let mut quotas = Quotas::default();
        let key = LimitKey::ConsumerByteRate;
        quotas.set(Entity::User(EntityName::Default), key, Limit::new(5.0));
        let payer = |client| quotas.of_client("u", client, key).map(|(payer, _)| payer);
        assert_eq!(payer("a"), Some(Payer::User("u".to_owned())));
        assert_eq!(payer("a"), payer("b"));
    }

    #[test]
    fn a_limit_is_a_number_above_zero() {
        for value in [0.0, -1.0, f64::NAN, f64::INFINITY] {
            assert_eq!(Limit::new(value), None);
        }
    }
}
