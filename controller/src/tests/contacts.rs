use std::net::TcpListener;
use std::time::Duration;

use ottla_proto::v1;

use crate::tests::harness::{Cluster, free_port, wait_for};
use crate::tests::sessions::FakeBroker;

const BROKERS: [i32; 3] = [1, 2, 3];

/// A broker shows a controller that is not active that it reaches it.
fn report(cluster: &Cluster, controller: i32, broker: i32) {
    let mut client = cluster.client(controller);
    let request = v1::ReportContactRequest {
        broker_id: broker,
        incarnation_id: vec![broker as u8; 16].into(),
    };
    cluster
        .client
        .block_on(client.report_contact(request))
        .unwrap();
}

fn unfenced(cluster: &Cluster, controller: i32) -> Vec<i32> {
    let image = cluster.running[&controller].node().feed().current().image;
    let unfenced = image.brokers.values().filter(|broker| !broker.fenced);
    unfenced.map(|broker| broker.broker.0).collect()
}

#[test]
fn the_controller_that_all_brokers_reach_takes_over_from_one_that_two_of_three_do_not_reach() {
    let mut cluster = Cluster::of_three();
    cluster.tune = |config| config.controller.session_timeout = Duration::from_millis(1_200);
    cluster.start_all();
    cluster.wait_founded();
    let active = cluster.wait_active();
    let better = (1..=3).find(|id| *id != active).unwrap();
    // Their processes live, and answer no probe.
    let listeners = BROKERS.map(|_| wait_for("a port", || bind(free_port())));
    let mut brokers: Vec<_> = BROKERS
        .iter()
        .zip(&listeners)
        .map(|(id, listener)| {
            let port = listener.local_addr().unwrap().port();
            FakeBroker::register_at(&cluster, active, *id, port)
        })
        .collect();
    // A standby applies the unfencing later than the active controller does.
    wait_for("the standby to see every broker unfenced", || {
        for broker in &mut brokers {
            broker.beat(&cluster, cluster.status(active).applied.0);
        }
        (unfenced(&cluster, better) == BROKERS).then_some(())
    });
    wait_for("another controller to take over", || {
        if cluster.status(active).is_active {
            let applied = cluster.status(active).applied.0;
            let _ = brokers[0].try_beat(&cluster, applied);
        }
        BROKERS
            .iter()
            .for_each(|broker| report(&cluster, better, *broker));
        assert_eq!(unfenced(&cluster, better), BROKERS);
        cluster.status(better).is_active.then_some(())
    });
}

fn bind(port: u16) -> Option<TcpListener> {
    TcpListener::bind(("127.0.0.1", port)).ok()
}
