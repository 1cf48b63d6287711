//! Changes of the cluster, which the active controller decides. A request whose response was lost
//! is repeated with an identity, so that the controller recognizes the effect of the first attempt
//! and reports success.

use futures::future::BoxFuture;
use ottla_access::Principal;
use ottla_metadata::MetadataImage;
use ottla_model::admin::{AdminReply, AdminRequest};
use ottla_model::error::ApiError;
use ottla_model::{ErrorCode, MetadataOffset};
use ottla_proto::{admin, v1};
use ottla_shell::env;
use tokio::time::{Instant, timeout_at};

use super::controllers::{ControllerClient, Controllers};
use super::image::ImageStore;

/// The error of a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub error: ApiError,
    /// Whether the error comes from the controller, which recognizes repeated requests. Such an
    /// error is not about the effect of an earlier attempt.
    pub recognizes_repeats: bool,
}

impl From<ApiError> for Refused {
    fn from(error: ApiError) -> Refused {
        let recognizes_repeats = false;
        Refused {
            error,
            recognizes_repeats,
        }
    }
}

/// Has the active controller decide, and waits until this broker has applied the change, so that
/// the client sees its own change here.
pub fn decide<'a>(
    controllers: &'a Controllers,
    image: &'a ImageStore,
    deadline: Instant,
    author: Option<&'a Principal>,
    request: AdminRequest,
) -> BoxFuture<'a, Result<AdminReply, Refused>> {
    Box::pin(async move {
        if let Some(reply) = admin::reply_if_empty(&request) {
            return Ok(reply);
        }
        let left = deadline.saturating_duration_since(Instant::now());
        let timeout_ms = u32::try_from(left.as_millis()).unwrap_or(u32::MAX);
        let known = author.filter(|it| !it.is_anonymous());
        let author = known.map_or_else(String::new, ToString::to_string);
        let repeatable = Repeatable::new(request, &image.current());
        let call = |mut client: ControllerClient, is_repeat| {
            let request = v1::DecideRequest {
                timeout_ms,
                request: Some(admin::encode_request(repeatable.attempt(is_repeat))),
                principal: author.clone(),
            };
            async move { Ok(client.decide(request).await?.into_inner()) }
        };
        let response = controllers.call_or_repeat(deadline, call).await?;
        let reply = admin::decode_reply(response.response).map_err(|error| Refused {
            error,
            recognizes_repeats: true,
        })?;
        let known = image.wait_for(MetadataOffset(response.metadata_offset));
        // On a timeout, the change is committed, and this broker applies it later.
        let _ = timeout_at(deadline, known).await;
        Ok(reply)
    })
}

/// Waits until this broker has applied all that was committed before the call. The active
/// controller answers even an empty change only after a majority has confirmed its leadership.
pub async fn catch_up(
    controllers: &Controllers,
    image: &ImageStore,
    deadline: Instant,
) -> Result<(), ApiError> {
    let nothing = AdminRequest::AlterCluster(ottla_model::admin::AlterCluster {
        set: Vec::new(),
        unset: Vec::new(),
        validate_only: true,
    });
    decide(controllers, image, deadline, None, nothing)
        .await
        .map_err(|it| it.error)?;
    let message = "this broker's metadata lags behind the controllers'; nothing was changed";
    // `decide` waits for the metadata until the deadline.
    match Instant::now() < deadline {
        true => Ok(()),
        false => Err(ApiError::new(ErrorCode::RequestTimedOut, message)),
    }
}

/// A request, in the form of its first attempt and of later ones.
struct Repeatable {
    first: AdminRequest,
    repeat: AdminRequest,
}

impl Repeatable {
    /// `image` is the metadata before the first attempt. An identity from the caller is kept.
    fn new(mut first: AdminRequest, image: &MetadataImage) -> Repeatable {
        if let AdminRequest::CreateTopic(create) = &mut first {
            create
                .request_id
                .get_or_insert_with(|| env::random_range(1..=u64::MAX));
        }
        let mut repeat = first.clone();
        match &mut repeat {
            AdminRequest::DeleteTopic(delete) if delete.repeated_for.is_none() => {
                let topic = image.topic_by_name(delete.name.as_str());
                delete.repeated_for = topic.map(|topic| topic.id);
            }
            AdminRequest::CreatePartitions(create) if create.repeated_from.is_none() => {
                let topic = image.topic_by_name(create.name.as_str());
                let count = topic.map(|topic| i32::try_from(topic.partition_count()));
                create.repeated_from = count.and_then(Result::ok);
            }
            _ => {}
        }
        Repeatable { first, repeat }
    }

    fn attempt(&self, is_repeat: bool) -> &AdminRequest {
        match is_repeat {
            true => &self.repeat,
            false => &self.first,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_model::TopicName;
    use ottla_model::admin::CreateTopic;

    use super::*;

    #[test]
    fn a_created_topic_is_asked_for_under_one_request_id_however_often() {
        let create = CreateTopic {
            name: TopicName::new("t").unwrap(),
            partitions: None,
            replication_factor: None,
            assignments: Vec::new(),
            configs: Vec::new(),
            validate_only: false,
            request_id: None,
        };
        let request = AdminRequest::CreateTopic(create);
        let repeatable = Repeatable::new(request, &MetadataImage::default());
        let id = |is_repeat| match repeatable.attempt(is_repeat) {
            AdminRequest::CreateTopic(create) => create.request_id,
            other => panic!("{other:?}"),
        };
        assert!(id(false).is_some_and(|id| id > 0));
        assert_eq!(id(false), id(true));
    }
}
