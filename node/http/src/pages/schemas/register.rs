//! Checks and registers a schema.

use http::StatusCode;
use maud::{Markup, html};
use ottla_schema::{Definition, Format};
use ottla_views::schemas::registry;
use serde_json::json;

use crate::answer::{Answer, Failure};
use crate::pages::forms;
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

pub const FIELDS: [&str; 5] = ["subject", "schema", "format", "references", "normalize"];

fn definition(form: &Fields) -> Result<Definition, Failure> {
    let name = form.get("format").unwrap_or(Format::default().name());
    let format = Format::ALL
        .into_iter()
        .find(|it| it.name().eq_ignore_ascii_case(name));
    let format = format.ok_or(Failure::invalid(
        "format must be AVRO, PROTOBUF or JSON".into(),
    ))?;
    let lines = form
        .get("references")
        .unwrap_or_default()
        .lines()
        .map(str::trim);
    let references: Result<_, String> = lines.filter(|it| !it.is_empty()).map(str::parse).collect();
    Ok(Definition {
        references: references.map_err(|why| Failure::invalid(format!("references: {why}")))?,
        // Browsers send each line break of a text area as CRLF.
        ..Definition::new(format, form.need("schema")?.replace("\r\n", "\n"))
    })
}

pub async fn register(visit: &Visit<'_>) -> Outcome {
    let (form, registry) = (visit.form(), registry(visit.client));
    let (subject, definition) = (form.need("subject")?.trim(), definition(form)?);
    let registered = registry
        .register(subject, &definition, form.is_on("normalize")?)
        .await?;
    Ok(match visit.request.wants_json {
        true => Answer::json(StatusCode::OK, &registered),
        false => Answer::see(&format!(
            "{}?version={}",
            super::path(subject),
            registered.version
        )),
    })
}

pub async fn check(visit: &Visit<'_>) -> Outcome {
    let (form, registry) = (visit.form(), registry(visit.client));
    let (subject, definition) = (form.need("subject")?.trim(), definition(form)?);
    let messages = registry
        .check(subject, &definition, form.is_on("normalize")?)
        .await?;
    if visit.request.wants_json {
        let verdict = json!({"is_compatible": messages.is_empty(), "messages": messages});
        return Ok(Answer::json(StatusCode::OK, &verdict));
    }
    let is_new = registry
        .versions(subject, false)
        .await
        .is_err_and(|it| it.is_not_found());
    let verdict = html! { div.verdict.bad[!messages.is_empty()] role="status" {
        @if !messages.is_empty() { "The schema is incompatible:" ul { @for it in &messages { li { (it) } } } }
        @else if is_new { "The schema is valid. The subject has no version to compare with." }
        @else { "The schema is compatible. Nothing has been registered yet." }
    } };
    Ok(page(form, &verdict))
}

/// With `version`, the form begins with that version of the subject.
pub async fn form(visit: &Visit<'_>) -> Outcome {
    let typed = visit.fields();
    let Some(version) = typed.parsed("version")? else {
        return Ok(page(typed, &html! {}));
    };
    let subject = typed.need("subject")?;
    let base = registry(visit.client)
        .version(subject, Some(version))
        .await?
        .definition;
    let references = base
        .references
        .iter()
        .map(|it| format!("{}={}:{}", it.name, it.subject, it.version));
    let (schema, references) = (base.pretty(), Vec::from_iter(references).join("\n"));
    let fields = [
        ("subject", subject),
        ("format", base.schema_type.name()),
        ("schema", &schema),
        ("references", &references),
    ];
    Ok(page(&Fields::of(fields.into_iter()), &html! {}))
}

fn page(typed: &Fields, verdict: &Markup) -> Answer {
    let formats = [
        ("AVRO", "Avro"),
        ("PROTOBUF", "Protobuf"),
        ("JSON", "JSON Schema"),
    ];
    let content = html! {
        h1 { "Register a schema" }
        (verdict)
        form.card method="post" action="/register-schema" {
            (forms::text(typed, "subject", "Subject", "TOPIC-value or TOPIC-key"))
            (forms::select(typed.get("format"), "format", "Format", &formats))
            (forms::area(typed, "schema", "Schema", ""))
            (forms::area(typed, "references", "References, one in each line", "NAME=SUBJECT:VERSION"))
            (forms::checkbox(typed, "normalize", "Normalize"))
            div.actions {
                // The Enter key presses the first button.
                button formaction="/check-schema" { "Check compatibility" }
                button.main { "Register" }
            }
        }
    };
    Answer::form("Schemas: register", content)
}
