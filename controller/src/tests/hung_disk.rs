use std::sync::Arc;

use ottla_proto::v1;
use ottla_shell::env::{self, SlowDisk};

use crate::tests::harness::{Cluster, PATIENCE, Running, wait_for};
use crate::tests::sessions::FakeBroker;

fn voter(cluster: &Cluster, active: i32, id: i32) -> v1::QuorumReplica {
    let mut client = cluster.client(active);
    let asked = client.inspect_quorum(v1::InspectQuorumRequest::default());
    let quorum = cluster.client.block_on(asked).unwrap().into_inner().quorum;
    let mut voters = quorum.unwrap().voters.into_iter();
    voters.find(|it| it.node_id == id).unwrap()
}

#[test]
fn a_standby_that_cannot_sync_its_entries_counts_as_down() {
    let mut cluster = Cluster::founded();
    let standby = cluster.wait_active() % 3 + 1;
    cluster.kill_and_wait(standby);
    let mut config = cluster.config(standby);
    let disk = Arc::new(SlowDisk::new(config.disk, env::scheduler()));
    config.disk = disk.clone();
    let running = Running::start(config).unwrap();
    cluster.running.insert(standby, running);
    let active = cluster.wait_active();
    let is_down = || {
        let voter = voter(&cluster, active, standby);
        voter.last_contact_ms.is_none_or(|ms| ms > 2_000)
    };
    FakeBroker::register(&cluster, active, 1);
    wait_for("the standby to catch up", || {
        (voter(&cluster, active, standby).lag == Some(0) && !is_down()).then_some(())
    });

    disk.delay_syncs(PATIENCE * 2, PATIENCE * 2);
    FakeBroker::register(&cluster, active, 2);
    wait_for("the standby to count as down", || is_down().then_some(()));
}
