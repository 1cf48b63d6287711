//! Gathers the state of a running cluster for [`crate::health`].

mod brokers;

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_client::v1::{ClusterView, DescribeQuorumResponse};
use ottla_client::{Client, ClientError};
use ottla_model::ErrorCode;
use ottla_model::config::ClusterConfig;
use tokio::time::timeout;

use crate::health::{self, Observed, Verdict};
use brokers::BrokerState;
pub use brokers::{BROKER_PATIENCE, Throughput};

/// How long the controllers may take to name their leader. A broker gives each of them two seconds.
pub const QUORUM_PATIENCE: Duration = Duration::from_secs(5);
/// A controller that the leader has not heard for longer counts as missing, unless the leader
/// names a timeout.
const CONTROLLER_SILENCE_MS: i64 = 1_000;

/// The expected number of nodes. Zero means unknown.
#[derive(Debug, Clone, Copy, Default)]
pub struct Expected {
    pub brokers: usize,
    pub controllers: usize,
}

/// The cluster as a broker describes it, and the verdict on it.
#[derive(Debug)]
pub struct Look {
    pub view: ClusterView,
    pub verdict: Verdict,
    pub throughput: Throughput,
}

/// The cluster as a broker describes it, with the active controller if any broker knows it.
pub async fn view(client: &Client) -> Result<ClusterView, ClientError> {
    let mut view = client.admin().describe_cluster().await?;
    if view.active_controller_id.is_none() {
        view.active_controller_id = brokers::active_controller(client, &view).await;
    }
    Ok(view)
}

/// Asks a broker for the cluster, then every broker and the quorum, and returns the verdict. Fails
/// for a user who may not know the state of the cluster.
pub async fn look(client: &Client, expected: Expected) -> Result<Look, ClientError> {
    look_at(client, expected, true).await
}

/// Like [`look`], but the verdict has no warnings. They need the cluster's settings, and a user
/// without DescribeConfigs would leave a denial in the audit log.
pub async fn look_without_warnings(client: &Client) -> Result<Look, ClientError> {
    let mut look = look_at(client, Expected::default(), false).await?;
    look.verdict.warnings.clear();
    Ok(look)
}

async fn look_at(
    client: &Client,
    expected: Expected,
    reads_config: bool,
) -> Result<Look, ClientError> {
    let mut view = self::view(client).await?;
    let (brokers, quorum, config) = tokio::join!(
        brokers::ask(client, &view),
        ask_quorum(client),
        cluster_config(client, &view, reads_config)
    );
    let quorum = quorum?;
    let is_confirmed = |view: &ClusterView| {
        let leader = quorum.as_ref().and_then(|it| confirmed_leader(view, it));
        leader.is_some()
    };
    let not_led_yet = brokers::not_led_yet(&view, &brokers);
    if (quorum.is_some() && !is_confirmed(&view)) || !not_led_yet.is_empty() {
        // Another controller, or other leaders, may have been elected meanwhile.
        view = self::view(client).await?;
    }
    brokers::fence(&mut view, &brokers);
    let that_are = |state| {
        let which = brokers.iter().filter(|(_, broker)| broker.state == state);
        which.map(|(id, _)| *id).collect()
    };
    let about_quorum = |tell: fn(&ClusterView, &DescribeQuorumResponse) -> BTreeSet<i32>| {
        let told = quorum.as_ref().map(|quorum| tell(&view, quorum));
        told.unwrap_or_default()
    };
    let observed = Observed {
        unreachable_brokers: that_are(BrokerState::Unreachable),
        full_brokers: that_are(BrokerState::Full),
        tiered_storage: brokers
            .iter()
            .map(|(id, it)| (*id, it.tiered_storage_problems.clone()))
            .collect(),
        corrupt_ranges: (brokers.iter())
            .map(|(id, broker)| (*id, broker.corrupt_ranges.clone()))
            .collect(),
        lost_ranges: (brokers.iter())
            .map(|(id, broker)| (*id, broker.lost_ranges.clone()))
            .collect(),
        certificates: (brokers.iter())
            .map(|(id, it)| (*id, it.certificates.clone()))
            .collect(),
        controller_certificates: (quorum.iter().flat_map(|it| &it.voters))
            .filter(|it| !brokers.contains_key(&it.node_id))
            .map(|it| (it.node_id, it.certificates.clone()))
            .collect(),
        now_ms: crate::clock::now_ms(),
        offline_log_dirs: brokers::with_offline_log_dirs(&brokers),
        answered_by_others: brokers::answered_by_others(&brokers),
        not_led_yet: not_led_yet.still(&view),
        clocks: brokers::clocks(&brokers),
        leader_unconfirmed: !is_confirmed(&view),
        silent_controllers: about_quorum(silent_voters),
        degraded_nodes: Vec::from_iter(quorum.iter().flat_map(|it| it.degraded_nodes.clone())),
        voteless_controllers: about_quorum(voteless),
        expected_brokers: expected.brokers,
        expected_controllers: expected.controllers,
        config: config.unwrap_or_default(),
    };
    let verdict = health::verdict(&view, &observed);
    Ok(Look {
        view,
        verdict,
        throughput: brokers::throughput(&brokers),
    })
}

/// The settings of the cluster, if the verdict needs them and the user may read them.
async fn cluster_config(
    client: &Client,
    view: &ClusterView,
    is_wanted: bool,
) -> Option<ClusterConfig> {
    view.topics
        .iter()
        .find(|topic| is_wanted && topic.internal)?;
    let configs = timeout(BROKER_PATIENCE, client.admin().cluster_configs()).await;
    let configs = configs.ok()?.ok()?;
    let pairs = configs.iter().map(|it| (&*it.name, &*it.value));
    Some(ClusterConfig::resolve(pairs))
}

/// The quorum as one controller describes it; `None` if no controller answers.
pub async fn quorum(client: &Client) -> Option<DescribeQuorumResponse> {
    ask_quorum(client).await.ok().flatten()
}

/// Like [`quorum`], but a user who may not know it gets an error.
async fn ask_quorum(client: &Client) -> Result<Option<DescribeQuorumResponse>, ClientError> {
    let admin = client.admin();
    match timeout(QUORUM_PATIENCE, admin.describe_quorum()).await {
        Ok(Ok(quorum)) => Ok(Some(quorum)),
        Ok(Err(error)) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => Err(error),
        Ok(Err(_)) | Err(_) => Ok(None),
    }
}

/// The leader of the quorum, if brokers and controllers name the same one. A controller without
/// contact to the others still names the leader that it followed last.
pub fn confirmed_leader(view: &ClusterView, quorum: &DescribeQuorumResponse) -> Option<i32> {
    let active = view.active_controller_id;
    active.filter(|_| active == quorum.leader_id)
}

/// The leader of the quorum, if it is the controller that answered. A follower answers if the
/// broker cannot reach the leader, and does not know which of the others are running.
pub fn answering_leader(view: &ClusterView, quorum: &DescribeQuorumResponse) -> Option<i32> {
    let knows = quorum.voters.iter().any(|it| it.last_contact_ms.is_some());
    confirmed_leader(view, quorum).filter(|_| knows)
}

/// Voters that do not answer the active controller. Empty if another controller was asked.
pub fn silent_voters(view: &ClusterView, quorum: &DescribeQuorumResponse) -> BTreeSet<i32> {
    let Some(leader) = answering_leader(view, quorum) else {
        return BTreeSet::new();
    };
    let followers = quorum.voters.iter().filter(|voter| voter.node_id != leader);
    let silent = followers.filter(|voter| {
        // A leader hears every follower that runs within a heartbeat of its election.
        let timeout = voter.contact_timeout_ms.unwrap_or(CONTROLLER_SILENCE_MS);
        voter
            .last_contact_ms
            .is_none_or(|silence| silence > timeout)
    });
    silent.map(|voter| voter.node_id).collect()
}

/// Controllers of the cluster that are not voters. Empty if no controller is active, because only
/// the active one knows.
pub fn voteless(view: &ClusterView, quorum: &DescribeQuorumResponse) -> BTreeSet<i32> {
    if confirmed_leader(view, quorum).is_none() {
        return BTreeSet::new();
    }
    let controllers = view.controllers.iter().map(|it| it.node_id);
    let votes = |id: &i32| quorum.voters.iter().any(|voter| voter.node_id == *id);
    controllers.filter(|id| !votes(id)).collect()
}

/// Waits until the view of the cluster changes, or for a while.
pub async fn wait_for_change(client: &Client, at_most: Duration) {
    let before = client.cluster();
    // No change within the time is a valid result.
    let _ = client.wait_for(|now| *now != *before, at_most).await;
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::{ControllerView, QuorumReplica};

    use super::*;

    #[test]
    fn controllers_that_do_not_vote_are_told() {
        let controller = |node_id| ControllerView {
            node_id,
            internal_endpoint: None,
        };
        let voter = |node_id| QuorumReplica {
            node_id,
            ..QuorumReplica::default()
        };
        let mut view = ClusterView {
            active_controller_id: Some(1),
            controllers: [1, 2, 3].map(controller).to_vec(),
            ..ClusterView::default()
        };
        let quorum = DescribeQuorumResponse {
            leader_id: Some(1),
            voters: vec![voter(1), voter(3)],
            ..DescribeQuorumResponse::default()
        };
        assert_eq!(voteless(&view, &quorum), [2].into());
        view.active_controller_id = None;
        assert_eq!(voteless(&view, &quorum), BTreeSet::new());
    }

    #[test]
    fn followers_that_are_silent_or_were_never_heard_count() {
        let voter = |node_id, last_contact_ms| QuorumReplica {
            node_id,
            last_contact_ms,
            ..QuorumReplica::default()
        };
        let mut quorum = DescribeQuorumResponse {
            leader_id: Some(1),
            voters: vec![
                voter(1, Some(9_000)),
                voter(2, Some(50)),
                voter(3, Some(9_000)),
                voter(4, None),
            ],
            ..DescribeQuorumResponse::default()
        };
        let mut view = ClusterView {
            active_controller_id: Some(1),
            ..ClusterView::default()
        };
        assert_eq!(silent_voters(&view, &quorum), [3, 4].into());
        quorum.voters[2].contact_timeout_ms = Some(10_000);
        assert_eq!(silent_voters(&view, &quorum), [4].into());
        // A follower does not know when the others were heard.
        let from_follower = DescribeQuorumResponse {
            voters: (1..=3).map(|id| voter(id, None)).collect(),
            ..quorum.clone()
        };
        assert_eq!(silent_voters(&view, &from_follower), BTreeSet::new());
        view.active_controller_id = None;
        assert_eq!(silent_voters(&view, &quorum), BTreeSet::new());
        quorum.leader_id = None;
        assert_eq!(silent_voters(&view, &quorum), BTreeSet::new());
    }
}
