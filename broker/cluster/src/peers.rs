//! Calls to other brokers, on behalf of clients whose partitions they lead.

mod backup;
mod forwarding;
mod gateway;
mod mirrors;
mod repair;

pub use forwarding::forwarding_frame;
pub use repair::Reading;
mod schemas;
pub mod share;
mod sizes;
mod transactions;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use forwarding::Forwarder;
use futures::future::BoxFuture;
use ottla_access::Principal;
use ottla_broker_base::net::data_channel;
use ottla_broker_base::{Caller, Isolation, OffsetAt, TRACE_PARENT, TraceContext};
use ottla_broker_core::partition::Acks;
use ottla_metadata::{BrokerRegistration, Endpoint, LEVEL_WHOLE_GRPC};
use ottla_model::error::ApiError;
use ottla_model::limits::{FETCH_MESSAGE_BYTES_MAX, PRODUCE_MESSAGE_BYTES_MAX};
use ottla_model::{ErrorCode, NodeId, Offset, PartitionIndex, TimestampMs, TopicIdPartition};
use ottla_proto::status::from_status;
use ottla_proto::v1;
use ottla_proto::v1::forward_request::Call;
use ottla_proto::v1::forward_response::Outcome;
use ottla_proto::v1::list_offsets_partition::Position;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_shell::Dialer;
use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Status};
pub use transactions::{Ended, partition_id, partitions};

/// The header that names the original client, as `ADDRESS CLIENT-ID`.
pub const ON_BEHALF_OF: &str = "ottla-on-behalf-of";
/// The name of the user that the call is made for. Absent if the broker calls for itself.
pub const PRINCIPAL: &str = "ottla-principal-bin";
/// How many characters of a client id are forwarded.
const FORWARDED_CLIENT_ID_MAX: usize = 256;
/// How much longer than the leader this broker waits.
const MARGIN: Duration = Duration::from_secs(1);
/// How long a leader may take to find an offset.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(10);

/// The connections to other brokers. Each is opened when it is first used.
#[derive(Debug, Default)]
pub(crate) struct Peers {
    dialer: Dialer,
    channels: Mutex<BTreeMap<NodeId, Connections>>,
}

#[derive(Debug)]
struct Connections {
    endpoint: Endpoint,
    channel: Channel,
    forwarder: Arc<Forwarder>,
}

impl Peers {
    pub fn new(dialer: Dialer) -> Peers {
        let channels = Mutex::default();
        Peers { dialer, channels }
    }

    /// The broker, called on behalf of a client. `level` is the cluster's feature level.
    pub fn get(&self, broker: &BrokerRegistration, caller: &Caller, level: u16) -> Peer {
        let (id, endpoint) = (broker.broker, &broker.internal_endpoint);
        let open = || Connections {
            endpoint: endpoint.clone(),
            channel: data_channel(id, endpoint, &self.dialer),
            forwarder: Arc::new(Forwarder::new(id, endpoint.clone(), self.dialer.clone())),
        };
        let mut channels = self.channels.lock();
        let known = channels.entry(id).or_insert_with(open);
        if known.endpoint != *endpoint {
            *known = open();
        }
        let client = LogServiceClient::new(known.channel.clone())
            .max_decoding_message_size(FETCH_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PRODUCE_MESSAGE_BYTES_MAX);
        Peer {
            id,
            client,
            channel: known.channel.clone(),
            forwarder: (level >= LEVEL_WHOLE_GRPC).then(|| Arc::clone(&known.forwarder)),
            principal: caller.principal.clone(),
            address: caller.address,
            client_id: Arc::clone(&caller.client_id),
            trace: None,
        }
    }
}

/// A partition of a request to another broker.
#[derive(Debug, Clone, Copy)]
pub struct At<'a> {
    pub id: TopicIdPartition,
    /// The topic's name, for messages.
    pub topic: &'a str,
}

impl At<'_> {
    fn wire(self) -> v1::TopicPartition {
        v1::TopicPartition {
            topic: self.topic.to_owned(),
            topic_id: Bytes::copy_from_slice(self.id.topic.as_bytes()),
            partition: self.id.partition.0,
        }
    }
}

/// How batches are appended.
#[derive(Debug, Clone, Copy)]
pub struct AppendOptions<'a> {
    pub acks: Acks,
    /// How long the leader waits for the replicas.
    pub timeout: Duration,
    pub transactional_id: Option<&'a str>,
    pub trace: Option<TraceContext>,
}

/// The batches that were read, or the error, for each partition that has either.
pub type FetchedBatches = Vec<(PartitionIndex, Result<Bytes, ApiError>)>;

/// Another broker, called on behalf of a client.
pub struct Peer {
    id: NodeId,
    client: LogServiceClient<Channel>,
    channel: Channel,
    /// `None` below [`LEVEL_WHOLE_GRPC`], where records are forwarded with gRPC.
    forwarder: Option<Arc<Forwarder>>,
    /// `None` if this broker calls for itself.
    principal: Option<Principal>,
    address: Option<IpAddr>,
    client_id: Arc<str>,
    /// The trace that the client's call belongs to.
    pub trace: Option<TraceContext>,
}

impl Peer {
    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if let Some(principal) = &self.principal {
            let address = self.address.map(|address| address.to_string());
            let client = format!("{} {}", address.as_deref().unwrap_or("-"), self.client_id());
            if let Ok(value) = MetadataValue::try_from(client) {
                request.metadata_mut().insert(ON_BEHALF_OF, value);
            }
            let name = MetadataValue::from_bytes(principal.name().as_bytes());
            request.metadata_mut().insert_bin(PRINCIPAL, name);
        }
        let trace = self.trace.map(|trace| trace.to_string());
        if let Some(Ok(value)) = trace.map(MetadataValue::try_from) {
            request.metadata_mut().insert(TRACE_PARENT, value);
        }
        request
    }

    /// ACLs depend on the address, so no client id may make its header unreadable.
    fn client_id(&self) -> String {
        let characters = self.client_id.chars().take(FORWARDED_CLIENT_ID_MAX);
        let printable = |it| if matches!(it, ' '..='~') { it } else { '?' };
        characters.map(printable).collect()
    }

    fn forwarded(&self, call: Call) -> v1::ForwardRequest {
        let client = self.principal.as_ref().map(|user| v1::ForwardedClient {
            user: user.name().to_owned(),
            address: self.address.map(|it| it.to_string()).unwrap_or_default(),
            client_id: self.client_id(),
        });
        v1::ForwardRequest {
            client,
            trace_parent: self.trace.map(|it| it.to_string()).unwrap_or_default(),
            call: Some(call),
            ..v1::ForwardRequest::default()
        }
    }

    async fn produce(
        &mut self,
        request: v1::ProduceRequest,
    ) -> Result<v1::ProduceResponse, ApiError> {
        if let Some(forwarder) = &self.forwarder {
            return match forwarder
                .call(self.forwarded(Call::Produce(request)))
                .await?
            {
                Outcome::Produce(response) => Ok(response),
                _ => Err(self.empty()),
            };
        }
        let (request, client) = (self.request(tokio_stream::once(request)), &mut self.client);
        let called = async { client.produce(request).await?.into_inner().message().await };
        let response = Box::pin(called)
            .await
            .map_err(|status| self.failed(&status))?;
        response.ok_or_else(|| self.empty())
    }

    async fn fetch_once(
        &mut self,
        request: v1::FetchRequest,
    ) -> Result<v1::FetchResponse, ApiError> {
        if let Some(forwarder) = &self.forwarder {
            return match forwarder.call(self.forwarded(Call::Fetch(request))).await? {
                Outcome::Fetch(response) => Ok(response),
                _ => Err(self.empty()),
            };
        }
        let request = self.request(v1::FetchOnceRequest {
            fetch: Some(request),
        });
        let response = Box::pin(self.client.fetch_once(request)).await;
        let response = response.map_err(|status| self.failed(&status))?;
        Ok(response.into_inner().fetch.unwrap_or_default())
    }

    fn failed(&self, status: &Status) -> ApiError {
        from_status(status).unwrap_or_else(|| {
            let message = format!("broker {} failed: {}", self.id, status.message());
            ApiError::new(ErrorCode::NetworkException, message)
        })
    }

    fn late(&self) -> ApiError {
        let message = format!("broker {} did not respond in time", self.id);
        ApiError::new(ErrorCode::RequestTimedOut, message)
    }

    fn empty(&self) -> ApiError {
        let message = format!("broker {} returned no result", self.id);
        ApiError::new(ErrorCode::UnknownServerError, message)
    }

    /// Appends batches in their order. Returns the base offset of each.
    pub fn append<'a>(
        &'a mut self,
        batches: Vec<(TopicIdPartition, Bytes)>,
        options: AppendOptions<'a>,
    ) -> BoxFuture<'a, Result<Vec<Result<Offset, ApiError>>, ApiError>> {
        Box::pin(async move {
            self.trace = options.trace;
            let count = batches.len();
            let partitions = batches.into_iter().map(|(id, batch)| v1::ProducePartition {
                partition: Some(At { id, topic: "" }.wire()),
                leader_epoch: None,
                batch,
            });
            let acks = match options.acks {
                Acks::None => v1::Acks::None,
                Acks::Leader => v1::Acks::Leader,
                Acks::All => v1::Acks::All,
            };
            let message = v1::ProduceRequest {
                request_id: 0,
                acks: acks.into(),
                timeout_ms: u32::try_from(options.timeout.as_millis()).unwrap_or(u32::MAX),
                partitions: partitions.collect(),
                transactional_id: options.transactional_id.unwrap_or_default().to_owned(),
            };
            let response = timeout(options.timeout + MARGIN, self.produce(message)).await;
            let response = response.map_err(|_| self.late())??;
            if response.results.len() != count {
                return Err(self.empty());
            }
            let results = response
                .results
                .into_iter()
                .map(|result| match result.error {
                    Some(error) => Err(ApiError::from(&error)),
                    None => Ok(Offset(result.base_offset)),
                });
            Ok(results.collect())
        })
    }

    /// Reads committed batches of one topic, and waits for new ones.
    pub fn fetch<'a>(
        &'a mut self,
        from: &'a [(At<'a>, Offset)],
        max_bytes: usize,
        max_wait: Duration,
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<FetchedBatches, ApiError>> {
        Box::pin(async move {
            let partitions = from.iter().map(|(at, offset)| v1::FetchPartition {
                partition: Some(at.wire()),
                offset: offset.0,
                max_bytes: 0,
                leader_epoch: None,
            });
            let fetch = v1::FetchRequest {
                request_id: 0,
                max_wait_ms: u32::try_from(max_wait.as_millis()).unwrap_or(u32::MAX),
                min_bytes: 1,
                max_bytes: u32::try_from(max_bytes).unwrap_or(u32::MAX),
                partitions: partitions.collect(),
                read_committed: isolation == Isolation::Committed,
            };
            let fetched = timeout(max_wait + LOOKUP_TIMEOUT, self.fetch_once(fetch)).await;
            let fetched = fetched.map_err(|_| self.late())??;
            let results = fetched.results.into_iter().map(|result| {
                let partition = PartitionIndex(result.partition.unwrap_or_default().partition);
                (
                    partition,
                    result
                        .error
                        .map_or(Ok(result.batches), |it| Err(ApiError::from(&it))),
                )
            });
            Ok(results.collect())
        })
    }

    /// The ends of partitions that the broker leads, in their order; `None` for those that it does
    /// not lead.
    pub fn latest_offsets<'a>(
        &'a mut self,
        all: &'a [At<'a>],
    ) -> BoxFuture<'a, Result<Vec<Option<Offset>>, ApiError>> {
        Box::pin(async move {
            let each = all.iter().map(|at| (*at, Position::Latest(true)));
            let results = self.list_offsets(each, Isolation::Uncommitted).await?;
            let results = results.into_iter();
            Ok(results.map(|result| result.offset.map(Offset)).collect())
        })
    }

    /// When the first records at these offsets or behind them were written; `None` if the broker
    /// does not lead the partition, or cannot tell.
    pub fn timestamps<'a>(
        &'a mut self,
        all: &'a [(At<'a>, Offset)],
    ) -> BoxFuture<'a, Result<Vec<Option<TimestampMs>>, ApiError>> {
        Box::pin(async move {
            let each = all
                .iter()
                .map(|(at, offset)| (*at, Position::FromOffset(offset.0)));
            let results = self.list_offsets(each, Isolation::Uncommitted).await?;
            let times = results.into_iter().map(|it| it.timestamp_ms);
            Ok(times.map(|time| time.map(TimestampMs)).collect())
        })
    }

    async fn list_offsets(
        &mut self,
        all: impl Iterator<Item = (At<'_>, Position)>,
        isolation: Isolation,
    ) -> Result<Vec<v1::ListOffsetsResult>, ApiError> {
        let partitions = all.map(|(at, position)| v1::ListOffsetsPartition {
            partition: Some(at.wire()),
            position: Some(position),
            ..Default::default()
        });
        let partitions = partitions.collect();
        let request = self.request(v1::ListOffsetsRequest {
            partitions,
            read_committed: isolation == Isolation::Committed,
        });
        let response = timeout(LOOKUP_TIMEOUT, self.client.list_offsets(request)).await;
        let response = response.map_err(|_| self.late())?;
        let response = response.map_err(|status| self.failed(&status))?;
        Ok(response.into_inner().results)
    }

    /// Finds the offset of a position; `None` if no record has the timestamp or a later one.
    pub fn find_offset<'a>(
        &'a mut self,
        at: At<'a>,
        position: OffsetAt,
        isolation: Isolation,
    ) -> BoxFuture<'a, Result<Option<Offset>, ApiError>> {
        Box::pin(async move {
            let position = match position {
                OffsetAt::Earliest => Position::Earliest(true),
                OffsetAt::Latest => Position::Latest(true),
                OffsetAt::Time(TimestampMs(time)) => Position::TimestampMs(time),
                OffsetAt::From(offset) => Position::FromOffset(offset.0),
                _ => {
                    let message = "brokers do not ask each other for this position";
                    return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
                }
            };
            let asked = std::iter::once((at, position));
            let results = self.list_offsets(asked, isolation).await?;
            let result = results.into_iter().next();
            let result = result.ok_or_else(|| self.empty())?;
            match result.error {
                Some(error) => Err(ApiError::from(&error)),
                None => Ok(result.offset.map(Offset)),
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{caller, lone_image};

    #[tokio::test]
    async fn the_address_of_a_client_is_forwarded_whatever_its_client_id() {
        let image = lone_image().1.current();
        let caller = Caller {
            address: Some([192, 0, 2, 1].into()),
            client_id: "größe\n".into(),
            ..caller()
        };
        let request = Peers::default()
            .get(image.broker(NodeId(1)).unwrap(), &caller, LEVEL_WHOLE_GRPC)
            .request(());
        let header = request.metadata().get(ON_BEHALF_OF).unwrap();
        assert_eq!(header.to_str().unwrap(), "192.0.2.1 gr??e?");
    }
}
