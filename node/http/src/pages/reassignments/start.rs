//! Starts reassignments: of a topic's partitions by hand, or by a plan that balances the brokers.

use std::collections::BTreeSet;

use maud::{Markup, html};
use ottla_client::{ClusterSnapshot, PartitionIndex, v1};
use ottla_model::NodeId;
use ottla_model::error::ApiError;
use ottla_model::units::show_bytes_about;
use ottla_views::text::{counted, joined};

use crate::answer::{Answer, Failure};
use crate::pages::forms;
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

/// A field `replicas:orders-3` has the new replicas of that partition.
const FIELD_PREFIX: &str = "replicas:";
const PARTITIONS_MAX: usize = 1_000;

fn broker_ids(text: &str) -> Result<Vec<i32>, Failure> {
    let ids = text.split([',', ' ', '[', ']']).filter(|it| !it.is_empty());
    let ids: Result<_, _> = ids.map(str::parse).collect();
    ids.map_err(|_| Failure::invalid(format!("'{text}' is no list of broker ids, such as 1,2,3")))
}

fn reassignment(
    cluster: &ClusterSnapshot,
    name: &str,
    typed: &str,
) -> Result<v1::Reassignment, Failure> {
    let refusal = |why: String| {
        Err(Failure::invalid(format!(
            "{name}: {why}; nothing was started"
        )))
    };
    let Some((topic, Ok(partition))) = name.rsplit_once('-').map(|it| (it.0, it.1.parse())) else {
        return refusal("write a partition as orders-3".to_owned());
    };
    let replicas = broker_ids(typed)?;
    if let Some(id) = replicas
        .iter()
        .find(|it| !cluster.brokers.contains_key(&NodeId(**it)))
    {
        return refusal(format!("there is no broker {id}"));
    }
    if replicas.is_empty() || BTreeSet::from_iter(&replicas).len() < replicas.len() {
        return refusal("name each broker once".to_owned());
    }
    let current = cluster
        .topic(topic)
        .and_then(|it| it.partition(PartitionIndex(partition)));
    if let Some(count) = current
        .map(|it| it.replicas.len())
        .filter(|it| *it != replicas.len())
    {
        let brokers = counted(count, "broker");
        return refusal(format!(
            "name {brokers}, or change the topic's replication factor"
        ));
    }
    let partition = v1::TopicPartition {
        topic: topic.to_owned(),
        partition,
        ..v1::TopicPartition::default()
    };
    Ok(v1::Reassignment {
        partition: Some(partition),
        replicas,
    })
}

pub async fn start(visit: &Visit<'_>) -> Outcome {
    let (form, cluster) = (visit.form(), visit.client.cluster());
    let (mut names, mut wanted) = (Vec::new(), Vec::new());
    for (field, typed) in form.iter() {
        if let Some(name) = field
            .strip_prefix(FIELD_PREFIX)
            .filter(|_| !typed.trim().is_empty())
        {
            wanted.push(reassignment(&cluster, name, typed)?);
            names.push(name);
        }
    }
    if !(1..=PARTITIONS_MAX).contains(&wanted.len()) {
        return Err(Failure::invalid(format!(
            "give new replicas to 1 to {PARTITIONS_MAX} partitions"
        )));
    }
    // The balancer may move again what it has planned, but not what a user has placed.
    let unpin = form.is_on("balance")?;
    let results = visit
        .client
        .operations()
        .alter_reassignments_with(wanted, unpin)
        .await?;
    let started = results.iter().filter(|it| it.error.is_none()).count();
    match names
        .iter()
        .zip(&results)
        .find_map(|(name, it)| Some((name, it.error.as_ref()?)))
    {
        None => visit.changed("/reassignments"),
        Some((name, error)) => {
            let ApiError { code, message, .. } = error.into();
            let message = format!(
                "{name}: {message}; {started} of {} were started",
                names.len()
            );
            Err(ApiError::new(code, message).into())
        }
    }
}

/// A move without new replicas is left to the user.
async fn plan(visit: &Visit<'_>) -> Result<Option<v1::PlanReassignmentResponse>, Failure> {
    let typed = visit.fields();
    if typed.is_on("balance")? {
        let request = v1::PlanReassignmentRequest {
            without_brokers: broker_ids(typed.get("without").unwrap_or_default())?,
            only_leaving: false,
            most: PARTITIONS_MAX as u32,
        };
        return Ok(Some(
            visit.client.operations().plan_reassignment(request).await?,
        ));
    }
    let Some(topic) = typed.get("topic") else {
        return Ok(None);
    };
    let described = visit.client.admin().describe_topic(topic).await?;
    let partitions = described.topic.unwrap_or_default().partitions.into_iter();
    let moves = partitions.take(PARTITIONS_MAX).map(|it| v1::PlannedMove {
        partition: Some(v1::TopicPartition {
            topic: topic.to_owned(),
            partition: it.partition,
            ..v1::TopicPartition::default()
        }),
        from: it.replicas,
        ..v1::PlannedMove::default()
    });
    Ok(Some(v1::PlanReassignmentResponse {
        moves: moves.collect(),
        ..Default::default()
    }))
}

fn row(planned: &v1::PlannedMove, posted: &Fields) -> Markup {
    let partition = planned.partition.clone().unwrap_or_default();
    let name = format!("{}-{}", partition.topic, partition.partition);
    let field = format!("{FIELD_PREFIX}{name}");
    let typed = posted
        .iter()
        .find(|it| it.0 == field)
        .map(|it| it.1.to_owned());
    let suggested = (!planned.to.is_empty()).then(|| joined(&planned.to));
    html! { tr {
        td.name { (name) } td { (joined(&planned.from)) }
        td { input name=(field) aria-label=(name) value=[typed.or(suggested)] placeholder="unchanged" size="10"; }
    } }
}

fn moves_form(visit: &Visit<'_>, plan: &v1::PlanReassignmentResponse) -> Markup {
    let bytes: u64 = plan.moves.iter().map(|it| it.bytes).sum();
    html! {
        @if !plan.stuck.is_empty() {
            p.verdict.warn { (counted(plan.stuck.len(), "partition")) " must stay: no other broker can take a replica." }
        }
        @if plan.moves.is_empty() { p.verdict { "Nothing has to move." } } @else {
            p.verdict.info {
                "Nothing has been changed yet. The first replica is the preferred leader."
                @if bytes > 0 { " The plan copies " (show_bytes_about(bytes)) "." }
                @if plan.moves.len() == PARTITIONS_MAX { " Further partitions are not listed." }
            }
            p { "Brokers: " @for it in visit.client.cluster().brokers.values() {
                span.badge.bad[it.fenced] {
                    (it.node_id) @if !it.rack.is_empty() { " in " (it.rack) } @if it.fenced { ", fenced" }
                } " "
            } }
            form method="post" action="/reassignments/new" {
                (forms::hidden(visit.fields(), &["topic", "balance", "without"]))
                div.scroll { table {
                    thead { tr { th { "Partition" } th { "Replicas" } th { "New replicas" } } }
                    tbody { @for it in &plan.moves { (row(it, visit.form())) } }
                } }
                (forms::submit("Start the reassignment", "/reassignments"))
            }
        }
    }
}

pub async fn form(visit: &Visit<'_>) -> Outcome {
    let plan = plan(visit).await?;
    let content = html! {
        h1 { "Start a reassignment" }
        @if let Some(plan) = &plan { (moves_form(visit, plan)) } @else {
            form.card {
                h2 { "Balance the brokers" }
                input type="hidden" name="balance" value="true";
                (forms::text(visit.fields(), "without", "Brokers to empty", "none; or such as 4,5"))
                div.actions { button.main { "Show the plan" } }
            }
            form.card {
                h2 { "Move the partitions of a topic" }
                label { "Topic" input name="topic" required autocapitalize="off"; }
                div.actions { button { "Choose replicas" } }
            }
        }
    };
    Ok(Answer::form("Reassignments: start", content))
}
