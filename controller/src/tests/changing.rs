use std::time::Duration;

use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::alter_quorum_request::Change;

use crate::tests::harness::Cluster;

/// Asks the active controller whether the other one of 1 and 2 may be removed, and gives the
/// refusal. `meanwhile` runs while the request is open.
fn refusal(cluster: &mut Cluster, meanwhile: impl FnOnce(&mut Cluster)) -> String {
    let active = cluster.wait_active();
    let remove = v1::RemoveController {
        node_id: 3 - active,
        force: false,
    };
    let request = v1::ChangeQuorumRequest {
        request: Some(v1::AlterQuorumRequest {
            change: Some(Change::Remove(remove)),
            validate_only: true,
        }),
        principal: String::new(),
    };
    let mut client = cluster.client(active);
    let asked = async move { client.change_quorum(request).await };
    let asked = cluster.client.spawn(asked);
    meanwhile(cluster);
    let status = cluster.client.block_on(asked).unwrap().unwrap_err();
    from_status(&status).unwrap().message
}

/// Controllers 1 and 2 run, and elect one of them in a new term.
fn without_the_third(tune: fn(&mut crate::ControllerNodeConfig)) -> Cluster {
    let mut cluster = Cluster::founded();
    for id in cluster.ids() {
        cluster.kill_and_wait(id);
    }
    cluster.tune = tune;
    cluster.start(1);
    cluster.start(2);
    cluster
}

/// A controller is active once a majority has answered. The others may answer a moment later.
#[test]
fn a_newly_active_controller_waits_for_late_voters_before_it_checks_a_change() {
    let mut cluster = without_the_third(|config| {
        config.quorum.timeouts.election_timeout_max = Duration::from_secs(4);
    });
    let why = refusal(&mut cluster, |cluster| cluster.start(3));
    assert!(why.contains("could not lose another controller"), "{why}");
}

#[test]
fn a_voter_that_stays_down_counts_as_down() {
    let why = refusal(&mut without_the_third(|_| {}), |_| {});
    assert!(why.contains("start or remove controller 3"), "{why}");
}
