//! Restores a topic from a restore point, after a plan.

use maud::{Markup, html};
use ottla_client::v1;
use ottla_views::clock::now_ms;
use ottla_views::text::counted;
use ottla_views::timestamp::{self, PointInTime};
use ottla_views::topics::restore::{NO_GROUPS, active_group, commit_offsets};
use serde::Serialize;

use crate::answer::{Answer, Failure, Page};
use crate::pages::{forms, topic};
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

const TITLE: &str = "Topics: restore";
pub const FIELDS: [&str; 10] = [
    "topic",
    "new_name",
    "configs",
    "max_replication_factor",
    "allow_incomplete",
    "group_offsets",
    "from",
    "before",
    "request_id",
    super::create::SETTING,
];
/// The fields that go from the plan to the restore. The plan itself names the restore point.
const PASSED_ON: &[&str] = FIELDS.split_at(6).0;

#[derive(Debug, Serialize)]
struct TopicRestore {
    #[serde(flatten)]
    response: v1::RestoreTopicResponse,
    executed: bool,
    /// Why groups did not get their offsets.
    group_errors: Vec<String>,
    #[serde(skip)]
    typed: Fields,
}

fn dry_run(typed: &Fields) -> Result<v1::RestoreTopicRequest, Failure> {
    typed.refuse_unknown(&FIELDS)?;
    let before = typed
        .get("before")
        .map(|it| PointInTime::parse(it.trim().trim_start_matches('@')));
    let topic = typed.need("topic")?;
    Ok(v1::RestoreTopicRequest {
        topic: topic.to_owned(),
        new_name: typed.get("new_name").unwrap_or(topic).to_owned(),
        from: typed.get("from").unwrap_or_default().to_owned(),
        before_ms: before
            .transpose()
            .map_err(Failure::invalid)?
            .map(|it| it.millis(now_ms())),
        configs: super::create::configs(typed)?.into_iter().collect(),
        max_replication_factor: typed.parsed("max_replication_factor")?.unwrap_or(0),
        allow_incomplete: typed.is_on("allow_incomplete")?,
        validate_only: true,
        request_id: typed.parsed("request_id")?.unwrap_or(0),
    })
}

async fn planned(visit: &Visit<'_>) -> Result<v1::RestoreTopicResponse, Failure> {
    let plan = visit
        .client
        .operations()
        .restore_topic(dry_run(visit.fields())?)
        .await?;
    if visit.fields().is_on("group_offsets")?
        && let Some(group) = active_group(visit.client, &plan.group_offsets).await?
    {
        return Err(Failure::conflict(format!(
            "the group '{group}' has members; stop them, or restore without the offsets of groups"
        )));
    }
    Ok(plan)
}

pub async fn plan(visit: &Visit<'_>) -> Outcome {
    if visit.fields().get("topic").is_none() && !visit.request.wants_json {
        return Ok(form(visit));
    }
    let response = planned(visit).await?;
    visit.page(&TopicRestore {
        response,
        executed: false,
        group_errors: Vec::new(),
        typed: visit.query(),
    })
}

pub async fn restore(visit: &Visit<'_>) -> Outcome {
    let typed = visit.form().clone();
    let (mut request, commits_offsets) = (dry_run(&typed)?, typed.is_on("group_offsets")?);
    if commits_offsets {
        request.from = planned(visit).await?.point.unwrap_or_default().id;
    }
    request.validate_only = false;
    let name = request.new_name.clone();
    let response = visit.client.operations().restore_topic(request).await?;
    let group_errors = match commits_offsets {
        true => commit_offsets(visit.client, &name, &response.group_offsets).await,
        false => Vec::new(),
    };
    visit.page(&TopicRestore {
        response,
        executed: true,
        group_errors,
        typed,
    })
}

pub fn form(visit: &Visit<'_>) -> Answer {
    let typed = visit.fields();
    let content = html! {
        h1 { "Restore a topic" }
        form.card action="/restore-topic" {
            p { "A restore creates a new topic from a restore point in the object store. It changes no existing topic." }
            (forms::text(typed, "topic", "Topic in the backup", ""))
            (forms::text(typed, "new_name", "Restore as", "the same name"))
            (forms::text(typed, "before", "Up to this time", "now; or -2h, 2026-01-31T12:00:00Z"))
            (forms::text(typed, "from", "Restore point or cluster id", "the newest of this cluster"))
            (forms::text(typed, "max_replication_factor", "Highest replication factor", "as before"))
            (forms::area(typed, "configs", "Settings to replace, one in each line", "retention.ms=unlimited"))
            (forms::checkbox(typed, "group_offsets", "Restore the offsets of consumer groups"))
            (forms::checkbox(typed, "allow_incomplete", "Restore even if records are missing"))
            (forms::submit("Show the plan", "/topics"))
        }
    };
    Answer::form(TITLE, content)
}

impl Page for TopicRestore {
    fn title(&self) -> String {
        TITLE.to_owned()
    }

    fn html(&self) -> Markup {
        let point = self.response.point.clone().unwrap_or_default();
        let topic = self.response.topic.clone().unwrap_or_default();
        let offsets: i64 = topic
            .partitions
            .iter()
            .map(|it| it.end_offset - it.start_offset)
            .sum();
        let groups = self
            .response
            .group_offsets
            .chunk_by(|a, b| a.group == b.group)
            .count();
        html! {
            h1 { "Restore " (topic.name) }
            p.verdict.info[!self.executed] {
                @if self.executed { "The topic is restored with " }
                @else { "Nothing has been changed yet. The topic will have " }
                (counted(topic.partitions.len(), "partition")) " and " (counted(offsets, "offset"))
                ", as of " (timestamp::show(point.time_ms)) "."
            }
            @if self.typed.get("group_offsets") == Some("true") {
                @if groups == 0 { p.verdict.warn { "Warning: " (NO_GROUPS) "." } }
                @else { p { "With the offsets of " (counted(groups, "group")) "." } }
            }
            p.quiet { "Restore point " (point.id) }
            @for note in &self.response.notes { p.verdict.warn { (note) } }
            @if !topic.incomplete.is_empty() { p.verdict.bad { "Incomplete: " (topic.incomplete) } }
            @for error in &self.group_errors { p.verdict.bad { (error) } }
            @if self.executed {
                a.button.main href=(topic::path(&topic.name)) { "Open the topic" }
            } @else {
                form method="post" action="/restore-topic" {
                    (forms::hidden(&self.typed, PASSED_ON))
                    input type="hidden" name="from" value=(point.id);
                    // A form that is sent again after a timeout finds its own topic.
                    input type="hidden" name="request_id" value=(ottla_shell::env::random::<u64>());
                    (forms::submit("Restore the topic", "/topics"))
                }
            }
        }
    }
}
