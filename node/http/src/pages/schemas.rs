//! The schema registry: its subjects, their versions and differences, and clients whose records
//! fail validation.

pub mod changes;
pub mod register;

use maud::{Markup, html};
use ottla_client::Client;
use ottla_schema::registry::{Config, GLOBAL, Level, Policy, Version};
use ottla_views::schemas::{self, Listed, Violations, registry};
use ottla_views::timestamp;
use serde::Serialize;

use super::forms;
use super::layout::{heading, number, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

const PAGE: usize = 200;
/// How many of the newest versions, and of the latest violations, have a link or a row.
const SHOWN_MAX: usize = 100;

#[derive(Debug, Serialize)]
pub struct Subjects {
    subjects: Vec<Listed>,
    /// The offset of the next page.
    next: Option<usize>,
    #[serde(flatten)]
    violations: Violations,
    /// Absent if the user may not read the default.
    #[serde(skip)]
    default_level: Option<Level>,
    #[serde(skip)]
    query: Fields,
}

pub async fn list(client: &Client, query: Fields) -> Result<Subjects, Failure> {
    let (prefix, offset) = (
        query.get("prefix").unwrap_or_default(),
        query.parsed::<u32>("offset")?.unwrap_or(0) as usize,
    );
    let listing = schemas::list(
        client,
        prefix,
        query.get("deleted").is_some(),
        (offset, PAGE + 1),
    );
    let (subjects, violations) = tokio::join!(listing, schemas::violations(client, None));
    let mut subjects = subjects?;
    let next = (subjects.len() > PAGE).then_some(offset + PAGE);
    subjects.truncate(PAGE);
    let defaults = registry(client).config(GLOBAL).await.ok();
    Ok(Subjects {
        default_level: defaults.map(|it| it.compatibility_level.unwrap_or_default()),
        subjects,
        next,
        violations,
        query,
    })
}

fn path(subject: &str) -> String {
    format!("/registry/{}", segment(subject))
}

impl Subjects {
    fn violations(&self) -> Markup {
        html! {
            h2 { "Records that failed validation" }
            div.scroll { table #violations {
                thead { tr {
                    th { "Topic" } th { "Client" } th { "User" } th { "Address" }
                    th.n { "Records" } th { "Outcome" } th { "Last" } th { "Reason" }
                } }
                tbody { @for it in self.violations.violations.iter().take(SHOWN_MAX) { tr {
                    td { a href={ "/topics/" (segment(&it.topic)) } { (it.topic) } }
                    td { (it.client_id) } td { (it.user) } td { (it.address) }
                    td.n { (number(it.records)) }
                    @if it.refused { td.bad { "refused" } } @else { td.warn { "reported" } }
                    td.whole { (timestamp::show(it.last_timestamp_ms)) }
                    td { (it.last_message) }
                } } }
            } }
        }
    }
}

impl Page for Subjects {
    fn title(&self) -> String {
        "Schemas".to_owned()
    }

    fn html(&self) -> Markup {
        let query = &self.query;
        html! {
            (heading("Schemas", &html! {
                a.button.main href="/register-schema" { "Register a schema" }
            }))
            form.line role="search" {
                label { "Subject begins with"
                    input type="search" name="prefix" value=[query.get("prefix")];
                }
                (forms::checkbox(query, "deleted", "Soft-deleted subjects"))
                button { "Show" }
            }
            @if self.subjects.is_empty() {
                p.quiet { "No subjects. Set schema.registry.url of a serializer to a broker's address, or register a schema here." }
            } @else {
                div.scroll { table #subjects {
                    thead { tr {
                        th { "Subject" } th { "Format" } th.n { "Latest version" } th.n { "Id" }
                    } }
                    tbody { @for it in &self.subjects { tr {
                        td {
                            a href=(path(&it.subject)) { (it.subject) }
                            @if it.deleted { span.quiet { " deleted" } }
                        }
                        td { (it.format) } td.n { (it.version) } td.n { (it.id) }
                    } } }
                } }
            }
            @if let Some(next) = self.next {
                p.pages { a href=(query.with("offset", Some(&next.to_string()))) rel="next" { "More" } }
            }
            @if self.default_level.is_some() {
                (changes::compatibility_form(None, self.default_level))
            }
            @if !self.violations.violations.is_empty() { (self.violations()) }
        }
    }
}

#[derive(Debug, Serialize)]
pub struct Subject {
    config: Config,
    /// Also the soft-deleted ones.
    versions: Vec<i32>,
    shown: Version,
    compared_with: Option<i32>,
    diff: Option<String>,
    #[serde(skip)]
    own_level: Option<Level>,
}

/// The version `version` or the latest, and how it differs from `from` or the one before.
pub async fn describe(client: &Client, name: &str, query: &Fields) -> Result<Subject, Failure> {
    let registry = registry(client);
    let versions = registry.versions(name, true).await?;
    let shown = match query.parsed("version")? {
        Some(number) => registry.version(name, Some(number)).await?,
        None => match registry.version(name, None).await {
            Err(error) if error.is_not_found() => {
                registry.version(name, versions.last().copied()).await?
            }
            latest => latest?,
        },
    };
    let before = versions.iter().rfind(|it| **it < shown.version).copied();
    let compared_with = query.parsed("from")?.or(before);
    let mut diff = None;
    if compared_with.is_some() {
        let old = registry.version(name, compared_with).await?;
        diff = Some(schemas::diff(&old.definition, &shown.definition));
    }
    let own_config = registry.own_config(name).await?;
    Ok(Subject {
        own_level: own_config.and_then(|it| it.compatibility_level),
        config: registry.config(name).await?,
        versions,
        shown,
        compared_with,
        diff,
    })
}

impl Page for Subject {
    fn title(&self) -> String {
        format!("Schemas: {}", self.shown.subject)
    }

    fn html(&self) -> Markup {
        let Version {
            subject,
            version,
            definition,
            ..
        } = &self.shown;
        let newest = &self.versions[self.versions.len().saturating_sub(SHOWN_MAX)..];
        html! {
            (heading(subject, &html! {
                a.button.main href={ "/register-schema?subject=" (segment(subject)) "&version=" (version) } {
                    "New version"
                }
                a.button.danger href={ (path(subject)) "/delete?version=" (version) } {
                    "Delete version " (version)
                }
                a.button.danger href={ (path(subject)) "/delete" } { "Delete subject" }
            }))
            nav.tabs.versions aria-label="Versions" { @for it in newest {
                a href={ "?version=" (it) } aria-current=[(it == version).then_some("page")] {
                    "Version " (it)
                }
            } }
            p {
                (definition.schema_type.name()) ", id " (self.shown.id)
                @if let Some(guid) = self.shown.guid { ", GUID " (guid) }
                @if let Some(time) = self.shown.ts { ", registered " (timestamp::show(time)) }
                ". Compatibility: " (self.config.compatibility_level.unwrap_or_default().name())
                @if self.config.compatibility_policy == Some(Policy::Lenient) { ", lenient" } "."
                @if self.shown.deleted { " " strong.warn { "Soft-deleted." } }
            }
            (changes::compatibility_form(Some(subject), self.own_level))
            @for it in &definition.references {
                p { "Refers to " (it.name) ": " a href={ (path(&it.subject)) "?version=" (it.version) } {
                    (it.subject) " version " (it.version)
                } }
            }
            @if let (Some(from), Some(diff)) = (self.compared_with, &self.diff) {
                h2 { "Changes since version " (from) }
                form.line {
                    input type="hidden" name="version" value=(version);
                    label { "Compare with version"
                        input type="number" name="from" min="1" value=(from);
                    }
                    button { "Compare" }
                }
                @if diff.is_empty() { p.quiet { "None." } } @else {
                    pre #diff.schema { @for line in diff.lines() {
                        span.good[line.starts_with('+')].bad[line.starts_with('-')] { (line) "\n" }
                    } }
                }
            }
            h2 { "Schema" }
            pre #schema.schema { (definition.pretty()) }
        }
    }
}
