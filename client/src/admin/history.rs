//! The cluster's past: events, and the cluster as it was.

use ottla_model::{NodeId, PartitionIndex, TimestampMs};
use ottla_proto::v1;
use ottla_proto::v1::admin_service_client::AdminServiceClient;

use crate::client::Client;
use crate::error::ClientError;
use crate::retry::{Call, call_service};

/// The most events that one call asks for.
const PAGE_MAX: usize = 1_000;

/// What events are about.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum HistoryOf {
    /// Everything.
    #[default]
    Everything,
    /// The settings and features of the whole cluster.
    Cluster,
    /// The elections of the active controller.
    Elections,
    /// One controller.
    Controller(NodeId),
    /// One broker: its processes, and when it was fenced.
    Broker(NodeId),
    /// All topics that have or had this name, with their partitions.
    Topic(String),
    /// One partition of all topics that have or had this name.
    Partition(String, PartitionIndex),
}

/// Which events to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HistoryQuery {
    /// What the events are about.
    pub of: HistoryOf,
    /// Only events at or after this time.
    pub from: Option<TimestampMs>,
    /// Only events before this time.
    pub to: Option<TimestampMs>,
    /// The newest event first, instead of the oldest.
    pub newest_first: bool,
    /// The most events to return.
    pub limit: usize,
}

impl HistoryQuery {
    /// The latest hundred events, newest first.
    pub fn latest(of: HistoryOf) -> HistoryQuery {
        HistoryQuery {
            of,
            from: None,
            to: None,
            newest_first: true,
            limit: 100,
        }
    }
}

/// What happened in the cluster, as one controller knows it.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct History {
    /// The events, in the order that was asked for.
    pub events: Vec<v1::HistoryEvent>,
    /// Whether there are further events beyond the limit.
    pub has_more: bool,
    /// The time of the oldest event that is kept, of any object. Earlier ones were removed.
    pub begins: Option<TimestampMs>,
    /// Parts of the requested time that the controller does not know.
    pub gaps: Vec<v1::HistoryGap>,
}

fn object(of: HistoryOf) -> Option<v1::HistoryObject> {
    let named = |kind: &str| v1::HistoryObject {
        kind: kind.to_owned(),
        ..v1::HistoryObject::default()
    };
    Some(match of {
        HistoryOf::Everything => return None,
        HistoryOf::Cluster => named("cluster"),
        HistoryOf::Elections => named("controller"),
        HistoryOf::Controller(node) => v1::HistoryObject {
            node_id: Some(node.0),
            ..named("controller")
        },
        HistoryOf::Broker(node) => v1::HistoryObject {
            node_id: Some(node.0),
            ..named("broker")
        },
        HistoryOf::Topic(topic) => v1::HistoryObject {
            topic,
            ..named("topic")
        },
        HistoryOf::Partition(topic, partition) => v1::HistoryObject {
            topic,
            partition: Some(partition.0),
            ..named("partition")
        },
    })
}

pub(super) async fn history(client: &Client, query: HistoryQuery) -> Result<History, ClientError> {
    let mut request = v1::DescribeHistoryRequest {
        object: object(query.of),
        from_ms: query.from.map(|from| from.0),
        to_ms: query.to.map(|to| to.0),
        newest_first: query.newest_first,
        ..v1::DescribeHistoryRequest::default()
    };
    let mut history = History::default();
    loop {
        let left = query.limit.saturating_sub(history.events.len());
        request.limit = i32::try_from(left.clamp(1, PAGE_MAX)).unwrap_or(1);
        let call = Call::new(client, "reading the history");
        let page = call_service!(call, AdminServiceClient::describe_history, &request)?;
        history.begins = page.begins_ms.map(TimestampMs);
        for gap in page.gaps {
            if !history.gaps.contains(&gap) {
                history.gaps.push(gap);
            }
        }
        history.events.extend(page.events);
        // A token that does not move on would never end.
        let is_last = page.next_page_token.is_empty() || page.next_page_token == request.page_token;
        if is_last || history.events.len() >= query.limit {
            history.has_more = !is_last || history.events.len() > query.limit;
            history.events.truncate(query.limit);
            return Ok(history);
        }
        request.page_token = page.next_page_token;
    }
}

pub(super) async fn cluster_at(
    client: &Client,
    at: TimestampMs,
    topics: Vec<String>,
) -> Result<v1::DescribeClusterAtResponse, ClientError> {
    let request = v1::DescribeClusterAtRequest {
        timestamp_ms: at.0,
        topics,
    };
    let call = Call::new(client, "describing the cluster as it was");
    call_service!(call, AdminServiceClient::describe_cluster_at, &request)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_is_named_as_the_protocol_says() {
        assert_eq!(object(HistoryOf::Everything), None);
        let elections = object(HistoryOf::Elections).unwrap();
        assert_eq!(
            (elections.kind.as_str(), elections.node_id),
            ("controller", None)
        );
        let partition = HistoryOf::Partition("orders".to_owned(), PartitionIndex(3));
        let partition = object(partition).unwrap();
        assert_eq!(partition.kind, "partition");
        assert_eq!(
            (partition.topic.as_str(), partition.partition),
            ("orders", Some(3))
        );
    }
}
