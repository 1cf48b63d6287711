//! Offsets that are committed with a producer's transaction. They count once that is committed.

use std::collections::{BTreeMap, BTreeSet};

use ottla_model::batch::{Ending, Marker};
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};

use super::effects::Effects;
use super::record::{CommittedOffset, Name, Record};
use super::request::{Commit, NamedPartitions};
use super::{Context, Groups, ListedOffset};
use crate::partition::Confirmed;

/// How the records of a step are written, if a transaction is concerned.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InTransaction {
    /// Offsets, as a part of a producer's transaction.
    Offsets(TransactionPart),
    /// The marker with which a transaction ends.
    End { marker: Marker, transaction: i64 },
}

/// A transaction that offsets belong to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TransactionPart {
    pub producer: ProducerId,
    pub epoch: ProducerEpoch,
    pub confirmed: Option<Confirmed>,
}

/// A group, a topic and a partition.
type Key = (Name, Name, i32);

/// The offsets of open transactions. Of two commits for a partition, the later one in the log
/// holds, whichever transaction ends last: that is the one that compaction keeps.
#[derive(Debug, Clone, Default)]
pub(super) struct Unstable {
    /// In the order of the log, and all later than the committed offset. No list is empty.
    offsets: BTreeMap<Key, Vec<(ProducerId, CommittedOffset)>>,
    keys: BTreeMap<ProducerId, BTreeSet<Key>>,
}

impl Unstable {
    pub(super) fn has(&self, group: &Name, topic: &Name, partition: i32) -> bool {
        self.offsets
            .contains_key(&(group.clone(), topic.clone(), partition))
    }

    /// The topics and partitions of a group.
    pub(super) fn of(&self, group: &Name) -> impl Iterator<Item = (Name, i32)> {
        let from = self
            .offsets
            .range((group.clone(), Name::default(), i32::MIN)..);
        from.take_while(move |((of, ..), _)| of == group)
            .map(|((_, topic, partition), _)| (topic.clone(), *partition))
    }

    /// Each offset with its group, topic and partition.
    pub(super) fn iter_mut(
        &mut self,
    ) -> impl Iterator<Item = (&Name, &Name, i32, &mut CommittedOffset)> {
        self.offsets
            .iter_mut()
            .flat_map(|((group, topic, partition), pending)| {
                pending
                    .iter_mut()
                    .map(move |(_, value)| (group, topic, *partition, value))
            })
    }

    /// An offset was committed or deleted outside of a transaction.
    pub(super) fn supersede(&mut self, group: &Name, topic: &Name, partition: i32) {
        self.offsets
            .remove(&(group.clone(), topic.clone(), partition));
    }

    fn add(&mut self, producer: ProducerId, key: Key, value: CommittedOffset) {
        let pending = self.offsets.entry(key.clone()).or_default();
        pending.retain(|(of, _)| *of != producer);
        pending.push((producer, value));
        self.keys.entry(producer).or_default().insert(key);
    }

    /// Ends a transaction, and returns the offsets that hold from now on.
    fn end(&mut self, producer: ProducerId, ending: Ending) -> Vec<(Key, CommittedOffset)> {
        let mut committed = Vec::new();
        for key in self.keys.remove(&producer).unwrap_or_default() {
            let mut pending = self.offsets.remove(&key).unwrap_or_default();
            if let Some(at) = pending.iter().position(|(of, _)| *of == producer) {
                let (_, value) = pending.remove(at);
                if ending == Ending::Committed {
                    pending.drain(..at);
                    committed.push((key.clone(), value));
                }
            }
            if !pending.is_empty() {
                self.offsets.insert(key, pending);
            }
        }
        committed
    }
}

impl Groups {
    /// Applies a record about a transaction.
    pub(super) fn replay_transaction(&mut self, record: &Record) {
        match record {
            Record::Unstable {
                producer,
                group,
                topic,
                partition,
                value,
            } => {
                let key = (group.clone(), topic.clone(), *partition);
                self.committed_topics
                    .insert((topic.clone(), value.topic_id));
                self.unstable.add(*producer, key, value.clone());
            }
            Record::Ended { producer, ending } => {
                for ((group, topic, partition), value) in self.unstable.end(*producer, *ending) {
                    self.offsets.set(&group, &topic, partition, Some(value));
                }
            }
            _ => {}
        }
    }

    /// Commits offsets with a producer's transaction.
    pub fn commit_in_transaction(
        &mut self,
        context: &Context<'_>,
        part: TransactionPart,
        commit: &Commit,
        effects: &mut Effects,
    ) -> Vec<Result<(), ErrorCode>> {
        if let Err(code) = self.check_commit(context, commit, true) {
            return commit.refused(context, code);
        }
        if commit
            .offsets
            .iter()
            .any(|it| self.is_acknowledged(commit, it))
        {
            return commit.refused(context, ErrorCode::InvalidRecordState);
        }
        effects.in_transaction = Some(InTransaction::Offsets(part));
        let results = commit.offsets.iter().map(|new| {
            let value = new.checked(context)?;
            let record = Record::Unstable {
                producer: part.producer,
                group: commit.at.group.clone(),
                topic: new.topic.clone(),
                partition: new.partition,
                value,
            };
            self.replay(&record);
            effects.record(record);
            Ok(())
        });
        results.collect()
    }

    /// Ends a producer's transaction.
    pub fn end_transaction(&mut self, marker: Marker, transaction: i64, effects: &mut Effects) {
        let record = Record::Ended {
            producer: marker.producer_id,
            ending: marker.ending,
        };
        self.replay(&record);
        effects.record(record);
        effects.in_transaction = Some(InTransaction::End {
            marker,
            transaction,
        });
    }

    /// The committed offsets as [`Groups::offsets`] has them. Those that an open transaction may
    /// change are errors: each by itself, because Kafka's clients only wait for those, or the whole
    /// list if nothing was asked for by name.
    pub fn stable_offsets(
        &self,
        group: &str,
        member: Option<(&Name, i32)>,
        wanted: Option<&NamedPartitions>,
    ) -> Result<Vec<ListedOffset>, ErrorCode> {
        let group = &Name::from(group);
        if wanted.is_none() && self.unstable.of(group).next().is_some() {
            return Err(ErrorCode::UnstableOffsetCommit);
        }
        let mut listed = self.offsets(group, member, wanted)?;
        for (topic, partition, offset) in &mut listed {
            if self.unstable.has(group, topic, *partition) {
                *offset = Err(ErrorCode::UnstableOffsetCommit);
            }
        }
        Ok(listed)
    }
}
