//! Sets compatibility levels, and deletes versions and subjects.

use maud::{Markup, html};
use ottla_schema::registry::{Config, GLOBAL, Level};
use ottla_views::schemas::registry;

use super::path;
use crate::answer::{Answer, Failure};
use crate::pages::forms;
use crate::visit::{Outcome, Visit};

/// The value of `level` that removes a subject's own settings.
const INHERIT: &str = "INHERIT";

/// Without a subject, the form sets the default of the registry.
pub fn compatibility_form(subject: Option<&str>, level: Option<Level>) -> Markup {
    let names = Level::ALL.map(Level::name);
    let inherit = subject.map(|_| (INHERIT, "Inherit all settings"));
    let options = Vec::from_iter(
        inherit
            .into_iter()
            .chain(names.iter().map(|it| (&**it, &**it))),
    );
    let label = if subject.is_some() {
        "Compatibility"
    } else {
        "Default compatibility"
    };
    html! { form.line method="post" action="/schema-compatibility" {
        input type="hidden" name="subject" value=[subject];
        (forms::select(level.map(Level::name).as_deref(), "level", label, &options))
        button { "Save" }
    } }
}

pub async fn set_compatibility(visit: &Visit<'_>) -> Outcome {
    let (form, registry) = (visit.form(), registry(visit.client));
    let (subject, name) = (form.get("subject").unwrap_or(GLOBAL), form.need("level")?);
    match Level::ALL.into_iter().find(|it| it.name() == name) {
        Some(level) => {
            let config = Config {
                compatibility_level: Some(level),
                ..Config::default()
            };
            registry.set_config(subject, &config).await?;
        }
        None if name == INHERIT => match registry.delete_config(subject).await {
            Err(error) if error.is_not_found() => {}
            deleted => deleted?,
        },
        None => {
            return Err(Failure::invalid(format!(
                "'{name}' is no compatibility level"
            )));
        }
    }
    visit.changed(&form.get("subject").map_or("/registry".to_owned(), path))
}

/// Offers a soft deletion, or the permanent deletion of what is soft-deleted.
pub async fn delete_form(visit: &Visit<'_>) -> Outcome {
    let (subject, registry) = (visit.name(), registry(visit.client));
    let version: Option<i32> = visit.fields().parsed("version")?;
    let is_meant = |it: &i32| version.is_none_or(|only| only == *it);
    if !registry.versions(subject, true).await?.iter().any(is_meant) {
        return Err(Failure::not_found("such version"));
    }
    let is_live = match registry.versions(subject, false).await {
        Err(error) if error.is_not_found() => false,
        live => live?.iter().any(is_meant),
    };
    let what = version.map_or("all versions".to_owned(), |it| format!("version {it}"));
    let content = html! {
        h1 { "Delete " (what) " of " (subject) }
        form.card method="post" action={ (path(subject)) "/delete" } {
            (forms::hidden(visit.fields(), &["version"]))
            @if is_live {
                p.verdict.warn {
                    "Producers cannot look up a soft-deleted schema. Consumers can still decode its records."
                }
                (forms::destroy("Soft-delete", &path(subject)))
            } @else {
                p.verdict.bad { "Records with a permanently deleted schema can no longer be decoded." }
                input type="hidden" name="permanent" value="true";
                (forms::typed_name("subject"))
                (forms::destroy("Delete permanently", &path(subject)))
            }
        }
    };
    Ok(Answer::form(&format!("Schemas: delete {subject}"), content))
}

pub async fn delete(visit: &Visit<'_>) -> Outcome {
    let form = visit.form();
    let (version, is_permanent) = (form.parsed("version")?, form.is_on("permanent")?);
    if is_permanent {
        visit.check_typed_name("schemas permanently")?;
    }
    registry(visit.client)
        .delete(visit.name(), version, is_permanent)
        .await?;
    visit.changed("/registry?deleted=true")
}
