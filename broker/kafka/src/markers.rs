//! `WriteTxnMarkers`, as `kafka-transactions abort` sends it. Coordinators use the internal port.

use ottla_broker_admin::hanging;
use ottla_broker_core::transactions::Producer;
use ottla_broker_kafka_data::call::{Answer, Call};
use ottla_broker_kafka_data::names::partition_ref;
use ottla_broker_service::lookup::{PartitionRef, TopicRef};
use ottla_kafka::messages::transactions::{
    PartitionResult, TopicResult, TxnMarker, TxnMarkerResult, WriteTxnMarkersRequest,
    WriteTxnMarkersResponse,
};
use ottla_model::{ErrorCode, ProducerEpoch, ProducerId};

use super::groups::outcome;

async fn write_one(call: &Call, marker: &TxnMarker, at: PartitionRef<'_>) -> Result<(), ErrorCode> {
    // Only its coordinator knows whether a transaction is committed.
    if marker.transaction_result {
        return Err(ErrorCode::InvalidRequest);
    }
    let producer = Producer {
        id: ProducerId(marker.producer_id),
        epoch: ProducerEpoch(marker.producer_epoch),
    };
    let aborted = hanging::abort(&call.broker, &call.caller, at, producer).await;
    aborted.map_err(|error| error.code)
}

pub async fn write(call: Call, request: WriteTxnMarkersRequest) -> Answer {
    let permitted = hanging::permit(&call.broker, &call.caller).map_err(|error| error.code);
    let mut markers = Vec::with_capacity(request.markers.len());
    for marker in &request.markers {
        let mut topics = Vec::with_capacity(marker.topics.len());
        for topic in &marker.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for index in &topic.partitions {
                let at = partition_ref(TopicRef::Name(&topic.name), *index);
                let written = match permitted {
                    Ok(()) => write_one(&call, marker, at).await,
                    denied => denied,
                };
                partitions.push(PartitionResult {
                    partition_index: *index,
                    error_code: outcome(written),
                });
            }
            topics.push(TopicResult {
                name: topic.name.clone(),
                partitions,
            });
        }
        markers.push(TxnMarkerResult {
            producer_id: marker.producer_id,
            topics,
        });
    }
    call.answer(&WriteTxnMarkersResponse { markers })
}
