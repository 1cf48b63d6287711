//! Clients of `ottla.v1`. They call any broker, which forwards to the leader.

use std::time::Duration;

use bytes::Bytes;
use hyper_util::rt::TokioIo;
use ottla_node::env::Network as _;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::operations_service_client::OperationsServiceClient;
use ottla_proto::v1::{self, subscribe_request::From};
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};

use super::Client;
use super::produce::ID_HEADER;
use super::read::Cursor;
use crate::check::{Partition, RecordId, TopicKind};
use crate::durability;
use crate::world::socket::address;
use crate::world::trace::{self, require};
use crate::world::{dice, sleep_ms};

impl Client {
    pub(super) fn channel(&self) -> Channel {
        let (interface, host) = (
            self.interface.clone(),
            address(self.any_broker() as u8).to_string(),
        );
        let port = self.port;
        let connect = tower::service_fn(move |_| {
            let (interface, host) = (interface.clone(), host.clone());
            async move { interface.connect(&host, port).await.map(TokioIo::new) }
        });
        Endpoint::from_static("http://broker").connect_with_connector_lazy(connect)
    }

    pub(super) fn timeout(&self) -> Duration {
        Duration::from_millis(self.timeout_ms)
    }

    pub(super) fn plain_record(&self, id: RecordId) -> v1::PlainRecord {
        let record = self.run.records.borrow().get(id).clone();
        let value = record.value(id).map(Bytes::from);
        v1::PlainRecord {
            key_bytes: Some(vec![record.key].into()),
            null_value: value.is_none(),
            value_bytes: value,
            headers: vec![v1::PlainHeader {
                key: ID_HEADER.to_owned(),
                value: id.0.to_string(),
                ..Default::default()
            }],
            timestamp_ms: Some(self.run.clock.now().0),
            ..Default::default()
        }
    }

    /// These calls name topics by name.
    pub(super) fn lasting_partition(&self) -> Option<Partition> {
        self.run
            .topics
            .borrow()
            .pick(|kind| kind != TopicKind::Recreated)
    }
}

/// Sends each record once: without a producer, `Publish` is not idempotent.
pub async fn publish(client: Client) {
    let mut service = LogServiceClient::new(client.channel());
    while client.think().await {
        let Some(partition) = client.lasting_partition() else {
            continue;
        };
        let id = client.run.records.borrow_mut().add(partition, None);
        let request = v1::PublishRequest {
            topic: partition.name().to_string(),
            partition: Some(partition.index),
            records: vec![client.plain_record(id)],
            ..Default::default()
        };
        tracing::trace!(
            "client {} publishes {id:?} to {partition:?}",
            client.number()
        );
        let result = timeout(client.timeout(), service.publish(request)).await;
        tracing::trace!("client {} {result:?}", client.number());
        match result {
            Ok(Ok(response)) => {
                trace::count("Publish: ok");
                client
                    .run
                    .records
                    .borrow_mut()
                    .place(id, response.get_ref().records[0].offset);
                durability::sample(&client.run, id);
            }
            _ => service = LogServiceClient::new(client.channel()),
        }
    }
}

/// Follows a partition from its start for a while.
pub async fn subscribe(client: Client) {
    while client.think().await {
        let Some(partition) = client.lasting_partition() else {
            continue;
        };
        let mut cursor = Cursor::new(partition, dice::percent(50));
        let request = v1::SubscribeRequest {
            topic: partition.name().to_string(),
            partitions: vec![partition.index],
            from: Some(From::Earliest(true)),
            read_committed: cursor.is_committed,
            ..Default::default()
        };
        tracing::trace!("client {} {request:?}", client.number());
        let follow = async {
            let mut stream = LogServiceClient::new(client.channel())
                .subscribe(request)
                .await?
                .into_inner();
            while let Some(response) = stream.message().await? {
                response
                    .records
                    .into_iter()
                    .for_each(|record| deliver(&client, &mut cursor, record));
            }
            Ok::<_, tonic::Status>(())
        };
        let _ = timeout(Duration::from_millis(dice::range(500..8_000)), follow).await;
    }
}

fn deliver(client: &Client, cursor: &mut Cursor, record: v1::SubscribedRecord) {
    trace::count("Subscribe: ok");
    let (partition, offset) = (cursor.partition, record.offset);
    tracing::trace!("client {} gets {offset} of {partition:?}", client.number());
    require!(
        "I1",
        offset >= cursor.position,
        "a subscription to {partition:?} went back to {offset}"
    );
    if partition.kind.moves_log_start() {
        // It goes on at the log's start without a word.
        cursor.position = offset;
    }
    cursor.deliver(&mut client.run.records.borrow_mut(), &record.into());
}

/// Asks for the newest feature level at some time.
pub async fn upgrade(client: Client) {
    sleep_ms(dice::range(0..client.run.plan.duration_ms)).await;
    while client.think().await {
        let mut service = OperationsServiceClient::new(client.channel());
        let upgraded = timeout(
            client.timeout(),
            service.upgrade_cluster(v1::UpgradeClusterRequest::default()),
        );
        if let Ok(Ok(_)) = upgraded.await {
            trace::note("upgrade finished");
            client.run.is_upgraded.set(true);
            return trace::count("upgrade finished");
        }
    }
}
