//! Retries of changes after a lost response. A repeated request carries an identity, so that the
//! cluster recognizes the effect of the first attempt and reports success. If a broker rejects the
//! repeated request without asking the controller, the error says that the outcome is unknown.

use std::future::Future;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_model::ErrorCode;
use ottla_model::error::ApiError;
use ottla_proto::v1;
use ottla_proto::v1::admin_service_client::AdminServiceClient;
use tonic::{Request, Response, Status};

use crate::client::Client;
use crate::connection::Connection;
use crate::error::ClientError;
use crate::failure::Failure;
use crate::retry::{Call, is_unknown_topic};

/// The header that marks an error from a cluster that recognizes repeated requests.
const RECOGNIZED: &str = "ottla-recognizes-repeats";

/// A change of the cluster.
pub(super) struct Change {
    pub what: &'static str,
    /// The error code of a repeated request whose first attempt succeeded. `None` if the repeated
    /// request carries no identity.
    pub own_effect: Option<ErrorCode>,
}

impl Change {
    /// Sends the request, and retries until the client's request timeout. `request` builds it,
    /// given whether an earlier attempt may have taken effect.
    pub async fn send<R, T, F, Fut>(
        self,
        client: &Client,
        request: impl Fn(bool) -> R,
        send: F,
    ) -> Result<T, ClientError>
    where
        F: Fn(AdminServiceClient<Connection>, Request<R>) -> Fut,
        Fut: Future<Output = Result<Response<T>, Status>>,
    {
        let may_be_done = &AtomicBool::new(false);
        let (what, own_effect, send) = (self.what, self.own_effect, &send);
        let attempt = |connections: std::sync::Arc<crate::connection::Connections>,
                       endpoint: String,
                       limit| {
            // Stays set if the attempt times out.
            let is_repeat = may_be_done.swap(true, Ordering::SeqCst);
            let mut request = Request::new(request(is_repeat));
            request.set_timeout(limit);
            async move {
                let answer = match connections.admin(&endpoint) {
                    Ok(client) => send(client, request).await,
                    Err(failure) => {
                        may_be_done.store(is_repeat, Ordering::SeqCst);
                        return Err(failure);
                    }
                };
                let status = match answer {
                    Ok(response) => return Ok(Ok(response.into_inner())),
                    Err(status) => status,
                };
                let failure = Failure::classify(&status);
                if is_undone(&failure) {
                    may_be_done.store(is_repeat, Ordering::SeqCst);
                }
                match failure {
                    Failure::Refused(error) if is_repeat && Some(error.code) == own_effect => {
                        Ok(Err(refusal_of_repeat(what, &status, error)))
                    }
                    failure => Err(failure),
                }
            }
        };
        let answer = Call::new(client, what).run(attempt).await?;
        answer.map_err(ClientError::Api)
    }
}

/// Whether a failed attempt certainly had no effect.
fn is_undone(failure: &Failure) -> bool {
    match failure {
        Failure::NotConnected(_) => true,
        Failure::Broken(_) => false,
        Failure::Refused(error) => !matches!(
            error.code,
            ErrorCode::NoControllerQuorum
                | ErrorCode::NetworkException
                | ErrorCode::RequestTimedOut
                | ErrorCode::UnknownServerError
        ),
    }
}

/// The error for the caller when a repeated request fails as it would if the first attempt had
/// succeeded. The cluster has ruled that out if it recognizes repeated requests.
fn refusal_of_repeat(what: &str, status: &Status, error: ApiError) -> ApiError {
    if status.metadata().contains_key(RECOGNIZED) {
        return error;
    }
    let message = format!(
        "{what}: the outcome is unknown, because the response to an earlier attempt was lost, and \
         the retry was rejected: {}",
        error.message
    );
    ApiError::new(ErrorCode::RequestTimedOut, message)
}

/// The topic as one broker knows it; `None` if it does not know the topic.
pub(super) async fn topic_before(
    client: &Client,
    what: &'static str,
    name: &str,
) -> Result<Option<v1::TopicView>, ClientError> {
    let call = Call::new(client, what);
    call.run(|connections, endpoint, limit| {
        let name = name.to_owned();
        let mut request = Request::new(v1::DescribeTopicRequest { name });
        request.set_timeout(limit);
        async move {
            let mut client = connections.admin(&endpoint)?;
            match client.describe_topic(request).await {
                Ok(response) => Ok(response.into_inner().topic),
                Err(status) => match Failure::classify(&status) {
                    Failure::Refused(error) if is_unknown_topic(error.code) => Ok(None),
                    failure => Err(failure),
                },
            }
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use ottla_proto::status::to_status;
    use tonic::metadata::MetadataValue;

    use super::*;

    #[test]
    fn the_outcome_is_unknown_if_the_cluster_does_not_recognize_a_repeated_request() {
        let exists = ApiError::new(ErrorCode::TopicAlreadyExists, "topic t already exists");
        let mut status = to_status(&exists);
        let what = "creating the topic";
        let error = refusal_of_repeat(what, &status, exists.clone());
        assert_eq!(error.code, ErrorCode::RequestTimedOut);
        assert!(error.message.contains("outcome is unknown"), "{error}");
        let yes = MetadataValue::from_static("1");
        status.metadata_mut().insert(RECOGNIZED, yes);
        assert_eq!(refusal_of_repeat(what, &status, exists.clone()), exists);
    }

    #[test]
    fn only_failures_after_which_nothing_changed_leave_the_next_attempt_a_first_one() {
        let refused = |code| Failure::Refused(ApiError::new(code, "refused"));
        assert!(is_undone(&Failure::NotConnected("refused".to_owned())));
        assert!(is_undone(&refused(ErrorCode::NodeStarting)));
        assert!(!is_undone(&Failure::Broken("reset".to_owned())));
        assert!(!is_undone(&refused(ErrorCode::NoControllerQuorum)));
    }
}
