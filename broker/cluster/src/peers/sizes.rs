//! How much the replicas of another broker store.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_model::TopicIdPartition;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_proto::convert::topic_id_partition;
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use tokio::time::timeout;

use super::Peer;

const TIMEOUT: Duration = Duration::from_secs(3);

impl Peer {
    /// The sizes of the replicas that are part of a reassignment. `None` if the broker does not
    /// tell.
    pub async fn moving_sizes(&self) -> Option<BTreeMap<TopicIdPartition, u64>> {
        let request = self.request(v1::ListSizesRequest { only_moving: true });
        let mut client = ReplicaServiceClient::new(self.channel.clone())
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX);
        let response = timeout(TIMEOUT, client.list_sizes(request)).await;
        let replicas = response.ok()?.ok()?.into_inner().replicas.into_iter();
        let sizes = replicas.map(|it| {
            let id = topic_id_partition(&it.topic_id, it.partition, "topic_id");
            id.map(|id| (id, it.bytes))
        });
        sizes.collect::<Result<_, _>>().ok()
    }
}
