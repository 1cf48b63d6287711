//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use ottla_access::{AccessChange, Host, Operation, PatternKind, Permission, Rule, RuleFilter, Who};
use ottla_broker_base::kafka_access::{known, resource_kind, rule};
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::errors::{self, message, number};
use ottla_broker_service::access::{self, Part};
use ottla_kafka::Text;
use ottla_kafka::messages::acls::{
    CreatableAcl, CreateAclsRequest, CreateAclsResponse, CreatedAcl, DeleteAclsRequest,
    DeleteAclsResponse, DeletedAcl, DeletedAcls, DeletedAclsFilter, DescribeAclsRequest,
    DescribeAclsResponse, DescribedAcl, DescribedAclResource,
};
use ottla_model::ErrorCode;
use ottla_model::error::ApiError;

use super::altered::{Entry, alter, checked};

/// Kafka's number for every value of a field.
const ANY: i8 = 1;
/// Kafka's number for every pattern that matches a name.
const MATCH: i8 = 2;

pub async fn describe(call: Call, request: DescribeAclsRequest) -> Answer {
    let wanted = DeletedAclsFilter {
        resource_type_filter: request.resource_type_filter,
        resource_name_filter: request.resource_name_filter,
        pattern_type_filter: request.pattern_type_filter,
        principal_filter: request.principal_filter,
        host_filter: request.host_filter,
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let access = access::describe(&call.broker, &call.caller, &[Part::Rules]);
    let found = access.and_then(|access| {
        let filter = filter(&wanted)?;
        let found = filter.iter().flat_map(|filter| access.rules.find(filter));
        let found: Vec<&Rule> = found.filter(is_in_kafka).collect();
        let resources = found.chunk_by(|a, b| a.pattern == b.pattern);
        Ok(resources.map(described).collect())
    });
    call.answer(&match found {
        Ok(resources) => DescribeAclsResponse {
            resources,
            ..DescribeAclsResponse::default()
        },
        Err(error) => DescribeAclsResponse {
            error_code: number(error.code),
            error_message: message(&error),
            ..DescribeAclsResponse::default()
        },
    })
}

fn is_in_kafka(rule: &&Rule) -> bool {
    rule.pattern.resource.is_in_kafka()
}

/// The rules of one pattern.
fn described(rules: &[&Rule]) -> DescribedAclResource {
    let acls = rules.iter().map(|rule| DescribedAcl {
        principal: Text::from(rule.who.to_string()),
        host: Text::from(rule.host.to_string()),
        operation: signed(rule.operation.number()),
        permission_type: signed(rule.permission.number()),
    });
    let mut resource = DescribedAclResource {
        acls: acls.collect(),
        ..DescribedAclResource::default()
    };
    if let Some(Rule { pattern, .. }) = rules.first() {
        resource.resource_type = signed(pattern.resource.number());
        resource.resource_name = Text::from(pattern.name.as_str());
        resource.pattern_type = signed(pattern.kind.number());
    }
    resource
}

pub async fn create(call: Call, request: CreateAclsRequest) -> Answer {
    let entry = |wire: &CreatableAcl| {
        let change = AccessChange::AddRule(rule(wire)?);
        if matches!(&change, AccessChange::AddRule(it) if it.check_names().is_ok()) {
            return Ok(vec![change]);
        }
        Ok(vec![checked(change, ErrorCode::InvalidRequest)?])
    };
    let entries = request.creations.iter().map(entry).collect();
    let errors = alter(&call, Part::Rules, entries).await;
    let results = errors.iter().map(|error| CreatedAcl {
        error_code: code_of(error.as_ref()),
        error_message: error.as_ref().and_then(message),
    });
    call.answer(&CreateAclsResponse {
        results: results.collect(),
        ..CreateAclsResponse::default()
    })
}

pub async fn delete(call: Call, request: DeleteAclsRequest) -> Answer {
    let rules = &call.broker.image.current().access.rules;
    let entry = |wire: &DeletedAclsFilter| {
        let filter = filter(wire)?;
        let found = filter.iter().flat_map(|filter| rules.find(filter));
        Ok(found
            .filter(is_in_kafka)
            .cloned()
            .map(AccessChange::RemoveRule)
            .collect())
    };
    let entries: Vec<Entry> = request.filters.iter().map(entry).collect();
    let errors = alter(&call, Part::Rules, entries.clone()).await;
    let filter_results = entries.into_iter().zip(errors).map(|(entry, error)| {
        let removed = entry.ok().filter(|_| error.is_none());
        DeletedAcls {
            error_code: code_of(error.as_ref()),
            error_message: error.as_ref().and_then(message),
            matching_acls: removed.iter().flatten().filter_map(deleted).collect(),
        }
    });
    call.answer(&DeleteAclsResponse {
        filter_results: filter_results.collect(),
        ..DeleteAclsResponse::default()
    })
}

fn deleted(change: &AccessChange) -> Option<DeletedAcl> {
    let AccessChange::RemoveRule(rule) = change else {
        return None;
    };
    Some(DeletedAcl {
        resource_type: signed(rule.pattern.resource.number()),
        resource_name: Text::from(rule.pattern.name.as_str()),
        pattern_type: signed(rule.pattern.kind.number()),
        principal: Text::from(rule.who.to_string()),
        host: Text::from(rule.host.to_string()),
        operation: signed(rule.operation.number()),
        permission_type: signed(rule.permission.number()),
        ..DeletedAcl::default()
    })
}

fn code_of(error: Option<&ApiError>) -> i16 {
    error.map_or(errors::NONE, |error| number(error.code))
}

/// Kafka's numbers are small.
fn signed(number: u8) -> i8 {
    i8::try_from(number).unwrap_or_default()
}

/// Reads a filter. `None` if no rule can have what it asks for.
fn filter(wire: &DeletedAclsFilter) -> Result<Option<RuleFilter>, ApiError> {
    fn wanted<T>(number: i8, what: &str, from: fn(u8) -> Option<T>) -> Result<Option<T>, ApiError> {
        match number {
            ANY => Ok(None),
            number => known(number, what, from).map(Some),
        }
    }
    let matching = wire.pattern_type_filter == MATCH;
    let filter = RuleFilter {
        resource: wanted(wire.resource_type_filter, "resource type", resource_kind)?,
        name: wire.resource_name_filter.as_ref().map(ToString::to_string),
        pattern: match matching {
            true => None,
            false => wanted(
                wire.pattern_type_filter,
                "pattern type",
                PatternKind::from_number,
            )?,
        },
        matching,
        who: wire.principal_filter.as_deref().and_then(Who::parse_any),
        host: wire.host_filter.as_deref().and_then(Host::parse_any),
        operation: wanted(wire.operation, "operation", Operation::from_number)?,
        permission: wanted(wire.permission_type, "permission", Permission::from_number)?,
    };
    let is_possible = filter.who.is_some() == wire.principal_filter.is_some()
        && filter.host.is_some() == wire.host_filter.is_some();
    Ok(is_possible.then_some(filter))
}

#[cfg(test)]
mod tests {
    use ottla_access::ResourceKind;

    use super::*;

    fn everything() -> DeletedAclsFilter {
        DeletedAclsFilter {
            resource_type_filter: ANY,
            pattern_type_filter: ANY,
            operation: ANY,
            permission_type: ANY,
            ..DeletedAclsFilter::default()
        }
    }

    #[test]
    fn a_filter_asks_for_everything_or_for_what_it_names() {
        assert_eq!(filter(&everything()).unwrap(), Some(RuleFilter::default()));
        let named = DeletedAclsFilter {
            resource_type_filter: 2,
            resource_name_filter: Some(Text::from_static("orders")),
            pattern_type_filter: MATCH,
            principal_filter: Some(Text::from_static("User:bob")),
            ..everything()
        };
        let expected = RuleFilter {
            resource: Some(ResourceKind::Topic),
            name: Some("orders".to_owned()),
            matching: true,
            who: Who::parse("User:bob"),
            ..RuleFilter::default()
        };
        assert_eq!(filter(&named).unwrap(), Some(expected));
    }

    #[test]
    fn a_filter_for_what_no_rule_has_finds_nothing_and_an_unknown_number_is_refused() {
        let of_a_group = DeletedAclsFilter {
            principal_filter: Some(Text::from_static("staff")),
            ..everything()
        };
        assert_eq!(filter(&of_a_group).unwrap(), None);
        let unknown = DeletedAclsFilter {
            operation: 0,
            ..everything()
        };
        assert!(filter(&unknown).is_err());
    }
}
