//! Harms objects whose records still have another copy, so the other workloads must lose nothing.
//! Also starts a clone of the cluster, and gives a broker a copy of the bucket: I20.

use ottla_model::TopicId;

use super::Client;
use crate::check::TopicKind;
use crate::heal::{self, until};
use crate::plan::Workload;
use crate::run::Run;
use crate::world::machine::Machine;
use crate::world::net::Net;
use crate::world::{ClusterClone, dice, sleep_ms, store, trace};

/// Long enough for a start, for a restarted cluster to take over the store, and for a sweep.
const INTRUSION_MS: u64 = 8_000;

/// An object that is harmed as it arrives was never read back, so the disks must have its records.
/// Later, only manifests, pages and the objects of a backup are sure to be replaceable.
pub async fn run(client: Client) {
    let run = &client.run;
    store::state().harming = dice::pick(&[0, 3, 20]);
    // Only a download finds such a segment, and a restore point is checked by a listing.
    store::state().flips_segments = !run.plan.has(Workload::Restore);
    while client.rest(2_000).await {
        if dice::percent(20) {
            run.snapshot.replace(Some(snapshot(run)));
        }
        let Some(partition) = run.topics.borrow().pick(|_| true) else {
            continue;
        };
        let is_on_disks = run.plan.has(Workload::Backup) && partition.kind != TopicKind::Retained;
        let folder = format!(
            "/{}/{}/",
            TopicId::from_bytes(partition.topic),
            partition.index
        );
        let (state, share) = (&mut *store::state(), dice::pick(&[0, 10, 100]));
        let keys = state.objects.keys().filter(|key| {
            key.contains(&folder)
                && (is_on_disks || !key.ends_with(".segment"))
                && dice::percent(share)
        });
        for key in Vec::from_iter(keys.cloned()) {
            state.harm(&key);
        }
    }
    store::state().harming = 0;
}

fn set_url(machine: &mut Machine, url: &str) {
    machine
        .config
        .tiered_storage
        .iter_mut()
        .for_each(|it| url.clone_into(&mut it.url));
}

fn snapshot(run: &Run) -> ClusterClone {
    let net = Net::new(run.plan.latency, run.plan.window);
    let mut machines = Vec::from_iter(
        run.plan
            .nodes()
            .into_iter()
            .map(|it| run.world.machine(it).snapshot(&net)),
    );
    machines
        .iter_mut()
        .for_each(|it| set_url(it, store::CLONE_URL));
    ClusterClone { net, machines }
}

/// The cluster has healed. Its records are read afterwards.
pub async fn intrude(client: &mut Client) {
    let run = std::rc::Rc::clone(&client.run);
    // A cluster that does not use its store shows no heartbeat there.
    let newest_token = || {
        store::state()
            .objects
            .keys()
            .rfind(|it| it.ends_with(".token"))
            .cloned()
    };
    for _ in 0..2 {
        let before = newest_token();
        sleep_ms(2_000).await;
        if before == newest_token() {
            return;
        }
    }
    if dice::percent(60) {
        let earlier = run.snapshot.take().filter(|_| dice::percent(50));
        trace::count(if earlier.is_some() {
            "clone of an earlier moment"
        } else {
            "clone of this moment"
        });
        run.world
            .clone
            .replace(Some(earlier.unwrap_or_else(|| snapshot(&run))));
        write(client).await;
        // As with any process, no destructor runs.
        Box::leak(Box::new(run.world.clone.take()));
        return;
    }
    trace::count("broker with a copy of the bucket");
    let (broker, objects) = (
        dice::pick(&run.plan.brokers),
        store::state().objects.clone(),
    );
    store::state().outdated = objects;
    for url in [store::COPY_URL, ""] {
        set_url(&mut run.world.machine(broker), url);
        run.world.machine(broker).kill();
        until("I9", async || heal::is_healed(client).await).await;
        if url == store::COPY_URL {
            write(client).await;
        }
    }
}

async fn write(client: &mut Client) {
    let partitions = client.run.topics.borrow().live().to_vec();
    for partition in partitions {
        let _ = heal::takes_records(client, partition).await;
    }
    sleep_ms(INTRUSION_MS).await;
}
