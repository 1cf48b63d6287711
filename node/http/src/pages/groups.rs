//! Groups: how far they are behind, who reads what, why they were rebalanced, and where
//! they are to continue.

pub mod list;
pub mod reset;
mod share;

use std::collections::BTreeSet;
use std::time::Duration;

use maud::{Markup, html};
use ottla_client::Client;
use ottla_model::units::show_duration;
use ottla_views::groups::catch_up::{self, CatchUp};
use ottla_views::groups::describe::{self, Described, Partition};
use ottla_views::text::{age, counted};
use ottla_views::timeseries::{Range, Scope};
use serde::Serialize;

use super::charts::{Charts, Unit};
use super::forms;
use super::layout::{heading, number, or_dash, segment};
use crate::answer::{Answer, Failure, Page};
use crate::console::Console;
use crate::visit::{Outcome, Visit};

/// A record that has waited longer is highlighted.
const LATE_MS: i64 = 60_000;

pub fn path(name: &str) -> String {
    format!("/groups/{}", segment(name))
}

/// A group.
#[derive(Debug, Serialize)]
pub struct Group {
    #[serde(flatten)]
    described: Described,
    catch_up: CatchUp,
    #[serde(skip)]
    charts: Option<Charts>,
}

pub async fn describe(console: &Console, client: &Client, name: &str) -> Result<Group, Failure> {
    let scope = Scope::Group(name.to_owned());
    let (described, recent) = tokio::join!(
        describe::describe(client, name.to_owned()),
        console.time_series(client, &scope, Range::FiveMinutes)
    );
    let described = described?;
    let lag = described.partitions.iter().filter_map(|it| it.lag).sum();
    let is_unknown = |it: &Partition| it.lag.is_none() && it.end != Some(0);
    let catch_up = match recent {
        _ if lag > 0 && !has_unread_record(&described) => CatchUp::Unknown,
        Ok(recent) if lag > 0 || !described.partitions.iter().any(is_unknown) => {
            catch_up::estimate(lag, &recent)
        }
        _ => CatchUp::Unknown,
    };
    Ok(Group {
        described,
        catch_up,
        charts: None,
    })
}

/// Lag may consist of transaction markers alone, which consumers never get.
fn has_unread_record(group: &Described) -> bool {
    let is_waiting = |it: &Partition| it.lag > Some(0) && it.lag_ms.is_some();
    group.partitions.iter().any(is_waiting)
}

/// When a group will have caught up, in a sentence.
fn outlook(catch_up: CatchUp) -> String {
    let rate = |it| Unit::Records.show(it);
    match catch_up {
        CatchUp::CaughtUp => String::new(),
        CatchUp::KeepingUp => "The group keeps up with its producers.".to_owned(),
        CatchUp::CatchingUp {
            in_ms,
            records_per_second,
        } => format!(
            "It will have caught up in about {}: its lag shrinks by {} records a second.",
            roughly(in_ms),
            rate(records_per_second)
        ),
        CatchUp::Steady => "It is not catching up: its lag stays about the same.".to_owned(),
        CatchUp::FallingBehind { records_per_second } => format!(
            "It is falling behind: its lag grows by {} records a second.",
            rate(records_per_second)
        ),
        CatchUp::Stalled { for_ms } => format!(
            "It is stalled: its offsets have not advanced for at least {}.",
            age(for_ms)
        ),
        CatchUp::Unknown => "There are too few samples to say when it will catch up.".to_owned(),
    }
}

/// An estimate, rounded up to the precision that it deserves.
fn roughly(millis: i64) -> String {
    let seconds = millis.unsigned_abs().div_ceil(1_000);
    let precision = match seconds {
        ..120 => 5,
        120..7_200 => 60,
        _ => 3_600,
    };
    show_duration(Duration::from_secs(seconds.next_multiple_of(precision)))
}

impl Group {
    pub fn with(self, charts: Option<Charts>) -> Group {
        Group { charts, ..self }
    }

    /// The group's lag in one sentence.
    fn lag(&self) -> Markup {
        let partitions = || self.described.partitions.iter();
        let records: i64 = partitions().filter_map(|it| it.lag).sum();
        let oldest = partitions().filter_map(|it| it.lag_ms).max().unwrap_or(0);
        let is_uncommitted = |it: &&Partition| it.position().is_none() && it.end != Some(0);
        let uncommitted = partitions().filter(is_uncommitted).count();
        let (no_offset, unread) = match self.described.is_share() {
            true => ("has no start offset", "finished"),
            false => ("has not committed an offset", "read"),
        };
        html! {
            @if uncommitted > 0 {
                p.verdict.bad {
                    "The group reads " (counted(uncommitted, "partition"))
                    " for which it " (no_offset) " yet, so its lag there is unknown."
                }
            }
            @if uncommitted > 0 && records == 0 {
            } @else if records == 0 {
                p.verdict { "The group is not behind." }
            } @else if !has_unread_record(&self.described) {
                p.verdict.info {
                    "The lag is " (number(records)) ", but no unread record was found. \
                     Transaction markers count as lag, as in Kafka."
                }
            } @else {
                @let is_losing = matches!(
                    self.catch_up,
                    CatchUp::Stalled { .. } | CatchUp::FallingBehind { .. }
                );
                p.verdict.bad[oldest > LATE_MS || is_losing] {
                    (number(records)) @if records == 1 { " record is" } @else { " records are" }
                    " not " (unread) " yet. The oldest has been waiting for "
                    (age(oldest)) ". " b { (outlook(self.catch_up)) }
                }
            }
        }
    }

    fn partitions(&self) -> Markup {
        html! {
            h2 { "Partitions" }
            div.scroll { table {
                thead { tr {
                    th { "Topic" } th.n { "Partition" } th.n { "Committed" } th.n { "End" }
                    th.n { "Lag" } th.n { "Waiting for" } th { "Read by" }
                } }
                tbody { @for it in &self.described.partitions { tr {
                    td { a href={ "/topics/" (segment(&it.topic)) } { (it.topic) } }
                    td.n { (it.partition) }
                    td.n { (or_dash(it.committed)) } td.n { (or_dash(it.end)) }
                    td.n { (or_dash(it.lag)) }
                    td.n.warn[it.lag_ms > Some(LATE_MS)] { (or_dash(it.lag_ms.map(age))) }
                    td {
                        @match &it.member {
                            Some(member) => (member),
                            None => span.quiet { "nobody" },
                        }
                    }
                } } }
            } }
        }
    }

    fn members(&self) -> Markup {
        html! {
            h2 { (counted(self.described.members.len(), "member")) }
            div.scroll { table {
                thead { tr {
                    th { "Member" } th { "Client" } th { "Host" } th.n { "Partitions" }
                } }
                tbody { @for member in &self.described.members { tr {
                    td { (member.id) } td { (member.client) } td { (member.host) }
                    td.n { (member.partitions.values().map(BTreeSet::len).sum::<usize>()) }
                } } }
            } }
            h2 { "What happened" }
            @if self.described.history.is_empty() {
                p.quiet { "Nothing is known." }
            }
            div.scroll { table {
                thead { tr { th { "Time" } th.n { "Epoch" } th { "Event" } } }
                tbody { @for event in self.described.history.iter().rev() { tr {
                    td.time { (event.time) } td.n { (event.epoch) } td { (event.what) }
                } } }
            } }
        }
    }
}

impl Page for Group {
    fn title(&self) -> String {
        format!("Groups: {}", self.described.name)
    }

    fn html(&self) -> Markup {
        let path = path(&self.described.name);
        html! {
            (heading(&self.described.name, &html! {
                a.button.main href={ (path) "/reset" } { "Reset offsets" }
                a.button.danger href={ (path) "/delete" } { "Delete group" }
            }))
            div #live data-live {
                p {
                    (self.described.state) ", protocol " (self.described.protocol)
                    ", epoch " (self.described.epoch)
                }
                @if let Some(reason) = &self.described.not_ready_reason { p { (reason) } }
                (share::dead_letter_errors(&self.described))
                (self.lag())
                @if let Some(charts) = &self.charts { (charts.section()) }
                @if self.described.is_share() { (share::partitions(&self.described)) }
                @else { (self.partitions()) }
                (self.members())
            }
        }
    }
}

pub async fn delete_form(visit: &Visit<'_>) -> Outcome {
    let name = visit.name();
    visit.client.groups().describe(name).await?;
    let content = html! {
        h1 { "Delete " (name) }
        form.card method="post" action={ (path(name)) "/delete" } {
            p.verdict.bad { "This deletes the group with its committed offsets." }
            (forms::destroy("Delete the group", &path(name)))
        }
    };
    Ok(Answer::form(&format!("Groups: delete {name}"), content))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verdict(lag: i64, lag_ms: Option<i64>) -> String {
        let partition = Partition {
            committed: Some(5),
            end: Some(5 + lag),
            lag: Some(lag),
            lag_ms,
            ..Partition::default()
        };
        let described = Described {
            name: "g".to_owned(),
            state: String::new(),
            not_ready_reason: None,
            protocol: String::new(),
            assignor: String::new(),
            epoch: 1,
            members: Vec::new(),
            partitions: vec![partition],
            history: Vec::new(),
        };
        let group = Group {
            described,
            catch_up: CatchUp::Unknown,
            charts: None,
        };
        group.lag().into_string()
    }

    #[test]
    fn lag_without_an_unread_record_is_explained_by_transaction_markers() {
        assert!(verdict(1, None).contains("Transaction markers count as lag"));
        assert!(verdict(1, Some(2_000)).contains("1 record is not read yet"));
        assert!(verdict(0, None).contains("not behind"));
    }
}
