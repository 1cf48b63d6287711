//! The batches that another replica has, for the repair of a segment.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_model::limits::REPLICA_MESSAGE_BYTES_MAX;
use ottla_model::{LeaderEpoch, MetadataOffset, Offset, TopicIdPartition};
use ottla_proto::v1;
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use tokio::time::timeout;

use super::{Peer, partition_id};

/// The replica may have to search a whole segment that is corrupt there, too.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The size of one read, in bytes.
const READ_BYTES: u32 = 1024 * 1024;

/// What a replica is to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// It only verifies its segment.
    Nothing,
    Segments,
    Journal,
}

/// What a replica has of some offsets of one leader epoch.
#[derive(Debug)]
pub struct ReplicaCopy {
    /// Its first intact run among them; empty if there is none.
    pub offsets: Range<Offset>,
    pub batches: Bytes,
    pub log_start: Offset,
    /// Where that epoch ends in its log, if it has the epoch.
    pub epoch_end: Option<Offset>,
}

impl Peer {
    /// `None` if the broker does not tell. It answers once it has the metadata before `applied`.
    pub async fn read_intact(
        &self,
        id: TopicIdPartition,
        applied: MetadataOffset,
        (wanted, epoch): &(Range<Offset>, LeaderEpoch),
        reading: Reading,
    ) -> Option<ReplicaCopy> {
        let request = self.request(v1::ReadIntactRequest {
            metadata_offset: applied.0,
            partition: Some(v1::PartitionId {
                leader_epoch: epoch.0,
                ..partition_id(&id)
            }),
            from_offset: wanted.start.0,
            to_offset: wanted.end.0,
            max_bytes: if reading == Reading::Nothing {
                0
            } else {
                READ_BYTES
            },
            from_journal: reading == Reading::Journal,
        });
        let mut client = ReplicaServiceClient::new(self.channel.clone())
            .max_decoding_message_size(REPLICA_MESSAGE_BYTES_MAX);
        let response = timeout(TIMEOUT, client.read_intact(request)).await;
        let response = response.ok()?.ok()?.into_inner();
        Some(ReplicaCopy {
            offsets: Offset(response.from_offset)..Offset(response.to_offset),
            batches: response.batches,
            log_start: Offset(response.log_start_offset),
            epoch_end: response.epoch_end_offset.map(Offset),
        })
    }
}
