//! Metrics over time, gathered from the brokers. Each keeps its own part for 24 hours.

mod combine;

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use ottla_client::v1::describe_time_series_request::Scope as WireScope;
use ottla_client::{BrokerTarget, Client, ClientError, HistoryOf, HistoryQuery, v1};
use ottla_model::{ErrorCode, NodeId, TimestampMs};
use serde::Serialize;
use tokio::time::timeout;

use crate::clock::now_ms;
use crate::everywhere::Silent;
use combine::Part;

/// How long a broker or a controller may take. A slower one is reported as missing.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The most elections of a controller that are marked.
const ELECTIONS_MAX: usize = 100;

/// What series are about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Scope {
    Cluster,
    Broker(i32),
    Topic(String),
    Group(String),
}

/// How far series go back.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Range {
    #[default]
    FiveMinutes,
    Hour,
    Day,
}

impl Range {
    pub const ALL: [Range; 3] = [Range::FiveMinutes, Range::Hour, Range::Day];

    pub fn name(self) -> &'static str {
        match self {
            Range::FiveMinutes => "5m",
            Range::Hour => "1h",
            Range::Day => "24h",
        }
    }

    /// Its length, and the step that brokers have for it, in seconds.
    fn seconds(self) -> (u32, u32) {
        match self {
            Range::FiveMinutes => (300, 5),
            Range::Hour => (3_600, 60),
            Range::Day => (86_400, 900),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Metric {
    BytesInPerSecond,
    BytesOutPerSecond,
    RecordsInPerSecond,
    ProduceMeanMs,
    /// The highest of any broker and any five seconds in the step.
    ProduceP99Ms,
    DiskBytes,
    LagRecords,
    LagSeconds,
    RecordsCommittedPerSecond,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum MarkKind {
    ControllerElection,
    LeaderElection,
    Reassignment,
    Rebalance,
}

/// Something that happened within one step.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Mark {
    pub step: usize,
    /// Exact for the election of a controller, otherwise the start of the step.
    pub timestamp_ms: i64,
    pub kind: MarkKind,
    pub text: String,
}

/// Series over the same steps, the oldest first.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TimeSeries {
    /// When the first step began.
    pub start_ms: i64,
    pub step_ms: i64,
    pub steps: usize,
    /// `None` for a step without a value. A metric without any value is left out.
    pub series: BTreeMap<Metric, Vec<Option<f64>>>,
    /// The oldest first.
    pub marks: Vec<Mark>,
    /// Brokers whose part is missing altogether.
    pub missing: Vec<Silent>,
    /// What else is missing, in sentences.
    pub notes: Vec<String>,
}

impl TimeSeries {
    /// Empty if the metric has no value.
    pub fn values(&self, metric: Metric) -> &[Option<f64>] {
        self.series.get(&metric).map_or(&[], Vec::as_slice)
    }

    pub fn start_of(&self, step: usize) -> i64 {
        self.start_ms + self.step_ms * step as i64
    }
}

/// The series of a scope. What cannot be had is named in the result.
///
/// # Errors
/// Only if no broker answers and one refuses the scope: it is unknown, or ACLs deny it.
pub async fn read(client: &Client, scope: &Scope, range: Range) -> Result<TimeSeries, ClientError> {
    let (answers, elections) =
        tokio::join!(ask_brokers(client, scope, range), elections(client, range));
    let (mut parts, mut missing, mut refusal) = (Vec::new(), Vec::new(), None);
    for (broker, answer) in answers {
        match answer {
            Ok(part) => parts.push(part),
            Err(Failed::Silent(reason)) => missing.push(Silent {
                broker,
                reason: reason.to_owned(),
            }),
            Err(Failed::Call(error)) => {
                let reason = error.to_string();
                missing.push(Silent { broker, reason });
                refusal = Some(error).filter(refuses_scope).or(refusal);
            }
        }
    }
    if let Some(refusal) = refusal.filter(|_| parts.is_empty()) {
        return Err(refusal);
    }
    let mut series = combine::combine(now_ms(), range, &parts);
    if !missing.is_empty() {
        combine::drop_zeros_before(&mut series, usize::MAX);
    }
    series.missing = missing;
    match elections {
        Some(elections) => combine::mark_elections(&mut series, elections),
        None => {
            let note = "Controller elections are not marked: the metadata history is unavailable.";
            series.notes.push(note.to_owned());
        }
    }
    Ok(series)
}

fn refuses_scope(error: &ClientError) -> bool {
    matches!(
        error.code(),
        Some(
            ErrorCode::UnknownTopicOrPartition
                | ErrorCode::InvalidTopic
                | ErrorCode::TopicAuthorizationFailed
                | ErrorCode::GroupAuthorizationFailed
        )
    )
}

enum Failed {
    Silent(&'static str),
    Call(ClientError),
}

async fn ask_brokers(
    client: &Client,
    scope: &Scope,
    range: Range,
) -> Vec<(i32, Result<Part, Failed>)> {
    let request = v1::DescribeTimeSeriesRequest {
        range_seconds: range.seconds().0,
        scope: match scope {
            Scope::Cluster | Scope::Broker(_) => None,
            Scope::Topic(name) => Some(WireScope::Topic(name.clone())),
            Scope::Group(name) => Some(WireScope::Group(name.clone())),
        },
    };
    let (cluster, operations) = (client.cluster(), client.operations());
    let ask = async |node: NodeId, is_fenced: bool| {
        if is_fenced {
            return Err(Failed::Silent("it is fenced"));
        }
        let call = operations.time_series(BrokerTarget::Node(node), &request);
        let answer = timeout(TIMEOUT, call).await;
        let answer = answer.map_err(|_| Failed::Silent("no answer in time"))?;
        Ok(Part {
            broker: node.0,
            response: answer.map_err(Failed::Call)?,
            received_ms: now_ms(),
        })
    };
    let mut asked = Vec::new();
    for broker in cluster.brokers.values() {
        let (node, answer) = (broker.node_id, ask(broker.node_id, broker.fenced));
        if !matches!(scope, Scope::Broker(id) if *id != node.0) {
            asked.push(async move { (node.0, answer.await) });
        }
    }
    join_all(asked).await
}

/// The elections of controllers; none for a user who may not describe the cluster.
async fn elections(client: &Client, range: Range) -> Option<Vec<v1::HistoryEvent>> {
    let (length, step) = range.seconds();
    let query = HistoryQuery {
        from: Some(TimestampMs(now_ms() - i64::from(length + 2 * step) * 1_000)),
        limit: ELECTIONS_MAX,
        ..HistoryQuery::latest(HistoryOf::Elections)
    };
    match timeout(TIMEOUT, client.admin().history(query)).await.ok()? {
        Ok(history) => Some(history.events),
        Err(error) => (error.code() == Some(ErrorCode::ClusterAuthorizationFailed)).then(Vec::new),
    }
}
