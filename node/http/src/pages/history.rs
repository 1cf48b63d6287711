//! What happened in the cluster, and why.

use maud::{Markup, html};
use ottla_client::{Client, ClientError, HistoryOf, HistoryQuery, NodeId, PartitionIndex};
use ottla_views::history::{self, Event, Past};
use serde::Serialize;

use crate::answer::{Failure, Page};
use crate::request::Fields;

const LIMIT: usize = 300;
const LIMIT_MAX: usize = 1_000;

/// Events, newest first.
#[derive(Debug, Serialize)]
pub struct History {
    #[serde(flatten)]
    past: Past,
    #[serde(skip)]
    query: Fields,
}

/// The latest events.
pub async fn latest(
    client: &Client,
    of: HistoryOf,
    limit: usize,
) -> Result<Vec<Event>, ClientError> {
    let query = HistoryQuery {
        limit,
        ..HistoryQuery::latest(of)
    };
    let mut past = history::read(client, query).await?;
    past.events.reverse();
    Ok(past.events)
}

/// The events of a topic, a partition or a broker; without one, of the whole cluster.
pub async fn load(client: &Client, query: Fields) -> Result<History, Failure> {
    let topic = query.get("topic").map(str::to_owned);
    let of = match (topic, query.parsed("partition")?, query.parsed("broker")?) {
        (Some(topic), Some(partition), _) => HistoryOf::Partition(topic, PartitionIndex(partition)),
        (Some(topic), None, _) => HistoryOf::Topic(topic),
        (None, _, Some(broker)) => HistoryOf::Broker(NodeId(broker)),
        (None, _, None) => HistoryOf::Everything,
    };
    let asked = HistoryQuery {
        limit: query.parsed("limit")?.unwrap_or(LIMIT).clamp(1, LIMIT_MAX),
        ..HistoryQuery::latest(of)
    };
    let mut past = history::read(client, asked.clone()).await?;
    if past.events.is_empty()
        && let Some(of) = partition_in(&asked.of)
    {
        past = history::read(client, HistoryQuery { of, ..asked }).await?;
    }
    past.events.reverse();
    if query.get("topic").is_none() {
        let is_internal = |event: &Event| {
            let topic = event.topic.as_deref();
            event.partition.is_some() && topic.is_some_and(ottla_model::name::is_internal_topic)
        };
        past.events.retain(|event| !is_internal(event));
    }
    Ok(History { past, query })
}

/// The partition that somebody meant who looks for a topic such as `orders-3`.
fn partition_in(of: &HistoryOf) -> Option<HistoryOf> {
    let HistoryOf::Topic(name) = of else {
        return None;
    };
    let (topic, partition) = name.trim().rsplit_once('-')?;
    let partition = partition.parse().ok().filter(|it| *it >= 0)?;
    Some(HistoryOf::Partition(
        topic.to_owned(),
        PartitionIndex(partition),
    ))
}

pub fn table(events: &[Event]) -> Markup {
    html! {
        div.scroll { table.events {
            thead { tr { th { "Time" } th { "What" } th { "Event" } } }
            tbody { @for event in events { tr {
                td.time { (event.time) } td { (event.object) } td { (event.text) }
            } } }
        } }
        @if events.is_empty() { p.quiet { "Nothing is known." } }
    }
}

impl Page for History {
    fn title(&self) -> String {
        "History".to_owned()
    }

    fn html(&self) -> Markup {
        let value = |name| self.query.get(name);
        html! {
            h1 { "History" }
            form.line role="search" {
                label { "Topic, or a partition such as orders-3"
                    input type="search" name="topic" value=[value("topic")];
                }
                label { "Partition"
                    input name="partition" type="number" min="0" value=[value("partition")];
                }
                label { "Broker" input name="broker" type="number" min="0" value=[value("broker")]; }
                button { "Show" }
            }
            div #live data-live {
                (table(&self.past.events))
                @if self.past.has_earlier {
                    p { a href=(self.query.with("limit", Some("1000"))) { "Earlier events" } }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_partition_is_understood() {
        let meant = |name: &str| partition_in(&HistoryOf::Topic(name.to_owned()));
        let partition =
            |topic: &str, it| HistoryOf::Partition(topic.to_owned(), PartitionIndex(it));
        assert_eq!(meant("orders-3"), Some(partition("orders", 3)));
        assert_eq!(meant("a-b-12 "), Some(partition("a-b", 12)));
        assert_eq!(meant("orders"), None);
        assert_eq!(meant("orders-x"), None);
        assert_eq!(partition_in(&HistoryOf::Everything), None);
    }
}
