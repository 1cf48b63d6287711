use ottla_access::{
    AccessChange, Host, Pattern, PatternKind, Permission, Principal, ResourceKind, Rule, Who,
};
use ottla_broker_replicas::fixture::{LoneBroker, SUPER_USER, caller};
use ottla_broker_service::fixture::produce;
use ottla_metadata::AccessChanged;

use super::sampler::Sampler;
use super::*;
use crate::Broker;

const RANGE: Duration = Duration::from_secs(300);

fn user(name: &str) -> Caller {
    Caller {
        principal: Some(Principal::user(name)),
        ..caller()
    }
}

fn may_describe(name: &str, resource: ResourceKind, named: &str) -> AccessChanged {
    AccessChanged(AccessChange::AddRule(Rule {
        pattern: Pattern {
            resource,
            kind: PatternKind::Literal,
            name: named.to_owned(),
        },
        who: Who::One(Principal::user(name)),
        host: Host::Any,
        operation: Operation::Describe,
        permission: Permission::Allow,
    }))
}

#[test]
fn the_core_has_the_buckets_of_the_histograms() {
    assert_eq!(Histogram::default().buckets().count(), LATENCY_BUCKETS);
}

#[tokio::test]
async fn sums_include_only_topics_that_the_caller_may_describe() {
    let lone = LoneBroker::start(Broker::start);
    let broker = &lone.broker;
    produce(&broker.data, 1_000).await;
    // The broker's own sampler may have seen the write already.
    Sampler::default().record(broker, broker.recorder.now() + Duration::from_secs(10));
    lone.set_access([
        may_describe("owner", ResourceKind::Topic, "t"),
        may_describe("operator", ResourceKind::Cluster, ottla_access::CLUSTER),
    ]);
    for (name, scope, sees) in [
        (SUPER_USER, Scope::All, true),
        ("owner", Scope::All, true),
        ("owner", Scope::Topic("t".to_owned()), true),
        ("operator", Scope::All, false),
    ] {
        let described = describe(broker, user(name), scope, RANGE).await.unwrap();
        for metric in [Metric::BytesIn, Metric::DiskBytes, Metric::ProduceP99Ms] {
            let mut values = described.values.get(&metric).into_iter().flatten();
            assert_eq!(values.any(|it| *it > Some(0.0)), sees, "{name} {metric:?}");
        }
    }
    let group = describe(broker, user("operator"), Scope::Group("g".into()), RANGE).await;
    assert_eq!(group.unwrap_err().code, ErrorCode::GroupAuthorizationFailed);
    let long = describe(broker, user("owner"), Scope::All, RETENTION + RANGE).await;
    assert_eq!(long.unwrap_err().code, ErrorCode::InvalidRequest);
    lone.stop().await;
}
