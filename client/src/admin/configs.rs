//! The settings of topics, of groups and of the cluster.

use ottla_model::NodeId;
use ottla_model::config::CORDONED_LOG_DIRS;
use ottla_model::limits::REASSIGNMENTS_PER_REQUEST_MAX;
use ottla_proto::v1;
use ottla_proto::v1::admin_service_client::AdminServiceClient;

use super::{Admin, entries};
use crate::connection::Connection;
use crate::error::ClientError;

impl Admin {
    /// Changes settings of a topic, and resets others to their defaults.
    ///
    /// # Errors
    /// `INVALID_CONFIG` for an unknown setting or an invalid value. Nothing is changed then.
    pub async fn alter_topic(
        &self,
        name: &str,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), ClientError> {
        let request = v1::AlterTopicRequest {
            name: name.to_owned(),
            set: entries(set),
            unset,
            validate_only: false,
        };
        self.call("altering the topic", request, |mut c, r| async move {
            c.alter_topic(r).await
        })
        .await
        .map(|v1::AlterTopicResponse {}| ())
    }

    /// Changes settings of the whole cluster, and resets others to their defaults.
    ///
    /// # Errors
    /// `INVALID_CONFIG` for an unknown setting or an invalid value. Nothing is changed then.
    pub async fn alter_cluster(
        &self,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), ClientError> {
        let request = v1::AlterClusterRequest {
            set: entries(set),
            unset,
            validate_only: false,
        };
        self.call("altering the cluster", request, |mut c, r| async move {
            c.alter_cluster(r).await
        })
        .await
        .map(|v1::AlterClusterResponse {}| ())
    }

    /// All settings of the whole cluster.
    ///
    /// # Errors
    /// If no broker answers in time.
    pub async fn cluster_configs(&self) -> Result<Vec<v1::DescribedConfig>, ClientError> {
        let request = v1::DescribeClusterConfigsRequest {};
        let what = "describing the settings of the cluster";
        let describe = |mut c: AdminServiceClient<Connection>, r| async move {
            c.describe_cluster_configs(r).await
        };
        let response = self.call(what, request, describe).await?;
        Ok(response.configs)
    }

    /// Changes settings of a group, and resets others to their defaults. The group need
    /// not exist.
    ///
    /// # Errors
    /// `INVALID_CONFIG` for an unknown setting or an invalid value. Nothing is changed then.
    pub async fn alter_group_configs(
        &self,
        group: &str,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), ClientError> {
        let request = v1::AlterGroupConfigsRequest {
            group: group.to_owned(),
            set: entries(set),
            unset,
            validate_only: false,
        };
        let alter = |mut c: AdminServiceClient<Connection>, r| async move {
            c.alter_group_configs(r).await
        };
        let what = "altering the settings of a group";
        self.call(what, request, alter).await.map(drop)
    }

    /// Changes settings of a single broker, and returns others to the cluster's values.
    ///
    /// # Errors
    /// `INVALID_CONFIG` for an unknown setting or an invalid value. Nothing is changed then.
    pub async fn alter_broker_configs(
        &self,
        broker: NodeId,
        set: Vec<(String, String)>,
        unset: Vec<String>,
    ) -> Result<(), ClientError> {
        let mut call = super::Call::new(&self.client, "altering the settings of a broker");
        if set.iter().any(|it| it.0 == CORDONED_LOG_DIRS) {
            // Only the broker itself knows its directories.
            call = call.once_at(super::BrokerTarget::Node(broker).endpoint(&self.client)?);
        }
        let request = v1::AlterBrokerConfigsRequest {
            broker_id: broker.0,
            set: entries(set),
            unset,
            validate_only: false,
        };
        let alter = |mut c: AdminServiceClient<Connection>, r| async move {
            c.alter_broker_configs(r).await
        };
        self.send(call, request, alter).await.map(drop)
    }

    /// The settings that a single broker can have.
    ///
    /// # Errors
    /// If no broker answers in time.
    pub async fn broker_configs(
        &self,
        broker: NodeId,
    ) -> Result<Vec<v1::DescribedConfig>, ClientError> {
        let request = v1::DescribeBrokerConfigsRequest {
            broker_id: broker.0,
        };
        let describe = |mut c: AdminServiceClient<Connection>, r| async move {
            c.describe_broker_configs(r).await
        };
        Ok(self
            .call("describing the settings of a broker", request, describe)
            .await?
            .configs)
    }

    /// Begins the reassignments that give a topic this many replicas.
    ///
    /// # Errors
    /// `INVALID_REPLICATION_FACTOR` if there are too few brokers, if `min.insync.replicas` is
    /// higher, or if a partition is being reassigned.
    pub async fn alter_replication_factor(
        &self,
        name: &str,
        replication_factor: i32,
    ) -> Result<(), ClientError> {
        let partitions = self
            .describe_topic(name)
            .await?
            .topic
            .map_or(0, |it| it.partitions.len());
        let request = v1::AlterReplicationFactorRequest {
            name: name.to_owned(),
            replication_factor,
        };
        let alter = |mut c: AdminServiceClient<Connection>, r| async move {
            c.alter_replication_factor(r).await
        };
        for _ in 0..=partitions / REASSIGNMENTS_PER_REQUEST_MAX {
            self.call("altering the replication factor", request.clone(), alter)
                .await?;
        }
        Ok(())
    }

    /// All settings of a group.
    ///
    /// # Errors
    /// If no broker answers in time.
    pub async fn group_configs(
        &self,
        group: &str,
    ) -> Result<Vec<v1::DescribedConfig>, ClientError> {
        let group = group.to_owned();
        let request = v1::DescribeGroupConfigsRequest { group };
        let describe = |mut c: AdminServiceClient<Connection>, r| async move {
            c.describe_group_configs(r).await
        };
        let what = "describing the settings of a group";
        Ok(self.call(what, request, describe).await?.configs)
    }
}
