//! The settings of topics, of groups and of the cluster.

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
