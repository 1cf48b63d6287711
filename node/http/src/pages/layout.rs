//! What all pages have in common.

use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::answer::Failure;

/// The pages of the menu: title, path, and the key that leads there after `g`.
const MENU: [(&str, &str, &str); 14] = [
    ("Overview", "/", "o"),
    ("Topics", "/topics", "t"),
    ("Groups", "/groups", "g"),
    ("Transactions", "/transactions", "x"),
    ("Schemas", "/registry", "s"),
    ("Clients", "/clients", "c"),
    ("Brokers", "/brokers", "b"),
    ("Leaders", "/leaders", "l"),
    ("Reassignments", "/reassignments", "r"),
    ("Mirrors", "/mirrors", "m"),
    ("Quorum", "/quorum", "q"),
    ("History", "/history", "h"),
    ("Access", "/access", "a"),
    ("Drills", "/drills", "d"),
];

tokio::task_local! {
    /// The visitor's name, for every page that is made meanwhile.
    static USER: Option<String>;
}

/// Makes an answer whose pages show the visitor's name.
pub async fn for_user<T>(user: Option<String>, making: impl Future<Output = T>) -> T {
    USER.scope(user, making).await
}

/// A whole page. The first word of the title selects the entry of the menu.
pub fn page(title: &str, content: &Markup) -> Markup {
    let is_here = |name: &str| title.split([' ', ':']).next() == Some(name);
    let user = USER.try_with(Clone::clone).ok().flatten();
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { (title) " · Ottla" }
                link rel="icon" href="data:,";
                link rel="stylesheet" href="/assets/console.css";
                script src="/assets/console.js" defer {}
            }
            body {
                a.skip href="#content" { "Skip to the content" }
                header {
                    strong { "Ottla" }
                    nav aria-label="Pages" {
                        @for (name, path, key) in MENU {
                            a href=(path) data-key=(key) title={ "Keys: g " (key) }
                                aria-current=[is_here(name).then_some("page")] { (name) }
                        }
                    }
                    span #state.bad role="status" {}
                    @if let Some(user) = &user {
                        form.user method="post" action="/logout" {
                            span { (user) } " " button { "Log out" }
                        }
                    }
                }
                main #content { (content) }
            }
        }
    }
}

pub fn failure(failure: &Failure) -> Markup {
    let content = html! {
        h1 { (failure.status.canonical_reason().unwrap_or("Failed")) }
        p.verdict.bad { (failure.error) }
        p.pages {
            // The script shows it to people who come from a form.
            a #back href="/" hidden { "Back to the form" }
            a href="/" { "Overview" }
        }
    };
    page("Error", &content)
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
