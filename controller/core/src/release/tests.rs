use ottla_metadata::{Endpoint, MetadataRecord};
use ottla_model::admin::AdminRequest;
use ottla_model::{DirectoryId, NodeId};

use super::*;
use crate::fixture::{Fixture, registration};
use crate::{RegisterController, Request};

const UPGRADE: AdminRequest = AdminRequest::Upgrade {
    validate_only: false,
};

/// A cluster whose stored data has this level, or none.
fn stored_at(level: Option<u16>) -> Fixture {
    let mut fixture = Fixture::with_brokers(2);
    let mut image = fixture.image().clone();
    image.features.remove(LEVEL_FEATURE);
    let feature = level.map(|level| (LEVEL_FEATURE.to_owned(), level));
    image.features.extend(feature);
    fixture.core.activate(fixture.now, image.into());
    fixture
}

/// The changes of the level when a controller becomes active.
fn levels_at_activation(fixture: &mut Fixture) -> Vec<MetadataRecord> {
    let mut records = fixture.must(Request::Activate {
        controller: NodeId(9),
        activation_id: 1,
        predecessor: None,
    });
    records.retain(|record| matches!(record, MetadataRecord::FeatureLevelChanged(_)));
    records
}

#[test]
fn a_new_cluster_is_at_the_newest_level() {
    let mut fixture = Fixture::founded();
    assert_eq!(fixture.image().level(), LEVEL_NEWEST);
    assert_eq!(fixture.must(UPGRADE), []);
}

#[test]
fn old_data_is_raised_to_the_oldest_level_without_a_command() {
    for level in [None, Some(2), Some(3)] {
        let raised = levels_at_activation(&mut stored_at(level));
        assert_eq!(raised, [MetadataRecord::from(at_level(LEVEL_OLDEST))]);
    }
    assert_eq!(levels_at_activation(&mut stored_at(Some(LEVEL_OLDEST))), []);
}

#[test]
fn the_upgrade_raises_the_level_unless_it_only_validates() {
    let mut fixture = stored_at(Some(LEVEL_NEWEST - 1));
    let checked = fixture.must(AdminRequest::Upgrade {
        validate_only: true,
    });
    assert_eq!(checked, []);
    let done = fixture.must(UPGRADE);
    assert_eq!(done, [MetadataRecord::from(at_level(LEVEL_NEWEST))]);
}

/// Data below the newest level, with a controller that last ran as 0.3.0.
fn with_an_old_controller() -> Fixture {
    let mut fixture = stored_at(Some(LEVEL_NEWEST - 1));
    fixture.must(Request::RegisterController(RegisterController {
        controller: NodeId(9),
        directory: DirectoryId::from_random(9),
        internal_endpoint: Endpoint::new("controller-9", 9093),
        version: "0.3.0".to_owned(),
    }));
    fixture
}

#[test]
fn a_raised_level_is_reported_while_an_old_node_is_still_down() {
    let mut fixture = with_an_old_controller();
    let mut image = fixture.image().clone();
    image
        .features
        .insert(LEVEL_FEATURE.to_owned(), LEVEL_NEWEST);
    fixture.core.activate(fixture.now, image.into());
    assert_eq!(fixture.must(UPGRADE), []);
}

#[test]
fn the_upgrade_needs_every_node_to_know_the_level() {
    let refused = with_an_old_controller().refused(UPGRADE);
    assert!(
        refused.message.contains("controller 9 runs version 0.3.0"),
        "{refused:?}"
    );
}

#[test]
fn a_broker_that_does_not_know_the_level_is_refused() {
    let mut old = registration(3, 3);
    old.version = "0.3.0".to_owned();
    let refused = Fixture::with_brokers(2).refused(Request::RegisterBroker(old));
    assert_eq!(refused.code, ErrorCode::UnsupportedVersion);
    assert!(refused.message.contains("0.5 or later"), "{refused:?}");
}
