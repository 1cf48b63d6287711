//! Drills: one at a time, and never a fault that a healthy cluster could not stand (I12).

use ottla_model::drill::{COUNTDOWN, LEASE};
use ottla_proto::drill::millis;
use ottla_proto::v1::drill_service_client::DrillServiceClient;
use ottla_proto::v1::{DrillLeaseRequest, FaultKind, InjectFaultRequest};
use tokio::time::timeout;

use super::Client;
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};

pub async fn run(client: Client) {
    while client.think().await {
        let (drill_id, asked) = (dice::range(1..u64::MAX), os::now());
        if !begin(&client, drill_id).await {
            sleep_ms(500).await;
            continue;
        }
        let lease_end = asked + u64::from(millis(LEASE));
        let is_admitted = begin(&client, !drill_id).await;
        require!(
            "I12",
            !is_admitted || os::now() >= lease_end,
            "another drill began during the lease of {drill_id:x}"
        );
        trace::count("drill: another was refused");
        for _ in 0..dice::range(1..=6) {
            if client.think().await {
                inject(&client, drill_id).await;
            }
        }
        if dice::percent(20) {
            trace::count("drill: lease abandoned");
            continue;
        }
        let mut service = DrillServiceClient::new(client.channel());
        let ending = service.end_drill(DrillLeaseRequest { drill_id });
        let _ = timeout(client.timeout(), ending).await;
    }
}

async fn begin(client: &Client, drill_id: u64) -> bool {
    let mut service = DrillServiceClient::new(client.channel());
    let beginning = service.begin_drill(DrillLeaseRequest { drill_id });
    let result = timeout(client.timeout(), beginning).await;
    tracing::trace!("client {} begins {drill_id:x}: {result:?}", client.number());
    matches!(result, Ok(Ok(_)))
}

async fn inject(client: &Client, drill_id: u64) {
    let kind = dice::pick(&match dice::percent(70) {
        true => [FaultKind::Crash, FaultKind::Pause, FaultKind::Isolate],
        false => [
            FaultKind::SlowDisk,
            FaultKind::HungDisk,
            FaultKind::SlowLink,
        ],
    });
    let plan = &client.run.plan;
    let mut victims = dice::shuffled(plan.nodes());
    victims.truncate(dice::pick(&[1, 1, 1, 2]));
    let request = InjectFaultRequest {
        drill_id,
        kind: kind.into(),
        node_ids: victims.iter().map(|it| i32::from(*it)).collect(),
        ..InjectFaultRequest::default()
    };
    let mut service = DrillServiceClient::new(client.channel());
    let result = timeout(client.timeout(), service.inject_fault(request)).await;
    tracing::trace!(
        "client {} {kind:?} {victims:?}: {result:?}",
        client.number()
    );
    let Ok(Ok(fault)) = result else {
        return;
    };
    trace::note(format_args!("a drill: {kind:?} of {victims:?}"));
    trace::count(&format!("drill: {kind:?}"));
    let left = plan.controllers.iter().filter(|it| !victims.contains(it));
    require!(
        "I12",
        plan.spare_controller.is_some() || left.count() > plan.controllers.len() / 2,
        "a drill may have {victims:?} fail, which costs the quorum"
    );
    client.run.disturb();
    sleep_ms((millis(COUNTDOWN) + fault.get_ref().duration_ms).into()).await;
}
