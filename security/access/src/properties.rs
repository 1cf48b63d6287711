//! The index of rules decides as a scan over all of them does, and as Kafka's documentation says.

use std::net::IpAddr;

use proptest::prelude::*;

use crate::*;

fn rule() -> impl Strategy<Value = Rule> {
    let name = prop::sample::select(vec!["*", "a", "ab", "abc", "b", "ä"]);
    let who = prop::sample::select(vec!["User:*", "User:u", "User:v"]);
    let host = prop::sample::select(vec!["*", "192.0.2.1"]);
    let operation = prop::sample::select(Operation::ALL);
    let kinds = (any::<bool>(), any::<bool>());
    (name, who, host, operation, kinds).prop_map(|(name, who, host, operation, (pre, allow))| {
        Rule {
            pattern: Pattern {
                resource: ResourceKind::Topic,
                kind: match pre {
                    true => PatternKind::Prefixed,
                    false => PatternKind::Literal,
                },
                name: name.to_owned(),
            },
            who: Who::parse(who).unwrap(),
            host: Host::parse(host).unwrap(),
            operation,
            permission: match allow {
                true => Permission::Allow,
                false => Permission::Deny,
            },
        }
    })
}

/// Kafka's rules, read from its documentation: deny wins, then allow, then the default.
fn scan(rules: &[Rule], asker: Asker<'_>, operation: Operation, resource: Resource<'_>) -> bool {
    let fits = |rule: &&Rule| {
        rule.pattern.matches(resource)
            && rule.concerns(asker.principal, asker.address)
            && rule.covers(operation)
    };
    let of = |permission| move |rule: &Rule| rule.permission == permission;
    let all: Vec<Rule> = rules.iter().filter(fits).cloned().collect();
    !all.iter().any(of(Permission::Deny)) && all.iter().any(of(Permission::Allow))
}

proptest! {
    #[test]
    fn the_index_decides_as_a_scan_does(
        rules in prop::collection::vec(rule(), 1..12),
        gone in prop::collection::vec(any::<bool>(), 12),
        name in prop::sample::select(vec!["a", "ab", "abcd", "b", "äb", "c"]),
        operation in prop::sample::select(&Operation::ALL[1..]),
        from in prop::sample::select(vec!["192.0.2.1", "192.0.2.2"]),
    ) {
        let mut index: Rules = rules.iter().cloned().collect();
        let mut kept = rules.clone();
        for (rule, _) in rules.iter().zip(&gone).filter(|(_, gone)| **gone) {
            let was_there = kept.contains(rule);
            prop_assert_eq!(index.remove(rule), was_there);
            kept.retain(|it| it != rule);
        }
        kept.sort();
        kept.dedup();
        prop_assert_eq!(index.len(), kept.len());
        prop_assert_eq!(&index, &kept.iter().cloned().collect::<Rules>());
        let policy = Policy { is_closed: true, ..Policy::default() };
        let principal = Principal::user("u");
        let address: IpAddr = from.parse().unwrap();
        let asker = Asker { principal: &principal, address: Some(address) };
        let resource = Resource::topic(name);
        let decision = index.decide(&policy, asker, operation, resource);
        prop_assert_eq!(decision.is_allowed, scan(&kept, asker, operation, resource));
        if index.decides_for_all(&policy, asker, operation, ResourceKind::Topic) {
            prop_assert!(decision.is_allowed);
        }
        let is_implied = [Operation::Describe, Operation::DescribeConfigs].contains(&operation);
        if decision.is_allowed && !is_implied {
            prop_assert!(index.decides_for_any(&policy, asker, operation, ResourceKind::Topic));
        }
    }
}

fn allow(text: &str, operation: Operation) -> Rule {
    Rule {
        pattern: Pattern {
            resource: ResourceKind::Topic,
            kind: PatternKind::Literal,
            name: "t".to_owned(),
        },
        who: Who::parse(text).unwrap(),
        host: Host::Any,
        operation,
        permission: Permission::Allow,
    }
}

#[test]
fn without_rules_the_cluster_is_open_unless_it_is_closed() {
    let mut policy = Policy::default();
    let anonymous = Principal::anonymous();
    let asker = Asker {
        principal: &anonymous,
        address: None,
    };
    let mut rules = Rules::default();
    let ask = |rules: &Rules, policy: &Policy, name| {
        rules.decide(policy, asker, Operation::Read, Resource::topic(name))
    };
    assert_eq!(ask(&rules, &policy, "t").because, Because::Open);
    policy.is_closed = true;
    assert_eq!(ask(&rules, &policy, "t").because, Because::NoRule);
    policy.is_closed = false;
    rules.insert(allow("User:u", Operation::Read));
    assert!(!ask(&rules, &policy, "t").is_allowed);
    assert!(!ask(&rules, &policy, "other").is_allowed);
    policy.opens_resources_without_rules = true;
    assert!(!ask(&rules, &policy, "t").is_allowed);
    assert!(ask(&rules, &policy, "other").is_allowed);
    policy.super_users.insert(Principal::anonymous());
    assert_eq!(ask(&rules, &policy, "t").because, Because::SuperUser);
}

#[test]
fn what_is_allowed_implies_its_description_and_what_is_denied_does_not() {
    let read = allow("User:u", Operation::Read);
    assert!(read.covers(Operation::Describe) && !read.covers(Operation::Write));
    let denied = Rule {
        permission: Permission::Deny,
        ..read
    };
    assert!(denied.covers(Operation::Read) && !denied.covers(Operation::Describe));
    assert!(allow("User:u", Operation::AlterConfigs).covers(Operation::DescribeConfigs));
}

#[test]
fn rules_that_could_never_decide_are_refused() {
    let rule = allow("User:u", Operation::ClusterAction);
    assert!(matches!(rule.check(), Err(InvalidRule::Operation { .. })));
    let mut rule = allow("User:u", Operation::Alter);
    assert_eq!(rule.check(), Ok(()));
    rule.pattern.resource = ResourceKind::Cluster;
    assert_eq!(rule.check(), Err(InvalidRule::ClusterName));
    rule.pattern.name = CLUSTER.to_owned();
    assert_eq!(rule.check(), Ok(()));
}

#[test]
fn a_rule_reads_as_a_sentence() {
    let mut rule = allow("User:*", Operation::Read);
    rule.pattern.kind = PatternKind::Prefixed;
    rule.host = Host::parse("192.0.2.1").unwrap();
    let text = "allow User:* read on every topic that begins with t from 192.0.2.1";
    assert_eq!(rule.to_string(), text);
    assert_eq!(
        Operation::from_name("DESCRIBE_CONFIGS"),
        Some(Operation::DescribeConfigs)
    );
}
