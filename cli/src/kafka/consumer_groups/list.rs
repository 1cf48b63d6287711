//! `--list`: the names of the groups, or a table with their types and states.

use ottla_client::Client;
use ottla_client::v1::GroupSummary;

use super::table::{self, Column};
use crate::exit::{CommandError, CommandResult};
use crate::kafka::flags::Given;
use crate::output::print_text;

const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

/// Which groups are listed, and what is shown of them.
#[derive(Debug)]
pub struct Filter {
    /// Only groups in these; `None` does not show the state.
    states: Option<Vec<&'static str>>,
    /// Only groups of these; `None` does not show the type.
    types: Option<Vec<&'static str>>,
}

/// The values that a list names, in any case; all if it is empty.
fn named(all: &[&'static str], list: Option<&str>) -> Option<Vec<&'static str>> {
    let Some(list) = list.filter(|list| !list.is_empty()) else {
        return Some(all.to_vec());
    };
    let find = |name: &str| {
        let mut all = all.iter().copied();
        all.find(|known| known.eq_ignore_ascii_case(name.trim()))
    };
    list.split(',').map(find).collect()
}

/// The values that a flag lists. `None` if it is not given.
pub fn list_of(
    given: &Given,
    flag: &str,
    (kind, plural): (&str, &str),
    all: &[&'static str],
) -> CommandResult<Option<Vec<&'static str>>> {
    if !given.has(flag) {
        return Ok(None);
    }
    let text = given.text(flag);
    let invalid = || {
        let text = text.unwrap_or_default();
        let valid = all.join(", ");
        CommandError::usage(format_args!(
            "Invalid {kind} list '{text}'. Valid {plural} are: {valid}"
        ))
    };
    named(all, text).map(Some).ok_or_else(invalid)
}

impl Filter {
    pub fn of(given: &Given) -> CommandResult<Filter> {
        Ok(Filter {
            states: list_of(given, "state", ("state", "states"), &STATES)?,
            types: list_of(given, "type", ("types", "types"), &TYPES)?,
        })
    }
}

/// Whether a group is one of consumers: no share group or streams group, and none that another
/// program uses for a purpose of its own.
fn is_of_consumers(group: &GroupSummary) -> bool {
    has_consumer_type(group) && ["", "consumer"].contains(&group.purpose.as_str())
}

pub fn has_consumer_type(group: &GroupSummary) -> bool {
    TYPES
        .iter()
        .any(|it| it.eq_ignore_ascii_case(&group.protocol))
}

pub async fn of_consumers(client: &Client) -> CommandResult<Vec<GroupSummary>> {
    let mut groups = client.groups().list().await?;
    groups.retain(is_of_consumers);
    Ok(groups)
}

pub async fn list(client: &Client, filter: &Filter) -> CommandResult {
    let groups = of_consumers(client).await?;
    Ok(print_text(&text(&groups, filter))?)
}

fn text(groups: &[GroupSummary], filter: &Filter) -> String {
    if filter.states.is_none() && filter.types.is_none() {
        return groups.iter().map(|it| format!("{}\n", it.group)).collect();
    }
    let is_in = |list: &Option<Vec<&str>>, value: &str| {
        let mut list = list.iter().flatten().peekable();
        list.peek().is_none() || list.any(|wanted| wanted.eq_ignore_ascii_case(value))
    };
    let groups = groups.iter();
    let groups =
        groups.filter(|it| is_in(&filter.states, &it.state) && is_in(&filter.types, &it.protocol));
    let rows = groups.map(|group| {
        let kind = TYPES
            .iter()
            .find(|kind| kind.eq_ignore_ascii_case(&group.protocol));
        let kind = filter
            .types
            .as_ref()
            .and(kind)
            .map(|kind| (*kind).to_owned());
        let state = filter.states.as_ref().map(|_| group.state.clone());
        let name = Some(format!("{:<15}{:10}", group.group, ""));
        [name, kind, state].into_iter().flatten().collect()
    });
    let rows: Vec<Vec<String>> = rows.collect();
    let mut columns = vec![Column::growing("GROUP", 25)];
    if filter.types.is_some() {
        columns.push(Column::fixed("TYPE", 20));
    }
    if filter.states.is_some() {
        columns.push(Column::fixed("STATE", 20));
    }
    table::render(&columns, &rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(name: &str, state: &str, protocol: &str) -> GroupSummary {
        GroupSummary {
            group: name.to_owned(),
            state: state.to_owned(),
            protocol: protocol.to_owned(),
            purpose: "consumer".to_owned(),
        }
    }

    #[test]
    fn share_groups_and_streams_groups_are_not_listed() {
        let protocols = ["classic", "consumer", "share", "streams"];
        let listed = protocols.map(|it| is_of_consumers(&group("g", "Stable", it)));
        assert_eq!(listed, [true, true, false, false]);
    }

    #[test]
    fn states_and_types_are_shown_where_they_are_asked_for() {
        let groups = [
            group("a", "Stable", "classic"),
            group("a-group-with-a-long-name", "Empty", "consumer"),
        ];
        let plain = Filter {
            states: None,
            types: None,
        };
        assert_eq!(text(&groups, &plain), "a\na-group-with-a-long-name\n");
        let types = Filter {
            states: None,
            types: named(&TYPES, None),
        };
        let lines = text(&groups, &types);
        let name = "a-group-with-a-long-name          ";
        let expected = format!("{name} {:<20}", "Consumer");
        assert_eq!(lines.lines().nth(2), Some(expected.as_str()));
        let empty = Filter {
            states: named(&STATES, Some("empty, dead")),
            types: None,
        };
        assert_eq!(text(&groups, &empty).lines().count(), 2);
        assert_eq!(named(&STATES, Some("empty,busy")), None);
    }
}
