//! A topic: its partitions and settings, and how they are changed.

use std::collections::BTreeMap;
use std::time::Duration;

use maud::{Markup, html};
use ottla_client::{Client, HistoryOf, HistoryQuery, v1};
use ottla_model::config::{shown_value, typed_value};
use ottla_model::replicas::is_under_replicated;
use ottla_views::text::joined;
use ottla_views::timestamp;
use ottla_views::topics::Described;
use serde::Serialize;
use tokio::time::timeout;

use super::charts::Charts;
use super::layout::{number, or_dash, partition_link, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How long the leaders may take to tell the offsets of their partitions.
const OFFSETS_PATIENCE: Duration = Duration::from_secs(2);
/// The most partitions that the page lists.
const PARTITIONS_MAX: usize = 1_000;

/// How many events of the topic are searched for the last change of each setting.
const EVENTS_MAX: usize = 500;

/// A topic.
#[derive(Debug, Serialize)]
pub struct Topic {
    #[serde(flatten)]
    described: Described,
    /// The last change of each setting that the history knows.
    changes: BTreeMap<String, Change>,
    #[serde(skip)]
    charts: Option<Charts>,
}

/// When a setting was changed, and by whom.
#[derive(Debug, Serialize)]
struct Change {
    time: String,
    /// Absent for somebody anonymous.
    #[serde(skip_serializing_if = "Option::is_none")]
    author: Option<String>,
}

/// The last change of each setting. Empty for a visitor who may not see the history.
async fn changes(client: &Client, described: &Described) -> BTreeMap<String, Change> {
    if !described.configs.iter().any(|it| it.is_set) {
        return BTreeMap::new();
    }
    let query = HistoryQuery {
        limit: EVENTS_MAX,
        ..HistoryQuery::latest(HistoryOf::Topic(described.name.clone()))
    };
    let admin = client.admin();
    let reading = timeout(OFFSETS_PATIENCE, admin.history(query));
    let Ok(Ok(history)) = reading.await else {
        return BTreeMap::new();
    };
    let mut changes = BTreeMap::new();
    for event in history.events {
        let v1::HistoryEvent {
            setting, author, ..
        } = event;
        if let Some(setting) = setting {
            changes.entry(setting.name).or_insert_with(|| Change {
                time: timestamp::show(event.timestamp_ms),
                author: Some(author).filter(|author| !author.is_empty()),
            });
        }
    }
    changes
}

pub async fn describe(client: &Client, name: &str) -> Result<Topic, Failure> {
    let admin = client.admin();
    let mut described = Described::from(admin.describe_topic(name).await?);
    described.add_offsets(&admin, OFFSETS_PATIENCE).await;
    let changes = changes(client, &described).await;
    Ok(Topic {
        described,
        changes,
        charts: None,
    })
}

/// Changes a setting; without a value, the default applies again.
pub async fn alter(client: &Client, name: &str, form: &Fields) -> Result<(), Failure> {
    let setting = form.need("setting")?.to_owned();
    let (set, unset) = match form.get("value") {
        Some(value) => {
            let value = typed_value(&setting, value);
            let value = value.map_err(|error| Failure::invalid(error.to_string()))?;
            (vec![(setting, value)], Vec::new())
        }
        None => (Vec::new(), vec![setting]),
    };
    Ok(client.admin().alter_topic(name, set, unset).await?)
}

/// Adds partitions up to a number.
pub async fn grow(client: &Client, name: &str, form: &Fields) -> Result<(), Failure> {
    let Some(total) = form.parsed("partitions")? else {
        return Err(Failure::invalid("partitions is missing".to_owned()));
    };
    Ok(client.admin().create_partitions(name, total).await?)
}

/// The pages of a topic.
pub fn tabs(name: &str, here: &str) -> Markup {
    let path = format!("/topics/{}", segment(name));
    let tabs = [
        ("Partitions", path.clone()),
        ("Messages", format!("{path}/messages")),
        ("Charts", format!("{path}/charts")),
    ];
    html! {
        h1 { (name) }
        nav.tabs aria-label="Topic" {
            @for (tab, path) in tabs {
                a href=(path) aria-current=[(tab == here).then_some("page")] { (tab) }
            }
        }
    }
}

impl Topic {
    pub fn with(self, charts: Option<Charts>) -> Topic {
        Topic { charts, ..self }
    }

    fn partitions(&self) -> Markup {
        let partitions = &self.described.partitions;
        html! {
            div.scroll { table {
                thead { tr {
                    th.n { "Partition" } th { "Leader" } th { "Replicas" } th { "In sync" }
                    th.n { "Start" } th.n { "End" } th.n { "Offsets" }
                } }
                tbody { @for it in partitions.iter().take(PARTITIONS_MAX) { tr {
                    td.n { (partition_link(&self.described.name, it.partition)) }
                    td {
                        @match it.leader {
                            Some(leader) => (leader),
                            None => span.bad { "none" },
                        }
                    }
                    td { (joined(&it.replicas)) }
                    td.warn[is_under_replicated(&it.replicas, &it.isr, &it.adding)] {
                        (joined(&it.isr))
                    }
                    td.n { (or_dash(it.start_offset)) }
                    td.n { (or_dash(it.end_offset)) }
                    td.n {
                        @match it.start_offset.zip(it.end_offset) {
                            Some((start, end)) => (number(end - start)),
                            None => "–",
                        }
                    }
                } } }
            } }
            @if partitions.len() > PARTITIONS_MAX {
                p.quiet { "The first " (PARTITIONS_MAX) " of " (partitions.len()) " partitions." }
            }
        }
    }

    fn settings(&self, path: &str) -> Markup {
        if self.described.configs.is_empty() {
            return html! { p.quiet { "The settings need an ACL for describe-configs." } };
        }
        html! {
            h2 { "Settings" }
            div.scroll { table {
                thead { tr { th { "Setting" } th { "Value" } th { "From" } th { "Meaning" } } }
                tbody { @for it in self.described.configs.iter().filter(|it| it.is_listed()) { tr {
                    td { code { (it.name) } }
                    td { (shown_value(&it.name, &it.value)) }
                    td {
                        @if it.is_set { b { (it.source()) } } @else { (it.source()) }
                        @if let Some(change) = self.changes.get(&it.name) {
                            div.quiet {
                                (change.time)
                                @if let Some(author) = &change.author { ", " (author) }
                            }
                        }
                    }
                    td.quiet { (it.documentation) }
                } } }
            } }
            form.line method="post" action={ (path) "/settings" } {
                label { "Setting"
                    select name="setting" {
                        @for it in &self.described.configs { option { (it.name) } }
                    }
                }
                label { "Value (empty: the default)" input name="value"; }
                button.main { "Change" }
            }
        }
    }
}

impl Page for Topic {
    fn title(&self) -> String {
        format!("Topics: {}", self.described.name)
    }

    fn html(&self) -> Markup {
        let name = &self.described.name;
        let path = format!("/topics/{}", segment(name));
        let next = self.described.partitions.len() + 1;
        html! {
            (tabs(name, "Partitions"))
            div #live data-live {
                @if let Some(charts) = &self.charts { (charts.section()) }
                (self.partitions())
            }
            (self.settings(&path))
            h2 { "Change the topic" }
            form.line method="post" action={ (path) "/partitions" } {
                label { "Partitions"
                    input name="partitions" type="number" min=(next) value=(next);
                }
                button { "Add partitions" }
            }
            p.quiet { "New records of a key may then go to another partition than earlier ones." }
            form.line method="post" action={ (path) "/delete" }
                data-ask={ "Delete " (name) " with all its records?" } {
                label { "Type the topic's name" input name="name" required autocomplete="off"; }
                button.danger { "Delete the topic" }
            }
        }
    }
}
