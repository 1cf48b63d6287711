//! The groups of a cluster that are behind, the longest delay first. Their coordinators name the
//! candidates, and the records that these groups have to read next tell since when they wait.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_client::{Client, v1};
use serde::Serialize;

use super::oldest;
use super::partitions::At;
use crate::clock::now_ms;
use crate::everywhere::{self, Silent};

/// Groups commit every few seconds, so a shorter delay is no news.
const DELAY_MIN_MS: i64 = 15_000;
/// How many groups are looked at closely.
const CANDIDATES: usize = 20;
/// How long coordinators may take.
const COORDINATOR_PATIENCE: Duration = Duration::from_secs(1);
/// How long it may take to read the records. It does not wait for a new leader.
const RECORD_PATIENCE: Duration = Duration::from_millis(500);

/// A group that is behind.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Late {
    pub group: String,
    /// For how long the oldest record that it has not read has waited.
    pub lag_ms: i64,
    /// Records that it has not read, in all partitions.
    pub lag: i64,
    /// Where the oldest of them is.
    pub topic: String,
    pub partition: i32,
    pub offset: i64,
}

/// The groups that are behind.
#[derive(Debug, Clone, Default, Serialize)]
pub struct Behind {
    pub groups: Vec<Late>,
    /// Brokers whose groups are missing.
    pub silent: Vec<Silent>,
    /// When the records at which groups are were written. Records do not change, so each is read
    /// once.
    #[serde(skip)]
    written: BTreeMap<Place, i64>,
}

/// A partition and an offset.
type Place = (At, i64);

/// Finds the groups that are behind now. `before` is what was found the last time.
pub async fn find(client: &Client, before: Option<&Behind>) -> Behind {
    let groups = &client.groups();
    let ask = |broker| async move { groups.lags(broker).await };
    let (answers, silent) = everywhere::ask(client, COORDINATOR_PATIENCE, ask).await;
    let candidates = candidates(answers.into_iter().flat_map(|(_, lags)| lags));
    let known = |place: &Place| before.and_then(|before| before.written.get(place)).copied();
    let places = candidates.iter().map(|(_, place)| place);
    let (mut written, mut unknown) = (BTreeMap::new(), Vec::new());
    for place in places {
        match known(place) {
            Some(time) => drop(written.insert(place.clone(), time)),
            None => unknown.push(place.clone()),
        }
    }
    written.extend(read(client, unknown).await);
    Behind {
        groups: late(&candidates, &written, now_ms()),
        silent,
        written,
    }
}

/// The groups with the longest delay, with the records at which they are.
fn candidates(lags: impl Iterator<Item = v1::GroupLag>) -> Vec<(v1::GroupLag, Place)> {
    let placed = lags.filter_map(|lag| {
        let oldest = lag.oldest.as_ref()?;
        let place = ((oldest.topic.clone(), oldest.partition), lag.oldest_offset);
        Some((lag, place))
    });
    let mut candidates: Vec<_> = placed.collect();
    candidates.sort_by_key(|(lag, _)| std::cmp::Reverse((lag.waiting_ms, lag.records)));
    candidates.truncate(CANDIDATES);
    candidates
}

/// When records were written. Those that cannot be read in time are missing.
async fn read(client: &Client, places: Vec<Place>) -> BTreeMap<Place, i64> {
    // One offset of each partition is read at a time.
    let mut rounds: Vec<BTreeMap<At, i64>> = Vec::new();
    for (at, offset) in places {
        let is_free =
            |round: &&mut BTreeMap<At, i64>| round.get(&at).is_none_or(|it| *it == offset);
        match rounds.iter_mut().find(is_free) {
            Some(round) => drop(round.insert(at, offset)),
            None => rounds.push([(at, offset)].into()),
        }
    }
    let reading = rounds.into_iter().map(|round| async move {
        let times = oldest::timestamps(client, round.clone(), RECORD_PATIENCE).await;
        let places = times.into_iter();
        places
            .filter_map(|(at, time)| Some(((at.clone(), *round.get(&at)?), time)))
            .collect::<Vec<_>>()
    });
    let read = futures::future::join_all(reading).await;
    read.into_iter().flatten().collect()
}

fn late(
    candidates: &[(v1::GroupLag, Place)],
    written: &BTreeMap<Place, i64>,
    now_ms: i64,
) -> Vec<Late> {
    let late = candidates.iter().map(|(lag, place)| {
        let ((topic, partition), offset) = place.clone();
        Late {
            group: lag.group.clone(),
            // Without the record, what the coordinator has seen is a lower bound.
            lag_ms: written
                .get(place)
                .map_or(lag.waiting_ms, |written| now_ms - written),
            lag: lag.records,
            topic,
            partition,
            offset,
        }
    });
    let mut late: Vec<_> = late.filter(|it| it.lag_ms >= DELAY_MIN_MS).collect();
    late.sort_by(|a, b| (b.lag_ms, &a.group).cmp(&(a.lag_ms, &b.group)));
    late
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lag(group: &str, records: i64, waiting_ms: i64, offset: i64) -> v1::GroupLag {
        v1::GroupLag {
            group: group.to_owned(),
            records,
            waiting_ms,
            oldest: Some(v1::TopicPartition {
                topic: "t".to_owned(),
                ..v1::TopicPartition::default()
            }),
            oldest_offset: offset,
        }
    }

    #[test]
    fn groups_are_late_by_the_age_of_the_record_that_they_read_next() {
        // All brokers have only begun to look.
        let lags = [
            lag("busy", 1_000, 3_000, 90),
            lag("stuck", 2, 3_000, 5),
            lag("unreadable", 1, 20_000, 7),
            lag("just-now", 1, 100, 95),
        ];
        let candidates = candidates(lags.into_iter());
        let at = |offset| (("t".to_owned(), 0), offset);
        let now = 10_000_000;
        let written = [(at(90), now - 4_000), (at(5), now - 3_600_000)].into();
        let late = late(&candidates, &written, now);
        let delays: Vec<_> = late
            .iter()
            .map(|it| (it.group.as_str(), it.lag_ms))
            .collect();
        assert_eq!(delays, [("stuck", 3_600_000), ("unreadable", 20_000)]);
    }

    #[test]
    fn the_longest_delays_are_looked_at() {
        let lags = (0..1_000).map(|n| lag(&n.to_string(), n % 7, n, 0));
        let candidates = candidates(lags);
        assert_eq!(candidates.len(), CANDIDATES);
        assert!(candidates.iter().all(|(lag, _)| lag.waiting_ms >= 980));
    }
}
