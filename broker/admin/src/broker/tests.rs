//! What the features answer below their feature level.

use std::time::Duration;

use ottla_broker_base::memory::CallBudget;
use ottla_broker_core::groups::streams::Heartbeat;
use ottla_broker_core::share::{OPENS_SESSION, SessionKey};
use ottla_broker_replicas::fixture::{LoneBroker, caller};
use ottla_broker_service::schemas;
use ottla_broker_share::{receive, sessions};
use ottla_metadata::LEVEL_0_3;
use ottla_model::ErrorCode;
use ottla_model::NodeId;
use ottla_schema::Code;
use ottla_schema::registry::Request;

use super::*;
use crate::streams_groups;

fn key() -> SessionKey {
    SessionKey {
        group: "g".into(),
        member: "m".into(),
    }
}

/// What a share group and the schema registry answer.
async fn errors(broker: &Broker) -> (ErrorCode, Code) {
    let share = receive::acknowledge(&broker.shares, &caller(), &key(), Default::default()).await;
    let export = Request::Export { after: None };
    let schemas = schemas::call(&broker.schemas, &caller(), &export, Duration::ZERO).await;
    (share.unwrap_err().code, schemas.unwrap_err().error_code)
}

#[tokio::test]
async fn only_a_broker_with_current_metadata_refuses_a_feature_for_good() {
    let lone = LoneBroker::start(Broker::start);
    assert!(lone.broker.image.current().level() < LEVEL_0_3);
    assert_eq!(
        errors(&lone.broker).await,
        (ErrorCode::CoordinatorNotAvailable, Code::NO_LEADER)
    );
    lone.broker.image.set_active_controller(Some(NodeId(9)));
    assert_eq!(
        errors(&lone.broker).await,
        (ErrorCode::UnsupportedVersion, Code::NOT_PERMITTED)
    );
}

#[tokio::test]
async fn a_broker_below_the_level_sends_heartbeats_on_to_the_coordinator() {
    let lone = LoneBroker::start(Broker::start);
    lone.broker.image.set_active_controller(Some(NodeId(9)));
    let share = receive::heartbeat_here(&lone.broker.shares, &caller(), &key(), &[]).await;
    let streams =
        streams_groups::heartbeat(&lone.broker.groups, &caller(), &Heartbeat::default()).await;
    assert_eq!(
        [share.unwrap_err().code, streams.unwrap_err().code],
        [ErrorCode::NotCoordinator; 2]
    );
}

/// A member that fetches has an assignment, so the cluster has the level.
#[tokio::test]
async fn a_broker_below_the_level_leads_no_partition_of_a_share_group() {
    let lone = LoneBroker::start(Broker::start);
    let (broker, id) = (&lone.broker, lone.replica().id);
    let request = sessions::Request {
        key: key(),
        epoch: OPENS_SESSION,
        partitions: vec![(id, Ok(Vec::new()))],
        forgotten: Vec::new(),
        is_fetch: true,
    };
    let limits = sessions::Limits {
        max_wait: Duration::ZERO,
        min_bytes: 1,
        max_bytes: 1,
        max_records: 1,
        is_strict: true,
    };
    let budget = CallBudget::of_call(&broker.unread, None);
    let begun = sessions::begin(&broker.shares, &caller(), request).unwrap();
    let response = begun
        .finish(&broker.shares, &caller(), Some(&limits), &budget)
        .await
        .unwrap();
    let error = response.parts[&id].error.as_ref().unwrap();
    assert_eq!(error.error.code, ErrorCode::NotLeaderOrFollower);
}
