//! Transactions: records of several partitions, and committed offsets, all or nothing.

mod producer;

use std::future::Future;

use futures::future::join_all;
use ottla_proto::v1;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use tonic::{Request, Response, Status};

pub use producer::{Transaction, TransactionalConfig, TransactionalProducer};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::Call;

/// The administration of transactions. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Transactions {
    client: Client,
}

impl Transactions {
    pub(crate) fn new(client: Client) -> Transactions {
        Transactions { client }
    }

    /// Asks any broker, which asks the coordinator.
    async fn call<R, T, F, Fut>(
        &self,
        what: &'static str,
        request: R,
        send: F,
    ) -> Result<T, ClientError>
    where
        R: Clone,
        F: Fn(TransactionServiceClient<Connection>, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let send = &send;
        let call = Call::new(&self.client, what);
        call.run(|connections, endpoint, limit| {
            let mut request = Request::new(request.clone());
            request.set_timeout(limit);
            async move {
                let response = send(connections.transactions(&endpoint)?, request).await;
                let response = response.map_err(|it| Failure::classify(&it))?;
                Ok(response.into_inner())
            }
        })
        .await
    }

    /// All transactional ids with their last transaction. Every broker is asked for those that it
    /// coordinates.
    ///
    /// # Errors
    /// If a broker does not answer.
    pub async fn list(&self) -> Result<Vec<v1::TransactionView>, ClientError> {
        let cluster = self.client.cluster();
        let brokers = cluster.brokers.values().filter(|broker| !broker.fenced);
        let asked = brokers.map(|broker| {
            let call = Call::new(&self.client, "listing the transactions");
            let call = call.once_at(broker.endpoint.clone());
            call.run(|connections, endpoint, _| async move {
                let request = v1::ListTransactionsRequest {};
                let listed = connections.transactions(&endpoint)?;
                let listed = { listed }.list_transactions(request).await;
                let listed = listed.map_err(|it| Failure::classify(&it))?;
                Ok(listed.into_inner())
            })
        });
        let mut transactions = Vec::new();
        for listed in join_all(asked).await {
            transactions.extend(listed?.transactions);
        }
        transactions.sort_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
        Ok(transactions)
    }

    /// A transactional id with its last transaction.
    ///
    /// # Errors
    /// `TRANSACTIONAL_ID_NOT_FOUND` if no producer has used it, or not for a long time.
    pub async fn describe(
        &self,
        transactional_id: &str,
    ) -> Result<v1::TransactionView, ClientError> {
        let request = v1::DescribeTransactionRequest {
            transactional_id: transactional_id.to_owned(),
        };
        let what = "describing the transaction";
        let described = self.call(what, request, |mut client, request| async move {
            client.describe_transaction(request).await
        });
        Ok(described.await?.transaction.unwrap_or_default())
    }

    /// Aborts the open transaction of a transactional id. Its producer can begin the next one.
    /// `number` protects a later transaction of the same id: if it is given, no other is aborted.
    ///
    /// # Errors
    /// `INVALID_TXN_STATE` if that transaction is not open.
    pub async fn abort(
        &self,
        transactional_id: &str,
        number: Option<i64>,
    ) -> Result<(), ClientError> {
        let request = v1::AbortTransactionRequest {
            transactional_id: transactional_id.to_owned(),
            number: number.unwrap_or_default(),
        };
        let what = "aborting the transaction";
        self.call(what, request, |mut client, request| async move {
            client.abort_transaction(request).await
        })
        .await
        .map(|v1::AbortTransactionResponse {}| ())
    }

    /// Gives a transactional id to a producer. `previous` is what the producer was before.
    async fn init(
        &self,
        config: &TransactionalConfig,
        previous: Option<v1::TransactionProducer>,
    ) -> Result<v1::TransactionProducer, ClientError> {
        let request = v1::InitTransactionsRequest {
            transactional_id: config.transactional_id.clone(),
            timeout_ms: u32::try_from(config.timeout.as_millis()).unwrap_or(u32::MAX),
            previous,
        };
        let what = "starting the producer of transactions";
        let started = self.call(what, request, |mut client, request| async move {
            client.init_transactions(request).await
        });
        Ok(started.await?.producer.unwrap_or_default())
    }

    /// Ends the producer's transaction. Returns the producer of the next one.
    async fn end(
        &self,
        transactional_id: &str,
        producer: v1::TransactionProducer,
        commit: bool,
    ) -> Result<v1::TransactionProducer, ClientError> {
        let request = v1::EndTransactionRequest {
            transactional_id: transactional_id.to_owned(),
            producer: Some(producer),
            commit,
        };
        let what = match commit {
            true => "committing the transaction",
            false => "aborting the transaction",
        };
        let ended = self.call(what, request, |mut client, request| async move {
            client.end_transaction(request).await
        });
        Ok(ended.await?.producer.unwrap_or_default())
    }
}
