//! A client's write, for the tests of the crates above this one.

use std::sync::Arc;
use std::time::Duration;

use ottla_broker_cluster::fixture::caller;
use ottla_broker_core::partition::Acks;

use crate::DataPlane;
use crate::publish::{PlainRecord, Publish, publish};

/// Writes one record of so many bytes to the topic `t`. Unlike a write to the replica, the request
/// counts in the metrics.
pub async fn produce(broker: &Arc<DataPlane>, bytes: usize) {
    let value = vec![b'v'; bytes];
    let record = PlainRecord {
        value: Some(&value),
        ..PlainRecord::default()
    };
    let request = Publish {
        topic: "t",
        partition: None,
        records: vec![record],
        acks: Acks::All,
        timeout: Duration::from_secs(20),
        trace: None,
    };
    let published = publish(broker, &caller(), &request).await;
    published.expect("the record is stored");
}
