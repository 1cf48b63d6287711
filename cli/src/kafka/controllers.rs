//! What `kafka-cluster` and `kafka-metadata-quorum` ask about controllers in Kafka's protocol.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use ottla_client::v1;
use ottla_kafka::messages::cluster::{
    AddRaftVoterRequest, AddRaftVoterResponse, DescribeClusterRequest, DescribeClusterResponse,
    DescribeQuorumRequest, DescribeQuorumResponse, QuorumListener, QuorumReplica,
    RemoveRaftVoterRequest, RemoveRaftVoterResponse,
};
use ottla_kafka::{Id, Text};
use ottla_model::DirectoryId;
use ottla_node::config::{NodeConfig, Overrides};
use ottla_views::clock::now_ms;
use tokio::time::{sleep, timeout};

use super::connection;
use super::flags::Given;
use super::wire::{Node, check};
use crate::cmd::server::kafka::sources;
use crate::exit::{CommandError, CommandResult};

/// Kafka's number for the endpoints of controllers.
const CONTROLLERS: i8 = 2;
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

pub async fn connect(given: &Given) -> CommandResult<Node> {
    Ok(Node::any(&connection::of_any_node(given)?).await?)
}

pub async fn describe_cluster(node: &mut Node) -> CommandResult<DescribeClusterResponse> {
    let request = DescribeClusterRequest {
        endpoint_type: CONTROLLERS,
        ..Default::default()
    };
    let response: DescribeClusterResponse = node.call(1, &request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    Ok(response)
}

/// The quorum, in the form that a broker's gRPC has.
pub async fn describe_quorum(given: &Given) -> CommandResult<v1::DescribeQuorumResponse> {
    let mut node = connect(given).await?;
    let cluster_id = describe_cluster(&mut node).await?.cluster_id.to_string();
    let response: DescribeQuorumResponse = node.call(2, &DescribeQuorumRequest::default()).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let quorum = response
        .topics
        .iter()
        .flat_map(|it| &it.partitions)
        .next()
        .ok_or_else(|| anyhow!("the response has no quorum"))?;
    let replica = |it: &QuorumReplica| {
        let mut listeners = response
            .nodes
            .iter()
            .filter(|node| node.node_id == it.replica_id)
            .flat_map(|it| &it.listeners);
        v1::QuorumReplica {
            node_id: it.replica_id,
            directory_id: DirectoryId::from_bytes(it.replica_directory_id.0).to_string(),
            endpoint: listeners.next().map(|it| v1::Endpoint {
                host: it.host.to_string(),
                port: it.port.into(),
            }),
            log_end: it.log_end_offset,
            lag: (it.log_end_offset >= 0).then(|| quorum.high_watermark - it.log_end_offset),
            last_contact_ms: (it.last_fetch_timestamp >= 0)
                .then(|| (now_ms() - it.last_fetch_timestamp).max(0)),
            ..Default::default()
        }
    };
    Ok(v1::DescribeQuorumResponse {
        cluster_id,
        leader_id: Some(quorum.leader_id),
        leader_epoch: quorum.leader_epoch.into(),
        high_watermark: quorum.high_watermark,
        voters: quorum.current_voters.iter().map(replica).collect(),
        observers: quorum.observers.iter().map(replica).collect(),
        ..Default::default()
    })
}

/// Adds the controller that `--command-config` and the variables configure.
pub async fn add(given: &Given) -> CommandResult<String> {
    let sources = sources(given.text("command-config").map(Path::new), false, &[]);
    let config =
        NodeConfig::from_kafka(&sources, Overrides::default()).map_err(CommandError::usage)?;
    if !config.roles.controller
        || config
            .kafka
            .as_ref()
            .is_none_or(|it| it.bootstrap.servers.is_empty())
    {
        return Err(CommandError::usage(
            "--command-config must be the configuration of the new controller, with \
             controller.quorum.bootstrap.servers",
        ));
    }
    let (id, address) = (config.id.0, &config.advertise.internal);
    let what = format!("controller {id} with endpoints: CONTROLLER://{address}\n");
    if given.has("dry-run") {
        return Ok(format!("DRY RUN of adding {what}"));
    }
    let listener = QuorumListener {
        name: Text::from_static("CONTROLLER"),
        host: address.host().into(),
        port: address.port(),
    };
    let request = AddRaftVoterRequest {
        timeout_ms: 25_000,
        voter_id: id,
        listeners: vec![listener],
        ..Default::default()
    };
    let mut node = connect(given).await?;
    let response: AddRaftVoterResponse = node.call(0, &request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    let late = |_| {
        anyhow!("controller {id} is no voter yet; it becomes one when it runs and has caught up")
    };
    timeout(JOIN_TIMEOUT, await_voter(&mut node, id))
        .await
        .map_err(late)??;
    Ok(format!("Added {what}"))
}

async fn await_voter(node: &mut Node, id: i32) -> CommandResult {
    loop {
        sleep(POLL_INTERVAL).await;
        let response: DescribeQuorumResponse =
            node.call(2, &DescribeQuorumRequest::default()).await?;
        let mut quorums = response.topics.iter().flat_map(|it| &it.partitions);
        if quorums.any(|quorum| {
            quorum
                .current_voters
                .iter()
                .any(|it| it.replica_id == id && it.log_end_offset >= quorum.high_watermark)
        }) {
            return Ok(());
        }
    }
}

pub async fn remove(given: &Given) -> CommandResult<String> {
    let id = given.required_number("controller-id")?;
    let directory: DirectoryId = given.required_number("controller-directory-id")?;
    let what = format!("KRaft controller {id} with directory id {directory}\n");
    if given.has("dry-run") {
        return Ok(format!("DRY RUN of removing {what}"));
    }
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: id,
        voter_directory_id: Id(*directory.as_bytes()),
    };
    let response: RemoveRaftVoterResponse = connect(given).await?.call(0, &request).await?;
    check(response.error_code, response.error_message.as_ref())?;
    Ok(format!("Removed {what}"))
}
