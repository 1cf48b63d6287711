//! `DescribeClientQuotas` and `AlterClientQuotas`.

use ottla_access::{AccessChange, Entity, EntityName};
use ottla_broker_base::kafka_access::{
    ADDRESS, CLIENT_ID, USER, entity, limit, limit_key, unknown_kind,
};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_service::access::{self, Part};
use ottla_kafka::Text;
use ottla_kafka::messages::quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, AlteredQuota, AlteredQuotaResponse,
    DescribeClientQuotasRequest, DescribeClientQuotasResponse, DescribedQuota, QuotaEntity,
    QuotaFilter, QuotaOperation, QuotaValue,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::altered::{Entry, alter, checked, validate};

/// Kafka's numbers for how a filter matches the name of a part.
mod matches {
    pub const NAME: i8 = 0;
    pub const DEFAULT: i8 = 1;
    pub const ANY: i8 = 2;
}

pub async fn describe(call: Call, request: DescribeClientQuotasRequest) -> Answer {
    let access = access::describe(&call.broker, &call.caller, &[Part::Quotas]);
    let described = access.and_then(|access| {
        check_filters(&request.components)?;
        let limits: Vec<_> = access.quotas.iter().collect();
        let entities = limits.chunk_by(|(a, ..), (b, ..)| a == b);
        let described = entities.map(|limits| DescribedQuota {
            entity: limits
                .first()
                .map_or_else(Vec::new, |(it, ..)| parts_of(it)),
            values: limits
                .iter()
                .map(|(_, key, limit)| QuotaValue {
                    key: Text::from_static(key.name()),
                    value: limit.value(),
                })
                .collect(),
        });
        let is_wanted = |it: &DescribedQuota| fits(&it.entity, &request);
        Ok(described.filter(is_wanted).collect())
    });
    call.answer(&match described {
        Ok(entries) => DescribeClientQuotasResponse {
            entries: Some(entries),
            ..DescribeClientQuotasResponse::default()
        },
        Err(error) => DescribeClientQuotasResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..DescribeClientQuotasResponse::default()
        },
    })
}

/// Refuses filters that contradict each other or themselves, as Kafka does.
fn check_filters(filters: &[QuotaFilter]) -> Result<(), ApiError> {
    let kinds: Vec<&str> = filters.iter().map(|it| &*it.entity_type).collect();
    for (index, filter) in filters.iter().enumerate() {
        let kind = kinds[index];
        if ![USER, CLIENT_ID, ADDRESS].contains(&kind) {
            return Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                unknown_kind(kind).message,
            ));
        }
        if kinds[..index].contains(&kind) {
            return Err(invalid(format!("the filter names '{kind}' twice")));
        }
        let fits = match filter.match_type {
            matches::NAME => filter.name.is_some(),
            matches::DEFAULT | matches::ANY => filter.name.is_none(),
            other => return Err(invalid(format!("there is no match type {other}"))),
        };
        if !fits {
            let message = format!("the filter for '{kind}' has a name that does not fit its type");
            return Err(invalid(message));
        }
    }
    match kinds.len() > 1 && kinds.contains(&ADDRESS) {
        true => Err(invalid(
            "a filter for addresses cannot name a user or a client id".to_owned(),
        )),
        false => Ok(()),
    }
}

fn fits(entity: &[QuotaEntity], request: &DescribeClientQuotasRequest) -> bool {
    let filters = &request.components;
    let has = |filter: &QuotaFilter| {
        entity.iter().any(|part| {
            part.entity_type == filter.entity_type
                && (filter.match_type == matches::ANY || part.entity_name == filter.name)
        })
    };
    (!request.strict || entity.len() == filters.len()) && filters.iter().all(has)
}

pub async fn alter_quotas(call: Call, request: AlterClientQuotasRequest) -> Answer {
    let entries = request.entries.iter().map(changes).collect();
    let errors = match request.validate_only {
        true => validate(&call, Part::Quotas, entries),
        false => alter(&call, Part::Quotas, entries).await,
    };
    let altered = request.entries.into_iter().zip(errors);
    let altered = altered.map(|(entry, error)| AlteredQuotaResponse {
        error_code: error
            .as_ref()
            .map_or(errors::NONE, |error| number(error.code)),
        error_message: error.as_ref().and_then(message),
        entity: entry.entity,
    });
    call.answer(&AlterClientQuotasResponse {
        entries: altered.collect(),
        ..AlterClientQuotasResponse::default()
    })
}

fn changes(wire: &AlteredQuota) -> Entry {
    let entity = entity(&wire.entity)?;
    let change = |operation: &QuotaOperation| {
        let key = limit_key(&operation.key)?;
        let limit = (!operation.remove).then(|| limit(key, operation.value));
        let limit = limit.transpose()?;
        let entity = entity.clone();
        let change = AccessChange::SetLimit { entity, key, limit };
        checked(change, ErrorCode::InvalidRequest)
    };
    wire.ops.iter().map(change).collect()
}

fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorCode::InvalidRequest, message)
}

fn parts_of(entity: &Entity) -> Vec<QuotaEntity> {
    let part = |entity_type, name: &EntityName| QuotaEntity {
        entity_type: Text::from_static(entity_type),
        entity_name: match name {
            EntityName::Default => None,
            EntityName::Named(name) => Some(Text::from(name.as_str())),
        },
    };
    match entity {
        Entity::User(user) => vec![part(USER, user)],
        Entity::ClientId(client) => vec![part(CLIENT_ID, client)],
        Entity::UserAndClientId(user, client) => vec![part(USER, user), part(CLIENT_ID, client)],
        Entity::Address(address) => vec![part(ADDRESS, address)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(kind: &'static str, name: Option<&'static str>) -> QuotaEntity {
        QuotaEntity {
            entity_type: Text::from_static(kind),
            entity_name: name.map(Text::from_static),
        }
    }

    #[test]
    fn an_entity_is_the_same_after_the_wire() {
        for parts in [
            vec![named(USER, Some("u"))],
            vec![named(CLIENT_ID, None)],
            vec![named(USER, None), named(CLIENT_ID, Some("c"))],
            vec![named(ADDRESS, Some("192.0.2.1"))],
        ] {
            assert_eq!(parts_of(&entity(&parts).unwrap()), parts);
        }
        for wrong in [
            vec![],
            vec![named("group", Some("g"))],
            vec![named(USER, Some("u")), named(USER, None)],
            vec![named(USER, Some("u")), named(ADDRESS, None)],
            vec![named(ADDRESS, Some("localhost"))],
        ] {
            assert!(entity(&wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn a_filter_finds_what_has_its_parts_and_if_strict_nothing_with_more() {
        let filter = |kind, match_type, name: Option<&'static str>| QuotaFilter {
            entity_type: Text::from_static(kind),
            match_type,
            name: name.map(Text::from_static),
        };
        let both = [named(USER, Some("u")), named(CLIENT_ID, None)];
        let found = |filters: Vec<QuotaFilter>, strict| {
            check_filters(&filters).unwrap();
            let components = filters;
            fits(&both, &DescribeClientQuotasRequest { components, strict })
        };
        assert!(found(vec![], false) && !found(vec![], true));
        let user = || filter(USER, matches::NAME, Some("u"));
        assert!(found(vec![user()], false) && !found(vec![user()], true));
        let others = || filter(CLIENT_ID, matches::DEFAULT, None);
        assert!(found(vec![user(), others()], true));
        assert!(!found(vec![filter(USER, matches::DEFAULT, None)], false));
        assert!(!found(vec![filter(ADDRESS, matches::ANY, None)], false));
        assert!(check_filters(&[user(), user()]).is_err());
        assert!(check_filters(&[filter(USER, matches::NAME, None)]).is_err());
        assert!(check_filters(&[user(), filter(ADDRESS, matches::ANY, None)]).is_err());
    }
}
