//! The administration of share groups, beyond what all groups have.

use ottla_model::error::ApiError;
use ottla_proto::v1;
use ottla_proto::v1::alter_share_offsets_request::StartOffset;

use super::{Groups, Service};
use crate::connection::{Connection, Connections};
use crate::error::ClientError;

const SHARE: Service<v1::share_service_client::ShareServiceClient<Connection>> = Service {
    client: Connections::share,
    failure: crate::failure::Failure::classify,
};

impl Groups {
    /// A share group with its members, start offsets, lag, and the records that are in flight.
    ///
    /// # Errors
    /// `GROUP_ID_NOT_FOUND` if there is no such share group.
    pub async fn describe_share(
        &self,
        group: &str,
    ) -> Result<v1::DescribeShareGroupResponse, ClientError> {
        let request = v1::DescribeShareGroupRequest {
            group: group.to_owned(),
        };
        let what = "describing the share group";
        self.call_of(SHARE, what, group, request, |mut c, r| async move {
            c.describe_share_group(r).await
        })
        .await
    }

    /// Sets the start offsets of a share group without members, which need not exist. They are
    /// given as topic, partition and offset. Delivery counts begin anew.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if the group has members. If single partitions fail, the error of the
    /// first; the others are changed.
    pub async fn alter_share_offsets(
        &self,
        group: &str,
        offsets: Vec<(String, i32, i64)>,
    ) -> Result<(), ClientError> {
        let offsets = offsets
            .into_iter()
            .map(|(topic, partition, offset)| StartOffset {
                topic,
                partition,
                offset,
            });
        let request = v1::AlterShareOffsetsRequest {
            group: group.to_owned(),
            offsets: offsets.collect(),
        };
        let what = "setting the share group's offsets";
        let response = self.call_of(SHARE, what, group, request, |mut c, r| async move {
            c.alter_share_offsets(r).await
        });
        let failures = response.await?.failures;
        match failures
            .iter()
            .find_map(|it| Some((it, it.error.as_ref()?)))
        {
            None => Ok(()),
            Some((failure, error)) => {
                let mut error = ApiError::from(error);
                error.message =
                    format!("{}-{}: {}", failure.topic, failure.partition, error.message);
                Err(error.into())
            }
        }
    }

    /// Deletes what a share group without members knows of topics. One result for each, in order.
    ///
    /// # Errors
    /// `NON_EMPTY_GROUP` if the group has members, `GROUP_ID_NOT_FOUND` if there is none.
    pub async fn delete_share_offsets(
        &self,
        group: &str,
        topics: Vec<String>,
    ) -> Result<Vec<Result<(), ApiError>>, ClientError> {
        let request = v1::DeleteShareOffsetsRequest {
            group: group.to_owned(),
            topics: topics.clone(),
        };
        let what = "deleting the share group's offsets";
        let response = self.call_of(SHARE, what, group, request, |mut c, r| async move {
            c.delete_share_offsets(r).await
        });
        let failures = response.await?.failures;
        let result = |topic: &String| {
            let failure = failures.iter().find(|it| it.topic == *topic);
            let error = failure.and_then(|it| it.error.as_ref());
            error.map_or(Ok(()), |error| Err(ApiError::from(error)))
        };
        Ok(topics.iter().map(result).collect())
    }
}
