//! A member whose partitions the coordinator assigns, and the consumer protocol (KIP-848) for that.

use ottla_kafka::messages::consumer_groups::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use ottla_kafka::{Message, Text};
use ottla_model::ErrorCode as E;

use super::{Member, REBALANCE_TIMEOUT_MS};
use crate::check::Partition;
use crate::clients::{COORDINATOR_MOVED, Client, Failure, expect};
use crate::world::{dice, sleep_ms, trace};

pub(super) const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// A static member leaves, and keeps its partitions for its successor.
const LEAVE_FOR_A_WHILE: i32 = -2;
/// No group reaches this epoch, so the coordinator must fence the member that sends it.
const WRONG_EPOCH: i32 = i32::MAX;
/// The errors after which a member joins again.
pub(super) const OUTDATED: [E; 2] = [E::UnknownMemberId, E::FencedMemberEpoch];

/// A group protocol, by the entries of its assignments.
pub(super) trait Protocol: Sized {
    const GROUP: &'static str;

    fn has(&self, partition: Partition) -> bool;

    /// Returns the member's epoch, and its assignment if that has changed.
    async fn heartbeat(
        member: &mut Member,
        owned: &[Self],
    ) -> Result<(i32, Option<Vec<Self>>), Failure>;
}

pub async fn run(client: Client, number: usize) {
    run_with::<TopicPartitions>(client, number).await;
}

pub(super) async fn run_with<P: Protocol>(client: Client, number: usize) {
    let mut member = Member::new(client, P::GROUP, number);
    for start in 0.. {
        member.committer.member_id = Text::from(format!("member-{number}-{start}"));
        member.take_part::<P>().await;
        if member.client.run.is_over() {
            return;
        }
        trace::count("member restarted");
        member.committer.epoch = if member.committer.instance_id.is_some() {
            LEAVE_FOR_A_WHILE
        } else {
            LEAVE
        };
        // Until the coordinator has said something about this member.
        let is_open = |it| {
            matches!(it, Err(Failure::NoResponse))
                || matches!(it, Err(Failure::Code(code)) if code.is_retriable())
        };
        while is_open(P::heartbeat(&mut member, &[]).await.map(drop)) && member.client.think().await
        {
        }
        sleep_ms(dice::range(0..=dice::pick(&[0, 4_000, 8_000]))).await;
    }
}

impl Member {
    /// Returns when the member restarts.
    async fn take_part<P: Protocol>(&mut self) {
        let mut assigned = Vec::new();
        self.committer.epoch = JOIN;
        while self.client.think().await {
            let known_epoch = self.committer.epoch;
            if known_epoch > JOIN && dice::percent(1) {
                trace::count("heartbeat with a wrong epoch");
                self.committer.epoch = WRONG_EPOCH;
            }
            let response = P::heartbeat(self, &assigned).await;
            assert!(
                self.committer.epoch != WRONG_EPOCH || response.is_err(),
                "a heartbeat with an epoch that the member never had was accepted"
            );
            self.committer.epoch = known_epoch;
            match response {
                Ok((epoch, changed)) => {
                    // Heartbeats run in the background, so the application learns of an epoch late.
                    if self.committer.epoch > JOIN && dice::percent(50) {
                        self.work().await;
                    }
                    self.committer.epoch = epoch;
                    assigned = changed.unwrap_or(assigned);
                    self.own(|partition| assigned.iter().any(|it| it.has(partition)));
                }
                Err(Failure::Code(code)) if !code.is_retriable() => {
                    assigned.clear();
                    self.committer.epoch = JOIN;
                }
                Err(_) => {}
            }
            if self.committer.epoch > JOIN {
                self.work().await;
                if dice::percent(self.restarts) {
                    return;
                }
            }
        }
    }

    pub(super) async fn send_heartbeat<R: Message>(
        &mut self,
        request: impl Message,
    ) -> Result<R, Failure> {
        let (me, unanswered) = (&mut self.committer, self.client.unanswered);
        let response = self
            .client
            .coordinate(&me.coordinator(), 1, request, 0)
            .await;
        me.has_stray_join |= me.epoch == JOIN && unanswered != self.client.unanswered;
        response
    }
}

impl Protocol for TopicPartitions {
    const GROUP: &'static str = "consumer";

    fn has(&self, partition: Partition) -> bool {
        self.topic_id == partition.id() && self.partitions.contains(&partition.index)
    }

    async fn heartbeat(
        member: &mut Member,
        owned: &[TopicPartitions],
    ) -> Result<(i32, Option<Vec<TopicPartitions>>), Failure> {
        let me = &member.committer;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: Text::from_static(me.group),
            member_id: me.member_id.clone(),
            member_epoch: me.epoch,
            instance_id: me.instance_id.clone(),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(member.subscription()),
            topic_partitions: Some(owned.to_vec()),
            ..Default::default()
        };
        let response: ConsumerGroupHeartbeatResponse = member.send_heartbeat(request).await?;
        expect(
            "ConsumerGroupHeartbeat",
            response.error_code,
            &[&COORDINATOR_MOVED, &OUTDATED, member.committer.deserved()],
        )?;
        let assigned = response.assignment.0.map(|it| it.topic_partitions);
        Ok((response.member_epoch, assigned))
    }
}
