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
    let status = tiering.status.lock();
    for (family, value) in [
        (&CACHED, cached as u64),
        (&CORRUPTIONS, bucket.corruptions.load(Relaxed)),
        (&TIME_LEFT, status.disk_lasts().as_secs()),
        (&DOWNLOADED, bucket.downloaded_bytes.load(Relaxed)),
        (&ERRORS, bucket.errors.load(Relaxed)),
        (&REMOTE, status.remote_bytes),
        (&POINT_AGE, point.age.as_secs()),
        (&POINT_AGE_MAX, point.limit.as_secs()),
        (&BACKLOG, status.backlog_bytes),
        (&LAG, status.lag.as_secs()),
        (&UPLOADED, bucket.uploaded_bytes.load(Relaxed)),
    ] {
        sheet.open(family).put(&[], value);
    }
}
