use std::time::Duration;

use ottla_access::{Entity, EntityName, Limit, LimitKey, Mechanism, Rule};
use ottla_access::{Host, Pattern, PatternKind, Permission, Who};
use ottla_broker_replicas::fixture::{LoneBroker, caller};
use ottla_metadata::AccessChanged;

use super::*;
use crate::DataPlane;

fn rule(who: &str, operation: Operation, resource: Resource<'_>) -> AccessChange {
    AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource: resource.kind,
            kind: PatternKind::Literal,
            name: resource.name.to_owned(),
        },
        who: Who::parse(who).unwrap(),
        host: Host::Any,
        operation,
        permission: Permission::Allow,
    })
}

fn user(name: &str) -> Caller {
    Caller {
        principal: Some(Principal::user(name)),
        ..caller()
    }
}

/// How an attempt ends. The controller never answers, so a permitted change runs out of time.
async fn ends(
    lone: &LoneBroker<Arc<DataPlane>>,
    who: &str,
    changes: Vec<AccessChange>,
    force: bool,
) -> ErrorCode {
    let deadline = Instant::now() + Duration::from_millis(50);
    let ended = alter(&lone.broker, &user(who), deadline, changes, force).await;
    ended.unwrap_err().code
}

#[tokio::test]
async fn each_part_needs_its_own_right() {
    let lone = LoneBroker::start(DataPlane::start);
    let cluster = Resource::cluster();
    let rules = [
        rule("User:a", Operation::Alter, cluster),
        rule("User:q", Operation::AlterConfigs, cluster),
    ];
    lone.set_access(rules.map(AccessChanged));
    let quota = || AccessChange::SetLimit {
        entity: Entity::User(EntityName::Default),
        key: LimitKey::ProducerByteRate,
        limit: Limit::new(5.0),
    };
    let credential = || AccessChange::SetCredential {
        user: "u".to_owned(),
        mechanism: Mechanism::ScramSha256,
        credential: None,
    };
    let denied = ErrorCode::ClusterAuthorizationFailed;
    assert_eq!(ends(&lone, "a", vec![quota()], false).await, denied);
    assert_eq!(ends(&lone, "q", vec![credential()], false).await, denied);
    let both = || vec![quota(), credential()];
    assert_eq!(ends(&lone, "a", both(), false).await, denied);
    assert_eq!(ends(&lone, "q", both(), false).await, denied);
    assert_ne!(ends(&lone, "a", vec![credential()], false).await, denied);
    assert_ne!(ends(&lone, "q", vec![quota()], false).await, denied);

    let see = |who: &str, part| describe(&lone.broker, &user(who), &[part]).is_ok();
    assert!(see("a", Part::Rules) && see("a", Part::Credentials) && !see("a", Part::Quotas));
    assert!(see("q", Part::Quotas) && !see("q", Part::Rules));
    lone.stop().await;
}

#[tokio::test]
async fn nobody_locks_themselves_out_without_force() {
    let lone = LoneBroker::start(DataPlane::start);
    let first = || vec![rule("User:bob", Operation::Read, Resource::topic("t"))];
    let refused = ErrorCode::PolicyViolation;
    assert_eq!(ends(&lone, "anna", first(), false).await, refused);
    assert_ne!(ends(&lone, "anna", first(), true).await, refused);
    lone.stop().await;
}

#[tokio::test]
async fn the_rule_that_decides_is_named() {
    let lone = LoneBroker::start(DataPlane::start);
    let reads = rule("User:bob", Operation::Read, Resource::topic("t"));
    let sees = rule("User:anna", Operation::Describe, Resource::cluster());
    lone.set_access([reads.clone(), sees].map(AccessChanged));
    let ask = |operation, who: &str| {
        let question = Question {
            principal: Some(Principal::user("bob")),
            address: None,
            operation,
            resource: Resource::topic("t"),
        };
        explain(&lone.broker, &user(who), &question)
    };
    let AccessChange::AddRule(reads) = reads else {
        panic!("it adds a rule");
    };
    let described = ask(Operation::Describe, "anna").unwrap().decision;
    assert_eq!(
        (described.is_allowed, described.because),
        (true, Because::Rule(reads))
    );
    let written = ask(Operation::Write, "anna").unwrap().decision;
    assert_eq!(
        (written.is_allowed, written.because),
        (false, Because::NoRule)
    );
    assert_eq!(
        ask(Operation::All, "anna").unwrap_err().code,
        ErrorCode::InvalidRequest
    );
    assert!(ask(Operation::Read, "bob").is_err(), "it may not see rules");
    lone.stop().await;
}
