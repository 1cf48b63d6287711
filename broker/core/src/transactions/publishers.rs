//! Grants publishers their leases, and opens and finishes the calls that have none.
//!
//! Calls are opened in rounds, and a round begins only when the previous round has finished. A
//! round has no more batches for a partition than the partition remembers of a producer. So the
//! partition recognises every batch of an open call that is appended again.

use std::collections::BTreeMap;

use ottla_model::error::ApiError;
use ottla_model::limits::PRODUCER_BATCHES;
use ottla_model::{ErrorCode, ProducerEpoch, TimestampMs, TopicIdPartition};

use super::{
    Add, Context, EXPIRED_AT_ONCE, Effects, End, Init, Name, Producer, Reply, ReplyId,
    Transactions, Version,
};
use crate::gateway::{
    BATCHES_MAX, CALLS_KEPT, CallReport, CallState, CreatePublisher, Lease, LeaseRequest, Leases,
    LedgerRecord, PublishCall, PublishReply, PublishReport, PublisherId, PublisherValue,
    too_many_batches,
};
use crate::producers::numbered::can_number;

/// With more partitions, the next round takes a new epoch, in which all sequences start at 0.
const EPOCH_PARTITIONS_MAX: usize = 1_024;
/// A request for a lease renews a publisher at most so many times within its expiration.
const RENEWALS_MAX: i64 = 100;
/// The least time to repeat a call, even if its publisher was about to expire before the call.
const REPEAT_MS_MIN: i64 = 13 * 3_600_000;

impl Transactions {
    pub fn replay_ledger(&mut self, record: &LedgerRecord) {
        self.ledger.replay(record);
    }

    fn write_ledger(&mut self, record: LedgerRecord, effects: &mut Effects) {
        self.ledger.replay(&record);
        effects.ledger_records.push(record);
    }

    fn write_publisher(&mut self, name: Name, value: PublisherValue, effects: &mut Effects) {
        self.write_ledger(
            LedgerRecord::Publisher {
                name,
                value: Some(value),
            },
            effects,
        );
        while let Some(name) = self.ledger.to_evict() {
            self.delete_publisher(&name, effects);
        }
    }

    fn delete_publisher(&mut self, name: &Name, effects: &mut Effects) {
        for record in self.ledger.tombstones(name) {
            self.write_ledger(record, effects);
        }
    }

    /// Returns whether there may be more to delete.
    pub(super) fn expire_publishers(
        &mut self,
        kept_from: TimestampMs,
        effects: &mut Effects,
    ) -> bool {
        let unused = Vec::from_iter(
            self.ledger
                .unused_since(kept_from)
                .take(EXPIRED_AT_ONCE)
                .cloned(),
        );
        for name in &unused {
            self.delete_publisher(name, effects);
        }
        unused.len() == EXPIRED_AT_ONCE
    }

    pub fn create_publisher(
        &mut self,
        context: &Context,
        reply: ReplyId,
        user: &str,
        create: &CreatePublisher,
        effects: &mut Effects,
    ) {
        let name = Name::from(create.id.name());
        if let Some(known) = self
            .ledger
            .publisher(&name)
            .filter(|it| it.nonce == create.id.nonce)
        {
            return effects.reply(reply, Reply::Initialized(Ok(known.producer)));
        }
        let init = Init {
            id: name.clone(),
            timeout_ms: create.transaction_timeout_ms,
            expected: None,
        };
        let result = match create.id.transactional_id {
            Some(_) => self.initialize(context, &init, effects),
            None => Ok(new_producer(context, effects)),
        };
        if let Ok(producer) = result {
            let value = PublisherValue {
                nonce: create.id.nonce.clone(),
                user: user.to_owned(),
                producer,
                last_sequence: 0,
                next_sequences: BTreeMap::new(),
                updated: context.wall,
                leases: None,
            };
            self.delete_publisher(&name, effects);
            self.write_publisher(name, value, effects);
        }
        effects.reply(reply, Reply::Initialized(result));
    }

    pub fn grant_lease(
        &mut self,
        context: &Context,
        reply: ReplyId,
        user: &str,
        request: &LeaseRequest,
        effects: &mut Effects,
    ) {
        let result = self.lease(context, user, request, effects);
        effects.reply(reply, Reply::Leased(result));
    }

    /// `None` if the call belongs to the ledger. Leases begin when that has no open call.
    fn lease(
        &mut self,
        context: &Context,
        user: &str,
        request: &LeaseRequest,
        effects: &mut Effects,
    ) -> Result<Option<Lease>, ApiError> {
        let (name, before) = (request.id.name(), self.find_publisher(&request.id, user)?);
        let mut value = before.clone();
        if value.leases.is_none()
            && request.id.transactional_id.is_none()
            && can_number(value.producer.id)
            && self.ledger.open_calls(name).next().is_none()
        {
            value.leases = Some(Leases::new(value.producer.id, value.last_sequence + 1));
        }
        let Some(leases) = (value.leases.as_mut()).filter(|it| request.sequence >= it.first) else {
            return Ok(None);
        };
        let deadline = TimestampMs(context.wall.0 - context.id_expiration_ms - REPEAT_MS_MIN);
        leases.expire(request.sequence, before.updated, deadline);
        let lease = leases.grant(request)?;
        let is_aging = context.wall.0 - value.updated.0 > context.id_expiration_ms / RENEWALS_MAX;
        if is_aging || value != before {
            value.updated = context.wall;
            self.write_publisher(Name::from(name), value, effects);
        }
        Ok(Some(lease))
    }

    pub fn take_publish_report(
        &mut self,
        context: &Context,
        reply: ReplyId,
        user: &str,
        report: &PublishReport,
        effects: &mut Effects,
    ) {
        let result = self.find_publisher(&report.id, user).and_then(|value| {
            let mut step = ReportStep {
                name: Name::from(report.id.name()),
                core: self,
                context,
                effects,
                report,
                value,
                round: None,
            };
            let calls = step.answer_all();
            let ReportStep { name, value, .. } = step;
            let producer = value.producer;
            if self.ledger.publisher(&name) != Some(&value) {
                self.write_publisher(name, value, effects);
            }
            Ok(PublishReply {
                producer,
                calls: calls?,
            })
        });
        effects.reply(reply, Reply::Published(result));
    }

    /// A publisher whose transaction was aborted goes on with the next epoch.
    fn find_publisher(&self, id: &PublisherId, user: &str) -> Result<PublisherValue, ApiError> {
        let known = self
            .ledger
            .publisher(id.name())
            .filter(|it| it.user == user);
        let mut value = known.ok_or_else(unknown_publisher)?.clone();
        let mut is_current = value.nonce == id.nonce;
        if id.transactional_id.is_some() {
            let transaction = self.ids.get(id.name()).ok_or_else(unknown_publisher)?;
            is_current &= transaction.owner() == value.producer
                || transaction.previous == Some(value.producer);
            value.producer = transaction.owner();
        }
        let message = "a newer producer has this transactional id";
        is_current
            .then_some(value)
            .ok_or_else(|| ApiError::new(ErrorCode::ProducerFenced, message))
    }
}

pub fn unknown_publisher() -> ApiError {
    let message = "the producer is unknown, has expired, or belongs to another user; get a new \
                   producer from CreateProducer";
    ApiError::new(ErrorCode::UnknownProducerId, message).in_field("producer")
}

fn new_producer(context: &Context, effects: &mut Effects) -> Producer {
    Producer {
        id: effects.take_producer(context),
        epoch: ProducerEpoch(0),
    }
}

fn wrong_sequence(call: &PublishCall, code: ErrorCode, reason: &str) -> PublishCall {
    let error = ApiError::new(code, format!("sequence {} {reason}", call.sequence));
    PublishCall::refused(call.sequence, call.digest, error.in_field("sequence"))
}

struct ReportStep<'a> {
    core: &'a mut Transactions,
    context: &'a Context,
    effects: &'a mut Effects,
    report: &'a PublishReport,
    name: Name,
    value: PublisherValue,
    /// The number of batches by partition, if this step has begun a round.
    round: Option<BTreeMap<TopicIdPartition, usize>>,
}

impl ReportStep<'_> {
    fn is_transactional(&self) -> bool {
        self.report.id.transactional_id.is_some()
    }

    fn first_open(&self) -> Option<u64> {
        self.core
            .ledger
            .open_calls(&self.name)
            .map(|it| it.sequence)
            .min()
    }

    fn write(&mut self, call: PublishCall) -> PublishCall {
        self.core.write_ledger(
            LedgerRecord::of_call(&self.name, call.clone()),
            self.effects,
        );
        call
    }

    fn answer_all(&mut self) -> Result<Vec<PublishCall>, ApiError> {
        let mut calls: Vec<PublishCall> = Vec::new();
        for reported in &self.report.calls {
            if calls.last().is_some_and(|it| it.error().is_some()) {
                break;
            }
            match self.answer(reported, calls.is_empty())? {
                Some(call) => calls.push(call),
                None => break,
            }
        }
        Ok(calls)
    }

    /// `None` if the call has to wait for the next round.
    fn answer(
        &mut self,
        reported: &CallReport,
        is_first: bool,
    ) -> Result<Option<PublishCall>, ApiError> {
        let (call, last) = (&reported.call, self.value.last_sequence);
        if (self.value.leases.as_ref()).is_some_and(|it| call.sequence >= it.first) {
            let message = "this broker does not know the cluster's feature level yet";
            let error = ApiError::new(ErrorCode::CoordinatorNotAvailable, message);
            return if is_first { Err(error) } else { Ok(None) };
        }
        let next = self.first_open().unwrap_or(last + 1);
        if is_first && call.sequence > next {
            let reason = format!("is too high: call {next} has not finished; send it first");
            return Ok(Some(wrong_sequence(
                call,
                ErrorCode::OutOfOrderSequenceNumber,
                &reason,
            )));
        }
        Ok(Some(
            match self.core.ledger.call(&self.name, call.sequence).cloned() {
                None if call.sequence > last => return Ok(self.open(call)),
                None => {
                    let reason = format!(
                        "is too old: only the last {CALLS_KEPT} calls can be repeated; next is {next}"
                    );
                    wrong_sequence(call, ErrorCode::DuplicateSequenceNumber, &reason)
                }
                // The client may correct a refused call, or go on with the next number.
                Some(PublishCall {
                    state: CallState::Refused(_),
                    ..
                }) if call.sequence == last => return Ok(self.open(call)),
                Some(known) if known.digest != call.digest => {
                    let reason = format!("was used for a call with other content; next is {next}");
                    wrong_sequence(call, ErrorCode::DuplicateSequenceNumber, &reason)
                }
                Some(known) if call.sequence != next => known,
                Some(_) if !call.is_open() && reported.producer == Some(self.value.producer) => {
                    self.finish(call.clone())?
                }
                Some(known) if self.may_be_forgotten() => {
                    let message = "the call was interrupted too long ago to be repeated \
                               (producer.id.expiration.ms); some of its records may be stored";
                    let state =
                        CallState::Failed(ApiError::new(ErrorCode::UnknownProducerId, message));
                    self.finish(PublishCall { state, ..known })?
                }
                Some(known) => known,
            },
        ))
    }

    /// Whether partitions may forget the open calls' batches before an attempt reaches them.
    fn may_be_forgotten(&self) -> bool {
        !self.is_transactional()
            && self.context.wall.0 - self.value.updated.0 > self.report.producer_expiration_ms / 2
    }

    fn open(&mut self, proposed: &PublishCall) -> Option<PublishCall> {
        let begins_round = self.first_open().is_none();
        if begins_round {
            self.round = Some(BTreeMap::new());
            if self.value.partition_count() > EPOCH_PARTITIONS_MAX {
                self.raise_epoch();
            }
        } else if self.is_transactional() || !proposed.is_open() {
            return None;
        }
        let (round, mut call) = (self.round.as_mut()?, proposed.clone());
        for batch in &call.batches {
            *round.entry(call.partition_of(batch)).or_default() += 1;
        }
        if round.values().any(|it| *it > PRODUCER_BATCHES)
            || round.values().sum::<usize>() > BATCHES_MAX
        {
            let refused = PublishCall::refused(call.sequence, call.digest, too_many_batches());
            call = begins_round.then_some(refused)?;
        }
        for batch in &mut call.batches {
            let of_topic = self
                .value
                .next_sequences
                .entry(call.layouts[batch.write].topic)
                .or_default();
            let next = of_topic.entry(batch.partition).or_default();
            batch.base_sequence = *next;
            *next = next.wrapping_add(batch.records) & i32::MAX;
        }
        self.value.last_sequence = call.sequence;
        self.value.updated = self.context.wall;
        if self.is_transactional() && call.is_open() {
            self.begin_transaction(&call);
        }
        Some(self.write(call))
    }

    /// Adds the call's partitions to its transaction, so that no leader needs a write for that. If
    /// this is refused, as while the previous transaction completes, the leaders add them.
    fn begin_transaction(&mut self, call: &PublishCall) {
        let add = Add {
            id: self.name.clone(),
            producer: self.value.producer,
            partitions: call
                .batches
                .iter()
                .map(|it| call.partition_of(it))
                .collect(),
            verify_only: false,
            version: Version::Two,
        };
        let _ = self.core.add_partitions(self.context, &add, self.effects);
    }

    /// A transaction's decision and its call's result are in one batch of the coordinator's log.
    fn finish(&mut self, call: PublishCall) -> Result<PublishCall, ApiError> {
        let commits = call.state == CallState::Stored;
        if self.is_transactional() {
            let end = End {
                id: self.name.clone(),
                producer: self.value.producer,
                commits,
                version: Version::Two,
            };
            self.value.producer = self.core.decide_end(self.context, &end, self.effects)?;
            self.value.next_sequences.clear();
        } else if !commits {
            // The batches that are missing leave gaps in the epoch's sequences.
            self.raise_epoch();
            let message = format!(
                "call {} failed while this call was in flight; some records may be stored",
                call.sequence
            );
            let state = CallState::Failed(ApiError::new(ErrorCode::InvalidProducerEpoch, message));
            let later = self
                .core
                .ledger
                .open_calls(&self.name)
                .filter(|it| it.sequence > call.sequence);
            for later in Vec::from_iter(later.cloned()) {
                self.write(PublishCall {
                    state: state.clone(),
                    ..later
                });
            }
        }
        Ok(self.write(call))
    }

    fn raise_epoch(&mut self) {
        self.value.next_sequences.clear();
        match self.value.producer.epoch.0.checked_add(1) {
            Some(epoch) => self.value.producer.epoch = ProducerEpoch(epoch),
            None => self.value.producer = new_producer(self.context, self.effects),
        }
    }
}
