//! The settings of a topic, the changed settings first.

use maud::{Markup, html};
use ottla_model::config::REMOTE_STORAGE;
use ottla_views::topics::effects::{CLEANUP_POLICY, State, retention_warnings, warnings};
use ottla_views::topics::{DescribedSetting, editable_value, typed_setting};

use super::{Topic, changes, describe, header, path};
use crate::answer::{Answer, Failure};
use crate::pages::layout::prose;
use crate::request::Fields;
use crate::visit::{Outcome, Visit};

/// An empty `cleanup.policy` keeps all records, and its default does not.
fn accepts_empty(setting: &str) -> bool {
    setting == CLEANUP_POLICY
}

/// Changes a setting; without a value, the default applies again.
pub async fn alter(visit: &Visit<'_>) -> Outcome {
    let (name, form) = (visit.name(), visit.form());
    let setting = form.need("setting")?.to_owned();
    let typed = match form.get("value") {
        None if accepts_empty(&setting) => form.get_even_empty("value"),
        typed => typed,
    };
    let (set, unset) = match typed {
        Some(typed) => {
            let value = typed_setting(&setting, typed).map_err(Failure::invalid)?;
            (vec![(setting, value)], Vec::new())
        }
        None => (Vec::new(), vec![setting]),
    };
    if form.is_on("ask")? {
        let before = State::from(describe(visit.client, name).await?.described);
        let after = before.changed(&set, &unset);
        let losses = [warnings, retention_warnings]
            .map(|it| it(name, &before, &after))
            .concat();
        // Without this consent, the controller deletes nothing from the object store.
        let consent = after.configs.get("remote.log.delete.on.disable");
        let is_guarded =
            form.get("setting") == Some(REMOTE_STORAGE) && consent.is_some_and(|it| it == "false");
        if !losses.is_empty() && !is_guarded {
            return Ok(changes::confirmation(visit, "settings", &losses));
        }
    }
    visit.client.admin().alter_topic(name, set, unset).await?;
    visit.changed(&format!("{}/settings", path(name)))
}

pub async fn show(visit: &Visit<'_>) -> Outcome {
    let topic = describe(visit.client, visit.name()).await?;
    if visit.request.wants_json {
        return visit.page(&topic);
    }
    let listed = topic.described.configs.iter().filter(|it| it.is_listed());
    let (changed, defaults): (Vec<_>, Vec<_>) = listed.partition(|it| it.is_set);
    let list = |settings: &[&DescribedSetting]| {
        html! { div.settings { @for it in settings { (row(&topic, it, visit.form())) } } }
    };
    let content = html! {
        (header(visit.name(), "Settings"))
        @if topic.described.configs.is_empty() {
            p.verdict.info { "The settings need an ACL for describe-configs." }
        } @else {
            h2 { "Changed" }
            @if changed.is_empty() { p.quiet { "The topic has only defaults." } }
            @else { (list(&changed)) }
            h2 { "Defaults" }
            (list(&defaults))
        }
    };
    Ok(Answer::form(
        &format!("Topics: settings of {}", visit.name()),
        content,
    ))
}

fn row(topic: &Topic, setting: &DescribedSetting, posted: &Fields) -> Markup {
    let (name, shown) = (
        &*setting.name,
        editable_value(&setting.name, &setting.value),
    );
    let refused = posted
        .get("value")
        .filter(|_| posted.get("setting") == Some(name));
    let form = |fields: Markup| {
        html! { form method="post" action={ (path(&topic.described.name)) "/settings" } {
            input type="hidden" name="setting" value=(name);
            input type="hidden" name="ask" value="true";
            (fields)
        } }
    };
    html! { div.setting {
        div {
            code { b { (name) } }
            @if setting.is_inherited || setting.effective.is_some() {
                " " span.badge { (setting.source()) }
            }
            @if let Some(change) = topic.changes.get(name) {
                " " span.quiet {
                    (change.time) @if let Some(author) = &change.author { ", " (author) }
                }
            }
            div.quiet { (prose(&setting.documentation)) }
        }
        div.actions {
            (form(html! {
                input name="value" aria-label=(name) value=(refused.unwrap_or(&shown))
                    required[!accepts_empty(name)] autocomplete="off" aria-invalid=[refused.map(|_| "true")];
                button aria-label={ "Save " (name) } { "Save" }
            }))
            @if setting.is_set { (form(html! { button aria-label={ "Reset " (name) } { "Reset" } })) }
        }
    } }
}
