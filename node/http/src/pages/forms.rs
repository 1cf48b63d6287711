//! The fields of forms. A field keeps the user's input when its form is shown again.

use maud::{Markup, html};

use crate::request::Fields;

pub fn text(typed: &Fields, name: &str, label: &str, placeholder: &str) -> Markup {
    html! { label { (label)
        input name=(name) value=[typed.get(name)] placeholder=(placeholder) autocomplete="off"
            autocapitalize="off" spellcheck="false";
    } }
}

pub fn area(typed: &Fields, name: &str, label: &str, placeholder: &str) -> Markup {
    html! { label.wide { (label)
        // Browsers drop the first line break.
        textarea name=(name) aria-label=(label) placeholder=(placeholder) spellcheck="false" {
            "\n" (typed.get(name).unwrap_or_default())
        }
    } }
}

/// `options` has values with their labels.
pub fn select(chosen: Option<&str>, name: &str, label: &str, options: &[(&str, &str)]) -> Markup {
    html! { label { (label) select name=(name) aria-label=(label) { @for (value, text) in options {
        option value=(value) selected[chosen == Some(value)] { (text) }
    } } } }
}

pub fn checkbox(typed: &Fields, name: &str, label: &str) -> Markup {
    let is_checked = typed.get(name).is_some_and(|it| it != "false");
    html! { label.check { input type="checkbox" name=(name) value="true" checked[is_checked]; (label) } }
}

/// Passes fields on to the next step.
pub fn hidden(typed: &Fields, names: &[&str]) -> Markup {
    html! { @for name in names { @if let Some(value) = typed.get_even_empty(name) {
        input type="hidden" name=(name) value=(value);
    } } }
}

/// The field that [`Visit::check_typed_name`](crate::visit::Visit::check_typed_name) reads.
pub fn typed_name(of: &str) -> Markup {
    html! { label { "Type the " (of) "'s name"
        input name="name" required autocomplete="off" autocapitalize="off";
    } }
}

pub fn submit(label: &str, cancel_path: &str) -> Markup {
    html! { div.actions { button.main { (label) } a.button href=(cancel_path) { "Cancel" } } }
}

/// Like [`submit`], for a change that destroys data.
pub fn destroy(label: &str, cancel_path: &str) -> Markup {
    html! { div.actions { button.main.danger { (label) } a.button href=(cancel_path) { "Cancel" } } }
}

/// For a form with `data-ask`, whose question only a script can ask.
pub fn confirmation_without_script() -> Markup {
    html! { noscript { label.check { input type="checkbox" required; "I am sure" } } }
}
