//! The transactional producer, in both versions of the protocol. In the second (KIP-890) each
//! transaction has an epoch of its own, and partitions are added by the brokers.

use std::rc::Rc;

use ottla_kafka::messages::produce::{InitProducerIdRequest, InitProducerIdResponse};
use ottla_kafka::messages::transactions::{
    AddOffsetsToTxnRequest, AddOffsetsToTxnResponse, AddPartitionsToTxnRequest,
    AddPartitionsToTxnResponse, AddedTopic, EndTxnRequest, EndTxnResponse, TxnOffset,
    TxnOffsetCommitRequest, TxnOffsetCommitResponse, TxnOffsetsOfTopic,
};
use ottla_kafka::{Message, Text};
use ottla_model::ErrorCode as E;

use super::commits::{Committer, OUTDATED_MEMBER};
use super::produce::{BY_TOPIC_ID, Session};
use super::{COORDINATOR_MOVED, Client, Coordinator, Failure, back_off, expect};
use crate::check::{Partition, TopicKind, Transaction, TransactionId};
use crate::world::trace::{self, require};
use crate::world::{dice, os, sleep_ms};

/// The last version of Produce before KIP-890.
const WITHOUT_EPOCHS: i16 = 11;
/// How long a request is repeated.
const BLOCK_MS_MAX: u64 = 20_000;
pub const TIMEOUT_MS_MAX: u64 = 20_000;
const RETRIABLE: [E; 2] = [E::ConcurrentTransactions, E::UnknownTopicOrPartition];
/// What a producer may get after its transaction has timed out, or its epoch was raised.
const FENCED: [E; 4] = [
    E::ProducerFenced,
    E::InvalidProducerEpoch,
    E::InvalidTxnState,
    E::TransactionAbortable,
];

pub struct Producer {
    id: Text,
    has_epochs: bool,
    timeout_ms: u64,
    session: Option<Session>,
    /// The highest producer id and epoch that it has had.
    granted: (i64, i16),
    /// An InitProducerId without a response may still arrive, and fence this producer.
    has_stray_init: bool,
    /// When the current transaction began.
    began: u64,
}

impl Producer {
    pub fn new(client: &Client) -> Producer {
        Producer {
            id: Text::from(format!("producer-{}", client.number())),
            has_epochs: dice::percent(60),
            timeout_ms: dice::pick(&[2_000, TIMEOUT_MS_MAX, TIMEOUT_MS_MAX]),
            session: None,
            granted: (-1, -1),
            has_stray_init: false,
            began: 0,
        }
    }

    /// Runs one transaction, with records and perhaps an offset. After a failure, the next one
    /// begins with a new epoch, as a restarted application does.
    pub async fn transact(
        &mut self,
        client: &mut Client,
        offset: Option<(&Committer, Partition)>,
    ) -> Result<(), Failure> {
        let mut session = match self.session.take() {
            Some(session) => session,
            None => self.init(client).await?,
        };
        let (id, unanswered) = (client.run.records.borrow_mut().begin(), client.unanswered);
        self.began = os::now();
        for _ in 0..dice::range(usize::from(offset.is_none())..=2) {
            self.append(client, &mut session, id).await?;
        }
        let mut may_commit = true;
        if let Some((committer, partition)) = offset {
            match self
                .commit_offset(client, &session, id, committer, partition)
                .await
            {
                Err(Failure::Code(code)) if OUTDATED_MEMBER.contains(&code) => may_commit = false,
                other => other?,
            }
        }
        match dice::range(0..100) {
            0..3 => return Err(Failure::NoResponse),
            3..6 if self.timeout_ms < TIMEOUT_MS_MAX => sleep_ms(2 * self.timeout_ms).await,
            _ => drop(client.think().await),
        }
        self.end(client, &mut session, id, may_commit && dice::percent(70))
            .await?;
        // Without epochs, a delayed request would become a part of the next transaction.
        self.session = (self.has_epochs || unanswered == client.unanswered).then_some(session);
        Ok(())
    }

    /// The errors that this producer deserves now.
    fn deserved(&self, client: &Client) -> impl Fn() -> &'static [E] + use<> {
        let (run, timed_out_at, is_fenced) = (
            Rc::clone(&client.run),
            self.began + self.timeout_ms,
            self.has_stray_init,
        );
        move || {
            if is_fenced || os::now() >= timed_out_at || run.clocks_jumped.get() {
                &FENCED
            } else {
                &[]
            }
        }
    }

    /// Repeats a request to the transaction coordinator while that is right.
    async fn call<R: Message>(
        &self,
        client: &mut Client,
        api: &str,
        version: i16,
        request: impl Message,
    ) -> Result<R, Failure> {
        let (coordinator, deadline) = (
            Coordinator::OfTransaction(self.id.clone()),
            os::now() + BLOCK_MS_MAX,
        );
        while os::now() < deadline {
            if let Ok(response) = client
                .coordinate::<R>(&coordinator, version, request.clone(), 0)
                .await
            {
                let mut code = 0;
                response.each_error_code("", None, &mut |found, _| code = found);
                match expect(
                    api,
                    code,
                    &[&COORDINATOR_MOVED, &RETRIABLE, self.deserved(client)()],
                ) {
                    Err(Failure::Code(code)) if !FENCED.contains(&code) => {}
                    result => return result.map(|()| response),
                }
            }
            back_off().await;
        }
        Err(Failure::NoResponse)
    }

    async fn init(&mut self, client: &mut Client) -> Result<Session, Failure> {
        let (transactional_id, unanswered) = (Some(self.id.clone()), client.unanswered);
        let request = InitProducerIdRequest {
            transactional_id: transactional_id.clone(),
            transaction_timeout_ms: self.timeout_ms as i32,
            ..Default::default()
        };
        let response = self.call(client, "InitProducerId", 4, request).await;
        self.has_stray_init |= unanswered != client.unanswered;
        let InitProducerIdResponse {
            producer_id,
            producer_epoch,
            ..
        } = response?;
        self.note_epoch(producer_id, producer_epoch);
        client
            .run
            .records
            .borrow_mut()
            .granted(producer_id, producer_epoch);
        let version = if self.has_epochs {
            BY_TOPIC_ID
        } else {
            WITHOUT_EPOCHS
        };
        Ok(Session::new(
            producer_id,
            producer_epoch,
            version,
            transactional_id,
        ))
    }

    fn note_epoch(&mut self, id: i64, epoch: i16) {
        let before = std::mem::replace(&mut self.granted, (id, epoch));
        let has_risen = before.0 < 0 || before.0 == id && before.1 < epoch;
        require!(
            "I6",
            has_risen,
            "{} went from producer id and epoch {before:?} to {:?}",
            self.id,
            self.granted
        );
    }

    async fn append(
        &self,
        client: &mut Client,
        session: &mut Session,
        id: TransactionId,
    ) -> Result<(), Failure> {
        let picked = client
            .run
            .topics
            .borrow()
            .pick(|kind| self.has_epochs || kind != TopicKind::Recreated);
        let partition = picked.ok_or(Failure::NoResponse)?;
        if !self.has_epochs {
            let request = AddPartitionsToTxnRequest {
                transactional_id: self.id.clone(),
                producer_id: session.id,
                producer_epoch: session.epoch,
                topics: vec![AddedTopic {
                    name: partition.name(),
                    partitions: vec![partition.index],
                }],
            };
            let _: AddPartitionsToTxnResponse =
                self.call(client, "AddPartitionsToTxn", 3, request).await?;
        }
        let deserved = self.deserved(client);
        session.append(client, partition, Some(id), deserved).await
    }

    async fn commit_offset(
        &self,
        client: &mut Client,
        session: &Session,
        id: TransactionId,
        committer: &Committer,
        partition: Partition,
    ) -> Result<(), Failure> {
        let (transactional_id, group_id) = (self.id.clone(), Text::from_static(committer.group));
        let (producer_id, producer_epoch) = (session.id, session.epoch);
        if !self.has_epochs {
            let request = AddOffsetsToTxnRequest {
                transactional_id: transactional_id.clone(),
                producer_id,
                producer_epoch,
                group_id: group_id.clone(),
            };
            let _: AddOffsetsToTxnResponse =
                self.call(client, "AddOffsetsToTxn", 3, request).await?;
        }
        let deadline = os::now() + BLOCK_MS_MAX;
        while os::now() < deadline {
            let offset = client
                .run
                .commits
                .borrow_mut()
                .add(committer.group, partition, Some(id));
            let partitions = vec![TxnOffset {
                partition_index: partition.index,
                committed_offset: offset,
                ..Default::default()
            }];
            let request = TxnOffsetCommitRequest {
                transactional_id: transactional_id.clone(),
                group_id: group_id.clone(),
                producer_id,
                producer_epoch,
                generation_id: committer.epoch,
                member_id: committer.member_id.clone(),
                group_instance_id: committer.instance_id.clone(),
                topics: vec![TxnOffsetsOfTopic {
                    name: partition.name(),
                    topic_id: partition.id(),
                    partitions,
                }],
            };
            let version = if self.has_epochs { 5 } else { 3 };
            let response = client
                .coordinate(&committer.coordinator(), version, request, 0)
                .await;
            if let Ok(TxnOffsetCommitResponse { topics, .. }) = response {
                let again = [E::RequestTimedOut, E::UnknownTopicOrPartition];
                let lists = [
                    &COORDINATOR_MOVED,
                    &again[..],
                    &OUTDATED_MEMBER[..2],
                    committer.deserved(),
                    self.deserved(client)(),
                ];
                let result = expect(
                    "TxnOffsetCommit",
                    topics[0].partitions[0].error_code,
                    &lists,
                );
                committer.note(client, partition, offset, result);
                if !matches!(result, Err(Failure::Code(code)) if code.is_retriable()) {
                    return result;
                }
            }
            back_off().await;
        }
        Err(Failure::NoResponse)
    }

    async fn end(
        &mut self,
        client: &mut Client,
        session: &mut Session,
        id: TransactionId,
        committed: bool,
    ) -> Result<(), Failure> {
        if committed {
            client
                .run
                .records
                .borrow_mut()
                .advance(id, Transaction::InDoubt);
        }
        let request = EndTxnRequest {
            transactional_id: self.id.clone(),
            producer_id: session.id,
            producer_epoch: session.epoch,
            committed,
        };
        let response: EndTxnResponse = self
            .call(
                client,
                "EndTxn",
                if self.has_epochs { 5 } else { 3 },
                request,
            )
            .await?;
        trace::count(if committed {
            "transaction committed"
        } else {
            "transaction aborted"
        });
        if committed {
            client
                .run
                .records
                .borrow_mut()
                .advance(id, Transaction::Committed);
            client.run.commits.borrow_mut().transaction_committed(id);
        }
        if self.has_epochs {
            self.note_epoch(response.producer_id, response.producer_epoch);
            *session = Session::new(
                response.producer_id,
                response.producer_epoch,
                BY_TOPIC_ID,
                Some(self.id.clone()),
            );
        }
        Ok(())
    }
}

pub async fn run(mut client: Client) {
    let mut producer = Producer::new(&client);
    while client.think().await {
        let _ = producer.transact(&mut client, None).await;
    }
}
