//! The unanswered calls of one publisher at one broker. The broker opens a round of calls, appends
//! their batches, and finishes them. With a lease, the broker opens and finishes *direct* calls
//! itself. Otherwise it reports to the coordinator for both.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, ProducerId, TopicIdPartition};

use super::{
    BATCHES_MAX, CALLS_KEPT, CallReport, CallState, PublishCall, PublishReply, is_transient,
};
use crate::producers::numbered::{Condition, is_numbered, producer_of_call};
use crate::transactions::Producer;

const CALLS_MAX: usize = CALLS_KEPT as usize / 2;

/// A batch to append. Places sort in the order in which a partition must get their batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchPlace {
    pub call: usize,
    pub batch: usize,
    pub partition: TopicIdPartition,
    pub producer: Producer,
    pub condition: Condition,
}

/// The results of the batches that were appended at once, with only the first error of each
/// partition. The batches behind a failed batch are out of order because of that failure.
#[derive(Debug)]
pub struct AppendResults(Vec<(BatchPlace, Result<Offset, ApiError>)>);

impl AppendResults {
    pub fn new(mut results: Vec<(BatchPlace, Result<Offset, ApiError>)>) -> AppendResults {
        let mut failed = BTreeSet::new();
        results.sort_by_key(|(place, _)| *place);
        results.retain(|(place, result)| result.is_ok() || failed.insert(place.partition));
        AppendResults(results)
    }

    /// The partitions whose leaders report a sequence gap.
    pub fn sequence_gaps(&self) -> Vec<TopicIdPartition> {
        let gaps = self.0.iter().filter(|(_, result)| is_sequence_gap(result));
        gaps.map(|(place, _)| place.partition).collect()
    }

    /// Makes the sequence gaps transient, because the controllers have not confirmed the leaders.
    /// The producer's earlier calls may have reached a newer leader through another broker.
    pub fn on_leaders_unconfirmed(&mut self) {
        let message = "the leader reports a sequence gap, but the controllers have not confirmed \
                       that leader; try again at any broker";
        for (_, result) in self.0.iter_mut().filter(|it| is_sequence_gap(&it.1)) {
            *result = Err(ApiError::new(ErrorCode::NotLeaderOrFollower, message));
        }
    }
}

fn is_sequence_gap(result: &Result<Offset, ApiError>) -> bool {
    matches!(result, Err(error) if error.code == ErrorCode::OutOfOrderSequenceNumber)
}

#[derive(Debug, Default)]
pub struct Pipeline {
    calls: VecDeque<CallReport>,
    /// The partitions that have just taken a batch of a producer. Any other partition may accept
    /// any sequence, so it gets one batch at a time.
    known_at: BTreeSet<(ProducerId, TopicIdPartition)>,
    /// The number of a failed direct call that no earlier attempt has stored either.
    failed_for_good: Option<u64>,
}

impl Pipeline {
    pub fn is_full(&self) -> bool {
        self.calls.len() >= CALLS_MAX
    }

    pub fn push(&mut self, call: PublishCall) {
        self.calls.push_back(CallReport {
            call,
            producer: None,
        });
    }

    pub fn call(&self, index: usize) -> &PublishCall {
        &self.calls[index].call
    }

    /// Whether the first call was opened, directly or by the coordinator.
    pub fn has_round(&self) -> bool {
        self.calls.front().is_some_and(|it| it.producer.is_some())
    }

    pub fn has_direct_round(&self) -> bool {
        let first = self.calls.front().and_then(|it| it.producer);
        first.is_some_and(|it| is_numbered(it.id))
    }

    /// Adds the call at this index to a direct round. Returns false if it has to wait for the next.
    pub fn open_directly(&mut self, index: usize, call: PublishCall, id: ProducerId) -> bool {
        let producer = producer_of_call(id, call.sequence, call.digest);
        let (call, round) = (call.numbered(), self.calls.range(..index));
        let batches: usize = round.clone().map(|it| it.call.batches.len()).sum();
        let is_continued = |last: &CallReport| {
            last.call.is_open()
                && last.call.sequence < call.sequence
                && last.producer.is_some_and(|it| it.id == producer.id)
        };
        let fits = round.clone().next_back().is_none_or(is_continued)
            && batches + call.batches.len() <= BATCHES_MAX;
        if fits {
            let producer = Some(producer);
            self.calls[index] = CallReport { call, producer };
        }
        fits
    }

    /// Removes the direct calls that have finished, and returns them.
    pub fn take_finished(&mut self) -> Vec<PublishCall> {
        let is_finished = |it: &&CallReport| {
            it.producer.is_some() && !it.call.is_open() && !self.may_be_stored(&it.call)
        };
        let count = self.calls.iter().take_while(is_finished).count();
        self.calls.drain(..count).map(|it| it.call).collect()
    }

    /// A topic may refuse a call that an earlier attempt has stored under other settings.
    fn may_be_stored(&self, call: &PublishCall) -> bool {
        call.error().is_some()
            && !call.batches.is_empty()
            && self.failed_for_good != Some(call.sequence)
    }

    /// The first calls, as far as their numbers are consecutive.
    pub fn report(&self) -> Vec<CallReport> {
        let consecutive = self.calls.iter().zip(0..).take_while(|(it, index)| {
            it.call.sequence.checked_sub(*index) == Some(self.call(0).sequence)
        });
        consecutive.map(|(it, _)| it.clone()).collect()
    }

    /// Removes the calls that have finished, and returns them.
    pub fn on_reply(&mut self, reply: PublishReply) -> Vec<PublishCall> {
        let mut finished = reply.calls;
        let rest = finished.split_off(finished.iter().take_while(|it| !it.is_open()).count());
        self.calls.drain(..finished.len());
        let (producer, open) = (
            Some(reply.producer),
            rest.into_iter().take_while(PublishCall::is_open),
        );
        for (own, call) in self.calls.iter_mut().zip(open) {
            // Another producer means that the transaction was aborted, and begins again.
            if own.producer != producer {
                *own = CallReport { call, producer };
            }
        }
        if self.calls.is_empty() || self.known_at.len() > BATCHES_MAX {
            self.known_at.clear();
        }
        finished
    }

    /// The producer of the first call, if that is open.
    pub fn first_open(&self) -> Option<Producer> {
        self.calls.front().filter(|it| it.call.is_open())?.producer
    }

    /// Takes the result of adding the first call's offsets to its transaction.
    ///
    /// # Errors
    /// A transient error, after which the broker reports and tries again.
    pub fn on_offsets_added(&mut self, result: Result<(), ApiError>) -> Result<(), ApiError> {
        let call = &mut self.calls[0].call;
        match result {
            Err(error) if is_transient(&error) => return Err(error),
            Err(error) => call.state = CallState::Failed(error),
            Ok(()) if call.batches.is_empty() => call.state = CallState::Stored,
            Ok(()) => {}
        }
        Ok(())
    }

    /// The batches that can be appended at once. If there are none, the broker finishes the round.
    pub fn next_batches(&self) -> Vec<BatchPlace> {
        let (mut places, mut last) = (Vec::new(), BTreeMap::new());
        for (index, CallReport { call, producer }) in self.calls.iter().enumerate() {
            let Some(producer) = *producer else { break };
            let (is_direct, has_failed) = (is_numbered(producer.id), call.error().is_some());
            if has_failed && !(is_direct && places.is_empty() && self.may_be_stored(call)) {
                break;
            }
            let missing = call.batches.iter().enumerate();
            for (batch, planned) in missing.filter(|(_, it)| it.base_offset.is_none()) {
                let partition = call.partition_of(planned);
                let condition = match last.insert(partition, planned.base_sequence) {
                    _ if has_failed => Condition::Never,
                    None => Condition::Always,
                    Some(previous) if is_direct => Condition::After(previous),
                    Some(_) if self.known_at.contains(&(producer.id, partition)) => {
                        Condition::Always
                    }
                    Some(_) => continue,
                };
                places.push(BatchPlace {
                    call: index,
                    batch,
                    partition,
                    producer,
                    condition,
                });
            }
            if has_failed {
                break;
            }
        }
        places
    }

    /// # Errors
    /// A transient error, after which the broker reports and tries again.
    pub fn on_appended(&mut self, results: AppendResults) -> Result<(), ApiError> {
        let mut outcome = Ok(());
        for (place, result) in results.0 {
            let call = &mut self.calls[place.call].call;
            match result {
                Ok(offset) => {
                    call.batches[place.batch].base_offset = Some(offset);
                    if !is_numbered(place.producer.id) {
                        self.known_at.insert((place.producer.id, place.partition));
                    }
                    if call.batches.iter().rev().all(|it| it.base_offset.is_some()) {
                        call.state = CallState::Stored;
                    }
                }
                Err(error) if is_transient(&error) => outcome = Err(error),
                Err(_) if place.condition == Condition::Never => {
                    self.failed_for_good = Some(call.sequence);
                }
                Err(error) => call.state = CallState::Failed(error),
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::{MetadataOffset, PartitionIndex, TopicId};

    use super::*;
    use crate::gateway::{Layout, PlannedBatch};

    /// A direct round of calls with these states. Each has one batch for the same partition.
    fn round(states: &[CallState]) -> Pipeline {
        let layout = Layout {
            topic: TopicId::from_random(1),
            known_at: MetadataOffset(0),
            partitions: 1,
            keyless: PartitionIndex(0),
            batch_bytes: 100,
        };
        let batch = PlannedBatch {
            write: 0,
            partition: PartitionIndex(0),
            records: 1,
            base_sequence: 0,
            base_offset: None,
        };
        let mut pipeline = Pipeline::default();
        for (index, state) in states.iter().enumerate() {
            let call = PublishCall {
                sequence: index as u64 + 1,
                digest: 0,
                layouts: vec![layout],
                batches: vec![batch],
                state: state.clone(),
            };
            pipeline.push(call.clone());
            pipeline.open_directly(index, call, ProducerId(1));
        }
        pipeline
    }

    /// Answers the next batches, and returns their conditions.
    fn answer(pipeline: &mut Pipeline, results: &[Result<i64, ErrorCode>]) -> Vec<Condition> {
        let places = pipeline.next_batches();
        let results = results.iter().map(|it| it.map(Offset));
        let results = results.map(|it| it.map_err(|code| ApiError::new(code, "")));
        let results = AppendResults::new(places.iter().copied().zip(results).collect());
        let _ = pipeline.on_appended(results);
        places.iter().map(|it| it.condition).collect()
    }

    fn finished(pipeline: &mut Pipeline) -> Vec<Option<ErrorCode>> {
        let calls = pipeline.take_finished();
        calls.iter().map(|it| Some(it.error()?.code)).collect()
    }

    #[test]
    fn each_batch_of_a_round_names_the_one_before_it_that_is_not_stored_yet() {
        let mut pipeline = round(&[const { CallState::Open }; 3]);
        let after = |index| Condition::After(pipeline.call(index).batches[0].base_sequence);
        let (first, second, moved) = (after(0), after(1), Err(ErrorCode::NotLeaderOrFollower));
        let sent = answer(&mut pipeline, &[Ok(0), moved, moved]);
        assert_eq!(sent, [Condition::Always, first, second]);
        assert_eq!(finished(&mut pipeline), [None]);
        let sent = answer(&mut pipeline, &[Ok(1), Ok(2)]);
        assert_eq!(sent, [Condition::Always, second]);
        assert_eq!(finished(&mut pipeline), [None, None]);
    }

    #[test]
    fn a_refused_call_fails_only_if_no_earlier_attempt_has_stored_it() {
        let code = ErrorCode::InvalidTimestamp;
        for (asked, outcome) in [
            (Ok(5), None),
            (Err(ErrorCode::UnknownProducerId), Some(code)),
        ] {
            let mut pipeline =
                round(&[CallState::Refused(ApiError::new(code, "")), CallState::Open]);
            answer(&mut pipeline, &[Err(ErrorCode::NotLeaderOrFollower)]);
            assert_eq!(finished(&mut pipeline), []);
            assert_eq!(answer(&mut pipeline, &[asked]), [Condition::Never]);
            assert_eq!(finished(&mut pipeline), [outcome]);
            assert!(!pipeline.has_round());
        }
    }
}
