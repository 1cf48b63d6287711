//! Resets the offsets of a group, after a plan.

use std::collections::BTreeMap;

use maud::{Markup, html};
use ottla_views::groups::reset::{self, Plan, ResetError};
use ottla_views::position::Position;
use serde::Serialize;

use super::path;
use crate::answer::{Answer, Failure, Page};
use crate::pages::forms;
use crate::pages::layout::or_dash;
use crate::pages::records::cursor;
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

#[derive(Debug, Serialize)]
struct Reset {
    #[serde(flatten)]
    plan: Plan,
    #[serde(skip)]
    fields: Fields,
}

pub fn form(visit: &Visit<'_>) -> Answer {
    let (name, typed) = (visit.name(), visit.fields());
    let content = html! {
        h1 { "Reset " (name) }
        form.card action={ (path(name)) "/reset" } {
            p { "Stop the group's consumers first. They continue at the new offsets." }
            label { "Position (start, end, an offset, or a time)"
                input name="to" value=[typed.get("to")] required placeholder="such as -1h";
            }
            (forms::text(typed, "topic", "Topic", "all"))
            (forms::submit("Show the plan", &path(name)))
        }
    };
    Answer::form(&format!("Groups: reset {name}"), content)
}

async fn planned(visit: &Visit<'_>) -> Result<Reset, Failure> {
    let fields = visit.fields().clone();
    let position = cursor::position(fields.need("to")?)?;
    visit.request.query.refuse_unknown(&["to", "topic"])?;
    let topic = fields.get("topic");
    let topics = topic.map(str::to_owned).into_iter().collect();
    let plan = reset::plan(
        visit.client,
        visit.name().to_owned(),
        topics,
        position,
        false,
    )
    .await;
    Ok(Reset {
        plan: plan.map_err(refused)?,
        fields,
    })
}

pub async fn plan(visit: &Visit<'_>) -> Outcome {
    match visit.fields().get("to") {
        None if !visit.request.wants_json => Ok(form(visit)),
        _ => visit.page(&planned(visit).await?),
    }
}

pub async fn execute(visit: &Visit<'_>) -> Outcome {
    let mut page = planned(visit).await?;
    if let Some(shown) = visit.form().get("planned") {
        page.pin_offsets(shown).ok_or_else(|| {
            Failure::conflict("the group's partitions have changed; make a new plan".to_owned())
        })?;
    }
    reset::execute(visit.client, &mut page.plan)
        .await
        .map_err(refused)?;
    visit.page(&page)
}

impl Reset {
    /// `orders-0:47,orders-1:12`.
    fn listed_offsets(&self) -> String {
        let each = self
            .plan
            .offsets
            .iter()
            .map(|it| format!("{}-{}:{}", it.topic, it.partition, it.to));
        Vec::from_iter(each).join(",")
    }

    /// Uses the offsets that the user has seen. Positions such as `end` have moved since.
    fn pin_offsets(&mut self, listed: &str) -> Option<()> {
        let shown = BTreeMap::from_iter(listed.split(',').filter_map(|it| it.split_once(':')));
        for moved in &mut self.plan.offsets {
            let offset = shown.get(&*format!("{}-{}", moved.topic, moved.partition))?;
            moved.to = offset.parse().ok().filter(|it| *it >= 0)?;
        }
        Some(())
    }

    fn warning(&self) -> Option<String> {
        let Ok(Position::Offset(offset)) = cursor::position(self.fields.get("to")?) else {
            return None;
        };
        let clamped = self.plan.offsets.iter().find(|it| it.to < offset)?;
        Some(cursor::beyond_end(offset, clamped.partition))
    }
}

fn refused(error: ResetError) -> Failure {
    match error {
        ResetError::Failed(error) => error.into(),
        other => Failure::conflict(other.to_string()),
    }
}

impl Page for Reset {
    fn title(&self) -> String {
        format!("Groups: reset {}", self.plan.group)
    }

    fn html(&self) -> Markup {
        let path = path(&self.plan.group);
        html! {
            h1 { "Reset " (self.plan.group) }
            p.verdict.info[!self.plan.executed] {
                @if self.plan.executed { "The group continues as listed." }
                @else { "Nothing has been changed yet." }
                " Total: " (self.plan.total()) "."
            }
            @if let Some(warning) = self.warning() { p.verdict.warn { "Warning: " (warning) } }
            div.scroll { table {
                thead { tr {
                    th { "Topic" } th.n { "Partition" } th.n { "From" } th.n { "To" }
                    th.n { "Records" }
                } }
                tbody { @for moved in &self.plan.offsets { tr {
                    td { (moved.topic) } td.n { (moved.partition) }
                    td.n { (or_dash(moved.from)) } td.n { (moved.to) }
                    td.n { (or_dash(moved.effect())) }
                } } }
            } }
            @if !self.plan.executed {
                form.line method="post" action={ (path) "/reset" } {
                    (forms::hidden(&self.fields, &["to", "topic"]))
                    input type="hidden" name="planned" value=(self.listed_offsets());
                    button.main { "Reset the group" }
                }
            }
            p { a href=(path) { "Back to the group" } }
        }
    }
}
