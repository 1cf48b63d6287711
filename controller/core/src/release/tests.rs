use ottla_metadata::{LEVEL_0_2, MetadataRecord};
use ottla_model::NodeId;
use ottla_model::admin::{AdminRequest, DrainBroker};

use super::*;
use crate::Request;
use crate::fixture::{Fixture, register, registration};

fn drain() -> AdminRequest {
    AdminRequest::DrainBroker(DrainBroker {
        broker: NodeId(1),
        drains: true,
    })
}

#[test]
fn a_new_cluster_is_at_the_newest_level() {
    let fixture = Fixture::founded();
    assert_eq!(fixture.image().level(), LEVEL_NEWEST);
}

#[test]
fn nothing_new_is_used_before_the_upgrade() {
    let mut fixture = Fixture::at_first_level(2);
    let moves = fixture.refused(AdminRequest::Reassign(Vec::new()));
    assert_eq!(moves.code, ErrorCode::UnsupportedVersion);
    let refused = fixture.refused(drain());
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(
        refused.message.contains("ottla cluster upgrade"),
        "{refused:?}"
    );
    let checked = fixture.must(AdminRequest::Upgrade {
        validate_only: true,
    });
    assert_eq!(checked, []);
    let done = fixture.must(AdminRequest::Upgrade {
        validate_only: false,
    });
    assert_eq!(done, [MetadataRecord::from(at_level(LEVEL_NEWEST))]);
    fixture.must(drain());
    let again = fixture.must(AdminRequest::Upgrade {
        validate_only: false,
    });
    assert_eq!(again, []);
}

#[test]
fn every_node_must_know_the_level() {
    let mut fixture = Fixture::at_first_level(2);
    let Request::RegisterBroker(mut old) = register(3, 3) else {
        unreachable!()
    };
    old.version = "0.1.9".to_owned();
    fixture.must(Request::RegisterBroker(old.clone()));
    let refused = fixture.refused(AdminRequest::Upgrade {
        validate_only: false,
    });
    assert!(
        refused.message.contains("broker 3 runs version 0.1.9"),
        "{refused:?}"
    );

    // After the upgrade, such a broker is refused.
    let mut fixture = Fixture::with_brokers(2);
    let refused = fixture.refused(Request::RegisterBroker(old));
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains("0.4 or later"), "{refused:?}");
}

#[test]
fn a_cluster_keeps_the_features_of_its_level_when_a_newer_one_exists() {
    let mut image = MetadataImage::default();
    image.features.insert(LEVEL_FEATURE.to_owned(), LEVEL_0_2);
    assert_eq!(check_nodes(&image, LEVEL_0_2, "groups"), Ok(()));
    assert!(check_nodes(&image, LEVEL_NEWEST, "anything newer").is_err());
}

#[test]
fn a_new_cluster_does_not_wait_for_the_versions_of_its_controllers() {
    let mut fixture = Fixture::with_brokers(2);
    fixture.must(Request::RegisterController(crate::RegisterController {
        controller: NodeId(9),
        directory: ottla_model::DirectoryId::from_random(9),
        internal_endpoint: ottla_metadata::Endpoint::new("controller-9", 9093),
        version: String::new(),
    }));
    assert_eq!(check_nodes(fixture.image(), LEVEL_0_2, "ACLs"), Ok(()));
}

#[test]
fn settings_and_names_that_version_0_2_would_misread_wait_for_the_upgrade() {
    let topic = |name, configs: &[(&str, &str)]| {
        let mut topic = crate::fixture::create(name);
        let configs = configs.iter();
        topic.configs = configs
            .map(|(name, value)| (String::from(*name), String::from(*value)))
            .collect();
        AdminRequest::CreateTopic(topic)
    };
    let new = || {
        [
            topic("__heartbeat", &[]),
            topic("a", &[("compression.type", "zstd")]),
            topic("b", &[("max.message.bytes", "8388609")]),
            topic("c", &[("cleanup.policy", "")]),
            AdminRequest::AlterCluster(ottla_model::admin::AlterCluster {
                set: vec![("log.retention.ms".to_owned(), "-1".to_owned())],
                unset: Vec::new(),
                validate_only: false,
            }),
        ]
    };
    let mut fixture = Fixture::at_first_level(2);
    for request in new() {
        assert_eq!(fixture.refused(request).code, ErrorCode::UnsupportedVersion);
    }
    fixture.must(topic(
        "old",
        &[("max.message.bytes", "8388608"), ("flush.ms", "1")],
    ));
    fixture.must(AdminRequest::Upgrade {
        validate_only: false,
    });
    for request in new() {
        fixture.must(request);
    }
}

#[test]
fn listeners_and_static_settings_wait_for_the_upgrade() {
    let new = || {
        let (mut listens, mut configured) = (registration(7, 1), registration(8, 1));
        let endpoint = ottla_metadata::Endpoint::new("host", 19092);
        listens.listeners.insert("DOCKER".to_owned(), endpoint);
        let (name, value) = ("num.partitions".to_owned(), "3".to_owned());
        configured.static_configs.insert(name, value);
        [listens, configured].map(Request::RegisterBroker)
    };
    let mut fixture = Fixture::at_first_level(2);
    for request in new() {
        assert_eq!(fixture.refused(request).code, ErrorCode::UnsupportedVersion);
    }
    fixture.must(AdminRequest::Upgrade {
        validate_only: false,
    });
    for request in new() {
        fixture.must(request);
    }
}
