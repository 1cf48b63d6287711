//! A member of a streams group (KIP-1071). Each topic is the source of a subtopology of its name,
//! so an active task is a partition.

use ottla_kafka::messages::streams_groups::{
    StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse, Subtopology, TaskIds, Topology,
};
use ottla_kafka::{Nullable, Text};

use super::consumer::{JOIN, OUTDATED, Protocol, run_with};
use super::{Member, REBALANCE_TIMEOUT_MS};
use crate::check::Partition;
use crate::clients::{COORDINATOR_MOVED, Client, Failure, expect};

pub async fn run(client: Client, number: usize) {
    run_with::<TaskIds>(client, number).await;
}

impl Protocol for TaskIds {
    const GROUP: &'static str = "streams";

    fn has(&self, partition: Partition) -> bool {
        self.subtopology_id == partition.name() && self.partitions.contains(&partition.index)
    }

    async fn heartbeat(
        member: &mut Member,
        owned: &[TaskIds],
    ) -> Result<(i32, Option<Vec<TaskIds>>), Failure> {
        let subtopologies = member.subscription().into_iter().map(|topic| Subtopology {
            subtopology_id: topic.clone(),
            source_topics: vec![topic],
            ..Default::default()
        });
        let topology = Topology {
            epoch: 0,
            subtopologies: subtopologies.collect(),
        };
        let me = &member.committer;
        let request = StreamsGroupHeartbeatRequest {
            group_id: Text::from_static(me.group),
            member_id: me.member_id.clone(),
            member_epoch: me.epoch,
            instance_id: me.instance_id.clone(),
            rebalance_timeout_ms: REBALANCE_TIMEOUT_MS,
            topology: Nullable((me.epoch == JOIN).then_some(topology)),
            active_tasks: Some(owned.to_vec()),
            standby_tasks: Some(Vec::new()),
            warmup_tasks: Some(Vec::new()),
            process_id: Some(Text::from(format!("process-{}", member.number))),
            ..Default::default()
        };
        let response: StreamsGroupHeartbeatResponse = member.send_heartbeat(request).await?;
        expect(
            "StreamsGroupHeartbeat",
            response.error_code,
            &[&COORDINATOR_MOVED, &OUTDATED, member.committer.deserved()],
        )?;
        Ok((response.member_epoch, response.active_tasks))
    }
}
