//! The share sessions of a broker: which partitions each of Kafka's consumers reads here. A session
//! numbers its requests, and ends with the connection that opened it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_model::{ErrorCode, TopicIdPartition};

use crate::groups::Name;

/// The epoch of a request that opens a session, or replaces one.
pub const OPENS_SESSION: i32 = 0;
pub const CLOSES_SESSION: i32 = -1;
/// A consumer needs one session on its connection.
const SESSIONS_PER_CONNECTION_MAX: usize = 100;
/// The most partitions in all sessions.
const PARTITIONS_MAX: usize = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SessionKey {
    pub group: Name,
    pub member: Name,
}

/// What a request does to its session.
#[derive(Debug, Default)]
pub struct SessionUpdate<'a> {
    pub connection: u64,
    pub epoch: i32,
    pub added: &'a [TopicIdPartition],
    pub forgotten: &'a [TopicIdPartition],
}

#[derive(Debug)]
struct Session {
    connection: u64,
    next_epoch: i32,
    partitions: Arc<BTreeSet<TopicIdPartition>>,
}

#[derive(Debug, Default)]
pub struct Sessions {
    all: BTreeMap<SessionKey, Session>,
    partitions: usize,
}

impl Sessions {
    pub fn count(&self) -> usize {
        self.all.len()
    }

    /// Returns the session's partitions; none if the request closes it.
    pub fn update(
        &mut self,
        key: &SessionKey,
        update: &SessionUpdate<'_>,
        sessions_max: usize,
    ) -> Result<Arc<BTreeSet<TopicIdPartition>>, ErrorCode> {
        let before = (self.all.len(), self.partitions);
        let updated = self.apply(key, update, sessions_max);
        // Most requests only raise their session's epoch, and need no scan of all sessions.
        if before != (self.all.len(), self.partitions) {
            self.check_invariants();
        }
        updated
    }

    fn apply(
        &mut self,
        key: &SessionKey,
        update: &SessionUpdate<'_>,
        sessions_max: usize,
    ) -> Result<Arc<BTreeSet<TopicIdPartition>>, ErrorCode> {
        if self.partitions + update.added.len() > PARTITIONS_MAX && update.epoch != CLOSES_SESSION {
            return Err(ErrorCode::ShareSessionLimitReached);
        }
        if update.epoch == OPENS_SESSION {
            self.remove(key);
            let of_connection = self
                .all
                .values()
                .filter(|it| it.connection == update.connection);
            if self.all.len() >= sessions_max
                || of_connection.count() >= SESSIONS_PER_CONNECTION_MAX
            {
                return Err(ErrorCode::ShareSessionLimitReached);
            }
            let session = Session {
                connection: update.connection,
                next_epoch: OPENS_SESSION,
                partitions: Arc::default(),
            };
            self.all.insert(key.clone(), session);
        }
        let session = self
            .all
            .get_mut(key)
            .ok_or(ErrorCode::ShareSessionNotFound)?;
        if update.epoch == CLOSES_SESSION {
            self.remove(key);
            return Ok(Arc::default());
        }
        if update.epoch != session.next_epoch {
            return Err(ErrorCode::InvalidShareSessionEpoch);
        }
        session.next_epoch = update.epoch.checked_add(1).unwrap_or(1);
        session.connection = update.connection;
        if !update.forgotten.is_empty()
            || update
                .added
                .iter()
                .any(|it| !session.partitions.contains(it))
        {
            let partitions = Arc::make_mut(&mut session.partitions);
            self.partitions -= partitions.len();
            partitions.extend(update.added);
            for id in update.forgotten {
                partitions.remove(id);
            }
            self.partitions += partitions.len();
        }
        Ok(Arc::clone(&session.partitions))
    }

    pub fn is_open(&self, key: &SessionKey, connection: u64) -> bool {
        self.all
            .get(key)
            .is_some_and(|it| it.connection == connection)
    }

    /// Ends the sessions of a closed connection, but none that has moved to another one.
    pub fn disconnect(&mut self, connection: u64) -> Vec<SessionKey> {
        let ended = self
            .all
            .iter()
            .filter(|(_, it)| it.connection == connection);
        let ended = Vec::from_iter(ended.map(|(key, _)| key.clone()));
        ended.iter().for_each(|key| self.remove(key));
        self.check_invariants();
        ended
    }

    fn check_invariants(&self) {
        let partitions = self.partitions;
        assert!(partitions <= PARTITIONS_MAX, "{partitions} partitions");
        let counts = self.all.values().map(|session| session.partitions.len());
        debug_assert_eq!(counts.sum::<usize>(), partitions);
    }

    fn remove(&mut self, key: &SessionKey) {
        self.partitions -= self.all.remove(key).map_or(0, |it| it.partitions.len());
    }
}
