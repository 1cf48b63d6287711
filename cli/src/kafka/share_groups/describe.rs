//! `--describe`: the start offsets, the members or the states of share groups.

use std::collections::BTreeSet;

use ottla_client::Client;
use ottla_client::v1::{DescribeShareGroupResponse as Found, FindCoordinatorResponse};

use crate::exit::CommandResult;
use crate::kafka::consumer_groups::describe::{
    Shown, What, assigned, coordinator_cell, host, listed,
};
use crate::kafka::consumer_groups::table::{self, Column, or_dash};
use crate::output::{self, print_text};

/// Describes the groups. If one of them does not exist, none is described.
pub async fn describe(client: &Client, names: BTreeSet<String>, shown: Shown) -> CommandResult {
    let service = client.groups();
    let mut all = Vec::new();
    for name in &names {
        all.push((name, service.describe_share(name).await?));
    }
    for (name, found) in all {
        if shown.what != What::Offsets && found.members.is_empty() {
            output::note(format_args!(
                "\nShare group '{name}' has no active members."
            ));
        }
        let (columns, rows) = match shown.what {
            What::Offsets if found.partitions.is_empty() => {
                print_text(&format!(
                    "\nShare group '{name}' has no offset information.\n"
                ))?;
                continue;
            }
            What::Members if found.members.is_empty() => continue,
            What::Offsets => offsets(name, &found),
            What::Members => members(name, found),
            What::State => state(name, found, &service.coordinator(name).await?),
        };
        print_text(&text(columns, rows, shown.is_verbose))?;
    }
    Ok(())
}

/// The columns that only `--verbose` shows.
const VERBOSE: [&str; 4] = [
    "LEADER-EPOCH",
    "MEMBER-EPOCH",
    "GROUP-EPOCH",
    "ASSIGNMENT-EPOCH",
];

type Rows = Vec<Vec<String>>;

fn text(mut columns: Vec<Column>, mut rows: Rows, is_verbose: bool) -> String {
    let is_hidden = |it: &Column| !is_verbose && VERBOSE.contains(&it.name);
    while let Some(index) = columns.iter().position(is_hidden) {
        columns.remove(index);
        rows.iter_mut().for_each(|row| drop(row.remove(index)));
    }
    format!("\n{}", table::render(&columns, &rows))
}

fn offsets(name: &str, found: &Found) -> (Vec<Column>, Rows) {
    let columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("TOPIC", 15),
        Column::fixed("PARTITION", 10),
        Column::fixed("LEADER-EPOCH", 13),
        Column::fixed("START-OFFSET", 13),
        Column::last("LAG"),
    ];
    let rows = found.partitions.iter().map(|it| {
        vec![
            name.to_owned(),
            it.topic.clone(),
            it.partition.to_string(),
            or_dash(
                it.start_offset
                    .and(Some(it.leader_epoch))
                    .filter(|epoch| *epoch >= 0),
            ),
            or_dash(it.start_offset),
            or_dash(it.lag),
        ]
    });
    (columns, rows.collect())
}

fn members(name: &str, mut found: Found) -> (Vec<Column>, Rows) {
    let columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("CONSUMER-ID", 15),
        Column::growing("HOST", 15),
        Column::growing("CLIENT-ID", 15),
        Column::fixed("#PARTITIONS", 12),
        Column::fixed("MEMBER-EPOCH", 13),
        Column::last("ASSIGNMENT"),
    ];
    found.members.sort_by(|a, b| a.member.cmp(&b.member));
    let rows = found.members.iter().map(|it| {
        let count = assigned(it).count();
        vec![
            name.to_owned(),
            it.member.clone(),
            host(it),
            it.client.clone(),
            count.to_string(),
            it.epoch.to_string(),
            if count > 0 {
                listed(&it.assignment)
            } else {
                String::new()
            },
        ]
    });
    (columns, rows.collect())
}

fn state(name: &str, found: Found, coordinator: &FindCoordinatorResponse) -> (Vec<Column>, Rows) {
    let columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("COORDINATOR (ID)", 25),
        Column::fixed("STATE", 15),
        Column::fixed("GROUP-EPOCH", 12),
        Column::fixed("ASSIGNMENT-EPOCH", 17),
        Column::last("#MEMBERS"),
    ];
    // Partitions are assigned at once, so both epochs are the same.
    let row = vec![
        name.to_owned(),
        coordinator_cell(coordinator),
        found.summary.unwrap_or_default().state,
        found.epoch.to_string(),
        found.epoch.to_string(),
        found.members.len().to_string(),
    ];
    (columns, vec![row])
}
