//! How much the partitions store. The active controller asks the brokers when it has to know.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use ottla_metadata::{BrokerRegistration, MetadataImage};
use ottla_model::TopicIdPartition;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use ottla_shell::Dialer;
use parking_lot::Mutex;
use tokio::time::timeout;

use crate::connection::channel;

/// How old the sizes may be.
const AGE_MAX: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(5);

/// The size of each partition: that of its largest replica. One that no broker tells is missing.
pub type PartitionSizes = HashMap<TopicIdPartition, u64>;

/// What the brokers told, and when.
type Known = (Instant, Arc<PartitionSizes>);

/// Asks brokers for the sizes of their replicas, and keeps the answers for a while.
#[derive(Clone)]
pub struct Sizes {
    dialer: Dialer,
    known: Arc<Mutex<Option<Known>>>,
}

impl Sizes {
    pub fn new(dialer: Dialer) -> Sizes {
        Sizes {
            dialer,
            known: Arc::default(),
        }
    }

    /// The sizes as they were lately.
    pub async fn get(&self, image: &MetadataImage) -> Arc<PartitionSizes> {
        self.within(image, AGE_MAX).await
    }

    /// The sizes as they are now.
    pub async fn fresh(&self, image: &MetadataImage) -> Arc<PartitionSizes> {
        self.within(image, Duration::ZERO).await
    }

    async fn within(&self, image: &MetadataImage, age_max: Duration) -> Arc<PartitionSizes> {
        let known = self.known.lock().clone();
        if let Some((at, sizes)) = known
            && at.elapsed() < age_max
        {
            return sizes;
        }
        let brokers = image.brokers.values().filter(|broker| !broker.fenced);
        let told = join_all(brokers.map(|broker| self.ask(broker))).await;
        let mut sizes = PartitionSizes::new();
        for replica in told.into_iter().flatten() {
            let id = topic_id_partition(&replica.topic_id, replica.partition, "topic_id");
            if let Ok(id) = id {
                let size = sizes.entry(id).or_default();
                *size = replica.bytes.max(*size);
            }
        }
        let sizes = Arc::new(sizes);
        *self.known.lock() = Some((Instant::now(), Arc::clone(&sizes)));
        sizes
    }

    /// The replicas of a broker that does not answer count as empty.
    async fn ask(&self, broker: &BrokerRegistration) -> Vec<v1::ReplicaSize> {
        let endpoint = &broker.internal_endpoint;
        let channel = channel(broker.broker, endpoint, &self.dialer, Arc::default());
        let mut client = ReplicaServiceClient::new(channel)
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let request = v1::ListSizesRequest { only_moving: false };
        match timeout(TIMEOUT, client.list_sizes(request)).await {
            Ok(Ok(response)) => response.into_inner().replicas,
            Ok(Err(status)) => {
                tracing::debug!(broker = %broker.broker, %status, "a broker tells no sizes");
                Vec::new()
            }
            Err(_) => Vec::new(),
        }
    }
}
