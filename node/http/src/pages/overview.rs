//! Is the cluster healthy, how much does it do, and are consumers behind? In words, with its nodes.

use maud::{Markup, html};
use ottla_client::{Client, ClientError, HistoryOf};
use ottla_model::units::show_bytes_about;
use ottla_views::everywhere::Silent;
use ottla_views::groups::behind::Late;
use ottla_views::health::Verdict;
use ottla_views::history::Event;
use ottla_views::observe::Throughput;
use ottla_views::text::{age, counted};
use serde::Serialize;

use super::charts::Charts;
use super::clients::missing;
use super::layout::{number, prose, segment};
use crate::answer::Page;
use crate::console::Console;
use crate::pages::brokers::{self, Broker};
use crate::pages::history;

/// How many events are shown, of how many that are read. Those of single partitions are left out.
const EVENTS: usize = 12;
const EVENTS_READ: usize = 1_000;
/// How many groups that are behind are listed.
const GROUPS: usize = 5;

/// The state of the cluster.
#[derive(Debug, Serialize)]
pub struct Overview {
    #[serde(flatten)]
    verdict: Verdict,
    nodes: Vec<Broker>,
    throughput: Throughput,
    /// The longest delay first.
    groups_behind: Vec<Late>,
    /// Brokers whose groups are missing there.
    groups_missing: Vec<Silent>,
    /// The latest events, newest first; empty if no controller answers.
    events: Vec<Event>,
    /// As in the list of topics: without the internal topics.
    #[serde(skip)]
    user_topics: usize,
    #[serde(skip)]
    charts: Option<Charts>,
}

pub async fn load(console: &Console, client: &Client) -> Result<Overview, ClientError> {
    let (look, behind, events) = tokio::join!(
        console.look(client),
        console.behind(client),
        history::latest(client, HistoryOf::Everything, EVENTS_READ)
    );
    let look = look?;
    let mut events = events.unwrap_or_default();
    events.retain(|event| event.partition.is_none());
    events.truncate(EVENTS);
    Ok(Overview {
        events,
        user_topics: look.view.topics.iter().filter(|it| !it.internal).count(),
        charts: None,
        verdict: look.verdict.clone(),
        throughput: look.throughput,
        groups_behind: behind.groups.clone(),
        groups_missing: behind.silent.clone(),
        nodes: brokers::of_cluster(&client.cluster(), &look.view),
    })
}

/// The health in one sentence, with the reasons if it is bad.
pub fn sentence(verdict: &Verdict) -> Markup {
    html! {
        @if verdict.healthy {
            p.verdict { "The cluster is healthy: all partitions have a leader and are in sync." }
        } @else {
            div.verdict.bad {
                "The cluster needs attention: "
                @match verdict.findings.as_slice() {
                    [only] => { (prose(&only.text)) "." }
                    all => { ul { @for finding in all { li { (prose(&finding.text)) } } } }
                }
            }
        }
        @for warning in &verdict.warnings {
            p.verdict.warn { "Warning: " (prose(&warning.text)) "." }
        }
    }
}

fn throughput(now: &Throughput) -> Markup {
    let per_second = |bytes| format!("{}/s", show_bytes_about(bytes));
    html! {
        ul.facts {
            li { b { (number(now.records_in)) } "records/s written" }
            li { b { (per_second(now.bytes_in)) } "written" }
            li { b { (number(now.records_out)) } "records/s read" }
            li { b { (per_second(now.bytes_out)) } "read" }
        }
        @if now.brokers_missing > 0 {
            p.quiet { "Without what " (counted(now.brokers_missing, "broker")) " did" }
        }
    }
}

impl Overview {
    pub fn with(self, charts: Option<Charts>) -> Overview {
        Overview { charts, ..self }
    }

    fn groups(&self) -> Markup {
        let groups = &self.groups_behind;
        html! {
            h2 { "Groups" }
            (missing(&self.groups_missing, "groups"))
            @if groups.is_empty() {
                p {
                    @if self.groups_missing.is_empty() { "No group is behind. " }
                    @else { "No other group is behind. " }
                    a href="/groups" { "Groups" }
                }
            } @else {
                div.scroll { table {
                    thead { tr {
                        th { "Group" } th.n { "Behind by" } th.n { "Records" } th { "Waits in" }
                    } }
                    tbody { @for late in groups.iter().take(GROUPS) { tr {
                        td { a href={ "/groups/" (segment(&late.group)) } { (late.group) } }
                        td.n.warn { (age(late.lag_ms)) }
                        td.n { (number(late.lag)) }
                        td {
                            a href={ "/topics/" (segment(&late.topic)) } { (late.topic) }
                            ", partition " (late.partition)
                        }
                    } } }
                } }
                @if groups.len() > GROUPS {
                    p { "More are behind. " a href="/groups" { "Groups" } }
                }
            }
        }
    }
}

impl Page for Overview {
    fn title(&self) -> String {
        "Overview".to_owned()
    }

    fn html(&self) -> Markup {
        let verdict = &self.verdict;
        html! {
            h1 { "Overview" }
            div #live data-live {
                (sentence(verdict))
                @if verdict.open {
                    p.quiet {
                        "The cluster is unsecured: everybody who reaches a broker \
                         may do everything."
                    }
                }
                ul.facts {
                    li.bad[verdict.brokers_up < verdict.brokers] {
                        b { (verdict.brokers_up) " of " (verdict.brokers) } "brokers up"
                    }
                    li { b { (number(self.user_topics as i128)) } "topics" }
                    li { b { (number(verdict.partitions as i128)) } "partitions, with internal" }
                    li.warn[verdict.under_replicated > 0] {
                        b { (number(verdict.under_replicated as i128)) } "under-replicated"
                    }
                    li.bad[verdict.leaderless > 0] {
                        b { (number(verdict.leaderless as i128)) } "without leader"
                    }
                }
                (throughput(&self.throughput))
                @if let Some(charts) = &self.charts { (charts.section()) }
                (self.groups())
                h2 { "Controllers" }
                p {
                    @match verdict.active_controller {
                        Some(id) => { "Controller " (id) " is active. " }
                        None => { span.bad { "No controller is active." } " " }
                    }
                    "The quorum has " (counted(verdict.controllers.len(), "controller")) ". "
                    a href="/quorum" { "Quorum" }
                }
                h2 { "Brokers" }
                (brokers::table(&self.nodes))
                h2 { "What happened" }
                (history::table(&self.events))
            }
        }
    }
}

/// The first page for a user who may not know the state of the cluster.
#[derive(Debug, Serialize)]
pub struct Hidden;

impl Page for Hidden {
    fn title(&self) -> String {
        "Overview".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            h1 { "Overview" }
            p {
                "You see the " a href="/topics" { "topics" } " and " a href="/groups" { "groups" }
                " that you may use. The state of the cluster is shown to users who may describe it."
            }
        }
    }
}
