//! `--describe`: the offsets, the members or the states of groups.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use ottla_client::v1::{CommittedOffset, DescribeGroupResponse, GroupMember, TopicPartitions};
use ottla_client::{ApiError, Client, ClientError, ErrorCode, OffsetSpec, v1};
use ottla_proto::convert::endpoint_text;
use ottla_views::groups::partitions::{self, At, Found};

use super::list::has_consumer_type;
use super::table::{self, Column, or_dash};
use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;
use crate::output::{self, print_text};

/// How many groups are asked about at the same time.
const CONCURRENT: usize = 16;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum What {
    Offsets,
    Members,
    State,
}

/// What is shown of the groups.
#[derive(Debug, Clone, Copy)]
pub struct Shown {
    pub what: What,
    pub is_verbose: bool,
}

impl Shown {
    pub fn of(given: &Given) -> CommandResult<Shown> {
        let all = [
            ("members", What::Members),
            ("offsets", What::Offsets),
            ("state", What::State),
        ];
        let mut asked = all.into_iter().filter(|(flag, _)| given.has(flag));
        let first = asked.next();
        if asked.next().is_some() {
            return Err(CommandError::usage(
                "Option [describe] takes at most one of these options: [members], [offsets], \
                 [state]",
            ));
        }
        if given.text("state").is_some() {
            return Err(CommandError::usage(
                "Option [describe] does not take a value for [state]",
            ));
        }
        Ok(Shown {
            what: first.map_or(What::Offsets, |(_, what)| what),
            is_verbose: given.has("verbose"),
        })
    }
}

/// Describes the groups. If one of them does not exist, none is described.
pub async fn describe(client: &Client, names: BTreeSet<String>, shown: Shown) -> CommandResult {
    let service = client.groups();
    let found = names.into_iter().map(|name| {
        let service = &service;
        async move {
            let found = service.describe(&name).await?;
            if !found.summary.as_ref().is_some_and(has_consumer_type) {
                let message = format!("group {name} is not a consumer group");
                let error = ApiError::new(ErrorCode::GroupIdNotFound, message);
                return Err(ClientError::from(error).into());
            }
            CommandResult::Ok((name, found))
        }
    });
    let found = stream::iter(found).buffered(CONCURRENT);
    let found: Vec<(String, DescribeGroupResponse)> = found.try_collect().await?;
    for (name, found) in &found {
        tell_state(name, found);
        let text = match shown.what {
            What::Offsets => {
                let committed = partitions::committed(client, name).await?;
                let assigned = found.members.iter().flat_map(assigned);
                let all: BTreeSet<At> = assigned.chain(committed.keys().cloned()).collect();
                let ends = partitions::find(client, &all, OffsetSpec::Latest).await;
                offsets(name, found, &committed, &ends, shown.is_verbose)
            }
            What::Members => members(name, found, shown.is_verbose),
            What::State => {
                let coordinator = service.coordinator(name).await?;
                states(name, found, &coordinator, shown.is_verbose)
            }
        };
        print_text(&text)?;
    }
    Ok(())
}

fn state(found: &DescribeGroupResponse) -> &str {
    found.summary.as_ref().map_or("", |summary| &summary.state)
}

fn tell_state(name: &str, found: &DescribeGroupResponse) {
    match state(found) {
        "Stable" => {}
        "Empty" => output::note(format_args!(
            "\nConsumer group '{name}' has no active members."
        )),
        _ => output::note(format_args!(
            "\nWarning: Consumer group '{name}' is rebalancing."
        )),
    }
}

pub fn assigned(member: &GroupMember) -> impl Iterator<Item = At> {
    let topics = member.assignment.iter();
    topics.flat_map(|it| {
        let partitions = it.partitions.iter();
        partitions.map(move |partition| (it.topic.clone(), *partition))
    })
}

/// The address of a member, with the slash that Java writes before it.
pub fn host(member: &GroupMember) -> String {
    format!("/{}", member.host)
}

/// A line for each partition: those of the members, of the one with the most partitions first, and
/// then those that nobody reads.
fn offsets(
    name: &str,
    found: &DescribeGroupResponse,
    committed: &BTreeMap<At, CommittedOffset>,
    ends: &Found,
    is_verbose: bool,
) -> String {
    let row = |at: &At, member: Option<&GroupMember>| {
        let known = committed.get(at);
        let end = ends.get(at).copied().flatten();
        let lag = known.zip(end).map(|(known, end)| end - known.offset);
        let mut cells = vec![name.to_owned(), at.0.clone(), at.1.to_string()];
        if is_verbose {
            cells.push(or_dash(known.and_then(|it| it.leader_epoch)));
        }
        cells.extend([
            or_dash(known.map(|it| it.offset)),
            or_dash(end),
            or_dash(lag),
            or_dash(member.map(|it| &it.member)),
            or_dash(member.map(host)),
            or_dash(member.map(|it| &it.client)),
        ]);
        cells
    };
    let each = found.members.iter();
    let mut each: Vec<(&GroupMember, BTreeSet<At>)> =
        each.map(|it| (it, assigned(it).collect())).collect();
    each.sort_by_key(|(_, partitions)| Reverse(partitions.len()));
    let mut rows = Vec::new();
    for (member, partitions) in &each {
        rows.extend(partitions.iter().map(|at| row(at, Some(*member))));
    }
    let is_read = |at: &&At| each.iter().any(|(_, partitions)| partitions.contains(*at));
    let unread = committed.keys().filter(|at| !is_read(at));
    rows.extend(unread.map(|at| row(at, None)));
    if rows.is_empty() {
        return String::new();
    }
    let mut columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("TOPIC", 15),
        Column::fixed("PARTITION", 10),
    ];
    if is_verbose {
        columns.push(Column::fixed("LEADER-EPOCH", 15));
    }
    columns.extend([
        Column::fixed("CURRENT-OFFSET", 15),
        Column::fixed("LOG-END-OFFSET", 15),
        Column::fixed("LAG", 15),
        Column::growing("CONSUMER-ID", 15),
        Column::growing("HOST", 15),
        Column::last("CLIENT-ID"),
    ]);
    format!("\n{}", table::render(&columns, &rows))
}

/// Partitions as `topic:0,1;other:2`, or a dash.
pub fn listed(topics: &[TopicPartitions]) -> String {
    let topics = topics.iter().filter(|it| !it.partitions.is_empty());
    let topics = topics.map(|it| {
        let partitions: BTreeSet<i32> = it.partitions.iter().copied().collect();
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{}:{}", it.topic, partitions.join(","))
    });
    let topics: BTreeSet<String> = topics.collect();
    match topics.is_empty() {
        true => "-".to_owned(),
        false => topics.into_iter().collect::<Vec<_>>().join(";"),
    }
}

/// Groups of the classic protocol have no epochs.
fn has_epochs(found: &DescribeGroupResponse) -> bool {
    let summary = found.summary.as_ref();
    summary.is_some_and(|summary| summary.protocol == "consumer")
}

fn members(name: &str, found: &DescribeGroupResponse, is_verbose: bool) -> String {
    let has_instances = found.members.iter().any(|it| !it.instance.is_empty());
    let has_epochs = has_epochs(found);
    let rows = found.members.iter().map(|member| {
        let mut cells = vec![name.to_owned(), member.member.clone()];
        if has_instances {
            cells.push(member.instance.clone());
        }
        cells.extend([
            host(member),
            member.client.clone(),
            assigned(member).count().to_string(),
        ]);
        match is_verbose {
            true => cells.extend([
                or_dash(has_epochs.then_some(member.epoch)),
                listed(&member.assignment),
                or_dash(has_epochs.then_some(found.assignment_epoch)),
                listed(&member.target),
            ]),
            false => cells.push(String::new()),
        }
        cells
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let mut columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("CONSUMER-ID", 15),
    ];
    if has_instances {
        columns.push(Column::growing("GROUP-INSTANCE-ID", 17));
    }
    columns.extend([
        Column::growing("HOST", 15),
        Column::growing("CLIENT-ID", 15),
        Column::fixed("#PARTITIONS", 15),
    ]);
    match is_verbose {
        true => columns.extend([
            Column::fixed("CURRENT-EPOCH", 15),
            Column::growing("CURRENT-ASSIGNMENT", 20),
            Column::fixed("TARGET-EPOCH", 15),
            Column::growing("TARGET-ASSIGNMENT", 20),
        ]),
        // Without more columns, lines still end with the blank before them.
        false => columns.push(Column::last("")),
    }
    format!("\n{}", table::render(&columns, &rows))
}

pub fn coordinator_cell(coordinator: &v1::FindCoordinatorResponse) -> String {
    let endpoint = coordinator.endpoint.as_ref().map(endpoint_text);
    format!(
        "{}  ({})",
        endpoint.unwrap_or_default(),
        coordinator.broker_id
    )
}

fn states(
    name: &str,
    found: &DescribeGroupResponse,
    coordinator: &v1::FindCoordinatorResponse,
    is_verbose: bool,
) -> String {
    let assignor = Some(&found.assignor).filter(|assignor| !assignor.is_empty());
    let mut cells = vec![
        name.to_owned(),
        coordinator_cell(coordinator),
        or_dash(assignor),
        state(found).to_owned(),
    ];
    let mut columns = vec![
        Column::growing("GROUP", 15),
        Column::growing("COORDINATOR (ID)", 25),
        Column::fixed("ASSIGNMENT-STRATEGY", 20),
        Column::fixed("STATE", 20),
    ];
    if is_verbose {
        let has_epochs = has_epochs(found);
        cells.push(or_dash(has_epochs.then_some(found.epoch)));
        cells.push(or_dash(has_epochs.then_some(found.assignment_epoch)));
        columns.push(Column::fixed("GROUP-EPOCH", 15));
        columns.push(Column::fixed("TARGET-ASSIGNMENT-EPOCH", 25));
    }
    cells.push(found.members.len().to_string());
    columns.push(Column::last("#MEMBERS"));
    format!("\n{}", table::render(&columns, &[cells]))
}

#[cfg(test)]
mod tests;
