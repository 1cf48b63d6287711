//! The consumer groups that a broker coordinates.

use std::collections::BTreeMap;

use ottla_broker_admin::Broker;
use ottla_broker_admin::lag::{Progress, committed, sizes, uncommitted};
use ottla_broker_core::groups::{GroupSize, GroupState, Name};
use ottla_shell::metrics::{Family, Sheet};

use super::{GROUP_NAME_BYTES_MAX, GROUPS_MAX, LEFT_OUT};

const GROUPS: Family = Family::gauge(
    "ottla_consumer_groups",
    "Consumer groups that this broker coordinates, by state.",
    &["state"],
);
const MEMBERS: Family = Family::gauge(
    "ottla_consumer_group_members",
    "Members of the group.",
    &["group"],
);
const REBALANCES: Family = Family::counter(
    "ottla_consumer_group_rebalances_total",
    "Rebalances of the group since it was created.",
    &["group"],
);
const LAG_RECORDS: Family = Family::gauge(
    "ottla_consumer_group_lag_records",
    "Committed records that the group has not consumed, by topic.",
    &["group", "topic"],
);
const LAG_SECONDS: Family = Family::gauge(
    "ottla_consumer_group_lag_seconds",
    "For how long the oldest record that the group has not consumed has waited.",
    &["group", "topic"],
);

/// Whether a group may have values of its own.
pub fn is_short(group: &str) -> bool {
    group.len() <= GROUP_NAME_BYTES_MAX
}

/// The lag of a group in a topic: all records, and the longest wait in seconds.
type TopicLag = (i64, f64);

fn by_topic(read: &[Progress]) -> BTreeMap<(&Name, &Name), TopicLag> {
    let mut lags: BTreeMap<_, TopicLag> = BTreeMap::new();
    for progress in read.iter().filter(|it| is_short(&it.group)) {
        let Some(lag) = progress.lag else { continue };
        let total = lags.entry((&progress.group, &progress.topic)).or_default();
        total.0 += lag.records;
        total.1 = total.1.max(lag.age.as_secs_f64());
    }
    lags
}

pub fn gather(broker: &Broker, sheet: &mut Sheet) {
    let sizes = sizes(broker);
    let in_state = |state| sizes.iter().filter(|size| size.state == state).count();
    let groups = sheet.open(&GROUPS);
    for state in [
        GroupState::Empty,
        GroupState::PreparingRebalance,
        GroupState::CompletingRebalance,
        GroupState::NotReady,
        GroupState::Assigning,
        GroupState::Reconciling,
        GroupState::Stable,
    ] {
        groups.put(&[&state.name()], in_state(state));
    }
    let own = sizes.iter().filter(|size| is_short(&size.group));
    let own: Vec<&GroupSize> = own.take(GROUPS_MAX).collect();
    sheet
        .open(&LEFT_OUT)
        .put(&[&"group"], sizes.len() - own.len());
    let members = sheet.open(&MEMBERS);
    for size in &own {
        members.put(&[&size.group], size.members);
    }
    let rebalances = sheet.open(&REBALANCES);
    for size in &own {
        rebalances.put(&[&size.group], size.epoch);
    }
    let mut read = committed(broker);
    read.extend(uncommitted(broker));
    let lags = by_topic(&read);
    let records = sheet.open(&LAG_RECORDS);
    for ((group, topic), (behind, _)) in lags.iter().take(GROUPS_MAX) {
        records.put(&[group, topic], behind);
    }
    let seconds = sheet.open(&LAG_SECONDS);
    for ((group, topic), (_, age)) in lags.iter().take(GROUPS_MAX) {
        seconds.put(&[group, topic], age);
    }
}
