//! A member of the consumer protocol (KIP-848), in which the coordinator assigns the partitions.

use ottla_kafka::Text;
use ottla_kafka::messages::consumer_groups::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, TopicPartitions,
};
use ottla_model::ErrorCode as E;

use super::{Member, REBALANCE_TIMEOUT_MS};
use crate::clients::{COORDINATOR_MOVED, Client, Failure, expect};
use crate::plan::Workload;
use crate::world::{dice, sleep_ms, trace};

const JOIN: i32 = 0;
const LEAVE: i32 = -1;
/// A static member leaves, and keeps its partitions for its successor.
const LEAVE_FOR_A_WHILE: i32 = -2;

pub async fn run(client: Client, number: usize) {
    let mut member = Member::new(client, "consumer", number);
    // Before the upgrade, a new coordinator does not know that a static member has left.
    member.committer.has_stray_join = member.client.run.plan.has(Workload::Upgrade);
    for start in 0.. {
        member.committer.member_id = Text::from(format!("member-{number}-{start}"));
        member.take_part().await;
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
        while is_open(member.send_heartbeat(&[]).await.map(drop)) && member.client.think().await {}
        sleep_ms(dice::range(0..=dice::pick(&[0, 4_000, 8_000]))).await;
    }
}

impl Member {
    /// Returns when the member restarts.
    async fn take_part(&mut self) {
        let mut assigned = Vec::new();
        self.committer.epoch = JOIN;
        while self.client.think().await {
            match self.send_heartbeat(&assigned).await {
                Ok(response) => {
                    // Heartbeats run in the background, so the application learns of an epoch late.
                    if self.committer.epoch > JOIN && dice::percent(50) {
                        self.work().await;
                    }
                    self.committer.epoch = response.member_epoch;
                    assigned = response
                        .assignment
                        .0
                        .map_or(assigned, |it| it.topic_partitions);
                    self.own(|it| {
                        assigned.iter().any(|topic| {
                            topic.topic_id == it.id() && topic.partitions.contains(&it.index)
                        })
                    });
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

    async fn send_heartbeat(
        &mut self,
        owned: &[TopicPartitions],
    ) -> Result<ConsumerGroupHeartbeatResponse, Failure> {
        let subscription = self.subscription();
        let me = &mut self.committer;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: Text::from_static(me.group),
            member_id: me.member_id.clone(),
            member_epoch: me.epoch,
            instance_id: me.instance_id.clone(),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            subscribed_topic_names: Some(subscription),
            topic_partitions: Some(owned.to_vec()),
            ..Default::default()
        };
        let unanswered = self.client.unanswered;
        let response = self
            .client
            .coordinate(&me.coordinator(), 1, request, 0)
            .await;
        me.has_stray_join |= me.epoch == JOIN && unanswered != self.client.unanswered;
        let response: ConsumerGroupHeartbeatResponse = response?;
        let outdated = [E::UnknownMemberId, E::FencedMemberEpoch];
        expect(
            "ConsumerGroupHeartbeat",
            response.error_code,
            &[&COORDINATOR_MOVED, &outdated, me.deserved()],
        )?;
        Ok(response)
    }
}
