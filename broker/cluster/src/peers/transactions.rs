//! Calls to other brokers about transactions: to coordinators, and to the leaders of partitions.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_broker_core::transactions::{Add, Added, Partitions, TransactionNumber};
use ottla_model::batch::{Ending, Marker};
use ottla_model::error::ApiError;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_model::{LeaderEpoch, ProducerId, TopicIdPartition};
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

use super::{LOOKUP_TIMEOUT, Peer};

/// How long a leader may take to write markers.
const MARKERS_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a coordinator of transactions may take.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The end of a transaction, for partitions that need its marker.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ended {
    pub marker: Marker,
    /// The number of the transaction.
    pub transaction: i64,
    /// With the epochs of the leaders that are to write the marker.
    pub partitions: BTreeMap<TopicIdPartition, LeaderEpoch>,
}

pub fn partition_id(id: &TopicIdPartition) -> v1::PartitionId {
    v1::PartitionId {
        topic_id: Bytes::copy_from_slice(id.topic.as_bytes()),
        partition: id.partition.0,
        leader_epoch: 0,
    }
}

/// The partitions that a message names.
pub fn partitions(wire: &[v1::PartitionId]) -> Result<Partitions, ApiError> {
    let ids = wire
        .iter()
        .map(|it| topic_id_partition(&it.topic_id, it.partition, "partitions.topic_id"));
    ids.collect()
}

impl Peer {
    /// Has the broker write markers. Returns, for each transaction, the partitions that need no
    /// more.
    pub fn write_markers<'a>(
        &'a mut self,
        all: &'a [Ended],
    ) -> BoxFuture<'a, Result<Vec<Partitions>, ApiError>> {
        Box::pin(async move {
            let markers = all.iter().map(|ended| v1::TransactionMarker {
                producer_id: ended.marker.producer_id.0,
                producer_epoch: i32::from(ended.marker.producer_epoch.0),
                transaction: ended.transaction,
                committed: ended.marker.ending == Ending::Committed,
                coordinator_epoch: ended.marker.coordinator_epoch,
                partitions: ended
                    .partitions
                    .iter()
                    .map(|(id, epoch)| v1::PartitionId {
                        leader_epoch: epoch.0,
                        ..partition_id(id)
                    })
                    .collect(),
            });
            let markers = markers.collect();
            let request = self.request(v1::WriteMarkersRequest { markers });
            let mut client = ReplicaServiceClient::new(self.channel.clone())
                .max_encoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
            let response = timeout(MARKERS_TIMEOUT, client.write_markers(request)).await;
            let response = response.map_err(|_| self.late())?;
            let response = response.map_err(|status| self.failed(&status))?;
            let results = response.into_inner().results.into_iter();
            results.map(|it| partitions(&it.done)).collect()
        })
    }

    /// Adds partitions to a producer's transaction, or asks which ones do not belong to it.
    pub fn join_transaction<'a>(
        &'a mut self,
        add: &'a Add,
    ) -> BoxFuture<'a, Result<Added, ApiError>> {
        Box::pin(async move {
            let request = self.request(v1::JoinTransactionRequest {
                transactional_id: add.id.to_string(),
                producer_id: add.producer.id.0,
                producer_epoch: i32::from(add.producer.epoch.0),
                partitions: add.partitions.iter().map(partition_id).collect(),
                add: !add.verify_only,
            });
            let mut client = ReplicaServiceClient::new(self.channel.clone());
            let response = timeout(LOOKUP_TIMEOUT, client.join_transaction(request)).await;
            let response = response.map_err(|_| self.late())?;
            let response = response.map_err(|status| self.failed(&status))?;
            let response = response.into_inner();
            Ok(Added {
                number: TransactionNumber(response.transaction),
                missing: partitions(&response.missing)?,
            })
        })
    }

    /// Aborts the unfinished transaction of a producer, if the broker coordinates one. Returns
    /// whether it does. One that is being committed is refused.
    pub fn abort_producer(
        &mut self,
        producer: ProducerId,
    ) -> BoxFuture<'_, Result<bool, ApiError>> {
        Box::pin(async move {
            use v1::TransactionState::{Ongoing, PrepareAbort, PrepareCommit};
            let list = v1::ListTransactionsRequest {};
            let listed = self.transactions(list, |client, request| async move {
                let mut client = client.max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
                client.list_transactions(request).await
            });
            let unfinished = listed.await?.transactions.into_iter().find(|it| {
                it.producer.is_some_and(|it| it.producer_id == producer.0)
                    && matches!(it.state(), Ongoing | PrepareAbort | PrepareCommit)
            });
            let Some(unfinished) = unfinished else {
                return Ok(false);
            };
            let abort = v1::AbortTransactionRequest {
                transactional_id: unfinished.transactional_id,
                number: unfinished.number,
            };
            let aborted = self.transactions(abort, |mut client, request| async move {
                client.abort_transaction(request).await
            });
            aborted.await.map(|_| true)
        })
    }

    /// Calls the broker's service of transactions, on behalf of the client.
    pub async fn transactions<Q, A, F>(
        &mut self,
        message: Q,
        call: impl FnOnce(TransactionServiceClient<Channel>, Request<Q>) -> F,
    ) -> Result<A, ApiError>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let client = TransactionServiceClient::new(self.channel.clone());
        let request = self.request(message);
        let response = timeout(TRANSACTION_TIMEOUT, call(client, request)).await;
        let response = response.map_err(|_| self.late())?;
        response
            .map(Response::into_inner)
            .map_err(|status| self.failed(&status))
    }
}
