//! Consumer groups: members share the partitions of topics, and commit how far they have read.

mod commits;
mod config;
mod consumer;
mod control;
mod membership;
mod rebalance;
mod share;

use std::future::Future;

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::convert::endpoint_text;
use ottla_proto::v1;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use tonic::{Request, Response, Status};

pub use commits::CommitFuture;
pub use config::GroupConsumerConfig;
pub use consumer::GroupConsumer;
pub use rebalance::{Rebalance, RebalanceListener};

use crate::admin::BrokerTarget;
use crate::client::Client;
use crate::connection::{Connection, Connections};
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::Call;

/// The administration of consumer groups and share groups. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Groups {
    client: Client,
}

/// A gRPC service of coordinators: how to get its client, and how to classify its errors.
struct Service<C> {
    client: fn(&Connections, &str) -> Result<C, Failure>,
    failure: fn(&Status) -> Failure,
}

/// The broker that coordinates a group, as `endpoint` knows it.
async fn find_coordinator(
    connections: &Connections,
    endpoint: &str,
    group: &str,
) -> Result<v1::FindCoordinatorResponse, Failure> {
    let request = v1::FindCoordinatorRequest {
        group: group.to_owned(),
    };
    let found = connections
        .groups(endpoint)?
        .find_coordinator(request)
        .await;
    let found = found.map_err(|status| Failure::classify(&status))?;
    Ok(found.into_inner())
}

/// The address of the broker that coordinates a group, as `endpoint` knows it.
async fn coordinator(
    connections: &Connections,
    endpoint: &str,
    group: &str,
) -> Result<String, Failure> {
    let found = find_coordinator(connections, endpoint, group).await?;
    let endpoint = found.endpoint.as_ref().map(endpoint_text);
    endpoint.ok_or_else(|| Failure::Broken("the response names no coordinator".to_owned()))
}

impl Groups {
    pub(crate) fn new(client: Client) -> Groups {
        Groups { client }
    }

    /// Calls the coordinator of a group.
    async fn call<R, T, F, Fut>(
        &self,
        what: &'static str,
        group: &str,
        request: R,
        send: F,
    ) -> Result<T, ClientError>
    where
        R: Clone,
        F: Fn(GroupServiceClient<Connection>, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let service = Service {
            client: Connections::groups,
            failure: Failure::classify,
        };
        self.call_of(service, what, group, request, send).await
    }

    /// Calls any service of the coordinator of a group.
    async fn call_of<C, R, T, F, Fut>(
        &self,
        service: Service<C>,
        what: &'static str,
        group: &str,
        request: R,
        send: F,
    ) -> Result<T, ClientError>
    where
        R: Clone,
        F: Fn(C, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let (send, Service { client, failure }) = (&send, service);
        let call = Call::new(&self.client, what);
        call.run(|connections, endpoint, limit| {
            let mut request = Request::new(request.clone());
            request.set_timeout(limit);
            async move {
                let coordinator = coordinator(&connections, &endpoint, group).await?;
                let response = send(client(&connections, &coordinator)?, request).await;
                let response = response.map_err(|status| failure(&status))?;
                Ok(response.into_inner())
            }
        })
        .await
    }

    /// All groups. Every broker is asked for those that it coordinates.
    ///
    /// # Errors
    /// If a broker does not answer.
    pub async fn list(&self) -> Result<Vec<v1::GroupSummary>, ClientError> {
        let cluster = self.client.cluster();
        let brokers = cluster.brokers.values().filter(|broker| !broker.fenced);
        let mut groups = Vec::new();
        for broker in brokers {
            let call = Call::new(&self.client, "listing the groups");
            let listed =
                call.once_at(broker.endpoint.clone())
                    .run(|connections, endpoint, _| async move {
                        let request = v1::ListGroupsRequest {};
                        let listed = connections.groups(&endpoint)?.list_groups(request).await;
                        Ok(listed
                            .map_err(|status| Failure::classify(&status))?
                            .into_inner())
                    });
            groups.extend(listed.await?.groups);
        }
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        Ok(groups)
    }

    /// The groups that a broker coordinates and that are behind, the longest delay first, at most
    /// 100. There are no retries.
    ///
    /// # Errors
    /// If the broker does not answer.
    pub async fn lags(&self, broker: BrokerTarget) -> Result<Vec<v1::GroupLag>, ClientError> {
        let endpoint = broker.endpoint(&self.client)?;
        let call = Call::new(&self.client, "asking for the lag of groups").once_at(endpoint);
        call.run(|connections, endpoint, _| async move {
            let request = v1::ListLagsRequest::default();
            let listed = connections.groups(&endpoint)?.list_lags(request).await;
            let listed = listed.map_err(|status| Failure::classify(&status));
            Ok(listed?.into_inner().lags)
        })
        .await
    }

    /// The broker that coordinates a group, whether the group exists or not.
    pub async fn coordinator(
        &self,
        group: &str,
    ) -> Result<v1::FindCoordinatorResponse, ClientError> {
        let call = Call::new(&self.client, "finding the group's coordinator");
        call.run(|connections, endpoint, _| async move {
            find_coordinator(&connections, &endpoint, group).await
        })
        .await
    }

    /// A group with its members, and why it was rebalanced.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if there is no such group.
    pub async fn describe(&self, group: &str) -> Result<v1::DescribeGroupResponse, ClientError> {
        let request = v1::DescribeGroupRequest {
            group: group.to_owned(),
        };
        self.call(
            "describing the group",
            group,
            request,
            |mut client, request| async move { client.describe_group(request).await },
        )
        .await
    }

    /// The offsets that a group has committed: the next ones that it reads.
    ///
    /// # Errors
    /// If the coordinator does not answer in time.
    pub async fn offsets(&self, group: &str) -> Result<Vec<v1::CommittedOffset>, ClientError> {
        self.fetch_offsets(group, false).await
    }

    /// The offsets that a group has committed, once the transactions that change them have ended.
    pub(crate) async fn settled_offsets(
        &self,
        group: &str,
    ) -> Result<Vec<v1::CommittedOffset>, ClientError> {
        loop {
            match self.fetch_offsets(group, true).await {
                // The call has waited for its whole time limit.
                Err(error) if error.code() == Some(ErrorCode::UnstableOffsetCommit) => {
                    tracing::warn!(group, "waiting for a transaction that commits offsets");
                }
                settled => return settled,
            }
        }
    }

    async fn fetch_offsets(
        &self,
        group: &str,
        require_stable: bool,
    ) -> Result<Vec<v1::CommittedOffset>, ClientError> {
        let request = v1::FetchOffsetsRequest {
            group: group.to_owned(),
            require_stable,
        };
        let what = "reading the group's offsets";
        let response = self.call(what, group, request, |mut client, request| async move {
            client.fetch_offsets(request).await
        });
        Ok(response.await?.offsets)
    }

    /// Sets the offsets of a group that has no members.
    ///
    /// # Errors
    /// `UNKNOWN_MEMBER_ID` if the group has members.
    pub async fn set_offsets(
        &self,
        group: &str,
        offsets: Vec<v1::CommittedOffset>,
    ) -> Result<(), ClientError> {
        self.commit(v1::CommitOffsetsRequest {
            group: group.to_owned(),
            member: String::new(),
            epoch: -1,
            offsets,
            ..v1::CommitOffsetsRequest::default()
        })
        .await
    }

    pub(crate) async fn commit(
        &self,
        request: v1::CommitOffsetsRequest,
    ) -> Result<(), ClientError> {
        let group = request.group.clone();
        let what = "committing offsets";
        self.call(what, &group, request, |mut client, request| async move {
            client.commit_offsets(request).await
        })
        .await
        .map(|v1::CommitOffsetsResponse {}| ())
    }

    /// Deletes a group without members, with its offsets.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if the group has members, `GROUP_ID_NOT_FOUND` if there is none.
    pub async fn delete(&self, group: &str) -> Result<(), ClientError> {
        let request = v1::DeleteGroupRequest {
            group: group.to_owned(),
        };
        self.call(
            "deleting the group",
            group,
            request,
            |mut client, request| async move { client.delete_group(request).await },
        )
        .await
        .map(|v1::DeleteGroupResponse {}| ())
    }

    /// Deletes committed offsets, given as topic and partition. One result for each, in order.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if there is no such group. `GROUP_SUBSCRIBED_TO_TOPIC` is the result
    /// for a topic that members read.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: Vec<(String, i32)>,
    ) -> Result<Vec<Result<(), ApiError>>, ClientError> {
        let partitions = partitions.into_iter();
        let partitions = partitions.map(|(topic, partition)| v1::TopicPartition {
            topic,
            partition,
            ..v1::TopicPartition::default()
        });
        let request = v1::DeleteOffsetsRequest {
            group: group.to_owned(),
            partitions: partitions.collect(),
        };
        let what = "deleting the group's offsets";
        let response = self.call(what, group, request, |mut client, request| async move {
            client.delete_offsets(request).await
        });
        let results = response.await?.results.into_iter();
        Ok(results
            .map(|result| {
                result
                    .error
                    .map_or(Ok(()), |error| Err(ApiError::from(&error)))
            })
            .collect())
    }
}
