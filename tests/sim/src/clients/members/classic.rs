//! A member of the classic protocol, in which the group's leader assigns the partitions.

use bytes::Bytes;
use ottla_kafka::consumer_protocol::{Assignment, PROTOCOL_TYPE, Subscription, TopicPartitions};
use ottla_kafka::messages::groups::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, JoinGroupResponse, JoinProtocol,
    LeaveGroupRequest, LeaveGroupResponse, SyncAssignment, SyncGroupRequest, SyncGroupResponse,
};
use ottla_kafka::{Text, Wire as _, Writer};
use ottla_model::ErrorCode as E;

use super::{Member, REBALANCE_TIMEOUT_MS, SESSION_TIMEOUT_MS};
use crate::check::TopicKind;
use crate::clients::commits::OUTDATED_MEMBER;
use crate::clients::connection::FIXED;
use crate::clients::{COORDINATOR_MOVED, Client, Failure, expect};
use crate::world::{dice, trace};

const GROUP: Text = Text::from_static("classic");
/// Heartbeat and SyncGroup do not expect that the coordinator is loading.
const MOVED: [E; 2] = [E::NotCoordinator, E::CoordinatorNotAvailable];

pub async fn run(client: Client, number: usize) {
    let mut member = Member::new(client, "classic", number);
    let mut is_joined = false;
    while member.client.think().await {
        let result = if is_joined {
            member.heartbeat().await
        } else {
            member.join().await
        };
        match result {
            Ok(()) => is_joined = true,
            Err(Failure::Code(E::UnknownMemberId | E::FencedInstanceId)) => {
                (is_joined, member.committer.member_id) = (false, Text::new());
            }
            Err(Failure::Code(E::RebalanceInProgress | E::IllegalGeneration)) => is_joined = false,
            Err(_) => {}
        }
        if is_joined {
            member.work().await;
        }
        if is_joined && dice::percent(member.restarts) {
            member.leave().await;
            (is_joined, member.committer.member_id) = (false, Text::new());
        }
    }
}

impl Member {
    async fn join(&mut self) -> Result<(), Failure> {
        let mut metadata = Writer::default();
        0_i16.write(&mut metadata, FIXED);
        Subscription {
            topics: self.subscription(),
            ..Default::default()
        }
        .write(&mut metadata, FIXED);
        let me = &mut self.committer;
        let request = JoinGroupRequest {
            group_id: GROUP,
            session_timeout_ms: SESSION_TIMEOUT_MS,
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            member_id: me.member_id.clone(),
            group_instance_id: me.instance_id.clone(),
            protocol_type: Text::from_static(PROTOCOL_TYPE),
            protocols: vec![JoinProtocol {
                name: Text::from_static("range"),
                metadata: metadata.into_bytes(),
            }],
            reason: None,
        };
        let (unanswered, wait_ms) = (self.client.unanswered, REBALANCE_TIMEOUT_MS as u64);
        let joined = self
            .client
            .coordinate(&me.coordinator(), 9, request, wait_ms)
            .await;
        me.has_stray_join |= unanswered != self.client.unanswered;
        let joined: JoinGroupResponse = joined?;
        let again = [
            E::MemberIdRequired,
            E::UnknownMemberId,
            E::RebalanceInProgress,
        ];
        let result = expect(
            "JoinGroup",
            joined.error_code,
            &[&COORDINATOR_MOVED, &again, me.deserved()],
        );
        if matches!(result, Ok(()) | Err(Failure::Code(E::MemberIdRequired))) {
            me.member_id = joined.member_id.clone();
        }
        result?;
        me.epoch = joined.generation_id;
        self.sync(&joined).await
    }

    async fn sync(&mut self, joined: &JoinGroupResponse) -> Result<(), Failure> {
        let (me, wait_ms) = (&self.committer, REBALANCE_TIMEOUT_MS as u64);
        let request = SyncGroupRequest {
            group_id: GROUP,
            generation_id: me.epoch,
            member_id: me.member_id.clone(),
            group_instance_id: me.instance_id.clone(),
            assignments: if joined.skip_assignment {
                Vec::new()
            } else {
                assign(&self.client, joined)
            },
            ..Default::default()
        };
        let synced: SyncGroupResponse = self
            .client
            .coordinate(&me.coordinator(), 4, request, wait_ms)
            .await?;
        expect(
            "SyncGroup",
            synced.error_code,
            &[&MOVED, &OUTDATED_MEMBER[..3], me.deserved()],
        )?;
        let assigned = assigned(&synced.assignment);
        self.own(|it| {
            assigned
                .iter()
                .any(|topic| topic.topic == it.name() && topic.partitions.contains(&it.index))
        });
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), Failure> {
        let me = &self.committer;
        let request = HeartbeatRequest {
            group_id: GROUP,
            generation_id: me.epoch,
            member_id: me.member_id.clone(),
            group_instance_id: me.instance_id.clone(),
        };
        let response: HeartbeatResponse = self
            .client
            .coordinate(&me.coordinator(), 4, request, 0)
            .await?;
        expect(
            "Heartbeat",
            response.error_code,
            &[&MOVED, &OUTDATED_MEMBER[..3], me.deserved()],
        )
    }

    /// A static member leaves without a word, and so does one that crashes.
    async fn leave(&mut self) {
        trace::count("member restarted");
        let me = &self.committer;
        if me.instance_id.is_none() && dice::percent(70) {
            let request = LeaveGroupRequest {
                group_id: GROUP,
                member_id: me.member_id.clone(),
                ..Default::default()
            };
            let _: Result<LeaveGroupResponse, _> = self
                .client
                .coordinate(&me.coordinator(), 2, request, 0)
                .await;
        }
    }
}

/// Gives each partition to any member. Only the leader knows members.
fn assign(client: &Client, joined: &JoinGroupResponse) -> Vec<SyncAssignment> {
    let mut shares = vec![Assignment::default(); joined.members.len()];
    // An assignment has names, which do not tell a recreated topic from the one before.
    for partition in client
        .run
        .topics
        .borrow()
        .live()
        .iter()
        .filter(|it| it.kind != TopicKind::Recreated)
    {
        let owner = dice::range(0..shares.len().max(1));
        if let Some(share) = shares.get_mut(owner) {
            share.assigned_partitions.push(TopicPartitions {
                topic: partition.name(),
                partitions: vec![partition.index],
            });
        }
    }
    let shares = joined.members.iter().zip(shares);
    shares
        .map(|(member, share)| SyncAssignment {
            member_id: member.member_id.clone(),
            assignment: share.encode(),
        })
        .collect()
}

fn assigned(bytes: &Bytes) -> Vec<TopicPartitions> {
    let assignment = Assignment::decode(bytes);
    trace::require!(
        "I10",
        assignment.is_ok(),
        "a member did not get the assignment that its leader made"
    );
    assignment.unwrap_or_default().assigned_partitions
}
