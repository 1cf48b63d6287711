//! Running reassignments: how far each is, and how one is throttled or cancelled.

pub mod start;

use maud::{Markup, html};
use ottla_client::{Client, v1};
use ottla_model::config::{REFILL_RATE, typed_value};
use ottla_model::error::ApiError;
use ottla_model::units::show_bytes_about;
use ottla_views::text::joined;
use ottla_views::topics::editable_value;
use serde::Serialize;

use super::layout::{heading, number, or_dash, partition_link, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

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
    #[serde(skip)]
    throttle: Option<v1::DescribedConfig>,
}

pub async fn list(visit: &Visit<'_>) -> Result<Reassignments, Failure> {
    let ongoing = visit.client.operations().reassignments().await?.into_iter();
    let mut all: Vec<_> = ongoing.map(Reassignment::from).collect();
    all.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    let configs = match visit.request.wants_json {
        true => Vec::new(),
        // A user may see the moves without the settings.
        false => visit
            .client
            .admin()
            .cluster_configs()
            .await
            .unwrap_or_default(),
    };
    Ok(Reassignments {
        throttle: configs.into_iter().find(|it| it.name == REFILL_RATE),
        total: all.len(),
        bytes: all.iter().filter_map(|it| it.bytes).sum(),
        bytes_copied: all.iter().filter_map(|it| it.bytes_copied).sum(),
        reassignments: all.into_iter().take(PAGE).collect(),
    })
}

/// Sets the cluster's replication throttle; without a rate, the default applies again.
pub async fn set_throttle(visit: &Visit<'_>) -> Outcome {
    let name = REFILL_RATE.to_owned();
    let (set, unset) = match visit
        .form()
        .get("rate")
        .map(|it| typed_value(REFILL_RATE, it))
    {
        Some(Ok(rate)) => (vec![(name, rate)], Vec::new()),
        Some(Err(error)) => return Err(Failure::invalid(error.to_string())),
        None => (Vec::new(), vec![name]),
    };
    visit.client.admin().alter_cluster(set, unset).await?;
    visit.changed("/reassignments")
}

fn throttle_form(throttle: &v1::DescribedConfig) -> Markup {
    let rate = editable_value(REFILL_RATE, &throttle.value);
    html! {
        h2 { "Throttle" }
        @if throttle.is_set {
            p.verdict.warn {
                "The throttle stays after the reassignments, and also applies to replicas that \
                 catch up after a failure. To remove the throttle, save an empty field."
            }
        }
        form.line method="post" action="/reassignments/throttle" {
            label { "Bytes a second from each broker, such as 50MiB"
                input name="rate" value=[throttle.is_set.then_some(&rate)]
                    placeholder=[(!throttle.is_set).then_some(&rate)];
            }
            button { "Save" }
        }
    }
}

/// Leaves a partition on the replicas that it had before.
pub async fn cancel(client: &Client, form: &Fields) -> Result<(), Failure> {
    let partition = form.need_parsed("partition")?;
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
                    (super::forms::confirmation_without_script())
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
            (heading("Reassignments", &html! {
                a.button.main href="/reassignments/new" { "Start a reassignment" }
            }))
            div #live data-live {
                @if self.total == 0 {
                    p.verdict { "No partition is being reassigned." }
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
            @if let Some(throttle) = &self.throttle { (throttle_form(throttle)) }
        }
    }
}
