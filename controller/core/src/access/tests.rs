use ottla_access::{Entity, EntityName, Host, Limit, LimitKey, Operation, Pattern, PatternKind};
use ottla_access::{Permission, ResourceKind, Rule, Who};
use ottla_metadata::MetadataRecord;
use ottla_model::admin::AdminRequest;

use super::*;
use crate::fixture::Fixture;

fn rule(topic: &str) -> AccessChange {
    AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource: ResourceKind::Topic,
            kind: PatternKind::Literal,
            name: topic.to_owned(),
        },
        who: Who::Everybody,
        host: Host::Any,
        operation: Operation::Read,
        permission: Permission::Allow,
    })
}

fn limit(key: LimitKey) -> AccessChange {
    AccessChange::SetLimit {
        entity: Entity::User(EntityName::Default),
        key,
        limit: Limit::new(1.0),
    }
}

#[test]
fn only_what_changes_is_recorded() {
    let mut fixture = Fixture::with_brokers(1);
    let changes = vec![rule("t"), limit(LimitKey::ProducerByteRate), rule("t")];
    let records = fixture.must(AdminRequest::AlterAccess(changes.clone()));
    assert_eq!(records.len(), 2);
    assert!(matches!(records[0], MetadataRecord::AccessChanged(_)));
    assert_eq!(fixture.must(AdminRequest::AlterAccess(changes)).len(), 0);
    assert_eq!(fixture.image().access.rules.len(), 1);
}

#[test]
fn one_bad_change_refuses_all_and_is_named() {
    let mut fixture = Fixture::with_brokers(1);
    let changes = vec![rule("t"), limit(LimitKey::ConnectionCreationRate)];
    let error = fixture.refused(AdminRequest::AlterAccess(changes));
    assert_eq!(error.field.as_deref(), Some("changes[1]"));
    assert!(fixture.image().access.is_empty());
}
