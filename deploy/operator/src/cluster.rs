//! Talks to a running cluster: all that the operator knows of Ottla's calls.

use std::collections::BTreeMap;
use std::time::Duration;

use k8s_openapi::jiff::Timestamp;
use ottla_client::v1::alter_quorum_request::Change as Wanted;
use ottla_client::v1::{
    AddController, AlterQuorumRequest, ClusterView, DescribeQuorumResponse, DescribedConfig,
    Endpoint, PartitionView, QuorumReplica, RemoveController, UpgradeClusterResponse,
};
use ottla_client::{Client, ClientConfig, ClientError, ErrorCode, NodeId, Security, TlsFiles};
use ottla_views::observe;
use tempfile::TempDir;

use crate::authority::{Authority, Subject, keep_or_issue};
use crate::members::Member;
use crate::names::{CLIENT_PORT, INTERNAL_PORT, Names};
use crate::quorum::Quorum;
use crate::settings::OPERATOR;

/// People and Kafka's tools limit reassignments with it, and remove it afterwards.
const REFILL_RATE: &str = "leader.replication.throttled.rate";
/// The certificate is made anew for each connection.
const CERTIFICATE_DAYS: u32 = 2;

/// A connection to a cluster, as the user `ottla-operator`.
pub struct Ottla {
    pub client: Client,
    /// The client reads its certificate again for each new connection.
    _files: TempDir,
}

/// The cluster as it says that it is.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct View {
    pub cluster: ClusterView,
    pub quorum: DescribeQuorumResponse,
}

impl Ottla {
    /// Connects to any of these brokers.
    pub async fn connect(
        names: &Names,
        brokers: &[i32],
        authority: &Authority,
    ) -> anyhow::Result<Ottla> {
        let subject = Subject::user(OPERATOR);
        let now = Timestamp::now();
        let own = keep_or_issue(None, &subject, authority, CERTIFICATE_DAYS, now)?;
        let files = tempfile::tempdir()?;
        let write = |name: &str, content: &str| {
            let path = files.path().join(name);
            std::fs::write(&path, content).map(|()| Some(path))
        };
        let tls = TlsFiles {
            certificate: write("client.crt", &own.certificate)?,
            key: write("client.key", &own.key)?,
            authorities: write("ca.crt", &authority.trusted())?,
        };
        let address = |id: &i32| format!("{}:{CLIENT_PORT}", names.host(*id));
        let config = ClientConfig {
            client_id: OPERATOR.to_owned(),
            request_timeout: Duration::from_secs(8),
            security: Security {
                tls: Some(tls),
                credentials: None,
            },
            ..ClientConfig::new(brokers.iter().map(address))
        };
        let client = Client::connect(config).await?;
        Ok(Ottla {
            client,
            _files: files,
        })
    }

    pub async fn view(&self) -> Result<View, ClientError> {
        let admin = self.client.admin();
        Ok(View {
            cluster: admin.describe_cluster().await?,
            quorum: admin.describe_quorum().await?,
        })
    }

    /// Moves all replicas of a broker away; with `undo`, it can have some again.
    pub async fn drain(&self, id: i32, undo: bool) -> Result<(), ClientError> {
        self.client.admin().drain_broker(NodeId(id), undo).await
    }

    /// Removes a stopped broker that has no replicas.
    pub async fn unregister(&self, id: i32) -> Result<(), ClientError> {
        self.client
            .admin()
            .unregister_broker(NodeId(id), false)
            .await
    }

    /// Why a node must not stop now; empty if it can.
    pub async fn check_stop(&self, id: i32) -> Result<Vec<String>, ClientError> {
        match self.client.operations().check_stop(NodeId(id)).await {
            Ok(checked) => Ok(checked.reasons),
            // It has not joined yet.
            Err(error) if error.code() == Some(ErrorCode::BrokerIdNotRegistered) => Ok(Vec::new()),
            Err(error) => Err(error),
        }
    }

    /// Adds a controller to the quorum. What it does can take longer than the call.
    pub async fn add_controller(&self, id: i32, names: &Names) -> Result<(), ClientError> {
        let endpoint = Endpoint {
            host: names.host(id),
            port: INTERNAL_PORT.unsigned_abs(),
        };
        let add = AddController {
            node_id: id,
            endpoint: Some(endpoint),
        };
        self.alter_quorum(Wanted::Add(add)).await
    }

    /// Removes a controller from the quorum. The active one hands over first.
    pub async fn remove_controller(&self, id: i32, force: bool) -> Result<(), ClientError> {
        let remove = RemoveController { node_id: id, force };
        self.alter_quorum(Wanted::Remove(remove)).await
    }

    async fn alter_quorum(&self, change: Wanted) -> Result<(), ClientError> {
        let request = AlterQuorumRequest {
            change: Some(change),
            validate_only: false,
        };
        self.client.admin().alter_quorum(request).await.map(|_| ())
    }

    /// Raises the feature level of the cluster, or only says what that would change.
    pub async fn upgrade(
        &self,
        validate_only: bool,
    ) -> Result<UpgradeClusterResponse, ClientError> {
        self.client
            .operations()
            .upgrade_cluster(validate_only)
            .await
    }

    /// Gives the cluster these settings, and the defaults of all others.
    pub async fn set_config(&self, wanted: &BTreeMap<String, String>) -> Result<(), ClientError> {
        let admin = self.client.admin();
        let (set, unset) = config_changes(&admin.cluster_configs().await?, wanted);
        match set.is_empty() && unset.is_empty() {
            true => Ok(()),
            false => admin.alter_cluster(set, unset).await,
        }
    }
}

/// What to set, and what to return to its default.
pub fn config_changes(
    known: &[DescribedConfig],
    wanted: &BTreeMap<String, String>,
) -> (Vec<(String, String)>, Vec<String>) {
    let is_there = |name: &str, value: &str| {
        let mut known = known.iter().filter(|it| it.is_set);
        known.any(|it| it.name == name && it.value == value)
    };
    let set = wanted.iter().filter(|(name, value)| !is_there(name, value));
    let set = set.map(|(name, value)| (name.clone(), value.clone()));
    let unset = known
        .iter()
        .filter(|it| it.is_set && it.name != REFILL_RATE);
    let unset = unset.filter(|it| !wanted.contains_key(&it.name));
    (set.collect(), unset.map(|it| it.name.clone()).collect())
}

impl View {
    /// The active controller.
    pub fn active(&self) -> Option<i32> {
        self.quorum.leader_id
    }

    /// How many partitions have a replica on a broker.
    pub fn replicas_on(&self, id: i32) -> usize {
        let partitions = self.cluster.topics.iter().flat_map(|it| &it.partitions);
        partitions.filter(|it| it.replicas.contains(&id)).count()
    }

    /// Whether all replicas are in sync.
    pub fn is_in_sync(&self) -> bool {
        let mut partitions = self.cluster.topics.iter().flat_map(|it| &it.partitions);
        !partitions.any(PartitionView::is_under_replicated)
    }

    /// Why clients cannot use the cluster.
    pub fn check_serves(&self, members: &[Member]) -> Result<(), String> {
        if self.active().is_none() {
            return Err("no controller is active".to_owned());
        }
        let knows = |id| self.cluster.brokers.iter().any(|it| it.node_id == id);
        if let Some(new) = members.iter().find(|it| it.broker && !knows(it.id)) {
            return Err(format!("broker {} has not joined yet", new.id));
        }
        for topic in &self.cluster.topics {
            let mut partitions = topic.partitions.iter();
            if let Some(lost) = partitions.find(|it| it.leader_id.is_none()) {
                return Err(format!("{}-{} has no leader", topic.name, lost.partition));
            }
        }
        Ok(())
    }

    /// Why no other node than this one may restart. A wrong setting or version then stops at the
    /// first node. Whether the cluster can do without the node, the cluster says.
    pub fn check_others(&self, id: i32) -> Result<(), String> {
        let brokers = &self.cluster.brokers;
        let away = |it: &&ottla_client::v1::BrokerView| it.fenced || it.in_controlled_shutdown;
        match brokers.iter().filter(|it| it.node_id != id).find(away) {
            Some(other) => Err(format!("broker {} is not back yet", other.node_id)),
            None => Ok(()),
        }
    }

    /// The controllers. `None` while the active one does not answer.
    pub fn quorum(&self) -> Option<Quorum> {
        let active = observe::answering_leader(&self.cluster, &self.quorum)?;
        let ids = |replicas: &[QuorumReplica]| -> Vec<i32> {
            replicas.iter().map(|it| it.node_id).collect()
        };
        // One that was added is registered before the quorum has it.
        let mut others = observe::voteless(&self.cluster, &self.quorum);
        others.extend(ids(&self.quorum.observers));
        let silent = observe::silent_voters(&self.cluster, &self.quorum);
        Some(Quorum {
            active,
            voters: ids(&self.quorum.voters),
            silent: silent.into_iter().collect(),
            others: others.into_iter().collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use ottla_client::v1::{BrokerView, ControllerView, TopicView};

    use super::*;

    /// Three nodes with both roles, and a partition with these replicas.
    fn view(replicas: &[i32], isr: &[i32]) -> View {
        let partition = PartitionView {
            replicas: replicas.to_vec(),
            isr: isr.to_vec(),
            ..PartitionView::default()
        };
        let topic = TopicView {
            name: "t".to_owned(),
            partitions: vec![partition],
            ..TopicView::default()
        };
        let broker = |node_id| BrokerView {
            node_id,
            ..BrokerView::default()
        };
        let voter = |node_id| QuorumReplica {
            node_id,
            last_contact_ms: (node_id != 1).then_some(50),
            ..QuorumReplica::default()
        };
        View {
            cluster: ClusterView {
                active_controller_id: Some(1),
                brokers: (1..=3).map(broker).collect(),
                topics: vec![topic],
                ..ClusterView::default()
            },
            quorum: DescribeQuorumResponse {
                leader_id: Some(1),
                voters: (1..=3).map(voter).collect(),
                ..DescribeQuorumResponse::default()
            },
        }
    }

    #[test]
    fn a_node_restarts_once_the_others_are_back() {
        let mut view = view(&[1, 2, 3], &[1, 2, 3]);
        assert!(view.is_in_sync());
        assert_eq!(view.check_others(1), Ok(()));
        view.cluster.brokers[1].fenced = true;
        assert!(view.check_others(1).unwrap_err().contains("broker 2"));
        assert_eq!(view.check_others(2), Ok(()));
        assert!(!super::tests::view(&[1, 2, 3], &[1, 2]).is_in_sync());
    }

    #[test]
    fn the_cluster_tells_who_votes() {
        let mut view = view(&[1], &[1]);
        view.quorum.voters[2].last_contact_ms = Some(60_000);
        let registered = |node_id| ControllerView {
            node_id,
            ..ControllerView::default()
        };
        view.cluster.controllers = [1, 2, 3, 4].map(registered).to_vec();
        let expected = Quorum {
            active: 1,
            voters: vec![1, 2, 3],
            silent: vec![3],
            others: vec![4],
        };
        assert_eq!(view.quorum(), Some(expected));
        view.quorum.leader_id = None;
        assert_eq!(view.quorum(), None);
    }

    #[test]
    fn settings_that_are_not_wanted_return_to_their_defaults() {
        let known = |name: &str, value: &str, is_set| DescribedConfig {
            is_static: false,
            name: name.to_owned(),
            value: value.to_owned(),
            is_set,
            ..DescribedConfig::default()
        };
        let known = [
            known("a", "1", true),
            known("b", "1", true),
            known("c", "1", false),
            known("d", "1", true),
            known(REFILL_RATE, "1", true),
        ];
        let wanted = ["a", "c", "d"].map(|name| (name.to_owned(), "1".to_owned()));
        let mut wanted = BTreeMap::from(wanted);
        wanted.insert("d".to_owned(), "2".to_owned());
        let (set, unset) = config_changes(&known, &wanted);
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        assert_eq!(set, [pair("c", "1"), pair("d", "2")]);
        assert_eq!(unset, ["b"]);
    }
}
