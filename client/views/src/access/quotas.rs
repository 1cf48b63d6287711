//! Quotas: whom they are for, and limits with units.

use std::collections::BTreeMap;

use ottla_access::{AccessChange, Entity, EntityName, Limit, LimitKey};
use ottla_client::v1::access_change::Change;
use ottla_client::{Client, ClientError, v1};
use ottla_model::units::{parse_bytes, show_bytes};
use ottla_proto::access::changes;
use serde::Serialize;

/// A limit of an entity.
pub type Quota = (Entity, LimitKey, Limit);

/// All quotas of the cluster, ordered by whom they are for.
pub async fn all(client: &Client) -> Result<Vec<Quota>, ClientError> {
    let quotas = client.access().quotas().await?.into_iter();
    let quotas = quotas.map(|quota| v1::AccessChange {
        change: Some(Change::Quota(quota)),
    });
    let quotas = changes(quotas.collect())?.into_iter();
    let quotas = quotas.filter_map(|change| match change {
        AccessChange::SetLimit { entity, key, limit } => Some((entity, key, limit?)),
        _ => None,
    });
    Ok(quotas.collect())
}

/// The quotas of an entity. A part that is missing is absent; one that stands for all others is
/// null.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Listed {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub user: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_id: Option<Option<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<Option<String>>,
    pub quotas: BTreeMap<&'static str, f64>,
}

impl Listed {
    /// Quotas that are ordered by whom they are for, together for each entity.
    pub fn each(quotas: &[Quota]) -> Vec<Listed> {
        let entities = quotas.chunk_by(|(a, ..), (b, ..)| a == b);
        let listed = entities.filter_map(|limits| Some(Listed::new(&limits.first()?.0, limits)));
        listed.collect()
    }

    fn new(entity: &Entity, limits: &[Quota]) -> Listed {
        let name = |name: &EntityName| match name {
            EntityName::Default => Some(None),
            EntityName::Named(name) => Some(Some(name.clone())),
        };
        let (user, client_id, address) = match entity {
            Entity::User(user) => (name(user), None, None),
            Entity::ClientId(client) => (None, name(client), None),
            Entity::UserAndClientId(user, client) => (name(user), name(client), None),
            Entity::Address(address) => (None, None, name(address)),
        };
        let quotas = limits
            .iter()
            .map(|(_, key, limit)| (key.name(), limit.value()));
        Listed {
            user,
            client_id,
            address,
            quotas: quotas.collect(),
        }
    }

    /// The names of the quotas, and their limits with units.
    pub fn shown(&self) -> impl Iterator<Item = (&'static str, String)> {
        let quotas = self.quotas.iter();
        quotas.filter_map(|(name, limit)| {
            let key = LimitKey::from_name(name)?;
            Some((*name, show_limit(key, *limit)))
        })
    }
}

/// Whether a quota counts bytes.
const fn is_of_bytes(key: LimitKey) -> bool {
    matches!(key, LimitKey::ProducerByteRate | LimitKey::ConsumerByteRate)
}

/// A limit with its unit: `10 MB/s`, `50%`, `5/s`.
pub fn show_limit(key: LimitKey, limit: f64) -> String {
    match key {
        // The conversion saturates.
        _ if is_of_bytes(key) => format!("{}/s", show_bytes(limit as u64)),
        LimitKey::RequestPercentage => format!("{limit}%"),
        _ => format!("{limit}/s"),
    }
}

/// Reads a limit as [`show_limit`] writes it. The unit may be left out.
pub fn parse_limit(key: LimitKey, text: &str) -> Result<Limit, String> {
    let unit = match key {
        LimitKey::RequestPercentage => "%",
        _ => "/s",
    };
    let text = text.trim();
    let number = text.strip_suffix(unit).unwrap_or(text).trim_end();
    let value = match is_of_bytes(key) {
        // A double holds every size that a quota can have.
        true => parse_bytes(number).map_err(|error| error.to_string())? as f64,
        false => number
            .parse()
            .map_err(|_| format!("'{text}' is not a number"))?,
    };
    Limit::new(value).ok_or_else(|| format!("{key} must be above 0"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_limit_that_is_shown_can_be_typed_again() {
        use LimitKey::*;
        for (key, value, text) in [
            (ProducerByteRate, 1e7, "10 MB/s"),
            (ConsumerByteRate, 1_048_576.0, "1 MiB/s"),
            (RequestPercentage, 12.5, "12.5%"),
            (ControllerMutationRate, 5.0, "5/s"),
            (ConnectionCreationRate, 0.5, "0.5/s"),
        ] {
            assert_eq!(show_limit(key, value), text);
            assert_eq!(parse_limit(key, text), Ok(Limit::new(value).unwrap()));
        }
        for (key, text, said) in [
            (ProducerByteRate, "10 apples", "not a size"),
            (ProducerByteRate, "0", "above 0"),
            (RequestPercentage, "half", "not a number"),
            (RequestPercentage, "-1", "above 0"),
            (ControllerMutationRate, "inf", "above 0"),
        ] {
            let refused = parse_limit(key, text).unwrap_err();
            assert!(refused.contains(said), "{text}: {refused}");
        }
    }
}
