//! Share groups: where they start in each partition, and which records are in flight.

use std::collections::BTreeMap;

use ottla_client::v1::in_flight_records::State as WireState;
use ottla_client::{Client, ClientError, OffsetSpec, v1};
use ottla_model::ErrorCode;
use ottla_model::config::{ClusterConfig, TopicConfig};
use ottla_model::dead_letter::check_dead_letter_topic;
use serde::Serialize;

use super::describe::Partition;
use super::partitions::{self, At};
use crate::clock::now_ms;

/// The `protocol` of a share group.
pub const PROTOCOL: &str = "share";

/// How far a share group is in a partition.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct Progress {
    /// All records below are finished. Absent until the first fetch has chosen it.
    pub start_offset: Option<i64>,
    pub in_flight: Vec<InFlight>,
    /// Why dead letters cannot be written.
    pub dead_letter_error: Option<String>,
}

/// Consecutive records that were delivered and are not finished.
#[derive(Debug, PartialEq, Serialize)]
pub struct InFlight {
    pub first_offset: i64,
    pub last_offset: i64,
    pub state: State,
    pub delivery_count: i32,
    /// Who holds them, since when, and for how long by now.
    pub member: Option<String>,
    pub acquired_at_ms: Option<i64>,
    pub held_ms: Option<i64>,
    /// The time until the lock expires, or the back-off ends.
    pub remaining_ms: Option<i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    Acquired,
    Available,
    /// Available once the back-off ends.
    BackOff,
    /// Their dead letters are not committed yet.
    Archiving,
    /// A state of a later version.
    Unknown,
}

impl State {
    pub fn text(self) -> &'static str {
        match self {
            State::Acquired => "acquired",
            State::Available => "available",
            State::BackOff => "in back-off",
            State::Archiving => "awaiting dead letter",
            State::Unknown => "unknown",
        }
    }
}

impl InFlight {
    fn of(records: v1::InFlightRecords, now_ms: i64) -> InFlight {
        let state = match records.state() {
            WireState::Acquired => State::Acquired,
            WireState::Available if records.remaining_ms > 0 => State::BackOff,
            WireState::Available => State::Available,
            WireState::Archiving => State::Archiving,
            WireState::Unspecified => State::Unknown,
        };
        let acquired_at_ms = (state == State::Acquired).then_some(records.acquired_at_ms);
        let has_timer = matches!(state, State::Acquired | State::BackOff);
        InFlight {
            first_offset: records.first_offset,
            last_offset: records.last_offset,
            state,
            delivery_count: records.delivery_count,
            member: Some(records.member).filter(|member| !member.is_empty()),
            acquired_at_ms,
            held_ms: acquired_at_ms.map(|since| (now_ms - since).max(0)),
            remaining_ms: has_timer.then_some(records.remaining_ms),
        }
    }

    /// The offsets as `7` or `7-9`.
    pub fn offsets(&self) -> String {
        match self.first_offset == self.last_offset {
            true => self.first_offset.to_string(),
            false => format!("{}-{}", self.first_offset, self.last_offset),
        }
    }
}

impl Progress {
    /// The number of records in a state.
    pub fn count(&self, state: State) -> i64 {
        let ranges = self.in_flight.iter().filter(|it| it.state == state);
        ranges.map(|it| it.last_offset - it.first_offset + 1).sum()
    }
}

/// Describes a group, if it is a share group.
pub async fn find(
    client: &Client,
    group: &str,
) -> Result<Option<v1::DescribeShareGroupResponse>, ClientError> {
    match client.groups().describe_share(group).await {
        Ok(found) => Ok(Some(found)),
        Err(error) => match error.code() {
            Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => Ok(None),
            _ => Err(error),
        },
    }
}

/// Why a topic cannot take dead letters now. Also `None` if the settings cannot be read.
pub async fn dead_letter_topic_problem(client: &Client, topic: &str) -> Option<String> {
    fn pairs(configs: &[v1::DescribedConfig]) -> impl Iterator<Item = (&str, &str)> {
        configs.iter().map(|it| (&*it.name, &*it.value))
    }
    let config = match client.admin().describe_topic(topic).await {
        Ok(found) if found.configs.is_empty() => return None,
        Ok(found) => Some(TopicConfig::resolve(pairs(&found.configs))),
        Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => None,
        Err(_) => return None,
    };
    let cluster = client.admin().cluster_configs().await.ok()?;
    let cluster = ClusterConfig::resolve(pairs(&cluster));
    check_dead_letter_topic(topic, "", config.as_ref(), &cluster).err()
}

/// The start offsets that a group has.
pub fn start_offsets(group: &v1::DescribeShareGroupResponse) -> BTreeMap<At, i64> {
    let partitions = group.partitions.iter();
    let starts = partitions.filter_map(|it| Some((at(it), it.start_offset?)));
    starts.collect()
}

/// The unfinished records of all partitions with a start offset. `None` if a leader did not answer.
pub fn lag(partitions: &[v1::SharePartition]) -> Option<i64> {
    let started = partitions.iter().filter(|it| it.start_offset.is_some());
    started.map(|it| it.lag).sum()
}

pub(super) fn at(partition: &v1::SharePartition) -> At {
    (partition.topic.clone(), partition.partition)
}

pub(super) async fn partitions(
    client: &Client,
    group: &str,
) -> Result<Vec<Partition>, ClientError> {
    let found = client.groups().describe_share(group).await?.partitions;
    let now_ms = now_ms();
    let all: Vec<At> = found.iter().map(at).collect();
    let ends = partitions::find(client, &all, OffsetSpec::Latest).await;
    let described = found.into_iter().map(|it| Partition {
        end: ends.get(&at(&it)).copied().flatten(),
        topic: it.topic,
        partition: it.partition,
        lag: it.lag,
        share: Some(Progress {
            start_offset: it.start_offset,
            in_flight: (it.in_flight.into_iter().map(|it| InFlight::of(it, now_ms))).collect(),
            dead_letter_error: Some(it.dead_letter_error).filter(|error| !error.is_empty()),
        }),
        ..Partition::default()
    });
    Ok(described.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_locks_and_back_offs_have_a_time() {
        let shown = |state: WireState, remaining_ms| {
            let records = v1::InFlightRecords {
                state: state.into(),
                acquired_at_ms: 400,
                remaining_ms,
                ..v1::InFlightRecords::default()
            };
            let shown = InFlight::of(records, 1_000);
            (shown.state, shown.held_ms, shown.remaining_ms)
        };
        assert_eq!(
            shown(WireState::Acquired, 9),
            (State::Acquired, Some(600), Some(9))
        );
        assert_eq!(
            shown(WireState::Available, 9),
            (State::BackOff, None, Some(9))
        );
        assert_eq!(
            shown(WireState::Available, 0),
            (State::Available, None, None)
        );
        assert_eq!(
            shown(WireState::Archiving, 0),
            (State::Archiving, None, None)
        );
    }

    #[test]
    fn the_lag_is_unknown_if_a_leader_is_silent_but_not_for_an_unread_partition() {
        let partition = |start_offset, lag| v1::SharePartition {
            start_offset,
            lag,
            ..v1::SharePartition::default()
        };
        let (read, unread) = (partition(Some(2), Some(3)), partition(None, None));
        assert_eq!(lag(&[read.clone(), unread]), Some(3));
        assert_eq!(lag(&[read, partition(Some(2), None)]), None);
    }
}
