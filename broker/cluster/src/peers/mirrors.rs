//! What another broker knows of a mirror, and the source's state for what it coordinates.

use std::time::Duration;

use ottla_model::MetadataOffset;
use ottla_model::error::ApiError;
use ottla_model::limits::INTERNAL_MESSAGE_BYTES_MAX;
use ottla_model::mirror::{GroupOutcome, MirrorReport, MirroredCommit, MirroredGroup, OffsetSync};
use ottla_proto::v1::replica_service_client::ReplicaServiceClient;
use ottla_proto::{mirror, v1};
use tokio::time::timeout;
use tonic::transport::Channel;

use super::Peer;

const REPORT_TIMEOUT: Duration = Duration::from_secs(3);
const SYNC_TIMEOUT: Duration = Duration::from_secs(10);

impl Peer {
    pub(super) fn replica_service(&self) -> ReplicaServiceClient<Channel> {
        ReplicaServiceClient::new(self.channel.clone())
            .max_decoding_message_size(INTERNAL_MESSAGE_BYTES_MAX)
    }

    /// The broker answers once it has the metadata below this offset.
    pub async fn mirror_report(
        &self,
        name: &str,
        metadata: MetadataOffset,
    ) -> Result<MirrorReport, ApiError> {
        let request = self.request(v1::ReportMirrorRequest {
            name: name.to_owned(),
            metadata_offset: metadata.0,
        });
        let response = timeout(
            REPORT_TIMEOUT,
            self.replica_service().report_mirror(request),
        )
        .await;
        let response = response.map_err(|_| self.late())?;
        mirror::report(response.map_err(|it| self.failed(&it))?.into_inner())
    }

    pub async fn sync_mirror_commits(&self, commits: &[MirroredCommit]) -> Result<(), ApiError> {
        let (request, mut client) = (
            self.request(mirror::commits_wire(commits)),
            self.replica_service(),
        );
        let response = timeout(SYNC_TIMEOUT, client.sync_mirror_commits(request)).await;
        let response = response.map_err(|_| self.late())?;
        response.map(drop).map_err(|it| self.failed(&it))
    }

    /// One outcome for each group.
    pub async fn sync_mirror_offsets(
        &self,
        mode: OffsetSync,
        metadata: MetadataOffset,
        groups: &[MirroredGroup],
    ) -> Result<Vec<GroupOutcome>, ApiError> {
        let request = self.request(mirror::offsets_wire(mode, metadata, groups));
        let mut client = self.replica_service();
        let response = timeout(SYNC_TIMEOUT, client.sync_mirror_offsets(request)).await;
        let response = response.map_err(|_| self.late())?;
        let outcomes = response.map_err(|it| self.failed(&it))?.into_inner().groups;
        match outcomes.len() == groups.len() {
            true => Ok(outcomes.into_iter().map(mirror::outcome).collect()),
            false => Err(self.empty()),
        }
    }
}
