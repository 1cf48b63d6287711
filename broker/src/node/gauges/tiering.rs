//! Tiered storage, of a broker that has an object store.

use std::sync::atomic::Ordering::Relaxed;

use ottla_broker_admin::Broker;
use ottla_broker_backup as backup;
use ottla_shell::metrics::{Family, Sheet};

const CACHED: Family = Family::gauge(
    "ottla_tiered_cache_bytes",
    "Memory that downloaded records take, or that is reserved for them.",
    &[],
);
const CORRUPTIONS: Family = Family::counter(
    "ottla_tiered_corruptions_total",
    "Downloads whose checksum was wrong. None of them was served.",
    &[],
);
const TIME_LEFT: Family = Family::gauge(
    "ottla_tiered_disk_left_seconds",
    "Until a log directory is full, if the backlog grows as lately; at most a year.",
    &[],
);
const DOWNLOADED: Family = Family::counter(
    "ottla_tiered_downloaded_bytes_total",
    "Bytes read from the object store.",
    &[],
);
const ERRORS: Family = Family::counter(
    "ottla_tiered_errors_total",
    "Calls of the object store that failed despite their retries.",
    &[],
);
const LOST: Family = Family::gauge(
    "ottla_tiered_lost_objects",
    "Missing or corrupt objects of the partitions led here whose records the disks lack.",
    &[],
);
const REPAIRED: Family = Family::counter(
    "ottla_tiered_repaired_objects_total",
    "Missing or corrupt objects that were uploaded again.",
    &[],
);
const UNPROTECTED: Family = Family::gauge(
    "ottla_tiered_unprotected_topics",
    "Topics whose records the backup lacks, without excluded topics. One broker reports them.",
    &[],
);
const BLOCKED: Family = Family::gauge(
    "ottla_tiered_writes_blocked",
    "1 if the store is in use, and is read-only or not confirmed to be this cluster's.",
    &[],
);
const REMOTE: Family = Family::gauge(
    "ottla_tiered_remote_bytes",
    "Bytes of batches that the object store has of the partitions led here.",
    &[],
);
const POINT_AGE: Family = Family::gauge(
    "ottla_tiered_restore_point_age_seconds",
    "The age of the newest restore point, or since when there is none; 0 if none is due.",
    &[],
);
const POINT_AGE_MAX: Family = Family::gauge(
    "ottla_tiered_restore_point_max_age_seconds",
    "The configured limit of that age; 0 if no restore point is due.",
    &[],
);
const BACKLOG: Family = Family::gauge(
    "ottla_tiered_upload_lag_bytes",
    "Estimated bytes of the tiered replicas here that are not uploaded yet.",
    &[],
);
const LAG: Family = Family::gauge(
    "ottla_tiered_upload_lag_seconds",
    "For how long the oldest upload of this broker has been due.",
    &[],
);
const UPLOADED: Family = Family::counter(
    "ottla_tiered_uploaded_bytes_total",
    "Bytes written to the object store.",
    &[],
);

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let Some(tiering) = &broker.tiering else {
        return;
    };
    let (bucket, cached) = (&tiering.bucket, tiering.cached_bytes());
    let point = backup::age(&broker.backups).unwrap_or_default();
    let unprotected = backup::unprotected_topics(&broker.backups).len();
    let is_blocked = tiering.is_store_in_use() && !bucket.is_writable();
    let status = tiering.status.lock();
    for (family, value) in [
        (&CACHED, cached as u64),
        (&CORRUPTIONS, bucket.corruptions.load(Relaxed)),
        (&TIME_LEFT, status.disk_lasts().as_secs()),
        (&DOWNLOADED, bucket.downloaded_bytes.load(Relaxed)),
        (&ERRORS, bucket.errors.load(Relaxed)),
        (
            &LOST,
            status.lost.iter().map(|(count, _)| *count as u64).sum(),
        ),
        (&REMOTE, status.remote_bytes),
        (&REPAIRED, bucket.repairs.load(Relaxed)),
        (&POINT_AGE, point.age.as_secs()),
        (&POINT_AGE_MAX, point.limit.as_secs()),
        (&UNPROTECTED, unprotected as u64),
        (&BACKLOG, status.backlog_bytes),
        (&LAG, status.lag.as_secs()),
        (&UPLOADED, bucket.uploaded_bytes.load(Relaxed)),
        (&BLOCKED, is_blocked.into()),
    ] {
        sheet.open(family).put(&[], value);
    }
}
