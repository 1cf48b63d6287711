//! `LogService`: dispatches each call to its own file.

use std::pin::Pin;
use std::time::Duration;

use ottla_access::LimitKey;
use ottla_broker_admin::BrokerCell;
use ottla_broker_base::Listener;
use ottla_broker_base::memory::CallBudget;
use ottla_broker_gateway::ack::{Acknowledgement, ack};
use ottla_broker_service::producers;
use ottla_model::Offset;
use ottla_proto::handlers::LogService;
use ottla_proto::messages::{ENCODING_HEADER, Messages, encoding};
use ottla_proto::status::to_status;
use ottla_proto::v1;
use tokio_stream::Stream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use super::call::{about, caller, repeatable_status, retry_timeout, time_left, trace};
use super::counted::StreamCounts;
use super::held_body::{Encoded, Held};
use super::{delete_records, fetch, list_offsets, produce, publish, subscribe};

/// How long a call may take if it does not say.
pub const DEFAULT_PATIENCE: Duration = Duration::from_secs(10);

/// The service over one broker.
#[derive(Clone)]
pub struct LogRpc {
    pub cell: BrokerCell,
    /// The port that it is on.
    pub listener: Listener,
}

type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl LogService for LogRpc {
    type ProduceStream = ResponseStream<v1::ProduceResponse>;
    type FetchStream = ResponseStream<v1::FetchResponse>;
    type PublishStreamStream = ResponseStream<v1::PublishStreamResponse>;
    type SubscribeStream = ResponseStream<v1::SubscribeResponse>;

    async fn produce(
        &self,
        mut request: Request<Streaming<v1::ProduceRequest>>,
    ) -> Result<Response<Self::ProduceStream>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?.clone();
        let caller = caller(&request, self.listener);
        let trace = trace(&broker, &request);
        let room = produce::Incoming::of(&broker, &caller);
        let requests = Messages::of(&mut request, produce::LIMITS, room)?;
        let answers = produce::serve(broker, caller, trace, requests);
        Ok(Response::new(Box::pin(answers)))
    }

    async fn fetch(
        &self,
        request: Request<Streaming<v1::FetchRequest>>,
    ) -> Result<Response<Self::FetchStream>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?.clone();
        let caller = caller(&request, self.listener);
        let trace = trace(&broker, &request);
        let held = Held::default();
        let requests = request.into_inner();
        let fetched = fetch::serve(broker, caller, trace, held.clone(), requests);
        let mut response: Response<Self::FetchStream> = Response::new(Box::pin(fetched));
        held.until_sent(&mut response);
        Ok(response)
    }

    async fn fetch_once(
        &self,
        request: Request<v1::FetchOnceRequest>,
    ) -> Result<Response<v1::FetchOnceResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let budget = CallBudget::of_call(&broker.unread, caller.connection.as_ref());
        let trace = trace(broker, &request);
        let patience = time_left(&request, DEFAULT_PATIENCE);
        let key = LimitKey::ConsumerByteRate;
        broker.pause_before(&caller, key, patience).await;
        let fetch = request.into_inner().fetch.unwrap_or_default();
        let counts = StreamCounts::new(broker, &caller, "FetchOnce");
        let fetched = fetch::once(broker, &caller, trace, &fetch, &budget, &counts).await;
        let fetched = fetched.map_err(|error| to_status(&error))?;
        let mut response = Response::new(v1::FetchOnceResponse {
            fetch: Some(fetched.response),
        });
        let held = Held::default();
        held.hold(fetched.unread);
        held.until_sent(&mut response);
        Ok(response)
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let listed = list_offsets::list_offsets(broker, &caller, request.into_inner()).await;
        listed.map(Response::new).map_err(|error| to_status(&error))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let deleted = delete_records::delete_records(broker, &caller, request.into_inner()).await;
        deleted
            .map(Response::new)
            .map_err(|error| to_status(&error))
    }

    async fn create_producer(
        &self,
        request: Request<v1::CreateProducerRequest>,
    ) -> Result<Response<v1::CreateProducerResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let created = publish::create_producer(broker, &caller, request).await;
        Ok(Response::new(
            created.map_err(|error| repeatable_status(&error))?,
        ))
    }

    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let v1::PublishRequest {
            topic,
            producer,
            sequence,
            ..
        } = request.get_ref();
        let topic = topic.clone();
        let published = match producer.is_empty() && *sequence == 0 {
            true => publish::publish(broker, &caller, request)
                .await
                .map_err(|error| to_status(&error)),
            false => publish::numbered(broker, caller, request)
                .await
                .map_err(|error| repeatable_status(&error)),
        };
        published
            .map(Response::new)
            .map_err(|status| about(&topic, status))
    }

    async fn publish_stream(
        &self,
        mut request: Request<Streaming<v1::PublishStreamRequest>>,
    ) -> Result<Response<Self::PublishStreamStream>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let (trace, room) = (
            trace(broker, &request),
            produce::Incoming::of(broker, &caller),
        );
        let requests = Messages::of(&mut request, publish::LIMITS, room)?;
        Ok(Response::new(Box::pin(publish::stream(
            broker.clone(),
            caller,
            trace,
            requests,
        ))))
    }

    async fn publish_atomic(
        &self,
        request: Request<v1::PublishAtomicRequest>,
    ) -> Result<Response<v1::PublishAtomicResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let published = publish::atomic(broker, caller, request).await;
        Ok(Response::new(
            published.map_err(|error| repeatable_status(&error))?,
        ))
    }

    async fn ack(
        &self,
        request: Request<v1::AckRequest>,
    ) -> Result<Response<v1::AckResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let (timeout, request) = (retry_timeout(&request), request.into_inner());
        let acknowledgement = Acknowledgement {
            tokens: request.ack_tokens,
            before: request.ack_before_offset.map(Offset),
        };
        let acknowledged = ack(&broker.data, &caller, &acknowledgement, timeout).await;
        acknowledged.map_err(|error| repeatable_status(&error))?;
        Ok(Response::new(v1::AckResponse {}))
    }

    async fn read(
        &self,
        request: Request<v1::ReadRequest>,
    ) -> Result<Response<v1::ReadResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let topic = request.get_ref().topic.clone();
        subscribe::read(broker, &caller, request)
            .await
            .map_err(|error| about(&topic, repeatable_status(&error)))
    }

    async fn subscribe(
        &self,
        request: Request<v1::SubscribeRequest>,
    ) -> Result<Response<Self::SubscribeStream>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let caller = caller(&request, self.listener);
        let held = Held::default();
        let topic = request.get_ref().topic.clone();
        // The responses are compressed like the request.
        let (codec, request) = (encoding(request.metadata()), request.into_inner());
        let stream = subscribe::subscribe(broker, &caller, held.clone(), codec, request);
        let stream = stream
            .await
            .map_err(|error| about(&topic, to_status(&error)))?;
        let mut response: Response<Self::SubscribeStream> =
            Response::new(Box::pin(tokio_stream::empty()));
        if let Some(codec) = codec {
            let name = MetadataValue::from_static(codec.name());
            response.metadata_mut().insert(ENCODING_HEADER, name);
        }
        // tonic would copy a large response each time that its buffer grows.
        Encoded::instead_of(&mut response, stream);
        held.until_sent(&mut response);
        Ok(response)
    }

    async fn init_producer_id(
        &self,
        request: Request<v1::InitProducerIdRequest>,
    ) -> Result<Response<v1::InitProducerIdResponse>, Status> {
        let broker = self.cell.get().map_err(|error| to_status(&error))?;
        let patience = time_left(&request, DEFAULT_PATIENCE);
        let caller = caller(&request, self.listener);
        let id = producers::new_id(broker, &caller, patience).await;
        let id = id.map_err(|error| to_status(&error))?;
        Ok(Response::new(v1::InitProducerIdResponse {
            producer_id: id.0,
            producer_epoch: 0,
        }))
    }
}
