//! What a long series of seeds must reach. A path that none takes is not checked.

use crate::faults::Fault;
use crate::liveness::LastingFault;
use crate::plan::WORKLOADS;

/// The beginnings of the names of counters.
const RARE_PATHS: [&str; 96] = [
    "access: served",
    "access: changed",
    "access: refused after a revocation",
    "access: refused by a stale broker",
    "power lost within a step",
    "node ended by a disk error",
    "corrupt disk replaced",
    "controlled shutdown",
    "partition with an ELR",
    "partition without a leader",
    "voter added",
    "voter removed",
    "feature level raised",
    "node crashed by a drill",
    "drill: Pause",
    "drill: Isolate",
    "drill: SlowDisk",
    "drill: HungDisk",
    "drill: SlowLink",
    "log: a node is degraded",
    "log: a degraded node returns",
    "log: this controller is degraded",
    "acknowledged with acks=1 during planned moves",
    "drill: another was refused",
    "drill: lease abandoned",
    "mirror: power lost in a switch, then mirroring",
    "mirror: power lost in a switch, then promoting",
    "mirror: power lost in a switch, then promoted",
    "mirror: power lost in a switch, then failed-over",
    "mirror: a failover aborted a transaction",
    "mirror: resumed with loss",
    "mirror: a recreated topic is copied again",
    "mirror: an offset was copied",
    "tiering disabled",
    "saved metadata checked for a tier",
    "restore point checked",
    "cluster restored",
    "topic restored",
    "clone of an earlier moment",
    "clone of this moment",
    "broker with a copy of the bucket",
    "store: segment overwritten",
    "store: page lost",
    "store: manifest truncated",
    "log: replaced objects that were missing",
    "mirror: stopped before a lost marker",
    "open transaction aborted by a restore",
    "log: compacted the objects",
    "restore repeated",
    "store: point deleted",
    "store: page read",
    "store: page deleted",
    "store: segment corrupted",
    "store: manifest corrupted",
    "log: deleted the objects of a topic",
    "aborted batch skipped",
    "share: redelivered under one leader",
    "share: redelivered under another leader",
    "share: dead letter read",
    "share: received over gRPC",
    "schemas: deleted",
    "schemas: record accepted",
    "schemas: record refused",
    "schemas: mirrored",
    "schemas: restored",
    "acknowledgement: INVALID_RECORD_STATE",
    "acknowledgement: COORDINATOR_NOT_AVAILABLE",
    "log: cannot write dead letters",
    "acknowledgement checked on the disks",
    "Produce: NOT_ENOUGH_REPLICAS_AFTER_APPEND",
    "Fetch: OFFSET_OUT_OF_RANGE",
    "Fetch: OFFSET_NOT_AVAILABLE",
    "EndTxn: PRODUCER_FENCED",
    "OffsetFetch of a partition: UNSTABLE_OFFSET_COMMIT",
    "ConsumerGroupHeartbeat: FENCED_MEMBER_EPOCH",
    "StreamsGroupHeartbeat: ok",
    "SyncGroup: REBALANCE_IN_PROGRESS",
    "log: truncating the log where it diverges",
    "log: truncating the whole log",
    "log: installed a snapshot",
    "log: loading a snapshot",
    "log: compacted",
    "log: moving partitions between brokers",
    "log: the replica was added again",
    "log: handing over the active role",
    "log: a round of changes was not committed",
    "log: the coordinator's state could not be written",
    "log: the journal is full",
    "log: a replica is corrupt",
    "log: the store is corrupt",
    "log: a log directory is offline",
    "log: a log directory is online again",
    "log: moved a replica to another log directory",
    "log: the broker has a new data directory",
    "log: this controller's directory is corrupt",
    "log: the new controller directory has caught up",
];

/// The faults, workloads and rare paths that none of the counters names.
pub fn missed(counters: &[&String]) -> Vec<String> {
    let faults = Fault::ALL.map(|it| format!("fault: {it:?}"));
    let workloads = WORKLOADS.map(|(it, _)| format!("workload: {it:?}"));
    let lasting = LastingFault::ALL.map(|it| format!("lasting fault: {it:?}"));
    let named = faults.into_iter().chain(lasting).chain(workloads);
    let is_reached = |path: &&str| counters.iter().any(|it| it.starts_with(path));
    let paths = RARE_PATHS.into_iter().filter(|it| !is_reached(it));
    named
        .filter(|it| !counters.contains(&it))
        .chain(paths.map(str::to_owned))
        .collect()
}
