//! `TransactionService`: transactions of producers. A call goes to the coordinator of the
//! transactional id, on this broker or another one.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_access::Operation;
use ottla_broker_admin::{Broker, BrokerCell};
use ottla_broker_base::{Caller, Listener};
use ottla_broker_cluster::router::Place;
use ottla_broker_core::transactions::{
    Abort, Description, End, Filter, Init, Partitions, Producer, State, TransactionNumber, Version,
};
use ottla_broker_grpc_data::call::caller;
use ottla_broker_grpc_data::named::producer;
use ottla_broker_service::transactions;
use ottla_metadata::MetadataImage;
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, TopicId};
use ottla_proto::handlers::TransactionService;
use ottla_proto::status::to_status;
use ottla_proto::v1;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

/// How long a transaction may be open if its producer does not say.
const TIMEOUT_DEFAULT_MS: u32 = 60_000;

/// The service over one broker.
#[derive(Clone)]
pub struct TransactionRpc {
    pub cell: BrokerCell,
    pub listener: Listener,
}

fn from_wire(wire: &v1::TransactionProducer) -> Result<Producer, ApiError> {
    producer(wire.producer_id, wire.producer_epoch)
}

fn to_wire(producer: Producer) -> v1::TransactionProducer {
    v1::TransactionProducer {
        producer_id: producer.id.0,
        producer_epoch: i32::from(producer.epoch.0),
    }
}

fn state(state: State) -> v1::TransactionState {
    match state {
        State::Empty => v1::TransactionState::Empty,
        State::Ongoing => v1::TransactionState::Ongoing,
        State::PrepareCommit => v1::TransactionState::PrepareCommit,
        State::PrepareAbort => v1::TransactionState::PrepareAbort,
        State::CompleteCommit => v1::TransactionState::CompleteCommit,
        State::CompleteAbort => v1::TransactionState::CompleteAbort,
    }
}

fn by_topic(image: &MetadataImage, partitions: &Partitions) -> Vec<v1::TopicPartitions> {
    let mut by_topic: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for id in partitions {
        by_topic.entry(id.topic).or_default().push(id.partition.0);
    }
    let topics = by_topic.into_iter().map(|(id, partitions)| {
        let topic = image.topic(id).map(|topic| topic.name.to_string());
        v1::TopicPartitions {
            topic_id: Bytes::copy_from_slice(id.as_bytes()),
            topic: topic.unwrap_or_default(),
            partitions,
        }
    });
    topics.collect()
}

fn view(broker: &Broker, described: &Description) -> v1::TransactionView {
    let image = broker.image.current();
    v1::TransactionView {
        transactional_id: described.summary.id.to_string(),
        state: state(described.summary.state).into(),
        producer: Some(to_wire(described.summary.producer)),
        number: described.number.0,
        timeout_ms: u32::try_from(described.timeout_ms).unwrap_or(0),
        started_ms: described.started.map_or(0, |at| at.0),
        updated_ms: described.updated.0,
        partitions: by_topic(&image, &described.partitions),
        unmarked: by_topic(&image, &described.unmarked),
        coordinator_id: broker.config.node_id.0,
    }
}

type Served<'a, A> = BoxFuture<'a, Result<A, ApiError>>;

impl TransactionRpc {
    /// Serves a call here, or at the broker that coordinates the transactional id.
    async fn serve<Q, A, F>(
        &self,
        request: Request<Q>,
        operation: Operation,
        id: fn(&Q) -> &str,
        here: for<'a> fn(&'a Broker, &'a Caller, Q) -> Served<'a, A>,
        there: impl FnOnce(TransactionServiceClient<Channel>, Request<Q>) -> F,
    ) -> Result<Response<A>, Status>
    where
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let refused = |error: ApiError| to_status(&error);
        let broker = self.cell.get().map_err(refused)?;
        let caller = caller(&request, self.listener);
        let message = request.into_inner();
        let place = transactions::place(broker, &caller, operation, id(&message)).await;
        let answer = match place.map_err(refused)? {
            Place::Here => here(broker, &caller, message).await,
            Place::At(mut peer) => peer.transactions(message, there).await,
        };
        answer.map(Response::new).map_err(refused)
    }
}

async fn init(
    broker: &Broker,
    caller: &Caller,
    message: v1::InitTransactionsRequest,
) -> Result<v1::InitTransactionsResponse, ApiError> {
    let timeout_ms = match message.timeout_ms {
        0 => TIMEOUT_DEFAULT_MS,
        ms => ms,
    };
    let init = Init {
        id: message.transactional_id.as_str().into(),
        timeout_ms: i32::try_from(timeout_ms).unwrap_or(i32::MAX),
        expected: message.previous.as_ref().map(from_wire).transpose()?,
    };
    let producer = transactions::init(&broker.transactions, caller, &init).await?;
    Ok(v1::InitTransactionsResponse {
        producer: Some(to_wire(producer)),
    })
}

async fn end(
    broker: &Broker,
    caller: &Caller,
    message: v1::EndTransactionRequest,
) -> Result<v1::EndTransactionResponse, ApiError> {
    let end = End {
        id: message.transactional_id.as_str().into(),
        producer: from_wire(&message.producer.unwrap_or_default())?,
        commits: message.commit,
        version: Version::Two,
    };
    let producer = transactions::end(&broker.transactions, caller, &end).await?;
    Ok(v1::EndTransactionResponse {
        producer: Some(to_wire(producer)),
    })
}

impl TransactionService for TransactionRpc {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Result<Response<v1::InitTransactionsResponse>, Status> {
        self.serve(
            request,
            Operation::Write,
            |it| &it.transactional_id,
            |broker, caller, message| Box::pin(init(broker, caller, message)),
            |mut client, request| async move { client.init_transactions(request).await },
        )
        .await
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        self.serve(
            request,
            Operation::Write,
            |it| &it.transactional_id,
            |broker, caller, message| Box::pin(end(broker, caller, message)),
            |mut client, request| async move { client.end_transaction(request).await },
        )
        .await
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        // Another broker concludes from the list that a transaction has no coordinator.
        if caller.principal.is_none() && transactions::is_loading(&broker.transactions) {
            let message = "the broker is loading its transactions";
            return Err(to_status(&ApiError::new(
                ErrorCode::CoordinatorLoadInProgress,
                message,
            )));
        }
        let listed = transactions::list(&broker.transactions, &caller, &Filter::default());
        let described = listed
            .iter()
            .filter_map(|it| transactions::describe(&broker.transactions, &caller, &it.id).ok());
        Ok(Response::new(v1::ListTransactionsResponse {
            transactions: described.map(|it| view(broker, &it)).collect(),
        }))
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        self.serve(
            request,
            Operation::Describe,
            |it| &it.transactional_id,
            |broker, caller, message| {
                let described =
                    transactions::describe(&broker.transactions, caller, &message.transactional_id);
                let transaction = described.map(|it| Some(view(broker, &it)));
                let response =
                    transaction.map(|transaction| v1::DescribeTransactionResponse { transaction });
                Box::pin(std::future::ready(response))
            },
            |mut client, request| async move { client.describe_transaction(request).await },
        )
        .await
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        self.serve(
            request,
            Operation::Write,
            |it| &it.transactional_id,
            |broker, caller, message| Box::pin(abort(broker, caller, message)),
            |mut client, request| async move { client.abort_transaction(request).await },
        )
        .await
    }
}

async fn abort(
    broker: &Broker,
    caller: &Caller,
    message: v1::AbortTransactionRequest,
) -> Result<v1::AbortTransactionResponse, ApiError> {
    let number = (message.number != 0).then_some(TransactionNumber(message.number));
    let id = message.transactional_id.as_str().into();
    transactions::abort(&broker.transactions, caller, &Abort { id, number }).await?;
    Ok(v1::AbortTransactionResponse {})
}
