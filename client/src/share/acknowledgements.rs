//! The acknowledgements that a share consumer has yet to commit, and what a response means for
//! them. Pure.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use ottla_model::error::ApiError;
use ottla_model::{Offset, PartitionIndex};
use ottla_proto::v1;

use crate::consumer::ConsumedRecord;
use crate::error::ClientError;
use crate::retry::is_unknown_topic;

/// What is to become of a record of a share group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum AcknowledgeType {
    /// It is done.
    Accept,
    /// It is delivered again; after `share.delivery.count.limit` attempts it is rejected.
    Release,
    /// It is not delivered again, and goes to the group's dead-letter topic if there is one.
    Reject,
    /// The member needs more time: the lock begins anew.
    Renew,
}

impl From<AcknowledgeType> for v1::AcknowledgeType {
    fn from(kind: AcknowledgeType) -> v1::AcknowledgeType {
        match kind {
            AcknowledgeType::Accept => v1::AcknowledgeType::Accept,
            AcknowledgeType::Release => v1::AcknowledgeType::Release,
            AcknowledgeType::Reject => v1::AcknowledgeType::Reject,
            AcknowledgeType::Renew => v1::AcknowledgeType::Renew,
        }
    }
}

/// The acknowledgements of a partition that failed. After a retry they may have taken effect
/// nevertheless.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct FailedAcknowledgements {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition of the records.
    pub partition: PartitionIndex,
    /// The records, in ascending order.
    pub offsets: Vec<Offset>,
    /// Why they failed.
    pub error: ClientError,
}

/// Some acknowledgements of a commit failed. The others are committed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub struct AcknowledgeError {
    /// Those that failed, by partition.
    pub failures: Vec<FailedAcknowledgements>,
}

impl fmt::Display for AcknowledgeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let count: usize = self.failures.iter().map(|it| it.offsets.len()).sum();
        write!(
            f,
            "{count} of the acknowledgements failed, so records may be delivered again"
        )?;
        match self.failures.first() {
            Some(first) => write!(f, ": {}-{}: {}", first.topic, first.partition, first.error),
            None => Ok(()),
        }
    }
}

type Partition = (Arc<str>, PartitionIndex);

/// At most one entry for each record that was received since the last commit.
#[derive(Debug, Default)]
pub(super) struct Acknowledgements {
    /// No partition is empty.
    pending: BTreeMap<Partition, BTreeMap<Offset, AcknowledgeType>>,
    failures: Vec<FailedAcknowledgements>,
}

impl Acknowledgements {
    pub fn add(&mut self, record: &ConsumedRecord, kind: AcknowledgeType) {
        let partition = (Arc::clone(&record.topic), record.partition);
        let offsets = self.pending.entry(partition).or_default();
        offsets.insert(record.offset, kind);
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// The acknowledgements to send next. They stay pending until they are settled.
    pub fn next(&self, max: usize) -> Vec<v1::Acknowledgement> {
        let all = self.pending.iter().flat_map(|((topic, partition), kinds)| {
            kinds.iter().map(move |(offset, kind)| v1::Acknowledgement {
                topic: topic.to_string(),
                partition: partition.0,
                offset: offset.0,
                r#type: v1::AcknowledgeType::from(*kind).into(),
            })
        });
        all.take(max).collect()
    }

    /// Applies the response to `sent`. Returns an error if some are worth a retry.
    pub fn settle(
        &mut self,
        sent: &[v1::Acknowledgement],
        failures: &[v1::PartitionFailure],
    ) -> Result<(), ApiError> {
        let mut outcome = Ok(());
        for sent in sent.chunk_by(|a, b| (&a.topic, a.partition) == (&b.topic, b.partition)) {
            let (topic, index) = (sent[0].topic.as_str(), sent[0].partition);
            let failure = (failures.iter()).find(|it| it.topic == topic && it.partition == index);
            let error = failure.and_then(|it| it.error.as_ref()).map(ApiError::from);
            let partition = (topic.into(), PartitionIndex(index));
            let offsets: Vec<_> = sent.iter().map(|it| Offset(it.offset)).collect();
            match error {
                Some(error) if error.code.is_retriable() && !is_unknown_topic(error.code) => {
                    outcome = Err(error);
                }
                error => self.finish(partition, offsets, error.map(ClientError::Api)),
            }
        }
        outcome
    }

    /// Fails all that are pending.
    pub fn give_up(&mut self, error: &ClientError) {
        for (partition, kinds) in std::mem::take(&mut self.pending) {
            self.finish(partition, kinds.into_keys().collect(), Some(error.clone()));
        }
    }

    fn finish(&mut self, at: Partition, offsets: Vec<Offset>, error: Option<ClientError>) {
        if let Some(kinds) = self.pending.get_mut(&at) {
            kinds.retain(|offset, _| offsets.binary_search(offset).is_err());
            if kinds.is_empty() {
                self.pending.remove(&at);
            }
        }
        self.failures
            .extend(error.map(|error| FailedAcknowledgements {
                topic: at.0,
                partition: at.1,
                offsets,
                error,
            }));
    }

    pub fn take_failures(&mut self) -> Result<(), AcknowledgeError> {
        match std::mem::take(&mut self.failures) {
            failures if failures.is_empty() => Ok(()),
            failures => Err(AcknowledgeError { failures }),
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{ErrorCode, TimestampMs};

    use super::*;

    fn pending(records: &[(i32, i64, AcknowledgeType)]) -> Acknowledgements {
        let mut all = Acknowledgements::default();
        for &(partition, offset, kind) in records {
            let record = ConsumedRecord {
                topic: "t".into(),
                partition: PartitionIndex(partition),
                offset: Offset(offset),
                timestamp: TimestampMs(0),
                key: None,
                value: None,
                headers: Vec::new(),
            };
            all.add(&record, kind);
        }
        all
    }

    fn places(sent: &[v1::Acknowledgement]) -> Vec<(i32, i64)> {
        sent.iter().map(|it| (it.partition, it.offset)).collect()
    }

    #[test]
    fn each_record_is_sent_once_with_its_last_type_and_a_call_has_a_limit() {
        let (renew, accept) = (AcknowledgeType::Renew, AcknowledgeType::Accept);
        let mut all = pending(&[(0, 7, renew), (0, 9, accept), (0, 7, accept)]);
        let first = all.next(1);
        assert_eq!(first[0].r#type(), v1::AcknowledgeType::Accept);
        assert_eq!(all.settle(&first, &[]), Ok(()));
        assert_eq!(places(&all.next(10)), [(0, 9)]);
    }

    #[test]
    fn only_partitions_with_a_transient_error_are_sent_again() {
        let mut all = pending(&[0, 1, 2, 3].map(|index| (index, 5, AcknowledgeType::Accept)));
        let codes = [
            ErrorCode::InvalidRecordState,
            ErrorCode::UnknownTopicOrPartition,
            ErrorCode::NotLeaderOrFollower,
        ];
        let failures = (1..)
            .zip(codes)
            .map(|(partition, code)| v1::PartitionFailure {
                topic: "t".to_owned(),
                partition,
                error: Some((&ApiError::new(code, "refused")).into()),
            });
        let transient = all.settle(&all.next(10), &failures.collect::<Vec<_>>());
        assert_eq!(places(&all.next(10)), [(3, 5)]);
        all.give_up(&transient.unwrap_err().into());
        assert!(all.is_empty());
        let failed = all.take_failures().unwrap_err().failures;
        let failed: Vec<_> = failed.iter().filter_map(|it| it.error.code()).collect();
        assert_eq!(failed, codes);
        assert_eq!(all.take_failures(), Ok(()));
    }
}
