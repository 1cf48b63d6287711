//! A broker's disk, journal, memory and registration.

use ottla_broker_admin::Broker;
use ottla_broker_service::produce::BYTES_IN_FLIGHT;
use ottla_shell::metrics::{Family, Sheet};

const FENCED: Family = Family::gauge(
    "ottla_broker_fenced",
    "1 while the controllers do not let the broker serve, else 0.",
    &[],
);
const METADATA_OFFSET: Family = Family::gauge(
    "ottla_broker_metadata_offset",
    "The end of the metadata log, as far as the broker has applied it.",
    &[],
);
const DAMAGE_TIME: Family = Family::gauge(
    "ottla_replica_damage_time_seconds",
    "When the broker last found a replica corrupt, in seconds since 1970; 0 if never since its \
     start.",
    &[],
);
const DISK_FREE: Family = Family::gauge(
    "ottla_disk_free_bytes",
    "Free space of the file system with the broker's logs; of several, the fullest.",
    &[],
);
const DISK_SIZE: Family = Family::gauge(
    "ottla_disk_size_bytes",
    "Size of the file system with the broker's logs; of several, the fullest.",
    &[],
);
const DISK_FULL: Family = Family::gauge(
    "ottla_disk_full",
    "1 while the broker refuses writes because the disk is full, else 0.",
    &[],
);
const DIRS_OFFLINE: Family = Family::gauge(
    "ottla_log_dirs_offline",
    "Log directories that have failed, or could not be opened.",
    &[],
);
const JOURNAL: Family = Family::gauge(
    "ottla_journal_bytes",
    "Bytes in the journal that a start after a crash would replay.",
    &[],
);
const JOURNAL_FULL: Family = Family::gauge(
    "ottla_journal_full",
    "1 while appends wait because the disk writes segments too slowly, else 0.",
    &[],
);
const RETAINED: Family = Family::gauge(
    "ottla_journal_retained_bytes",
    "Size of the retained journal files, which hold extents of segments.",
    &[],
);
const COLLECTOR_COPIED: Family = Family::counter(
    "ottla_journal_copied_bytes_total",
    "Bytes that were copied from retained journal files into segments, to remove garbage.",
    &[],
);
const BUFFER_USED: Family = Family::gauge(
    "ottla_buffer_used_bytes",
    "Memory in use, by buffer.",
    &["buffer"],
);
const BUFFER_LIMIT: Family = Family::gauge(
    "ottla_buffer_limit_bytes",
    "The most memory that a buffer may use. Requests wait when it is full.",
    &["buffer"],
);

const QUOTA_PAUSE: Family = Family::counter(
    "ottla_quota_pause_seconds_total",
    "Time that clients had to pause because they had used more than their quota, by quota.",
    &["quota"],
);

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let standing = *broker.registration.standing().borrow();
    let is_fenced = standing.fenced || standing.epoch.is_none();
    let dirs = broker.manager.dirs();
    let stats: Vec<_> = dirs.online().map(|it| it.store.stats()).collect();
    let spaces = dirs.in_use();
    let spaces = spaces.map(|it| (it.space.free_bytes(), dirs.total_bytes(it)));
    let free_permille = |(free, size): &(u64, u64)| *free / (size / 1_000).max(1);
    let (free, size) = spaces.min_by_key(free_permille).unwrap_or_default();
    let mut put = |family: &Family, value: u64| sheet.open(family).put(&[], value);
    put(&FENCED, is_fenced.into());
    put(&DISK_FREE, free);
    put(&DISK_SIZE, size);
    put(&DISK_FULL, dirs.is_short().into());
    put(&JOURNAL, stats.iter().map(|it| it.journal_bytes).sum());
    put(
        &JOURNAL_FULL,
        stats.iter().any(|it| it.awaits_checkpoint).into(),
    );
    put(&RETAINED, stats.iter().map(|it| it.retained_bytes).sum());
    put(
        &COLLECTOR_COPIED,
        stats.iter().map(|it| it.collector_copied_bytes).sum(),
    );
    put(&DIRS_OFFLINE, dirs.offline().len() as u64);
    let offset = broker.image.current().offset;
    sheet.open(&METADATA_OFFSET).put(&[], offset);
    let damage_time = broker.measures.damage_found_seconds();
    sheet.open(&DAMAGE_TIME).put(&[], damage_time);
    let paused = sheet.open(&QUOTA_PAUSE);
    for (quota, time) in broker.meters.paused() {
        paused.put(&[&quota], time.as_secs_f64());
    }
    let cached = stats.iter().map(|it| it.cached_bytes).sum();
    let cache_max = broker.config.tail_cache_bytes;
    let in_flight = BYTES_IN_FLIGHT.saturating_sub(broker.produce_bytes.available_permits());
    let buffers = [
        ("recent_records", cached, cache_max),
        ("unsynced_records", in_flight as u64, BYTES_IN_FLIGHT),
        of("incoming_requests", &broker.incoming),
        of("publish_calls", &broker.publishing),
        of("produce_responses", &broker.answers),
        of("fetch_responses", &broker.unread),
    ];
    for (name, used, _) in &buffers {
        sheet.open(&BUFFER_USED).put(&[name], used);
    }
    for (name, _, limit) in &buffers {
        sheet.open(&BUFFER_LIMIT).put(&[name], limit);
    }
}

fn of(
    name: &'static str,
    room: &ottla_broker_base::memory::UnreadRoom,
) -> (&'static str, u64, usize) {
    (name, room.used_bytes() as u64, room.limit_bytes())
}
