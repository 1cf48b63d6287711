//! The unanswered calls of one publisher at one broker. The broker reports them to the coordinator,
//! appends the batches of those that are open, and reports again.

use std::collections::{BTreeSet, VecDeque};

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, Offset, ProducerId, TopicIdPartition};

use super::{
    BATCHES_MAX, CALLS_KEPT, CallReport, CallState, PublishCall, PublishReply, is_transient,
};
use crate::transactions::Producer;

const CALLS_MAX: usize = CALLS_KEPT as usize / 2;

/// A batch to append. Places sort in the order in which a partition must get their batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct BatchPlace {
    pub call: usize,
    pub batch: usize,
    pub partition: TopicIdPartition,
    pub producer: Producer,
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

    /// The batches that can be appended at once. If there are none, the broker reports.
    pub fn next_batches(&self) -> Vec<BatchPlace> {
        let (mut places, mut seen) = (Vec::new(), BTreeSet::new());
        for (index, CallReport { call, producer }) in self.calls.iter().enumerate() {
            let Some(producer) = producer.filter(|_| call.error().is_none()) else {
                break;
            };
            for (batch, planned) in call
                .batches
                .iter()
                .enumerate()
                .filter(|(_, it)| it.base_offset.is_none())
            {
                let partition = call.partition_of(planned);
                if seen.insert(partition) || self.known_at.contains(&(producer.id, partition)) {
                    places.push(BatchPlace {
                        call: index,
                        batch,
                        partition,
                        producer,
                    });
                }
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
                    self.known_at.insert((place.producer.id, place.partition));
                    if call.batches.iter().rev().all(|it| it.base_offset.is_some()) {
                        call.state = CallState::Stored;
                    }
                }
                Err(error) if is_transient(&error) => outcome = Err(error),
                Err(error) => call.state = CallState::Failed(error),
            }
        }
        outcome
    }
}
