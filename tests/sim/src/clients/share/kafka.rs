//! A worker of Kafka's protocol. It has one share session, and reads one partition at a time.

use ottla_kafka::Text;
use ottla_kafka::messages::share_groups::{
    AcknowledgementBatch, ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchRequest,
    ShareFetchResponse, ShareGroupHeartbeatRequest, ShareGroupHeartbeatResponse, SharePartition,
    ShareTopic,
};
use ottla_model::ErrorCode as E;

use super::{ACCEPT, GROUP, NOT_ACKNOWLEDGED, REJECT, RENEW, note_delivery, records_of, verdict};
use crate::check::{Delivery, Partition};
use crate::clients::read::list_offset;
use crate::clients::{COORDINATOR_MOVED, Client, Coordinator, Failure, expect};
use crate::world::trace::require;
use crate::world::{dice, os};

const GAP: i8 = 0;
const VERSION: i16 = 2;
/// The errors of a partition after which Java's consumer fetches again.
const RETRIABLE: [E; 7] = [
    E::NotLeaderOrFollower,
    E::StorageError,
    E::FencedLeaderEpoch,
    E::OffsetNotAvailable,
    E::UnknownTopicOrPartition,
    E::UnknownTopicId,
    E::UnknownLeaderEpoch,
];

struct Worker {
    client: Client,
    id: Text,
    epoch: i32,
    assigned: Vec<Partition>,
}

struct Session {
    number: u64,
    node: i32,
    epoch: i32,
    partition: Partition,
    /// The offsets of the last fetch, and whether each has a record.
    held: Vec<(i64, bool)>,
}

pub async fn run(client: Client) {
    let id = Text::from(format!("worker-{}", client.number()));
    let mut worker = Worker {
        client,
        id,
        epoch: 0,
        assigned: Vec::new(),
    };
    while worker.client.think().await {
        if worker.heartbeat().await.is_err() || worker.assigned.is_empty() {
            continue;
        }
        let partition = dice::pick(&worker.assigned);
        if worker.work(partition).await.is_err() {
            worker.client.doubt_leader(partition);
        }
    }
}

impl Worker {
    async fn heartbeat(&mut self) -> Result<(), Failure> {
        let topics = self
            .client
            .run
            .plan
            .topics
            .iter()
            .map(|it| it.name())
            .collect();
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: self.id.clone(),
            member_epoch: self.epoch,
            rack_id: None,
            subscribed_topic_names: Some(topics),
        };
        let response: ShareGroupHeartbeatResponse = self
            .client
            .coordinate(&Coordinator::OfGroup(GROUP), 1, request, 0)
            .await?;
        let outdated = [E::UnknownMemberId, E::FencedMemberEpoch];
        let answered = expect(
            "ShareGroupHeartbeat",
            response.error_code,
            &[&COORDINATOR_MOVED, &outdated],
        );
        answered
            .inspect_err(|it| self.epoch *= i32::from(!outdated.map(Failure::Code).contains(it)))?;
        self.epoch = response.member_epoch;
        let assigned = response.assignment.0.unwrap_or_default().topic_partitions;
        self.assigned = self.client.run.topics.borrow().all.clone();
        self.assigned.retain(|it| {
            assigned
                .iter()
                .any(|topic| topic.topic_id == it.id() && topic.partitions.contains(&it.index))
        });
        Ok(())
    }

    /// One session. It ends with a request, with its connection, or by being replaced.
    async fn work(&mut self, partition: Partition) -> Result<(), Failure> {
        let (node, number) = (
            self.client.leader(partition).await?.node,
            self.client.run.shares.borrow_mut().new_session(),
        );
        let mut session = Session {
            number,
            node,
            epoch: 0,
            partition,
            held: Vec::new(),
        };
        for _ in 0..dice::range(1..10) {
            self.fetch(&mut session).await?;
            if !self.client.think().await {
                break;
            }
            if dice::percent(10) {
                self.acknowledge(&mut session, true).await?;
            }
            if dice::percent(30) {
                self.acknowledge(&mut session, false).await?;
            }
        }
        match dice::range(0..10) {
            0 => drop(self.client.connections.remove(&node)),
            1 => {}
            _ => {
                session.epoch = -1;
                self.acknowledge(&mut session, false).await?;
            }
        }
        Ok(())
    }

    /// The leader epoch of the session's broker, if that leads the partition now.
    async fn leader_epoch(&mut self, session: &Session) -> Option<i32> {
        let leader = self.client.leader(session.partition).await.ok()?;
        let is_live = self.client.run.topics.borrow().is_live(session.partition);
        let is_here = leader.node == session.node && is_live;
        (is_here
            && list_offset(&mut self.client, session.partition, -2)
                .await
                .is_ok())
        .then_some(leader.epoch)
    }

    /// Decides about the records that the session holds.
    fn verdicts(&self, session: &mut Session, renews: bool) -> Vec<ShareTopic> {
        let (mut batches, mut shares) = (
            Vec::<AcknowledgementBatch>::new(),
            self.client.run.shares.borrow_mut(),
        );
        for (offset, has_record) in session.held.clone() {
            let kind = match (renews, has_record) {
                (true, _) => Some(RENEW),
                (false, true) => verdict(offset),
                (false, false) => Some(GAP),
            };
            let Some(kind) = kind else { continue };
            if !renews {
                shares.let_go((session.partition, offset), session.number, kind == ACCEPT);
            }
            match batches.last_mut().filter(|it| it.last_offset + 1 == offset) {
                Some(batch) => {
                    batch.last_offset = offset;
                    batch.acknowledge_types.push(kind);
                }
                None => batches.push(AcknowledgementBatch {
                    first_offset: offset,
                    last_offset: offset,
                    acknowledge_types: vec![kind],
                }),
            }
        }
        session.held.retain(|_| renews);
        let partitions = vec![SharePartition {
            partition_index: session.partition.index,
            acknowledgement_batches: batches,
        }];
        vec![ShareTopic {
            topic_id: session.partition.id(),
            partitions,
        }]
    }

    fn note_response(
        &self,
        session: &mut Session,
        (api, code): (&str, i16),
        asked_at: u64,
    ) -> Result<(), Failure> {
        expect(
            api,
            code,
            &[&[E::ShareSessionNotFound, E::InvalidShareSessionEpoch]],
        )?;
        // Closing releases what is left.
        if session.epoch > 0 {
            self.client
                .run
                .shares
                .borrow()
                .session_continued(session.number, asked_at);
        }
        session.epoch += 1;
        Ok(())
    }

    fn note_acknowledged(&self, session: &Session, sent: &[ShareTopic], code: i16) {
        let batches = &sent[0].partitions[0].acknowledgement_batches;
        if !batches.is_empty() && expect("acknowledgement", code, &[&NOT_ACKNOWLEDGED]).is_ok() {
            let each = batches
                .iter()
                .flat_map(|it| (it.first_offset..).zip(&it.acknowledge_types));
            for (offset, _) in each.filter(|it| [ACCEPT, REJECT].contains(it.1)) {
                self.client
                    .run
                    .shares
                    .borrow_mut()
                    .finished((session.partition, offset));
            }
        }
    }

    async fn acknowledge(
        &mut self,
        session: &mut Session,
        is_renew_ack: bool,
    ) -> Result<(), Failure> {
        let (topics, asked_at) = (self.verdicts(session, is_renew_ack), os::now());
        let request = ShareAcknowledgeRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            is_renew_ack,
            topics: topics.clone(),
        };
        let response: ShareAcknowledgeResponse =
            self.client.call(session.node, VERSION, request).await?;
        self.note_response(session, ("ShareAcknowledge", response.error_code), asked_at)?;
        // A partition without acknowledgements is not in the response.
        if !topics[0].partitions[0].acknowledgement_batches.is_empty() {
            let code = response.responses[0].partitions[0].error_code;
            self.note_acknowledged(session, &topics, code);
        }
        Ok(())
    }

    async fn fetch(&mut self, session: &mut Session) -> Result<(), Failure> {
        let before = self.leader_epoch(session).await;
        let (topics, asked_at) = (self.verdicts(session, false), os::now());
        let (max_records, mode) = (dice::pick(&[1, 5, 500]), dice::range(0..=1));
        let request = ShareFetchRequest {
            group_id: Some(GROUP.into()),
            member_id: Some(self.id.clone()),
            share_session_epoch: session.epoch,
            max_wait_ms: dice::pick(&[0, 200]),
            max_bytes: dice::pick(&[1, 2_000, 1 << 20]),
            max_records,
            share_acquire_mode: mode,
            topics: topics.clone(),
            ..Default::default()
        };
        let responses = self
            .client
            .pipeline(
                session.node,
                VERSION,
                &[request],
                dice::pick(&[200, 10_000]),
            )
            .await;
        let mut response: ShareFetchResponse =
            responses.into_iter().next().ok_or(Failure::NoResponse)?;
        self.note_response(
            session,
            ("ShareFetch of a session", response.error_code),
            asked_at,
        )?;
        let found = response
            .responses
            .pop()
            .and_then(|mut it| it.partitions.pop());
        self.note_acknowledged(
            session,
            &topics,
            found.as_ref().map_or(-1, |it| it.acknowledge_error_code),
        );
        let found = found.unwrap_or_default();
        expect("ShareFetch", found.error_code, &[&RETRIABLE])?;
        let is_acquired = !found.acquired_records.is_empty();
        let leader_epoch = if is_acquired && self.leader_epoch(session).await == before {
            before
        } else {
            None
        };
        let records = records_of(&found.records.pieces);
        for acquired in &found.acquired_records {
            for offset in acquired.first_offset..=acquired.last_offset {
                let record = records.iter().find(|it| it.offset.0 == offset);
                session.held.push((offset, record.is_some()));
                let delivery = Delivery {
                    session: session.number,
                    asked_at,
                    count: acquired.delivery_count,
                    leader_epoch,
                };
                record.inspect(|it| note_delivery(&self.client, session.partition, it, delivery));
            }
        }
        require!(
            "I15",
            mode == 0 || session.held.len() <= max_records as usize,
            "{} records exceed the limit of {max_records}",
            session.held.len()
        );
        Ok(())
    }
}
