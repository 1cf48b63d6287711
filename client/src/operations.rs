//! Growing, shrinking, upgrading and monitoring a running cluster.

use ottla_model::NodeId;
use ottla_proto::v1;
use ottla_proto::v1::operations_service_client::OperationsServiceClient;
use tonic::Request;

use crate::admin::BrokerTarget;
use crate::client::Client;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::{Call, call_service};

/// Operations on a running cluster. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Operations {
    client: Client,
}

/// Calls a method of the service at any broker.
macro_rules! call {
    ($operations:expr, $what:literal, $method:ident, $request:expr) => {{
        let call = Call::new(&$operations.client, $what);
        call_service!(call, OperationsServiceClient::$method, $request)
    }};
}

/// A call in which the broker waits for the object store.
macro_rules! backup_call {
    ($operations:expr, $what:literal, $method:ident, $request:expr) => {{
        let call = Call::new(&$operations.client, $what).with_whole_timeout();
        call_service!(call, OperationsServiceClient::$method, $request)
    }};
}

impl Operations {
    pub(crate) fn new(client: Client) -> Operations {
        Operations { client }
    }

    /// Whether a node can stop now without making partitions or the metadata unavailable. Ask
    /// before each step of a rolling restart.
    ///
    /// # Errors
    /// `BROKER_ID_NOT_REGISTERED` if the cluster has no such node.
    pub async fn check_stop(&self, node: NodeId) -> Result<v1::CheckStopResponse, ClientError> {
        let request = v1::CheckStopRequest { node_id: node.0 };
        call!(
            self,
            "asking whether the node can stop",
            check_stop,
            request
        )
    }

    /// The restore points in the object store, and what it has of each topic.
    ///
    /// # Errors
    /// If the broker has no object store, or cannot read it.
    pub async fn describe_backup(&self) -> Result<v1::DescribeBackupResponse, ClientError> {
        backup_call!(
            self,
            "listing restore points",
            describe_backup,
            v1::DescribeBackupRequest {}
        )
    }

    /// Makes a restore point, which has everything that was acknowledged before this call.
    ///
    /// # Errors
    /// If a partition stays offline, or the uploads take longer than the client's timeout.
    pub async fn create_restore_point(&self) -> Result<v1::RestorePoint, ClientError> {
        let created = backup_call!(
            self,
            "making a restore point",
            create_restore_point,
            v1::CreateRestorePointRequest {}
        );
        Ok(created?.point.unwrap_or_default())
    }

    /// Fills a new cluster from a restore point. Repeat the call if it fails halfway.
    ///
    /// # Errors
    /// `POLICY_VIOLATION` if the cluster has topics, or there is no such point.
    pub async fn restore_cluster(
        &self,
        request: v1::RestoreClusterRequest,
    ) -> Result<v1::RestoreClusterResponse, ClientError> {
        backup_call!(self, "restoring the cluster", restore_cluster, request)
    }

    /// Creates a topic from a restore point.
    ///
    /// # Errors
    /// `TOPIC_ALREADY_EXISTS`, or `POLICY_VIOLATION` if no point has all records of the topic.
    pub async fn restore_topic(
        &self,
        mut request: v1::RestoreTopicRequest,
    ) -> Result<v1::RestoreTopicResponse, ClientError> {
        if request.request_id == 0 {
            request.request_id = rand::random_range(1..=u64::MAX);
        }
        backup_call!(self, "restoring the topic", restore_topic, request)
    }

    /// Makes this cluster the owner of its folder in the object store.
    ///
    /// # Errors
    /// If the store cannot be written.
    pub async fn claim_object_store(&self) -> Result<(), ClientError> {
        backup_call!(
            self,
            "claiming the object store",
            claim_object_store,
            v1::ClaimObjectStoreRequest {}
        )
        .map(drop)
    }

    /// The moves that would even the cluster, or that would empty brokers.
    ///
    /// # Errors
    /// If no controller is active.
    pub async fn plan_reassignment(
        &self,
        request: v1::PlanReassignmentRequest,
    ) -> Result<v1::PlanReassignmentResponse, ClientError> {
        call!(self, "planning moves", plan_reassignment, request)
    }

    /// Moves partitions to other brokers, or cancels that. There is one result for each, in order.
    ///
    /// # Errors
    /// If no controller is active.
    pub async fn alter_reassignments(
        &self,
        partitions: Vec<v1::Reassignment>,
    ) -> Result<Vec<v1::ReassignmentResult>, ClientError> {
        self.alter_reassignments_with(partitions, false).await
    }

    /// Like [`Operations::alter_reassignments`]. With `unpin`, the balancer may move the partitions
    /// later.
    ///
    /// # Errors
    /// As that.
    pub async fn alter_reassignments_with(
        &self,
        partitions: Vec<v1::Reassignment>,
        unpin: bool,
    ) -> Result<Vec<v1::ReassignmentResult>, ClientError> {
        let request = v1::AlterReassignmentsRequest { partitions, unpin };
        let altered = call!(self, "moving partitions", alter_reassignments, request);
        Ok(altered?.results)
    }

    /// The partitions that are being moved.
    ///
    /// # Errors
    /// `CLUSTER_AUTHORIZATION_FAILED` if the caller may not see them.
    pub async fn reassignments(&self) -> Result<Vec<v1::OngoingReassignment>, ClientError> {
        let request = v1::ListReassignmentsRequest {};
        let listed = call!(self, "listing moves", list_reassignments, request);
        Ok(listed?.partitions)
    }

    /// Raises the feature level of the cluster to the newest one. Earlier versions cannot join it
    /// afterwards. With `validate_only`, it only says what would change.
    ///
    /// # Errors
    /// `UNSUPPORTED_VERSION` names a node that does not know the level.
    pub async fn upgrade_cluster(
        &self,
        validate_only: bool,
    ) -> Result<v1::UpgradeClusterResponse, ClientError> {
        let request = v1::UpgradeClusterRequest { validate_only };
        call!(self, "upgrading the cluster", upgrade_cluster, request)
    }

    /// What one broker has measured within the last 24 hours. There are no retries.
    ///
    /// # Errors
    /// If the broker does not answer.
    pub async fn time_series(
        &self,
        broker: BrokerTarget,
        request: &v1::DescribeTimeSeriesRequest,
    ) -> Result<v1::DescribeTimeSeriesResponse, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "reading time series").once_at(endpoint);
        call.run(|connections, endpoint, limit| {
            let mut request = Request::new(request.clone());
            request.set_timeout(limit);
            async move {
                let mut client = OperationsServiceClient::new(connections.calls(&endpoint)?);
                let response = client.describe_time_series(request).await;
                let response = response.map_err(|status| Failure::classify(&status));
                Ok(response?.into_inner())
            }
        })
        .await
    }
}
