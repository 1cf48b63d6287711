//! Mirrors: topics that brokers copy from another cluster with their offsets.

use std::collections::BTreeMap;

use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, NodeId};
use ottla_proto::v1;
use ottla_proto::v1::mirror_service_client::MirrorServiceClient;

use crate::admin::BrokerTarget;
use crate::client::Client;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::{Call, call_service};

/// The mirrors of a cluster. An empty list of topics stands for the whole mirror. A refusal is
/// `POLICY_VIOLATION` with its reason, or `RESOURCE_NOT_FOUND`. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Mirrors {
    client: Client,
}

macro_rules! call {
    ($call:expr, $method:ident, $request:expr) => {
        call_service!($call, MirrorServiceClient::$method, $request)
    };
}

fn of_topics(name: &str, topics: &[String]) -> v1::MirrorTopicsRequest {
    v1::MirrorTopicsRequest {
        name: name.to_owned(),
        topics: topics.to_vec(),
    }
}

impl Mirrors {
    pub(crate) fn new(client: Client) -> Mirrors {
        Mirrors { client }
    }

    fn call(&self, what: &'static str) -> Call<'_> {
        Call::new(&self.client, what)
    }

    /// A call in which the broker waits for the source.
    fn long_call(&self, what: &'static str) -> Call<'_> {
        self.call(what).with_whole_timeout()
    }

    /// Says what a mirror with these settings would copy.
    ///
    /// # Errors
    /// If a setting is invalid, or the source cannot be read.
    pub async fn check(
        &self,
        configs: BTreeMap<String, String>,
    ) -> Result<v1::CheckMirrorResponse, ClientError> {
        let request = v1::CheckMirrorRequest { configs };
        call!(self.long_call("checking the source"), check_mirror, request)
    }

    /// Creates a mirror. One that exists with the same settings is no error.
    ///
    /// # Errors
    /// If a setting is invalid, or the source cannot be reached.
    pub async fn create(
        &self,
        name: &str,
        configs: BTreeMap<String, String>,
    ) -> Result<(), ClientError> {
        let name = name.to_owned();
        let request = v1::CreateMirrorRequest { name, configs };
        call!(
            self.long_call("creating the mirror"),
            create_mirror,
            request
        )
        .map(drop)
    }

    /// Changes settings of a mirror.
    ///
    /// # Errors
    /// If a setting is invalid, or a new address does not lead to the same source.
    pub async fn alter(
        &self,
        name: &str,
        set: BTreeMap<String, String>,
        unset: Vec<String>,
    ) -> Result<(), ClientError> {
        let name = name.to_owned();
        let request = v1::AlterMirrorRequest { name, set, unset };
        call!(self.long_call("changing the mirror"), alter_mirror, request).map(drop)
    }

    /// Deletes a mirror. Its topics stay.
    ///
    /// # Errors
    /// While it has read-only topics.
    pub async fn delete(&self, name: &str) -> Result<(), ClientError> {
        let name = name.to_owned();
        let request = v1::DeleteMirrorRequest { name };
        call!(self.call("deleting the mirror"), delete_mirror, request).map(drop)
    }

    /// One mirror, or all, with their topics.
    ///
    /// # Errors
    /// If the caller may not describe the cluster.
    pub async fn describe(
        &self,
        name: Option<&str>,
        include_partitions: bool,
    ) -> Result<Vec<v1::Mirror>, ClientError> {
        let request = v1::DescribeMirrorsRequest {
            name: name.unwrap_or_default().to_owned(),
            include_partitions,
        };
        Ok(call!(self.call("describing mirrors"), describe_mirrors, request)?.mirrors)
    }

    /// Stops copying until [`Mirrors::resume`].
    ///
    /// # Errors
    /// If a topic is writable or being promoted.
    pub async fn pause(&self, name: &str, topics: &[String]) -> Result<(), ClientError> {
        call!(
            self.call("pausing the mirror"),
            pause_mirror,
            of_topics(name, topics)
        )
        .map(drop)
    }

    /// Goes on with paused and stopped topics; with `accept_loss` also past records and tombstones
    /// that the source has deleted meanwhile.
    ///
    /// # Errors
    /// If a topic is writable.
    pub async fn resume(
        &self,
        name: &str,
        topics: &[String],
        accept_loss: bool,
    ) -> Result<(), ClientError> {
        let request = v1::ResumeMirrorRequest {
            name: name.to_owned(),
            topics: topics.to_vec(),
            accept_loss,
        };
        call!(self.call("resuming the mirror"), resume_mirror, request).map(drop)
    }

    /// Makes topics writable once they have all that the source has.
    ///
    /// # Errors
    /// If the source cannot be reached, still gets records, or has an open transaction.
    pub async fn promote(
        &self,
        name: &str,
        topics: &[String],
    ) -> Result<v1::SwitchMirrorResponse, ClientError> {
        call!(
            self.long_call("promoting topics"),
            promote_mirror,
            of_topics(name, topics)
        )
    }

    /// Makes topics writable without the source, and says what may be missing.
    ///
    /// # Errors
    /// If no controller is active.
    pub async fn fail_over(
        &self,
        name: &str,
        topics: &[String],
    ) -> Result<v1::SwitchMirrorResponse, ClientError> {
        call!(
            self.call("failing over"),
            fail_over_mirror,
            of_topics(name, topics)
        )
    }

    /// Compares the committed offsets of groups with the source's.
    ///
    /// # Errors
    /// If the source or a coordinator cannot be read.
    pub async fn verify_groups(
        &self,
        name: &str,
        topics: &[String],
    ) -> Result<v1::VerifyMirrorGroupsResponse, ClientError> {
        call!(
            self.long_call("comparing groups"),
            verify_mirror_groups,
            of_topics(name, topics)
        )
    }

    /// Reads committed records of a partition from the mirror's source.
    ///
    /// # Errors
    /// If the source cannot be read.
    pub async fn read_source(
        &self,
        request: v1::ReadMirrorSourceRequest,
    ) -> Result<v1::ReadMirrorSourceResponse, ClientError> {
        call!(
            self.long_call("reading the source"),
            read_mirror_source,
            request
        )
    }

    /// Appends a batch to the source of a promoted topic, at least once, and commits offsets there.
    ///
    /// # Errors
    /// If the source refuses the batch.
    pub async fn write_source(
        &self,
        request: v1::WriteMirrorSourceRequest,
    ) -> Result<v1::WriteMirrorSourceResponse, ClientError> {
        call!(
            self.long_call("writing to the source"),
            write_mirror_source,
            request
        )
    }

    /// Has a partition's leader compare it with the source's. The call has no timeout, and is never
    /// retried.
    ///
    /// # Errors
    /// If either side cannot be read to its end.
    pub async fn verify_partition(
        &self,
        leader: NodeId,
        request: v1::VerifyMirrorPartitionRequest,
    ) -> Result<v1::VerifyMirrorPartitionResponse, ClientError> {
        let endpoint = BrokerTarget::Node(leader).endpoint(&self.client)?;
        let call = async {
            let mut client = MirrorServiceClient::new(self.client.connections().calls(&endpoint)?);
            let response = client.verify_mirror_partition(request).await;
            response.map_err(|status| Failure::classify(&status))
        };
        call.await
            .map(tonic::Response::into_inner)
            .map_err(|failure| {
                ClientError::Api(match failure {
                    Failure::Refused(error) => error,
                    other => ApiError::new(ErrorCode::NetworkException, other.reason()),
                })
            })
    }
}
