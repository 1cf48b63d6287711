//! Share groups, in the partitions that this broker leads.

use ottla_broker_admin::Broker;
use ottla_shell::metrics::{Family, Sheet};

use super::GROUPS_MAX;
use super::groups::is_short;

const BLOCKED: Family = Family::gauge(
    "ottla_share_dead_letter_blocked_partitions",
    "Partitions of the share group whose dead letters cannot be written.",
    &["group"],
);
const RECORDS: Family = Family::counter(
    "ottla_share_records_total",
    "What has happened to records of share groups.",
    &["event"],
);
const SESSIONS: Family = Family::gauge(
    "ottla_share_sessions",
    "Open share sessions of Kafka's clients.",
    &[],
);
const UNFINISHED: Family = Family::gauge(
    "ottla_share_unfinished_records",
    "Records that the share group was delivered and has not finished.",
    &["group", "state"],
);

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let (counts, mut loads) = (broker.shares.counts(), broker.shares.loads());
    let records = sheet.open(&RECORDS);
    for (event, count) in [
        ("accepted", counts.accepted),
        ("dead_lettered", counts.dead_lettered),
        ("deleted", counts.deleted),
        ("delivered", counts.delivered),
        ("discarded", counts.discarded),
        ("lock_expired", counts.lock_expired),
        ("rejected", counts.rejected),
        ("released", counts.released),
    ] {
        records.put(&[&event], count);
    }
    sheet
        .open(&SESSIONS)
        .put(&[], broker.shares.session_count());
    loads.retain(|(group, _)| is_short(group));
    loads.truncate(GROUPS_MAX);
    let blocked = sheet.open(&BLOCKED);
    for (group, load) in &loads {
        blocked.put(&[group], load.blocked);
    }
    let unfinished = sheet.open(&UNFINISHED);
    for (group, load) in &loads {
        for (state, count) in [
            ("acquired", load.acquired),
            ("archiving", load.archiving),
            ("available", load.available),
        ] {
            unfinished.put(&[group, &state], count);
        }
    }
}
