//! The navigation.

use maud::{Markup, html};

struct Entry {
    name: &'static str,
    path: &'static str,
    /// The key that leads to the page after `g`.
    key: char,
    /// An SVG path on a grid of 16 by 16.
    icon: &'static str,
}

const fn entry(name: &'static str, path: &'static str, key: char, icon: &'static str) -> Entry {
    Entry {
        name,
        path,
        key,
        icon,
    }
}

#[rustfmt::skip]
const SECTIONS: [(&str, &[Entry]); 4] = [
    ("", &[entry("Overview", "/", 'o', "M2 2h5v5H2zM9 2h5v5H9zM2 9h5v5H2zM9 9h5v5H9z")]),
    ("Data", &[
        entry("Topics", "/topics", 't', "M2 5l6-3 6 3-6 3zM2 8l6 3 6-3M2 11l6 3 6-3"),
        entry("Groups", "/groups", 'g', "M4 5a2 2 0 104 0 2 2 0 10-4 0M2 14a4 4 0 018 0M11 3a2 2 0 010 4M12 10q2 1 2 4"),
        entry("Schemas", "/registry", 's', "M6 2H4v4L2 8l2 2v4h2M10 2h2v4l2 2-2 2v4h-2"),
        entry("Transactions", "/transactions", 'x', "M2 2h12v12H2zM5 8l2 2 4-4"),
        entry("Clients", "/clients", 'c', "M2 3h12v8H2zM5 14h6M8 11v3"),
    ]),
    ("Cluster", &[
        entry("Brokers", "/brokers", 'b', "M2 2h12v5H2zM2 9h12v5H2zM4.5 4.5h1M4.5 11.5h1"),
        entry("Leaders", "/leaders", 'l', "M3 14V2h10l-2 3 2 3H3"),
        entry("Quorum", "/quorum", 'q', "M6 2h4v4H6zM1 10h4v4H1zM11 10h4v4h-4zM7 6l-3 4M9 6l3 4M5 12h6"),
        entry("History", "/history", 'h', "M2 8a6 6 0 1012 0A6 6 0 102 8M8 5v3l2 2"),
    ]),
    ("Operate", &[
        entry("Reassignments", "/reassignments", 'r', "M2 5h12l-3-3M14 11H2l3 3"),
        entry("Mirrors", "/mirrors", 'm', "M6 6h8v8H6zM4 10H2V2h8v2"),
        entry("Access", "/access", 'a', "M3 7h10v7H3zM5 7V5a3 3 0 016 0v2"),
        entry("Drills", "/drills", 'd', "M9 1L3 9h5l-1 6 6-8H8z"),
    ]),
];

/// On a phone, the button opens the menu as a popover, which needs no script.
pub fn menu(current: &str) -> Markup {
    html! {
        button.menu popovertarget="menu" { "Menu" }
        nav #menu popover aria-label="Pages" { @for (section, entries) in SECTIONS {
            @if !section.is_empty() { span.section { (section) } }
            @for it in entries {
                a href=(it.path) data-key=(it.key) title={ "Keys: g " (it.key) }
                    aria-current=[(it.name == current).then_some("page")] {
                    svg viewBox="0 0 16 16" aria-hidden="true" { path d=(it.icon) {} }
                    (it.name)
                }
            }
        } }
    }
}
