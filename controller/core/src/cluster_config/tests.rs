use ottla_model::ErrorCode;
use ottla_model::admin::AdminRequest;

use super::*;
use crate::fixture::{Fixture, create};
use crate::{Reply, Request};

fn alter(set: &[(&str, &str)], unset: &[&str]) -> AdminRequest {
    let own = |(name, value): &(&str, &str)| (String::from(*name), String::from(*value));
    AdminRequest::AlterCluster(AlterCluster {
        set: set.iter().map(own).collect(),
        unset: unset.iter().map(|name| String::from(*name)).collect(),
        validate_only: false,
    })
}

fn shape(fixture: &mut Fixture, topic: &str) -> (usize, usize) {
    fixture.must(AdminRequest::CreateTopic(create(topic)));
    let topic = fixture.image().topic_by_name(topic).unwrap();
    (topic.partition_count(), topic.partitions[0].replicas.len())
}

#[test]
fn new_topics_follow_the_clusters_settings() {
    let mut fixture = Fixture::with_brokers(3);
    assert_eq!(shape(&mut fixture, "before"), (1, 3));
    let settings = [("num.partitions", "4"), ("default.replication.factor", "2")];
    fixture.must(alter(&settings, &[]));
    assert_eq!(shape(&mut fixture, "after"), (4, 2));
    fixture.must(alter(
        &[],
        &["num.partitions", "default.replication.factor"],
    ));
    assert_eq!(shape(&mut fixture, "reset"), (1, 3));
}

#[test]
fn only_what_changes_is_recorded() {
    let mut fixture = Fixture::with_brokers(1);
    let on = [("auto.create.topics.enable", "true")];
    assert_eq!(fixture.must(alter(&on, &["num.partitions"])).len(), 1);
    assert_eq!(fixture.must(alter(&on, &[])).len(), 0);
    assert!(fixture.image().cluster_config().auto_create_topics);
}

#[test]
fn a_wrong_setting_is_refused_by_name() {
    let mut fixture = Fixture::with_brokers(1);
    for (set, unset, part) in [
        (&[("num.partitions", "many")][..], &[][..], "whole number"),
        (&[("retention.ms", "1")], &[], "no cluster setting"),
        (&[], &["retention.ms"], "no cluster setting"),
        (&[("num.partitions", "2")], &["num.partitions"], "both set"),
    ] {
        let error = fixture.refused(alter(set, unset));
        assert_eq!(error.code, ErrorCode::InvalidConfig);
        assert!(error.message.contains(part), "{error}");
        assert!(
            error
                .field
                .is_some_and(|field| field.starts_with("configs["))
        );
    }
}

#[test]
fn a_default_holds_at_once_for_topics_without_a_value_of_their_own() {
    let mut fixture = Fixture::with_brokers(1);
    let mut own = create("own");
    own.configs = vec![("retention.ms".to_owned(), " 5".to_owned())];
    fixture.must(AdminRequest::CreateTopic(own));
    fixture.must(AdminRequest::CreateTopic(create("heir")));
    fixture.must(alter(&[("log.retention.hours", "3")], &[]));
    let retention = |name| {
        fixture
            .image()
            .topic_by_name(name)
            .unwrap()
            .config
            .retention_ms
    };
    assert_eq!(
        (retention("own"), retention("heir")),
        (Some(5), Some(10_800_000))
    );
}

#[test]
fn a_default_has_the_consequences_of_a_topics_own_value() {
    let mut fixture = Fixture::with_brokers(3);
    fixture.must(AdminRequest::CreateTopic(create("t")));
    let topic = fixture.image().topic_by_name("t").unwrap().id;
    let leader = fixture.partition(topic).leader.unwrap().0;
    let result = fixture.alter(topic, &[leader]);
    assert!(!fixture.partition(topic).elr.is_empty(), "{result:?}");
    fixture.must(alter(&[("min.insync.replicas", "1")], &[]));
    assert!(fixture.partition(topic).elr.is_empty());
}

/// Registers a broker whose configuration has this retention. Returns whether it is outvoted.
fn configure(fixture: &mut Fixture, broker: i32, retention: Option<&str>) -> bool {
    let own = retention.map(|it| ("log.retention.ms".to_owned(), it.to_owned()));
    let request = Request::RegisterBroker(crate::RegisterBroker {
        static_configs: own.into_iter().collect(),
        ..crate::fixture::registration(broker, broker as u8)
    });
    match fixture.decide(request).unwrap().0 {
        Reply::BrokerRegistered { outvoted, .. } => !outvoted.is_empty(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn most_brokers_decide_a_static_setting_unless_a_command_has_set_it() {
    const WEEK: Option<i64> = Some(604_800_000);
    let mut fixture = Fixture::with_brokers(3);
    fixture.must(AdminRequest::CreateTopic(create("t")));
    let retention = |it: &Fixture| it.image().topic_by_name("t").unwrap().config.retention_ms;
    for (broker, own, is_outvoted, expected) in [
        (1, Some("-1"), true, WEEK),
        (2, Some("-1"), false, None),
        (3, Some("7"), true, None),
        (2, None, false, None),
        (4, None, false, None),
        (5, None, false, None),
        (1, Some("7"), false, Some(7)),
        (1, None, false, Some(7)),
    ] {
        assert_eq!(configure(&mut fixture, broker, own), is_outvoted);
        assert_eq!(retention(&fixture), expected, "{broker} with {own:?}");
    }
    fixture.must(alter(&[("log.retention.ms", "9")], &[]));
    configure(&mut fixture, 3, Some("8"));
    assert_eq!(retention(&fixture), Some(9));
    fixture.must(alter(&[], &["log.retention.ms"]));
    assert_eq!(retention(&fixture), Some(8));
    configure(&mut fixture, 3, None);
    assert_eq!(retention(&fixture), WEEK);
}
