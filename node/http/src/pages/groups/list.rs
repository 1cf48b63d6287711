//! Lists all groups, or the groups that consume a topic.

use std::collections::BTreeMap;
use std::sync::Arc;

use maud::{Markup, html};
use ottla_client::v1::GroupSummary;
use ottla_views::groups::catch_up::CatchUp;
use ottla_views::groups::list::{self, Listed};
use ottla_views::text::counted;
use serde::Serialize;

use crate::answer::{Failure, Page};
use crate::pages::layout::{number_or_dash, or_dash};
use crate::pages::topic;
use crate::request::Fields;
use crate::visit::Visit;

/// How many groups a page lists.
const PAGE: usize = 200;

/// A page of groups.
#[derive(Debug, Serialize)]
pub struct Groups {
    groups: Vec<Listed>,
    total: usize,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<String>,
    /// Whether groups may be missing, because a coordinator has not answered.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    incomplete: bool,
    /// Only of the groups that are behind.
    #[serde(skip)]
    trends: Arc<BTreeMap<String, CatchUp>>,
    #[serde(skip)]
    query: Fields,
}

pub async fn all(visit: &Visit<'_>) -> Result<Groups, Failure> {
    Ok(page(visit, visit.client.groups().list().await?, None).await)
}

pub async fn of_topic(visit: &Visit<'_>) -> Result<Groups, Failure> {
    visit.client.admin().describe_topic(visit.name()).await?;
    let consumers = visit.console.consumers(visit.client).await;
    let groups = consumers
        .by_topic
        .get(visit.name())
        .cloned()
        .unwrap_or_default();
    Ok(Groups {
        incomplete: !consumers.is_complete,
        ..page(visit, groups, Some(visit.name())).await
    })
}

async fn page(visit: &Visit<'_>, mut groups: Vec<GroupSummary>, topic: Option<&str>) -> Groups {
    let query = visit.query();
    let search = query.get("search").unwrap_or_default().to_lowercase();
    groups.retain(|group| group.group.to_lowercase().contains(&search));
    let total = groups.len();
    groups.truncate(PAGE);
    let trends = match visit.request.wants_json {
        true => Arc::default(),
        false => visit.console.trends(visit.client).await,
    };
    Groups {
        groups: list::details(visit.client, groups, topic).await,
        total,
        topic: topic.map(str::to_owned),
        incomplete: false,
        trends,
        query,
    }
}

impl Groups {
    /// Lag alone gets no colour: every busy group has some.
    fn row(&self, group: &Listed) -> Markup {
        html! { tr {
            td.name { a href=(super::path(&group.name)) { (group.name) } }
            td.n { @if group.lag_is_partial { "at least " } (number_or_dash(group.lag)) }
            td { @match self.trends.get(&group.name).filter(|_| group.lag != Some(0)) {
                None | Some(CatchUp::CaughtUp | CatchUp::KeepingUp) => {}
                Some(CatchUp::Stalled { .. }) => span.badge.bad { "stalled" },
                Some(CatchUp::FallingBehind { .. }) => span.badge.bad { "falling behind" },
                Some(CatchUp::CatchingUp { .. }) => span.badge.warn { "catching up" },
                Some(CatchUp::Steady | CatchUp::Unknown) => span.badge.warn { "behind" },
            } }
            td { (group.state) } td { (group.protocol) } td.n { (or_dash(group.members)) }
        } }
    }
}

impl Page for Groups {
    fn title(&self) -> String {
        match &self.topic {
            Some(topic) => format!("Topics: consumers of {topic}"),
            None => "Groups".to_owned(),
        }
    }

    fn html(&self) -> Markup {
        html! {
            @match &self.topic {
                Some(name) => (topic::header(name, "Consumers")),
                None => h1 { "Groups" },
            }
            form.line role="search" {
                label { "Name contains"
                    input type="search" name="search" value=[self.query.get("search")];
                }
                button { "Show" }
            }
            div #live data-live {
                @if self.incomplete {
                    p.verdict.warn { "Groups may be missing: a coordinator did not answer in time." }
                }
                p.quiet {
                    (counted(self.total, "group"))
                    @if self.total > self.groups.len() { ", the first " (self.groups.len()) }
                }
                div.scroll { table {
                    thead { tr {
                        th { "Group" } th.n { "Lag" @if self.topic.is_some() { " in this topic" } }
                        th { "Trend" } th { "State" } th { "Protocol" } th.n { "Members" }
                    } }
                    tbody { @for group in &self.groups { (self.row(group)) } }
                } }
            }
        }
    }
}
