//! Running reassignments: how far each is, and how one is cancelled.

use maud::{Markup, html};
use ottla_client::{Client, v1};
use ottla_model::error::ApiError;
use ottla_model::units::show_bytes_about;
use ottla_views::text::joined;
use serde::Serialize;

use super::layout::{number, or_dash, partition_link, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How many partitions a page lists.
const PAGE: usize = 500;

#[derive(Debug, Serialize)]
struct Reassignment {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    /// What the new replicas have to copy in all. Absent if a broker does not report it.
    bytes: Option<u64>,
    bytes_copied: Option<u64>,
}

impl From<v1::OngoingReassignment> for Reassignment {
    fn from(ongoing: v1::OngoingReassignment) -> Reassignment {
        let without = |others: &[i32]| {
            let replicas = ongoing.replicas.iter().copied();
            replicas.filter(|it| !others.contains(it)).collect()
        };
        let (from, to) = (without(&ongoing.adding), without(&ongoing.removing));
        let partition = ongoing.partition.unwrap_or_default();
        Reassignment {
            topic: partition.topic,
            partition: partition.partition,
            from,
            to,
            bytes: ongoing.bytes,
            bytes_copied: ongoing.bytes_copied,
        }
    }
}

/// The partitions that are being reassigned. The sums include those that are not listed.
#[derive(Debug, Serialize)]
pub struct Reassignments {
    reassignments: Vec<Reassignment>,
    total: usize,
    bytes: u64,
    bytes_copied: u64,
}

pub async fn list(client: &Client) -> Result<Reassignments, Failure> {
    let ongoing = client.operations().reassignments().await?.into_iter();
    let mut all: Vec<_> = ongoing.map(Reassignment::from).collect();
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    Ok(Reassignments {
        total: all.len(),
        bytes: all.iter().filter_map(|it| it.bytes).sum(),
        bytes_copied: all.iter().filter_map(|it| it.bytes_copied).sum(),
        reassignments: all.into_iter().take(PAGE).collect(),
    })
}

/// Leaves a partition on the replicas that it had before.
pub async fn cancel(client: &Client, form: &Fields) -> Result<(), Failure> {
    let Some(partition) = form.parsed("partition")? else {
        return Err(Failure::invalid("partition is missing".to_owned()));
    };
    let cancelled = v1::Reassignment {
        partition: Some(v1::TopicPartition {
            topic: form.need("topic")?.to_owned(),
            partition,
            ..v1::TopicPartition::default()
        }),
        replicas: Vec::new(),
    };
    let operations = client.operations();
    let results = operations.alter_reassignments(vec![cancelled]).await?;
    match results.iter().find_map(|it| it.error.as_ref()) {
        Some(error) => Err(ApiError::from(error).into()),
        None => Ok(()),
    }
}

impl Reassignment {
    fn row(&self) -> Markup {
        let name = format!("{}-{}", self.topic, self.partition);
        html! { tr {
            td { a href={ "/topics/" (segment(&self.topic)) } { (self.topic) } }
            td.n { (partition_link(&self.topic, self.partition)) }
            td.whole { (joined(&self.from)) " → " (joined(&self.to)) }
            td.whole {
                @match self.bytes_copied.zip(self.bytes) {
                    Some((copied, bytes)) => {
                        @let percent = (copied * 100).checked_div(bytes).unwrap_or(100);
                        progress max="100" value=(percent) aria-label=(name) {} " " (percent) " %"
                    }
                    None => span.warn { "unknown: a broker does not answer" },
                }
            }
            td.n { (or_dash(self.bytes_copied.map(show_bytes_about))) }
            td.n { (or_dash(self.bytes.map(show_bytes_about))) }
            td.n {
                form method="post" action="/reassignments/cancel"
                    data-ask={ "Cancel the reassignment of " (name) "?" } {
                    input type="hidden" name="topic" value=(self.topic);
                    input type="hidden" name="partition" value=(self.partition);
                    button.danger.small aria-label={ "Cancel " (name) } { "Cancel" }
                }
            }
        } }
    }
}

impl Page for Reassignments {
    fn title(&self) -> String {
        "Reassignments".to_owned()
    }

    fn html(&self) -> Markup {
        let left = self.bytes.saturating_sub(self.bytes_copied);
        html! {
            h1 { "Reassignments" }
            div #live data-live {
                @if self.total == 0 {
                    p.verdict { "No partition is being reassigned." }
                    p.quiet {
                        code { "ottla partition reassign plan" }
                        " shows which moves would balance the brokers."
                    }
                } @else {
                    ul.facts {
                        li { b { (number(self.total as i128)) } "moving" }
                        li { b { (show_bytes_about(self.bytes_copied)) } "copied" }
                        li { b { (show_bytes_about(left)) } "left" }
                    }
                    div.scroll { table {
                        thead { tr {
                            th { "Topic" } th.n { "Partition" } th { "Replicas" } th { "Progress" }
                            th.n { "Copied" } th.n { "Of" } th.n { "Change" }
                        } }
                        tbody { @for it in &self.reassignments { (it.row()) } }
                    } }
                    @if self.total > PAGE { p.quiet { "The first " (PAGE) " of " (self.total) "." } }
                }
            }
        }
    }
}
