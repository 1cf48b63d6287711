//! A client's write, for the tests of the crates above this one.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_cluster::fixture::{TOPIC, caller};
use ottla_broker_core::partition::Acks;
use ottla_model::batch::BatchBuilder;
use ottla_model::compression::Compression;
use ottla_model::{PartitionIndex, TopicIdPartition};

use crate::DataPlane;
use crate::append::{AppendOptions, PlainRecord, append, batch};

/// Writes one record of so many bytes to the topic `t`. Unlike a write to the replica, the request
/// counts in the metrics.
pub async fn produce(broker: &Arc<DataPlane>, bytes: usize) {
    let value = vec![b'v'; bytes];
    let record = PlainRecord {
        value: Some(&value),
        ..PlainRecord::default()
    };
    let options = AppendOptions {
        transactional_id: None,
        acks: Acks::All,
        timeout: Duration::from_secs(20),
        trace: None,
    };
    let batch = batch(
        BatchBuilder::new(Compression::None),
        [&record],
        broker.clock.wall(),
    )
    .expect("a batch");
    let id = TopicIdPartition::new(TOPIC, PartitionIndex(0));
    let published = append(broker, &caller(), options, id, batch).await;
    published.expect("the record is stored");
}
