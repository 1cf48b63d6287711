//! Deletes the records before a position (Kafka's `DeleteRecords`). The plan fixes the offsets, so
//! records that arrive before the user confirms are kept.

use maud::{Markup, html};
use ottla_model::{Offset, PartitionIndex};
use ottla_views::place::places;
use ottla_views::position::Position;
use serde::Serialize;

use super::{PARTITIONS_MAX, check_topic_id, header, path, topic_id};
use crate::answer::{Answer, Failure, Page};
use crate::pages::forms;
use crate::pages::layout::number;
use crate::pages::records::cursor;
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

#[derive(Debug, Serialize)]
struct PartitionDeletion {
    partition: i32,
    new_start_offset: i64,
    deleted: i64,
    kept: i64,
}

#[derive(Debug, Serialize)]
struct DeletionPlan {
    topic: String,
    /// These two fields confirm the plan.
    topic_id: Option<String>,
    offsets: String,
    partitions: Vec<PartitionDeletion>,
    #[serde(skip)]
    typed: Fields,
}

pub fn form(visit: &Visit<'_>) -> Answer {
    let (name, typed) = (visit.name(), visit.fields());
    let content = html! {
        (header(name, ""))
        form.card action={ (path(name)) "/delete-records" } {
            h2 { "Delete records" }
            p { "The topic and its settings stay. To delete all records, keep " code { "end" } "." }
            label { "Before (end, an offset, or a time)"
                input name="before" value=(typed.get("before").unwrap_or("end")) required;
            }
            (forms::text(typed, "partition", "Partition", "all"))
            (forms::submit("Show the plan", &path(name)))
        }
    };
    Answer::form(&format!("Topics: delete records of {name}"), content)
}

pub async fn plan(visit: &Visit<'_>) -> Outcome {
    let typed = visit.fields().clone();
    if typed.get("before").is_none() && !visit.request.wants_json {
        return Ok(form(visit));
    }
    visit
        .request
        .query
        .refuse_unknown(&["before", "partition"])?;
    let position = cursor::position(typed.need("before")?)?;
    let topic_id = topic_id(visit).await?;
    let mut places = places(visit.client, visit.name(), position).await?;
    if let Some(only) = typed.parsed::<i32>("partition")? {
        places.retain(|partition, _| *partition == only);
        if places.is_empty() {
            return Err(Failure::not_found(&format!("partition {only}")));
        }
    }
    if let Position::Offset(offset) = position
        && let Some((partition, _)) = places.iter().find(|(_, it)| it.extent.end.0 < offset)
    {
        return Err(Failure::invalid(cursor::beyond_end(offset, *partition)));
    }
    // A confirmation that was refused keeps its plan.
    if let Some(planned) = visit.form().get("offsets") {
        let planned = cursor::parse_listed(planned)?;
        for (partition, place) in &mut places {
            let at = Offset(planned.get(partition).copied().unwrap_or(0));
            place.at = at.clamp(place.extent.first, place.extent.end);
        }
    }
    let offsets = cursor::listed(&places.iter().map(|(index, it)| (*index, it.at.0)).collect());
    let partitions = places.into_iter().map(|(partition, it)| PartitionDeletion {
        partition,
        new_start_offset: it.at.0,
        deleted: it.at.0 - it.extent.first.0,
        kept: it.extent.end.0 - it.at.0,
    });
    visit.page(&DeletionPlan {
        topic: visit.name().to_owned(),
        topic_id,
        offsets,
        partitions: partitions.collect(),
        typed,
    })
}

pub async fn delete(visit: &Visit<'_>) -> Outcome {
    let (name, form) = (visit.name(), visit.form());
    let offsets = cursor::parse_listed(form.need("offsets")?)?;
    if offsets.values().any(|it| *it < 0) {
        return Err(Failure::invalid("offsets begin at 0".to_owned()));
    }
    check_topic_id(visit).await?;
    visit.check_typed_name("the records")?;
    let offsets = offsets
        .into_iter()
        .map(|(index, at)| (PartitionIndex(index), Some(Offset(at))));
    visit
        .client
        .admin()
        .delete_records(name, offsets.collect())
        .await?;
    visit.console.forget_usage().await;
    visit.changed(&path(name))
}

impl Page for DeletionPlan {
    fn title(&self) -> String {
        format!("Topics: delete records of {}", self.topic)
    }

    fn html(&self) -> Markup {
        let (path, typed) = (path(&self.topic), &self.typed);
        let sum = |of: fn(&PartitionDeletion) -> i64| self.partitions.iter().map(of).sum::<i64>();
        html! {
            (header(&self.topic, ""))
            form.card method="post" action={ (path) "/delete-records" } {
                h2 { "Nothing has been changed yet" }
                p.verdict.bad {
                    "Records to delete: " b { (number(sum(|it| it.deleted))) }
                    ". Records to keep: " b { (number(sum(|it| it.kept))) }
                    ". The deletion cannot be undone."
                }
                input type="hidden" name="topic_id" value=[&self.topic_id];
                input type="hidden" name="offsets" value=(self.offsets);
                (forms::hidden(typed, &["before", "partition"]))
                (forms::typed_name("topic"))
                (forms::destroy("Delete the records", &path))
            }
            div.scroll { table {
                thead { tr {
                    th.n { "Partition" } th.n { "New start" } th.n { "Deleted" } th.n { "Kept" }
                } }
                tbody { @for it in self.partitions.iter().take(PARTITIONS_MAX) { tr {
                    td.n { (it.partition) } td.n { (it.new_start_offset) }
                    td.n { (number(it.deleted)) } td.n { (number(it.kept)) }
                } } }
            } }
        }
    }
}
