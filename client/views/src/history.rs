//! What happened in the cluster: events as they are shown, and what to know about missing ones.

use ottla_client::{Client, ClientError, HistoryQuery, v1};
use serde::Serialize;

use crate::text::counted;
use crate::timestamp;

/// The past, oldest event first.
#[derive(Debug, Default, Serialize)]
pub struct Past {
    pub events: Vec<Event>,
    /// Earlier events were left out, because of the limit.
    pub has_earlier: bool,
    /// The time of the oldest event that the cluster still has, of any object.
    pub history_begins: Option<String>,
    /// An earlier time was asked for.
    #[serde(skip)]
    pub begins_late: bool,
    /// Parts of the time that are missing.
    pub gaps: Vec<Gap>,
}

/// Records that the answering controller did not see.
#[derive(Debug, Serialize)]
pub struct Gap {
    pub from: Option<String>,
    pub to: Option<String>,
    pub records: i64,
}

/// An event.
#[derive(Debug, Default, Serialize)]
pub struct Event {
    pub time: String,
    pub timestamp_ms: i64,
    pub metadata_offset: i64,
    /// `cluster`, `controller`, `broker`, `topic` or `partition`.
    pub kind: String,
    /// As people write it: `orders-3`, `broker 1`.
    pub object: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node_id: Option<i32>,
    /// The kind of the metadata record.
    pub record: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<String>,
    /// Who made the change, as `User:NAME`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub author: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause_broker_id: Option<i32>,
    pub text: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_before: Option<PartitionState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition_after: Option<PartitionState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker_before: Option<BrokerState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub broker_after: Option<BrokerState>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub setting: Option<Setting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub election: Option<Election>,
}

/// A partition at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct PartitionState {
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub elr: Vec<i32>,
}

/// A broker at one time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct BrokerState {
    pub fenced: bool,
    pub in_controlled_shutdown: bool,
    pub epoch: i64,
    pub version: String,
}

/// A setting and its values; absent for the default.
#[derive(Debug, Serialize)]
pub struct Setting {
    pub name: String,
    pub before: Option<String>,
    pub after: Option<String>,
}

/// How a controller became active.
#[derive(Debug, Serialize)]
pub struct Election {
    pub previous_id: Option<i32>,
    pub handed_over: bool,
    /// How long no controller was active; absent if it is unknown.
    pub without_ms: Option<i64>,
    /// At most so long.
    pub without_ms_max: Option<i64>,
}

impl From<v1::PartitionView> for PartitionState {
    fn from(view: v1::PartitionView) -> PartitionState {
        PartitionState {
            leader: view.leader_id,
            leader_epoch: view.leader_epoch,
            replicas: view.replicas,
            isr: view.isr,
            elr: view.elr,
        }
    }
}

impl From<v1::BrokerView> for BrokerState {
    fn from(view: v1::BrokerView) -> BrokerState {
        BrokerState {
            fenced: view.fenced,
            in_controlled_shutdown: view.in_controlled_shutdown,
            epoch: view.broker_epoch,
            version: view.version,
        }
    }
}

impl From<v1::HistoryEvent> for Event {
    fn from(event: v1::HistoryEvent) -> Event {
        let object = event.object.unwrap_or_default();
        let some = |text: String| Some(text).filter(|text| !text.is_empty());
        Event {
            time: timestamp::show(event.timestamp_ms),
            timestamp_ms: event.timestamp_ms,
            metadata_offset: event.offset,
            object: name(&object),
            kind: object.kind,
            topic: some(object.topic),
            partition: object.partition,
            node_id: object.node_id,
            record: event.record,
            cause: some(event.cause),
            author: some(event.author),
            cause_broker_id: event.cause_broker_id,
            text: event.text,
            partition_before: event.partition_before.map(Into::into),
            partition_after: event.partition_after.map(Into::into),
            broker_before: event.broker_before.map(Into::into),
            broker_after: event.broker_after.map(Into::into),
            setting: event.setting.map(|setting| Setting {
                name: setting.name,
                before: setting.before,
                after: setting.after,
            }),
            election: event.election.map(|election| Election {
                previous_id: election.previous_id,
                handed_over: election.handed_over,
                without_ms: election.without_ms,
                without_ms_max: election.without_ms_max,
            }),
        }
    }
}

fn name(object: &v1::HistoryObject) -> String {
    match (object.node_id, object.partition) {
        (Some(node), _) => format!("{} {node}", object.kind),
        (None, Some(partition)) => format!("{}-{partition}", object.topic),
        (None, None) if object.topic.is_empty() => object.kind.clone(),
        (None, None) => object.topic.clone(),
    }
}

/// Reads the latest events that the query asks for.
pub async fn read(client: &Client, query: HistoryQuery) -> Result<Past, ClientError> {
    let from = query.from;
    let query = HistoryQuery {
        newest_first: true,
        ..query
    };
    let history = client.admin().history(query).await?;
    let mut events: Vec<_> = history.events.into_iter().map(Event::from).collect();
    events.reverse();
    let gap = |gap: v1::HistoryGap| Gap {
        from: gap.from_ms.map(timestamp::show),
        to: gap.to_ms.map(timestamp::show),
        records: gap.end_offset - gap.first_offset,
    };
    Ok(Past {
        events,
        has_earlier: history.has_more,
        begins_late: !history.has_more
            && from
                .zip(history.begins)
                .is_some_and(|(from, begins)| from < begins),
        history_begins: history.begins.map(|begins| timestamp::show(begins.0)),
        gaps: history.gaps.into_iter().map(gap).collect(),
    })
}

impl Past {
    /// What is missing, in sentences.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::new();
        if self.has_earlier {
            let count = counted(self.events.len(), "event");
            remarks.push(format!(
                "only the last {count} are shown; --limit shows more"
            ));
        }
        if let Some(begins) = self.history_begins.as_ref().filter(|_| self.begins_late) {
            remarks.push(format!("the history begins at {begins}"));
        }
        for gap in &self.gaps {
            let records = counted(gap.records, "record");
            let when = match (&gap.from, &gap.to) {
                (Some(from), Some(to)) => format!("between {from} and {to}"),
                (None, Some(to)) => format!("before {to}"),
                (Some(from), None) => format!("after {from}"),
                (None, None) => "of that time".to_owned(),
            };
            remarks.push(format!(
                "{records} of the metadata {when} are missing in the history"
            ));
        }
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(kind: &str, topic: &str) -> v1::HistoryObject {
        v1::HistoryObject {
            kind: kind.to_owned(),
            topic: topic.to_owned(),
            ..v1::HistoryObject::default()
        }
    }

    #[test]
    fn objects_are_named_as_people_write_them() {
        let broker = v1::HistoryObject {
            node_id: Some(1),
            ..object("broker", "")
        };
        let partition = v1::HistoryObject {
            partition: Some(0),
            ..object("partition", "orders")
        };
        assert_eq!(name(&broker), "broker 1");
        assert_eq!(name(&partition), "orders-0");
        assert_eq!(name(&object("topic", "orders")), "orders");
        assert_eq!(name(&object("cluster", "")), "cluster");
    }

    #[test]
    fn an_event_without_details_has_no_empty_fields() {
        let event = Event::from(v1::HistoryEvent {
            object: Some(object("topic", "t")),
            record: "TopicDeleted".to_owned(),
            ..v1::HistoryEvent::default()
        });
        let json = serde_json::to_value(&event).unwrap();
        assert_eq!(json["time"], "1970-01-01T00:00:00Z");
        assert_eq!(json["topic"], "t");
        assert!(json.get("cause").is_none() && json.get("partition_after").is_none());
    }

    #[test]
    fn what_is_missing_is_said() {
        let whole = Past::default();
        assert!(whole.remarks().is_empty());
        let partial = Past {
            has_earlier: true,
            gaps: vec![Gap {
                from: Some("a".to_owned()),
                to: None,
                records: 3,
            }],
            ..Past::default()
        };
        let remarks = partial.remarks();
        assert_eq!(
            remarks[1],
            "3 records of the metadata after a are missing in the history"
        );
    }
}
