//! What all pages have in common.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use super::menu::menu;
use crate::answer::Failure;

/// Which cluster a page shows, and to whom.
#[derive(Debug, Clone, Default)]
pub struct Identity {
    pub cluster: Option<String>,
    pub user: Option<String>,
}

/// A whole page.
#[derive(Debug, Clone)]
pub struct Document {
    title: String,
    content: Markup,
    pub error: Option<String>,
    pub identity: Identity,
}

impl Document {
    pub fn new(title: &str, content: Markup) -> Document {
        Document {
            title: title.to_owned(),
            content,
            error: None,
            identity: Identity::default(),
        }
    }

    pub fn render(&self) -> Markup {
        let Identity { cluster, user } = &self.identity;
        html! {
            (DOCTYPE)
            html lang="en" {
                head {
                    meta charset="utf-8";
                    meta name="viewport" content="width=device-width, initial-scale=1";
                    title { (self.title) @if let Some(it) = cluster { " · " (it) } " · Ottla" }
                    link rel="icon" href="data:,";
                    link rel="stylesheet" href="/assets/console.css";
                    script src="/assets/console.js" defer {}
                }
                body {
                    a.skip href="#content" { "Skip to the content" }
                    header {
                        div.brand {
                            strong { "Ottla" }
                            @if let Some(name) = cluster { span title=(name) { (name) } }
                        }
                        (menu(self.title.split([' ', ':']).next().unwrap_or_default()))
                        @if let Some(user) = user {
                            form.user method="post" action="/logout" {
                                span { (user) } " " button { "Log out" }
                            }
                        }
                    }
                    div #state role="status" {}
                    main #content {
                        @if let Some(error) = &self.error { p.verdict.bad role="alert" { (error) } }
                        (self.content)
                    }
                }
            }
        }
    }
}

pub fn failure(failure: &Failure) -> Markup {
    html! {
        h1 { (failure.status.canonical_reason().unwrap_or("Failed")) }
        p.verdict.bad role="alert" { (failure.error) }
        p.pages {
            // The script shows it to people who come from a form.
            a #back href="/" hidden { "Back to the form" }
            a href="/" { "Overview" }
        }
    }
}

/// A page's heading, with its main actions beside it.
pub fn heading(title: &str, actions: &Markup) -> Markup {
    html! { div.heading { h1 { (title) } div.actions { (actions) } } }
}

/// Documentation, in which backticks enclose code.
pub fn prose(text: &str) -> Markup {
    html! { @for (index, part) in text.split('`').enumerate() {
        @if index % 2 == 1 { code { (part) } } @else { (part) }
    } }
}

pub fn number_or_dash(value: Option<i64>) -> Markup {
    value.map_or_else(|| or_dash(value), number)
}

/// A value, or a dash if there is none.
pub fn or_dash<T: std::fmt::Display>(value: Option<T>) -> Markup {
    match value {
        Some(value) => html! { (value.to_string()) },
        None => html! { span.quiet { "–" } },
    }
}

/// A number with its digits in groups of three.
pub fn number(value: impl Into<i128>) -> Markup {
    let value = value.into();
    let digits = value.unsigned_abs().to_string();
    let mut text = if value < 0 {
        "-".to_owned()
    } else {
        String::new()
    };
    for (index, digit) in digits.chars().enumerate() {
        if index > 0 && (digits.len() - index).is_multiple_of(3) {
            text.push('\u{202f}');
        }
        text.push(digit);
    }
    PreEscaped(text)
}

/// The number of a partition, which leads to what happened to it.
pub fn partition_link(topic: &str, partition: i32) -> Markup {
    let history = format!("/history?topic={}&partition={partition}", segment(topic));
    html! { a href=(history) title={ "What happened to " (topic) "-" (partition) } { (partition) } }
}

/// A segment of a path.
pub fn segment(text: &str) -> String {
    percent_encoding::utf8_percent_encode(text, percent_encoding::NON_ALPHANUMERIC).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_grouped() {
        assert_eq!(number(1_234_567).0, "1\u{202f}234\u{202f}567");
        assert_eq!(number(-123).0, "-123");
        assert_eq!(number(0).0, "0");
    }
}
