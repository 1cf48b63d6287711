//! Commits and fetches of offsets, by members and by clients without a membership.

use std::collections::BTreeMap;

use ottla_kafka::Text;
use ottla_kafka::messages::group_offsets::{
    CommitPartition, CommitTopic, OffsetCommitRequest, OffsetCommitResponse, OffsetFetchGroup,
    OffsetFetchRequest, OffsetFetchResponse, OffsetFetchTopic,
};
use ottla_model::ErrorCode as E;

use super::transactions::Producer;
use super::{COORDINATOR_MOVED, Client, Coordinator, Failure, expect};
use crate::check::{Grant, Moment, Partition, TopicKind};
use crate::world::{dice, os};

/// The member has missed a rebalance. A transactional producer survives only the first two.
pub const OUTDATED_MEMBER: [E; 4] = [
    E::IllegalGeneration,
    E::UnknownMemberId,
    E::RebalanceInProgress,
    E::StaleMemberEpoch,
];
const UNKNOWN_TOPIC: [E; 2] = [E::UnknownTopicId, E::UnknownTopicOrPartition];
/// The version that names topics by id.
const VERSION: i16 = 10;

/// Who commits, and what it owns.
#[derive(Debug)]
pub struct Committer {
    pub group: &'static str,
    pub member_id: Text,
    pub instance_id: Option<Text>,
    /// The generation or member epoch; -1 without a membership.
    pub epoch: i32,
    pub owned: BTreeMap<Partition, Grant>,
    /// A request to join that has no response may still arrive, and take this instance's place.
    pub has_stray_join: bool,
    /// A coordinator that has written a commit knows everything before it.
    fresh: Option<(i32, Moment)>,
}

impl Committer {
    pub fn new(group: &'static str) -> Committer {
        Committer {
            group,
            member_id: Text::new(),
            instance_id: None,
            epoch: -1,
            owned: BTreeMap::new(),
            has_stray_join: false,
            fresh: None,
        }
    }

    pub fn coordinator(&self) -> Coordinator {
        Coordinator::OfGroup(self.group)
    }

    /// The fatal errors that this member deserves.
    pub fn deserved(&self) -> &'static [E] {
        match self.has_stray_join && self.instance_id.is_some() {
            true => &[E::FencedInstanceId, E::UnreleasedInstanceId],
            false => &[],
        }
    }

    /// Commits an offset, plainly or in a transaction, or fetches one.
    pub async fn work(
        &mut self,
        client: &mut Client,
        producer: Option<&mut Producer>,
        partition: Partition,
    ) {
        // A transaction names the topic of its offsets by name.
        let producer = producer.filter(|_| partition.kind != TopicKind::Recreated);
        let _ = match (dice::range(0..3), producer) {
            (0, _) => self.fetch(client, partition, None).await,
            (1, Some(producer)) => producer.transact(client, Some((self, partition))).await,
            _ => self.commit(client, partition).await,
        };
    }

    pub fn note(
        &self,
        client: &Client,
        partition: Partition,
        offset: i64,
        result: Result<(), Failure>,
    ) {
        let mut commits = client.run.commits.borrow_mut();
        match result {
            Ok(()) => commits.written(offset, self.owned.get(&partition).copied()),
            Err(Failure::Code(code)) if !code.is_retriable() => commits.refused(offset),
            Err(_) => {}
        }
    }

    pub async fn commit(
        &mut self,
        client: &mut Client,
        partition: Partition,
    ) -> Result<(), Failure> {
        let node = client.coordinator(&self.coordinator()).await?;
        let sent = client.run.commits.borrow_mut().now();
        let offset = client
            .run
            .commits
            .borrow_mut()
            .add(self.group, partition, None);
        let partitions = vec![CommitPartition {
            partition_index: partition.index,
            committed_offset: offset,
            ..Default::default()
        }];
        let request = OffsetCommitRequest {
            group_id: Text::from_static(self.group),
            generation_or_epoch: self.epoch,
            member_id: self.member_id.clone(),
            group_instance_id: self.instance_id.clone(),
            topics: vec![CommitTopic {
                name: partition.name(),
                topic_id: partition.id(),
                partitions,
            }],
            ..Default::default()
        };
        let response: OffsetCommitResponse = client
            .coordinate(&self.coordinator(), VERSION, request, 0)
            .await?;
        let outdated = if self.epoch < 0 {
            &[]
        } else {
            &OUTDATED_MEMBER[..]
        };
        let lists = [
            &COORDINATOR_MOVED,
            &UNKNOWN_TOPIC[..],
            &[E::RequestTimedOut],
            outdated,
            self.deserved(),
        ];
        let result = expect(
            "OffsetCommit",
            response.topics[0].partitions[0].error_code,
            &lists,
        );
        self.note(client, partition, offset, result);
        self.fresh = result.map(|()| (node, sent)).ok().or(self.fresh);
        result
    }

    /// `fresh` is given if the caller knows that no deposed coordinator answers.
    pub async fn fetch(
        &self,
        client: &mut Client,
        partition: Partition,
        fresh: Option<Moment>,
    ) -> Result<(), Failure> {
        let node = client.coordinator(&self.coordinator()).await?;
        let (offset, _) = self.committed(client, partition).await?;
        let run = &client.run;
        let fresh = fresh.or(self.fresh.filter(|it| it.0 == node).map(|it| it.1));
        let fresh = fresh
            .filter(|_| run.topics.borrow().is_live(partition))
            .unwrap_or_default();
        let key = (self.group, partition);
        run.commits
            .borrow()
            .fetched(&mut run.records.borrow_mut(), key, offset, fresh);
        Ok(())
    }

    /// The committed offset, and its leader epoch.
    pub async fn committed(
        &self,
        client: &mut Client,
        partition: Partition,
    ) -> Result<(i64, i32), Failure> {
        let topics = vec![OffsetFetchTopic {
            name: partition.name(),
            topic_id: partition.id(),
            partition_indexes: vec![partition.index],
        }];
        let group = OffsetFetchGroup {
            group_id: Text::from_static(self.group),
            topics: Some(topics),
            ..Default::default()
        };
        let request = OffsetFetchRequest {
            groups: vec![group],
            require_stable: true,
            ..Default::default()
        };
        let response: OffsetFetchResponse = client
            .coordinate(&self.coordinator(), VERSION, request, 0)
            .await?;
        expect(
            "OffsetFetch",
            response.groups[0].error_code,
            &[&COORDINATOR_MOVED],
        )?;
        let found = &response.groups[0].topics[0].partitions[0];
        expect(
            "OffsetFetch of a partition",
            found.error_code,
            &[&UNKNOWN_TOPIC, &[E::UnstableOffsetCommit]],
        )?;
        Ok((found.committed_offset, found.committed_leader_epoch))
    }
}

pub async fn run(mut client: Client) {
    let mut committer = Committer::new("no-members");
    let mut producer = dice::percent(60).then(|| Producer::new(&client));
    // A consumer may look for its coordinator while the cluster still forms.
    while !client.run.is_over() && client.coordinator(&committer.coordinator()).await.is_err() {
        super::back_off().await;
    }
    // Offsets that nobody writes again must last through the remaining faults.
    let ends = dice::range(0..2 * client.run.plan.duration_ms);
    while client.think().await && os::now() < ends {
        let partition = client.run.topics.borrow().pick(|_| true);
        if let Some(partition) = partition {
            committer
                .work(&mut client, producer.as_mut(), partition)
                .await;
        }
    }
}
