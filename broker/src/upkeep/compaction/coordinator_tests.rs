//! Compaction of a log that a coordinator loads.

use ottla_broker_coordinators::Shard;
use ottla_broker_core::groups::Groups;
use ottla_broker_replicas::fixture::LoneBroker;
use ottla_log::{CompactionSettings, LogSettings};
use ottla_model::batch::decode_records;
use tokio::sync::watch;

use super::*;

/// Has a version that the group coordinator skips.
const KEY: &[u8] = b"key";
const TIMEOUT: Duration = Duration::from_secs(20);

/// Appends a tombstone, and runs as many passes as its removal takes. Returns whether it is kept.
async fn keeps_a_tombstone(lone: &LoneBroker) -> bool {
    let replica = lone.replica();
    let mut compaction = Compaction {
        manager: Arc::clone(&lone.recovered.manager),
        shard: (0, 1),
        clock: lone.recovered.replicas.clock,
        tiering: None,
        schedule: Schedule::new(Duration::ZERO),
        caught_up: watch::channel(true).1,
        paused: BTreeMap::new(),
        told: Unreadable::default(),
    };
    let offset = replica.with_core(Partition::log_end);
    lone.write_record(Some(KEY), None).await;
    for _ in 0..2 {
        // The second record seals the segment of the first.
        lone.write(2_000).await;
        let sealed_to = replica.with_core(Partition::log_end);
        lone.write(2_000).await;
        let deadline = Instant::now() + TIMEOUT;
        while replica.log().compacted_to() < sealed_to {
            assert!(Instant::now() < deadline, "the log is not compacted");
            compaction.compact(&replica);
            tokio::task::yield_now().await;
        }
    }
    let batches = replica.log().read_blocking(offset, offset.next(), 1);
    let batches = batches.unwrap().into_iter();
    let mut records = batches.flat_map(|it| decode_records(&it, 1 << 20).unwrap());
    records.any(|it| it.offset == offset && it.value.is_none())
}

#[tokio::test]
async fn a_tombstone_stays_until_the_coordinator_has_read_it() {
    let lone = LoneBroker::with_replicas_only();
    let log = lone.replica().log();
    log.set_settings(LogSettings {
        segment_bytes: 1_024,
        compaction: Some(CompactionSettings {
            delete_retention_ms: 0,
            ..CompactionSettings::default()
        }),
        ..log.settings()
    });
    assert!(!keeps_a_tombstone(&lone).await, "without a coordinator");

    let (clock, image) = (lone.recovered.replicas.clock, &lone.recovered.image);
    let shard = Shard::<Groups>::new(clock, Arc::clone(image), lone.replica(), Arc::default());
    assert!(keeps_a_tombstone(&lone).await, "before the first load");

    let (task, mut changes) = (tokio::spawn(Arc::clone(&shard).run()), shard.changes());
    let serving = tokio::time::timeout(TIMEOUT, changes.wait_for(|_| shard.serves()));
    serving.await.unwrap().unwrap();
    assert!(!keeps_a_tombstone(&lone).await, "while it serves");

    task.abort();
    shard.resign();
    assert!(keeps_a_tombstone(&lone).await, "before the second load");
}
