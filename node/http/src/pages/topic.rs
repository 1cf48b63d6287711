//! A topic: its figures and partitions, and what its pages have in common.

pub mod changes;
pub mod delete_records;
pub mod settings;

use std::collections::BTreeMap;
use std::time::Duration;

use maud::{Markup, html};
use ottla_client::{Client, HistoryOf, HistoryQuery, v1};
use ottla_model::config::shown_value;
use ottla_model::replicas::is_under_replicated;
use ottla_model::units::show_bytes_about;
use ottla_views::text::joined;
use ottla_views::timestamp;
use ottla_views::topics::Described;
use serde::Serialize;
use tokio::time::timeout;

use super::charts::Charts;
use super::layout::{heading, number, number_or_dash, or_dash, partition_link, segment};
use crate::answer::{Failure, Page};
use crate::visit::Visit;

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
    size_bytes: Option<u64>,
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

async fn describe(client: &Client, name: &str) -> Result<Topic, Failure> {
    let admin = client.admin();
    let mut described = Described::from(admin.describe_topic(name).await?);
    described.add_offsets(&admin, OFFSETS_PATIENCE).await;
    let changes = changes(client, &described).await;
    Ok(Topic {
        described,
        changes,
        size_bytes: None,
        charts: None,
    })
}

pub async fn overview(visit: &Visit<'_>, name: &str) -> Result<Topic, Failure> {
    let mut topic = describe(visit.client, name).await?;
    if !visit.request.wants_json {
        let usage = visit.console.usage(visit.client).await;
        topic.size_bytes = usage.by_topic.get(name).and_then(|it| it.size_bytes);
    }
    Ok(topic)
}

async fn topic_id(visit: &Visit<'_>) -> Result<Option<String>, Failure> {
    Ok(Described::from(visit.client.admin().describe_topic(visit.name()).await?).topic_id)
}

/// A deletion applies only to the topic that its form has shown.
async fn check_topic_id(visit: &Visit<'_>) -> Result<(), Failure> {
    let shown = visit.form().get("topic_id");
    if shown.is_some() && shown != topic_id(visit).await?.as_deref() {
        let message = "nothing was deleted; the topic was created again after the page was loaded";
        return Err(Failure::conflict(message.to_owned()));
    }
    Ok(())
}

pub fn path(name: &str) -> String {
    format!("/topics/{}", segment(name))
}

/// The name, the main actions and the tabs of a topic. The page of an action has no current tab.
pub fn header(name: &str, current_tab: &str) -> Markup {
    let path = path(name);
    let tabs = [
        ("Overview", ""),
        ("Records", "/messages"),
        ("Consumers", "/consumers"),
        ("Settings", "/settings"),
        ("Charts", "/charts"),
    ];
    html! {
        (heading(name, &html! { @if !current_tab.is_empty() {
            a.button.main href={ (path) "/produce" } { "Produce a record" }
            a.button.danger href={ (path) "/delete-records" } { "Delete records" }
            a.button.danger href={ (path) "/delete" } { "Delete topic" }
        } }))
        nav.tabs aria-label="Topic" { @for (tab, rest) in tabs {
            a href={ (path) (rest) } aria-current=[(tab == current_tab).then_some("page")] { (tab) }
        } }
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

    fn facts(&self) -> Markup {
        let Described {
            partitions,
            configs,
            ..
        } = &self.described;
        let records = partitions
            .iter()
            .map(|it| Some(it.end_offset? - it.start_offset?))
            .sum();
        let is_main = |name: &str| ["cleanup.policy", "retention.ms"].contains(&name);
        html! { ul.facts {
            li { b { (or_dash(self.size_bytes.map(show_bytes_about))) } "size of one replica" }
            li { b { (number_or_dash(records)) } "records" }
            li { b { (partitions.len()) } "partitions" }
            li { b { (self.replication_factor()) } "replication factor" }
            @for it in configs.iter().filter(|it| is_main(&it.name)) {
                li { b { (shown_value(&it.name, &it.value)) } (it.name) }
            }
        } }
    }

    fn replication_factor(&self) -> usize {
        let partitions = self.described.partitions.iter();
        let counts = partitions.map(|it| it.replicas.len().saturating_sub(it.adding.len()));
        counts.max().unwrap_or(0)
    }
}

impl Page for Topic {
    fn title(&self) -> String {
        format!("Topics: {}", self.described.name)
    }

    fn html(&self) -> Markup {
        let name = &self.described.name;
        let path = path(name);
        html! {
            (header(name, "Overview"))
            div #live data-live {
                (self.facts())
                @if let Some(charts) = &self.charts { (charts.section()) }
                div.heading {
                    h2 { "Partitions" }
                    div.actions {
                        a.button href={ (path) "/partitions" } { "Add partitions" }
                        a.button href={ (path) "/replication-factor" } { "Change the replication factor" }
                        a.button href={ "/reassignments/new?topic=" (segment(name)) } { "Reassign" }
                    }
                }
                (self.partitions())
            }
        }
    }
}
