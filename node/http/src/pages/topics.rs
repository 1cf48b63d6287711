//! The list of topics, and the ways to a new topic.

pub mod create;
pub mod restore;

use std::cmp::Ordering;

use maud::{Markup, html};
use ottla_model::units::show_bytes_about;
use ottla_views::text::counted;
use serde::Serialize;

use super::layout::{heading, number, number_or_dash, or_dash};
use super::{forms, topic};
use crate::answer::{Failure, Page};
use crate::request::Fields;
use crate::visit::Visit;

/// How many topics a page lists.
const PAGE: usize = 200;

/// A topic in the list. A figure that is unknown, or that an ACL hides, is absent.
#[derive(Debug, Serialize)]
struct Topic {
    name: String,
    partitions: i32,
    replication_factor: i32,
    under_replicated: i32,
    leaderless: i32,
    cleanup_policy: Option<String>,
    size_bytes: Option<u64>,
    records: Option<i64>,
    consumer_groups: Option<usize>,
}

/// The value of `sort`, the heading, and the ascending order.
type Column = (&'static str, &'static str, fn(&Topic, &Topic) -> Ordering);

#[rustfmt::skip]
const COLUMNS: [Column; 8] = [
    ("name", "Topic", |a, b| a.name.cmp(&b.name)),
    ("size", "Size", |a, b| a.size_bytes.cmp(&b.size_bytes)),
    ("records", "Records", |a, b| a.records.cmp(&b.records)),
    ("partitions", "Partitions", |a, b| a.partitions.cmp(&b.partitions)),
    ("replicas", "Replicas", |a, b| a.replication_factor.cmp(&b.replication_factor)),
    ("groups", "Groups", |a, b| a.consumer_groups.cmp(&b.consumer_groups)),
    ("cleanup", "Cleanup", |a, b| a.cleanup_policy.cmp(&b.cleanup_policy)),
    ("state", "State", |a, b| (b.leaderless, b.under_replicated).cmp(&(a.leaderless, a.under_replicated))),
];

/// A page of topics.
#[derive(Debug, Serialize)]
pub struct Topics {
    topics: Vec<Topic>,
    /// How many topics match, on all pages.
    total: usize,
    page: usize,
    #[serde(skip)]
    query: Fields,
}

/// The column to sort by, and whether the order is descending, as in `sort=-size`.
fn sorting(query: &Fields) -> (&str, bool) {
    let sort = query.get("sort").unwrap_or("name");
    (sort.trim_start_matches('-'), sort.starts_with('-'))
}

/// The topics whose names contain `search`. Internal topics are listed on request.
pub async fn list(visit: &Visit<'_>) -> Result<Topics, Failure> {
    let (query, admin) = (visit.query(), visit.client.admin());
    let search = query
        .get("search")
        .unwrap_or_default()
        .trim()
        .to_lowercase();
    let page: usize = query.parsed("page")?.unwrap_or(1).max(1);
    let (sort, is_descending) = sorting(&query);
    let Some(&(.., order)) = COLUMNS.iter().find(|it| it.0 == sort) else {
        let known = COLUMNS.map(|it| it.0).join(", ");
        return Err(Failure::invalid(format!("sort must be one of {known}")));
    };
    let (listed, usage, consumers) = tokio::join!(
        admin.list_topics(query.get("internal").is_some()),
        visit.console.usage(visit.client),
        visit.console.consumers(visit.client)
    );
    let matching = listed?
        .into_iter()
        .filter(|it| it.name.to_lowercase().contains(&search));
    let mut topics = Vec::from_iter(matching.map(|it| {
        let usage = usage.by_topic.get(&it.name).copied().unwrap_or_default();
        let groups = consumers.by_topic.get(&it.name).map_or(0, Vec::len);
        Topic {
            name: it.name,
            partitions: it.partitions,
            replication_factor: it.replication_factor,
            under_replicated: it.under_replicated,
            leaderless: it.leaderless,
            cleanup_policy: Some(it.cleanup_policy).filter(|it| !it.is_empty()),
            size_bytes: usage.size_bytes,
            records: usage.records,
            consumer_groups: consumers.is_complete.then_some(groups),
        }
    }));
    topics.sort_by(|a, b| {
        if is_descending {
            order(b, a)
        } else {
            order(a, b)
        }
    });
    Ok(Topics {
        total: topics.len(),
        topics: topics
            .into_iter()
            .skip((page - 1).saturating_mul(PAGE))
            .take(PAGE)
            .collect(),
        page,
        query,
    })
}

impl Topics {
    /// The first click on a column of numbers shows the largest first.
    fn column_heading(&self, column: &str, label: &str) -> Markup {
        let (sort, is_descending) = sorting(&self.query);
        let is_number = !matches!(column, "name" | "cleanup" | "state");
        let next_descends = if sort == column {
            !is_descending
        } else {
            is_number
        };
        let next = format!("{}{column}", if next_descends { "-" } else { "" });
        let first_page = Fields::of(self.query.iter().filter(|(name, _)| *name != "page"));
        let order = if is_descending {
            "descending"
        } else {
            "ascending"
        };
        html! { th.n[is_number] aria-sort=[(sort == column).then_some(order)] {
            a href=(first_page.with("sort", Some(&next))) { (label) }
        } }
    }

    fn pages(&self) -> Markup {
        let last = self.total.div_ceil(PAGE).max(1);
        let to = |page: usize| self.query.with("page", Some(&page.to_string()));
        html! {
            @if last > 1 {
                p {
                    @if self.page > 1 { a href=(to(self.page - 1)) rel="prev" { "Previous" } " " }
                    "Page " (self.page) " of " (last)
                    @if self.page < last { " " a href=(to(self.page + 1)) rel="next" { "Next" } }
                }
            }
        }
    }
}

impl Page for Topics {
    fn title(&self) -> String {
        "Topics".to_owned()
    }

    fn html(&self) -> Markup {
        html! {
            (heading("Topics", &html! {
                a.button.main href="/create-topic" { "Create a topic" }
                a.button href="/restore-topic" { "Restore a topic" }
            }))
            form.line role="search" {
                label { "Name contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                (forms::checkbox(&self.query, "internal", "Internal topics"))
                (forms::hidden(&self.query, &["sort"]))
                button { "Show" }
            }
            div #live data-live {
                p.quiet { (counted(self.total, "topic")) }
                div.scroll { table {
                    thead { tr { @for it in COLUMNS { (self.column_heading(it.0, it.1)) } } }
                    tbody { @for topic in &self.topics { (row(topic)) } }
                } }
                (self.pages())
            }
        }
    }
}

fn row(it: &Topic) -> Markup {
    let path = topic::path(&it.name);
    html! { tr {
        td.name { a href=(path) { (it.name) } }
        td.n { (or_dash(it.size_bytes.map(show_bytes_about))) }
        td.n { a href={ (path) "/messages" } { (number_or_dash(it.records)) } }
        td.n { (number(it.partitions)) }
        td.n { (it.replication_factor) }
        td.n { a href={ (path) "/consumers" } { (or_dash(it.consumer_groups)) } }
        td { (or_dash(it.cleanup_policy.as_ref())) }
        td {
            @if it.leaderless > 0 {
                span.badge.bad { (counted(it.leaderless, "partition")) " without leader" }
            } @else if it.under_replicated > 0 {
                span.badge.warn { (counted(it.under_replicated, "partition")) " under-replicated" }
            } @else {
                span.badge.good { "in sync" }
            }
        }
    } }
}
