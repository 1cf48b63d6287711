//! The list of topics, and a form for a new one.

use maud::{Markup, html};
use ottla_client::{Client, ClientError, NewTopic};
use ottla_views::text::counted;
use serde::Serialize;

use super::layout::{number, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How many topics a page lists.
const PAGE: usize = 200;

/// A topic in the list.
#[derive(Debug, Serialize)]
struct Topic {
    name: String,
    partitions: usize,
    replication_factor: usize,
    under_replicated: usize,
    leaderless: usize,
}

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

/// The topics whose names contain `search`. Internal topics are listed on request.
pub fn list(client: &Client, query: Fields) -> Result<Topics, Failure> {
    let search = query.get("search").unwrap_or_default().to_lowercase();
    let with_internal = query.get("internal").is_some();
    let page: usize = query.parsed("page")?.unwrap_or(1).max(1);
    let cluster = client.cluster();
    let matching = cluster.topics().filter(|topic| {
        (with_internal || !topic.internal) && topic.name.to_lowercase().contains(&search)
    });
    let matching: Vec<_> = matching.collect();
    let shown = matching
        .iter()
        .skip((page - 1).saturating_mul(PAGE))
        .take(PAGE);
    let topics = shown.map(|topic| {
        let count = |is: fn(&ottla_client::PartitionInfo) -> bool| {
            topic.partitions.iter().filter(|it| is(it)).count()
        };
        Topic {
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.first().map_or(0, |it| it.replicas.len()),
            under_replicated: count(|it| it.is_under_replicated),
            leaderless: count(|it| it.leader.is_none()),
        }
    });
    Ok(Topics {
        topics: topics.collect(),
        total: matching.len(),
        page,
        query,
    })
}

/// Creates a topic, and returns its name.
pub async fn create(client: &Client, form: &Fields) -> Result<String, Failure> {
    let name = form.need("name")?.to_owned();
    let topic = NewTopic {
        partitions: form.parsed("partitions")?,
        replication_factor: form.parsed("replication_factor")?,
        ..NewTopic::new(name.clone())
    };
    let created: Result<_, ClientError> = client.admin().create_topic(topic).await;
    created?;
    Ok(name)
}

impl Topics {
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
            h1 { "Topics" }
            form.line role="search" {
                label { "Name contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                label { "Internal topics"
                    select name="internal" {
                        option value="" { "hidden" }
                        option value="1" selected[self.query.get("internal").is_some()] { "shown" }
                    }
                }
                button { "Show" }
            }
            details {
                summary { "Create a topic" }
                form.line method="post" action="/topics" {
                    label { "Name" input name="name" required maxlength="249"; }
                    label { "Partitions"
                        input name="partitions" type="number" min="1" placeholder="default";
                    }
                    label { "Replication factor"
                        input name="replication_factor" type="number" min="1" placeholder="default";
                    }
                    button.main { "Create" }
                }
            }
            div #live data-live {
                p.quiet { (counted(self.total, "topic")) }
                div.scroll { table {
                    thead { tr {
                        th { "Topic" } th.n { "Partitions" } th.n { "Replicas" } th { "State" }
                    } }
                    tbody { @for topic in &self.topics { tr {
                        td { a href={ "/topics/" (segment(&topic.name)) } { (topic.name) } }
                        td.n { (number(topic.partitions as i128)) }
                        td.n { (topic.replication_factor) }
                        td { (state(topic)) }
                    } } }
                } }
                (self.pages())
            }
        }
    }
}

fn state(topic: &Topic) -> Markup {
    html! {
        @if topic.leaderless > 0 {
            span.bad { (counted(topic.leaderless, "partition")) " without leader" }
        } @else if topic.under_replicated > 0 {
            span.warn { (counted(topic.under_replicated, "partition")) " under-replicated" }
        } @else {
            span.good { "in sync" }
        }
    }
}
