//! I18: a failover or a restart at any moment would lose no record. Clients notice a violation
//! only if that fault follows at once, so this check reads the state of the nodes.

use std::collections::BTreeMap;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use ottla_log::Disk;
use ottla_metadata::{MetadataImage, snapshot_from_bytes};
use ottla_model::{NodeId, Offset, TopicIdPartition};

use crate::plan::DATA_DIR;
use crate::run::Run;
use crate::world::net::Host;
use crate::world::trace::{self, require};
use crate::world::{dice, sleep_ms};

/// The longest pause between two checks.
const PAUSE_MS: u64 = 40;

/// A replica on a broker that runs.
#[derive(Debug)]
struct ReplicaOffsets {
    host: Host,
    id: TopicIdPartition,
    local_start: Offset,
    high_watermark: Offset,
    durable_end: Offset,
}

#[derive(Default)]
struct Observer {
    /// The newest metadata that any node has had.
    image: Arc<MetadataImage>,
    /// The highest high watermark that any replica has had.
    committed: BTreeMap<TopicIdPartition, Offset>,
    /// Where the logs of restored partitions begin. No replica ever has the records before.
    restored_to: BTreeMap<TopicIdPartition, Offset>,
    /// The local start of each tiered replica at its last check.
    local_starts: BTreeMap<(Host, TopicIdPartition), Offset>,
}

/// Never returns.
pub async fn watch(run: Rc<Run>) {
    let mut observer = Observer::default();
    loop {
        sleep_ms(dice::range(1..=PAUSE_MS)).await;
        for replica in observer.read(&run) {
            if !run.plan.may_lose_data(replica.host) {
                observer.check_failover(&replica);
                observer.check_restart(&run, &replica);
            }
        }
    }
}

impl Observer {
    fn read(&mut self, run: &Run) -> Vec<ReplicaOffsets> {
        let mut all = Vec::new();
        for host in run.plan.nodes() {
            let machine = run.world.machine(host);
            let Some(node) = machine.process.as_ref().and_then(|it| it.inspector()) else {
                continue;
            };
            if let Some(newer) = node.image().filter(|it| it.offset > self.image.offset) {
                self.image = newer;
            }
            for replica in node.broker().iter().flat_map(|it| it.replicas()) {
                all.push(replica.with_core(|core| ReplicaOffsets {
                    host,
                    id: core.id(),
                    local_start: core.log_start(),
                    high_watermark: core.high_watermark(),
                    durable_end: core.durable_end(),
                }));
            }
        }
        for (id, tier) in &self.image.tiers {
            if tier.manifest.is_some_and(|it| it.is_inherited) {
                self.restored_to.entry(*id).or_insert(tier.end);
            }
        }
        for replica in &all {
            let committed = self.committed.entry(replica.id).or_insert(Offset::ZERO);
            *committed = replica.high_watermark.max(*committed);
        }
        all
    }

    /// Each replica that the controller may elect has synced all committed records.
    fn check_failover(&self, replica: &ReplicaOffsets) {
        let (node, committed) = (NodeId(replica.host.into()), self.committed[&replica.id]);
        let restored_to = self
            .restored_to
            .get(&replica.id)
            .copied()
            .unwrap_or_default();
        if replica.durable_end.max(restored_to) < committed
            && let Some(partition) = self.image.partition(replica.id)
        {
            require!(
                "I18",
                !partition.isr.contains(&node) && !partition.elr.contains(&node),
                "{replica:?} may be elected, and lacks committed records below {committed}: {partition:?}"
            );
        }
    }

    /// A leader that restarts serves reads by its saved metadata, if its followers are still in
    /// that leader epoch. That metadata must know the records that are only in the object store.
    fn check_restart(&mut self, run: &Run, replica: &ReplicaOffsets) {
        let (host, id, start) = (replica.host, replica.id, replica.local_start);
        let is_tiered = self
            .image
            .topic(id.topic)
            .is_some_and(|it| it.config.is_tiered);
        let tier = self.image.tiers.get(&id).filter(|_| is_tiered);
        let needs_tier = tier.is_some_and(|it| it.start < it.end.min(start));
        if !needs_tier || self.local_starts.insert((host, id), start) == Some(start) {
            return;
        }
        let path = Path::new(DATA_DIR).join("broker/metadata-image");
        // A fork has none of the disk's faults. Without the file, a broker waits for a controller.
        let Ok(bytes) = <dyn Disk>::read(&run.world.machine(host).disk.fork(), &path) else {
            return;
        };
        let saved = snapshot_from_bytes(&bytes).expect("the saved metadata");
        let epoch = self.image.partition(id).map(|it| it.leader_epoch);
        let partition = saved
            .partition(id)
            .filter(|it| Some(it.leader_epoch) == epoch);
        let leader = partition.and_then(|it| it.leader);
        trace::count("saved metadata checked for a tier");
        require!(
            "I18",
            leader != Some(NodeId(host.into())) || saved.tiers.contains_key(&id),
            "after a restart {replica:?} would lead without its tiered records"
        );
    }
}
