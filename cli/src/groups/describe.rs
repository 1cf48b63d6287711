//! A described group as text.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::config::shown_value;
use ottla_views::groups::describe::Described;
use ottla_views::groups::share::State;
use ottla_views::text::age;
use serde::Serialize;

use crate::output::{self, Table};

/// A group with its own settings.
#[derive(Debug, Serialize)]
pub struct Group {
    #[serde(flatten)]
    pub described: Described,
    /// Absent if they cannot be read, for instance without the ACL for it.
    pub configs: Option<BTreeMap<String, String>>,
}

pub fn text(
    Group {
        described: group,
        configs,
    }: &Group,
    has_history: bool,
) -> String {
    let mut members = Table::new(["MEMBER", "CLIENT", "HOST", "PARTITIONS"]);
    for member in &group.members {
        let count: usize = member.partitions.values().map(BTreeSet::len).sum();
        members.row([
            member.id.clone(),
            member.client.clone(),
            member.host.clone(),
            count.to_string(),
        ]);
    }
    let (kind, partitions) = match group.is_share() {
        true => ("share group", share_partitions(group)),
        false => ("group", partitions(group)),
    };
    let reason = group.not_ready_reason.as_ref();
    let reason = reason.map(|it| format!("{it}\n")).unwrap_or_default();
    let mut text = format!(
        "{kind} {}: {}, epoch {}\n{reason}\n{}\n{partitions}",
        group.name,
        group.state,
        group.epoch,
        members.render(),
    );
    if let Some(configs) = configs.as_ref().filter(|it| !it.is_empty()) {
        let mut settings = Table::new(["SETTING", "VALUE"]);
        for (name, value) in configs {
            settings.row([name.clone(), shown_value(name, value)]);
        }
        text += &format!("\n{}", settings.render());
    }
    if has_history {
        let mut history = Table::new(["TIME", "EPOCH", "WHAT HAPPENED"]);
        for event in &group.history {
            history.row([
                event.time.clone(),
                event.epoch.to_string(),
                event.what.clone(),
            ]);
        }
        text.push('\n');
        text.push_str(&history.render());
    }
    text
}

fn partitions(group: &Described) -> String {
    let mut partitions = Table::new([
        "TOPIC",
        "PARTITION",
        "COMMITTED",
        "END",
        "LAG",
        "LAG TIME",
        "MEMBER",
    ]);
    for partition in &group.partitions {
        partitions.row([
            partition.topic.clone(),
            partition.partition.to_string(),
            output::or_dash(partition.committed),
            output::or_dash(partition.end),
            output::or_dash(partition.lag),
            output::or_dash(partition.lag_ms.map(age)),
            output::or_dash(partition.member.as_ref()),
        ]);
    }
    partitions.render()
}

/// The partitions of a share group, its records in flight, and its dead-letter errors.
fn share_partitions(group: &Described) -> String {
    let mut partitions = Table::new(["TOPIC", "PARTITION", "START", "END", "LAG", "LAG TIME"]);
    let mut in_flight = Table::new([
        "TOPIC",
        "PARTITION",
        "OFFSETS",
        "STATE",
        "DELIVERIES",
        "MEMBER",
        "HELD FOR",
        "TIME LEFT",
    ]);
    let mut errors = String::new();
    for (it, share) in group.shares() {
        let (topic, partition) = (&it.topic, it.partition);
        partitions.row([
            topic.clone(),
            partition.to_string(),
            output::or_dash(share.start_offset),
            output::or_dash(it.end),
            output::or_dash(it.lag),
            output::or_dash(it.lag_ms.map(age)),
        ]);
        for records in &share.in_flight {
            in_flight.row([
                topic.clone(),
                partition.to_string(),
                records.offsets(),
                records.state.text().to_owned(),
                records.delivery_count.to_string(),
                output::or_dash(records.member.as_ref()),
                output::or_dash(records.held_ms.map(age)),
                output::or_dash(records.remaining_ms.map(age)),
            ]);
        }
        if let Some(error) = &share.dead_letter_error {
            errors +=
                &format!("\nThe dead letters of {topic}-{partition} cannot be written: {error}\n");
        } else if group.members.is_empty() && share.count(State::Archiving) > 0 {
            errors += &format!(
                "\nIf the leader of {topic}-{partition} has changed, its dead letters are written \
                 once a member fetches.\n"
            );
        }
    }
    let mut text = partitions.render();
    if group.shares().any(|(_, share)| !share.in_flight.is_empty()) {
        text += &format!("\n{}", in_flight.render());
    }
    text + &errors
}

#[cfg(test)]
mod tests {
    use ottla_views::groups::describe::Partition;

    use super::*;

    #[test]
    fn a_partition_without_committed_offset_has_a_dash() {
        let group = Described {
            name: "g".to_owned(),
            state: "Stable".to_owned(),
            not_ready_reason: None,
            protocol: "consumer".to_owned(),
            assignor: "uniform".to_owned(),
            epoch: 2,
            members: Vec::new(),
            partitions: vec![Partition {
                topic: "t".to_owned(),
                end: Some(7),
                member: Some("m".to_owned()),
                ..Partition::default()
            }],
            history: Vec::new(),
        };
        let expected = "group g: Stable, epoch 2

MEMBER  CLIENT  HOST  PARTITIONS

TOPIC  PARTITION  COMMITTED  END  LAG  LAG TIME  MEMBER
t      0          -          7    -    -         m
";
        let group = Group {
            described: group,
            configs: None,
        };
        assert_eq!(text(&group, false), expected);
    }
}
