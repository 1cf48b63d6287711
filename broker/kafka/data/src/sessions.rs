//! Incremental fetch sessions (KIP-227): a consumer names its partitions once, then only changes,
//! and gets only partitions with news. A session belongs to its connection and ends with it.

use std::collections::BTreeMap;

use ottla_kafka::messages::fetch::{FetchPartition, FetchRequest};
use ottla_kafka::{Id, Text};
use ottla_model::Offset;
use ottla_shell::env;
use parking_lot::Mutex;

/// The most partitions of a session. A larger request is served without one.
const PARTITIONS_MAX: usize = 20_000;
/// Kafka's errors of sessions.
pub const SESSION_NOT_FOUND: i16 = 70;
pub const INVALID_EPOCH: i16 = 71;

/// A partition of a session.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Key {
    pub topic: Text,
    pub id: Id,
    pub partition: i32,
}

/// What a consumer wants of a partition, and what it was told last.
#[derive(Debug, Clone)]
pub struct Entry {
    pub wanted: FetchPartition,
    /// The start and the end of the log as told last.
    told: Option<(Offset, Offset)>,
    /// When the partition last had records in a response. Those that had them longest ago come
    /// first, so that all get their turn.
    served: u64,
}

/// The session of a connection.
#[derive(Debug, Default)]
pub struct FetchSession(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// 0 while there is no session.
    id: i32,
    epoch: i32,
    entries: BTreeMap<Key, Entry>,
    responses: u64,
}

/// How a request is served.
#[derive(Debug)]
pub struct Plan {
    pub parts: Vec<(Key, FetchPartition)>,
    /// 0 without a session.
    pub session_id: i32,
    /// Whether partitions without news are left out of the response.
    pub is_incremental: bool,
}

fn wanted(request: &FetchRequest) -> impl Iterator<Item = (Key, FetchPartition)> + '_ {
    request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|partition| {
            let key = Key {
                topic: topic.topic.clone(),
                id: topic.topic_id,
                partition: partition.partition,
            };
            (key, partition.clone())
        })
    })
}

impl FetchSession {
    /// The partitions that a request asks for, with those of its session.
    ///
    /// # Errors
    /// Kafka's number for an unknown session or epoch. The client then begins a new session.
    pub fn plan(&self, request: &FetchRequest) -> Result<Plan, i16> {
        let mut state = self.0.lock();
        let is_full = matches!(request.session_epoch, -1 | 0);
        if is_full {
            // A full request ends the session before it.
            *state = State::default();
            let parts: Vec<_> = wanted(request).collect();
            if request.session_epoch == 0 && parts.len() <= PARTITIONS_MAX {
                state.id = env::random_range(1..=i32::MAX);
                state.epoch = 1;
                state.add(parts.iter().cloned());
            }
            return Ok(Plan {
                parts,
                session_id: state.id,
                is_incremental: false,
            });
        }
        if state.id == 0 || state.id != request.session_id {
            return Err(SESSION_NOT_FOUND);
        }
        if state.epoch != request.session_epoch {
            return Err(INVALID_EPOCH);
        }
        // After the largest epoch comes 1, because 0 begins a session.
        state.epoch = state.epoch.checked_add(1).unwrap_or(1);
        for topic in &request.forgotten_topics {
            for partition in &topic.partitions {
                state.entries.remove(&Key {
                    topic: topic.topic.clone(),
                    id: topic.topic_id,
                    partition: *partition,
                });
            }
        }
        state.add(wanted(request));
        if state.entries.len() > PARTITIONS_MAX {
            *state = State::default();
            return Err(SESSION_NOT_FOUND);
        }
        let mut parts: Vec<_> = state.entries.iter().collect();
        parts.sort_by_key(|(_, entry)| entry.served);
        let parts = parts.into_iter();
        let parts = parts.map(|(key, entry)| (key.clone(), entry.wanted.clone()));
        Ok(Plan {
            parts: parts.collect(),
            session_id: state.id,
            is_incremental: true,
        })
    }

    /// Notes what a response says of a partition. Returns whether that is news.
    pub fn tell(&self, key: &Key, start: Offset, end: Offset, has_records: bool) -> bool {
        let mut state = self.0.lock();
        state.responses += 1;
        let now = state.responses;
        let Some(entry) = state.entries.get_mut(key) else {
            return true;
        };
        if has_records {
            entry.served = now;
        }
        entry.told.replace((start, end)) != Some((start, end)) || has_records
    }

    /// Forgets what was said of a partition, because its last response was an error.
    pub fn failed(&self, key: &Key) {
        if let Some(entry) = self.0.lock().entries.get_mut(key) {
            entry.told = None;
        }
    }
}

impl State {
    fn add(&mut self, parts: impl Iterator<Item = (Key, FetchPartition)>) {
        for (key, wanted) in parts {
            let known = self.entries.get_mut(&key);
            if let Some(entry) = known {
                entry.wanted = wanted;
                continue;
            }
            let entry = Entry {
                wanted,
                told: None,
                served: 0,
            };
            self.entries.insert(key, entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_kafka::messages::fetch::{FetchTopic, ForgottenTopic};

    use super::*;

    fn request(session: (i32, i32), partitions: &[(i32, i64)]) -> FetchRequest {
        let partitions = partitions.iter().map(|(partition, offset)| FetchPartition {
            partition: *partition,
            fetch_offset: *offset,
            ..FetchPartition::default()
        });
        FetchRequest {
            session_id: session.0,
            session_epoch: session.1,
            topics: vec![FetchTopic {
                topic: Text::from_static("t"),
                partitions: partitions.collect(),
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        }
    }

    fn offsets(plan: &Plan) -> Vec<(i32, i64)> {
        let parts = plan.parts.iter();
        parts
            .map(|(key, wanted)| (key.partition, wanted.fetch_offset))
            .collect()
    }

    #[test]
    fn a_session_remembers_partitions_and_starts_with_those_that_waited_longest() {
        let session = FetchSession::default();
        let full = session
            .plan(&request((0, 0), &[(0, 5), (1, 6), (2, 7)]))
            .unwrap();
        assert!(full.session_id > 0 && !full.is_incremental);
        let id = full.session_id;
        let (start, end) = (Offset(0), Offset(9));
        assert!(session.tell(&full.parts[0].0, start, end, true));
        assert!(session.tell(&full.parts[1].0, start, end, false));
        assert!(
            !session.tell(&full.parts[1].0, start, end, false),
            "no news"
        );

        let mut next = request((id, 1), &[(0, 8)]);
        next.forgotten_topics = vec![ForgottenTopic {
            topic: Text::from_static("t"),
            partitions: vec![2],
            ..ForgottenTopic::default()
        }];
        let next = session.plan(&next).unwrap();
        assert_eq!(offsets(&next), [(1, 6), (0, 8)]);
        assert_eq!(
            session.plan(&request((id, 1), &[])).unwrap_err(),
            INVALID_EPOCH
        );
        assert_eq!(
            session.plan(&request((id + 1, 2), &[])).unwrap_err(),
            SESSION_NOT_FOUND
        );
    }

    #[test]
    fn a_client_without_sessions_names_its_partitions_each_time() {
        let session = FetchSession::default();
        for _ in 0..2 {
            let plan = session.plan(&request((0, -1), &[(0, 5)])).unwrap();
            assert_eq!((plan.session_id, offsets(&plan)), (0, vec![(0, 5)]));
        }
    }
}
