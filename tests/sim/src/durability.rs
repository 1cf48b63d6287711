//! I5 and I7, on the disks themselves: when a record is acknowledged, a power failure of all
//! machines at that moment would leave it on `min.insync.replicas` of them.

use ottla_log::{Disk, SimDisk};

use crate::check::{RecordId, TopicKind};
use crate::plan::{DATA_DIR, LOG_DIRS};
use crate::run::Run;
use crate::world::store;
use crate::world::trace::{self, require};
use crate::world::{dice, files};

/// A majority of the replicas.
const MIN_ISR: usize = 2;
/// The share of the acknowledgements that are checked, in percent.
const SAMPLED: u32 = 10;

/// Checks some of the records that were just acknowledged, in batches without compression.
pub fn sample(run: &Run, id: RecordId) {
    let record = run.records.borrow().get(id).clone();
    if record.partition.kind != TopicKind::Plain || !dice::percent(SAMPLED) {
        return;
    }
    let value = record.value(id).unwrap_or_default();
    let name = value
        .split_inclusive(|byte| *byte == b'>')
        .next()
        .unwrap_or_default();
    let has_it = |host: &&u8| {
        run.plan.may_lose_data(**host) || is_durable(&run.world.machine(**host).disk, name)
    };
    let brokers = match run.copies.borrow().contains_key(&record.partition) {
        true => &run.plan.mirror_nodes,
        false => &run.plan.brokers,
    };
    let copies = brokers.iter().filter(has_it).take(MIN_ISR).count();
    trace::count("acknowledgement checked on the disks");
    require!(
        "I7",
        copies == MIN_ISR || store::state().objects.values().any(|it| contains(it, name)),
        "{id:?} of {:?} was acknowledged, and is synced on {copies} disks",
        record.partition
    );
}

fn is_durable(disk: &SimDisk, bytes: &[u8]) -> bool {
    let disk = disk.fork();
    disk.crash();
    let has = |content: Vec<u8>| contains(&content, bytes);
    let dirs = [DATA_DIR].into_iter().chain(LOG_DIRS);
    let mut all = dirs.flat_map(|it| files(&disk, &std::path::Path::new(it).join("broker")));
    all.any(|path| <dyn Disk>::read(&disk, &path).is_ok_and(has))
}

fn contains(content: &[u8], bytes: &[u8]) -> bool {
    content
        .windows(bytes.len())
        .any(|it| it[0] == bytes[0] && it == bytes)
}
