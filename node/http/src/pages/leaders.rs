//! Who leads what: a map of topics or partitions by brokers.

use std::collections::BTreeMap;

use maud::{Markup, html};
use ottla_client::{Client, PartitionInfo, TopicInfo};
use serde::Serialize;

use super::layout::{partition_link, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How many rows a page has.
const ROWS_MAX: usize = 200;

/// What a broker does for a row: for one partition, one of the counts is 1.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
struct Cell {
    leads: usize,
    in_sync: usize,
    behind: usize,
}

impl Cell {
    fn class(self) -> &'static str {
        match self {
            Cell { behind: 1.., .. } => "behind",
            Cell { leads: 1.., .. } => "leader",
            Cell { in_sync: 1.., .. } => "follower",
            _ => "",
        }
    }

    fn text(self, is_partition: bool) -> String {
        match self {
            Cell {
                leads: 0,
                in_sync: 0,
                behind: 0,
            } => String::new(),
            Cell { behind: 1.., .. } if is_partition => "behind".to_owned(),
            Cell { leads: 1.., .. } if is_partition => "leader".to_owned(),
            _ if is_partition => "in sync".to_owned(),
            Cell {
                leads,
                in_sync,
                behind: 0,
            } => format!("{leads} / {}", leads + in_sync),
            Cell { leads, behind, .. } => format!("{leads}, {behind} behind"),
        }
    }
}

/// A topic or a partition.
#[derive(Debug, Serialize)]
struct Row {
    topic: String,
    partition: Option<i32>,
    leaderless: usize,
    brokers: BTreeMap<i32, Cell>,
}

/// The map.
#[derive(Debug, Serialize)]
pub struct Leaders {
    brokers: Vec<i32>,
    rows: Vec<Row>,
    total: usize,
    #[serde(skip)]
    query: Fields,
}

fn row<'p>(
    topic: &TopicInfo,
    partition: Option<i32>,
    partitions: impl Iterator<Item = &'p PartitionInfo>,
) -> Row {
    let mut row = Row {
        topic: topic.name.to_string(),
        partition,
        leaderless: 0,
        brokers: BTreeMap::new(),
    };
    for it in partitions {
        row.leaderless += usize::from(it.leader.is_none());
        for replica in &it.replicas {
            let cell = row.brokers.entry(replica.0).or_default();
            if !it.isr.contains(replica) {
                cell.behind += 1;
            } else if it.leader == Some(*replica) {
                cell.leads += 1;
            } else {
                cell.in_sync += 1;
            }
        }
    }
    row
}

/// The partitions of one topic, or all topics whose name contains `search`.
pub fn load(client: &Client, query: Fields) -> Result<Leaders, Failure> {
    let cluster = client.cluster();
    let brokers = cluster.brokers.keys().map(|id| id.0).collect();
    let (rows, total) = match query.get("topic") {
        Some(name) => {
            let topic = cluster
                .topic(name)
                .ok_or_else(|| Failure::not_found("such topic"))?;
            let rows = topic.partitions.iter().take(ROWS_MAX);
            let rows = rows.map(|it| row(topic, Some(it.partition.0), std::iter::once(it)));
            (rows.collect(), topic.partitions.len())
        }
        None => {
            let search = query.get("search").unwrap_or_default().to_lowercase();
            let found = cluster
                .topics()
                .filter(|it| it.name.to_lowercase().contains(&search));
            let mut found: Vec<_> = found.collect();
            // Topics with trouble first.
            let is_well =
                |it: &&PartitionInfo| it.leader.is_some() && it.isr.len() == it.replicas.len();
            found.sort_by_key(|it| it.partitions.iter().all(|partition| is_well(&partition)));
            let rows = found.iter().take(ROWS_MAX);
            let rows = rows.map(|it| row(it, None, it.partitions.iter()));
            (rows.collect(), found.len())
        }
    };
    Ok(Leaders {
        brokers,
        rows,
        total,
        query,
    })
}

impl Page for Leaders {
    fn title(&self) -> String {
        "Leaders".to_owned()
    }

    fn html(&self) -> Markup {
        let topic = self.query.get("topic");
        html! {
            h1 { "Leaders" @if let Some(topic) = topic { " of " (topic) } }
            p.quiet {
                @if topic.is_some() {
                    "Which broker leads each partition, and which followers are in sync. "
                    a href="/leaders" { "All topics" }
                } @else {
                    "For each broker: partitions led / replicas in sync. Topics with trouble come first."
                }
            }
            @if topic.is_none() {
                form.line role="search" {
                    label { "Topic contains"
                        input type="search" name="search" value=[self.query.get("search")];
                    }
                    button { "Show" }
                }
            }
            div #live data-live {
                @if self.total > self.rows.len() {
                    p.quiet { "The first " (self.rows.len()) " of " (self.total) "." }
                }
                div.scroll { table.grid {
                    thead { tr {
                        th { @if topic.is_some() { "Partition" } @else { "Topic" } }
                        @for broker in &self.brokers { th { "Broker " (broker) } }
                        th {}
                    } }
                    tbody { @for row in &self.rows { tr { (cells(row, &self.brokers)) } } }
                } }
            }
        }
    }
}

fn cells(row: &Row, brokers: &[i32]) -> Markup {
    let is_partition = row.partition.is_some();
    html! {
        th scope="row" {
            @match row.partition {
                Some(partition) => (partition_link(&row.topic, partition)),
                None => a href={ "/leaders?topic=" (segment(&row.topic)) } { (row.topic) },
            }
        }
        @for broker in brokers {
            @let cell = row.brokers.get(broker).copied().unwrap_or_default();
            td class=(cell.class()) { (cell.text(is_partition)) }
        }
        @if row.leaderless > 0 { td.gone { "no leader" } } @else { td {} }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cell_tells_the_worst_first() {
        let cell = |leads, in_sync, behind| Cell {
            leads,
            in_sync,
            behind,
        };
        assert_eq!(
            (cell(0, 0, 0).text(false), cell(0, 0, 0).class()),
            (String::new(), "")
        );
        assert_eq!(cell(2, 3, 0).text(false), "2 / 5");
        assert_eq!(
            (cell(1, 0, 0).text(true), cell(1, 0, 0).class()),
            ("leader".to_owned(), "leader")
        );
        assert_eq!(cell(1, 0, 2).class(), "behind");
        assert_eq!(cell(0, 0, 1).text(true), "behind");
    }
}
