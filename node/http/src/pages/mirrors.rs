//! Mirrors of other clusters: how far each topic is, and why one has stopped.

use maud::{Markup, html};
use ottla_client::Client;
use ottla_client::v1::{Mirror, MirrorTopic};
use ottla_views::mirrors::{self, duration, is_writable, lag, needs_attention};
use serde::Serialize;

use super::layout::{number, or_dash, segment};
use crate::answer::{Failure, Page};
use crate::request::Fields;

/// How many topics of a mirror a page lists, those with problems first.
const PAGE: usize = 500;

#[derive(Debug, Serialize)]
pub struct Mirrors {
    mirrors: Vec<Mirror>,
    /// Whether the page is about one mirror.
    #[serde(skip)]
    is_one: bool,
}

pub async fn list(client: &Client, name: Option<&str>) -> Result<Mirrors, Failure> {
    Ok(Mirrors {
        mirrors: client.mirrors().describe(name, false).await?,
        is_one: name.is_some(),
    })
}

fn path(name: &str) -> String {
    format!("/mirrors/{}", segment(name))
}

/// Returns the path of the mirror's page.
pub async fn set_paused(
    client: &Client,
    name: &str,
    form: &Fields,
    is_paused: bool,
) -> Result<String, Failure> {
    let topics = Vec::from_iter(form.get("topic").map(str::to_owned));
    match is_paused {
        true => client.mirrors().pause(name, &topics).await?,
        false => client.mirrors().resume(name, &topics, false).await?,
    }
    Ok(path(name))
}

fn row(topic: &MirrorTopic) -> Markup {
    let lag = lag(topic);
    html! {
        tr {
            td { a href={ "/topics/" (segment(&topic.name)) } { (topic.name) } }
            td.whole.bad[needs_attention(topic)] { (topic.state) }
            td.n { (topic.partition_count) }
            td.n { (or_dash(lag.records.map(|it| number(it).0))) }
            @if is_writable(topic) {
                td.n.quiet colspan="3" { "writable" }
            } @else {
                td.n.whole { (duration(lag.ms)) }
                td.n.whole { (mirrors::rate(lag)) }
                td.n.whole { (duration(lag.time_left_ms.filter(|it| *it > 0))) }
            }
        }
        @if let Some(trouble) = mirrors::trouble(topic) {
            tr { td.warn colspan="7" { (trouble) } }
        }
    }
}

impl Mirrors {
    fn section(&self, mirror: &Mirror) -> Markup {
        let (lag, path) = (mirror.lag.unwrap_or_default(), path(&mirror.name));
        let read_only = mirror.topics.iter().filter(|it| !is_writable(it)).count();
        let mut topics: Vec<_> = mirror.topics.iter().collect();
        topics.sort_by_key(|it| mirrors::trouble(it).is_none());
        let is_held = |it: &&MirrorTopic| matches!(it.state.as_str(), "paused" | "stopped");
        html! {
            @if !self.is_one { h2 { a href=(path) { (mirror.name) } } }
            p.verdict.bad[!mirrors::is_in_order(mirror)] {
                "From " (mirrors::source(mirror)) ": " b { (mirrors::outlook(mirror)) }
            }
            ul.facts {
                li { b { (number(read_only as i128)) } "read-only" }
                li { b { (number((topics.len() - read_only) as i128)) } "writable" }
                li { b { (or_dash(lag.records.map(|it| number(it).0))) } "records behind" }
                li { b { (mirrors::rate(lag)) } "copied" }
            }
            @for problem in &mirror.problems { p.warn { (problem) } }
            @for note in &mirror.notes { p.quiet { (note) } }
            div.toolbar {
                @if !mirror.paused {
                    form method="post" action={ (path) "/pause" }
                        data-ask={ "Pause the mirror " (mirror.name) "?" } { button { "Pause" } }
                }
                @if mirror.paused || topics.iter().any(is_held) {
                    form method="post" action={ (path) "/resume" } { button { "Resume" } }
                }
            }
            div.scroll { table {
                thead { tr {
                    th { "Topic" } th { "State" } th.n { "Partitions" } th.n { "Lag (records)" }
                    th.n { "Behind" } th.n { "Rate" } th.n { "Time left" }
                } }
                tbody { @for topic in topics.iter().take(PAGE) { (row(topic)) } }
            } }
            @if topics.len() > PAGE { p.quiet { "The first " (PAGE) " of " (topics.len()) "." } }
            @if self.is_one {
                h2 { "Settings" }
                div.scroll { table { tbody {
                    tr { td { "source's cluster id" } td { code { (mirror.source_cluster_id) } } }
                    @for (name, value) in &mirror.configs {
                        tr { td { (name) } td { code { (value) } } }
                    }
                } } }
            }
        }
    }
}

impl Page for Mirrors {
    fn title(&self) -> String {
        match self.mirrors.first().filter(|_| self.is_one) {
            Some(mirror) => format!("Mirrors: {}", mirror.name),
            None => "Mirrors".to_owned(),
        }
    }

    fn html(&self) -> Markup {
        html! {
            h1 { (self.title()) }
            div #live data-live {
                @if self.mirrors.is_empty() {
                    p.verdict { "The cluster has no mirror." }
                    p.quiet {
                        code { "ottla mirror check --source HOST:PORT" }
                        " says what a mirror would copy from Kafka or another Ottla cluster."
                    }
                }
                @for mirror in &self.mirrors { (self.section(mirror)) }
            }
        }
    }
}
